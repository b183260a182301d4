//! Tests that a log whose indexes are in files, or that resumes from a checkpoint, responds like one that was scanned.

use std::{fs, os::unix::fs::FileExt, path::Path};

use bytes::Bytes;
use protocol::batch::{BatchBuilder, EndMarker, TransactionOutcome};
use protocol::{CoordinatorEpoch, Offset, ProducerEpoch, ProducerId};

use crate::format::FileKind;
use crate::fs::disk::power_loss::{DirectoryWriteOrdering, PowerLossRecorder, SeededRng};
use crate::fs::disk::{self, faults};
use crate::log::crash_tests::copy;
use crate::test_support::{TestLog, batch, clean, lead, read_all, synced_below, try_read};
use crate::{Log, LogConfig, ReadRequest};

fn config() -> LogConfig {
    LogConfig {
        index_interval_bytes: 1,
        ..LogConfig::default()
    }
}

/// Appends `count` batches. Each even offset begins a transaction that the next one aborts, and timestamps are ten times the offsets.
fn append(log: &Log, count: i64) {
    let end = log.log_end_offset().0;
    for offset in end..end + count {
        let batch = if offset % 2 == 0 {
            let builder = BatchBuilder {
                attributes: 0x10,
                producer_id: 1,
                producer_epoch: 0,
                base_sequence: (offset / 2) as i32,
                base_timestamp: offset * 10,
                max_timestamp: offset * 10,
                ..BatchBuilder::default()
            };
            Bytes::from(builder.build_records(&[(None, Some(b"v"))]))
        } else {
            let marker = EndMarker {
                end: TransactionOutcome::Abort,
                coordinator_epoch: CoordinatorEpoch(0),
            };
            marker.batch(ProducerId(1), ProducerEpoch(0), offset * 10).into()
        };
        lead(log, batch, 0);
    }
}

fn assert_lookups(log: &Log) {
    let end = log.log_end_offset().0;
    let stable = end - end % 2;
    assert_eq!(log.last_stable_offset(Offset(end)), Offset(stable));
    assert_eq!(
        log.producer(ProducerId(1)).unwrap().last_sequence(),
        Some(((end - 1) / 2) as i32)
    );
    for offset in (0..stable).rev().skip(1).step_by(98) {
        let found = log
            .read_committed(ReadRequest::new(Offset(offset)..Offset(stable), 500))
            .unwrap();
        assert_eq!(found.read.first, Some(Offset(offset)));
        let aborted: Vec<_> = found
            .aborted
            .iter()
            .map(|aborted| aborted.first_offset.0)
            .collect();
        assert_eq!(
            aborted,
            (offset..found.read.next_offset.0).step_by(2).collect::<Vec<_>>()
        );
        assert_eq!(
            log.offset_for_timestamp(offset * 10).unwrap().unwrap().offset,
            Offset(offset)
        );
    }
}

fn checkpoint(log: &Log) {
    log.begin_checkpoint().unwrap();
    log.sync_checkpoint().unwrap();
    log.flush_for_checkpoint().unwrap();
    log.store_recovery_point().unwrap();
    log.complete_checkpoint().unwrap();
}

fn checkpoint_offset(log: &Log) -> Option<i64> {
    log.writer
        .lock()
        .checkpoints
        .complete
        .map(|complete| complete.offset.0)
}

/// A log of 1,500 batches, with a checkpoint inside a transaction at offset 1,201.
fn checkpointed() -> TestLog {
    let log = TestLog::new(config());
    append(&log, 1201);
    checkpoint(&log);
    append(&log, 299);
    log
}

fn snapshots(log: &Log) -> Vec<Offset> {
    FileKind::ProducerSnapshot.list(&log.dir()).unwrap()
}

const DAMAGES: [fn(&Path); 3] = [
    |path| fs::remove_file(path).unwrap(),
    |path| {
        let bytes = fs::read(path).unwrap();
        fs::write(path, &bytes[..bytes.len() / 2]).unwrap();
    },
    |path| {
        let mut bytes = fs::read(path).unwrap();
        let middle = bytes.len() / 2;
        bytes[middle] ^= 0x40;
        fs::write(path, bytes).unwrap();
    },
];

#[test]
fn recovery_does_not_read_below_the_checkpoint_but_readers_and_the_scrubber_verify_it() {
    for scrubs in [false, true] {
        let log = checkpointed();
        let (_, position) = log.active().entry_for(Offset(500)).unwrap().unwrap();
        log.active()
            .file()
            .unwrap()
            .write_all_at(b"??", position + 63)
            .unwrap();
        let (log, report) = log.reopen(synced_below(1201));
        assert_eq!(
            (checkpoint_offset(&log), log.log_end_offset(), report.lost),
            (Some(1201), Offset(1500), false)
        );
        assert!(log.damaged_ranges().is_empty() && !log.active().has_entries_to_store());
        if scrubs {
            log.scrub(Offset::ZERO, u64::MAX).unwrap();
        } else {
            try_read(&log, 500, 1500, 1).unwrap_err();
        }
        assert_eq!(log.damaged_ranges()[0].start, Offset(500));
    }
}

#[test]
fn a_checkpoint_waits_for_the_stored_recovery_point_and_replaces_the_previous_one() {
    let log = checkpointed();
    log.begin_checkpoint().unwrap();
    log.sync_checkpoint().unwrap();
    log.flush_for_checkpoint().unwrap();
    assert!(!log.complete_checkpoint().unwrap());
    let (log, _) = log.reopen(synced_below(1201));
    assert_eq!(checkpoint_offset(&log), Some(1201));
    checkpoint(&log);
    assert_eq!(snapshots(&log), [1201, 1500].map(Offset));
    append(&log, 2);
    log.close(true).unwrap();
    let (log, _) = log.reopen(clean(0));
    assert_eq!(snapshots(&log), [1500, 1502].map(Offset));
    append(&log, 2);
    checkpoint(&log);
    assert_eq!(snapshots(&log), [1502, 1504].map(Offset));
    append(&log, 2);
    log.roll(0).unwrap();
    assert_eq!(snapshots(&log), [Offset(1506)]);
}

#[test]
fn a_checkpoint_waits_for_the_syncs_of_its_files() {
    let log = checkpointed();
    log.begin_checkpoint().unwrap();
    log.flush().unwrap();
    log.store_recovery_point().unwrap();
    assert!(!log.complete_checkpoint().unwrap());
    log.sync_checkpoint().unwrap();
    assert!(log.complete_checkpoint().unwrap());
}

#[test]
fn a_segment_that_was_cut_below_its_checkpoint_is_a_loss() {
    let log = checkpointed();
    let (_, position) = log.active().entry_for(Offset(1200)).unwrap().unwrap();
    log.active().file().unwrap().set_len(position).unwrap();
    let (log, report) = log.reopen(synced_below(1201));
    assert_eq!(
        (checkpoint_offset(&log), log.log_end_offset(), report.lost),
        (None, Offset(1200), true)
    );
    assert_lookups(&log);
}

#[test]
fn damaged_derived_files_change_no_result_before_or_after_a_crash() {
    let source = checkpointed();
    let names = [
        (0, "index"),
        (0, "timeindex"),
        (0, "txnindex"),
        (0, "summary"),
        (1201, "snapshot"),
    ];
    for (name, damage) in names
        .into_iter()
        .flat_map(|name| DAMAGES.map(|damage| (name, damage)))
    {
        for is_open in [false, true] {
            let dir = tempfile::tempdir().unwrap();
            let path = dir.path().join("t-0");
            copy(&source.dir(), &path);
            let open = || Log::open(&path, config(), synced_below(1500)).unwrap().0;
            let log = is_open.then(open);
            damage(&path.join(format!("{:020}.{}", name.0, name.1)));
            let log = log.unwrap_or_else(open);
            assert_lookups(&log);
            checkpoint(&log);
            drop(log);
            assert_lookups(&open());
        }
    }
}

#[test]
fn appends_truncations_rolls_and_restarts_keep_the_indexes_right() {
    for seed in 0..6 {
        let (mut rng, mut log) = (SeededRng(seed), checkpointed());
        for _ in 0..30 {
            let end = log.log_end_offset().0;
            match rng.below(10) {
                0..=2 => append(&log, rng.below(700) as i64),
                3 => checkpoint(&log),
                4 => log.begin_checkpoint().unwrap(),
                5 => log
                    .truncate_to(Offset((end - rng.below(900) as i64).max(1)))
                    .unwrap(),
                6 => log.truncate_to(Offset((end - 3).max(1))).unwrap(),
                7 => log.roll(0).unwrap(),
                choice => {
                    log.close(choice == 8).unwrap();
                    let options = crate::OpenOptions {
                        clean_shutdown: choice == 8,
                        ..synced_below(log.recovery_point().0)
                    };
                    log = log.reopen(options).0;
                    assert_eq!(log.log_end_offset().0, end);
                }
            }
            log.store_index_entries().unwrap();
            assert!(!log.active().has_entries_to_store());
            assert_lookups(&log);
        }
    }
}

/// Opens the log as a power loss before each file operation of `body` may leave it.
fn after_power_losses(log: &Log, body: impl FnOnce(), mut check: impl FnMut(&Log)) {
    let synced = log.flush().unwrap();
    let recorder = PowerLossRecorder::of(&log.dir());
    for moment in recorder.moments(|| faults::with(recorder.hook(), body)) {
        for seed in 0..6 {
            let dir = tempfile::tempdir().unwrap();
            let path = dir.path().join("t-0");
            moment.leave(DirectoryWriteOrdering::Files, seed, &path);
            let (log, report) = Log::open(&path, config(), synced_below(synced.0)).unwrap();
            assert!(!report.lost, "before {}, seed {seed}", moment.before);
            check(&log);
        }
    }
}

#[test]
fn a_power_loss_during_a_checkpoint_changes_no_result() {
    let log = checkpointed();
    let mut resumed = Vec::new();
    after_power_losses(
        &log,
        || {
            checkpoint(&log);
            // The kernel does this soon afterwards.
            disk::sync_if_present(&log.active().summary_path()).unwrap();
            disk::sync_dir(&log.dir()).unwrap();
        },
        |log| {
            assert_lookups(log);
            resumed.push(checkpoint_offset(log));
        },
    );
    assert_eq!((resumed[0], resumed[resumed.len() - 1]), (Some(1201), Some(1500)));
}

#[test]
fn a_checkpoint_is_usable_after_a_power_loss_in_a_new_leader_epoch() {
    let log = checkpointed();
    let recorder = PowerLossRecorder::of(&log.dir());
    let moments = recorder.moments(|| {
        faults::with(recorder.hook(), || {
            lead(&log, batch(1, 1), 1);
            log.flush().unwrap();
            checkpoint(&log);
            disk::sync_if_present(&log.active().summary_path()).unwrap();
            disk::sync_dir(&log.dir()).unwrap();
        });
    });
    for seed in 0..6 {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("t-0");
        moments
            .last()
            .unwrap()
            .leave(DirectoryWriteOrdering::Files, seed, &path);
        let (log, _) = Log::open(&path, config(), synced_below(1501)).unwrap();
        assert_eq!(checkpoint_offset(&log), Some(1501), "seed {seed}");
    }
}

#[test]
fn a_power_loss_after_a_roll_is_no_loss() {
    let log = TestLog::new(config());
    lead(&log, batch(1, 1), 0);
    let roll_twice = || {
        for _ in 0..2 {
            lead(&log, batch(1, 2000), 0);
            log.roll(0).unwrap();
        }
        lead(&log, batch(1, 2000), 0);
    };
    after_power_losses(&log, roll_twice, |log| {
        assert_eq!(read_all(log, 0, 1 << 20).len() as i64, log.log_end_offset().0);
    });
}

#[test]
fn a_new_index_interval_applies_to_the_active_segment() {
    let log = TestLog::new(LogConfig::default());
    log.set_config(config());
    append(&log, 4);
    assert_eq!(log.active().entry_for(Offset(2)).unwrap().unwrap().0, Offset(2));
}
