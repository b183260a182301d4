//! Measures how long this broker waits for each of its followers, so that a slow one can be named and demoted. It does no I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use protocol::BrokerId;

use crate::MonotonicTime;

/// The time after which a wait has about a third of its weight in the recent share.
const SHARE_MEMORY: Duration = Duration::from_secs(20);
/// A follower that has been the only late one for this share of the time is reported to the controller.
const SLOW_SHARE: f64 = 0.5;

/// The followers that were found late in one pass over the partitions.
#[derive(Debug, Default)]
pub(crate) struct LateFollowers {
    /// The members of an ISR for which a commit has waited long.
    pub(crate) members: BTreeSet<BrokerId>,
    /// The followers that were late while another follower of the same partition kept up. The leader's own link is not their cause.
    pub(crate) singled_out: BTreeSet<BrokerId>,
    /// The brokers for whose copies writers have waited.
    pub(crate) copying: BTreeSet<BrokerId>,
}

/// The time in which the commit of at least one partition has waited long for a follower, or writers have waited for its copies.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct FollowerWait {
    /// The time since the broker started.
    pub total: Duration,
    /// Its recent share, from 0 to 1. Later waits weigh more.
    pub recent_share: f64,
    /// Whether the last wait was only for copies.
    pub is_copying: bool,
}

/// The waits for each follower that has ever delayed a commit.
#[derive(Debug, Default)]
pub(crate) struct FollowerWaits {
    sampled_at: MonotonicTime,
    waits: BTreeMap<BrokerId, FollowerWait>,
    /// The recent share of the time in which each follower was [singled out](LateFollowers::singled_out).
    singled_out: BTreeMap<BrokerId, f64>,
}

impl FollowerWaits {
    /// Counts the time since the last sample against the followers that are `late` in any partition.
    pub(crate) fn sample(&mut self, late: &LateFollowers, now: MonotonicTime) {
        let elapsed = now.since(std::mem::replace(&mut self.sampled_at, now));
        let kept = (-elapsed.div_duration_f64(SHARE_MEMORY)).exp();
        for wait in self.waits.values_mut() {
            wait.recent_share *= kept;
        }
        for &follower in late.members.union(&late.copying) {
            let wait = self.waits.entry(follower).or_default();
            wait.total += elapsed;
            wait.recent_share += 1.0 - kept;
            wait.is_copying = !late.members.contains(&follower);
        }
        for share in self.singled_out.values_mut() {
            *share *= kept;
        }
        for &follower in &late.singled_out {
            *self.singled_out.entry(follower).or_default() += 1.0 - kept;
        }
    }

    /// The followers that are lastingly slower than the others.
    pub(crate) fn slow(&self) -> Vec<BrokerId> {
        let slow = self.singled_out.iter().filter(|(_, share)| **share >= SLOW_SHARE);
        slow.map(|(&follower, _)| follower).collect()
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
                &LateFollowers {
                    members: late.iter().map(|&id| BrokerId(id)).collect(),
                    ..LateFollowers::default()
                },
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

    #[test]
    fn a_copy_is_named_but_only_a_follower_that_stays_behind_the_others_is_slow() {
        let mut waits = FollowerWaits::default();
        let late = LateFollowers {
            members: [2, 3].map(BrokerId).into(),
            singled_out: [BrokerId(3)].into(),
            copying: [3, 4].map(BrokerId).into(),
        };
        waits.sample(&late, MonotonicTime(10_000));
        assert_eq!(waits.slow(), []);
        waits.sample(&late, MonotonicTime(15_000));
        assert_eq!(waits.slow(), [BrokerId(3)]);
        let named = waits
            .all()
            .iter()
            .map(|(id, wait)| (id.get(), wait.total.as_secs(), wait.is_copying));
        assert_eq!(
            named.collect::<Vec<_>>(),
            [(2, 15, false), (3, 15, false), (4, 15, true)]
        );
    }
}
