//! Converts the coordinator's description of a streams group to `admin.proto` messages.

use std::collections::{BTreeMap, BTreeSet};

use coordinator::group::GroupKind;
use kafka_protocol::messages::TopicName;
use kafka_protocol::messages::streams_group_describe_response::{DescribedGroup, TaskIds, TopicInfo};
use protocol::grpc::v1::{
    AssignedTasks, AssignedTopic, DescribeGroupResponse, GroupMember, GroupSubtopology,
};

/// Converts the group and its members. The caller adds the group id, coordinator and offsets. `partition_count` looks up
/// a topic's number of partitions.
pub(super) fn described(
    group: DescribedGroup,
    partition_count: impl Fn(&str) -> usize,
) -> DescribeGroupResponse {
    let texts = |names: &[TopicName]| names.iter().map(|name| name.to_string()).collect();
    let names = |topics: &[TopicInfo]| topics.iter().map(|topic| topic.name.to_string()).collect();
    let subtopologies = group
        .topology
        .iter()
        .flat_map(|topology| topology.subtopologies.iter().flatten());
    let subtopologies: Vec<GroupSubtopology> = subtopologies
        .map(|subtopology| GroupSubtopology {
            id: subtopology.subtopology_id.to_string(),
            source_topics: texts(&subtopology.source_topics),
            repartition_source_topics: names(&subtopology.repartition_source_topics),
            repartition_sink_topics: texts(&subtopology.repartition_sink_topics),
            changelog_topics: names(&subtopology.state_changelog_topics),
        })
        .collect();
    let members = group.members.iter().map(|member| GroupMember {
        member_id: member.member_id.to_string(),
        instance_id: member.instance_id.as_deref().unwrap_or_default().to_owned(),
        client_id: member.client_id.to_string(),
        client_host: member.client_host.to_string(),
        assignment: inputs(&member.assignment.active_tasks, &subtopologies, &partition_count),
        target_assignment: inputs(
            &member.target_assignment.active_tasks,
            &subtopologies,
            &partition_count,
        ),
        member_epoch: Some(member.member_epoch),
        process_id: member.process_id.to_string(),
        active_tasks: tasks(&member.assignment.active_tasks),
        standby_tasks: tasks(&member.assignment.standby_tasks),
        ..GroupMember::default()
    });
    DescribeGroupResponse {
        state: group.group_state.to_string(),
        protocol_type: GroupKind::Streams.name().to_owned(),
        protocol: group.assignor_name.as_deref().unwrap_or_default().to_owned(),
        members: members.collect(),
        group_type: GroupKind::Streams.name().to_owned(),
        group_epoch: Some(group.group_epoch),
        assignment_epoch: Some(group.assignment_epoch),
        subtopologies,
        ..DescribeGroupResponse::default()
    }
}

fn tasks(tasks: &[TaskIds]) -> Vec<AssignedTasks> {
    let tasks = tasks.iter().map(|tasks| AssignedTasks {
        subtopology: tasks.subtopology_id.to_string(),
        partitions: tasks.partitions.clone(),
    });
    tasks.collect()
}

/// Returns the partitions that tasks read. An input topic may have fewer partitions than its subtopology has tasks.
fn inputs(
    tasks: &[TaskIds],
    subtopologies: &[GroupSubtopology],
    partition_count: impl Fn(&str) -> usize,
) -> Vec<AssignedTopic> {
    let mut inputs: BTreeMap<&str, BTreeSet<i32>> = BTreeMap::new();
    for tasks in tasks {
        let subtopology = subtopologies
            .iter()
            .find(|known| known.id == *tasks.subtopology_id);
        let topics = subtopology.into_iter();
        for topic in
            topics.flat_map(|known| known.source_topics.iter().chain(&known.repartition_source_topics))
        {
            let count = partition_count(topic);
            for &partition in &tasks.partitions {
                if usize::try_from(partition).is_ok_and(|index| index < count) {
                    inputs.entry(topic).or_default().insert(partition);
                }
            }
        }
    }
    let inputs = inputs.into_iter().map(|(topic, partitions)| AssignedTopic {
        topic: topic.to_owned(),
        partitions: partitions.into_iter().collect(),
    });
    inputs.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_reads_only_partitions_that_exist() {
        let subtopology = GroupSubtopology {
            id: "0".to_owned(),
            source_topics: vec!["wide".to_owned(), "narrow".to_owned()],
            changelog_topics: vec!["changelog".to_owned()],
            ..GroupSubtopology::default()
        };
        let tasks = TaskIds::default()
            .with_subtopology_id("0".into())
            .with_partitions(vec![0, 2]);
        let inputs = inputs(
            &[tasks],
            &[subtopology],
            |topic| if topic == "wide" { 3 } else { 1 },
        );
        let inputs: Vec<_> = inputs
            .iter()
            .map(|input| (&*input.topic, &*input.partitions))
            .collect();
        assert_eq!(inputs, [("narrow", &[0][..]), ("wide", &[0, 2])]);
    }
}
