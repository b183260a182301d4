//! Decides how long readiness waits for replicas on a slow disk, which may never join the ISR.
//!
//! The next broker's shutdown needs them within seconds, so they must be that close to their leaders. A disk that stores
//! less than is written never gets there, so readiness waits only while they gain.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use protocol::{Offset, TopicPartition};
use tokio::time::Instant;

/// The lag of a replica that has caught up. A broker that shuts down waits for more than twice as long.
const CAUGHT_UP_LAG: Duration = Duration::from_secs(3);
/// The shortest time between two remembered high watermarks of a replica.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);
/// How long readiness waits for replicas that do not gain.
const PATIENCE: Duration = Duration::from_secs(60);

/// A replica on a slow disk that is outside the ISR.
#[derive(Clone, Copy, Debug)]
pub(super) struct SlowReplica {
    pub(super) partition: TopicPartition,
    /// Appended records may still take long to sync, so they do not count.
    pub(super) durable: Offset,
    pub(super) leader_high_watermark: Option<Offset>,
    /// Whether the ISR does not admit it even if it has caught up.
    pub(super) is_excluded: bool,
}

#[derive(Debug, Default)]
struct ReplicaHistory {
    /// The leader's high watermarks within [`CAUGHT_UP_LAG`], oldest first.
    high_watermarks: VecDeque<(Instant, Offset)>,
    smallest_gap: Option<i64>,
}

/// The progress of a starting broker's replicas on slow disks.
#[derive(Debug, Default)]
pub(super) struct SlowCatchUp {
    replicas: BTreeMap<TopicPartition, ReplicaHistory>,
    smallest_total_gap: Option<i64>,
    /// When a gap, or the sum of all, was last smaller than ever. That cannot go on for ever, whatever the load does.
    gained_at: Option<Instant>,
}

/// Lowers `smallest` to `gap`, and returns whether that has changed it.
fn lower(smallest: &mut Option<i64>, gap: i64) -> bool {
    let is_lower = smallest.is_none_or(|smallest| gap < smallest);
    if is_lower {
        *smallest = Some(gap);
    }
    is_lower
}

impl SlowCatchUp {
    /// Returns how many of `replicas` readiness waits for.
    pub(super) fn advance(&mut self, replicas: &[SlowReplica], now: Instant) -> usize {
        let (mut behind, mut total_gap, mut has_gained) = (0, 0_i64, false);
        for replica in replicas {
            let history = self.replicas.entry(replica.partition).or_default();
            let recent = &mut history.high_watermarks;
            recent.retain(|(at, _)| now - *at <= CAUGHT_UP_LAG);
            if let Some(high_watermark) = replica.leader_high_watermark {
                if recent.back().is_none_or(|(at, _)| now - *at >= SAMPLE_INTERVAL) {
                    recent.push_back((now, high_watermark));
                }
                let gap = (high_watermark.get() - replica.durable.get()).max(0);
                if history.smallest_gap.is_none() {
                    // The earlier sums lacked this replica.
                    self.smallest_total_gap = None;
                }
                has_gained |= lower(&mut history.smallest_gap, gap);
                total_gap = total_gap.saturating_add(gap);
            }
            let has_caught_up = recent.iter().any(|(_, offset)| replica.durable >= *offset);
            behind += usize::from(!(has_caught_up && replica.is_excluded));
        }
        if total_gap > 0 {
            has_gained |= lower(&mut self.smallest_total_gap, total_gap);
        }
        let gained_at = self.gained_at.filter(|_| !has_gained && behind > 0);
        let gained_at = *self.gained_at.insert(gained_at.unwrap_or(now));
        if now - gained_at < PATIENCE { behind } else { 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::super::test_images::tp;
    use super::*;

    /// The second at which readiness stops waiting, while each partition gets 100 records a second. `gap_at` returns the
    /// records that the replica of a partition lacks at a second.
    fn ready_at(partitions: i32, is_excluded: bool, gap_at: impl Fn(i32, i64) -> i64) -> Option<i64> {
        let (mut catch_up, start) = (SlowCatchUp::default(), Instant::now());
        (0..3600).find(|&second| {
            let high_watermark = 1_000_000 + 100 * second;
            let replica = |index| SlowReplica {
                partition: tp(index),
                durable: Offset(high_watermark - gap_at(index, second)),
                leader_high_watermark: Some(Offset(high_watermark)),
                is_excluded,
            };
            let replicas: Vec<_> = (0..partitions).map(replica).collect();
            catch_up.advance(&replicas, start + Duration::from_secs(second.unsigned_abs())) == 0
        })
    }

    #[test]
    fn a_backlog_is_awaited_for_as_long_as_it_shrinks() {
        assert_eq!(ready_at(1, true, |_, second| 30_000 - 50 * second), Some(594));
    }

    #[test]
    fn a_replica_that_trails_constant_writes_by_a_sync_has_caught_up() {
        assert_eq!(ready_at(3, true, |_, _| 200), Some(2));
        assert_eq!(
            ready_at(3, false, |_, _| 200),
            Some(60),
            "it may still join the ISR"
        );
    }

    #[test]
    fn a_disk_that_cannot_keep_up_is_awaited_for_a_minute() {
        assert_eq!(ready_at(3, true, |_, second| 5000 + 10 * second), Some(60));
        let in_bursts = |index, second| 5000 + (second + 7 * i64::from(index)) % 20 * 100;
        assert!(ready_at(20, true, in_bursts).is_some_and(|second| second <= 80));
    }

    #[test]
    fn a_replica_is_awaited_while_it_makes_up_for_the_turn_of_another() {
        let gap_at = |index, second: i64| match index {
            0 => (100_000 - 1000 * second).max(0),
            _ => 1000 + 100 * second.min(100) - 100 * (second - 100).max(0),
        };
        assert_eq!(ready_at(2, true, gap_at), Some(207));
    }
}
