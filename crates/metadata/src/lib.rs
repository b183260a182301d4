//! The cluster's metadata.
//!
//! This crate contains the [`ClusterImage`] (brokers, topics, partitions, configs, producer ids, features), the
//! function that changes it ([`ClusterImage::apply`]), the encoding of log records ([`records`], and [`access`] for
//! ACLs, credentials and quotas), snapshots, differences between images ([`delta`]) and the configuration keys
//! ([`configs`]).
//!
//! It makes no decisions (the controller does), does no I/O and reads no clock. Controllers and brokers run the same
//! [`ClusterImage::apply`] over the same entries, also after a restart, and therefore have the same image at the same
//! offset.

pub mod access;
pub mod access_warnings;
mod assignment_origin;
mod claim_history;
pub mod config_review;
pub mod config_warnings;
pub mod configs;
mod delegation_tokens;
mod deleted_topics;
pub mod delta;
mod election_state;
mod history;
mod image;
mod image_apply;
mod internal_replication;
mod leader_counts;
pub mod mirrors;
pub mod protection;
pub mod rack_spread;
mod record_kind;
pub mod records;
mod recovered_image;
mod replica_counts;
mod slow_disks;
mod snapshot;
pub mod state_kinds;
pub mod tiering;
pub mod undelete;

pub use assignment_origin::AssignmentOrigin;
pub use delegation_tokens::DelegationToken;
pub use deleted_topics::DeletedTopics;
pub use election_state::ElectionState;
pub use history::{MetadataLogPosition, QuorumRecoveryHistoryEntry};
pub use image::{
    BrokerRegistration, ClusterImage, ConfigResource, Endpoint, MetadataLogIdentity, PartitionRegistration,
    ReplicaDirectoryId, Topic,
};
pub use image_apply::{AppliedEntry, ApplyError};
pub use internal_replication::InternalTopicFactors;
pub use leader_counts::LeaderCounts;
pub use record_kind::record_kind;
pub use records::METADATA_FORMAT_VERSION;
pub use recovered_image::{QuorumRecoveryImageError, recovered_image, with_epochs_of};
pub use replica_counts::ReplicaCounts;
pub use slow_disks::SlowDisks;
pub use snapshot::{
    SNAPSHOT_FORMAT_VERSION, SnapshotError, SnapshotReader, snapshot_chunks, snapshot_entries,
};
