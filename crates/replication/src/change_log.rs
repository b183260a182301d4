//! Rate-limited logging of role and ISR changes. A few changes are logged individually. When a broker or a controller
//! fails and thousands of partitions change at once, only their number is logged.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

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

/// The number of partition changes that may be logged at info level in one rate limit window.
const LINES: u32 = 50;
const BURST: Duration = Duration::from_secs(10);

/// The rate limiter that decides which partition changes, such as new leaders and ISR changes, are logged at info
/// level.
#[derive(Debug, Default)]
pub(crate) struct PartitionChangeLogLimiter(Mutex<LogRateWindow>);

#[derive(Debug, Default)]
struct LogRateWindow {
    since: Option<Instant>,
    lines: u32,
    suppressed: SuppressedLogCounts,
}

/// Counts of the changes that were not logged at info level.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct SuppressedLogCounts {
    lead: u64,
    follow: u64,
    in_sync_sets: u64,
}

impl PartitionChangeLogLimiter {
    /// Returns whether this change may be logged at info level. If not, the change is counted as suppressed.
    pub(crate) fn allows_info(&self, change: PartitionChange) -> bool {
        self.0.lock().take(change, Instant::now())
    }

    /// Logs the number of suppressed changes once the current rate limit window has ended.
    pub(crate) fn log_suppressed(&self) {
        let Some(suppressed) = self.0.lock().end(Instant::now()) else {
            return;
        };
        let SuppressedLogCounts {
            lead,
            follow,
            in_sync_sets,
        } = suppressed;
        tracing::info!(
            lead,
            follow,
            in_sync_sets,
            "more partitions changed role or ISR than were logged; enable debug logging to list them"
        );
    }
}

impl LogRateWindow {
    fn take(&mut self, change: PartitionChange, now: Instant) -> bool {
        self.since.get_or_insert(now);
        if self.lines < LINES {
            self.lines += 1;
            return true;
        }
        let count = match change {
            PartitionChange::Leads => &mut self.suppressed.lead,
            PartitionChange::Follows => &mut self.suppressed.follow,
            PartitionChange::InSyncSet => &mut self.suppressed.in_sync_sets,
        };
        *count += 1;
        false
    }

    fn end(&mut self, now: Instant) -> Option<SuppressedLogCounts> {
        if now.duration_since(self.since?) < BURST {
            return None;
        }
        let suppressed = std::mem::take(self).suppressed;
        (suppressed != SuppressedLogCounts::default()).then_some(suppressed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_is_suppressed_and_the_next_change_is_logged_again() {
        let (mut burst, began) = (LogRateWindow::default(), Instant::now());
        let told = (0..1000).filter(|_| burst.take(PartitionChange::Leads, began));
        assert_eq!(told.count(), LINES as usize);
        assert!(!burst.take(PartitionChange::Follows, began));
        assert_eq!(burst.end(began), None, "more may come");
        let suppressed = SuppressedLogCounts {
            lead: 1000 - u64::from(LINES),
            follow: 1,
            in_sync_sets: 0,
        };
        assert_eq!(burst.end(began + BURST), Some(suppressed));
        assert!(burst.take(PartitionChange::InSyncSet, began + BURST));
        assert_eq!(burst.end(began + 2 * BURST), None, "all were said");
    }
}
