//! What the journal does under a large broker's load: overlapping groups, parallel checkpoints and full write buffers.

use std::thread;
use std::time::Instant;

use super::*;

const TIMEOUT: Duration = Duration::from_secs(60);

/// Commits the first log on another thread, and both logs here while that group syncs. Returns both groups' outcomes, and
/// the second group's disk operations.
fn overlap(fixture: &Fixture, first_sync_fails: bool) -> (Vec<CommitOutcome>, Vec<String>) {
    let (journal, logs) = (fixture.journal(), [&fixture.logs[0], &fixture.logs[1]]);
    let ((syncing, is_syncing), (prepared, is_prepared)) = (mpsc::channel(), mpsc::channel());
    append(logs[0], "in the first group");
    append(logs[1], "in the second group");
    thread::scope(|scope| {
        let first = scope.spawn(move || {
            let hook = move |operation, path: &Path| {
                if operation == "sync" && path.to_string_lossy().ends_with(JOURNAL) {
                    syncing.send(()).expect("is received");
                    is_prepared.recv_timeout(TIMEOUT).expect("is prepared meanwhile");
                    if first_sync_fails {
                        return Err(rustix::io::Errno::PERM.into());
                    }
                }
                Ok(())
            };
            faults::with(hook, || journal.commit(&logs[..1], FileWrite::Deferred))
        });
        is_syncing.recv_timeout(TIMEOUT).expect("syncs");
        let second = journal.prepare(logs.len(), logs.into_iter());
        assert_eq!(logs.map(|log| log.durable_offset()), [Offset(1); 2]);
        prepared.send(()).expect("is received");
        let mut outcomes = Vec::new();
        let done = operations(|| outcomes.extend(second.commit(&logs, FileWrite::Deferred)));
        outcomes.splice(0..0, first.join().expect("commits"));
        (outcomes, done)
    })
}

#[test]
fn a_group_is_prepared_while_the_last_one_syncs_and_a_crash_keeps_both() {
    let fixture = Fixture::new(2);
    let synced_len = fs::metadata(fixture.segment(0)).expect("exists").len();
    assert_eq!(overlap(&fixture, false).0, [CommitOutcome::Durable; 3]);
    (0..2).for_each(|log| set_len(&fixture.segment(log), synced_len));
    let ids = fixture.ids.clone();
    let (_dir, manager, report) = fixture.crash();
    assert_eq!(report.damaged, []);
    for id in ids {
        assert_eq!(manager.get(id).expect("is open").log_end_offset(), Offset(2));
    }
}

#[test]
fn a_prepared_group_is_neither_written_nor_acknowledged_after_the_last_one_failed() {
    let fixture = Fixture::new(2);
    assert_eq!(
        overlap(&fixture, true),
        (vec![CommitOutcome::NeedsFlush; 3], vec![])
    );
    assert!(fixture.logs.iter().all(|log| log.durable_offset() == Offset(1)));
    assert!(!fixture.journal().is_enabled());
}

#[test]
fn a_backlog_of_many_groups_is_acknowledged_through_the_journal() {
    let fixture = Fixture::new(40);
    fixture.journal().set_capacity(64 << 20);
    // The journal allocates files for half of what it holds.
    let value = "x".repeat(100_000);
    while fixture.journal().size_and_used_bytes().0 < 16 << 20 {
        fixture.write(&value);
    }
    fixture.journal().checkpoint(Duration::ZERO).expect("checkpoint");
    fixture.journal().checkpoint(Duration::ZERO).expect("checkpoint");
    fixture
        .logs
        .iter()
        .for_each(|log| _ = log.flush().expect("flushes"));
    // The first request counts as one for a lone log.
    flush_all(&fixture.manager, &fixture.logs);
    let synced = fixture.logs[0].log_end_offset();
    fixture.logs.iter().for_each(|log| _ = append(log, &value));
    flush_all(&fixture.manager, &fixture.logs);
    assert!(fixture.logs.iter().all(|log| log.recovery_point() == synced));
    let ids = fixture.ids.clone();
    fixture.manager.flusher().shutdown();
    let (_dir, manager, report) = fixture.crash();
    assert!(report.damaged.is_empty() && report.replayed_bytes > 4_000_000);
    for id in ids {
        assert_eq!(manager.get(id).expect("is open").log_end_offset(), synced.next());
    }
}

#[test]
fn a_checkpoint_that_would_outlast_the_free_space_syncs_in_parallel() {
    let fixture = Fixture::new(20);
    while fixture.write(&"x".repeat(5000)) == 0 && fixture.journal().size_and_used_bytes().1 < 1 << 20 {}
    let (logs, mut syncs) = (fixture.logs.clone(), 0);
    let unsynced = move || {
        logs.iter()
            .filter(|log| log.recovery_point() < log.log_end_offset())
            .count()
    };
    assert_eq!(unsynced(), 20);
    // Only this thread has the hook. Two slow syncs show the speed, and a third lasts until the other threads have done the rest.
    let hook = move |operation, path: &Path| {
        if operation == "sync" && path.extension().is_some_and(|extension| extension == "log") {
            syncs += 1;
            let began = Instant::now();
            wait_until("the sync ends", || match syncs {
                ..3 => began.elapsed() > Duration::from_millis(5),
                _ => unsynced() == 1,
            });
        }
        Ok(())
    };
    faults::with(hook, || {
        fixture.journal().checkpoint_with(Duration::ZERO, usize::MAX, 4)
    })
    .expect("checkpoint");
    assert!(
        fixture
            .logs
            .iter()
            .all(|log| log.recovery_point() == log.log_end_offset())
    );
}

#[test]
fn a_group_waits_for_the_checkpoint_of_a_full_journal() {
    let fixture = Fixture::new(2);
    fixture.journal().wait_for_room(|| panic!("the journal has room"));
    while fixture.write(&"x".repeat(100_000)) == 0 {}
    let (waiting, is_waiting) = mpsc::channel();
    thread::scope(|scope| {
        let group = scope.spawn(|| {
            fixture
                .journal()
                .wait_for_room(|| waiting.send(()).map(|()| TIMEOUT).expect("is received"));
            fixture.write("after the checkpoint")
        });
        is_waiting.recv_timeout(TIMEOUT).expect("waits");
        fixture.journal().checkpoint(Duration::ZERO).expect("checkpoint");
        assert_eq!(group.join().expect("commits"), 0);
    });
}

#[test]
fn an_append_that_finds_the_buffers_full_waits_and_stays_in_the_journal() {
    let fixture = Fixture::new(2);
    let budget = fixture.journal().write_buffers();
    let taken = memory_budget::Share::WriteBuffers.bytes() - budget.used_bytes();
    assert!(budget.reserve(taken) && !budget.reserve(1));
    thread::scope(|scope| {
        scope.spawn(|| append(&fixture.logs[0], "waits"));
        wait_until("the append waits", || budget.is_awaited());
        budget.release(taken);
    });
    assert_eq!(fixture.commit(), 0);
}

#[test]
fn buffers_that_stay_full_do_not_stop_appends() {
    let fixture = Fixture::new(2);
    let budget = fixture.journal().write_buffers();
    assert!(budget.reserve(memory_budget::Share::WriteBuffers.bytes() - budget.used_bytes()));
    assert_eq!(fixture.write("goes to the file"), 2);
}
