//! A broker's rate limits for replicating to and from replicas that are not in sync yet.

use std::time::{Duration, Instant};

use metadata::configs::{ReplicationThrottleRates, ThrottleSide};
use storage::IoThrottler;

use crate::metric_names;

/// The shortest throttle delay. It costs no throughput, because the throttle makes up for a short pause.
const WAIT_MIN: Duration = Duration::from_millis(20);
/// The longest throttle delay. Longer waits are capped, so that a change of the rate limit takes effect.
pub(crate) const WAIT_MAX: Duration = Duration::from_millis(500);

/// The bytes that are charged when an administrator sets a rate. Reads are charged afterwards, so a partition that fits
/// in one read would otherwise move even at a rate that is meant to hold the reassignment.
const ADVANCE_BYTES: u64 = 1024;

/// The kind of throttle that applies to a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ThrottleKind {
    /// An administrator has listed the replica as throttled (KIP-73).
    Listed,
    /// A reassignment is adding the replica, and no administrator has listed it as throttled.
    Recovery,
}

/// A broker's replication throttles. Sending and receiving each have their own rate, which all partitions share.
#[derive(Debug, Default)]
pub(crate) struct ReplicationThrottles {
    listed: SendReceiveThrottles,
    recovery: SendReceiveThrottles,
}

#[derive(Debug)]
struct SendReceiveThrottles {
    sent: IoThrottler,
    received: IoThrottler,
}

impl Default for SendReceiveThrottles {
    fn default() -> Self {
        Self {
            sent: IoThrottler::new(f64::INFINITY),
            received: IoThrottler::new(f64::INFINITY),
        }
    }
}

impl ReplicationThrottles {
    /// Sets new rate limits.
    pub(crate) fn set(&self, rates: ReplicationThrottleRates) {
        for (throttle, rate) in [
            (&self.listed.sent, rates.leader),
            (&self.listed.received, rates.follower),
        ] {
            let rate = bytes_per_second(rate);
            if throttle.rate().total_cmp(&rate).is_ne() {
                throttle.set_rate(rate);
                throttle.take(ADVANCE_BYTES, Instant::now());
            }
        }
        self.recovery.sent.set_rate(bytes_per_second(rates.recovery));
        self.recovery.received.set_rate(bytes_per_second(rates.recovery));
    }

    fn at(&self, end: ThrottleSide, rate: ThrottleKind) -> &IoThrottler {
        let ends = match rate {
            ThrottleKind::Listed => &self.listed,
            ThrottleKind::Recovery => &self.recovery,
        };
        match end {
            ThrottleSide::Leader => &ends.sent,
            ThrottleSide::Follower => &ends.received,
        }
    }

    /// Returns how long replication must pause. Zero means that it may continue.
    pub(crate) fn wait(&self, end: ThrottleSide, rate: ThrottleKind) -> Duration {
        let owed = self.at(end, rate).owed(Instant::now());
        if owed.is_zero() {
            owed
        } else {
            owed.clamp(WAIT_MIN, WAIT_MAX)
        }
    }

    /// Counts replicated bytes against a throttle.
    pub(crate) fn copied(&self, end: ThrottleSide, rate: ThrottleKind, bytes: u64) {
        self.at(end, rate).take(bytes, Instant::now());
        let name = match end {
            ThrottleSide::Leader => metric_names::THROTTLED_BYTES_OUT,
            ThrottleSide::Follower => metric_names::THROTTLED_BYTES_IN,
        };
        metrics::counter!(name).increment(bytes);
    }
}

/// Converts a configured rate for [`IoThrottler`]. A rate of zero pauses the work until the rate changes, except for one
/// chunk per hour.
pub(crate) fn bytes_per_second(rate: u64) -> f64 {
    if rate == 0 { f64::MIN_POSITIVE } else { rate as f64 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tiny_rate_holds_the_first_read_until_it_is_raised() {
        let throttles = ReplicationThrottles::default();
        for (rate, expected) in [(1, WAIT_MAX), (1 << 20, Duration::ZERO)] {
            throttles.set(ReplicationThrottleRates {
                leader: rate,
                follower: rate,
                recovery: rate,
            });
            for side in [ThrottleSide::Leader, ThrottleSide::Follower] {
                assert_eq!(throttles.wait(side, ThrottleKind::Listed), expected);
            }
        }
    }
}
