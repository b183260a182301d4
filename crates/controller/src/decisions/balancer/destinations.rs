//! Chooses the broker that takes over a replica.

use metadata::{BrokerRegistration, PartitionRegistration};
use protocol::{BrokerId, TopicPartition};

use super::{BalancingRound, ReassignmentObstacle, operators};
use crate::decisions::free_space::FreeSpaceRatingForReplica;

/// Why no broker can take a replica now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NoDestinationReason {
    /// A suitable destination broker exists, but must first finish copying other replicas.
    Busy,
    Blocked(ReassignmentObstacle),
}

/// A replica that needs another broker.
pub(super) struct ReplicaToReplace<'a> {
    pub(super) tp: TopicPartition,
    pub(super) partition: &'a PartitionRegistration,
    /// The partition's target replicas so far, including `replaced`.
    pub(super) target: &'a [BrokerId],
    pub(super) replaced: BrokerId,
}

/// Chooses the destination broker for a replica that must be reassigned. The replica shares a rack with another replica
/// only if no other rack can take it and no broker in another rack is merely restarting.
pub(super) fn choose(
    round: &BalancingRound<'_>,
    vacancy: &ReplicaToReplace<'_>,
) -> Result<BrokerId, NoDestinationReason> {
    let (new_racks, used_racks) = candidates(round, vacancy);
    if let Some(decided) = best(round, vacancy, &new_racks, |_| true) {
        return decided;
    }
    let is_restarting = |broker: &&&BrokerRegistration| {
        broker.rack.is_some() && !broker.is_eligible() && round.absences.is_brief(broker.id, round.now)
    };
    if let Some(broker) = new_racks.iter().find(is_restarting) {
        return Err(NoDestinationReason::Blocked(
            ReassignmentObstacle::RackUnavailable(broker.id),
        ));
    }
    best(round, vacancy, &used_racks, |_| true).unwrap_or_else(|| {
        let all = [new_racks, used_racks].concat();
        Err(NoDestinationReason::Blocked(obstacle(round, vacancy, &all)))
    })
}

/// Chooses a broker in a rack that has no replica of the partition yet, for a reassignment that is not urgent.
pub(super) fn choose_in_new_rack(
    round: &BalancingRound<'_>,
    vacancy: &ReplicaToReplace<'_>,
) -> Result<BrokerId, NoDestinationReason> {
    let (new_racks, _) = candidates(round, vacancy);
    let allowed = |id| round.allows_optional_move(vacancy.tp, vacancy.replaced, id);
    best(round, vacancy, &new_racks, allowed)
        .unwrap_or_else(|| Err(NoDestinationReason::Blocked(obstacle(round, vacancy, &new_racks))))
}

/// The brokers that could hold the replica, whether up or down, in two lists: those in racks without a remaining
/// replica, and the rest.
fn candidates<'a>(
    round: &BalancingRound<'a>,
    vacancy: &ReplicaToReplace<'_>,
) -> (Vec<&'a BrokerRegistration>, Vec<&'a BrokerRegistration>) {
    let brokers = &round.view.image.brokers;
    let by_operator = operators::is_reassigning(round.view.image, vacancy.tp);
    let stays = |id: &&BrokerId| **id != vacancy.replaced && !round.leaving.contains(id);
    let remaining = vacancy.target.iter().filter(stays);
    let racks: Vec<_> = remaining.filter_map(|id| Some(&brokers.get(id)?.rack)).collect();
    brokers
        .values()
        .map(|broker| &**broker)
        .filter(|broker| broker.id == vacancy.replaced || !vacancy.target.contains(&broker.id))
        .filter(|broker| !round.leaving.contains(&broker.id))
        // Keeping a replica that an operator is removing would undo their reassignment.
        .filter(|broker| !(by_operator && vacancy.partition.removing.contains(&broker.id)))
        .partition(|broker| !racks.contains(&&broker.rack))
}

/// Chooses the best destination for the replica among `brokers`. Returns `None` if none can take it, even after
/// finishing the copies that it has in progress.
fn best(
    round: &BalancingRound<'_>,
    vacancy: &ReplicaToReplace<'_>,
    brokers: &[&BrokerRegistration],
    allowed: impl Fn(BrokerId) -> bool,
) -> Option<Result<BrokerId, NoDestinationReason>> {
    let ReplicaToReplace { tp, partition, .. } = *vacancy;
    let live = || {
        let live = brokers.iter().filter(|broker| broker.is_eligible());
        live.map(|broker| broker.id).filter(|&id| id != vacancy.replaced)
    };
    // A replica that an earlier target was going to remove needs no copy.
    let is_usable = |&id: &BrokerId| {
        partition.replicas.contains(&id)
            && !round.view.image.is_replica_offline(partition, id)
            && !round.view.disks.full.holds(partition, id)
    };
    if let Some(holder) = live().find(is_usable) {
        return Some(Ok(holder));
    }
    let fit = |id: BrokerId| {
        let is_possible = !partition.replicas.contains(&id)
            && round.can_open_files(id)
            && !round.is_avoided(tp, id)
            && allowed(id);
        let fit = is_possible.then(|| round.placer.space.fit(id, tp));
        fit.filter(|&fit| fit != FreeSpaceRatingForReplica::TooLarge)
    };
    let ranked = live()
        .filter(|&id| round.has_capacity(id))
        .filter_map(|id| Some((fit(id)?, round.replica_count(id), round.placer.tie_break(id), id)));
    let busy = || live().filter(|&id| !round.has_capacity(id)).filter_map(fit);
    match ranked.min() {
        // A nearly full disk must not get replicas just because the brokers with ample space are busy.
        Some((FreeSpaceRatingForReplica::Tight, ..))
            if busy().any(|fit| fit == FreeSpaceRatingForReplica::Ample) =>
        {
            Some(Err(NoDestinationReason::Busy))
        }
        Some((.., id)) => Some(Ok(id)),
        None => busy().next().map(|_| Err(NoDestinationReason::Busy)),
    }
}

/// Why none of these brokers can take the replica.
fn obstacle(
    round: &BalancingRound<'_>,
    vacancy: &ReplicaToReplace<'_>,
    brokers: &[&BrokerRegistration],
) -> ReassignmentObstacle {
    let ReplicaToReplace { tp, partition, .. } = *vacancy;
    let others = brokers.iter().filter(|broker| broker.id != vacancy.replaced);
    let (live, down): (Vec<&BrokerRegistration>, Vec<_>) =
        others.copied().partition(|broker| broker.is_eligible());
    let is_destination_full = round.without_space.contains(&(tp, vacancy.replaced));
    if is_destination_full || live.iter().any(|broker| round.can_open_files(broker.id)) {
        ReassignmentObstacle::NoSpace
    } else if let Some(broker) = live.first() {
        ReassignmentObstacle::FileLimit(broker.id)
    } else if let Some(broker) = down.first() {
        ReassignmentObstacle::BrokerDown(broker.id)
    } else if partition.adding.contains(&vacancy.replaced) && !round.leaving.contains(&vacancy.replaced) {
        ReassignmentObstacle::BrokerDown(vacancy.replaced)
    } else if partition.adding.contains(&vacancy.replaced) && operators::is_reassigning(round.view.image, tp)
    {
        ReassignmentObstacle::DestinationGone(vacancy.replaced)
    } else {
        ReassignmentObstacle::NoBroker
    }
}
