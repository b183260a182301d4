//! Spreads periodic work on many partitions over several ticks.
//!
//! Checking an idle partition costs a dozen cache misses, so a broker with many partitions checks only a share of them
//! in each tick.

use std::time::Duration;

/// The interval between the replica manager's maintenance ticks, which is also the interval between a follower's
/// heartbeats.
pub(crate) const TICK: Duration = Duration::from_millis(500);
/// The minimum number of partitions that one maintenance tick checks for follower lag, which takes about a millisecond.
/// A broker with no more than this checks all of them in every tick.
const SHARE_MIN: usize = 1024;
/// The maximum number of maintenance ticks over which checking all partitions for follower lag is spread. Such a pass
/// also takes at most an eighth of the allowed follower lag, so lag is detected to within an eighth of the limit (in
/// Kafka, to within a half).
const PARTS: u32 = 8;

/// Returns how many of `partitions` one maintenance tick checks for follower lag, if followers may lag for `lag_max`.
pub(crate) fn share(partitions: usize, lag_max: Duration) -> usize {
    let ticks = (lag_max / PARTS).as_millis() / TICK.as_millis();
    let ticks = ticks.clamp(1, PARTS.into()) as usize;
    partitions.div_ceil(ticks).max(SHARE_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_pass_is_short_compared_with_the_allowed_lag() {
        for partitions in [1, SHARE_MIN, SHARE_MIN + 1, 33_333, 1_000_000] {
            for lag_max in [1, 1_000, 7_999, 8_000, 30_000, u64::MAX].map(Duration::from_millis) {
                let round = TICK * partitions.div_ceil(share(partitions, lag_max)) as u32;
                assert!(round <= (lag_max / PARTS).clamp(TICK, TICK * PARTS));
                assert!(partitions > SHARE_MIN || round == TICK);
            }
        }
        assert_eq!(share(70_000, Duration::from_secs(30)), 10_000);
    }
}
