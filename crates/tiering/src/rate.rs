//! A limit on the bytes per second of uploads or downloads.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// How often a waiting transfer checks the limit again. The limit may have been raised meanwhile.
const RECHECK: Duration = Duration::from_millis(20);

/// A token bucket that holds one second of its rate. A transfer may overdraw it, so no transfer is too large.
#[derive(Debug)]
pub(crate) struct RateLimiter {
    state: Mutex<RateState>,
    /// Makes the transfers wait in order.
    queue: tokio::sync::Mutex<()>,
}

#[derive(Debug)]
struct RateState {
    bytes_per_second: f64,
    tokens: f64,
    refilled: Instant,
}

impl RateLimiter {
    pub(crate) fn unlimited() -> Self {
        Self {
            state: Mutex::new(RateState {
                bytes_per_second: u64::MAX as f64,
                tokens: 0.0,
                refilled: Instant::now(),
            }),
            queue: tokio::sync::Mutex::new(()),
        }
    }

    pub(crate) fn set_rate(&self, bytes_per_second: u64) {
        self.state.lock().bytes_per_second = bytes_per_second as f64;
    }

    /// Waits until `bytes` may be transferred.
    pub(crate) async fn acquire(&self, bytes: usize) {
        let _turn = self.queue.lock().await;
        while !self.try_acquire(bytes) {
            tokio::time::sleep(RECHECK).await;
        }
    }

    fn try_acquire(&self, bytes: usize) -> bool {
        let (mut state, now) = (self.state.lock(), Instant::now());
        let elapsed = now.duration_since(std::mem::replace(&mut state.refilled, now));
        state.tokens =
            (state.tokens + elapsed.as_secs_f64() * state.bytes_per_second).min(state.bytes_per_second);
        let is_allowed = state.tokens >= 0.0;
        if is_allowed {
            state.tokens -= bytes as f64;
        }
        is_allowed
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
        assert_eq!(began.elapsed().as_secs(), 10);
    }
}
