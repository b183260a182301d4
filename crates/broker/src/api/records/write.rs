//! Writes records to one topic: assigns partitions, builds batches and sends them to the leaders.
//!
//! Partitions are written concurrently, and each partition's batches sequentially. With acks=all, a batch is retried at
//! the current leader until it is acknowledged or the deadline passes. Its sequence number prevents duplicates.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use metadata::configs::TopicCompression;
use metadata::{ClusterImage, Topic};
use protocol::batch::Compression;
use protocol::grpc::v1::{KafkaError, NewRecord, ProducedRecord};
use protocol::{BrokerId, ErrorCode, LeaderEpoch, PartitionIndex, TopicName, TopicPartition};
use replication::Acks;
use security::acl::Operation;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};
use tonic::Status;

use super::batches::{self, Placed, Sequence};
use super::fetch::confirmed_view;
use super::partitioner::Partitioner;
use super::producers::Producer;
use super::{RecordsService, status};
use crate::partitions::append::AppendError;
use crate::relay::{Appended, kafka_error};
use crate::service::{Grant, Service, View};

/// The delay before retrying a rejected append.
const PAUSE: Duration = Duration::from_millis(50);

/// Records to write, with their shared options.
#[derive(Debug)]
pub(super) struct Writing {
    pub(super) topic: String,
    pub(super) records: Vec<NewRecord>,
    pub(super) acks: Acks,
    pub(super) compression: Compression,
    pub(super) deadline: Instant,
}

/// The options shared by all batches of a [`Writing`].
#[derive(Clone, Copy)]
struct BatchOptions {
    /// The authorization to write to the topic.
    grant: Grant,
    acks: Acks,
    compression: Compression,
    deadline: Instant,
    /// The largest batch of more than one record, in bytes before compression.
    limit: usize,
}

/// The results for one partition's records.
struct Lane {
    tp: TopicPartition,
    results: Vec<(usize, ProducedRecord)>,
    /// The sequence for the next batch. `None` after a failed batch, or if the write is not idempotent.
    sequence: Option<Sequence>,
}

impl RecordsService {
    /// Writes the records and returns one result per record, in order. If a producer is needed, one is borrowed and
    /// left in `producer` for the next call. It is discarded after a failure.
    pub(super) async fn write(
        &self,
        service: &Service,
        writing: Writing,
        producer: &mut Option<Producer>,
    ) -> Result<Vec<ProducedRecord>, Status> {
        let last = writing.records.iter().filter_map(|record| record.partition).max();
        let topic = timeout_at(writing.deadline, topic_to_write(service, &writing.topic, last));
        let (topic, grant) = topic.await.unwrap_or_else(|_| {
            let why = format!("topic {} was not there in time", writing.topic);
            Err(status::refused(ErrorCode::LeaderNotAvailable, why))
        })?;
        let settings = service.topic_settings(&topic.name);
        let compressed = writing.compression != Compression::None
            || matches!(settings.compression, TopicCompression::Fixed(codec) if codec != Compression::None);
        let manner = BatchOptions {
            grant,
            acks: writing.acks,
            compression: writing.compression,
            deadline: writing.deadline,
            limit: batches::limit(settings.max_message_bytes as usize, compressed),
        };
        let mut results = vec![ProducedRecord::default(); writing.records.len()];
        let now_ms = service.stamp_ms();
        let placed = place(&topic, &self.partitioner, writing.records, now_ms, &mut results);
        let idempotent = manner.acks == Acks::All && !placed.is_empty();
        // Take the producer out until everything is acknowledged, so that a failure discards it.
        let mut borrowed = match producer.take().filter(Producer::is_fresh) {
            Some(producer) => Some(producer),
            None if idempotent => Some(
                self.producers
                    .borrow(manner.deadline)
                    .await
                    .map_err(|error| status::refused(error, "there is no producer id at the moment"))?,
            ),
            None => None,
        };
        let lanes = placed.into_iter().map(|(partition, records)| {
            let tp = TopicPartition::new(topic.id, partition);
            let sequence = borrowed
                .as_ref()
                .filter(|_| idempotent)
                .map(|producer| producer.sequence(tp));
            write_partition(service, tp, records, sequence, manner)
        });
        let lanes: Vec<Lane> = futures::future::join_all(lanes).await;
        let mut all_known = true;
        for lane in lanes {
            match (lane.sequence, &mut borrowed) {
                (Some(sequence), Some(producer)) => producer.reached(lane.tp, sequence),
                _ => all_known &= !idempotent,
            }
            for (position, result) in lane.results {
                results[position] = result;
            }
        }
        *producer = borrowed.filter(|_| all_known);
        Ok(results)
    }
}

/// Looks up the topic, creating it if allowed. `last` is the highest partition that the request names.
pub(super) async fn topic_to_write(
    service: &Service,
    name: &str,
    last: Option<i32>,
) -> Result<(Arc<Topic>, Grant), Status> {
    let valid = TopicName::new(name)
        .map_err(|error| status::refused(ErrorCode::InvalidTopicException, error.to_string()))?;
    if valid.is_internal() {
        let why = format!("{name} is written by brokers alone");
        return Err(status::refused(ErrorCode::InvalidTopicException, why));
    }
    let find = |view: &View| {
        let found = view.topic_named(name, Operation::Write)?;
        Ok((Arc::clone(found.topic()), found.grant))
    };
    let found = find(&confirmed_view(service, name, last).await?);
    match found {
        Err(ErrorCode::UnknownTopicOrPartition) => {}
        Err(error) => return Err(status::refused(error, "not authorized to write to the topic")),
        Ok(found) => return Ok(found),
    }
    let failures = service.create_missing_topics([name].into_iter()).await;
    let error = failures.get(name).copied();
    let error = error.unwrap_or(ErrorCode::UnknownTopicOrPartition);
    find(&service.view()).map_err(|_| status::refused(error, format!("there is no topic {name}")))
}

/// Appends a batch that has a sequence number exactly once, with acks=all.
pub(super) async fn append_once(
    service: &Service,
    grant: Grant,
    tp: TopicPartition,
    batch: Bytes,
    deadline: Instant,
) -> Result<Appended, Status> {
    let manner = BatchOptions {
        grant,
        acks: Acks::All,
        compression: Compression::None,
        deadline,
        limit: batch.len(),
    };
    let appended = write_batch(service, tp, batch, manner).await;
    appended.map_err(|refusal| {
        let fault = refusal.faults.into_iter().next();
        let why = fault.map_or(refusal.message, |(_, why)| why);
        status::refused(refusal.error, why)
    })
}

/// Writes one partition's records. It stops at the first failed batch, to preserve order.
async fn write_partition(
    service: &Service,
    tp: TopicPartition,
    records: Vec<Placed>,
    mut sequence: Option<Sequence>,
    manner: BatchOptions,
) -> Lane {
    let mut results = Vec::with_capacity(records.len());
    let mut rest = &records[..];
    while !rest.is_empty() {
        let (batch, count) = batches::build(rest, sequence, manner.limit);
        let (now, later) = rest.split_at(count);
        match write_batch(service, tp, batch, manner).await {
            Ok(appended) => {
                sequence = sequence.map(|sequence| sequence.after(count));
                results.extend(written(tp, now, appended));
            }
            Err(refusal) => {
                // A rejected batch uses no sequence numbers, but not every error proves a rejection, so discard the
                // sequence.
                sequence = None;
                results.extend(failed(now, later, &refusal));
                break;
            }
        }
        rest = later;
    }
    Lane {
        tp,
        results,
        sequence,
    }
}

/// Appends one batch at the current leader, retrying while that is safe. Once an attempt has an unknown outcome, a
/// later rejection is reported as a timeout, because the batch may have been written.
async fn write_batch(
    service: &Service,
    tp: TopicPartition,
    batch: Bytes,
    manner: BatchOptions,
) -> Result<Appended, AppendError> {
    let batch = batches::compress(service.validator(), batch, manner.compression).await?;
    let mut images = service.images();
    let mut may_be_written = false;
    loop {
        let image = Arc::clone(&images.borrow_and_update());
        let (refusal, attempted) = match leader(&image, tp)? {
            None => {
                let why = format!("nobody leads partition {}", tp.partition);
                (AppendError::new(ErrorCode::LeaderNotAvailable, why), false)
            }
            Some((leader, epoch)) => {
                let attempt = service.append_at(
                    manner.grant,
                    leader,
                    tp,
                    batch.clone(),
                    manner.acks,
                    manner.deadline,
                );
                let outcome = if manner.acks == Acks::All {
                    tokio::select! {
                        outcome = attempt => outcome,
                        // The append may hang on a former leader.
                        () = replaced(service.images(), tp, epoch) => {
                            Err(AppendError::new(ErrorCode::NotLeaderOrFollower, "the leader has changed"))
                        }
                    }
                } else {
                    attempt.await
                };
                match outcome {
                    Ok(appended) => return Ok(appended),
                    Err(refusal) => (refusal, true),
                }
            }
        };
        may_be_written |= attempted && leaves_open(refusal.error);
        let gives_up = !refusal.error.is_retriable() || (manner.acks == Acks::None && attempted);
        if gives_up || Instant::now() + PAUSE >= manner.deadline {
            return Err(if may_be_written {
                in_doubt(refusal)
            } else {
                refusal
            });
        }
        tracing::debug!(partition = ?tp, error = %refusal.error, "appending again");
        // Wait for a metadata change or the retry delay. Either one leads to a retry.
        let _ = timeout_at(Instant::now() + PAUSE, images.changed()).await;
    }
}

/// Whether the batch may still have been written after this error. A former leader can return `NOT_LEADER_OR_FOLLOWER`
/// after it has appended.
fn leaves_open(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::NetworkException
            | ErrorCode::RequestTimedOut
            | ErrorCode::NotLeaderOrFollower
            | ErrorCode::NotEnoughReplicasAfterAppend
    )
}

/// The error for a batch that failed but may have been written.
fn in_doubt(last: AppendError) -> AppendError {
    match last.error {
        ErrorCode::RequestTimedOut | ErrorCode::NotEnoughReplicasAfterAppend => last,
        other => AppendError::new(
            ErrorCode::RequestTimedOut,
            format!(
                "it may have been written; the last attempt: {other}: {}",
                last.message
            ),
        ),
    }
}

/// Assigns each record a partition, and `now_ms` as its timestamp if it has none. Invalid records get their error in
/// `results` immediately.
fn place(
    topic: &Topic,
    partitioner: &Partitioner,
    records: Vec<NewRecord>,
    now_ms: i64,
    results: &mut [ProducedRecord],
) -> BTreeMap<PartitionIndex, Vec<Placed>> {
    let mut keyless = None;
    let mut placed: BTreeMap<PartitionIndex, Vec<Placed>> = BTreeMap::new();
    for (position, record) in records.into_iter().enumerate() {
        let timestamp = record.timestamp_ms.unwrap_or(now_ms);
        let partition = match (record.partition, &record.key) {
            (Some(partition), _) => PartitionIndex(partition),
            (None, Some(key)) => Partitioner::of_key(topic, key),
            (None, None) => *keyless.get_or_insert_with(|| partitioner.next(topic)),
        };
        let refused = if !topic.partitions.contains_key(&partition) {
            let why = format!("topic {} has no partition {partition}", topic.name);
            Some(kafka_error(ErrorCode::UnknownTopicOrPartition, why))
        } else if timestamp < 0 {
            let why = format!("timestamp {timestamp} is negative");
            Some(kafka_error(ErrorCode::InvalidTimestamp, why))
        } else {
            None
        };
        match refused {
            Some(error) => results[position] = not_written(error),
            None => placed.entry(partition).or_default().push(Placed {
                position,
                record,
                timestamp,
            }),
        }
    }
    placed
}

fn not_written(error: KafkaError) -> ProducedRecord {
    ProducedRecord {
        partition: -1,
        offset: -1,
        timestamp_ms: -1,
        error: Some(error),
    }
}

fn written(
    tp: TopicPartition,
    records: &[Placed],
    appended: Appended,
) -> impl Iterator<Item = (usize, ProducedRecord)> {
    records.iter().enumerate().map(move |(delta, placed)| {
        let result = ProducedRecord {
            partition: tp.partition.get(),
            offset: appended.base_offset.get() + delta as i64,
            timestamp_ms: appended.log_append_time.unwrap_or(placed.timestamp),
            error: None,
        };
        (placed.position, result)
    })
}

/// The error results for the records of a rejected batch, and for the records that would have followed it.
fn failed(now: &[Placed], later: &[Placed], refusal: &AppendError) -> Vec<(usize, ProducedRecord)> {
    let faults: BTreeMap<usize, &str> = refusal
        .faults
        .iter()
        .filter_map(|(index, message)| Some((usize::try_from(*index).ok()?, message.as_str())))
        .collect();
    let of_batch = now.iter().enumerate().map(|(index, placed)| {
        let message = match faults.get(&index) {
            Some(&fault) => fault,
            None if faults.is_empty() => &refusal.message,
            None => "other records of its batch were refused",
        };
        (placed.position, not_written(kafka_error(refusal.error, message)))
    });
    let of_rest = later.iter().map(|placed| {
        let error = kafka_error(refusal.error, "records before it were not written");
        (placed.position, not_written(error))
    });
    of_batch.chain(of_rest).collect()
}

/// The partition's leader and leader epoch, if it has a leader. Fails if the partition was deleted.
fn leader(image: &ClusterImage, tp: TopicPartition) -> Result<Option<(BrokerId, LeaderEpoch)>, AppendError> {
    let partition = image
        .partition(tp)
        .ok_or_else(|| AppendError::new(ErrorCode::UnknownTopicOrPartition, "the topic was deleted"))?;
    Ok(partition.leader.map(|leader| (leader, partition.leader_epoch)))
}

/// Waits until the leader epoch changes or the partition is deleted.
async fn replaced(mut images: watch::Receiver<Arc<ClusterImage>>, tp: TopicPartition, epoch: LeaderEpoch) {
    let other = |image: &Arc<ClusterImage>| {
        image
            .partition(tp)
            .is_none_or(|partition| partition.leader_epoch != epoch)
    };
    if images.wait_for(other).await.is_err() {
        // The image store was dropped, so the broker is shutting down.
        std::future::pending::<()>().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_that_may_be_written_is_never_said_not_to_be() {
        let told = in_doubt(AppendError::new(ErrorCode::NotEnoughReplicas, "one is down"));
        assert_eq!(told.error, ErrorCode::RequestTimedOut);
        assert!(told.message.contains("one is down"), "{}", told.message);
        let told = in_doubt(AppendError::new(ErrorCode::NotEnoughReplicasAfterAppend, "late"));
        assert_eq!(told.error, ErrorCode::NotEnoughReplicasAfterAppend);
        assert!(leaves_open(ErrorCode::NetworkException));
        assert!(!leaves_open(ErrorCode::NotEnoughReplicas));
    }
}
