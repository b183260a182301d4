//! Connects the [`tiering`] crate to the rest of the broker: the controller, the other brokers and the group coordinator.

mod commits;
mod group_backup;
mod tiered_end;

pub use commits::ControllerTierChannel;
pub use group_backup::back_up_groups;
pub use tiered_end::LeaderTieredEnds;
