//! Collects the committed offsets of tiered topics, for the groups that this broker coordinates.

use coordinator::group::GroupShardSnapshot;
use metadata::ClusterImage;
use protocol::grpc::v1::{GroupBackup, GroupOffsetsBackup, OffsetBackup};
use protocol::{Offset, PartitionIndex, TopicPartition};
use replication::ReplicaManager;

use crate::coordinators::GroupCoordinator;

/// Lowers `offset` to the tiered end of a partition.
pub(crate) fn uploaded_offset(
    image: &ClusterImage,
    topic: &str,
    partition: PartitionIndex,
    offset: i64,
) -> i64 {
    let pointer = image
        .topic_ids
        .get(topic)
        .and_then(|&id| image.tiering.pointer(TopicPartition::new(id, partition)));
    offset.min(pointer.unwrap_or_default().evictable_below().get())
}

/// The offsets of tiered topics in a partition of `__consumer_offsets`, if this broker coordinates it.
pub(crate) async fn snapshot_groups(
    groups: &GroupCoordinator,
    replicas: &ReplicaManager,
    image: &ClusterImage,
    tp: TopicPartition,
) -> Option<GroupOffsetsBackup> {
    let snapshot = groups.snapshot(tp.partition).await?;
    // The coordinator may have applied a marker that is not in the log yet. Its transaction is then still open there.
    let log = replicas.partition(tp).ok()?.leader_log()?.log;
    Some(GroupOffsetsBackup {
        groups: offsets_of_tiered_topics(image, snapshot),
        has_transactions: !log.open_transactions().is_empty()
            || log.markers_end(log.log_end_offset()) > Offset::ZERO,
        partition: tp.partition.get(),
        ..GroupOffsetsBackup::default()
    })
}

fn offsets_of_tiered_topics(image: &ClusterImage, snapshot: GroupShardSnapshot) -> Vec<GroupBackup> {
    let is_tiered = |name: &str| {
        image
            .topic_ids
            .get(name)
            .is_some_and(|id| image.tiering.topics.contains_key(id))
    };
    let groups = snapshot.0.into_iter().map(|(id, group)| {
        let offsets = group
            .offsets
            .iter()
            .filter(|((topic, _), value)| value.offset.get() >= 0 && is_tiered(topic));
        let offsets = offsets.map(|((topic, partition), value)| OffsetBackup {
            topic: topic.to_string(),
            partition: partition.get(),
            offset: value.offset.get(),
            uploaded_offset: uploaded_offset(image, topic, *partition, value.offset.get()),
            metadata: value.metadata.to_string(),
        });
        let windows = group.share.iter().flat_map(|share| &share.windows);
        // Finished records above the start offset are delivered again after a restore.
        let share_offsets = windows.filter(|(at, _)| image.tiering.topics.contains_key(&at.topic_id));
        let share_offsets = share_offsets.filter_map(|(at, record)| {
            let offset = record.window.as_ref()?.start_offset;
            Some(OffsetBackup {
                topic: record.topic.to_string(),
                partition: at.partition.get(),
                offset,
                uploaded_offset: uploaded_offset(image, &record.topic, at.partition, offset),
                metadata: String::new(),
            })
        });
        GroupBackup {
            group_id: id.as_str().to_owned(),
            consumer_protocol: group.consumer.is_some(),
            offsets: offsets.collect(),
            share_offsets: share_offsets.collect(),
        }
    });
    groups
        .filter(|group| !(group.offsets.is_empty() && group.share_offsets.is_empty()))
        .collect()
}
