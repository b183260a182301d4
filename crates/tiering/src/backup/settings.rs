//! Which of a backup's settings a restore applies, and how the restoring cluster still differs.

use std::collections::{BTreeMap, BTreeSet};

use metadata::configs::{
    LEADER_RACKS_KEY, NodeDefaults, PINNED_DEFAULTS_KEY, PinnedDefaults, SCHEMAS_TOPIC, SettingValue,
    TableMode, VisibleSettings, are_leader_racks_usable, effective_value, is_bookkeeping_key,
    is_same_setting, node_keys, topic_keys,
};
use metadata::{ClusterImage, ConfigResource, Topic, records};
use protocol::grpc::v1::{ClusterBackup, ConfigEntry, NewTopic, TopicBackup};

/// A new table would download the whole topic and store it again, also in a rehearsal. It would have the name of the source's
/// table, but not the rows that the topic no longer has. So a restore leaves this key out.
pub(super) const TABLE_MODE_KEY: &str = topic_keys::OTTLA_ICEBERG_MODE.name;

const NO_SUCH_RACKS: &str = "because this cluster lacks those racks";
/// The most topics that one message names.
const MAX_TOPICS_NAMED: usize = 20;

/// The mode of the topic's Iceberg table, if it had one.
pub(super) fn table_mode(topic: &TopicBackup) -> Option<&str> {
    let mode = topic.configs.get(TABLE_MODE_KEY)?.trim();
    (mode != TableMode::Disabled.name()).then_some(mode)
}

/// Whether a restore sets this key of a topic. Throttles name the source's brokers.
fn is_restored(key: &str) -> bool {
    key != TABLE_MODE_KEY && !key.ends_with(".throttled.replicas")
}

/// The racks that led the topic, if this cluster cannot prefer them.
fn unusable_racks<'a>(image: &ClusterImage, topic: &'a TopicBackup) -> Option<&'a str> {
    let racks = topic.configs.get(LEADER_RACKS_KEY)?;
    (!are_leader_racks_usable(image, racks)).then_some(racks)
}

/// What a restored topic lacks, each as a phrase that follows "without".
pub(super) fn omitted_settings(image: &ClusterImage, topic: &TopicBackup) -> Vec<String> {
    let table = table_mode(topic).map(|mode| {
        format!(
            "its Iceberg table; to build a new one from the restored records, set {TABLE_MODE_KEY}={mode}"
        )
    });
    let racks =
        unusable_racks(image, topic).map(|racks| format!("{LEADER_RACKS_KEY}={racks}, {NO_SUCH_RACKS}"));
    table.into_iter().chain(racks).collect()
}

/// The settings with which a topic is restored.
pub(super) fn restored_settings(image: &ClusterImage, topic: &TopicBackup) -> Vec<ConfigEntry> {
    let mut configs: BTreeMap<_, _> = topic.configs.clone().into_iter().collect();
    configs.retain(|key, _| {
        is_restored(key) && (key != LEADER_RACKS_KEY || unusable_racks(image, topic).is_none())
    });
    // The topic may have come from yet another cluster.
    let mut pinned = PinnedDefaults::parse(configs.remove(PINNED_DEFAULTS_KEY).as_deref());
    pinned.0.retain(|key, _| configs.contains_key(key));
    for (key, value) in configs.iter().filter(|(key, _)| topic.pinned_keys.contains(key)) {
        pinned.insert(key, value, false);
    }
    let pinned = pinned.encode();
    configs.extend(pinned.map(|pinned| (PINNED_DEFAULTS_KEY.to_owned(), pinned)));
    let entries = configs.into_iter().map(|(key, value)| ConfigEntry {
        key,
        value: Some(value),
    });
    entries.collect()
}

/// How an `existing` topic differs from the one that a restore would have created. A client may have created it automatically.
pub fn topic_differences(
    image: &ClusterImage,
    node: &NodeDefaults,
    existing: &Topic,
    wanted: &NewTopic,
) -> Vec<String> {
    let (mut found, resource) = (Vec::new(), ConfigResource::Topic(existing.name.clone()));
    if existing.partitions.len() as i32 != wanted.partitions {
        let count = existing.partitions.len();
        found.push(format!(
            "its partition count is {count}, and {} in the backup",
            wanted.partitions
        ));
    }
    let own = image
        .configs
        .get(&resource)
        .into_iter()
        .flat_map(|own| own.keys());
    let keys: BTreeSet<_> = wanted.configs.iter().map(|entry| &entry.key).chain(own).collect();
    for key in keys
        .into_iter()
        .filter(|key| is_restored(key) && !is_bookkeeping_key(key))
    {
        // The registry creates its topic itself, with settings of its own.
        let is_registry_key =
            existing.name.as_str() == SCHEMAS_TOPIC && key != topic_keys::CLEANUP_POLICY.name;
        if is_registry_key || key == LEADER_RACKS_KEY {
            continue;
        }
        let here = effective_value(image, &resource, key, node);
        let there = wanted.configs.iter().find(|entry| entry.key == *key);
        let there = there.and_then(|entry| entry.value.as_deref());
        // A restored topic would inherit a key that the backup lacks.
        let restored = there.map(str::to_owned).or_else(|| {
            let unset = records::config_record(&resource, key, None);
            effective_value(&image.speculate(&[unset]).ok()?, &resource, key, node)
        });
        if !is_same_setting(here.as_deref(), restored.as_deref()) {
            let [here, there] = [here.as_deref(), there].map(|value| value.unwrap_or("not set"));
            found.push(format!("{key} is {here}, and {there} in the backup"));
        }
    }
    found
}

/// Whether the value may be a default that follows the number of brokers. A backup does not say whether a key was set, and
/// setting such a value in another cluster would give its topics fewer copies, or prevent their creation.
fn may_follow_brokers(key: &str, value: &str) -> bool {
    (key == node_keys::DEFAULT_REPLICATION_FACTOR.name && ["1", "2", "3"].contains(&value))
        || (key == node_keys::MIN_INSYNC_REPLICAS.name && ["1", "2"].contains(&value))
}

/// The brokers' settings that clients notice and that had other values in the backup's cluster, and the racks that cannot lead.
pub(super) fn cluster_differences(
    image: &ClusterImage,
    node: &NodeDefaults,
    backup: &ClusterBackup,
) -> Vec<String> {
    let stored = VisibleSettings::from_keys(|key| {
        let value = backup
            .visible_settings
            .iter()
            .find(|setting| setting.key == key)?
            .value
            .clone();
        Some(SettingValue {
            is_set: value
                .as_deref()
                .is_some_and(|value| !may_follow_brokers(key, value)),
            value,
        })
    });
    let differences = VisibleSettings::of(image, node).differences(&stored, "in the backup's cluster");
    let mut lines: Vec<_> = differences.into_iter().map(|found| found.message).collect();
    let without_racks = backup
        .topics
        .iter()
        .filter(|topic| !topic.deleted && unusable_racks(image, topic).is_some());
    let mut names: Vec<_> = without_racks.map(|topic| topic.name.clone()).collect();
    if names.len() > MAX_TOPICS_NAMED {
        let more = names.split_off(MAX_TOPICS_NAMED).len();
        names.push(format!("{more} more"));
    }
    if !names.is_empty() {
        lines.push(format!(
            "{LEADER_RACKS_KEY} is left out for {}, {NO_SUCH_RACKS}",
            names.join(", ")
        ));
    }
    lines
}

#[cfg(test)]
mod tests {
    use protocol::{TopicId, TopicName};

    use super::*;

    #[test]
    fn an_existing_topic_may_set_the_values_that_a_restored_one_would_inherit() {
        let (id, name) = (TopicId::from_slice(&[7; 16]), TopicName::new("plain"));
        let (id, name) = (id.expect("a valid id"), name.expect("a valid name"));
        let resource = ConfigResource::Topic(name.clone());
        let created = [
            records::topic_record(id, &name),
            records::config_record(&resource, "cleanup.policy", Some("delete")),
            records::config_record(&resource, "retention.ms", Some("5")),
        ];
        let image = ClusterImage::default()
            .speculate(&created)
            .expect("valid records");
        let existing = image.topic("plain").expect("it was created");
        assert_eq!(
            topic_differences(&image, &NodeDefaults::default(), existing, &NewTopic::default()),
            ["retention.ms is 5, and not set in the backup"]
        );
    }

    #[test]
    fn defaults_that_follow_the_number_of_brokers_are_no_difference() {
        for (key, value, count) in [
            ("default.replication.factor", "3", 0),
            ("default.replication.factor", "4", 1),
            ("min.insync.replicas", "2", 0),
            ("min.insync.replicas", "3", 1),
        ] {
            let backup = ClusterBackup {
                visible_settings: vec![protocol::grpc::v1::ConfigRecord {
                    key: key.to_owned(),
                    value: Some(value.to_owned()),
                    ..Default::default()
                }],
                ..ClusterBackup::default()
            };
            let found = cluster_differences(&ClusterImage::default(), &NodeDefaults::default(), &backup);
            assert_eq!(found.len(), count, "{key}={value}: {found:?}");
        }
    }

    #[test]
    fn inherited_keys_are_marked_once_the_level_allows_that() {
        let configs = [
            ("cleanup.policy", "delete"),
            ("max.message.bytes", "7"),
            ("retention.ms", "5"),
            (PINNED_DEFAULTS_KEY, "max.message.bytes=7;retention.ms=4"),
            (TABLE_MODE_KEY, "json"),
        ];
        let topic = TopicBackup {
            configs: configs
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .into(),
            pinned_keys: vec!["cleanup.policy".to_owned()],
            ..TopicBackup::default()
        };
        let restored = restored_settings(&ClusterImage::default(), &topic);
        assert!(restored.iter().all(|entry| entry.key != TABLE_MODE_KEY));
        let marks = restored
            .into_iter()
            .find(|entry| entry.key == PINNED_DEFAULTS_KEY);
        assert_eq!(
            marks.unwrap().value.as_deref(),
            Some("cleanup.policy=delete;max.message.bytes=7;retention.ms=4")
        );
    }
}
