//! Automatic creation of topics that clients request (`auto.create.topics.enable`).

use std::collections::BTreeMap;
use std::time::Duration;

use metadata::configs::default_replication::configured_factor;
use metadata::configs::stored::brokers_file_value;
use metadata::configs::{SCHEMAS_TOPIC, node_keys};
use protocol::grpc::v1::{CreateTopicsRequest, NewTopic};
use protocol::{CONSUMER_OFFSETS, ErrorCode, TRANSACTION_STATE, TopicName};
use tokio::time::Instant;

use crate::context::BrokerContext;
use crate::service::CallerScopedBrokerService;

/// How long a request waits for a topic that it creates automatically.
const WAIT: Duration = Duration::from_secs(2);

/// Creates the topics that have valid names and do not exist. Returns errors by topic name. On return, the created
/// topics are in this broker's metadata image.
pub(crate) async fn create_missing<'a>(
    service: &CallerScopedBrokerService,
    broker: &BrokerContext,
    names: impl Iterator<Item = &'a str>,
) -> BTreeMap<String, (ErrorCode, String)> {
    let image = broker.images.current();
    // −1 selects the controller's default.
    let brokers_default = |key| {
        let value = brokers_file_value(&image, &broker.config.node_defaults, key);
        value.and_then(|value| value.trim().parse().ok()).unwrap_or(-1)
    };
    // The brokers' files may ask for more replicas than the controllers' files, but not for fewer.
    let of_cluster =
        configured_factor(&image, &broker.config.node_defaults).map_or(-1, |factor| factor as i32);
    let replication_factor = of_cluster.max(brokers_default(node_keys::DEFAULT_REPLICATION_FACTOR.name));
    let missing: Vec<NewTopic> = names
        .filter(|name| image.topic(name).is_none() && TopicName::new(name).is_ok())
        // With default settings it would count as another registry's topic, and make this registry read-only.
        .filter(|name| *name != SCHEMAS_TOPIC)
        .map(|name| NewTopic {
            name: name.to_owned(),
            partitions: brokers_default(node_keys::NUM_PARTITIONS.name),
            replication_factor,
            ..NewTopic::default()
        })
        .collect();
    if broker.controller.is_cut_off() {
        return missing
            .into_iter()
            .map(|topic| (topic.name, (ErrorCode::LeaderNotAvailable, String::new())))
            .collect();
    }
    // The coordinators create their own topics, with the right settings.
    let (internal, missing): (Vec<_>, Vec<_>) = missing
        .into_iter()
        .partition(|topic| [CONSUMER_OFFSETS, TRANSACTION_STATE].contains(&topic.name.as_str()));
    for topic in internal {
        let created = if topic.name == CONSUMER_OFFSETS {
            broker.groups.ensure_topic().await
        } else {
            broker.transactions.ensure_topic().await
        };
        if let Err((error, why)) = created {
            tracing::debug!(%error, %why, "automatic creation of {} failed", topic.name);
        }
    }
    if missing.is_empty() {
        return BTreeMap::new();
    }
    let create = CreateTopicsRequest {
        topics: missing,
        validate_only: false,
        timeout_ms: WAIT.as_millis() as u32,
        auto_create: true,
        is_restore: false,
    };
    let wanted: Vec<String> = create.topics.iter().map(|topic| topic.name.clone()).collect();
    let reply = match broker
        .controller
        .create_topics(create, Instant::now() + WAIT)
        .await
    {
        Ok(reply) => reply,
        // The client retries, and by then the topic may exist.
        Err(error) => {
            tracing::debug!(%error, "automatic topic creation failed");
            return wanted
                .into_iter()
                .map(|name| (name, (ErrorCode::LeaderNotAvailable, String::new())))
                .collect();
        }
    };
    service.audit_automatic_topics(&reply.topics);
    broker.rejected_creations.log(&reply.topics);
    reply
        .topics
        .into_iter()
        .filter_map(|topic| {
            let error = topic.error?;
            match ErrorCode::from_code(error.code as i16).unwrap_or(ErrorCode::LeaderNotAvailable) {
                ErrorCode::None | ErrorCode::TopicAlreadyExists => None,
                code => Some((topic.name, (code, error.message))),
            }
        })
        .collect()
}
