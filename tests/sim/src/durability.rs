//! Checks on the simulated disks that each acknowledged record would survive a power loss on all machines now.
//!
//! Clients put a mark into each record. The check searches for it in the synced bytes of the files whose names are synced,
//! and in their compressed journal entries. It also searches the bytes that are cut from segments.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Display,
    ops::Range,
    sync::{Mutex, MutexGuard},
    time::Duration,
};

use crate::{
    cluster::Cluster,
    compressed_entries,
    os::{self, DiskId, Inode, MachineId, kernel},
    report,
};

const PREFIX: &str = "#record#";
const MARK_LEN: usize = PREFIX.len() + 8;
/// `min.insync.replicas`.
const COPIES: u32 = 2;
/// The replication factor.
const REPLICAS: u32 = 3;

/// A set of machines, with one bit for each.
type Machines = u64;

struct State {
    disks: Vec<(MachineId, DiskId)>,
    /// The positions and values of each file's marks, in order.
    files: BTreeMap<(DiskId, Inode), Vec<(usize, u64)>>,
    /// The machines that have ever synced each value.
    synced_by: BTreeMap<u64, Machines>,
    /// The machines that have had each value as in-sync replicas, and so must never truncate it.
    in_sync: BTreeMap<u64, Machines>,
    brokers: BTreeMap<i32, MachineId>,
    /// The ledger counts up from zero, and this counts down.
    last_unused: u64,
    /// The records that must stay.
    kept: BTreeSet<u64>,
    /// This machine has lost data, so it may count as a copy.
    damaged: Option<MachineId>,
    /// The object store, in which one copy is enough.
    store: Option<(MachineId, DiskId)>,
}

static STATE: Mutex<State> = Mutex::new(State {
    disks: Vec::new(),
    files: BTreeMap::new(),
    synced_by: BTreeMap::new(),
    in_sync: BTreeMap::new(),
    brokers: BTreeMap::new(),
    last_unused: 1 << 32,
    kept: BTreeSet::new(),
    damaged: None,
    store: None,
});

fn state() -> MutexGuard<'static, State> {
    STATE.lock().expect("a panic ends the run")
}

/// The text that identifies the record with this value.
pub(crate) fn mark(value: u64) -> String {
    format!("{PREFIX}{value:08x}")
}

/// A value for a record that the ledger does not number.
pub(crate) fn unused_value() -> u64 {
    let mut state = state();
    state.last_unused -= 1;
    state.last_unused
}

/// The position and value of each mark.
fn marks_in(bytes: &[u8]) -> impl Iterator<Item = (usize, u64)> {
    os::find_all(bytes, PREFIX.as_bytes()).filter_map(|at| {
        let digits = str::from_utf8(bytes.get(at + PREFIX.len()..at + MARK_LEN)?).ok()?;
        Some((at, u64::from_str_radix(digits, 16).ok()?))
    })
}

/// Sets the cluster whose disks are checked. Call it again after a disk was replaced.
pub(crate) fn watch(cluster: &Cluster) {
    let disks = cluster
        .brokers()
        .flat_map(|node| node.all_disks().map(|disk| (node.machine, disk)));
    let mut state = state();
    state.read_changes();
    state.disks = disks.collect();
    state.brokers = cluster.brokers().map(|node| (node.id, node.machine)).collect();
}

/// Counts a record in the object store as durable.
pub(crate) fn watch_store(disk: DiskId) {
    let machine = kernel(|kernel| kernel.disk(disk).machine);
    state().store = Some((machine, disk));
}

pub(crate) fn has_store() -> bool {
    state().store.is_some()
}

/// Stops checking the records so far, because a restore or a failover may lose them.
pub(crate) fn forget_records() {
    let mut state = state();
    state.kept.clear();
    state.in_sync.clear();
    state.damaged = None;
}

/// Allows one copy fewer, because a machine's data is damaged.
pub(crate) fn excuse(machine: MachineId) {
    state().damaged = Some(machine);
}

/// Checks a record that has just been acknowledged. With `keep`, [`check_kept`] checks it too.
pub(crate) fn expect_durable(value: u64, keep: bool) {
    let mut state = state();
    state.read_changes();
    let machines = state.synced_by.get(&value).copied().unwrap_or_default();
    state.require_copies("acknowledged-before-durable", value, machines, COPIES);
    if keep {
        state.kept.insert(value);
    }
}

/// Checks that a broker, which is in the ISR after a record was acknowledged, has synced that record.
pub(crate) fn expect_on_replica(value: u64, broker: i32, source: impl Display) {
    let mut state = state();
    state.read_changes();
    let machine = 1 << state.brokers[&broker];
    if state
        .synced_by
        .get(&value)
        .is_none_or(|machines| machines & machine == 0)
    {
        report::fail(
            "isr-lacks-record",
            format_args!("broker {broker} has not synced value {value}, but {source}"),
        );
    }
    *state.in_sync.entry(value).or_default() |= machine;
}

/// Whether a broker's disks are intact, and have not been slow or hung within `period`.
pub(crate) fn has_sound_disks(broker: i32, period: Duration) -> bool {
    let state = state();
    let machine = state.brokers[&broker];
    let is_fast = |&(owner, disk): &(MachineId, DiskId)| {
        kernel(|kernel| {
            let (now, faults) = (kernel.now(), &kernel.disk(disk).faults);
            owner != machine || faults.slow_until.max(faults.hung_until) + period < now
        })
    };
    state.damaged != Some(machine) && state.disks.iter().all(is_fast)
}

/// Checks every record that must stay.
pub(crate) fn check_kept() {
    check_kept_on(COPIES);
}

/// Like [`check_kept`], for a cluster whose replicas are all in sync.
pub(crate) fn check_kept_on_all_replicas() {
    check_kept_on(REPLICAS);
}

fn check_kept_on(required: u32) {
    let mut state = state();
    state.read_changes();
    // Clients count their values from zero.
    let mut holders: Vec<Machines> = vec![0; state.kept.last().map_or(0, |&last| last as usize + 1)];
    for &(machine, disk) in state.disks.iter().chain(&state.store) {
        let inodes = kernel(|kernel| kernel.disk(disk).durable_files());
        for &(_, value) in inodes
            .iter()
            .filter_map(|&inode| state.files.get(&(disk, inode)))
            .flatten()
        {
            if let Some(machines) = holders.get_mut(value as usize) {
                *machines |= 1 << machine;
            }
        }
    }
    for &value in &state.kept {
        state.require_copies("no-longer-durable", value, holders[value as usize], required);
    }
}

impl State {
    fn require_copies(&self, check: &str, value: u64, machines: Machines, required: u32) {
        let copies = (machines | self.damaged.map_or(0, |machine| 1 << machine)).count_ones();
        if copies < required && self.store.is_none_or(|(store, _)| machines & (1 << store) == 0) {
            report::fail(
                check,
                format_args!("value {value} is synced on {copies} machines"),
            );
        }
    }

    fn check_truncations(&self, machine: MachineId, disk: DiskId) {
        for cut in kernel(|kernel| std::mem::take(&mut kernel.disk(disk).truncated)) {
            for (_, value) in marks_in(&cut).filter(|_| self.damaged != Some(machine)) {
                if self
                    .in_sync
                    .get(&value)
                    .is_some_and(|machines| machines & (1 << machine) != 0)
                {
                    let detail = format_args!("machine {machine} has cut value {value} from a segment");
                    report::fail("committed-record-truncated", detail);
                }
            }
        }
    }

    /// Finds the marks in the bytes that have been synced or cut since the last call.
    fn read_changes(&mut self) {
        for &(machine, disk) in self.disks.iter().chain(&self.store) {
            self.check_truncations(machine, disk);
            let update = |inode, bytes: &[u8], changed: Range<usize>| {
                // Consumers cannot read a table's Parquet and Avro files, so a record there is no copy.
                if bytes.starts_with(b"PAR1") || bytes.starts_with(b"Obj\x01") {
                    return;
                }
                let marks = self.files.entry((disk, inode)).or_default();
                let start = changed.start.saturating_sub(MARK_LEN - 1);
                let end = bytes.len().min(changed.end + MARK_LEN - 1);
                let region = bytes.get(start..end).unwrap_or_default();
                let mut found: Vec<_> = marks_in(region).map(|(at, value)| (start + at, value)).collect();
                for (at, batches) in compressed_entries::within(bytes, changed.clone()) {
                    found.extend(marks_in(&batches).map(|(_, value)| (at, value)));
                }
                found.sort_unstable();
                for &(_, value) in &found {
                    *self.synced_by.entry(value).or_default() |= 1 << machine;
                }
                let index = |position| marks.partition_point(|&(at, _)| at < position);
                marks.splice(index(start)..index(changed.end), found);
            };
            kernel(|kernel| kernel.disk(disk).take_durable_changes(update));
        }
    }
}
