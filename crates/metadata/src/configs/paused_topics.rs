//! The topics in which a group is paused.

use std::collections::BTreeSet;

use protocol::features::{METADATA_VERSION, SAFE_DEFAULTS};

use super::def::{ConfigError, list_items};
use crate::{ClusterImage, ConfigResource};

/// The group key that stores a pause.
pub const PAUSED_TOPICS_KEY: &str = "ottla.paused.topics";

/// The topics whose partitions a group's members do not get.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PausedTopics {
    /// Every topic, including those that the group subscribes to later.
    All,
    /// These topics. There is at least one.
    Named(BTreeSet<String>),
}

impl PausedTopics {
    /// The item of the key's list that stands for every topic.
    pub const WILDCARD: &str = "*";

    /// The pause of a group, if it has one.
    pub fn of(image: &ClusterImage, group: &str) -> Option<Self> {
        let value = image.config(&ConfigResource::Group(group.to_owned()), PAUSED_TOPICS_KEY)?;
        Self::from_items(list_items(value))
    }

    /// Every paused group.
    pub fn by_group(image: &ClusterImage) -> impl Iterator<Item = (&str, Self)> {
        image.configs.iter().filter_map(|(resource, _)| match resource {
            ConfigResource::Group(group) => Some((group.as_str(), Self::of(image, group)?)),
            _ => None,
        })
    }

    /// The pause that a list of topics stands for.
    pub fn from_items<'a>(items: impl IntoIterator<Item = &'a str>) -> Option<Self> {
        let topics: BTreeSet<String> = items.into_iter().map(str::to_owned).collect();
        if topics.contains(Self::WILDCARD) {
            return Some(Self::All);
        }
        (!topics.is_empty()).then_some(Self::Named(topics))
    }

    /// Whether this topic is paused.
    pub fn contains(&self, topic: &str) -> bool {
        match self {
            Self::All => true,
            Self::Named(topics) => topics.contains(topic),
        }
    }
}

/// Rejects a pause while an older node may run, which would give the members their partitions back.
pub(super) fn check_level(image: &ClusterImage, group: &str) -> Result<(), ConfigError> {
    let level = image.metadata_version();
    if level < SAFE_DEFAULTS && PausedTopics::of(image, group).is_some() {
        return Err(ConfigError::Conflict(format!(
            "a pause needs {METADATA_VERSION} {SAFE_DEFAULTS}, and the cluster is at {level}: run `ottla features upgrade` \
             once every node runs this version"
        )));
    }
    Ok(())
}
