//! Collects the committed offsets of tiered topics, for the groups that this broker coordinates.

use std::sync::Arc;

use coordinator::group::{GroupKind, GroupPositions};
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

/// The groups of a partition of `__consumer_offsets` at one moment. Taking it copies no committed offset.
#[derive(Debug)]
pub(crate) struct GroupsSnapshot {
    image: Arc<ClusterImage>,
    partition: PartitionIndex,
    groups: Vec<GroupPositions>,
    has_transactions: bool,
}

/// Returns `None` unless this broker coordinates the partition.
pub(crate) async fn snapshot_groups(
    groups: &GroupCoordinator,
    replicas: &ReplicaManager,
    image: &Arc<ClusterImage>,
    tp: TopicPartition,
) -> Option<GroupsSnapshot> {
    let groups = groups.positions(tp.partition).await?;
    // The coordinator may have applied a marker that is not in the log yet. Its transaction is then still open there.
    let log = replicas.partition(tp).ok()?.leader_log()?.log;
    Some(GroupsSnapshot {
        image: Arc::clone(image),
        partition: tp.partition,
        groups,
        has_transactions: !log.open_transactions().is_empty()
            || log.markers_end(log.log_end_offset()) > Offset::ZERO,
    })
}

impl GroupsSnapshot {
    /// Copies the offsets of tiered topics. There may be very many, so call it on a blocking thread.
    pub(crate) fn into_backup(self) -> GroupOffsetsBackup {
        GroupOffsetsBackup {
            groups: self
                .groups
                .iter()
                .filter_map(|group| offsets_of_tiered_topics(&self.image, group))
                .collect(),
            has_transactions: self.has_transactions,
            partition: self.partition.get(),
            ..GroupOffsetsBackup::default()
        }
    }
}

fn offsets_of_tiered_topics(image: &ClusterImage, group: &GroupPositions) -> Option<GroupBackup> {
    let is_tiered = |name: &str| {
        image
            .topic_ids
            .get(name)
            .is_some_and(|id| image.tiering.topics.contains_key(id))
    };
    let backup = |topic: &str, partition: PartitionIndex, offset: Offset, metadata: String| OffsetBackup {
        topic: topic.to_owned(),
        partition: partition.get(),
        offset: offset.get(),
        uploaded_offset: uploaded_offset(image, topic, partition, offset.get()),
        metadata,
    };
    let mut offsets = Vec::new();
    for topic in group.committed.topics().filter(|topic| is_tiered(topic.name())) {
        for (partition, value) in topic.values().filter(|(_, value)| value.offset.get() >= 0) {
            offsets.push(backup(
                topic.name(),
                partition,
                value.offset,
                value.metadata.into(),
            ));
        }
    }
    offsets.shrink_to_fit();
    // Finished records above the start offset are delivered again after a restore.
    let share_offsets: Vec<_> = group
        .share_offsets
        .iter()
        .filter(|start| image.tiering.topics.contains_key(&start.partition.topic_id))
        .map(|start| {
            backup(
                &start.topic,
                start.partition.partition,
                start.start_offset,
                String::new(),
            )
        })
        .collect();
    (!offsets.is_empty() || !share_offsets.is_empty()).then(|| GroupBackup {
        group_id: group.group.as_str().to_owned(),
        consumer_protocol: group.kind == GroupKind::Consumer,
        offsets,
        share_offsets,
    })
}
