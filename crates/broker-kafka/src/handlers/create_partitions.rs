//! CreatePartitions (key 37), versions 0–3: raises a topic's number of partitions. Forwarded to the
//! active controller.

use kafka_protocol::{
    messages::{
        ApiKey, CreatePartitionsRequest, CreatePartitionsResponse,
        create_partitions_request::{CreatePartitionsAssignment, CreatePartitionsTopic},
        create_partitions_response::CreatePartitionsTopicResult,
    },
    protocol::StrBytes,
};
use protocol::grpc::v1::{self, NewPartitions, ReplicaAssignment};
use security::acl::Operation;

use crate::api::KafkaApi;
use crate::dispatch::run;
use crate::{RequestContext, admin};

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::CreatePartitions, 0, 3, |request, body| {
    run(request, body, handle)
});

async fn handle(request: RequestContext, message: CreatePartitionsRequest) -> CreatePartitionsResponse {
    let (timeout_ms, deadline) = admin::deadline(message.timeout_ms);
    let names: Vec<_> = message.topics.iter().map(|topic| topic.name.clone()).collect();
    let view = request.service.view();
    let grow = message
        .topics
        .into_iter()
        .map(|topic| {
            let known = view.topic_named(&topic.name, Operation::Alter);
            let first = known.map_or(0, |known| known.partitions.len()) as i32;
            new_partitions(topic, first)
        })
        .collect();
    let create = v1::CreatePartitionsRequest {
        topics: grow,
        validate_only: message.validate_only,
        timeout_ms,
    };
    let results = match request.service.create_partitions(create, deadline).await {
        Ok(reply) => reply
            .topics
            .into_iter()
            .map(|topic| {
                let (code, text) = admin::outcome(topic.error);
                CreatePartitionsTopicResult::default()
                    .with_name(StrBytes::from_string(topic.name).into())
                    .with_error_code(code)
                    .with_error_message(text)
            })
            .collect(),
        Err(error) => names
            .into_iter()
            .map(|name| {
                let (code, text) = admin::failure(&error);
                CreatePartitionsTopicResult::default()
                    .with_name(name)
                    .with_error_code(code)
                    .with_error_message(text)
            })
            .collect(),
    };
    CreatePartitionsResponse::default().with_results(results)
}

/// Converts one topic of the request to the controller's format. Kafka's assignments list only the new partitions, in
/// order, whereas the controller's include the partition index.
fn new_partitions(topic: CreatePartitionsTopic, first_new: i32) -> NewPartitions {
    let assignments = match topic.assignments {
        // Only null asks for automatic placement. The controller rejects a partition without replicas.
        Some(list) if list.is_empty() => vec![CreatePartitionsAssignment::default()],
        list => list.unwrap_or_default(),
    };
    let assignments = assignments.into_iter().zip(first_new..);
    NewPartitions {
        name: topic.name.to_string(),
        count: topic.count,
        assignments: assignments
            .map(|(assignment, partition)| ReplicaAssignment {
                partition,
                brokers: assignment.broker_ids.into_iter().map(|id| id.0).collect(),
            })
            .collect(),
    }
}
