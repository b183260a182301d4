//! Limits on the number and creation rate of client connections.

use std::net::IpAddr;

use security::quota::connection_rate;

use super::def::{BrokerSynonym, list_items};
use super::listener_keys::listener_prefix;
use super::node_keys;
use super::resolve::{ConfigSource, NodeDefaults, node_setting, node_values};
use crate::ClusterImage;

/// The connection limit keys that would block every client if they were set to 0.
pub(super) const CONNECTION_LIMITS: [&str; 3] = [
    node_keys::MAX_CONNECTIONS.name,
    node_keys::MAX_CONNECTIONS_PER_IP.name,
    node_keys::MAX_CONNECTION_CREATION_RATE.name,
];

const OVERRIDES_KEY: &str = node_keys::MAX_CONNECTIONS_PER_IP_OVERRIDES.name;

/// The built-in default of the connection limits, which means unlimited.
const UNLIMITED: u32 = i32::MAX as u32;

/// `max.connections`, `max.connections.per.ip` and `max.connection.creation.rate`, which may change while the broker runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BrokerConnectionLimits {
    /// Concurrent connections across all client listeners.
    pub total: usize,
    /// Concurrent connections from one IP address.
    pub per_address: usize,
    /// New connections per second across all client listeners.
    pub creation_rate: u32,
}

/// Additional limits for one listener, from its own keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ListenerConnectionLimits {
    /// Concurrent connections.
    pub total: Option<usize>,
    /// New connections per second.
    pub creation_rate: Option<u32>,
}

impl ListenerConnectionLimits {
    /// Resolves the listener's limits from the node's static configuration.
    pub fn resolve(node: &NodeDefaults, listener: &str) -> Self {
        let own = |key: &str| {
            let value = node.value(&format!("{}{key}", listener_prefix(listener)))?;
            value.trim().parse::<u32>().ok()
        };
        Self {
            total: own(node_keys::MAX_CONNECTIONS.name).map(|total| total as usize),
            creation_rate: own(node_keys::MAX_CONNECTION_CREATION_RATE.name),
        }
    }
}

impl BrokerConnectionLimits {
    /// Resolves the node's connection limits from the metadata `image` and its static configuration.
    pub fn resolve(image: &ClusterImage, node: &NodeDefaults) -> Self {
        Self {
            total: limit(image, node, node_keys::MAX_CONNECTIONS.name) as usize,
            per_address: limit(image, node, node_keys::MAX_CONNECTIONS_PER_IP.name) as usize,
            creation_rate: limit(image, node, node_keys::MAX_CONNECTION_CREATION_RATE.name),
        }
    }
}

/// The limit that `max.connections.per.ip.overrides` gives `address` in place of `max.connections.per.ip`. A static entry
/// can only raise the limit, because earlier releases ignored it and admitted the address's clients.
pub fn address_connection_limit(image: &ClusterImage, node: &NodeDefaults, address: IpAddr) -> Option<usize> {
    let found = node_values(image, BrokerSynonym::of(OVERRIDES_KEY), node)
        .find(|found| found.source == ConfigSource::StaticBroker || applies_dynamic_limits(image, node))?;
    let mut entries = list_items(&found.value).into_iter().filter_map(parse_override);
    let (_, count) = entries.rfind(|(listed, _)| *listed == address)?;
    let applies = found.source != ConfigSource::StaticBroker
        || count >= limit(image, node, node_keys::MAX_CONNECTIONS_PER_IP.name);
    applies.then_some(count as usize)
}

/// The entries of a node's static `max.connections.per.ip.overrides` that are malformed or would lower the limit.
pub fn overrides_without_effect(node: &NodeDefaults) -> Vec<&str> {
    let general = limit(
        &ClusterImage::default(),
        node,
        node_keys::MAX_CONNECTIONS_PER_IP.name,
    );
    let mut entries = list_items(node.value(OVERRIDES_KEY).unwrap_or_default());
    entries.retain(|entry| parse_override(entry).is_none_or(|(_, count)| count < general));
    entries
}

/// Whether `value` of `key` has an entry that is not `ADDRESS:COUNT`.
pub(super) fn has_malformed_override(key: &str, value: &str) -> bool {
    key == OVERRIDES_KEY
        && list_items(value)
            .into_iter()
            .any(|entry| parse_override(entry).is_none())
}

/// Parses `ADDRESS:COUNT`. As in Kafka, the brackets around an IPv6 address are optional.
fn parse_override(entry: &str) -> Option<(IpAddr, u32)> {
    let (address, count) = entry.rsplit_once(':')?;
    let address: IpAddr = address.trim().trim_matches(['[', ']']).parse().ok()?;
    Some((address.to_canonical(), count.trim().parse().ok()?))
}

/// The `connection_creation_rate` quota of an IP address. A rate below 1, which an earlier version may have stored,
/// would never admit a connection and counts as 1.
pub fn address_connection_rate(image: &ClusterImage, node: &NodeDefaults, address: &str) -> Option<f64> {
    let rate = connection_rate(&image.client_quotas, address)?;
    applies_dynamic_limits(image, node).then_some(rate.max(1.0))
}

fn applies_dynamic_limits(image: &ClusterImage, node: &NodeDefaults) -> bool {
    node_setting(image, node, node_keys::OTTLA_DYNAMIC_CONNECTION_LIMITS_ENABLE)
}

/// The value of a connection limit from the source with the highest precedence. A dynamic value of 0, which an earlier
/// version may have stored, is skipped, because no client could connect to remove it.
fn limit(image: &ClusterImage, node: &NodeDefaults, key: &'static str) -> u32 {
    let nearest = node_values(image, BrokerSynonym::of(key), node).find_map(|found| {
        let value: u32 = found.value.trim().parse().ok()?;
        let is_static = found.source == ConfigSource::StaticBroker;
        (is_static || (value > 0 && applies_dynamic_limits(image, node))).then_some(value)
    });
    nearest.unwrap_or(UNLIMITED)
}
