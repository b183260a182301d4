//! The topic keys of the schema registry: its ownership of `_schemas`, the validation of schema ids, and records without one.

use protocol::TopicName;
use protocol::grpc::v1::TopicSchema;

use super::def::ConfigError;
use super::resolve::NodeDefaults;
use super::topic_keys;
use super::topic_settings::{TopicConfigLookup, TopicSettings};
use crate::{ClusterImage, ConfigResource};

/// The topic that stores the schema registry.
pub const SCHEMAS_TOPIC: &str = "_schemas";
/// The key of `_schemas` that makes Ottla's registry its only writer.
pub const SCHEMA_REGISTRY_KEY: &str = topic_keys::OTTLA_SCHEMA_REGISTRY.name;
/// The keys that turn on the validation of schema ids in keys and in values.
pub const SCHEMA_VALIDATION_KEYS: [&str; 2] = [
    topic_keys::CONFLUENT_KEY_SCHEMA_VALIDATION.name,
    topic_keys::CONFLUENT_VALUE_SCHEMA_VALIDATION.name,
];
/// The keys that name the schemas of Protobuf keys and values without a schema id.
pub const PROTOBUF_SCHEMA_KEYS: [&str; 2] = [
    topic_keys::OTTLA_PROTOBUF_KEY_SCHEMA.name,
    topic_keys::OTTLA_PROTOBUF_VALUE_SCHEMA.name,
];
const STRATEGY_KEYS: [super::TopicKey<String>; 2] = [
    topic_keys::CONFLUENT_KEY_SUBJECT_NAME_STRATEGY,
    topic_keys::CONFLUENT_VALUE_SUBJECT_NAME_STRATEGY,
];

pub(super) const DEFAULT_STRATEGY: &str = "io.confluent.kafka.serializers.subject.TopicNameStrategy";
pub(super) const STRATEGIES: &[&str] = &[
    DEFAULT_STRATEGY,
    "io.confluent.kafka.serializers.subject.RecordNameStrategy",
    "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy",
    "TopicNameStrategy",
    "RecordNameStrategy",
    "TopicRecordNameStrategy",
];

/// The subject under which the schema of a record's key or value must be registered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SubjectNameStrategy {
    /// The topic's name, followed by `-key` or `-value`.
    Topic,
    /// The full name of the record's type.
    Record,
    /// The topic's name, a hyphen and the full name of the record's type.
    TopicRecord,
}

/// The strategies for keys and for values. `None` means that the part is not validated.
pub(super) fn schema_validation(lookup: &TopicConfigLookup<'_>) -> [Option<SubjectNameStrategy>; 2] {
    [0, 1].map(|part| {
        let is_on = is_true(lookup.image, lookup.topic, SCHEMA_VALIDATION_KEYS[part]);
        is_on.then(|| match lookup.text(STRATEGY_KEYS[part]).rsplit('.').next() {
            Some("RecordNameStrategy") => SubjectNameStrategy::Record,
            Some("TopicRecordNameStrategy") => SubjectNameStrategy::TopicRecord,
            _ => SubjectNameStrategy::Topic,
        })
    })
}

/// The schemas that a topic names for its Protobuf keys and values without a schema id.
pub fn protobuf_schemas(image: &ClusterImage, topic: &TopicName) -> [Option<TopicSchema>; 2] {
    PROTOBUF_SCHEMA_KEYS.map(|key| {
        let text = image.config(&ConfigResource::Topic(topic.clone()), key)?.trim();
        let (subject, message) = text.rsplit_once('#').unwrap_or((text, ""));
        (!text.is_empty()).then(|| TopicSchema {
            subject: subject.to_owned(),
            message_name: (!message.is_empty()).then(|| message.to_owned()),
        })
    })
}

fn is_true(image: &ClusterImage, topic: &TopicName, key: &str) -> bool {
    let value = image.config(&ConfigResource::Topic(topic.clone()), key);
    value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}

/// Whether `topic` is `_schemas` and belongs to Ottla's registry, which has created or adopted it.
pub fn is_registry_topic(image: &ClusterImage, topic: &TopicName) -> bool {
    topic.as_str() == SCHEMAS_TOPIC && is_true(image, topic, SCHEMA_REGISTRY_KEY)
}

/// Checks a topic's schema keys, and that the registry's topic keeps its records.
pub(super) fn check(image: &ClusterImage, topic: &TopicName, node: &NodeDefaults) -> Result<(), ConfigError> {
    for (key, schema) in PROTOBUF_SCHEMA_KEYS
        .into_iter()
        .zip(protobuf_schemas(image, topic))
    {
        if schema.is_some_and(|schema| schema.subject.is_empty()) {
            return Err(ConfigError::Conflict(format!(
                "{key} must be SUBJECT or SUBJECT#MESSAGE"
            )));
        }
    }
    if !is_true(image, topic, SCHEMA_REGISTRY_KEY) {
        return Ok(());
    }
    let policy = TopicSettings::resolve(image, topic, node).cleanup_policy;
    let has_own_policy = image
        .config(
            &ConfigResource::Topic(topic.clone()),
            topic_keys::CLEANUP_POLICY.name,
        )
        .is_some();
    let problem = if topic.as_str() != SCHEMAS_TOPIC {
        format!("applies only to the topic {SCHEMAS_TOPIC}")
    } else if image
        .topic(SCHEMAS_TOPIC)
        .is_some_and(|topic| topic.partitions.len() > 1)
    {
        format!("needs {SCHEMAS_TOPIC} to have one partition")
    } else if policy.delete || !policy.compact || !has_own_policy {
        format!(
            "needs cleanup.policy=compact on {SCHEMAS_TOPIC}, because retention would delete schemas that are in use"
        )
    } else {
        return Ok(());
    };
    Err(ConfigError::Conflict(format!(
        "{SCHEMA_REGISTRY_KEY}=true {problem}"
    )))
}
