//! The errors of partition operations, with one enum per operation, and their mapping to Kafka error codes.

use protocol::{BrokerEpoch, BrokerId, ErrorCode, LeaderEpoch, Offset};

/// The replica does not have the role or the leader epoch that the caller expects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RoleError {
    /// Another broker is the leader, or the partition has no leader.
    #[error("this broker does not lead the partition")]
    NotLeader,
    /// The caller's leader epoch is older than the replica's (KIP-320).
    #[error("leader epoch {requested} is fenced: the current leader epoch is {current}")]
    Fenced {
        /// The epoch in the request.
        requested: LeaderEpoch,
        /// The replica's current epoch.
        current: LeaderEpoch,
    },
    /// The caller's leader epoch is newer than the replica's (KIP-320).
    #[error("leader epoch {requested} is newer than this broker's leader epoch {current}")]
    UnknownEpoch {
        /// The epoch in the request.
        requested: LeaderEpoch,
        /// The replica's current epoch.
        current: LeaderEpoch,
    },
    /// The replica's storage has failed.
    #[error("the replica's storage has failed")]
    Failed,
}

impl RoleError {
    /// Returns the Kafka error code.
    pub fn code(self) -> ErrorCode {
        match self {
            Self::NotLeader => ErrorCode::NotLeaderOrFollower,
            Self::Fenced { .. } => ErrorCode::FencedLeaderEpoch,
            Self::UnknownEpoch { .. } => ErrorCode::UnknownLeaderEpoch,
            Self::Failed => ErrorCode::KafkaStorageError,
        }
    }
}

/// The reason why a leader rejects a follower's fetch. A rejected fetch acknowledges nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FollowerFetchError {
    /// The replica has the wrong role or leader epoch.
    #[error(transparent)]
    Role(#[from] RoleError),
    /// According to the leader's metadata, the fetching broker is not a replica of the partition.
    #[error("broker {0} holds no replica of the partition")]
    NotReplica(BrokerId),
    /// The fetch comes from an earlier incarnation of the broker (KIP-903).
    #[error("broker epoch {requested} is stale: the current broker epoch is {current}")]
    StaleBrokerEpoch {
        /// The broker epoch in the fetch.
        requested: BrokerEpoch,
        /// The latest broker epoch that the leader knows.
        current: BrokerEpoch,
    },
    /// The follower's log end offset is outside the leader's log. The follower must restart its log at `log_start`.
    #[error("the follower's log end {log_end} is outside the leader's log, which starts at {log_start}")]
    OutOfRange {
        /// The follower's log end offset.
        log_end: Offset,
        /// The leader's log start offset.
        log_start: Offset,
    },
    /// The follower's log start offset is above the leader's. The leader first checks whether its own retention can
    /// delete those records too, and the follower retries.
    #[error(
        "the follower's log start offset is higher than the leader's; retry after the leader has applied retention"
    )]
    RetentionPending,
    /// The follower must discard records, but the leader first checks whether they repair a damaged range of its own.
    #[error(
        "the follower may have records that are damaged on the leader; retry after the leader has read them"
    )]
    RepairPending,
    /// The records that the follower lacks are in tiered storage. It must restart its log at the tiered end.
    #[error("the records after the follower's log end are in tiered storage")]
    Tiered,
}

impl FollowerFetchError {
    /// Returns the Kafka error code.
    pub fn code(self) -> ErrorCode {
        match self {
            Self::Role(role) => role.code(),
            Self::NotReplica(_) => ErrorCode::NotLeaderOrFollower,
            Self::StaleBrokerEpoch { .. } => ErrorCode::StaleBrokerEpoch,
            Self::Tiered => ErrorCode::OffsetMovedToTieredStorage,
            Self::RetentionPending | Self::RepairPending => ErrorCode::OffsetNotAvailable,
            Self::OutOfRange { .. } => ErrorCode::OffsetOutOfRange,
        }
    }
}

/// The reason why a client's request for offsets or records fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PartitionReadError {
    /// The replica has the wrong role or leader epoch.
    #[error(transparent)]
    Role(#[from] RoleError),
    /// The offset is not in the log.
    #[error("offset {from} is out of range: valid offsets are {log_start} to {end}")]
    OutOfRange {
        /// The requested offset.
        from: Offset,
        /// The log start offset.
        log_start: Offset,
        /// The highest offset that may be requested.
        end: Offset,
    },
    /// The response depends on a high watermark that this replica does not know yet. The replica is either a lagging
    /// follower (KIP-392) or a new leader whose high watermark has not reached the start of its epoch.
    #[error("this replica's high watermark has not caught up yet")]
    NotAvailable,
    /// The log could not be read.
    #[error("the log could not be read")]
    Storage,
    /// The records are only in tiered storage, which could not be read.
    #[error("the records could not be read from tiered storage")]
    RemoteStorage,
    /// The records are damaged on this replica, and an intact copy may exist.
    #[error("the records are damaged on this replica, and are being repaired")]
    Repairing,
    /// The records are damaged, and no intact copy was found.
    #[error("the records before offset {end} are damaged, and no intact copy was found")]
    Corrupt {
        /// The offset after the damaged range.
        end: Offset,
    },
    /// The disk queue is full. A retry may succeed.
    #[error("the disk queue is full: too many disk operations are waiting")]
    Busy,
}

impl PartitionReadError {
    /// Returns the Kafka error code.
    pub fn code(self) -> ErrorCode {
        match self {
            Self::Role(role) => role.code(),
            Self::OutOfRange { .. } => ErrorCode::OffsetOutOfRange,
            Self::NotAvailable => ErrorCode::OffsetNotAvailable,
            Self::Storage | Self::RemoteStorage | Self::Repairing => ErrorCode::KafkaStorageError,
            Self::Corrupt { .. } => ErrorCode::CorruptMessage,
            Self::Busy => ErrorCode::RequestTimedOut,
        }
    }
}

/// The reason why records were not appended or not acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PartitionAppendError {
    /// The replica has the wrong role or leader epoch, before or after the append.
    #[error(transparent)]
    Role(#[from] RoleError),
    /// The ISR is smaller than `min.insync.replicas`. Nothing was appended.
    #[error("fewer replicas are in sync than min.insync.replicas")]
    NotEnoughReplicas,
    /// The ISR shrank below `min.insync.replicas` after the append. The records may or may not be committed later.
    #[error("the records were appended, but the ISR has since shrunk below min.insync.replicas")]
    NotEnoughReplicasAfterAppend,
    /// The request timed out before enough replicas had the records. They may or may not be committed later.
    #[error("the records were appended, but the request timed out before they were acknowledged")]
    TimedOut,
    /// The request timed out while it waited for overloaded or stalled disks. Nothing was appended.
    #[error(
        "the request timed out while it waited for the partition's disks; nothing was appended, so it can be retried"
    )]
    NoTurn,
    /// An idempotent producer's batch has an out-of-order sequence number.
    #[error("the batch has an out-of-order sequence number")]
    OutOfOrderSequence,
    /// The partition has no state for the producer, and an earlier batch may still be on its way. Nothing was appended.
    #[error(
        "the partition does not know this producer, and the batch does not have sequence 0; send the oldest \
         unacknowledged batch again"
    )]
    UnknownProducer,
    /// The producer has been fenced by a write with a newer producer epoch.
    #[error("the producer's epoch is fenced")]
    InvalidProducerEpoch,
    /// The batch does not match the producer's transaction state. Either no transaction is open in this partition and
    /// the coordinator has not confirmed one, or a transaction is open and the batch is not part of it.
    #[error("the batch is not part of an open transaction of the producer in this partition")]
    TransactionState,
    /// The producer's previous transaction is still open in this partition, because its marker has not arrived yet.
    #[error("an earlier transaction of the producer has not ended in this partition")]
    EarlierTransaction,
    /// The marker comes from a transaction coordinator that has been replaced.
    #[error("the transaction coordinator is fenced: a newer one has written markers to this partition")]
    CoordinatorFenced,
    /// The batch contains control records but does not come from a coordinator.
    #[error("only transaction coordinators may write control records")]
    ControlRecords,
    /// The topic is read-only while another cluster promotes its mirror of it.
    #[error("the topic is read-only while its writers move to another cluster")]
    ReadOnly,
    /// The partition is a mirror. The caller's metadata may be newer and show it promoted, so it can retry.
    #[error("the partition is a mirror of another cluster's partition")]
    Mirror,
    /// Another copy of the cluster has uploaded records at the next offsets, or may have.
    #[error("the object store may have newer records than the partition; `ottla doctor` shows the remedy")]
    BehindStore,
    /// The bytes are not complete record batches.
    #[error("the data does not consist of complete record batches")]
    Malformed,
    /// The disk write failed. The log is unchanged.
    #[error("the log could not be written")]
    Storage,
    /// The disk queue is full. Nothing was appended.
    #[error("the disk queue is full: too many disk operations are waiting")]
    Busy,
}

impl PartitionAppendError {
    /// Returns the Kafka error code.
    pub fn code(self) -> ErrorCode {
        match self {
            Self::Role(role) => role.code(),
            // Every client retries this error, and takes it to mean that nothing was appended.
            Self::NotEnoughReplicas
            | Self::ReadOnly
            | Self::Mirror
            | Self::BehindStore
            | Self::UnknownProducer => ErrorCode::NotEnoughReplicas,
            Self::NotEnoughReplicasAfterAppend => ErrorCode::NotEnoughReplicasAfterAppend,
            Self::TimedOut | Self::NoTurn | Self::Busy => ErrorCode::RequestTimedOut,
            Self::OutOfOrderSequence => ErrorCode::OutOfOrderSequenceNumber,
            Self::InvalidProducerEpoch => ErrorCode::InvalidProducerEpoch,
            Self::TransactionState => ErrorCode::InvalidTxnState,
            Self::EarlierTransaction => ErrorCode::ConcurrentTransactions,
            Self::CoordinatorFenced => ErrorCode::TransactionCoordinatorFenced,
            Self::ControlRecords => ErrorCode::InvalidRecord,
            Self::Malformed => ErrorCode::CorruptMessage,
            Self::Storage => ErrorCode::KafkaStorageError,
        }
    }
}

/// The reason why a mirror's leader did not take the source's batches.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MirrorAppendError {
    /// The replica no longer leads in the epoch in which the batches were fetched.
    #[error(transparent)]
    Role(#[from] RoleError),
    /// The partition is promoted, or is being truncated or failed over.
    #[error("the partition is not being mirrored")]
    NotMirroring,
    /// See [`PartitionAppendError::BehindStore`].
    #[error("{}", PartitionAppendError::BehindStore)]
    BehindStore,
    /// The log no longer ends where it did when the batches were fetched.
    #[error("the log has changed since the fetch")]
    Outdated,
    /// The controller must first raise the leader epoch above the batches' epochs.
    #[error("the source's leader epoch {found} is not below this cluster's leader epoch {epoch}")]
    EpochNotRaised {
        /// The highest epoch of the batches.
        found: LeaderEpoch,
        /// The leader's epoch.
        epoch: LeaderEpoch,
    },
    /// A batch has an invalid format, checksum, offset or epoch.
    #[error("the source sent an invalid batch: {0}")]
    InvalidBatch(String),
    /// A disk operation failed.
    #[error("{0}")]
    Storage(String),
    /// The disk queue is full.
    #[error("the disk queue is full: too many disk operations are waiting")]
    Busy,
}

/// The reason why a follower could not append its leader's batches or truncate its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReplicationError {
    /// The replica no longer follows the leader of that epoch, so the data is discarded.
    #[error(transparent)]
    Role(#[from] RoleError),
    /// The batches do not start at the follower's log end offset. The follower restarts replication from its log end
    /// offset.
    #[error(
        "the batches from the leader must be appended at offset {previous}, but the follower's log ends at \
        {log_end}"
    )]
    NotNext {
        /// The log end offset that the leader assumed the follower to have.
        previous: Offset,
        /// The actual log end offset.
        log_end: Offset,
    },
    /// The leader's response refers to an earlier state of the log. The follower fetches again.
    #[error("the leader's fetch response is outdated: the follower's log now ends at {log_end}")]
    Outdated {
        /// The current log end offset.
        log_end: Offset,
    },
    /// The follower keeps its records until the controller has compared the replicas' logs.
    #[error("the leader lacks the records from offset {from} on, which may have been committed")]
    TruncationRefused {
        /// The first offset that the leader lacks.
        from: Offset,
    },
    /// The batches have an invalid checksum, offset or epoch. They were corrupted in transit or on the leader.
    #[error("the replicated batches are corrupt")]
    Damaged,
    /// A batch has a later epoch than the leader that sent it, so it cannot belong to that leader's log.
    #[error(
        "a replicated batch has leader epoch {found}, which is newer than the sending leader's epoch \
        {leader_epoch}"
    )]
    LaterEpoch {
        /// The batch's leader epoch.
        found: LeaderEpoch,
        /// The sending leader's epoch.
        leader_epoch: LeaderEpoch,
    },
    /// The leader did not report its tiered end, or this broker's metadata does not show it yet. The operation can be
    /// retried.
    #[error("the partition's tiered end is not known yet")]
    UnknownTieredEnd,
    /// The broker is out of disk space or file descriptors. The operation can be retried.
    #[error("the disk is full, or no file descriptors are left")]
    Exhausted,
    /// The disk queue is full. The operation can be retried.
    #[error("the disk queue is full: too many disk operations are waiting")]
    Busy,
}
