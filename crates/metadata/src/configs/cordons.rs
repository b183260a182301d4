//! Cordoned log directories (KIP-1066), which get no new replicas.
//!
//! Operators name paths, and the controller knows only directory ids. Each broker therefore publishes the ids of its
//! cordoned directories in its dynamic configuration.

use protocol::{BrokerId, DirectoryId};

use super::{BrokerSynonym, NodeDefaults, list_items, node_keys, resolve::node_values};
use crate::{ClusterImage, ConfigResource};

/// The key that operators set.
pub const PATHS_KEY: &str = node_keys::CORDONED_LOG_DIRS.name;
/// The key that brokers set.
pub const IDS_KEY: &str = node_keys::OTTLA_CORDONED_LOG_DIR_IDS.name;

/// The broker's effective value of [`PATHS_KEY`].
pub fn paths(image: &ClusterImage, node: &NodeDefaults) -> String {
    let mut values = node_values(image, BrokerSynonym::of(PATHS_KEY), node);
    values.next().map_or_default(|found| found.value)
}

/// Whether the broker has published the directory as cordoned.
pub fn covers_directory(image: &ClusterImage, broker: BrokerId, directory: DirectoryId) -> bool {
    let ids = image.config(&ConfigResource::Broker(broker), IDS_KEY);
    ids.is_some_and(|ids| list_items(ids).contains(&directory.to_string().as_str()))
}

/// Whether all of the broker's online directories are cordoned.
pub fn covers_broker(image: &ClusterImage, broker: BrokerId) -> bool {
    image.brokers.get(&broker).is_some_and(|registration| {
        let directories = &registration.log_dirs;
        !directories.is_empty() && directories.iter().all(|&id| covers_directory(image, broker, id))
    })
}
