//! The settings that delete or protect data. Nodes take them from the metadata instead of their own files, so that no result
//! depends on which node leads a partition or is the active controller.
//!
//! A stored value takes the place of the node's file in the order of precedence, so values that are set at runtime still
//! override it. The module `agreement` has the rule by which it follows the files.
//!
//! The stored values and the nodes' files are internal configuration keys, which 0.6.0 keeps and ignores. They therefore need
//! no feature level.

mod access;
mod agreement;
mod disagreement;
mod files;
mod settings;
#[cfg(test)]
mod tests;

use protocol::{BrokerId, TopicPartition};

pub use access::{
    MissingAuthorizer, STORED_AUTHORIZER_KEY, authorizer_in_effect, check_authorizer, enforces_acls,
    is_stored_access_key, no_acl_policy, release_records,
};
pub use agreement::{
    ProbedFile, missing_value_records, records_for_broker_file, records_for_controller_files,
    records_for_unregistered_broker,
};
pub use disagreement::{FileDisagreement, file_disagreements};
pub use files::file_settings;
pub use settings::ReadBy;

use super::{NodeDefaults, topic_keys};
use crate::{ClusterImage, ConfigResource};
use files::{BROKER_FILE, CONTROLLER_FILE, Lines};
use settings::{STORED_PREFIX, StoredSetting};

/// The internal key that marks the cluster-wide default of `min.insync.replicas` as taken from the controllers' files. It has
/// that value. Clients can neither set nor see this key.
pub const MIN_ISR_FROM_FILE: &str = "ottla.min.insync.replicas.from.file";

/// Whether the controller writes this internal key, to store a setting or a node's file.
pub fn is_stored_key(key: &str) -> bool {
    is_file_key(key) || key.starts_with(STORED_PREFIX)
}

/// Whether this internal key holds a node's file.
pub fn is_file_key(key: &str) -> bool {
    key == BROKER_FILE || key == CONTROLLER_FILE
}

/// Whose files the stored value of a node key follows. `None` if each node reads the key from its own file.
pub(super) fn read_by(key: &str) -> Option<&'static str> {
    let setting = StoredSetting::of_key(key)?;
    Some(if setting.is_for_access() {
        "node"
    } else {
        setting.read_by.noun()
    })
}

/// The value of a node key in the cluster's files: the stored one if there is one, and otherwise that of the node's own file.
pub fn file_value<'a>(image: &'a ClusterImage, node: &'a NodeDefaults, key: &str) -> Option<&'a str> {
    value_of(StoredSetting::of_key(key), image, node, key)
}

/// Like [`file_value`], but in the brokers' files, for a key that the controllers read too.
pub fn brokers_file_value<'a>(image: &'a ClusterImage, node: &'a NodeDefaults, key: &str) -> Option<&'a str> {
    value_of(StoredSetting::of_nodes(key, ReadBy::Brokers), image, node, key)
}

fn value_of<'a>(
    setting: Option<&StoredSetting>,
    image: &'a ClusterImage,
    node: &'a NodeDefaults,
    key: &str,
) -> Option<&'a str> {
    let stored = setting
        // A node needs its own authorizer, and honours only super users that its own file lists.
        .filter(|setting| !setting.is_for_access() || key == access::ALLOW_EVERYONE && setting.applies(image))
        // The stored value may be from before a rollback, and has not been compared with such a broker's file.
        .filter(|setting| {
            setting.read_by == ReadBy::Controllers
                || !node.broker().is_some_and(|id| has_unknown_file(image, id))
        })
        .and_then(|setting| setting.stored(image));
    stored.map_or_else(|| node.value(key), |stored| Lines(stored).value(key))
}

/// Whether retention must leave a partition to its preferred leader, which is not `leader`.
///
/// That broker has not registered since the upgrade or the import, so its file may have kept records that the stored retention
/// would delete.
pub fn awaits_preferred_leader(image: &ClusterImage, tp: TopicPartition, leader: BrokerId) -> bool {
    let preferred = image
        .partition(tp)
        .and_then(|partition| partition.preferred_leader());
    let retention = topic_keys::RETENTION_MS;
    preferred.is_some_and(|id| id != leader && has_unknown_file(image, id))
        && StoredSetting::of_key(retention.def.synonyms[0].key)
            .is_some_and(|setting| setting.stored(image).is_some() && !setting.is_overridden(image))
        && image.topics.get(&tp.topic_id).is_some_and(|topic| {
            let resource = ConfigResource::Topic(topic.name.clone());
            image.config(&resource, retention.name).is_none()
        })
}

/// Whether the broker is registered without its file, as 0.6.0 and an import register brokers.
pub fn has_unknown_file(image: &ClusterImage, id: BrokerId) -> bool {
    image.brokers.contains_key(&id) && files::of_broker(image, id).is_none()
}
