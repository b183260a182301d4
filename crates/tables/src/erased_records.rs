//! Keeps the positions of erased rows with the topic, so that a rebuilt table does not get those rows again.

use std::collections::BTreeSet;

use metadata::Topic;
use metadata::configs::TableSettings;
use metadata::tiering::TablePointer;
use protocol::grpc::v1::tiering_change::Change;
use protocol::grpc::v1::{TableErasureRecord, TableErasures};
use protocol::{LeaderEpoch, TopicPartition};

use crate::directory::{ReadError, TableDirectory};
use crate::host::TableHost;
use crate::progress::Progress;
use crate::status::topic_offsets;
use crate::version::Layout;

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

/// Erased rows whose positions the metadata lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnrememberedErasure {
    /// They were erased before the metadata stored positions.
    BeforeUpgrade,
    /// They were the replaced and deleted rows of a table of the latest rows, and the next table would have all records.
    ReplacedRows,
}

/// Finds erased rows that a rebuild could bring back. A table whose files are lost does not show them, and must remain deletable.
pub async fn find_unremembered_erasure(
    host: &dyn TableHost,
    topic: &Topic,
    pointer: &TablePointer,
) -> Result<Option<UnrememberedErasure>, String> {
    let directory = TableDirectory {
        host,
        topic: topic.id,
        pointer,
    };
    let version = match directory.load(&pointer.metadata_file).await {
        Ok(version) => version,
        Err(ReadError::Lost(_)) => return Ok(None),
        Err(ReadError::Store(why)) => return Err(why),
    };
    let (logs, _) = topic_offsets(host, topic).await;
    let is_in_topic = |(partition, end): (i32, i64)| {
        let log = logs.iter().find(|(known, _)| *known == partition);
        log.map_or(0, |(_, log)| log.start) < end
    };
    if version.progress.unremembered_erasure_ends().any(is_in_topic) {
        return Ok(Some(UnrememberedErasure::BeforeUpgrade));
    }
    let changes_to_all_rows = version.layout == Layout::Latest
        && !TableSettings::resolve(&host.image(), &topic.name).keeps_latest_rows;
    let is_at_risk = changes_to_all_rows && version.progress.erasure_ends().any(is_in_topic);
    Ok(is_at_risk.then_some(UnrememberedErasure::ReplacedRows))
}
