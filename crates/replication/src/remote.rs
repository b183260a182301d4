//! The traits through which the replicas of tiered partitions reach the object store and their leaders.

use std::collections::{HashMap, HashSet};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU32};
use std::sync::{Arc, OnceLock};

use futures::future::BoxFuture;
use metadata::tiering::TierPointer;
use parking_lot::Mutex;
use protocol::grpc::v1::{RelayTieredFollowerReply, RelayTieredFollowerRequest};
use protocol::{BrokerId, LeaderEpoch, Offset, TopicPartition};
use storage::{ProducerState, ReadCommittedResult, ReadRequest, TimestampedOffset};
use tokio::time::Instant;

use crate::{EpochEndOffset, PartitionReadError};

/// The object store failed, or an object is missing or damaged. The reader has logged the cause.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RemoteReadFailed;

impl From<RemoteReadFailed> for PartitionReadError {
    fn from(_: RemoteReadFailed) -> Self {
        Self::RemoteStorage
    }
}

/// Read access to the records that a [`TierPointer`] names. Records below the pointer's log start offset are ignored.
/// Every future ends within the store's timeouts, plus any wait for cache memory.
pub trait RemoteLogReader: Send + Sync {
    /// Whether the broker has checked its store, and has not found it to be another one than the cluster's. A store that
    /// does not respond may be the right one.
    fn may_be_cluster_store(&self) -> bool;

    /// Whether another cluster owns the store, and may have uploaded records that the partition lacks. It never waits.
    fn may_be_ahead_of(&self, partition: TopicPartition) -> bool;

    /// Whether an object with records from `from` on is missing or has the wrong size. It is also `true` if the store does not
    /// respond within a few seconds.
    fn may_lack_objects(&self, pointer: TierPointer, from: Offset) -> BoxFuture<'static, bool>;

    /// Verifies the checksums of the records in `range` for a few seconds, and returns the offset that it has reached.
    /// It is `None` if an object is missing or damaged, or the store fails.
    fn intact_below(&self, pointer: TierPointer, range: Range<Offset>) -> BoxFuture<'static, Option<Offset>>;

    /// Whether a few seconds of reading find an object with records in `range` that is missing or damaged. It is `None`
    /// if the store fails, or does not list the objects in that time.
    fn finds_loss(&self, pointer: TierPointer, range: Range<Offset>) -> BoxFuture<'static, Option<bool>>;

    /// Reads from memory, and returns `None` if a download is needed first. It never waits.
    fn read_cached(
        &self,
        pointer: &TierPointer,
        request: ReadRequest,
    ) -> Option<Result<ReadCommittedResult, RemoteReadFailed>>;

    /// Downloads what a read at `from` needs. For a short time afterwards, [`Self::read_cached`] returns the records or
    /// the failure.
    fn download(&self, pointer: TierPointer, from: Offset) -> BoxFuture<'static, ()>;

    /// Finds the first record whose timestamp is at least `timestamp`. Blocks that begin at or after `until` need not be
    /// searched.
    fn offset_for_timestamp(
        &self,
        pointer: TierPointer,
        timestamp: i64,
        until: Offset,
    ) -> BoxFuture<'static, Result<Option<TimestampedOffset>, RemoteReadFailed>>;

    /// Finds the largest timestamp of all records.
    fn largest_timestamp(
        &self,
        pointer: TierPointer,
    ) -> BoxFuture<'static, Result<Option<i64>, RemoteReadFailed>>;

    /// Lists the leader epochs of the uploaded records with their first offsets, oldest first.
    fn epochs(
        &self,
        pointer: TierPointer,
    ) -> BoxFuture<'static, Result<Vec<(LeaderEpoch, Offset)>, RemoteReadFailed>>;

    /// Finds the end of a leader epoch, if a later epoch has been uploaded.
    fn end_of_epoch(
        &self,
        pointer: TierPointer,
        epoch: LeaderEpoch,
    ) -> BoxFuture<'static, Result<Option<EpochEndOffset>, RemoteReadFailed>>;
}

/// The state with which a log continues after the uploaded records.
#[derive(Clone, Debug)]
pub struct TieredEnd {
    /// The offset after the last uploaded record, or the leader's local start if the store may lack later records.
    pub offset: Offset,
    /// The producers as of that offset.
    pub producers: ProducerState,
}

/// The channel through which a tiered partition's replicas call each other. It does not need the object store, so
/// replicas are rebuilt during an outage too.
pub trait TierPeers: Send + Sync {
    /// Returns the result of [`Partition::serve_tiered_leader`](crate::Partition::serve_tiered_leader) on `follower`.
    fn use_follower(
        &self,
        follower: BrokerId,
        request: RelayTieredFollowerRequest,
    ) -> BoxFuture<'static, Result<RelayTieredFollowerReply, String>>;

    /// Returns the result of [`Partition::tiered_end`](crate::Partition::tiered_end) on `leader`, or why it failed.
    fn tiered_end(
        &self,
        leader: BrokerId,
        partition: TopicPartition,
        epoch: LeaderEpoch,
    ) -> BoxFuture<'static, Result<TieredEnd, String>>;
}

/// The state that the tiered partitions of a broker share.
#[derive(Default)]
pub(crate) struct SharedTierContext {
    /// Unset on a broker without an object store.
    pub(crate) reader: OnceLock<Arc<dyn RemoteLogReader>>,
    pub(crate) peers: OnceLock<Arc<dyn TierPeers>>,
    /// The fetch offsets whose records are being downloaded.
    pub(crate) downloads: Mutex<HashSet<(TopicPartition, Offset)>>,
    /// For partitions that may have lost an object, the offset below which followers copy all of the leader's local records.
    pub(crate) copied_below: Mutex<HashMap<TopicPartition, Offset>>,
    /// How far the unfinished checks before a skip have read the store, and when.
    pub(crate) skip_checks: Mutex<HashMap<TopicPartition, (Offset, Instant)>>,
    /// When each follower that keeps its outdated log for a lost object first and last found that loss.
    pub(crate) last_copies: Mutex<HashMap<TopicPartition, (Instant, Instant)>>,
    /// `follower.fetch.last.tiered.offset.enable`.
    pub(crate) followers_skip: AtomicBool,
    /// `remote.fetch.max.wait.ms`.
    pub(crate) fetch_wait_ms: AtomicU32,
}
