//! Removes topics from a DescribeGroups response for a caller who may not describe them.

use bytes::Bytes;
use kafka_protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};

use super::embedded::{CONSUMER, PartitionsByTopicName, Subscription, read_assignment, write_partitions};
use crate::wire::WireWriter;

/// Rewrites the members' subscriptions and assignments without the topics that are not `visible`.
///
/// Sticky assignors store topic names in their user data, including names from earlier subscriptions. The user data is
/// therefore kept only if `may_see_user_data` is set and no topic is hidden. Groups whose protocol type is not
/// `consumer` are opaque and are left unchanged.
pub fn hide_topics(group: &mut DescribedGroup, may_see_user_data: bool, visible: impl Fn(&str) -> bool) {
    if &*group.protocol_type != CONSUMER {
        return;
    }
    let read = |member: &DescribedGroupMember| {
        let subscription = Subscription::read(&member.member_metadata).unwrap_or_default();
        let assignment = read_assignment(&member.member_assignment).unwrap_or_default();
        (subscription, assignment.partitions)
    };
    let members: Vec<_> = group.members.iter().map(read).collect();
    let mut topics = members.iter().flat_map(|(subscription, assigned)| {
        let with_partitions = subscription.owned.keys().chain(assigned.keys());
        subscription.topics.iter().chain(with_partitions)
    });
    if may_see_user_data && topics.all(|topic| visible(topic)) {
        return;
    }
    for (member, (mut subscription, mut assigned)) in group.members.iter_mut().zip(members) {
        subscription.topics.retain(|topic| visible(topic));
        assigned.retain(|topic, _| visible(topic));
        // Both are empty during a rebalance.
        if !member.member_metadata.is_empty() {
            member.member_metadata = Subscription::write(&subscription.topics);
        }
        if !member.member_assignment.is_empty() {
            member.member_assignment = write_assignment(&assigned);
        }
    }
}

/// Encodes a version 0 assignment without user data.
fn write_assignment(assigned: &PartitionsByTopicName) -> Bytes {
    let mut writer = WireWriter::default();
    writer.i16(0);
    write_partitions(
        &mut writer,
        assigned.iter().map(|(topic, partitions)| (&**topic, partitions)),
    );
    writer.null_bytes();
    writer.finish()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use kafka_protocol::protocol::StrBytes;
    use protocol::PartitionIndex;

    use super::*;

    fn group(topics: &[&str]) -> DescribedGroup {
        let topics = topics.iter().map(|&topic| Arc::from(topic));
        let assigned = topics.clone().map(|topic| (topic, [PartitionIndex(3)].into()));
        let member = DescribedGroupMember::default()
            .with_member_metadata(Subscription::write(&topics.collect()))
            .with_member_assignment(write_assignment(&assigned.collect()));
        DescribedGroup::default()
            .with_protocol_type(StrBytes::from_static_str(CONSUMER))
            .with_members(vec![member])
    }

    #[test]
    fn user_data_is_dropped_although_every_subscribed_topic_is_visible() {
        let mut described = group(&["orders"]);
        let sticky = Bytes::from_static(b"\0\0\0\0\0\x01\0\x06orders\0\0\0\x07payroll");
        described.members[0].member_metadata = sticky.clone();
        hide_topics(&mut described, true, |_| true);
        assert_eq!(described.members[0].member_metadata, sticky);
        hide_topics(&mut described, false, |_| true);
        assert_eq!(described, group(&["orders"]));
    }

    #[test]
    fn hidden_topics_are_removed_and_the_others_stay() {
        let mut described = group(&["orders", "payroll"]);
        hide_topics(&mut described, true, |_| true);
        assert_eq!(described, group(&["orders", "payroll"]));
        hide_topics(&mut described, true, |topic| topic == "orders");
        assert_eq!(described, group(&["orders"]));
    }
}
