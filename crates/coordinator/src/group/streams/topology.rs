//! An application's topology, as far as the coordinator needs it: the topics that each subtopology reads and writes.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use kafka_protocol::messages::streams_group_heartbeat_request as request;
use protocol::TopicName;

use super::{
    error::StreamsGroupError,
    layout,
    limits::{MAX_NAME_BYTES, MAX_SUBTOPOLOGIES, MAX_TOPIC_REFERENCES},
};
use crate::group::ids::{MAX_STRING_BYTES, clip, fits};

/// A topology in a canonical form, so that the order in which a client lists its parts does not matter.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Topology {
    pub(super) epoch: i32,
    pub(super) subtopologies: BTreeMap<Arc<str>, Subtopology>,
    /// The subtopology id by input topic. It is derived from `subtopologies`, and not stored.
    readers: BTreeMap<Arc<str>, Arc<str>>,
}

/// A part of a topology whose tasks are assigned independently of the other parts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Subtopology {
    pub(super) sources: BTreeSet<Arc<str>>,
    pub(super) repartition_sources: BTreeMap<Arc<str>, InternalTopic>,
    pub(super) repartition_sinks: BTreeSet<Arc<str>>,
    pub(super) changelogs: BTreeMap<Arc<str>, InternalTopic>,
    /// Sets of input topics that must have equal partition counts.
    pub(super) copartition_groups: BTreeSet<BTreeSet<Arc<str>>>,
}

/// A repartition or changelog topic, which the broker creates.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct InternalTopic {
    /// The partition count that the application demands, or 0 if it is derived.
    pub(super) partitions: i32,
    /// The replication factor. 0 and −1 select the broker's default.
    pub(super) replication_factor: i16,
    pub(super) configs: BTreeMap<Arc<str>, Arc<str>>,
}

impl Subtopology {
    /// The topics that the subtopology's tasks consume.
    pub(super) fn inputs(&self) -> impl Iterator<Item = &Arc<str>> {
        self.sources.iter().chain(self.repartition_sources.keys())
    }
}

impl Topology {
    pub(super) fn new(epoch: i32, subtopologies: BTreeMap<Arc<str>, Subtopology>) -> Self {
        let mut readers = BTreeMap::new();
        for (id, subtopology) in &subtopologies {
            for topic in subtopology.inputs() {
                readers.insert(Arc::clone(topic), Arc::clone(id));
            }
        }
        Self {
            epoch,
            subtopologies,
            readers,
        }
    }

    /// Validates and converts the topology of a joining member. Its strings may have `max_bytes` in total.
    pub(super) fn from_request(
        topology: &request::Topology,
        max_bytes: usize,
    ) -> Result<Self, StreamsGroupError> {
        check_size(topology, max_bytes)?;
        let mut subtopologies = BTreeMap::new();
        for subtopology in &topology.subtopologies {
            let id = subtopology.subtopology_id.as_str();
            if subtopologies
                .insert(Arc::from(id), convert(subtopology)?)
                .is_some()
            {
                return invalid(format!("Subtopology {id} occurs twice."));
            }
        }
        let topology = Self::new(topology.epoch, subtopologies);
        let mut read = BTreeSet::new();
        let mut inputs = topology.subtopologies.values().flat_map(Subtopology::inputs);
        if let Some(topic) = inputs.find(|topic| !read.insert(Arc::clone(topic))) {
            return invalid(format!("Topic {topic} is read by more than one source."));
        }
        drop(inputs);
        if let Some(topic) = layout::underivable_topic(&topology) {
            return invalid(format!(
                "The partition count of repartition topic {topic} cannot be derived, because no subtopology writes to \
                 it or its writers form a cycle. Set its partition count."
            ));
        }
        Ok(topology)
    }

    /// Iterates over all topics. A topic may occur more than once.
    pub(super) fn topics(&self) -> impl Iterator<Item = &Arc<str>> {
        self.subtopologies.values().flat_map(|subtopology| {
            let outputs = subtopology
                .repartition_sinks
                .iter()
                .chain(subtopology.changelogs.keys());
            subtopology.inputs().chain(outputs)
        })
    }

    /// Returns the id of the subtopology that consumes a topic.
    pub(super) fn reader_of(&self, topic: &str) -> Option<&Arc<str>> {
        self.readers.get(topic)
    }

    /// The topics that some subtopology reads, in order.
    pub(super) fn read_topics(&self) -> impl Iterator<Item = &Arc<str>> {
        self.readers.keys()
    }
}

fn invalid<T>(why: String) -> Result<T, StreamsGroupError> {
    Err(StreamsGroupError::invalid_topology(why))
}

/// Checks the limits before anything is copied.
fn check_size(topology: &request::Topology, max_bytes: usize) -> Result<(), StreamsGroupError> {
    let count = topology.subtopologies.len();
    if count > MAX_SUBTOPOLOGIES {
        return invalid(format!(
            "The topology has {count} subtopologies, but at most {MAX_SUBTOPOLOGIES} are allowed. Split the application."
        ));
    }
    let (mut references, mut bytes) = (0, 0);
    for subtopology in &topology.subtopologies {
        let length = subtopology.subtopology_id.len();
        if length > MAX_NAME_BYTES {
            return invalid(format!(
                "A subtopology id has {length} bytes, but may have at most {MAX_NAME_BYTES}."
            ));
        }
        references += subtopology.source_topics.len() + subtopology.repartition_sink_topics.len();
        for group in &subtopology.copartition_groups {
            references += (group.source_topics.len() + group.repartition_source_topics.len()).max(1);
        }
        let internal = subtopology.repartition_source_topics.iter();
        for topic in internal.chain(&subtopology.state_changelog_topics) {
            references += 1;
            for config in &topic.topic_configs {
                if !fits(&config.key) || !fits(&config.value) {
                    return invalid(format!(
                        "A configuration key or value of an internal topic is longer than {MAX_STRING_BYTES} bytes."
                    ));
                }
                bytes += config.key.len() + config.value.len() + 2;
            }
        }
    }
    if references > MAX_TOPIC_REFERENCES {
        return invalid(format!(
            "The topology has {references} references to topics, but at most {MAX_TOPIC_REFERENCES} are allowed. Split \
             the application."
        ));
    }
    check_bytes(bytes, max_bytes)
}

/// Rejects a topology that does not fit in a record.
pub(super) fn check_bytes(bytes: usize, max_bytes: usize) -> Result<(), StreamsGroupError> {
    if bytes <= max_bytes {
        return Ok(());
    }
    invalid(crate::runtime::record_limit::explain(
        "The topology",
        bytes,
        max_bytes,
        protocol::CONSUMER_OFFSETS,
    ))
}

fn topic_name(name: &str) -> Result<Arc<str>, StreamsGroupError> {
    match TopicName::new(name) {
        Err(_) => invalid(format!(
            "{:?} is not a valid topic name.",
            clip(name, MAX_NAME_BYTES)
        )),
        Ok(topic) if topic.is_internal() => invalid(format!(
            "A topology may not use the broker's internal topic {name}."
        )),
        Ok(_) => Ok(Arc::from(name)),
    }
}

fn internal_topics(
    topics: &[request::TopicInfo],
) -> Result<BTreeMap<Arc<str>, InternalTopic>, StreamsGroupError> {
    let mut converted = BTreeMap::new();
    for topic in topics {
        let name = topic_name(&topic.name)?;
        if topic.partitions < 0 {
            return invalid(format!(
                "Topic {name} has the negative partition count {}.",
                topic.partitions
            ));
        }
        let configs = topic.topic_configs.iter();
        let internal = InternalTopic {
            partitions: topic.partitions,
            replication_factor: topic.replication_factor,
            configs: configs
                .map(|config| (config.key.as_str().into(), config.value.as_str().into()))
                .collect(),
        };
        if converted.insert(Arc::clone(&name), internal).is_some() {
            return invalid(format!("Internal topic {name} occurs twice in a subtopology."));
        }
    }
    Ok(converted)
}

fn convert(subtopology: &request::Subtopology) -> Result<Subtopology, StreamsGroupError> {
    let id = subtopology.subtopology_id.as_str();
    if !subtopology.source_topic_regex.is_empty() {
        return Err(StreamsGroupError::invalid_request(format!(
            "Subtopology {id} subscribes with a regular expression, which streams groups do not support. Name the \
             topics, or use group.protocol=classic."
        )));
    }
    let sources = subtopology.source_topics.iter().map(|name| topic_name(name));
    let sinks = subtopology
        .repartition_sink_topics
        .iter()
        .map(|name| topic_name(name));
    let mut converted = Subtopology {
        sources: sources.collect::<Result<_, _>>()?,
        repartition_sources: internal_topics(&subtopology.repartition_source_topics)?,
        repartition_sinks: sinks.collect::<Result<_, _>>()?,
        changelogs: internal_topics(&subtopology.state_changelog_topics)?,
        copartition_groups: BTreeSet::new(),
    };
    if converted.inputs().next().is_none() {
        return invalid(format!("Subtopology {id} has no source topic."));
    }
    if let Some((name, topic)) = converted
        .changelogs
        .iter()
        .find(|(_, topic)| topic.partitions != 0)
    {
        return invalid(format!(
            "Changelog topic {name} has the partition count {}, but it must be 0, because the broker derives it.",
            topic.partitions
        ));
    }
    for group in &subtopology.copartition_groups {
        let source = |&index: &i16| subtopology.source_topics.get(usize::try_from(index).ok()?);
        let repartition = |&index: &i16| {
            let topics = &subtopology.repartition_source_topics;
            Some(&topics.get(usize::try_from(index).ok()?)?.name)
        };
        let names = (group.source_topics.iter().map(source))
            .chain(group.repartition_source_topics.iter().map(repartition))
            .chain(group.source_topic_regex.iter().map(|_| None));
        let Some(names) = names.map(|name| Some(Arc::from(name?.as_str()))).collect() else {
            return invalid(format!(
                "A copartition group of subtopology {id} has an index that refers to no topic."
            ));
        };
        converted.copartition_groups.insert(names);
    }
    Ok(converted)
}
