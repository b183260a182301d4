//! StreamsGroupDescribe and ListGroups responses for a streams group.

use std::{collections::BTreeMap, sync::Arc};

use kafka_protocol::{messages::list_groups_response::ListedGroup, protocol::StrBytes};
use protocol::{
    PartitionIndex,
    messages::streams_group_describe_response::{
        self as response, Assignment, DescribedGroup, Endpoint, KeyValue, Member, TaskIds, TaskOffset,
        TopicInfo,
    },
};

use super::{
    StreamsGroup,
    assignor::STICKY,
    endpoints::input_partitions,
    layout::TopologyLayout,
    records::StreamsMemberMetadata,
    tasks::{TaskId, TaskOffsets, TaskRole, by_subtopology},
    topology::{InternalTopic, Topology},
};
use crate::group::{
    embedded::PartitionsByTopicName,
    ids::{InstanceId, MemberId, wire},
    topics::TopicsView,
    views::GroupKind,
};

impl StreamsGroup {
    /// The group as StreamsGroupDescribe shows it.
    pub(super) fn describe(&self, view: &TopicsView) -> DescribedGroup {
        let members = self.store.members.iter();
        // Admin clients fail on a group without a topology.
        let topology = self.store.topology.clone().unwrap_or_default();
        DescribedGroup {
            group_id: self.id.to_wire(),
            group_state: StrBytes::from_static_str(self.state_name()),
            group_epoch: self.store.epoch().0,
            assignment_epoch: self.store.target_epoch().0,
            topology: Some(describe_topology(&topology, view)),
            members: members
                .map(|(id, member)| self.describe_member(id, member))
                .collect(),
            assignor_name: Some(StrBytes::from_static_str(STICKY)),
            ..DescribedGroup::default()
        }
    }

    fn describe_member(&self, id: &MemberId, member: &StreamsMemberMetadata) -> Member {
        let current = self.store.current(id.as_str());
        let target = self.store.targets.get(id).cloned().unwrap_or_default();
        let reported = self.reported.get(id);
        Member {
            member_id: id.to_wire(),
            member_epoch: current.epoch.0,
            instance_id: member.instance_id.as_ref().map(InstanceId::to_wire),
            rack_id: member.rack_id.as_deref().map(wire),
            client_id: wire(&member.client_id),
            client_host: wire(&member.client_host),
            topology_epoch: member.topology_epoch,
            process_id: wire(&member.process_id),
            user_endpoint: member.endpoint.as_ref().map(|endpoint| Endpoint {
                host: wire(&endpoint.host),
                port: endpoint.port,
            }),
            client_tags: key_values(&member.tags),
            task_offsets: task_offsets(reported.map(|reported| &reported.offsets)),
            task_end_offsets: task_offsets(reported.map(|reported| &reported.end_offsets)),
            // A member holds the tasks that it must revoke until it acknowledges the revocation.
            assignment: assignment(|| current.held()),
            target_assignment: assignment(|| target.iter().map(|(task, role)| (task, *role))),
            is_classic: false,
        }
    }

    /// The existing partitions that the members' active tasks consume.
    pub(in super::super) fn consumed_partitions(&self, view: &TopicsView) -> PartitionsByTopicName {
        let Some(topology) = &self.store.topology else {
            return PartitionsByTopicName::new();
        };
        let members = self.store.members.keys();
        let currents: Vec<_> = members.map(|id| self.store.current(id.as_str())).collect();
        let tasks = by_subtopology(
            currents.iter().flat_map(|current| current.held()),
            TaskRole::Active,
        );
        let topics = input_partitions(tasks, topology, view).into_iter();
        topics
            .map(|(topic, partitions)| {
                (
                    Arc::clone(topic),
                    partitions.into_iter().map(PartitionIndex).collect(),
                )
            })
            .collect()
    }

    /// The group as ListGroups shows it.
    pub(in super::super) fn list(&self) -> ListedGroup {
        let streams = StrBytes::from_static_str(GroupKind::Streams.name());
        ListedGroup::default()
            .with_group_id(self.id.to_wire().into())
            .with_protocol_type(streams.clone())
            .with_group_state(StrBytes::from_static_str(self.state_name()))
            .with_group_type(streams)
    }
}

/// Describes a topology with the derived partition counts, or with the requested ones while they cannot be derived.
fn describe_topology(topology: &Topology, view: &TopicsView) -> response::Topology {
    let layout = TopologyLayout::new(topology, view);
    let internal = |topics: &BTreeMap<Arc<str>, InternalTopic>| {
        let topics = topics.iter().map(|(name, topic)| TopicInfo {
            name: wire(name),
            partitions: layout
                .internal_topics
                .get(name)
                .copied()
                .unwrap_or(topic.partitions),
            replication_factor: topic.replication_factor,
            topic_configs: key_values(&topic.configs),
        });
        topics.collect()
    };
    let subtopologies = topology
        .subtopologies
        .iter()
        .map(|(id, subtopology)| response::Subtopology {
            subtopology_id: wire(id),
            source_topics: subtopology.sources.iter().map(|name| wire(name)).collect(),
            repartition_sink_topics: subtopology
                .repartition_sinks
                .iter()
                .map(|name| wire(name))
                .collect(),
            state_changelog_topics: internal(&subtopology.changelogs),
            repartition_source_topics: internal(&subtopology.repartition_sources),
        });
    response::Topology {
        epoch: topology.epoch,
        subtopologies: Some(subtopologies.collect()),
    }
}

fn key_values(entries: &BTreeMap<Arc<str>, Arc<str>>) -> Vec<KeyValue> {
    let entries = entries.iter().map(|(key, value)| KeyValue {
        key: wire(key),
        value: wire(value),
    });
    entries.collect()
}

fn task_offsets(offsets: Option<&TaskOffsets>) -> Vec<TaskOffset> {
    let offsets = offsets.into_iter().flatten().map(|(task, &offset)| TaskOffset {
        subtopology_id: wire(&task.subtopology),
        partition: task.partition,
        offset,
    });
    offsets.collect()
}

fn assignment<'a, I: Iterator<Item = (&'a TaskId, TaskRole)>>(tasks: impl Fn() -> I) -> Assignment {
    let with_role = |role| {
        let tasks = by_subtopology(tasks(), role).into_iter();
        let tasks = tasks.map(|(subtopology, partitions)| TaskIds {
            subtopology_id: wire(subtopology),
            partitions,
        });
        tasks.collect()
    };
    Assignment {
        active_tasks: with_role(TaskRole::Active),
        standby_tasks: with_role(TaskRole::Standby),
        warmup_tasks: with_role(TaskRole::Warmup),
    }
}
