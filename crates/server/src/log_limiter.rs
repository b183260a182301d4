//! Throttles log lines about clients that misbehave.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::time::Instant;

/// The minimum interval between log lines, in milliseconds.
const LOG_INTERVAL_MS: u64 = 10_000;

/// Allows one log line per interval and counts the suppressed ones. Clones share the count.
#[derive(Clone, Debug)]
pub struct LogRateLimiter(Arc<LimiterState>);

#[derive(Debug)]
struct LimiterState {
    began: Instant,
    next_ms: AtomicU64,
    suppressed: AtomicU64,
}

/// Permission to log one line. It displays as a suffix with the number of suppressed lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogLinePermit {
    /// Lines that were not written since the last one that was.
    pub suppressed: u64,
}

impl fmt::Display for LogLinePermit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.suppressed {
            0 => Ok(()),
            more => write!(f, " ({more} similar messages suppressed)"),
        }
    }
}

impl Default for LogRateLimiter {
    fn default() -> Self {
        Self::new()
    }
}

impl LogRateLimiter {
    /// Creates a limiter that allows the first line immediately.
    pub fn new() -> Self {
        Self(Arc::new(LimiterState {
            began: Instant::now(),
            next_ms: AtomicU64::new(0),
            suppressed: AtomicU64::new(0),
        }))
    }

    /// Returns a permit if a line may be logged now. Otherwise counts the line as suppressed.
    pub fn may_log(&self) -> Option<LogLinePermit> {
        let limiter_state = &self.0;
        let now = limiter_state.began.elapsed().as_millis() as u64;
        let next = limiter_state.next_ms.load(Ordering::Relaxed);
        let is_due = now >= next
            && limiter_state
                .next_ms
                .compare_exchange(next, now + LOG_INTERVAL_MS, Ordering::Relaxed, Ordering::Relaxed)
                .is_ok();
        if is_due {
            let suppressed = limiter_state.suppressed.swap(0, Ordering::Relaxed);
            Some(LogLinePermit { suppressed })
        } else {
            limiter_state.suppressed.fetch_add(1, Ordering::Relaxed);
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn one_line_per_interval_reports_the_suppressed_count() {
        let log_limiter = LogRateLimiter::new();
        assert_eq!(log_limiter.may_log(), Some(LogLinePermit { suppressed: 0 }));
        assert_eq!(log_limiter.clone().may_log(), None);
        assert_eq!(log_limiter.may_log(), None);
        tokio::time::advance(Duration::from_millis(LOG_INTERVAL_MS)).await;
        let turn = log_limiter.may_log().expect("it has been a while");
        assert!(turn.to_string().contains("2 similar messages"), "{turn}");
    }
}
