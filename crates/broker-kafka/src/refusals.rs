//! The responses with which a former primary tells a client that it is neither its leader nor its coordinator.
//!
//! Closing the connection is not always enough. A busy client sends its Metadata request behind a Produce or a Fetch, which must
//! be answered first: Java would never get a response, and kafka-python's consumer fails after losing two. KafkaJS looks for
//! another coordinator only after NOT_COORDINATOR.

use bytes::Bytes;
use kafka_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use kafka_protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use kafka_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use kafka_protocol::messages::{
    FetchRequest, FetchResponse, HeartbeatResponse, OffsetCommitRequest, OffsetCommitResponse,
    ProduceRequest, ProduceResponse, ShareFetchResponse,
};
use protocol::{ApiKey, ErrorCode};

use super::dispatch::{FatalRequestError, decode};
use super::{EncodedResponse, RequestContext};

type Refusal = fn(&RequestContext, Bytes) -> Result<EncodedResponse, FatalRequestError>;

/// The function that refuses a request of `api`, if there is one.
pub(super) fn of(api: ApiKey) -> Option<Refusal> {
    Some(match api {
        ApiKey::Produce => |request, body| Ok(request.response(&produce(decode(request, body)?)?)?),
        ApiKey::Fetch => |request, body| Ok(request.response(&fetch(decode(request, body)?))?),
        ApiKey::OffsetCommit => |request, body| Ok(request.response(&commit(decode(request, body)?))?),
        ApiKey::Heartbeat => |request, _| {
            Ok(request
                .response(&HeartbeatResponse::default().with_error_code(ErrorCode::NotCoordinator.code()))?)
        },
        ApiKey::ShareFetch => |request, _| {
            Ok(request.response(
                &ShareFetchResponse::default().with_error_code(ErrorCode::ShareSessionNotFound.code()),
            )?)
        },
        _ => return None,
    })
}

fn produce(message: ProduceRequest) -> Result<ProduceResponse, FatalRequestError> {
    let error = ErrorCode::NotLeaderOrFollower;
    if message.acks == 0 {
        return Err(FatalRequestError::Unacknowledged(error));
    }
    let topics = message.topic_data.into_iter().map(|topic| {
        let partitions = topic.partition_data.iter().map(|partition| {
            PartitionProduceResponse::default()
                .with_index(partition.index)
                .with_error_code(error.code())
                .with_base_offset(-1)
        });
        TopicProduceResponse::default()
            .with_partition_responses(partitions.collect())
            .with_name(topic.name)
            .with_topic_id(topic.topic_id)
    });
    Ok(ProduceResponse::default().with_responses(topics.collect()))
}

fn fetch(message: FetchRequest) -> FetchResponse {
    // KafkaJS, which has no session, would join its group once for each broker that returns an error.
    if message.session_epoch < 0 {
        return FetchResponse::default();
    }
    // An incremental request does not list its partitions.
    if message.session_epoch > 0 {
        return FetchResponse::default().with_error_code(ErrorCode::FetchSessionIdNotFound.code());
    }
    let topics = message.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| {
            PartitionData::default()
                .with_partition_index(partition.partition)
                .with_error_code(ErrorCode::NotLeaderOrFollower.code())
                .with_high_watermark(-1)
        });
        FetchableTopicResponse::default()
            .with_partitions(partitions.collect())
            .with_topic(topic.topic)
            .with_topic_id(topic.topic_id)
    });
    FetchResponse::default().with_responses(topics.collect())
}

fn commit(message: OffsetCommitRequest) -> OffsetCommitResponse {
    let topics = message.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| {
            OffsetCommitResponsePartition::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(ErrorCode::NotCoordinator.code())
        });
        OffsetCommitResponseTopic::default()
            .with_partitions(partitions.collect())
            .with_name(topic.name)
            .with_topic_id(topic.topic_id)
    });
    OffsetCommitResponse::default().with_topics(topics.collect())
}
