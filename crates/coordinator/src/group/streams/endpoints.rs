//! The partitions that each application instance serves, for interactive queries.

use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hash, Hasher},
    sync::Arc,
};

use kafka_protocol::messages::streams_group_heartbeat_response::{
    Endpoint, EndpointToPartitions, TopicPartition,
};

use super::{
    layout::partition_count,
    store::PersistedStreamsGroupState,
    tasks::{CurrentTasks, TaskRole, by_subtopology, roles},
    topology::{Subtopology, Topology},
};
use crate::group::{ids::wire, topics::TopicsView};

/// The partitions of all endpoints.
#[derive(Clone, Debug)]
pub(super) struct EndpointDirectory {
    /// The endpoint information epoch, which clients only send back. It is a hash of the entries, not a counter, so it
    /// needs no record and cannot repeat with other entries after a failover. It is 0 if there are no entries.
    pub(super) epoch: i32,
    /// One entry for each endpoint. Kafka sends one for each member, of which clients before 4.4 keep only the last.
    pub(super) entries: Vec<EndpointToPartitions>,
}

impl EndpointDirectory {
    pub(super) fn new(store: &PersistedStreamsGroupState, topology: &Topology, view: &TopicsView) -> Self {
        let mut members: BTreeMap<_, Vec<Arc<CurrentTasks>>> = BTreeMap::new();
        for (id, member) in &store.members {
            if let Some(endpoint) = &member.endpoint {
                members
                    .entry(endpoint)
                    .or_default()
                    .push(store.current(id.as_str()));
            }
        }
        let mut hasher = DefaultHasher::new();
        let mut entries = Vec::new();
        for (endpoint, currents) in members {
            (&endpoint.host, endpoint.port).hash(&mut hasher);
            let [active_partitions, standby_partitions] = [TaskRole::Active, TaskRole::Standby].map(|role| {
                let tasks = currents.iter().flat_map(|current| roles(&current.assigned));
                // Warm-up tasks serve queries as standby tasks do.
                let tasks = tasks.map(|(task, role)| (task, role.min(TaskRole::Standby)));
                let topics = input_partitions(by_subtopology(tasks, role), topology, view);
                topics.hash(&mut hasher);
                let topics = topics.into_iter().map(|(topic, partitions)| {
                    TopicPartition::default()
                        .with_topic(wire(topic).into())
                        .with_partitions(partitions)
                });
                topics.collect()
            });
            entries.push(
                EndpointToPartitions::default()
                    .with_user_endpoint(
                        Endpoint::default()
                            .with_host(wire(&endpoint.host))
                            .with_port(endpoint.port),
                    )
                    .with_active_partitions(active_partitions)
                    .with_standby_partitions(standby_partitions),
            );
        }
        let epoch = if entries.is_empty() {
            0
        } else {
            ((hasher.finish() >> 33) as i32).max(1)
        };
        Self { epoch, entries }
    }
}

/// Returns the existing partitions that these tasks consume. An input topic can have fewer partitions than its
/// subtopology has tasks.
pub(super) fn input_partitions<'a>(
    tasks: BTreeMap<&str, Vec<i32>>,
    topology: &'a Topology,
    view: &TopicsView,
) -> Vec<(&'a Arc<str>, Vec<i32>)> {
    let mut topics = Vec::new();
    for (id, partitions) in tasks {
        for topic in topology
            .subtopologies
            .get(id)
            .into_iter()
            .flat_map(Subtopology::inputs)
        {
            let count = partition_count(view, topic).unwrap_or(0);
            let existing = &partitions[..partitions.partition_point(|&partition| partition < count)];
            if !existing.is_empty() {
                topics.push((topic, existing.to_vec()));
            }
        }
    }
    topics
}
