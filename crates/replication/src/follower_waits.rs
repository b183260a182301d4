//! Measures how long commits wait for each of this broker's followers, so that a slow one can be named. It does no I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use protocol::BrokerId;

use crate::MonotonicTime;

/// The time after which a wait has about a third of its weight in the recent share.
const SHARE_MEMORY: Duration = Duration::from_secs(20);

/// The time in which the commit of at least one partition has waited long for a follower.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct FollowerWait {
    /// The time since the broker started.
    pub total: Duration,
    /// Its recent share, from 0 to 1. Later waits weigh more.
    pub recent_share: f64,
}

/// The waits for each follower that has ever delayed a commit.
#[derive(Debug, Default)]
pub(crate) struct FollowerWaits {
    sampled_at: MonotonicTime,
    waits: BTreeMap<BrokerId, FollowerWait>,
}

impl FollowerWaits {
    /// Counts the time since the last sample against the followers that are `late` in any partition.
    pub(crate) fn sample(&mut self, late: &BTreeSet<BrokerId>, now: MonotonicTime) {
        let elapsed = now.since(std::mem::replace(&mut self.sampled_at, now));
        let kept = (-elapsed.div_duration_f64(SHARE_MEMORY)).exp();
        for wait in self.waits.values_mut() {
            wait.recent_share *= kept;
        }
        for &follower in late {
            let wait = self.waits.entry(follower).or_default();
            wait.total += elapsed;
            wait.recent_share += 1.0 - kept;
        }
    }

    pub(crate) fn all(&self) -> &BTreeMap<BrokerId, FollowerWait> {
        &self.waits
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_total_stays_and_the_share_fades() {
        let mut waits = FollowerWaits::default();
        let mut sample = |late: &[i32], seconds: u64| {
            waits.sample(
                &late.iter().map(|&id| BrokerId(id)).collect(),
                MonotonicTime(seconds * 1000),
            );
            let all = waits.all().iter();
            all.map(|(id, wait)| (id.get(), wait.total.as_secs(), (wait.recent_share * 100.0) as u32))
                .collect::<Vec<_>>()
        };
        assert_eq!(sample(&[], 100), []);
        sample(&[2, 3], 105);
        assert_eq!(sample(&[3], 160), [(2, 5, 1), (3, 60, 95)]);
        assert_eq!(sample(&[], 220), [(2, 5, 0), (3, 60, 4)]);
    }
}
