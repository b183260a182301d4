//! ConsumerGroupDescribe and ListGroups responses for a consumer group.

use kafka_protocol::{
    messages::{
        self,
        consumer_group_describe_response::{
            Assignment as WireAssignment, DescribedGroup, Member, TopicPartitions,
        },
        list_groups_response::ListedGroup,
    },
    protocol::StrBytes,
};

use super::ConsumerGroup;
use crate::group::{
    assignor::Assignment,
    config::GroupConfig,
    embedded::CONSUMER,
    ids::{InstanceId, MemberId, wire},
    records::MemberSubscription,
    topics::TopicsView,
    views::GroupKind,
};

/// The `MemberType` value for a member that uses the classic protocol, in a ConsumerGroupDescribe response (KIP-1099).
const CLASSIC_MEMBER: i8 = 0;
const CONSUMER_MEMBER: i8 = 1;

impl ConsumerGroup {
    /// The group as ConsumerGroupDescribe shows it.
    pub(in super::super) fn describe(
        &self,
        group: &messages::GroupId,
        config: &GroupConfig,
        view: &TopicsView,
    ) -> DescribedGroup {
        let members = self
            .store
            .members()
            .map(|(id, member_info)| self.describe_member(id, member_info, view));
        DescribedGroup::default()
            .with_group_id(group.clone())
            .with_group_state(StrBytes::from_static_str(self.state().name()))
            .with_group_epoch(self.store.epoch().0)
            .with_assignment_epoch(self.store.target_epoch().0)
            .with_assignor_name(StrBytes::from_static_str(self.assignor(config).name()))
            .with_members(members.collect())
    }

    fn describe_member(&self, id: &MemberId, member_info: &MemberSubscription, view: &TopicsView) -> Member {
        let current = self.store.current(id.as_str());
        // A member owns the partitions that it must revoke until it acknowledges the revocation.
        let mut has = Assignment::new();
        for (topic, partition) in current.held() {
            has.entry(topic).or_default().insert(partition);
        }
        let target = self.store.target(id.as_str()).cloned().unwrap_or_default();
        let topics = member_info.topics.iter().map(|topic| wire(topic).into());
        Member::default()
            .with_member_id(id.to_wire())
            .with_instance_id(member_info.instance_id.as_ref().map(InstanceId::to_wire))
            .with_rack_id(member_info.rack_id.as_deref().map(wire))
            .with_member_epoch(current.epoch.0)
            .with_client_id(wire(&member_info.client_id))
            .with_client_host(wire(&member_info.client_host))
            .with_subscribed_topic_names(topics.collect())
            // Like Kafka, report a missing regular expression as an empty string.
            .with_subscribed_topic_regex(Some(wire(member_info.pattern.as_deref().unwrap_or_default())))
            .with_assignment(named(&has, view))
            .with_target_assignment(named(&target, view))
            .with_member_type(if member_info.classic.is_some() {
                CLASSIC_MEMBER
            } else {
                CONSUMER_MEMBER
            })
    }

    /// The partitions that members hold, including those that they are revoking.
    pub(in super::super) fn held_partitions(&self) -> Assignment {
        let mut held = Assignment::new();
        for (id, _) in self.store.members() {
            for (topic, partition) in self.store.current(id.as_str()).held() {
                held.entry(topic).or_default().insert(partition);
            }
        }
        held
    }

    /// The group as ListGroups shows it.
    pub(in super::super) fn list(&self) -> ListedGroup {
        ListedGroup::default()
            .with_group_id(self.id.to_wire().into())
            .with_protocol_type(StrBytes::from_static_str(CONSUMER))
            .with_group_state(StrBytes::from_static_str(self.state().name()))
            .with_group_type(StrBytes::from_static_str(GroupKind::Consumer.name()))
    }
}

/// Adds topic names to an assignment. Deleted topics are omitted.
fn named(assignment: &Assignment, view: &TopicsView) -> WireAssignment {
    let topics = assignment.iter().filter_map(|(id, partitions)| {
        let topic = view.topic_by_id(*id)?;
        let partitions = partitions.iter().map(|partition| partition.0);
        Some(
            TopicPartitions::default()
                .with_topic_id(id.0)
                .with_topic_name(wire(topic.name.as_str()).into())
                .with_partitions(partitions.collect()),
        )
    });
    WireAssignment::default().with_topic_partitions(topics.collect())
}
