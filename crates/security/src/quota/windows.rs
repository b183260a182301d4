//! Rate measurement over Kafka's eleven one-second windows.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// The number of windows over which usage is measured (`quota.window.num`).
pub const WINDOWS: u32 = 11;
/// The length of one window (`quota.window.size.seconds`).
pub const WINDOW: Duration = Duration::from_secs(1);

/// The maximum throttle time.
const MAX_THROTTLE: Duration = Duration::from_secs(3600);

/// Usage over the last eleven seconds, in one-second windows.
#[derive(Clone, Debug, Default)]
pub struct RateWindows(VecDeque<WindowUsage>);

#[derive(Clone, Copy, Debug)]
struct WindowUsage {
    since: Instant,
    amount: f64,
}

impl RateWindows {
    /// Records `amount`. A negative amount refunds usage that was recorded but not served.
    pub fn note(&mut self, amount: f64, now: Instant) {
        self.forget(now);
        match self.0.back_mut() {
            Some(current) if now < current.since + WINDOW => current.amount += amount,
            _ => self.0.push_back(WindowUsage { since: now, amount }),
        }
    }

    /// The total usage in the unexpired windows.
    pub fn used(&mut self, now: Instant) -> f64 {
        self.forget(now);
        self.0.iter().map(|window| window.amount).sum()
    }

    /// The throttle time that brings the average rate down to `limit` per second.
    pub fn wait(&mut self, limit: f64, now: Instant) -> Duration {
        let used = self.used(now);
        let Some(oldest) = self.0.front() else {
            return Duration::ZERO;
        };
        // Measure over at least ten windows, so that a new client's first requests do not look like a high rate.
        let elapsed = now.saturating_duration_since(oldest.since);
        let missing = (WINDOWS - 1).saturating_sub(elapsed.as_secs() as u32);
        let span = (elapsed + WINDOW * missing).as_secs_f64();
        let over = used / span - limit;
        if over <= 0.0 {
            return Duration::ZERO;
        }
        // A large amount with a tiny limit could overflow a `Duration`.
        let seconds = (over / limit * span).min(MAX_THROTTLE.as_secs_f64());
        Duration::from_secs_f64(seconds)
    }

    /// Whether all recorded usage has expired.
    pub fn is_idle(&mut self, now: Instant) -> bool {
        self.forget(now);
        self.0.is_empty()
    }

    fn forget(&mut self, now: Instant) {
        while self
            .0
            .front()
            .is_some_and(|window| window.since + WINDOW * WINDOWS <= now)
        {
            self.0.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_burst_may_use_ten_seconds_of_quota() {
        let now = Instant::now();
        let mut windows = RateWindows::default();
        windows.note(1000.0, now);
        assert_eq!(windows.wait(100.0, now), Duration::ZERO);
        windows.note(500.0, now);
        // 1,500 units at 100 per second take 15 s, of which the 10 s of past windows are deducted.
        assert_eq!(windows.wait(100.0, now), 5 * SECOND);
        assert_eq!(
            windows.wait(100.0, now + 5 * SECOND),
            5 * SECOND,
            "as in Kafka, while ten windows are not over"
        );
        assert_eq!(windows.wait(100.0, now + 11 * SECOND), Duration::ZERO);
        assert!(windows.is_idle(now + 11 * SECOND));
    }

    #[test]
    fn unserved_usage_is_refunded() {
        let now = Instant::now();
        let mut windows = RateWindows::default();
        windows.note(5000.0, now);
        windows.note(-5000.0, now);
        assert_eq!(windows.wait(1.0, now), Duration::ZERO);
    }

    proptest! {
        /// A client that uses small amounts and waits for each throttle time stays within its limit over time.
        #[test]
        fn the_limit_holds_over_time(amounts in prop::collection::vec(1..50_u32, 100..300)) {
            let (limit, began) = (100.0, Instant::now());
            let (mut windows, mut now, mut used) = (RateWindows::default(), began, 0.0);
            for amount in amounts {
                windows.note(f64::from(amount), now);
                used += f64::from(amount);
                now += windows.wait(limit, now);
            }
            let allowed = limit * (now - began).as_secs_f64();
            prop_assert!(used <= 1.1 * allowed + 11.0 * limit, "{used} of {allowed}");
        }
    }
}
