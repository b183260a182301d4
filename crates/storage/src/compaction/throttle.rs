//! A limit on the bytes per second of background work: compaction, moves and copies of replicas, and transfers to and from the
//! object store.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// The maximum unused allowance that carries over from an idle period.
const BURST: Duration = Duration::from_millis(300);

/// A rate limiter for bytes read and written, shared by all threads that do the same work.
#[derive(Debug)]
pub struct IoThrottler {
    state: Mutex<ThrottlerState>,
}

#[derive(Debug)]
struct ThrottlerState {
    bytes_per_second: f64,
    /// The time at which all bytes recorded so far are within the rate limit.
    paid_at: Option<Instant>,
}

impl IoThrottler {
    /// Creates a throttler for this rate in bytes per second. Infinity means no limit.
    pub fn new(bytes_per_second: f64) -> Self {
        Self {
            state: Mutex::new(ThrottlerState {
                bytes_per_second,
                paid_at: None,
            }),
        }
    }

    /// Changes the rate. The delay accrued at the old rate is dropped, because at a low rate it may be days.
    pub fn set_rate(&self, bytes_per_second: f64) {
        let mut state = self.state.lock();
        if state.bytes_per_second.total_cmp(&bytes_per_second).is_ne() {
            *state = ThrottlerState {
                bytes_per_second,
                paid_at: None,
            };
        }
    }

    /// The rate in bytes per second.
    pub fn rate(&self) -> f64 {
        self.state.lock().bytes_per_second
    }

    /// The remaining delay, for callers that wait before their next operation instead of after the last.
    pub fn owed(&self, now: Instant) -> Duration {
        let paid_at = self.state.lock().paid_at;
        paid_at.map_or(Duration::ZERO, |paid| paid.saturating_duration_since(now))
    }

    /// Records that `bytes` were read or written, and returns how long to pause.
    pub fn take(&self, bytes: u64, now: Instant) -> Duration {
        let mut state = self.state.lock();
        if !state.bytes_per_second.is_finite() || state.bytes_per_second <= 0.0 {
            state.paid_at = None;
            return Duration::ZERO;
        }
        let cost =
            Duration::try_from_secs_f64(bytes as f64 / state.bytes_per_second).unwrap_or(Duration::MAX);
        let earliest = now.checked_sub(BURST).unwrap_or(now);
        let begin = state.paid_at.map_or(earliest, |paid| paid.max(earliest));
        // If the rate is so low that the deadline overflows, pause for an hour at a time.
        let paid = begin
            .checked_add(cost)
            .unwrap_or_else(|| begin + Duration::from_secs(3600));
        state.paid_at = Some(paid);
        paid.saturating_duration_since(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_follow_the_rate() {
        let throttle = IoThrottler::new(1000.0);
        let start = Instant::now();
        assert_eq!(throttle.take(300, start), Duration::ZERO, "a burst is free");
        assert_eq!(throttle.take(500, start), Duration::from_millis(500));
        assert_eq!(
            throttle.take(100, start + Duration::from_millis(500)),
            Duration::from_millis(100)
        );
        // A long idle period allows only one burst.
        let later = start + Duration::from_secs(100);
        assert_eq!(throttle.take(1300, later), Duration::from_secs(1));
        throttle.set_rate(f64::INFINITY);
        assert_eq!(throttle.take(u64::MAX, later), Duration::ZERO);
        throttle.set_rate(f64::MIN_POSITIVE);
        assert!(throttle.take(u64::MAX, later) > Duration::from_mins(50));
    }

    #[test]
    fn the_remaining_delay_is_reported_and_cleared_by_a_rate_change() {
        let throttle = IoThrottler::new(1.0);
        let now = Instant::now();
        assert_eq!(throttle.owed(now), Duration::ZERO);
        throttle.take(1 << 20, now);
        assert!(throttle.owed(now) > Duration::from_secs(1_000_000));
        throttle.set_rate(1.0);
        assert!(!throttle.owed(now).is_zero(), "the same rate is no other");
        throttle.set_rate(1e9);
        assert_eq!(throttle.owed(now), Duration::ZERO);
    }
}
