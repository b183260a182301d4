//! Gives a replica that is catching up a share of an overloaded leader.
//!
//! An overloaded leader accepts records as fast as its disk stores them, so a replica with an equal disk would never gain.
//! Its partitions' producers then get only a part of the rate at which it copies. They are left alone if they are not
//! waiting anyway, if a throttle holds the copy back, or if the copy is so slow that they would lose most of their rate.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use protocol::BrokerId;
use storage::WriteLimiter;

/// The time over which the rates are compared.
const PERIOD: Duration = Duration::from_secs(2);
/// The producers' part of the copied bytes.
const PRODUCER_SHARE: f64 = 2.0 / 3.0;

/// Decides whether one follower's copies set the pace of their producers. It does no I/O.
#[derive(Clone, Copy, Debug)]
struct PaceDecision {
    period_start: Instant,
    sent: u64,
    written: u64,
    /// The sum of the producers' waits, whatever they waited for.
    waited: Duration,
    was_throttled: bool,
    /// The producers' bytes per second before they were first slowed, for as long as they are.
    unpaced_rate: Option<f64>,
}

impl PaceDecision {
    fn new(now: Instant, unpaced_rate: Option<f64>) -> Self {
        Self {
            period_start: now,
            sent: 0,
            written: 0,
            waited: Duration::ZERO,
            was_throttled: false,
            unpaced_rate,
        }
    }

    fn is_pacing(&mut self, now: Instant) -> bool {
        let elapsed = now.saturating_duration_since(self.period_start);
        if elapsed >= PERIOD {
            let rate = |bytes: u64| bytes as f64 / elapsed.as_secs_f64();
            let unpaced = self.unpaced_rate.unwrap_or_else(|| rate(self.written));
            let helps = self.waited >= elapsed / 2 && !self.was_throttled && rate(self.sent) >= unpaced / 2.0;
            *self = Self::new(now, helps.then_some(unpaced));
        }
        self.unpaced_rate.is_some()
    }
}

#[derive(Debug)]
struct FollowerPace {
    decision: PaceDecision,
    /// Counts the producers' bytes until the follower has copied enough. Set while the decision is to pace them.
    limiter: Option<Arc<WriteLimiter>>,
}

/// The paces of all followers that have caught up from this broker.
#[derive(Debug, Default)]
pub(crate) struct CatchUpPaces(Mutex<BTreeMap<BrokerId, FollowerPace>>);

impl CatchUpPaces {
    fn update(
        &self,
        follower: BrokerId,
        change: impl FnOnce(&mut PaceDecision),
    ) -> Option<Arc<WriteLimiter>> {
        let (mut paces, now) = (self.0.lock(), Instant::now());
        let pace = paces.entry(follower).or_insert_with(|| FollowerPace {
            decision: PaceDecision::new(now, None),
            limiter: None,
        });
        let is_pacing = pace.decision.is_pacing(now);
        pace.limiter = is_pacing.then(|| pace.limiter.take().unwrap_or_default());
        change(&mut pace.decision);
        pace.limiter.clone()
    }

    /// Returns the queue for the producers of the partitions in which `follower` is behind, if it sets their pace.
    pub(crate) fn limiter(&self, follower: BrokerId) -> Option<Arc<WriteLimiter>> {
        self.update(follower, |_| ())
    }

    /// Records a write to a partition in which `follower` is behind.
    pub(crate) fn on_written(&self, follower: BrokerId, bytes: u64, waited: Duration) {
        self.update(follower, |decision| {
            decision.written += bytes;
            decision.waited += waited;
        });
    }

    /// Records bytes that were sent on the follower's catch-up stream.
    pub(crate) fn on_sent(&self, follower: BrokerId, bytes: u64) {
        if let Some(limiter) = self.update(follower, |decision| decision.sent += bytes) {
            limiter.on_stored((bytes as f64 * PRODUCER_SHARE) as u64, Duration::ZERO);
        }
    }

    /// Records that a throttle has delayed a copy to `follower`.
    pub(crate) fn on_throttled(&self, follower: BrokerId) {
        self.update(follower, |decision| decision.was_throttled = true);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each period has its written and sent megabytes, and the producers' waits in seconds.
    fn decisions(periods: &[(u64, u64, u64)], is_throttled: bool) -> Vec<bool> {
        let mut now = Instant::now();
        let mut decision = PaceDecision::new(now, None);
        let decide = |&(written, sent, waited): &(u64, u64, u64)| {
            (decision.written, decision.sent) = (written << 20, sent << 20);
            (decision.waited, decision.was_throttled) = (Duration::from_secs(waited), is_throttled);
            now += PERIOD;
            decision.is_pacing(now)
        };
        periods.iter().map(decide).collect()
    }

    #[test]
    fn a_copy_sets_the_pace_for_as_long_as_the_overload_lasts() {
        let periods = [(15, 30, 0), (30, 30, 2), (20, 30, 2), (10, 30, 0)];
        assert_eq!(decisions(&periods, false), [false, true, true, false]);
    }

    #[test]
    fn a_throttled_slow_or_stopped_copy_does_not_slow_the_producers() {
        assert_eq!(decisions(&[(30, 30, 2)], true), [false]);
        assert_eq!(decisions(&[(30, 3, 2)], false), [false]);
        assert_eq!(decisions(&[(30, 30, 2), (8, 12, 2)], false), [true, false]);
        assert_eq!(decisions(&[(30, 30, 2), (0, 0, 0)], false), [true, false]);
    }
}
