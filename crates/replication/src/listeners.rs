//! Subscriptions to changes of a partition's offsets and role.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use protocol::TopicPartition;
use smallvec::SmallVec;

use crate::ProgressListener;

/// The kind of partition change that a listener subscribes to. A listener is also notified of every kind that is
/// declared after its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ProgressChangeKind {
    /// The durable (flushed) offset has advanced. Only a follower needs this event, to report the offset to its leader.
    Durable,
    /// The log end offset has changed, or the disk has become full or has space again.
    Log,
    /// The high watermark, the log start offset or the role has changed.
    HighWatermark,
    /// The usual case of `HighWatermark`, for [`ProgressListener::committed`]. No listener subscribes to it alone.
    Commit,
}

type ListenerEntry = (ProgressChangeKind, Arc<dyn ProgressListener>);

/// The listeners that are stored inline: the streams of a leader's followers, and some consumers.
const INLINE_LISTENERS: usize = 4;

/// A partition's listeners. Thousands of fetches may wait on one partition, and each subscribes and unsubscribes with
/// every append, so neither operation scans more than a few of the other listeners.
#[derive(Default)]
pub(crate) struct ProgressListeners {
    by_id: Mutex<ListenersById>,
    next_id: AtomicU64,
}

/// Each batch notifies the listeners several times, and a tree's node would be another miss in the CPU's cache.
#[derive(Default)]
struct ListenersById {
    inline: SmallVec<(u64, ListenerEntry), INLINE_LISTENERS>,
    others: BTreeMap<u64, ListenerEntry>,
}

impl ListenersById {
    fn insert(&mut self, id: u64, entry: ListenerEntry) {
        if self.inline.len() < INLINE_LISTENERS {
            self.inline.push((id, entry));
        } else {
            self.others.insert(id, entry);
        }
    }

    fn remove(&mut self, id: u64) -> Option<ListenerEntry> {
        match self.inline.iter().position(|&(other, _)| other == id) {
            Some(at) => Some(self.inline.remove(at).1),
            None => self.others.remove(&id),
        }
    }

    fn values(&self) -> impl Iterator<Item = &ListenerEntry> {
        self.inline
            .iter()
            .map(|(_, entry)| entry)
            .chain(self.others.values())
    }
}

/// Keeps a listener subscribed for as long as it is held.
#[must_use = "dropping it ends the subscription"]
pub struct ListenerSubscription {
    listeners: Weak<ProgressListeners>,
    id: u64,
}

impl std::fmt::Debug for ListenerSubscription {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ListenerSubscription")
            .field("id", &self.id)
            .finish_non_exhaustive()
    }
}

impl ProgressListeners {
    pub(crate) fn subscribe(
        self: &Arc<Self>,
        interest: ProgressChangeKind,
        listener: Arc<dyn ProgressListener>,
    ) -> ListenerSubscription {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        self.by_id.lock().insert(id, (interest, listener));
        ListenerSubscription {
            listeners: Arc::downgrade(self),
            id,
        }
    }

    /// Notifies the listeners that subscribed to this kind of change.
    pub(crate) fn notify(&self, partition: TopicPartition, moved: ProgressChangeKind) {
        self.notify_from(ProgressChangeKind::Durable, partition, moved);
    }

    /// Like [`ProgressListeners::notify`], but skips the listeners that subscribed to a kind before `least`.
    pub(crate) fn notify_from(
        &self,
        least: ProgressChangeKind,
        partition: TopicPartition,
        moved: ProgressChangeKind,
    ) {
        for (interest, listener) in self.by_id.lock().values() {
            if (least..=moved).contains(interest) {
                match moved {
                    ProgressChangeKind::Commit => listener.committed(partition),
                    _ => listener.progressed(partition),
                }
            }
        }
    }
}

impl Drop for ListenerSubscription {
    fn drop(&mut self) {
        if let Some(listeners) = self.listeners.upgrade() {
            // Drop the listener after the lock is released, because its destructor may run arbitrary code.
            let listener = listeners.by_id.lock().remove(self.id);
            drop(listener);
        }
    }
}

#[cfg(test)]
mod tests {
    use protocol::{PartitionIndex, TopicId};

    use super::*;

    #[derive(Default)]
    struct CountingListener(AtomicU64);

    impl ProgressListener for CountingListener {
        fn progressed(&self, _: TopicPartition) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn each_subscribed_listener_is_notified_once_however_many_there_are() {
        let (listeners, counter) = (
            Arc::<ProgressListeners>::default(),
            Arc::<CountingListener>::default(),
        );
        let subscribe = || listeners.subscribe(ProgressChangeKind::Log, Arc::clone(&counter) as _);
        let mut subscriptions: Vec<_> = std::iter::repeat_with(subscribe).take(10).collect();
        for removed in [0, 8, 2, 5, 0] {
            drop(subscriptions.remove(removed));
            subscriptions.extend((removed == 2).then(subscribe));
            let partition = TopicPartition::new(TopicId::random(), PartitionIndex(0));
            listeners.notify(partition, ProgressChangeKind::Log);
            assert_eq!(counter.0.swap(0, Ordering::Relaxed), subscriptions.len() as u64);
        }
    }
}
