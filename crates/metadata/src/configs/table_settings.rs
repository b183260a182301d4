//! The settings of a topic's Iceberg table.

use std::time::Duration;

use protocol::TopicName;
use protocol::features::{ICEBERG_TABLES, METADATA_VERSION};

use super::topic_keys::{
    OTTLA_ICEBERG_DELETE, OTTLA_ICEBERG_MODE, OTTLA_ICEBERG_RETENTION_MS, OTTLA_ICEBERG_TARGET_LAG_MS,
};
use super::topic_settings::TopicConfigLookup;
use super::{ConfigError, NodeDefaults, SCHEMAS_TOPIC, tier_url};
use crate::ClusterImage;

/// The values of `ottla.iceberg.mode`, in the order of [`TableMode`].
pub(super) const MODES: &[&str] = &[
    "disabled",
    "key_value",
    "value_schema_id_prefix",
    "value_schema_latest",
];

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
}

impl TableMode {
    /// The topic's `ottla.iceberg.mode`.
    pub fn of(image: &ClusterImage, topic: &TopicName) -> Self {
        let node = &NodeDefaults::default();
        let name = TopicConfigLookup { image, topic, node }.text(OTTLA_ICEBERG_MODE);
        let enabled = [Self::KeyValue, Self::ValueSchemaIdPrefix, Self::ValueSchemaLatest];
        let found = enabled.into_iter().find(|mode| mode.name() == name);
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
        "partition.spec" => {
            "tables are not partitioned, because engines skip files by the bounds of kafka_timestamp"
        }
        "invalid.record.action" => "a record that cannot be converted becomes a row with a kafka_error",
        _ => return None,
    };
    Some(ConfigError::Conflict(format!(
        "{key} is not supported: {why}. Remove the key"
    )))
}

pub(super) fn check(image: &ClusterImage, topic: &TopicName, node: &NodeDefaults) -> Result<(), ConfigError> {
    if TableMode::of(image, topic) == TableMode::Disabled {
        return Ok(());
    }
    let problem = if image.metadata_version() < ICEBERG_TABLES {
        format!(
            "needs {METADATA_VERSION} {ICEBERG_TABLES}, and the cluster is at {}: run `ottla features upgrade` once every \
             node runs this version",
            image.metadata_version()
        )
    } else if topic.is_internal() || topic.as_str() == SCHEMAS_TOPIC {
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
