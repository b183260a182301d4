//! Partitions without a leader or with replicas out of sync, grouped by topic and by cause.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use metadata::configs::min_insync_replicas;
use metadata::{ClusterImage, PartitionRegistration, Topic};
use protocol::BrokerId;
use protocol::grpc::v1::{HealthLevel, HealthProblem, IsrShortfall};

use super::causes::{OutOfSyncAnalyzer, OutOfSyncCause};
use super::{argument, named, problem};

/// The maximum number of out-of-sync causes listed for one health problem.
const MAX_CAUSES: usize = 4;
/// The throttle rate, in bytes per second, below which the health report notes a throttled reassignment.
const LOW_THROTTLE: u64 = 1 << 20;

/// What is wrong with a partition, worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum PartitionProblemKind {
    Offline,
    UnderMinIsr,
    UnderReplicated,
}

impl PartitionProblemKind {
    fn of(image: &ClusterImage, topic: &Topic, partition: &PartitionRegistration) -> Option<Self> {
        let missing = partition.original().iter().any(|id| !partition.isr.contains(id));
        if partition.leader.is_none() {
            Some(Self::Offline)
        } else if partition.isr.len() < min_insync_replicas(image, &topic.name, partition) {
            Some(Self::UnderMinIsr)
        } else {
            missing.then_some(Self::UnderReplicated)
        }
    }

    fn problem(self, topic: &str, affected: AffectedPartitions) -> HealthProblem {
        let which = named("partition", &affected.partitions);
        let advice = affected.advice(topic);
        let is_gone = |cause: &OutOfSyncCause| {
            matches!(cause, OutOfSyncCause::Down(_) | OutOfSyncCause::Unregistered(_))
        };
        let precondition = if affected.causes.iter().all(is_gone) {
            " If none of the replicas' brokers is running, first run `ottla brokers unregister ID` for each one \
             that is still registered."
        } else {
            ""
        };
        let found = match self {
            Self::Offline => problem(
                HealthLevel::Critical,
                "offline-partitions",
                format!("Topic {topic} has no leader for {which}: clients can neither write nor read."),
                format!(
                    "{advice} If the data is gone for good, accept the loss with `ottla partitions recover {}`.{precondition}",
                    argument(topic)
                ),
            ),
            Self::UnderMinIsr => problem(
                HealthLevel::Critical,
                "under-min-isr",
                format!(
                    "Topic {topic} rejects records with acks=all in {which}: too few replicas are in sync."
                ),
                advice,
            ),
            Self::UnderReplicated => problem(
                HealthLevel::Warning,
                "under-replicated",
                format!("Not all replicas of {which} of {topic} are in sync."),
                advice,
            ),
        };
        HealthProblem {
            topic: topic.to_owned(),
            partitions: affected.partitions,
            shortfall: affected.shortfall,
            ..found
        }
    }

    /// One problem for all the topics that have the same causes.
    fn merged_problem(self, mut topics: AffectedTopics<'_>) -> HealthProblem {
        if topics.len() == 1
            && let Some((topic, affected)) = topics.pop_first()
        {
            return self.problem(topic, affected);
        }
        let count: usize = topics.values().map(|affected| affected.partitions.len()).sum();
        let which = format!("{count} partitions of {}", named("topic", topics.keys()));
        let all = AffectedPartitions {
            case_advice: topics.values().find_map(|affected| affected.case_advice.clone()),
            causes: topics
                .into_values()
                .flat_map(|affected| affected.causes)
                .collect(),
            ..AffectedPartitions::default()
        };
        HealthProblem {
            topic: String::new(),
            sentence: match self {
                Self::Offline => format!("{which} have no leader: clients can neither write nor read."),
                Self::UnderMinIsr => {
                    format!("{which} reject records with acks=all: too few replicas are in sync.")
                }
                Self::UnderReplicated => format!("Not all replicas of {which} are in sync."),
            },
            ..self.problem("TOPIC", all)
        }
    }
}

type AffectedTopics<'a> = BTreeMap<&'a str, AffectedPartitions>;

/// The brokers that are down, if there is no other cause.
fn only_down(causes: impl IntoIterator<Item = OutOfSyncCause>) -> BTreeSet<BrokerId> {
    let down = causes.into_iter().map(|cause| match cause {
        OutOfSyncCause::Down(id) => Some(id),
        _ => None,
    });
    down.collect::<Option<_>>().unwrap_or_default()
}

/// The partitions of one topic that have the same kind of problem.
#[derive(Clone, Default)]
struct AffectedPartitions {
    partitions: Vec<i32>,
    causes: BTreeSet<OutOfSyncCause>,
    /// How far the ISR of the first affected partition is below `min.insync.replicas`, if it is.
    shortfall: Option<IsrShortfall>,
    /// Names the topics that a file system may confuse with this one, if that could be the cause.
    case_advice: Option<String>,
}

impl AffectedPartitions {
    fn advice(&self, topic: &str) -> String {
        let causes = self.causes.iter().take(MAX_CAUSES);
        let mut sentences: Vec<String> = causes.map(|cause| cause.advice(topic)).collect();
        if self.causes.is_empty() || self.causes.len() > MAX_CAUSES {
            sentences.push(format!(
                "`ottla topics describe {}` lists all replicas.",
                argument(topic)
            ));
        }
        sentences.extend(self.case_advice.clone());
        sentences.join(" ")
    }
}

/// The health problems found in all partitions of the cluster.
#[derive(Default)]
pub(super) struct PartitionProblems {
    /// One for each topic and kind.
    pub(super) problems: Vec<HealthProblem>,
    /// One for each kind and set of causes, without the topics in `waiting_for`.
    pub(super) by_cause: Vec<HealthProblem>,
    /// The topics that are under-replicated only because brokers are down, by broker.
    pub(super) waiting_for: BTreeMap<BrokerId, BTreeSet<String>>,
    pub(super) counts: BTreeMap<PartitionProblemKind, u32>,
    /// The brokers that are down, if they are the only cause of the worst kind of problem.
    pub(super) blamed: BTreeSet<BrokerId>,
}

impl PartitionProblems {
    pub(super) fn find(image: &ClusterImage, causes: &OutOfSyncAnalyzer<'_>) -> Self {
        let mut found = Self::default();
        let mut all_causes: BTreeMap<PartitionProblemKind, BTreeSet<OutOfSyncCause>> = BTreeMap::new();
        let mut by_cause: BTreeMap<_, AffectedTopics<'_>> = BTreeMap::new();
        let spellings = LazyCell::new(|| names_by_lowercase(image));
        for topic in image.topics.values() {
            let mut problems: BTreeMap<PartitionProblemKind, AffectedPartitions> = BTreeMap::new();
            for (index, partition) in &topic.partitions {
                let Some(problem) = PartitionProblemKind::of(image, topic, partition) else {
                    continue;
                };
                *found.counts.entry(problem).or_default() += 1;
                let affected = problems.entry(problem).or_default();
                affected.partitions.push(index.get());
                affected.causes.extend(causes.of(topic, *index, partition));
                if problem == PartitionProblemKind::UnderMinIsr && affected.shortfall.is_none() {
                    affected.shortfall = Some(shortfall(image, topic, partition));
                }
            }
            for (problem, mut affected) in problems {
                let is_unusable = |cause: &OutOfSyncCause| matches!(cause, OutOfSyncCause::NotElected(_));
                if affected.causes.iter().any(is_unusable) {
                    affected.case_advice = case_advice(&spellings[&topic.name.as_str().to_ascii_lowercase()]);
                }
                all_causes.entry(problem).or_default().extend(&affected.causes);
                let down = only_down(affected.causes.iter().copied());
                if problem == PartitionProblemKind::UnderReplicated && !down.is_empty() {
                    for id in down {
                        found
                            .waiting_for
                            .entry(id)
                            .or_default()
                            .insert(topic.name.to_string());
                    }
                } else {
                    let alike = by_cause.entry((problem, affected.causes.clone())).or_default();
                    alike.insert(topic.name.as_str(), affected.clone());
                }
                found
                    .problems
                    .push(problem.problem(topic.name.as_str(), affected));
            }
        }
        let worst = all_causes.into_values().next().unwrap_or_default();
        // A replica that is being added is a consequence, not a cause.
        let worst = worst
            .into_iter()
            .filter(|cause| !matches!(cause, OutOfSyncCause::Added(_)));
        found.blamed = only_down(worst);
        found.by_cause = by_cause
            .into_iter()
            .map(|((kind, _), topics)| kind.merged_problem(topics))
            .collect();
        found
    }
}

fn names_by_lowercase(image: &ClusterImage) -> BTreeMap<String, BTreeSet<&str>> {
    let mut names: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
    for name in image.topics.values().map(|topic| topic.name.as_str()) {
        names.entry(name.to_ascii_lowercase()).or_default().insert(name);
    }
    names
}

/// Brokers do not report why a replica has failed, so this advice is conditional.
fn case_advice(spellings: &BTreeSet<&str>) -> Option<String> {
    (spellings.len() > 1).then(|| {
        format!(
            "The names of {} differ only in case. If the broker's file system ignores case, as a Mac's does by default, \
             it can store only one of them: use another topic name, or a case-sensitive volume.",
            named("topic", spellings)
        )
    })
}

fn shortfall(image: &ClusterImage, topic: &Topic, partition: &PartitionRegistration) -> IsrShortfall {
    let missing = partition.replicas.iter().filter(|id| !partition.isr.contains(id));
    IsrShortfall {
        in_sync: partition.isr.len() as u32,
        needed: min_insync_replicas(image, &topic.name, partition) as u32,
        missing: missing.map(|id| id.get()).collect(),
    }
}

/// Builds informational health entries for otherwise healthy partitions whose reassignment is slowed by a low
/// replication throttle.
pub(super) fn throttled_moves(image: &ClusterImage, causes: &OutOfSyncAnalyzer<'_>) -> Vec<HealthProblem> {
    let mut topics: BTreeMap<&str, AffectedPartitions> = BTreeMap::new();
    for tp in &image.reassigned {
        let (Some(topic), Some(partition)) = (image.topics.get(&tp.topic_id), image.partition(*tp)) else {
            continue;
        };
        let mut low = causes.of(topic, tp.partition, partition);
        low.retain(
            |cause| matches!(cause, OutOfSyncCause::Throttled(throttle) if throttle.bytes_per_second < LOW_THROTTLE),
        );
        if !low.is_empty() && PartitionProblemKind::of(image, topic, partition).is_none() {
            let affected = topics.entry(topic.name.as_str()).or_default();
            affected.partitions.push(tp.partition.get());
            affected.causes.extend(low);
        }
    }
    let notes = topics.into_iter().map(|(topic, affected)| {
        let which = named("partition", &affected.partitions);
        let message = format!("The reassignment of {which} of {topic} is throttled.");
        let advice = affected.advice(topic);
        HealthProblem {
            topic: topic.to_owned(),
            partitions: affected.partitions,
            ..problem(HealthLevel::Ok, "throttled-move", message, advice)
        }
    });
    notes.collect()
}
