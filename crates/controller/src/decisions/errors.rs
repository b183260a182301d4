//! The errors with which the controller rejects requests, one enum per operation, and their mapping to Kafka error
//! codes.

use metadata::configs::policies::PolicyRejection;
use metadata::{ApplyError, configs::ConfigError};
use protocol::{
    BrokerEpoch, BrokerId, DirectoryId, ErrorCode, InvalidTopicName, LeaderEpoch, PartitionEpoch, TopicName,
    grpc::v1::KafkaError,
};

use super::TooManyReplicas;

/// The error for a request whose sender is not the currently registered process (incarnation) of a broker.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BrokerError {
    /// No broker of this id is registered.
    #[error("broker {broker} is not registered")]
    NotRegistered {
        /// The broker.
        broker: BrokerId,
    },
    /// The broker has registered again with a new epoch.
    #[error("broker {broker} sent the broker epoch {presented}, but its current epoch is {current}")]
    StaleEpoch {
        /// The broker.
        broker: BrokerId,
        /// The broker epoch in the request.
        presented: BrokerEpoch,
        /// The broker's current epoch in the metadata image.
        current: BrokerEpoch,
    },
}

/// Why a broker registration is rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RegisterError {
    /// Two processes run with the same `node.id`.
    #[error("node.id {broker} is in use: another process with this id has a live session")]
    Duplicate {
        /// The duplicated `node.id`.
        broker: BrokerId,
    },
    /// The registered process has another address and does not answer a probe. The new one keeps trying.
    #[error(
        "broker {broker} at {address} does not respond; this process gets its id when its session has expired"
    )]
    SilentHolder {
        /// The `node.id` of both processes.
        broker: BrokerId,
        /// The internal address of the registered process.
        address: String,
    },
    /// The process runs on a machine that another one has replaced.
    #[error(
        "this machine has been replaced: broker {broker} has since registered at {successor} with other log directories. \
         Disable this broker. If it should take the id back, stop the other one and run `ottla brokers unregister {broker}`. \
         In a cluster without another broker, give this one empty log directories instead"
    )]
    Replaced {
        /// The `node.id` of both machines.
        broker: BrokerId,
        /// The internal address of the registered machine.
        successor: String,
    },
    /// A field of the request is invalid.
    #[error("registration is malformed: {0}")]
    Malformed(String),
    /// The broker does not support a finalized feature level, so it would misread the metadata log.
    #[error("broker {broker} cannot join the cluster: {why}")]
    FeatureLevel {
        /// The id of the rejected broker.
        broker: BrokerId,
        /// A message that names the feature level that the broker does not support, and the remedy.
        why: String,
    },
    /// The broker would not enforce the cluster's ACLs.
    #[error(transparent)]
    Authorizer(#[from] metadata::configs::stored::MissingAuthorizer),
}

/// Why a leader election fails.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ElectionError {
    /// No such topic or partition.
    #[error("no such topic or partition")]
    UnknownPartition,
    /// The partition already has the leader that the election would choose.
    #[error("the requested replica is already the leader of the partition")]
    NotNeeded,
    /// The preferred leader is not in sync, or not alive.
    #[error("the preferred leader is not an in-sync, live broker")]
    PreferredNotAvailable,
    /// No replica is alive.
    #[error("no live replica is eligible to become the leader")]
    NoneAvailable,
    /// The requested leader has no replica of the partition, which is allowed only if every replica's broker is
    /// unregistered. This broker has a replica and is still registered.
    #[error(
        "broker {0} has a replica and is still registered: start it, or, if it is gone for good, run `ottla brokers \
         unregister {0}` and recover the partition again"
    )]
    ReplicaRegistered(BrokerId),
    /// An empty log would make brokers take the source's batches, with their lower epochs, for superseded ones.
    #[error(
        "a mirror partition cannot be recovered with an empty log; delete the topic, and its link copies it again"
    )]
    MirrorLogReset,
    /// The partition cannot get a replica on another broker.
    #[error(transparent)]
    Replacement(#[from] ReassignmentError),
    /// The partition has changed since `ottla partitions recover` showed the operator its replicas' log end offsets, so
    /// the operator's choice of leader may be out of date.
    #[error(
        "the partition has changed since `ottla partitions recover` listed its replicas' end offsets (partition \
         epoch {shown}, now {current}); run the command again"
    )]
    ChangedSince {
        /// The partition epoch that `ottla partitions recover` showed to the operator.
        shown: PartitionEpoch,
        /// The current partition epoch in the metadata image.
        current: PartitionEpoch,
    },
}

/// Why an ISR change is rejected (KIP-497, KIP-841, KIP-903).
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AlterPartitionError {
    /// No such topic.
    #[error("no topic has the requested topic id")]
    UnknownTopic,
    /// No such partition.
    #[error("the topic has no such partition")]
    UnknownPartition,
    /// The leader's epochs are newer than this controller's, so this controller is not the active one.
    #[error("the leader epoch in the request is newer than any that this controller has assigned")]
    ControllerBehind,
    /// The request's leader epoch is stale.
    #[error("leader epoch {presented} is stale; the current epoch is {current}")]
    FencedLeaderEpoch {
        /// The leader epoch in the request.
        presented: LeaderEpoch,
        /// The current leader epoch in the metadata image.
        current: LeaderEpoch,
    },
    /// The request's partition epoch is stale.
    #[error("partition epoch {presented} is stale; the current epoch is {current}")]
    OldPartitionEpoch {
        /// The partition epoch in the request.
        presented: PartitionEpoch,
        /// The current partition epoch in the metadata image.
        current: PartitionEpoch,
    },
    /// The request contradicts itself or the partition.
    #[error("the request is not valid: {0}")]
    Invalid(&'static str),
    /// The change was applied and completed a reassignment, and another replica is now the leader.
    #[error("the ISR change completed a reassignment, and a new leader was elected")]
    NewLeaderElected,
    /// A proposed ISR member is unregistered, fenced or shutting down, or has registered again since it caught up.
    #[error("broker {broker} is not eligible for the ISR: {why}")]
    Ineligible {
        /// The broker that is not eligible for the ISR.
        broker: BrokerId,
        /// The reason why the broker is not eligible for the ISR.
        why: &'static str,
    },
}

/// Why a reassignment is rejected (KIP-455).
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReassignmentError {
    /// No such topic or partition.
    #[error("no such topic or partition")]
    UnknownPartition,
    /// The request names the partition twice.
    #[error("the request names the partition twice")]
    NamedTwice,
    /// The request cancels a reassignment, but the partition has none in progress.
    #[error("no reassignment of the partition is in progress")]
    NotInProgress,
    /// The replica assignment is invalid.
    #[error("{0}")]
    Assignment(String),
    /// The target changes the replication factor, and the request does not allow that.
    #[error(
        "the partition has {now} replicas and would have {wanted}, but the request does not allow changing the \
         replication factor"
    )]
    ReplicationFactor {
        /// The current replication factor, or that of the reassignment in progress.
        now: usize,
        /// The replication factor of the new target.
        wanted: usize,
    },
    /// The replication factor is not positive, or there are too few live brokers for it.
    #[error("replication factor {0} is invalid: the cluster has fewer live brokers than that")]
    Unplaceable(i32),
    /// A broker would exceed its replica limit.
    #[error(transparent)]
    TooManyReplicas(#[from] TooManyReplicas),
    /// A topic policy does not allow the replication factor.
    #[error(transparent)]
    Policy(#[from] PolicyRejection),
}

impl ToKafkaErrorCode for ReassignmentError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::UnknownPartition => ErrorCode::UnknownTopicOrPartition,
            Self::NamedTwice => ErrorCode::InvalidRequest,
            Self::NotInProgress => ErrorCode::NoReassignmentInProgress,
            Self::Assignment(_) => ErrorCode::InvalidReplicaAssignment,
            Self::ReplicationFactor { .. } | Self::Unplaceable(_) => ErrorCode::InvalidReplicationFactor,
            Self::TooManyReplicas(_) | Self::Policy(_) => ErrorCode::PolicyViolation,
        }
    }
}

/// Why a broker cannot be drained.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DrainError {
    /// No broker has this id.
    #[error("broker {0} is not registered")]
    NotRegistered(BrokerId),
    /// Too few brokers would remain for the broker's replicas.
    #[error(
        "without broker {broker} there are {left} live brokers that take replicas, and these topics have more replicas than that: {topics}. Add \
         a broker, or give them fewer replicas (ottla topics set-replication-factor)"
    )]
    TooFewLeft {
        /// The broker.
        broker: BrokerId,
        /// The number of other live brokers that are neither drained nor cordoned.
        left: usize,
        /// The topics whose replication factor exceeds the number of remaining brokers.
        topics: String,
    },
}

impl ToKafkaErrorCode for DrainError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::NotRegistered(_) => ErrorCode::BrokerIdNotRegistered,
            Self::TooFewLeft { .. } => ErrorCode::InvalidReplicationFactor,
        }
    }
}

/// Why a broker's assignment of a replica to a log directory is rejected (KIP-858).
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AssignDirectoryError {
    /// A topic id or directory id is not 16 bytes long, or the directory id is all zeroes.
    #[error("the log directory assignment is malformed")]
    Malformed,
    /// No such topic or partition.
    #[error("no such topic or partition")]
    UnknownPartition,
    /// The broker holds no replica of the partition.
    #[error("broker {broker} holds no replica of the partition")]
    NotReplica {
        /// The broker.
        broker: BrokerId,
    },
    /// The directory is not one of the broker's online directories.
    #[error("log directory {directory} is not online")]
    NotOnline {
        /// The directory.
        directory: DirectoryId,
    },
}

/// Why a topic cannot be created, changed or deleted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TopicError {
    /// A topic policy does not allow the result.
    #[error(transparent)]
    Policy(#[from] PolicyRejection),
    /// The name breaks Kafka's rules.
    #[error(transparent)]
    InvalidName(#[from] InvalidTopicName),
    /// The name differs from an existing topic's name only in `.` versus `_`.
    // The other topic is not named, because the caller may not be allowed to describe it.
    #[error(
        "topic {name:?} collides with a topic whose name differs only in '.' and '_'; choose another name"
    )]
    Collides {
        /// The name.
        name: TopicName,
    },
    /// The name differs from an existing topic's name only in case, which the file system ignores.
    #[error(
        "topic {name:?} would share its directories with topic {existing:?}, because the file system ignores case; \
         choose another name, delete {existing:?}, or keep all nodes' data on a case-sensitive volume"
    )]
    CollidesInCase {
        /// The name.
        name: TopicName,
        /// The existing topic.
        existing: TopicName,
    },
    /// A topic with this name already exists.
    #[error("topic {0:?} already exists")]
    Exists(TopicName),
    /// The name is reserved for an internal topic.
    #[error("topic {0:?} is internal and cannot be created by clients")]
    Reserved(TopicName),
    /// No topic has this name.
    #[error("topic {0:?} does not exist")]
    UnknownName(String),
    /// No topic has this id.
    #[error("no topic has the id {0}")]
    UnknownId(String),
    /// Topic deletion is disabled by `delete.topic.enable=false`.
    #[error("topics cannot be deleted: delete.topic.enable is false")]
    DeletionDisabled,
    /// The topic has `ottla.deletion.protection=true`.
    #[error(
        "topic {0} is protected from deletion. To delete it anyway, run `ottla configs alter --topic={0} --delete \
         ottla.deletion.protection` first"
    )]
    Protected(TopicName),
    /// The topic is the audit topic, which is enabled.
    #[error(
        "topic {0} holds the audit events. To delete it anyway, run `ottla configs alter --cluster --set \
         ottla.audit.topic.enable=false` first"
    )]
    Audit(TopicName),
    /// The topic is internal: a coordinator stores its state in it.
    #[error(
        "{topic} is in use by the coordinators: deleting it {consequence}. To delete it anyway, stop those clients and \
         run `ottla configs alter --cluster --set ottla.internal.topic.deletion.enable=true` first"
    )]
    Internal {
        /// The topic.
        topic: TopicName,
        /// The state that the deletion would lose.
        consequence: &'static str,
    },
    /// The topic's partitions must match those in another cluster.
    #[error(
        "topic {0:?} is a mirror or is read-only; add the partitions in the cluster that accepts its writes"
    )]
    Mirrored(String),
    /// The request names a topic twice.
    #[error("the request names the topic twice")]
    NamedTwice,
    /// The request contradicts itself.
    #[error("{0}")]
    Contradiction(&'static str),
    /// The number of partitions is invalid.
    #[error("{0}")]
    Partitions(String),
    /// The replication factor is invalid.
    #[error("{0}")]
    ReplicationFactor(String),
    /// The request's explicit replica assignment is invalid.
    #[error("{0}")]
    Assignment(String),
    /// The request creates more partitions than the limit per request.
    #[error("the request creates more than {0} partitions; create fewer at a time")]
    TooMany(usize),
    /// A broker would get more replicas than its open file limit allows.
    #[error(transparent)]
    TooManyReplicas(#[from] TooManyReplicas),
    /// A configuration key or value is invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// A configuration key has a null value.
    #[error("configuration {0} has no value")]
    NullValue(String),
    /// The controller's records for the request cannot be applied to the metadata image from which they were computed.
    /// This is a bug.
    #[error(
        "internal error: the metadata records that the controller generated for this request conflict with the \
        metadata: {0}"
    )]
    Apply(#[from] ApplyError),
}

/// Why a configuration change is rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AlterConfigsError {
    /// A topic policy does not allow the result.
    #[error(transparent)]
    Policy(#[from] PolicyRejection),
    /// The resource's type or name is invalid.
    #[error("{0}")]
    Resource(String),
    /// No topic has this name.
    #[error("topic {0:?} does not exist")]
    UnknownTopic(TopicName),
    /// The request names a resource or a key twice.
    #[error("the request names {0} twice")]
    NamedTwice(String),
    /// A configuration key has a null value.
    #[error("configuration {0} has no value")]
    NullValue(String),
    /// The configuration change has an unknown operation type.
    #[error("unknown operation {op} on configuration {key}")]
    UnknownOperation {
        /// The key.
        key: String,
        /// The unknown operation type from the request.
        op: i32,
    },
    /// An append or subtract operation on a key that is not a list.
    #[error("configuration {0} is not a list, so it can only be set or deleted")]
    NotAList(String),
    /// With another groups claim, or without one, nobody is known to have the ALTER permission on the cluster.
    #[error(
        "this could lock out the last administrator: everybody's ALTER on the cluster depends on ACLs for groups. First allow \
         it to a user by name and remove any DENY of it for a group, or add a user to super.users"
    )]
    LastAdministratorGroup,
    /// A key or value is invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The controller's records for the request cannot be applied to the metadata image from which they were computed.
    /// This is a bug.
    #[error(
        "internal error: the metadata records that the controller generated for this request conflict with the \
        metadata: {0}"
    )]
    Apply(#[from] ApplyError),
}

/// Why a change to an ACL, a credential or a quota is rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AccessControlChangeError {
    /// The entry is invalid or could never have an effect.
    #[error("{0}")]
    Invalid(String),
    /// The user name is empty, or the credential's iteration count, salt or keys are invalid.
    #[error("{0}")]
    Unacceptable(String),
    /// The SCRAM credential to remove does not exist.
    #[error("user {user:?} has no credential for {mechanism}")]
    NoCredential {
        /// The user.
        user: String,
        /// The mechanism.
        mechanism: &'static str,
    },
    /// The request names the same user and mechanism twice.
    #[error("the request names {0} twice")]
    NamedTwice(String),
    /// The request names an unknown SCRAM mechanism.
    #[error("{0}")]
    Mechanism(String),
    /// The request has more changes than the limit per request.
    #[error("the request has more than {0} changes; send fewer at a time")]
    TooMany(usize),
    /// Scanning all ACLs for each filter would block the controller for too long.
    #[error(
        "the request has too many filters to match against {0} ACLs; send fewer at a time, or filters that specify every field"
    )]
    TooManyFilters(usize),
    /// After the change, no principal that can log in would have the ALTER permission on the cluster.
    #[error(
        "this would lock out the last administrator: nobody who can log in would have ALTER on the cluster. First allow \
         it to a user who can log in, or add one to super.users. An ALLOW for a group counts only if the caller is in that group"
    )]
    LastAdministratorAcl,
    /// After the change, no super user, or no administrator at all, would be able to log in.
    #[error(
        "this would lock out the last administrator: user {0:?} would have no credential that the listeners \
         accept. First give a password to another administrator. If {0:?} is in super.users, that administrator \
         must be listed there too"
    )]
    LastAdministratorLogin(String),
}

impl ToKafkaErrorCode for AccessControlChangeError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::Invalid(_) => ErrorCode::InvalidRequest,
            Self::Unacceptable(_) => ErrorCode::UnacceptableCredential,
            Self::NoCredential { .. } => ErrorCode::ResourceNotFound,
            Self::NamedTwice(_) => ErrorCode::DuplicateResource,
            Self::Mechanism(_) => ErrorCode::UnsupportedSaslMechanism,
            Self::TooMany(_)
            | Self::TooManyFilters(_)
            | Self::LastAdministratorAcl
            | Self::LastAdministratorLogin(_) => ErrorCode::PolicyViolation,
        }
    }
}

/// An error that maps to a Kafka error code.
pub(crate) trait ToKafkaErrorCode: std::fmt::Display {
    /// The Kafka error code.
    fn code(&self) -> ErrorCode;
}

impl ToKafkaErrorCode for BrokerError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::NotRegistered { .. } => ErrorCode::BrokerIdNotRegistered,
            Self::StaleEpoch { .. } => ErrorCode::StaleBrokerEpoch,
        }
    }
}

impl ToKafkaErrorCode for RegisterError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::SilentHolder { .. } => ErrorCode::RequestTimedOut,
            Self::Duplicate { .. } | Self::Replaced { .. } => ErrorCode::DuplicateBrokerRegistration,
            Self::Malformed(_) => ErrorCode::InvalidRequest,
            Self::FeatureLevel { .. } => ErrorCode::UnsupportedVersion,
            Self::Authorizer(_) => ErrorCode::PolicyViolation,
        }
    }
}

impl ToKafkaErrorCode for ElectionError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::UnknownPartition => ErrorCode::UnknownTopicOrPartition,
            Self::NotNeeded => ErrorCode::ElectionNotNeeded,
            Self::PreferredNotAvailable => ErrorCode::PreferredLeaderNotAvailable,
            Self::NoneAvailable | Self::ReplicaRegistered(_) => ErrorCode::EligibleLeadersNotAvailable,
            Self::MirrorLogReset => ErrorCode::PolicyViolation,
            Self::Replacement(error) => error.code(),
            Self::ChangedSince { .. } => ErrorCode::InvalidUpdateVersion,
        }
    }
}

impl ToKafkaErrorCode for AlterPartitionError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::UnknownTopic => ErrorCode::UnknownTopicId,
            Self::UnknownPartition => ErrorCode::UnknownTopicOrPartition,
            Self::ControllerBehind => ErrorCode::NotController,
            Self::FencedLeaderEpoch { .. } => ErrorCode::FencedLeaderEpoch,
            Self::OldPartitionEpoch { .. } => ErrorCode::InvalidUpdateVersion,
            Self::Invalid(_) => ErrorCode::InvalidRequest,
            Self::Ineligible { .. } => ErrorCode::IneligibleReplica,
            Self::NewLeaderElected => ErrorCode::NewLeaderElected,
        }
    }
}

impl ToKafkaErrorCode for AssignDirectoryError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::Malformed => ErrorCode::InvalidRequest,
            Self::UnknownPartition => ErrorCode::UnknownTopicOrPartition,
            Self::NotReplica { .. } => ErrorCode::NotLeaderOrFollower,
            Self::NotOnline { .. } => ErrorCode::KafkaStorageError,
        }
    }
}

impl ToKafkaErrorCode for TopicError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::Reserved(name) if name.as_str() == super::topics::METADATA_TOPIC => {
                ErrorCode::InvalidRequest
            }
            Self::InvalidName(_)
            | Self::Collides { .. }
            | Self::CollidesInCase { .. }
            | Self::Reserved(_) => ErrorCode::InvalidTopicException,
            Self::Exists(_) => ErrorCode::TopicAlreadyExists,
            Self::UnknownName(_) => ErrorCode::UnknownTopicOrPartition,
            Self::UnknownId(_) => ErrorCode::UnknownTopicId,
            Self::DeletionDisabled => ErrorCode::TopicDeletionDisabled,
            Self::NamedTwice | Self::Contradiction(_) => ErrorCode::InvalidRequest,
            Self::Partitions(_) => ErrorCode::InvalidPartitions,
            Self::ReplicationFactor(_) => ErrorCode::InvalidReplicationFactor,
            Self::Assignment(_) => ErrorCode::InvalidReplicaAssignment,
            Self::TooMany(_)
            | Self::TooManyReplicas(_)
            | Self::Internal { .. }
            | Self::Audit(_)
            | Self::Mirrored(_)
            | Self::Policy(_)
            | Self::Protected(_) => ErrorCode::PolicyViolation,
            Self::Config(_) | Self::NullValue(_) => ErrorCode::InvalidConfig,
            Self::Apply(_) => ErrorCode::UnknownServerError,
        }
    }
}

impl ToKafkaErrorCode for AlterConfigsError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::Resource(_) | Self::NamedTwice(_) | Self::NullValue(_) | Self::UnknownOperation { .. } => {
                ErrorCode::InvalidRequest
            }
            Self::UnknownTopic(_) => ErrorCode::UnknownTopicOrPartition,
            Self::LastAdministratorGroup | Self::Policy(_) => ErrorCode::PolicyViolation,
            Self::NotAList(_) | Self::Config(_) => ErrorCode::InvalidConfig,
            Self::Apply(_) => ErrorCode::UnknownServerError,
        }
    }
}

/// Converts an error to its form in a response.
#[allow(
    private_bounds,
    reason = "KafkaCode is this module's own map; callers only need the result"
)]
pub fn kafka_error<E: ToKafkaErrorCode>(error: &E) -> KafkaError {
    KafkaError {
        code: error.code().code().into(),
        message: error.to_string(),
    }
}

/// The value that means "no error" in a response.
pub fn success() -> KafkaError {
    KafkaError::default()
}
