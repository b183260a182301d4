//! Removes idle producers from the state of all logs.

use std::time::Duration;

use super::LogManager;

/// When idle producers expire.
#[derive(Clone, Copy, Debug)]
pub(super) struct ProducerExpiry {
    after: Duration,
    pub(super) check_interval: Duration,
}

impl Default for ProducerExpiry {
    fn default() -> Self {
        Self {
            after: Duration::from_secs(24 * 60 * 60),
            check_interval: Duration::from_secs(600),
        }
    }
}

impl LogManager {
    /// Sets `producer.id.expiration.ms` and `producer.id.expiration.check.interval.ms`.
    pub fn set_producer_expiry(&self, after: Duration, check_interval: Duration) {
        *self.producer_expiry.lock() = ProducerExpiry {
            after,
            check_interval,
        };
    }

    /// `now_ms` is the time on a monotonic clock.
    pub(super) fn expire_producers(&self, now_ms: i64) {
        let after = self.producer_expiry.lock().after;
        for (_, log) in self.logs() {
            log.expire_producers(now_ms, after);
        }
    }
}
