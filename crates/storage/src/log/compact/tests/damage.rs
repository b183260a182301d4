//! Tests for compacted logs with damage.

use super::*;
use crate::fs::disk::faults;
use crate::fs::disk::power_loss::{DirectoryWriteOrdering, PowerLossRecorder};
use crate::log::damage::tests::{ranges, repair_from, scrub};
use crate::verify::offline::compacted_layout;

/// One sealed segment, of which compaction keeps the offsets 0, 4 and 7.
fn overwritten() -> TestLog {
    let log = TestLog::new(config());
    for (offset, key) in ["a", "b", "b", "b", "b", "c", "c", "c"].into_iter().enumerate() {
        put(&log, key, Some(&offset.to_string()));
    }
    log.roll(0).unwrap();
    log.flush().unwrap();
    log
}

fn compacted(log: &Log) -> Vec<i64> {
    try_compact(log, 100, 0, 1 << 20).unwrap();
    let batches = batches(log)
        .into_iter()
        .filter(|(header, _)| header.record_count > 0);
    batches.map(|(header, _)| header.base_offset.0).collect()
}

#[test]
fn a_batch_that_moved_inside_a_gap_is_repaired_and_compacted_again() {
    let log = overwritten();
    assert_eq!(compacted(&log), [0, 4, 7]);
    let log = log.reopen(synced_below(8)).0;
    log.restore_first_dirty_offset(Offset(8));
    scrub(&log);
    assert_eq!(ranges(&log), []);
    let path = FileKind::Log.path(&log.dir(), Offset(0));
    let mut bytes = fs::read(&path).unwrap();
    bytes[74 + 7] ^= 1;
    fs::write(&path, bytes).unwrap();
    scrub(&log);
    assert_eq!(ranges(&log), [(1, 5)]);
    repair_from(&log, &overwritten());
    assert_eq!(batches(&log).len(), 6);
    assert_eq!(compacted(&log), [0, 4, 7]);
}

#[test]
fn a_segment_from_before_its_compaction_is_damaged() {
    let (log, source) = (overwritten(), overwritten());
    let path = FileKind::Log.path(&log.dir(), Offset(0));
    let older = fs::read(&path).unwrap();
    assert_eq!(compacted(&log), compacted(&source));
    fs::write(&path, older).unwrap();
    let log = log.reopen(synced_below(8)).0;
    assert_eq!(ranges(&log), [(0, 8)]);
    repair_from(&log, &source);
    scrub(&log);
    assert_eq!(batches(&log), batches(&source));
}

#[test]
fn a_batch_that_the_source_has_compacted_away_becomes_a_gap() {
    let (log, source) = (overwritten(), overwritten());
    compacted(&source);
    let path = FileKind::Log.path(&log.dir(), Offset(0));
    let mut bytes = fs::read(&path).unwrap();
    bytes[74 + 65] ^= 1;
    fs::write(&path, bytes).unwrap();
    assert!(try_compact(&log, 100, 0, 1 << 20).is_err());
    assert_eq!(ranges(&log), [(1, 2)]);
    repair_from(&log, &source);
    assert_eq!(compacted(&log), [0, 4, 7]);
}

#[test]
fn a_merged_segment_that_comes_back_is_not_read() {
    let log = overwritten();
    for value in ["old", "new"] {
        put(&log, "d", Some(value));
        log.roll(0).unwrap();
    }
    log.flush().unwrap();
    let path = FileKind::Log.path(&log.dir(), Offset(8));
    let merged = fs::read(&path).unwrap();
    assert_eq!(compacted(&log), [0, 4, 7, 9]);
    let expected = batches(&log);
    fs::write(&path, merged).unwrap();
    assert_eq!(batches(&log.reopen(synced_below(10)).0), expected);
}

#[test]
fn a_scrub_records_the_offsets_of_a_segment_without_a_compacted_file() {
    let log = overwritten();
    compacted(&log);
    let path = FileKind::Log.path(&log.dir(), Offset(0));
    fs::remove_file(path.with_extension("compacted")).unwrap();
    scrub(&log);
    let mut bytes = fs::read(&path).unwrap();
    bytes[74 + 7] ^= 1;
    fs::write(&path, bytes).unwrap();
    scrub(&log);
    assert_eq!(ranges(&log), [(1, 5)]);
}

#[test]
fn a_truncation_keeps_the_compacted_file_of_the_batches_below_it() {
    let source = overwritten();
    compacted(&source);
    put(&source, "d", Some("uncommitted"));
    let log = TestLog::new(config());
    for base in [0, 8] {
        let bytes = fs::read(FileKind::Log.path(&source.dir(), Offset(base))).unwrap();
        log.append_as_follower(bytes.into()).unwrap();
    }
    let layout = FileKind::Log
        .path(&log.dir(), Offset(0))
        .with_extension("compacted");
    log.truncate_to(Offset(8)).unwrap();
    assert!(layout.exists());
    log.truncate_to(Offset(7)).unwrap();
    assert_layout_is_complete(&log.dir(), "the truncation");
    log.truncate_to(Offset(0)).unwrap();
    assert!(!layout.exists());
}

/// Asserts that the first segment's `.compacted` file describes all of it.
#[track_caller]
fn assert_layout_is_complete(dir: &Path, moment: &str) {
    let path = FileKind::Log.path(dir, Offset(0));
    assert_eq!(
        compacted_layout(&path).described_bytes(),
        fs::metadata(&path).unwrap().len(),
        "{moment}"
    );
}

/// Cuts the power at each step of `change`, and checks the `.compacted` file after the recovery.
fn lose_power_during(log: &Log, synced: i64, change: impl FnOnce()) {
    let recorder = PowerLossRecorder::of(&log.dir());
    for (at, moment) in (0..).zip(recorder.moments(|| faults::with(recorder.hook(), change))) {
        for seed in 0..3 {
            let spare = tempfile::tempdir().unwrap();
            let dir = spare.path().join("t-0");
            moment.leave(DirectoryWriteOrdering::Files, seed * 1000 + at, &dir);
            let _recovered = Log::open(&dir, config(), synced_below(synced)).unwrap();
            assert_sound_files(&dir);
            assert_layout_is_complete(&dir, &moment.before);
        }
    }
}

#[test]
fn a_power_loss_during_compaction_leaves_either_segment_with_its_compacted_file() {
    let log = overwritten();
    compacted(&log);
    for key in ["b", "d"] {
        put(&log, key, Some("new"));
    }
    log.roll(0).unwrap();
    log.flush().unwrap();
    lose_power_during(&log, 10, || assert_eq!(compacted(&log), [0, 7, 8, 9]));
}

#[test]
fn the_copied_gaps_that_survive_a_power_loss_are_in_the_compacted_file() {
    let (source, log) = (overwritten(), TestLog::new(config()));
    compacted(&source);
    let mut first = fs::read(FileKind::Log.path(&source.dir(), Offset(0))).unwrap();
    let unsynced = first.split_off(2 * 74);
    let recorder = PowerLossRecorder::of(&log.dir());
    let moments = recorder.moments(|| {
        faults::with(recorder.hook(), || {
            log.append_as_follower(first.into()).unwrap();
            log.flush().unwrap();
            log.append_as_follower(unsynced.into()).unwrap();
        });
    });
    for seed in 0..12 {
        let spare = tempfile::tempdir().unwrap();
        let dir = spare.path().join("t-0");
        moments
            .last()
            .unwrap()
            .leave(DirectoryWriteOrdering::Files, seed, &dir);
        let _recovered = Log::open(&dir, config(), synced_below(5)).unwrap();
        assert_layout_is_complete(&dir, &format!("seed {seed}"));
    }
}

#[test]
fn compaction_keeps_the_hashes_of_records() {
    let log = overwritten();
    // Compaction rewrites a tombstone's batch with a delete horizon.
    put(&log, "c", None);
    log.roll(0).unwrap();
    log.flush().unwrap();
    let hashes = || {
        let (mut from, mut found) = (Offset(0), Vec::new());
        while from < Offset(9) {
            from = log
                .hash_records(from, Offset(9), found.len() + 2, &mut found)
                .unwrap();
        }
        found
    };
    let before = hashes();
    assert!(before.windows(2).all(|pair| pair[0].1 != pair[1].1));
    compacted(&log);
    assert_eq!(hashes(), [before[0], before[4], before[8]]);
}
