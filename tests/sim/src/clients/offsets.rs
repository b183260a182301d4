//! ListOffsets, OffsetForLeaderEpoch and DeleteRecords.

use kafka_client::wire;
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::{DeleteRecordsRequest, ListOffsetsRequest, OffsetForLeaderEpochRequest};
use protocol::ErrorCode;
use rand::RngExt;

use super::client::{Client, PartitionId, check};
use super::ledger::{Item, Ledger};
use super::{TopicKind, consumer::Isolation, retention, workload::TRIMMED};
use crate::{durability, environment::scaled_ms, report::fail};

pub(super) const LATEST: i64 = -1;
pub(super) const EARLIEST: i64 = -2;

/// Asks the leader for an offset. It responds only in the leader epoch that the client knows.
pub(super) async fn list(
    client: &mut Client,
    id: PartitionId,
    timestamp: i64,
    isolation: Isolation,
) -> Result<i64, ErrorCode> {
    let (partition, route) = (client.shared.partition(id), &client.routes[id]);
    let request = list_request(
        partition.topic,
        partition.index,
        route.epoch,
        timestamp,
        isolation,
    );
    let response = client.call(route.leader, 7, &request).await?;
    let found = &response.topics[0].partitions[0];
    check(found.error_code).map(|()| found.offset)
}

pub(super) fn list_request(
    topic: &str,
    index: i32,
    epoch: i32,
    timestamp: i64,
    isolation: Isolation,
) -> ListOffsetsRequest {
    let wanted = ListOffsetsPartition::default()
        .with_partition_index(index)
        .with_current_leader_epoch(epoch)
        .with_timestamp(timestamp);
    let topic = ListOffsetsTopic::default()
        .with_name(wire(topic))
        .with_partitions(vec![wanted]);
    ListOffsetsRequest::default()
        .with_replica_id((-1).into())
        .with_isolation_level(isolation as i8)
        .with_topics(vec![topic])
}

pub(super) fn check_not_deleted(ledger: &mut Ledger, id: PartitionId, start: i64, source: &str) {
    retention::accept_log_start(ledger, id, start, source);
    let log = &ledger.logs[id];
    if start > log.deletion_requested {
        let allowed = log.deletion_requested;
        fail(
            "records-deleted",
            format!(
                "{source} shows log start offset {start}, but only offsets below {allowed} were to be deleted"
            ),
        );
    }
}

/// Returns the log start offset, which must honour all acknowledged deletions. The caller must know a leader epoch that is at
/// least that of the last deletion.
pub(super) async fn log_start(client: &mut Client, id: PartitionId) -> Result<i64, ErrorCode> {
    let start = list(client, id, EARLIEST, Isolation::Uncommitted).await?;
    let mut ledger = client.ledger();
    let source = format!("ListOffsets for {} at {:?}", ledger.logs[id], client.routes[id]);
    check_not_deleted(&mut ledger, id, start, &source);
    let log = &ledger.logs[id];
    if start < log.deletion_acknowledged {
        let deleted = log.deletion_acknowledged;
        fail(
            "deletion-undone",
            format!("{source} returns log start offset {start}, after DeleteRecords up to {deleted}"),
        );
    }
    Ok(start)
}

/// Returns the high watermark, which must not be below one of the same or an earlier leader epoch.
pub(super) async fn high_watermark(client: &mut Client, id: PartitionId) -> Result<i64, ErrorCode> {
    let epoch = client.routes[id].epoch;
    let known = client.ledger().logs[id]
        .high_watermarks
        .range(..=epoch)
        .map(|(_, &offset)| offset)
        .max();
    let end = list(client, id, LATEST, Isolation::Uncommitted).await?;
    let log = &mut client.ledger().logs[id];
    if let Some(known) = known.filter(|&known| end < known && log.kind != TopicKind::PageCache) {
        fail(
            "high-watermark-went-back",
            format!("{log}: from {known} to {end}, at {:?}", client.routes[id]),
        );
    }
    log.saw_high_watermark(epoch, end);
    Ok(end)
}

/// Checks the leader's offset lookups against the records below `read_up_to`, all of which this client has read.
pub(super) async fn probe(client: &mut Client, id: PartitionId, read_up_to: i64) -> Result<(), ErrorCode> {
    high_watermark(client, id).await?;
    if client.shared.partition(id).kind != TopicKind::Plain || read_up_to == 0 {
        return Ok(());
    }
    let offset = client.rng.random_range(0..read_up_to);
    if client.rng.random() {
        probe_timestamp(client, id, offset).await
    } else {
        probe_epoch(client, id, offset).await
    }
}

async fn probe_timestamp(client: &mut Client, id: PartitionId, offset: i64) -> Result<(), ErrorCode> {
    let Item::Record(value) = client.ledger().logs[id].items[&offset] else {
        return Ok(());
    };
    let timestamp = client.ledger().writes[value].timestamp;
    let found = list(client, id, timestamp, Isolation::Uncommitted).await?;
    let ledger = client.ledger();
    let log = &ledger.logs[id];
    let matches =
        |item: &Item| matches!(*item, Item::Record(value) if ledger.writes[value].timestamp >= timestamp);
    let first = log
        .items
        .iter()
        .find(|(_, item)| matches(item))
        .map_or(offset, |(&first, _)| first);
    // A marker has a broker's timestamp, so any earlier one may match.
    if found != first && !(found < first && matches!(log.items.get(&found), Some(Item::Marker { .. }))) {
        fail(
            "timestamp-lookup",
            format!(
                "{log}: timestamp {timestamp} is first reached at offset {first}, but {:?} returns {found}",
                client.routes[id]
            ),
        );
    }
    Ok(())
}

async fn probe_epoch(client: &mut Client, id: PartitionId, offset: i64) -> Result<(), ErrorCode> {
    let epoch = client.ledger().logs[id]
        .batch_epochs
        .range(..=offset)
        .next_back()
        .map_or(0, |(_, &epoch)| epoch);
    let (partition, route) = (client.shared.partition(id), client.routes[id].clone());
    let wanted = OffsetForLeaderPartition::default()
        .with_partition(partition.index)
        .with_current_leader_epoch(route.epoch)
        .with_leader_epoch(epoch);
    let topic = OffsetForLeaderTopic::default()
        .with_topic(wire(partition.topic))
        .with_partitions(vec![wanted]);
    let request = OffsetForLeaderEpochRequest::default()
        .with_replica_id((-1).into())
        .with_topics(vec![topic]);
    let response = client.call(route.leader, 4, &request).await?;
    let found = &response.topics[0].partitions[0];
    check(found.error_code)?;
    let (log, end) = (&client.ledger().logs[id], found.end_offset);
    // Batches of epochs after the leader's own mean that it has been replaced, and may have a tail that was not kept.
    let is_overrun = |(&base, &other): (&i64, &i32)| base < end && other > epoch && other <= route.epoch;
    // A leader that cannot read the object store returns its local log start offset.
    let is_too_high = !durability::has_store() && log.batch_epochs.iter().any(is_overrun);
    if end <= offset || found.leader_epoch != epoch || is_too_high {
        fail(
            "epoch-lookup",
            format!(
                "{log}: offset {offset} has leader epoch {epoch}, but {route:?} says that epoch {} ends at {end}",
                found.leader_epoch
            ),
        );
    }
    Ok(())
}

/// Deletes records from time to time, and watches the log start offset in between.
pub(super) async fn trim(mut client: Client) {
    let partitions = client.shared.of_topic(TRIMMED);
    // A request with an unknown outcome may have reached only some replicas, so each partition gets a last one.
    let mut unfinished = partitions.clone();
    while let Some(&last) = unfinished.last() {
        let is_last = client.is_stopping();
        client.pause(1000).await;
        client.refresh().await;
        let id = if is_last { last } else { client.pick(&partitions) };
        let result = match log_start(&mut client, id).await {
            Ok(start) if is_last || client.rng.random_ratio(1, 4) => delete(&mut client, id, start).await,
            other => other.map(drop),
        };
        match result {
            Ok(()) if is_last => drop(unfinished.pop()),
            Ok(()) => {}
            Err(error) => client.failed(format!("trimming {}: {error}", client.shared.partition(id))),
        }
    }
}

async fn delete(client: &mut Client, id: PartitionId, start: i64) -> Result<(), ErrorCode> {
    let offset = {
        let log = &mut client.shared.ledger().logs[id];
        let limit = log.deletable.max(start);
        let offset = if client.rng.random_ratio(1, 4) {
            limit
        } else {
            client.rng.random_range(start..=limit)
        };
        log.deletion_requested = log.deletion_requested.max(offset);
        log.deletion_requested
    };
    let partition = client.shared.partition(id);
    tracing::debug!("{}: deletes {partition} below offset {offset}", client.name);
    let request = delete_request(partition.topic, partition.index, offset);
    let response = client.call(client.routes[id].leader, 2, &request).await?;
    check(response.topics[0].partitions[0].error_code)?;
    let mut ledger = client.ledger();
    ledger.count("deletions", 1);
    let log = &mut ledger.logs[id];
    log.deletion_acknowledged = log.deletion_acknowledged.max(offset);
    Ok(())
}

pub(super) fn delete_request(topic: &str, index: i32, offset: i64) -> DeleteRecordsRequest {
    let wanted = DeleteRecordsPartition::default()
        .with_partition_index(index)
        .with_offset(offset);
    let topic = DeleteRecordsTopic::default()
        .with_name(wire(topic))
        .with_partitions(vec![wanted]);
    DeleteRecordsRequest::default()
        .with_topics(vec![topic])
        .with_timeout_ms(scaled_ms(1200))
}
