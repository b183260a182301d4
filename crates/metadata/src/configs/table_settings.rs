//! The settings of a topic's Iceberg table.

use std::time::Duration;

use protocol::TopicName;

use super::topic_keys::{
    OTTLA_ICEBERG_DELETE, OTTLA_ICEBERG_MAPPING, OTTLA_ICEBERG_MODE, OTTLA_ICEBERG_RETENTION_MS,
    OTTLA_ICEBERG_ROWS, OTTLA_ICEBERG_SNAPSHOT_LIFETIME_MS, OTTLA_ICEBERG_TARGET_LAG_MS,
};
use super::topic_settings::TopicConfigLookup;
use super::{ConfigError, NodeDefaults, SCHEMAS_TOPIC, tier_url};
use crate::{ClusterImage, ConfigResource};

/// The values of `ottla.iceberg.mode`, in the order of [`TableMode`].
pub(super) const MODES: &[&str] = &[
    "disabled",
    "key_value",
    "value_schema_id_prefix",
    "value_schema_latest",
    "json",
];
/// Redpanda's spelling of a mode that names its Protobuf message. The name follows.
const NAMED_MESSAGE_MODE: &str = "value_schema_latest:protobuf_name=";

/// Checks a value of `ottla.iceberg.mode`.
pub(super) fn check_mode(text: &str) -> Result<(), String> {
    let is_name = |name: &str| {
        !name.is_empty()
            && name
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || "._".contains(c))
    };
    if MODES.contains(&text) || text.strip_prefix(NAMED_MESSAGE_MODE).is_some_and(is_name) {
        Ok(())
    } else if text.contains(':') {
        Err(format!(
            "the only option is {NAMED_MESSAGE_MODE}NAME, and the subject is always TOPIC-value"
        ))
    } else {
        Err(format!("must be one of {}", MODES.join(", ")))
    }
}

/// The Protobuf message that the topic's `ottla.iceberg.mode` names.
pub fn table_protobuf_name(image: &ClusterImage, topic: &TopicName) -> Option<String> {
    let mode = image.config(&ConfigResource::Topic(topic.clone()), OTTLA_ICEBERG_MODE.name)?;
    mode.trim().strip_prefix(NAMED_MESSAGE_MODE).map(str::to_owned)
}

/// Whether a topic's records are written to a table, and how their values are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TableMode {
    /// No rows are added. An existing table remains.
    Disabled,
    /// Values stay bytes.
    KeyValue,
    /// Each value names its schema.
    ValueSchemaIdPrefix,
    /// Values have the latest schema of the topic's subject.
    ValueSchemaLatest,
    /// Values are JSON, with or without Kafka Connect's envelope.
    Json,
}

impl TableMode {
    /// The topic's `ottla.iceberg.mode`.
    pub fn of(image: &ClusterImage, topic: &TopicName) -> Self {
        let node = &NodeDefaults::default();
        let name = TopicConfigLookup { image, topic, node }.text(OTTLA_ICEBERG_MODE);
        let enabled = [
            Self::KeyValue,
            Self::ValueSchemaIdPrefix,
            Self::ValueSchemaLatest,
            Self::Json,
        ];
        let found = enabled
            .into_iter()
            .find(|mode| Some(mode.name()) == name.split(':').next());
        found.unwrap_or(Self::Disabled)
    }

    /// The value of `ottla.iceberg.mode`.
    pub fn name(self) -> &'static str {
        MODES[self as usize]
    }
}

/// A topic's `ottla.iceberg` keys. They have no node defaults, so all nodes agree on them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TableSettings {
    /// `ottla.iceberg.mode`.
    pub mode: TableMode,
    /// `ottla.iceberg.target.lag.ms`.
    pub target_lag: Duration,
    /// `ottla.iceberg.retention.ms`, if it is limited.
    pub retention_ms: Option<i64>,
    /// Whether `ottla.iceberg.delete` is `false`.
    pub outlives_topic: bool,
    /// `ottla.iceberg.mapping`. It applies only when a table is created.
    pub mapping: u8,
    /// Whether `ottla.iceberg.rows` is `latest`. It applies only when a table is created.
    pub keeps_latest_rows: bool,
    /// `ottla.iceberg.snapshot.lifetime.ms`.
    pub snapshot_lifetime_ms: i64,
    /// Whether the topic sets that key itself.
    pub sets_snapshot_lifetime: bool,
}

impl TableSettings {
    /// Resolves the settings of `topic`.
    pub fn resolve(image: &ClusterImage, topic: &TopicName) -> Self {
        let node = &NodeDefaults::default();
        let lookup = TopicConfigLookup { image, topic, node };
        Self {
            mode: TableMode::of(image, topic),
            target_lag: Duration::from_millis(lookup.number(OTTLA_ICEBERG_TARGET_LAG_MS).unsigned_abs()),
            retention_ms: Some(lookup.number(OTTLA_ICEBERG_RETENTION_MS)).filter(|&ms| ms >= 0),
            outlives_topic: !lookup.flag(OTTLA_ICEBERG_DELETE),
            mapping: lookup.number(OTTLA_ICEBERG_MAPPING) as u8,
            keeps_latest_rows: lookup.text(OTTLA_ICEBERG_ROWS) == "latest",
            snapshot_lifetime_ms: lookup.number(OTTLA_ICEBERG_SNAPSHOT_LIFETIME_MS),
            sets_snapshot_lifetime: image
                .configs
                .get(&ConfigResource::Topic(topic.clone()))
                .is_some_and(|configs| configs.contains_key(OTTLA_ICEBERG_SNAPSHOT_LIFETIME_MS.name)),
        }
    }
}

/// Whether a topic with these settings keeps its table's files when it is purged.
pub(crate) fn keeps_table(configs: &imbl::OrdMap<String, String>) -> bool {
    let value = configs.get(OTTLA_ICEBERG_DELETE.name);
    value.is_some_and(|value| value.trim().eq_ignore_ascii_case("false"))
}

/// Whether a topic key concerns the Iceberg table, under Ottla's or Redpanda's name.
pub fn is_table_key(key: &str) -> bool {
    key.starts_with("ottla.iceberg.") || key.starts_with("redpanda.iceberg.")
}

/// The name under which a topic key is stored. It differs for Redpanda's names of the table's keys.
pub fn stored_topic_key(key: &str) -> &str {
    match key {
        "redpanda.iceberg.mode" => OTTLA_ICEBERG_MODE.name,
        "redpanda.iceberg.target.lag.ms" => OTTLA_ICEBERG_TARGET_LAG_MS.name,
        "redpanda.iceberg.delete" => OTTLA_ICEBERG_DELETE.name,
        _ => key,
    }
}

/// The error for a key of Redpanda's tables that Ottla leaves out on purpose.
pub(super) fn unsupported(key: &str) -> Option<ConfigError> {
    let why = match key.strip_prefix("redpanda.iceberg.")? {
        "partition.spec" => "a new table of all records is always partitioned by day(kafka_timestamp)",
        "invalid.record.action" => "a record that cannot be converted becomes a row with a kafka_error",
        _ => return None,
    };
    Some(ConfigError::Conflict(format!(
        "{key} is not supported: {why}. Remove the key"
    )))
}

pub(super) fn check(image: &ClusterImage, topic: &TopicName, node: &NodeDefaults) -> Result<(), ConfigError> {
    let settings = TableSettings::resolve(image, topic);
    if settings.keeps_latest_rows && settings.retention_ms.is_some() {
        return Err(ConfigError::Conflict(format!(
            "{OTTLA_ICEBERG_ROWS}=latest needs {OTTLA_ICEBERG_RETENTION_MS}=-1, because a retention would remove the rows \
             of keys that still exist"
        )));
    }
    if settings.mode == TableMode::Disabled {
        return Ok(());
    }
    let problem = if topic.is_internal() || topic.as_str() == SCHEMAS_TOPIC {
        format!("cannot be set for the internal topic {topic}")
    } else if image.tiering.store.is_none() && tier_url(node).is_none() {
        "needs an object store or a folder, and no broker has reached one. Set ottla.tier.url on every broker; \
         `ottla tier brokers` shows their errors"
            .to_owned()
    } else {
        return Ok(());
    };
    Err(ConfigError::Conflict(format!("{OTTLA_ICEBERG_MODE} {problem}")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::configs::{ConfigScope, validate};

    /// The settings of a topic with these `ottla.iceberg` keys, or why they are rejected.
    fn checked(keys: &[(&str, &str)]) -> Result<TableSettings, ConfigError> {
        let (mut image, topic) = (ClusterImage::default(), TopicName::new("orders").unwrap());
        let configs = image
            .configs
            .entry(ConfigResource::Topic(topic.clone()))
            .or_default();
        for &(key, value) in keys {
            let key = format!("ottla.iceberg.{key}");
            validate(ConfigScope::Topic, &key, value)?;
            configs.insert(key, value.to_owned());
        }
        let node = NodeDefaults::new([("ottla.tier.url".to_owned(), "s3://bucket".to_owned())].into());
        check(&image, &topic, &node)?;
        Ok(TableSettings::resolve(&image, &topic))
    }

    #[test]
    fn each_key_changes_the_settings() {
        for key in [
            ("mode", "json"),
            ("mode", "value_schema_latest:protobuf_name=shop.Order"),
            ("mapping", "1"),
            ("rows", "latest"),
            ("snapshot.lifetime.ms", "0"),
        ] {
            assert_ne!(checked(&[key]).unwrap(), checked(&[]).unwrap());
        }
        checked(&[("mode", "key_value"), ("retention.ms", "5")]).unwrap();
    }

    #[test]
    fn the_latest_rows_have_no_retention() {
        let with_retention = |ms| checked(&[("rows", "latest"), ("retention.ms", ms)]);
        assert!(with_retention("0").is_err());
        assert!(with_retention("-1").unwrap().keeps_latest_rows);
    }

    #[test]
    fn no_option_of_a_mode_is_ignored() {
        for mode in [
            "json:protobuf_name=A",
            "value_schema_latest:protobuf_name=",
            "value_schema_latest:subject=a",
            "value_schema_latest:protobuf_name=A,subject=a",
        ] {
            assert!(checked(&[("mode", mode)]).is_err(), "{mode}");
        }
    }
}
