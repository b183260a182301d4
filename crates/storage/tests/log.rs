//! A log as leaders, followers and readers use it.

use protocol::{
    LeaderEpoch, Offset, ProducerId,
    batch::{BatchBuilder, BatchIterator, TimestampType, put_record, verify_crc},
};
use storage::{
    AppendError, AppendOrigin, AppendOutcome, LeaderAppend, LogConfig, SequenceError, StorageError,
    TransactionVerificationStatus,
};

use crate::support::*;

#[test]
fn a_leader_assigns_offsets_and_readers_see_whole_batches() {
    let log = TestLog::new(LogConfig::default());
    let first = lead(&log, batch(3, 10), 5);
    assert_eq!(
        (first.first_offset, first.last_offset, first.next_offset),
        (Offset(0), Offset(2), Offset(3))
    );
    let two = [batch(1, 10), batch(2, 10)].concat();
    let second = lead(&log, two.into(), 6);
    assert_eq!((second.first_offset, second.last_offset), (Offset(3), Offset(5)));
    assert!(second.flush_due);

    let all = read(&log, 0);
    assert_eq!(headers(&all.bytes), [(0, 2, 5), (3, 3, 6), (4, 5, 6)]);
    assert_eq!((all.first, all.next_offset), (Some(Offset(0)), Offset(6)));
    for batch in BatchIterator::new(all.bytes) {
        verify_crc(&batch.expect("whole").1).expect("unchanged");
    }
    // Inside a batch: the whole batch. Below an upper bound: only what ends before it.
    assert_eq!(headers(&read(&log, 5).bytes), [(4, 5, 6)]);
    assert_eq!(
        headers(&try_read(&log, 0, 5, 1 << 20).expect("read").bytes),
        [(0, 2, 5), (3, 3, 6)]
    );
    assert_eq!(headers(&try_read(&log, 4, 5, 1 << 20).expect("read").bytes), []);
    // At least one batch, however small the limit.
    assert_eq!(
        headers(&try_read(&log, 0, 6, 1).expect("read").bytes),
        [(0, 2, 5)]
    );
    assert_eq!(read(&log, 6).first, None);
    for outside in [-1, 7] {
        assert!(matches!(
            try_read(&log, outside, 6, 1),
            Err(StorageError::OffsetOutOfRange { .. })
        ));
    }
}

#[test]
fn the_durable_offset_advances_with_flushes() {
    let log = TestLog::new(LogConfig::default());
    lead(&log, batch(3, 10), 0);
    assert_eq!(
        (log.durable_offset(), log.recovery_point()),
        (Offset(0), Offset(0))
    );
    assert_eq!(log.flush().expect("flush"), Offset(3));
    assert_eq!(
        (log.durable_offset(), log.recovery_point()),
        (Offset(3), Offset(3))
    );

    let cached = TestLog::new(LogConfig {
        flush_messages: u64::MAX,
        ..LogConfig::default()
    });
    assert!(!lead(&cached, batch(3, 10), 0).flush_due);
    assert_eq!(
        (cached.durable_offset(), cached.recovery_point()),
        (Offset(3), Offset(0))
    );

    let counted = TestLog::new(LogConfig {
        flush_messages: 4,
        ..LogConfig::default()
    });
    assert!(!lead(&counted, batch(3, 10), 0).flush_due);
    assert!(lead(&counted, batch(3, 10), 0).flush_due);
    assert_eq!(counted.durable_offset(), Offset(6));
}

#[test]
fn a_log_without_fsync_on_ack_is_flushed_in_the_background() {
    let log = TestLog::new(LogConfig {
        flush_messages: u64::MAX,
        ..LogConfig::default()
    });
    let due: Vec<_> = (1..=8)
        .filter(|_| lead(&log, batch(1, 5 << 20), 0).flush_due)
        .collect();
    assert_eq!(due, [4, 7], "past 16 and 32 MiB");
    assert_eq!(log.durable_offset(), Offset(8), "nobody waits for it");
}

#[test]
fn a_follower_accepts_only_batches_after_its_log_end() {
    let log = TestLog::new(LogConfig::default());
    log.append_as_follower(placed(0, 1, 3, 5)).expect("append");
    let info = log
        .append_as_follower(placed(7, 1, 1, 5))
        .expect("a gap, as compaction leaves it");
    assert_eq!((info.first_offset, info.next_offset), (Offset(7), Offset(8)));
    assert!(matches!(
        log.append_as_follower(placed(7, 1, 1, 5)),
        Err(AppendError::OffsetWentBack {
            log_end: Offset(8),
            found: Offset(7)
        })
    ));
    assert!(matches!(
        log.append_as_follower(placed(8, 0, 1, 5)),
        Err(AppendError::EpochWentBack { .. })
    ));
    let mut damaged = placed(8, 1, 1, 5).to_vec();
    damaged[70] ^= 1;
    assert!(matches!(
        log.append_as_follower(damaged.into()),
        Err(AppendError::Batch(_))
    ));
    let cut_off = placed(8, 1, 1, 5);
    assert!(matches!(
        log.append_as_follower(cut_off.slice(..50)),
        Err(AppendError::Batch(_))
    ));
    assert!(matches!(
        log.append_as_follower(bytes::Bytes::new()),
        Err(AppendError::Empty)
    ));
    assert_eq!(log.log_end_offset(), Offset(8));
    // A reader inside the gap gets what comes next.
    assert_eq!(headers(&read(&log, 4).bytes), [(7, 7, 1)]);
}

#[test]
fn segments_roll_and_reads_cross_them() {
    let log = TestLog::new(small());
    for _ in 0..50 {
        lead(&log, batch(2, 60), 1);
    }
    assert!(log.segment_count() > 5, "{}", log.segment_count());
    let expected: Vec<_> = (0..50).map(|i| (2 * i, 2 * i + 1, 1)).collect();
    for max_bytes in [1, 300, 1 << 20] {
        assert_eq!(read_all(&log, 0, max_bytes), expected);
    }
    for from in 0..100 {
        let first = headers(&read(&log, from).bytes)[0];
        assert!(first.0 <= from && from <= first.1, "{from}: {first:?}");
    }
    assert_eq!(log.flush().expect("flush"), Offset(100));
    assert_eq!(log.recovery_point(), Offset(100));
}

#[test]
fn truncation_removes_whole_batches_and_bumps_the_generation() {
    let log = TestLog::new(small());
    for epoch in 0..20 {
        lead(&log, batch(3, 40), epoch);
    }
    log.flush().expect("flush");
    let generation = log.generation();
    log.truncate_to(Offset(31)).expect("truncate");
    assert_eq!(
        log.log_end_offset(),
        Offset(30),
        "offset 31 lies inside the batch of 30 to 32"
    );
    assert_eq!(
        (log.durable_offset(), log.recovery_point()),
        (Offset(30), Offset(30))
    );
    assert!(log.generation() > generation);
    assert_eq!(log.latest_epoch(), Some(LeaderEpoch(9)));
    assert_eq!(read_all(&log, 0, 1 << 20).last(), Some(&(27, 29, 9)));

    log.truncate_to(Offset(30)).expect("nothing to do");
    assert_eq!(log.generation(), generation + 1);
    let info = lead(&log, batch(1, 40), 30);
    assert_eq!(info.first_offset, Offset(30));
    let (log, report) = log.reopen(synced_below(30));
    assert!(!report.lost);
    assert_eq!(read_all(&log, 27, 1 << 20), [(27, 29, 9), (30, 30, 30)]);

    log.truncate_fully_and_start_at(Offset(500))
        .expect("restart the log");
    assert_eq!(
        (log.log_start_offset(), log.log_end_offset()),
        (Offset(500), Offset(500))
    );
    assert_eq!(log.latest_epoch(), None);
    lead(&log, batch(1, 40), 31);
    assert_eq!(read_all(&log, 500, 1 << 20), [(500, 500, 31)]);
}

#[test]
fn epochs_end_where_the_next_begins() {
    let log = TestLog::new(LogConfig::default());
    lead(&log, batch(10, 5), 2);
    lead(&log, batch(10, 5), 5);
    log.assign_epoch_start(LeaderEpoch(6), Offset(20));
    assert_eq!(
        log.end_offset_for_epoch(LeaderEpoch(2)),
        Some((LeaderEpoch(2), Offset(10)))
    );
    assert_eq!(
        log.end_offset_for_epoch(LeaderEpoch(4)),
        Some((LeaderEpoch(2), Offset(10)))
    );
    assert_eq!(
        log.end_offset_for_epoch(LeaderEpoch(6)),
        Some((LeaderEpoch(6), Offset(20)))
    );
    assert_eq!(log.epoch_start(LeaderEpoch(5)), Some(Offset(10)));
    assert!(matches!(
        try_lead(&log, batch(1, 5), 5),
        Err(AppendError::EpochWentBack { .. })
    ));
}

#[test]
fn a_duplicate_batch_gets_its_original_offsets() {
    let log = TestLog::new(LogConfig::default());
    for sequence in 0..3 {
        lead(&log, sequenced(9, 0, sequence), 1);
    }
    let repeated = try_lead(&log, sequenced(9, 0, 1), 1).expect("known");
    assert_eq!(
        repeated,
        AppendOutcome::Duplicate {
            first_offset: Offset(1),
            last_offset: Offset(1),
            log_append_time: None
        }
    );
    assert!(matches!(
        try_lead(&log, sequenced(9, 0, 5), 1),
        Err(AppendError::Sequence(SequenceError::OutOfOrder {
            expected: 3,
            found: 5,
            ..
        }))
    ));
    lead(&log, sequenced(9, 1, 0), 1);
    assert!(matches!(
        try_lead(&log, sequenced(9, 0, 3), 1),
        Err(AppendError::Sequence(SequenceError::InvalidEpoch { .. }))
    ));
    // Two batches of one producer in one append follow one another.
    let both = [sequenced(9, 1, 1), sequenced(9, 1, 2)].concat();
    assert_eq!(lead(&log, both.into(), 1).next_offset, Offset(6));
    let hole = [sequenced(9, 1, 3), sequenced(9, 1, 5)].concat();
    assert!(matches!(
        try_lead(&log, hole.into(), 1),
        Err(AppendError::Sequence(SequenceError::OutOfOrder { .. }))
    ));
    assert_eq!(log.log_end_offset(), Offset(6));

    // Truncation also reverts the producer's state.
    log.truncate_to(Offset(2)).expect("truncate");
    assert_eq!(
        log.producer(ProducerId(9)).expect("known").last_sequence(),
        Some(1)
    );
    lead(&log, sequenced(9, 0, 2), 2);
}

#[test]
fn log_append_time_recomputes_the_checksum() {
    let log = TestLog::new(LogConfig::default());
    let append = LeaderAppend {
        batches: batch(2, 10),
        leader_epoch: LeaderEpoch(0),
        now_ms: 1234,
        log_append_time: Some(1234),
        origin: AppendOrigin::Client(TransactionVerificationStatus::Inside),
    };
    let AppendOutcome::Appended(info) = log.append_as_leader(append).expect("append") else {
        panic!("new batch");
    };
    assert_eq!(info.log_append_time, Some(1234));
    let (header, _) = BatchIterator::new(read(&log, 0).bytes)
        .next()
        .expect("one")
        .expect("whole");
    assert_eq!(
        (header.timestamp_type(), header.max_timestamp),
        (TimestampType::LogAppendTime, 1234)
    );
}

#[test]
fn advancing_the_log_start_deletes_whole_segments() {
    let log = TestLog::new(small());
    for _ in 0..40 {
        lead(&log, batch(1, 100), 1);
    }
    log.advance_log_start(Offset(25)).expect("advance");
    assert_eq!(log.log_start_offset(), Offset(25));
    assert!(matches!(
        try_read(&log, 24, 40, 1),
        Err(StorageError::OffsetOutOfRange { .. })
    ));
    assert_eq!(read_all(&log, 25, 1 << 20).len(), 15);
    assert!(log.advance_log_start(Offset(41)).is_err());
    let (log, _) = log.reopen(unclean());
    assert!(
        (1..=25).contains(&log.log_start_offset().0),
        "{}",
        log.log_start_offset()
    );
    let (log, _) = log.reopen(storage::OpenOptions {
        log_start_offset: Offset(25),
        ..unclean()
    });
    assert_eq!(log.log_start_offset(), Offset(25));
    assert_eq!(read_all(&log, 25, 1 << 20).len(), 15);
}

#[test]
fn a_clean_close_needs_no_scan() {
    let log = TestLog::new(small());
    for sequence in 0..30 {
        lead(&log, sequenced(4, 0, sequence), 3);
    }
    log.close(true).expect("close");
    assert!(matches!(
        try_lead(&log, batch(1, 1), 3),
        Err(AppendError::Storage(StorageError::Closed { .. }))
    ));
    let (log, report) = log.reopen(clean(0));
    assert_eq!(report, storage::RecoveryReport::default());
    assert_eq!(
        (log.log_end_offset(), log.durable_offset()),
        (Offset(30), Offset(30))
    );
    assert_eq!(log.latest_epoch(), Some(LeaderEpoch(3)));
    assert_eq!(
        log.producer(ProducerId(4)).expect("known").last_sequence(),
        Some(29)
    );
    assert_eq!(read_all(&log, 0, 1 << 20).len(), 30);
}

#[test]
fn timestamp_lookup_finds_the_first_record_at_or_after_it() {
    let log = TestLog::new(small());
    for i in 0..60_i64 {
        lead(&log, valued("x", 1000 + 10 * (i ^ 1)), 7);
    }
    let find = |ts| {
        log.offset_for_timestamp(ts)
            .expect("search")
            .map(|found| (found.timestamp, found.offset.0))
    };
    for ts in 990..1600 {
        let expected = (0..60_i64)
            .map(|i| (1000 + 10 * (i ^ 1), i))
            .find(|&(t, _)| t >= ts);
        assert_eq!(find(ts), expected, "{ts}");
    }
    let newest = log.max_timestamp().expect("search").expect("some");
    assert_eq!(
        (newest.timestamp, newest.offset, newest.leader_epoch),
        (1590, Offset(58), LeaderEpoch(7))
    );
}

/// DeleteRecords may have taken the newest record, inside a segment, and inside a batch.
#[test]
fn max_timestamp_ignores_deleted_records() {
    let log = TestLog::new(LogConfig {
        index_interval_bytes: 1,
        ..LogConfig::default()
    });
    let times = [10, 90, 20, 80, 30, 70, 40, 60, 50, 50];
    // In batches of two records.
    for pair in times.chunks(2) {
        let builder = BatchBuilder {
            base_timestamp: pair[0],
            max_timestamp: pair[0].max(pair[1]),
            ..BatchBuilder::default()
        };
        let mut framed = Vec::new();
        for (time, delta) in pair.iter().zip(0..) {
            put_record(&mut framed, time - pair[0], delta, (None, Some(b"v")), []);
        }
        lead(&log, builder.build(&framed, 2).into(), 1);
    }
    for start in 0..10 {
        log.advance_log_start(Offset(start)).expect("advance");
        let left = times.iter().zip(0..).skip(start as usize);
        let expected = left.max_by_key(|&(&time, offset)| (time, -offset));
        let found = log.max_timestamp().expect("search").expect("some");
        let (time, offset) = expected.expect("some are left");
        assert_eq!((found.timestamp, found.offset.0), (*time, offset), "from {start}");
    }
    log.advance_log_start(Offset(10)).expect("advance");
    assert_eq!(log.max_timestamp().expect("search"), None);
}

#[test]
fn retention_deletes_old_and_surplus_segments_below_the_high_watermark() {
    let hour = 3_600_000_i64;
    let by_time = LogConfig {
        retention_ms: Some(std::time::Duration::from_millis(2 * hour as u64)),
        ..small()
    };
    let log = TestLog::new(by_time.clone());
    for i in 0..40 {
        lead(&log, valued(&"x".repeat(100), i * hour / 10), 1);
    }
    let segments = log.segment_count();
    assert_eq!(
        log.delete_expired(Some(3 * hour), Offset(0)).expect("retain"),
        0,
        "nothing is committed"
    );
    assert!(log.delete_expired(Some(3 * hour), Offset(40)).expect("retain") > 0);
    let start = log.log_start_offset();
    assert!(
        (1..=10).contains(&start.0),
        "{start}: a segment goes when its newest record is too old"
    );
    assert_eq!(log.delete_expired(Some(3 * hour), Offset(40)).expect("retain"), 0);
    // Even the active segment, when all of it is too old.
    assert!(log.delete_expired(Some(100 * hour), Offset(40)).expect("retain") > 0);
    assert_eq!(
        (log.log_start_offset(), log.log_end_offset(), log.segment_count()),
        (Offset(40), Offset(40), 1)
    );
    assert!(segments > 3);

    log.set_config(LogConfig {
        retention_ms: None,
        retention_bytes: Some(2000),
        ..by_time
    });
    for _ in 0..40 {
        lead(&log, batch(1, 100), 1);
    }
    assert!(log.delete_expired(Some(0), Offset(80)).expect("retain") > 0);
    assert!((2000..3000).contains(&log.size_bytes()), "{}", log.size_bytes());
    // With a size limit of zero, the active segment is deleted too, once all of it is committed.
    log.set_config(LogConfig {
        retention_ms: None,
        retention_bytes: Some(0),
        ..by_time
    });
    assert!(log.delete_expired(Some(0), Offset(79)).expect("retain") > 0);
    assert!(log.size_bytes() > 0);
    assert_eq!(log.delete_expired(Some(0), Offset(80)).expect("retain"), 1);
    assert_eq!((log.log_start_offset(), log.size_bytes()), (Offset(80), 0));
    assert_eq!(log.delete_expired(Some(0), Offset(80)).expect("retain"), 0);
    log.set_config(LogConfig {
        delete: false,
        retention_bytes: Some(0),
        ..small()
    });
    assert_eq!(log.delete_expired(Some(0), Offset(80)).expect("retain"), 0);
}

#[test]
fn retention_keeps_records_that_are_not_deliverable_yet() {
    let limits = [(Some(std::time::Duration::ZERO), None), (None, Some(0))];
    // The delay either still applies, or was removed after the appends.
    let cases = [(1, 0), (0, 1000)].map(|delays| limits.map(|limits| (limits, delays)));
    for ((retention_ms, retention_bytes), (delay_s, delay_ms)) in cases.concat() {
        let log = TestLog::new(LogConfig {
            retention_ms,
            retention_bytes,
            delivery_delay: std::time::Duration::from_secs(delay_s),
            previous_delay: protocol::PreviousDelay {
                delay_ms,
                until_ms: 39,
            },
            ..small()
        });
        for append_ms in 0..40 {
            lead(&log, valued(&"x".repeat(100), append_ms), 1);
        }
        for (now_ms, start) in [
            (None, 0..=0),
            (Some(999), 0..=0),
            (Some(1020), 10..=20),
            (Some(1040), 40..=40),
        ] {
            log.delete_expired(now_ms, Offset(40)).expect("retain");
            assert!(start.contains(&log.log_start_offset().0), "at {now_ms:?}");
        }
    }
}

#[test]
fn a_previous_delay_ends_with_the_records_that_were_appended_under_it() {
    let log = TestLog::new(LogConfig {
        retention_bytes: Some(0),
        previous_delay: protocol::PreviousDelay {
            delay_ms: 1000,
            until_ms: 4,
        },
        ..small()
    });
    for append_ms in 0..40 {
        lead(&log, valued(&"x".repeat(100), append_ms), 1);
    }
    for (deleted_below, start) in [(4, 4), (5, 40)] {
        log.advance_log_start(Offset(deleted_below)).expect("advance");
        log.delete_expired(Some(50), Offset(40)).expect("retain");
        assert_eq!(log.log_start_offset(), Offset(start));
    }
}

#[test]
fn deleted_files_wait_for_their_removal() {
    let log = TestLog::new(LogConfig {
        file_delete_delay: std::time::Duration::from_secs(3600),
        ..small()
    });
    for _ in 0..40 {
        lead(&log, batch(1, 100), 1);
    }
    log.advance_log_start(Offset(40)).expect("advance");
    let deleted = || {
        let entries = std::fs::read_dir(log.dir()).expect("list");
        entries
            .filter(|e| {
                e.as_ref()
                    .is_ok_and(|e| e.path().extension().is_some_and(|x| x == "deleted"))
            })
            .count()
    };
    assert!(deleted() > 0);
    assert_eq!(log.remove_deleted(), 0);
    log.set_config(small());
    assert!(log.remove_deleted() > 0);
    assert_eq!(deleted(), 0);
}

#[test]
fn a_segment_rolls_by_age() {
    let log = TestLog::new(LogConfig {
        segment_ms: std::time::Duration::from_secs(10),
        ..LogConfig::default()
    });
    assert!(
        !log.roll_if_due(1_000_000).expect("roll"),
        "an empty segment never rolls"
    );
    lead(&log, valued("x", 5_000), 0);
    lead(&log, valued("x", 15_000), 0);
    assert_eq!(log.segment_count(), 1);
    lead(&log, valued("x", 15_001), 0);
    assert_eq!(log.segment_count(), 2);
    // An idle segment rolls by wall-clock time.
    assert!(!log.roll_if_due(1_010_000).expect("roll"));
    assert!(log.roll_if_due(1_010_001).expect("roll"));
    assert_eq!(log.segment_count(), 3);
}

#[test]
fn jitter_rolls_segments_early_at_different_ages() {
    let log = TestLog::new(LogConfig {
        segment_ms: std::time::Duration::from_secs(10),
        segment_jitter: std::time::Duration::from_secs(4),
        ..LogConfig::default()
    });
    let mut created = 1_000_000;
    lead(&log, valued("x", 5_000), 0);
    log.roll(created).expect("roll");
    let mut ages = Vec::new();
    for _ in 0..5 {
        lead(&log, valued("x", 5_000), 0);
        let age = (0..=10_001_i64).find(|age| log.roll_if_due(created + age).expect("roll"));
        let age = age.expect("jitter never delays a roll");
        assert!(age > 6_000, "{age}");
        ages.push(age);
        created += age;
    }
    assert!(ages.iter().any(|age| *age != ages[0]), "{ages:?}");
}

#[test]
fn a_renamed_directory_stays_open() {
    let log = TestLog::new(small());
    for _ in 0..30 {
        lead(&log, batch(1, 100), 1);
    }
    let to = log.dir().with_file_name("t-0.stray");
    log.rename_dir(&to).expect("rename");
    assert_eq!(log.dir(), to);
    assert_eq!(read_all(&log, 0, 1 << 20).len(), 30);
    lead(&log, batch(1, 100), 1);
    assert_eq!(log.flush().expect("flush"), Offset(31));
}

#[test]
fn an_emptied_log_remembers_the_epoch_of_its_last_record() {
    for is_clean in [true, false] {
        let log = TestLog::new(small());
        lead(&log, batch(2, 10), 3);
        lead(&log, batch(2, 10), 5);
        log.roll(0).expect("rolled");
        log.advance_log_start(Offset(4)).expect("emptied");
        log.flush().expect("flushed");
        log.close(is_clean).expect("closed");
        let (log, _) = log.reopen(if is_clean { clean(4) } else { synced_below(4) });
        // As a replica does when it becomes a follower.
        log.truncate_to(Offset(4)).expect("nothing to cut");
        assert_eq!(
            (log.log_start_offset(), log.last_epoch()),
            (Offset(4), Some(LeaderEpoch(5)))
        );
        log.truncate_fully_and_start_at(Offset(4)).expect("reset");
        assert_eq!(log.last_epoch(), None);
    }
}

#[test]
fn retention_frees_an_active_segment_that_lies_below_the_log_start() {
    let log = TestLog::new(LogConfig::default());
    lead(&log, valued("old", 1), 0);
    log.advance_log_start(Offset(1)).expect("as the leader did");
    assert_eq!(
        log.delete_expired(Some(i64::MAX), Offset(1)).expect("retention"),
        1
    );
    assert_eq!((log.size_bytes(), log.log_start_offset()), (0, Offset(1)));
}
