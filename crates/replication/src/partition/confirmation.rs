//! Suspends and resumes a leadership while the broker has no contact with a controller.

use protocol::{BrokerId, LeaderEpoch, TopicPartition};

use super::Partition;
use crate::RoleError;

/// A leadership, active or suspended, and who must confirm it without a controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leadership {
    /// The partition.
    pub partition: TopicPartition,
    /// The leader epoch.
    pub epoch: LeaderEpoch,
    /// All other replicas.
    pub followers: Vec<BrokerId>,
    /// The replicas that a controller could elect instead. `None` if the ISR is too small to go on without one.
    pub successors: Option<Vec<BrokerId>>,
}

impl Partition {
    /// Returns the replica's leadership. With `allows_unclean_election`, any replica could succeed it.
    pub(crate) fn leadership(&self, allows_unclean_election: impl FnOnce() -> bool) -> Option<Leadership> {
        let core = self.core.lock();
        let leader = core.state.active_or_suspended_leader()?;
        let mut followers = leader.replicas().to_vec();
        followers.retain(|&id| id != self.shared.broker);
        Some(Leadership {
            partition: self.tp,
            epoch: leader.epoch(),
            followers,
            successors: leader.successors(allows_unclean_election()),
        })
    }

    /// Stops leading until [`Self::resume`]. Appends in progress will not be acknowledged.
    pub fn suspend(&self) {
        self.update(|core, after| {
            if core.state.suspend() {
                core.fail_pending_requests(RoleError::NotLeader, after);
                after.high_watermark_moved = true;
            }
        });
    }

    /// Leads again if the leadership of `epoch` is suspended, and the broker has not resigned it since.
    pub fn resume(&self, epoch: LeaderEpoch) {
        self.update(|core, after| {
            if core.state.resume(epoch, self.shared.now()) {
                (after.moved, after.high_watermark_moved) = (true, true);
                core.event(self, after, crate::PartitionState::on_log_progress);
            }
        });
    }

    /// Whether the replica is a follower in `epoch`, which means that it has not led in a later one.
    pub fn follows_in(&self, epoch: LeaderEpoch) -> bool {
        self.follower_end(epoch).is_ok()
    }
}
