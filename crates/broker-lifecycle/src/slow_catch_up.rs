//! Decides how long readiness waits for replicas on a slow disk, which may never join the ISR.
//!
//! The next broker's shutdown needs them within seconds, so they must be that close to their leaders. A disk that stores
//! less than is written never gets there, so readiness waits only while they gain.
//!
//! A follower knows its backlog only in records, whose sizes may differ widely. So the gain is measured in time. In one
//! round, the replicas sync what their leaders had when it began. They gain if the rounds get shorter.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use protocol::{Offset, TopicPartition};
use tokio::time::Instant;

/// The lag of a replica that has caught up. A broker that shuts down waits for more than twice as long.
const CAUGHT_UP_LAG: Duration = Duration::from_secs(3);
/// The precision of the measured times.
const RESOLUTION: Duration = Duration::from_millis(500);
/// The shortest time for which readiness waits for replicas that do not gain.
const MIN_WAIT: Duration = Duration::from_secs(60);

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

/// The catch-up rounds since a replica fell behind.
#[derive(Debug)]
struct CatchUpRounds {
    began: Instant,
    /// The offset that each replica must reach in this round.
    goals: BTreeMap<TopicPartition, Offset>,
    /// The records that were left in this round, and since when.
    left: (i64, Instant),
    /// The duration of the shortest round, and when it ended.
    shortest: Option<(Duration, Instant)>,
}

impl CatchUpRounds {
    fn new(now: Instant, shortest: Option<(Duration, Instant)>) -> Self {
        Self {
            began: now,
            goals: BTreeMap::new(),
            left: (0, now),
            shortest,
        }
    }

    /// Returns the records that are left in this round, and whether every replica has a goal.
    fn records_left(&mut self, replicas: &[SlowReplica]) -> (i64, bool) {
        let (mut left, mut has_all_goals) = (0_i64, true);
        for replica in replicas {
            if let Some(high_watermark) = replica.leader_high_watermark {
                let goal = *self.goals.entry(replica.partition).or_insert(high_watermark);
                left = left.saturating_add((goal.get() - replica.durable.get()).max(0));
            } else {
                has_all_goals = false;
            }
        }
        (left, has_all_goals)
    }

    /// Whether the replicas still gain. That cannot last for ever, whatever the load does.
    fn are_gaining(&mut self, replicas: &[SlowReplica], now: Instant) -> bool {
        if self.records_left(replicas) == (0, true) {
            let took = now - self.began;
            let shortest = self
                .shortest
                .filter(|(shortest, _)| took + RESOLUTION > *shortest);
            *self = Self::new(now, shortest.or(Some((took, now))));
        }
        let (left, _) = self.records_left(replicas);
        if left != self.left.0 {
            self.left = (left, now);
        }
        let may_be_shorter = |(shortest, ended): (Duration, Instant)| now - ended < shortest.max(MIN_WAIT);
        now - self.left.1 < MIN_WAIT && self.shortest.is_none_or(may_be_shorter)
    }
}

/// The progress of a starting broker's replicas on slow disks.
#[derive(Debug, Default)]
pub(super) struct SlowCatchUp {
    /// Each leader's high watermarks within [`CAUGHT_UP_LAG`], oldest first.
    high_watermarks: BTreeMap<TopicPartition, VecDeque<(Instant, Offset)>>,
    rounds: Option<CatchUpRounds>,
}

impl SlowCatchUp {
    /// Returns how many of `replicas` readiness waits for.
    pub(super) fn advance(&mut self, replicas: &[SlowReplica], now: Instant) -> usize {
        let is_behind = |replica: &&SlowReplica| !(self.has_caught_up(replica, now) && replica.is_excluded);
        let behind = replicas.iter().filter(is_behind).count();
        if behind == 0 {
            self.rounds = None;
            return 0;
        }
        let rounds = self.rounds.get_or_insert_with(|| CatchUpRounds::new(now, None));
        if rounds.are_gaining(replicas, now) {
            behind
        } else {
            0
        }
    }

    fn has_caught_up(&mut self, replica: &SlowReplica, now: Instant) -> bool {
        let recent = self.high_watermarks.entry(replica.partition).or_default();
        recent.retain(|(at, _)| now - *at <= CAUGHT_UP_LAG);
        if let Some(high_watermark) = replica.leader_high_watermark
            && recent.back().is_none_or(|(at, _)| now - *at >= RESOLUTION)
        {
            recent.push_back((now, high_watermark));
        }
        recent.iter().any(|(_, offset)| replica.durable >= *offset)
    }
}

#[cfg(test)]
mod tests {
    use super::super::test_images::tp;
    use super::*;

    /// The second at which readiness stops waiting. The leaders begin at offset 0, and get 100 records a second.
    /// `durable_at` returns the offset of a partition's replica at a second.
    fn ready_at(partitions: i32, is_excluded: bool, durable_at: impl Fn(i32, i64) -> i64) -> Option<i64> {
        const START: i64 = 1_000_000;
        let (mut catch_up, start) = (SlowCatchUp::default(), Instant::now());
        (0..3600).find(|&second| {
            let replica = |index| SlowReplica {
                partition: tp(index),
                durable: Offset(START + durable_at(index, second).min(100 * second)),
                leader_high_watermark: Some(Offset(START + 100 * second)),
                is_excluded,
            };
            let replicas: Vec<_> = (0..partitions).map(replica).collect();
            catch_up.advance(&replicas, start + Duration::from_secs(second.unsigned_abs())) == 0
        })
    }

    #[test]
    fn a_backlog_is_awaited_for_as_long_as_it_shrinks() {
        assert_eq!(ready_at(1, true, |_, second| 150 * second - 30_000), Some(594));
    }

    #[test]
    fn a_backlog_of_few_large_records_is_awaited_although_more_small_ones_arrive() {
        let durable_at = |_, second: i64| (second - 300) * if second < 300 { 1 } else { 10_100 };
        assert_eq!(ready_at(1, true, durable_at), Some(303));
    }

    #[test]
    fn a_replica_is_awaited_while_another_has_its_turn() {
        let durable_at = |index, second: i64| 1000 * (second - 200 * i64::from(index)).max(0) - 160_000;
        assert_eq!(ready_at(2, true, durable_at), Some(400));
    }

    #[test]
    fn a_replica_that_trails_constant_writes_by_a_sync_has_caught_up() {
        assert_eq!(ready_at(3, true, |_, second| 100 * second - 200), Some(2));
        assert_eq!(
            ready_at(3, false, |_, second| 100 * second - 200),
            Some(62),
            "it may still join the ISR"
        );
    }

    #[test]
    fn a_disk_that_does_not_gain_is_given_up() {
        assert_eq!(ready_at(3, true, |_, _| -5000), Some(60), "it stores nothing");
        assert_eq!(
            ready_at(3, true, |_, second| 100 * second - 1000),
            Some(70),
            "it only keeps its distance"
        );
        assert_eq!(
            ready_at(3, true, |_, second| 50 * second - 5000),
            Some(200),
            "it falls further behind"
        );
    }
}
