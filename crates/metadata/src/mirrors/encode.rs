//! Builds the metadata records of mirror links.

use protocol::grpc::v1::{
    ConfigRecord, ConfigResourceType, LeaderEpochRecord, MetadataRecord, MirrorCopyState, MirrorDifferences,
    MirrorLinkRecord, MirrorLinkSettings, MirrorOwnershipRecord, MirrorPartitionRecord, MirrorTopicRecord,
    ProducerIdRangeRecord, ReadOnlyTopicRecord, metadata_record::Record,
};
use protocol::{ClusterId, LeaderEpoch, ProducerId, TopicId, TopicPartition};
use security::acl::AclBinding;
use security::quota::{QuotaEntity, QuotaKey};

use super::{MirrorLink, MirrorPartition, MirrorTopic};
use crate::records::record;
use crate::{ClusterImage, access};

/// The record that raises a partition's leader epoch to `epoch`.
pub fn leader_epoch_record(tp: TopicPartition, epoch: LeaderEpoch) -> MetadataRecord {
    record(Record::LeaderEpoch(LeaderEpochRecord {
        topic_id: tp.topic_id.to_vec().into(),
        partition: tp.partition.get(),
        leader_epoch: epoch.get(),
    }))
}

/// The record that moves the cluster to its own range of producer ids.
pub fn producer_id_range_record(start: ProducerId, shared_ids_end: ProducerId) -> MetadataRecord {
    record(Record::ProducerIdRange(ProducerIdRangeRecord {
        start: start.get(),
        shared_ids_end: shared_ids_end.get(),
    }))
}

/// The record that creates or replaces a link.
pub fn link_record(
    name: &str,
    settings: &MirrorLinkSettings,
    source: &ClusterId,
    paused: bool,
) -> MetadataRecord {
    record(Record::MirrorLink(MirrorLinkRecord {
        name: name.to_owned(),
        settings: Some(settings.clone()),
        source_cluster_id: source.to_string(),
        paused,
        ..MirrorLinkRecord::default()
    }))
}

/// The records that add `topics` to a link's local topics.
pub fn local_topics_records(name: &str, link: &MirrorLink, topics: &[String]) -> Vec<MetadataRecord> {
    name_records(name, link, topics, |record| &mut record.local_topics)
}

/// The record that replaces a link's differences.
pub fn differences_record(name: &str, link: &MirrorLink, differences: &MirrorDifferences) -> MetadataRecord {
    let mut made = link_record(name, &link.settings, &link.source_cluster_id, link.paused);
    if let Some(Record::MirrorLink(record)) = &mut made.record {
        record.differences = Some(differences.clone());
    }
    made
}

/// Repeats the link's record, with a bounded number of `topics` in the list that `field` selects.
fn name_records(
    name: &str,
    link: &MirrorLink,
    topics: &[String],
    field: fn(&mut MirrorLinkRecord) -> &mut Vec<String>,
) -> Vec<MetadataRecord> {
    const NAMES_PER_RECORD: usize = 1_000;
    let records = topics.chunks(NAMES_PER_RECORD).map(|topics| {
        let mut made = link_record(name, &link.settings, &link.source_cluster_id, link.paused);
        if let Some(Record::MirrorLink(record)) = &mut made.record {
            field(record).extend_from_slice(topics);
        }
        made
    });
    records.collect()
}

/// The record that removes a link. Its remaining topics become ordinary topics.
pub fn remove_link_record(name: &str) -> MetadataRecord {
    record(Record::MirrorLink(MirrorLinkRecord {
        name: name.to_owned(),
        ..MirrorLinkRecord::default()
    }))
}

/// The record that sets a topic's mirror state.
pub fn topic_record(id: TopicId, topic: &MirrorTopic) -> MetadataRecord {
    record(Record::MirrorTopic(topic.to_record(id)))
}

impl MirrorTopic {
    pub(crate) fn to_record(&self, id: TopicId) -> MirrorTopicRecord {
        MirrorTopicRecord {
            topic_id: id.to_vec().into(),
            link: self.link.clone(),
            source_topic_id: self.source_topic_id.to_vec().into(),
            state: self.state.into(),
            since_ms: self.since_ms,
            demoted: self.demoted,
            promotion: self.promotion.clone(),
        }
    }
}

/// The record that sets a mirror partition's state.
pub fn partition_record(tp: TopicPartition, partition: &MirrorPartition) -> MetadataRecord {
    record(Record::MirrorPartition(partition.to_record(tp)))
}

impl MirrorPartition {
    pub(crate) fn to_record(&self, tp: TopicPartition) -> MirrorPartitionRecord {
        MirrorPartitionRecord {
            topic_id: tp.topic_id.to_vec().into(),
            partition: tp.partition.get(),
            truncation: self.truncation,
            truncated_ms: self.truncated_ms,
            emptied: self.emptied,
            common_end: self.common_end,
            diverged: self.diverged.clone(),
            copy: Some(self.copy).filter(|copy| *copy != MirrorCopyState::default()),
            tombstone_horizon_ms: self.tombstone_horizon_ms,
        }
    }
}

/// The record that notes or withdraws that a link created an ACL.
pub fn acl_ownership_record(link: &str, acl: &AclBinding, removed: bool) -> MetadataRecord {
    record(Record::MirrorOwnership(MirrorOwnershipRecord {
        link: link.to_owned(),
        acl: Some(access::acl_to_wire(acl)),
        removed,
        ..MirrorOwnershipRecord::default()
    }))
}

/// The record that notes or withdraws that a link created a quota.
pub fn quota_ownership_record(
    link: &str,
    entity: &QuotaEntity,
    key: QuotaKey,
    removed: bool,
) -> MetadataRecord {
    record(Record::MirrorOwnership(MirrorOwnershipRecord {
        link: link.to_owned(),
        acl: None,
        quota_entity: Some(access::entity_to_wire(entity)),
        quota_key: key.as_str().to_owned(),
        removed,
        group_setting: None,
    }))
}

/// The record that notes the value that a link has given to a group's setting, or withdraws it.
pub fn group_ownership_record(link: &str, group: &str, key: &str, copied: Option<&str>) -> MetadataRecord {
    record(Record::MirrorOwnership(MirrorOwnershipRecord {
        link: link.to_owned(),
        group_setting: Some(ConfigRecord {
            resource_type: ConfigResourceType::Group.into(),
            resource_name: group.to_owned(),
            key: key.to_owned(),
            value: copied.map(str::to_owned),
        }),
        ..MirrorOwnershipRecord::default()
    }))
}

/// The record that makes a topic read-only, or writable again.
pub fn read_only_record(id: TopicId, read_only: bool) -> MetadataRecord {
    record(Record::ReadOnlyTopic(ReadOnlyTopicRecord {
        topic_id: id.to_vec().into(),
        read_only,
    }))
}

/// Rebuilds the orphaned ACLs by creating and deleting a link, which needs no record type of its own.
fn orphaned_acl_records(image: &ClusterImage) -> Vec<MetadataRecord> {
    /// No operator can choose this name.
    const LINK: &str = "-deleted";
    let orphans: Vec<_> = image.mirrors.orphaned_acls.iter().collect();
    let mut records = Vec::new();
    for same_source in orphans.chunk_by(|a, b| a.1 == b.1) {
        records.push(link_record(
            LINK,
            &MirrorLinkSettings::default(),
            same_source[0].1,
            true,
        ));
        records.extend(
            same_source
                .iter()
                .map(|(acl, _)| acl_ownership_record(LINK, acl, false)),
        );
        records.push(remove_link_record(LINK));
    }
    records
}

/// The records that rebuild the image's mirror state. They must follow the topics, the ACLs and the next producer id.
pub(crate) fn snapshot_records(image: &ClusterImage) -> impl Iterator<Item = MetadataRecord> + use<> {
    let mirrors = image.mirrors.clone();
    let start = image.producer_id_range_start;
    let range = (start.get() != 0).then(|| producer_id_range_record(start, image.shared_producer_ids_end));
    let links = mirrors.links.into_iter().flat_map(|(name, link)| {
        let mut records = vec![link_record(
            &name,
            &link.settings,
            &link.source_cluster_id,
            link.paused,
        )];
        let [local, deleted] =
            [&link.local_topics, &link.deleted_topics].map(|names| names.iter().cloned().collect::<Vec<_>>());
        records.extend(local_topics_records(&name, &link, &local));
        records.extend(name_records(&name, &link, &deleted, |record| {
            &mut record.deleted_topics
        }));
        records.extend(
            link.acls
                .iter()
                .map(|acl| acl_ownership_record(&name, acl, false)),
        );
        let quotas = link.quotas.iter();
        records.extend(quotas.map(|(entity, key)| quota_ownership_record(&name, entity, *key, false)));
        for ((group, key), value) in &link.group_settings {
            records.push(group_ownership_record(&name, group, key, Some(value)));
        }
        if *link.differences != MirrorDifferences::default() {
            records.push(differences_record(&name, &link, &link.differences));
        }
        records
    });
    let topics = mirrors
        .topics
        .into_iter()
        .map(|(id, topic)| topic_record(id, &topic));
    let partitions = mirrors.partitions.into_iter();
    let read_only = mirrors.read_only_topics.into_iter();
    range
        .into_iter()
        .chain(orphaned_acl_records(image))
        .chain(links)
        .chain(topics)
        .chain(partitions.map(|(tp, partition)| partition_record(tp, &partition)))
        .chain(read_only.map(|id| read_only_record(id, true)))
}
