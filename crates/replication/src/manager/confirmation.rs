//! The replicas of a broker that has lost contact with the controllers.

use std::sync::atomic::Ordering;

use metadata::configs::unclean_leader_election;

use super::ReplicaManager;
use crate::{Leadership, Partition};

impl ReplicaManager {
    /// Whether the broker has had no contact with a controller for the session timeout.
    pub fn lacks_controller(&self) -> bool {
        self.shared.lacks_controller()
    }

    /// Pauses retention and tiering, and makes new leaderships start suspended. The caller then suspends or resumes each
    /// leadership.
    pub fn on_controller_lost(&self) {
        self.shared.without_controller.store(true, Ordering::Release);
    }

    /// Ends [`Self::on_controller_lost`], because a controller has confirmed that the broker is not fenced.
    pub fn on_controller_contact(&self) {
        if !self.shared.without_controller.swap(false, Ordering::AcqRel) {
            return;
        }
        for partition in self.partitions() {
            if let Some(leadership) = self.leadership(&partition) {
                partition.resume(leadership.epoch);
            }
        }
    }

    /// The leadership of a replica, if it leads or is suspended.
    pub fn leadership(&self, replica: &Partition) -> Option<Leadership> {
        replica.leadership(|| {
            unclean_leader_election(&self.shared.image.load(), replica.topic(), &self.node_defaults)
        })
    }
}
