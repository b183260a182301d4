//! Whether leaders verify with the coordinator that a partition is part of a transaction.

use super::node_keys;
use super::resolve::{NodeDefaults, node_setting};
use crate::ClusterImage;

/// The node's `transaction.partition.verification.enable` at `image`. It affects only transaction protocol V1; in V2,
/// the same request adds the partition to the transaction.
pub fn verifies_partitions(image: &ClusterImage, node: &NodeDefaults) -> bool {
    node_setting(image, node, node_keys::TRANSACTION_PARTITION_VERIFICATION_ENABLE)
}

#[cfg(test)]
mod tests {
    use protocol::BrokerId;

    use super::*;
    use crate::{ConfigResource, records};

    #[test]
    fn verification_can_be_disabled_for_one_broker() {
        let live = records::config_record(
            &ConfigResource::Broker(BrokerId(1)),
            "transaction.partition.verification.enable",
            Some("false"),
        );
        let image = ClusterImage::default().speculate(&[live]).expect("fits");
        let verifies = |id| verifies_partitions(&image, &NodeDefaults::of_broker(BrokerId(id), [].into()));
        assert_eq!([1, 2].map(verifies), [false, true]);
    }
}
