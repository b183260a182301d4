//! Ages across crashes, truncations and copies. The batches' timestamps are all in the distant past.

use protocol::batch::{BatchBuilder, BatchHeader};

use super::*;
use crate::LogConfig;
use crate::test_support::{TestLog, clean, lead, read, sequenced, unclean, valued};

const DAY: Duration = Duration::from_hours(24);
const DAY_MS: i64 = DAY.as_millis() as i64;

fn ids(log: &Log) -> Vec<i64> {
    log.producers().iter().map(|(id, _)| id.get()).collect()
}

/// Producers 0 to 2 have expired. Producer 3 wrote with them, and again a day later.
fn aged() -> TestLog {
    let log = TestLog::new(LogConfig::default());
    for id in 0..4 {
        lead(&log, sequenced(id, 0, 0), 1);
    }
    assert_eq!(log.expire_producers(10 * DAY_MS, DAY), 0);
    lead(&log, sequenced(3, 0, 1), 1);
    assert_eq!(log.expire_producers(11 * DAY_MS, DAY), 3);
    log.flush().unwrap();
    log
}

fn copy_of(source: &Log) -> TestLog {
    let copy = TestLog::new(source.config().as_ref().clone());
    copy.adopt_append_times(&source.append_times());
    copy.append_as_follower(read(source, 0).bytes).unwrap();
    copy
}

#[test]
fn producers_keep_their_age_after_a_crash_a_restart_and_a_copy() {
    let closed = aged();
    closed.close(true).unwrap();
    for log in [
        aged().reopen(unclean()).0,
        closed.reopen(clean(0)).0,
        copy_of(&aged()),
    ] {
        assert_eq!(ids(&log), [3]);
        assert_eq!(log.expire_producers(12 * DAY_MS - 1, DAY), 0);
        assert_eq!(log.expire_producers(12 * DAY_MS, DAY), 1);
    }
}

#[test]
fn a_snapshot_does_not_bring_expired_producers_back() {
    let log = TestLog::new(LogConfig::default());
    for id in 0..2500 {
        lead(&log, sequenced(id, 0, 0), 1);
    }
    log.roll(0).unwrap();
    log.flush().unwrap();
    assert_eq!(log.expire_producers(0, Duration::ZERO), 2500);
    assert_eq!(
        log.reopen(crate::test_support::synced_below(2500))
            .0
            .producer_count(),
        0
    );
}

#[test]
fn records_that_replace_truncated_ones_are_new() {
    for is_file_stale in [false, true] {
        let log = aged();
        let stale = log.append_times();
        log.truncate_to(Offset(1)).unwrap();
        lead(&log, sequenced(9, 0, 0), if is_file_stale { 2 } else { 1 });
        log.flush().unwrap();
        if is_file_stale {
            stale.store(&log.dir()).unwrap();
        }
        let (log, _) = log.reopen(unclean());
        log.expire_producers(20 * DAY_MS, DAY);
        assert_eq!(ids(&log), [9]);
    }
}

#[test]
fn a_replica_that_leads_before_it_has_caught_up_keeps_its_new_producers() {
    let log = TestLog::new(LogConfig::default());
    log.adopt_append_times(&aged().append_times());
    lead(&log, sequenced(9, 0, 0), 2);
    log.expire_producers(20 * DAY_MS, DAY);
    assert_eq!(ids(&log), [9]);
}

#[test]
fn an_unknown_age_is_zero_and_a_clock_jump_adds_none() {
    let log = aged();
    std::fs::write(log.dir().join("append-times"), "damaged").unwrap();
    let (log, _) = log.reopen(unclean());
    assert_eq!(log.expire_producers(20 * DAY_MS, DAY), 0);
    let jumped = AgeCheck {
        jump_ms: 30 * DAY_MS,
        idle_since_ms: Some(49 * DAY_MS),
        ..AgeCheck::default()
    };
    assert_eq!(log.check_ages(jumped, Offset(5), || 50 * DAY_MS), 0);
    assert_eq!(log.expire_producers(51 * DAY_MS, DAY), 4);
}

#[test]
fn an_open_transaction_keeps_its_age_and_its_producer() {
    let log = TestLog::new(LogConfig::default());
    let builder = BatchBuilder {
        attributes: 0x10,
        producer_id: 1,
        producer_epoch: 0,
        base_sequence: 0,
        ..BatchBuilder::default()
    };
    let batch = builder.build_records(&[(None, Some(b"v"))]);
    assert!(BatchHeader::parse(&batch).unwrap().is_transactional());
    lead(&log, batch.into(), 1);
    log.expire_producers(DAY_MS, Duration::ZERO);
    for log in [copy_of(&log), log.reopen(unclean()).0] {
        log.expire_producers(3 * DAY_MS, DAY);
        assert_eq!(log.open_transactions()[0].open_for, 2 * DAY);
        assert!(
            log.open_transactions()[0].open_for > 2 * DAY,
            "it ages between two checks"
        );
    }
}

#[test]
fn the_active_segment_keeps_its_age() {
    let log = TestLog::new(LogConfig {
        segment_ms: DAY,
        ..LogConfig::default()
    });
    lead(&log, valued("no timestamp", -1), 1);
    log.expire_producers(DAY_MS, DAY);
    let (log, _) = log.reopen(crate::OpenOptions {
        now_ms: 2 * DAY_MS,
        ..unclean()
    });
    assert!(!log.roll_if_due(2 * DAY_MS).unwrap());
    assert!(log.roll_if_due(2 * DAY_MS + 1).unwrap());
}

#[test]
fn a_clock_that_is_behind_makes_nothing_older() {
    let log = aged();
    log.expire_producers(DAY_MS, DAY);
    assert_eq!(log.expire_producers(11 * DAY_MS, DAY), 0);
}

#[test]
fn a_producer_with_an_uncommitted_batch_stays() {
    let check = AgeCheck {
        idle_since_ms: Some(49 * DAY_MS),
        ..AgeCheck::default()
    };
    assert_eq!(aged().check_ages(check, Offset(4), || 50 * DAY_MS), 0);
}

#[test]
fn a_sample_from_a_clock_that_was_behind_deletes_no_records() {
    let log = TestLog::new(LogConfig::default());
    lead(&log, valued("no timestamp", -1), 1);
    let now_ms = protocol::wall_ms();
    log.roll(now_ms).unwrap();
    log.flush().unwrap();
    log.expire_producers(now_ms - 8 * DAY_MS, DAY);
    assert!(log.segment_spans().unwrap()[0].1 > now_ms - DAY_MS);
    let deleted_at = |time_ms| log.delete_expired(Some(time_ms), Offset(1)).unwrap();
    assert_eq!([now_ms, now_ms + 8 * DAY_MS].map(deleted_at), [0, 1]);
}

#[test]
fn a_record_without_a_timestamp_does_not_expire_before_the_rest_of_its_segment() {
    let now_ms = protocol::wall_ms();
    let old_ms = now_ms - 8 * DAY_MS;
    for (timestamps, kept_from) in [
        ([-1, -1, now_ms, now_ms], 0),
        ([old_ms, -1, old_ms, now_ms], 1),
        ([old_ms, old_ms, now_ms, -1], 2),
        ([-1, -1, -1, -1], 0),
    ] {
        let log = TestLog::new(LogConfig {
            segment_ms: 30 * DAY,
            ..LogConfig::default()
        });
        for timestamp in timestamps {
            lead(&log, valued("value", timestamp), 1);
        }
        log.delete_if_expired(Some(now_ms), Offset(kept_from + 1))
            .unwrap();
        assert_eq!(log.log_start_offset(), Offset(0), "{timestamps:?}");
        log.delete_expired_records(Some(now_ms), Offset(4)).unwrap();
        assert_eq!(log.log_start_offset(), Offset(kept_from), "{timestamps:?}");
        log.delete_expired_records(Some(now_ms + 8 * DAY_MS), Offset(4))
            .unwrap();
        assert_eq!(log.log_start_offset(), Offset(4), "{timestamps:?}");
    }
}
