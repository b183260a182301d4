//! The backoff between a record's deliveries.

use std::time::{Duration, Instant};

use super::{DeliveryRules, RecordState, ShareWindow};

/// One moment on both clocks. A window waits on the monotonic clock, and stores times that its next leader can read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClockReading {
    pub(crate) instant: Instant,
    /// Milliseconds since the Unix epoch.
    pub(crate) wall_ms: i64,
}

impl ClockReading {
    pub(super) fn wall_ms_at(self, later: Instant) -> i64 {
        self.wall_ms + later.saturating_duration_since(self.instant).as_millis() as i64
    }

    pub(super) fn time_until(self, wall_ms: i64) -> Duration {
        Duration::from_millis(wall_ms.saturating_sub(self.wall_ms).try_into().unwrap_or(0))
    }
}

impl DeliveryRules {
    /// The wait after a record's delivery number `count`.
    pub(super) fn backoff(self, count: i16) -> Duration {
        let doubled = self.retry_backoff.saturating_mul(1 << (count.clamp(1, 32) - 1));
        doubled.min(self.max_retry_backoff).max(self.retry_backoff)
    }
}

impl RecordState {
    pub(super) fn available_after(count: i16, wait: Duration, now: Instant) -> Self {
        if wait.is_zero() {
            Self::Available { count }
        } else {
            Self::Waiting {
                count,
                until: now + wait,
            }
        }
    }
}

impl ShareWindow {
    /// Makes the records available whose backoff has ended, and shortens the waits after the setting was lowered.
    pub(in crate::share) fn end_backoffs(&mut self, rules: DeliveryRules, now: Instant) {
        let mut has_changed = false;
        for span in &mut self.spans {
            if let RecordState::Waiting { count, until } = span.state {
                let wait = until.saturating_duration_since(now).min(rules.backoff(count));
                let state = RecordState::available_after(count, wait, now);
                has_changed |= state != span.state;
                span.state = state;
            }
        }
        if has_changed {
            self.normalize();
            self.version += 1;
        }
    }
}
