//! One pass of the balancer: its inputs, and the reassignments that it has started so far.

use std::collections::{BTreeMap, BTreeSet};

use metadata::{AssignmentOrigin, configs::is_drained};
use protocol::grpc::v1::{MetadataRecord, MoveReason};
use protocol::{BrokerId, TopicPartition};

use super::absences::DowntimeTracker;
use super::report::StuckReassignmentList;
use super::{ReassignmentObstacle, ReplicaMove, ReplicaMoveReason, operators};
use crate::decisions::{
    DecisionContext, MonotonicTime, ReplicaPlacer, free_space::copies_without_space, reassignments::reassign,
};

/// The maximum number of replicas that reassignments copy to one broker at a time: enough to keep its disk busy, and
/// few enough that each finishes soon.
const COPIES_PER_BROKER: usize = 10;

pub(super) struct BalancingRound<'a> {
    pub(super) view: DecisionContext<'a>,
    pub(super) now: MonotonicTime,
    pub(super) absences: &'a DowntimeTracker,
    pub(super) placer: ReplicaPlacer<'a>,
    /// The brokers that replicas must leave: those that are unregistered, drained, or down for longer than
    /// `ottla.replica.recovery.delay.ms`.
    pub(super) leaving: BTreeSet<BrokerId>,
    /// The replicas being copied by reassignments that do not fit on their destination broker's disk.
    pub(super) without_space: BTreeSet<(TopicPartition, BrokerId)>,
    avoided: &'a BTreeMap<(TopicPartition, BrokerId), MonotonicTime>,
    /// The number of replicas that each destination broker is actively copying, including those of reassignments that
    /// operators started.
    copies: BTreeMap<BrokerId, usize>,
    /// The number of replicas newly assigned to each broker in this balancing round. The metadata image does not
    /// include them yet.
    added: BTreeMap<BrokerId, usize>,
    moved: BTreeSet<TopicPartition>,
    pub(super) moves: Vec<ReplicaMove>,
    pub(super) records: Vec<MetadataRecord>,
    pub(super) stuck: StuckReassignmentList,
}

impl<'a> BalancingRound<'a> {
    pub(super) fn new(
        view: DecisionContext<'a>,
        absences: &'a DowntimeTracker,
        avoided: &'a BTreeMap<(TopicPartition, BrokerId), MonotonicTime>,
        now: MonotonicTime,
        seed: u64,
    ) -> Self {
        let image = view.image;
        let drained = image.brokers.keys().copied().filter(|&id| is_drained(image, id));
        let without_space = copies_without_space(view);
        let placer = ReplicaPlacer::new(view, seed);
        // A stalled copy takes no slot, or ten of them would block all recovery onto their broker.
        let mut copies = BTreeMap::new();
        for &tp in &image.reassigned {
            let Some(partition) = image.partition(tp).filter(|partition| partition.leader.is_some()) else {
                continue;
            };
            for &id in partition.adding.iter().filter(|id| !partition.isr.contains(id)) {
                let lacks_room = view.disks.full.holds(partition, id) || placer.space.held.contains(id, tp);
                if !image.is_replica_offline(partition, id) && !lacks_room {
                    *copies.entry(id).or_default() += 1;
                }
            }
        }
        Self {
            view,
            now,
            absences,
            placer,
            leaving: absences.gone(image).chain(drained).collect(),
            without_space,
            avoided,
            copies,
            added: BTreeMap::new(),
            moved: BTreeSet::new(),
            moves: Vec::new(),
            records: Vec::new(),
            stuck: StuckReassignmentList::default(),
        }
    }

    /// Starts or redirects the partition's reassignment. Returns whether it produced a record.
    pub(super) fn reassign(
        &mut self,
        tp: TopicPartition,
        target: &[BrokerId],
        reason: ReplicaMoveReason,
    ) -> bool {
        let image = self.view.image;
        // The view does not include this round's decisions, so a second record would contradict the first.
        let Some(partition) = image.partition(tp).filter(|_| !self.has_moved(tp)) else {
            return false;
        };
        let origin = match reason.to_record() {
            None => image.assignment_origins.get(&tp).cloned(),
            Some(recorded) => Some(AssignmentOrigin {
                // An operator's reassignment remains the operator's when one of its brokers is replaced, so the balancer
                // never cancels it.
                reason: if operators::is_reassigning(image, tp) {
                    MoveReason::Operator
                } else {
                    recorded
                },
                pinned: operators::pinned(image, tp),
                named_while_drained: operators::named_while_drained(image, tp).to_vec(),
                factor: image.partition_factor_origin(tp),
            }),
        };
        match reassign(self.view, tp, target, origin, &mut self.placer) {
            Ok(Some(record)) => {
                for &new in target.iter().filter(|id| !partition.replicas.contains(id)) {
                    *self.copies.entry(new).or_default() += 1;
                    *self.added.entry(new).or_default() += 1;
                }
                self.records.push(record);
                self.moved.insert(tp);
                self.moves.push(ReplicaMove {
                    partition: tp,
                    from: partition.target(),
                    to: target.to_vec(),
                    reason,
                });
                true
            }
            Ok(None) => false,
            Err(error) => {
                tracing::debug!(%tp, %error, "the automatic partition balancer cannot move a replica");
                false
            }
        }
    }

    pub(super) fn has_moved(&self, tp: TopicPartition) -> bool {
        self.moved.contains(&tp)
    }

    /// The racks that should lead the partition, best first.
    pub(super) fn leader_racks(&self, tp: TopicPartition) -> Vec<&'a str> {
        let image = self.view.image;
        let topic = image.topics.get(&tp.topic_id);
        topic.map_or_else(Vec::new, |topic| image.leader_racks(topic.name.as_str()))
    }

    /// Whether the broker is down and no longer expected back soon. Its replicas may still stay, as during an outage.
    pub(super) fn is_down_for_long(&self, broker: BrokerId) -> bool {
        let is_fenced = self
            .view
            .image
            .brokers
            .get(&broker)
            .is_none_or(|broker| broker.fenced);
        is_fenced && !self.absences.is_brief(broker, self.now)
    }

    pub(super) fn is_copying(&self) -> bool {
        !self.copies.is_empty()
    }

    /// Whether a broker is below its limit of concurrent replica copies, so that it can be the destination of another
    /// reassignment.
    pub(super) fn has_capacity(&self, broker: BrokerId) -> bool {
        let copies = self.copies.get(&broker);
        copies.is_none_or(|&copies| copies < COPIES_PER_BROKER)
    }

    /// Whether every broker uses less than half of its concurrent copies, so that a drain or a rebuild could start at once.
    pub(super) fn has_spare_capacity(&self) -> bool {
        self.copies.values().all(|&copies| copies < COPIES_PER_BROKER / 2)
    }

    /// The number of replicas on the broker, including those assigned to it in this balancing round.
    pub(super) fn replica_count(&self, broker: BrokerId) -> usize {
        let held = match self.view.image.partitions_by_broker.get(&broker) {
            Some(held) => held.len(),
            None => 0,
        };
        held + self.added.get(&broker).copied().unwrap_or(0)
    }

    /// Whether the broker's file limit allows one more replica.
    pub(super) fn can_open_files(&self, broker: BrokerId) -> bool {
        self.view
            .replica_limits
            .allows(broker, self.replica_count(broker) + 1)
    }

    pub(super) fn is_avoided(&self, tp: TopicPartition, broker: BrokerId) -> bool {
        self.avoided.contains_key(&(tp, broker))
    }

    /// Whether a move that is not urgent may take the partition's replica from one broker to another.
    pub(super) fn allows_optional_move(&self, tp: TopicPartition, from: BrokerId, to: BrokerId) -> bool {
        self.can_open_files(to)
            && !self.is_avoided(tp, to)
            && self.placer.space.allows_optional_move(tp, from, to)
    }

    /// Reports that none of the broker's replicas can leave it.
    pub(super) fn report_all_stuck(&mut self, broker: BrokerId, why: ReassignmentObstacle) {
        for &tp in self
            .view
            .image
            .partitions_by_broker
            .get(&broker)
            .into_iter()
            .flatten()
        {
            if !self.stuck.push(tp, broker, why) {
                break;
            }
        }
    }
}
