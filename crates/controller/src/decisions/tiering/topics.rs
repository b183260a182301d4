//! Turns tiered storage on and off as a topic's configuration changes.

use metadata::configs::{ConfigError, NodeDefaults, TIERING_KEY, TopicTierSettings, tier_url};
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
    // A node with both roles may not have registered its store yet.
    if image.tiering.store.is_none() && tier_url(defaults).is_none() {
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
