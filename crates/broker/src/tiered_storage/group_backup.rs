//! Backs up the committed offsets of tiered topics, for the groups that this broker coordinates.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

use coordinator::group::GroupShardSnapshot;
use metadata::ClusterImage;
use metadata::configs::BrokerTierSettings;
use prost::Message;
use protocol::grpc::v1::{GroupBackup, GroupOffsetsBackup, OffsetBackup};
use protocol::{CONSUMER_OFFSETS, Offset, TopicPartition};
use replication::ReplicaManager;
use tiering::TieredStorage;
use tokio::time::{Instant, sleep};

use crate::config::BrokerConfig;
use crate::control_plane::session::MetadataImageStore;
use crate::coordinators::GroupCoordinator;

/// How often the task checks whether a backup is due. The interval between backups can change at any time.
const POLL: Duration = Duration::from_secs(1);

/// Writes each `__consumer_offsets` partition's offsets once per task interval, if they have changed.
pub async fn back_up_groups(
    tiering: Arc<TieredStorage>,
    groups: GroupCoordinator,
    replicas: Arc<ReplicaManager>,
    images: MetadataImageStore,
    config: Arc<BrokerConfig>,
) {
    // The leader epoch and the hash of each partition's last backup.
    let mut written = HashMap::new();
    let mut last_rewrite = Instant::now();
    let (hasher, mut last_round) = (RandomState::new(), Instant::now());
    loop {
        let interval = BrokerTierSettings::resolve(&images.current(), &config.node_defaults).task_interval;
        sleep(interval.clamp(Duration::from_millis(10), POLL)).await;
        let image = images.current();
        let Some(topic) = image.topic(CONSUMER_OFFSETS) else {
            continue;
        };
        if last_round.elapsed() < interval || image.tiering.topics.is_empty() {
            continue;
        }
        last_round = Instant::now();
        if last_rewrite.elapsed()
            >= BrokerTierSettings::resolve(&image, &config.node_defaults).sweep_interval()
        {
            // This replaces the backups of idle groups, which the store may have lost or damaged.
            (written, last_rewrite) = (HashMap::new(), last_round);
        }
        for (&index, partition) in topic
            .partitions
            .iter()
            .filter(|(_, known)| known.leader == Some(config.node_id))
        {
            let Some(backup) =
                snapshot_groups(&groups, &replicas, &image, TopicPartition::new(topic.id, index)).await
            else {
                continue;
            };
            let epoch = partition.leader_epoch;
            // A store that has been replaced lacks the earlier backups.
            let version = (
                epoch,
                hasher.hash_one((&image.tiering.store, backup.encode_to_vec())),
            );
            let previous = written.get(&index).copied();
            let is_first = previous.is_none_or(|(previous_epoch, _)| previous_epoch != epoch);
            if previous != Some(version) && tiering.back_up_groups((index, epoch), &backup, is_first).await {
                written.insert(index, version);
            }
        }
    }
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
            metadata: value.metadata.to_string(),
        });
        let windows = group.share.iter().flat_map(|share| &share.windows);
        // Finished records above the start offset are delivered again after a restore.
        let share_offsets = windows.filter(|(at, _)| image.tiering.topics.contains_key(&at.topic_id));
        let share_offsets = share_offsets.filter_map(|(at, record)| {
            Some(OffsetBackup {
                topic: record.topic.to_string(),
                partition: at.partition.get(),
                offset: record.window.as_ref()?.start_offset,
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
