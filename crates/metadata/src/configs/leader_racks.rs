//! The key `ottla.leader.racks`. [`ClusterImage::leader_racks`] reads it.

use super::{list_items, node_keys};
use crate::ClusterImage;

/// The key of a topic's preference, and of the cluster's default.
pub const LEADER_RACKS_KEY: &str = node_keys::OTTLA_LEADER_RACKS.name;

/// Whether a value from a backup means something in this cluster. A list of another site's racks would only hide this
/// cluster's default.
pub fn are_leader_racks_usable(image: &ClusterImage, value: &str) -> bool {
    let listed = list_items(value);
    let mut racks = image.brokers.values().filter_map(|broker| broker.rack.as_deref());
    listed.is_empty() || racks.any(|rack| listed.contains(&rack))
}
