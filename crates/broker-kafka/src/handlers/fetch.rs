//! Fetch (key 1), versions 4–18: reads record batches.
//!
//! - From version 7, a client may use a fetch session, whose requests and responses list only changes (KIP-227).
//! - A fetch that finds too little data waits, and wakes as soon as a high watermark advances.
//! - The first batch is returned even if it exceeds every size limit.
//! - A client that asks the wrong broker gets the current leader (KIP-951).
//! - A read-committed client gets records up to the last stable offset, with the list of aborted transactions.
//! - From version 11, a client may be redirected to a replica in its rack (KIP-392).

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::{ApiKey, FetchRequest};
use protocol::{BrokerId, ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicId};
use replication::{FetchIsolation, FetchedRecords};
use security::acl::Operation;
use storage::Records;
use tokio::time::Instant;

use crate::api::KafkaApi;
use crate::dispatch::{decode, started};
use crate::fetch_encoder::{FetchResponseData, FetchedPartition, FetchedTopic};
use crate::{EncodedResponse, RequestContext, cluster_view, fetch_encoder, known_codes, topic_ref};
use broker::clients::topic_use::Direction;
use broker::partitions::fetch_request::{FetchPartition, FetchTopic, TopicRef};
use broker::partitions::fetch_session::{FetchSessionRequest, FetchSessionUse, ForgottenTopic};
use broker::partitions::read::{FetchLimits, PartitionReadResult};
use broker::service::{AuthorizedMetadataView, FetchOptions};

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::Fetch, 4, 18, |request, body| {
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
    let session = request.service.begin_fetch(FetchSessionRequest {
        id: message.session_id,
        epoch: message.session_epoch,
        uses_topic_ids: request.version >= 13,
        topics: &topics,
        forgotten: &forgotten(request, &message),
    });
    let mut response = FetchResponseBuilder::new(request, isolation);
    match session {
        Err(error) => return reject(error),
        Ok(FetchSessionUse::Closed) => {}
        Ok(FetchSessionUse::Sessionless) => {
            let mut found = request.service.fetch(&topics, options).await.into_iter();
            for FetchTopic { topic, partitions } in &topics {
                let indexes = partitions.iter().map(|requested| requested.partition);
                response.add_topic(topic, indexes.zip(&mut found));
            }
        }
        Ok(FetchSessionUse::Session(session)) => {
            response.data.session = Some(session.receipt());
            let found = request.service.fetch_in_session(session, options).await;
            let mut found = found.into_iter().peekable();
            // As in Kafka, a topic appears once for each run of its partitions in the session's order.
            while let Some(topic) = found.peek().map(|first| Arc::clone(&first.topic)) {
                let run = std::iter::from_fn(|| found.next_if(|next| Arc::ptr_eq(&next.topic, &topic)));
                response.add_topic(&topic, run.map(|read| (read.partition, read.result)));
            }
        }
    }
    response.encode()
}

fn forgotten(request: &RequestContext, message: &FetchRequest) -> Vec<ForgottenTopic> {
    let topics = message.forgotten_topics_data.iter().map(|topic| ForgottenTopic {
        topic: topic_ref::by_version(request.version >= 13, &topic.topic, topic.topic_id),
        partitions: topic.partitions.iter().copied().map(PartitionIndex).collect(),
    });
    topics.collect()
}

fn requested(request: &RequestContext, message: &FetchRequest) -> Vec<FetchTopic> {
    // No log is truncated within an epoch. So a session that names its topic, and is past the end of the current epoch,
    // has outlived that topic. It must reset its offset: a diverging epoch would skip the new topic's records.
    let can_outlive_topic = request.version < 13 && message.session_epoch >= 0;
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
                last_fetched_epoch: LeaderEpoch::from_wire(partition.last_fetched_epoch)
                    .filter(|epoch| !can_outlive_topic || epoch.get() != partition.current_leader_epoch),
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

/// Collects the topics of a response.
struct FetchResponseBuilder<'a> {
    request: &'a RequestContext,
    isolation: FetchIsolation,
    data: FetchResponseData,
    /// The metadata for leader hints, taken when the first one is needed.
    view: Option<AuthorizedMetadataView>,
    /// The leaders that the hints name.
    leaders: Vec<BrokerId>,
}

impl<'a> FetchResponseBuilder<'a> {
    fn new(request: &'a RequestContext, isolation: FetchIsolation) -> Self {
        Self {
            request,
            isolation,
            data: FetchResponseData::default(),
            view: None,
            leaders: Vec::new(),
        }
    }

    fn add_topic(
        &mut self,
        topic: &TopicRef,
        reads: impl Iterator<Item = (PartitionIndex, PartitionReadResult)>,
    ) {
        let partitions: Vec<_> = reads
            .map(|(index, read)| self.partition(topic, index, read))
            .collect();
        if partitions.iter().any(|partition| partition.error.is_none()) {
            let bytes = partitions.iter().map(|partition| partition.records.len()).sum();
            self.request
                .count_topic(topic, Direction::Read, bytes, Instant::now());
        }
        let name = match topic {
            TopicRef::Name(name) => name.clone(),
            TopicRef::Id(_) => String::new(),
        };
        let id = TopicId(topic.wire_id());
        self.data.topics.push(FetchedTopic { name, id, partitions });
    }

    fn partition(
        &mut self,
        topic: &TopicRef,
        index: PartitionIndex,
        read: PartitionReadResult,
    ) -> FetchedPartition {
        let request = self.request;
        let found = read
            .found
            .inspect_err(|&error| API.count_error(error))
            .map_err(|error| known_codes::for_version(request.key, request.version, error));
        let mut partition = fetched(index, self.isolation, found, read.preferred_replica);
        if matches!(
            partition.error,
            ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch
        ) {
            let view = self.view.get_or_insert_with(|| request.service.view());
            let known = view.topic(topic, Operation::Read).ok();
            let hint = known
                .and_then(|known| known.topic().partitions.get(&index))
                .and_then(|partition| cluster_view::leader_hint(partition));
            self.leaders.extend(hint.map(|(leader, _)| leader));
            partition.current_leader = hint;
        }
        partition
    }

    fn encode(mut self) -> EncodedResponse {
        let request = self.request;
        if let Some(view) = &self.view {
            let listener = request.service.listener();
            self.data.node_endpoints = cluster_view::addresses_of(view.nodes(), listener, self.leaders);
        }
        fetch_encoder::encode(request.correlation_id, request.version, self.data)
    }
}
