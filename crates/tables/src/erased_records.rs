//! Keeps the positions of erased rows with the topic, so that a rebuilt table does not get those rows again.

use std::collections::BTreeSet;

use metadata::Topic;
use metadata::tiering::TablePointer;
use protocol::grpc::v1::tiering_change::Change;
use protocol::grpc::v1::{TableErasureRecord, TableErasures};
use protocol::{LeaderEpoch, TopicPartition};

use crate::directory::{ReadError, TableDirectory};
use crate::host::TableHost;
use crate::progress::Progress;
use crate::status::topic_offsets;

/// Stores those of `rows` whose records the topic may still have. It forgets earlier ones that retention has passed.
pub(crate) async fn remember(
    directory: TableDirectory<'_>,
    progress: &Progress,
    rows: &BTreeSet<(i32, i64)>,
) -> Result<(), String> {
    let (host, image) = (directory.host, directory.host.image());
    let topic = image
        .topics
        .get(&directory.topic)
        .ok_or("the topic has been deleted")?;
    let (logs, _) = topic_offsets(host, topic).await;
    let erasures = topic.partitions.keys().filter_map(|&index| {
        let partition = index.get();
        let log = logs.iter().find(|(known, _)| *known == partition);
        let log_start = log.map_or(0, |(_, log)| log.start);
        // A row beyond the position is that of a record which a truncation has removed.
        let position = progress.position(partition, 0);
        let in_topic = rows.range((partition, log_start)..(partition, position.next.max(log_start)));
        let offsets: Vec<_> = in_topic.map(|row| row.1).collect();
        let has_earlier = image
            .tiering
            .table_erasures
            .contains_key(&TopicPartition::new(topic.id, index));
        (has_earlier || !offsets.is_empty()).then(|| TableErasureRecord {
            topic_id: topic.id.to_vec().into(),
            partition,
            offsets,
            leader_epoch: position.last_epoch().map_or(i32::MAX, LeaderEpoch::get),
            forget_below: log_start,
        })
    });
    store(host, erasures.collect()).await
}

/// Lets the topic's next table have the rows that were erased.
pub async fn forget_erasures(host: &dyn TableHost, topic: &Topic) -> Result<(), String> {
    let image = host.image();
    let erased = image
        .tiering
        .table_erasures
        .keys()
        .filter(|tp| tp.topic_id == topic.id);
    let erasures = erased.map(|tp| TableErasureRecord {
        topic_id: topic.id.to_vec().into(),
        partition: tp.partition.get(),
        forget_below: i64::MAX,
        ..TableErasureRecord::default()
    });
    store(host, erasures.collect()).await
}

async fn store(host: &dyn TableHost, erasures: Vec<TableErasureRecord>) -> Result<(), String> {
    if erasures.is_empty() {
        return Ok(());
    }
    host.alter(Change::RememberErasures(TableErasures { erasures }))
        .await
}

/// Whether a rebuild could bring back rows that were erased before the metadata stored their positions. A table whose files
/// are lost does not show that, and must remain deletable.
pub async fn has_unremembered_erasure(
    host: &dyn TableHost,
    topic: &Topic,
    pointer: &TablePointer,
) -> Result<bool, String> {
    let directory = TableDirectory {
        host,
        topic: topic.id,
        pointer,
    };
    let progress = match directory.load(&pointer.metadata_file).await {
        Ok(version) => version.progress,
        Err(ReadError::Lost(_)) => return Ok(false),
        Err(ReadError::Store(why)) => return Err(why),
    };
    let (logs, _) = topic_offsets(host, topic).await;
    Ok(progress.unremembered_erasure_ends().any(|(partition, end)| {
        let log = logs.iter().find(|(known, _)| *known == partition);
        log.map_or(0, |(_, log)| log.start) < end
    }))
}
