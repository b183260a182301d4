//! Moves replicas on full disks out of leadership and the ISR, if enough other replicas remain.

use std::collections::BTreeMap;

use metadata::{PartitionRegistration, configs::min_insync_replicas};
use protocol::{BrokerEpoch, BrokerId, DirectoryId, TopicPartition, grpc::v1::MetadataRecord};

use super::{
    BrokerError, ControllerResult, DecisionContext,
    partition_change::{PartitionChange, partitions_of},
};

/// Log directories that have no space for produced records, as each broker last reported.
#[derive(Clone, Debug, Default)]
pub struct FullLogDirs(BTreeMap<BrokerId, Vec<DirectoryId>>);

impl FullLogDirs {
    /// Records which of the broker's directories are full. Returns whether any is.
    pub fn notify(&mut self, broker: BrokerId, full: Vec<DirectoryId>) -> bool {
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

    /// Whether the broker's replica of the partition is in a full directory.
    pub(super) fn holds(&self, partition: &PartitionRegistration, broker: BrokerId) -> bool {
        let directory = partition.directory_of(broker);
        directory.is_some_and(|directory| self.contains(broker, directory))
    }
}

/// Removes the broker's replicas in full directories from leadership and the ISR, if at least `min.insync.replicas`
/// other replicas are in sync and have space. They keep their data and rejoin automatically. In other partitions they
/// stay in the ISR and reject produce requests.
pub fn demote_replicas_on_full_disks(
    view: DecisionContext<'_>,
    broker: BrokerId,
    epoch: BrokerEpoch,
    full: &FullLogDirs,
) -> Result<ControllerResult<()>, BrokerError> {
    view.incarnation(broker, epoch)?;
    let relieved = partitions_of(view, broker).filter_map(|tp| demote_replica(view, tp, broker, full));
    Ok(ControllerResult {
        records: relieved.collect(),
        reply: (),
    })
}

fn demote_replica(
    view: DecisionContext<'_>,
    tp: TopicPartition,
    broker: BrokerId,
    full: &FullLogDirs,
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
