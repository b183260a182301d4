//! The settings of streams groups (KIP-1071).

use super::{
    ConfigError, NodeDefaults,
    group_overrides::{check_node_defaults, group_value},
    resolve::node_setting,
};
use crate::ClusterImage;

/// A broker's settings for all streams groups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamsBrokerSettings {
    /// `group.streams.max.size`.
    pub max_size: usize,
    /// The settings of a group without overrides.
    pub defaults: StreamsGroupSettings,
}

/// The effective settings of one streams group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamsGroupSettings {
    /// `streams.session.timeout.ms`.
    pub session_timeout_ms: i32,
    /// `streams.heartbeat.interval.ms`.
    pub heartbeat_interval_ms: i32,
    /// `streams.num.standby.replicas`.
    pub num_standby_replicas: i32,
    /// `streams.num.warmup.replicas`.
    pub num_warmup_replicas: usize,
    /// `streams.rack.aware.assignment.tags`, separated by commas.
    pub rack_aware_tags: String,
    /// `streams.initial.rebalance.delay.ms`.
    pub initial_rebalance_delay_ms: i32,
    /// `streams.assignment.interval.ms`.
    pub assignment_interval_ms: i32,
    /// `streams.task.offset.interval.ms`.
    pub task_offset_interval_ms: i32,
    /// `streams.acceptable.recovery.lag`.
    pub acceptable_recovery_lag: i64,
}

impl StreamsBrokerSettings {
    /// Reads a node's static configuration. Fails if a default is outside the node's own bounds.
    pub fn from_node(node: &NodeDefaults) -> Result<Self, ConfigError> {
        check_node_defaults("streams", node)?;
        let image = ClusterImage::default();
        Ok(Self {
            max_size: node_setting(&image, node, "group.streams.max.size"),
            defaults: StreamsGroupSettings {
                session_timeout_ms: node_setting(&image, node, "group.streams.session.timeout.ms"),
                heartbeat_interval_ms: node_setting(&image, node, "group.streams.heartbeat.interval.ms"),
                num_warmup_replicas: node_setting(&image, node, "group.streams.num.warmup.replicas"),
                rack_aware_tags: node
                    .value("group.streams.rack.aware.assignment.tags")
                    .unwrap_or_default()
                    .to_owned(),
                num_standby_replicas: node_setting(&image, node, "group.streams.num.standby.replicas"),
                initial_rebalance_delay_ms: node_setting(
                    &image,
                    node,
                    "group.streams.initial.rebalance.delay.ms",
                ),
                assignment_interval_ms: node_setting(&image, node, "group.streams.assignment.interval.ms"),
                task_offset_interval_ms: node_setting(&image, node, "group.streams.task.offset.interval.ms"),
                acceptable_recovery_lag: node_setting(&image, node, "group.streams.acceptable.recovery.lag"),
            },
        })
    }

    /// The settings of `group`: its overrides in `image`, and otherwise the broker's defaults.
    pub fn for_group(&self, image: &ClusterImage, group: &str) -> StreamsGroupSettings {
        let defaults = &self.defaults;
        StreamsGroupSettings {
            session_timeout_ms: group_value(image, group, "streams.session.timeout.ms")
                .unwrap_or(defaults.session_timeout_ms),
            heartbeat_interval_ms: group_value(image, group, "streams.heartbeat.interval.ms")
                .unwrap_or(defaults.heartbeat_interval_ms),
            num_warmup_replicas: group_value(image, group, "streams.num.warmup.replicas")
                .unwrap_or(defaults.num_warmup_replicas),
            rack_aware_tags: group_value(image, group, "streams.rack.aware.assignment.tags")
                .unwrap_or_else(|| defaults.rack_aware_tags.clone()),
            num_standby_replicas: group_value(image, group, "streams.num.standby.replicas")
                .unwrap_or(defaults.num_standby_replicas),
            initial_rebalance_delay_ms: group_value(image, group, "streams.initial.rebalance.delay.ms")
                .unwrap_or(defaults.initial_rebalance_delay_ms),
            assignment_interval_ms: group_value(image, group, "streams.assignment.interval.ms")
                .unwrap_or(defaults.assignment_interval_ms),
            task_offset_interval_ms: group_value(image, group, "streams.task.offset.interval.ms")
                .unwrap_or(defaults.task_offset_interval_ms),
            acceptable_recovery_lag: group_value(image, group, "streams.acceptable.recovery.lag")
                .unwrap_or(defaults.acceptable_recovery_lag),
        }
    }
}

impl Default for StreamsBrokerSettings {
    /// Kafka's defaults.
    fn default() -> Self {
        Self::from_node(&NodeDefaults::default()).expect("the built-in defaults are within their bounds")
    }
}
