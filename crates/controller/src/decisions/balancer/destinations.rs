//! Chooses the broker that gets a replica.

use std::collections::BTreeMap;

use metadata::{BrokerRegistration, PartitionRegistration};
use protocol::{BrokerId, TopicPartition};

use super::{BalancingRound, ReassignmentObstacle, operators};
use crate::decisions::free_space::FreeSpaceRatingForReplica;
use crate::decisions::placement::resulting_leader_rank;

/// Why no broker can take a replica now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NoDestinationReason {
    /// A suitable destination broker exists, but must first finish copying other replicas.
    Busy,
    Blocked(ReassignmentObstacle),
}

/// A replica that needs a broker.
pub(super) struct ReplicaVacancy<'a> {
    pub(super) tp: TopicPartition,
    pub(super) partition: &'a PartitionRegistration,
    /// The partition's target replicas so far, including `replaced`.
    pub(super) target: &'a [BrokerId],
    /// The broker that has the replica now. `None` if the partition gets one more replica.
    pub(super) replaced: Option<BrokerId>,
}

impl ReplicaVacancy<'_> {
    /// The replaced broker, if a reassignment was adding it.
    pub(super) fn failed_destination(&self) -> Option<BrokerId> {
        self.replaced.filter(|id| self.partition.adding.contains(id))
    }

    /// The target replicas that are neither replaced nor on a broker that is leaving.
    fn staying(&self, round: &BalancingRound<'_>) -> Vec<BrokerId> {
        let stays = |id: &BrokerId| Some(*id) != self.replaced && !round.leaving.contains(id);
        self.target.iter().copied().filter(stays).collect()
    }
}

/// Brokers by the number of the partition's staying replicas in their rack.
type CandidatesByRackCount<'a> = BTreeMap<usize, Vec<&'a BrokerRegistration>>;

/// Chooses the destination broker for a replica that must be placed. It goes to a fuller rack only if no emptier rack can
/// take it and no broker in one is merely restarting.
pub(super) fn choose(
    round: &BalancingRound<'_>,
    vacancy: &ReplicaVacancy<'_>,
) -> Result<BrokerId, NoDestinationReason> {
    choose_among(round, vacancy, |_| true)
}

/// Like [`choose`], among the `allowed` brokers.
fn choose_among(
    round: &BalancingRound<'_>,
    vacancy: &ReplicaVacancy<'_>,
    allowed: impl Fn(BrokerId) -> bool,
) -> Result<BrokerId, NoDestinationReason> {
    let candidates = candidates(round, vacancy);
    let is_restarting = |broker: &&&BrokerRegistration| {
        broker.rack.is_some() && !broker.is_eligible() && round.absences.is_brief(broker.id, round.now)
    };
    for (&count, brokers) in &candidates {
        if let Some(decided) = best(round, vacancy, brokers, &allowed) {
            return decided;
        }
        let waits_for_spread = count == 0 || candidates.range(count + 1..).next().is_some();
        if let Some(broker) = brokers.iter().find(is_restarting).filter(|_| waits_for_spread) {
            return Err(NoDestinationReason::Blocked(
                ReassignmentObstacle::RackUnavailable(broker.id),
            ));
        }
    }
    Err(NoDestinationReason::Blocked(obstacle(
        round,
        vacancy,
        &candidates,
    )))
}

/// Extends the partition's replica list to `factor` brokers, or as far as possible, in which case it reports the obstacle.
/// `None` if the partition must wait for other moves or for a leader.
///
/// Nobody has asked for the replicas of a topic with the default factor, so they must not leave a disk short of space.
pub(super) fn with_more_replicas(
    round: &mut BalancingRound<'_>,
    tp: TopicPartition,
    partition: &PartitionRegistration,
    factor: usize,
) -> Option<Vec<BrokerId>> {
    let is_taken = partition.is_reassigned() || round.has_moved(tp);
    let leader = partition.leader.filter(|_| !is_taken)?;
    let is_optional = round.view.image.has_default_factor(tp);
    let mut target = partition.replicas.clone();
    while target.len() < factor {
        let vacancy = ReplicaVacancy {
            tp,
            partition,
            target: &target,
            replaced: None,
        };
        let allowed = |id| !is_optional || round.allows_optional_move(tp, leader, id);
        match choose_among(round, &vacancy, allowed) {
            Ok(destination) => target.push(destination),
            Err(NoDestinationReason::Busy) => return None,
            Err(NoDestinationReason::Blocked(why)) => {
                round.stuck.push(tp, leader, why);
                break;
            }
        }
    }
    Some(target)
}

/// Chooses a broker in a rack with fewer than `below` of the staying replicas, for a reassignment that is not urgent.
pub(super) fn choose_in_emptier_rack(
    round: &BalancingRound<'_>,
    vacancy: &ReplicaVacancy<'_>,
    below: usize,
) -> Result<BrokerId, NoDestinationReason> {
    let mut candidates = candidates(round, vacancy);
    candidates.retain(|&count, _| count < below);
    let allowed = |id| {
        let from = vacancy.replaced;
        from.is_some_and(|from| round.allows_optional_move(vacancy.tp, from, id))
    };
    let decided = candidates
        .values()
        .find_map(|brokers| best(round, vacancy, brokers, allowed));
    decided.unwrap_or_else(|| {
        Err(NoDestinationReason::Blocked(obstacle(
            round,
            vacancy,
            &candidates,
        )))
    })
}

/// The brokers that could hold the replica, whether up or down.
fn candidates<'a>(round: &BalancingRound<'a>, vacancy: &ReplicaVacancy<'_>) -> CandidatesByRackCount<'a> {
    let image = round.view.image;
    // An operator who has chosen only a replication factor does not mind which replicas stay.
    let by_operator =
        operators::is_reassigning(image, vacancy.tp) && !operators::pinned(image, vacancy.tp).is_empty();
    let racks = round.placer.racks.count(vacancy.staying(round));
    let brokers = image
        .brokers
        .values()
        .filter(|broker| Some(broker.id) == vacancy.replaced || !vacancy.target.contains(&broker.id))
        .filter(|broker| !round.leaving.contains(&broker.id))
        // Keeping a replica that an operator is removing would undo their reassignment.
        .filter(|broker| !(by_operator && vacancy.partition.removing.contains(&broker.id)));
    let mut candidates = CandidatesByRackCount::new();
    for broker in brokers {
        candidates.entry(racks.beside(broker)).or_default().push(broker);
    }
    candidates
}

/// Chooses the best destination for the replica among `brokers`. Returns `None` if none can take it, even after
/// finishing the copies that it has in progress.
fn best(
    round: &BalancingRound<'_>,
    vacancy: &ReplicaVacancy<'_>,
    brokers: &[&BrokerRegistration],
    allowed: impl Fn(BrokerId) -> bool,
) -> Option<Result<BrokerId, NoDestinationReason>> {
    let ReplicaVacancy { tp, partition, .. } = *vacancy;
    let live = || {
        let live = brokers.iter().filter(|broker| broker.is_eligible());
        live.map(|broker| broker.id)
            .filter(|&id| Some(id) != vacancy.replaced)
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
    let (leader_racks, staying) = (round.leader_racks(tp), vacancy.staying(round));
    let rank = |id| resulting_leader_rank(round.view.image, &leader_racks, &staying, id);
    let ranked = live().filter(|&id| round.has_capacity(id)).filter_map(|id| {
        let (load, tie_breaker) = (round.replica_count(id), round.placer.tie_break(id));
        Some((fit(id)?, rank(id), load, tie_breaker, id))
    });
    let busy = || {
        let busy = live().filter(|&id| !round.has_capacity(id));
        busy.filter_map(|id| Some((fit(id)?, rank(id))))
    };
    let lacks_no_copy = vacancy.replaced.is_some_and(|id| partition.isr.contains(&id));
    match ranked.min() {
        // A nearly full disk must not get replicas just because the brokers with ample space are busy.
        Some((FreeSpaceRatingForReplica::Tight, ..))
            if busy().any(|(fit, _)| fit == FreeSpaceRatingForReplica::Ample) =>
        {
            Some(Err(NoDestinationReason::Busy))
        }
        // A drain can wait for the rack that should lead, but healing cannot.
        Some((fit, rank, ..)) if lacks_no_copy && busy().any(|busy| busy < (fit, rank)) => {
            Some(Err(NoDestinationReason::Busy))
        }
        Some((.., id)) => Some(Ok(id)),
        None => busy().next().map(|_| Err(NoDestinationReason::Busy)),
    }
}

/// Why none of the candidates can take the replica.
fn obstacle(
    round: &BalancingRound<'_>,
    vacancy: &ReplicaVacancy<'_>,
    candidates: &CandidatesByRackCount<'_>,
) -> ReassignmentObstacle {
    let ReplicaVacancy { tp, replaced, .. } = *vacancy;
    let others = candidates
        .values()
        .flatten()
        .filter(|broker| Some(broker.id) != replaced);
    let (live, down): (Vec<&BrokerRegistration>, Vec<_>) =
        others.copied().partition(|broker| broker.is_eligible());
    let is_destination_full = replaced.is_some_and(|id| round.without_space.contains(&(tp, id)));
    if is_destination_full || live.iter().any(|broker| round.can_open_files(broker.id)) {
        ReassignmentObstacle::NoSpace
    } else if let Some(broker) = live.first() {
        ReassignmentObstacle::FileLimit(broker.id)
    } else if let Some(broker) = down.first() {
        ReassignmentObstacle::BrokerDown(broker.id)
    } else {
        match vacancy.failed_destination() {
            Some(id) if !round.leaving.contains(&id) => ReassignmentObstacle::BrokerDown(id),
            Some(id) if operators::is_reassigning(round.view.image, tp) => {
                ReassignmentObstacle::DestinationGone(id)
            }
            _ => ReassignmentObstacle::NoBroker,
        }
    }
}
