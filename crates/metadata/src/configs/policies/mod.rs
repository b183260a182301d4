//! Topic policies: bounds and defaults for the topics whose names begin with a prefix.
//!
//! A policy is the configuration of a [`ConfigResource::TopicPolicy`], and exists while it has a key. The longest matching
//! prefix decides a topic's bounds and defaults. [`TOTAL_PARTITIONS_KEY`] applies for every matching prefix.

mod bounds;
mod check;
mod keys;

use std::ops::Bound;
use std::sync::Arc;

use imbl::OrdMap;
use protocol::TopicName;
use protocol::grpc::v1::{ConfigEntry, NewTopic};

pub use self::bounds::{TopicShape, Violation};
pub use self::check::{PolicyCheck, PolicyRejection, REJECTION_PHRASE, TopicState};
use self::keys::{PolicyKey, Rule, Subject};
pub use self::keys::{TOTAL_PARTITIONS_KEY, check_prefix};
pub(super) use self::keys::{kind_of, stored_value};
use super::{PINNED_DEFAULTS_KEY, PinnedDefaults, SCHEMAS_TOPIC, audit_topic, stored_topic_key};
use crate::{ClusterImage, ConfigResource, Topic};

/// One policy of a metadata image.
#[derive(Clone, Copy, Debug)]
pub struct TopicPolicy<'a> {
    /// The start of the names of its topics. The empty prefix matches all.
    pub prefix: &'a str,
    /// Its keys and values.
    pub config: &'a OrdMap<String, String>,
}

/// Whether the cluster creates this topic for itself. No policy applies to it or counts its partitions.
fn is_exempt(image: &ClusterImage, topic: &TopicName) -> bool {
    topic.is_internal() || topic.as_str() == SCHEMAS_TOPIC || audit_topic::is_named(image, topic.as_str())
}

impl<'a> TopicPolicy<'a> {
    fn of_entry((resource, config): (&'a ConfigResource, &'a OrdMap<String, String>)) -> Option<Self> {
        match resource {
            ConfigResource::TopicPolicy(prefix) => Some(Self { prefix, config }),
            _ => None,
        }
    }

    /// All policies, ordered by prefix.
    pub fn all(image: &'a ClusterImage) -> impl Iterator<Item = Self> {
        let from_first = image.configs.range(ConfigResource::TopicPolicy(String::new())..);
        from_first.map_while(Self::of_entry)
    }

    /// The policy with exactly this prefix.
    pub fn get(image: &'a ClusterImage, prefix: &str) -> Option<Self> {
        let resource = ConfigResource::TopicPolicy(prefix.to_owned());
        image.configs.get_key_value(&resource).and_then(Self::of_entry)
    }

    /// The policies that apply to a topic, beginning with the longest prefix.
    pub fn matching(image: &'a ClusterImage, topic: &TopicName) -> Vec<Self> {
        let mut found = Vec::new();
        let mut rest = (!is_exempt(image, topic)).then_some(topic.as_str());
        while let Some(name) = rest {
            // Every prefix of the name sorts before it, and everything between the two begins with that prefix.
            let previous = image
                .configs
                .get_prev(&ConfigResource::TopicPolicy(name.to_owned()));
            let Some(policy) = previous.and_then(Self::of_entry) else {
                break;
            };
            let pairs = name.bytes().zip(policy.prefix.bytes());
            let shared = pairs.take_while(|(a, b)| a == b).count();
            rest = if shared == policy.prefix.len() {
                found.push(policy);
                shared.checked_sub(1).map(|shorter| &name[..shorter])
            } else {
                Some(&name[..shared])
            };
        }
        found
    }

    /// The policy that decides a topic's bounds and defaults.
    pub fn deciding(image: &'a ClusterImage, topic: &TopicName) -> Option<Self> {
        Self::matching(image, topic).into_iter().next()
    }

    /// The topics whose partitions count towards this policy's total, also those of longer prefixes.
    pub fn topics(self, image: &'a ClusterImage) -> impl Iterator<Item = &'a Arc<Topic>> {
        let from_prefix = (Bound::Included(self.prefix), Bound::Unbounded);
        let named = image.topic_ids.range::<_, str>(from_prefix);
        named
            .take_while(move |(name, _)| name.as_str().starts_with(self.prefix))
            .filter(move |(name, _)| !is_exempt(image, name))
            .filter_map(move |(_, id)| image.topics.get(id))
    }

    /// The policy's keys with their meanings and values.
    fn rules(self) -> impl Iterator<Item = (&'a str, PolicyKey, &'a str)> {
        let entries = self.config.iter();
        entries
            .filter_map(|(name, value)| Some((name.as_str(), PolicyKey::parse(name).ok()?, value.as_str())))
    }

    /// Adds the policy's defaults to a request. The counts of an `is_automatic` request are only a broker's defaults, so
    /// the policy replaces them.
    pub fn fill_in_defaults(self, topic: &mut NewTopic, is_automatic: bool) {
        let is_given = |key: &str| {
            let mut given = topic.configs.iter();
            given.any(|config| stored_topic_key(&config.key) == key)
        };
        let (mut settings, mut pinned) = (Vec::new(), PinnedDefaults::default());
        for (_, key, value) in self.rules().filter(|(_, key, _)| key.rule == Rule::Default) {
            let count = match key.subject {
                Subject::Setting(def) => {
                    pinned.insert(def.name, value, is_given(def.name));
                    settings.extend((!is_given(def.name)).then_some((def.name, value)));
                    continue;
                }
                Subject::Partitions | Subject::TotalPartitions => &mut topic.partitions,
                Subject::ReplicationFactor => &mut topic.replication_factor,
            };
            if topic.assignments.is_empty() && (*count == -1 || is_automatic) {
                *count = value.parse().unwrap_or(*count);
            }
        }
        let mark = pinned.encode().filter(|_| !is_given(PINNED_DEFAULTS_KEY));
        settings.extend(mark.as_deref().map(|mark| (PINNED_DEFAULTS_KEY, mark)));
        topic
            .configs
            .extend(settings.into_iter().map(|(key, value)| ConfigEntry {
                key: key.to_owned(),
                value: Some(value.to_owned()),
            }));
    }
}
