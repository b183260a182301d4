//! The types that partitions, replication streams and the broker exchange: a follower's fetch and its response, and the
//! traits through which a partition calls the rest of the broker.

use futures::future::BoxFuture;
use protocol::{
    BrokerEpoch, BrokerId, DirectoryId, ErrorCode, LeaderEpoch, Offset, PartitionEpoch, TopicPartition,
};
use storage::{CompactionProgress, TombstoneRemovalBounds};

use crate::BatchChunks;

/// The state of a follower's log.
///
/// `last_epoch` and `log_end` are read together, so they identify one point in the log's history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogPosition {
    /// The leader epoch of the last batch, or `None` if the log is empty and knows no epoch.
    pub last_epoch: Option<LeaderEpoch>,
    /// The log end offset.
    pub log_end: Offset,
    /// The offset below which all records meet the topic's flush guarantee (`flush.messages`). It never exceeds
    /// `log_end`.
    pub durable: Offset,
    /// The log start offset.
    pub log_start: Offset,
}

/// A follower's fetch request, which also acknowledges the offset up to which its log is durable (KIP-101, KIP-320,
/// KIP-903). The broker epoch belongs to the replication stream and is passed separately.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerFetch {
    /// The leader epoch that the follower follows.
    pub leader_epoch: LeaderEpoch,
    /// The state of the follower's log.
    pub position: LogPosition,
}

/// The leader's decision on a follower's fetch that it does not reject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FollowerFetchDecision {
    /// The follower's log is a prefix of the leader's log. Replication continues at `next`.
    Continue {
        /// The follower's log end offset.
        next: Offset,
    },
    /// The follower's (last epoch, log end offset) is not in the leader's log. The follower truncates with
    /// `Partition::truncate_for` and fetches again. The fetch acknowledges nothing.
    ///
    /// The leader also sends this, with its own epoch and log start offset, to reset a follower whose log cannot be
    /// completed by appending.
    Diverged {
        /// The largest epoch in the leader's log that does not exceed the follower's, or `None` if the leader's log
        /// starts with a higher epoch.
        epoch: Option<LeaderEpoch>,
        /// The end offset of that epoch in the leader's log.
        end_offset: Offset,
    },
}

/// A snapshot of a follower replica: its leader and the state of its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerSnapshot {
    /// The leader's broker id.
    pub leader: BrokerId,
    /// The leader's epoch.
    pub leader_epoch: LeaderEpoch,
    /// Whether the latest metadata has the replica in the ISR. In-sync replicas do not share a stream with replicas
    /// that are catching up.
    pub in_sync: bool,
    /// Whether the replica cannot accept records at the moment, for example because its disk is full.
    pub lacks_room: bool,
    /// The state of the replica's log.
    pub position: LogPosition,
    /// How far the replica has compacted its log.
    pub compaction: CompactionProgress,
    /// Set while the replica waits for its turn on a saturated disk: the limit on that disk's unsynced bytes.
    pub awaited_write_limit: Option<u64>,
}

/// A consistent snapshot of a leader's epoch and offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderOffsets {
    /// The leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// The log end offset.
    pub log_end: Offset,
    /// The high watermark.
    pub high_watermark: Offset,
    /// The log start offset.
    pub log_start: Offset,
    /// The offsets below which followers may remove transaction markers and tombstones during compaction, because every
    /// replica has compacted that far.
    pub removal: TombstoneRemovalBounds,
}

/// Batches read for a follower.
#[derive(Clone, Debug)]
pub struct BatchesForFollower {
    /// Complete batches as stored in the log. Empty if there are no records after `base`.
    pub batches: BatchChunks,
    /// The base offset of the first batch, or the requested offset if there is no batch.
    pub base: Offset,
    /// The offset after the last batch.
    pub next: Offset,
    /// The leader's high watermark at the time of the read.
    pub high_watermark: Offset,
    /// The leader's log start at the time of the read.
    pub log_start: Offset,
}

/// A listener that is notified when a partition's offsets or role change.
///
/// It is called often, on disk and flush threads, with only the partition's listener lock held. An implementation must
/// return immediately, and must not subscribe or unsubscribe. It typically adds the partition to a set and wakes a
/// task. Several changes may be coalesced into one call.
pub trait ProgressListener: Send + Sync {
    /// The partition's log end, durable offset, high watermark or role has changed.
    fn progressed(&self, partition: TopicPartition);

    /// The leader's high watermark has advanced, and its log end and role are unchanged.
    fn committed(&self, partition: TopicPartition) {
        self.progressed(partition);
    }
}

/// The component that fetches from leaders on behalf of this broker's follower replicas.
pub trait ReplicaFetcher: Send + Sync {
    /// Sets the leader, epoch and position from which the replica fetches, replacing any earlier assignment. `None`
    /// stops fetching.
    ///
    /// This is called on a disk thread, in the order of the role changes, and must not block. The partition itself
    /// rejects data of an earlier epoch that arrives later.
    fn update(&self, partition: TopicPartition, following: Option<FollowerSnapshot>);

    /// Applies `num.replica.fetchers`, and spreads the partitions again if it has changed. Not blocking.
    fn set_fetchers_per_leader(&self, count: usize);
}

/// An ISR change that a leader proposes to the controller. It is a compare-and-set on the leader epoch and the
/// partition epoch (KIP-497).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlterIsr {
    /// The proposed ISR in ascending order of broker id, with the broker epoch that the leader knows for each member
    /// (KIP-903).
    pub new_isr: Vec<(BrokerId, BrokerEpoch)>,
    /// The proposing leader's epoch.
    pub leader_epoch: LeaderEpoch,
    /// The latest partition epoch that the leader knows.
    pub partition_epoch: PartitionEpoch,
}

/// The partition's state after the controller has accepted an [`AlterIsr`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlteredPartition {
    /// The leader, if there is one.
    pub leader: Option<BrokerId>,
    /// The leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// The new partition epoch, or the old one if nothing had to change.
    pub partition_epoch: PartitionEpoch,
    /// The in-sync replicas.
    pub isr: Vec<BrokerId>,
}

/// The reason why an [`AlterIsr`] did not succeed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IsrError {
    /// The controller rejected the request, which changed nothing.
    #[error("the controller rejected the ISR change: {0}")]
    Refused(ErrorCode),
    /// No response arrived. The change may have been applied, or may still be.
    #[error("the outcome of the ISR change is unknown")]
    Unknown,
}

/// The channel through which leaders send ISR changes to the controller. The broker implements it on its controller
/// session, and batches the changes of many partitions into one request.
pub trait IsrChannel: Send + Sync {
    /// Proposes a change and returns its outcome. A partition has at most one proposal in flight. A proposal with an
    /// unknown outcome is retried unchanged. It takes effect at most once, because it is a compare-and-set.
    fn propose(
        &self,
        partition: TopicPartition,
        change: AlterIsr,
    ) -> BoxFuture<'static, Result<AlteredPartition, IsrError>>;
}

/// The reason why the controller has not confirmed the assignment of a replica to a log directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DirectoryAssignmentError {
    /// The controller rejected the request and recorded nothing.
    #[error("the controller rejected the log directory assignment: {0}")]
    Refused(ErrorCode),
    /// No response arrived. The assignment may have been recorded, or may still be.
    #[error("the outcome of the log directory assignment is unknown")]
    Unknown,
}

/// The channel through which replicas report their log directories to the controller (KIP-858). The broker implements
/// it.
pub trait LogDirAssignmentChannel: Send + Sync {
    /// Asks the controller to record that this broker's replica is in `directory`. The request is idempotent.
    fn assign(
        &self,
        partition: TopicPartition,
        directory: DirectoryId,
    ) -> BoxFuture<'static, Result<(), DirectoryAssignmentError>>;
}
