//! Records which partitions of a fetch have changed, so that a wake-up looks only at those.

use std::sync::Arc;

use parking_lot::Mutex;
use protocol::TopicPartition;
use replication::{ListenerSubscription, Partition, ProgressListener};
use tokio::sync::Notify;

/// The changed partitions of one fetch or fetch session. The owner identifies each partition by a small number, its
/// slot. A slot is queued at most once.
#[derive(Debug, Default)]
pub(crate) struct PartitionChangeQueue {
    state: Mutex<QueuedSlots>,
    changed: Arc<Notify>,
}

#[derive(Debug, Default)]
struct QueuedSlots {
    slots: Vec<usize>,
    /// Whether each slot is in `slots`.
    is_queued: Vec<bool>,
    is_closed: bool,
}

impl QueuedSlots {
    fn push(&mut self, slot: usize) {
        if slot >= self.is_queued.len() {
            self.is_queued.resize(slot + 1, false);
        }
        if !std::mem::replace(&mut self.is_queued[slot], true) {
            self.slots.push(slot);
        }
    }

    fn take(&mut self) -> Vec<usize> {
        for &slot in &self.slots {
            self.is_queued[slot] = false;
        }
        std::mem::take(&mut self.slots)
    }
}

impl PartitionChangeQueue {
    /// Queues `slot` whenever the replica's high watermark, log start offset or role changes.
    pub(crate) fn subscribe(self: &Arc<Self>, slot: usize, replica: &Partition) -> ListenerSubscription {
        let queue = Arc::clone(self);
        replica.subscribe_high_watermark(Arc::new(SlotListener { queue, slot }))
    }

    /// Queues a slot without waking a fetch. Only the owner calls this, between two reads.
    pub(crate) fn push(&self, slot: usize) {
        self.state.lock().push(slot);
    }

    /// Removes and returns the queued slots. A change after this call queues its slot again.
    pub(crate) fn take(&self) -> Vec<usize> {
        self.state.lock().take()
    }

    /// Like [`Self::take`], but waits for a change. Returns `None` once the queue is closed. Cancel safe.
    pub(crate) async fn next(&self) -> Option<Vec<usize>> {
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

struct SlotListener {
    queue: Arc<PartitionChangeQueue>,
    slot: usize,
}

impl ProgressListener for SlotListener {
    fn progressed(&self, _: TopicPartition) {
        let mut state = self.queue.state.lock();
        let is_first = state.slots.is_empty();
        state.push(self.slot);
        drop(state);
        // A fetch empties the queue before it waits, so later changes need no wake-up of their own.
        if is_first {
            replication::notify_after_hand_offs(&self.queue.changed);
        }
    }
}
