//! A topic's delivery delay, and a share group's retry backoff.

use std::time::Duration;

use protocol::TopicName;
use protocol::features::{DELAYED_DELIVERY, METADATA_VERSION};

use super::group_keys::OTTLA_SHARE_RETRY_BACKOFF_MS;
use super::group_overrides::group_value;
use super::topic_keys::{MESSAGE_TIMESTAMP_TYPE, OTTLA_DELIVERY_DELAY_MS};
use super::{ConfigError, SCHEMAS_TOPIC};
use crate::{ClusterImage, ConfigResource};

/// The only `message.timestamp.type` of a topic with a delivery delay.
pub(super) const APPEND_TIME: &str = "LogAppendTime";

/// The topic's `ottla.delivery.delay.ms`. It has no node default, so all nodes agree on it.
pub fn delivery_delay(image: &ClusterImage, topic: &TopicName) -> Duration {
    let key = OTTLA_DELIVERY_DELAY_MS;
    let value = image.config(&ConfigResource::Topic(topic.clone()), key.name);
    Duration::from_millis(value.and_then(|value| key.def.parse(value)).unwrap_or(0))
}

fn check_level(image: &ClusterImage, key: &str) -> Result<(), ConfigError> {
    match image.metadata_version() {
        DELAYED_DELIVERY.. => Ok(()),
        level => Err(ConfigError::Conflict(format!(
            "{key} needs {METADATA_VERSION} {DELAYED_DELIVERY}, and the cluster is at {level}: run `ottla features \
             upgrade` once every node runs this version"
        ))),
    }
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
    check_level(image, OTTLA_DELIVERY_DELAY_MS.name)
}

pub(super) fn check_group(image: &ClusterImage, group: &str) -> Result<(), ConfigError> {
    match group_value(image, group, OTTLA_SHARE_RETRY_BACKOFF_MS) {
        Some(1..) => check_level(image, OTTLA_SHARE_RETRY_BACKOFF_MS.name),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::config_record;

    #[test]
    fn a_delay_needs_append_times_an_ordinary_topic_and_the_feature_level() {
        for (name, timestamps, expected) in [
            ("jobs", "CreateTime", "counts from the append time"),
            (SCHEMAS_TOPIC, APPEND_TIME, "brokers read this topic"),
            ("jobs", APPEND_TIME, "ottla features upgrade"),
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
