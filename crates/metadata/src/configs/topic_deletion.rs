//! Which topics may be deleted, and for how long a deleted topic can be restored.

use protocol::TopicName;

use super::resolve::{NodeDefaults, node_setting};
use super::{node_keys, topic_keys};
use crate::{ClusterImage, ConfigResource};

const PROTECTION_KEY: &str = topic_keys::OTTLA_DELETION_PROTECTION.name;
pub(super) const NEW_CLUSTER_PERIOD_MS: i64 = 3_600_000;

/// For how long a deleted topic can be restored. 0 means that deletions are permanent.
pub fn undelete_period_ms(image: &ClusterImage, node: &NodeDefaults) -> i64 {
    match node_setting(image, node, node_keys::OTTLA_TOPIC_UNDELETE_MS) {
        -1 if image.undelete.is_on_by_default => NEW_CLUSTER_PERIOD_MS,
        period => period.max(0),
    }
}

/// Whether `ottla.deletion.protection` forbids deleting the topic.
pub fn is_protected_from_deletion(image: &ClusterImage, topic: &TopicName) -> bool {
    let value = image.config(&ConfigResource::Topic(topic.clone()), PROTECTION_KEY);
    value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}
