//! Appends whose bytes reach the segment's file after they were acknowledged.

use super::*;
use crate::{AppendError, AppendMode, ReadRequest, Records, TransferMode};

const BUFFERED: &str = "only in memory and in the journal";

/// Two logs whose third record is durable, but is not in their segments.
fn with_buffered_record() -> Fixture {
    let fixture = Fixture::new(2);
    assert_eq!(
        fixture.write(&"reserves space".repeat(100)) + fixture.write(BUFFERED),
        0
    );
    assert!(!is_in_segment(&fixture));
    fixture
}

fn is_in_segment(fixture: &Fixture) -> bool {
    String::from_utf8_lossy(&fs::read(fixture.segment(0)).expect("read")).contains(BUFFERED)
}

fn try_append(log: &Log, value_bytes: usize) -> Result<AppendOutcome, AppendError> {
    let append = LeaderAppend {
        batches: crate::test_support::batch(1, value_bytes),
        leader_epoch: LeaderEpoch(0),
        now_ms: 1_000,
        log_append_time: None,
        origin: AppendOrigin::Client(TransactionVerificationStatus::Inside),
    };
    log.append_as_leader_in(AppendMode::NonBlocking, &append)
}

#[test]
fn a_non_blocking_append_does_no_disk_io_and_changes_nothing_if_it_needs_some() {
    let fixture = with_buffered_record();
    let log = &fixture.logs[0];
    let would_block = |bytes| matches!(try_append(log, bytes), Err(AppendError::WouldBlock));
    let done = operations(|| {
        try_append(log, 10).expect("is buffered");
        assert!(would_block(100_000), "the space is not reserved");
        log.set_config(LogConfig {
            segment_bytes: 100,
            ..LogConfig::default()
        });
        assert!(would_block(10), "the segment must roll");
    });
    assert_eq!((done.len(), log.log_end_offset()), (0, Offset(4)));
}

/// A log that acknowledges from the page cache, with three durable records and a fourth that is staged.
fn with_staged_record() -> Fixture {
    let fixture = with_buffered_record();
    fixture.logs[0].set_config(LogConfig {
        flush_messages: u64::MAX,
        ..LogConfig::default()
    });
    let done = operations(|| {
        let appended = try_append(&fixture.logs[0], 10);
        assert!(matches!(appended, Ok(AppendOutcome::Appended(info)) if info.is_staged && !info.flush_due));
    });
    assert_eq!((done.len(), fixture.logs[0].durable_offset()), (0, Offset(3)));
    fixture
}

#[test]
fn staged_appends_are_durable_after_one_write_and_survive_a_crash() {
    let fixture = with_staged_record();
    let (log, id) = (&fixture.logs[0], fixture.ids[0]);
    try_append(log, 10).expect("is staged");
    assert_eq!(operations(|| assert!(log.write_staged())), ["write log"]);
    assert_eq!(
        (log.durable_offset(), log.has_staged_appends()),
        (Offset(5), false)
    );
    fixture.logs[1].write_buffered();
    assert_eq!(fixture.journal().write_buffers().used_bytes(), 0);
    assert_eq!(
        fixture.crash().1.get(id).expect("opens").log_end_offset(),
        Offset(5)
    );
}

#[test]
fn a_staged_append_whose_write_fails_is_not_durable_until_a_flush() {
    let fixture = with_staged_record();
    let log = &fixture.logs[0];
    let full = |_, _: &Path| Err(rustix::io::Errno::NOSPC.into());
    assert!(!faults::with(full, || log.write_staged()));
    assert_eq!(log.durable_offset(), Offset(3));
    assert_eq!(log.flush().expect("flushes"), Offset(4));
}

#[test]
fn a_late_write_of_staged_appends_covers_no_record_that_awaits_a_sync() {
    for truncate_to in [4, 2] {
        let fixture = with_staged_record();
        let log = &fixture.logs[0];
        log.truncate_to(Offset(truncate_to)).expect("truncates");
        log.set_config(LogConfig::default());
        append(log, "awaits a sync");
        assert!(log.write_staged());
        assert_eq!(log.durable_offset(), Offset(truncate_to));
    }
}

#[test]
fn records_that_were_staged_get_a_direct_sync_before_the_journal_continues() {
    let fixture = with_staged_record();
    assert!(fixture.logs[0].write_staged());
    fixture.logs[0].set_config(LogConfig::default());
    assert_eq!([fixture.write("after"), fixture.write("later")], [1, 0]);
}

#[test]
fn a_consumer_reads_buffered_records_without_writing_them() {
    let fixture = with_buffered_record();
    let log = &fixture.logs[0];
    let from = |offset| ReadRequest {
        from: Offset(offset),
        upper: log.log_end_offset(),
        max_bytes: 1 << 20,
        min_one_batch: true,
    };
    log.read(from(0)).expect("finds the end position");
    fixture.write("fourth");
    let cached = log
        .cached_read(from(3))
        .and_then(|read| read.records(TransferMode::ZeroCopy));
    let Some((Records::Memory(bytes), Offset(4))) = cached else {
        panic!("{cached:?}")
    };
    assert_eq!(bytes.len(), log.unwritten_bytes());
    assert_eq!(bytes, log.read(from(3)).expect("read").bytes);
}

#[test]
fn followers_and_consumers_share_a_buffered_batch_which_outlives_the_buffer() {
    let fixture = with_buffered_record();
    let log = &fixture.logs[0];
    let mut shared = Vec::new();
    for value_bytes in [600, 600, 600, 600, 20_000, 600] {
        let (from, size) = (log.log_end_offset(), log.size_bytes());
        append(log, &"x".repeat(value_bytes));
        let batch = log.share_last_append(log.size_bytes() - size).expect("buffered");
        let request = ReadRequest::new(from..log.log_end_offset(), 1 << 20);
        let read = || log.cached_read(request)?.records(TransferMode::Copy);
        // The first read tells the log where the next one begins.
        if shared.is_empty() {
            log.read(request).expect("read");
        } else {
            assert!(matches!(read(), Some((Records::Memory(read), _)) if read.as_ptr() == batch.as_ptr()));
        }
        shared.push((request, batch));
    }
    log.flush().expect("flush");
    assert!(fixture.logs[1].flush().is_ok());
    assert_eq!(fixture.journal().write_buffers().used_bytes(), 0);
    for (request, batch) in shared {
        assert_eq!(log.read(request).expect("read").bytes, batch);
    }
}

#[test]
fn appends_of_any_size_reach_consumers_the_journal_and_the_file_unchanged() {
    let fixture = with_buffered_record();
    fixture.journal().set_capacity(64 << 20);
    let (log, id) = (Arc::clone(&fixture.logs[0]), fixture.ids[0]);
    let from = |offset| ReadRequest {
        from: offset,
        upper: Offset(i64::MAX),
        max_bytes: 16 << 20,
        min_one_batch: true,
    };
    let mut expected = log.read(from(Offset::ZERO)).expect("read").bytes.to_vec();
    for round in 0..60 {
        let first = log.log_end_offset();
        for bytes in [1, 700, 16_000, 40, 30_000, 5_000]
            .iter()
            .cycle()
            .skip(round)
            .take(round % 5 + 1)
        {
            append(&log, &(round % 10).to_string().repeat(*bytes));
        }
        if round % 7 == 0 {
            assert!(log.write_buffered());
        }
        fixture.commit();
        let cached = log
            .cached_read(from(first))
            .and_then(|read| read.records(TransferMode::Copy));
        match cached {
            Some((Records::Memory(bytes), _)) => expected.extend(bytes),
            _ => expected.extend(log.read(from(first)).expect("read").bytes),
        }
    }
    assert_eq!(expected.len() as u64, log.size_bytes());
    drop(log);
    let (_dir, manager, report) = fixture.crash();
    let recovered = manager.get(id).expect("opens").read(from(Offset::ZERO));
    assert!(report.damaged.is_empty() && recovered.expect("read").bytes == expected);
}

#[test]
fn whatever_needs_the_file_writes_the_buffer_first_and_frees_it() {
    let steps: [fn(&Fixture, &Log); 11] = [
        |_, log| assert!(contains(log, BUFFERED)),
        |_, log| _ = log.scrub(Offset::ZERO, 1 << 20).expect("scrub"),
        |_, log| log.roll(0).expect("roll"),
        |_, log| _ = log.flush().expect("flush"),
        |_, log| log.close(true).expect("close"),
        |_, log| _ = append(log, &"x".repeat(MAX_ENTRY_BYTES)),
        |_, log| {
            append(log, "truncated");
            log.truncate_to(Offset(3)).expect("truncate");
        },
        |_, log| {
            log.set_config(LogConfig {
                flush_messages: 1000,
                ..LogConfig::default()
            });
        },
        |_, log| _ = (log.pending_work(0), log.pending_work(0)),
        |fixture, _| fixture.journal().checkpoint(Duration::ZERO).expect("checkpoint"),
        |fixture, _| {
            fixture
                .journal()
                .checkpoint_with(Duration::ZERO, 0, 1)
                .expect("syncfs");
        },
    ];
    for (number, step) in steps.into_iter().enumerate() {
        let fixture = with_buffered_record();
        fixture.logs.iter().for_each(|log| step(&fixture, log));
        assert!(
            is_in_segment(&fixture) && fixture.logs[0].damaged_ranges().is_empty(),
            "step {number}"
        );
        assert_eq!(fixture.journal().write_buffers().used_bytes(), 0, "step {number}");
    }
}

#[test]
fn a_new_log_defers_no_write_until_a_checkpoint_lists_it() {
    let fixture = Fixture::new(2);
    let new = create(&fixture.manager, partition(2), "t");
    assert!(!new.may_defer_writes());
    fixture.manager.checkpoint();
    assert!(new.may_defer_writes());
}

#[test]
fn a_crash_loses_no_buffered_record() {
    let fixture = with_buffered_record();
    let id = fixture.ids[0];
    let (_dir, manager, report) = fixture.crash();
    assert!(report.damaged.is_empty() && contains(&manager.get(id).expect("opens"), BUFFERED));
}

#[test]
fn a_damaged_last_group_and_an_older_journal_file_are_reported() {
    for is_older_copy in [false, true] {
        let fixture = with_buffered_record();
        let path = fixture.find_in_journal(BUFFERED).0;
        let older = fs::read(&path).expect("read");
        assert_eq!(fixture.write("the last record"), 0);
        if is_older_copy {
            fs::write(&path, older).expect("write");
        } else {
            flip(&path, fixture.find_in_journal("the last record").1);
        }
        assert_eq!(fixture.crash().2.damaged.len(), 2);
    }
}

#[test]
fn a_damaged_group_costs_only_its_own_records() {
    let fixture = with_buffered_record();
    assert_eq!(fixture.write("after the damage"), 0);
    let ((path, at), id) = (fixture.find_in_journal(BUFFERED), fixture.ids[0]);
    flip(&path, at);
    let (dir, manager, report) = fixture.crash();
    assert_eq!(report.damaged.len(), 2);
    let check = |manager: Arc<LogManager>| {
        let log = manager.get(id).expect("opens");
        let read = |from| {
            log.read(ReadRequest {
                from: Offset(from),
                upper: Offset(4),
                max_bytes: 1 << 20,
                min_one_batch: true,
            })
        };
        assert!(
            matches!(read(2), Err(StorageError::Damaged { .. })),
            "{:?}",
            read(2)
        );
        assert_eq!(read(3).expect("is intact").next_offset, Offset(4));
    };
    check(manager);
    check(open(dir.path()).0);
}

#[test]
fn the_records_after_a_damaged_group_survive_a_crash_between_replay_and_recovery() {
    let fixture = with_buffered_record();
    assert_eq!(fixture.write("after the damage"), 0);
    let ((path, at), id) = (fixture.find_in_journal(BUFFERED), fixture.ids[0]);
    flip(&path, at);
    let home = &fixture.manager.directories[0];
    home.replay_journal(
        &home.list().expect("lists"),
        &mut home.read_checkpoints(),
        LastRun::default(),
    )
    .expect("replays");
    let (_dir, manager, _) = fixture.crash();
    let log = manager.get(id).expect("opens");
    assert_eq!((log.damaged_ranges().len(), log.log_end_offset()), (1, Offset(4)));
}

#[test]
fn a_single_batch_between_two_damaged_groups_is_not_damaged() {
    let fixture = with_buffered_record();
    for value in ["between the holes", "the second hole", "after the damage"] {
        assert_eq!(fixture.write(value), 0);
    }
    for value in [BUFFERED, "the second hole"] {
        let (path, at) = fixture.find_in_journal(value);
        flip(&path, at);
    }
    let id = fixture.ids[0];
    let (_dir, manager, _) = fixture.crash();
    let ranges = manager.get(id).expect("opens").damaged_ranges();
    let offsets: Vec<_> = ranges.iter().map(|range| range.start.0..range.end.0).collect();
    assert_eq!(offsets, [2..3, 4..5]);
}

#[test]
fn a_failed_write_keeps_the_bytes_for_the_next_attempt() {
    let fixture = with_buffered_record();
    let full = |_, _: &Path| Err(rustix::io::Errno::NOSPC.into());
    assert!(!faults::with(full, || fixture.logs[0].write_buffered()));
    assert!(fixture.logs[0].write_buffered() && is_in_segment(&fixture));
}

#[test]
fn scans_beside_buffered_appends_find_no_damage() {
    let fixture = with_buffered_record();
    let log = &fixture.logs[0];
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| (0..300).for_each(|_| _ = fixture.write("more")));
        while !writer.is_finished() {
            log.scrub(Offset::ZERO, 1 << 20).expect("scrub");
            assert!(contains(log, BUFFERED));
        }
    });
    assert_eq!(
        (log.damaged_ranges().len(), log.log_end_offset()),
        (0, Offset(303))
    );
}

#[test]
fn a_crash_after_the_journal_has_shrunk_reports_no_loss() {
    let fixture = with_buffered_record();
    let used = fixture.find_in_journal(BUFFERED).0;
    fixture.journal().checkpoint(Duration::ZERO).expect("checkpoint");
    fixture.journal().set_capacity(0);
    fixture.journal().resize_now();
    assert!(!used.exists());
    assert_eq!(fixture.crash().2.damaged, []);
}

#[test]
fn a_restored_segment_file_has_no_reserved_space() {
    let fixture = with_buffered_record();
    let log = &fixture.logs[0];
    fs::remove_file(fixture.segment(0)).expect("remove");
    log.scrub(Offset::ZERO, 1 << 20).expect("scrub");
    assert!(is_in_segment(&fixture));
    assert!(matches!(try_append(log, 10), Err(AppendError::WouldBlock)));
}
