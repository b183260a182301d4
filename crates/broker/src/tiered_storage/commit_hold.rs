//! Delays the commit markers of transactions on tiered topics while the backup takes a cut.

use coordinator::transaction::TransactionPartitions;
use metadata::ClusterImage;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use super::GroupsSnapshot;

/// One cut's hold.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ActiveHold {
    pub(crate) id: u64,
    /// The hold ends by itself, in case the broker that takes the cut fails.
    pub(crate) until: Instant,
    /// Whether the commits that began before the hold have all of their markers.
    pub(crate) is_drained: bool,
}

/// The link between the broker that takes a cut and this broker's marker writer.
#[derive(Debug, Default)]
pub struct CommitHold {
    active: watch::Sender<Option<ActiveHold>>,
    /// A cut's id and the groups that it has collected, until its release.
    groups: Mutex<Option<(u64, Vec<GroupsSnapshot>)>>,
}

pub(crate) fn writes_to_tiered_topic(image: &ClusterImage, partitions: &TransactionPartitions) -> bool {
    let mut ids = partitions
        .topics()
        .filter_map(|(name, _)| image.topic_ids.get(name));
    ids.any(|id| image.tiering.topics.contains_key(id))
}

impl CommitHold {
    pub(crate) fn subscribe(&self) -> watch::Receiver<Option<ActiveHold>> {
        self.active.subscribe()
    }

    pub(crate) fn current(&self) -> Option<ActiveHold> {
        (*self.active.borrow()).filter(|hold| Instant::now() < hold.until)
    }

    /// Begins a hold, and returns whether the earlier commits have ended by `deadline`. Another cut's hold is not replaced.
    pub(crate) async fn begin(&self, id: u64, deadline: Instant, until: Instant) -> bool {
        let has_begun = self.active.send_if_modified(|hold| {
            let is_free = hold.is_none_or(|hold| hold.until <= Instant::now());
            if is_free {
                *hold = Some(ActiveHold {
                    id,
                    until,
                    is_drained: false,
                });
            }
            is_free
        });
        let mut holds = self.subscribe();
        let drained = holds.wait_for(|hold| hold.is_some_and(|hold| hold.id == id && hold.is_drained));
        has_begun && timeout_at(deadline, drained).await.is_ok()
    }

    pub(crate) fn mark_drained(&self, id: u64) {
        self.active.send_modify(|hold| {
            if let Some(hold) = hold {
                hold.is_drained |= hold.id == id;
            }
        });
    }

    pub(crate) fn keep_groups(&self, id: u64, groups: Vec<GroupsSnapshot>) {
        *self.groups.lock() = Some((id, groups));
    }

    pub(crate) fn take_groups(&self, id: u64) -> Option<Vec<GroupsSnapshot>> {
        Some(self.groups.lock().take_if(|(kept, _)| *kept == id)?.1)
    }

    /// Ends a hold, and returns whether it has lasted until now.
    pub(crate) fn release(&self, id: u64) -> bool {
        let has_lasted = self
            .current()
            .is_some_and(|hold| hold.id == id && hold.is_drained);
        self.active
            .send_if_modified(|hold| hold.take_if(|hold| hold.id == id).is_some());
        has_lasted
    }
}
