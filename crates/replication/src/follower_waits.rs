//! Measures how long this broker's producers wait for each of its followers, so that a slow one can be named.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use protocol::BrokerId;

use crate::MonotonicTime;

/// The time after which a wait has about a third of its weight in the recent share.
const SHARE_MEMORY: Duration = Duration::from_secs(20);

/// The time in which at least one producer has waited for a follower.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct FollowerWait {
    /// The time since the broker started.
    pub total: Duration,
    /// Its part of about the last minute, from 0 to 1. Later waits weigh more.
    pub recent_share: f64,
}

#[derive(Debug, Default)]
struct WaitClock {
    waiters: usize,
    measured_at: MonotonicTime,
    wait: FollowerWait,
}

impl WaitClock {
    fn advance(&mut self, now: MonotonicTime) {
        let elapsed = now.since(self.measured_at);
        self.measured_at = self.measured_at.max(now);
        let kept = (-elapsed.div_duration_f64(SHARE_MEMORY)).exp();
        self.wait.recent_share *= kept;
        if self.waiters > 0 {
            self.wait.total += elapsed;
            self.wait.recent_share += 1.0 - kept;
        }
    }
}

struct OnDrop<F: Fn()>(F);

impl<F: Fn()> Drop for OnDrop<F> {
    fn drop(&mut self) {
        self.0();
    }
}

/// The waits for each follower. Waits that overlap count once.
#[derive(Debug, Default)]
pub(crate) struct FollowerWaits(Mutex<BTreeMap<BrokerId, WaitClock>>);

impl FollowerWaits {
    /// Counts the time that `wait` takes against the followers, also if the caller drops it halfway.
    pub(crate) async fn during<T>(
        &self,
        followers: &[BrokerId],
        now: impl Fn() -> MonotonicTime,
        wait: impl Future<Output = T>,
    ) -> T {
        self.change_waiters(followers, 1, now());
        let _ends = OnDrop(|| self.change_waiters(followers, -1, now()));
        wait.await
    }

    fn change_waiters(&self, followers: &[BrokerId], change: isize, now: MonotonicTime) {
        let mut clocks = self.0.lock();
        for &follower in followers {
            let clock = clocks.entry(follower).or_default();
            clock.advance(now);
            clock.waiters = clock.waiters.saturating_add_signed(change);
        }
    }

    /// Returns the followers for which a producer has ever waited.
    pub(crate) fn measure(&self, now: MonotonicTime) -> Vec<(BrokerId, FollowerWait)> {
        let mut clocks = self.0.lock();
        let waits = clocks.iter_mut().map(|(&follower, clock)| {
            clock.advance(now);
            (follower, clock.wait)
        });
        waits.collect()
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::future::pending;

    use futures::FutureExt;

    use super::*;

    #[test]
    fn overlapping_waits_count_once_and_end_when_they_are_dropped() {
        let (waits, seconds) = (FollowerWaits::default(), Cell::new(100));
        let now = || MonotonicTime(seconds.get() * 1000);
        let begin = |followers: &'static [BrokerId]| {
            let mut wait = Box::pin(waits.during(followers, now, pending::<()>()));
            assert!((&mut wait).now_or_never().is_none());
            wait
        };
        let measured_at = |time| {
            seconds.set(time);
            let measured = waits.measure(now()).into_iter();
            measured
                .map(|(id, wait)| (id.get(), wait.total.as_secs(), (wait.recent_share * 100.0) as u32))
                .collect::<Vec<_>>()
        };

        let long = begin(&[BrokerId(3)]);
        let short = begin(&[BrokerId(2), BrokerId(3)]);
        seconds.set(105);
        drop(short);
        assert_eq!(measured_at(160), [(2, 5, 1), (3, 60, 95)]);
        drop(long);
        assert_eq!(measured_at(220), [(2, 5, 0), (3, 60, 4)]);
    }
}
