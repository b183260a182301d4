//! The `simple` assignor for share groups. It balances first and keeps existing assignments second.
//!
//! Topics with the same subscribers form a pool. In a pool, each partition gets ⌈members ÷ partitions⌉ members, and the
//! members' partition counts differ by at most one.

use std::{collections::BTreeMap, sync::Arc};

use protocol::{PartitionIndex, TopicId};

use crate::group::{
    assignor::Assignment,
    ids::MemberId,
    records::ShareMember,
    topics::{TopicView, TopicsView},
};

/// Computes every member's target. `previous` has the last targets, and other members start from their assignments.
pub(super) fn assign(
    members: &BTreeMap<MemberId, Arc<ShareMember>>,
    previous: Option<&BTreeMap<MemberId, Assignment>>,
    view: &TopicsView,
) -> BTreeMap<MemberId, Assignment> {
    let mut subscribers: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    let mut held = Vec::with_capacity(members.len());
    for (index, (id, member)) in members.iter().enumerate() {
        let target = previous.and_then(|targets| targets.get(id));
        held.push(target.unwrap_or(&member.assigned));
        for topic in &member.topics {
            subscribers.entry(topic).or_default().push(index);
        }
    }
    let mut pools: BTreeMap<Vec<usize>, Vec<&TopicView>> = BTreeMap::new();
    for (name, subscribers) in subscribers {
        if let Some(topic) = view.topic_by_name(name) {
            pools.entry(subscribers).or_default().push(topic);
        }
    }
    let mut targets = vec![Assignment::new(); members.len()];
    for (subscribers, topics) in pools {
        let mut partitions: Vec<(TopicId, PartitionIndex)> = Vec::new();
        let mut kept = vec![Vec::new(); subscribers.len()];
        for topic in topics {
            for (kept, &member) in kept.iter_mut().zip(&subscribers) {
                let existing = held[member].get(&topic.id).into_iter().flatten();
                let existing = existing.filter(|&&partition| topic.has(partition));
                kept.extend(existing.map(|partition| partitions.len() + partition.0.unsigned_abs() as usize));
            }
            partitions.extend(topic.partitions().map(|partition| (topic.id, partition)));
        }
        for (member, assigned) in subscribers.into_iter().zip(balance(partitions.len(), &kept)) {
            for (topic, partition) in assigned.into_iter().map(|index| partitions[index]) {
                targets[member].entry(topic).or_default().insert(partition);
            }
        }
    }
    members.keys().cloned().zip(targets).collect()
}

/// Divides the partitions `0..partitions` among members that currently hold `held`.
fn balance(partitions: usize, held: &[Vec<usize>]) -> Vec<Vec<usize>> {
    let members = held.len();
    let mut assigned = vec![Vec::new(); members];
    if partitions == 0 || members == 0 {
        return assigned;
    }
    let sharing = members.div_ceil(partitions);
    let quota = sharing * partitions / members;
    // The number of members that get one partition more than the quota.
    let mut extras = sharing * partitions % members;
    let mut vacancies = vec![sharing; partitions];

    let mut unvisited: Vec<_> = held.iter().map(|held| held.iter().copied()).collect();
    let mut keep_one = |member: usize| {
        let partition = unvisited[member].find(|&partition| vacancies[partition] > 0)?;
        vacancies[partition] -= 1;
        Some(partition)
    };
    for (member, assigned) in assigned.iter_mut().enumerate() {
        assigned.extend(std::iter::from_fn(|| keep_one(member)).take(quota));
    }
    for (member, assigned) in assigned.iter_mut().enumerate() {
        if extras > 0
            && let Some(partition) = keep_one(member)
        {
            assigned.push(partition);
            extras -= 1;
        }
    }

    // If partitions are shared, the quota is 1, so filling it cannot give a member the same partition twice.
    let vacant = vacancies.into_iter().enumerate();
    let mut vacant = vacant.flat_map(|(partition, count)| std::iter::repeat_n(partition, count));
    for assigned in &mut assigned {
        let missing = quota.saturating_sub(assigned.len());
        assigned.extend(vacant.by_ref().take(missing));
    }
    // More members are at their quota than hold any one partition, so the search always succeeds.
    for partition in vacant {
        let takes = |assigned: &&mut Vec<usize>| assigned.len() == quota && !assigned.contains(&partition);
        if let Some(assigned) = assigned.iter_mut().find(takes) {
            assigned.push(partition);
        }
    }
    assigned
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    fn sets(assigned: &[Vec<usize>]) -> Vec<BTreeSet<usize>> {
        assigned.iter().map(|own| own.iter().copied().collect()).collect()
    }

    #[test]
    fn a_new_member_takes_only_its_share() {
        let assigned = balance(6, &[vec![0, 1, 2], vec![3, 4, 5], vec![]]);
        assert_eq!(assigned, [[0, 1], [3, 4], [2, 5]]);
    }

    proptest! {
        #[test]
        fn assignments_are_balanced_and_stable(
            partitions in 1_usize..20,
            held in prop::collection::vec(prop::collection::btree_set(0_usize..20, 0..6), 1..45),
        ) {
            let existing = |own: &BTreeSet<usize>| own.range(..partitions).copied().collect();
            let held: Vec<Vec<usize>> = held.iter().map(existing).collect();
            let assigned = balance(partitions, &held);
            for partition in 0..partitions {
                let holders = assigned.iter().filter(|own| own.contains(&partition)).count();
                prop_assert_eq!(holders, held.len().div_ceil(partitions));
            }
            let least = assigned.iter().map(Vec::len).min().unwrap_or(0);
            prop_assert!(least > 0 && assigned.iter().all(|own| own.len() <= least + 1));
            prop_assert_eq!(sets(&balance(partitions, &assigned)), sets(&assigned));
        }
    }
}
