//! Sorts replica lists by `ottla.leader.racks`, which copies nothing.
//!
//! Elections know nothing of the preference. They take the first in-sync replica, and leadership returns to the first replica
//! as it always does. Pinned replicas are sorted too, because tools write their lists in any order, and a topic that must keep
//! its order can have an empty preference.

use std::collections::{BTreeMap, BTreeSet};

use metadata::configs::LEADER_RACKS_KEY;
use metadata::delta::ImageDelta;
use metadata::{ClusterImage, ConfigResource};
use protocol::{BrokerId, TopicPartition};

use super::{BalancingRound, ReplicaMoveReason};
use crate::decisions::elections::all_partitions;

/// The maximum number of replica lists that one balancer pass sorts.
const SORTED_PER_PASS: usize = 1_000;

#[derive(Debug, Default)]
pub(super) struct LeaderRackTracker {
    /// Each broker's rack, and whether it has been down for long, as of the last balancer pass.
    brokers: BTreeMap<BrokerId, (Option<String>, bool)>,
    /// Partitions whose order may be wrong. Only these are checked.
    suspects: BTreeSet<TopicPartition>,
}

impl LeaderRackTracker {
    pub(super) fn recheck(&mut self, tp: TopicPartition) {
        self.suspects.insert(tp);
    }

    /// Marks the partitions whose preference differs between the two images.
    pub(super) fn follow_settings(
        &mut self,
        delta: &ImageDelta,
        before: &ClusterImage,
        image: &ClusterImage,
    ) {
        for resource in &delta.changed_configs {
            if before.config(resource, LEADER_RACKS_KEY) == image.config(resource, LEADER_RACKS_KEY) {
                continue;
            }
            if let ConfigResource::Topic(name) = resource {
                let topic = image.topic(name.as_str()).into_iter();
                self.suspects.extend(topic.flat_map(|topic| {
                    let indexes = topic.partitions.keys();
                    indexes.map(|&index| TopicPartition::new(topic.id, index))
                }));
            } else {
                self.suspects.extend(all_partitions(image));
            }
        }
    }

    /// Sorts the replica lists that are out of order. One that must wait is checked again when its partition changes.
    pub(super) fn sort(&mut self, round: &mut BalancingRound<'_>) {
        self.follow_brokers(round);
        let mut sorted = 0;
        while sorted < SORTED_PER_PASS
            && let Some(tp) = self.suspects.pop_first()
        {
            if let Some(order) = better_order(round, tp) {
                sorted += usize::from(round.reassign(tp, &order, ReplicaMoveReason::LeaderRacks));
            }
        }
    }

    fn follow_brokers(&mut self, round: &BalancingRound<'_>) {
        let image = round.view.image;
        let brokers = image.brokers.values();
        let brokers: BTreeMap<_, _> = brokers
            .map(|broker| {
                (
                    broker.id,
                    (broker.rack.clone(), round.is_down_for_long(broker.id)),
                )
            })
            .collect();
        let changed = brokers
            .iter()
            .filter(|(id, now)| self.brokers.get(id) != Some(now));
        let held = changed.filter_map(|(id, _)| image.partitions_by_broker.get(id));
        self.suspects.extend(held.flatten().copied());
        self.brokers = brokers;
    }
}

/// The partition's replicas in the order of its preference, if they are in another and may change now.
///
/// Brokers that have been down for long go last. The next rack then has the preferred leaders, which can be balanced. A
/// replica comes first only once it is in sync, so a restart or a new active controller changes no order.
fn better_order(round: &BalancingRound<'_>, tp: TopicPartition) -> Option<Vec<BrokerId>> {
    let image = round.view.image;
    let racks = round.leader_racks(tp);
    let partition = image.partition(tp).filter(|_| !racks.is_empty())?;
    if partition.is_reassigned() {
        return None;
    }
    let mut order = partition.replicas.clone();
    order.sort_by_key(|&id| (round.is_down_for_long(id), image.leader_rank(&racks, id)));
    (order != partition.replicas && partition.isr.contains(&order[0])).then_some(order)
}
