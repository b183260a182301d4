//! Keeps partitions on enough brokers, and brokers evenly filled, without being asked: replicas of brokers that are
//! gone or drained are built elsewhere, and a broker that joins gets its share.
//!
//! ```text
//! Balancer::tick(view, now)
//!   absences   who has been away for longer than ottla.replica.recovery.delay.ms
//!   recovery   replicas that are to leave such brokers, the fewest copies first
//!   evenness   only then, and while nobody is away: replicas, leaders and bytes of the fullest broker to the emptiest
//! ```
//!
//! Everything it does is a reassignment like an operator's: it can be seen, cancelled and throttled as such. It keeps
//! nothing that matters: a new controller begins with an empty [`Balancer`] and finds the same work to do.

mod absences;
mod evenness;
mod recovery;
mod report;
mod sizes;

use std::collections::{BTreeMap, BTreeSet};

use metadata::{
    ClusterImage,
    configs::{BalancerSettings, is_drained},
    delta::ImageDelta,
};
use protocol::{
    BrokerId, TopicPartition,
    features::REASSIGNMENT,
    grpc::v1::{MetadataRecord, ReplicaBytes},
};

use self::absences::Absences;
pub use self::report::{Absent, Balance, Move, Reason, Stuck};
use super::{FullDirectories, Now, Outcome, Placer, View, reassignments::reassign};

/// Replicas that are built on one broker at a time: enough to keep its disk busy, few enough that a partition is soon
/// whole.
const COPIES_PER_BROKER: usize = 10;
/// How long a replica, or a leadership, stays with the broker that got it for evenness' sake, or from an operator.
const REST_MS: u64 = 3_600_000;

/// The balancer's memory, which lasts as long as one claim.
#[derive(Debug, Default)]
pub struct Balancer {
    absences: Absences,
    /// What was begun here and is under way.
    begun: BTreeMap<TopicPartition, Move>,
    /// What brokers got for evenness' sake, or from an operator, and until when it stays with them.
    resting: BTreeMap<(TopicPartition, BrokerId), Now>,
    evenness: evenness::Evenness,
    stuck: Vec<Stuck>,
    sizes: sizes::Sizes,
    /// When something was being copied last: what brokers held before is no measure any more.
    copied_at: Now,
    /// The cluster at the last round.
    seen: Option<ClusterImage>,
}

/// One round in the making.
struct Round<'a> {
    view: View<'a>,
    placer: Placer,
    /// Brokers that replicas are to leave: gone for long, or drained.
    leaving: BTreeSet<BrokerId>,
    /// Brokers with a full disk.
    full: BTreeSet<BrokerId>,
    /// Replicas that are being built, by broker.
    copies: BTreeMap<BrokerId, usize>,
    moves: Vec<Move>,
    records: Vec<MetadataRecord>,
}

impl Balancer {
    /// What there is to move now, to brokers whose disks are not `full`. `seed` decides ties.
    pub fn tick(
        &mut self,
        view: View<'_>,
        full: &FullDirectories,
        now: Now,
        seed: u64,
    ) -> Outcome<Vec<Move>> {
        let settings = BalancerSettings::resolve(view.image, view.defaults);
        self.absences.observe(view.image, settings.recovery_delay, now);
        self.resting.retain(|_, until| now < *until);
        self.respect_operators(view.image, now);
        self.begun.retain(|tp, _| view.image.reassigned.contains(tp));
        self.stuck.clear();
        if view.image.metadata_version() < REASSIGNMENT {
            return Outcome::unchanged(Vec::new());
        }
        let gone = self.absences.gone(view.image, now);
        let drained = view
            .image
            .brokers
            .keys()
            .copied()
            .filter(|&id| is_drained(view.image, id));
        let mut round = Round {
            view,
            placer: Placer::new(view, seed).sparing(&full.brokers()),
            full: full.brokers(),
            leaving: gone.iter().copied().chain(drained).collect(),
            copies: copies_under_way(view.image),
            moves: Vec::new(),
            records: Vec::new(),
        };
        self.call_off(&mut round);
        self.stuck = recovery::recover(&mut round);
        let is_calm = view
            .image
            .brokers
            .values()
            .all(|broker| broker.is_eligible() || round.leaving.contains(&broker.id));
        if settings.even_out && round.moves.is_empty() && round.copies.is_empty() && is_calm {
            let resting = &self.resting;
            let rests = |tp, broker| resting.contains_key(&(tp, broker));
            let sizes = (&self.sizes, self.copied_at);
            self.evenness.even_out(&mut round, sizes, rests);
        }
        if !round.copies.is_empty() {
            self.copied_at = now;
        }
        for moved in &round.moves {
            let got = match moved.reason {
                Reason::EvenReplicas | Reason::EvenBytes => {
                    moved.to.iter().find(|id| !moved.from.contains(id))
                }
                Reason::EvenLeaders => moved.to.first(),
                Reason::Recovery | Reason::Drain | Reason::Returned => None,
            };
            if let Some(&broker) = got {
                self.resting.insert((moved.partition, broker), now.plus(REST_MS));
            }
            self.begun.insert(moved.partition, moved.clone());
        }
        Outcome {
            records: round.records,
            reply: round.moves,
        }
    }

    /// A broker says how much it holds.
    pub fn hear_sizes(&mut self, broker: BrokerId, told: &ReplicaBytes, now: Now) {
        self.sizes.hear(broker, told, now);
    }

    /// What somebody else moves, or has moved since the last round, is not moved on.
    fn respect_operators(&mut self, image: &ClusterImage, now: Now) {
        let mut foreign: Vec<_> = image.reassigned.iter().copied().collect();
        foreign.retain(|tp| !self.begun.contains_key(tp));
        if let Some(seen) = &self.seen {
            // What needs no copy is over at once.
            let delta = ImageDelta::between(seen, image);
            foreign.extend(delta.changed_partitions().filter_map(|(tp, partition)| {
                let (before, target) = (seen.partition(tp)?.target(), partition.target());
                let is_ours = self.begun.get(&tp).is_some_and(|moved| moved.to == target);
                (before != target && !is_ours).then_some(tp)
            }));
        }
        self.seen = Some(image.clone());
        for (tp, partition) in foreign
            .into_iter()
            .filter_map(|tp| Some((tp, image.partition(tp)?)))
        {
            let stays = partition
                .target()
                .into_iter()
                .map(|id| ((tp, id), now.plus(REST_MS)));
            self.resting.extend(stays);
        }
    }

    /// A broker came back, with its replica in sync before the one that was to replace it: there is nothing left to
    /// mend. What is further along is finished.
    fn call_off(&self, round: &mut Round<'_>) {
        for (&tp, moved) in &self.begun {
            let Some(partition) = round
                .view
                .image
                .partition(tp)
                .filter(|_| moved.reason == Reason::Recovery)
            else {
                continue;
            };
            let in_sync = |id: &BrokerId| partition.isr.contains(id);
            let is_back = partition
                .removing
                .iter()
                .all(|id| in_sync(id) && !round.leaving.contains(id));
            if is_back && !partition.adding.iter().any(in_sync) {
                round.reassign(tp, &partition.original(), Reason::Returned);
            }
        }
    }

    /// What it goes by and what it does, for people.
    pub fn report(&self, image: &ClusterImage, full: &FullDirectories, now: Now) -> Balance {
        let lack_room = |tp: &TopicPartition| {
            let partition = image.partition(*tp)?;
            let adding = partition.adding.iter().copied();
            let lack: Vec<_> = adding
                .filter(|&id| !partition.isr.contains(&id) && full.holds(partition, id))
                .collect();
            (!lack.is_empty()).then_some((*tp, lack))
        };
        Balance {
            lack_room: self.begun.keys().filter_map(lack_room).collect(),
            absent: self.absences.report(image, now),
            drained: image
                .brokers
                .keys()
                .copied()
                .filter(|&id| is_drained(image, id))
                .collect(),
            moves: self.begun.values().cloned().collect(),
            stuck: self.stuck.clone(),
        }
    }
}

impl Round<'_> {
    /// Begins the exchange, where it is possible.
    fn reassign(&mut self, tp: TopicPartition, target: &[BrokerId], reason: Reason) -> bool {
        // The view does not have what this round has decided: a second record would contradict the first.
        if self.moves.iter().any(|moved| moved.partition == tp) {
            return false;
        }
        let Some(partition) = self.view.image.partition(tp) else {
            return false;
        };
        let from = partition.target();
        match reassign(self.view, tp, target, &mut self.placer) {
            Ok(Some(record)) => {
                for &new in target.iter().filter(|id| !partition.replicas.contains(id)) {
                    *self.copies.entry(new).or_default() += 1;
                }
                self.records.push(record);
                self.moves.push(Move {
                    partition: tp,
                    from,
                    to: target.to_vec(),
                    reason,
                });
                true
            }
            Ok(None) => false,
            Err(error) => {
                tracing::debug!(%tp, %error, "a replica cannot be moved");
                false
            }
        }
    }

    /// Whether a broker can take another copy now.
    fn has_capacity(&self, broker: BrokerId) -> bool {
        !self.full.contains(&broker)
            && self
                .copies
                .get(&broker)
                .is_none_or(|&copies| copies < COPIES_PER_BROKER)
    }
}

/// Replicas that are being built, by broker: the operators' too.
fn copies_under_way(image: &ClusterImage) -> BTreeMap<BrokerId, usize> {
    let mut copies = BTreeMap::new();
    for partition in image.reassigned.iter().filter_map(|&tp| image.partition(tp)) {
        for &id in partition.adding.iter().filter(|id| !partition.isr.contains(id)) {
            *copies.entry(id).or_default() += 1;
        }
    }
    copies
}
