//! The active controller's decisions, as pure functions of the cluster image.
//!
//! They use no clock, socket, file or randomness: the time, seeds and new ids are arguments. That makes them cheap to
//! test.
//!
//! Rules for callers:
//! 1. A decision sees the *speculative* image: the committed image plus every record in flight. Its records are added
//!    to that image ([`ClusterImage::speculate`]) before the next decision is made.
//! 2. The records of one [`ControllerResult`] become visible atomically. They go into one entry or, if they do not fit, between
//!    a begin record and an end record.
//! 3. A response waits until the entry with its records is committed. An outcome without records waits for the records
//!    that were in flight when it was decided, because it depends on them.
//! 4. A controller that loses leadership drops its speculative image and responds only with `NOT_CONTROLLER`. Its
//!    in-flight proposals have an unknown outcome and are never proposed again from the same decision.
//! 5. Only [`ClusterImage::apply`] changes an image. A decision never does.

mod absent;
mod acls;
mod alter_partition;
mod audit_topic;
mod balancer;
mod brokers;
mod cluster_clock;
mod configs;
mod default_factor;
mod delegation_tokens;
mod directories;
mod disk_measurement;
mod disk_speeds;
mod disk_usage;
mod drain;
mod elections;
mod errors;
mod features;
mod found_directories;
mod free_space;
mod full_disks;
mod held_copies;
mod internal_topics;
mod lockout;
mod log_comparison;
mod mirrors;
mod partition_change;
mod placement;
mod producer_ids;
mod quotas;
mod reassignments;
mod recovered;
mod replaced_machines;
mod replica_limits;
mod scram;
mod session_tracker;
mod slow_disks;
mod stopping_voters;
mod tiering;
mod topics;
mod undelete;

pub use absent::awaited_directory;
pub use acls::{MAX_ACCESS_CHANGES, create_acls, delete_acls};
pub use alter_partition::alter_partitions;
pub use balancer::{
    Balancer, BalancerStatus, DownBroker, ReassignmentObstacle, ReplicaMove, ReplicaMoveReason,
    StuckReassignment, stalled_reassignments,
};
pub use brokers::{
    RegistrationResult, begin_controlled_shutdown, fail_replicas, fence, may_shut_down, register, unfence,
    unregister,
};
pub use cluster_clock::ClusterClock;
use configs::alter_configs_without_policies;
pub use configs::{alter_configs, follow_controller_files, publish_agreed_defaults};
pub use delegation_tokens::{alter_delegation_token, remove_expired_tokens};
pub use directories::{assign_directories, fail_directories};
pub use disk_speeds::DiskSpeeds;
pub use disk_usage::DiskUsage;
pub use drain::{drain, resume};
pub use elections::{elect_leaders, rebalance_leaders, recover_partitions};
pub use errors::{
    AccessControlChangeError, AlterConfigsError, AlterPartitionError, AssignDirectoryError, BrokerError,
    DrainError, ElectionError, ReassignmentError, RegisterError, TopicError, kafka_error, success,
};
pub use features::{
    FeatureSupportByNode, SupportedFeatureLevels, check_levels, finalized_level, update_features,
};
pub use full_disks::{FullLogDirs, demote_replicas_on_full_disks};
pub use held_copies::HeldCopies;
pub use log_comparison::{COMPARISON_TIMEOUT_MS, ReportedLogs, compare_logs};
pub use mirrors::{MirrorDecisionInputs, alter_mirror};
pub use placement::{NotEnoughBrokers, ReplicaPlacer};
pub use producer_ids::{PRODUCER_ID_BLOCK, ProducerIdBlock, allocate_producer_ids};
pub use quotas::alter_client_quotas;
pub use reassignments::alter_reassignments;
pub use recovered::recover_replicas;
pub use replica_limits::{ReplicaLimits, TooManyReplicas};
pub use scram::alter_scram_credentials;
pub use session_tracker::{
    MonotonicTime, ProbeResult, SessionAction, SessionEnded, SessionId, SessionTracker,
};
pub use slow_disks::demote_replicas_on_slow_disks;
pub use stopping_voters::VotersInControlledShutdown;
pub use tiering::alter_tiering;
pub use topics::{MAX_PARTITIONS_PER_REQUEST, create_partitions, create_topics, delete_topics};
pub use undelete::{PurgeReason, alter_deleted_topic, expire_deleted_topics};

use std::sync::Arc;

use metadata::{BrokerRegistration, ClusterImage, configs::NodeDefaults};
use protocol::{BrokerEpoch, BrokerId, grpc::v1::MetadataRecord};

/// The metadata and other state from which the controller decides how to handle a request.
#[derive(Clone, Copy, Debug)]
pub struct DecisionContext<'a> {
    /// The speculative metadata image: the committed metadata plus the controller's uncommitted records.
    pub image: &'a ClusterImage,
    /// The deciding node's own configuration, which gives topics their defaults.
    pub defaults: &'a NodeDefaults,
    /// The brokers' replica limits.
    pub replica_limits: &'a ReplicaLimits,
    /// Replica sizes and free disk space.
    pub disks: &'a DiskUsage,
    /// The later of this machine's clock and the cluster time, so that a wrong clock shortens no period that begins now.
    pub stamp_ms: i64,
}

/// The result of handling a controller request: the metadata records to commit, and the response to send once they are
/// committed.
#[derive(Clone, Debug, PartialEq)]
#[must_use = "the decision has no effect unless its records are committed"]
pub struct ControllerResult<R> {
    /// The records to commit atomically; empty if nothing changes.
    pub records: Vec<MetadataRecord>,
    /// The response to the request. It is valid only once the records are committed.
    pub reply: R,
}

impl<R> ControllerResult<R> {
    /// A result with a response but no metadata records.
    pub(crate) fn unchanged(reply: R) -> Self {
        Self {
            records: Vec::new(),
            reply,
        }
    }
}

impl<'a> DecisionContext<'a> {
    /// Whether the broker may lead partitions and join ISRs (KIP-841).
    pub(crate) fn is_eligible(self, id: BrokerId) -> bool {
        self.image
            .brokers
            .get(&id)
            .is_some_and(|broker| broker.is_eligible())
    }

    /// Returns the broker's registration, if the broker epoch is the current one (KIP-903).
    pub(crate) fn incarnation(
        self,
        id: BrokerId,
        epoch: BrokerEpoch,
    ) -> Result<&'a Arc<BrokerRegistration>, BrokerError> {
        let broker = self
            .image
            .brokers
            .get(&id)
            .ok_or(BrokerError::NotRegistered { broker: id })?;
        if broker.epoch == epoch {
            Ok(broker)
        } else {
            Err(BrokerError::StaleEpoch {
                broker: id,
                presented: epoch,
                current: broker.epoch,
            })
        }
    }
}
