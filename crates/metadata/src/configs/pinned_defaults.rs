//! Tells a topic's own settings from the defaults that the cluster has chosen for it.
//!
//! A mirror link and a restore store another cluster's defaults as settings of the topic, so that this cluster's cannot delete or
//! reject its records. A topic policy stores its defaults in the same way. The topic key `ottla.pinned.defaults` lists them all.
//! No file declares them, so they are described as defaults, and a key that its owner removes returns to its pinned default.

use std::collections::BTreeMap;

use super::{is_previous_delay_key, is_same_setting, topic_keys};
use crate::{ClusterImage, ConfigResource};

/// The topic key that lists the pinned defaults. Links, restores and policies set it from `metadata.version` 17.
pub const PINNED_DEFAULTS_KEY: &str = topic_keys::OTTLA_PINNED_DEFAULTS.name;

/// Precedes a listed key that the owner has set. The values cannot tell, because the owner may declare the default's value.
const OVERRIDDEN_PREFIX: &str = "overridden.";

/// Whether the cluster writes this topic key for itself. Such a key is not listed as an override, because declarative tools
/// delete the overrides that their files lack.
pub fn is_bookkeeping_key(key: &str) -> bool {
    key == PINNED_DEFAULTS_KEY || is_previous_delay_key(key)
}

/// The default of one key of one topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PinnedDefault {
    /// The value that the key has unless its owner sets it.
    pub value: String,
    /// Whether the owner has set the key.
    pub is_overridden: bool,
}

/// A topic's pinned defaults by key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PinnedDefaults(pub BTreeMap<String, PinnedDefault>);

impl PinnedDefaults {
    /// Reads a value of [`PINNED_DEFAULTS_KEY`].
    pub fn parse(text: Option<&str>) -> Self {
        let mut pinned = Self::default();
        for (name, value) in text
            .unwrap_or_default()
            .split(';')
            .filter_map(|pair| pair.split_once('='))
        {
            let overridden = name.strip_prefix(OVERRIDDEN_PREFIX);
            pinned.insert(overridden.unwrap_or(name), value, overridden.is_some());
        }
        pinned
    }

    /// The pinned defaults of a topic. Other resources have none.
    pub fn of(image: &ClusterImage, topic: &ConfigResource) -> Self {
        Self::parse(image.config(topic, PINNED_DEFAULTS_KEY))
    }

    /// The value of [`PINNED_DEFAULTS_KEY`], or `None` if nothing is pinned.
    pub fn encode(&self) -> Option<String> {
        let pairs = self.0.iter().map(|(key, default)| {
            let prefix = if default.is_overridden {
                OVERRIDDEN_PREFIX
            } else {
                ""
            };
            format!("{prefix}{key}={}", default.value)
        });
        (!self.0.is_empty()).then(|| pairs.collect::<Vec<_>>().join(";"))
    }

    /// Pins a default. A value that contains the list's separator stays an ordinary setting.
    pub fn insert(&mut self, key: &str, value: &str, is_overridden: bool) {
        if !value.contains(';') {
            let value = value.to_owned();
            self.0
                .insert(key.to_owned(), PinnedDefault { value, is_overridden });
        }
    }

    /// Whether `value`, which the topic stores for `key`, is a pinned default and not the owner's setting.
    pub fn contains(&self, key: &str, value: &str) -> bool {
        let default = self.0.get(key).filter(|default| !default.is_overridden);
        default.is_some_and(|default| is_same_setting(Some(&default.value), Some(value)))
    }

    /// Completes the `changes` that an owner requests for a topic, in which `None` removes a key. A removed key returns to its
    /// pinned default, and a key that is set overrides it. A request that names [`PINNED_DEFAULTS_KEY`] stays as it is, which is
    /// how a default is released.
    pub fn complete_changes(
        image: &ClusterImage,
        topic: &ConfigResource,
        changes: &mut BTreeMap<String, Option<String>>,
    ) {
        if changes.contains_key(PINNED_DEFAULTS_KEY) {
            return;
        }
        let before = Self::of(image, topic);
        let mut after = before.clone();
        after.0.retain(|key, default| {
            let Some(change) = changes.get_mut(key) else {
                return true;
            };
            // A listed key that the topic lacks has been released.
            let is_pinned = image.config(topic, key).is_some();
            default.is_overridden = change.is_some();
            if is_pinned && change.is_none() {
                *change = Some(default.value.clone());
            }
            is_pinned
        });
        if after != before {
            changes.insert(PINNED_DEFAULTS_KEY.to_owned(), after.encode());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records;

    #[test]
    fn a_key_is_pinned_only_with_its_listed_value_and_until_it_is_overridden() {
        let text = "cleanup.policy=compact,delete;retention.ms=5;overridden.segment.ms=7";
        let pinned = PinnedDefaults::parse(Some(text));
        assert_eq!(pinned.encode().as_deref(), Some(text));
        assert!(pinned.contains("retention.ms", "5") && pinned.contains("cleanup.policy", "compact, delete"));
        assert!(!pinned.contains("retention.ms", "50") && !pinned.contains("segment.ms", "7"));
        assert_eq!(PinnedDefaults::default().encode(), None);
    }

    #[test]
    fn a_listed_key_that_was_deleted_does_not_return() {
        let topic = ConfigResource::Topic("t".parse().expect("valid"));
        let list = records::config_record(&topic, PINNED_DEFAULTS_KEY, Some("retention.ms=5"));
        let image = ClusterImage::default().speculate(&[list]).expect("fits");
        for value in [None, Some("6".to_owned())] {
            let mut changes = BTreeMap::from([("retention.ms".to_owned(), value.clone())]);
            PinnedDefaults::complete_changes(&image, &topic, &mut changes);
            assert_eq!(
                (&changes["retention.ms"], &changes[PINNED_DEFAULTS_KEY]),
                (&value, &None)
            );
        }
    }
}
