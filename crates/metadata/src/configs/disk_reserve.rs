//! The free space that a broker reserves in each log directory.

use super::node_keys;
use super::resolve::{NodeDefaults, node_setting};
use crate::ClusterImage;

/// The node's `ottla.disk.reserve.bytes` in this metadata image: the free space below which a log directory rejects
/// produce requests. `None` means that it is derived from the disk's size.
pub fn disk_reserve(image: &ClusterImage, node: &NodeDefaults) -> Option<u64> {
    let bytes: i64 = node_setting(image, node, node_keys::OTTLA_DISK_RESERVE_BYTES);
    u64::try_from(bytes).ok()
}

#[cfg(test)]
mod tests {
    use protocol::BrokerId;

    use super::*;
    use crate::{ConfigResource, records};

    #[test]
    fn the_default_reserve_depends_on_the_disk_size() {
        let node = NodeDefaults::of_broker(BrokerId(1), [].into());
        let with = |value| {
            let resource = ConfigResource::Broker(BrokerId(1));
            let live = records::config_record(&resource, "ottla.disk.reserve.bytes", value);
            disk_reserve(&ClusterImage::default().speculate(&[live]).expect("fits"), &node)
        };
        assert_eq!(with(None), None);
        assert_eq!(
            [with(Some("-1")), with(Some("0")), with(Some("7"))],
            [None, Some(0), Some(7)]
        );
    }
}
