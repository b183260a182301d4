//! Whether operators may delete the coordinators' topics.

use super::resolve::{NodeDefaults, node_setting};
use crate::ClusterImage;

/// `ottla.internal.topic.deletion.enable`.
pub fn may_delete_internal_topics(image: &ClusterImage, node: &NodeDefaults) -> bool {
    node_setting(image, node, "ottla.internal.topic.deletion.enable")
}
