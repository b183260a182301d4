//! Tests for compacted logs with damage.

use super::*;
use crate::log::damage::tests::{ranges, repair_from, scrub};

/// One sealed segment, of which compaction keeps the offsets 0, 4 and 7.
fn overwritten() -> TestLog {
    let log = TestLog::new(LogConfig {
        stores_gap_limit: true,
        ..config()
    });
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
    let log = TestLog::new(LogConfig {
        stores_gap_limit: true,
        ..config()
    });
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
    assert!(!layout.exists());
}
