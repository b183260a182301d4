//! What one partition's state machine knows about the brokers: their registrations and their slow disks.

use metadata::ClusterImage;
use protocol::{BrokerEpoch, BrokerId};

use super::Partition;
use crate::BrokerLookup;

pub(super) struct PartitionBrokers<'a> {
    pub(super) image: &'a ClusterImage,
    pub(super) partition: &'a Partition,
}

impl BrokerLookup for PartitionBrokers<'_> {
    fn epoch(&self, broker: BrokerId) -> Option<BrokerEpoch> {
        BrokerLookup::epoch(self.image, broker)
    }

    fn is_eligible(&self, broker: BrokerId) -> bool {
        BrokerLookup::is_eligible(self.image, broker)
    }

    fn is_live(&self, broker: BrokerId) -> bool {
        BrokerLookup::is_live(self.image, broker)
    }

    fn is_demoted(&self, broker: BrokerId) -> bool {
        let slow = self.partition.shared.slow_disks.load();
        let registration = self.image.partition(self.partition.tp);
        registration.is_some_and(|partition| slow.is_demoted(partition, broker))
    }

    fn is_too_slow(&self, broker: BrokerId, min_isr: usize) -> bool {
        let slow = self.partition.shared.slow_disks.load();
        let registration = self.image.partition(self.partition.tp);
        registration.is_some_and(|partition| slow.excludes(self.image, partition, broker, min_isr))
    }
}
