//! The set of partitions that have changed since a stream's task last checked.

use std::collections::HashSet;

use parking_lot::Mutex;
use protocol::TopicPartition;
use tokio::sync::Notify;

use crate::exchange::ProgressListener;

/// Collects change notifications from disk threads, and wakes the stream's task.
#[derive(Debug, Default)]
pub(super) struct ChangedPartitions {
    partitions: Mutex<HashSet<TopicPartition>>,
    wake: Notify,
}

impl ChangedPartitions {
    /// Returns the partitions that have changed since the last call.
    pub(super) fn take(&self) -> HashSet<TopicPartition> {
        std::mem::take(&mut *self.partitions.lock())
    }

    /// Waits until a partition has changed. Only one task may wait.
    pub(super) async fn wait(&self) {
        self.wake.notified().await;
    }
}

impl ProgressListener for ChangedPartitions {
    fn progressed(&self, partition: TopicPartition) {
        if self.partitions.lock().insert(partition) {
            // This stores a permit if no task is waiting, so a change between `take` and `wait` is not lost.
            self.wake.notify_one();
        }
    }
}
