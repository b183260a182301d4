//! Finds the moves between log directories that do not gain on their current logs.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::{DirectoryId, PartitionIndex, TopicName, TopicPartition};
use storage::Log;

use super::ReplicaManager;
use crate::backlog_trend::BacklogTrend;
use crate::{MonotonicTime, Partition};

/// A move that the rate limit has delayed within this time is held back by it.
const THROTTLED_TIME: Duration = Duration::from_secs(2);

/// A move between log directories whose backlog has not shrunk for about 15 seconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StalledMove {
    /// The replica's topic.
    pub topic: TopicName,
    /// The replica's partition.
    pub partition: PartitionIndex,
    /// The rate limit of all moves, if that holds it back. Otherwise its disks do.
    pub limit_bytes_per_second: Option<u64>,
}

#[derive(Debug)]
pub(super) struct MoveProgress {
    topic: TopicName,
    to: DirectoryId,
    trend: BacklogTrend,
    throttled_at: Option<MonotonicTime>,
}

/// The moves that are copying. One that waits for its turn has no entry.
pub(super) type MovesInProgress = BTreeMap<TopicPartition, MoveProgress>;

impl ReplicaManager {
    /// Records a move's backlog, if a sample is due. `is_throttled` says whether it is waiting for the rate limit.
    pub(super) fn sample_move(
        &self,
        replica: &Partition,
        (future, to): (&Log, DirectoryId),
        is_throttled: bool,
    ) {
        let (mut moves, now) = (self.moves.progress.lock(), self.shared.now());
        let progress = moves.entry(replica.tp()).or_insert_with(|| MoveProgress {
            topic: replica.topic().clone(),
            to,
            trend: BacklogTrend::default(),
            throttled_at: None,
        });
        if is_throttled {
            progress.throttled_at = Some(now);
        }
        if progress.trend.wants_sample(now) {
            let current = replica.log();
            let backlog = current.bytes_between(future.log_end_offset(), current.log_end_offset());
            progress.trend.record(now, backlog, 0);
        }
    }

    /// Returns the stalled moves to a log directory.
    pub fn stalled_moves(&self, to: DirectoryId) -> Vec<StalledMove> {
        let (moves, now) = (self.moves.progress.lock(), self.shared.now());
        let has_stalled =
            |progress: &MoveProgress| progress.trend.progress().is_some_and(|trend| trend.has_stalled);
        let stalled = moves
            .iter()
            .filter(|(_, progress)| progress.to == to && has_stalled(progress));
        let describe = |(tp, progress): (&TopicPartition, &MoveProgress)| StalledMove {
            topic: progress.topic.clone(),
            partition: tp.partition,
            limit_bytes_per_second: progress
                .throttled_at
                .filter(|&at| now.since(at) < THROTTLED_TIME)
                .map(|_| self.moves.throttle.rate() as u64),
        };
        stalled.map(describe).collect()
    }
}
