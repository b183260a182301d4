//! Makes uploads or downloads wait for a limit on their bytes per second.

use std::time::Duration;

use storage::IoThrottler;
use tokio::time::Instant;

/// How often a waiting transfer checks the limit again. The limit may have been raised meanwhile.
const RECHECK: Duration = Duration::from_millis(20);

/// A transfer waits only for the bytes of earlier ones, so no transfer is too large.
#[derive(Debug)]
pub(crate) struct RateLimiter {
    throttle: IoThrottler,
    /// Makes the transfers wait in order.
    queue: tokio::sync::Mutex<()>,
}

impl RateLimiter {
    pub(crate) fn unlimited() -> Self {
        Self {
            throttle: IoThrottler::new(f64::INFINITY),
            queue: tokio::sync::Mutex::new(()),
        }
    }

    pub(crate) fn set_rate(&self, bytes_per_second: u64) {
        self.throttle.set_rate(bytes_per_second as f64);
    }

    /// Waits until `bytes` may be transferred.
    pub(crate) async fn acquire(&self, bytes: usize) {
        let _turn = self.queue.lock().await;
        while !self.throttle.owed(Instant::now().into_std()).is_zero() {
            tokio::time::sleep(RECHECK).await;
        }
        self.throttle.take(bytes as u64, Instant::now().into_std());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn transfers_keep_to_the_rate() {
        let (limiter, began) = (RateLimiter::unlimited(), Instant::now());
        limiter.set_rate(1000);
        for _ in 0..5 {
            limiter.acquire(2500).await;
        }
        assert_eq!(began.elapsed().as_secs_f64().round() as u64, 10);
    }

    #[tokio::test(start_paused = true)]
    async fn a_raised_rate_releases_a_waiting_transfer() {
        let (limiter, began) = (RateLimiter::unlimited(), Instant::now());
        limiter.set_rate(1);
        limiter.acquire(1 << 20).await;
        tokio::join!(biased; limiter.acquire(1), async { limiter.set_rate(1000) });
        assert!((RECHECK..2 * RECHECK).contains(&began.elapsed()));
    }
}
