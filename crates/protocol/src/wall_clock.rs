//! This machine's clock. It may be wrong or jump, so it must not decide a timeout or a deletion by itself.

use std::time::{Duration, UNIX_EPOCH};

/// This machine's time since 1970, or zero if its clock shows an earlier time.
pub fn wall_time() -> Duration {
    UNIX_EPOCH.elapsed().unwrap_or_default()
}

/// [`wall_time`] in milliseconds, the unit of Kafka's timestamps.
pub fn wall_ms() -> i64 {
    i64::try_from(wall_time().as_millis()).unwrap_or(i64::MAX)
}
