//! Tests for background maintenance: checkpoints, file removal and retention.

use super::*;

fn quick(dir: &Path) -> LogManagerConfig {
    LogManagerConfig {
        checkpoint_interval: Duration::from_millis(5),
        retention_interval: Duration::from_millis(5),
        ..config(dir)
    }
}

#[test]
fn checkpoints_are_written_and_deleted_partitions_removed() {
    let dir = tempfile::tempdir().expect("temp dir");
    let (manager, _) = LogManager::open(quick(dir.path()), BOOT).expect("new");
    manager.background(|_| None).expect("a thread");
    let (kept, gone) = (partition(0), partition(1));
    let log = create(&manager, kept, "orders");
    append(&log, "a value");
    log.flush().expect("flush");
    create(&manager, gone, "orders").set_config(LogConfig {
        file_delete_delay: Duration::ZERO,
        ..LogConfig::default()
    });
    manager.delete(gone).expect("delete");
    let points = || {
        checkpoint::read_offsets(&dir.path().join(RECOVERY_POINTS))
            .ok()
            .flatten()
    };
    let name = (topic("orders"), PartitionIndex(0));
    wait_until("the recovery point is written", || {
        points().is_some_and(|points| points.len() == 1 && points.get(&name) == Some(&Offset(1)))
    });
    wait_until("the deleted partition is removed", || {
        ending_with(dir.path(), "-delete") == 0
    });
    manager.close(None);
}

#[test]
fn a_full_disk_frees_deleted_data_without_the_delay() {
    let dir = tempfile::tempdir().expect("temp dir");
    let (manager, _) = LogManager::open(config(dir.path()), BOOT).expect("new");
    manager.set_disk_reserve(Some(0));
    let deleted = partition(1);
    let [trimmed, _] = [partition(0), deleted].map(|partition| {
        let log = create(&manager, partition, "orders");
        log.set_config(LogConfig {
            file_delete_delay: Duration::from_secs(3600),
            ..LogConfig::default()
        });
        append(&log, "a value");
        log.roll(0).expect("roll");
        log
    });
    trimmed.advance_log_start(Offset(1)).expect("deleted");
    manager.delete(deleted).expect("delete");
    let waiting = || {
        (
            ending_with(&trimmed.dir(), ".deleted"),
            ending_with(dir.path(), "-delete"),
        )
    };

    manager.look_for_room();
    manager.expedite_removals(Instant::now());
    manager.remove_due(Instant::now());
    trimmed.remove_deleted();
    assert!(
        matches!(waiting(), (1.., 1)),
        "the delay applies while there is space: {:?}",
        waiting()
    );

    manager.set_disk_reserve(Some(1 << 60));
    manager.background(|_| None).expect("threads");
    wait_until("the space is freed", || waiting() == (0, 0));
    manager.close(None);
}

#[test]
fn retention_stops_at_the_high_watermark() {
    let dir = tempfile::tempdir().expect("temp dir");
    let (manager, _) = LogManager::open(quick(dir.path()), BOOT).expect("new");
    let (followed, unknown) = (partition(0), partition(1));
    // Records of 1970 with a retention of a minute.
    let short = LogConfig {
        retention_ms: Some(Duration::from_secs(60)),
        ..LogConfig::default()
    };
    for partition in [followed, unknown] {
        let log = manager
            .create(partition, &topic("orders"), None, short.clone())
            .expect("create");
        for _ in 0..3 {
            append(&log, "old");
            log.roll(1_000).expect("roll");
        }
    }
    manager
        .background(move |partition| (partition == followed).then_some(committed_below(2)))
        .expect("a thread");
    let log = manager.get(followed).expect("there");
    wait_until("two segments are gone", || log.log_start_offset() == Offset(2));
    let unfollowed = manager.get(unknown).expect("there");
    assert_eq!(unfollowed.log_start_offset(), Offset(0));
    manager.close(None);
    assert_eq!(log.log_start_offset(), Offset(2));
}

#[test]
fn a_log_is_checked_while_it_has_time_based_work_pending() {
    let dir = tempfile::tempdir().expect("temp dir");
    let (manager, _) = LogManager::open(config(dir.path()), BOOT).expect("new");
    let log = create(&manager, partition(0), "orders");
    let configure = |flush_ms, file_delete_delay| {
        log.set_config(LogConfig {
            flush_messages: u64::MAX,
            flush_ms,
            file_delete_delay,
            ..LogConfig::default()
        });
    };
    // Returns whether a flush is due, and whether the log is checked again.
    let look = |now_ms| {
        let is_due = log.has_pending_work() && log.pending_work(now_ms).is_flush_due;
        (is_due, log.has_pending_work())
    };
    let hour = Duration::from_secs(3600);
    configure(None, hour);
    append(&log, "stays in the page cache");
    assert_eq!(look(i64::MAX), (false, false));

    configure(Some(hour), hour);
    assert_eq!((look(0), look(i64::MAX)), ((false, true), (true, true)));
    log.flush().expect("flush");
    assert_eq!(look(i64::MAX), (false, false));

    log.roll(0).expect("roll");
    assert_eq!(look(0), (true, true));
    log.flush().expect("flush");
    assert_eq!(look(0), (false, false));

    log.advance_log_start(Offset(1)).expect("deleted");
    assert_eq!(look(0), (false, true), "its files wait for their delay");
    configure(None, Duration::ZERO);
    manager.background(|_| None).expect("threads");
    wait_until("they are removed", || ending_with(&log.dir(), ".deleted") == 0);
    wait_until("the log is left alone", || !log.has_pending_work());
    manager.close(None);
}

#[test]
fn the_maintenance_thread_ends_with_its_manager() {
    let dir = tempfile::tempdir().expect("temp dir");
    let (manager, _) = LogManager::open(quick(dir.path()), BOOT).expect("new");
    let held = Arc::new(());
    let probe = Arc::clone(&held);
    manager
        .background(move |_| {
            let _ = &probe;
            None
        })
        .expect("a thread");
    drop(manager);
    wait_until("the thread has let go", || Arc::strong_count(&held) == 1);
    open(dir.path());
}

#[test]
fn retention_deletes_inside_a_segment_if_a_followers_disk_is_full() {
    let dir = tempfile::tempdir().expect("temp dir");
    let (manager, _) = LogManager::open(config(dir.path()), BOOT).expect("new");
    let minute = Some(Duration::from_secs(60));
    // Five batches of 1970, three of them committed. The size limit is in batches.
    for (retention_ms, kept_batches, follower_lacks_room, log_start) in [
        (minute, None, false, 0),
        (minute, None, true, 3),
        (None, None, true, 0),
        (None, Some(1), true, 3),
        (None, Some(3), true, 2),
        (None, Some(5), true, 0),
    ] {
        let tp = partition(0);
        let log = create(&manager, tp, "orders");
        for _ in 0..5 {
            append(&log, "old");
        }
        log.set_config(LogConfig {
            retention_ms,
            retention_bytes: kept_batches.map(|batches: u64| batches * log.size_bytes() / 5),
            ..LogConfig::default()
        });
        let bounds = CleanupBounds {
            follower_lacks_room,
            ..committed_below(3)
        };
        manager.expire(&move |_| Some(bounds));
        assert_eq!(
            log.log_start_offset(),
            Offset(log_start),
            "{retention_ms:?}, {kept_batches:?}"
        );
        manager.delete(tp).expect("delete");
    }
    manager.close(None);
}

#[test]
fn a_follower_frees_its_active_segment_once_the_log_start_has_passed_it() {
    let dir = tempfile::tempdir().expect("temp dir");
    let (manager, _) = LogManager::open(config(dir.path()), BOOT).expect("new");
    let log = create(&manager, partition(0), "orders");
    append(&log, "first");
    append(&log, "second");
    for (start, deleted) in [(1, 0), (2, 1), (2, 0)] {
        log.advance_log_start(Offset(start)).expect("follows");
        assert_eq!(
            log.delete_expired(None, Offset(start)).expect("retention"),
            deleted
        );
    }
    assert_eq!(log.size_bytes(), 0);
    manager.close(None);
}
