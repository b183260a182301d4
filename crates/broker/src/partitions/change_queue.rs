//! Records which partitions of a fetch have changed, so that a wake-up looks only at those.

use std::sync::Arc;

use parking_lot::Mutex;
use protocol::TopicPartition;
use replication::{ListenerSubscription, Partition, ProgressListener};
use smallvec::SmallVec;
use tokio::sync::Notify;

/// The slots of changed partitions. A wake-up usually finds few.
pub(crate) type ChangedSlots = SmallVec<usize, 16>;

/// The changed partitions of one fetch or fetch session. The owner identifies each partition by a small number, its
/// slot. A slot is queued at most once.
#[derive(Debug, Default)]
pub(crate) struct PartitionChangeQueue {
    state: Mutex<ChangedPartitionIndexes>,
    changed: Arc<Notify>,
}

#[derive(Debug, Default)]
struct ChangedPartitionIndexes {
    slots: Vec<usize>,
    /// Whether each slot is in `slots`.
    is_queued: Vec<bool>,
    is_closed: bool,
}

impl ChangedPartitionIndexes {
    /// Returns whether the slot was not queued yet.
    fn push(&mut self, slot: usize) -> bool {
        if slot >= self.is_queued.len() {
            self.is_queued.resize(slot + 1, false);
        }
        let is_new = !std::mem::replace(&mut self.is_queued[slot], true);
        if is_new {
            self.slots.push(slot);
        }
        is_new
    }

    fn take(&mut self) -> ChangedSlots {
        for &slot in &self.slots {
            self.is_queued[slot] = false;
        }
        self.slots.drain(..).collect()
    }
}

impl PartitionChangeQueue {
    /// Queues `slot` whenever the replica's high watermark, log start offset or role changes.
    pub(crate) fn subscribe(self: &Arc<Self>, slot: usize, replica: &Partition) -> ListenerSubscription {
        let queue = Arc::clone(self);
        replica.subscribe_high_watermark(Arc::new(FetchPartitionChangeListener { queue, slot }))
    }

    /// Queues a slot without waking a fetch. Only the owner calls this, between two reads.
    pub(crate) fn push(&self, slot: usize) {
        self.state.lock().push(slot);
    }

    /// Removes and returns the queued slots. A change after this call queues its slot again.
    pub(crate) fn take(&self) -> ChangedSlots {
        self.state.lock().take()
    }

    /// Like [`Self::take`], but waits for a change. Returns `None` once the queue is closed. Cancel safe.
    pub(crate) async fn next(&self) -> Option<ChangedSlots> {
        loop {
            self.changed.notified().await;
            let mut state = self.state.lock();
            if state.is_closed {
                return None;
            }
            if !state.slots.is_empty() {
                return Some(state.take());
            }
        }
    }

    /// Ends the wait of the fetch that uses this queue.
    pub(crate) fn close(&self) {
        self.state.lock().is_closed = true;
        self.changed.notify_one();
    }
}

struct FetchPartitionChangeListener {
    queue: Arc<PartitionChangeQueue>,
    slot: usize,
}

impl ProgressListener for FetchPartitionChangeListener {
    fn progressed(&self, _: TopicPartition) {
        let is_new = self.queue.state.lock().push(self.slot);
        // Do not rely on the wake-up of another slot. Its thread may have deferred it and then hung on a disk.
        if is_new {
            replication::notify_after_hand_offs(&self.queue.changed);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use protocol::{PartitionIndex, TopicId};

    use super::*;

    #[test]
    fn a_deferred_wake_up_does_not_delay_the_changes_of_other_threads() {
        let queue = Arc::<PartitionChangeQueue>::default();
        let change = |slot| {
            let queue = Arc::clone(&queue);
            FetchPartitionChangeListener { queue, slot }
                .progressed(TopicPartition::new(TopicId::ZERO, PartitionIndex(0)));
        };
        replication::merge_hand_offs(|| {
            change(3);
            change(3);
            assert_eq!(queue.next().now_or_never(), None);
            std::thread::scope(|scope| drop(scope.spawn(|| change(1))));
            assert_eq!(queue.next().now_or_never(), Some(Some([3, 1].into())));
        });
    }
}
