//! The `uniform` assignor for groups whose members all subscribe to the same topics. Partitions are then
//! interchangeable, and only their number matters.
//!
//! Members keep their current partitions up to their quota. Excess and unassigned partitions go to the members below
//! their quota. If the partitions do not divide evenly, the larger quotas go to the members that had the most
//! partitions, so no balanced assignment moves fewer partitions. (Kafka gives them to the first members that it visits,
//! with the same balance.) If members have racks, they then swap partitions for as long as that improves locality.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use protocol::TopicId;

use super::{
    Assignment, MemberIndex, MemberSpec, TopicPartition,
    racks::RackTable,
    uniform::{former_owners, improve_locality},
};
use crate::group::{
    ids::MemberId,
    topics::{TopicView, TopicsView},
};

/// Assigns the `subscribed` topics to `members`, which are sorted by member id and all subscribe to these topics.
pub(super) fn assign(
    members: &[MemberSpec<'_>],
    subscribed: &BTreeSet<TopicId>,
    view: &TopicsView,
) -> BTreeMap<MemberId, Assignment> {
    let topics: Vec<&TopicView> = subscribed.iter().filter_map(|&id| view.topic_by_id(id)).collect();
    let mut free: BTreeSet<TopicPartition> = topics
        .iter()
        .flat_map(|topic| topic.partitions().map(|partition| (topic.id, partition)))
        .collect();
    let total = free.len();
    let mut kept: Vec<Vec<TopicPartition>> = members
        .iter()
        .map(|member| {
            let had = member
                .assigned
                .iter()
                .flat_map(|(&topic, partitions)| partitions.iter().map(move |&partition| (topic, partition)));
            // A partition is not free if it is unsubscribed, deleted, or already kept by an earlier member.
            had.filter(|partition| free.remove(partition)).collect()
        })
        .collect();

    let shares = shares(total, &kept);
    for (kept, &share) in kept.iter_mut().zip(&shares) {
        free.extend(kept.drain(share.min(kept.len())..));
    }
    let mut free = free.into_iter();
    for (kept, share) in kept.iter_mut().zip(shares) {
        kept.extend(free.by_ref().take(share - kept.len()));
    }
    let mut owned: Vec<(TopicPartition, MemberIndex)> = kept
        .into_iter()
        .enumerate()
        .flat_map(|(place, partitions)| partitions.into_iter().map(move |partition| (partition, place)))
        .collect();
    if let Some(racks) = RackTable::of(members, topics.into_iter()) {
        improve_locality(&mut owned, &former_owners(members), &racks, view);
    }
    let mut assignments = vec![Assignment::new(); members.len()];
    for ((topic, partition), owner) in owned {
        assignments[owner].entry(topic).or_default().insert(partition);
    }
    let ids = members.iter().map(|member| member.member.clone());
    ids.zip(assignments).collect()
}

/// Returns how many partitions each member should get. The counts add up to `total` and differ by at most one.
fn shares(total: usize, kept: &[Vec<TopicPartition>]) -> Vec<usize> {
    let (least, larger) = (total / kept.len(), total % kept.len());
    let mut by_size: Vec<usize> = (0..kept.len()).collect();
    by_size.sort_by_key(|&member| Reverse(kept[member].len()));
    let mut shares = vec![least; kept.len()];
    for &member in &by_size[..larger] {
        shares[member] += 1;
    }
    shares
}
