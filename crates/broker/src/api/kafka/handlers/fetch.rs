//! Fetch (key 1), versions 4–17: reads record batches.
//!
//! - Fetch sessions are declined with session id 0, which KIP-227 allows.
//! - A fetch that finds too little data waits, and wakes as soon as a high watermark advances.
//! - The first batch is returned even if it exceeds every size limit.
//! - A client that asks the wrong broker gets the current leader (KIP-951).
//! - A read-committed client gets records up to the last stable offset, with the list of aborted transactions.
//! - From version 11, a client may be redirected to a replica in its rack (KIP-392).

use std::time::Duration;

use kafka_protocol::messages::{ApiKey, FetchRequest};
use protocol::{BrokerId, ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicId};
use replication::{FetchIsolation, FetchedRecords};
use security::acl::Operation;
use storage::Records;
use tokio::time::Instant;

use crate::api::kafka::api::KafkaApi;
use crate::api::kafka::dispatch::{decode, started};
use crate::api::kafka::fetch_encoder::{FetchResponseData, FetchedPartition, FetchedTopic};
use crate::api::kafka::{
    EncodedResponse, RequestContext, cluster_view, fetch_encoder, known_codes, topic_ref,
};
use crate::partitions::read::FetchLimits;
use crate::service::{FetchOptions, FetchPartition, FetchTopic, PartitionReadResult};

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::Fetch, 4, 17, |request, body| {
    let message = decode(&request, body)?;
    Ok(started(async move { Ok(Some(handle(&request, message).await)) }))
});

async fn handle(request: &RequestContext, message: FetchRequest) -> EncodedResponse {
    let reject = |error| {
        let fetched = FetchResponseData {
            error: Some(error),
            ..FetchResponseData::default()
        };
        fetch_encoder::encode(request.correlation_id, request.version, fetched)
    };
    // Epochs 0 and −1 are full fetches, which open and close a session. Any other epoch continues a session, and none
    // is ever granted.
    if !matches!(message.session_epoch, 0 | -1) {
        return reject(ErrorCode::FetchSessionIdNotFound);
    }
    // Reject replica fetches, because followers use their own protocol. Negative ids are consumers, including Kafka's
    // debugging consumer (−2).
    if message.replica_id.0 >= 0 || message.replica_state.replica_id.0 >= 0 {
        return reject(ErrorCode::InvalidRequest);
    }
    let isolation = if message.isolation_level == 1 {
        FetchIsolation::ReadCommitted
    } else {
        FetchIsolation::ReadUncommitted
    };
    let wait = Duration::from_millis(message.max_wait_ms.max(0) as u64);
    let options = FetchOptions {
        limits: FetchLimits {
            isolation,
            min_bytes: usize::try_from(message.min_bytes).unwrap_or(0),
            max_bytes: usize::try_from(message.max_bytes).unwrap_or(0),
            wait_until: (!wait.is_zero()).then(|| Instant::now() + wait),
        },
        transfer: request.transfer,
        // Zstandard requires version 10 (KIP-110).
        zstd: request.version >= 10,
        rack: (request.version >= 11).then(|| message.rack_id.as_str()),
    };
    let topics = requested(request, &message);
    let found = request.service.fetch(&topics, options).await;
    let names = message.topics.into_iter().map(|topic| topic.topic.to_string());
    response(request, isolation, names.zip(topics), found)
}

fn requested(request: &RequestContext, message: &FetchRequest) -> Vec<FetchTopic> {
    let topics = message.topics.iter().map(|topic| FetchTopic {
        topic: topic_ref::by_version(request.version >= 13, &topic.topic, topic.topic_id),
        partitions: topic
            .partitions
            .iter()
            .map(|partition| FetchPartition {
                partition: PartitionIndex(partition.partition),
                from: Offset(partition.fetch_offset),
                max_bytes: usize::try_from(partition.partition_max_bytes).unwrap_or(0),
                current_leader_epoch: LeaderEpoch::from_wire(partition.current_leader_epoch),
                last_fetched_epoch: LeaderEpoch::from_wire(partition.last_fetched_epoch),
            })
            .collect(),
    });
    topics.collect()
}

fn fetched(
    partition: PartitionIndex,
    isolation: FetchIsolation,
    found: Result<FetchedRecords<Records>, ErrorCode>,
    preferred_replica: Option<BrokerId>,
) -> FetchedPartition {
    match found {
        Ok(read) => FetchedPartition {
            partition,
            error: ErrorCode::None,
            high_watermark: read.high_watermark,
            last_stable_offset: read.last_stable_offset,
            log_start_offset: Some(read.log_start_offset),
            diverging: read.diverging_epoch.map(|end| (end.epoch, end.end_offset)),
            aborted: (isolation == FetchIsolation::ReadCommitted).then_some(read.aborted),
            current_leader: None,
            preferred_replica,
            records: read.records,
        },
        Err(error) => FetchedPartition::failed(partition, error),
    }
}

fn response(
    request: &RequestContext,
    isolation: FetchIsolation,
    topics: impl Iterator<Item = (String, FetchTopic)>,
    found: Vec<PartitionReadResult>,
) -> EncodedResponse {
    let view = request.service.view();
    let mut leaders = Vec::new();
    let mut found = found.into_iter();
    let mut responded = Vec::new();
    for (name, FetchTopic { topic, partitions }) in topics {
        let mut of_topic = Vec::with_capacity(partitions.len());
        for (requested, read) in partitions.iter().zip(&mut found) {
            let found = read
                .found
                .inspect_err(|&error| API.count_error(error))
                .map_err(|error| known_codes::for_version(request.key, request.version, error));
            let mut partition = fetched(requested.partition, isolation, found, read.preferred_replica);
            if matches!(
                partition.error,
                ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch
            ) {
                let known = view.topic(&topic, Operation::Read).ok();
                let hint = known
                    .and_then(|known| known.topic().partitions.get(&requested.partition))
                    .and_then(|partition| cluster_view::leader_hint(partition));
                leaders.extend(hint.map(|(leader, _)| leader));
                partition.current_leader = hint;
            }
            of_topic.push(partition);
        }
        responded.push(FetchedTopic {
            name,
            id: TopicId(topic.wire_id()),
            partitions: of_topic,
        });
    }
    let fetched = FetchResponseData {
        error: None,
        topics: responded,
        node_endpoints: cluster_view::addresses_of(view.nodes(), request.service.listener(), leaders),
    };
    fetch_encoder::encode(request.correlation_id, request.version, fetched)
}
