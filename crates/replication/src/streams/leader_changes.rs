//! The partition changes that a leader's stream has to pass on to its follower.
//!
//! New records are passed on at once. A new high watermark may wait, because no producer needs the follower to know it, and
//! because the partition's next batch usually carries it anyway.

use std::collections::HashSet;
use std::time::Duration;

use parking_lot::Mutex;
use protocol::TopicPartition;
use tokio::time::Instant;

use super::changed_partitions::ChangedPartitions;
use crate::ProgressListener;

#[derive(Debug)]
pub(super) struct LeaderChanges {
    urgent: ChangedPartitions,
    commits: Mutex<PendingCommits>,
    /// The least time between two reports of new high watermarks.
    commit_interval: Duration,
}

#[derive(Debug)]
struct PendingCommits {
    partitions: HashSet<TopicPartition, crate::hasher::FastHasher>,
    not_before: Instant,
}

impl LeaderChanges {
    pub(super) fn new(commit_interval: Duration, now: Instant) -> Self {
        let commits = PendingCommits {
            partitions: HashSet::default(),
            not_before: now,
        };
        Self {
            urgent: ChangedPartitions::default(),
            commits: Mutex::new(commits),
            commit_interval,
        }
    }

    /// Passes on the changed partitions that are due, and returns when the others are. `changed` must not notify listeners.
    pub(super) fn drain(&self, now: Instant, mut changed: impl FnMut(TopicPartition)) -> Option<Instant> {
        self.urgent.drain(&mut changed);
        let mut commits = self.commits.lock();
        if commits.partitions.is_empty() {
            return None;
        }
        if now < commits.not_before {
            return Some(commits.not_before);
        }
        commits.not_before = now + self.commit_interval;
        commits.partitions.drain().for_each(changed);
        commits.partitions.shrink_to(128);
        None
    }

    /// Waits until [`Self::drain`] has something new to report. Only one task may wait.
    pub(super) async fn wait(&self) {
        self.urgent.wait().await;
    }
}

impl ProgressListener for LeaderChanges {
    fn progressed(&self, partition: TopicPartition) {
        self.urgent.progressed(partition);
    }

    fn committed(&self, partition: TopicPartition) {
        if self.commit_interval.is_zero() {
            return self.progressed(partition);
        }
        let mut commits = self.commits.lock();
        let is_first = commits.partitions.insert(partition) && commits.partitions.len() == 1;
        drop(commits);
        // Later commits rely on this wake-up, so it is not deferred until this thread has finished its disk work.
        if is_first {
            self.urgent.wake_up().notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use protocol::{PartitionIndex, TopicId};

    use super::*;

    const INTERVAL: Duration = Duration::from_millis(50);

    fn drained(changes: &LeaderChanges, now: Instant) -> (Vec<TopicPartition>, Option<Instant>) {
        let mut partitions = Vec::new();
        let due = changes.drain(now, |partition| partitions.push(partition));
        (partitions, due)
    }

    #[test]
    fn commits_are_reported_once_per_interval_and_never_delay_records() {
        let [first, second] =
            [0, 1].map(|index| TopicPartition::new(TopicId::random(), PartitionIndex(index)));
        let now = Instant::now();
        let changes = LeaderChanges::new(INTERVAL, now);
        changes.committed(first);
        assert_eq!(changes.wait().now_or_never(), Some(()));
        assert_eq!(drained(&changes, now), (vec![first], None));

        changes.committed(first);
        assert_eq!(changes.wait().now_or_never(), Some(()));
        changes.committed(first);
        assert_eq!(changes.wait().now_or_never(), None);
        changes.progressed(second);
        assert_eq!(drained(&changes, now), (vec![second], Some(now + INTERVAL)));
        assert_eq!(drained(&changes, now + INTERVAL), (vec![first], None));
    }

    #[test]
    fn without_an_interval_every_commit_is_reported() {
        let (partition, now) = (
            TopicPartition::new(TopicId::random(), PartitionIndex(0)),
            Instant::now(),
        );
        let changes = LeaderChanges::new(Duration::ZERO, now);
        for _ in 0..2 {
            changes.committed(partition);
            assert_eq!(drained(&changes, now), (vec![partition], None));
        }
    }
}
