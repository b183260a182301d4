//! Derives the number of tasks and the internal topics' partition counts from a topology and the cluster's topics.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Display,
    sync::Arc,
};

use protocol::grpc::v1::{ConfigEntry, NewTopic};

use super::{
    limits::MAX_TASKS,
    tasks::TaskId,
    topology::{InternalTopic, Subtopology, Topology},
};
use crate::group::topics::TopicsView;

/// The maximum number of topics that a status names.
const NAMED_TOPICS: usize = 3;

/// A status in a heartbeat response. The values are the wire codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamsStatusCode {
    /// The member's topology epoch is older than the group's.
    StaleTopology = 0,
    /// Source topics do not exist.
    MissingSourceTopics = 1,
    /// A topic's partition count does not suit the topology.
    IncorrectlyPartitionedTopics = 2,
    /// Repartition or changelog topics do not exist yet.
    MissingInternalTopics = 3,
    /// A member has asked all members to shut down.
    ShutdownApplication = 4,
    /// The next assignment is not due yet.
    AssignmentDelayed = 5,
    /// The member lacks a tag of `streams.rack.aware.assignment.tags`.
    MissingClientTags = 6,
}

/// A status code and its explanation.
pub(super) type GroupStatus = (StreamsStatusCode, String);

/// Partition counts by topic name, or task counts by subtopology id.
type Counts = BTreeMap<Arc<str>, i32>;

/// A topology applied to one snapshot of the cluster's topics.
#[derive(Clone, Debug, Default)]
pub(super) struct TopologyLayout {
    /// The number of tasks of each subtopology. It is empty if the source topics are missing or do not agree.
    pub(super) tasks: Counts,
    /// The partition count that each internal topic must have. It is empty whenever `tasks` is.
    pub(super) internal_topics: Counts,
    /// The reason why no task can be assigned.
    pub(super) problem: Option<GroupStatus>,
    /// The internal topics to create.
    pub(super) missing: Vec<NewTopic>,
    /// A hash of the ids and partition counts of the topology's existing topics, equal on every broker.
    pub(super) metadata_hash: i64,
}

impl TopologyLayout {
    pub(super) fn new(topology: &Topology, view: &TopicsView) -> Self {
        let existing = topology.topics().filter_map(|name| view.topic_by_name(name));
        // Multiply and rotate, so that a topic that occurs twice does not cancel out.
        let hash = existing.fold(0_u64, |hash, topic| {
            (hash ^ topic.metadata_hash)
                .wrapping_mul(0x9e37_79b9_7f4a_7c15)
                .rotate_left(31)
        });
        let mut layout = Self {
            metadata_hash: hash.cast_signed(),
            ..Self::default()
        };
        let derived = layout.derive(topology, view);
        layout.problem = derived
            .and_then(|()| layout.check_internal_topics(topology, view))
            .err();
        layout
    }

    pub(super) fn has_task(&self, task: &TaskId) -> bool {
        let count = self.tasks.get(&task.subtopology);
        count.is_some_and(|&count| (0..count).contains(&task.partition))
    }

    fn derive(&mut self, topology: &Topology, view: &TopicsView) -> Result<(), GroupStatus> {
        let subtopologies = || topology.subtopologies.values();
        let sources = || subtopologies().flat_map(|subtopology| &subtopology.sources);
        let missing: Vec<_> = sources()
            .filter(|name| partition_count(view, name).is_none())
            .collect();
        if !missing.is_empty() {
            let why = format!("Source topics {} are missing.", summary(missing.iter()));
            return Err((StreamsStatusCode::MissingSourceTopics, why));
        }
        let mut counts = input_counts(topology, |name| partition_count(view, name));
        for subtopology in subtopologies() {
            copartition(subtopology, &mut counts)?;
        }
        let tasks = topology.subtopologies.iter();
        let tasks: Counts = tasks
            .map(|(id, subtopology)| (Arc::clone(id), largest(subtopology.inputs(), &counts)))
            .collect();
        let total: i64 = tasks.values().copied().map(i64::from).sum();
        if total > MAX_TASKS as i64 {
            return Err(incorrectly_partitioned(format!(
                "The topology has {total} tasks, but at most {MAX_TASKS} are allowed. Use topics with fewer partitions, \
                 or split the application."
            )));
        }
        for (subtopology, &tasks) in subtopologies().zip(tasks.values()) {
            for name in subtopology.repartition_sources.keys() {
                self.internal_topics
                    .insert(Arc::clone(name), counts.get(name).copied().unwrap_or(0));
            }
            // A table's source topic can serve as its changelog, and then keeps its own partition count.
            for name in subtopology
                .changelogs
                .keys()
                .filter(|name| !counts.contains_key(*name))
            {
                let count = self.internal_topics.entry(Arc::clone(name)).or_default();
                *count = tasks.max(*count);
            }
        }
        self.tasks = tasks;
        Ok(())
    }

    fn check_internal_topics(&mut self, topology: &Topology, view: &TopicsView) -> Result<(), GroupStatus> {
        let mut missing = BTreeMap::new();
        for subtopology in topology.subtopologies.values() {
            for (name, topic) in subtopology
                .repartition_sources
                .iter()
                .chain(&subtopology.changelogs)
            {
                let Some(&expected) = self.internal_topics.get(name) else {
                    continue;
                };
                match partition_count(view, name) {
                    None => {
                        missing
                            .entry(name)
                            .or_insert_with(|| new_topic(name, topic, expected));
                    }
                    Some(found) if found == expected => {}
                    Some(found) => {
                        return Err(incorrectly_partitioned(format!(
                            "Internal topic {name} has {found} partitions, but the topology needs {expected}. Reset \
                             the application with kafka-streams-application-reset."
                        )));
                    }
                }
            }
        }
        if missing.is_empty() {
            return Ok(());
        }
        let why = format!("Internal topics are missing: {}", summary(missing.keys()));
        self.missing = missing.into_values().collect();
        Err((StreamsStatusCode::MissingInternalTopics, why))
    }
}

/// Returns a repartition topic whose partition count follows from no source topic and no fixed count.
pub(super) fn underivable_topic(topology: &Topology) -> Option<&Arc<str>> {
    let counts = input_counts(topology, |_| Some(1));
    let mut inputs = topology.subtopologies.values().flat_map(Subtopology::inputs);
    inputs.find(|name| !counts.contains_key(*name))
}

pub(super) fn partition_count(view: &TopicsView, topic: &str) -> Option<i32> {
    let count = view.topic_by_name(topic)?.partition_count();
    Some(i32::try_from(count).unwrap_or(i32::MAX))
}

fn largest<'a>(topics: impl Iterator<Item = &'a Arc<str>>, counts: &Counts) -> i32 {
    topics
        .filter_map(|name| counts.get(name))
        .copied()
        .max()
        .unwrap_or(0)
}

/// Returns the partition counts of the input topics before copartitioning. A repartition topic without a fixed count
/// gets the largest count upstream of it, and is omitted if there is none.
fn input_counts(topology: &Topology, existing: impl Fn(&str) -> Option<i32>) -> Counts {
    let subtopologies: Vec<&Subtopology> = topology.subtopologies.values().collect();
    let mut counts = Counts::new();
    let mut readers = BTreeMap::new();
    for (index, subtopology) in subtopologies.iter().enumerate() {
        counts.extend(
            subtopology
                .sources
                .iter()
                .map(|name| (Arc::clone(name), existing(name).unwrap_or(0))),
        );
        for (name, topic) in &subtopology.repartition_sources {
            if topic.partitions > 0 {
                counts.insert(Arc::clone(name), topic.partitions);
            } else {
                readers.insert(name, index);
            }
        }
    }
    // Kafka takes the first count that it can derive. After a foreign-key join, that can be less than the largest. An
    // existing topic keeps such a count, so that an application that ran on Kafka needs no reset.
    let mut kept = Vec::new();
    for subtopology in &subtopologies {
        let width = largest(subtopology.inputs(), &counts);
        for name in &subtopology.repartition_sinks {
            if width > 0 && existing(name) == Some(width) && readers.remove(name).is_some() {
                kept.push((Arc::clone(name), width));
            }
        }
    }
    counts.extend(kept);
    // Counts spread downstream, the largest first, so the first count that reaches a topic is its maximum.
    let widths = subtopologies
        .iter()
        .map(|subtopology| largest(subtopology.inputs(), &counts));
    let mut queue: BTreeSet<(i32, usize)> = widths.zip(0..).filter(|(width, _)| *width > 0).collect();
    let mut visited = BTreeSet::new();
    while let Some((width, index)) = queue.pop_last() {
        if !visited.insert(index) {
            continue;
        }
        for name in &subtopologies[index].repartition_sinks {
            if let Some(reader) = readers.remove(name) {
                counts.insert(Arc::clone(name), width);
                queue.insert((width, reader));
            }
        }
    }
    counts
}

/// Gives derived repartition topics the count of the topics that they are joined with. As in Kafka, this does not affect
/// topics further downstream, so the internal topics of an application that used the classic protocol still fit.
fn copartition(subtopology: &Subtopology, counts: &mut Counts) -> Result<(), GroupStatus> {
    let is_derived = |name: &&Arc<str>| {
        let topic = subtopology.repartition_sources.get(*name);
        topic.is_some_and(|topic| topic.partitions == 0)
    };
    for group in &subtopology.copartition_groups {
        let count = match largest(group.iter().filter(|name| !is_derived(name)), counts) {
            0 => largest(group.iter(), counts),
            fixed => fixed,
        };
        counts.extend(
            group
                .iter()
                .filter(is_derived)
                .map(|name| (Arc::clone(name), count)),
        );
    }
    for group in &subtopology.copartition_groups {
        let mut topics = group.iter().filter_map(|name| counts.get_key_value(name));
        if let Some((first, count)) = topics.next()
            && let Some((other, other_count)) = topics.find(|(_, other)| *other != count)
        {
            return Err(incorrectly_partitioned(format!(
                "Topics {first} and {other} must be copartitioned, but have {count} and {other_count} partitions. \
                 Repartition one of them."
            )));
        }
    }
    Ok(())
}

fn incorrectly_partitioned(why: String) -> GroupStatus {
    (StreamsStatusCode::IncorrectlyPartitionedTopics, why)
}

fn new_topic(name: &str, topic: &InternalTopic, partitions: i32) -> NewTopic {
    let configs = topic.configs.iter().map(|(key, value)| ConfigEntry {
        key: key.to_string(),
        value: Some(value.to_string()),
    });
    NewTopic {
        name: name.to_owned(),
        partitions,
        replication_factor: match topic.replication_factor {
            0 => -1,
            factor => factor.into(),
        },
        assignments: Vec::new(),
        configs: configs.collect(),
    }
}

fn summary(names: impl ExactSizeIterator<Item = impl Display>) -> String {
    let more = names.len().saturating_sub(NAMED_TOPICS);
    let named: Vec<String> = names.take(NAMED_TOPICS).map(|name| name.to_string()).collect();
    match more {
        0 => named.join(", "),
        _ => format!("{} and {more} more", named.join(", ")),
    }
}
