//! The uploaded records that only followers still have, because the leader has skipped them. The leader reads them back, repairs
//! their objects and evicts them like its own.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use protocol::batch::BatchHeader;
use protocol::grpc::v1::{RelayTieredFollowerReply, RelayTieredFollowerRequest, TieredFollowerAction};
use protocol::{BrokerId, Offset, ProducerId, TopicPartition};
use replication::TierPeers;
use storage::format::TransactionIndexEntry;
use storage::{ProducerState, SegmentSpan};
use tokio::time::timeout;

use super::{PartitionArchiver, StepContext};
use crate::context::TaskError;
use crate::leader_log::{LeaderLog, LeaderPosition};

/// How long a follower that does not respond delays the partition's uploads.
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(2);

/// A follower's log, which stands in for the leader's.
pub(super) struct FollowerLog {
    peers: Arc<dyn TierPeers>,
    id: BrokerId,
    tp: TopicPartition,
    /// Whether its records are known to be the uploaded ones. Nothing is uploaded from a follower that may have diverged.
    matches_store: bool,
    /// The leader's position, with the follower's start and last stable offset.
    position: Mutex<LeaderPosition>,
}

impl FollowerLog {
    pub(super) fn last_position(&self) -> LeaderPosition {
        *self.position.lock()
    }

    /// Whether the batch before `end` has the epoch that the manifest lists. All earlier batches then match too.
    async fn has_uploaded_epoch(&self, step: &StepContext<'_>, end: Offset) -> Option<bool> {
        let reader = &step.tier.store.as_ref()?.reader;
        let manifest = reader
            .readable_manifest(step.pointer.manifest.as_ref()?)
            .await
            .ok()?;
        let uploaded = manifest
            .0
            .epochs
            .iter()
            .rfind(|start| start.start_offset < end.get())?
            .epoch;
        let last = BatchHeader::parse(&self.read(Offset(end.get() - 1)..end).await.ok()?).ok()?;
        Some(last.leader_epoch.get() == uploaded)
    }

    async fn call(
        &self,
        action: TieredFollowerAction,
        range: Range<Offset>,
    ) -> Result<RelayTieredFollowerReply, TaskError> {
        let request = RelayTieredFollowerRequest {
            hello: None,
            topic_id: self.tp.topic_id.to_vec().into(),
            partition: self.tp.partition.get(),
            leader_epoch: self.last_position().epoch.get(),
            action: action.into(),
            from: range.start.get(),
            until: range.end.get(),
        };
        let reply = self.peers.use_follower(self.id, request).await;
        let reply = reply.map_err(|why| TaskError::Log(format!("broker {}: {why}", self.id)))?;
        let mut position = self.position.lock();
        position.start = Offset(reply.local_start_offset);
        position.stable = if self.matches_store {
            Offset(reply.last_stable_offset)
        } else {
            position.start
        };
        Ok(reply)
    }
}

impl LeaderLog for FollowerLog {
    fn position(&self) -> Option<LeaderPosition> {
        Some(self.last_position())
    }

    fn may_predate_compaction(&self) -> bool {
        true
    }

    async fn segments(&self) -> Result<Vec<(SegmentSpan, i64)>, TaskError> {
        Err(TaskError::Log(
            "only the leader's segments decide about retention".to_owned(),
        ))
    }

    async fn read(&self, range: Range<Offset>) -> Result<Bytes, TaskError> {
        Ok(self.call(TieredFollowerAction::Read, range).await?.batches)
    }

    async fn transactions(
        &self,
        range: Range<Offset>,
    ) -> Result<(Vec<TransactionIndexEntry>, ProducerState), TaskError> {
        let reply = self.call(TieredFollowerAction::Transactions, range).await?;
        let aborted = reply.aborted.iter().map(|aborted| TransactionIndexEntry {
            producer_id: ProducerId(aborted.producer_id),
            first_offset: Offset(aborted.first_offset),
            last_offset: Offset(aborted.marker_offset),
            // A footer does not store it.
            last_stable_offset: Offset::ZERO,
        });
        let producers = ProducerState::from_snapshot(&reply.producer_snapshot)
            .map_err(|error| TaskError::Log(error.to_string()))?;
        Ok((aborted.collect(), producers))
    }

    async fn evict_below(&self, offset: Offset) -> Result<(), TaskError> {
        // A follower's failure must not hold back uploads.
        if let Err(error) = self.call(TieredFollowerAction::Evict, offset..offset).await {
            tracing::warn!(partition = %self.tp, %error, "cannot evict a follower's uploaded records; will retry");
        }
        Ok(())
    }
}

impl PartitionArchiver {
    /// Finds the follower with the most records below the leader's log. One that has none is not asked again until it restarts or
    /// the partition changes.
    pub(super) async fn longest_follower(
        &mut self,
        step: &StepContext<'_>,
        log: &impl LeaderLog,
        leader: LeaderPosition,
    ) -> Option<FollowerLog> {
        let (peers, partition) = (log.peers()?, step.image.partition(self.tp)?);
        if leader.start == Offset::ZERO {
            return None;
        }
        let mut longer = Vec::new();
        for &id in &partition.replicas {
            let broker = step.image.brokers.get(&id);
            let Some(broker) = broker.filter(|broker| !broker.fenced && partition.leader != Some(id)) else {
                continue;
            };
            let epochs = (broker.epoch, partition.partition_epoch);
            if self.aligned_followers.get(&id) == Some(&epochs) {
                continue;
            }
            let mut follower = FollowerLog {
                peers: Arc::clone(&peers),
                id,
                tp: self.tp,
                matches_store: partition.isr.contains(&id),
                position: Mutex::new(leader),
            };
            let describe = follower.call(TieredFollowerAction::Describe, leader.start..leader.start);
            let Ok(Ok(reply)) = timeout(DESCRIBE_TIMEOUT, describe).await else {
                continue;
            };
            if reply.follows_evictions {
                self.aligned_followers.insert(id, epochs);
            } else if leader.start <= step.pointer.log_start {
                follower.evict_below(leader.start).await.ok()?;
            } else if reply.local_start_offset < reply.last_stable_offset {
                let end = Offset(reply.last_stable_offset).min(step.pointer.end());
                if !follower.matches_store && follower.has_uploaded_epoch(step, end).await == Some(true) {
                    (follower.matches_store, follower.position.get_mut().stable) = (true, end);
                }
                longer.push(follower);
            }
        }
        longer
            .into_iter()
            .min_by_key(|follower| (!follower.matches_store, follower.last_position().start))
    }
}
