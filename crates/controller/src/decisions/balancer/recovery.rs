//! Replaces replicas on brokers that are gone, unregistered or drained, and destinations that are down or out of space.

use std::collections::BTreeSet;

use metadata::{PartitionRegistration, configs::is_drained};
use protocol::{BrokerId, TopicPartition};

use super::destinations::{self, NoDestinationReason, ReplicaVacancy};
use super::operators::{self, ManualAssignmentsToDownBrokers};
use super::{BalancingRound, ReassignmentObstacle, ReplicaMoveReason};
use crate::decisions::default_factor::shrunk_for_drain;

/// Starts as many reassignments off lost or drained brokers as the destination brokers have capacity for. Partitions
/// with the smallest ISR go first.
pub(super) fn recover(round: &mut BalancingRound<'_>, named_while_down: &ManualAssignmentsToDownBrokers) {
    let image = round.view.image;
    let on_leaving = round
        .leaving
        .iter()
        .filter_map(|id| image.partitions_by_broker.get(id));
    let work: BTreeSet<(usize, TopicPartition)> = on_leaving
        .flatten()
        .chain(&image.reassigned)
        .filter_map(|&tp| Some((image.partition(tp)?.isr.len(), tp)))
        .collect();
    for (_, tp) in work {
        let Some(partition) = image.partition(tp) else {
            continue;
        };
        if is_obsolete(round, tp, partition) {
            round.reassign(tp, &partition.original(), ReplicaMoveReason::Returned);
        } else {
            repair(round, tp, partition, named_while_down);
        }
    }
}

/// Whether the balancer's reassignment is no longer needed, because the broker being replaced has returned and is in
/// sync before its replacement.
fn is_obsolete(round: &BalancingRound<'_>, tp: TopicPartition, partition: &PartitionRegistration) -> bool {
    let in_sync = |id: &BrokerId| partition.isr.contains(id);
    let is_back = |id: &BrokerId| in_sync(id) && !round.leaving.contains(id);
    !partition.removing.is_empty()
        && operators::automatic_reason(round.view.image, tp) == Some(ReplicaMoveReason::Recovery)
        && partition.removing.iter().all(is_back)
        && !partition.adding.iter().any(in_sync)
}

/// Replaces as many of the partition's unusable replicas as possible, and reports the others.
fn repair(
    round: &mut BalancingRound<'_>,
    tp: TopicPartition,
    partition: &PartitionRegistration,
    named_while_down: &ManualAssignmentsToDownBrokers,
) {
    let (before, original) = (partition.target(), partition.original());
    let mut unusable = before.clone();
    unusable.retain(|&id| must_be_replaced(round, tp, partition, id, named_while_down));
    for &id in &before {
        if overrides_drain(round, tp, id) {
            unusable.retain(|&other| other != id);
            round
                .stuck
                .push(tp, id, ReassignmentObstacle::PinnedToDrained(id));
        }
    }
    if partition.leader.is_none() {
        for id in unusable {
            round.stuck.push(tp, id, ReassignmentObstacle::NoLeader);
        }
        return;
    }
    let drained = unusable.iter().find(|&&id| is_drained(round.view.image, id));
    if let Some(fewer) = drained.and_then(|&id| shrunk_for_drain(round.view, tp, id)) {
        round.reassign(tp, &fewer, ReplicaMoveReason::Drain);
        return;
    }
    // Growth starts again with the brokers that can take a replica then.
    if !unusable.is_empty()
        && round.view.image.is_growing_to_default(tp)
        && original
            .iter()
            .all(|id| partition.isr.contains(id) && !unusable.contains(id))
    {
        round.reassign(tp, &original, ReplicaMoveReason::Withdrawn);
        return;
    }
    let in_progress = operators::automatic_reason(round.view.image, tp).filter(|_| partition.is_reassigned());
    let mut target = before.clone();
    for replaced in unusable {
        // Only the balancer's own moves are withdrawn, by restoring the replica that was being removed.
        let source = original.iter().copied().find(|id| !target.contains(id));
        let source = source.filter(|_| partition.adding.contains(&replaced));
        let withdrawal = source.filter(|_| in_progress.is_some());
        let instead = if withdrawal.is_some() && in_progress.is_some_and(ReplicaMoveReason::is_optional) {
            withdrawal
        } else {
            let vacancy = ReplicaVacancy {
                tp,
                partition,
                target: &target,
                replaced: Some(replaced),
            };
            let chosen = destinations::choose(round, &vacancy);
            match chosen.or_else(|none| keep_removed_replica(round, &vacancy, none).ok_or(none)) {
                Ok(destination) => Some(destination),
                Err(none) => {
                    if let NoDestinationReason::Blocked(why) = none {
                        round.stuck.push(tp, source.unwrap_or(replaced), why);
                    }
                    // A copy that cannot complete would only fill its broker.
                    withdrawal.filter(|_| round.without_space.contains(&(tp, replaced)))
                }
            }
        };
        if let Some((place, instead)) = target.iter_mut().find(|id| **id == replaced).zip(instead) {
            *place = instead;
        }
    }
    if target != before {
        let reason = reason(round, &original, &target, in_progress);
        round.reassign(tp, &target, reason);
    }
}

/// Whether the replica stays on a drained broker because an operator put it there during the drain. It is still
/// replaced once the broker is gone.
fn overrides_drain(round: &BalancingRound<'_>, tp: TopicPartition, id: BrokerId) -> bool {
    let image = round.view.image;
    let is_gone = || {
        let broker = image.brokers.get(&id);
        broker.is_none_or(|broker| broker.fenced && !round.absences.is_brief(id, round.now))
    };
    operators::named_while_drained(image, tp).contains(&id) && is_drained(image, id) && !is_gone()
}

/// Keeps a replica that an operator's reassignment is removing, as the replacement for a lost replica. This applies
/// only if no other broker can take the replica and the reassignment has nothing left to copy, because the reassignment
/// would otherwise never complete.
fn keep_removed_replica(
    round: &BalancingRound<'_>,
    vacancy: &ReplicaVacancy<'_>,
    none: NoDestinationReason,
) -> Option<BrokerId> {
    let partition = vacancy.partition;
    let is_temporary = matches!(
        none,
        NoDestinationReason::Busy | NoDestinationReason::Blocked(ReassignmentObstacle::RackUnavailable(_))
    );
    let is_copying = |id: &BrokerId| !partition.isr.contains(id) && round.view.is_eligible(*id);
    if is_temporary || vacancy.failed_destination().is_some() || partition.adding.iter().any(is_copying) {
        return None;
    }
    let mut removing = partition.removing.iter().copied();
    removing
        .find(|id| partition.isr.contains(id) && !round.leaving.contains(id) && !vacancy.target.contains(id))
}

/// Whether a broker among the partition's target replicas must be replaced.
fn must_be_replaced(
    round: &BalancingRound<'_>,
    tp: TopicPartition,
    partition: &PartitionRegistration,
    id: BrokerId,
    named_while_down: &ManualAssignmentsToDownBrokers,
) -> bool {
    let image = round.view.image;
    let is_new = |id: &BrokerId| {
        partition.adding.contains(id) && !partition.isr.contains(id) && !partition.elr.contains(id)
    };
    let is_named = || operators::is_reassigning(image, tp) && operators::is_pinned(image, tp, id);
    let Some(broker) = image.brokers.get(&id).filter(|_| !is_drained(image, id)) else {
        // Unregistering and draining are operators' requests too.
        return round.leaving.contains(&id);
    };
    if !round.leaving.contains(&id) {
        let has_failed = || {
            round.without_space.contains(&(tp, id))
                || round.absences.is_lost_destination(id, round.now)
                || (!broker.fenced && image.is_replica_offline(partition, id))
        };
        return is_new(&id) && has_failed() && !is_named();
    }
    if let Some(grace_ends) = named_while_down.grace_ends(tp, id) {
        let mut adding = partition.adding.iter();
        let is_copying = adding.any(|new| is_new(new) && round.view.is_eligible(*new));
        if round.now < grace_ends || is_copying {
            return false;
        }
    }
    // Wait for a destination that an operator chose, unless that blocks the partition's recovery.
    let needs_healing = || partition.original().iter().any(|id| round.leaving.contains(id));
    !(is_new(&id) && is_named()) || needs_healing()
}

fn reason(
    round: &BalancingRound<'_>,
    original: &[BrokerId],
    target: &[BrokerId],
    in_progress: Option<ReplicaMoveReason>,
) -> ReplicaMoveReason {
    if target.len() == original.len() && target.iter().all(|id| original.contains(id)) {
        return ReplicaMoveReason::Withdrawn;
    }
    let mut removed = original.iter().filter(|id| !target.contains(id));
    match removed.find(|id| round.leaving.contains(id)) {
        Some(&id) if is_drained(round.view.image, id) => ReplicaMoveReason::Drain,
        Some(_) => ReplicaMoveReason::Recovery,
        None => in_progress.unwrap_or(ReplicaMoveReason::Recovery),
    }
}
