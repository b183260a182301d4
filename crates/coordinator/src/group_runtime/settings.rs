//! Keeps the group configuration up to date. It consists of the node's own settings and dynamic per-group overrides
//! from the cluster metadata.

use std::collections::BTreeMap;
use std::sync::Arc;

use metadata::configs::SessionAndHeartbeatOverrides;
use metadata::delta::ImageDelta;
use metadata::{ClusterImage, ConfigResource};

use crate::group::{ConsumerGroupOverrides, GroupConfig, GroupId};

/// Updates the group configuration from a newer metadata image. `delta` is the difference from the previous image.
/// Returns whether the configuration changed.
pub(super) fn follow(config: &mut GroupConfig, newer: &ClusterImage, delta: &ImageDelta) -> bool {
    let mut changed = delta.changed_configs.iter();
    if !changed.any(|resource| matches!(resource, ConfigResource::Group(_))) {
        return false;
    }
    let overrides = Arc::new(overrides(newer));
    let differs = config.consumer_overrides != overrides;
    config.consumer_overrides = overrides;
    differs
}

/// Collects the per-group overrides.
fn overrides(image: &ClusterImage) -> BTreeMap<GroupId, ConsumerGroupOverrides> {
    let groups = image.configs.iter().filter_map(|(resource, _)| match resource {
        ConfigResource::Group(group) => Some(group),
        ConfigResource::Topic(_) | ConfigResource::Broker(_) | ConfigResource::ClusterDefault => None,
    });
    groups
        .map(|group| {
            (
                GroupId::from(group.as_str()),
                SessionAndHeartbeatOverrides::set_for(image, group),
            )
        })
        .map(|(group, set)| {
            let own = ConsumerGroupOverrides {
                session_timeout_ms: set.session_timeout_ms,
                heartbeat_interval_ms: set.heartbeat_interval_ms,
            };
            (group, own)
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use metadata::configs::GROUP_CONFIGS;
    use metadata::records;

    use super::*;

    #[test]
    fn group_overrides_follow_the_metadata() {
        let mut config = GroupConfig::default();
        let empty = ClusterImage::default();
        let set = |resource: ConfigResource, key: &str, value: &str| {
            let record = records::config_record(&resource, key, Some(value));
            empty.speculate(&[record]).expect("fits")
        };
        let mut follow = |image: &ClusterImage| {
            let differs = follow(&mut config, image, &ImageDelta::between(&empty, image));
            differs.then(|| Arc::clone(&config.consumer_overrides))
        };
        assert_eq!(
            follow(&set(ConfigResource::ClusterDefault, "log.retention.ms", "5")),
            None
        );
        let overrides = follow(&set(
            ConfigResource::Group("g".to_owned()),
            GROUP_CONFIGS[0].name,
            "6000",
        ));
        let own = ConsumerGroupOverrides {
            heartbeat_interval_ms: Some(6000),
            ..ConsumerGroupOverrides::default()
        };
        assert_eq!(
            overrides.as_deref(),
            Some(&BTreeMap::from([(GroupId::from("g"), own)]))
        );
    }
}
