//! The `range` assignor, which splits each topic's partitions into one range per subscriber.
//!
//! Ranges are assigned in member order. Static members come first, sorted by instance id, so a static member that
//! returns with a new member id gets the same partitions. If a topic's partitions do not divide evenly, the first
//! ranges are longer by one. Topics with the same subscribers and partition count are therefore split identically, and
//! a member gets the same partition numbers of each.
//!
//! If members have racks, they swap partitions within a topic for as long as that improves locality. The shares keep
//! their sizes but are no longer contiguous. Co-partitioned topics stay co-partitioned: partitions with the same number
//! move together, to the rack in which most of them are local. (Kafka's consumers only consider racks in which all of
//! them are local: KIP-881.)

use std::collections::{BTreeMap, BTreeSet};

use protocol::{PartitionIndex, TopicId};

use super::{
    Assignment, GroupSpec, MemberIndex, MemberSpec,
    exchange::{CopartitionedPartitions, exchange},
    racks::{RackIndex, RackTable},
};
use crate::group::{ids::MemberId, topics::TopicView};

/// A set of topics that have the same subscribers.
struct SubscribedTopics<'p> {
    by: Vec<MemberIndex>,
    topics: Vec<&'p TopicView>,
}

pub(super) fn assign(spec: &GroupSpec<'_>) -> BTreeMap<MemberId, Assignment> {
    let members = in_order(spec);
    let subscribed = subscribed(spec, &members);
    let topics = subscribed.iter().flat_map(|subscribed| &subscribed.topics);
    let racks = RackTable::of(&members, topics.copied());
    let mut assignments = vec![Assignment::new(); members.len()];
    for SubscribedTopics { by, topics } in subscribed {
        let mut equivalent: BTreeMap<usize, Vec<&TopicView>> = BTreeMap::new();
        for topic in topics {
            equivalent.entry(topic.partition_count()).or_default().push(topic);
        }
        for (partitions, topics) in equivalent {
            let mut owners = cut(partitions, &by);
            if let Some(racks) = &racks {
                improve_locality(&mut owners, &topics, racks);
            }
            for (owner, share) in shares(&owners) {
                for topic in &topics {
                    assignments[owner].insert(topic.id, share.clone());
                }
            }
        }
    }
    let ids = members.iter().map(|member| member.member.clone());
    ids.zip(assignments).collect()
}

/// Sorts the members: static members by instance id, then dynamic members by member id.
fn in_order<'p>(spec: &GroupSpec<'p>) -> Vec<MemberSpec<'p>> {
    let mut members = spec.members.clone();
    members.sort_unstable_by_key(|member| (member.instance.is_none(), member.instance, member.member));
    members
}

/// Groups the existing subscribed topics by their set of subscribers.
fn subscribed<'p>(spec: &GroupSpec<'p>, members: &[MemberSpec<'p>]) -> Vec<SubscribedTopics<'p>> {
    let views = |topics: Vec<TopicId>| -> Vec<&'p TopicView> {
        let views = topics.into_iter().filter_map(|id| spec.topics.topic_by_id(id));
        views.collect()
    };
    if let Some(any) = members.first().filter(|_| spec.is_homogeneous()) {
        return vec![SubscribedTopics {
            by: (0..members.len()).collect(),
            topics: views(any.topics.iter().copied().collect()),
        }];
    }
    let mut subscribers: BTreeMap<TopicId, Vec<MemberIndex>> = BTreeMap::new();
    for (place, member) in members.iter().enumerate() {
        for &topic in member.topics {
            subscribers.entry(topic).or_default().push(place);
        }
    }
    let mut topics: BTreeMap<Vec<MemberIndex>, Vec<TopicId>> = BTreeMap::new();
    for (topic, by) in subscribers {
        topics.entry(by).or_default().push(topic);
    }
    let subscribed = topics.into_iter().map(|(by, topics)| SubscribedTopics {
        by,
        topics: views(topics),
    });
    subscribed.collect()
}

/// Splits the partitions into ranges and returns each partition's owner. The first ranges take the remainder.
fn cut(partitions: usize, subscribers: &[MemberIndex]) -> Vec<MemberIndex> {
    let (length, longer) = (partitions / subscribers.len(), partitions % subscribers.len());
    let ranges = subscribers.iter().enumerate().flat_map(|(number, &place)| {
        let length = length + usize::from(number < longer);
        std::iter::repeat_n(place, length)
    });
    ranges.collect()
}

/// Swaps partitions between members so that more of them have a replica in their consumer's rack. Partitions with the
/// same number in these topics move together.
fn improve_locality(owners: &mut [MemberIndex], topics: &[&TopicView], racks: &RackTable<'_>) {
    let units = owners.iter().enumerate().map(|(partition, &owner)| {
        let mut near: BTreeMap<RackIndex, u32> = BTreeMap::new();
        for topic in topics {
            for rack in racks.near(&topic.racks[partition]) {
                *near.entry(rack).or_default() += 1;
            }
        }
        CopartitionedPartitions {
            owner,
            former: None,
            near: near.into_iter().collect(),
        }
    });
    let mut units: Vec<CopartitionedPartitions> = units.collect();
    exchange(&mut units, racks);
    for (owner, unit) in owners.iter_mut().zip(units) {
        *owner = unit.owner;
    }
}

/// Groups the partitions by owner.
fn shares(owners: &[MemberIndex]) -> BTreeMap<MemberIndex, BTreeSet<PartitionIndex>> {
    let mut shares: BTreeMap<MemberIndex, BTreeSet<PartitionIndex>> = BTreeMap::new();
    for (partition, &owner) in owners.iter().enumerate() {
        // Partition indexes in the metadata fit in 31 bits.
        let partition = PartitionIndex(partition as i32);
        shares.entry(owner).or_default().insert(partition);
    }
    shares
}
