//! Applies the metadata records of mirror links to an image.

use std::sync::Arc;

use protocol::grpc::v1::{
    LeaderEpochRecord, MirrorLinkRecord, MirrorOwnershipRecord, MirrorPartitionRecord, MirrorTopicRecord,
    MirrorTopicState, ProducerIdRangeRecord, ReadOnlyTopicRecord,
};
use protocol::{ClusterId, LeaderEpoch, PartitionEpoch, ProducerId};

use super::{MirrorLink, MirrorPartition, MirrorTopic};
use crate::image_apply::{RecordApplyResult, contradiction};
use crate::{ClusterImage, access, records};

impl ClusterImage {
    pub(crate) fn raise_leader_epoch(&mut self, record: &LeaderEpochRecord) -> RecordApplyResult {
        let tp = records::topic_partition(&record.topic_id, record.partition)?;
        let topic = self.topics.get_mut(&tp.topic_id).map(Arc::make_mut);
        let Some(partition) = topic.and_then(|topic| topic.partitions.get_mut(&tp.partition)) else {
            return contradiction(format!("partition {tp} does not exist"));
        };
        let (old, new) = (partition.leader_epoch, LeaderEpoch(record.leader_epoch));
        if new <= old {
            return contradiction(format!("{tp}: leader epoch {new} is not above {old}"));
        }
        let Some(partition_epoch) = partition.partition_epoch.get().checked_add(1) else {
            return contradiction(format!("{tp}: the partition's epochs are exhausted"));
        };
        let partition = Arc::make_mut(partition);
        partition.leader_epoch = new;
        partition.partition_epoch = PartitionEpoch(partition_epoch);
        Ok(())
    }

    pub(crate) fn set_producer_id_range(&mut self, record: ProducerIdRangeRecord) -> RecordApplyResult {
        let (old, new) = (self.producer_id_range_start, ProducerId(record.start));
        if new < old {
            return contradiction(format!(
                "the range of producer ids cannot move from {old} down to {new}"
            ));
        }
        self.producer_id_range_start = new;
        self.shared_producer_ids_end = ProducerId(record.shared_ids_end);
        self.next_producer_id = self.next_producer_id.max(new);
        Ok(())
    }

    pub(crate) fn set_mirror_link(&mut self, record: &MirrorLinkRecord) -> RecordApplyResult {
        let (name, mirrors) = (&record.name, &mut self.mirrors);
        let Some(settings) = &record.settings else {
            let Some(link) = mirrors.links.remove(name) else {
                return contradiction(format!("mirror link {name:?} does not exist"));
            };
            for acl in link.acls.iter().filter(|acl| self.acls.contains(acl)) {
                mirrors
                    .orphaned_acls
                    .insert(acl.clone(), link.source_cluster_id.clone());
            }
            let topics: Vec<_> = mirrors.topics_of(name).map(|(id, _)| id).collect();
            for id in topics {
                mirrors.detach_topic(id);
            }
            return Ok(());
        };
        let source_cluster_id =
            ClusterId::new(&record.source_cluster_id).map_err(|error| error.to_string())?;
        let (old, differences) = (mirrors.links.get(name), record.differences.clone().map(Arc::new));
        let owned = old.map(|old| (old.acls.clone(), old.quotas.clone()));
        let (acls, quotas) = owned.unwrap_or_default();
        let names = old.map(|old| (old.deleted_topics.clone(), old.local_topics.clone()));
        let (mut deleted_topics, mut local_topics) = names.unwrap_or_default();
        deleted_topics.extend(record.deleted_topics.iter().cloned());
        local_topics.extend(record.local_topics.iter().cloned());
        let link = MirrorLink {
            settings: Arc::new(settings.clone()),
            source_cluster_id,
            paused: record.paused,
            deleted_topics,
            local_topics,
            acls,
            quotas,
            group_settings: old.map_or_default(|old| old.group_settings.clone()),
            differences: differences
                .or_else(|| Some(Arc::clone(&old?.differences)))
                .unwrap_or_default(),
        };
        mirrors.links.insert(name.clone(), link);
        Ok(())
    }

    pub(crate) fn set_mirror_topic(&mut self, record: &MirrorTopicRecord) -> RecordApplyResult {
        let id = records::topic_id(&record.topic_id)?;
        let state = MirrorTopicState::try_from(record.state)
            .map_err(|_| format!("{} is not a state of a mirror topic", record.state))?;
        let topic = MirrorTopic {
            link: record.link.clone(),
            source_topic_id: records::topic_id(&record.source_topic_id)?,
            state,
            since_ms: record.since_ms,
            demoted: record.demoted,
            promotion: record.promotion.clone(),
        };
        if !self.topics.contains_key(&id) {
            return contradiction(format!("topic {id} does not exist"));
        }
        if !self.mirrors.links.contains_key(&topic.link) {
            return contradiction(format!("mirror link {:?} does not exist", topic.link));
        }
        if topic.is_promoted() != topic.promotion.is_some() {
            return contradiction(format!(
                "topic {id} must have a promotion point exactly if it is promoted"
            ));
        }
        if let (Some(link), Some(restored)) = (self.mirrors.links.get_mut(&topic.link), self.topics.get(&id))
        {
            link.deleted_topics.remove(restored.name.as_str());
        }
        self.mirrors.topics.insert(id, Arc::new(topic));
        Ok(())
    }

    pub(crate) fn set_mirror_partition(&mut self, record: &MirrorPartitionRecord) -> RecordApplyResult {
        let tp = records::topic_partition(&record.topic_id, record.partition)?;
        if self.partition(tp).is_none() || !self.mirrors.topics.contains_key(&tp.topic_id) {
            return contradiction(format!("{tp} is not a partition of a mirror link"));
        }
        if record.truncation.is_some() && self.mirrors.unpromoted(tp.topic_id).is_none() {
            return contradiction(format!("{tp} is promoted and cannot be truncated"));
        }
        let partition = MirrorPartition {
            truncation: record.truncation,
            truncated_ms: record.truncated_ms,
            emptied: record.emptied,
            common_end: record.common_end,
            diverged: record.diverged.clone(),
            copy: record.copy.unwrap_or_default(),
            tombstone_horizon_ms: record.tombstone_horizon_ms,
        };
        self.mirrors.partitions.insert(tp, Arc::new(partition));
        Ok(())
    }

    pub(crate) fn set_mirror_ownership(&mut self, record: &MirrorOwnershipRecord) -> RecordApplyResult {
        let Some(link) = self.mirrors.links.get_mut(&record.link) else {
            return contradiction(format!("mirror link {:?} does not exist", record.link));
        };
        if let Some(setting) = &record.group_setting {
            let id = (setting.resource_name.clone(), setting.key.clone());
            match &setting.value {
                Some(value) => link.group_settings.insert(id, value.clone()),
                None => link.group_settings.remove(&id),
            };
        } else if let Some(acl) = &record.acl {
            let acl = access::acl_from_wire(acl)?;
            if record.removed {
                link.acls.remove(&acl);
            } else {
                link.acls.insert(acl);
            }
        } else {
            let entity = access::entity_from_record(record.quota_entity.as_ref());
            let quota = (entity, access::quota_key(&record.quota_key)?);
            if record.removed {
                link.quotas.remove(&quota);
            } else {
                link.quotas.insert(quota);
            }
        }
        Ok(())
    }

    pub(crate) fn set_read_only(&mut self, record: &ReadOnlyTopicRecord) -> RecordApplyResult {
        let id = records::topic_id(&record.topic_id)?;
        if !self.topics.contains_key(&id) {
            return contradiction(format!("topic {id} does not exist"));
        }
        if record.read_only {
            self.mirrors.read_only_topics.insert(id);
        } else {
            self.mirrors.read_only_topics.remove(&id);
        }
        Ok(())
    }
}
