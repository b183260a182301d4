//! Keeps the group configuration up to date. It consists of the node's own settings and dynamic per-group overrides
//! from the cluster metadata.

use std::collections::BTreeMap;
use std::sync::Arc;

use metadata::configs::{PausedTopics, SessionAndHeartbeatOverrides, TurnedAway};
use metadata::delta::ImageDelta;
use metadata::{ClusterImage, ConfigResource};

use crate::group::{ConsumerGroupOverrides, GroupConfig, GroupId, PerGroupSettings};

/// Updates the group configuration from a newer metadata image. `delta` is the difference from the previous image.
/// Returns whether the configuration changed.
pub(super) fn follow(config: &mut GroupConfig, newer: &ClusterImage, delta: &ImageDelta) -> bool {
    let have_clients_moved = newer.turned_away() == TurnedAway::Everybody;
    let mut changed = delta.changed_configs.iter();
    if have_clients_moved == config.have_clients_moved
        && !changed.any(|resource| matches!(resource, ConfigResource::Group(_)))
    {
        return false;
    }
    let before = config.clone();
    config.have_clients_moved = have_clients_moved;
    config.consumer_overrides = Arc::new(overrides(newer));
    let paused = PausedTopics::by_group(newer).map(|(group, pause)| (group.into(), Arc::new(pause)));
    config.paused = Arc::new(paused.collect());
    config.share_groups = per_group(newer, |image, group| before.share.for_group(image, group));
    config.streams_groups = per_group(newer, |image, group| before.streams.for_group(image, group));
    *config != before
}

/// Returns the groups that have a dynamic configuration.
fn configured_groups(image: &ClusterImage) -> impl Iterator<Item = &String> {
    image.configs.iter().filter_map(|(resource, _)| match resource {
        ConfigResource::Group(group) => Some(group),
        _ => None,
    })
}

/// Resolves the settings of one group type for every group.
fn per_group<T>(image: &ClusterImage, resolve: impl Fn(&ClusterImage, &str) -> T) -> PerGroupSettings<T> {
    let overrides = configured_groups(image).map(|group| (group.as_str().into(), resolve(image, group)));
    PerGroupSettings {
        default: resolve(&ClusterImage::default(), ""),
        overrides: Arc::new(overrides.collect()),
    }
}

/// Collects the per-group overrides.
fn overrides(image: &ClusterImage) -> BTreeMap<GroupId, ConsumerGroupOverrides> {
    configured_groups(image)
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
            "consumer.heartbeat.interval.ms",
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
