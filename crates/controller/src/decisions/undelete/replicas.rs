//! Chooses the ISR of a restored partition.
//!
//! The controller does not follow a deleted topic's replicas, so its last ISR says only who was complete then. A replica
//! enters the new ISR only if its broker has just opened it. A replaced disk therefore never leads with an empty log.

use std::collections::{BTreeMap, BTreeSet};

use metadata::PartitionRegistration;
use metadata::undelete::RestorableTopic;
use protocol::grpc::v1::{CheckDeletedReplicasResponse, DeletedReplica};
use protocol::{BrokerEpoch, BrokerId, DirectoryId, LeaderEpoch, PartitionIndex};

use crate::decisions::DecisionContext;
use crate::decisions::partition_change::ElectionMode;

/// What the brokers that may lead have reported about one deleted topic.
pub(super) struct ReplicaReports<'a> {
    view: DecisionContext<'a>,
    epoch: LeaderEpoch,
    responded: BTreeSet<BrokerId>,
    /// The partitions whose replicas were being compared at the deletion, so that their ELR proves nothing.
    in_doubt: BTreeSet<PartitionIndex>,
    copies: BTreeMap<(PartitionIndex, BrokerId), (DirectoryId, &'a DeletedReplica)>,
}

impl<'a> ReplicaReports<'a> {
    /// Ignores reports from before a broker's restart, or from an earlier deletion of the topic.
    pub(super) fn new(
        view: DecisionContext<'a>,
        deleted: &RestorableTopic,
        reports: &'a [CheckDeletedReplicasResponse],
    ) -> Self {
        let epoch = deleted.next_leader_epoch();
        let (mut responded, mut copies) = (BTreeSet::new(), BTreeMap::new());
        for report in reports
            .iter()
            .filter(|report| report.next_leader_epoch == epoch.get())
        {
            let broker = view.incarnation(BrokerId(report.broker_id), BrokerEpoch(report.broker_epoch));
            let Some(broker) = broker.ok().filter(|broker| broker.is_eligible()) else {
                continue;
            };
            responded.insert(broker.id);
            for copy in &report.replicas {
                if let Some(directory) =
                    DirectoryId::from_slice(&copy.directory_id).filter(|&id| broker.has_online(id))
                {
                    copies.insert((PartitionIndex(copy.partition), broker.id), (directory, copy));
                }
            }
        }
        let comparing = deleted.elections.iter().filter(|(_, state)| state.is_comparing);
        Self {
            in_doubt: comparing.map(|(tp, _)| tp.partition).collect(),
            view,
            epoch,
            responded,
            copies,
        }
    }

    fn copy(&self, index: PartitionIndex, broker: BrokerId) -> Option<&DeletedReplica> {
        self.copies.get(&(index, broker)).map(|&(_, copy)| copy)
    }

    fn position(&self, index: PartitionIndex, broker: BrokerId) -> Option<(i32, i64)> {
        self.copy(index, broker)
            .map(|copy| (copy.last_epoch, copy.log_end_offset))
    }

    /// The brokers that have every acknowledged record, and equal logs.
    fn complete(&self, index: PartitionIndex, old: &PartitionRegistration) -> Vec<BrokerId> {
        if self.in_doubt.contains(&index) {
            return Vec::new();
        }
        let members = || old.isr.iter().chain(&old.elr).copied();
        let intact = || members().filter(|&id| self.copy(index, id).is_some_and(|copy| copy.intact));
        // A log that was found at startup may come from a backup, so it must be compared with all the others.
        let is_proven = intact().any(|id| self.copy(index, id).is_some_and(|copy| copy.was_serving))
            || members().all(|id| self.responded.contains(&id));
        let longest = intact().filter_map(|id| self.position(index, id)).max();
        intact()
            .filter(|&id| is_proven && self.position(index, id) == longest)
            .collect()
    }

    /// Returns the partition's state before its election, and whether it has a complete replica. `None` if no broker
    /// could lead it.
    pub(super) fn restore(
        &self,
        index: PartitionIndex,
        old: &PartitionRegistration,
    ) -> Option<(PartitionRegistration, bool)> {
        let mut new = PartitionRegistration {
            isr: self.complete(index, old),
            elr: Vec::new(),
            leader: None,
            leader_epoch: self.epoch,
            partition_epoch: old.partition_epoch.next(),
            ..old.clone()
        };
        if !old.replicas.iter().any(|id| self.responded.contains(id)) {
            let nth = usize::try_from(index.get())
                .ok()?
                .checked_rem(self.responded.len())?;
            new.replicas.push(*self.responded.iter().nth(nth)?);
            new.directories.push(DirectoryId::ZERO);
        }
        for (&id, directory) in new.replicas.iter().zip(&mut new.directories) {
            if let Some(&(found, _)) = self.copies.get(&(index, id)) {
                *directory = found;
            } else if self
                .view
                .image
                .brokers
                .get(&id)
                .is_none_or(|broker| !broker.has_online(*directory))
            {
                *directory = DirectoryId::ZERO;
            }
        }
        let is_complete = !new.isr.is_empty();
        Some((new, is_complete))
    }

    /// Elects from the ISR, or else the longest log that remains.
    pub(super) fn election(&self, index: PartitionIndex, new: &PartitionRegistration) -> ElectionMode {
        let candidates = new
            .replicas
            .iter()
            .copied()
            .filter(|id| self.responded.contains(id));
        let best = candidates.max_by_key(|&id| self.position(index, id));
        best.map_or(ElectionMode::AsConfigured, ElectionMode::Chosen)
    }

    /// Says why none of a partition's replicas counts as complete.
    pub(super) fn explain(&self, index: PartitionIndex, old: &PartitionRegistration) -> String {
        let states = old.replicas.iter().map(|&id| {
            let state = match self.copy(index, id) {
                None if !self.responded.contains(&id) => "is down or did not respond",
                None => "has no readable copy",
                Some(copy) if !copy.intact => "has lost records",
                Some(_) if self.in_doubt.contains(&index) => "may have lacked records before the deletion",
                Some(_) if old.isr.contains(&id) || old.elr.contains(&id) => "was down during the deletion",
                Some(_) => "was not in sync",
            };
            format!("broker {id} {state}")
        });
        format!("Partition {index}: {}", states.collect::<Vec<_>>().join(", "))
    }
}
