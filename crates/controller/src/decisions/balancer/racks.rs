//! Moves replicas out of a rack that has at least two more of a partition's than another. That happens if recovery ran while a
//! rack was unavailable, if `broker.rack` was corrected, or if a release before 0.6.0 placed the partition.

use std::collections::{BTreeMap, BTreeSet};

use metadata::PartitionRegistration;
use metadata::rack_spread::RackLayout;
use protocol::{BrokerId, TopicPartition};

use super::destinations::{self, NoDestinationReason, ReplicaVacancy};
use super::{BalancingRound, ReassignmentObstacle, ReplicaMoveReason, operators};

#[derive(Debug, Default)]
pub(super) struct RackAwarenessTracker {
    /// The rack of each broker that is not leaving the cluster, and whether the broker takes replicas, as of the last
    /// balancing round. The map is empty while any of these brokers has no rack. Otherwise, during a rolling restart that
    /// introduces racks, the first broker with a rack would get a replica of every partition.
    racks: BTreeMap<BrokerId, (String, bool)>,
    /// Whether the last round counted the replicas of each rack.
    was_counting: bool,
    /// Partitions whose replicas may be spread unevenly. Only these partitions are checked.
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
    /// is enabled, it only fills racks without a replica, for placements that the balancer itself made.
    pub(super) fn restore(&mut self, round: &mut BalancingRound<'_>, balancing: bool) {
        let image = round.view.image;
        let layout = round.placer.racks;
        self.follow_racks(round, layout.is_counting());
        let racks = &self.racks;
        self.suspects.retain(|&tp| {
            let Some(partition) = image.partition(tp) else {
                return false;
            };
            let target = partition.target();
            // A partition with a replica on a leaving broker is checked again when that replica is replaced.
            if !target.iter().all(|id| racks.contains_key(id)) {
                return false;
            }
            let crowded = layout.crowded(&target, |id| racks.contains_key(&id));
            let is_settled = !partition.is_reassigned() && partition.isr.len() == target.len();
            if is_settled && !round.has_moved(tp) {
                separate(round, layout, (tp, partition), &crowded, balancing);
            }
            !crowded.is_empty()
        });
    }

    fn follow_racks(&mut self, round: &BalancingRound<'_>, is_counting: bool) {
        let image = round.view.image;
        let remaining = image
            .brokers
            .values()
            .filter(|broker| !round.leaving.contains(&broker.id));
        let racks: Option<_> = remaining
            .map(|broker| Some((broker.id, (broker.rack.clone()?, image.takes_replicas(broker.id)))))
            .collect();
        let racks: BTreeMap<_, _> = racks.unwrap_or_default();
        if racks != self.racks || is_counting != self.was_counting {
            let held = racks.keys().filter_map(|id| image.partitions_by_broker.get(id));
            self.suspects = held.flatten().copied().collect();
            (self.racks, self.was_counting) = (racks, is_counting);
        }
    }
}

/// Moves one of the `crowded` replicas to an emptier rack.
fn separate(
    round: &mut BalancingRound<'_>,
    layout: RackLayout<'_>,
    (tp, partition): (TopicPartition, &PartitionRegistration),
    crowded: &[BrokerId],
    balancing: bool,
) {
    let image = round.view.image;
    let replicas = &partition.replicas;
    let movable = crowded
        .iter()
        .copied()
        .filter(|&id| !operators::is_pinned(image, tp, id));
    let Some(replaced) = movable.max_by_key(|&id| {
        let sharing = round.placer.racks.sharing_with(replicas, id);
        (sharing, partition.leader != Some(id), round.replica_count(id))
    }) else {
        return;
    };
    // Older controllers record no origin, so an operator may have chosen these replicas.
    let has_origin = image.assignment_origins.contains_key(&tp);
    let by_presence = layout.without_counting();
    let has_empty_rack = || {
        let crowded = by_presence.crowded(replicas, |id| !round.leaving.contains(&id));
        !crowded.is_empty()
    };
    // Uneven counts that an operator may want are not reported as stuck, because that would make `ottla doctor` fail.
    let may_even_out = balancing && has_origin;
    if !may_even_out && !has_empty_rack() {
        return;
    }
    if !has_origin {
        round
            .stuck
            .push(tp, replaced, ReassignmentObstacle::SharedRackUnknownOrigin);
        return;
    }
    let layout = if balancing { layout } else { by_presence };
    if !balancing && operators::automatic_reason(image, tp).is_none() {
        round
            .stuck
            .push(tp, replaced, ReassignmentObstacle::SharedRackBalancingOff);
        return;
    }
    let vacancy = ReplicaVacancy {
        tp,
        partition,
        target: replicas,
        replaced: Some(replaced),
    };
    match destinations::choose_in_emptier_rack(round, &vacancy, layout.sharing_with(replicas, replaced)) {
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
