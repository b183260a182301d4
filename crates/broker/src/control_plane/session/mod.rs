//! The broker's session with the active controller, which delivers the cluster's metadata image.
//!
//! There are three tasks. The *client* holds the stream, applies committed entries to an image, sends heartbeats, and
//! locates the active controller again when the stream ends. The *applier* applies the newest image to the replicas and
//! then publishes it; heartbeats continue however long that takes. The *lease* makes leaderships depend on their
//! in-sync replicas after the session timeout passes without contact with a controller.
//!
//! No image is published or applied until it contains the broker's own registration. Earlier entries describe a
//! previous process, whose epochs this one must not resume.
//!
//! The broker also rejects a quorum that lacks metadata which the broker has applied, in this run or an earlier one.
//! Following it would truncate valid logs or mark them as stray. The applied metadata is stored in the log directories.
//! A process without an image first presents the last stored entry, as if resuming from it. Once the controller has
//! found that entry in its log, the next session requests the full metadata. A broker that rejects the quorum stays up
//! and keeps retrying, so that `ottla quorum recover` can read its metadata.

mod accepted_recovery;
mod applier;
mod assignment_history;
mod client;
mod foreign_metadata;
mod image_store;
mod last_metadata;
mod lease;
mod metadata_journal;
mod metadata_store;
mod recent_entries;
mod shared_state;
mod size_reports;
mod state_machine;

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use metadata::{ClusterImage, InternalTopicFactors, SlowDisks};
use protocol::grpc::v1::{DirectoryRuns, DirectorySpace, DirectorySyncs, Listener};
use protocol::{BrokerEpoch, BrokerId, DirectoryId, TopicPartition};
use tokio::sync::watch;
use tokio::time::Instant;

pub use client::{SessionDependencies, SessionHandle, start};
pub use foreign_metadata::{MetadataLogMismatchError, QuorumSupersededByRecoveryError};
pub use image_store::{MetadataImageStore, MetadataWaitTimeout, PasswordLogin};
pub use last_metadata::{has_applied_metadata, require_metadata_lineage};
pub use metadata_journal::read_stored_metadata;
pub use metadata_store::MetadataStore;
pub use state_machine::RegistrationRejected;

/// Receives new metadata images, and is notified when the broker loses its session with the controller. This broker's
/// replicas implement it.
pub trait MetadataImageListener: Send + Sync + 'static {
    /// Updates the replicas from the metadata image `older` to `newer`. `epoch` is this broker's current epoch. If
    /// [`MetadataImageListener::resign_all`] is called after this call, even before the future's first poll, no replica
    /// becomes leader through this image.
    fn apply_image<'a>(
        &'a self,
        older: &'a ClusterImage,
        newer: Arc<ClusterImage>,
        epoch: BrokerEpoch,
    ) -> BoxFuture<'a, ()>;

    /// Resigns all leaderships, because the controller has fenced this broker or must be assumed to have.
    fn resign_all(&self);

    /// From `expiry` on, leads only the partitions that other brokers confirm, and tells `on_expired` whether the broker
    /// serves clients. The future is dropped at the next contact with a controller.
    fn lead_without_controller<'a>(
        &'a self,
        expiry: Instant,
        on_expired: &'a (dyn Fn(bool) + Sync),
    ) -> BoxFuture<'a, ()>;

    /// Resumes the suspended leaderships, because a controller has confirmed that the broker is not fenced.
    fn on_controller_contact(&self) {}

    /// The number and the time of the syncs in each online log directory.
    fn directory_syncs(&self) -> Vec<DirectorySyncs> {
        Vec::new()
    }

    /// The followers that are lastingly slower than this broker's other followers.
    fn slow_followers(&self) -> Vec<BrokerId> {
        Vec::new()
    }

    /// Receives the cluster's slow disks from the controller.
    fn on_slow_disks(&self, _slow: SlowDisks) {}

    /// Receives the new replicas of this broker that would not fit on their disks.
    fn on_held_copies(&self, _held: Vec<TopicPartition>) {}

    /// The last list that [`MetadataImageListener::on_slow_disks`] received.
    fn slow_disks(&self) -> Arc<SlowDisks> {
        Arc::default()
    }

    /// Whether the broker was asked to stop.
    fn plans_shutdown(&self) -> bool {
        false
    }

    /// Replicas that failed on this broker's disks and must leave ISR and leadership.
    fn failed_replicas(&self) -> Vec<TopicPartition>;

    /// The log directories that have gone offline since the broker started.
    fn offline_directories(&self) -> Vec<DirectoryId>;

    /// Log directories whose disks are currently too full to accept produce requests.
    fn full_directories(&self) -> Vec<DirectoryId> {
        Vec::new()
    }

    /// Whether a disk has stopped responding, so that other brokers should take over.
    fn is_disk_hung(&self) -> bool {
        false
    }

    /// The disk space figures of each online log directory, which are reported to the controller.
    fn directory_space(&self) -> Vec<DirectorySpace> {
        Vec::new()
    }

    /// The size in bytes of each replica on this broker.
    fn replica_sizes(&self) -> Vec<(TopicPartition, u64)> {
        Vec::new()
    }

    /// Failed replicas that are usable again. The controller may have no other leader for their partitions.
    fn recovered_replicas(&self) -> Vec<TopicPartition> {
        Vec::new()
    }

    /// The logs that the controller needs for comparing replicas.
    fn log_reports(&self) -> Vec<protocol::grpc::v1::ReplicaLogReport> {
        Vec::new()
    }

    /// Subscribes to a counter that changes whenever a replica or log directory fails, fills up or recovers, so that
    /// the controller can be notified immediately.
    fn failures(&self) -> watch::Receiver<u64>;

    /// This machine's clock in milliseconds since 1970, for the controller to compare. 0 means not reported.
    fn wall_clock_ms(&self) -> i64 {
        0
    }

    /// Receives from the controller the time that a majority of the cluster's clocks have reached, in milliseconds
    /// since 1970. 0 means unknown. `round_trip` is the time since the heartbeat that asked for it was sent.
    fn on_cluster_clock(&self, _cluster_ms: i64, _round_trip: Duration) {}
}

/// The intervals and timeouts of the broker's session with the controller.
#[derive(Clone, Copy, Debug)]
pub struct SessionTimings {
    /// The heartbeat interval.
    pub heartbeat: Duration,
    /// The session timeout: after this long without contact with the controller, the broker may have been fenced.
    pub timeout: Duration,
}

impl SessionTimings {
    /// How long after the last contact with a controller the next one is overdue.
    fn overdue(self) -> Duration {
        (self.heartbeat * 2).min(self.timeout / 2)
    }
}

/// Whether a broker that was unfenced has had no contact with a controller for the session timeout.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LeaseState {
    /// The controller's last word on the broker applies.
    #[default]
    NotExpired,
    /// The broker leads only the partitions that their in-sync replicas confirm.
    Expired {
        /// Whether other brokers lack a controller too, and this one accepts clients.
        is_serving: bool,
    },
}

/// The information with which a broker registers.
#[derive(Clone, Debug)]
pub struct BrokerRegistrationInfo {
    /// The listeners that clients connect to.
    pub listeners: Vec<Listener>,
    /// The `host:port` of the inter-broker listener.
    pub internal_address: String,
    /// `broker.rack`.
    pub rack: Option<String>,
    /// Every online log directory.
    pub log_dirs: Vec<DirectoryId>,
    /// For each log directory, the broker epoch under which it was last used, if recorded. The controller uses it to
    /// detect a directory that was restored from an old copy.
    pub log_dir_epochs: Vec<Option<BrokerEpoch>>,
    /// For each log directory, the incarnation ids of earlier broker processes that may have registered and then died
    /// before storing their broker epoch there. They keep the controller from mistaking the directory for an outdated
    /// copy.
    pub log_dir_runs: Vec<DirectoryRuns>,
    /// Whether this process could not store its incarnation id in every directory.
    pub may_not_record_epoch: bool,
    /// The number of configured log directories that were unusable at startup. Their replicas may come back later.
    pub unusable_log_dirs: usize,
    /// The maximum number of replicas that this process can open files for, if there is a limit.
    pub max_replicas: Option<u32>,
    /// Whether records that the previous process acknowledged may have been lost.
    pub may_have_lost_data: bool,
    /// Whether a log directory does not show that the last registered process had begun to shut down.
    pub is_unclean_start: bool,
    /// Whether such a directory is a copy of the one that was registered.
    pub has_copied_log_dir: bool,
    /// `log.flush.interval.messages`, if this node's configuration file sets it. The controller must know which
    /// partitions were acknowledged from the page cache.
    pub static_flush_messages: Option<i64>,
    /// What this node's configuration file says about the stored settings.
    pub file_settings: protocol::grpc::v1::FileSettings,
    /// The replication factors to which the controller raises the internal topics.
    pub internal_topic_factors: InternalTopicFactors,
    /// Partitions that were truncated or lost data during log recovery.
    pub damaged: Vec<TopicPartition>,
}

/// The state of the broker's session with the controller.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SessionStatus {
    /// Whether a session with the controller is open and the broker has registered through it.
    pub registered: bool,
    /// The controller reports that the broker has caught up with the metadata log.
    pub caught_up: bool,
    /// The broker may lead partitions and serve clients. This is false until the controller unfences the broker, and
    /// again once the broker is fenced or must assume so.
    pub unfenced: bool,
    /// All leaderships have moved to other brokers, so a controlled shutdown may complete.
    pub may_shut_down: bool,
    /// Whether this broker rejects the controller quorum that it last reached, because that quorum lacks the metadata
    /// that the broker has applied.
    pub rejects_quorum: bool,
    /// Whether the broker goes on without a controller.
    pub lease: LeaseState,
}

impl SessionStatus {
    /// Whether the broker serves clients.
    pub fn is_ready(self) -> bool {
        (self.caught_up && self.unfenced) || self.lease == LeaseState::Expired { is_serving: true }
    }
}
