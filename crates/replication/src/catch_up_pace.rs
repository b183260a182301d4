//! Slows a partition's writers for a copy that would otherwise never gain.
//!
//! An overloaded partition grows as fast as its disks store records, so a copy to an equal disk stays behind for ever. Its
//! writers then get only a part of the rate of the copy. They are left alone if a throttle holds the copy back, or if it is so
//! slow that they would lose most of their rate.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use protocol::{BrokerId, TopicPartition};
use storage::WriteLimiter;

/// The time over which the rates are compared.
const PERIOD: Duration = Duration::from_secs(2);
/// The number of successive periods without a gain after which the writers are slowed.
const PERIODS_WITHOUT_GAIN: u32 = 3;
/// A copy does not gain while more than this part of its bytes is new records.
const NO_GAIN_SHARE: f64 = 0.9;
/// The writers' part of the copied bytes while they are slowed.
const WRITER_SHARE: f64 = 2.0 / 3.0;
/// They no longer need to be slowed if they use less than this part.
const UNUSED_SHARE: f64 = 0.5;

/// The copies that share a pace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum PacedCopy {
    /// Those of all partitions in which this follower is behind. It decides for itself which of them it copies first.
    Follower(BrokerId),
    /// A replica's move between disks.
    Move(TopicPartition),
}

/// Decides whether a copy sets the pace of its writers. It does no I/O.
#[derive(Clone, Copy, Debug)]
struct PaceDecision {
    period_start: Instant,
    copied: u64,
    written: u64,
    was_throttled: bool,
    periods_without_gain: u32,
    /// The writers' bytes per second before they were first slowed, for as long as they are.
    unpaced_rate: Option<f64>,
}

impl PaceDecision {
    fn new(now: Instant) -> Self {
        Self {
            period_start: now,
            copied: 0,
            written: 0,
            was_throttled: false,
            periods_without_gain: 0,
            unpaced_rate: None,
        }
    }

    fn is_pacing(&mut self, now: Instant) -> bool {
        let elapsed = now.saturating_duration_since(self.period_start);
        if elapsed >= PERIOD {
            let [copied, written] =
                [self.copied, self.written].map(|bytes| bytes as f64 / elapsed.as_secs_f64());
            let unpaced = self.unpaced_rate.unwrap_or(written);
            let share = self.unpaced_rate.map_or(NO_GAIN_SHARE, |_| UNUSED_SHARE);
            let helps = written > share * copied && !self.was_throttled && copied >= unpaced / 4.0;
            let periods = if helps {
                self.periods_without_gain.saturating_add(1)
            } else {
                0
            };
            *self = Self {
                periods_without_gain: periods,
                unpaced_rate: (periods >= PERIODS_WITHOUT_GAIN).then_some(unpaced),
                ..Self::new(now)
            };
        }
        self.unpaced_rate.is_some()
    }
}

#[derive(Debug)]
struct Pace {
    decision: PaceDecision,
    /// Counts the writers' bytes until enough has been copied. Set while the decision is to slow them.
    limiter: Option<Arc<WriteLimiter>>,
}

impl Pace {
    /// Lets the writers that still wait in its limiter go on.
    fn end(&mut self) {
        if let Some(limiter) = self.limiter.take() {
            limiter.remove(u64::MAX);
        }
    }
}

/// The paces of a broker's copies.
#[derive(Debug, Default)]
pub(crate) struct CatchUpPaces(Mutex<BTreeMap<PacedCopy, Pace>>);

impl CatchUpPaces {
    fn update(&self, copy: PacedCopy, change: impl FnOnce(&mut PaceDecision)) -> Option<Arc<WriteLimiter>> {
        let (mut paces, now) = (self.0.lock(), Instant::now());
        let pace = paces.entry(copy).or_insert_with(|| Pace {
            decision: PaceDecision::new(now),
            limiter: None,
        });
        if pace.decision.is_pacing(now) {
            pace.limiter.get_or_insert_default();
        } else {
            pace.end();
        }
        change(&mut pace.decision);
        pace.limiter.clone()
    }

    /// Returns the queue for the copy's writers, if it sets their pace.
    pub(crate) fn limiter(&self, copy: PacedCopy) -> Option<Arc<WriteLimiter>> {
        self.update(copy, |_| ())
    }

    /// Records a write that the copy will have to make up.
    pub(crate) fn on_written(&self, copy: PacedCopy, bytes: u64) {
        if let Some(limiter) = self.update(copy, |decision| decision.written += bytes) {
            limiter.add(bytes);
        }
    }

    pub(crate) fn on_copied(&self, copy: PacedCopy, bytes: u64) {
        if let Some(limiter) = self.update(copy, |decision| decision.copied += bytes) {
            limiter.on_stored((bytes as f64 * WRITER_SHARE) as u64, Duration::ZERO);
        }
    }

    /// Records that a throttle has delayed the copy.
    pub(crate) fn on_throttled(&self, copy: PacedCopy) {
        self.update(copy, |decision| decision.was_throttled = true);
    }

    pub(crate) fn forget(&self, copy: PacedCopy) {
        if let Some(mut pace) = self.0.lock().remove(&copy) {
            pace.end();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each period has its written and its copied megabytes. Returns the periods after which the writers are slowed.
    fn paced(periods: &[(u64, u64)], is_throttled: bool) -> Vec<usize> {
        let mut now = Instant::now();
        let mut decision = PaceDecision::new(now);
        let is_paced = |&period: &usize| {
            let (written, copied) = periods[period];
            (decision.written, decision.copied) = (written << 20, copied << 20);
            decision.was_throttled = is_throttled;
            now += PERIOD;
            decision.is_pacing(now)
        };
        (0..periods.len()).filter(is_paced).collect()
    }

    #[test]
    fn a_copy_that_does_not_gain_sets_the_pace_for_as_long_as_the_overload_lasts() {
        let periods = [
            (24, 30),
            (30, 30),
            (30, 30),
            (30, 30),
            (20, 30),
            (10, 30),
            (30, 30),
        ];
        assert_eq!(paced(&periods, false), [3, 4]);
    }

    #[test]
    fn a_gaining_throttled_slow_or_stopped_copy_does_not_slow_the_writers() {
        assert_eq!(paced(&[(24, 30); 9], false), [0; 0]);
        assert_eq!(paced(&[(30, 30); 9], true), [0; 0]);
        assert_eq!(paced(&[(30, 3); 9], false), [0; 0]);
        assert_eq!(paced(&[(30, 30), (30, 30), (30, 30), (4, 6)], false), [2]);
        assert_eq!(paced(&[(30, 30), (30, 30), (30, 30), (0, 0)], false), [2]);
    }
}
