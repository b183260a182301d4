//! Builds the records of restorable topics.

use protocol::grpc::v1::metadata_record::Record;
use protocol::grpc::v1::{
    ChangedAcls, MetadataRecord, ReleaseTopicRecord, RetainTopicRecord, RetainedMirrorState,
    TopicDeletionTimeRecord, UndeleteByDefaultRecord,
};
use protocol::{TopicId, TopicPartition};

use super::apply::of_topic;
use super::{RestorableTopic, UndeleteImage};
use crate::records::{self, record};
use crate::{AssignmentOrigin, ClusterImage, ConfigResource, access, mirrors, tiering};

/// The record with which a new cluster keeps deleted topics by default.
pub fn by_default_record() -> MetadataRecord {
    record(Record::UndeleteByDefault(UndeleteByDefaultRecord {}))
}

/// The record that deletes a topic of `image` and keeps it restorable.
pub fn retain_record(image: &ClusterImage, id: TopicId) -> MetadataRecord {
    retain_with(id, mirror_state(image, id), None)
}

fn retain_with(
    id: TopicId,
    mirror: Option<RetainedMirrorState>,
    changed_acls: Option<ChangedAcls>,
) -> MetadataRecord {
    let topic_id = id.to_vec().into();
    record(Record::RetainTopic(RetainTopicRecord {
        topic_id,
        mirror,
        changed_acls,
    }))
}

fn mirror_state(image: &ClusterImage, id: TopicId) -> Option<RetainedMirrorState> {
    let topic = image.mirrors.topics.get(&id)?;
    let partitions = of_topic(&image.mirrors.partitions, id).into_iter();
    Some(RetainedMirrorState {
        source_cluster_id: image
            .mirrors
            .links
            .get(&topic.link)?
            .source_cluster_id
            .to_string(),
        topic: Some(topic.to_record(id)),
        partitions: partitions
            .map(|(tp, partition)| partition.to_record(tp))
            .collect(),
    })
}

/// The record that starts the period in which a deleted topic can be restored.
pub fn deletion_time_record(id: TopicId, deleted_ms: i64) -> MetadataRecord {
    let topic_id = id.to_vec().into();
    record(Record::TopicDeletionTime(TopicDeletionTimeRecord {
        topic_id,
        deleted_ms,
    }))
}

/// The record that makes a topic's deletion permanent.
pub fn purge_record(id: TopicId) -> MetadataRecord {
    release_record(id, false)
}

/// The record that precedes [`RestorableTopic::creation_records`] when a topic is restored.
pub fn restoration_record(id: TopicId) -> MetadataRecord {
    release_record(id, true)
}

fn release_record(id: TopicId, restored: bool) -> MetadataRecord {
    let topic_id = id.to_vec().into();
    record(Record::ReleaseTopic(ReleaseTopicRecord { topic_id, restored }))
}

impl RestorableTopic {
    /// The records that create the topic in this state, without its mirror state.
    pub fn creation_records(&self) -> Vec<MetadataRecord> {
        let (id, name) = (self.topic.id, &self.topic.name);
        let mut made = vec![records::topic_record(id, name)];
        let resource = ConfigResource::Topic(name.clone());
        made.extend(
            self.configs
                .iter()
                .map(|(key, value)| records::config_record(&resource, key, Some(value))),
        );
        for (&index, partition) in &self.topic.partitions {
            let tp = TopicPartition::new(id, index);
            let mut created = records::partition_record(tp, partition);
            if let Some(Record::Partition(record)) = &mut created.record {
                record.origin = self.origins.get(&tp).map(AssignmentOrigin::to_record);
                record.election = self.elections.get(&tp).map(|state| state.to_record());
                record.log_reset_epoch = self.log_resets.get(&tp).map(|epoch| epoch.get());
            }
            made.push(created);
        }
        if let Some(tiered) = &self.tiered {
            made.push(tiering::topic_record(id, &tiered.directory, &tiered.inherited));
            made.extend(tiered.pointers.iter().map(|(&index, pointer)| {
                let tp = TopicPartition::new(id, index);
                tiering::pointer_record(tp, pointer.log_start, pointer.manifest.as_deref())
            }));
        }
        made.extend(self.is_read_only.then(|| mirrors::read_only_record(id, true)));
        made
    }
}

impl UndeleteImage {
    /// The records that rebuild this state by creating and deleting each topic. They must precede the existing topics,
    /// which may have the same names, and follow the ACLs, which would count as changes.
    pub(crate) fn snapshot_records(&self) -> impl Iterator<Item = MetadataRecord> + use<> {
        let topics = self.topics.clone().into_iter().flat_map(|(id, deleted)| {
            let mut made = deleted.creation_records();
            let changed_acls = deleted.changed_acls.as_ref().map(|changed| ChangedAcls {
                acls: changed.iter().map(access::acl_to_wire).collect(),
            });
            made.push(retain_with(id, deleted.mirror.clone(), changed_acls));
            made.extend(deleted.deleted_ms.map(|ms| deletion_time_record(id, ms)));
            made
        });
        let markers = self.markers.clone().into_iter().flat_map(|(_, markers)| markers);
        topics
            .chain(markers.map(|(_, marker)| record(Record::MissedMarker(marker))))
            .chain(self.is_on_by_default.then(by_default_record))
    }
}
