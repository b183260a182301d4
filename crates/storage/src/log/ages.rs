//! Keeps a log's [`AppendTimes`] current, and derives the ages of its producers, transactions and active segment from them.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use parking_lot::MutexGuard;
use protocol::{Offset, ProducerId};

use super::Log;
use crate::append_times::{AppendTimes, Sample};
use crate::producers::{ExpiredPrefix, OpenTransaction};

#[derive(Debug)]
pub(super) struct LogAges {
    times: AppendTimes,
    /// Whether `times` has changes that the file lacks.
    is_dirty: bool,
    /// The time of the last check in this process.
    checked_ms: Option<i64>,
    /// The time of the check that last wrote the file. `None` if the next one must.
    stored_ms: Option<i64>,
    /// The age that each open transaction had when it was last listed, and the time of that.
    transactions: BTreeMap<(ProducerId, Offset), (Duration, Instant)>,
}

/// What one periodic check applies to all logs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct AgeCheck {
    /// How far the clock has jumped forward since the last check.
    pub(crate) jump_ms: i64,
    /// Whether stored times that lie in the future are wrong. Otherwise the clock may be behind.
    pub(crate) trusts_clock: bool,
    /// Producers expire if they have been idle since this time.
    pub(crate) idle_since_ms: Option<i64>,
    /// How long new samples may stay only in memory.
    pub(crate) store_interval_ms: u64,
}

impl LogAges {
    pub(super) fn load(dir: &Path) -> Self {
        Self {
            times: AppendTimes::load(dir),
            is_dirty: false,
            checked_ms: None,
            stored_ms: None,
            transactions: BTreeMap::new(),
        }
    }
}

impl Log {
    fn ages(&self) -> MutexGuard<'_, LogAges> {
        let mut ages = self.ages.lock();
        ages.times.follow_epochs(&self.epochs.read());
        ages
    }

    fn change_times(&self, change: impl FnOnce(&mut AppendTimes)) {
        let mut ages = self.ages();
        let before = ages.times.clone();
        change(&mut ages.times);
        ages.is_dirty |= ages.times != before;
        self.producers.lock().set_expired(ages.times.expired);
    }

    /// When the log's records were first appended. Not blocking.
    pub fn append_times(&self) -> AppendTimes {
        self.ages().times.clone()
    }

    /// Adopts the times of the log that this one copies, and of which it must be a prefix. Batches of producers that have
    /// expired there then leave no state here. Not blocking.
    pub fn adopt_append_times(&self, source: &AppendTimes) {
        self.ages.lock().stored_ms = None;
        self.change_times(|times| {
            times.merge(source, self.log_end_offset());
            times.follow_epochs(&self.epochs.read());
        });
    }

    /// Samples the log end offset, removes idle producers, and returns their number. A producer stays while it has a batch
    /// above `high_watermark`, because it may still retry that batch.
    pub(crate) fn check_ages(
        &self,
        check: AgeCheck,
        high_watermark: Offset,
        clock: impl FnOnce() -> i64,
    ) -> usize {
        // No append or truncation may come between reading the time and recording the offset.
        let writer = self.writer.lock();
        let now_ms = clock();
        self.change_times(|times| {
            times.shift(check.jump_ms);
            let last = times.samples.last().filter(|_| !check.trusts_clock);
            let time_ms = last.map_or(now_ms, |last| last.time_ms.max(now_ms));
            times.record(Sample {
                end: self.log_end_offset(),
                time_ms,
            });
            if let Some(idle_since_ms) = check.idle_since_ms {
                times.expire(idle_since_ms, high_watermark);
            }
        });
        drop(writer);
        self.ages.lock().checked_ms = Some(now_ms);
        let removed = self.remove_expired_producers(check.idle_since_ms.unwrap_or(i64::MIN));
        let is_due = {
            let ages = self.ages.lock();
            ages.is_dirty
                && (removed > 0
                    || ages
                        .stored_ms
                        .is_none_or(|at| at.abs_diff(now_ms) >= check.store_interval_ms))
        };
        // While another operation changes the log's files, a later check writes the times.
        if is_due
            && let Some(_structure) = self.structure.try_lock()
            && self.check_open().is_ok()
        {
            self.ages.lock().stored_ms = Some(now_ms);
            self.write_append_times();
        }
        removed
    }

    #[cfg(test)]
    pub(crate) fn expire_producers(&self, now_ms: i64, after: Duration) -> usize {
        let check = AgeCheck {
            idle_since_ms: Some(now_ms - after.as_millis() as i64),
            ..AgeCheck::default()
        };
        self.check_ages(check, self.log_end_offset(), || now_ms)
    }

    /// Works in short steps, because appends and reads need the same lock.
    fn remove_expired_producers(&self, idle_since_ms: i64) -> usize {
        let (mut removed, mut next) = (0, Some(ProducerId(i64::MIN)));
        while let Some(from) = next {
            let mut producers = self.producers.lock();
            let before = producers.len();
            next = producers.remove_expired(from, self.log_end_offset(), idle_since_ms);
            removed += before - producers.len();
            MutexGuard::unlock_fair(producers);
        }
        removed
    }

    /// Forgets the times from `end` on, after the producer state was rebuilt, and removes the expired producers that a
    /// snapshot has brought back. The caller holds the structure lock, or is opening the log.
    pub(super) fn truncate_ages(&self, end: Offset) {
        self.change_times(|times| times.truncate(end));
        self.write_append_times();
        self.remove_expired_producers(i64::MIN);
    }

    /// Writes the times if they have changed. The caller holds the structure lock.
    pub(super) fn write_append_times(&self) {
        if !std::mem::take(&mut self.ages.lock().is_dirty) {
            return;
        }
        if let Err(error) = self.append_times().store(&self.files.dir()) {
            self.ages.lock().is_dirty = true;
            tracing::debug!(log = %self.dir().display(), %error, "cannot write the append-times file");
        }
    }

    pub(super) fn expired_prefix(&self) -> ExpiredPrefix {
        self.ages().times.expired
    }

    /// The earlier of `local_ms`, when this replica knew of the record at `offset`, and the record's append time.
    pub(super) fn appended_by(&self, offset: Offset, local_ms: i64) -> i64 {
        self.ages()
            .times
            .appended_by(offset)
            .map_or(local_ms, |time_ms| time_ms.min(local_ms))
    }

    /// Sets a lower bound on the age of each transaction in `open`, which must have all open ones.
    ///
    /// The append times are sampled only every few minutes. A transaction therefore also ages from the first time that it is
    /// listed, which a leader does every 30 seconds.
    pub(super) fn set_transaction_ages(&self, open: &mut [OpenTransaction]) {
        for transaction in &mut *open {
            transaction.open_for = self.age_of(transaction.first_offset);
        }
        let (mut ages, now) = (self.ages.lock(), Instant::now());
        let earlier = std::mem::take(&mut ages.transactions);
        for transaction in open {
            let key = (transaction.producer_id, transaction.first_offset);
            if let Some(&(age, listed_at)) = earlier.get(&key) {
                transaction.open_for = transaction.open_for.max(age + now.duration_since(listed_at));
            }
            ages.transactions.insert(key, (transaction.open_for, now));
        }
    }

    /// A lower bound on the age of the record at `offset`, as of the last [`Log::check_ages`].
    fn age_of(&self, offset: Offset) -> Duration {
        let checked_ms = self.ages.lock().checked_ms;
        Duration::from_millis(
            checked_ms.map_or(0, |now_ms| now_ms.abs_diff(self.appended_by(offset, now_ms))),
        )
    }
}

#[cfg(test)]
mod tests;
