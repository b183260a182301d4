//! The clock for session timeouts, and this machine's wall clock.

use std::time::Duration;

use tokio::time::Instant;

use crate::decisions::MonotonicTime;

/// A clock that advances only while the event loop runs. A paused loop (a stopped process, a suspended machine)
/// receives no heartbeats, so the pause does not count towards the brokers' session timeouts.
pub(super) struct EventLoopClock {
    read_at: Instant,
    millis: f64,
}

impl EventLoopClock {
    /// The most that the clock advances between two readings. The loop wakes more often than this.
    const STEP: Duration = Duration::from_millis(500);

    /// Creates a clock that starts at zero.
    pub(super) fn new(now: Instant) -> Self {
        Self {
            read_at: now,
            millis: 0.0,
        }
    }

    /// Advances the clock to `now` and returns its reading, which never decreases.
    pub(super) fn read(&mut self, now: Instant) -> MonotonicTime {
        let passed = now.saturating_duration_since(self.read_at).min(Self::STEP);
        self.read_at = now;
        self.millis += passed.as_secs_f64() * 1000.0;
        MonotonicTime(self.millis as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn event_loop_pauses_do_not_advance_the_clock() {
        let start = Instant::now();
        let mut clock = EventLoopClock::new(start);
        assert_eq!(clock.read(start + Duration::from_millis(200)), MonotonicTime(200));
        assert_eq!(clock.read(start + Duration::from_secs(3600)), MonotonicTime(700));
        assert_eq!(clock.read(start), MonotonicTime(700), "it never goes back");
    }
}
