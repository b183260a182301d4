//! When a log's records were first appended, by the cluster time. Ages are derived from this, because clients choose
//! the records' timestamps and each replica has its own file times.
//!
//! [`AppendTimes`] is pure. Its times are upper bounds, unless the clock was behind when they were sampled. That can be
//! long after the append, so they must never decide whether records are deleted.

use protocol::{LeaderEpoch, Offset};

use crate::format::epochs::EpochCache;
use crate::producers::ExpiredPrefix;

/// The most samples that a log keeps. Their intervals grow with their age.
pub(crate) const MAX_SAMPLES: usize = 128;

/// All records below `end` had been appended at `time_ms`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Sample {
    pub(crate) end: Offset,
    pub(crate) time_ms: i64,
}

/// Samples of a log's end offset over time, and the offset below which its producers have expired.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AppendTimes {
    /// Offsets and times both increase.
    pub(crate) samples: Vec<Sample>,
    /// Its epoch also limits the samples: a batch of a later epoch has replaced the one that was sampled.
    pub(crate) expired: ExpiredPrefix,
}

impl AppendTimes {
    /// The time by which the record at `offset` had been appended, if it is known.
    pub(crate) fn appended_by(&self, offset: Offset) -> Option<i64> {
        let at = self.samples.partition_point(|sample| sample.end <= offset);
        self.samples.get(at).map(|sample| sample.time_ms)
    }

    /// Adds a sample, unless the others imply it, and removes those that it implies.
    pub(crate) fn record(&mut self, new: Sample) {
        if new.end <= Offset::ZERO
            || self
                .appended_by(Offset(new.end.get() - 1))
                .is_some_and(|known_ms| known_ms <= new.time_ms)
        {
            return;
        }
        if self.samples.len() >= MAX_SAMPLES {
            self.thin();
        }
        let until = self.samples.partition_point(|old| old.end <= new.end);
        let from = self.samples[..until].partition_point(|old| old.time_ms < new.time_ms);
        self.samples.splice(from..until, [new]);
    }

    /// Removes the sample whose loss adds the smallest error relative to its age.
    fn thin(&mut self) {
        let time = |at: usize| self.samples[at].time_ms as f64;
        let last = self.samples.len() - 1;
        let error = |at: usize| (time(at + 1) - time(at - 1)) / (time(last) - time(at - 1));
        if let Some(at) = (1..last).min_by(|&one, &other| error(one).total_cmp(&error(other))) {
            self.samples.remove(at);
        }
    }

    /// Extends the expired prefix over the records below `limit` that had been appended at `time_ms`.
    pub(crate) fn expire(&mut self, time_ms: i64, limit: Offset) {
        if let Some(sample) = self.samples.iter().rfind(|sample| sample.time_ms <= time_ms) {
            self.expired.end = self.expired.end.max(sample.end.min(limit));
        }
    }

    /// Keeps all ages as they were before the clock jumped forward by `jump_ms`.
    pub(crate) fn shift(&mut self, jump_ms: i64) {
        for sample in &mut self.samples {
            sample.time_ms = sample.time_ms.saturating_add(jump_ms);
        }
    }

    /// Forgets the records from `end` on.
    pub(crate) fn truncate(&mut self, end: Offset) {
        self.expired.end = self.expired.end.min(end);
        if let Some(time_ms) = self.appended_by(end) {
            self.samples.retain(|sample| sample.end <= end);
            self.record(Sample { end, time_ms });
        }
    }

    /// Forgets the offsets that a later leader has written again. Call it before any other use. It detects a truncation
    /// that the stored times have missed, because of a crash or of a release that does not maintain them.
    pub(crate) fn follow_epochs(&mut self, epochs: &EpochCache) {
        let known = self.expired.epoch;
        let is_known = |&(epoch, _): &(LeaderEpoch, Offset)| Some(epoch) <= known;
        if let Some(&(_, start)) = epochs.entries().get(epochs.entries().partition_point(is_known)) {
            self.truncate(start);
            self.expired.epoch = epochs.latest();
        }
    }

    /// Adds the times of a log that has the same records below `end`, and may have more.
    pub(crate) fn merge(&mut self, other: &Self, end: Offset) {
        self.truncate(end);
        for &sample in &other.samples {
            self.record(sample);
        }
        self.expired = ExpiredPrefix {
            end: self.expired.end.max(other.expired.end),
            epoch: other.expired.epoch,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ages_are_never_too_high_and_at_most_a_fifth_too_low() {
        // One sample for every five minutes of a year.
        let (mut times, now) = (AppendTimes::default(), 365 * 288);
        for step in 1..=now {
            times.record(Sample {
                end: Offset(step),
                time_ms: step,
            });
        }
        assert_eq!(times.samples.len(), MAX_SAMPLES);
        for step in 1..=now {
            let (age, found) = (now - step, now - times.appended_by(Offset(step - 1)).unwrap());
            assert!((age * 4 / 5..=age).contains(&found), "{found} for {age}");
        }
        assert_eq!(times.appended_by(Offset(now)), None);
    }

    #[test]
    fn a_time_in_the_future_is_replaced() {
        let mut times = AppendTimes::default();
        for time_ms in [i64::MAX, 5, 9] {
            times.record(Sample {
                end: Offset(1),
                time_ms,
            });
        }
        assert_eq!(times.appended_by(Offset::ZERO), Some(5));
    }
}
