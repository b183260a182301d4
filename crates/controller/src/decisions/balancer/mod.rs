//! Keeps partitions fully replicated, spread over racks, and brokers evenly filled.
//!
//! ```text
//! Balancer::tick(view, now)
//!   absences         which brokers have been down for longer than ottla.replica.recovery.delay.ms
//!   recovery         replaces replicas on brokers that are gone, unregistered or drained, and destinations that failed
//!   internal_topics  adds the replicas that internal topics did not get at their creation
//!   growth           adds the replicas that topics with the default replication factor lack
//!   racks            moves replicas from a rack that has too many of a partition's
//!   leader_racks     sorts replica lists by ottla.leader.racks
//!   evenness         only while nothing is copied and no broker is down: evens out replicas, leaders and bytes
//! ```
//!
//! Every move is an ordinary reassignment that can be listed, cancelled and throttled. Its reason, and the brokers
//! that an operator named, are in the metadata log ([`metadata::AssignmentOrigin`]). A new active controller
//! therefore starts with an empty [`Balancer`] and still knows which moves it may change.

mod absences;
mod destinations;
mod evenness;
mod growth;
mod internal_topics;
mod leader_racks;
mod operators;
mod racks;
mod recovery;
mod report;
mod round;
mod stalls;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use metadata::{
    BrokerRegistration, ClusterImage, InternalTopicFactors, configs::BalancerSettings, delta::ImageDelta,
};
use protocol::{BrokerId, TopicPartition, grpc::v1::Register};

use self::absences::DowntimeTracker;
use self::operators::ManualAssignmentsToDownBrokers;
pub use self::report::{
    BalancerStatus, DownBroker, ReassignmentObstacle, ReplicaMove, ReplicaMoveReason, StuckReassignment,
};
use self::round::BalancingRound;
pub use self::stalls::stalled_reassignments;
use super::{ControllerResult, DecisionContext, MonotonicTime};

/// How long the balancer leaves a replica or leadership on its new broker before it may move it again, in milliseconds.
const MOVE_COOLDOWN_MS: u64 = 3_600_000;
/// How long the balancer avoids assigning a partition to a broker whose disk filled up while copying it, if that broker
/// does not report its free space.
const FULL_BROKER_BACKOFF_MS: u64 = 600_000;

/// The balancer's in-memory state, which lasts for one term of this controller as the active controller.
#[derive(Debug, Default)]
pub struct Balancer {
    absences: DowntimeTracker,
    /// The brokers that have not been up since this controller became active, and are still expected.
    awaited: BTreeSet<BrokerId>,
    named_while_down: ManualAssignmentsToDownBrokers,
    /// Replicas and leaderships that were moved for balance, and the time until which they may not move again.
    cooldowns: BTreeMap<(TopicPartition, BrokerId), MonotonicTime>,
    /// Destinations that ran out of space, and until when they are not tried again.
    avoided: BTreeMap<(TopicPartition, BrokerId), MonotonicTime>,
    /// Partitions with a replica outside the ISR.
    under_replicated: BTreeSet<TopicPartition>,
    configured_factors: internal_topics::ConfiguredFactors,
    short_topics: growth::ShortTopics,
    racks: racks::RackAwarenessTracker,
    leader_racks: leader_racks::LeaderRackTracker,
    evenness: evenness::LoadBalancingState,
    stuck: Vec<StuckReassignment>,
    /// When a reassignment was last seen copying a replica. Disk usage that brokers reported before then is stale.
    copied_at: MonotonicTime,
    /// The metadata image that the previous balancer pass saw.
    seen: ClusterImage,
}

impl Balancer {
    /// The balancer of a controller that has become active at `image`. The whole cluster may be starting, as it does for a migration.
    pub fn awaiting(image: &ClusterImage) -> Self {
        Self {
            awaited: image.brokers.keys().copied().collect(),
            ..Self::default()
        }
    }

    /// Notes the settings that a broker reports when it opens its session.
    pub fn on_register(&mut self, broker: BrokerId, register: &Register) {
        let factors = InternalTopicFactors {
            offsets: register.offsets_topic_replication_factor,
            transactions: register.transaction_state_replication_factor,
        };
        self.configured_factors.note(broker, factors);
    }

    /// Runs one balancer pass, which decides which reassignments to start, redirect or cancel now. `seed` breaks ties.
    pub fn tick(
        &mut self,
        view: DecisionContext<'_>,
        now: MonotonicTime,
        seed: u64,
    ) -> ControllerResult<Vec<ReplicaMove>> {
        let image = view.image;
        let settings = BalancerSettings::resolve(image, view.defaults);
        self.absences.observe(image, settings.recovery_delay, now);
        self.cooldowns.retain(|_, until| now < *until);
        self.avoided.retain(|_, until| now < *until);
        self.follow_changes(image, now);

        let mut round = BalancingRound::new(view, &self.absences, &self.avoided, now, seed);
        for (broker, obstacle) in self.absences.not_replaced(image, now) {
            round.report_all_stuck(broker, obstacle);
        }
        self.awaited.retain(|id| {
            let is_late = |broker: &Arc<BrokerRegistration>| {
                broker.fenced || !self.configured_factors.has_reported(*id)
            };
            image.brokers.get(id).is_some_and(is_late)
                && !round.leaving.contains(id)
                && self.absences.is_brief(*id, now)
        });
        if view.disks.is_complete(image) {
            for &tp in self
                .under_replicated
                .iter()
                .filter(|tp| !image.reassigned.contains(*tp))
            {
                round.placer.space.reserve_for_lagging_replicas(tp);
            }
            recovery::recover(&mut round, &self.named_while_down);
            // These moves would otherwise avoid a broker that is merely late, and more moves would then have to even that out.
            if self.awaited.is_empty() {
                internal_topics::raise(&mut round, &self.configured_factors);
                if settings.even_out {
                    self.short_topics.grow(&mut round);
                }
                self.racks.restore(&mut round, settings.even_out);
            }
            self.leader_racks.sort(&mut round);
            if settings.even_out && round.moves.is_empty() && !round.is_copying() {
                let cooldowns = &self.cooldowns;
                let is_in_cooldown = |tp, broker| {
                    cooldowns.contains_key(&(tp, broker)) || operators::is_pinned(image, tp, broker)
                };
                self.evenness.even_out(&mut round, self.copied_at, is_in_cooldown);
            }
        }
        if round.is_copying() {
            self.copied_at = now;
        }
        let BalancingRound {
            moves,
            records,
            stuck,
            without_space,
            ..
        } = round;
        self.stuck = stuck.into_vec();
        let unpredictable = without_space
            .into_iter()
            .filter(|(_, broker)| !view.disks.reports_space(*broker));
        self.avoided
            .extend(unpredictable.map(|copy| (copy, now.plus(FULL_BROKER_BACKOFF_MS))));
        self.start_cooldown(&moves, now);
        ControllerResult {
            records,
            reply: moves,
        }
    }

    /// Updates the per-partition state from the metadata changes since the last balancer pass. The cost is proportional
    /// to those changes.
    fn follow_changes(&mut self, image: &ClusterImage, now: MonotonicTime) {
        let delta = ImageDelta::between(&self.seen, image);
        if !delta.removed_topics.is_empty() {
            self.under_replicated
                .retain(|tp| !delta.removed_topics.contains(&tp.topic_id));
        }
        self.leader_racks.follow_settings(&delta, &self.seen, image);
        let grace_ends = now.plus(self.absences.grace_period_ms());
        for (tp, partition) in delta.changed_partitions() {
            if partition.isr.len() < partition.replicas.len() {
                self.under_replicated.insert(tp);
            } else {
                self.under_replicated.remove(&tp);
            }
            self.short_topics.observe(image, tp, partition);
            let before = self.seen.partition(tp);
            if before.is_none_or(|before| {
                before.replicas != partition.replicas || before.removing != partition.removing
            }) {
                self.racks.recheck(tp);
            }
            self.leader_racks.recheck(tp);
            self.named_while_down.observe(&self.seen, image, tp, grace_ends);
        }
        self.named_while_down.expire(image, now);
        self.seen = image.clone();
    }

    fn start_cooldown(&mut self, moves: &[ReplicaMove], now: MonotonicTime) {
        for moved in moves {
            let got = match moved.reason {
                ReplicaMoveReason::EvenReplicas | ReplicaMoveReason::EvenBytes => {
                    moved.to.iter().find(|id| !moved.from.contains(id))
                }
                ReplicaMoveReason::EvenLeaders => moved.to.first(),
                _ => None,
            };
            if let Some(&broker) = got {
                self.cooldowns
                    .insert((moved.partition, broker), now.plus(MOVE_COOLDOWN_MS));
            }
        }
    }

    /// Builds the balancer's status report for operators. See also [`stalled_reassignments`].
    pub fn report(&self, view: DecisionContext<'_>, now: MonotonicTime) -> BalancerStatus {
        let image = view.image;
        let mut balance = BalancerStatus {
            absent: self.absences.report(now),
            unregistered: absences::unregistered(image).collect(),
            stuck: self.stuck.clone(),
            ..BalancerStatus::default()
        };
        for &tp in &image.reassigned {
            let Some((partition, reason)) = image.partition(tp).zip(operators::automatic_reason(image, tp))
            else {
                continue;
            };
            balance.moves.push(ReplicaMove {
                partition: tp,
                from: partition.original(),
                to: partition.target(),
                reason,
            });
            let adding = partition.adding.iter().copied();
            let full: Vec<_> = adding
                .filter(|&id| !partition.isr.contains(&id) && view.disks.full.holds(partition, id))
                .collect();
            if !full.is_empty() {
                balance.lack_room.insert(tp, full);
            }
        }
        balance
    }
}
