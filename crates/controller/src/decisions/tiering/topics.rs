//! Turns tiered storage on and off as a topic's configuration changes.

use metadata::configs::{ConfigError, NodeDefaults, TIERING_KEY, TopicSettings, TopicTierSettings};
use metadata::{ClusterImage, tiering};
use protocol::TopicName;
use protocol::grpc::v1::MetadataRecord;

/// Validates the tiering keys of a topic whose new configuration is in `image`, and returns the records that start or
/// end its tiering.
pub(in crate::decisions) fn records_for_config(
    image: &ClusterImage,
    name: &TopicName,
    defaults: &NodeDefaults,
) -> Result<Vec<MetadataRecord>, ConfigError> {
    let Some(&id) = image.topic_ids.get(name) else {
        return Ok(Vec::new());
    };
    let is_tiered = image.tiering.topics.contains_key(&id);
    if !TopicTierSettings::is_requested(image, name) {
        if !is_tiered {
            return Ok(Vec::new());
        }
        TopicTierSettings::check_disabling(image, name)?;
        return Ok(vec![tiering::untiered_record(id)]);
    }
    TopicTierSettings::check(image, name, defaults)?;
    if is_tiered {
        return Ok(Vec::new());
    }
    if image.mirrors.unpromoted(id).is_some() {
        return Err(ConfigError::Conflict(format!(
            "topic {name} is a mirror, whose records may still be truncated: set {TIERING_KEY} after its promotion"
        )));
    }
    // A node with both roles may not have registered its store yet.
    let has_own_store = defaults
        .value("ottla.tier.url")
        .is_some_and(|url| !url.trim().is_empty());
    if image.tiering.store.is_none() && !has_own_store {
        return Err(ConfigError::Conflict(format!(
            "Tiered Storage functionality is disabled: {TIERING_KEY} needs an object store, and no broker has reached \
             one. Set ottla.tier.url on every broker; `ottla tier brokers` shows their errors"
        )));
    }
    Ok(vec![tiering::topic_record(
        id,
        &image.new_tier_directory(id),
        &[],
    )])
}

/// Rejects a broker default that would make a tiered topic compacted.
pub(in crate::decisions) fn check_inherited_policy(
    before: &ClusterImage,
    after: &ClusterImage,
    node: &NodeDefaults,
) -> Result<(), ConfigError> {
    let is_compacted = |image, name| TopicSettings::resolve(image, name, node).cleanup_policy.compact;
    let mut topics = after.tiering.topics.keys().filter_map(|id| after.topics.get(id));
    match topics.find(|topic| is_compacted(after, &topic.name) && !is_compacted(before, &topic.name)) {
        None => Ok(()),
        Some(topic) => Err(ConfigError::Conflict(format!(
            "the tiered topic {} would inherit a cleanup.policy with compact: set cleanup.policy=delete on it first",
            topic.name
        ))),
    }
}
