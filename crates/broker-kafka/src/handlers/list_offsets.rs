//! ListOffsets (key 2), versions 1–11: looks up partitions' earliest offsets, latest offsets or offsets by timestamp.
//!
//! Special timestamps: −1 latest, −2 earliest, −3 the record with the largest timestamp (from version 7), −4 earliest
//! local (from 8), −5 latest tiered (from 9), −6 earliest pending upload (from 11).

use std::time::Duration;

use futures::StreamExt;
use kafka_protocol::messages::{
    ApiKey, ListOffsetsRequest, ListOffsetsResponse,
    list_offsets_request::ListOffsetsPartition,
    list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse},
};
use protocol::{ErrorCode, LeaderEpoch, PartitionIndex};
use replication::FetchIsolation;
use tokio::time::Instant;

use crate::api::KafkaApi;
use crate::dispatch::run;
use crate::topic_ref::TopicRef;
use crate::{RequestContext, known_codes};
use broker::service::{FoundOffset, OffsetSpec};

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::ListOffsets, 1, 11, |request, body| {
    run(request, body, handle)
});

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING_UPLOAD: i64 = -6;
/// The replica id that asks any replica for its log start or log end offset. A mirror link uses it before a promotion.
const DEBUGGING_REPLICA_ID: i32 = -2;

/// The number of a topic's partitions that are searched at a time. A search in tiered storage takes several requests.
const CONCURRENCY: usize = 16;

async fn handle(request: RequestContext, message: ListOffsetsRequest) -> ListOffsetsResponse {
    let isolation = if message.isolation_level == 1 {
        FetchIsolation::ReadCommitted
    } else {
        FetchIsolation::ReadUncommitted
    };
    // Versions before 10 have no timeout, and decode as 0 (KIP-1075).
    let timeout = u64::try_from(message.timeout_ms)
        .ok()
        .filter(|&ms| ms > 0)
        .map(Duration::from_millis);
    let (request, timeout) = (&request, (Instant::now(), timeout));
    let is_debugging = message.replica_id == DEBUGGING_REPLICA_ID;
    let mut topics = Vec::with_capacity(message.topics.len());
    for topic in message.topics {
        let reference = &TopicRef::Name(topic.name.to_string());
        let partitions = futures::stream::iter(topic.partitions).map(|partition| async move {
            let nothing =
                ListOffsetsPartitionResponse::default().with_partition_index(partition.partition_index);
            match find(request, reference, &partition, is_debugging, isolation, timeout).await {
                Ok(Some(found)) => {
                    // The encoder rejects a leader epoch in the versions that lack the field.
                    let epoch = found.epoch.filter(|_| request.version >= 4);
                    nothing
                        .with_timestamp(found.timestamp.unwrap_or(-1))
                        .with_offset(found.offset.get())
                        .with_leader_epoch(LeaderEpoch::to_wire(epoch))
                }
                Ok(None) => nothing,
                Err(error) => nothing
                    .with_error_code(known_codes::for_version(request.key, request.version, error).code()),
            }
        });
        let partitions = partitions.buffered(CONCURRENCY).collect().await;
        topics.push(
            ListOffsetsTopicResponse::default()
                .with_name(topic.name)
                .with_partitions(partitions),
        );
    }
    ListOffsetsResponse::default().with_topics(topics)
}

async fn find(
    request: &RequestContext,
    topic: &TopicRef,
    partition: &ListOffsetsPartition,
    is_debugging: bool,
    isolation: FetchIsolation,
    timeout: (Instant, Option<Duration>),
) -> Result<Option<FoundOffset>, ErrorCode> {
    let at = match (partition.timestamp, request.version) {
        (LATEST, _) if is_debugging => OffsetSpec::LogEnd,
        (EARLIEST, _) if is_debugging => OffsetSpec::LogStart,
        (LATEST, _) => OffsetSpec::Latest,
        (EARLIEST, _) => OffsetSpec::Earliest,
        (MAX_TIMESTAMP, 7..) => OffsetSpec::MaxTimestamp,
        (EARLIEST_LOCAL, 8..) => OffsetSpec::EarliestLocal,
        (LATEST_TIERED, 9..) => OffsetSpec::LatestTiered,
        (EARLIEST_PENDING_UPLOAD, 11..) => OffsetSpec::EarliestPendingUpload,
        (timestamp @ 0.., _) => OffsetSpec::Timestamp(timestamp),
        _ => return Err(ErrorCode::UnsupportedVersion),
    };
    let index = PartitionIndex(partition.partition_index);
    let current = LeaderEpoch::from_wire(partition.current_leader_epoch);
    request
        .service
        .find_offset(topic, index, at, isolation, current, timeout)
        .await
}
