//! Record deletion and epoch lookups on partitions that this broker leads.

use std::sync::Arc;

use metadata::configs::TopicSettings;
use protocol::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicPartition};
use replication::{EpochEndOffset, Partition, PartitionReadError, RoleError};
use security::acl::Operation;
use tokio::time::{Instant, timeout_at};

use crate::service::{AuthorizationGrant, CallerScopedBrokerService, TopicRef};

impl CallerScopedBrokerService {
    /// Deletes the records before `up_to`, or all committed records, and returns the new log start offset. Waits until
    /// every live replica has deleted them, so that a failover cannot bring them back. After REQUEST_TIMED_OUT the
    /// deletion still takes effect.
    pub async fn delete_records(
        &self,
        topic: &TopicRef,
        partition: PartitionIndex,
        up_to: Option<Offset>,
        deadline: Instant,
    ) -> Result<Offset, ErrorCode> {
        let replica = self.purgeable(topic, partition)?;
        if up_to.is_some_and(|offset| offset.get() < 0) {
            return Err(ErrorCode::OffsetOutOfRange);
        }
        let deleting = async {
            if replica.tier_pointer().is_some() {
                // `purgeable` has authorized the deletion.
                return self
                    .broker(AuthorizationGrant::FREE)
                    .tiering
                    .delete_records(&replica, up_to)
                    .await;
            }
            let low_watermark = replica
                .delete_records(up_to)
                .await
                .map_err(PartitionReadError::code)?;
            replica
                .deleted_by_all(low_watermark)
                .await
                .map_err(PartitionReadError::code)?;
            Ok(low_watermark)
        };
        match timeout_at(deadline, deleting).await {
            Ok(deleted) => deleted,
            Err(_) => Err(ErrorCode::RequestTimedOut),
        }
    }

    /// The local replica, if the caller may delete its records and the topic permits deletion.
    fn purgeable(&self, topic: &TopicRef, partition: PartitionIndex) -> Result<Arc<Partition>, ErrorCode> {
        let view = self.view();
        let topic = view.topic(topic, Operation::Delete)?;
        if topic.name.is_internal() {
            return Err(ErrorCode::InvalidTopicException);
        }
        let tp = TopicPartition::new(topic.id, partition);
        let broker = self.broker(topic.grant);
        let replica = broker.replicas.partition(tp)?;
        let image = view.whole(topic.grant);
        let settings = TopicSettings::resolve(image, &topic.name, &broker.config.node_defaults);
        // In a compact-only topic, only compaction removes records. A mirror follows its source's log start offset.
        if settings.cleanup_policy.delete && image.mirrors.unpromoted(topic.id).is_none() {
            Ok(replica)
        } else {
            Err(ErrorCode::PolicyViolation)
        }
    }

    /// The end offset of `epoch` in the leader's log. `current` is the leader epoch that the caller believes is
    /// current.
    pub async fn end_of_epoch(
        &self,
        topic: &TopicRef,
        partition: PartitionIndex,
        epoch: LeaderEpoch,
        current: Option<LeaderEpoch>,
    ) -> Result<Option<EpochEndOffset>, ErrorCode> {
        let view = self.view();
        let (id, grant) = if view.may_with_cluster(Operation::ClusterAction) {
            let grant = self.authorize_cluster(Operation::ClusterAction)?;
            (topic.look_up(view.whole(grant))?.id, grant)
        } else {
            let topic = view.topic(topic, Operation::Describe)?;
            (topic.id, topic.grant)
        };
        let replica = self
            .broker(grant)
            .replicas
            .partition(TopicPartition::new(id, partition))?;
        replica
            .end_offset_for_epoch_in_all_tiers(epoch, current)
            .await
            .map_err(RoleError::code)
    }
}
