//! Suspension: a leader without a controller stops while its ISR does not confirm it, and resumes in the same epoch.

use protocol::LeaderEpoch;

use super::{LeaderState, PartitionState, Role};
use crate::MonotonicTime;

impl PartitionState {
    /// Like [`Self::resign`], but [`Self::resume`] can undo it. Returns whether the replica was leading.
    pub fn suspend(&mut self) -> bool {
        let was_leading = self.leader().is_ok() && self.resign();
        self.is_suspended |= was_leading;
        was_leading
    }

    /// Resumes the suspended leadership of `epoch`. Returns whether there was one.
    pub fn resume(&mut self, epoch: LeaderEpoch, now: MonotonicTime) -> bool {
        match std::mem::replace(&mut self.role, Role::Unassigned) {
            Role::Resigned(mut leader) if self.is_suspended && leader.epoch() == epoch => {
                leader.on_resumed(now);
                self.role = Role::Leader(leader);
                true
            }
            other => {
                self.role = other;
                false
            }
        }
    }

    /// Returns the leader state, unless the replica has another role or has resigned.
    pub fn active_or_suspended_leader(&self) -> Option<&LeaderState> {
        match &self.role {
            Role::Resigned(leader) if self.is_suspended => Some(leader),
            _ => self.leader().ok(),
        }
    }
}
