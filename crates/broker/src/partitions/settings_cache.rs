//! Caches resolved topic settings, so that they are recomputed after a configuration change instead of for each batch.

use std::collections::HashMap;

use ::metadata::{
    ClusterImage, ConfigResource,
    configs::{NodeDefaults, TopicSettings},
};
use imbl::OrdMap;
use parking_lot::RwLock;
use protocol::TopicName;

/// Caches the resolved settings of each topic. The node's static defaults must not change.
#[derive(Debug, Default)]
pub(crate) struct TopicSettingsCache(RwLock<ResolvedTopicSettings>);

#[derive(Debug, Default)]
struct ResolvedTopicSettings {
    /// The dynamic configuration from which the cached settings were resolved. Holding this clone of the persistent map
    /// makes any change copy it, so a pointer comparison detects changes.
    configs: OrdMap<ConfigResource, OrdMap<String, String>>,
    topics: HashMap<TopicName, TopicSettings>,
}

impl TopicSettingsCache {
    /// Returns the cached result of [`TopicSettings::resolve`].
    pub(crate) fn get(&self, image: &ClusterImage, topic: &TopicName, node: &NodeDefaults) -> TopicSettings {
        let known = self.0.read();
        if known.configs.ptr_eq(&image.configs)
            && let Some(settings) = known.topics.get(topic)
        {
            return settings.clone();
        }
        drop(known);
        let settings = TopicSettings::resolve(image, topic, node);
        let mut known = self.0.write();
        // Deleted topics must not pile up either.
        if !known.configs.ptr_eq(&image.configs) || known.topics.len() > 2 * image.topics.len() {
            known.configs = image.configs.clone();
            known.topics.clear();
        }
        known.topics.insert(topic.clone(), settings.clone());
        settings
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_resolved_again_for_a_changed_image() {
        let (cache, node) = (TopicSettingsCache::default(), NodeDefaults::default());
        let topic: TopicName = "orders".parse().expect("a name");
        let mut image = ClusterImage::default();
        for bytes in [1000_u32, 2000, 1000] {
            let keys = image
                .configs
                .entry(ConfigResource::Topic(topic.clone()))
                .or_default();
            keys.insert("max.message.bytes".to_owned(), bytes.to_string());
            for _ in 0..2 {
                assert_eq!(cache.get(&image, &topic, &node).max_message_bytes, bytes);
            }
        }
    }
}
