//! The token bucket for controller mutation quotas (KIP-599).

use std::time::{Duration, Instant};

use super::windows::{WINDOW, WINDOWS};

/// A token bucket for a client's controller mutation quota (partitions created or deleted). A large mutation may
/// overdraw it, even if the bucket was full.
#[derive(Clone, Copy, Debug)]
pub struct MutationTokenBucket {
    /// The remaining tokens. The value is negative while the bucket is overdrawn.
    left: f64,
    /// The refill rate, per second.
    rate: f64,
    at: Instant,
}

impl MutationTokenBucket {
    /// Creates a full bucket.
    pub fn new(rate: f64, now: Instant) -> Self {
        Self {
            left: limit(rate),
            rate,
            at: now,
        }
    }

    /// Deducts `amount` tokens, even if that overdraws the bucket. A client may not start another mutation while its
    /// bucket is overdrawn.
    pub fn take(&mut self, amount: f64, rate: f64, now: Instant) {
        self.fill(rate, now);
        self.left -= amount;
    }

    /// The remaining tokens, which are negative while the bucket is overdrawn.
    pub fn balance(&mut self, rate: f64, now: Instant) -> f64 {
        self.fill(rate, now);
        self.left
    }

    /// The time until the bucket is no longer overdrawn.
    pub fn debt(&mut self, rate: f64, now: Instant) -> Duration {
        self.fill(rate, now);
        if self.left >= 0.0 {
            return Duration::ZERO;
        }
        Duration::try_from_secs_f64(-self.left / rate).unwrap_or(Duration::MAX)
    }

    /// Whether the bucket has refilled completely.
    pub fn is_full(&mut self, now: Instant) -> bool {
        self.fill(self.rate, now);
        self.left >= limit(self.rate)
    }

    fn fill(&mut self, rate: f64, now: Instant) {
        let passed = now.saturating_duration_since(self.at).as_secs_f64();
        self.left = (self.left + passed * self.rate).min(limit(rate));
        (self.rate, self.at) = (rate, now);
    }
}

/// The bucket's capacity: the amount that the rate allows over all quota windows together.
fn limit(rate: f64) -> f64 {
    rate * (WINDOW * WINDOWS).as_secs_f64()
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn an_overdrawn_bucket_delays_the_next_mutation() {
        let (rate, now) = (2.0, Instant::now());
        let mut bucket = MutationTokenBucket::new(rate, now);
        bucket.take(22.0, rate, now);
        assert_eq!(
            bucket.debt(rate, now),
            Duration::ZERO,
            "nothing is left, and nothing owed"
        );
        bucket.take(6.0, rate, now);
        assert_eq!(bucket.debt(rate, now), 3 * SECOND);
        assert_eq!(bucket.debt(rate, now + 2 * SECOND), SECOND);
        assert_eq!(bucket.debt(rate, now + 3 * SECOND), Duration::ZERO);
        assert!(!bucket.is_full(now + 5 * SECOND));
        assert!(bucket.is_full(now + 60 * SECOND));
    }
}
