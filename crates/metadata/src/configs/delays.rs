//! A topic's delivery delay.

use std::time::Duration;

use protocol::grpc::v1::MetadataRecord;
use protocol::{PreviousDelay, TopicName};

use super::key::TopicKey;
use super::topic_keys::{
    MESSAGE_TIMESTAMP_TYPE, OTTLA_DELIVERY_DELAY_MS, OTTLA_DELIVERY_PREVIOUS_DELAY_MS,
    OTTLA_DELIVERY_PREVIOUS_UNTIL,
};
use super::{ConfigError, NodeDefaults, SCHEMAS_TOPIC, TopicTierSettings};
use crate::records::config_record;
use crate::{ClusterImage, ConfigResource};

/// The only `message.timestamp.type` of a topic with a delivery delay.
pub(super) const APPEND_TIME: &str = "LogAppendTime";

/// The topic's `ottla.delivery.delay.ms`. It has no node default, so all nodes agree on it.
pub fn delivery_delay(image: &ClusterImage, topic: &TopicName) -> Duration {
    Duration::from_millis(number(image, topic, OTTLA_DELIVERY_DELAY_MS).unsigned_abs())
}

fn number(image: &ClusterImage, topic: &TopicName, key: TopicKey<i64>) -> i64 {
    let value = image.config(&ConfigResource::Topic(topic.clone()), key.name);
    value.and_then(|value| key.def.parse(value)).unwrap_or(0)
}

pub(super) fn previous_delay(image: &ClusterImage, topic: &TopicName) -> PreviousDelay {
    PreviousDelay {
        delay_ms: number(image, topic, OTTLA_DELIVERY_PREVIOUS_DELAY_MS),
        until_ms: number(image, topic, OTTLA_DELIVERY_PREVIOUS_UNTIL),
    }
}

/// Whether the topic key stores the previous delay. Such a key is not listed as an override, because declarative tools delete
/// the overrides that their files lack.
pub fn is_previous_delay_key(key: &str) -> bool {
    key == OTTLA_DELIVERY_PREVIOUS_DELAY_MS.name || key == OTTLA_DELIVERY_PREVIOUS_UNTIL.name
}

/// The records that store the topic's previous delay, if its delay in `after` is shorter than in `before`.
pub fn previous_delay_records(
    before: &ClusterImage,
    after: &ClusterImage,
    topic: &TopicName,
    node: &NodeDefaults,
    now_ms: i64,
) -> Vec<MetadataRecord> {
    let [old_ms, new_ms] = [before, after].map(|image| number(image, topic, OTTLA_DELIVERY_DELAY_MS));
    if new_ms >= old_ms {
        return Vec::new();
    }
    // An even longer delay stays as long as it protects records.
    let settings = TopicTierSettings::resolve(before, topic, node);
    let limit_ms = settings
        .total
        .ms
        .max(settings.compaction.map(|it| it.min_lag_ms))
        .unwrap_or(0);
    let mut previous = previous_delay(after, topic);
    if previous.end_ms().saturating_add(limit_ms) < now_ms {
        previous = PreviousDelay::default();
    }
    let values = [
        (OTTLA_DELIVERY_PREVIOUS_DELAY_MS, previous.delay_ms.max(old_ms)),
        (OTTLA_DELIVERY_PREVIOUS_UNTIL, now_ms),
    ];
    let resource = ConfigResource::Topic(topic.clone());
    values
        .map(|(key, value)| config_record(&resource, key.name, Some(&value.to_string())))
        .into()
}

pub(super) fn check_topic(image: &ClusterImage, topic: &TopicName) -> Result<(), ConfigError> {
    if delivery_delay(image, topic).is_zero() {
        return Ok(());
    }
    if topic.is_internal() || topic.as_str() == SCHEMAS_TOPIC {
        return Err(ConfigError::Conflict(format!(
            "{topic} cannot have {OTTLA_DELIVERY_DELAY_MS}, because the brokers read this topic themselves"
        )));
    }
    let timestamps = image.config(&ConfigResource::Topic(topic.clone()), MESSAGE_TIMESTAMP_TYPE.name);
    if timestamps.is_some_and(|timestamps| timestamps.trim() != APPEND_TIME) {
        return Err(ConfigError::Conflict(format!(
            "{OTTLA_DELIVERY_DELAY_MS} counts from the append time: delete the topic's {MESSAGE_TIMESTAMP_TYPE}, or set \
             it to {APPEND_TIME}"
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delay_needs_append_times_and_an_ordinary_topic() {
        for (name, timestamps, expected) in [
            ("jobs", "CreateTime", "counts from the append time"),
            (SCHEMAS_TOPIC, APPEND_TIME, "brokers read this topic"),
        ] {
            let topic = TopicName::new(name).expect("valid");
            let resource = ConfigResource::Topic(topic.clone());
            let records = [
                config_record(&resource, OTTLA_DELIVERY_DELAY_MS.name, Some("5")),
                config_record(&resource, MESSAGE_TIMESTAMP_TYPE.name, Some(timestamps)),
            ];
            let image = ClusterImage::default().speculate(&records).expect("fits");
            let error = check_topic(&image, &topic).expect_err(expected).to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
