//! StreamsGroupDescribe and ListGroups responses for a streams group.

use std::{collections::BTreeMap, sync::Arc};

use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::streams_group_describe_response::{
    self as response, Assignment, DescribedGroup, Endpoint, KeyValue, Member, TaskIds, TaskOffset, TopicInfo,
};
use kafka_protocol::protocol::StrBytes;
use protocol::PartitionIndex;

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
        DescribedGroup::default()
            .with_group_id(self.id.to_wire().into())
            .with_group_state(StrBytes::from_static_str(self.state_name()))
            .with_group_epoch(self.store.epoch().0)
            .with_assignment_epoch(self.store.target_epoch().0)
            .with_topology(Some(describe_topology(&topology, view)))
            .with_members(
                members
                    .map(|(id, member)| self.describe_member(id, member))
                    .collect(),
            )
            .with_assignor_name(Some(StrBytes::from_static_str(STICKY)))
    }

    fn describe_member(&self, id: &MemberId, member: &StreamsMemberMetadata) -> Member {
        let current = self.store.current(id.as_str());
        let target = self.store.targets.get(id).cloned().unwrap_or_default();
        let reported = self.reported.get(id);
        Member::default()
            .with_member_id(id.to_wire())
            .with_member_epoch(current.epoch.0)
            .with_instance_id(member.instance_id.as_ref().map(InstanceId::to_wire))
            .with_rack_id(member.rack_id.as_deref().map(wire))
            .with_client_id(wire(&member.client_id))
            .with_client_host(wire(&member.client_host))
            .with_topology_epoch(member.topology_epoch)
            .with_process_id(wire(&member.process_id))
            .with_user_endpoint(member.endpoint.as_ref().map(|endpoint| {
                Endpoint::default()
                    .with_host(wire(&endpoint.host))
                    .with_port(endpoint.port)
            }))
            .with_client_tags(key_values(&member.tags))
            .with_task_offsets(task_offsets(reported.map(|reported| &reported.offsets)))
            .with_task_end_offsets(task_offsets(reported.map(|reported| &reported.end_offsets)))
            // A member holds the tasks that it must revoke until it acknowledges the revocation.
            .with_assignment(assignment(|| current.held()))
            .with_target_assignment(assignment(|| target.iter().map(|(task, role)| (task, *role))))
            .with_is_classic(false)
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
        let topics = topics.iter().map(|(name, topic)| {
            TopicInfo::default()
                .with_name(wire(name).into())
                .with_partitions(
                    layout
                        .internal_topics
                        .get(name)
                        .copied()
                        .unwrap_or(topic.partitions),
                )
                .with_replication_factor(topic.replication_factor)
                .with_topic_configs(key_values(&topic.configs))
        });
        topics.collect()
    };
    let subtopologies = topology.subtopologies.iter().map(|(id, subtopology)| {
        response::Subtopology::default()
            .with_subtopology_id(wire(id))
            .with_source_topics(subtopology.sources.iter().map(|name| wire(name).into()).collect())
            .with_repartition_sink_topics(
                subtopology
                    .repartition_sinks
                    .iter()
                    .map(|name| wire(name).into())
                    .collect(),
            )
            .with_state_changelog_topics(internal(&subtopology.changelogs))
            .with_repartition_source_topics(internal(&subtopology.repartition_sources))
    });
    response::Topology::default()
        .with_epoch(topology.epoch)
        .with_subtopologies(Some(subtopologies.collect()))
}

fn key_values(entries: &BTreeMap<Arc<str>, Arc<str>>) -> Vec<KeyValue> {
    let entries = entries
        .iter()
        .map(|(key, value)| KeyValue::default().with_key(wire(key)).with_value(wire(value)));
    entries.collect()
}

fn task_offsets(offsets: Option<&TaskOffsets>) -> Vec<TaskOffset> {
    let offsets = offsets.into_iter().flatten().map(|(task, &offset)| {
        TaskOffset::default()
            .with_subtopology_id(wire(&task.subtopology))
            .with_partition(task.partition)
            .with_offset(offset)
    });
    offsets.collect()
}

fn assignment<'a, I: Iterator<Item = (&'a TaskId, TaskRole)>>(tasks: impl Fn() -> I) -> Assignment {
    let with_role = |role| {
        let tasks = by_subtopology(tasks(), role).into_iter();
        let tasks = tasks.map(|(subtopology, partitions)| {
            TaskIds::default()
                .with_subtopology_id(wire(subtopology))
                .with_partitions(partitions)
        });
        tasks.collect()
    };
    Assignment::default()
        .with_active_tasks(with_role(TaskRole::Active))
        .with_standby_tasks(with_role(TaskRole::Standby))
        .with_warmup_tasks(with_role(TaskRole::Warmup))
}
