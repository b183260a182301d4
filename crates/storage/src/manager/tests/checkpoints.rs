//! Damaged, removed and outdated checkpoint files.

use super::*;
use crate::format::{CHECKED_COPIES_FILE, OWN_CHECKPOINT_FILE, REMOVAL_CHECKPOINT_FILE, properties};
use crate::hints::SavedHighWatermark;

/// Leaves a crashed log with offsets 2 to 7, which may lack tombstones below offset 5.
fn crashed(dir: &Path) -> TopicPartition {
    let (manager, _) = open(dir);
    manager.note_broker_epoch(BrokerEpoch(1)).expect("notes");
    let id = partition(0);
    let log = create(&manager, id, "t");
    (0..8).for_each(|_| _ = append(&log, "value"));
    log.flush().expect("flushes");
    log.advance_log_start(Offset(2)).expect("deletes");
    log.raise_removed_below(Offset(5)).expect("stores");
    log.restore_first_dirty_offset(Offset(4));
    manager.checkpoint();
    id
}

fn assert_intact(dir: &Path, id: TopicPartition, case: &str) {
    let (manager, report) = open(dir);
    let log = manager.get(id).expect(case);
    assert_eq!(
        (log.log_start_offset(), log.log_end_offset()),
        (Offset(2), Offset(8)),
        "{case}"
    );
    assert!(
        log.removed_below() >= Offset(5) && log.first_dirty_offset() <= Some(Offset(4)),
        "{case}"
    );
    assert!(
        report.damaged.is_empty() && manager.directories[0].missing().is_empty(),
        "{case}"
    );
}

#[test]
fn no_flipped_or_removed_checkpoint_file_changes_a_log() {
    let dir = tempfile::tempdir().expect("temp dir");
    let id = crashed(dir.path());
    let own = [OWN_CHECKPOINT_FILE, REMOVAL_CHECKPOINT_FILE, CHECKED_COPIES_FILE]
        .map(|file| dir.path().join("t-0").join(file));
    let files: Vec<_> = checkpoint::ALL
        .map(|file| dir.path().join(file))
        .into_iter()
        .chain(own)
        .chain([dir.path().join(CHECKED_COPIES_FILE)])
        .chain([dir.path().join("t-0").join(partition_metadata::FILE_NAME)])
        .map(|path| (fs::read(&path).expect("read"), path))
        .collect();
    for (bytes, path) in &files {
        for at in 0..=bytes.len() {
            for (bytes, path) in &files {
                fs::write(path, bytes).expect("restore");
            }
            let mut flipped = bytes.clone();
            if let Some(byte) = flipped.get_mut(at) {
                *byte ^= 1;
                fs::write(path, flipped).expect("write");
            } else {
                fs::remove_file(path).expect("remove");
            }
            assert_intact(dir.path(), id, &format!("{} at {at}", path.display()));
        }
    }
}

#[test]
fn the_log_start_offset_travels_with_the_partition_directory() {
    let [old, new] = [(); 2].map(|()| tempfile::tempdir().expect("temp dir"));
    let id = crashed(old.path());
    drop(open(new.path()));
    fs::rename(old.path().join("t-0"), new.path().join("t-0")).expect("move");
    assert_intact(new.path(), id, "moved");
}

#[test]
fn the_changes_of_a_version_without_checksummed_copies_are_kept() {
    let dir = tempfile::tempdir().expect("temp dir");
    let id = crashed(dir.path());
    properties::store_checked(
        &dir.path().join("last-broker-epoch"),
        &[("broker.epoch", "2".to_owned())],
    )
    .expect("write");
    fs::write(dir.path().join(checkpoint::LOG_START_OFFSETS), "0\n1\nt 0 6\n").expect("write");
    for _ in 0..2 {
        assert_eq!(
            open(dir.path()).0.get(id).expect("opens").log_start_offset(),
            Offset(6)
        );
    }
}

#[test]
fn a_saved_high_watermark_does_not_apply_to_other_records() {
    let dir = tempfile::tempdir().expect("temp dir");
    let id = crashed(dir.path());
    let (manager, _) = open(dir.path());
    let log = manager.get(id).expect("opens");
    let saved = SavedHighWatermark::of(&log, Offset(8));
    assert_eq!(saved.valid_for(&log), Some(Offset(8)));
    log.truncate_to(Offset(7)).expect("truncates");
    crate::test_support::lead(&log, crate::test_support::batch(1, 10), 3);
    assert_eq!(saved.valid_for(&log), None);
}
