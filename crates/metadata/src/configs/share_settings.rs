//! The settings of share groups (KIP-932) and their dead-letter queues (KIP-1191).

use std::{str::FromStr, time::Duration};

use protocol::TopicName;

use super::{
    ConfigError, NodeDefaults, group_keys,
    group_overrides::{SHARE, check_node_defaults, group_value, node_value},
    node_keys,
    resolve::node_setting,
    topic_keys,
};
use crate::{ClusterImage, ConfigResource};

/// The group key that names a share group's dead-letter topic.
pub const DEAD_LETTER_TOPIC_KEY: &str = group_keys::ERRORS_DEADLETTERQUEUE_TOPIC_NAME.name;
/// The group key that makes dead letters contain the original key and value.
pub const DEAD_LETTER_COPY_KEY: &str = group_keys::ERRORS_DEADLETTERQUEUE_COPY_RECORD_ENABLE.name;

/// The shortest wait for the coordinator, which earlier releases use whatever the configuration says.
const MIN_WRITE_TIMEOUT: Duration = Duration::from_secs(5);

/// A broker's settings for all share groups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareBrokerSettings {
    /// `group.share.max.size`.
    pub max_size: usize,
    /// `group.share.max.share.sessions`.
    pub max_share_sessions: usize,
    /// `share.coordinator.write.timeout.ms`, but at least 5 s.
    pub write_timeout: Duration,
    /// `errors.deadletterqueue.topic.name.prefix`.
    pub dead_letter_topic_prefix: String,
    /// `errors.deadletterqueue.auto.create.topics.enable`.
    pub dead_letter_auto_create: bool,
    /// The settings of a group without overrides.
    pub defaults: ShareGroupSettings,
}

/// The effective settings of one share group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareGroupSettings {
    /// `share.record.lock.duration.ms`.
    pub record_lock_duration_ms: i32,
    /// `share.delivery.count.limit`.
    pub delivery_count_limit: i32,
    /// `ottla.share.retry.backoff.ms`.
    pub retry_backoff_ms: i32,
    /// `ottla.share.retry.backoff.max.ms`.
    pub retry_backoff_max_ms: i32,
    /// `share.partition.max.record.locks`.
    pub partition_max_record_locks: i32,
    /// `share.session.timeout.ms`.
    pub session_timeout_ms: i32,
    /// `share.heartbeat.interval.ms`.
    pub heartbeat_interval_ms: i32,
    /// `share.assignment.interval.ms`.
    pub assignment_interval_ms: i32,
    /// `share.auto.offset.reset`.
    pub auto_offset_reset: ShareOffsetReset,
    /// Whether `share.isolation.level` is `read_committed`.
    pub read_committed: bool,
    /// `share.renew.acknowledge.enable`.
    pub renew_acknowledge_enable: bool,
    /// `errors.deadletterqueue.topic.name`: a valid topic name that does not start with `__`. It has not been checked
    /// against the broker's prefix.
    pub dead_letter_topic: Option<String>,
    /// `errors.deadletterqueue.copy.record.enable`.
    pub dead_letter_copy_record: bool,
}

/// Where a share group starts in a partition for which it has no state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShareOffsetReset {
    /// At the end of the log.
    Latest,
    /// At the log start offset.
    Earliest,
    /// At the first record that is at most this old. The duration's milliseconds fit an `i64`.
    ByDuration(Duration),
}

impl ShareBrokerSettings {
    /// Reads a node's static configuration. Fails if a default is outside the node's own bounds.
    pub fn from_node(node: &NodeDefaults) -> Result<Self, ConfigError> {
        check_node_defaults(&SHARE, node)?;
        let image = ClusterImage::default();
        let prefix = node.value_or_default(node_keys::ERRORS_DEADLETTERQUEUE_TOPIC_NAME_PREFIX.name);
        Ok(Self {
            max_size: node_setting(&image, node, node_keys::GROUP_SHARE_MAX_SIZE),
            max_share_sessions: node_setting(&image, node, node_keys::GROUP_SHARE_MAX_SHARE_SESSIONS),
            write_timeout: Duration::from_millis(node_setting(
                &image,
                node,
                node_keys::SHARE_COORDINATOR_WRITE_TIMEOUT_MS,
            ))
            .max(MIN_WRITE_TIMEOUT),
            dead_letter_topic_prefix: prefix.unwrap_or_default().trim().to_owned(),
            dead_letter_auto_create: node_setting(
                &image,
                node,
                node_keys::ERRORS_DEADLETTERQUEUE_AUTO_CREATE_TOPICS_ENABLE,
            ),
            defaults: ShareGroupSettings {
                record_lock_duration_ms: node_setting(
                    &image,
                    node,
                    node_keys::GROUP_SHARE_RECORD_LOCK_DURATION_MS,
                ),
                delivery_count_limit: node_setting(&image, node, node_keys::GROUP_SHARE_DELIVERY_COUNT_LIMIT),
                partition_max_record_locks: node_setting(
                    &image,
                    node,
                    node_keys::GROUP_SHARE_PARTITION_MAX_RECORD_LOCKS,
                ),
                session_timeout_ms: node_setting(&image, node, node_keys::GROUP_SHARE_SESSION_TIMEOUT_MS),
                heartbeat_interval_ms: node_setting(
                    &image,
                    node,
                    node_keys::GROUP_SHARE_HEARTBEAT_INTERVAL_MS,
                ),
                assignment_interval_ms: node_setting(
                    &image,
                    node,
                    node_keys::GROUP_SHARE_ASSIGNMENT_INTERVAL_MS,
                ),
                retry_backoff_ms: 0,
                retry_backoff_max_ms: node_value(
                    &image,
                    group_keys::OTTLA_SHARE_RETRY_BACKOFF_MAX_MS.def,
                    node,
                )
                .unwrap_or(0),
                auto_offset_reset: ShareOffsetReset::Latest,
                read_committed: false,
                renew_acknowledge_enable: true,
                dead_letter_topic: None,
                dead_letter_copy_record: false,
            },
        })
    }

    /// The settings of `group`: its overrides in `image`, and otherwise the broker's defaults.
    pub fn for_group(&self, image: &ClusterImage, group: &str) -> ShareGroupSettings {
        let defaults = &self.defaults;
        let text = |key| group_value::<String>(image, group, key);
        ShareGroupSettings {
            record_lock_duration_ms: group_value(image, group, group_keys::SHARE_RECORD_LOCK_DURATION_MS)
                .unwrap_or(defaults.record_lock_duration_ms),
            delivery_count_limit: group_value(image, group, group_keys::SHARE_DELIVERY_COUNT_LIMIT)
                .unwrap_or(defaults.delivery_count_limit),
            retry_backoff_ms: group_value(image, group, group_keys::OTTLA_SHARE_RETRY_BACKOFF_MS)
                .unwrap_or(defaults.retry_backoff_ms),
            retry_backoff_max_ms: group_value(image, group, group_keys::OTTLA_SHARE_RETRY_BACKOFF_MAX_MS)
                .unwrap_or(defaults.retry_backoff_max_ms),
            partition_max_record_locks: group_value(
                image,
                group,
                group_keys::SHARE_PARTITION_MAX_RECORD_LOCKS,
            )
            .unwrap_or(defaults.partition_max_record_locks),
            session_timeout_ms: group_value(image, group, group_keys::SHARE_SESSION_TIMEOUT_MS)
                .unwrap_or(defaults.session_timeout_ms),
            heartbeat_interval_ms: group_value(image, group, group_keys::SHARE_HEARTBEAT_INTERVAL_MS)
                .unwrap_or(defaults.heartbeat_interval_ms),
            assignment_interval_ms: group_value(image, group, group_keys::SHARE_ASSIGNMENT_INTERVAL_MS)
                .unwrap_or(defaults.assignment_interval_ms),
            auto_offset_reset: group_value(image, group, group_keys::SHARE_AUTO_OFFSET_RESET)
                .unwrap_or(defaults.auto_offset_reset),
            renew_acknowledge_enable: group_value(image, group, group_keys::SHARE_RENEW_ACKNOWLEDGE_ENABLE)
                .unwrap_or(defaults.renew_acknowledge_enable),
            read_committed: text(group_keys::SHARE_ISOLATION_LEVEL)
                .map_or(defaults.read_committed, |level| level == "read_committed"),
            dead_letter_topic: text(group_keys::ERRORS_DEADLETTERQUEUE_TOPIC_NAME)
                .or_else(|| defaults.dead_letter_topic.clone())
                .filter(|topic| !topic.is_empty()),
            dead_letter_copy_record: group_value(
                image,
                group,
                group_keys::ERRORS_DEADLETTERQUEUE_COPY_RECORD_ENABLE,
            )
            .unwrap_or(defaults.dead_letter_copy_record),
        }
    }
}

impl Default for ShareBrokerSettings {
    /// Kafka's defaults.
    fn default() -> Self {
        Self::from_node(&NodeDefaults::default()).expect("the built-in defaults are within their bounds")
    }
}

/// Whether the topic has `errors.deadletterqueue.group.enable=true`.
pub fn accepts_dead_letters(image: &ClusterImage, topic: &str) -> bool {
    TopicName::new(topic).is_ok_and(|topic| {
        let value = image.config(
            &ConfigResource::Topic(topic),
            topic_keys::ERRORS_DEADLETTERQUEUE_GROUP_ENABLE.name,
        );
        value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
    })
}

impl FromStr for ShareOffsetReset {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "latest" => Ok(Self::Latest),
            "earliest" => Ok(Self::Earliest),
            _ => text
                .strip_prefix("by_duration:")
                .and_then(parse_duration)
                .map(Self::ByDuration)
                .ok_or_else(|| {
                    "must be latest, earliest, or by_duration: and a non-negative ISO 8601 duration such as PT1H30M"
                        .to_owned()
                }),
        }
    }
}

/// Parses `PnDTnHnMn.nS`, the subset of ISO 8601 that Java's `Duration` accepts, without negative parts.
fn parse_duration(text: &str) -> Option<Duration> {
    let text = text.to_ascii_uppercase();
    let text = text.strip_prefix('+').unwrap_or(&text).strip_prefix('P')?;
    let (date, mut time) = match text.split_once('T') {
        Some((_, "")) => return None,
        Some(parts) => parts,
        None if text.is_empty() => return None,
        None => (text, ""),
    };
    let whole = |number: &str, unit: u64| {
        number
            .parse::<u64>()
            .ok()?
            .checked_mul(unit)
            .map(Duration::from_secs)
    };
    let mut total = Duration::ZERO;
    if !date.is_empty() {
        total = whole(date.strip_suffix('D')?, 86_400)?;
    }
    for (designator, unit) in [('H', 3600), ('M', 60)] {
        if let Some((number, rest)) = time.split_once(designator) {
            total = total.checked_add(whole(number, unit)?)?;
            time = rest;
        }
    }
    if !time.is_empty() {
        let seconds = time.strip_suffix('S')?;
        let (seconds, fraction) = seconds.split_once(['.', ',']).unwrap_or((seconds, ""));
        if fraction.len() > 9 || !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let nanos = Duration::from_nanos(format!("{fraction:0<9}").parse().ok()?);
        total = total.checked_add(whole(seconds, 1)?)?.checked_add(nanos)?;
    }
    i64::try_from(total.as_millis()).is_ok().then_some(total)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::configs::{ConfigScope, StreamsBrokerSettings, check_group_overrides, validate};
    use crate::records;

    fn image(set: &[(&str, &str)]) -> ClusterImage {
        let group = ConfigResource::Group("g".to_owned());
        let records: Vec<_> = set
            .iter()
            .map(|(key, value)| records::config_record(&group, key, Some(value)))
            .collect();
        ClusterImage::default().speculate(&records).expect("fits")
    }

    fn node(key: &str, value: &str) -> NodeDefaults {
        NodeDefaults::new([(key.to_owned(), value.to_owned())].into())
    }

    #[test]
    fn a_groups_valid_overrides_replace_the_brokers_defaults() {
        let broker =
            ShareBrokerSettings::from_node(&node("group.share.delivery.count.limit", "7")).expect("valid");
        let image = image(&[
            ("share.record.lock.duration.ms", " 20000"),
            ("share.delivery.count.limit", "1"),
            ("share.auto.offset.reset", "by_duration:PT1M"),
            ("share.isolation.level", "read_committed"),
            ("share.renew.acknowledge.enable", "FALSE"),
            (DEAD_LETTER_TOPIC_KEY, "dlq.Orders "),
            ("streams.num.standby.replicas", "1"),
        ]);
        let expected = ShareGroupSettings {
            record_lock_duration_ms: 20_000,
            delivery_count_limit: 7,
            auto_offset_reset: ShareOffsetReset::ByDuration(Duration::from_secs(60)),
            read_committed: true,
            renew_acknowledge_enable: false,
            dead_letter_topic: Some("dlq.Orders".to_owned()),
            ..ShareBrokerSettings::default().defaults
        };
        assert_eq!(broker.for_group(&image, "g"), expected);
        assert_eq!(broker.for_group(&image, "other"), broker.defaults);
        assert_eq!(
            StreamsBrokerSettings::default()
                .for_group(&image, "g")
                .num_standby_replicas,
            1
        );
    }

    #[test]
    fn overrides_and_defaults_must_be_within_the_nodes_bounds() {
        for (key, value, bound) in [
            (
                "share.record.lock.duration.ms",
                "14999",
                "group.share.min.record.lock.duration.ms",
            ),
            (
                "share.delivery.count.limit",
                "11",
                "group.share.max.delivery.count.limit",
            ),
            (
                "share.partition.max.record.locks",
                "4001",
                "group.share.max.partition.max.record.locks",
            ),
            (
                "streams.num.standby.replicas",
                "3",
                "group.streams.max.standby.replicas",
            ),
            (
                "streams.task.offset.interval.ms",
                "1",
                "group.streams.min.task.offset.interval.ms",
            ),
        ] {
            let image = image(&[(key, value)]);
            let error = check_group_overrides(&image, "g", &NodeDefaults::default()).expect_err(key);
            assert!(error.to_string().contains(bound), "{error}");
            assert_eq!(check_group_overrides(&image, "g", &node(bound, value)), Ok(()));
        }
        let short = image(&[("share.session.timeout.ms", "5000")]);
        let error = check_group_overrides(&short, "g", &node("group.share.min.session.timeout.ms", "1"));
        assert!(matches!(error, Err(ConfigError::Conflict(_))), "{error:?}");
        assert!(
            ShareBrokerSettings::from_node(&node("group.share.partition.max.record.locks", "5000")).is_ok()
        );
        assert!(
            ShareBrokerSettings::from_node(&node("group.share.min.session.timeout.ms", "50000")).is_err()
        );
        assert!(
            StreamsBrokerSettings::from_node(&node("group.streams.min.session.timeout.ms", "50000")).is_err()
        );
    }

    #[test]
    fn a_dead_letter_topic_is_an_ordinary_topic_name() {
        for (name, is_valid) in [
            ("dlq.a", true),
            ("", true),
            ("__consumer_offsets", false),
            ("a b", false),
        ] {
            assert_eq!(
                validate(ConfigScope::Group, DEAD_LETTER_TOPIC_KEY, name).is_ok(),
                is_valid,
                "{name}"
            );
        }
    }

    #[test]
    fn durations_follow_iso_8601() {
        for (text, millis) in [
            ("PT0S", 0),
            ("P2D", 172_800_000),
            ("p1dt1h1m1.5s", 90_061_500),
            ("PT90M", 5_400_000),
        ] {
            assert_eq!(
                parse_duration(text),
                Some(Duration::from_millis(millis)),
                "{text}"
            );
        }
        for text in [
            "",
            "P",
            "PT",
            "P1DT",
            "1H",
            "P1H",
            "P1M",
            "PT-1S",
            "-PT1S",
            "PT1S1M",
            "PT.5S",
            "PT1.xS",
            "P999999999999999D",
        ] {
            assert_eq!(parse_duration(text), None, "{text}");
        }
    }
}
