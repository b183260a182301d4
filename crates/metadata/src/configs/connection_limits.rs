//! Limits on the number and creation rate of client connections.

use security::quota::connection_rate;

use super::def::BrokerSynonym;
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
