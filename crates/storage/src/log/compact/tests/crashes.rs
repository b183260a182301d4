//! Tests crashes and I/O errors at each file operation of a compaction.

use rustix::io::Errno;

use super::*;
use crate::fs::disk::faults;
use crate::fs::disk::power_loss::{DirectoryWriteOrdering, PowerLossRecorder};
use crate::log::crash_tests::{copy, images, images_of};

const END: i64 = 24;

fn wide() -> LogConfig {
    LogConfig {
        segment_bytes: 1 << 20,
        ..config()
    }
}

/// Three segments of eight records that compact into one, followed by an empty segment.
fn three_segments() -> TestLog {
    let log = TestLog::new(wide());
    for round in 0..3 {
        for i in 0..8 {
            let key = format!("k{}", (i + round) % 9);
            put(&log, &key, (i != 4).then_some("value"));
        }
        log.roll(0).expect("roll");
    }
    log.flush().expect("flush");
    log
}

/// Recovers a crash image of the log, as a startup would.
#[track_caller]
fn recovered(dir: &Path, recovery_point: Option<Offset>) -> Vec<Read> {
    let options = crate::OpenOptions {
        recovery_point,
        ..synced_below(0)
    };
    let (log, report) = Log::open(dir, wide(), options).expect("recovers");
    assert!(!report.lost);
    assert_eq!(log.log_end_offset(), Offset(END));
    assert_sound_files(dir);
    records(&log)
}

#[test]
fn a_crash_during_compaction_leaves_the_old_or_the_new_segments() {
    let log = three_segments();
    let before = records(&log);
    let images = images(&log, || {
        try_compact(&log, 100, 0, 1 << 20).expect("compacts");
    });
    let after = records(&log);
    assert!(
        after.len() < before.len() && images.len() > 20,
        "{}",
        images.len()
    );
    let mut turned = false;
    for image in &images {
        let dir = image.dir.path().join("t-0");
        let expected = |turned: bool| if turned { &after } else { &before };
        let has_swap = || {
            let mut names = fs::read_dir(&dir)
                .expect("list")
                .map(|entry| entry.expect("entry").path());
            names.any(|path| path.to_string_lossy().ends_with(SWAP_SUFFIX))
        };
        let mut again = Vec::new();
        if has_swap() {
            // Recovery crashes too, at each of its own steps.
            let spare = tempfile::tempdir().expect("temp dir");
            let first_try = spare.path().join("t-0");
            copy(&dir, &first_try);
            again = images_of(&first_try, || drop(recovered(&first_try, None)));
        }
        let found = recovered(&dir, None);
        turned |= found == after;
        assert_eq!(&found, expected(turned), "before {}", image.before);
        for second in again {
            let found = recovered(&second.dir.path().join("t-0"), Some(Offset(END)));
            let whence = format!("before {}, {}", image.before, second.before);
            assert_eq!(&found, expected(turned), "{whence}");
        }
    }
    assert!(turned);
}

/// Unsynced changes may be lost independently for each file, so this detects a missing fsync of a file or of the
/// directory.
#[test]
fn a_power_loss_during_compaction_leaves_the_old_or_the_new_segments() {
    const SEEDS: u64 = 12;
    let log = three_segments();
    let before = records(&log);
    let journal = PowerLossRecorder::of(&log.dir());
    let moments = journal.moments(|| {
        faults::with(journal.hook(), || {
            try_compact(&log, 100, 0, 1 << 20).expect("compacts");
        });
    });
    let after = records(&log);
    assert!(after.len() < before.len() && moments.len() > 20);
    let last = moments.len() - 1;
    for (at, moment) in moments.iter().enumerate() {
        for seed in 0..SEEDS {
            let spare = tempfile::tempdir().expect("temp dir");
            let dir = spare.path().join("t-0");
            moment.leave(DirectoryWriteOrdering::Files, seed * 1000 + at as u64, &dir);
            let found = recovered(&dir, Some(Offset(END)));
            // If a checkpoint records the compaction as complete, it must stay complete.
            let allowed = found == after || found == before && at < last;
            assert!(allowed, "before {}, {seed}: {found:?}", moment.before);
        }
    }
}

#[test]
fn an_io_error_during_compaction_fails_the_compaction_or_the_log() {
    let (mut nth, mut refused, mut failed) = (0, 0, 0);
    loop {
        nth += 1;
        let log = three_segments();
        let before = records(&log);
        let mut left = nth;
        let full_disk = move |_: &'static str, _: &Path| {
            left -= 1;
            if left == 0 {
                Err(Errno::NOSPC.into())
            } else {
                Ok(())
            }
        };
        let outcome = faults::with(full_disk, || try_compact(&log, 100, 0, 1 << 20));
        if log.has_failed() {
            // Half way through the swap: a restart finishes it.
            failed += 1;
            assert!(outcome.is_err());
            let (log, report) = log.reopen(synced_below(END));
            assert!(!report.lost);
            assert_eq!(last_of_each(&records(&log)), last_of_each(&before));
            assert_sound_files(&log.dir());
            continue;
        }
        let was_rejected = outcome.is_err();
        if was_rejected {
            refused += 1;
            assert_eq!(records(&log), before, "operation {nth}");
            assert_sound_files(&log.dir());
        }
        put(&log, "later", Some("value"));
        compact(&log, 0);
        assert!(records(&log).len() < before.len(), "operation {nth}");
        if !was_rejected {
            break;
        }
    }
    assert!(refused > 10 && failed > 3, "{refused} refused, {failed} failed");
}

/// The old segments must not be removed if the new one is missing.
#[test]
fn a_vanished_output_segment_replaces_nothing() {
    for kind in [FileKind::Log, FileKind::OffsetIndex, FileKind::TimeIndex] {
        let log = three_segments();
        let before = records(&log);
        let thief = move |operation: &'static str, path: &Path| {
            let suffix = format!(".{}{CLEANED_SUFFIX}", kind.extension());
            if operation == "rename" && path.to_string_lossy().ends_with(&suffix) {
                fs::remove_file(path)?;
            }
            Ok(())
        };
        let outcome = faults::with(thief, || try_compact(&log, 100, 0, 1 << 20));
        assert!(outcome.is_err(), "{kind:?}: {outcome:?}");
        assert!(!log.has_failed());
        assert_eq!(records(&log), before);
        assert_sound_files(&log.dir());
        compact(&log, 0);
        assert!(records(&log).len() < before.len());
    }
}
