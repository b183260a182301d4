//! What the cluster knows about itself.
//!
//! **Owns** the [`ClusterImage`] (brokers, topics, partitions, configs, producer ids, features), the
//! one function that changes it ([`ClusterImage::apply`]), the form of the log's records
//! ([`records`], and [`access`] for ACLs, credentials and quotas), snapshots, the differences between two images ([`delta`]), and the table of
//! configuration keys ([`configs`]).
//!
//! **Never** decides anything (that is the controller's), does I/O or reads a clock. Controllers,
//! brokers and restarts run the same [`ClusterImage::apply`] over the same entries and therefore hold
//! the same image at the same offset.

pub mod access;
mod assignment_origin;
mod claim_history;
pub mod configs;
mod deleted_topics;
pub mod delta;
mod history;
mod image;
mod image_apply;
mod leader_counts;
pub mod records;
mod recovered_image;
mod replica_counts;
mod snapshot;

pub use assignment_origin::AssignmentOrigin;
pub use deleted_topics::DeletedTopics;
pub use history::{MetadataPosition, Recovery};
pub use image::{
    BrokerRegistration, ClusterImage, ConfigResource, Endpoint, Lineage, PartitionRegistration, Topic,
    TopicDirectory,
};
pub use image_apply::{ApplyError, Folded};
pub use leader_counts::LeaderCounts;
pub use records::METADATA_FORMAT_VERSION;
pub use recovered_image::{RecoveredImageError, recovered_image, with_epochs_of};
pub use replica_counts::ReplicaCounts;
pub use snapshot::{
    SNAPSHOT_FORMAT_VERSION, SnapshotError, SnapshotReader, snapshot_chunks, snapshot_entries,
};
