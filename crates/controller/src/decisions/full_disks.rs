//! Replicas on full disks: others lead and acknowledge in their place, where there are enough.

use std::collections::BTreeMap;

use metadata::{PartitionRegistration, configs::min_insync_replicas};
use protocol::{BrokerEpoch, BrokerId, DirectoryId, TopicPartition, grpc::v1::MetadataRecord};

use super::{
    BrokerError, Outcome, View,
    partition_change::{PartitionChange, partitions_of},
};

/// Log directories that have no room for clients' records, as each broker has last told.
#[derive(Clone, Debug, Default)]
pub struct FullDirectories(BTreeMap<BrokerId, Vec<DirectoryId>>);

impl FullDirectories {
    /// The broker says which of its directories are full; whether there is any.
    pub fn tell(&mut self, broker: BrokerId, full: Vec<DirectoryId>) -> bool {
        if full.is_empty() {
            self.0.remove(&broker);
            return false;
        }
        self.0.insert(broker, full);
        true
    }

    pub(super) fn contains(&self, broker: BrokerId, directory: DirectoryId) -> bool {
        self.0.get(&broker).is_some_and(|full| full.contains(&directory))
    }

    /// Whether the broker's replica lies in one.
    pub(super) fn holds(&self, partition: &PartitionRegistration, broker: BrokerId) -> bool {
        let directory = partition.directory_of(broker);
        directory.is_some_and(|directory| self.contains(broker, directory))
    }
}

/// Takes the broker's replicas that lie in full directories out of leadership and ISR wherever as many others as
/// `min.insync.replicas` asks for are in sync and have room. They keep what they have and come back by themselves;
/// elsewhere they stay, and refuse what clients write.
pub fn relieve_full_directories(
    view: View<'_>,
    broker: BrokerId,
    epoch: BrokerEpoch,
    full: &FullDirectories,
) -> Result<Outcome<()>, BrokerError> {
    view.incarnation(broker, epoch)?;
    let relieved = partitions_of(view, broker).filter_map(|tp| relieve(view, tp, broker, full));
    Ok(Outcome {
        records: relieved.collect(),
        reply: (),
    })
}

fn relieve(
    view: View<'_>,
    tp: TopicPartition,
    broker: BrokerId,
    full: &FullDirectories,
) -> Option<MetadataRecord> {
    let change = PartitionChange::of(view, tp)?;
    let partition = change.old();
    if !partition.isr.contains(&broker) || !full.holds(partition, broker) {
        return None;
    }
    let can_take_over =
        |id: &&BrokerId| **id != broker && view.is_eligible(**id) && !full.holds(partition, **id);
    let others = partition.isr.iter().filter(can_take_over).count();
    if others < min_insync_replicas(view.image, change.topic(), partition) {
        return None;
    }
    change.without(broker).record(|id| view.is_eligible(id))
}
