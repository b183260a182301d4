//! The balancer's settings, and the marker for drained brokers.

use std::time::Duration;

use protocol::{BrokerId, DirectoryId, grpc::v1::MetadataRecord};

use super::node_keys;
use super::resolve::{NodeDefaults, node_setting};
use crate::{ClusterImage, ConfigResource, records};

/// The internal configuration key that marks a broker as drained. It is not a user setting: the controller writes it,
/// and it persists when the broker registers again.
const DRAINED: &str = "ottla.drained";

/// The settings of the balancer, which is the part of the controller that reassigns partitions automatically.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BalancerSettings {
    /// `ottla.replica.recovery.delay.ms`: how long a broker must be down before its replicas are rebuilt elsewhere.
    /// `None` disables automatic rebuilding.
    pub recovery_delay: Option<Duration>,
    /// `ottla.balance.enable`: whether partitions are reassigned to even out the brokers' load.
    pub even_out: bool,
}

impl BalancerSettings {
    /// Resolves the settings from `image` and the controller's static configuration.
    pub fn resolve(image: &ClusterImage, node: &NodeDefaults) -> Self {
        let delay: i64 = node_setting(image, node, node_keys::OTTLA_REPLICA_RECOVERY_DELAY_MS);
        Self {
            recovery_delay: u64::try_from(delay).ok().map(Duration::from_millis),
            even_out: node_setting(image, node, node_keys::OTTLA_BALANCE_ENABLE),
        }
    }
}

/// Whether the broker is marked as drained.
pub fn is_drained(image: &ClusterImage, broker: BrokerId) -> bool {
    image.config(&ConfigResource::Broker(broker), DRAINED).is_some()
}

/// The record that sets or clears a broker's drained marker.
pub fn drained_record(broker: BrokerId, drained: Option<()>) -> MetadataRecord {
    let value = drained.map(|()| "true");
    records::config_record(&ConfigResource::Broker(broker), DRAINED, value)
}

/// The record that ties a drained broker's marker to its log directories, before the broker is unregistered.
pub fn drained_directories_record(broker: BrokerId, directories: &[DirectoryId]) -> MetadataRecord {
    let ids: Vec<String> = directories.iter().map(ToString::to_string).collect();
    records::config_record(&ConfigResource::Broker(broker), DRAINED, Some(&ids.join(",")))
}

/// Whether the broker was unregistered while it was drained and had this log directory.
pub fn is_drained_directory(image: &ClusterImage, broker: BrokerId, directory: DirectoryId) -> bool {
    let marker = image.config(&ConfigResource::Broker(broker), DRAINED);
    marker.is_some_and(|ids| {
        ids.split(',')
            .any(|id| id.parse::<DirectoryId>() == Ok(directory))
    })
}

/// Whether a configuration key is written by the controller, like the one that marks a broker as drained. A
/// request that replaces all settings must preserve it.
pub fn is_own_mark(key: &str) -> bool {
    key == DRAINED || super::is_bookkeeping_key(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_drained_marker_stays_until_it_is_removed() {
        let image = ClusterImage::default();
        let (one, two) = (BrokerId(1), BrokerId(2));
        let drained = image.speculate(&[drained_record(one, Some(()))]).expect("fits");
        assert!(is_drained(&drained, one) && !is_drained(&drained, two));
        let again = drained.speculate(&[drained_record(one, None)]).expect("fits");
        assert_eq!(again, image);
    }

    #[test]
    fn a_negative_delay_disables_rebuilding() {
        let settings = |delay: &str| {
            let values = [("ottla.replica.recovery.delay.ms".to_owned(), delay.to_owned())];
            BalancerSettings::resolve(&ClusterImage::default(), &NodeDefaults::new(values.into()))
                .recovery_delay
        };
        assert_eq!(settings("-1"), None);
        assert_eq!(settings("5"), Some(Duration::from_millis(5)));
    }
}
