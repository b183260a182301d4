//! Periodic work on many partitions, spread over several ticks.
//!
//! Looking at a partition that does nothing costs a dozen cache misses. A broker with many looks at a share of them in each tick.

use std::time::Duration;

/// Between two ticks, and two heartbeats of a follower.
pub(crate) const TICK: Duration = Duration::from_millis(500);
/// So many partitions take a millisecond: up to here every tick is for all of them.
const SHARE_MIN: usize = 1024;
/// A round takes at most an eighth of the lag that followers are allowed, which is therefore judged to within that (Kafka: a
/// half), and at most eight ticks.
const PARTS: u32 = 8;

/// How many of `partitions` one tick looks at, where followers may lag for `lag_max`.
pub(crate) fn share(partitions: usize, lag_max: Duration) -> usize {
    let ticks = (lag_max / PARTS).as_millis() / TICK.as_millis();
    let ticks = ticks.clamp(1, PARTS.into()) as usize;
    partitions.div_ceil(ticks).max(SHARE_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_round_is_short_beside_the_allowed_lag() {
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
