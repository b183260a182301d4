//! Separates replicas that share a rack while another rack holds none. This happens after recovery ran while a rack was
//! unavailable, or after `broker.rack` was corrected.

use std::collections::{BTreeMap, BTreeSet};

use metadata::PartitionRegistration;
use protocol::{BrokerId, TopicPartition};

use super::destinations::{self, NoDestinationReason, ReplicaToReplace};
use super::{BalancingRound, ReassignmentObstacle, ReplicaMoveReason, operators};

#[derive(Debug, Default)]
pub(super) struct RackAwarenessTracker {
    /// The rack of each broker that is not leaving the cluster, as of the last balancing round. The map is empty while
    /// any of these brokers has no rack. Otherwise, during a rolling restart that introduces racks, the first broker
    /// with a rack would get a replica of every partition.
    racks: BTreeMap<BrokerId, String>,
    /// Partitions whose replicas may be spread over too few racks. Only these partitions are checked.
    suspects: BTreeSet<TopicPartition>,
}

impl RackAwarenessTracker {
    /// Marks a partition to have its spread across racks checked again, because its replicas have changed.
    pub(super) fn recheck(&mut self, tp: TopicPartition) {
        if !self.racks.is_empty() {
            self.suspects.insert(tp);
        }
    }

    /// Starts reassignments that spread replicas across racks, as far as the brokers have capacity. Unless `balancing`
    /// is enabled, it only corrects placements that the balancer itself made.
    pub(super) fn restore(&mut self, round: &mut BalancingRound<'_>, balancing: bool) {
        let image = round.view.image;
        self.follow_racks(round);
        let available = self.racks.values().collect::<BTreeSet<_>>().len();
        let racks = &self.racks;
        self.suspects.retain(|&tp| {
            let Some(partition) = image.partition(tp) else {
                return false;
            };
            let target = partition.target();
            let used: Option<BTreeSet<_>> = target.iter().map(|id| racks.get(id)).collect();
            // A partition with a replica on a leaving broker is checked again when that replica is replaced.
            if used.is_none_or(|used| used.len() >= target.len().min(available)) {
                return false;
            }
            let is_settled = !partition.is_reassigned() && partition.isr.len() == target.len();
            if is_settled && !round.has_moved(tp) {
                separate(round, racks, (tp, partition), balancing);
            }
            true
        });
    }

    fn follow_racks(&mut self, round: &BalancingRound<'_>) {
        let image = round.view.image;
        let remaining = image
            .brokers
            .values()
            .filter(|broker| !round.leaving.contains(&broker.id));
        let racks: Option<_> = remaining
            .map(|broker| Some((broker.id, broker.rack.clone()?)))
            .collect();
        let racks: BTreeMap<_, _> = racks.unwrap_or_default();
        if racks != self.racks {
            let held = racks.keys().filter_map(|id| image.partitions_by_broker.get(id));
            self.suspects = held.flatten().copied().collect();
            self.racks = racks;
        }
    }
}

/// Moves one of the replicas that share a rack to another rack.
fn separate(
    round: &mut BalancingRound<'_>,
    racks: &BTreeMap<BrokerId, String>,
    (tp, partition): (TopicPartition, &PartitionRegistration),
    balancing: bool,
) {
    let image = round.view.image;
    let replicas = &partition.replicas;
    let shares_rack = |id: BrokerId| {
        let mut others = replicas.iter().filter(|&&other| other != id);
        others.any(|other| racks.get(other) == racks.get(&id))
    };
    let Some(replaced) = replicas
        .iter()
        .copied()
        .filter(|&id| shares_rack(id) && !operators::is_pinned(image, tp, id))
        .max_by_key(|&id| (partition.leader != Some(id), round.replica_count(id)))
    else {
        return;
    };
    // Older controllers record no origin, so an operator may have chosen these replicas.
    if !image.assignment_origins.contains_key(&tp) {
        round
            .stuck
            .push(tp, replaced, ReassignmentObstacle::SharedRackUnknownOrigin);
        return;
    }
    if !balancing && operators::automatic_reason(image, tp).is_none() {
        round
            .stuck
            .push(tp, replaced, ReassignmentObstacle::SharedRackBalancingOff);
        return;
    }
    let vacancy = ReplicaToReplace {
        tp,
        partition,
        target: replicas,
        replaced,
    };
    match destinations::choose_in_new_rack(round, &vacancy) {
        Ok(destination) => {
            let replace = |&id: &BrokerId| if id == replaced { destination } else { id };
            let target: Vec<_> = replicas.iter().map(replace).collect();
            round.reassign(tp, &target, ReplicaMoveReason::RackSpread);
        }
        Err(NoDestinationReason::Busy) => {}
        Err(NoDestinationReason::Blocked(why)) => {
            let why = match why {
                ReassignmentObstacle::BrokerDown(id) => ReassignmentObstacle::RackUnavailable(id),
                _ => ReassignmentObstacle::SharedRackNoSpace,
            };
            round.stuck.push(tp, replaced, why);
        }
    }
}
