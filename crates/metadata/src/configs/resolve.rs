//! Resolves a key's effective value from its sources, in order of precedence.

use std::{collections::BTreeMap, str::FromStr};

use protocol::{BrokerId, TopicName};

use super::{
    def::{BrokerSynonym, ConfigDef, list_items},
    delays::{APPEND_TIME, delivery_delay},
    key::NodeKey,
    node_keys::{self, node_default},
    stored,
    topic_keys::MESSAGE_TIMESTAMP_TYPE,
};
use crate::{ClusterImage, ConfigResource};

/// A node's static configuration, from its file, environment and command line.
#[derive(Clone, Debug, Default)]
pub struct NodeDefaults {
    /// The node's id if it is a broker, used to look up its dynamic values.
    broker: Option<BrokerId>,
    /// Static values by key.
    values: BTreeMap<String, String>,
    /// The keys whose static values may contain a secret.
    pub(super) hidden: Vec<String>,
    /// Whether the cluster stores its partitions on a file system that ignores the case of names.
    pub storage_ignores_case: bool,
}

impl NodeDefaults {
    /// Wraps static values that have passed [`validate`](super::validate). If `process.roles` includes `broker`,
    /// dynamic values for its `node.id` apply too.
    pub fn new(values: BTreeMap<String, String>) -> Self {
        let is_broker = values
            .get(node_keys::PROCESS_ROLES.name)
            .is_some_and(|roles| list_items(roles).contains(&"broker"));
        let broker = values
            .get(node_keys::NODE_ID.name)
            .filter(|_| is_broker)
            .and_then(|id| id.trim().parse().ok())
            .map(BrokerId);
        Self {
            broker,
            values,
            ..Self::default()
        }
    }

    /// Makes DescribeConfigs treat the static values of `keys` as passwords.
    #[must_use]
    pub fn hiding(mut self, keys: impl IntoIterator<Item = String>) -> Self {
        self.hidden.extend(keys);
        self
    }

    /// A partial view of a remote broker's configuration: its id and some of its static values.
    pub fn of_broker(broker: BrokerId, values: BTreeMap<String, String>) -> Self {
        Self {
            broker: Some(broker),
            values,
            ..Self::default()
        }
    }

    pub(super) fn broker(&self) -> Option<BrokerId> {
        self.broker
    }

    /// The static value of a key, exactly as it was given.
    pub fn value(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(String::as_str)
    }

    /// The static value of a broker or controller configuration key, or else its built-in default.
    pub fn value_or_default(&self, key: &str) -> Option<&str> {
        self.value(key).or_else(|| node_default(key))
    }

    /// Every static value.
    pub fn values(&self) -> &BTreeMap<String, String> {
        &self.values
    }
}

/// The source of a value, in order of precedence. The discriminants are those of DescribeConfigs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigSource {
    /// Set for the topic.
    Topic = 1,
    /// Set at runtime for this broker.
    DynamicBroker = 2,
    /// Set at runtime for all brokers.
    DynamicDefaultBroker = 3,
    /// The value comes from the node's file, environment or command line, or is stored in their place.
    StaticBroker = 4,
    /// Built in.
    Default = 5,
    /// Set for the client metrics subscription.
    ClientMetrics = 7,
    /// Set for the group.
    Group = 8,
}

/// A key's value from one source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SourcedValue {
    pub(crate) source: ConfigSource,
    pub(crate) key: &'static str,
    /// The value, converted to the unit of measure (such as milliseconds) of the requested configuration key.
    pub(crate) value: String,
}

/// All valid values that a topic configuration key has across its sources, in order of precedence.
pub(crate) fn topic_values<'a>(
    image: &'a ClusterImage,
    topic: &TopicName,
    def: &'static ConfigDef,
    node: &'a NodeDefaults,
) -> impl Iterator<Item = SourcedValue> + use<'a> {
    let resource = ConfigResource::Topic(topic.clone());
    // A delivery delay replaces the brokers' default timestamp type.
    let is_implied = def.name == MESSAGE_TIMESTAMP_TYPE.name
        && image.config(&resource, def.name).is_none()
        && !delivery_delay(image, topic).is_zero();
    let implied = is_implied.then(|| SourcedValue {
        source: ConfigSource::Default,
        key: def.name,
        value: APPEND_TIME.to_owned(),
    });
    implied
        .into_iter()
        .chain(resource_values(image, &resource, ConfigSource::Topic, def, node))
}

/// All valid values that a resource's configuration key has across its sources, including the broker-level defaults, in
/// order of precedence. `source` labels the resource's own value.
pub(crate) fn resource_values<'a>(
    image: &'a ClusterImage,
    resource: &ConfigResource,
    source: ConfigSource,
    def: &'static ConfigDef,
    node: &'a NodeDefaults,
) -> impl Iterator<Item = SourcedValue> + use<'a> {
    let own = image.config(resource, def.name).map(|value| SourcedValue {
        source,
        key: def.name,
        value: value.to_owned(),
    });
    let inherited = def
        .synonyms
        .iter()
        .flat_map(move |&synonym| node_values(image, synonym, node));
    // Kafka reports the default under the node key's name if that key has the same unit.
    let same_unit = def.synonyms.iter().rfind(|synonym| synonym.scale == 1);
    let built_in = def.default.map(|value| SourcedValue {
        source: ConfigSource::Default,
        key: same_unit.map_or(def.name, |synonym| synonym.key),
        value: value.to_owned(),
    });
    own.into_iter()
        .chain(inherited)
        .chain(built_in)
        // Skip a value that another version wrote and this version rejects.
        .filter(|found| def.check(&found.value).is_ok())
}

/// All values that a broker or controller configuration key has across its sources, in order of precedence, without its
/// built-in default.
pub(crate) fn node_values<'a>(
    image: &'a ClusterImage,
    synonym: BrokerSynonym,
    node: &'a NodeDefaults,
) -> impl Iterator<Item = SourcedValue> + use<'a> {
    let agreed = synonym.key == node_keys::MIN_INSYNC_REPLICAS.name;
    let broker = node
        .broker
        .filter(|_| !agreed)
        .and_then(|id| image.config(&ConfigResource::Broker(id), synonym.key));
    let cluster = image.config(&ConfigResource::ClusterDefault, synonym.key);
    let file = (!agreed)
        .then(|| stored::file_value(image, node, synonym.key))
        .flatten();
    [
        (ConfigSource::DynamicBroker, broker),
        (ConfigSource::DynamicDefaultBroker, cluster),
        (ConfigSource::StaticBroker, file),
    ]
    .into_iter()
    .filter_map(move |(source, value)| {
        value.map(|value| SourcedValue {
            source,
            key: synonym.key,
            value: synonym.convert(value),
        })
    })
}

/// Whether a broker or controller configuration key has a static or a dynamic value.
pub(super) fn is_node_key_set(image: &ClusterImage, node: &NodeDefaults, key: &'static str) -> bool {
    node_values(image, BrokerSynonym::of(key), node).next().is_some()
}

/// The effective value of a broker or controller configuration key: the valid value with the highest precedence, or its
/// built-in default.
pub fn node_setting<T: FromStr>(image: &ClusterImage, node: &NodeDefaults, key: NodeKey<T>) -> T {
    node_values(image, BrokerSynonym::of(key.name), node)
        .find_map(|found| key.def.parse(&found.value))
        .or_else(|| key.def.default?.parse().ok())
        .expect("config_keys! tests that each default has its key's type")
}
