//! Validates a key and value for a scope.

use super::{
    CLIENT_METRICS_CONFIGS, GROUP_CONFIGS, NODE_CONFIGS, TOPIC_CONFIGS,
    absent::is_known_but_absent,
    connection_limits::{CONNECTION_LIMITS, has_malformed_override},
    def::{ConfigDef, ConfigError, ConfigType, UpdateMode, ValidValues, list_items},
    ignored_keys::ignored_def,
    listener_keys,
    node_keys::node_def,
    policies,
    spelling::respelled,
};

/// The level at which a configuration key is set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigScope {
    /// For one topic.
    Topic,
    /// For one group.
    Group,
    /// For one client metrics subscription.
    ClientMetrics,
    /// For the policy of one prefix of topic names.
    TopicPolicy,
    /// At runtime for one broker.
    Broker,
    /// At runtime for all brokers.
    ClusterDefault,
    /// In a node's file, environment or command line.
    Node,
}

impl ConfigScope {
    fn name(self) -> &'static str {
        match self {
            Self::Topic => "a topic",
            Self::Group => "a group",
            Self::ClientMetrics => "a client metrics subscription",
            Self::TopicPolicy => "a topic policy",
            Self::Broker | Self::ClusterDefault => "a broker",
            Self::Node => "a node",
        }
    }

    fn table(self) -> &'static [ConfigDef] {
        match self {
            Self::Topic => TOPIC_CONFIGS,
            Self::Group => GROUP_CONFIGS,
            Self::ClientMetrics => CLIENT_METRICS_CONFIGS,
            // A policy's keys are derived from the topic keys.
            Self::TopicPolicy => &[],
            Self::Broker | Self::ClusterDefault | Self::Node => &NODE_CONFIGS,
        }
    }

    fn definition(self, key: &str) -> Result<&'static ConfigDef, ConfigError> {
        let found = match self {
            Self::Topic | Self::Group | Self::ClientMetrics | Self::TopicPolicy => {
                self.table().iter().find(|def| def.name == key)
            }
            Self::Broker | Self::ClusterDefault => node_def(key).or_else(|| ignored_def(key)),
            Self::Node => node_def(key).or_else(|| listener_keys::listener_def(key)),
        };
        found.ok_or_else(|| {
            let key: String = key.chars().take(200).collect();
            if let Some(error) = super::table_settings::unsupported(&key) {
                return error;
            }
            if ["redpanda.leaders.preference", "default_leaders_preference"].contains(&key.as_str()) {
                let ours = super::LEADER_RACKS_KEY;
                return ConfigError::Conflict(format!(
                    "{key} is Redpanda's key. Instead of its racks:a,b, set {ours}=a,b, which lists the best rack first"
                ));
            }
            if matches!(self, Self::Broker | Self::ClusterDefault) {
                if is_known_but_absent(&key) {
                    return ConfigError::UnsupportedKafkaKey { key };
                }
                if listener_keys::listener_def(&key).is_some() {
                    return ConfigError::ReadOnly { key };
                }
            }
            ConfigError::UnknownKey {
                scope: self.name(),
                nearest: match listener_keys::nearest(&key) {
                    Some(known) => Some(known),
                    None => nearest(&key, self.table()),
                },
                key,
            }
        })
    }
}

/// Validates a value that a user gave, and returns the value to store. It differs only for a spelling that Kafka accepts
/// and [`validate`] does not, such as `delete,delete`.
pub fn stored_value(scope: ConfigScope, key: &str, value: &str) -> Result<String, ConfigError> {
    if scope == ConfigScope::TopicPolicy {
        return policies::stored_value(key, value);
    }
    let value = respelled(scope.definition(key)?, value).unwrap_or_else(|| value.to_owned());
    validate(scope, key, &value)?;
    Ok(value)
}

/// Validates setting `key` to `value` in `scope`. Keys that match [`is_known_but_absent`](super::is_known_but_absent)
/// are allowed in a node's file, but this function reports them as unknown.
pub fn validate(scope: ConfigScope, key: &str, value: &str) -> Result<(), ConfigError> {
    if scope == ConfigScope::TopicPolicy {
        return policies::stored_value(key, value).map(drop);
    }
    let def = scope.definition(key)?;
    match (scope, def.update) {
        (ConfigScope::Broker | ConfigScope::ClusterDefault, UpdateMode::ReadOnly) => {
            Err(ConfigError::ReadOnly { key: key.to_owned() })
        }
        (ConfigScope::Broker, UpdateMode::ClusterWide) => {
            Err(ConfigError::ClusterWideOnly { key: key.to_owned() })
        }
        (ConfigScope::Node, _) if key == super::GROUPS_CLAIM_KEY => Err(ConfigError::Conflict(format!(
            "{key} must be the same on all nodes: remove it from this node's configuration, and run `ottla configs alter \
             --cluster --set {key}=CLAIM`"
        ))),
        (ConfigScope::Node, _) if key == super::TURNED_AWAY_KEY => Err(ConfigError::Conflict(format!(
            "{key} must be the same on all nodes: remove it from this node's configuration, and run `ottla configs alter \
             --cluster --set {key}={value}`"
        ))),
        (ConfigScope::Node, _) if key == super::LEADER_RACKS_KEY && !list_items(value).is_empty() => {
            Err(ConfigError::InvalidValue {
                key: key.to_owned(),
                value: value.to_owned(),
                why: format!("remove it here, and run `ottla configs alter --cluster --set {key}={value}`"),
            })
        }
        (ConfigScope::Node, _)
            if key == super::audit_topic::ENABLE_KEY && value.trim().eq_ignore_ascii_case("true") =>
        {
            Err(ConfigError::InvalidValue {
                key: key.to_owned(),
                value: value.to_owned(),
                why: format!("remove it here, and run `ottla configs alter --cluster --set {key}=true`"),
            })
        }
        // As a default, an empty `log.cleanup.policy` would stop the cleanup of every topic.
        (ConfigScope::Broker | ConfigScope::ClusterDefault, _)
            if matches!(def.valid, ValidValues::AnyOf(_)) && list_items(value).is_empty() =>
        {
            Err(ConfigError::InvalidValue {
                key: key.to_owned(),
                value: value.to_owned(),
                why: "an empty list can be set only for a topic or in a node's configuration file".to_owned(),
            })
        }
        (ConfigScope::Broker | ConfigScope::ClusterDefault, _)
            if CONNECTION_LIMITS.contains(&key) && value.trim().parse() == Ok(0_i64) =>
        {
            Err(ConfigError::InvalidValue {
                key: key.to_owned(),
                value: value.to_owned(),
                why: "no client could connect, not even to undo this; delete the key to remove the limit"
                    .to_owned(),
            })
        }
        (ConfigScope::Broker | ConfigScope::ClusterDefault, _) if has_malformed_override(key, value) => {
            Err(ConfigError::InvalidValue {
                key: key.to_owned(),
                value: value.to_owned(),
                why: "expected IP addresses with their limits, such as 10.0.0.7:500,[::1]:20; host names are not supported"
                    .to_owned(),
            })
        }
        _ => def.check(value).map_err(|error| match error {
            // Report a per-listener key under its full name.
            ConfigError::InvalidValue { value, why, .. } => ConfigError::InvalidValue {
                key: key.to_owned(),
                value,
                why,
            },
            other => other,
        }),
    }
}

/// The type of a key, for list operations and listings.
pub fn config_kind(scope: ConfigScope, key: &str) -> Result<ConfigType, ConfigError> {
    match scope {
        ConfigScope::TopicPolicy => policies::kind_of(key),
        _ => scope.definition(key).map(|def| def.kind),
    }
}

/// The known key most similar to `key`, if any is similar enough.
pub(super) fn nearest(key: &str, table: &[ConfigDef]) -> Option<String> {
    /// The minimum similarity between an unknown key and a known key for the known key to be suggested.
    const MIN_SIMILARITY: f64 = 0.8;
    let key: String = key.chars().take(100).collect();
    table
        .iter()
        .map(|def| (strsim::jaro_winkler(def.name, &key), def.name))
        .filter(|(similarity, _)| *similarity >= MIN_SIMILARITY)
        .max_by(|(a, _), (b, _)| a.total_cmp(b))
        .map(|(_, name)| name.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::configs::IGNORED_CONFIGS;

    #[test]
    fn every_default_is_valid_for_its_key() {
        let tables = [
            TOPIC_CONFIGS,
            GROUP_CONFIGS,
            NODE_CONFIGS.as_slice(),
            IGNORED_CONFIGS,
            CLIENT_METRICS_CONFIGS,
        ];
        for def in tables.into_iter().flatten() {
            assert_eq!(
                def.default.map(|value| def.check(value)).transpose(),
                Ok(def.default.map(|_| ()))
            );
            assert!(!def.doc.is_empty());
        }
        assert!(TOPIC_CONFIGS.is_sorted_by_key(|def| def.name));
        assert!(GROUP_CONFIGS.is_sorted_by_key(|def| def.name));
        assert!(NODE_CONFIGS.is_sorted_by(|a, b| a.name < b.name));
    }

    #[test]
    fn topic_synonyms_are_compatible_node_keys() {
        for def in TOPIC_CONFIGS {
            for synonym in def.synonyms {
                let node = node_def(synonym.key).expect("a node key");
                assert!(node.kind == def.kind || synonym.scale != 1, "{}", def.name);
                assert_ne!(node.update, UpdateMode::ReadOnly, "{}", def.name);
                if let Some(value) = node.default {
                    assert_eq!(Some(synonym.convert(value).as_str()), def.default, "{}", def.name);
                }
            }
        }
    }

    #[test]
    fn group_synonyms_are_node_keys_with_the_same_defaults() {
        for def in GROUP_CONFIGS {
            for synonym in def.synonyms {
                let node = node_def(synonym.key).expect("a node key");
                assert_eq!((node.kind, node.default), (def.kind, def.default), "{}", def.name);
            }
        }
    }

    #[test]
    fn errors_name_value_and_nearest_key() {
        let error = |scope, key, value| validate(scope, key, value).expect_err("refused").to_string();
        assert_eq!(
            error(ConfigScope::Topic, "retension.ms", "1"),
            "unknown configuration key \"retension.ms\" for a topic; did you mean retention.ms?"
        );
        assert_eq!(
            error(ConfigScope::Node, "zzz", "1"),
            "unknown configuration key \"zzz\" for a node"
        );
        assert_eq!(
            error(ConfigScope::Topic, "segment.bytes", "12"),
            "invalid value \"12\" for configuration segment.bytes: must be at least 1048576"
        );
        assert_eq!(
            error(ConfigScope::Topic, "cleanup.policy", "compact,remove"),
            "invalid value \"compact,remove\" for configuration cleanup.policy: must be a list of compact, delete"
        );
        assert_eq!(
            error(ConfigScope::Node, "listener.name.out.ssl.client.auth", "maybe"),
            "invalid value \"maybe\" for configuration listener.name.out.ssl.client.auth: \
             must be one of required, requested, none"
        );
        assert!(
            error(ConfigScope::Node, "listener.name.out.ssl.client.atuh", "none")
                .ends_with("did you mean listener.name.out.ssl.client.auth?")
        );
        assert!(error(ConfigScope::Broker, "node.id", "1").contains("restart"));
        assert!(error(ConfigScope::Broker, "listener.name.out.max.connections", "1").contains("restart"));
        assert_eq!(
            error(ConfigScope::Broker, "ssl.provider", "P"),
            "configuration ssl.provider is an Apache Kafka key that Ottla does not support"
        );
        assert_eq!(
            error(ConfigScope::Node, "transaction.two.phase.commit.enable", "true"),
            "invalid value \"true\" for configuration transaction.two.phase.commit.enable: Ottla has no two-phase commit; \
             it can only be \"false\""
        );
        assert!(
            error(ConfigScope::Topic, "leader.replication.throttled.replicas", "0-1")
                .contains("partition:broker")
        );
        assert!(error(ConfigScope::ClusterDefault, "log.cleanup.policy", "").contains("for a topic"));
        assert!(error(ConfigScope::Broker, "min.insync.replicas", "1").contains("cluster-wide"));
        assert!(error(ConfigScope::Topic, "preallocate", "yes").contains("true or false"));
        assert!(error(ConfigScope::Topic, "min.cleanable.dirty.ratio", "1.5").contains("from 0 to 1"));
        assert_eq!(
            validate(ConfigScope::Topic, "cleanup.policy", "compact, delete"),
            Ok(())
        );
        assert_eq!(
            validate(ConfigScope::ClusterDefault, "min.insync.replicas", "2"),
            Ok(())
        );
        assert_eq!(validate(ConfigScope::Broker, "log.retention.ms", "-1"), Ok(()));
        for (key, value) in [
            ("cleanup.policy", ""),
            ("remote.storage.enable", "False"),
            ("compression.gzip.level", "-1"),
            ("leader.replication.throttled.replicas", "*"),
            ("follower.replication.throttled.replicas", "0:1,12:3"),
        ] {
            assert_eq!(validate(ConfigScope::Topic, key, value), Ok(()), "{key}");
        }
    }
}
