//! The monotonic clock and the wall clock that a coordinator uses.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::shard::EventTime;

/// The source of wall-clock time for a coordinator.
pub trait WallClock: Debug + Send + Sync {
    /// Returns the timestamp for new records, in milliseconds since 1970. The records' expiry is measured from this
    /// timestamp.
    fn stamp_ms(&self) -> i64;
    /// Returns the time against which offsets and transactional ids are checked for expiry, in milliseconds since 1970,
    /// or `None` if it is unknown.
    fn deletion_ms(&self) -> Option<i64>;
}

/// A monotonic clock that can be paused. While the log is not writable, members are told to retry, and that time must
/// not count towards their timeouts. A clone runs independently.
#[derive(Clone, Debug)]
pub(super) struct PausableClock {
    /// The instant at which the clock read zero, shifted by the time spent paused.
    began: Instant,
    stopped: Option<Instant>,
    /// The source of wall-clock time.
    source: Arc<dyn WallClock>,
}

impl PausableClock {
    /// Creates a clock whose monotonic time starts now.
    pub(super) fn start(source: Arc<dyn WallClock>) -> Self {
        Self {
            began: Instant::now(),
            stopped: None,
            source,
        }
    }

    /// Pauses the monotonic time. Does nothing if it is already paused.
    pub(super) fn stop(&mut self) {
        self.stopped.get_or_insert_with(Instant::now);
    }

    /// Resumes the monotonic time from where it was paused.
    pub(super) fn resume(&mut self) {
        if let Some(stopped) = self.stopped.take() {
            self.began += stopped.elapsed();
        }
    }

    /// Returns the current time.
    pub(super) fn now(&self) -> EventTime {
        let moment = self.stopped.unwrap_or_else(Instant::now);
        let shows = moment.saturating_duration_since(self.began);
        EventTime {
            instant_ms: u64::try_from(shows.as_millis()).unwrap_or(u64::MAX),
            wall_ms: self.source.stamp_ms(),
            deletion_ms: self.source.deletion_ms(),
        }
    }

    /// Returns the instant at which the clock will read `instant_ms`, unless it is paused first. Returns a far-future
    /// instant on overflow.
    pub(super) fn at(&self, instant_ms: u64) -> Instant {
        /// One year, which stands for the far future. Every timer is re-evaluated sooner than that.
        const FAR_FUTURE: Duration = Duration::from_hours(365 * 24);
        self.began
            .checked_add(Duration::from_millis(instant_ms))
            .unwrap_or_else(|| Instant::now() + FAR_FUTURE)
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// A wall clock that does not know the time.
    #[derive(Debug)]
    pub(in super::super) struct UnknownWallClock;

    impl WallClock for UnknownWallClock {
        fn stamp_ms(&self) -> i64 {
            0
        }

        fn deletion_ms(&self) -> Option<i64> {
            None
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_paused_clock_resumes_where_it_stopped() {
        let mut clock = PausableClock::start(Arc::new(UnknownWallClock));
        let shows = |clock: &PausableClock| clock.now().instant_ms;
        tokio::time::advance(Duration::from_millis(100)).await;
        assert_eq!(shows(&clock), 100);
        clock.stop();
        tokio::time::advance(Duration::from_secs(1)).await;
        clock.stop();
        assert_eq!(shows(&clock), 100);
        clock.resume();
        assert_eq!(shows(&clock), 100);
        tokio::time::advance(Duration::from_millis(10)).await;
        clock.resume();
        assert_eq!(shows(&clock), 110);
        assert_eq!(clock.at(120), Instant::now() + Duration::from_millis(10));
    }
}
