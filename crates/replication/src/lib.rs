//! Partition replication: leader and follower roles, the ISR and the high watermark.
//!
//! **Owns** the state of each replica on this broker ([`PartitionState`], a pure state machine), the shell that
//! connects it to its log ([`Partition`]), the set of replicas and its reconciliation with the metadata
//! ([`ReplicaManager`]), and the replication streams between brokers.
//!
//! **Never** decides on the leader or the ISR: it proposes changes to the controller ([`IsrChannel`]) and follows the
//! metadata. It never acknowledges records that are not durable on every member of the maximal ISR, never blocks a
//! tokio worker on the disk, and never serves one topic's records for another topic of the same name.
//!
//! ```text
//! log start ≤ high watermark ≤ log end        (follower) durable ≤ log end
//! high watermark ≤ durable offset of every member of the maximal ISR, as acknowledged in this
//!                  leader epoch, from the first advance of that epoch on
//! ```

#![cfg_attr(
    not(test),
    warn(clippy::disallowed_methods, clippy::allow_attributes_without_reason)
)]

mod append_pools;
mod backlog_trend;
mod batch_chunks;
mod bulk_queue;
mod catch_up_pace;
mod change_log;
mod disk;
mod error;
mod exchange;
mod follower_waits;
mod hand_off;
mod hasher;
mod listeners;
mod log_dir_move;
mod manager;
pub mod metric_names;
mod partition;
mod rack_traffic;
mod read_turn;
mod remote;
mod repair;
mod replica_removal;
mod scrub;
mod shared;
mod state;
pub mod streams;
mod sweep;
mod throttles;
mod time;
mod waiters;

pub use backlog_trend::CopyProgress;
pub use batch_chunks::BatchChunks;
pub use bulk_queue::LargeCopyQueue;
pub use error::{
    FollowerFetchError, MirrorAppendError, PartitionAppendError, PartitionReadError, ReplicationError,
    RoleError,
};
pub use exchange::{
    AlterIsr, AlteredPartition, BatchesForFollower, DirectoryAssignmentError, FollowerFetch,
    FollowerFetchDecision, FollowerSnapshot, IsrChannel, IsrError, LeaderOffsets, LogDirAssignmentChannel,
    LogPosition, ProgressListener, ReplicaFetcher,
};
pub use follower_waits::FollowerWait;
pub use hand_off::{merge_hand_offs, merge_hand_offs_of, notify_after_hand_offs};
pub use listeners::ListenerSubscription;
pub use manager::{CopyReport, ReplicaManager, ReplicaManagerConfig, StalledMove};
pub use partition::{
    Acks, AppendTurn, ClientReadRequest, DiskFullError, EndTransaction, EpochEndOffset, FetchAttempt,
    FetchIsolation, FetchedRecords, LeaderLogView, Leadership, MirrorCommit, MirrorEpochs, MirrorPosition,
    Partition, PartitionOffsets, PartitionStatus, PendingAppendHandle, ProduceAppendRequest, ReplicaRole,
    SavedRecords, StoredRecords, TIERED_SEGMENT_BYTES, TieredOutcomes, TrafficCounters, TrafficCounts,
    TurnRequest,
};
pub use rack_traffic::RackTraffic;
pub use read_turn::read_turn;
pub use remote::{RemoteLogReader, RemoteReadFailed, TierPeers, TieredEnd};
pub use repair::{RepairService, RepairState, ReplicaDamage, ReplicaIntegrity, SkipError};
pub use scrub::{ScrubStatus, VerifiedRange};
pub use shared::LeadershipLease;
pub use state::{
    BrokerLookup, EpochLookup, FollowerProgress, FollowerState, IsrState, LeaderState, LogView,
    PartitionAssignment, PartitionEffects, PartitionEventInputs, PartitionState, Role, RoleTransition,
    TruncationDecision,
};
pub use storage::{
    AbortedTransaction, AppendOrigin, CompactionProgress, LogDirectory, OpenTransaction, ProducerEntry,
    ReplicaLogDescription, TimestampedOffset, TombstoneRemovalBounds, TransactionVerification,
    TransactionVerificationStatus, VerificationGuard,
};
pub use throttles::OperatorLimit;
pub use time::MonotonicTime;
pub use waiters::AppendResult;
