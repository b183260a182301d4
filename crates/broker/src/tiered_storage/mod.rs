//! Connects the [`tiering`] crate to the rest of the broker: the controller, the other brokers and the group coordinator.

mod commit_hold;
mod commits;
mod group_backup;
mod peers;

pub use commit_hold::CommitHold;
pub(crate) use commit_hold::writes_to_tiered_topic;
pub use commits::ControllerTierChannel;
pub(crate) use group_backup::{GroupsSnapshot, snapshot_groups, uploaded_offset};
pub use peers::RelayTierPeers;
