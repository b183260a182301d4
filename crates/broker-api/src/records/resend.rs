//! Copies one record to the end of a topic, byte for byte.

use bytes::Bytes;
use protocol::batch::{BatchBuilder, BatchIterator, put_record};
use protocol::grpc::v1::{ResendRequest, ResendResponse};
use protocol::{ErrorCode, Offset, PartitionIndex, TopicPartition};
use replication::FetchIsolation;
use tonic::{Request, Status};

use super::batches::IdempotentSequence;
use super::fetch::{BatchDecodeError, confirmed_view, open_walk, topic_to_read};
use super::partitioner::Partitioner;
use super::write::{append_once, topic_to_write};
use super::{RecordsService, deadline, leaders, status, within_quota};
use broker::service::{AuthorizationGrant, CallerScopedBrokerService};

/// A record as stored in the log, where header names need not be valid UTF-8.
#[derive(Debug, PartialEq, Eq)]
struct StoredRecord {
    key: Option<Bytes>,
    value: Option<Bytes>,
    headers: Vec<(Bytes, Option<Bytes>)>,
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
        let (topic, grant) = topic_to_write(&service, to, request.to_partition).await?;
        let partition = match (request.to_partition, &record.key) {
            (Some(partition), _) => PartitionIndex(partition),
            (None, Some(key)) => Partitioner::of_key(&topic, key),
            (None, None) => self.partitioner.next(&topic),
        };
        if !topic.partitions.contains_key(&partition) {
            let why = format!("topic {to} has no partition {partition}");
            return Err(status::refused(ErrorCode::UnknownTopicOrPartition, why));
        }
        let tp = TopicPartition::new(topic.id, partition);
        let producer = self.producers.borrow(deadline).await;
        let mut producer =
            producer.map_err(|error| status::refused(error, "no producer id is available; retry later"))?;
        let (sequence, now_ms) = (producer.sequence(tp), service.stamp_ms());
        let batch = record.batch(sequence, now_ms);
        within_quota(&service, batch.len(), deadline).await?;
        let _room = self.room(batch.len(), deadline).await?;
        let appended = append_once(&service, grant, tp, batch, deadline).await?;
        producer.reached(tp, sequence.after(1));
        self.producers.return_to_pool(producer);
        Ok(ResendResponse {
            partition: partition.get(),
            offset: appended.base_offset.get(),
            timestamp_ms: appended.log_append_time.unwrap_or(now_ms),
        })
    }
}

async fn find(service: &CallerScopedBrokerService, request: &ResendRequest) -> Result<StoredRecord, Status> {
    let view = confirmed_view(service, &request.topic, Some(request.partition)).await?;
    let topic = topic_to_read(&view, &request.topic)?;
    let grant: AuthorizationGrant = topic.grant;
    let there = leaders::ReadFromLeaderParams {
        tp: TopicPartition::new(topic.id, PartitionIndex(request.partition)),
        from: Offset(request.offset),
        isolation: FetchIsolation::ReadUncommitted,
        max_bytes: 1,
    };
    let place = format!(
        "{}-{} at offset {}",
        request.topic, request.partition, request.offset
    );
    let read = leaders::read(service, grant, there).await;
    let read =
        read.map_err(|error| status::refused(error, format!("the record of {place} cannot be read")))?;
    let (beside, offset) = (service.validator().clone(), request.offset);
    let found = beside.beside(move || pick(read.records, offset)).await;
    let found =
        found.map_err(|error| status::refused(ErrorCode::CorruptMessage, format!("{place}: {error}")))?;
    found.ok_or_else(|| Status::not_found(format!("there is no record at {place}")))
}

/// Finds the record at `offset`.
fn pick(batches: Bytes, offset: i64) -> Result<Option<StoredRecord>, BatchDecodeError> {
    for batch in BatchIterator::new(batches) {
        let (header, batch) = batch?;
        let (_, Some(mut walk)) = open_walk(&batch)? else {
            continue;
        };
        while let Some(view) = walk.next_record()? {
            if header.base_offset.get() + i64::from(view.offset_delta) == offset {
                let bytes = walk.record();
                let copy = |part: &[u8]| Bytes::copy_from_slice(part);
                let headers = view.headers(bytes).into_iter();
                return Ok(Some(StoredRecord {
                    key: view.key.map(|key| copy(key.of(bytes))),
                    value: view.value.map(|value| copy(value.of(bytes))),
                    headers: headers
                        .map(|(name, value)| (copy(name), value.map(copy)))
                        .collect(),
                }));
            }
        }
    }
    Ok(None)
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
            producer_epoch: 0,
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
            next: 3,
        };
        let batch = record.batch(sequence, 1000);
        assert_eq!(pick(batch.clone(), 0).expect("sound"), Some(record));
        assert_eq!(pick(batch, 1).expect("sound"), None);
    }
}
