//! Creates mirror topics, and keeps their partition counts, configuration and leader epochs in step with the source.

use metadata::configs::{NodeDefaults, TopicSettings};
use metadata::mirrors::{self, MirrorLink, MirrorTopic};
use metadata::{ClusterImage, Topic};
use protocol::grpc::v1::{
    AlterConfig, AlterConfigsRequest, AlterConfigsResource, ConfigOp, ConfigResourceType, MetadataRecord,
    MirrorTopicState, NewPartitions, NewTopic, RaiseEpochChange, SyncTopicChange,
};
use protocol::{CONSUMER_OFFSETS, PartitionIndex, TRANSACTION_STATE, TopicId, TopicPartition};

use super::{ChangeResult, EPOCH_HEADROOM, LinkDecision, MirrorError, epoch_above};
use crate::decisions::topics::{new_capped_topic_records, new_partition_records, new_topic_records};
use crate::decisions::{MAX_PARTITIONS_PER_REQUEST, TopicError, alter_configs_without_policies};

/// The most partitions that one change adds. A larger topic reaches its size over several changes.
const MAX_NEW_PARTITIONS: i32 = MAX_PARTITIONS_PER_REQUEST as i32;

impl LinkDecision<'_> {
    pub(super) fn sync_topic(self, change: &SyncTopicChange) -> ChangeResult {
        let link = self.running_link()?;
        let source_id = TopicId::from_slice(&change.source_topic_id).filter(|id| !id.is_zero());
        let source_id =
            source_id.ok_or_else(|| MirrorError::Invalid("the source's topic has no id".to_owned()))?;
        if [CONSUMER_OFFSETS, TRANSACTION_STATE].contains(&change.name.as_str()) || change.partitions < 1 {
            return Err(MirrorError::Invalid(
                "an internal or empty topic cannot be mirrored".to_owned(),
            ));
        }
        let (id, present, mut records) = match self.image().topic(&change.name) {
            Some(topic) => (
                topic.id,
                topic.partitions.len() as i32,
                self.update_topic(topic, source_id, change)?,
            ),
            None => {
                // A broker that was down during a deletion would take its old log for a replica of the new topic.
                let is_used = self.image().topics.contains_key(&source_id)
                    || self.image().undelete.topics.contains_key(&source_id)
                    || self.image().deleted_topics.contains(source_id);
                let id = if is_used {
                    (self.inputs.fresh_id)()
                } else {
                    source_id
                };
                (id, 0, self.create_topic(link, id, source_id, change)?)
            }
        };
        let epoch = epoch_above(change.source_leader_epoch, EPOCH_HEADROOM)?;
        let added = present..change.partitions.min(present + MAX_NEW_PARTITIONS);
        for index in added {
            let tp = TopicPartition::new(id, PartitionIndex(index));
            records.push(mirrors::leader_epoch_record(tp, epoch));
            let start = change.start_offsets.get(index as usize).copied();
            let mut partition = mirrors::MirrorPartition::default();
            partition.copy.start_offset = start.filter(|&start| start >= 0);
            partition.copy.first_copy = true;
            records.push(mirrors::partition_record(tp, &partition));
        }
        Ok(records)
    }

    fn create_topic(
        self,
        link: &MirrorLink,
        id: TopicId,
        source_id: TopicId,
        change: &SyncTopicChange,
    ) -> ChangeResult {
        if self.image().mirrors.is_complete(self.name) {
            return Err(MirrorError::Conflict(
                "the link's topics are all promoted, so it copies no new ones".to_owned(),
            ));
        }
        if link.deleted_topics.contains(&change.name) {
            return Err(MirrorError::Conflict(
                "it was promoted and then deleted, so the link does not copy it again".to_owned(),
            ));
        }
        let replication_factor = match link.settings.replication_factor {
            0 => change
                .source_replication_factor
                .min(self.image().brokers.len() as i32)
                .max(1),
            factor => factor,
        };
        let topic = NewTopic {
            name: change.name.clone(),
            partitions: change.partitions.min(MAX_NEW_PARTITIONS),
            replication_factor,
            assignments: Vec::new(),
            configs: change
                .configs
                .iter()
                .filter(|config| config.value.is_some())
                .cloned()
                .collect(),
        };
        let is_capped =
            link.settings.replication_factor == 0 && replication_factor < change.source_replication_factor;
        let create = if is_capped {
            new_capped_topic_records
        } else {
            new_topic_records
        };
        let mut records = create(self.view, &topic, id, self.inputs.seed)?;
        let mirror = MirrorTopic {
            link: self.name.to_owned(),
            source_topic_id: source_id,
            state: MirrorTopicState::Mirroring,
            since_ms: self.inputs.now_ms,
            demoted: false,
            promotion: None,
        };
        records.push(mirrors::topic_record(id, &mirror));
        Ok(records)
    }

    fn update_topic(self, topic: &Topic, source_id: TopicId, change: &SyncTopicChange) -> ChangeResult {
        let (_, mirror) = self.mirror_topic(&topic.id.to_vec())?;
        if mirror.source_topic_id != source_id || !mirror.follows_source() {
            return Err(MirrorError::conflict(
                topic,
                "does not follow that topic of the source",
            ));
        }
        let configs = change.configs.iter().map(|config| AlterConfig {
            key: config.key.clone(),
            op: config
                .value
                .as_ref()
                .map_or(ConfigOp::Delete, |_| ConfigOp::Set)
                .into(),
            value: config.value.clone(),
        });
        let request = AlterConfigsRequest {
            resources: vec![AlterConfigsResource {
                resource_type: ConfigResourceType::Topic.into(),
                resource_name: change.name.clone(),
                configs: configs.collect(),
            }],
            ..AlterConfigsRequest::default()
        };
        let mut altered = alter_configs_without_policies(self.view, &request);
        MirrorError::first_of(altered.reply.into_iter().filter_map(|result| result.error))?;
        let image = self.image().speculate(&altered.records)?;
        altered.records.extend(self.keep_tombstone_horizon(topic, &image));
        let present = topic.partitions.len() as i32;
        if change.partitions > present {
            let more = NewPartitions {
                name: change.name.clone(),
                count: change.partitions.min(present + MAX_NEW_PARTITIONS),
                assignments: Vec::new(),
            };
            let view = crate::decisions::DecisionContext {
                image: &image,
                ..self.view
            };
            altered
                .records
                .extend(new_partition_records(view, &more, self.inputs.seed)?);
        }
        Ok(altered.records)
    }

    /// Records how far the old settings allowed the source to remove tombstones, if those in `next` allow less.
    fn keep_tombstone_horizon(self, topic: &Topic, next: &ClusterImage) -> Vec<MetadataRecord> {
        let [old, new] = [self.image(), next].map(|image| {
            let settings = TopicSettings::resolve(image, &topic.name, &NodeDefaults::default());
            let retention_ms = i64::try_from(settings.delete_retention.as_millis()).unwrap_or(i64::MAX);
            settings
                .cleanup_policy
                .compact
                .then(|| self.inputs.now_ms.saturating_sub(retention_ms))
        });
        let Some(horizon_ms) = old.filter(|_| new < old) else {
            return Vec::new();
        };
        let records = topic.partitions.keys().map(|&index| {
            let tp = TopicPartition::new(topic.id, index);
            let mut partition = next
                .mirrors
                .partitions
                .get(&tp)
                .map_or_default(|old| (**old).clone());
            partition.tombstone_horizon_ms = partition.tombstone_horizon_ms.max(horizon_ms);
            mirrors::partition_record(tp, &partition)
        });
        records.collect()
    }

    pub(super) fn raise_epoch(self, change: &RaiseEpochChange) -> ChangeResult {
        let (topic, mirror) = self.mirror_topic(&change.topic_id)?;
        let tp = TopicPartition::new(topic.id, PartitionIndex(change.partition));
        let partition = self.image().partition(tp);
        let partition =
            partition.ok_or_else(|| TopicError::UnknownName(format!("{}-{}", topic.name, tp.partition)))?;
        if !mirror.follows_source() || partition.leader_epoch.get() > change.source_leader_epoch {
            return Ok(Vec::new());
        }
        let epoch = epoch_above(change.source_leader_epoch, EPOCH_HEADROOM)?;
        Ok(vec![mirrors::leader_epoch_record(tp, epoch)])
    }
}
