//! Finds the settings that the cluster accepts although they cannot work. Brokers return the warnings from
//! `ReviewChange`, and log them. This module does no I/O.

use std::collections::{BTreeMap, BTreeSet};

use crate::configs::{
    ConfigDef, DEAD_LETTER_COPY_KEY, DEAD_LETTER_TOPIC_KEY, GROUP_CONFIGS, NodeDefaults, TIERING_KEY,
    TOPIC_CONFIGS, describe, group_keys, is_same_setting, list_items, node_keys, node_setting,
    stored_topic_key, topic_keys,
};
use crate::{ClusterImage, ConfigResource};

/// The key that [`min_isr_above`] checks.
pub const MIN_ISR_KEY: &str = topic_keys::MIN_INSYNC_REPLICAS.name;
/// The key with which a topic accepts dead letters.
pub const ACCEPTS_DEAD_LETTERS_KEY: &str = topic_keys::ERRORS_DEADLETTERQUEUE_GROUP_ENABLE.name;
const DEAD_LETTER_PREFIX_KEY: &str = node_keys::ERRORS_DEADLETTERQUEUE_TOPIC_NAME_PREFIX.name;
const AUTO_CREATE_KEY: &str = node_keys::ERRORS_DEADLETTERQUEUE_AUTO_CREATE_TOPICS_ENABLE.name;

/// The values of a topic, a group or a broker after a change.
#[derive(Debug, Default)]
pub struct Settings {
    /// The values that are set on the resource itself.
    pub own: BTreeMap<String, String>,
    /// The defaults of its other keys, as far as they are known.
    pub inherited: BTreeMap<String, String>,
    /// The keys that the change has set or deleted.
    pub changed: BTreeSet<String>,
}

impl Settings {
    fn of(image: &ClusterImage, resource: &ConfigResource, node: &NodeDefaults) -> Self {
        let mut settings = Self::default();
        for config in describe(image, resource, node) {
            let values = if image.config(resource, &config.name).is_some() {
                &mut settings.own
            } else {
                &mut settings.inherited
            };
            values.extend(config.value.map(|value| (config.name.into_owned(), value)));
        }
        settings
    }

    /// The effective value of `key`, which is empty if it has none.
    pub fn value(&self, key: &str) -> &str {
        let found = self.own.get(key).or_else(|| self.inherited.get(key));
        found.map_or_else(|| built_in_default(key).unwrap_or_default(), |value| value.trim())
    }

    /// Whether the effective value of `key` is true.
    pub fn is_true(&self, key: &str) -> bool {
        self.value(key).eq_ignore_ascii_case("true")
    }

    /// The value to which the change has set `key`.
    pub fn new_value(&self, key: &str) -> Option<&str> {
        self.own
            .get(key)
            .filter(|_| self.changed.contains(key))
            .map(|value| value.trim())
    }
}

fn built_in_default(key: &str) -> Option<&'static str> {
    let mut definitions = TOPIC_CONFIGS.iter().chain(GROUP_CONFIGS);
    let own = definitions.find(|def: &&ConfigDef| def.name == key);
    own.map_or_else(|| node_keys::node_default(key), |def| def.default)
}

/// What a setting needs of another one.
#[derive(Clone, Copy)]
enum Requirement {
    Includes(&'static str),
    IsNot(&'static str),
}

/// Keys that have no effect unless the second key meets the requirement.
const DEPENDENCIES: [(&[&str], &str, Requirement); 10] = [
    (
        &[
            topic_keys::LOCAL_RETENTION_BYTES.name,
            topic_keys::LOCAL_RETENTION_MS.name,
            topic_keys::REMOTE_COPY_LAG_BYTES.name,
            topic_keys::REMOTE_COPY_LAG_MS.name,
        ],
        TIERING_KEY,
        Requirement::Includes("true"),
    ),
    (
        &[
            topic_keys::DELETE_RETENTION_MS.name,
            topic_keys::MAX_COMPACTION_LAG_MS.name,
            topic_keys::MIN_CLEANABLE_DIRTY_RATIO.name,
            topic_keys::MIN_COMPACTION_LAG_MS.name,
        ],
        topic_keys::CLEANUP_POLICY.name,
        Requirement::Includes("compact"),
    ),
    (
        &[topic_keys::RETENTION_BYTES.name, topic_keys::RETENTION_MS.name],
        topic_keys::CLEANUP_POLICY.name,
        Requirement::Includes("delete"),
    ),
    (
        &[topic_keys::COMPRESSION_GZIP_LEVEL.name],
        topic_keys::COMPRESSION_TYPE.name,
        Requirement::Includes("gzip"),
    ),
    (
        &[topic_keys::COMPRESSION_LZ4_LEVEL.name],
        topic_keys::COMPRESSION_TYPE.name,
        Requirement::Includes("lz4"),
    ),
    (
        &[topic_keys::COMPRESSION_ZSTD_LEVEL.name],
        topic_keys::COMPRESSION_TYPE.name,
        Requirement::Includes("zstd"),
    ),
    (
        &[
            topic_keys::MESSAGE_TIMESTAMP_AFTER_MAX_MS.name,
            topic_keys::MESSAGE_TIMESTAMP_BEFORE_MAX_MS.name,
        ],
        topic_keys::MESSAGE_TIMESTAMP_TYPE.name,
        Requirement::Includes("CreateTime"),
    ),
    (
        &[
            topic_keys::OTTLA_ICEBERG_ROWS.name,
            topic_keys::OTTLA_ICEBERG_TARGET_LAG_MS.name,
        ],
        topic_keys::OTTLA_ICEBERG_MODE.name,
        Requirement::IsNot("disabled"),
    ),
    (
        &[DEAD_LETTER_COPY_KEY],
        DEAD_LETTER_TOPIC_KEY,
        Requirement::IsNot(""),
    ),
    (
        &[group_keys::OTTLA_SHARE_RETRY_BACKOFF_MAX_MS.name],
        group_keys::OTTLA_SHARE_RETRY_BACKOFF_MS.name,
        Requirement::IsNot("0"),
    ),
];

/// Warns of each key that the change has left without effect. A default or "no limit" asks for no effect, and tools write
/// such values for every topic. Turning a feature off is deliberate, so its remaining keys get no warning.
pub fn without_effect(settings: &Settings) -> Vec<String> {
    let mut warnings = Vec::new();
    for (keys, needed, requirement) in DEPENDENCIES {
        let actual = settings.value(needed);
        let (is_met, remedy) = match requirement {
            Requirement::Includes(item) => (
                list_items(actual)
                    .iter()
                    .any(|found| found.eq_ignore_ascii_case(item)),
                format!("it needs {needed}={item}"),
            ),
            Requirement::IsNot(off) => (actual != off, format!("set {needed} too")),
        };
        let is_new_policy = needed == topic_keys::CLEANUP_POLICY.name && settings.changed.contains(needed);
        for &key in keys {
            let value = settings.value(key);
            let is_neutral = value == "-1" || is_same_setting(Some(value), built_in_default(key));
            let is_affected =
                settings.own.contains_key(key) && (is_new_policy || settings.changed.contains(key));
            if !is_met && is_affected && !is_neutral {
                warnings.push(format!(
                    "{key}={value} has no effect while {needed} is {actual:?}; {remedy}"
                ));
            }
        }
    }
    warnings
}

/// Warns if a topic asks for more in-sync replicas than it has replicas.
pub fn min_isr_above(min_isr: &str, replication_factor: i32) -> Option<String> {
    let min_isr: i32 = min_isr.trim().parse().ok()?;
    (1..min_isr).contains(&replication_factor).then(|| {
        format!(
            "{MIN_ISR_KEY}={min_isr} counts as {replication_factor}, because that is the replication factor; raise the factor \
             with `ottla topics set-replication-factor`, or lower the key"
        )
    })
}

/// Warns if no broker is in any of the racks that should lead.
pub fn unknown_racks(wanted: &str, racks: &BTreeSet<String>) -> Option<String> {
    let items = list_items(wanted);
    (!items.is_empty() && items.iter().all(|&rack| !racks.contains(rack))).then(|| {
        format!(
            "{}={wanted} has no effect, because no broker has such a broker.rack; see `ottla brokers list`",
            topic_keys::OTTLA_LEADER_RACKS.name
        )
    })
}

/// Warns if `topic` lacks the prefix of dead-letter topics. `broker` is empty if its settings are unknown.
pub fn dead_letter_prefix(topic: &str, broker: &Settings) -> Option<String> {
    let prefix = broker.value(DEAD_LETTER_PREFIX_KEY);
    let doubt = if broker.inherited.is_empty() {
        ", unless the brokers have changed that key"
    } else {
        ""
    };
    (!topic.starts_with(prefix)).then(|| {
        format!("no dead letter can be written to {topic}, because its name must start with {prefix:?} ({DEAD_LETTER_PREFIX_KEY}){doubt}")
    })
}

/// Warns if a group's dead-letter topic, whose settings are `None` if it does not exist, cannot take dead letters.
pub fn dead_letter_topic(topic: &str, settings: Option<&Settings>, broker: &Settings) -> Option<String> {
    match settings {
        None if broker.is_true(AUTO_CREATE_KEY) => None,
        None => Some(format!(
            "the dead-letter topic {topic} does not exist, so rejected records wait; create it with {ACCEPTS_DEAD_LETTERS_KEY}=true"
        )),
        Some(settings) if settings.is_true(ACCEPTS_DEAD_LETTERS_KEY) => None,
        Some(_) => Some(format!(
            "topic {topic} accepts no dead letters, so rejected records wait; set its {ACCEPTS_DEAD_LETTERS_KEY}=true"
        )),
    }
}

/// All warnings for a topic or a group, from an `image` that includes the change of the keys `changed`.
pub fn after_change(
    image: &ClusterImage,
    node: &NodeDefaults,
    resource: &ConfigResource,
    changed: &[String],
) -> Vec<String> {
    if changed.is_empty() || !matches!(resource, ConfigResource::Topic(_) | ConfigResource::Group(_)) {
        return Vec::new();
    }
    let settings = Settings {
        changed: changed
            .iter()
            .map(|key| stored_topic_key(key).to_owned())
            .collect(),
        ..Settings::of(image, resource, node)
    };
    let broker = || {
        let prefix: String = node_setting(image, node, node_keys::ERRORS_DEADLETTERQUEUE_TOPIC_NAME_PREFIX);
        let creates: bool = node_setting(
            image,
            node,
            node_keys::ERRORS_DEADLETTERQUEUE_AUTO_CREATE_TOPICS_ENABLE,
        );
        let values = [
            (DEAD_LETTER_PREFIX_KEY, prefix),
            (AUTO_CREATE_KEY, creates.to_string()),
        ];
        Settings {
            inherited: values.map(|(key, value)| (key.to_owned(), value)).into(),
            ..Settings::default()
        }
    };
    let mut warnings = without_effect(&settings);
    if let ConfigResource::Topic(name) = resource {
        let partitions = image
            .topic(name.as_str())
            .into_iter()
            .flat_map(|topic| topic.partitions.values());
        let factor = partitions.map(|partition| partition.target().len() as i32).min();
        if let Some((min_isr, factor)) = settings.new_value(MIN_ISR_KEY).zip(factor) {
            warnings.extend(min_isr_above(min_isr, factor));
        }
        if let Some(wanted) = settings.new_value(topic_keys::OTTLA_LEADER_RACKS.name) {
            let racks = image.brokers.values().filter_map(|broker| broker.rack.clone());
            warnings.extend(unknown_racks(wanted, &racks.collect()));
        }
        if settings.changed.contains(ACCEPTS_DEAD_LETTERS_KEY) && settings.is_true(ACCEPTS_DEAD_LETTERS_KEY) {
            warnings.extend(dead_letter_prefix(name.as_str(), &broker()));
        }
    }
    if let Some(topic) = settings
        .new_value(DEAD_LETTER_TOPIC_KEY)
        .filter(|topic| !topic.is_empty())
    {
        let (broker, found) = (broker(), image.topic(topic));
        let found = found.map(|found| Settings::of(image, &ConfigResource::Topic(found.name.clone()), node));
        warnings.extend(
            dead_letter_prefix(topic, &broker).or_else(|| dead_letter_topic(topic, found.as_ref(), &broker)),
        );
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(text: &str) -> BTreeMap<String, String> {
        let pairs = text.split_whitespace().map(|pair| pair.split_once('=').unwrap());
        pairs
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .collect()
    }

    fn settings(earlier: &str, set: &str, inherited: &str) -> Settings {
        Settings {
            own: pairs(&format!("{earlier} {set}")),
            inherited: pairs(inherited),
            changed: pairs(set).into_keys().collect(),
        }
    }

    #[test]
    fn a_key_warns_until_the_key_that_it_depends_on_is_set() {
        for (key, remedy) in [
            ("local.retention.ms=5", "remote.storage.enable=TRUE"),
            ("remote.copy.lag.bytes=5", "remote.storage.enable=true"),
            ("delete.retention.ms=5", "cleanup.policy=delete,compact"),
            ("compression.zstd.level=9", "compression.type=zstd"),
            ("ottla.iceberg.rows=latest", "ottla.iceberg.mode=json"),
            (
                "errors.deadletterqueue.copy.record.enable=true",
                "errors.deadletterqueue.topic.name=dlq.a",
            ),
            (
                "ottla.share.retry.backoff.max.ms=5",
                "ottla.share.retry.backoff.ms=1",
            ),
        ] {
            let warnings = without_effect(&settings("", key, ""));
            assert!(
                warnings.len() == 1 && warnings[0].starts_with(key),
                "{key}: {warnings:?}"
            );
            for harmless in [
                settings(remedy, key, ""),
                settings("", key, remedy),
                settings(key, "flush.ms=1", ""),
            ] {
                assert_eq!(without_effect(&harmless), [""; 0], "{harmless:?}");
            }
        }
        assert_eq!(
            without_effect(&settings("retention.ms=5", "cleanup.policy=compact", "")),
            [
                "retention.ms=5 has no effect while cleanup.policy is \"compact\"; it needs cleanup.policy=delete"
            ]
        );
    }

    #[test]
    fn defaults_and_features_that_are_turned_off_get_no_warning() {
        for (earlier, set) in [
            ("", "cleanup.policy=compact retention.ms=-1 retention.bytes=-1"),
            (
                "",
                "retention.ms=5 local.retention.ms=-2 delete.retention.ms=86400000 min.cleanable.dirty.ratio=0.5",
            ),
            ("", "message.timestamp.after.max.ms=5"),
            ("ottla.iceberg.rows=latest", "ottla.iceberg.mode=disabled"),
        ] {
            assert_eq!(without_effect(&settings(earlier, set, "")), [""; 0], "{set}");
        }
        assert_eq!((min_isr_above("3", 3), min_isr_above("3", -1)), (None, None));
        assert_eq!(unknown_racks("a,b", &["b".to_owned()].into()), None);
    }

    #[test]
    fn a_dead_letter_topic_follows_the_brokers_keys() {
        let broker = settings(
            "",
            "",
            &format!("{DEAD_LETTER_PREFIX_KEY}= {AUTO_CREATE_KEY}=true"),
        );
        assert_eq!(dead_letter_prefix("failed", &broker), None);
        assert_eq!(dead_letter_topic("failed", None, &broker), None);
        let unknown = dead_letter_prefix("failed", &Settings::default()).unwrap();
        assert!(
            unknown.contains("\"dlq.\"") && unknown.contains("unless"),
            "{unknown}"
        );
    }
}
