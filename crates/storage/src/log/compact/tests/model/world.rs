//! The log under test, and the model of everything that was written to it.

use std::{collections::HashSet, time::Duration};

use protocol::{
    CoordinatorEpoch, ProducerEpoch,
    batch::{EndMarker, TransactionOutcome},
};

use super::*;
use crate::OpenOptions;
use crate::fs::disk::power_loss::{CrashPoint, DirectoryWriteOrdering, PowerLossRecorder};

pub(super) const HOUR: i64 = 3_600_000;
/// How long records stay in topics that delete them.
const RETENTION: Duration = Duration::from_millis(60 * HOUR as u64);
/// The maximum number of times that a recovery is itself crashed.
const CRASHES_MAX: u64 = 3;

/// The point at which a crash interrupts a step.
#[derive(Clone, Debug)]
pub(super) struct Crash {
    pub(super) moment: prop::sample::Index,
    /// Whether the machine loses power, rather than only the process dying.
    pub(super) power: bool,
    pub(super) seed: u64,
}

/// A record or a transaction marker, as it was written.
#[derive(Clone, Debug)]
pub(super) struct Written {
    pub(super) read: Read,
    /// The producer whose transaction it belongs to or ends.
    pub(super) transaction: Option<i64>,
    /// For a marker, whether it commits.
    pub(super) commits: bool,
}

/// A batch of a producer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Produced {
    pub(super) producer: i64,
    last_offset: i64,
    pub(super) last_sequence: i32,
}

pub(super) struct World {
    pub(super) log: TestLog,
    pub(super) journal: PowerLossRecorder,
    pub(super) written: Vec<Written>,
    pub(super) produced: Vec<Produced>,
    pub(super) now: i64,
    epoch: i32,
    /// The end of the acknowledged records, which must survive every crash.
    durable: i64,
    /// The offset below which the log may not be truncated, because compaction may have relied on those records.
    pub(super) stable: i64,
    /// The requested log start offset.
    start: Offset,
    /// The contents of the last checkpoint, which may be old.
    checkpoint: Checkpoint,
}

#[derive(Clone, Copy, Debug)]
struct Checkpoint {
    recovery_point: Offset,
    log_start: Offset,
    first_dirty: Option<Offset>,
}

impl Checkpoint {
    fn of(log: &Log) -> Self {
        log.note_checkpoint(log.recovery_point(), log.generation());
        Self {
            recovery_point: log.recovery_point(),
            log_start: log.log_start_offset(),
            first_dirty: log.first_dirty_offset(),
        }
    }

    fn options(&self, clean_shutdown: bool) -> OpenOptions {
        OpenOptions {
            recovery_point: Some(self.recovery_point),
            log_start_offset: self.log_start,
            is_alone: false,
            has_page_cache: false,
            clean_shutdown,
            now_ms: 0,
        }
    }
}

impl World {
    pub(super) fn new(deletes: bool) -> Self {
        let log = TestLog::new(LogConfig {
            delete: deletes,
            retention_ms: Some(RETENTION),
            ..config()
        });
        let journal = PowerLossRecorder::of(&log.dir());
        let checkpoint = Checkpoint::of(&log);
        Self {
            log,
            journal,
            written: Vec::new(),
            produced: Vec::new(),
            now: 100 * HOUR,
            epoch: 1,
            durable: 0,
            stable: 0,
            start: Offset::ZERO,
            checkpoint,
        }
    }

    pub(super) fn take(&mut self, step: Step, crash: Option<Crash>, checkpoints: bool) {
        if checkpoints {
            self.checkpoint = Checkpoint::of(&self.log);
        }
        match step {
            Step::Append {
                records,
                codec,
                producer,
                late_hours,
                new_epoch,
            } => {
                self.epoch += i32::from(new_epoch);
                let mut builder = at(self.now - late_hours * HOUR);
                if let Some(producer) = producer {
                    builder = self.sequenced(builder, producer, records.len());
                }
                self.append(crash, builder, CODECS[codec], &records, None);
            }
            Step::Transact { producer, records } => {
                let builder = BatchBuilder {
                    attributes: 0x10,
                    ..at(self.now)
                };
                let builder = self.sequenced(builder, producer, records.len());
                self.append(crash, builder, Compression::None, &records, Some(producer));
            }
            Step::EndTransaction { producer, commits } => self.end_transaction(producer, commits, crash),
            Step::Roll => self.perform(crash, DirectoryWriteOrdering::Files, |log| {
                log.roll(0).expect("roll");
            }),
            Step::Flush => {
                self.perform(crash, DirectoryWriteOrdering::Files, |log| {
                    log.flush().expect("flush");
                });
            }
            Step::Compact { hours, map_slots } => {
                self.now += hours * HOUR;
                self.compact(crash, map_slots);
            }
            Step::Retain => {
                let (now, upper) = (self.now, Offset(self.durable));
                self.perform(crash, DirectoryWriteOrdering::Files, |log| {
                    log.delete_expired(Some(now), upper).expect("retention");
                    log.remove_deleted();
                });
            }
            Step::DeleteRecords { at } => {
                let start = self.log.log_start_offset().0;
                let to = start + at.index((self.durable - start) as usize + 1) as i64;
                self.perform(crash, DirectoryWriteOrdering::Files, |log| {
                    log.advance_log_start(Offset(to)).expect("advance");
                    log.remove_deleted();
                });
            }
            Step::Truncate { at } => self.truncate(at, crash),
            Step::Reopen { properly } => {
                let (closes, closed) = (properly, properly && crash.is_none());
                self.perform(crash, DirectoryWriteOrdering::Files, |log| {
                    if closes {
                        log.close(true).expect("close");
                    }
                });
                self.reopen(closed);
            }
            Step::FailSync => {
                self.journal.fail_sync(Some(".log"));
                let flushed = self.log.flush();
                // If there was nothing to sync, nothing has failed.
                if !self.journal.fail_sync(None) {
                    flushed.expect_err("the sync has failed");
                    self.reopen(false);
                }
            }
        }
        self.durable = self.log.durable_offset().0.max(self.log.log_start_offset().0);
    }

    /// Gives the batch the producer's next sequence, and records it as produced.
    fn sequenced(&mut self, builder: BatchBuilder, producer: i64, records: usize) -> BatchBuilder {
        let last = self
            .produced
            .iter()
            .rev()
            .find(|batch| batch.producer == producer);
        let base_sequence = last.map_or(0, |last| last.last_sequence + 1);
        self.produced.push(Produced {
            producer,
            last_offset: self.log.log_end_offset().0 + records as i64 - 1,
            last_sequence: base_sequence + records as i32 - 1,
        });
        BatchBuilder {
            producer_id: producer,
            producer_epoch: 0,
            base_sequence,
            ..builder
        }
    }

    fn append(
        &mut self,
        crash: Option<Crash>,
        builder: BatchBuilder,
        codec: Compression,
        records: &[(u8, Option<u8>)],
        transaction: Option<i64>,
    ) {
        let parts: Vec<_> = records
            .iter()
            .map(|(key, value)| ([*key], value.map(|value| vec![value; 20])))
            .collect();
        let borrowed: Vec<(&[u8], Option<&[u8]>)> = parts
            .iter()
            .map(|(key, value)| (&key[..], value.as_deref()))
            .collect();
        self.append_batch(crash, keyed(builder, codec, &borrowed), transaction, true);
    }

    fn append_batch(&mut self, crash: Option<Crash>, batch: Bytes, transaction: Option<i64>, commits: bool) {
        let (end, epoch) = (self.log.log_end_offset().0, self.epoch);
        self.perform_writing(crash, DirectoryWriteOrdering::Files, |log| {
            lead(log, batch, epoch);
            let appended = records_from(log, end).into_iter();
            let written = appended.map(|read| Written {
                read,
                transaction,
                commits,
            });
            written.collect()
        });
    }

    /// Ends a producer's transaction, where it has one.
    fn end_transaction(&mut self, producer: i64, commits: bool, crash: Option<Crash>) {
        if self.open_transaction(producer).is_none() {
            return;
        }
        let marker = EndMarker {
            end: if commits {
                TransactionOutcome::Commit
            } else {
                TransactionOutcome::Abort
            },
            coordinator_epoch: CoordinatorEpoch(0),
        };
        let marker = marker.batch(ProducerId(producer), ProducerEpoch(0), self.now);
        self.append_batch(crash, marker.into(), Some(producer), commits);
    }

    /// The first offset of a producer's open transaction.
    pub(super) fn open_transaction(&self, producer: i64) -> Option<i64> {
        let own = self
            .written
            .iter()
            .filter(|written| written.transaction == Some(producer));
        own.fold(None, |open, written| {
            if written.read.control {
                None
            } else {
                open.or(Some(written.read.offset))
            }
        })
    }

    /// The offsets of records whose transaction was aborted.
    pub(super) fn aborted(&self) -> HashSet<i64> {
        let (mut open, mut aborted) = (BTreeMap::<i64, Vec<i64>>::new(), HashSet::new());
        for written in &self.written {
            let Some(producer) = written.transaction else {
                continue;
            };
            let own = open.entry(producer).or_default();
            if !written.read.control {
                own.push(written.read.offset);
            } else if written.commits {
                own.clear();
            } else {
                aborted.extend(own.drain(..));
            }
        }
        aborted
    }

    fn compact(&mut self, crash: Option<Crash>, map_slots: u64) {
        // Only acknowledged records count, because the rest may still be truncated.
        self.log.flush().expect("flush");
        self.durable = self.log.durable_offset().0;
        self.stable = self.durable;
        let before = self.holding();
        let (stable, now) = (self.stable, self.now);
        let crashes = crash.is_some();
        let mut done = None;
        self.perform(crash, DirectoryWriteOrdering::Files, |log| {
            done = Some(try_compact(log, stable, now, 24 * map_slots).expect("compacts"));
        });
        if !crashes {
            self.check_cleaned(&before, &done.expect("compacted"));
        }
    }

    /// Requests the log start offset again. A crash may leave it at its old value, partly advanced, or at an old
    /// checkpoint.
    fn ask_for_start(&mut self) {
        assert!(self.log.log_start_offset() <= self.start);
        // Whatever is left can be read.
        let _ = records(&self.log);
        self.log.advance_log_start(self.start).expect("advance");
        assert_eq!(self.log.log_start_offset(), self.start);
    }

    fn truncate(&mut self, at: prop::sample::Index, crash: Option<Crash>) {
        // The batch that holds the log's start stays.
        let start = self.log.log_start_offset();
        let first = batches(&self.log)
            .first()
            .map(|(header, _)| (header.base_offset, header.next_offset()));
        let first = first
            .filter(|&(base, _)| base < start)
            .map_or(start, |(_, next)| next);
        let lowest = self.stable.max(first.0);
        let end = self.log.log_end_offset().0;
        let to = lowest + at.index((end - lowest) as usize + 1) as i64;
        let mut kept = to;
        // The newest segments are removed first, and the file system can lose only the last of those removals.
        self.perform(crash, DirectoryWriteOrdering::Directory, |log| {
            log.truncate_to(Offset(to)).expect("truncate");
            kept = log.log_end_offset().0;
        });
        assert!(kept >= lowest, "what is stable ends with a batch");
    }

    /// Removes the records at or above the log end offset from the model.
    fn forget_above(&mut self) {
        let end = self.log.log_end_offset().0;
        self.written.retain(|written| written.read.offset < end);
        self.produced.retain(|batch| batch.last_offset < end);
    }

    fn perform(&mut self, crash: Option<Crash>, order: DirectoryWriteOrdering, action: impl FnOnce(&Log)) {
        self.perform_writing(crash, order, |log| {
            action(log);
            Vec::new()
        });
    }

    /// Runs an operation on the log, up to the crash if there is one. `action` returns what it has written once it
    /// completes.
    fn perform_writing(
        &mut self,
        crash: Option<Crash>,
        order: DirectoryWriteOrdering,
        action: impl FnOnce(&Log) -> Vec<Written>,
    ) {
        let Some(crash) = crash else {
            self.written.extend(action(&self.log));
            self.start = self.log.log_start_offset();
            return self.forget_above();
        };
        let before = self.log.log_end_offset().0;
        let (log, mut written) = (&self.log, Vec::new());
        let moments = self.journal.moments(|| written = action(log));
        self.written.extend(written);
        self.start = self.log.log_start_offset();
        let after = self.log.log_end_offset().0;
        let least = if crash.power { self.durable } else { before }.min(after);
        self.recover(&crash, order, moments, least..=before.max(after));
        self.ask_for_start();
        self.forget_above();
    }

    /// Opens the files that a crash leaves. The recovery may itself be crashed.
    fn recover(
        &mut self,
        crash: &Crash,
        order: DirectoryWriteOrdering,
        mut moments: Vec<CrashPoint>,
        ends: std::ops::RangeInclusive<i64>,
    ) {
        let (mut order, mut highest) = (order, *ends.end());
        let config = self.log.config().as_ref().clone();
        for round in 0..CRASHES_MAX {
            let seed = crash.seed.wrapping_add(round);
            let moment = moments.swap_remove(crash.moment.index(moments.len()));
            let dir = tempfile::tempdir().expect("temp dir");
            let path = dir.path().join("t-0");
            if crash.power {
                moment.leave(order, seed, &path);
            } else {
                moment.copy(&path);
            }
            self.journal.turn_to(&path);
            let mut opened = None;
            let checkpoint = self.checkpoint;
            moments = self.journal.moments(|| {
                opened = Some(Log::open(&path, config.clone(), checkpoint.options(false)));
            });
            let whence = format!("before {}, {crash:?}, {order:?}", moment.before);
            let (log, report) = opened
                .expect("opened")
                .unwrap_or_else(|error| panic!("{whence}: {error}"));
            // After a power loss, a log may report the loss of records that were never acknowledged.
            assert!(crash.power || !report.lost, "{whence}");
            let end = log.log_end_offset().0;
            assert!(
                (*ends.start()..=highest).contains(&end),
                "{end} is not in {ends:?}, {whence}"
            );
            if let Some(first_dirty) = checkpoint.first_dirty {
                log.restore_first_dirty_offset(first_dirty);
            }
            log.forget_loss().expect("told");
            self.log = TestLog { dir, log };
            assert_sound_files(&path);
            if seed % 4 != 0 {
                break;
            }
            (order, highest) = (DirectoryWriteOrdering::Files, end);
        }
        self.checkpoint = Checkpoint::of(&self.log);
    }

    /// Stops the process and restarts it.
    fn reopen(&mut self, properly: bool) {
        let end = self.log.log_end_offset();
        if properly {
            self.checkpoint = Checkpoint::of(&self.log);
        }
        let checkpoint = self.checkpoint;
        let config = self.log.config().as_ref().clone();
        let (log, report) =
            Log::open(&self.log.dir(), config, checkpoint.options(properly)).expect("opens again");
        assert!(!report.lost);
        assert_eq!(log.log_end_offset(), end);
        if let Some(first_dirty) = checkpoint.first_dirty {
            log.restore_first_dirty_offset(first_dirty);
        }
        self.log.log = log;
        assert_sound_files(&self.log.dir());
        self.ask_for_start();
        self.checkpoint = Checkpoint::of(&self.log);
    }

    /// Compacts the whole log, and checks it once more.
    pub(super) fn finish(&mut self) {
        for producer in 10..12 {
            self.end_transaction(producer, true, None);
        }
        self.log.roll(0).expect("roll");
        self.compact(None, 1 << 16);
        self.check();
        self.check_compacted();
        assert_sound_files(&self.log.dir());
        self.show();
    }
}
