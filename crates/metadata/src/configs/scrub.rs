//! The settings of the scrubber, which verifies a broker's replicas in the background.

use std::time::Duration;

use super::node_keys;
use super::resolve::{NodeDefaults, is_node_key_set, node_setting};
use crate::ClusterImage;

/// How fast and how often a broker scrubs its replicas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ScrubSettings {
    /// `ottla.scrub.bytes.per.second`. Zero disables the scrubber.
    pub bytes_per_second: u64,
    /// Whether nobody has set that key, so that a large broker may read faster.
    pub is_rate_default: bool,
    /// `ottla.scrub.interval.ms`.
    pub interval: Duration,
}

impl ScrubSettings {
    /// Returns the node's settings in this metadata image.
    pub fn resolve(image: &ClusterImage, node: &NodeDefaults) -> Self {
        let rate_key = node_keys::OTTLA_SCRUB_BYTES_PER_SECOND;
        let is_rate_default = !is_node_key_set(image, node, rate_key.name);
        let rate: i64 = node_setting(image, node, rate_key);
        let interval: i64 = node_setting(image, node, node_keys::OTTLA_SCRUB_INTERVAL_MS);
        Self {
            bytes_per_second: rate.unsigned_abs(),
            is_rate_default,
            interval: Duration::from_millis(interval.unsigned_abs()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_that_equals_the_default_still_counts_as_set() {
        let image = ClusterImage::default();
        let default = ScrubSettings::resolve(&image, &NodeDefaults::default());
        assert!(default.is_rate_default);
        let key = node_keys::OTTLA_SCRUB_BYTES_PER_SECOND.name.to_owned();
        let in_file = NodeDefaults::new([(key, default.bytes_per_second.to_string())].into());
        assert!(!ScrubSettings::resolve(&image, &in_file).is_rate_default);
    }
}
