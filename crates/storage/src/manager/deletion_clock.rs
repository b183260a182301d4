//! The clock for time-based deletion, which must agree with the rest of the cluster.
//!
//! A machine that boots with a wrong clock could consider all its data expired and delete what the other replicas keep.
//! So deletion never reads the system clock directly. The manager's owner supplies a clock, which returns no time while
//! the time is uncertain.

use std::{fmt::Debug, time::Instant};

use parking_lot::Mutex;
use protocol::wall_ms;

/// The smallest wall-clock jump that is logged.
const NOTABLE_JUMP_MS: i64 = 60_000;

/// The time source for retention and for removals by compaction. It is called often and must not block.
pub trait RetentionClock: Debug + Send + Sync {
    /// The time for deletion, in ms since 1970. `None` means that the time is unknown and nothing is deleted by age.
    fn now_ms(&self) -> Option<i64>;

    /// The time according to the majority of the cluster, in ms since 1970. Retention periods, such as a tombstone's,
    /// start from this time. If they started from a local clock that is behind, they would expire as soon as that clock
    /// was corrected.
    fn cluster_ms(&self) -> i64;
}

/// A [`RetentionClock`] for use without a cluster. It returns its creation time plus the monotonic time since, or the
/// wall clock if that is earlier. A forward jump therefore expires nothing, and a backward jump delays deletion.
#[derive(Debug)]
pub struct WallClock {
    started_wall_ms: i64,
    started: Instant,
    reported_jump: Mutex<bool>,
}

impl Default for WallClock {
    fn default() -> Self {
        Self::new()
    }
}

impl WallClock {
    /// Creates a clock that starts at the machine's current wall-clock time.
    pub fn new() -> Self {
        Self::starting_at(wall_ms(), Instant::now())
    }

    fn starting_at(wall_ms: i64, now: Instant) -> Self {
        Self {
            started_wall_ms: wall_ms,
            started: now,
            reported_jump: Mutex::new(false),
        }
    }

    fn at(&self, wall_ms: i64, now: Instant) -> i64 {
        let passed = i64::try_from(now.duration_since(self.started).as_millis()).unwrap_or(i64::MAX);
        let even_ms = self.started_wall_ms.saturating_add(passed);
        let jumped = wall_ms.saturating_sub(even_ms).abs() > NOTABLE_JUMP_MS;
        let mut reported = self.reported_jump.lock();
        if jumped && !*reported {
            tracing::warn!(
                ahead_ms = wall_ms.saturating_sub(even_ms),
                "the wall clock has jumped; retention uses the monotonic clock's elapsed time instead"
            );
        }
        *reported = jumped;
        even_ms.min(wall_ms)
    }
}

impl RetentionClock for WallClock {
    fn now_ms(&self) -> Option<i64> {
        Some(self.at(wall_ms(), Instant::now()))
    }

    fn cluster_ms(&self) -> i64 {
        wall_ms()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_jump_of_the_wall_clock_does_not_age_the_data() {
        let start = Instant::now();
        let year_ms = 365 * 24 * 3_600_000;
        let clock = WallClock::starting_at(1_000_000, start);
        let later = start + Duration::from_secs(10);
        assert_eq!(clock.at(1_010_000, later), 1_010_000);
        assert_eq!(clock.at(1_010_000 + year_ms, later), 1_010_000);
        assert_eq!(clock.at(1_010_000 - 3_600_000, later), 1_010_000 - 3_600_000);
    }
}
