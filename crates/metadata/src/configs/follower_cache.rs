//! How much of a follower's log stays in the page cache.

use super::node_keys;
use super::resolve::{NodeDefaults, node_setting};
use crate::ClusterImage;

/// The node's `ottla.follower.page.cache.bytes` in this metadata image, which limits the page cache that follower
/// replicas keep. `u64::MAX` means that page cache eviction is left to the kernel.
pub fn follower_cache_bytes(image: &ClusterImage, node: &NodeDefaults) -> u64 {
    let bytes: i64 = node_setting(image, node, node_keys::OTTLA_FOLLOWER_PAGE_CACHE_BYTES);
    u64::try_from(bytes).unwrap_or(u64::MAX)
}
