//! Rate-limits the consumer's non-fatal errors, which librdkafka reports repeatedly.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

/// The minimum interval between identical messages.
const REPEAT_INTERVAL: Duration = Duration::from_secs(10);

/// When each message was last printed. Its size is bounded by the number of Kafka error codes.
#[derive(Debug, Default)]
pub(super) struct ErrorRateLimiter {
    output: HashMap<String, Instant>,
}

impl ErrorRateLimiter {
    /// Whether to print this message, which is the case unless it was printed recently.
    pub(super) fn is_due(&mut self, message: &str, now: Instant) -> bool {
        let recent = |output: &Instant| now.saturating_duration_since(*output) < REPEAT_INTERVAL;
        if self.output.get(message).is_some_and(recent) {
            return false;
        }
        self.output.insert(message.to_owned(), now);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_errors_are_rate_limited() {
        let mut log_limiter = ErrorRateLimiter::default();
        let now = Instant::now();
        assert!(log_limiter.is_due("all are down", now));
        assert!(!log_limiter.is_due("all are down", now + REPEAT_INTERVAL / 2));
        assert!(log_limiter.is_due("no such topic", now + REPEAT_INTERVAL / 2));
        assert!(log_limiter.is_due("all are down", now + REPEAT_INTERVAL));
    }
}
