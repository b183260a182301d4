//! Converts the coordinator's description of a KIP-848 group to `admin.proto` messages.

use kafka_protocol::messages::consumer_group_describe_response::{
    Assignment, DescribedGroup, Member as DescribedMember,
};
use protocol::grpc::v1::{AssignedTopic, DescribeGroupResponse, GroupMember};

use super::assignment;

/// The group type name for groups that use the classic protocol (JoinGroup and SyncGroup).
pub(super) const CLASSIC: &str = "classic";
/// The group type name for groups that use the KIP-848 consumer protocol.
const CONSUMER: &str = "consumer";

/// Converts the group and its members. The caller adds the group id, coordinator and offsets.
pub(super) fn described(group: DescribedGroup) -> DescribeGroupResponse {
    DescribeGroupResponse {
        state: group.group_state.to_string(),
        protocol_type: assignment::CONSUMER.to_owned(),
        protocol: group.assignor_name.to_string(),
        members: group.members.into_iter().map(member).collect(),
        group_type: CONSUMER.to_owned(),
        group_epoch: Some(group.group_epoch),
        assignment_epoch: Some(group.assignment_epoch),
        ..DescribeGroupResponse::default()
    }
}

fn member(found: DescribedMember) -> GroupMember {
    /// The `member_type` of a member that uses the classic protocol.
    const CLASSIC_MEMBER_TYPE: i8 = 0;
    let text = |text: Option<kafka_protocol::protocol::StrBytes>| {
        text.map_or_else(String::new, |text| text.to_string())
    };
    let member_type = if found.member_type == CLASSIC_MEMBER_TYPE {
        CLASSIC
    } else {
        CONSUMER
    };
    GroupMember {
        member_id: found.member_id.to_string(),
        instance_id: text(found.instance_id),
        client_id: found.client_id.to_string(),
        client_host: found.client_host.to_string(),
        assignment: topics(found.assignment),
        target_assignment: topics(found.target_assignment),
        member_epoch: Some(found.member_epoch),
        member_type: member_type.to_owned(),
        subscribed_topics: found
            .subscribed_topic_names
            .iter()
            .map(|name| name.to_string())
            .collect(),
        subscribed_regex: text(found.subscribed_topic_regex),
        ..GroupMember::default()
    }
}

fn topics(assignment: Assignment) -> Vec<AssignedTopic> {
    let topics = assignment.topic_partitions.into_iter();
    topics
        .map(|topic| AssignedTopic {
            topic: topic.topic_name.to_string(),
            partitions: topic.partitions,
        })
        .collect()
}
