//! The traits through which streams reach the rest of the broker: its identity, the partitions that it leads and the
//! partitions that it follows.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use metadata::ClusterImage;
use protocol::grpc::v1::InternalHello;
use protocol::{BrokerEpoch, BrokerId, ErrorCode, LeaderEpoch, TopicPartition};
use storage::{AppendTimes, CompactionProgress};
use tonic::Status;
use transport::Dialer;

use super::AppendCompletion;
use super::stream_state::{
    FollowerAppendJob, FollowerPartitionLookup, FollowerReadRequest, FollowerTruncationJob,
};
use crate::exchange::{
    BatchesForFollower, FollowerFetch, FollowerFetchDecision, LeaderOffsets, ProgressListener,
};

/// This broker's identity, for the stream handshake.
pub trait LocalBroker: Send + Sync {
    /// Returns the hello (handshake message) to send to broker `expected`.
    fn hello(&self, expected: BrokerId) -> InternalHello;

    /// Validates a peer's hello. It must have the same cluster id and protocol version, and be addressed to this node.
    /// The error names the mismatch.
    fn check(&self, hello: &InternalHello) -> Result<(), Status>;

    /// The epoch of the current registration; `None` before the first.
    fn epoch(&self) -> Option<BrokerEpoch>;

    /// Returns the dialer for connections to other nodes.
    fn dialer(&self) -> Dialer {
        Dialer::plain()
    }
}

/// This broker's replicas. Each stream gets its own access to them, which can remember the stream's partitions.
pub trait StreamPartitions: Send + Sync {
    /// Returns the metadata image that the partitions use.
    fn image(&self) -> Arc<ClusterImage>;

    /// Returns the access for a new stream to a follower.
    fn for_leader_stream(self: Arc<Self>) -> Box<dyn LeaderPartitions>;

    /// Returns the access for a new stream from a leader.
    fn for_follower_stream(self: Arc<Self>) -> Box<dyn FollowerPartitions>;
}

/// One stream's access to the partitions that this broker leads.
pub trait LeaderPartitions: Send {
    /// Announces the next work and its partitions, at most [`storage::PREFETCH_GROUP`].
    fn prefetch(&self, _work: storage::NextWork, _partitions: &mut dyn Iterator<Item = TopicPartition>) {}

    /// Returns the metadata image that the partitions use.
    fn image(&self) -> Arc<ClusterImage>;

    /// Handles a follower's fetch, which is also its acknowledgement.
    fn fetch(
        &self,
        from: BrokerId,
        broker_epoch: BrokerEpoch,
        partition: TopicPartition,
        fetch: &FollowerFetch,
    ) -> Result<FollowerFetchDecision, ErrorCode>;

    /// Handles a follower's status report, before the fetch that carries it.
    fn on_status(
        &self,
        from: BrokerId,
        partition: TopicPartition,
        leader_epoch: LeaderEpoch,
        lacks_room: bool,
    );

    /// Handles a follower's compaction report, before the fetch that carries it.
    fn on_compaction(
        &self,
        _from: BrokerId,
        _partition: TopicPartition,
        _leader_epoch: LeaderEpoch,
        _progress: CompactionProgress,
    ) {
    }

    /// Returns the leader's offsets, all from the same leader epoch.
    fn positions(&self, partition: TopicPartition) -> Result<LeaderOffsets, ErrorCode>;

    /// Returns the log's append times, if this broker leads in `leader_epoch`.
    fn append_times(&self, _partition: TopicPartition, _leader_epoch: LeaderEpoch) -> Option<AppendTimes> {
        None
    }

    /// Returns how long the throttle delays the partition's records for a follower that is catching up. Zero means no
    /// delay.
    fn throttled_for(&self, _follower: BrokerId, _partition: TopicPartition) -> Duration {
        Duration::ZERO
    }

    /// Returns for how many of a stream's `partitions` one heartbeat from the follower counts as a repeat of its last
    /// fetch, which keeps an idle follower in the ISR. Successive heartbeats rotate through the partitions.
    fn share_of_heartbeat(&self, partitions: usize) -> usize {
        partitions
    }

    /// Records that the follower's own throttle has paused its copies for `delay`.
    fn on_follower_throttled(&self, _follower: BrokerId, _delay: Duration) {}

    /// Charges the throttle for bytes that were read for a follower that is catching up. `new_bytes` of them were not sent before.
    fn sent(&self, _follower: BrokerId, _partition: TopicPartition, _bytes: u64, _new_bytes: u64) {}

    /// Returns the batches for a follower if they are in memory.
    fn read_cached(&self, _order: &FollowerReadRequest) -> Option<BatchesForFollower> {
        None
    }

    /// Reads batches for a follower. Dropping the future abandons the read.
    fn read(&self, order: FollowerReadRequest) -> BoxFuture<'static, Result<BatchesForFollower, ErrorCode>>;

    /// Subscribes the listener to every change of the partition that followers need to know. It replaces the
    /// stream's earlier subscription to the partition.
    fn subscribe(&mut self, partition: TopicPartition, listener: Arc<dyn ProgressListener>);

    /// Whether the stream is subscribed to the partition's current replica.
    fn is_subscribed(&self, partition: TopicPartition) -> bool;

    /// Ends the stream's subscription to the partition, if it has one.
    fn unsubscribe(&mut self, partition: TopicPartition);
}

/// One stream's access to the partitions that this broker follows.
pub trait FollowerPartitions: FollowerPartitionLookup + Send {
    /// Returns the metadata image that the partitions use.
    fn image(&self) -> Arc<ClusterImage>;

    /// Queues an append before it returns, so that appends run in call order. The result is reported through `completion`.
    fn append(&self, append: FollowerAppendJob, completion: AppendCompletion);

    /// Truncates or restarts the log. The future must be polled, and reports whether that succeeded.
    fn repair(&self, work: FollowerTruncationJob) -> BoxFuture<'static, bool>;

    /// Subscribes the listener to every change of the partition. It replaces the stream's earlier subscription to it.
    fn subscribe(&mut self, partition: TopicPartition, listener: Arc<dyn ProgressListener>);

    /// Ends the stream's subscription to the partition, if it has one.
    fn unsubscribe(&mut self, partition: TopicPartition);
}
