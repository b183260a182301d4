//! Topics whose names differ only in case.

use super::*;

/// Creates `orders` with a record in the first log directory, `dir`. If its file system tells `Orders-0` from `orders-0`, a
/// link makes both lead to the same directory.
fn occupy(manager: &LogManager, dir: &Path) -> Arc<Log> {
    let home = Some(manager.directories()[0]);
    let log = manager.create(partition(0), &topic("orders"), home, LogConfig::default());
    let log = log.expect("create");
    append(&log, "existing");
    if !dir.join("Orders-0").exists() {
        std::os::unix::fs::symlink("orders-0", dir.join("Orders-0")).expect("link");
    }
    log
}

fn create_other(manager: &LogManager, other: TopicPartition) -> Result<Arc<Log>, StorageError> {
    manager.create(other, &topic("Orders"), None, LogConfig::default())
}

fn assert_rejected(result: Result<Arc<Log>, StorageError>) {
    let error = result.expect_err("the directory is taken").to_string();
    assert!(
        error.contains(r#"topic "Orders""#) && error.contains(r#"topic "orders""#),
        "{error}"
    );
}

fn assert_intact(log: &Log) {
    assert!(log.dir().with_file_name("Orders-0").is_dir(), "it was renamed");
    assert!(!names_in(&log.dir()).contains("aside.properties"));
    assert_eq!(append(log, "later"), Offset(1));
    assert!(contains(log, "existing"));
}

#[test]
fn creating_and_deleting_a_topic_leaves_the_directory_of_another() {
    let dir = tempfile::tempdir().expect("temp dir");
    let (manager, _) = open(dir.path());
    let (existing, other) = (occupy(&manager, dir.path()), partition(0));
    assert_rejected(create_other(&manager, other));
    manager.delete(other).expect("delete");
    assert_intact(&existing);
    assert!(manager.aside().is_empty() && !manager.all_offline());
}

#[test]
fn a_stray_is_kept_while_another_topic_has_its_directory() {
    let dir = tempfile::tempdir().expect("temp dir");
    let ((manager, _), other) = (open(dir.path()), partition(0));
    append(&create(&manager, other, "Orders"), "deleted");
    manager
        .mark_stray(other, StrayReason::TopicDeleted)
        .expect("rename");
    let existing = occupy(&manager, dir.path());
    assert_rejected(create_other(&manager, other));
    assert_intact(&existing);
    assert!(manager.has_strays(Some(other.topic_id)));
}

#[test]
fn a_replica_opens_once_the_other_topic_has_left_its_directory() {
    let dir = tempfile::tempdir().expect("temp dir");
    let ((manager, _), other) = (open(dir.path()), partition(0));
    append(&create(&manager, other, "Orders"), "undeleted");
    manager
        .mark_stray(other, StrayReason::TopicDeleted)
        .expect("rename");
    let existing = occupy(&manager, dir.path());
    assert_rejected(create_other(&manager, other));
    manager.retry_due(manager.next_retry().expect("a first retry"));
    assert_intact(&existing);

    let topic_id = partition_metadata::load(&existing.dir()).expect("readable");
    let topic_id = topic_id.expect("an id");
    manager
        .delete(TopicPartition { topic_id, ..other })
        .expect("delete");
    // The link exists only on a case-sensitive file system.
    let _ = fs::remove_file(dir.path().join("Orders-0"));
    if let Some(due) = manager.next_retry() {
        manager.retry_due(due);
    }
    assert!(contains(&manager.get(other).expect("opened"), "undeleted"));
}

#[test]
fn a_replica_does_not_move_to_the_directory_of_another_topic() {
    let dir = tempfile::tempdir().expect("temp dir");
    let two = LogManagerConfig {
        log_dirs: vec![dir.path().join("a"), dir.path().join("b")],
        ..config(dir.path())
    };
    let (manager, _) = LogManager::open(two, BOOT).expect("ours");
    let (existing, other) = (occupy(&manager, &dir.path().join("a")), partition(0));
    create_other(&manager, other).expect("the second directory is empty");
    assert_rejected(manager.begin_move(other, manager.directories()[0]));
    assert_intact(&existing);
}

#[test]
fn giving_up_a_missing_replica_leaves_the_directory_of_another_topic() {
    let dir = tempfile::tempdir().expect("temp dir");
    let ((manager, _), other) = (open(dir.path()), partition(0));
    append(&create(&manager, other, "Orders"), "lost");
    manager.close(None);
    drop(manager);
    fs::remove_dir_all(dir.path().join("Orders-0")).expect("remove");
    let (manager, _) = open(dir.path());
    create_other(&manager, other).expect_err("it is missing");
    let existing = occupy(&manager, dir.path());
    manager.mark_stray(other, StrayReason::Damaged).expect("given up");
    assert_intact(&existing);
}

#[test]
fn both_topics_are_served_unless_the_file_system_ignores_case() {
    let dir = tempfile::tempdir().expect("temp dir");
    let (manager, _) = open(dir.path());
    create(&manager, partition(0), "orders");
    // An unknown directory of this name must not count as a collision.
    let is_case_sensitive = fs::create_dir(dir.path().join("Orders-0")).is_ok();
    assert_eq!(create_other(&manager, partition(0)).is_ok(), is_case_sensitive);
}

#[test]
fn directories_with_one_topic_id_collide_only_if_the_file_system_ignores_case() {
    let dir = tempfile::tempdir().expect("temp dir");
    let (id, paths) = (
        topic_id(),
        ["Orders-0", "orders-0"].map(|name| dir.path().join(name)),
    );
    for path in &paths {
        fs::create_dir_all(path).expect("create");
        partition_metadata::store(path, id).expect("write");
    }
    let found = crate::NameCollision::find(&paths[1], None).expect("readable");
    assert_eq!(found.is_some(), names_in(dir.path()).len() == 1);
}
