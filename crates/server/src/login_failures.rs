//! Throttles password guessing.

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use security::quota::RateWindows;

/// The maximum delay before responding to a failed login, however often the client's address has failed. Client
/// timeouts are longer than this.
const MAX_DELAY: Duration = Duration::from_secs(5);
/// The maximum number of client addresses whose failed logins are tracked. At this limit, every failure is treated as a
/// first failure.
const ADDRESSES: usize = 10_000;

/// Recent failed logins by source address.
#[derive(Debug, Default)]
pub struct LoginFailures(Mutex<HashMap<IpAddr, RateWindows>>);

impl LoginFailures {
    /// Records a failure and returns how long to delay its response: `delay` for each recent failure of this address,
    /// including this one.
    pub fn note(&self, address: IpAddr, delay: Duration, now: Instant) -> Duration {
        let mut by_address = self.0.lock();
        if by_address.len() >= ADDRESSES {
            by_address.retain(|_, failures| !failures.is_idle(now));
            if by_address.len() >= ADDRESSES {
                return delay;
            }
        }
        let failures = by_address.entry(address).or_default();
        failures.note(1.0, now);
        delay.mul_f64(failures.used(now)).min(MAX_DELAY.max(delay))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_failure_increases_the_delay_for_its_address() {
        let (failures, now) = (LoginFailures::default(), Instant::now());
        let delay = Duration::from_millis(100);
        let fail = |last: u8, now| failures.note([10, 0, 0, last].into(), delay, now);
        assert_eq!(fail(1, now), delay);
        assert_eq!(fail(1, now), 2 * delay);
        assert_eq!(fail(2, now), delay, "somebody else's are not counted");
        for _ in 0..100 {
            fail(1, now);
        }
        assert_eq!(fail(1, now), MAX_DELAY);
        assert_eq!(fail(1, now + Duration::from_secs(11)), delay);
    }
}
