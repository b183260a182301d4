//! How fast a broker may copy replicas between its log directories.

use super::node_keys;
use super::resolve::{NodeDefaults, node_setting};
use crate::ClusterImage;

/// The node's `replica.alter.log.dirs.io.max.bytes.per.second` in this metadata image: the combined rate limit of all
/// its log directory moves.
pub fn move_bytes_per_second(image: &ClusterImage, node: &NodeDefaults) -> u64 {
    node_setting(
        image,
        node,
        node_keys::REPLICA_ALTER_LOG_DIRS_IO_MAX_BYTES_PER_SECOND,
    )
}

#[cfg(test)]
mod tests {
    use protocol::BrokerId;

    use super::*;
    use crate::{ConfigResource, records};

    const KEY: &str = "replica.alter.log.dirs.io.max.bytes.per.second";

    #[test]
    fn log_dir_moves_are_unthrottled_by_default() {
        let node = NodeDefaults::of_broker(BrokerId(1), [].into());
        let mut image = ClusterImage::default();
        assert_eq!(move_bytes_per_second(&image, &node), i64::MAX as u64);
        let changes = [
            (ConfigResource::ClusterDefault, "1000"),
            (ConfigResource::Broker(BrokerId(2)), "3000"),
            (ConfigResource::Broker(BrokerId(1)), "0"),
        ];
        let rates = changes.map(|(resource, value)| {
            let live = records::config_record(&resource, KEY, Some(value));
            image = image.speculate(&[live]).expect("fits");
            move_bytes_per_second(&image, &node)
        });
        assert_eq!(rates, [1000, 1000, 0]);
    }
}
