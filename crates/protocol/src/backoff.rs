//! The delay between retries.

use std::time::Duration;

/// A delay that doubles after each failure, up to a maximum. The caller does the waiting, and assigns the initial value
/// again to reset it.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    delay: Duration,
    max: Duration,
}

impl Backoff {
    /// Starts with `delay`, which must not exceed `max`.
    pub const fn new(delay: Duration, max: Duration) -> Self {
        Self { delay, max }
    }

    /// The current delay.
    pub fn delay(&self) -> Duration {
        self.delay
    }

    /// The delay after `failures` further failures.
    pub fn delay_after(&self, failures: u32) -> Duration {
        let factor = 2_u32.saturating_pow(failures);
        self.delay.saturating_mul(factor).min(self.max)
    }

    /// Returns the current delay and doubles the next one.
    pub fn advance(&mut self) -> Duration {
        let next = self.delay_after(1);
        std::mem::replace(&mut self.delay, next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_doubles_up_to_the_maximum() {
        let initial = Backoff::new(Duration::from_millis(100), Duration::from_secs(1));
        let mut backoff = initial;
        for (failures, expected_ms) in (0..).zip([100, 200, 400, 800, 1000, 1000]) {
            assert_eq!(initial.delay_after(failures).as_millis(), expected_ms);
            assert_eq!(backoff.advance().as_millis(), expected_ms);
        }
        assert_eq!(initial.delay_after(u32::MAX), Duration::from_secs(1));
    }
}
