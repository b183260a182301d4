//! Implements the streams' partition traits for the replica manager.

use std::collections::HashMap;
use std::future::ready;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::BoxFuture;
use metadata::ClusterImage;
use protocol::{BrokerEpoch, BrokerId, ErrorCode, LeaderEpoch, TopicPartition};
use smallvec::SmallVec;
use storage::{AppendTimes, CompactionProgress, NextWork, PREFETCH_GROUP, prefetch_all, prefetch_shared};

use super::AppendCompletion;
use super::ports::{FollowerPartitions, LeaderPartitions, StreamPartitions};
use super::stream_state::{
    FollowerAppendJob, FollowerPartitionLookup, FollowerReadRequest, FollowerTruncation,
    FollowerTruncationJob,
};
use crate::catch_up_pace::PacedCopy;
use crate::hasher::FastHasher;
use crate::partition::ReplicatedAppendOutcome;
use crate::{
    BatchesForFollower, FollowerFetch, FollowerFetchDecision, FollowerFetchError, FollowerSnapshot,
    LeaderOffsets, ListenerSubscription, Partition, ProgressListener, ReplicaManager, RoleError,
};

impl StreamPartitions for ReplicaManager {
    fn image(&self) -> Arc<ClusterImage> {
        Self::image(self)
    }

    fn for_leader_stream(self: Arc<Self>) -> Box<dyn LeaderPartitions> {
        Box::new(StreamReplicas::new(self))
    }

    fn for_follower_stream(self: Arc<Self>) -> Box<dyn FollowerPartitions> {
        Box::new(StreamReplicas::new(self))
    }
}

/// The replicas of one stream. A stream needs a replica several times for each batch, and all cores would contend for the
/// lock of the manager's map.
struct StreamReplicas {
    manager: Arc<ReplicaManager>,
    /// The references are weak, so that a stalled stream keeps no deleted replica alive.
    subscribed: HashMap<TopicPartition, (Weak<Partition>, ListenerSubscription), FastHasher>,
}

impl StreamReplicas {
    fn new(manager: Arc<ReplicaManager>) -> Self {
        let subscribed = HashMap::default();
        Self { manager, subscribed }
    }

    /// Returns the replica that the stream is subscribed to, unless the manager has removed or replaced it.
    fn remembered(&self, partition: TopicPartition) -> Option<Arc<Partition>> {
        let (replica, _) = self.subscribed.get(&partition)?;
        replica.upgrade().filter(|replica| replica.is_hosted())
    }

    /// Returns the same as [`ReplicaManager::partition`].
    fn partition(&self, partition: TopicPartition) -> Result<Arc<Partition>, ErrorCode> {
        self.remembered(partition)
            .map_or_else(|| self.manager.partition(partition), Ok)
    }

    fn prefetch_remembered(&self, work: NextWork, partitions: &mut dyn Iterator<Item = TopicPartition>) {
        let known = partitions.filter_map(|partition| Some(&self.subscribed.get(&partition)?.0));
        let known: SmallVec<_, PREFETCH_GROUP> = known.collect();
        if known.len() < 2 {
            return;
        }
        // An upgrade waits for the replica's reference count.
        known.iter().for_each(|replica| prefetch_shared(replica.as_ptr()));
        let replicas: SmallVec<_, PREFETCH_GROUP> = known.into_iter().filter_map(Weak::upgrade).collect();
        prefetch_all(work, replicas.iter().map(|replica| &**replica));
    }

    fn remember(
        &mut self,
        partition: TopicPartition,
        subscribe: impl FnOnce(&Partition) -> ListenerSubscription,
    ) {
        if let Ok(replica) = self.partition(partition) {
            let entry = (Arc::downgrade(&replica), subscribe(&replica));
            self.subscribed.insert(partition, entry);
        }
    }
}

impl LeaderPartitions for StreamReplicas {
    fn prefetch(&self, work: NextWork, partitions: &mut dyn Iterator<Item = TopicPartition>) {
        self.prefetch_remembered(work, partitions);
    }

    fn image(&self) -> Arc<ClusterImage> {
        self.manager.image()
    }

    fn fetch(
        &self,
        from: BrokerId,
        broker_epoch: BrokerEpoch,
        partition: TopicPartition,
        fetch: &FollowerFetch,
    ) -> Result<FollowerFetchDecision, ErrorCode> {
        self.partition(partition)?
            .on_follower_fetch(from, broker_epoch, fetch)
            .map_err(|refused| {
                tracing::debug!(%partition, follower = %from, %refused, "rejected a follower's fetch");
                FollowerFetchError::code(refused)
            })
    }

    fn on_status(
        &self,
        from: BrokerId,
        partition: TopicPartition,
        leader_epoch: LeaderEpoch,
        lacks_room: bool,
    ) {
        // If there is no such replica, the fetch that follows reports the error.
        if let Ok(replica) = self.partition(partition) {
            replica.on_follower_condition(from, leader_epoch, lacks_room);
        }
    }

    fn on_compaction(
        &self,
        from: BrokerId,
        partition: TopicPartition,
        leader_epoch: LeaderEpoch,
        progress: CompactionProgress,
    ) {
        if let Ok(replica) = self.partition(partition) {
            replica.on_follower_compaction(from, leader_epoch, progress);
        }
    }

    fn positions(&self, partition: TopicPartition) -> Result<LeaderOffsets, ErrorCode> {
        self.partition(partition)?.leading().map_err(RoleError::code)
    }

    fn append_times(&self, partition: TopicPartition, leader_epoch: LeaderEpoch) -> Option<AppendTimes> {
        self.partition(partition).ok()?.append_times(leader_epoch)
    }

    fn throttled_for(&self, follower: BrokerId, partition: TopicPartition) -> Duration {
        let Ok(replica) = self.partition(partition) else {
            return Duration::ZERO;
        };
        let delay = replica.send_delay(follower);
        if !delay.is_zero() {
            replica
                .shared()
                .catch_up_paces
                .on_throttled(PacedCopy::Follower(follower), delay);
        }
        delay
    }

    fn share_of_heartbeat(&self, partitions: usize) -> usize {
        self.manager.share_of_tick(partitions)
    }

    fn on_follower_throttled(&self, follower: BrokerId, delay: Duration) {
        self.manager
            .catch_up_paces()
            .on_throttled(PacedCopy::Follower(follower), delay);
    }

    fn sent(&self, follower: BrokerId, partition: TopicPartition, bytes: u64, new_bytes: u64) {
        if let Ok(replica) = self.partition(partition) {
            replica.sent(follower, bytes);
            let (paces, copy) = (&replica.shared().catch_up_paces, PacedCopy::Follower(follower));
            paces.on_queued(copy, replica.take_copy_queued());
            paces.on_copied(copy, new_bytes);
        }
    }

    fn read_cached(&self, order: &FollowerReadRequest) -> Option<BatchesForFollower> {
        self.partition(order.partition)
            .ok()?
            .read_tail(order.from, order.max_bytes, order.leader_epoch)
    }

    fn read(&self, order: FollowerReadRequest) -> BoxFuture<'static, Result<BatchesForFollower, ErrorCode>> {
        let replica = self.partition(order.partition);
        Box::pin(async move {
            replica?
                .read_for_follower(order.from, order.max_bytes, order.leader_epoch)
                .await
        })
    }

    fn subscribe(&mut self, partition: TopicPartition, listener: Arc<dyn ProgressListener>) {
        self.remember(partition, |replica| replica.subscribe_log(listener));
    }

    fn is_subscribed(&self, partition: TopicPartition) -> bool {
        self.remembered(partition).is_some()
    }

    fn unsubscribe(&mut self, partition: TopicPartition) {
        self.subscribed.remove(&partition);
    }
}

impl FollowerPartitionLookup for StreamReplicas {
    fn prefetch(&self, work: NextWork, partitions: &mut dyn Iterator<Item = TopicPartition>) {
        self.prefetch_remembered(work, partitions);
    }

    fn following(&self, partition: TopicPartition) -> Option<FollowerSnapshot> {
        self.partition(partition).ok()?.following()
    }

    fn paused_for(&self, partition: TopicPartition) -> Duration {
        self.partition(partition)
            .map_or(Duration::ZERO, |replica| replica.receive_delay())
    }
}

impl FollowerPartitions for StreamReplicas {
    fn image(&self) -> Arc<ClusterImage> {
        self.manager.image()
    }

    fn append(&self, append: FollowerAppendJob, completion: AppendCompletion) {
        let Ok(replica) = self.partition(append.partition) else {
            return completion.finish(false);
        };
        replica.contain_panic(|| append_to(&replica, append, completion));
    }

    fn repair(&self, work: FollowerTruncationJob) -> BoxFuture<'static, bool> {
        let Ok(replica) = self.partition(work.partition) else {
            return Box::pin(ready(false));
        };
        let containing = Arc::clone(&replica);
        let repairing = async move {
            let outcome = match work.repair {
                FollowerTruncation::Truncate { epoch, end_offset } => {
                    let diverged = (epoch, end_offset);
                    replica
                        .truncate_for(work.leader_epoch, work.validated, diverged)
                        .await
                }
                FollowerTruncation::Restart { log_start } => {
                    replica.restart_at(work.leader_epoch, log_start).await
                }
                FollowerTruncation::StepOverDamage => replica.step_over_damage(work.leader_epoch).await,
                FollowerTruncation::SkipTiered => replica.skip_tiered(work.leader_epoch).await,
            };
            if let Err(error) = &outcome {
                tracing::debug!(partition = %work.partition, %error, "cannot truncate the follower's log to match the leader");
            }
            outcome.is_ok()
        };
        let repairing = containing.contain_panic_of(repairing);
        Box::pin(async move { repairing.await.unwrap_or(false) })
    }

    fn subscribe(&mut self, partition: TopicPartition, listener: Arc<dyn ProgressListener>) {
        self.remember(partition, |replica| replica.subscribe_append(listener));
    }

    fn unsubscribe(&mut self, partition: TopicPartition) {
        self.subscribed.remove(&partition);
    }
}

fn append_to(replica: &Partition, append: FollowerAppendJob, completion: AppendCompletion) {
    let partition = append.partition;
    if let Some(bounds) = append.removal {
        replica.on_leader_removal_bounds(append.leader_epoch, bounds);
    }
    if let Some(times) = append.append_times.as_deref().and_then(AppendTimes::from_bytes) {
        replica.on_leader_append_times(append.leader_epoch, &times);
    }
    let bytes = append.batches.len();
    replica.received(bytes as u64);
    // If the batches are discarded, dropping `completion` makes the stream fetch them again.
    replica.in_follower_turn(bytes, append.previous, append.high_watermark, || {
        replica.append_replicated_then(
            append.leader_epoch,
            append.previous,
            append.batches,
            append.high_watermark,
            append.log_start,
            move |outcome| match outcome {
                ReplicatedAppendOutcome::NeedsNoWakeUp => completion.succeed_without_wake_up(),
                ReplicatedAppendOutcome::Finished(Ok(())) => completion.finish(true),
                ReplicatedAppendOutcome::Finished(Err(error)) => {
                    tracing::debug!(%partition, %error, "failed to append replicated batches");
                    completion.finish(false);
                }
            },
        );
    });
}
