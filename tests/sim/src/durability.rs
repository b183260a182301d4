//! Checks on the simulated disks that each acknowledged record would survive a power loss on all machines now.
//!
//! Clients put a mark into each record. The check searches for it in the synced bytes of the files whose names are synced,
//! so it needs to know no file format.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Mutex, MutexGuard},
};

use crate::{
    cluster::Cluster,
    os::{self, DiskId, Inode, MachineId, kernel},
    report,
};

const PREFIX: &[u8] = b"\xf5record\xf6";
const MARK_LEN: usize = PREFIX.len() + 8;
/// `min.insync.replicas`.
const COPIES: usize = 2;

struct State {
    disks: Vec<(MachineId, DiskId)>,
    /// The marks of each file, by position.
    files: BTreeMap<(DiskId, Inode), BTreeMap<usize, u64>>,
    /// The records that must stay.
    kept: BTreeSet<u64>,
    /// This machine has lost data, so it may count as a copy.
    damaged: Option<MachineId>,
}

static STATE: Mutex<State> = Mutex::new(State {
    disks: Vec::new(),
    files: BTreeMap::new(),
    kept: BTreeSet::new(),
    damaged: None,
});

fn state() -> MutexGuard<'static, State> {
    STATE.lock().expect("a panic ends the run")
}

/// The bytes that identify the record with this value.
pub(crate) fn mark(value: u64) -> [u8; MARK_LEN] {
    let mut mark = [0; MARK_LEN];
    mark[..PREFIX.len()].copy_from_slice(PREFIX);
    mark[PREFIX.len()..].copy_from_slice(&value.to_be_bytes());
    mark
}

/// Sets the cluster whose disks are checked. Call it again after a disk was replaced.
pub(crate) fn watch(cluster: &Cluster) {
    let disks = cluster
        .brokers()
        .flat_map(|node| node.disks.iter().map(|disk| (node.machine, disk.get())));
    state().disks = disks.collect();
}

/// Allows one copy fewer, because a machine's data is damaged.
pub(crate) fn excuse(machine: MachineId) {
    state().damaged = Some(machine);
}

/// Checks a record that has just been acknowledged. With `keep`, [`check_kept`] checks it too.
pub(crate) fn expect_durable(value: u64, keep: bool) {
    let mut state = state();
    let mut holders = BTreeSet::from_iter(state.damaged);
    state.visit_files(|machine, marks| {
        if !holders.contains(&machine) && marks.values().rev().any(|&other| other == value) {
            holders.insert(machine);
        }
    });
    if holders.len() < COPIES {
        report::fail(
            "acknowledged-before-durable",
            format_args!("value {value} is synced on {} machines", holders.len()),
        );
    }
    if keep {
        state.kept.insert(value);
    }
}

/// Checks every record that must stay.
pub(crate) fn check_kept() {
    let mut state = state();
    let mut holders = BTreeMap::<u64, u64>::new();
    let excused = state.damaged.map_or(0, |machine| 1 << machine);
    state.visit_files(|machine, marks| {
        for &value in marks.values() {
            *holders.entry(value).or_default() |= 1 << machine;
        }
    });
    for value in &state.kept {
        let copies = (excused | holders.get(value).copied().unwrap_or_default()).count_ones();
        if (copies as usize) < COPIES {
            report::fail(
                "no-longer-durable",
                format_args!("value {value} is synced on {copies} machines"),
            );
        }
    }
}

impl State {
    /// Brings the marks up to date, and visits those of each durable file.
    fn visit_files(&mut self, mut visit: impl FnMut(MachineId, &BTreeMap<usize, u64>)) {
        for &(machine, disk) in &self.disks {
            let update = |inode, contents: &mut os::Contents| {
                let marks = self.files.entry((disk, inode)).or_default();
                if let Some((bytes, changed)) = contents.take_durable_change() {
                    let start = changed.start.saturating_sub(MARK_LEN - 1);
                    let mut after = marks.split_off(&start).split_off(&changed.end);
                    let end = bytes.len().min(changed.end + MARK_LEN - 1);
                    let region = bytes.get(start..end).unwrap_or_default();
                    for at in os::find_all(region, PREFIX) {
                        let value = region[at + PREFIX.len()..].first_chunk();
                        marks.extend(value.map(|&value| (start + at, u64::from_be_bytes(value))));
                    }
                    marks.append(&mut after);
                }
                visit(machine, marks);
            };
            kernel(|kernel| kernel.disk(disk).visit_durable_files(update));
        }
    }
}
