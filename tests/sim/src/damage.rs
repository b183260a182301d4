//! Damages the files of one broker in a healthy cluster. The cluster must repair a damaged segment, repair or report other
//! damage, and lose nothing.

use std::{
    collections::BTreeMap,
    fs::{self, OpenOptions},
    io,
    os::unix::fs::{FileExt, MetadataExt},
    path::{Path, PathBuf},
    sync::Mutex,
    time::Duration,
};

use rand::{RngExt, rngs::StdRng, seq::IteratorRandom};
use tokio::time::sleep;

use crate::{
    cluster::{Cluster, Node},
    durability,
    environment::scaled,
    faults::random_duration,
    operator,
    os::{DiskId, Inode, Outage, kernel},
    recovery, report,
};

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(crate) enum Damage {
    FlippedBit,
    /// Reads of one sector fail with EIO.
    BadSector,
    Cut,
    Removed,
    OlderFile,
    /// All files are put back as they were some seconds ago.
    OlderDisks,
}

pub(crate) type Files = BTreeMap<PathBuf, Vec<u8>>;

/// How often the operator checks the replicas before replacing the broker's disks.
const CHECKS: u32 = 6;

/// The disk, the file and the position of each damage so far.
static DAMAGED: Mutex<Vec<(DiskId, PathBuf, usize)>> = Mutex::new(Vec::new());

/// The seed chooses the kind of damage, unless it is `forced`.
pub(crate) async fn inject(cluster: &Cluster, forced: Option<Damage>, rng: &mut StdRng) {
    use Damage::{BadSector, Cut, FlippedBit, OlderDisks, OlderFile, Removed};
    let candidates = cluster
        .brokers()
        .filter(|node| node.is_member.get() && !node.is_controller);
    let Some(node) = candidates.choose(rng) else {
        return;
    };
    let damage = [
        FlippedBit, FlippedBit, BadSector, BadSector, Cut, Removed, OlderFile, OlderDisks,
    ][rng.random_range(0..8)];
    let damage = forced.unwrap_or(damage);
    let older = read_files(node.all_dirs());
    sleep(random_duration(rng)).await;
    durability::excuse(node.machine);
    let _excuse = node.excuse_failures();
    let hold = node.hold();
    match rng.random_range(0..4) {
        2 => kernel(|kernel| kernel.cause(&Outage::PowerLoss(vec![node.machine]))),
        0 => node.shut_down().await,
        1 if matches!(damage, FlippedBit) => {}
        _ => kernel(|kernel| kernel.cause(&Outage::Crash(node.machine))),
    }
    // Segments are most of the bytes, but few of the files.
    let wants_segment = rng.random_bool(0.5);
    apply(damage, wants_segment, node, &older, rng).expect("the driver's disk operations succeed");
    report::count(format!("{damage:?}"), 1);
    drop(hold);
    for _ in 0..CHECKS {
        sleep(scaled(Duration::from_secs(4))).await;
        if cluster.command("partitions verify").await.is_ok() && recovery::doctor(cluster).await.is_ok() {
            return;
        }
    }
    let is_repairable = wants_segment && matches!(damage, FlippedBit | BadSector | Cut | Removed);
    if is_repairable && cluster.command("partitions verify").await.is_err() {
        report::fail(
            "damage-not-repaired",
            format_args!("{} has not repaired a segment from its peers", node.name),
        );
    }
    if recovery::doctor(cluster).await.is_ok() {
        report::fail(
            "damage-not-reported",
            format_args!(
                "{} has replicas that differ, but the doctor finds nothing",
                node.name
            ),
        );
    }
    report::count("damage reported", 1);
    operator::replace_disks(cluster, node, None, Duration::ZERO).await;
}

fn apply(
    damage: Damage,
    wants_segment: bool,
    node: &Node,
    older: &Files,
    rng: &mut StdRng,
) -> io::Result<()> {
    let current = read_files(node.all_dirs());
    if matches!(damage, Damage::OlderDisks) {
        tracing::warn!("{} is restored from an older copy", node.name);
        node.all_dirs().try_for_each(fs::remove_dir_all)?;
        write_files(older)?;
        for disk in node.all_disks() {
            kernel(|kernel| kernel.disk(disk).sync_all());
        }
        return Ok(());
    }
    let is_suitable = |(path, bytes): &(&PathBuf, &Vec<u8>)| {
        let has_changed = older.get(*path).is_some_and(|older| older != *bytes);
        !bytes.is_empty()
            && wants_segment == path.extension().is_some_and(|extension| extension == "log")
            && (has_changed || !matches!(damage, Damage::OlderFile))
    };
    let Some((path, _)) = current.iter().filter(is_suitable).choose(rng) else {
        return Ok(());
    };
    if matches!(damage, Damage::OlderFile) {
        tracing::warn!("{damage:?}: {}", path.display());
        fs::write(path, &older[path])?;
        return fs::File::open(path)?.sync_all();
    }
    damage_file(damage, path, rng);
    Ok(())
}

/// Damages a file that is not empty, in one of the ways that need no older copy.
pub(crate) fn damage_file(damage: Damage, path: &Path, rng: &mut StdRng) {
    let mut apply = || {
        let bytes = fs::read(path)?;
        // A preallocated file ends in zeroes.
        let at = rng.random_range(0..=bytes.iter().rposition(|&byte| byte != 0).unwrap_or(0));
        tracing::warn!(at, len = bytes.len(), "{damage:?}: {}", path.display());
        let (disk, inode) = locate(path)?;
        DAMAGED
            .lock()
            .expect("a panic ends the run")
            .push((disk, path.to_owned(), at));
        let file = OpenOptions::new().write(true).open(path)?;
        match damage {
            Damage::FlippedBit => {
                file.write_all_at(&[bytes[at] ^ (1 << rng.random_range(0..8))], at as u64)?;
            }
            Damage::BadSector => {
                kernel(|kernel| kernel.disk(disk).lose_sector(inode, at));
            }
            Damage::Cut => file.set_len(at as u64)?,
            Damage::Removed => fs::remove_file(path)?,
            Damage::OlderFile | Damage::OlderDisks => unreachable!("{damage:?} needs an older copy"),
        }
        file.sync_all()
    };
    apply().expect("the driver's disk operations succeed");
}

/// The end of the last page of a file that has been damaged, or 0.
pub(crate) fn end_of_damage(path: &Path) -> usize {
    let Ok((disk, _)) = locate(path) else { return 0 };
    let damaged = DAMAGED.lock().expect("a panic ends the run");
    let own = damaged.iter().filter(|it| it.0 == disk && it.1 == path);
    own.map(|it| (it.2 + 1).next_multiple_of(4096)).max().unwrap_or(0)
}

pub(crate) fn has_bad_sector(path: &Path) -> bool {
    locate(path).is_ok_and(|(disk, inode)| kernel(|kernel| kernel.disk(disk).has_bad_sector(inode)))
}

fn locate(path: &Path) -> io::Result<(DiskId, Inode)> {
    fs::metadata(path).map(|file| (libc::minor(file.dev()) as DiskId, file.ino()))
}

/// The files in a node's log directories at one moment.
pub(crate) fn read_files(directories: impl IntoIterator<Item = String>) -> Files {
    fn add(path: &Path, files: &mut Files) {
        if let Ok(bytes) = fs::read(path) {
            files.insert(path.to_owned(), bytes);
        }
        for entry in fs::read_dir(path).into_iter().flatten().flatten() {
            add(&entry.path(), files);
        }
    }
    let mut files = Files::new();
    for directory in directories {
        add(directory.as_ref(), &mut files);
    }
    files
}

pub(crate) fn write_files(files: &Files) -> io::Result<()> {
    files.iter().try_for_each(|(path, bytes)| {
        path.parent().map_or(Ok(()), fs::create_dir_all)?;
        fs::write(path, bytes)
    })
}
