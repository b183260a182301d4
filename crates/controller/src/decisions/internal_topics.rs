//! Protects `__consumer_offsets` and `__transaction_state`. Each is created on first use, so one that exists is in use.
//! `_schemas` is protected from deletion too, once it belongs to Ottla's schema registry.

use metadata::{
    ClusterImage,
    configs::{
        ConfigError, NodeDefaults, TopicSettings, is_registry_topic, may_delete_internal_topics, topic_keys,
    },
};
use protocol::{CONSUMER_OFFSETS, TRANSACTION_STATE, TopicName};

use super::{DecisionContext, TopicError};

/// Rejects the deletion of an internal topic, unless the operator has enabled it.
pub(super) fn check_deletion(view: DecisionContext<'_>, topic: &TopicName) -> Result<(), TopicError> {
    let is_registry = is_registry_topic(view.image, topic);
    if !(topic.is_internal() || is_registry) || may_delete_internal_topics(view.image, view.defaults) {
        return Ok(());
    }
    Err(TopicError::Internal {
        topic: topic.clone(),
        consequence: if is_registry {
            "loses every schema, without which records cannot be decoded, and lets their ids be reused"
        } else if topic.as_str() == CONSUMER_OFFSETS {
            "loses the committed offsets of every consumer group"
        } else {
            "leaves the open transactions of producers unfinished, which blocks read_committed consumers"
        },
    })
}

/// Rejects a change that takes `_schemas` from the registry and lets retention delete it at the same time.
pub(super) fn check_registry_stays_compacted(
    before: &ClusterImage,
    after: &ClusterImage,
    topic: &TopicName,
    node: &NodeDefaults,
) -> Result<(), ConfigError> {
    if is_registry_topic(before, topic) && TopicSettings::resolve(after, topic, node).cleanup_policy.delete {
        return Err(ConfigError::Conflict(format!(
            "{topic} needs cleanup.policy=compact, because retention would delete schemas that are in use"
        )));
    }
    Ok(())
}

/// Rejects a change that stops the compaction of an internal topic or lets retention delete its records, whichever resource
/// the policy comes from. A topic that already has such a policy does not block other changes.
pub(super) fn check_cleanup_policy(
    before: &ClusterImage,
    after: &ClusterImage,
    node: &NodeDefaults,
) -> Result<(), ConfigError> {
    for name in [CONSUMER_OFFSETS, TRANSACTION_STATE] {
        let policy = |image: &ClusterImage| {
            let topic = image.topic(name)?;
            Some(TopicSettings::resolve(image, &topic.name, node).cleanup_policy)
        };
        let (old, Some(new)) = (policy(before), policy(after)) else {
            continue;
        };
        let (value, consequence) = if new.delete && old.is_none_or(|old| !old.delete) {
            ("delete", "retention would delete state that is in use from")
        } else if !new.compact && old != Some(new) {
            let value = if new.delete { "delete" } else { "" };
            (
                value,
                "without compaction, nothing would remove outdated state from",
            )
        } else {
            continue;
        };
        return Err(ConfigError::InvalidValue {
            key: topic_keys::CLEANUP_POLICY.name.to_owned(),
            value: value.to_owned(),
            why: format!("{consequence} {name}; keep cleanup.policy=compact on it"),
        });
    }
    Ok(())
}
