//! The size of a broker's write-ahead journals.

use std::ops::RangeInclusive;

use protocol::features::WRITE_AHEAD_JOURNAL;

use super::node_keys;
use super::resolve::{NodeDefaults, is_node_key_set, node_setting};
use crate::ClusterImage;

/// The size to which a journal may grow on a fast disk, unless `ottla.journal.bytes` is set.
const MAX_DEFAULT_BYTES: u64 = 2 << 30;

/// The range of the node's journal capacity at `image`. It is 0, which disables the journal, until the cluster's
/// `metadata.version` rules out a downgrade to a version that would ignore the journal's files.
pub fn journal_bytes(image: &ClusterImage, node: &NodeDefaults) -> RangeInclusive<u64> {
    if image.metadata_version() < WRITE_AHEAD_JOURNAL {
        return 0..=0;
    }
    let bytes: i64 = node_setting(image, node, node_keys::OTTLA_JOURNAL_BYTES);
    let bytes = u64::try_from(bytes).unwrap_or(0);
    if is_node_key_set(image, node, node_keys::OTTLA_JOURNAL_BYTES.name) {
        bytes..=bytes
    } else {
        bytes..=MAX_DEFAULT_BYTES
    }
}

#[cfg(test)]
mod tests {
    use protocol::{BrokerId, features::METADATA_VERSION};

    use super::*;
    use crate::{ConfigResource, records};

    #[test]
    fn the_journal_needs_its_feature_level() {
        let node = NodeDefaults::of_broker(BrokerId(1), [].into());
        let with = |level, value| {
            let mut image = ClusterImage::default();
            image.features.insert(METADATA_VERSION.to_owned(), level);
            let live =
                records::config_record(&ConfigResource::Broker(BrokerId(1)), "ottla.journal.bytes", value);
            journal_bytes(&image.speculate(&[live]).expect("fits"), &node)
        };
        assert_eq!([with(4, None), with(4, Some("9000000"))], [0..=0, 0..=0]);
        assert_eq!(
            [with(5, None), with(5, Some("9000000")), with(5, Some("0"))],
            [256 << 20..=2 << 30, 9_000_000..=9_000_000, 0..=0]
        );
    }
}
