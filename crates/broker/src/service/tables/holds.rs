//! Watches the records that this broker's replicas keep for tables, and has them released when a disk runs low.
//!
//! Leaders and followers do the same. A release reaches the other replicas through the metadata, and needs neither the store
//! nor the table's writer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use metadata::ClusterImage;
use metadata::configs::BrokerTierSettings;
use protocol::features::SAFE_DEFAULTS;
use protocol::grpc::v1::TableHolds;
use protocol::grpc::v1::tiering_change::Change;
use protocol::{DirectoryId, Offset, TopicId, TopicPartition};
use replication::metric_names::TABLE_HELD_BYTES;
use storage::{RetentionClock, StorageError};
use tables::{DiskSpace, HeldRecords, HoldPlanner};
use tokio::time::{Instant, sleep};

use crate::context::BrokerContext;

/// The interval between two looks at the replicas.
const INTERVAL: Duration = Duration::from_secs(1);

type Disks = BTreeMap<DirectoryId, DiskSpace>;

pub(super) async fn watch(broker: &Arc<BrokerContext>) {
    let mut planner = HoldPlanner::default();
    let (mut configs, mut topics) = (ClusterImage::default().configs, Vec::new());
    loop {
        sleep(INTERVAL).await;
        let image = broker.replicas.image();
        if !configs.ptr_eq(&image.configs) {
            (configs, topics) = (image.configs.clone(), tables::enabled_topics(&image));
        }
        if topics.is_empty() || image.metadata_version() < SAFE_DEFAULTS {
            metrics::gauge!(TABLE_HELD_BYTES).set(0.0);
            continue;
        }
        let inputs = (Arc::clone(broker), Arc::clone(&image), topics.clone());
        let found = tokio::task::spawn_blocking(move || visit_replicas(&inputs.0, &inputs.1, &inputs.2));
        let Ok((held, disks)) = found.await else { continue };
        metrics::gauge!(TABLE_HELD_BYTES).set(held.iter().map(|hold| hold.bytes).sum::<u64>() as f64);
        let holds = planner.plan(&image, held, &disks, (Instant::now(), broker.clock.cluster_ms()));
        if holds.is_empty() {
            continue;
        }
        for hold in holds.iter().filter(|hold| hold.released_end > 0) {
            let id = topics.iter().find(|id| hold.topic_id == id.to_vec());
            let Some(topic) = id.and_then(|id| image.topics.get(id)) else {
                continue;
            };
            // A lasting release grows every few seconds.
            let tp = TopicPartition::new(topic.id, protocol::PartitionIndex(hold.partition));
            if image.tiering.released_hold(tp).is_none() {
                tracing::warn!(
                    topic = %topic.name,
                    partition = hold.partition,
                    offsets = ?(hold.released_start..hold.released_end),
                    "the disk is nearly full, so cleanup stops waiting for the topic's Iceberg table, which may miss records"
                );
            }
        }
        if let Err(error) = broker
            .tiering
            .alter(Change::HoldTables(TableHolds { holds }))
            .await
        {
            tracing::debug!(%error, "cannot report the records that are kept for tables; will retry");
        }
    }
}

/// Frees what has been released, and returns what is still held and the space of the disks. Blocks on the disks.
fn visit_replicas(
    broker: &BrokerContext,
    image: &ClusterImage,
    topics: &[TopicId],
) -> (Vec<HeldRecords>, Disks) {
    let percent = BrokerTierSettings::resolve(image, &broker.config.node_defaults).min_free_disk_percent;
    let disks = broker.logs.space_above_reserve().into_iter().map(|(id, space)| {
        let space = DiskSpace {
            free_bytes: space.usable_bytes,
            min_free_bytes: space.total_bytes / 100 * percent,
        };
        (id, space)
    });
    let (disks, mut held): (Disks, _) = (disks.collect(), Vec::new());
    for topic in topics.iter().filter_map(|id| image.topics.get(id)) {
        for &index in topic.partitions.keys() {
            match visit_replica(broker, image, &disks, TopicPartition::new(topic.id, index)) {
                Ok(found) => held.extend(found),
                // Retention and compaction meet the same error, and report it.
                Err(error) => {
                    tracing::debug!(topic = %topic.name, partition = %index, %error, "cannot check what is kept for a table");
                }
            }
        }
    }
    (held, disks)
}

fn visit_replica(
    broker: &BrokerContext,
    image: &ClusterImage,
    disks: &Disks,
    tp: TopicPartition,
) -> Result<Option<HeldRecords>, StorageError> {
    let (Ok(replica), Some(disk)) = (broker.replicas.partition(tp), broker.logs.directory_of(tp)) else {
        return Ok(None);
    };
    if image.tiering.released_hold(tp).is_some() {
        replica.delete_released(disks.get(&disk).is_some_and(|space| space.is_low()))?;
    }
    Ok(replica.held_for_table()?.map(|offsets| {
        // Uploaded records leave the disk without a release.
        let uploaded = replica
            .tier_pointer()
            .map_or(Offset::ZERO, |pointer| pointer.evictable_below());
        let from = offsets.start.max(image.held_for_table_from(tp)).max(uploaded);
        HeldRecords {
            tp,
            disk,
            bytes: replica.log().bytes_between(from, offsets.end),
            offsets,
        }
    }))
}
