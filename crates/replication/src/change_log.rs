//! Rate-limited logging of role and ISR changes. A few changes are logged individually. When a broker or a controller
//! fails and thousands of partitions change at once, only their number is logged.

use protocol::log_limiter::LogRateLimiter;

/// Logs a partition change at info level, or at debug level once the rate limit is reached.
macro_rules! log_change {
    ($partition:expr, $change:ident, $($field:tt)+) => {{
        let partition = &$partition;
        let (topic, index) = (&partition.topic, partition.tp.partition);
        if partition.shared.changes.allows_info(crate::change_log::PartitionChange::$change) {
            tracing::info!(%topic, partition = %index, $($field)+);
        } else {
            tracing::debug!(%topic, partition = %index, $($field)+);
        }
    }};
}
pub(crate) use log_change;

/// The kinds of partition change whose log messages are rate limited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PartitionChange {
    Leads,
    Follows,
    /// An ISR change was proposed or rejected.
    InSyncSet,
}

/// The number of partition changes of one kind that may be logged at info level in one interval.
const LINES: u32 = 50;

/// Decides which partition changes are logged at info level. Each kind has its own limit.
#[derive(Debug)]
pub(crate) struct PartitionChangeLogLimiter([LogRateLimiter; 3]);

impl Default for PartitionChangeLogLimiter {
    fn default() -> Self {
        Self(std::array::from_fn(|_| LogRateLimiter::with_lines(LINES)))
    }
}

impl PartitionChangeLogLimiter {
    /// Returns whether this change may be logged at info level. If not, the change is counted as suppressed.
    pub(crate) fn allows_info(&self, change: PartitionChange) -> bool {
        let Some(permit) = self.0[change as usize].may_log() else {
            return false;
        };
        let mut suppressed = [0; 3];
        suppressed[change as usize] = permit.suppressed;
        log_counts(suppressed);
        true
    }

    /// Logs the number of suppressed changes whose interval has ended.
    pub(crate) fn log_suppressed(&self) {
        log_counts(self.0.each_ref().map(LogRateLimiter::take_suppressed));
    }
}

/// The counts are in the order of [`PartitionChange`].
fn log_counts([lead, follow, in_sync_sets]: [u64; 3]) {
    if lead + follow + in_sync_sets > 0 {
        tracing::info!(
            lead,
            follow,
            in_sync_sets,
            "more partitions changed role or ISR than were logged; enable debug logging to list them"
        );
    }
}
