//! CreateTopics (key 19), versions 2–7: forwarded to the active controller. The response is sent once every live broker
//! has applied the result, within the request's timeout.

use kafka_protocol::{
    messages::{
        ApiKey, CreateTopicsRequest, CreateTopicsResponse,
        create_topics_request::CreatableTopic,
        create_topics_response::{CreatableTopicConfigs, CreatableTopicResult},
    },
    protocol::StrBytes,
};
use protocol::{
    TopicId,
    grpc::v1::{self, ConfigEntry, NewTopic, ReplicaAssignment},
};
use uuid::Uuid;

use crate::api::KafkaApi;
use crate::dispatch::run;
use crate::{RequestContext, admin};

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::CreateTopics, 2, 7, |request, body| {
    run(request, body, handle)
});

async fn handle(request: RequestContext, message: CreateTopicsRequest) -> CreateTopicsResponse {
    let (timeout_ms, deadline) = admin::deadline(message.timeout_ms);
    let names: Vec<_> = message.topics.iter().map(|topic| topic.name.clone()).collect();
    let create = v1::CreateTopicsRequest {
        topics: message.topics.into_iter().map(new_topic).collect(),
        validate_only: message.validate_only,
        timeout_ms,
        auto_create: false,
        is_restore: false,
    };
    let topics = match request.service.create_topics(create, deadline).await {
        Ok(reply) => reply
            .topics
            .into_iter()
            .map(|topic| result(&request, topic))
            .collect(),
        Err(error) => names
            .into_iter()
            .map(|name| {
                let (code, text) = admin::failure(&error);
                CreatableTopicResult::default()
                    .with_name(name)
                    .with_error_code(code)
                    .with_error_message(text)
                    .with_num_partitions(-1)
                    .with_replication_factor(-1)
            })
            .collect(),
    };
    CreateTopicsResponse::default().with_topics(topics)
}

fn new_topic(topic: CreatableTopic) -> NewTopic {
    NewTopic {
        name: topic.name.to_string(),
        partitions: topic.num_partitions,
        replication_factor: topic.replication_factor.into(),
        assignments: topic
            .assignments
            .into_iter()
            .map(|assignment| ReplicaAssignment {
                partition: assignment.partition_index,
                brokers: assignment.broker_ids.into_iter().map(|id| id.0).collect(),
            })
            .collect(),
        configs: topic
            .configs
            .into_iter()
            .map(|config| ConfigEntry {
                key: config.name.to_string(),
                value: config.value.map(|value| value.to_string()),
            })
            .collect(),
    }
}

/// Converts the controller's result for one topic to Kafka's format.
fn result(request: &RequestContext, topic: v1::CreatedTopic) -> CreatableTopicResult {
    let (code, text) = admin::outcome(topic.error);
    let result = CreatableTopicResult::default()
        .with_name(StrBytes::from_string(topic.name.clone()).into())
        .with_error_code(code)
        .with_error_message(text);
    if code != 0 || request.version < 5 {
        return result
            .with_num_partitions(-1)
            .with_replication_factor(-1)
            .with_configs((request.version >= 5).then(Vec::new));
    }
    // Otherwise a client would take the withheld configuration for an empty one.
    let may_describe = request
        .service
        .view()
        .may_with_topic(&topic.name, security::acl::Operation::DescribeConfigs);
    let result = if may_describe {
        result
    } else {
        result.with_topic_config_error_code(protocol::ErrorCode::TopicAuthorizationFailed.code())
    };
    let configs = topic
        .configs
        .into_iter()
        .zip(topic.config_sources)
        .map(|(config, source)| {
            CreatableTopicConfigs::default()
                .with_name(StrBytes::from_string(config.key))
                .with_value(config.value.map(StrBytes::from_string))
                .with_config_source(source as i8)
        });
    let result = result
        .with_num_partitions(topic.partitions)
        .with_replication_factor(topic.replication_factor as i16)
        .with_configs(Some(configs.collect()));
    if request.version < 7 {
        return result;
    }
    result.with_topic_id(TopicId::from_slice(&topic.topic_id).map_or_else(Uuid::nil, |id| id.0))
}
