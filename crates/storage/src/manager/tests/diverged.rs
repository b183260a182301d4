//! Copies of truncated records.

use std::os::unix::fs::MetadataExt;

use super::*;

const DAY_MS: i64 = 24 * 60 * 60 * 1000;

/// A log of ten records, with two in each segment.
fn ten_records(manager: &LogManager, partition: TopicPartition) -> Arc<Log> {
    let config = LogConfig {
        segment_bytes: 200,
        ..LogConfig::default()
    };
    let log = manager
        .create(partition, &topic("orders"), None, config)
        .expect("create");
    for number in 0..10 {
        append(&log, &format!("record {number}"));
    }
    assert_eq!(log.segment_count(), 5);
    log
}

#[test]
fn a_precautionary_copy_links_whole_segments_and_outlasts_the_truncation() {
    let dir = tempfile::tempdir().expect("temp dir");
    let (manager, _) = open(dir.path());
    let partition = partition(0);
    let log = ten_records(&manager, partition);
    let stray = manager
        .keep_truncated(partition, Offset(3)..Offset(10))
        .expect("room");
    let files = [3, 4, 6, 8].map(|base| stray.join(format!("{base:020}.log")));
    assert_eq!(
        files
            .each_ref()
            .map(|file| file.metadata().expect("a segment").nlink()),
        [1, 2, 2, 1]
    );
    log.truncate_to(Offset(3)).expect("truncate");
    append(&log, "another record");
    let bytes = files.map(|file| fs::read(file).expect("read")).concat();
    let text = String::from_utf8_lossy(&bytes);
    let kept: Vec<_> = (0..10)
        .filter(|number| text.contains(&format!("record {number}")))
        .collect();
    assert_eq!(kept, [3, 4, 5, 6, 7, 8, 9]);
}

#[test]
fn only_a_precautionary_copy_expires_and_only_at_a_known_time() {
    let dir = tempfile::tempdir().expect("temp dir");
    let (manager, _) = open(dir.path());
    let partition = partition(0);
    ten_records(&manager, partition);
    let lasting = manager
        .save_records(partition, Offset(3)..Offset(10), StrayReason::Diverged, Log::read)
        .expect("room");
    manager
        .keep_truncated(partition, Offset(3)..Offset(10))
        .expect("room");
    for now_ms in [None, Some(protocol::wall_ms() + 6 * DAY_MS)] {
        manager.remove_expired_copies(now_ms);
        assert_eq!(manager.aside().len(), 2);
    }
    manager.remove_expired_copies(Some(protocol::wall_ms() + 8 * DAY_MS));
    assert_eq!(
        manager
            .aside()
            .into_iter()
            .map(|stray| stray.path)
            .collect::<Vec<_>>(),
        [lasting]
    );
}

#[test]
fn copies_never_use_the_disk_reserve() {
    let dir = tempfile::tempdir().expect("temp dir");
    let (manager, _) = open(dir.path());
    let partition = partition(0);
    ten_records(&manager, partition);
    manager
        .keep_truncated(partition, Offset(3)..Offset(10))
        .expect("room");
    manager.set_disk_reserve(Some(u64::MAX));
    manager.remove_expired_copies(None);
    assert!(manager.keep_truncated(partition, Offset(3)..Offset(10)).is_err());
    assert!(
        manager
            .save_records(partition, Offset(3)..Offset(10), StrayReason::Diverged, Log::read)
            .is_err()
    );
    assert!(manager.aside().is_empty());
}

#[test]
fn a_copy_of_uploaded_records_looks_diverged_to_older_versions() {
    let dir = tempfile::tempdir().expect("temp dir");
    let (manager, _) = open(dir.path());
    let partition = partition(0);
    ten_records(&manager, partition);
    let path = manager
        .save_records(partition, Offset(0)..Offset(4), StrayReason::Uploaded, Log::read)
        .expect("room");
    let stray = manager.aside().pop().expect("a stray");
    assert_eq!(
        (stray.reason, stray.log_end, stray.expires_ms),
        (StrayReason::Uploaded, Some(Offset(4)), None)
    );
    let note = fs::read_to_string(path.join("aside.properties")).expect("read");
    assert!(note.contains("reason=diverged\n"), "{note}");
}
