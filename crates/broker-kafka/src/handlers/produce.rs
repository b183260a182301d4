//! Produce (key 0), versions 3–13: appends record batches. Versions 0–2 are advertised, as Kafka 4 does for old
//! librdkafka, but they close the connection.
//!
//! A request has two phases. [`begin`] validates and queues every append, each in its turn, so pipelined requests keep their order if
//! each starts after the previous one. It returns a future that waits for the acknowledgements. If a batch starts a
//! transaction in its partition, the first phase also contacts the transaction coordinator. From version 12, that adds
//! the partition to the transaction (KIP-890).

use std::pin::pin;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures::future::Either;
use kafka_protocol::{
    messages::{
        BrokerId as WireBrokerId, ProduceRequest, ProduceResponse, TopicName as WireTopicName,
        produce_request::{PartitionProduceData, TopicProduceData},
        produce_response::{
            BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse,
            TopicProduceResponse,
        },
    },
    protocol::StrBytes,
};
use protocol::{BrokerId, ErrorCode, LeaderEpoch, PartitionIndex, batch::TransactionVersion};
use replication::{Acks, AppendResult, PendingAppendHandle, merge_hand_offs_of};
use security::acl::Operation;
use smallvec::SmallVec;
use storage::{PREFETCH_GROUP, RequestFlow};
use tokio::time::Instant;

use crate::api::KafkaApi;
use crate::dispatch::{FatalRequestError, ResponseFuture, decode};
use crate::rejected_batches::{BatchSequenceRange, RejectedProduceBatches, TopicHash};
use crate::topic_ref::TopicRef;
use crate::{EncodedResponse, RequestContext, cluster_view, known_codes, topic_ref};
use broker::clients::topic_use::Direction;
use broker::partitions::append::{AppendError, StartedAppend};
use broker::service::{
    CooperativeYieldBudget, PartitionRecordsToProduce, ProduceOptions, ProducerTransaction,
};

pub(crate) const API: KafkaApi = KafkaApi {
    key: protocol::ApiKey::Produce,
    advertised_from: 0,
    served_from: 3,
    to: 13,
    begin: |request, body| {
        let message = decode(&request, body)?;
        Ok(Either::Right(Box::pin(async move {
            let finish: ResponseFuture = Box::pin(begin(request, message).await);
            Ok(finish)
        })))
    },
};

/// The first Produce version in which a transactional batch implicitly adds its partition to the transaction.
const ADDS_PARTITIONS: i16 = 12;

/// How long a request with `acks=1` may take, even if its timeout is shorter.
const MIN_LEADER_ACKS_TIMEOUT: Duration = Duration::from_secs(30);
/// The wait for a turn from which a connection counts as one that overloads the disks. A light client goes to the front.
const OVERLOADING_WAIT: Duration = Duration::from_millis(500);

const BEHIND_A_REJECTION: &str = "the producer's previous batch was rejected and must be retried first";

/// The state of one partition's batch, from arrival to response.
struct ProducePartitionEntry {
    index: i32,
    /// The batch's sequence range, if its producer is idempotent.
    sequences: Option<BatchSequenceRange>,
    state: PartitionProduceState,
}

enum PartitionProduceState {
    /// The batch has not been validated yet.
    Arrived(Option<Bytes>),
    Appending(PendingAppendHandle),
    Done(PartitionProduceResult),
}

/// The result of one partition's append.
struct PartitionProduceResult {
    error: ErrorCode,
    result: Option<AppendResult>,
    message: Option<String>,
    record_errors: Vec<(i32, String)>,
    leader_hint: Option<(BrokerId, LeaderEpoch)>,
}

impl PartitionProduceResult {
    fn failed(error: ErrorCode, message: impl Into<Option<String>>) -> Self {
        Self {
            error,
            result: None,
            message: message.into(),
            record_errors: Vec::new(),
            leader_hint: None,
        }
    }
}

/// The topics of a request, of which there is usually one.
type ProduceTopics = SmallVec<ProduceTopicEntry, 1>;

struct ProduceTopicEntry {
    name: WireTopicName,
    reference: TopicRef,
    /// The size of its batches.
    bytes: usize,
    entries: Vec<ProducePartitionEntry>,
}

impl ProducePartitionEntry {
    fn new(
        rejected: &mut RejectedProduceBatches,
        topic: TopicHash,
        data: PartitionProduceData,
        now: Instant,
    ) -> Self {
        let records = data.records.as_deref();
        let sequences =
            records.and_then(|batch| BatchSequenceRange::of(topic, PartitionIndex(data.index), batch));
        let refused = sequences.and_then(|batch| rejected.arrive(batch, now));
        Self {
            index: data.index,
            sequences,
            state: match refused {
                Some(error) => PartitionProduceState::Done(PartitionProduceResult::failed(
                    error,
                    BEHIND_A_REJECTION.to_owned(),
                )),
                None => PartitionProduceState::Arrived(data.records),
            },
        }
    }

    /// Takes the partition's records for validation and append. Returns `None` if the batch has already failed,
    /// completed or been queued.
    fn produced<'a>(&mut self, topic: &'a TopicRef) -> Option<PartitionRecordsToProduce<'a>> {
        let PartitionProduceState::Arrived(records) = &mut self.state else {
            return None;
        };
        Some(PartitionRecordsToProduce {
            topic,
            partition: PartitionIndex(self.index),
            records: records.take(),
        })
    }

    fn validated(&mut self, request: &RequestContext, validated: Result<StartedAppend, AppendError>) {
        let is_overloading = match &validated {
            Ok(started) => started.waited >= OVERLOADING_WAIT,
            Err(rejection) => rejection.error == ErrorCode::RequestTimedOut,
        };
        if is_overloading {
            request.connection.has_waited.store(true, Ordering::Relaxed);
        }
        let queued = validated.and_then(|StartedAppend { handle, .. }| {
            handle.not_queued().map_or(Ok(handle), |why| Err(why.into()))
        });
        self.state = match queued {
            Ok(ticket) => PartitionProduceState::Appending(ticket),
            Err(rejection) => PartitionProduceState::Done(reject(request, self.sequences, rejection)),
        };
    }

    /// Waits for the acknowledgement that `acks` requires.
    async fn outcome(
        self,
        request: &RequestContext,
        acks: Option<Acks>,
        deadline: Instant,
    ) -> PartitionProduceResult {
        let result = match self.state {
            PartitionProduceState::Arrived(_) => unreachable!("every batch is validated in the first phase"),
            PartitionProduceState::Done(outcome) => return outcome,
            PartitionProduceState::Appending(mut ticket) if acks == Some(Acks::None) => {
                ticket.appended().await
            }
            PartitionProduceState::Appending(ticket) => ticket.committed(deadline).await,
        };
        match result {
            Ok(result) => PartitionProduceResult {
                result: Some(result),
                ..PartitionProduceResult::failed(ErrorCode::None, None)
            },
            Err(refused) => reject(request, self.sequences, refused.into()),
        }
    }
}

fn reject(
    request: &RequestContext,
    batch: Option<BatchSequenceRange>,
    rejection: AppendError,
) -> PartitionProduceResult {
    let error = batch.map_or(rejection.error, |batch| {
        let mut refused = request.connection.rejected_batches.lock();
        refused.reject(batch, rejection.error, Instant::now())
    });
    if error != rejection.error {
        return PartitionProduceResult::failed(error, BEHIND_A_REJECTION.to_owned());
    }
    PartitionProduceResult {
        record_errors: rejection.faults,
        ..PartitionProduceResult::failed(error, rejection.message)
    }
}

/// Validates and queues the appends, and returns a future that waits for them. With acks=0 there is no response, and a
/// failure closes the connection.
async fn begin(
    request: RequestContext,
    message: ProduceRequest,
) -> impl Future<Output = Result<Option<EncodedResponse>, FatalRequestError>> + Send {
    let timeout = Duration::from_millis(message.timeout_ms.max(0) as u64);
    let acks = match message.acks {
        0 => Some(Acks::None),
        1 => Some(Acks::Leader),
        -1 => Some(Acks::All),
        _ => None,
    };
    // In Kafka, the timeout applies only to `acks=all`.
    let least = if acks == Some(Acks::Leader) {
        MIN_LEADER_ACKS_TIMEOUT
    } else {
        Duration::ZERO
    };
    let now = Instant::now();
    let deadline = now + timeout.max(least);
    let options = acks.map(|acks| ProduceOptions {
        acks,
        // A producer with `acks=0` could not retry.
        deadline: (acks != Acks::None).then_some(deadline),
        // Zstandard requires version 7 (KIP-110).
        zstd: request.version >= 7,
    });
    let mut topics = arrive(&request, message.topic_data, now);
    let flow = if request.connection.is_pipelined.load(Ordering::Relaxed) {
        RequestFlow::Pipelined
    } else {
        RequestFlow::Single
    };
    match (
        options,
        message.transactional_id.as_ref().filter(|id| !id.is_empty()),
    ) {
        (Some(options), Some(id)) => {
            let transaction = ProducerTransaction {
                transactional_id: id.as_str().into(),
                version: if request.version >= ADDS_PARTITIONS {
                    TransactionVersion::V2
                } else {
                    TransactionVersion::V1
                },
            };
            // Boxed, so that other requests do not allocate and copy the state of this large future.
            let appending = Box::pin(append_in_transaction(&request, &mut topics, transaction, options));
            merge_hand_offs_of(flow, appending).await;
        }
        (Some(options), None) => merge_hand_offs_of(flow, pin!(append(&request, &mut topics, options))).await,
        (None, _) => reject_acks(&mut topics, message.acks),
    }
    for topic in &topics {
        if topic
            .entries
            .iter()
            .any(|entry| matches!(entry.state, PartitionProduceState::Appending(_)))
        {
            request.count_topic(&topic.reference, Direction::Write, topic.bytes, now);
        }
    }
    finish(request, topics, acks, deadline)
}

fn arrive(request: &RequestContext, topics: Vec<TopicProduceData>, now: Instant) -> ProduceTopics {
    let rejected = &mut *request.connection.rejected_batches.lock();
    let topics = topics.into_iter().map(|topic| {
        let reference = topic_ref::by_version(request.version >= 13, &topic.name, topic.topic_id);
        let sizes = topic
            .partition_data
            .iter()
            .map(|data| data.records.as_ref().map_or(0, Bytes::len));
        let bytes = sizes.sum();
        let (hash, partitions) = (TopicHash::of(&reference), topic.partition_data.into_iter());
        ProduceTopicEntry {
            name: topic.name,
            bytes,
            entries: partitions
                .map(|data| ProducePartitionEntry::new(rejected, hash, data, now))
                .collect(),
            reference,
        }
    });
    topics.collect()
}

async fn append(request: &RequestContext, topics: &mut [ProduceTopicEntry], options: ProduceOptions) {
    let (view, mut turns) = (request.service.view(), CooperativeYieldBudget::default());
    for topic in topics {
        let mut appender = None;
        for group in topic.entries.chunks_mut(PREFETCH_GROUP) {
            let is_arrived =
                |entry: &ProducePartitionEntry| matches!(entry.state, PartitionProduceState::Arrived(_));
            if !group.iter().any(is_arrived) {
                continue;
            }
            let resolve = || request.service.produce_to(&view, &topic.reference, options);
            let appender = &*appender.get_or_insert_with(resolve);
            if let Ok(appender) = appender {
                appender.prefetch(group.iter().map(|entry| PartitionIndex(entry.index)));
            }
            for entry in group {
                let Some(produced) = entry.produced(&topic.reference) else {
                    continue;
                };
                turns.take(&produced).await;
                let validated = match appender {
                    Ok(appender) => appender.append(produced.partition, produced.records).await,
                    Err(rejection) => Err(rejection.clone()),
                };
                entry.validated(request, validated);
            }
        }
    }
}

async fn append_in_transaction(
    request: &RequestContext,
    topics: &mut [ProduceTopicEntry],
    transaction: ProducerTransaction,
    options: ProduceOptions,
) {
    let (mut entries, mut produced) = (Vec::new(), Vec::new());
    for topic in topics {
        for entry in &mut topic.entries {
            if let Some(records) = entry.produced(&topic.reference) {
                produced.push(records);
                entries.push(entry);
            }
        }
    }
    let service = &request.service;
    let validated = service
        .produce_in_transaction(transaction, produced, options)
        .await;
    for (entry, validated) in entries.into_iter().zip(validated) {
        entry.validated(request, validated);
    }
}

/// Fails every batch because `acks` is not -1, 0 or 1.
fn reject_acks(topics: &mut [ProduceTopicEntry], acks: i16) {
    for entry in topics.iter_mut().flat_map(|topic| &mut topic.entries) {
        let why = format!("acks={acks} is invalid; use -1 (all), 0 or 1");
        entry.state = PartitionProduceState::Done(PartitionProduceResult::failed(
            ErrorCode::InvalidRequiredAcks,
            why,
        ));
    }
}

async fn finish(
    request: RequestContext,
    topics: ProduceTopics,
    acks: Option<Acks>,
    deadline: Instant,
) -> Result<Option<EncodedResponse>, FatalRequestError> {
    let unacknowledged = acks == Some(Acks::None);
    let mut leaders = Vec::new();
    let mut responses = Vec::with_capacity(topics.len());
    for topic in topics {
        let mut partitions = Vec::with_capacity(topic.entries.len());
        for entry in topic.entries {
            let index = entry.index;
            let outcome = entry.outcome(&request, acks, deadline).await;
            if unacknowledged && outcome.error.is_none() {
                continue;
            }
            API.count_error(outcome.error);
            if unacknowledged {
                return Err(FatalRequestError::Unacknowledged(outcome.error));
            }
            let outcome = with_hint(&request, &topic.reference, index, outcome);
            leaders.extend(outcome.leader_hint.map(|(leader, _)| leader));
            partitions.push(partition_response(&request, index, outcome));
        }
        responses.push(
            TopicProduceResponse::default()
                .with_name(topic.name)
                .with_topic_id(topic.reference.wire_id())
                .with_partition_responses(partitions),
        );
    }
    if unacknowledged {
        return Ok(None);
    }
    let mut response = ProduceResponse::default().with_responses(responses);
    if request.version >= 10 {
        let view = request.service.view();
        let endpoints = cluster_view::addresses_of(view.nodes(), request.service.listener(), leaders)
            .into_iter()
            .map(|node| {
                NodeEndpoint::default()
                    .with_node_id(WireBrokerId(node.id.get()))
                    .with_host(StrBytes::from_string(node.host))
                    .with_port(i32::from(node.port))
                    .with_rack(node.rack.map(StrBytes::from_string))
            });
        response = response.with_node_endpoints(endpoints.collect());
    }
    Ok(Some(request.response(&response)?))
}

/// Adds the partition's current leader to its Produce response if the client sent the batch to the wrong broker
/// (KIP-951).
fn with_hint(
    request: &RequestContext,
    reference: &TopicRef,
    index: i32,
    outcome: PartitionProduceResult,
) -> PartitionProduceResult {
    if !matches!(
        outcome.error,
        ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch
    ) {
        return outcome;
    }
    let view = request.service.view();
    let topic = view.topic(reference, Operation::Write).ok();
    let leader_hint = topic
        .and_then(|topic| topic.topic().partitions.get(&PartitionIndex(index)))
        .and_then(|partition| cluster_view::leader_hint(partition));
    PartitionProduceResult {
        leader_hint,
        ..outcome
    }
}

fn partition_response(
    request: &RequestContext,
    index: i32,
    outcome: PartitionProduceResult,
) -> PartitionProduceResponse {
    let error = known_codes::for_version(request.key, request.version, outcome.error);
    let mut response = PartitionProduceResponse::default()
        .with_index(index)
        .with_error_code(error.code())
        .with_base_offset(
            outcome
                .result
                .as_ref()
                .map_or(-1, |result| result.base_offset.get()),
        )
        .with_log_append_time_ms(
            outcome
                .result
                .as_ref()
                .and_then(|result| result.log_append_time)
                .unwrap_or(-1),
        )
        .with_log_start_offset(
            outcome
                .result
                .as_ref()
                .filter(|_| request.version >= 5)
                .map_or(-1, |result| result.log_start_offset.get()),
        );
    if request.version >= 8 {
        let errors = outcome.record_errors.into_iter().map(|(record, message)| {
            BatchIndexAndErrorMessage::default()
                .with_batch_index(record)
                .with_batch_index_error_message(Some(StrBytes::from_string(message)))
        });
        // The `with_` methods would each copy the whole response.
        response.record_errors = errors.collect();
        response.error_message = outcome.message.map(StrBytes::from_string);
    }
    if let (Some((leader, epoch)), true) = (outcome.leader_hint, request.version >= 10) {
        response = response.with_current_leader(
            LeaderIdAndEpoch::default()
                .with_leader_id(WireBrokerId(leader.get()))
                .with_leader_epoch(epoch.get()),
        );
    }
    response
}
