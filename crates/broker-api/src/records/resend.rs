//! Copies one record to the end of a topic, byte for byte.

use std::ops::Range;

use bytes::Bytes;
use metadata::Topic;
use protocol::batch::{BatchBuilder, BatchHeader, BatchIterator, put_record};
use protocol::grpc::v1::{ResendRequest, ResendResponse};
use protocol::{ErrorCode, Offset, PartitionIndex, TopicPartition, key_hash};
use replication::{AbortedTransaction, FetchIsolation, FetchedRecords};
use security::acl::Operation;
use tokio::time::Instant;
use tonic::{Request, Status};

use super::batches::IdempotentSequence;
use super::fetch::{BatchDecodeError, check_topic_id, confirmed_view, open_walk, timestamp, topic_to_read};
use super::partitioner::Partitioner;
use super::write::{append_once, topic_to_write};
use super::{RecordsService, deadline, destination, leaders, status, within_quota};
use broker::partitions::aborted::AbortedTransactionFilter;
use broker::service::{AuthorizationGrant, CallerScopedBrokerService};

/// [`pick`] stops after this many records, or once they have this size in memory.
const MAX_RECORDS: usize = 100;
const MAX_BYTES: usize = 1 << 20;

/// A record as stored in the log, where header names need not be valid UTF-8.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct StoredRecord {
    pub(super) key: Option<Bytes>,
    pub(super) value: Option<Bytes>,
    pub(super) headers: Vec<(Bytes, Option<Bytes>)>,
}

/// A record with the offset and the timestamp that its copy does not keep.
#[derive(Clone, Debug)]
pub(super) struct LogRecord {
    pub(super) offset: i64,
    pub(super) timestamp_ms: i64,
    pub(super) record: StoredRecord,
}

impl RecordsService {
    pub(super) async fn copy_record(
        &self,
        request: Request<ResendRequest>,
    ) -> Result<ResendResponse, Status> {
        let deadline = deadline::of_attempt(None, deadline::of_client(request.metadata()));
        let service = self.service(&request);
        let request = request.into_inner();
        let mut record = find(&service, &request).await?;
        let left_out = &request.without_headers;
        record
            .headers
            .retain(|(name, _)| left_out.iter().all(|left_out| left_out.as_bytes() != name));
        let to = if request.to_topic.is_empty() {
            &request.topic
        } else {
            &request.to_topic
        };
        let mut partition = request.to_partition;
        // A mistyped name must not create a topic.
        let view = confirmed_view(&service, to, partition).await?;
        if view.topic_named(to, Operation::Write).err() == Some(ErrorCode::UnknownTopicOrPartition) {
            let why = format!("topic {to:?} does not exist");
            return Err(status::refused(ErrorCode::UnknownTopicOrPartition, why));
        }
        if let (None, Some(key)) = (partition, &record.key) {
            let (topic, grant) = topic_to_write(&service, to, None).await?;
            let hash = destination::key_hash(&service, grant, &topic).await?;
            partition = Some(key_hash::partition(hash, key, topic.partitions.len()).get());
        }
        self.append_copy(&service, &record, to, partition, deadline).await
    }

    pub(super) fn partition_for(&self, topic: &Topic, record: &StoredRecord) -> PartitionIndex {
        match &record.key {
            Some(key) => Partitioner::of_key(topic, key),
            None => self.partitioner.next(topic),
        }
    }

    /// Appends a record with the current timestamp. Without a partition, its key selects one.
    pub(super) async fn append_copy(
        &self,
        service: &CallerScopedBrokerService,
        record: &StoredRecord,
        to: &str,
        partition: Option<i32>,
        deadline: Instant,
    ) -> Result<ResendResponse, Status> {
        let (topic, grant) = topic_to_write(service, to, partition).await?;
        let partition = partition.map_or_else(|| self.partition_for(&topic, record), PartitionIndex);
        if !topic.partitions.contains_key(&partition) {
            let why = format!("topic {to} has no partition {partition}");
            return Err(status::refused(ErrorCode::UnknownTopicOrPartition, why));
        }
        let tp = TopicPartition::new(topic.id, partition);
        let producer = self.producers.borrow(deadline).await;
        let mut producer =
            producer.map_err(|error| status::refused(error, "no producer id is available; retry later"))?;
        let (sequence, now_ms) = (producer.begin(tp), service.stamp_ms());
        let batch = record.batch(sequence, now_ms);
        within_quota(service, batch.len(), deadline).await?;
        let _room = self.room(batch.len(), deadline).await?;
        let appended = append_once(service, grant, tp, batch, deadline).await?;
        producer.reached(tp, sequence.after(1));
        Ok(ResendResponse {
            partition: partition.get(),
            offset: appended.base_offset.get(),
            timestamp_ms: appended.log_append_time.unwrap_or(now_ms),
        })
    }
}

/// Reads the record to resend. Its copy is committed, so it has to be committed too.
async fn find(service: &CallerScopedBrokerService, request: &ResendRequest) -> Result<StoredRecord, Status> {
    let (topic, partition, offset) = (&request.topic, request.partition, request.offset);
    let place = format!("{topic}-{partition} at offset {offset}");
    let found = read_record(service, topic, partition, offset).await?;
    let view = service.known_view()?;
    let source = topic_to_read(&view, topic)?;
    check_topic_id(&source, &request.topic_id)?;
    let found = found.ok_or_else(|| Status::not_found(format!("there is no record at {place}")))?;
    let tp = TopicPartition::new(source.id, PartitionIndex(partition));
    let read = leaders::read_with_outcomes(service, source.grant, tp, Offset(offset), 1, true).await;
    let (read, isolation) =
        read.map_err(|error| status::refused(error, format!("the record of {place} cannot be read")))?;
    let problem = match BatchHeader::parse(&read.records) {
        Ok(header) if !header.is_transactional() => return Ok(found.record),
        Ok(header) if isolation == FetchIsolation::ReadCommitted => {
            if !AbortedTransactionFilter::new(read.aborted).hides(&header) {
                return Ok(found.record);
            }
            "was aborted, so consumers must never get it"
        }
        _ => "is not known to be committed yet; retry when it has ended",
    };
    Err(Status::failed_precondition(format!(
        "the transaction of the record of {place} {problem}"
    )))
}

pub(super) async fn read_record(
    service: &CallerScopedBrokerService,
    name: &str,
    partition: i32,
    offset: i64,
) -> Result<Option<LogRecord>, Status> {
    let decode = move |read: FetchedRecords| {
        Ok(pick(read.records, Vec::new(), offset..offset.saturating_add(1))?
            .0
            .pop())
    };
    read_batches(
        service,
        name,
        partition,
        offset,
        FetchIsolation::ReadUncommitted,
        1,
        decode,
    )
    .await
}

/// Reads batches from an offset, and passes them to `decode` on a thread that may block.
pub(super) async fn read_batches<T: Send + 'static>(
    service: &CallerScopedBrokerService,
    name: &str,
    partition: i32,
    from: i64,
    isolation: FetchIsolation,
    max_bytes: usize,
    decode: impl FnOnce(FetchedRecords) -> Result<T, BatchDecodeError> + Send + 'static,
) -> Result<T, Status> {
    let view = confirmed_view(service, name, Some(partition)).await?;
    let topic = topic_to_read(&view, name)?;
    let grant: AuthorizationGrant = topic.grant;
    let there = leaders::ReadFromLeaderParams {
        tp: TopicPartition::new(topic.id, PartitionIndex(partition)),
        from: Offset(from),
        isolation,
        max_bytes,
    };
    let place = format!("{name}-{partition} at offset {from}");
    let read = leaders::read(service, grant, there).await;
    let read =
        read.map_err(|error| status::refused(error, format!("the record of {place} cannot be read")))?;
    if read.records.is_empty() && read.high_watermark.is_none_or(|end| there.from < end) {
        let why =
            format!("the record of {place} is not available yet, because of a delivery delay or an election");
        return Err(status::refused(ErrorCode::OffsetNotAvailable, why));
    }
    let found = service.validator().beside(move || decode(read)).await;
    found.map_err(|error| status::refused(ErrorCode::CorruptMessage, format!("{place}: {error}")))
}

/// Returns the first records in `offsets` that are not aborted, and the offset at which to continue.
pub(super) fn pick(
    batches: Bytes,
    aborted: Vec<AbortedTransaction>,
    offsets: Range<i64>,
) -> Result<(Vec<LogRecord>, i64), BatchDecodeError> {
    let (mut found, mut size, mut next) = (Vec::new(), 0, offsets.start);
    let mut aborted = AbortedTransactionFilter::new(aborted);
    for batch in BatchIterator::new(batches) {
        let (header, batch) = batch?;
        next = header.next_offset().get().min(offsets.end);
        if aborted.hides(&header) {
            continue;
        }
        let (_, Some(mut walk)) = open_walk(&batch)? else {
            continue;
        };
        while let Some(view) = walk.next_record()? {
            let offset = header.base_offset.get() + i64::from(view.offset_delta);
            if offsets.contains(&offset) {
                let bytes = walk.record();
                let copy = |part: &[u8]| Bytes::copy_from_slice(part);
                let headers = view.headers(bytes).into_iter();
                let record = StoredRecord {
                    key: view.key.map(|key| copy(key.of(bytes))),
                    value: view.value.map(|value| copy(value.of(bytes))),
                    headers: headers
                        .map(|(name, value)| (copy(name), value.map(copy)))
                        .collect(),
                };
                size += bytes.len() + size_of_val(&record.headers[..]);
                found.push(LogRecord {
                    offset,
                    timestamp_ms: timestamp(&header, &view),
                    record,
                });
            }
            if offset + 1 >= offsets.end || found.len() == MAX_RECORDS || size >= MAX_BYTES {
                return Ok((found, offsets.end.min(offset + 1)));
            }
        }
    }
    Ok((found, next))
}

impl StoredRecord {
    fn batch(&self, sequence: IdempotentSequence, now_ms: i64) -> Bytes {
        let mut framed = Vec::new();
        let headers = self
            .headers
            .iter()
            .map(|(name, value)| (&name[..], value.as_deref()));
        let headers: Vec<_> = headers.collect();
        put_record(
            &mut framed,
            0,
            0,
            (self.key.as_deref(), self.value.as_deref()),
            headers,
        );
        let builder = BatchBuilder {
            base_timestamp: now_ms,
            max_timestamp: now_ms,
            producer_id: sequence.producer.get(),
            producer_epoch: sequence.epoch.0,
            base_sequence: sequence.next,
            ..BatchBuilder::default()
        };
        builder.build(&framed, 1).into()
    }
}

#[cfg(test)]
mod tests {
    use protocol::ProducerId;

    use super::*;

    #[test]
    fn a_resent_record_has_identical_bytes() {
        let record = StoredRecord {
            key: Some(Bytes::new()),
            value: None,
            headers: vec![
                (Bytes::from_static(&[0xFF]), Some(Bytes::from_static(b"v"))),
                (Bytes::from_static(b"h"), None),
            ],
        };
        let sequence = IdempotentSequence {
            producer: ProducerId(7),
            epoch: protocol::ProducerEpoch(0),
            next: 3,
        };
        let batch = record.batch(sequence, 1000);
        assert_eq!(
            pick(batch.clone(), Vec::new(), 0..1).expect("sound").0[0].record,
            record
        );
        assert!(pick(batch, Vec::new(), 1..2).expect("sound").0.is_empty());
    }
}
