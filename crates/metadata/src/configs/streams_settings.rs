//! The settings of streams groups (KIP-1071).

use super::{
    ConfigError, NodeDefaults, group_keys,
    group_overrides::{STREAMS, check_node_defaults, group_value},
    node_keys,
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
        check_node_defaults(&STREAMS, node)?;
        let image = ClusterImage::default();
        Ok(Self {
            max_size: node_setting(&image, node, node_keys::GROUP_STREAMS_MAX_SIZE),
            defaults: StreamsGroupSettings {
                session_timeout_ms: node_setting(&image, node, node_keys::GROUP_STREAMS_SESSION_TIMEOUT_MS),
                heartbeat_interval_ms: node_setting(
                    &image,
                    node,
                    node_keys::GROUP_STREAMS_HEARTBEAT_INTERVAL_MS,
                ),
                num_warmup_replicas: node_setting(&image, node, node_keys::GROUP_STREAMS_NUM_WARMUP_REPLICAS),
                rack_aware_tags: node
                    .value(node_keys::GROUP_STREAMS_RACK_AWARE_ASSIGNMENT_TAGS.name)
                    .unwrap_or_default()
                    .to_owned(),
                num_standby_replicas: node_setting(
                    &image,
                    node,
                    node_keys::GROUP_STREAMS_NUM_STANDBY_REPLICAS,
                ),
                initial_rebalance_delay_ms: node_setting(
                    &image,
                    node,
                    node_keys::GROUP_STREAMS_INITIAL_REBALANCE_DELAY_MS,
                ),
                assignment_interval_ms: node_setting(
                    &image,
                    node,
                    node_keys::GROUP_STREAMS_ASSIGNMENT_INTERVAL_MS,
                ),
                task_offset_interval_ms: node_setting(
                    &image,
                    node,
                    node_keys::GROUP_STREAMS_TASK_OFFSET_INTERVAL_MS,
                ),
                acceptable_recovery_lag: node_setting(
                    &image,
                    node,
                    node_keys::GROUP_STREAMS_ACCEPTABLE_RECOVERY_LAG,
                ),
            },
        })
    }

    /// The settings of `group`: its overrides in `image`, and otherwise the broker's defaults.
    pub fn for_group(&self, image: &ClusterImage, group: &str) -> StreamsGroupSettings {
        let defaults = &self.defaults;
        StreamsGroupSettings {
            session_timeout_ms: group_value(image, group, group_keys::STREAMS_SESSION_TIMEOUT_MS)
                .unwrap_or(defaults.session_timeout_ms),
            heartbeat_interval_ms: group_value(image, group, group_keys::STREAMS_HEARTBEAT_INTERVAL_MS)
                .unwrap_or(defaults.heartbeat_interval_ms),
            num_warmup_replicas: group_value(image, group, group_keys::STREAMS_NUM_WARMUP_REPLICAS)
                .unwrap_or(defaults.num_warmup_replicas),
            rack_aware_tags: group_value(image, group, group_keys::STREAMS_RACK_AWARE_ASSIGNMENT_TAGS)
                .unwrap_or_else(|| defaults.rack_aware_tags.clone()),
            num_standby_replicas: group_value(image, group, group_keys::STREAMS_NUM_STANDBY_REPLICAS)
                .unwrap_or(defaults.num_standby_replicas),
            initial_rebalance_delay_ms: group_value(
                image,
                group,
                group_keys::STREAMS_INITIAL_REBALANCE_DELAY_MS,
            )
            .unwrap_or(defaults.initial_rebalance_delay_ms),
            assignment_interval_ms: group_value(image, group, group_keys::STREAMS_ASSIGNMENT_INTERVAL_MS)
                .unwrap_or(defaults.assignment_interval_ms),
            task_offset_interval_ms: group_value(image, group, group_keys::STREAMS_TASK_OFFSET_INTERVAL_MS)
                .unwrap_or(defaults.task_offset_interval_ms),
            acceptable_recovery_lag: group_value(image, group, group_keys::STREAMS_ACCEPTABLE_RECOVERY_LAG)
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
