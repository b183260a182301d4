//! Fetches record batches exactly as the broker stores them.

use std::{collections::HashMap, time::Duration};

use bytes::Bytes;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{ApiKey, FetchRequest, FetchResponse};
use protocol::{BrokerId, LeaderEpoch, Offset, TopicId, batch::LENGTH_OVERHEAD};

use super::{
    BrokerError, ClientError, KafkaClient, MalformedResponse, NamedPartition, pool::CallOptions, wire,
};

/// The last version of Fetch that identifies topics by name.
const LAST_VERSION_WITH_NAMES: i16 = 12;
/// The smallest length field in any record format. It belongs to an empty message of format 0.
const MIN_BATCH_LENGTH: usize = 14;

/// The position from which to fetch one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchPosition {
    /// The partition.
    pub partition: NamedPartition,
    /// The topic id. From Kafka 3.1, a recreated topic fails with UNKNOWN_TOPIC_ID or INCONSISTENT_TOPIC_ID.
    pub topic_id: TopicId,
    /// The first offset wanted.
    pub offset: Offset,
    /// The leader epoch from the metadata, which fences a stale leader.
    pub current_leader_epoch: Option<LeaderEpoch>,
    /// The epoch of the batch before `offset`, with which the leader detects a diverged log.
    pub last_fetched_epoch: Option<LeaderEpoch>,
}

/// The wait and size limits of a fetch. The first batch of a response is complete even if it exceeds them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchLimits {
    /// How long the broker may wait for `min_bytes`.
    pub max_wait: Duration,
    /// The number of bytes at which the broker stops waiting.
    pub min_bytes: i32,
    /// The size limit for the response.
    pub max_bytes: i32,
    /// The size limit for each partition.
    pub partition_max_bytes: i32,
}

/// The result of a fetch for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchedPartition {
    /// The partition.
    pub partition: NamedPartition,
    /// The topic id of the request.
    pub topic_id: TopicId,
    /// The current leader and its epoch, which a broker may add to a leadership error (KIP-951).
    pub current_leader: Option<(BrokerId, LeaderEpoch)>,
    /// The batches and offsets, or the partition's error.
    pub result: Result<FetchedRecords, BrokerError>,
}

/// The batches and log offsets that a fetch returned for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchedRecords {
    /// The high watermark. It may be −1 together with a diverging epoch.
    pub high_watermark: Offset,
    /// The last stable offset.
    pub last_stable_offset: Option<Offset>,
    /// The log start offset.
    pub log_start_offset: Option<Offset>,
    /// Where the leader's log diverges from the position in the request, if it does.
    pub diverging_epoch: Option<EpochEndOffset>,
    /// Complete batches, judged by their length fields alone. The caller must check their format and checksums. The first
    /// one may begin below the requested offset. The bytes share the memory of the whole response.
    pub batches: Bytes,
}

/// A leader epoch and the offset after its last record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochEndOffset {
    /// The epoch.
    pub epoch: LeaderEpoch,
    /// The offset after the epoch's last record.
    pub end_offset: Offset,
}

impl KafkaClient {
    /// Sends one `read_uncommitted` fetch without a session, and does not retry. The result has an entry for each
    /// partition that the broker returned. A throttled response may have none.
    pub async fn fetch(
        &self,
        broker: BrokerId,
        partitions: &[FetchPosition],
        limits: FetchLimits,
    ) -> Result<Vec<FetchedPartition>, ClientError> {
        let lacks_ids = partitions.iter().any(|position| position.topic_id.is_zero());
        let options = CallOptions {
            version_limit: if lacks_ids {
                LAST_VERSION_WITH_NAMES
            } else {
                i16::MAX
            },
            max_wait: limits.max_wait,
        };
        let response = self
            .call_broker(broker, &request(partitions, limits), options)
            .await?;
        ClientError::check(ApiKey::Fetch, response.body.error_code, None)?;
        response.parse(|response| parse(partitions, response))
    }
}

/// Builds the request in the caller's order, because the broker fills the response in that order.
fn request(partitions: &[FetchPosition], limits: FetchLimits) -> FetchRequest {
    let partition = |position: &FetchPosition| {
        FetchPartition::default()
            .with_partition(position.partition.partition.0)
            .with_fetch_offset(position.offset.0)
            .with_current_leader_epoch(LeaderEpoch::to_wire(position.current_leader_epoch))
            .with_last_fetched_epoch(LeaderEpoch::to_wire(position.last_fetched_epoch))
            .with_partition_max_bytes(limits.partition_max_bytes)
    };
    let topics =
        partitions.chunk_by(|a, b| a.topic_id == b.topic_id && a.partition.topic == b.partition.topic);
    let topics = topics.map(|same| {
        FetchTopic::default()
            .with_topic(wire(same[0].partition.topic.as_str()))
            .with_topic_id(same[0].topic_id.0)
            .with_partitions(same.iter().map(partition).collect())
    });
    FetchRequest::default()
        .with_max_wait_ms(i32::try_from(limits.max_wait.as_millis()).unwrap_or(i32::MAX))
        .with_min_bytes(limits.min_bytes)
        .with_max_bytes(limits.max_bytes)
        .with_topics(topics.collect())
}

fn parse(
    positions: &[FetchPosition],
    response: FetchResponse,
) -> Result<Vec<FetchedPartition>, MalformedResponse> {
    // A response has either names or ids, and the other field is empty.
    let by_name = response.responses.iter().any(|topic| !topic.topic.is_empty());
    let mut requested = HashMap::with_capacity(positions.len());
    for position in positions {
        let topic = if by_name {
            (position.partition.topic.as_str(), TopicId::ZERO)
        } else {
            ("", position.topic_id)
        };
        requested.insert((topic, position.partition.partition.0), position);
    }
    let mut fetched = Vec::new();
    for topic in &response.responses {
        for data in &topic.partitions {
            let key = (
                (topic.topic.as_str(), TopicId(topic.topic_id)),
                data.partition_index,
            );
            let position = requested.remove(&key).ok_or_else(|| {
                MalformedResponse::content(
                    "it has a partition that was not requested, or the same partition twice",
                )
            })?;
            let leader = &data.current_leader;
            fetched.push(FetchedPartition {
                partition: position.partition.clone(),
                topic_id: position.topic_id,
                current_leader: LeaderEpoch::from_wire(leader.leader_epoch)
                    .filter(|_| leader.leader_id.0 >= 0)
                    .map(|epoch| (BrokerId(leader.leader_id.0), epoch)),
                result: BrokerError::check(data.error_code, None).and_then(|()| records(data)),
            });
        }
    }
    Ok(fetched)
}

fn records(data: &PartitionData) -> Result<FetchedRecords, BrokerError> {
    let offset = |offset: i64| (offset >= 0).then_some(Offset(offset));
    let diverging = &data.diverging_epoch;
    Ok(FetchedRecords {
        high_watermark: Offset(data.high_watermark),
        last_stable_offset: offset(data.last_stable_offset),
        log_start_offset: offset(data.log_start_offset),
        diverging_epoch: offset(diverging.end_offset).map(|end_offset| EpochEndOffset {
            epoch: LeaderEpoch(diverging.epoch),
            end_offset,
        }),
        batches: complete_batches(data.records.clone().unwrap_or_default())?,
    })
}

/// Drops the partial batch with which a broker may end a partition's data. An impossible length is an error of this
/// partition alone, and only once the batches before it have been fetched.
fn complete_batches(mut records: Bytes) -> Result<Bytes, BrokerError> {
    let mut end = 0;
    while let Some(&[.., a, b, c, d]) = records[end..].first_chunk::<LENGTH_OVERHEAD>() {
        let length = i32::from_be_bytes([a, b, c, d]);
        match usize::try_from(length) {
            Ok(length @ MIN_BATCH_LENGTH..) if length <= records.len() - end - LENGTH_OVERHEAD => {
                end += LENGTH_OVERHEAD + length;
            }
            Ok(MIN_BATCH_LENGTH..) => break,
            _ if end > 0 => break,
            _ => {
                let message = format_args!("a batch has the invalid length {length}");
                return Err(BrokerError::new(protocol::ErrorCode::CorruptMessage, message));
            }
        }
    }
    records.truncate(end);
    Ok(records)
}
