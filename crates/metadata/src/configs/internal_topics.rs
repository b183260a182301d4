//! Whether operators may delete the coordinators' topics.

use super::node_keys;
use super::resolve::{NodeDefaults, node_setting};
use crate::ClusterImage;

/// Whether `ottla.internal.topic.deletion.enable` allows internal topics to be deleted.
pub fn may_delete_internal_topics(image: &ClusterImage, node: &NodeDefaults) -> bool {
    node_setting(image, node, node_keys::OTTLA_INTERNAL_TOPIC_DELETION_ENABLE)
}
