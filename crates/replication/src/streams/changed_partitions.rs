//! The set of partitions that have changed since a stream's task last checked.

use std::collections::HashSet;
use std::sync::Arc;

use parking_lot::Mutex;
use protocol::TopicPartition;
use tokio::sync::Notify;

use crate::exchange::ProgressListener;
use crate::hand_off::notify_after_hand_offs;

/// Collects change notifications from disk threads, and wakes the stream's task.
#[derive(Debug, Default)]
pub(super) struct ChangedPartitions {
    partitions: Mutex<HashSet<TopicPartition, crate::hasher::FastHasher>>,
    wake: Arc<Notify>,
}

impl ChangedPartitions {
    /// Passes on the partitions that have changed since the last call. `changed` must not notify listeners.
    pub(super) fn drain(&self, changed: impl FnMut(TopicPartition)) {
        let mut partitions = self.partitions.lock();
        if !partitions.is_empty() {
            partitions.drain().for_each(changed);
            // Draining takes time in proportion to the capacity.
            partitions.shrink_to(64);
        }
    }

    /// Returns the signal that [`ChangedPartitions::wait`] waits for, so that other events can wake the task too.
    pub(super) fn wake_up(&self) -> Arc<Notify> {
        Arc::clone(&self.wake)
    }

    /// Waits until a partition has changed. Only one task may wait.
    pub(super) async fn wait(&self) {
        self.wake.notified().await;
    }
}

impl ProgressListener for ChangedPartitions {
    fn progressed(&self, partition: TopicPartition) {
        if self.partitions.lock().insert(partition) {
            // This stores a permit if no task is waiting, so a change between `drain` and `wait` is not lost.
            notify_after_hand_offs(&self.wake);
        }
    }
}
