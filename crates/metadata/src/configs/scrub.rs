//! The settings of the scrubber, which verifies a broker's replicas in the background.

use std::time::Duration;

use super::node_keys;
use super::resolve::{NodeDefaults, node_setting};
use crate::ClusterImage;

/// How fast and how often a broker scrubs its replicas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ScrubSettings {
    /// `ottla.scrub.bytes.per.second`. Zero disables the scrubber.
    pub bytes_per_second: u64,
    /// `ottla.scrub.interval.ms`.
    pub interval: Duration,
}

impl ScrubSettings {
    /// Returns the node's settings in this metadata image.
    pub fn resolve(image: &ClusterImage, node: &NodeDefaults) -> Self {
        let rate: i64 = node_setting(image, node, node_keys::OTTLA_SCRUB_BYTES_PER_SECOND);
        let interval: i64 = node_setting(image, node, node_keys::OTTLA_SCRUB_INTERVAL_MS);
        Self {
            bytes_per_second: rate.unsigned_abs(),
            interval: Duration::from_millis(interval.unsigned_abs()),
        }
    }
}
