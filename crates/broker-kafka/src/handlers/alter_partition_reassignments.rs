//! AlterPartitionReassignments (key 45), versions 0–1: starts or cancels reassignments. Forwarded to the active
//! controller.

use kafka_protocol::{
    messages::{
        AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, ApiKey, TopicName,
        alter_partition_reassignments_response::{ReassignablePartitionResponse, ReassignableTopicResponse},
    },
    protocol::StrBytes,
};
use protocol::grpc::v1::{self, AlterReassignment, BrokerIds, PartitionRef};

use crate::api::KafkaApi;
use crate::dispatch::run;
use crate::{RequestContext, admin};

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::AlterPartitionReassignments, 0, 1, |request, body| {
    run(request, body, handle)
});

/// The first version with `allow_replication_factor_change`. Version 0 always allows the change.
const ALLOW_FACTOR_CHANGE_MIN_VERSION: i16 = 1;

async fn handle(
    request: RequestContext,
    message: AlterPartitionReassignmentsRequest,
) -> AlterPartitionReassignmentsResponse {
    let (_, deadline) = admin::deadline(message.timeout_ms);
    let factors_may_change =
        request.version < ALLOW_FACTOR_CHANGE_MIN_VERSION || message.allow_replication_factor_change;
    let named = message.topics.iter().flat_map(|topic| {
        let requested_changes = topic.partitions.iter();
        requested_changes.map(|requested_change| AlterReassignment {
            partition: Some(PartitionRef {
                name: topic.name.to_string(),
                partition: requested_change.partition_index,
                ..PartitionRef::default()
            }),
            target: requested_change.replicas.as_ref().map(|replicas| BrokerIds {
                ids: replicas.iter().map(|id| id.0).collect(),
            }),
            replication_factor: 0,
            unpin: false,
            may_mean_factor: true,
        })
    });
    let alter = v1::AlterPartitionReassignmentsRequest {
        partitions: named.collect(),
        allow_replication_factor_change: factors_may_change,
    };
    let response = AlterPartitionReassignmentsResponse::default();
    let response = if request.version >= ALLOW_FACTOR_CHANGE_MIN_VERSION {
        response.with_allow_replication_factor_change(factors_may_change)
    } else {
        response
    };
    let results = match request.service.alter_reassignments(alter, deadline).await {
        Ok(reply) => reply.results,
        Err(error) => {
            let (code, text) = admin::failure(&error);
            return response.with_error_code(code).with_error_message(text);
        }
    };
    let mut results = results.into_iter();
    let topics = message.topics.into_iter().map(|topic| {
        let indexes: Vec<_> = topic
            .partitions
            .iter()
            .map(|requested_change| requested_change.partition_index)
            .collect();
        topic_response(topic.name, &indexes, &mut results)
    });
    response.with_responses(topics.collect())
}

/// Builds one topic's part of the response, consuming one item of `results` for each of its partitions.
fn topic_response(
    name: TopicName,
    partitions: &[i32],
    results: &mut impl Iterator<Item = v1::KafkaError>,
) -> ReassignableTopicResponse {
    let partitions = partitions.iter().zip(results).map(|(&index, error)| {
        let (code, text): (i16, Option<StrBytes>) = admin::outcome(Some(error));
        ReassignablePartitionResponse::default()
            .with_partition_index(index)
            .with_error_code(code)
            .with_error_message(text)
    });
    let partitions = partitions.collect();
    ReassignableTopicResponse::default()
        .with_name(name)
        .with_partitions(partitions)
}
