//! The size of a broker's write-ahead journals.

use std::ops::RangeInclusive;

use super::node_keys;
use super::resolve::{NodeDefaults, is_node_key_set, node_setting};
use crate::ClusterImage;

/// The size to which a journal may grow on a fast disk, unless `ottla.journal.bytes` is set.
const MAX_DEFAULT_BYTES: u64 = 2 << 30;

/// The range of the node's journal capacity at `image`. A capacity of 0 disables the journal.
pub fn journal_bytes(image: &ClusterImage, node: &NodeDefaults) -> RangeInclusive<u64> {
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
    use protocol::BrokerId;

    use super::*;
    use crate::{ConfigResource, records};

    #[test]
    fn only_the_default_capacity_can_grow() {
        let node = NodeDefaults::of_broker(BrokerId(1), [].into());
        let with = |value| {
            let live =
                records::config_record(&ConfigResource::Broker(BrokerId(1)), "ottla.journal.bytes", value);
            journal_bytes(&ClusterImage::default().speculate(&[live]).expect("fits"), &node)
        };
        assert_eq!(
            [with(None), with(Some("9000000")), with(Some("0"))],
            [256 << 20..=2 << 30, 9_000_000..=9_000_000, 0..=0]
        );
    }
}
