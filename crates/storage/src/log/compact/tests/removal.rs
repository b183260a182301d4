//! Markers and tombstones wait for the other replicas, and are then removed even from an idle log.

use std::time::Duration;

use super::*;
use crate::{CompactionProgress, format::REMOVAL_CHECKPOINT_FILE};

fn below(offset: i64) -> TombstoneRemovalBounds {
    TombstoneRemovalBounds {
        removable_below: Offset(offset),
        removed_below: Offset(offset),
        wanted: Offset::ZERO,
    }
}

/// Compacts for as long as a cleaner thread would, and returns the number of runs.
fn clean_while_due(log: &Log, removal: TombstoneRemovalBounds, now_ms: i64) -> usize {
    log.flush().expect("flush");
    let resources = CompactionRunOptions {
        map_bytes: 1 << 20,
        load_factor: 0.9,
        io_buffer: 100,
        throttle: &IoThrottler::new(f64::MAX),
        tombstones_from_ms: now_ms,
        stopping: &AtomicBool::new(false),
    };
    for cleanings in 0..10 {
        let dirtiness = log.dirtiness(Offset(i64::MAX), removal, now_ms).expect("known");
        if !dirtiness.is_due(&log.config()) {
            return cleanings;
        }
        log.compact(&dirtiness, now_ms, &resources).expect("compacts");
    }
    panic!("the log is cleaned again and again");
}

/// An aborted record at 1, its marker at 2, a tombstone at 3 for the record at 0, and a record that stays at 4.
fn with_marker_and_tombstone() -> TestLog {
    let log = TestLog::new(config());
    put(&log, "deleted", Some("x"));
    let of_transaction = |attributes, base_sequence| BatchBuilder {
        attributes,
        producer_id: 9,
        producer_epoch: 0,
        base_sequence,
        ..at(5)
    };
    lead(
        &log,
        keyed(
            of_transaction(0x10, 0),
            Compression::None,
            &[(b"k", Some(b"aborted"))],
        ),
        1,
    );
    let marker = of_transaction(0x30, -1).build_records(&[(Some(&[0, 0, 0, 0]), Some(&[0; 6]))]);
    lead(&log, marker.into(), 1);
    put(&log, "deleted", None);
    put(&log, "stays", Some("x"));
    log.roll(0).expect("roll");
    assert_eq!(log.expire_producers(0, Duration::ZERO), 1);
    log
}

#[test]
fn expired_markers_and_tombstones_stay_until_every_replica_has_compacted_past_them() {
    let log = with_marker_and_tombstone();
    for (day, bound, left) in [(0, 0, 3), (2, 0, 3), (4, 0, 3), (6, 2, 3), (8, 3, 2), (10, 4, 1)] {
        put(&log, "filler", Some("x"));
        log.roll(0).expect("roll");
        clean_while_due(&log, below(bound), day * DAY);
        let old: Vec<_> = offsets(&log).into_iter().filter(|&offset| offset < 5).collect();
        assert_eq!(old, [2, 3, 4][3 - left..], "day {day}");
    }
}

#[test]
fn an_idle_log_removes_expired_tombstones_even_after_a_restart() {
    let log = with_marker_and_tombstone();
    assert_eq!(clean_while_due(&log, below(0), 0), 1);
    assert_eq!(clean_while_due(&log, below(5), DAY - 1), 0, "not expired");
    assert_eq!(log.compaction_progress().wanted, Offset::ZERO);

    let (log, _) = log.reopen(synced_below(5));
    log.restore_first_dirty_offset(Offset(5));
    log.expire_producers(0, Duration::ZERO);
    assert_eq!(clean_while_due(&log, below(0), DAY), 0, "a replica is down");
    let waiting = CompactionProgress {
        compacted_to: Offset(5),
        wanted: Offset(4),
    };
    assert_eq!(log.compaction_progress(), waiting);

    assert_eq!(clean_while_due(&log, below(5), DAY), 1);
    assert_eq!(offsets(&log), [2, 4], "the marker is alone only now");
    assert_eq!(clean_while_due(&log, below(5), 2 * DAY), 1);
    assert_eq!(offsets(&log), [4]);
    assert_eq!(clean_while_due(&log, below(5), 9 * DAY), 0);
    assert_eq!(log.reopen(synced_below(5)).0.removed_below(), Offset(5));
}

#[test]
fn a_replica_compacts_below_its_dirty_ratio_if_another_waits_for_it() {
    let log = with_marker_and_tombstone();
    log.set_config(LogConfig {
        min_cleanable_dirty_ratio: 1.0,
        ..config()
    });
    let wanted = |offset| TombstoneRemovalBounds {
        wanted: Offset(offset),
        ..below(0)
    };
    assert_eq!(clean_while_due(&log, wanted(0), 0), 0);
    assert_eq!(clean_while_due(&log, wanted(9), 0), 0, "it has to catch up first");
    assert_eq!(clean_while_due(&log, wanted(4), 0), 1);
    assert_eq!(log.compaction_progress().compacted_to, Offset(4));
}

#[test]
fn compacting_for_another_replica_triggers_no_further_compaction() {
    let log = TestLog::new(LogConfig {
        min_cleanable_dirty_ratio: 1.0,
        ..config()
    });
    for (key, value) in [("a", Some("x")), ("a", None), ("b", None), ("c", Some("x"))] {
        put(&log, key, value);
    }
    log.roll(0).expect("roll");
    let bounds = |removable_below| TombstoneRemovalBounds {
        wanted: Offset(2),
        ..below(removable_below)
    };
    assert_eq!(clean_while_due(&log, bounds(0), 0), 1);
    assert_eq!(clean_while_due(&log, bounds(0), DAY), 0);
    assert_eq!(log.compaction_progress().wanted, Offset(2));
    // The clean part ends inside the segment.
    assert_eq!(clean_while_due(&log, bounds(2), DAY), 1);
    assert_eq!(offsets(&log), [2, 3]);
    assert_eq!(clean_while_due(&log, bounds(2), 9 * DAY), 0);
    assert_eq!(log.compaction_progress().wanted, Offset::ZERO);
}

#[test]
fn with_a_damaged_checkpoint_any_marker_counts_as_removed() {
    let log = with_marker_and_tombstone();
    log.flush().expect("flush");
    fs::write(log.dir().join(REMOVAL_CHECKPOINT_FILE), "3 x").expect("write");
    assert_eq!(log.reopen(synced_below(5)).0.removed_below(), Offset(5));
}
