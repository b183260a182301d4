//! Tests for the effects of a power loss on a log's directory entries: a removed file may reappear, and a new one may
//! be missing.

use std::{cell::RefCell, fs, path::Path, rc::Rc};

use protocol::{Offset, ProducerId};

use super::{Log, OpenOptions, crash_tests::copy};
use crate::format::{FileKind, SYNC_FAILURE_FILE};
use crate::fs::disk::faults;
use crate::fs::disk::power_loss::{DirectoryWriteOrdering, PowerLossRecorder};
use crate::test_support::{
    TestLog, batch, lead, read_all, sequenced, small, synced_below, try_lead, try_read,
};
use crate::{AppendOutcome, LogConfig};

/// A power loss during retention may bring back the oldest segment, but the log start offset was stored before.
#[test]
fn a_gap_below_the_log_start_offset_is_not_damage() {
    let log = TestLog::new(small());
    for sequence in 0..40 {
        lead(&log, sequenced(1, 0, sequence), 0);
    }
    log.roll(0).expect("roll");
    log.flush().expect("flush");
    let bases: Vec<_> = log.segments.load().iter().map(|segment| segment.base()).collect();
    let dir = log.dir();
    let [oldest, deleted @ .., active] = &bases[..] else {
        panic!("{bases:?}");
    };
    assert!(
        deleted.len() > 1 && *active == Offset(40),
        "{oldest} {deleted:?} {active}"
    );
    let path = FileKind::Log.path(&dir, *oldest);
    let bytes = fs::read(&path).expect("read");
    log.advance_log_start(*active).expect("delete");
    fs::write(&path, bytes).expect("write");
    drop(log.log);
    let (log, report) = Log::open(&dir, small(), synced_below(40)).expect("opens");
    assert!(!report.lost);
    assert_eq!(log.log_end_offset(), Offset(40));
    assert_eq!(
        (log.log_start_offset(), log.damaged_ranges()),
        (Offset(40), vec![])
    );
    lead(&log, sequenced(1, 0, 40), 0);
    let read = try_read(&log, 40, i64::MAX, 1 << 20).expect("read");
    assert_eq!((read.first, read.next_offset.0), (Some(Offset(40)), 41));
    assert_eq!(log.delete_expired(Some(0), Offset(41)).expect("retention"), 1);
}

/// The file operations of `body`, each with the affected file name.
fn operations_of(body: impl FnOnce()) -> Vec<String> {
    let operations = Rc::new(RefCell::new(Vec::new()));
    let seen = Rc::clone(&operations);
    let note = move |operation: &'static str, path: &Path| {
        let name = path.file_name().unwrap_or_default().display();
        seen.borrow_mut().push(format!("{operation} {name}"));
        Ok(())
    };
    faults::with(note, body);
    operations.take()
}

/// A log of four synced batches. The fifth is lost, but the segment that began after it exists.
fn with_a_segment_behind_a_gap() -> TestLog {
    let log = TestLog::new(small());
    for sequence in 0..4 {
        lead(&log, sequenced(1, 0, sequence), 0);
    }
    log.flush().expect("flush");
    let synced = log.active().size();
    lead(&log, sequenced(1, 0, 4), 0);
    log.roll(0).expect("roll");
    cut(&FileKind::Log.path(&log.dir(), Offset(0)), synced);
    log
}

fn cut(path: &Path, len: u64) {
    let file = fs::OpenOptions::new().write(true).open(path).expect("open");
    file.set_len(len).expect("cut");
}

/// An empty segment is removed without truncating any bytes. The removal must be durable before batches are appended
/// across its base offset.
#[test]
fn recovery_durably_removes_segments_before_any_append() {
    let TestLog { dir: _dir, log } = with_a_segment_behind_a_gap();
    let dir = log.dir();
    drop(log);
    let mut opened = None;
    let operations = operations_of(|| opened = Some(Log::open(&dir, small(), synced_below(4))));
    let (log, report) = opened.expect("opened").expect("opens");
    assert_eq!((log.log_end_offset(), report.lost), (Offset(4), false));
    let at = |wanted: &str| operations.iter().rposition(|operation| operation == wanted);
    let removed = at("remove 00000000000000000005.log").expect("removed");
    let synced = at("sync t-0").expect("synced");
    assert!(removed < synced, "{operations:?}");
}

/// If the segment reappears anyway, it is removed again, because it would begin inside a batch.
#[test]
fn a_segment_that_overlaps_the_previous_one_is_removed() {
    let TestLog { dir: _dir, log } = with_a_segment_behind_a_gap();
    let dir = log.dir();
    drop(log);
    let (log, _) = Log::open(&dir, small(), synced_below(4)).expect("opens");
    let appended = lead(&log, batch(2, 1), 0);
    assert_eq!(
        (appended.first_offset, log.log_end_offset()),
        (Offset(4), Offset(6))
    );
    log.flush().expect("flush");
    drop(log);
    fs::write(FileKind::Log.path(&dir, Offset(5)), b"").expect("write");
    for recovery_point in [4, 6] {
        let (log, report) = Log::open(&dir, small(), synced_below(recovery_point)).expect("opens");
        assert!(!report.lost);
        assert_eq!((log.segment_count(), log.log_end_offset()), (1, Offset(6)));
        assert_eq!(read_all(&log, 0, 1 << 20).len(), 5, "batches");
        let last = log
            .producer(ProducerId(1))
            .and_then(|entry| entry.last_sequence());
        assert_eq!(last, Some(3));
        fs::write(FileKind::Log.path(&dir, Offset(5)), b"").expect("write");
    }
}

/// The producer snapshot at the log start offset describes deleted batches. A clean close rewrites it.
#[test]
fn a_producer_snapshot_survives_being_rewritten() {
    let log = TestLog::new(small());
    lead(&log, sequenced(1, 0, 0), 0);
    log.roll(0).expect("roll");
    log.flush().expect("flush");
    log.advance_log_start(Offset(1)).expect("advance");
    log.remove_deleted();
    let journal = PowerLossRecorder::of(&log.dir());
    let moments = journal.moments(|| faults::with(journal.hook(), || log.close(true).expect("close")));
    assert!(moments.len() > 3, "{moments:?}");
    for moment in &moments {
        for seed in 0..20 {
            let dir = tempfile::tempdir().expect("temp dir");
            let path = dir.path().join("t-0");
            moment.leave(DirectoryWriteOrdering::Files, seed, &path);
            let options = OpenOptions {
                log_start_offset: Offset(1),
                ..synced_below(1)
            };
            let (log, _) = Log::open(&path, small(), options).expect("opens");
            let last = log
                .producer(ProducerId(1))
                .and_then(|entry| entry.last_sequence());
            assert_eq!(last, Some(0), "before {}, seed {seed}", moment.before);
        }
    }
}

/// A startup removes the producer snapshot of a lost log end. The next startup finds nothing to remove, but must still
/// sync that removal.
#[test]
fn removals_by_one_startup_become_durable_with_a_later_flush() {
    let TestLog { dir: _dir, log } = TestLog::new(small());
    lead(&log, batch(1, 1), 0);
    log.flush().expect("flush");
    let synced = log.active().size();
    lead(&log, batch(1, 1), 0);
    log.close(true).expect("close");
    let dir = log.dir();
    drop(log);
    cut(&FileKind::Log.path(&dir, Offset(0)), synced);
    let snapshot = FileKind::ProducerSnapshot.path(&dir, Offset(2));
    assert!(snapshot.exists());
    drop(Log::open(&dir, small(), synced_below(1)).expect("opens"));
    assert!(!snapshot.exists());
    let (log, _) = Log::open(&dir, small(), synced_below(1)).expect("opens");
    lead(&log, sequenced(1, 0, 0), 0);
    let operations = operations_of(|| assert_eq!(log.flush().expect("flush"), Offset(2)));
    assert!(
        operations.iter().any(|operation| operation == "sync t-0"),
        "{operations:?}"
    );
}

/// Checkpoints are written every few seconds, so one from before a truncation claims that more is synced than really
/// is.
#[test]
fn a_checkpoint_from_before_a_truncation_is_ignored() {
    let TestLog { dir: _dir, log } = TestLog::new(small());
    for sequence in 0..10 {
        lead(&log, sequenced(1, 0, sequence), 0);
    }
    log.flush().expect("flush");
    let checkpoint = synced_below(10);
    log.truncate_to(Offset(6)).expect("truncate");
    for sequence in 6..8 {
        lead(&log, sequenced(1, 0, sequence), 1);
    }
    log.flush().expect("flush");
    let synced = log.active().size();
    lead(&log, sequenced(1, 0, 8), 1);
    lead(&log, sequenced(1, 0, 9), 1);
    let (dir, active) = (log.dir(), log.active().path(FileKind::Log));
    let size = log.active().size();
    drop(log);
    let elsewhere = tempfile::tempdir().expect("temp dir");
    let before = elsewhere.path().join("t-0");
    copy(&dir, &before);

    // The process was killed, so unsynced data is synced before it counts as durable.
    let mut opened = None;
    let operations = operations_of(|| opened = Some(Log::open(&dir, small(), checkpoint)));
    let (log, report) = opened.expect("opened").expect("opens");
    let name = active.file_name().expect("name").display().to_string();
    assert!(operations.contains(&format!("sync {name}")), "{operations:?}");
    assert_eq!((log.durable_offset(), report.lost), (Offset(10), false));
    drop(log);

    // The power failed, so the last two batches have a header, and zeroes instead of their records.
    let active = before.join(name);
    cut(&active, synced + 62);
    fs::OpenOptions::new()
        .write(true)
        .open(&active)
        .and_then(|file| file.set_len(size))
        .expect("zeroes");
    let (log, report) = Log::open(&before, small(), checkpoint).expect("nothing synced is damaged");
    assert_eq!(log.log_end_offset(), Offset(8));
    assert_eq!(read_all(&log, 0, 1 << 20).len(), 8);
    assert!(report.lost, "that was a whole header once");
}

/// A log that is newer than the last checkpoint has no checkpointed recovery point. Its second segment may be on disk
/// while the end of its first is not.
#[test]
fn a_new_log_that_lost_the_end_of_its_first_segment_ends_there() {
    for torn in [false, true] {
        let TestLog { dir: _dir, log } = with_a_segment_behind_a_gap();
        let dir = log.dir();
        if torn {
            let first = FileKind::Log.path(&dir, Offset(0));
            cut(&first, fs::metadata(&first).expect("stat").len() + 5);
        }
        drop(log);
        let (log, report) = Log::open(&dir, small(), OpenOptions::default()).expect("opens");
        assert_eq!((log.log_end_offset(), log.segment_count()), (Offset(4), 1));
        assert!(!report.lost);
    }
}

/// A log that acknowledges from the page cache does not sync a segment when it rolls, so the next flush must.
#[test]
fn a_flush_syncs_the_segments_that_were_sealed_since_the_last_one() {
    let config = LogConfig {
        flush_messages: 1000,
        ..small()
    };
    let log = TestLog::new(config.clone());
    let recorder = PowerLossRecorder::of(&log.dir());
    let mut moments = recorder.moments(|| {
        faults::with(recorder.hook(), || {
            for sequence in 0..3 {
                lead(&log, sequenced(1, 0, sequence), 0);
                log.roll(0).expect("roll");
            }
            assert_eq!(log.flush().expect("flush"), Offset(3));
        });
    });
    let after_flush = moments.pop().expect("the end at least");
    for seed in 0..8 {
        let dir = tempfile::tempdir().expect("temp dir");
        let path = dir.path().join("t-0");
        after_flush.leave(DirectoryWriteOrdering::Files, seed, &path);
        let (log, report) = Log::open(&path, config.clone(), synced_below(3)).expect("opens");
        assert_eq!(
            (report.lost, log.damaged_ranges()),
            (false, vec![]),
            "seed {seed}"
        );
        assert_eq!(read_all(&log, 0, 1 << 20).len(), 3, "seed {seed}");
    }
}

/// A log without checkpoints, such as a controller's, never has a gap, because all earlier data is synced before a new
/// segment is created.
#[test]
fn a_standalone_log_is_synced_up_to_its_last_segment() {
    let dir = tempfile::tempdir().expect("temp dir");
    let path = dir.path().join("t-0");
    let options = OpenOptions {
        is_alone: true,
        ..OpenOptions::default()
    };
    let (log, _) = Log::open(&path, small(), options).expect("opens");
    lead(&log, sequenced(1, 0, 0), 0);
    log.flush().expect("flush");
    let journal = PowerLossRecorder::of(&path);
    let moments = journal.moments(|| {
        faults::with(journal.hook(), || {
            for sequence in 1..4 {
                lead(&log, sequenced(1, 0, sequence), 0);
                log.roll(0).expect("roll");
            }
            lead(&log, sequenced(1, 0, 4), 0);
            log.flush().expect("flush");
        });
    });
    let mut ends = Vec::new();
    for (moment, seed) in moments.iter().zip(0..) {
        let dir = tempfile::tempdir().expect("temp dir");
        let path = dir.path().join("t-0");
        moment.leave(DirectoryWriteOrdering::Files, seed, &path);
        let (log, report) = Log::open(&path, small(), options)
            .unwrap_or_else(|error| panic!("before {}: {error}", moment.before));
        assert!(!report.lost, "before {}", moment.before);
        let held = read_all(&log, 0, 1 << 20);
        assert_eq!(
            held.len() as i64,
            log.log_end_offset().0,
            "before {}",
            moment.before
        );
        ends.push(log.log_end_offset().0);
    }
    assert!(ends.contains(&1) && ends.last() == Some(&5), "{ends:?}");
}

/// DeleteRecords removed three segments, and the oldest reappeared. It is below the log start offset, and the
/// acknowledged records after the gap must be kept.
#[test]
fn a_deletion_is_not_mistaken_for_data_loss() {
    let TestLog { dir: _dir, log } = TestLog::new(small());
    let mut bases = Vec::new();
    for sequence in 0..35 {
        if sequence % 10 == 0 {
            log.roll(0).expect("roll");
            bases.push(log.active().base());
        }
        lead(&log, sequenced(1, 0, sequence), 0);
    }
    log.flush().expect("flush");
    let dir = log.dir();
    let oldest = FileKind::Log.path(&dir, bases[0]);
    let bytes = fs::read(&oldest).expect("read");
    log.advance_log_start(Offset(30)).expect("advance");
    log.remove_deleted();
    drop(log);
    fs::write(&oldest, bytes).expect("write");
    // The last checkpoint is from when there was one segment.
    let (log, report) = Log::open(&dir, small(), synced_below(10)).expect("opens");
    assert_eq!(
        (log.log_start_offset(), log.log_end_offset(), report.lost),
        (Offset(30), Offset(35), false)
    );
    let held = read_all(&log, 30, 1 << 20);
    assert_eq!(held.len(), 5);
}

/// A controller that installs a snapshot restarts its log beyond the old end. If that is interrupted, no data has been
/// lost.
#[test]
fn an_interrupted_full_reset_is_not_data_loss() {
    let dir = tempfile::tempdir().expect("temp dir");
    let path = dir.path().join("t-0");
    let options = OpenOptions {
        is_alone: true,
        ..OpenOptions::default()
    };
    let (log, _) = Log::open(&path, small(), options).expect("opens");
    for sequence in 0..6 {
        lead(&log, sequenced(1, 0, sequence), 0);
        if sequence % 2 == 1 {
            log.roll(0).expect("roll");
        }
    }
    lead(&log, sequenced(1, 0, 6), 0);
    log.flush().expect("flush");
    log.advance_log_start(Offset(3)).expect("advance");
    log.remove_deleted();
    let journal = PowerLossRecorder::of(&path);
    let moments = journal.moments(|| {
        faults::with(journal.hook(), || {
            log.truncate_fully_and_start_at(Offset(100))
                .expect("restart the log");
        });
    });
    assert!(moments.len() > 5, "{moments:?}");
    for moment in &moments {
        for seed in 0..10 {
            let dir = tempfile::tempdir().expect("temp dir");
            let path = dir.path().join("t-0");
            moment.leave(DirectoryWriteOrdering::Directory, seed, &path);
            let options = OpenOptions {
                log_start_offset: Offset(3),
                ..options
            };
            let (_, report) = Log::open(&path, small(), options)
                .unwrap_or_else(|error| panic!("before {}: {error}", moment.before));
            assert!(!report.lost, "before {}, seed {seed}", moment.before);
        }
    }
}

/// Once a loss has been reported, the remaining log is the new baseline. The next startup does not report the loss
/// again, and does not treat a torn tail as synced.
#[test]
fn a_log_that_lost_its_end_recovers_from_the_remaining_data() {
    let TestLog { dir: _dir, log } = TestLog::new(small());
    lead(&log, batch(1, 1), 0);
    log.roll(0).expect("roll");
    for _ in 1..10 {
        lead(&log, batch(1, 1), 0);
    }
    log.flush().expect("flush");
    log.advance_log_start(Offset(1)).expect("advance");
    log.remove_deleted();
    let (dir, active) = (log.dir(), log.active().path(FileKind::Log));
    let of_one = log.active().size() / 9;
    drop(log);
    cut(&active, of_one * 7);
    let (log, report) = Log::open(&dir, small(), synced_below(10)).expect("opens");
    assert_eq!((log.log_end_offset(), report.lost), (Offset(8), true));
    drop(log);
    let (log, report) = Log::open(&dir, small(), synced_below(8)).expect("opens");
    assert!(report.lost, "nobody has heard of it");
    log.forget_loss().expect("heard");
    drop(log);
    let (log, report) = Log::open(&dir, small(), synced_below(8)).expect("opens");
    assert_eq!((log.log_end_offset(), report.lost), (Offset(8), false));
    lead(&log, batch(1, 1), 0);
    log.flush().expect("flush");
    lead(&log, batch(1, 1), 0);
    drop(log);
    cut(&active, of_one * 9 - 3);
    let (log, report) = Log::open(&dir, small(), synced_below(8)).expect("a torn tail");
    assert_eq!((log.log_end_offset(), report.lost), (Offset(9), false));
}

/// A log of two batches, in which the sync of the second failed.
fn with_a_failed_sync() -> (TestLog, PowerLossRecorder) {
    let log = TestLog::new(small());
    lead(&log, sequenced(1, 0, 0), 0);
    log.flush().expect("flush");
    let journal = PowerLossRecorder::of(&log.dir());
    faults::with(journal.hook(), || {
        lead(&log, sequenced(1, 0, 1), 0);
        journal.fail_sync(Some(".log"));
        log.flush().expect_err("fails");
    });
    assert!(log.has_failed());
    (log, journal)
}

/// Returns the log end offset after this sequence: a sync fails, the next process reports the second batch as durable,
/// and the power fails.
fn end_after_a_failed_sync(options: OpenOptions) -> Offset {
    let (TestLog { dir: _dir, log }, journal) = with_a_failed_sync();
    let dir = log.dir();
    drop(log);
    let mut moments = journal.moments(|| {
        faults::with(journal.hook(), || {
            let (log, report) = Log::open(&dir, small(), options).expect("opens");
            assert_eq!((log.durable_offset(), report.lost), (Offset(2), false));
            let repeated = try_lead(&log, sequenced(1, 0, 1), 0);
            assert!(matches!(repeated, Ok(AppendOutcome::Duplicate { .. })));
        });
    });
    let after = tempfile::tempdir().expect("temp dir");
    let path = after.path().join("t-0");
    let end = moments.pop().expect("the end at least");
    end.leave(DirectoryWriteOrdering::Files, 1, &path);
    assert!(!path.join(SYNC_FAILURE_FILE).exists());
    let (log, _) = Log::open(&path, small(), synced_below(1)).expect("opens");
    log.log_end_offset()
}

/// The next process can read the second batch from the page cache, but it is not on disk. If the producer retries it,
/// the log acknowledges it as a duplicate.
#[test]
fn data_of_a_failed_sync_is_rewritten_before_it_counts_as_durable() {
    // A later recovery point or a clean shutdown means that another process ran in between, and did not know of the
    // failure either.
    for (clean_shutdown, recovery_point) in [(false, 1), (false, 2), (true, 2)] {
        let options = OpenOptions {
            clean_shutdown,
            ..synced_below(recovery_point)
        };
        assert_eq!(end_after_a_failed_sync(options), Offset(2));
        let forgetful = faults::without_rewriting(|| end_after_a_failed_sync(options));
        assert_eq!(forgetful, Offset(1), "nothing else brings it to the disk");
    }
}

/// The write-back of a killed process has failed, and the next process's first sync returns that error.
#[test]
fn an_error_of_an_earlier_process_does_not_prevent_opening() {
    let TestLog { dir: _dir, log } = TestLog::new(small());
    lead(&log, sequenced(1, 0, 0), 0);
    let dir = log.dir();
    drop(log);
    let journal = PowerLossRecorder::of(&dir);
    journal.fail_sync(Some(".log"));
    let (log, _) = faults::with(journal.hook(), || {
        Log::open(&dir, small(), synced_below(0)).expect("opens")
    });
    assert!(!journal.fail_sync(None), "one has failed");
    assert_eq!(log.durable_offset(), Offset(1));
}

/// Indexes and snapshots whose sync ran out of space must not be treated as synced by the next flush.
#[test]
fn small_files_are_rewritten_after_a_sync_ran_out_of_space() {
    let log = TestLog::new(small());
    lead(&log, sequenced(1, 0, 0), 0);
    log.roll(0).expect("roll");
    let full = |operation: &'static str, path: &Path| {
        let is_index = path.extension().is_some_and(|extension| extension == "index");
        if operation == "sync" && is_index {
            Err(rustix::io::Errno::NOSPC.into())
        } else {
            Ok(())
        }
    };
    let refused = faults::with(full, || log.flush());
    assert!(refused.is_err_and(|error| error.is_exhaustion()));
    let operations = operations_of(|| assert_eq!(log.flush().expect("flush"), Offset(1)));
    for (write, name) in [
        ("write", "00000000000000000000.index"),
        ("rewrite", "00000000000000000001.snapshot"),
    ] {
        let at = |operation: &str| {
            let wanted = format!("{operation} {name}");
            operations.iter().position(|operation| *operation == wanted)
        };
        assert!(
            at(write).expect("again") < at("sync").expect("then"),
            "{operations:?}"
        );
    }
}
