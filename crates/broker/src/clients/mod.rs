//! Client identity, clients' telemetry, and the quotas and memory budget that apply to them.

pub(crate) mod access_policy;
pub mod caller;
pub mod connections;
pub(crate) mod listing;
pub mod memory;
pub mod quotas;
pub mod rejected_creations;
pub(crate) mod rounded_time;
pub mod telemetry;
pub mod topic_ref;
pub mod topic_use;
pub mod turned_away;
pub mod usage;
