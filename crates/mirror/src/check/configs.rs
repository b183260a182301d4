//! Checks the configuration of the source's topics and brokers against what Ottla supports.

use kafka_client::{ConfigEntry, ConfigSource};
use metadata::configs::{ConfigDef, ConfigScope, TOPIC_CONFIGS, list_items, node_keys, stored_value};
use protocol::TopicName;

use super::FindingLevel::{self, Blocker, Note, Warning};
use super::observation::broker_configs;
use super::{FindingCollector, SourceObservation, TargetObservation, topics::report_failure};

/// The authorizers whose ACLs Ottla enforces in the same way.
pub const STANDARD_AUTHORIZERS: [&str; 3] = [
    "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "kafka.security.authorizer.AclAuthorizer",
    "kafka.security.auth.SimpleAclAuthorizer",
];
/// The broker keys that name a Java class which changes the broker's behaviour.
const PLUGIN_KEYS: [&str; 4] = [
    "alter.config.policy.class.name",
    "client.quota.callback.class",
    "create.topic.policy.class.name",
    "principal.builder.class",
];
pub(super) fn check(
    source: &SourceObservation,
    target: Option<&TargetObservation>,
    findings: &mut FindingCollector,
) {
    if let Some(observed) =
        findings.inspected("topic-config", "the topics' configuration", &source.topic_configs)
    {
        for (topic, error) in &observed.failures {
            report_failure(findings, topic, "DESCRIBE_CONFIGS", error);
        }
    }
    let mut target_configs = None;
    for (id, broker) in target.iter().flat_map(|target| &target.brokers) {
        let subject = format!("the configuration of target broker {id}");
        let configs = broker
            .as_ref()
            .ok()
            .and_then(|broker| findings.inspected("target", subject, &broker.configs));
        target_configs = target_configs.or(configs);
    }
    for (configs, topics) in source.configurations() {
        for entry in configs {
            check_topic_entry(
                entry,
                topics,
                target_configs.map_or(&[], Vec::as_slice),
                source,
                findings,
            );
        }
    }
    for (id, broker) in &source.brokers {
        if let Ok(broker) = broker {
            findings.inspected(
                "broker-config",
                format_args!("the configuration of broker {id}"),
                &broker.configs,
            );
        }
    }
    for (id, configs) in broker_configs(&source.brokers) {
        for (level, problem, next_step) in configs.iter().filter_map(|entry| broker_problem(entry, configs)) {
            findings.add(
                level,
                "broker-config",
                [format!("broker {id}")],
                problem,
                next_step,
            );
        }
    }
}

fn check_topic_entry(
    entry: &ConfigEntry,
    topics: &[TopicName],
    target_configs: &[ConfigEntry],
    source: &SourceObservation,
    findings: &mut FindingCollector,
) {
    let (key, Some(value)) = (entry.name.as_str(), entry.value.as_deref()) else {
        return;
    };
    let definition = TOPIC_CONFIGS.iter().find(|definition| definition.name == key);
    match (key, value) {
        ("remote.storage.enable", "true") => {
            let problem = "These topics use tiered storage. Their mirrors are tiered only if this cluster has an object store, and the size estimate omits the remote records.";
            let next_step =
                "Set ottla.tier.url before you create the link, or make room for the remote records.";
            findings.add(Warning, "tiered-storage", topics, problem, next_step);
            return;
        }
        ("ottla.delivery.delay.ms", delay) if delay != "0" => {
            let problem = "These topics have a delivery delay. A link copies their waiting records only if its client.id begins with ottla-mirror, as the default does.";
            let next_step = "If the link's client file sets client.id, keep that prefix.";
            findings.add(Note, "topic-config", topics, problem, next_step);
        }
        ("ottla.iceberg.mode" | "redpanda.iceberg.mode", mode) if mode != "disabled" => {
            let problem =
                "These topics have Iceberg tables. A link copies neither the tables nor their settings.";
            let next_step = "Set ottla.iceberg.mode and the other ottla.iceberg keys on the mirrors to build new tables from their records.";
            findings.add(Note, "topic-config", topics, problem, next_step);
            return;
        }
        _ if metadata::configs::is_table_key(key) || metadata::configs::is_bookkeeping_key(key) => return,
        ("unclean.leader.election.enable", "true") => {
            let problem = "An unclean leader election may truncate these topics after they have been copied.";
            let next_step = "Set unclean.leader.election.enable=false until the move is complete.";
            findings.add(Warning, "unclean-election", topics, problem, next_step);
        }
        _ => {}
    }
    let is_override = entry.source == ConfigSource::Topic;
    match (stored_value(ConfigScope::Topic, key, value).map(drop), definition) {
        // Kafka 3 and other vendors have defaults for keys that Ottla does not know.
        (Err(_), None) if !is_override => {}
        (Err(_), None) => {
            let problem = format!("Ottla does not have the topic key {key}.");
            findings.add(
                Warning,
                "topic-config",
                topics,
                problem,
                "Check that the topics work without it.",
            );
        }
        (Err(error), Some(_)) => {
            let (level, next_step) = if is_override {
                (Blocker, "Change or delete the setting in the source.")
            } else {
                (
                    Warning,
                    "The value is a default of the source's brokers. Leave it out of Ottla's configuration.",
                )
            };
            findings.add(
                level,
                "topic-config",
                topics,
                format!("Ottla rejects this setting: {error}."),
                next_step,
            );
        }
        // These keys take effect only once the topic is tiered here.
        (Ok(()), _) if metadata::configs::is_tiering_key(key) => {}
        (Ok(()), Some(definition)) if !is_override => {
            let configured = target_default(definition, target_configs);
            for topic in topics {
                let default = configured
                    .as_deref()
                    .or(definition.default)
                    .unwrap_or_else(|| default_min_isr(source, topic));
                if !is_same_value(value, default) {
                    let problem =
                        format!("These topics inherit {key}={value}, but the default in Ottla is {default}.");
                    findings.add(
                        Warning,
                        "changed-default",
                        [topic],
                        problem,
                        changed_default_advice(key),
                    );
                }
            }
        }
        (Ok(()), _) => {}
    }
}

/// The value that the target's brokers are configured to give to new topics.
fn target_default(definition: &ConfigDef, target_configs: &[ConfigEntry]) -> Option<String> {
    definition.synonyms.iter().find_map(|synonym| {
        let is_set =
            |entry: &&ConfigEntry| entry.name == synonym.key && entry.source != ConfigSource::Default;
        let value = target_configs.iter().find(is_set)?.value.as_deref()?;
        Some(match value.parse::<i64>() {
            Ok(number @ 0..) => number.saturating_mul(synonym.scale).to_string(),
            _ => value.to_owned(),
        })
    })
}

/// The default of `min.insync.replicas`, the only topic key whose default depends on the topic.
fn default_min_isr(source: &SourceObservation, topic: &TopicName) -> &'static str {
    let partition = source
        .metadata
        .topics
        .get(topic)
        .and_then(|topic| topic.as_ref().ok()?.partitions.first());
    if partition.is_some_and(|partition| partition.replicas.len() >= 3) {
        "2"
    } else {
        "1"
    }
}

fn is_same_value(a: &str, b: &str) -> bool {
    let sorted = |list| {
        let mut items = list_items(list);
        items.sort_unstable();
        items
    };
    sorted(a) == sorted(b)
}

fn changed_default_advice(key: &str) -> &'static str {
    match key {
        "flush.messages" => {
            "With 1, records are on disk before they are acknowledged, which adds latency. Set the key in Ottla to keep the source's behaviour."
        }
        "min.insync.replicas" => {
            "Writes with acks=all fail while fewer replicas are in sync. Set the key in Ottla to keep the source's behaviour."
        }
        _ => "Set the key on the topics or on Ottla's brokers to keep the source's behaviour.",
    }
}

/// Whether a broker has a listener that uses SASL.
fn has_sasl_listener(configs: &[ConfigEntry]) -> bool {
    let items = |key| {
        ConfigEntry::value_of(configs, key)
            .unwrap_or_default()
            .split(',')
            .map(str::trim)
    };
    items(node_keys::LISTENERS.name)
        .filter_map(|listener| listener.split_once(':'))
        .any(|(name, _)| {
            let mut mapped = items(node_keys::LISTENER_SECURITY_PROTOCOL_MAP.name)
                .filter_map(|entry| entry.split_once(':'));
            let protocol = mapped
                .find(|(mapped, _)| mapped.eq_ignore_ascii_case(name))
                .map_or(name, |(_, protocol)| protocol);
            protocol.trim().to_ascii_uppercase().starts_with("SASL")
        })
}

fn broker_problem(
    entry: &ConfigEntry,
    configs: &[ConfigEntry],
) -> Option<(FindingLevel, String, &'static str)> {
    let (key, value) = (entry.name.as_str(), entry.value.as_deref().unwrap_or_default());
    let is_custom_class = !value.is_empty() && !value.starts_with("org.apache.kafka.");
    Some(match key {
        "authorizer.class.name" if !value.is_empty() && !STANDARD_AUTHORIZERS.contains(&value) => (
            Blocker,
            format!("The authorizer is {value}, and Ottla enforces only Kafka's standard ACLs."),
            "Express its rules as ACLs.",
        ),
        _ if is_custom_class
            && (PLUGIN_KEYS.contains(&key) || key.ends_with("sasl.server.callback.handler.class")) =>
        {
            (
                Warning,
                format!("{key} is the Java plugin {value}, which Ottla cannot load."),
                if key.ends_with(".policy.class.name") {
                    "Write its rules as topic policies for `ottla apply` (docs/teams.md)."
                } else {
                    "Check that clients work without it."
                },
            )
        }
        "transaction.two.phase.commit.enable" if value == "true" => (
            Blocker,
            "Two-phase commit (KIP-939) is enabled, and Ottla does not support it.".to_owned(),
            "Disable it if no producer uses it. Otherwise those producers cannot move.",
        ),
        // The value is secret, but its source shows whether it is set.
        "delegation.token.secret.key" | "delegation.token.master.key"
            if entry.source != ConfigSource::Default =>
        {
            (
                Warning,
                "Delegation tokens are enabled, and a link does not copy them.".to_owned(),
                "Set delegation.token.secret.key on the target's brokers, and create new tokens there.",
            )
        }
        _ if key.ends_with(node_keys::SASL_ENABLED_MECHANISMS.name)
            && value.contains("GSSAPI")
            && has_sasl_listener(configs) =>
        {
            (
                Warning,
                "Kerberos is enabled. Ottla supports it only for Kafka clients, and only with AES keys."
                    .to_owned(),
                "Give Ottla's brokers keytabs, and use SCRAM or certificates for its nodes and commands.",
            )
        }
        "zookeeper.connect" if !value.is_empty() => (
            Note,
            "The cluster stores its metadata in ZooKeeper.".to_owned(),
            "Migrate it to KRaft first if you plan an offline import.",
        ),
        _ => return None,
    })
}
