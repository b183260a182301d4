//! Tests for stray replicas: they are kept indefinitely, restored, listed, and removed on request.

use super::*;

const YEAR: Duration = Duration::from_hours(365 * 24);

/// A manager with one partition of one record, which became a stray because the metadata did not list it.
fn one_aside(dir: &Path) -> (Arc<LogManager>, TopicPartition) {
    let (manager, _) = open(dir);
    let partition = partition(3);
    let log = create(&manager, partition, "orders");
    for value in ["deleted", "a value"] {
        append(&log, value);
    }
    log.advance_log_start(Offset(1)).expect("within the log");
    manager
        .mark_stray(partition, StrayReason::UnknownToMetadata)
        .expect("put aside");
    (manager, partition)
}

fn assert_whole(log: &Log) {
    assert_eq!(
        (log.log_start_offset(), log.log_end_offset()),
        (Offset(1), Offset(2))
    );
    assert!(contains(log, "a value"));
}

#[test]
fn strays_never_expire() {
    let dir = tempfile::tempdir().expect("temp dir");
    let (mut manager, partition) = one_aside(dir.path());
    for _ in 0..2 {
        manager.remove_due(Instant::now() + YEAR);
        let [aside] = &manager.aside()[..] else {
            panic!("{:?}", manager.aside());
        };
        assert_eq!(
            (aside.topic.clone(), aside.partition, aside.topic_id, aside.reason),
            (
                Some(topic("orders")),
                Some(PartitionIndex(3)),
                Some(partition.topic_id),
                StrayReason::UnknownToMetadata
            )
        );
        assert!(aside.bytes > 0 && aside.since_ms > 0 && aside.path.is_dir());
        assert_eq!(aside.directory, manager.directories()[0]);
        drop(manager);
        manager = open(dir.path()).0;
    }
}

/// The metadata that omitted the replica was wrong, either briefly or until after a restart.
#[test]
fn a_reassigned_stray_is_restored_completely() {
    for restart in [false, true] {
        let dir = tempfile::tempdir().expect("temp dir");
        let (mut manager, partition) = one_aside(dir.path());
        // Another topic has the name meanwhile.
        let other = TopicPartition::new(topic_id(), partition.partition);
        append(&create(&manager, other, "orders"), "of the wrong topic");
        if restart {
            drop(manager);
            manager = open(dir.path()).0;
        }
        let log = create(&manager, partition, "orders");
        assert_whole(&log);
        append(&log, "more");
        let [aside] = &manager.aside()[..] else {
            panic!("{:?}", manager.aside());
        };
        assert_eq!(
            (aside.topic_id, aside.reason),
            (Some(other.topic_id), StrayReason::NameTaken)
        );
        manager.close(None);
        drop((log, manager));
        let (manager, report) = open(dir.path());
        assert!(report.damaged.is_empty() && report.failed.is_empty());
        assert_eq!(manager.get(partition).expect("there").log_end_offset(), Offset(3));
    }
}

#[test]
fn strays_from_an_earlier_version_are_treated_the_same() {
    let dir = tempfile::tempdir().expect("temp dir");
    let (manager, partition) = one_aside(dir.path());
    let path = manager.aside()[0].path.clone();
    drop(manager);
    fs::remove_file(path.join("aside.properties")).expect("the earlier version has none");
    let (manager, _) = open(dir.path());
    manager.remove_due(Instant::now() + YEAR);
    assert_eq!(manager.aside()[0].reason, StrayReason::UnknownToMetadata);
    assert!(contains(&create(&manager, partition, "orders"), "a value"));
}

#[test]
fn a_damaged_stray_is_kept_and_never_restored() {
    let dir = tempfile::tempdir().expect("temp dir");
    let (manager, _) = open(dir.path());
    let partition = partition(0);
    append(&create(&manager, partition, "orders"), "a value");
    manager
        .mark_stray(partition, StrayReason::Damaged)
        .expect("put aside");
    assert_eq!(
        create(&manager, partition, "orders").log_end_offset(),
        Offset::ZERO
    );
    manager.remove_due(Instant::now() + YEAR);
    assert_eq!(manager.aside()[0].reason, StrayReason::Damaged);
}

#[test]
fn deleting_a_topic_removes_only_its_own_strays() {
    let dir = tempfile::tempdir().expect("temp dir");
    let (manager, partition) = one_aside(dir.path());
    manager.topic_deleted(topic_id()).expect("another topic");
    assert_eq!(manager.aside().len(), 1);
    manager.topic_deleted(partition.topic_id).expect("deleted");
    assert!(manager.aside().is_empty());
    manager.remove_due(Instant::now());
    assert_eq!(
        (
            ending_with(dir.path(), "-stray"),
            ending_with(dir.path(), "-delete")
        ),
        (0, 0)
    );
}

#[test]
fn a_removed_stray_is_not_missing_after_a_crash() {
    let dir = tempfile::tempdir().expect("temp dir");
    let (manager, _) = open(dir.path());
    let partition = partition(3);
    append(&create(&manager, partition, "orders"), "a value");
    manager.checkpoint();
    manager
        .mark_stray(partition, StrayReason::UnknownToMetadata)
        .expect("put aside");
    manager.remove_stray(&manager.aside()[0].name).expect("removed");
    drop(manager);
    let (manager, _) = open(dir.path());
    assert_eq!(
        create(&manager, partition, "orders").log_end_offset(),
        Offset::ZERO
    );
}

#[test]
fn a_removed_stray_keeps_its_topic_id_until_its_new_name_is_synced() {
    let dir = tempfile::tempdir().expect("temp dir");
    let (manager, _) = one_aside(dir.path());
    let name = manager.aside()[0].name.clone();
    let fail_syncs = |operation, _: &Path| match operation {
        "sync" => Err(std::io::Error::other("the disk fails")),
        _ => Ok(()),
    };
    assert!(crate::fs::disk::faults::with(fail_syncs, || manager.remove_stray(&name)).is_err());
    let renamed = dir.path().join(name.replace("-stray", "-delete"));
    assert!(renamed.join("partition.metadata").exists());
}

#[test]
fn a_stray_is_removed_by_name() {
    let dir = tempfile::tempdir().expect("temp dir");
    let (manager, partition) = one_aside(dir.path());
    assert!(matches!(
        manager.remove_stray("orders-3"),
        Err(RemoveStrayError::Unknown(_))
    ));
    let name = manager.aside()[0].name.clone();
    assert_eq!(manager.remove_stray(&name).expect("removed").name, name);
    assert!(manager.remove_stray(&name).is_err() && manager.aside().is_empty());
    manager.remove_due(Instant::now());
    assert_eq!(
        names_in(dir.path())
            .iter()
            .filter(|name| name.contains("orders"))
            .count(),
        0
    );
    assert_eq!(
        create(&manager, partition, "orders").log_end_offset(),
        Offset::ZERO
    );
}

#[test]
fn a_lost_topic_id_is_restored_from_the_checkpoint_files() {
    for text in [None, Some("?")] {
        let dir = tempfile::tempdir().expect("temp dir");
        let (manager, _) = open(dir.path());
        let partition = partition(0);
        append(&create(&manager, partition, "orders"), "a value");
        manager.close(None);
        drop(manager);
        let file = dir.path().join("orders-0").join(partition_metadata::FILE_NAME);
        match text {
            None => fs::remove_file(&file).expect("remove"),
            Some(text) => fs::write(&file, text).expect("garble"),
        }
        let (manager, report) = open(dir.path());
        assert!(report.unidentified.is_empty() && report.damaged.is_empty());
        assert!(contains(&manager.get(partition).expect("there"), "a value"));
    }
}

#[test]
fn a_stray_without_a_topic_id_is_restored_once_it_has_one() {
    let dir = tempfile::tempdir().expect("temp dir");
    let (manager, _) = open(dir.path());
    let partition = partition(0);
    append(&create(&manager, partition, "orders"), "a value");
    drop(manager);
    // Nothing else records the topic id, because no checkpoint has been written yet.
    fs::remove_file(dir.path().join("orders-0").join(partition_metadata::FILE_NAME)).expect("remove");
    let (manager, report) = open(dir.path());
    assert_eq!(report.unidentified.len(), 1);
    let [aside] = &manager.aside()[..] else {
        panic!("{:?}", manager.aside());
    };
    assert_eq!((aside.reason, aside.topic_id), (StrayReason::Unidentified, None));
    let path = aside.path.clone();
    drop(manager);
    partition_metadata::store(&path, partition.topic_id).expect("restored by hand");
    let (manager, _) = open(dir.path());
    assert!(contains(&manager.get(partition).expect("there"), "a value"));
    assert!(manager.aside().is_empty());
}

#[test]
fn the_metadata_selects_among_several_stray_copies() {
    let dir = tempfile::tempdir().expect("temp dir");
    let dirs = [dir.path().join("a"), dir.path().join("b")];
    let config = LogManagerConfig {
        log_dirs: dirs.to_vec(),
        ..config(dir.path())
    };
    let (manager, _) = LogManager::open(config, BOOT).expect("new");
    let (ids, id) = (manager.directories(), partition(0));
    let create = |home: usize| {
        manager
            .create(id, &topic("orders"), Some(ids[home]), LogConfig::default())
            .expect("create")
    };
    append(&create(0), "first");
    manager
        .mark_stray(id, StrayReason::UnknownToMetadata)
        .expect("put aside");
    assert_eq!(create(1).log_end_offset(), Offset(1), "the only copy there is");
    assert_eq!(manager.directory_of(id), Some(ids[0]));
    manager.mark_stray(id, StrayReason::Damaged).expect("put aside");
    append(&create(1), "second");
    manager
        .mark_stray(id, StrayReason::UnknownToMetadata)
        .expect("put aside");
    assert!(
        contains(&create(0), "second"),
        "what was damaged is not the replica"
    );
    assert_eq!(manager.directory_of(id), Some(ids[1]));
}
