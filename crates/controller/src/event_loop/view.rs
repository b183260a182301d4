//! The active controller, as this controller reports it to others.

use std::time::Instant;

use protocol::grpc::v1::ControllerAddress;
use protocol::{BrokerId, LeaderEpoch};

use crate::raft::RaftRole;

/// This controller's view of which controller is active.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ActiveControllerView {
    /// The active controller, or `None` if it is unknown.
    pub active: Option<ActiveController>,
    /// Whether this controller is the active one.
    pub is_self: bool,
    /// The controller epoch (Raft term) that this controller knows of.
    pub epoch: LeaderEpoch,
    /// The reason, if Raft has stopped permanently on this controller.
    pub failed: Option<String>,
    /// When this controller's Raft leader lease expires. See [`RaftRole::lease_until`].
    pub(crate) lease_until: Option<Instant>,
}

impl ActiveControllerView {
    /// Whether no other controller can be active now, so that this one may tell a broker that it is not fenced.
    pub fn is_sole(&self) -> bool {
        self.is_self && self.lease_until.is_some_and(|until| Instant::now() < until)
    }
}

/// A controller that is, or was last known to be, active.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ActiveController {
    /// The active controller's `node.id`.
    pub node_id: BrokerId,
    /// The `host:port` of the active controller's listener.
    pub address: String,
    /// The term in which it is active.
    pub epoch: LeaderEpoch,
}

impl ActiveController {
    pub(crate) fn to_wire(&self) -> ControllerAddress {
        ControllerAddress {
            node_id: self.node_id.get(),
            address: self.address.clone(),
            epoch: self.epoch.get(),
        }
    }
}

/// The Raft leader to redirect requests to, unless it is this controller. The leader may not have become active yet,
/// but it is still the right destination.
pub(super) fn known_active(role: &RaftRole) -> Option<ActiveController> {
    if role.leading {
        return None;
    }
    role.leader.as_ref().map(|(id, address)| ActiveController {
        node_id: *id,
        address: address.clone(),
        epoch: role.epoch,
    })
}
