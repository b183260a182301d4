//! Tests that compare Ottla's key tables with the list of Kafka's keys in `kafka_keys.tsv`.

use super::{
    ConfigDef, ConfigType, IGNORED_CONFIGS, NODE_CONFIGS, TOPIC_CONFIGS, is_known_but_absent, list_items,
};

/// The Kafka keys whose default differs in Ottla. `docs/differences-from-kafka.md` and the key descriptions give the
/// reasons.
const OUR_DEFAULTS: [&str; 16] = [
    "broker.heartbeat.interval.ms",
    "broker.session.timeout.ms",
    "controller.listener.names",
    "controller.quorum.election.timeout.ms",
    "controller.quorum.fetch.timeout.ms",
    "controller.quorum.voters",
    "default.replication.factor",
    "flush.messages",
    "follower.fetch.last.tiered.offset.enable",
    "listener.security.protocol.map",
    "log.dir",
    "log.flush.interval.messages",
    "min.insync.replicas",
    "process.roles",
    "node.id",
    "remote.log.storage.system.enable",
];

/// A key that only Kafka's own tests set.
const KAFKA_TEST_ONLY_KEY: &str = "internal.segment.bytes";

struct KafkaConfigKey {
    of_topic: bool,
    name: &'static str,
    kind: ConfigType,
    default: &'static str,
}

fn keys() -> Vec<KafkaConfigKey> {
    let lines = include_str!("kafka_keys.tsv").lines();
    lines
        .filter(|line| !line.starts_with('#'))
        .map(|line| {
            let fields: Vec<_> = line.split('\t').collect();
            let [scope, name, kind, default, ..] = fields[..] else {
                panic!("{line:?} has too few fields");
            };
            KafkaConfigKey {
                of_topic: scope == "T",
                name,
                kind: match kind {
                    "BOOLEAN" => ConfigType::Boolean,
                    "INT" | "SHORT" => ConfigType::Int,
                    "LONG" => ConfigType::Long,
                    "DOUBLE" => ConfigType::Double,
                    "LIST" => ConfigType::List,
                    "STRING" | "CLASS" => ConfigType::String,
                    "PASSWORD" => ConfigType::Password,
                    other => panic!("{name} is of an unknown type {other}"),
                },
                default,
            }
        })
        .collect()
}

fn find(key: &KafkaConfigKey) -> Option<&'static ConfigDef> {
    let tables: &[&[ConfigDef]] = if key.of_topic {
        &[TOPIC_CONFIGS]
    } else {
        &[NODE_CONFIGS.as_slice(), IGNORED_CONFIGS]
    };
    let mut defs = tables.iter().copied().flatten();
    defs.find(|def| def.name == key.name)
}

#[test]
fn every_kafka_key_is_known() {
    let keys = keys();
    assert!(keys.len() > 300);
    for key in keys.iter().filter(|key| key.name != KAFKA_TEST_ONLY_KEY) {
        let known = find(key).is_some() || (!key.of_topic && is_known_but_absent(key.name));
        assert!(known, "the Kafka key {} is missing from Ottla's tables", key.name);
    }
}

#[test]
fn types_and_defaults_match_kafka() {
    for key in keys() {
        let Some(def) = find(&key) else { continue };
        // Lists that Kafka reads as texts.
        let split = ["listener.security.protocol.map", "log.dir"].contains(&key.name);
        assert!(def.kind == key.kind || split, "{}: {:?}", key.name, def.kind);
        let theirs = key.default.trim_matches(['[', ']']);
        let same = match def.default {
            Some(ours) if key.kind == ConfigType::List => list_items(ours) == list_items(theirs),
            Some(ours) => ours == theirs.replace("null", ""),
            None => theirs == "null",
        };
        let listed = OUR_DEFAULTS.contains(&key.name);
        assert_ne!(same, listed, "{}: {:?}, theirs {theirs}", key.name, def.default);
    }
}

#[test]
fn reported_defaults_match_both_tables() {
    for different in super::DIFFERENT_DEFAULTS {
        let key = keys()
            .into_iter()
            .find(|key| key.name == different.key)
            .expect("Kafka's key");
        assert_eq!(key.default, different.kafka);
        assert!(OUR_DEFAULTS.contains(&key.name));
        let ours = super::node_default(key.name);
        assert!(
            ours.is_none_or(|ours| different.ottla.starts_with(&format!("{ours},"))),
            "{}",
            key.name
        );
    }
}

#[test]
fn every_timeout_and_interval_with_another_default_is_reported() {
    for name in OUR_DEFAULTS
        .iter()
        .filter(|name| name.split('.').any(|word| word == "ms"))
    {
        let mut reported = super::DIFFERENT_DEFAULTS.iter();
        assert!(reported.any(|different| different.key == *name), "{name}");
    }
}

/// Setting a key to Kafka's default value is always accepted.
#[test]
fn kafka_default_values_are_accepted() {
    for key in keys() {
        let Some(def) = find(&key) else { continue };
        if !["null", "-"].contains(&key.default) {
            let default = key.default.trim_matches(['[', ']']);
            let required = default.is_empty() && key.name == "controller.quorum.voters";
            assert!(required || def.check(default).is_ok(), "{}={default}", key.name);
        }
    }
}
