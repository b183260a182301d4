//! Protects `__consumer_offsets` and `__transaction_state`. Each is created on first use, so one that exists is in use.

use metadata::{
    ClusterImage,
    configs::{ConfigError, NodeDefaults, TopicSettings, may_delete_internal_topics},
};
use protocol::{CONSUMER_OFFSETS, TRANSACTION_STATE, TopicName};

use super::{TopicError, View};

/// Rejects the deletion of an internal topic, unless the operator has enabled it.
pub(super) fn check_deletion(view: View<'_>, topic: &TopicName) -> Result<(), TopicError> {
    if !topic.is_internal() || may_delete_internal_topics(view.image, view.defaults) {
        return Ok(());
    }
    Err(TopicError::Internal {
        topic: topic.clone(),
        consequence: if topic.as_str() == CONSUMER_OFFSETS {
            "loses the committed offsets of every consumer group"
        } else {
            "leaves the open transactions of producers unfinished, which blocks read_committed consumers"
        },
    })
}

/// Rejects a change that lets retention delete an internal topic's records, whichever resource the policy comes from. A
/// topic that already has that policy does not block other changes.
pub(super) fn check_cleanup_policy(
    before: &ClusterImage,
    after: &ClusterImage,
    node: &NodeDefaults,
) -> Result<(), ConfigError> {
    for name in [CONSUMER_OFFSETS, TRANSACTION_STATE] {
        let deletes = |image: &ClusterImage| {
            let topic = image.topic(name);
            topic.is_some_and(|topic| {
                TopicSettings::resolve(image, &topic.name, node)
                    .cleanup_policy
                    .delete
            })
        };
        if deletes(after) && !deletes(before) {
            return Err(ConfigError::InvalidValue {
                key: "cleanup.policy".to_owned(),
                value: "delete".to_owned(),
                why: format!(
                    "retention would delete state that is in use from {name}; keep cleanup.policy=compact on it"
                ),
            });
        }
    }
    Ok(())
}
