//! Tests for which data loss a startup reports, and for how long.

use super::*;
use crate::format::FileKind;

#[test]
fn an_unclean_shutdown_is_reported_and_keeps_all_records() {
    let dir = tempfile::tempdir().expect("temp dir");
    let partition = partition(0);
    let (manager, _) = open(dir.path());
    manager.close(Some(BrokerEpoch(7)));
    drop(manager);
    let (manager, _) = open(dir.path());
    append(&create(&manager, partition, "orders"), "a value");
    drop(manager);

    let (manager, report) = LogManager::open(config(dir.path()), "boot-2").expect("ours");
    assert!(!report.clean && !report.same_boot);
    assert_eq!(report.previous_broker_epoch, None);
    assert!(report.damaged.is_empty() && report.failed.is_empty());
    assert!(contains(&manager.get(partition).expect("found again"), "a value"));
    drop(manager);
    // The process is killed before it reports the loss, so the next startup must report it.
    let (manager, report) = LogManager::open(config(dir.path()), "boot-2").expect("ours");
    assert!(!report.clean && !report.same_boot);
    manager.losses_are_known().expect("noted");
    drop(manager);
    let (manager, report) = LogManager::open(config(dir.path()), "boot-2").expect("ours");
    assert!(!report.clean && report.same_boot);
    drop(manager);
    assert!(
        !LogManager::open(config(dir.path()), "")
            .expect("ours")
            .1
            .same_boot
    );
}

#[test]
fn a_loss_is_reported_until_it_is_acknowledged() {
    let dir = tempfile::tempdir().expect("temp dir");
    let partition = partition(0);
    let (manager, _) = open(dir.path());
    let log = create(&manager, partition, "orders");
    append(&log, "a value");
    append(&log, "another");
    let path = FileKind::Log.path(&log.dir(), Offset(0));
    drop((log, manager));
    let mut bytes = fs::read(&path).expect("read");
    *bytes.last_mut().expect("batches") ^= 1;
    fs::write(&path, bytes).expect("damage");

    let start = || LogManager::open(config(dir.path()), BOOT).expect("ours");
    let (manager, report) = start();
    assert_eq!((report.damaged, report.same_boot), (vec![partition], true));
    drop(manager);
    // The log is valid now, but shorter than it was.
    let (manager, report) = start();
    assert_eq!(report.damaged, [partition]);
    assert!(!report.clean && !report.same_boot);
    manager.losses_are_known().expect("noted");
    drop(manager);
    let (_, report) = start();
    assert!(report.same_boot && report.damaged.is_empty());
}

/// A partition of five segments with one record each, after its directory was closed.
fn five_segments(dir: &Path) -> TopicPartition {
    let (manager, _) = open(dir);
    let partition = partition(0);
    let log = create(&manager, partition, "orders");
    for value in ["zero", "one", "two", "three", "four"] {
        log.roll(0).expect("roll");
        append(&log, value);
    }
    manager.close(None);
    partition
}

fn segment(dir: &Path, base: i64) -> PathBuf {
    dir.join(format!("orders-0/{base:020}.log"))
}

/// The broker shut down cleanly, so recovery would not otherwise inspect the segments.
#[test]
fn manually_removed_segments_are_reported_at_every_startup() {
    for gone in [&[0, 1][..], &[1], &[0, 2, 3]] {
        let dir = tempfile::tempdir().expect("temp dir");
        let partition = five_segments(dir.path());
        for &base in gone {
            fs::remove_file(segment(dir.path(), base)).expect("remove");
        }
        for _ in 0..2 {
            let (manager, _) = open(dir.path());
            let log = manager.get(partition).expect("open");
            let damaged = log
                .damaged_ranges()
                .into_iter()
                .flat_map(|range| range.start.0..range.end.0);
            assert_eq!(damaged.collect::<Vec<_>>(), gone);
            assert_eq!(
                (log.log_start_offset(), log.log_end_offset()),
                (Offset(0), Offset(5))
            );
            manager.close(None);
        }
    }
}

#[test]
fn a_manually_removed_last_segment_is_data_loss() {
    for gone in [&[4][..], &[3, 4], &[0, 1, 2, 3, 4]] {
        let dir = tempfile::tempdir().expect("temp dir");
        let partition = five_segments(dir.path());
        for &base in gone {
            fs::remove_file(segment(dir.path(), base)).expect("remove");
        }
        let (manager, report) = open(dir.path());
        assert_eq!(report.damaged, [partition], "{gone:?}");
        let end = manager.get(partition).expect("open").log_end_offset();
        assert_eq!(end, Offset(5 - gone.len() as i64));
    }
}
