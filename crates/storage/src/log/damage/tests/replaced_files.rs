//! Tests with segment files that an operator has overwritten.

use super::*;
use crate::format::FIRST_BATCHES_FILE;

/// A log with the offsets, epochs, sizes and timestamps of [`written`], and other checksums.
fn other_partition() -> TestLog {
    let log = TestLog::new(config());
    for index in 0..20 {
        if index % 5 == 0 {
            log.roll(0).unwrap();
        }
        let mut bytes = batch(2, 10).to_vec();
        bytes[SIZE - 2] ^= 1;
        let crc = crc32c::crc32c(&bytes[21..]);
        bytes[17..21].copy_from_slice(&crc.to_be_bytes());
        lead(&log, bytes.into(), index / 7 * 2);
    }
    log.flush().unwrap();
    log
}

fn kept_files(log: &Log) -> Vec<Vec<u8>> {
    let paths = fs::read_dir(log.dir())
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let kept = paths.filter(|path| path.extension().is_some_and(|extension| extension == "damaged"));
    kept.map(|path| fs::read(path).unwrap()).collect()
}

fn restarted() -> TestLog {
    damage(written(), Broker::Stopped, |_| ())
}

#[test]
fn another_partitions_segment_is_rejected_and_kept() {
    let (source, other) = (written(), other_partition());
    let earlier: [fn(&Log); 4] = [
        |_| (),
        |log| edit(&segment(log, 10), |bytes| bytes[SIZE + 80] ^= 1),
        |log| fs::remove_file(segment(log, 10)).unwrap(),
        |log| {
            for kind in ["log", "index", "timeindex", "summary", "snapshot"] {
                fs::remove_file(segment(log, 10).with_extension(kind)).unwrap();
            }
        },
    ];
    for broker in BROKERS {
        for (index, earlier) in earlier.into_iter().enumerate() {
            let case = format!("{broker:?} {index}");
            let log = damage(restarted(), broker, earlier);
            scrub(&log);
            let log = damage(log, broker, |log| {
                for kind in ["log", "index", "timeindex", "summary"] {
                    let path = |log: &Log| segment(log, 10).with_extension(kind);
                    fs::copy(path(&other), path(log)).unwrap();
                }
            });
            if broker == Broker::Running {
                scrub(&log);
            }
            assert_eq!(ranges(&log), [(10, 20)], "{case}");
            assert_eq!(kept_files(&log), [files(&other)[&Offset(10)].clone()], "{case}");

            let log = damage(log, broker, |log| {
                fs::copy(segment(&source, 10), segment(log, 10)).unwrap();
            });
            scrub(&log);
            assert_eq!((ranges(&log), files(&log)), (vec![], files(&source)), "{case}");
        }
    }
}

#[test]
fn a_reader_rejects_another_partitions_segment_before_the_scrubber_does() {
    let (log, other) = (restarted(), other_partition());
    fs::copy(segment(&other, 10), segment(&log, 10)).unwrap();
    let read = try_read(&log, 12, i64::MAX, 1000);
    assert!(matches!(read, Err(StorageError::Damaged { .. })), "{read:?}");
    assert_repaired(&log, &written(), (10, 20), "");
}

#[test]
fn an_active_segment_that_is_overwritten_by_another_partitions_is_repaired() {
    let (log, source, other) = (restarted(), written(), other_partition());
    fs::copy(segment(&other, 30), segment(&log, 30)).unwrap();
    log.check_files().unwrap();
    lead(&log, batch(2, 10), 4);
    lead(&source, batch(2, 10), 4);
    assert_repaired(&log, &source, (30, 40), "");
}

#[test]
fn another_partitions_last_segment_does_not_decide_the_log_end_offset() {
    let (own, other) = (files(&written()), other_partition());
    lead(&other, batch(2, 10), 4);
    let wrong = &files(&other)[&Offset(30)];
    // Replaces the last segment of a stopped log, and returns the log with whether it reports a loss.
    let restart_with = |log: TestLog, bytes: Option<&[u8]>| {
        let (end, path) = (log.log_end_offset(), segment(&log, 30));
        log.forget_loss().unwrap();
        log.close(true).unwrap();
        bytes
            .map_or_else(|| fs::remove_file(&path), |bytes| fs::write(&path, bytes))
            .unwrap();
        let (log, report) = log.reopen(OpenOptions {
            clean_shutdown: true,
            ..synced_below(end.0)
        });
        (log, report.lost)
    };
    for (len, was_missing) in [(SIZE, false), (6 * SIZE, false), (5 * SIZE, true)] {
        let log = if was_missing {
            restart_with(written(), None).0
        } else {
            written()
        };
        let (log, is_lost) = restart_with(log, Some(&wrong[..len]));
        assert_eq!(
            (log.log_end_offset(), is_lost, ranges(&log)),
            (Offset(30), true, vec![])
        );
        assert_eq!(kept_files(&log), [&wrong[..len]]);
        let (log, _) = restart_with(log, Some(&own[&Offset(30)]));
        assert_eq!((log.log_end_offset(), files(&log)), (Offset(40), own.clone()));
    }
}

#[test]
fn a_killed_log_keeps_its_segments_after_an_unsynced_one_that_is_missing_or_rejected() {
    let (own, other) = (files(&written()), files(&other_partition()));
    let killed = OpenOptions {
        has_page_cache: true,
        ..synced_below(0)
    };
    for wrong in [None, Some(&other[&Offset(10)][..]), Some(&own[&Offset(10)][..70])] {
        let log = written();
        let path = segment(&log, 10);
        wrong
            .map_or_else(|| fs::remove_file(&path), |bytes| fs::write(&path, bytes))
            .unwrap();
        let (log, report) = log.reopen(killed);
        assert!(report.lost);
        assert_eq!(
            log.expected_epochs().entries(),
            written().expected_epochs().entries()
        );
        assert_eq!((log.log_end_offset(), ranges(&log)), (Offset(40), vec![(10, 20)]));
        assert_repaired(&log, &written(), (10, 20), "");
    }
}

#[test]
fn a_killed_log_ends_at_a_missing_segment_in_which_an_unknown_epoch_may_begin() {
    let log = written();
    fs::remove_file(segment(&log, 10)).unwrap();
    fs::remove_file(log.dir().join(EPOCH_CHECKPOINT_FILE)).unwrap();
    let (log, report) = log.reopen(OpenOptions {
        has_page_cache: true,
        ..synced_below(0)
    });
    assert_eq!((log.log_end_offset(), report.lost), (Offset(10), true));
    assert_eq!(kept_files(&log).len(), 2);
}

#[test]
fn the_first_batch_of_the_active_segment_is_known_after_a_kill() {
    let (log, other) = (written(), other_partition());
    fs::copy(segment(&other, 30), segment(&log, 30)).unwrap();
    let (log, report) = log.reopen(synced_below(0));
    assert_eq!((log.log_end_offset(), report.lost), (Offset(30), true));
}

#[test]
fn another_partitions_segment_is_rejected_whatever_its_first_epoch() {
    let mut wrong = files(&other_partition())[&Offset(20)].clone();
    wrong[15] = 0;
    let log = damage(written(), Broker::Stopped, |log| {
        fs::write(segment(log, 20), &wrong).unwrap();
    });
    assert_eq!(ranges(&log), [(20, 30)]);

    let mut paths = fs::read_dir(log.dir())
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let kept = paths
        .find(|path| path.to_string_lossy().ends_with(".damaged"))
        .unwrap();
    let dumped = dump_segment(&kept, &DumpOptions::default(), &mut Vec::new()).unwrap();
    assert_eq!(dumped.entries, 5);
}

#[test]
fn an_older_first_batches_file_rejects_nothing() {
    let (log, other) = (restarted(), other_partition());
    let path = log.dir().join(FIRST_BATCHES_FILE);
    let older = fs::read(&path).unwrap();
    log.truncate_to(Offset(20)).unwrap();
    lead(&log, files(&other)[&Offset(20)][..SIZE].to_vec().into(), 5);
    let log = damage(log, Broker::Stopped, |_| fs::write(&path, older).unwrap());
    assert_eq!((ranges(&log), kept_files(&log)), (vec![], vec![]));
}

#[test]
fn removing_the_first_batches_file_accepts_any_segment() {
    let other = other_partition();
    let log = damage(written(), Broker::Stopped, |log| {
        fs::copy(segment(&other, 10), segment(log, 10)).unwrap();
        fs::remove_file(log.dir().join(FIRST_BATCHES_FILE)).unwrap();
    });
    assert_eq!((ranges(&log), kept_files(&log)), (vec![], vec![]));
    // The start has recorded the segments as they were.
    let log = damage(log, Broker::Killed, |log| {
        fs::copy(segment(&other, 0), segment(log, 0)).unwrap();
    });
    assert_eq!(ranges(&log), [(0, 10)]);
}

#[test]
fn a_batch_that_replaces_a_truncated_one_is_not_rejected() {
    let (log, other) = (written(), other_partition());
    log.truncate_to(Offset(20)).unwrap();
    let batch = files(&other)[&Offset(20)][..SIZE].to_vec();
    lead(&log, batch.into(), 2);
    let log = damage(log, Broker::Killed, |_| ());
    assert_eq!((ranges(&log), kept_files(&log)), (vec![], vec![]));
}

#[test]
fn a_hole_from_an_overwritten_active_segment_is_found_without_a_scrub() {
    for broker in BROKERS {
        for rolls in [false, true] {
            let (log, source) = (written(), written());
            edit(&segment(&log, 30), |bytes| bytes.truncate(2 * SIZE));
            for log in [&log, &source] {
                lead(log, batch(2, 10), 4);
                if rolls {
                    log.roll(0).unwrap();
                }
            }
            if broker != Broker::Stopped {
                log.check_files().unwrap();
            }
            let log = damage(log, broker, |_| ());
            let case = format!("{broker:?} {rolls}");
            assert_eq!(ranges(&log), [(34, 40)], "{case}");
            assert_repaired(&log, &source, (34, 40), &case);
        }
    }
}
