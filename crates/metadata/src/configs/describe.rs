//! A resource's effective configuration and the source of each value, as DescribeConfigs returns them.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use super::{
    CLIENT_METRICS_CONFIGS, GROUP_CONFIGS, IGNORED_CONFIGS, NODE_CONFIGS, PinnedDefaults, TOPIC_CONFIGS,
    def::{BrokerSynonym, ConfigDef, ConfigType, UpdateMode},
    default_replication::configured_factor,
    listener_keys::listener_def,
    node_keys,
    resolve::{ConfigSource, NodeDefaults, SourcedValue, node_values, resource_values, topic_values},
    tier_url,
    topic_settings::default_min_insync_replicas,
};
use crate::{ClusterImage, ConfigResource};

/// One key of one resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedConfig {
    /// The key.
    pub name: Cow<'static, str>,
    /// The effective value, if any.
    pub value: Option<String>,
    /// The source of the effective value.
    pub source: ConfigSource,
    /// Whether the key is not set anywhere.
    pub is_default: bool,
    /// All values of the key, in order of precedence.
    pub synonyms: Vec<ConfigSynonym>,
    /// The key's type.
    pub kind: ConfigType,
    /// The key's description.
    pub doc: &'static str,
    /// Whether the value must not be shown.
    pub sensitive: bool,
    /// Whether it cannot be changed while the node runs.
    pub read_only: bool,
}

/// A key's value from one source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigSynonym {
    /// The key's name in that source, such as `log.retention.ms` for the broker default of `retention.ms`.
    pub name: Cow<'static, str>,
    /// The value, in the unit of measure (such as milliseconds) of the configuration key that is being described.
    /// `None` for a secret.
    pub value: Option<String>,
    /// The value's source.
    pub source: ConfigSource,
}

/// Describes every key of a resource, as seen by the node with these defaults. The cluster-wide default lists only the
/// keys that are set on it. A broker lists a key of [`IGNORED_CONFIGS`] only if it is set for that broker or for all.
/// Only a broker itself can describe its configuration, because no other node knows its static values.
pub fn describe(
    image: &ClusterImage,
    resource: &ConfigResource,
    node: &NodeDefaults,
) -> Vec<DescribedConfig> {
    match resource {
        ConfigResource::Topic(topic) => {
            let replication_factor = image
                .topic(topic.as_str())
                .and_then(|topic| topic.partitions.values().next())
                .map_or(1, |partition| partition.replication_factor());
            let pinned = PinnedDefaults::of(image, resource);
            let describe_key = |def: &'static ConfigDef| {
                let mut found: Vec<_> = topic_values(image, topic, def, node).collect();
                add_pinned_default(&mut found, def, &pinned);
                if found.is_empty() {
                    // min.insync.replicas alone has a default that depends on the topic.
                    found.push(SourcedValue {
                        source: ConfigSource::Default,
                        key: def.name,
                        value: default_min_insync_replicas(image, topic, replication_factor).to_string(),
                    });
                }
                if super::is_bookkeeping_key(def.name) {
                    found.truncate(1);
                    found[0].source = ConfigSource::Default;
                }
                described(def, found)
            };
            TOPIC_CONFIGS.iter().map(describe_key).collect()
        }
        ConfigResource::Group(_) => GROUP_CONFIGS
            .iter()
            .map(|def| {
                let found = resource_values(image, resource, ConfigSource::Group, def, node);
                described(def, found.collect())
            })
            .collect(),
        ConfigResource::ClientMetrics(_) => CLIENT_METRICS_CONFIGS
            .iter()
            .map(|def| {
                let found = resource_values(image, resource, ConfigSource::ClientMetrics, def, node);
                described(def, found.collect())
            })
            .collect(),
        ConfigResource::TopicPolicy(_) => {
            let set = image.configs.get(resource).into_iter().flatten();
            set.map(|(key, value)| describe_policy_key(key, value)).collect()
        }
        ConfigResource::Broker(_) => NODE_CONFIGS
            .iter()
            .map(|def| describe_node_key(image, def, node))
            .chain(IGNORED_CONFIGS.iter().filter_map(|def| {
                let set: Vec<_> = node_values(image, BrokerSynonym::of(def.name), node).collect();
                (!set.is_empty()).then(|| described(def, set))
            }))
            .collect(),
        ConfigResource::ClusterDefault => NODE_CONFIGS
            .iter()
            .chain(IGNORED_CONFIGS)
            .filter_map(|def| {
                let value = image.config(resource, def.name)?;
                let found = SourcedValue {
                    source: ConfigSource::DynamicDefaultBroker,
                    key: def.name,
                    value: value.to_owned(),
                };
                Some(described(def, vec![found]))
            })
            .collect(),
    }
}

/// Lists a pinned default after the owner's value, or in its place if the owner has set none.
///
/// It has the source of the cluster-wide defaults. Declarative tools leave such a value alone, and MirrorMaker still copies it,
/// unlike a built-in default.
fn add_pinned_default(found: &mut Vec<SourcedValue>, def: &'static ConfigDef, pinned: &PinnedDefaults) {
    let stored = found.first().filter(|first| first.source == ConfigSource::Topic);
    let (Some(stored), Some(default)) = (stored, pinned.0.get(def.name)) else {
        return;
    };
    let is_in_force = pinned.contains(def.name, &stored.value);
    let default = SourcedValue {
        source: ConfigSource::DynamicDefaultBroker,
        key: def.name,
        value: default.value.clone(),
    };
    if is_in_force {
        found[0] = default;
    } else {
        found.insert(1, default);
    }
}

/// Gives a described topic's pinned defaults the source of its own settings. A mirror link needs this form, because it copies
/// only a few of the keys that it sees as defaults.
pub fn show_pinned_defaults_as_stored(configs: &mut [DescribedConfig]) {
    let list = configs
        .iter()
        .find(|config| config.name == super::PINNED_DEFAULTS_KEY);
    let pinned = PinnedDefaults::parse(list.and_then(|list| list.value.as_deref()));
    for config in configs {
        let value = config.value.as_deref().unwrap_or_default();
        if config.source == ConfigSource::DynamicDefaultBroker && pinned.contains(&config.name, value) {
            config.source = ConfigSource::Topic;
        }
    }
}

/// Kafka has no source for a policy's values, so they have that of the cluster-wide defaults.
fn describe_policy_key(key: &str, value: &str) -> DescribedConfig {
    DescribedConfig {
        name: key.to_owned().into(),
        value: Some(value.to_owned()),
        source: ConfigSource::DynamicDefaultBroker,
        is_default: false,
        synonyms: Vec::new(),
        kind: super::policies::kind_of(key).unwrap_or(ConfigType::String),
        doc: "A bound or a default for the topics with this prefix.",
        sensitive: false,
        read_only: false,
    }
}

fn describe_node_key(image: &ClusterImage, def: &'static ConfigDef, node: &NodeDefaults) -> DescribedConfig {
    let set = node_values(image, BrokerSynonym::of(def.name), node);
    let default = default_in_effect(image, def.name, node).or(def.default);
    let built_in = default.map(|value| SourcedValue {
        source: ConfigSource::Default,
        key: def.name,
        value: value.to_owned(),
    });
    hide_if_secret(described(def, set.chain(built_in).collect()), node)
}

/// What applies when a key is not set, for the keys that have a fixed default in Kafka and none here.
fn default_in_effect<'a>(image: &ClusterImage, key: &str, node: &'a NodeDefaults) -> Option<&'a str> {
    if key == node_keys::MIN_INSYNC_REPLICAS.name {
        let replicas = configured_factor(image, node).unwrap_or_else(|| image.brokers_for_replicas());
        Some(if replicas >= 3 { "2" } else { "1" })
    } else if key == node_keys::DEFAULT_REPLICATION_FACTOR.name {
        // Some clients read this value, and then request it for their topics.
        ["1", "1", "2"].get(image.brokers_for_replicas()).copied()
    } else if key == node_keys::REMOTE_LOG_STORAGE_SYSTEM_ENABLE.name {
        Some(if tier_url(node).is_some() { "true" } else { "false" })
    } else if key == node_keys::LISTENER_SECURITY_PROTOCOL_MAP.name {
        Some("SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT")
    } else if key == node_keys::LOG_DIR.name {
        let is_hidden = node.hidden.iter().any(|key| key == node_keys::LOG_DIRS.name);
        let directories = node.value(node_keys::LOG_DIRS.name).filter(|_| !is_hidden);
        directories.unwrap_or_default().split(',').next()
    } else {
        (key == node_keys::CONTROLLER_QUORUM_VOTERS.name).then_some("")
    }
}

/// Describes the per-listener keys that are set in a node's static configuration or in `dynamic`. The node-wide key's
/// values follow as synonyms.
pub fn describe_listeners(
    image: &ClusterImage,
    node: &NodeDefaults,
    dynamic: &BTreeMap<String, String>,
) -> Vec<DescribedConfig> {
    let keys: BTreeSet<&String> = node.values().keys().chain(dynamic.keys()).collect();
    let describe_key = |key: &String| {
        let def = listener_def(key)?;
        let sources = [
            (ConfigSource::DynamicBroker, dynamic),
            (ConfigSource::StaticBroker, node.values()),
        ];
        let found = sources.into_iter().filter_map(|(source, values)| {
            let value = values.get(key)?.clone();
            Some(SourcedValue {
                source,
                key: def.name,
                value,
            })
        });
        let mut config = described(def, found.collect());
        config.name = key.clone().into();
        config.read_only = true;
        for synonym in &mut config.synonyms {
            synonym.name.clone_from(&config.name);
        }
        config
            .synonyms
            .extend(describe_node_key(image, def, node).synonyms);
        Some(hide_if_secret(config, node))
    };
    keys.into_iter().filter_map(describe_key).collect()
}

/// The effective value of one key of a resource, with defaults applied. Returns `None` if the key has no value or does
/// not exist.
pub fn effective_value(
    image: &ClusterImage,
    resource: &ConfigResource,
    key: &str,
    node: &NodeDefaults,
) -> Option<String> {
    let mut described = describe(image, resource, node).into_iter();
    described.find(|config| config.name == key)?.value
}

fn described(def: &'static ConfigDef, found: Vec<SourcedValue>) -> DescribedConfig {
    let source = found.first().map_or(ConfigSource::Default, |found| found.source);
    let sensitive = def.kind == ConfigType::Password;
    DescribedConfig {
        name: def.name.into(),
        value: found
            .first()
            .filter(|_| !sensitive)
            .map(|found| found.value.clone()),
        source,
        is_default: source == ConfigSource::Default,
        synonyms: found
            .into_iter()
            .map(|found| ConfigSynonym {
                name: found.key.into(),
                value: (!sensitive).then_some(found.value),
                source: found.source,
            })
            .collect(),
        kind: def.kind,
        doc: def.doc,
        sensitive,
        read_only: def.update == UpdateMode::ReadOnly,
    }
}

/// Removes a broker's value that may contain a secret. Only free text can, and tools rely on the other values.
fn hide_if_secret(mut config: DescribedConfig, node: &NodeDefaults) -> DescribedConfig {
    let is_text = config.read_only && matches!(config.kind, ConfigType::String | ConfigType::List);
    if is_text && node.hidden.iter().any(|key| *key == config.name) {
        config.value = None;
        config.synonyms.clear();
        config.sensitive = true;
    }
    config
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use protocol::BrokerId;

    use super::*;
    use crate::records;

    #[test]
    fn a_topic_is_described_with_value_sources() {
        let topic = ConfigResource::Topic("t".parse().expect("valid"));
        let set = [
            records::config_record(&topic, "retention.ms", Some("5")),
            records::config_record(&ConfigResource::ClusterDefault, "log.retention.ms", Some("6")),
        ];
        let image = ClusterImage::default().speculate(&set).expect("fits");
        let file = BTreeMap::from([("log.retention.hours".to_owned(), "1".to_owned())]);
        let node = NodeDefaults::of_broker(BrokerId(1), file);
        let described = describe(&image, &topic, &node);
        assert_eq!(described.len(), TOPIC_CONFIGS.len());
        let retention = described
            .iter()
            .find(|key| key.name == "retention.ms")
            .expect("there");
        assert_eq!(retention.value.as_deref(), Some("5"));
        assert_eq!(
            (retention.source, retention.is_default),
            (ConfigSource::Topic, false)
        );
        let synonyms: Vec<_> = retention
            .synonyms
            .iter()
            .map(|s| (&*s.name, s.value.as_deref().unwrap_or_default()))
            .collect();
        let expected = [
            ("retention.ms", "5"),
            ("log.retention.ms", "6"),
            ("log.retention.hours", "3600000"),
            ("log.retention.ms", "604800000"),
        ];
        assert_eq!(synonyms, expected);
        let min_isr = described
            .iter()
            .find(|key| key.name == "min.insync.replicas")
            .expect("there");
        assert_eq!((min_isr.value.as_deref(), min_isr.is_default), (Some("1"), true));
    }

    #[test]
    fn a_pinned_default_is_described_as_a_default_except_to_mirror_links() {
        use ConfigSource::{Default, DynamicDefaultBroker, Topic};
        let topic = ConfigResource::Topic("t".parse().expect("valid"));
        let set = [
            ("retention.bytes", "5"),
            ("retention.ms", "6"),
            (
                "ottla.pinned.defaults",
                "retention.bytes=5;overridden.retention.ms=6",
            ),
        ];
        let set = set.map(|(key, value)| records::config_record(&topic, key, Some(value)));
        let image = ClusterImage::default().speculate(&set).expect("fits");
        let mut described = describe(&image, &topic, &NodeDefaults::default());
        let find = |described: &[DescribedConfig], key: &str| {
            let config = described.iter().find(|config| config.name == key).expect("there");
            let synonyms: Vec<_> = config.synonyms.iter().map(|synonym| synonym.source).collect();
            (config.value.clone().expect("set"), config.source, synonyms)
        };
        assert_eq!(
            find(&described, "retention.bytes"),
            (
                "5".to_owned(),
                DynamicDefaultBroker,
                vec![DynamicDefaultBroker, Default]
            )
        );
        assert_eq!(
            find(&described, "retention.ms"),
            ("6".to_owned(), Topic, vec![Topic, DynamicDefaultBroker, Default])
        );
        show_pinned_defaults_as_stored(&mut described);
        assert_eq!(find(&described, "retention.bytes").1, Topic);
    }

    #[test]
    fn a_broker_is_described_with_its_static_config() {
        let file = BTreeMap::from([("node.id".to_owned(), "1".to_owned())]);
        let node = NodeDefaults::of_broker(BrokerId(1), file);
        let image = ClusterImage::default();
        let described = describe(&image, &ConfigResource::Broker(BrokerId(1)), &node);
        let id = described.iter().find(|key| key.name == "node.id").expect("there");
        assert_eq!(
            (id.value.as_deref(), id.source, id.read_only),
            (Some("1"), ConfigSource::StaticBroker, true)
        );
        assert_eq!(describe(&image, &ConfigResource::ClusterDefault, &node), []);
        let secret = BTreeMap::from([("ssl.keystore.key".to_owned(), "PRIVATE".to_owned())]);
        let secretive = NodeDefaults::of_broker(BrokerId(1), secret);
        let described = describe(&image, &ConfigResource::Broker(BrokerId(1)), &secretive);
        let key = described
            .iter()
            .find(|key| key.name == "ssl.keystore.key")
            .expect("there");
        assert!(
            key.sensitive && !format!("{key:?}").contains("PRIVATE"),
            "{key:?}"
        );
        // An ignored key that Kafka's tools have set is shown on the resource on which it is set.
        let threads = |image: &ClusterImage| {
            let described = describe(image, &ConfigResource::Broker(BrokerId(1)), &node);
            let found = described
                .into_iter()
                .find(|key| key.name == "num.network.threads");
            found.and_then(|key| key.value)
        };
        assert_eq!(threads(&image), None);
        let set = records::config_record(&ConfigResource::ClusterDefault, "num.network.threads", Some("4"));
        let image = image.speculate(&[set]).expect("fits");
        assert_eq!(threads(&image).as_deref(), Some("4"));
    }

    #[test]
    fn a_value_from_a_provider_is_not_described() {
        let key = "broker.rack".to_owned();
        let node = NodeDefaults::new([(key.clone(), "MARKER".to_owned())].into());
        let shows = |node: &NodeDefaults| {
            let described = describe(
                &ClusterImage::default(),
                &ConfigResource::Broker(BrokerId(1)),
                node,
            );
            format!("{described:?}").contains("MARKER")
        };
        assert!(shows(&node));
        assert!(!shows(&node.hiding([key])));
    }

    #[test]
    fn a_listeners_keys_are_described_without_secrets() {
        let values = |pairs: &[(&str, &str)]| -> BTreeMap<String, String> {
            let pairs = pairs.iter();
            pairs
                .map(|&(key, value)| (format!("listener.name.a.{key}"), value.to_owned()))
                .collect()
        };
        let file = values(&[
            ("plain.sasl.jaas.config", "MARKER"),
            ("ssl.keystore.location", "MARKER"),
            ("ssl.keystore.type", "PEM"),
        ]);
        let node = NodeDefaults::new(file).hiding(["listener.name.a.ssl.keystore.location".to_owned()]);
        let dynamic = values(&[("ssl.key.password", "MARKER"), ("ssl.keystore.type", "PKCS12")]);
        let described = describe_listeners(&ClusterImage::default(), &node, &dynamic);
        assert!(!format!("{described:?}").contains("MARKER"));
        let types = described[3]
            .synonyms
            .iter()
            .filter_map(|synonym| synonym.value.as_deref());
        assert_eq!(types.collect::<Vec<_>>(), ["PKCS12", "PEM", "JKS"]);
    }
}
