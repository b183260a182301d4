//! Removes topics from a DescribeGroups response for a caller who may not describe them.

use bytes::Bytes;
use kafka_protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};

use super::embedded::{CONSUMER, NamedPartitions, Subscription, read_assignment};
use crate::wire::Writer;

/// Rewrites the members' subscriptions and assignments without the topics that are not `visible`.
///
/// A group without such topics is left as it is. Otherwise all assignors' user data is dropped too, because sticky assignors
/// keep topic names there. Groups of other protocol types are opaque and are left as they are.
pub fn hide_topics(group: &mut DescribedGroup, visible: impl Fn(&str) -> bool) {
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
    if topics.all(|topic| visible(topic)) {
        return;
    }
    for (member, (mut subscription, mut assigned)) in group.members.iter_mut().zip(members) {
        subscription.topics.retain(|topic| visible(topic));
        assigned.retain(|topic, _| visible(topic));
        member.member_metadata = Subscription::write(&subscription.topics);
        member.member_assignment = write_assignment(&assigned);
    }
}

/// An assignment of version 0, without user data.
fn write_assignment(assigned: &NamedPartitions) -> Bytes {
    let mut writer = Writer::default();
    writer.i16(0);
    writer.count(assigned.len());
    for (topic, partitions) in assigned {
        writer.string(topic);
        writer.count(partitions.len());
        for partition in partitions {
            writer.i32(partition.0);
        }
    }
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
    fn hidden_topics_are_removed_and_the_others_stay() {
        let mut described = group(&["orders", "payroll"]);
        hide_topics(&mut described, |_| true);
        assert_eq!(described, group(&["orders", "payroll"]));
        hide_topics(&mut described, |topic| topic == "orders");
        assert_eq!(described, group(&["orders"]));
    }
}
