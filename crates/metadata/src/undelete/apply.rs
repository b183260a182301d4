//! Applies the records of restorable topics to the cluster image.

use imbl::OrdMap;
use protocol::grpc::v1::{
    MissedMarkerRecord, ReleaseTopicRecord, RetainTopicRecord, TopicDeletionTimeRecord,
};
use protocol::{LeaderEpoch, PartitionIndex, ProducerId, TopicId, TopicPartition};

use super::RestorableTopic;
use crate::image_apply::{LogEntryOrSnapshot, RecordApplyResult, contradiction};
use crate::{ClusterImage, ConfigResource, access, records};

/// The entries of one topic's partitions.
pub(super) fn of_topic<V: Clone>(map: &OrdMap<TopicPartition, V>, id: TopicId) -> OrdMap<TopicPartition, V> {
    let [first, last] = [0, i32::MAX].map(|index| TopicPartition::new(id, PartitionIndex(index)));
    map.range(first..=last)
        .map(|(&tp, value)| (tp, value.clone()))
        .collect()
}

impl ClusterImage {
    pub(crate) fn retain_topic(
        &mut self,
        record: &RetainTopicRecord,
        source: LogEntryOrSnapshot,
    ) -> RecordApplyResult {
        let id = records::topic_id(&record.topic_id)?;
        let Some(topic) = self.topics.get(&id).cloned() else {
            return contradiction(format!("topic {id} does not exist"));
        };
        let configs = self.configs.get(&ConfigResource::Topic(topic.name.clone()));
        let changed_acls = match source {
            // Every later change follows in the log, whichever version has written the deletion.
            LogEntryOrSnapshot::Entry(_) => Some(imbl::OrdSet::new()),
            LogEntryOrSnapshot::Snapshot => record.changed_acls.as_ref().and_then(|changed| {
                let acls = changed.acls.iter().map(access::acl_from_wire);
                acls.collect::<Result<_, _>>().ok()
            }),
        };
        let deleted = RestorableTopic {
            changed_acls,
            topic,
            deleted_ms: None,
            tiered: self.tiering.topics.get(&id).cloned(),
            mirror: record.mirror.clone(),
            elections: of_topic(&self.elections, id),
            log_resets: of_topic(&self.log_resets, id),
            origins: of_topic(&self.assignment_origins, id),
            configs: configs.cloned().unwrap_or_default(),
            is_read_only: self.mirrors.read_only_topics.contains(&id),
        };
        self.undelete.insert(deleted);
        self.detach_topic(id)
    }

    pub(crate) fn set_deletion_time(&mut self, record: &TopicDeletionTimeRecord) -> RecordApplyResult {
        let id = records::topic_id(&record.topic_id)?;
        let Some(mut deleted) = self.undelete.remove(id) else {
            return contradiction(format!("topic {id} is not restorable"));
        };
        deleted.deleted_ms = Some(record.deleted_ms);
        self.undelete.insert(deleted);
        Ok(())
    }

    pub(crate) fn release_topic(&mut self, record: &ReleaseTopicRecord) -> RecordApplyResult {
        let id = records::topic_id(&record.topic_id)?;
        let Some(deleted) = self.undelete.remove(id) else {
            return contradiction(format!("topic {id} is not restorable"));
        };
        self.undelete.markers.remove(&id);
        if !record.restored {
            self.remove_table_with_topic(id, &deleted.configs);
            self.deleted_topics.insert(id);
        }
        Ok(())
    }

    pub(crate) fn add_missed_marker(&mut self, record: &MissedMarkerRecord) -> RecordApplyResult {
        let id = records::topic_id(&record.topic_id)?;
        let key = (
            ProducerId(record.producer_id),
            LeaderEpoch(record.before_leader_epoch),
        );
        self.undelete
            .markers
            .entry(id)
            .or_default()
            .insert(key, record.clone());
        Ok(())
    }
}
