//! Limits how often one kind of message is logged or printed.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

const INTERVAL: Duration = Duration::from_secs(10);

/// Allows some lines in each ten seconds, and counts the suppressed ones. Clones share the count.
#[derive(Clone, Debug)]
pub struct LogRateLimiter(Arc<Mutex<Window>>);

#[derive(Debug)]
struct Window {
    max_lines: u32,
    /// When the first of `lines` was allowed.
    began: Option<Instant>,
    lines: u32,
    suppressed: u64,
}

/// Permission to log one line. It displays as a suffix with the number of suppressed lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogLinePermit {
    /// Lines that were suppressed, and not reported yet.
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
    /// Allows one line in each interval.
    pub fn new() -> Self {
        Self::with_lines(1)
    }

    /// Allows `max_lines` in each interval.
    pub fn with_lines(max_lines: u32) -> Self {
        Self(Arc::new(Mutex::new(Window {
            max_lines,
            began: None,
            lines: 0,
            suppressed: 0,
        })))
    }

    /// Returns a permit if a line may be logged now. Otherwise counts the line as suppressed.
    pub fn may_log(&self) -> Option<LogLinePermit> {
        let mut window = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        window.admit(Instant::now())
    }

    /// Takes the number of suppressed lines once their interval has ended, so that it can be reported without a further line.
    pub fn take_suppressed(&self) -> u64 {
        let mut window = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        window.end_if_due(Instant::now())
    }
}

impl Window {
    fn admit(&mut self, now: Instant) -> Option<LogLinePermit> {
        let suppressed = self.end_if_due(now);
        self.began.get_or_insert(now);
        if self.lines < self.max_lines {
            self.lines += 1;
            return Some(LogLinePermit { suppressed });
        }
        self.suppressed += 1;
        None
    }

    fn end_if_due(&mut self, now: Instant) -> u64 {
        if self.began.take_if(|began| now >= *began + INTERVAL).is_none() {
            return 0;
        }
        self.lines = 0;
        std::mem::take(&mut self.suppressed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_suppressed_line_is_reported_once_after_its_interval() {
        let (limiter, began) = (LogRateLimiter::with_lines(3), Instant::now());
        let mut window = limiter.0.lock().unwrap();
        assert_eq!((0..10).filter_map(|_| window.admit(began)).count(), 3);
        assert_eq!(window.end_if_due(began + INTERVAL / 2), 0, "more may come");
        let permit = window.admit(began + INTERVAL).unwrap();
        assert_eq!(permit.to_string(), " (7 similar messages suppressed)");
        let permits = (0..4).filter_map(|_| window.admit(began + INTERVAL));
        assert_eq!(
            permits.map(|permit| permit.suppressed).collect::<Vec<_>>(),
            [0, 0]
        );
        assert_eq!(window.end_if_due(began + 2 * INTERVAL), 2);
        assert_eq!(window.admit(began + 2 * INTERVAL).unwrap().to_string(), "");
    }
}
