//! Evens out load by moving one replica or leadership at a time from the most loaded broker to the least loaded.
//!
//! Balancing starts when the most loaded broker is more than 20% above the average and has at least ten more than the
//! least loaded. A smaller difference is not worth a copy, or is intentional. It stops when that broker is at most 10%
//! above the average. This hysteresis keeps it from restarting for every topic that is created or deleted. No move
//! spreads a partition less evenly over racks, or takes it away from the rack that should lead.
//!
//! Those rules can keep the most loaded broker from giving anything away, as in a rack with fewer brokers than the others. The
//! brokers of each rack are therefore also compared with one another.
//!
//! Bytes are balanced last, in the same way, if the brokers report their sizes. Large replicas move to emptier brokers,
//! and small ones move back in exchange, so that replica counts stay even.

use std::collections::{BTreeMap, BTreeSet};

use metadata::{ClusterImage, PartitionRegistration};
use protocol::{BrokerId, TopicPartition};

use super::{BalancingRound, MonotonicTime, ReplicaMoveReason};
use crate::decisions::placement::resulting_leader_rank;

/// The load differences between the most and the least loaded broker at which balancing starts and stops.
#[derive(Clone, Copy)]
struct LoadImbalanceThresholds {
    /// The difference at which balancing starts.
    start_above: u64,
    /// The difference below which balancing stops.
    stop_below: u64,
}

/// The thresholds at which the balancer starts and stops evening out the brokers' replica counts and leader counts.
const COUNTS: LoadImbalanceThresholds = LoadImbalanceThresholds {
    start_above: 10,
    stop_below: 2,
};
const BYTES: LoadImbalanceThresholds = LoadImbalanceThresholds {
    start_above: 10 << 30,
    stop_below: 1 << 30,
};
/// The maximum number of reassignments that one balancer pass starts to even out replica counts.
const MOVES: usize = 10;
/// The maximum number of reassignments that one balancer pass starts to even out disk usage. Each copies a lot of data.
const LARGE_MOVES: usize = 3;
/// The minimum size of a replica that is reassigned to even out disk usage.
const LARGE_BYTES: u64 = 64 << 20;
/// The maximum number of preferred leader changes in one balancer pass. They copy no data.
const LEADERS: usize = 100;
/// The maximum number of a broker's partitions that the balancer examines when it looks for one to move.
const MAX_PARTITIONS_EXAMINED: usize = 1_000;

/// A broker's load (its replica count, leader count or bytes on disk), paired with its id.
type BrokerLoad = (u64, BrokerId);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum LoadKind {
    Replicas,
    Leaders,
    Bytes,
}

/// Brokers whose loads are compared.
struct BrokerGroup {
    /// `None` for the whole cluster.
    rack: Option<String>,
    brokers: BTreeSet<BrokerId>,
}

#[derive(Debug, Default)]
pub(super) struct LoadBalancingState {
    /// By the kind of load and the group's rack.
    trackers: BTreeMap<(LoadKind, Option<String>), LoadImbalanceTracker>,
}

/// Tracks whether one kind of load is being balanced, with hysteresis between start and stop.
#[derive(Debug, Default)]
struct LoadImbalanceTracker {
    under_way: bool,
}

impl LoadImbalanceTracker {
    /// Returns whether the brokers' `loads` differ enough to need balancing. The result is remembered, because
    /// balancing stops at a lower threshold than it starts.
    fn needs_balancing(&mut self, loads: &[BrokerLoad], margin: LoadImbalanceThresholds) -> bool {
        let (Some((least, _)), Some((limit, _))) = (loads.iter().min(), loads.iter().max()) else {
            return false;
        };
        let total: u128 = loads.iter().map(|(load, _)| u128::from(*load)).sum();
        let (percent, threshold) = if self.under_way {
            (110, margin.stop_below)
        } else {
            (120, margin.start_above)
        };
        let above = u128::from(*limit) * loads.len() as u128 * 100 > total * percent;
        self.under_way = above && limit - least >= threshold;
        self.under_way
    }
}

impl LoadBalancingState {
    /// Starts reassignments that balance replica counts, or else leader counts, or else disk usage. A broker's disk
    /// usage is used only if it was reported after `since`.
    ///
    /// Nothing is balanced while a broker is down, except for the leaders of topics with `ottla.leader.racks` during a long
    /// outage. The next rack then has all their leaders.
    pub(super) fn even_out(
        &mut self,
        round: &mut BalancingRound<'_>,
        since: MonotonicTime,
        is_in_cooldown: impl Fn(TopicPartition, BrokerId) -> bool,
    ) {
        let image = round.view.image;
        let remaining = image
            .brokers
            .keys()
            .copied()
            .filter(|id| !round.leaving.contains(id));
        let (up, down): (BTreeSet<_>, BTreeSet<_>) = remaining.partition(|&id| round.view.is_eligible(id));
        let is_outage = !down.is_empty();
        let kinds = if !is_outage {
            &[LoadKind::Replicas, LoadKind::Leaders, LoadKind::Bytes][..]
        } else if down.iter().all(|&id| round.is_down_for_long(id)) {
            &[LoadKind::Leaders]
        } else {
            return;
        };
        let groups = broker_groups(round, up);
        for &kind in kinds {
            for BrokerGroup { rack, brokers } in &groups {
                let Some(mut loads) = loads(round, kind, brokers, since) else {
                    continue;
                };
                let (thresholds, steps) = match kind {
                    LoadKind::Replicas => (COUNTS, MOVES),
                    LoadKind::Leaders => (COUNTS, LEADERS),
                    LoadKind::Bytes => (BYTES, LARGE_MOVES),
                };
                let scope = LeaderScope {
                    is_one_rack: rack.is_some(),
                    is_outage,
                };
                let tracker = self.trackers.entry((kind, rack.clone())).or_default();
                for _ in 0..steps {
                    let has_moved = tracker.needs_balancing(&loads, thresholds)
                        && match kind {
                            LoadKind::Replicas => move_one(round, &mut loads, &is_in_cooldown),
                            LoadKind::Leaders => {
                                move_one_preferred_leader(round, &mut loads, scope, &is_in_cooldown)
                            }
                            LoadKind::Bytes => move_bytes(round, &mut loads, &is_in_cooldown),
                        };
                    if !has_moved {
                        break;
                    }
                }
                // The other groups' loads do not include these moves.
                if !round.moves.is_empty() {
                    return;
                }
            }
        }
    }
}

/// All of `brokers`, followed by those of each rack if there are several.
fn broker_groups(round: &BalancingRound<'_>, brokers: BTreeSet<BrokerId>) -> Vec<BrokerGroup> {
    let image = round.view.image;
    let mut racks: BTreeMap<&str, BTreeSet<BrokerId>> = BTreeMap::new();
    for broker in image.brokers.values() {
        if let Some(rack) = &broker.rack {
            racks.entry(rack).or_default().extend(brokers.get(&broker.id));
        }
    }
    if racks.len() < 2 {
        racks.clear();
    }
    let racks = racks.into_iter().map(|(rack, brokers)| BrokerGroup {
        rack: Some(rack.to_owned()),
        brokers,
    });
    std::iter::once(BrokerGroup { rack: None, brokers })
        .chain(racks)
        .collect()
}

/// The brokers' loads, if all are known.
fn loads(
    round: &BalancingRound<'_>,
    kind: LoadKind,
    brokers: &BTreeSet<BrokerId>,
    since: MonotonicTime,
) -> Option<Vec<BrokerLoad>> {
    let image = round.view.image;
    let preferred = |&id: &BrokerId| (image.replica_counts.preferred_leader_of(id) as u64, id);
    match kind {
        LoadKind::Replicas => Some(brokers.iter().map(|&id| (held_by(image, id), id)).collect()),
        LoadKind::Leaders => Some(brokers.iter().map(preferred).collect()),
        LoadKind::Bytes => round.view.disks.totals(brokers, since),
    }
}

fn held_by(image: &ClusterImage, broker: BrokerId) -> u64 {
    match image.partitions_by_broker.get(&broker) {
        Some(held) => held.len() as u64,
        None => 0,
    }
}

/// The partitions of the most loaded broker that can be reassigned now and for which `improves_balance` is true. The limit on
/// their number is applied last, so that partitions that are already balanced do not hide the rest.
fn movable<'a>(
    round: &BalancingRound<'a>,
    fullest: BrokerId,
    is_in_cooldown: &impl Fn(TopicPartition, BrokerId) -> bool,
    improves_balance: impl Fn(TopicPartition, &PartitionRegistration) -> bool,
) -> Vec<(TopicPartition, &'a PartitionRegistration)> {
    let held = round.view.image.partitions_by_broker.get(&fullest);
    held.into_iter()
        .flatten()
        .filter_map(|&tp| Some((tp, stable_partition(round, tp)?)))
        .filter(|&(tp, partition)| improves_balance(tp, partition) && !is_in_cooldown(tp, fullest))
        .take(MAX_PARTITIONS_EXAMINED)
        .collect()
}

/// The brokers whose load would still be below `limit` after taking one more replica or leadership.
fn destination_candidates(loads: &[BrokerLoad], limit: u64) -> BTreeSet<BrokerId> {
    let light = loads.iter().filter(|(load, _)| load + 1 < limit);
    light.map(|&(_, id)| id).collect()
}

/// Returns the partition if it has a leader, is not being reassigned, and was not already changed in this balancer pass. Its
/// ISR must be full, apart from replicas that stay on their brokers during a long outage.
fn stable_partition<'a>(round: &BalancingRound<'a>, tp: TopicPartition) -> Option<&'a PartitionRegistration> {
    let partition = round.view.image.partition(tp)?;
    let is_accounted_for = |id: &BrokerId| {
        partition.isr.contains(id) || (round.is_down_for_long(*id) && !round.leaving.contains(id))
    };
    let is_whole = partition.leader.is_some() && partition.replicas.iter().all(is_accounted_for);
    let is_taken = partition.is_reassigned() || round.has_moved(tp);
    (is_whole && !is_taken).then_some(&**partition)
}

/// Whether the replica on `from` may move to `to`.
fn fits(
    round: &BalancingRound<'_>,
    tp: TopicPartition,
    partition: &PartitionRegistration,
    from: BrokerId,
    to: BrokerId,
) -> bool {
    partition.replicas.contains(&from)
        && !partition.replicas.contains(&to)
        && round.placer.racks.keeps_spread(&partition.replicas, from, to)
        && keeps_leader_rack(round, tp, partition, from, to)
        && round.allows_optional_move(tp, from, to)
}

/// Returns the replica list with broker `from` replaced by `to`.
fn with_replica_replaced(partition: &PartitionRegistration, from: BrokerId, to: BrokerId) -> Vec<BrokerId> {
    let replace = |&id: &BrokerId| if id == from { to } else { id };
    partition.replicas.iter().map(replace).collect()
}

/// Moves the largest suitable replica from the fullest broker to one that holds fewer bytes. If the destination already
/// has at least as many replicas, a small one moves back in exchange.
fn move_bytes(
    round: &mut BalancingRound<'_>,
    loads: &mut [BrokerLoad],
    is_in_cooldown: &impl Fn(TopicPartition, BrokerId) -> bool,
) -> bool {
    loads.sort_unstable();
    let Some(&(limit, fullest)) = loads.last() else {
        return false;
    };
    let (image, disks) = (round.view.image, round.view.disks);
    let movable_to = |round: &BalancingRound<'_>, tp: TopicPartition, from: BrokerId, to: BrokerId| {
        let partition = stable_partition(round, tp).filter(|_| !is_in_cooldown(tp, from))?;
        fits(round, tp, partition, from, to).then(|| with_replica_replaced(partition, from, to))
    };
    for at in 0..loads.len() {
        let (least, emptiest) = loads[at];
        // Moving more than half the difference would only reverse the imbalance.
        let half = (limit - least) / 2;
        if half == 0 || !round.has_capacity(emptiest) {
            continue;
        }
        let mut large = disks
            .largest(fullest, LARGE_BYTES..=half)
            .into_iter()
            .take(MAX_PARTITIONS_EXAMINED);
        let found = large.find_map(|(size, tp)| Some((size, tp, movable_to(round, tp, fullest, emptiest)?)));
        let Some((size, tp, target)) = found else {
            continue;
        };
        let mut gained = size;
        if held_by(image, emptiest) >= held_by(image, fullest) {
            let held = image.partitions_by_broker.get(&emptiest);
            let mut held: Vec<_> = held
                .into_iter()
                .flatten()
                .map(|&other| (disks.replica_size(emptiest, other), other))
                .filter(|(small, other)| *small < size / 2 && *other != tp)
                .collect();
            held.sort_unstable();
            let mut small = held.into_iter().take(MAX_PARTITIONS_EXAMINED);
            let back =
                small.find_map(|(size, tp)| Some((size, tp, movable_to(round, tp, emptiest, fullest)?)));
            let Some((small, other, instead)) = back else {
                continue;
            };
            if !round.reassign(other, &instead, ReplicaMoveReason::EvenBytes) {
                continue;
            }
            gained -= small;
        }
        if round.reassign(tp, &target, ReplicaMoveReason::EvenBytes) {
            loads[at].0 += gained;
            if let Some(last) = loads.last_mut() {
                last.0 -= gained;
            }
            return true;
        }
    }
    false
}

/// Moves a replica from the fullest broker to the emptiest that can take one of its partitions.
fn move_one(
    round: &mut BalancingRound<'_>,
    loads: &mut [BrokerLoad],
    is_in_cooldown: &impl Fn(TopicPartition, BrokerId) -> bool,
) -> bool {
    loads.sort_unstable();
    let Some(&(limit, fullest)) = loads.last() else {
        return false;
    };
    let destination_candidates = destination_candidates(loads, limit);
    let candidates = movable(round, fullest, is_in_cooldown, |_, partition| {
        destination_candidates
            .iter()
            .any(|id| !partition.replicas.contains(id))
    });
    for at in 0..loads.len() {
        let (load, emptiest) = loads[at];
        if load + 1 >= limit || !round.has_capacity(emptiest) {
            continue;
        }
        // Prefer to move follower replicas, because moving a leader is more disruptive.
        let mut fitting: Vec<_> = candidates
            .iter()
            .filter(|(tp, partition)| fits(round, *tp, partition, fullest, emptiest))
            .collect();
        fitting.sort_by_key(|(tp, partition)| (partition.preferred_leader() == Some(fullest), *tp));
        let Some((tp, partition)) = fitting.first() else {
            continue;
        };
        let target = with_replica_replaced(partition, fullest, emptiest);
        if round.reassign(*tp, &target, ReplicaMoveReason::EvenReplicas) {
            loads[at].0 += 1;
            if let Some(last) = loads.last_mut() {
                last.0 -= 1;
            }
            return true;
        }
    }
    false
}

/// Whether the partition still has a replica in its best leader rack after the reassignment.
fn keeps_leader_rack(
    round: &BalancingRound<'_>,
    tp: TopicPartition,
    partition: &PartitionRegistration,
    from: BrokerId,
    to: BrokerId,
) -> bool {
    let racks = round.leader_racks(tp);
    let staying: Vec<_> = partition
        .replicas
        .iter()
        .copied()
        .filter(|&id| id != from)
        .collect();
    let rank = |added| resulting_leader_rank(round.view.image, &racks, &staying, added);
    rank(to) <= rank(from)
}

/// Which leaderships may change between the brokers of a group.
#[derive(Clone, Copy)]
struct LeaderScope {
    is_one_rack: bool,
    is_outage: bool,
}

impl LeaderScope {
    /// Leadership moves only between brokers of equal rank. In a listed rack, only that rack's own loads count.
    fn allows(self, image: &ClusterImage, leader_racks: &[&str], from: BrokerId, to: BrokerId) -> bool {
        let is_unlisted = |id| image.leader_rank(leader_racks, id) == leader_racks.len();
        if leader_racks.is_empty() {
            !self.is_outage
        } else {
            self.is_one_rack || (is_unlisted(from) && is_unlisted(to))
        }
    }
}

/// Changes the preferred leader of one partition, away from the broker that is preferred for the most partitions.
fn move_one_preferred_leader(
    round: &mut BalancingRound<'_>,
    loads: &mut [BrokerLoad],
    scope: LeaderScope,
    is_in_cooldown: &impl Fn(TopicPartition, BrokerId) -> bool,
) -> bool {
    loads.sort_unstable();
    let Some(&(limit, busiest)) = loads.last() else {
        return false;
    };
    let destination_candidates = destination_candidates(loads, limit);
    let can_lead = |round: &BalancingRound<'_>, tp, partition: &PartitionRegistration, id: BrokerId| {
        partition.isr.contains(&id) && scope.allows(round.view.image, &round.leader_racks(tp), busiest, id)
    };
    let candidates = movable(round, busiest, is_in_cooldown, |tp, partition| {
        let mut lighter = partition
            .replicas
            .iter()
            .filter(|id| destination_candidates.contains(id));
        partition.preferred_leader() == Some(busiest) && lighter.any(|&id| can_lead(round, tp, partition, id))
    });
    for at in 0..loads.len() {
        let (load, least_loaded) = loads[at];
        if load + 1 >= limit {
            continue;
        }
        let holds = |(tp, partition): &&(TopicPartition, &PartitionRegistration)| {
            can_lead(round, *tp, partition, least_loaded)
        };
        let Some((tp, partition)) = candidates.iter().find(holds) else {
            continue;
        };
        let mut target = partition.replicas.clone();
        if let Some(position) = target.iter().position(|&id| id == least_loaded) {
            target.swap(0, position);
        }
        if round.reassign(*tp, &target, ReplicaMoveReason::EvenLeaders) {
            loads[at].0 += 1;
            if let Some(last) = loads.last_mut() {
                last.0 -= 1;
            }
            return true;
        }
    }
    false
}
