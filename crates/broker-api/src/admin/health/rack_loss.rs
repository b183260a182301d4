//! Predicts what the loss of each rack would stop, from the assigned replicas and the controllers' racks.
//!
//! The results are notes, because they follow from a layout that an operator chose. Replicas that are out of sync, or that the
//! cluster has spread badly, are problems of their own.

use std::collections::{BTreeMap, BTreeSet};

use metadata::configs::{SCHEMAS_TOPIC, audit_topic, is_drained, min_insync_replicas};
use metadata::{ClusterImage, InternalTopicFactors, PartitionRegistration, Topic};
use protocol::grpc::v1::{HealthLevel, HealthProblem};
use protocol::{BrokerId, CONSUMER_OFFSETS, TRANSACTION_STATE};

use super::{argument, named, problem};

/// What stops with a partition of each internal topic.
const INTERNAL_TOPICS: [(&str, &str); 4] = [
    (CONSUMER_OFFSETS, "groups and offset commits"),
    (TRANSACTION_STATE, "transactions"),
    (SCHEMAS_TOPIC, "changes to schemas"),
    (audit_topic::NAME, "the storing of audit events"),
];
/// The largest replication factor that the advice suggests.
const MAX_SUGGESTED_FACTOR: usize = 6;

type Racks<'a> = BTreeMap<BrokerId, &'a str>;

/// What the loss of a rack does to a partition that does not survive it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Effect {
    NoReplica,
    UnderMinIsr,
}

/// What the loss of one rack stops.
#[derive(Default)]
struct Loss<'a> {
    /// The number of affected partitions of each of the users' topics.
    user_topics: BTreeMap<Effect, BTreeMap<&'a str, usize>>,
    internal_topics: BTreeMap<&'a str, usize>,
    /// The partition that the advice is about. One of an internal topic is preferred, because all applications need it.
    example: Option<(&'a Topic, &'a PartitionRegistration)>,
    voters: Vec<BrokerId>,
}

fn broker_racks(image: &ClusterImage) -> Racks<'_> {
    let brokers = image.brokers.values();
    brokers
        .filter_map(|broker| Some((broker.id, broker.rack.as_deref()?)))
        .collect()
}

/// Whether the brokers are in more than one rack. Otherwise nobody expects the cluster to survive the loss of one.
pub(super) fn has_several_racks(image: &ClusterImage) -> bool {
    broker_racks(image).into_values().collect::<BTreeSet<_>>().len() > 1
}

/// One note for each rack whose loss would stop something, and one if a voter's rack is unknown.
pub(super) fn notes(
    image: &ClusterImage,
    voters: &BTreeSet<BrokerId>,
    controller_racks: &BTreeMap<BrokerId, String>,
    factors: InternalTopicFactors,
) -> Vec<HealthProblem> {
    if !has_several_racks(image) {
        return Vec::new();
    }
    let racks = broker_racks(image);
    let mut losses = partition_losses(image, &racks);
    let mut unknown = Vec::new();
    for id in voters {
        // A combined node that is down has still registered its rack as a broker.
        let reported = controller_racks.get(id).map(String::as_str);
        match reported.or_else(|| racks.get(id).copied()) {
            Some(rack) => losses.entry(rack).or_default().voters.push(*id),
            None => unknown.push(*id),
        }
    }
    let notes = losses
        .iter()
        .filter_map(|(rack, loss)| loss.note(image, &racks, rack, voters.len(), factors));
    notes.chain(unknown_racks_note(&unknown)).collect()
}

fn partition_losses<'a>(image: &'a ClusterImage, racks: &Racks<'a>) -> BTreeMap<&'a str, Loss<'a>> {
    let mut losses: BTreeMap<&str, Loss<'_>> = BTreeMap::new();
    for topic in image.topics.values() {
        let name = topic.name.as_str();
        let is_internal = INTERNAL_TOPICS.iter().any(|(internal, _)| *internal == name);
        for partition in topic.partitions.values() {
            for (rack, effect) in fatal_racks(image, racks, topic, partition) {
                let loss = losses.entry(rack).or_default();
                if loss.example.is_none() || (is_internal && loss.internal_topics.is_empty()) {
                    loss.example = Some((topic, partition));
                }
                let counts = if is_internal {
                    &mut loss.internal_topics
                } else {
                    loss.user_topics.entry(effect).or_default()
                };
                *counts.entry(name).or_default() += 1;
            }
        }
    }
    losses
}

/// The racks whose loss the partition does not survive. Replicas that a reassignment is still copying do not count.
fn fatal_racks<'a>(
    image: &ClusterImage,
    racks: &Racks<'a>,
    topic: &Topic,
    partition: &PartitionRegistration,
) -> Vec<(&'a str, Effect)> {
    let replicas = partition.original();
    let needed = min_insync_replicas(image, &topic.name, partition);
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for rack in replicas.iter().filter_map(|id| racks.get(id)) {
        *counts.entry(rack).or_default() += 1;
    }
    let effects = counts
        .into_iter()
        .filter_map(|(rack, count)| match replicas.len() - count {
            0 => Some((rack, Effect::NoReplica)),
            left if left < needed => Some((rack, Effect::UnderMinIsr)),
            _ => None,
        });
    effects.collect()
}

/// The smallest replication factor, from the partition's own on, with which evenly spread replicas survive every rack.
///
/// An internal topic gets at least its configured factor if there are enough brokers, because the cluster never raises a
/// factor that an operator has set.
fn surviving_factor(
    image: &ClusterImage,
    racks: &Racks<'_>,
    (topic, partition): (&Topic, &PartitionRegistration),
    factors: InternalTopicFactors,
) -> Option<usize> {
    let mut taken: BTreeMap<&str, usize> = BTreeMap::new();
    let mut brokers_in_turn = Vec::new();
    for (&id, &rack) in racks.iter().filter(|(id, _)| !is_drained(image, **id)) {
        let turn = taken.entry(rack).or_default();
        brokers_in_turn.push((*turn, id));
        *turn += 1;
    }
    brokers_in_turn.sort_unstable();
    let mut internal = image.internal_topic_factors(factors).into_iter();
    let configured = internal.find_map(|(found, factor)| (found.id == topic.id).then_some(factor));
    let configured = configured.unwrap_or(0).min(brokers_in_turn.len());
    let smallest = partition.original().len().max(configured);
    let largest = brokers_in_turn.len().min(MAX_SUGGESTED_FACTOR.max(smallest));
    (smallest..=largest).find(|&factor| {
        let spread = PartitionRegistration {
            replicas: brokers_in_turn[..factor].iter().map(|(_, id)| *id).collect(),
            adding: Vec::new(),
            removing: Vec::new(),
            ..partition.clone()
        };
        fatal_racks(image, racks, topic, &spread).is_empty()
    })
}

impl Loss<'_> {
    fn note(
        &self,
        image: &ClusterImage,
        racks: &Racks<'_>,
        rack: &str,
        voter_count: usize,
        factors: InternalTopicFactors,
    ) -> Option<HealthProblem> {
        let (mut effects, mut advice) = (Vec::new(), Vec::new());
        if !self.voters.is_empty() && voter_count - self.voters.len() <= voter_count / 2 {
            effects.push(format!(
                "end the controllers' majority, because it has {} of {voter_count} voters, so that no leader could be elected \
                 and every partition with a replica there would stop",
                self.voters.len()
            ));
            advice.push("Run three or five controllers in three racks.".to_owned());
        }
        for (effect, topics) in &self.user_topics {
            let count: usize = topics.values().sum();
            let noun = if count == 1 { "partition" } else { "partitions" };
            let which = format!("{count} {noun} of {}", named("topic", topics.keys()));
            effects.push(match effect {
                Effect::NoReplica => format!("take {which} offline"),
                Effect::UnderMinIsr => format!("stop writes to {which}"),
            });
        }
        for (name, service) in INTERNAL_TOPICS {
            if let (Some(count), Some(topic)) = (self.internal_topics.get(name), image.topic(name)) {
                let all = topic.partitions.len();
                effects.push(format!("stop {service} in {count} of {all} partitions of {name}"));
            }
        }
        if let Some(example) = self.example {
            advice.push(replica_advice(image, racks, example, factors));
        }
        let sentence = format!("Losing rack {rack} would {}.", effects.join(". It would also "));
        (!effects.is_empty()).then(|| HealthProblem {
            rack: rack.to_owned(),
            ..problem(HealthLevel::Ok, "rack-loss", sentence, advice.join(" "))
        })
    }
}

fn replica_advice(
    image: &ClusterImage,
    racks: &Racks<'_>,
    example @ (topic, partition): (&Topic, &PartitionRegistration),
    factors: InternalTopicFactors,
) -> String {
    let name = topic.name.as_str();
    match surviving_factor(image, racks, example, factors) {
        Some(factor) if factor == partition.original().len() => format!(
            "Topic {name} would survive if its replicas were spread evenly over the racks. Run `ottla balance status` to see \
             whether they are moving."
        ),
        Some(factor) => format!(
            "To let a topic survive, raise its replication factor, as in `ottla topics set-replication-factor {} {factor}`.",
            argument(name)
        ),
        None => format!(
            "Topic {name} can survive only with more brokers or racks, or with a lower min.insync.replicas, which you can \
             also set after the loss."
        ),
    }
}

fn unknown_racks_note(voters: &[BrokerId]) -> Option<HealthProblem> {
    (!voters.is_empty()).then(|| {
        problem(
            HealthLevel::Ok,
            "controller-racks",
            format!(
                "No rack is known for {}, so the loss of one rack may end the controllers' majority.",
                named("controller", voters)
            ),
            "Set broker.rack on every controller. One that is down does not report its rack.",
        )
    })
}
