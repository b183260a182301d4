//! Properties of every assignment, for arbitrary members, topics and previous assignments.

mod rack_swaps;
mod racks;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use proptest::prelude::*;
use protocol::{PartitionIndex, TopicId, TopicName};
use uuid::Uuid;

use super::{Assignment, AssignorKind, GroupSpec, MemberSpec, uniform};
use crate::group::{
    ids::{InstanceId, MemberId},
    topics::{TopicView, TopicsView},
};

type Assignments = BTreeMap<MemberId, Assignment>;

/// A member that owns the data that a [`MemberSpec`] borrows.
#[derive(Clone, Debug)]
struct Member {
    id: MemberId,
    instance: Option<InstanceId>,
    rack: Option<&'static str>,
    topics: BTreeSet<TopicId>,
    assigned: Assignment,
}

/// A group and the topics to assign.
#[derive(Clone, Debug)]
struct Group {
    members: Vec<Member>,
    topics: TopicsView,
}

fn topic(number: usize) -> TopicId {
    TopicId(Uuid::from_u128(number as u128 + 1))
}

fn partitions(indexes: impl IntoIterator<Item = i32>) -> BTreeSet<PartitionIndex> {
    indexes.into_iter().map(PartitionIndex).collect()
}

impl Group {
    /// Creates topics with these partition counts, and members `m0`, `m1`, … that subscribe to them by index.
    fn new(topics: &[usize], subscriptions: &[&[usize]]) -> Self {
        let topics = topics.iter().enumerate().map(|(number, &partitions)| {
            let name = TopicName::new(&format!("t{number}")).expect("a topic's name");
            TopicView::new(topic(number), name, vec![BTreeSet::<Arc<str>>::new(); partitions])
        });
        let members = subscriptions.iter().enumerate().map(|(number, topics)| Member {
            id: MemberId::from(format!("m{number}")),
            instance: None,
            rack: None,
            topics: topics.iter().map(|&number| topic(number)).collect(),
            assigned: Assignment::new(),
        });
        Self {
            members: members.collect(),
            topics: topics.collect(),
        }
    }

    fn spec(&self) -> GroupSpec<'_> {
        let members = self.members.iter().map(|member| MemberSpec {
            member: &member.id,
            instance: member.instance.as_ref(),
            rack: member.rack,
            topics: &member.topics,
            assigned: &member.assigned,
        });
        GroupSpec {
            members: members.collect(),
            topics: &self.topics,
        }
    }

    fn assign(&self, kind: AssignorKind) -> Assignments {
        kind.assign(&self.spec())
    }

    /// Runs `uniform` for different subscriptions until the balance cannot improve.
    fn assign_to_the_end(&self) -> Assignments {
        let spec = self.spec();
        let mut members = spec.members.clone();
        members.sort_unstable_by_key(|member| member.member);
        let mut table = uniform::UniformAssignmentBuilder::new(&spec, &members);
        table.keep(&members);
        table.distribute();
        assert!(table.balance(usize::MAX));
        table.improve_locality(&members, spec.topics);
        table.into_assignments(&members)
    }

    /// Returns the group with `assignments` as its previous assignment.
    fn with(mut self, assignments: &Assignments) -> Self {
        for member in &mut self.members {
            member.assigned = assignments.get(&member.id).cloned().unwrap_or_default();
        }
        self
    }

    /// Counts the partitions that move away from their previous owners.
    fn lost(&self, assignments: &Assignments) -> usize {
        let had = self
            .members
            .iter()
            .flat_map(|member| member.assigned.iter().map(move |had| (&member.id, had)));
        had.map(|(member, (topic, had))| {
            let has = assignments[member].get(topic);
            had.iter()
                .filter(|partition| has.is_none_or(|has| !has.contains(partition)))
                .count()
        })
        .sum()
    }

    /// Returns all subscribed partitions.
    fn subscribed(&self) -> BTreeSet<(TopicId, PartitionIndex)> {
        let ids: BTreeSet<TopicId> = self
            .members
            .iter()
            .flat_map(|member| &member.topics)
            .copied()
            .collect();
        let topics = ids.into_iter().filter_map(|id| self.topics.topic_by_id(id));
        topics
            .flat_map(|topic| topic.partitions().map(|partition| (topic.id, partition)))
            .collect()
    }

    /// Checks that every member has an entry, and that every partition goes to exactly one subscriber.
    fn check_complete(&self, assignments: &Assignments) -> Result<(), TestCaseError> {
        let ids: BTreeSet<&MemberId> = self.members.iter().map(|member| &member.id).collect();
        prop_assert_eq!(assignments.keys().collect::<BTreeSet<_>>(), ids);
        let mut given = BTreeSet::new();
        for member in &self.members {
            for (topic, partitions) in &assignments[&member.id] {
                prop_assert!(member.topics.contains(topic));
                prop_assert!(!partitions.is_empty());
                for &partition in partitions {
                    prop_assert!(given.insert((*topic, partition)), "given twice");
                }
            }
        }
        prop_assert_eq!(given, self.subscribed());
        Ok(())
    }
}

fn size(assignment: &Assignment) -> usize {
    assignment.values().map(BTreeSet::len).sum()
}

/// An arbitrary previous assignment. It may include duplicate partitions, missing partitions and deleted topics.
fn any_assignment() -> impl Strategy<Value = Assignment> {
    let partitions = prop::collection::btree_set((-1_i32..9).prop_map(PartitionIndex), 1..6);
    prop::collection::btree_map((0_usize..6).prop_map(topic), partitions, 0..5)
}

/// An arbitrary group with identical or individual subscriptions.
fn any_group(same: bool) -> impl Strategy<Value = Group> {
    let topics = prop::collection::vec(0_usize..8, 0..6);
    let subscription = || prop::collection::btree_set((0_usize..6).prop_map(topic), 0..6);
    let member = (subscription(), any_assignment(), prop::option::of(0_usize..100));
    let members = prop::collection::vec(member, 1..7);
    (topics, subscription(), members).prop_map(move |(topics, everybodys, members)| {
        let mut group = Group::new(&topics, &[]);
        group.members = members
            .into_iter()
            .enumerate()
            .map(|(number, (own, assigned, instance))| Member {
                id: MemberId::from(format!("m{number}")),
                // Instance ids are unique.
                instance: instance.map(|any| InstanceId::from(format!("i{any}-{number}"))),
                rack: None,
                topics: if same { everybodys.clone() } else { own },
                assigned,
            })
            .collect();
        group
    })
}

proptest! {
    #[test]
    fn every_subscribed_partition_goes_to_one_subscriber(
        group in prop_oneof![any_group(true), any_group(false)],
    ) {
        for kind in AssignorKind::ALL {
            group.check_complete(&group.assign(kind))?;
        }
    }

    #[test]
    fn member_order_does_not_affect_the_assignment(
        group in prop_oneof![any_group(true), any_group(false)],
    ) {
        let mut reversed = group.clone();
        reversed.members.reverse();
        for kind in AssignorKind::ALL {
            prop_assert_eq!(group.assign(kind), reversed.assign(kind));
        }
    }

    #[test]
    fn uniform_balances_identical_subscriptions_to_within_one_partition(group in any_group(true)) {
        let assignments = group.assign(AssignorKind::Uniform);
        let sizes: Vec<usize> = assignments.values().map(size).collect();
        prop_assert!(sizes.iter().max() <= sizes.iter().min().map(|least| least + 1).as_ref());
    }

    #[test]
    fn uniform_moves_only_as_many_partitions_as_balance_needs(
        before in any_group(true),
        joined in 0_usize..4,
        left in 0_usize..4,
    ) {
        let mut now = before.clone().with(&before.assign(AssignorKind::Uniform));
        let topics = now.members[0].topics.clone();
        now.members.drain(..left.min(now.members.len() - 1));
        for number in 0..joined {
            // The new id sorts between the existing ones.
            let id = MemberId::from(format!("m0-{number}"));
            let (topics, assigned) = (topics.clone(), Assignment::new());
            now.members.push(Member { id, instance: None, rack: None, topics, assigned });
        }
        let after = now.assign(AssignorKind::Uniform);
        now.check_complete(&after)?;

        let had: Vec<usize> = now.members.iter().map(|member| size(&member.assigned)).collect();
        let (least, larger) = (now.subscribed().len() / had.len(), now.subscribed().len() % had.len());
        // Partitions above the larger quota must move, and only some members get the larger quota.
        let beyond: usize = had.iter().map(|had| had.saturating_sub(least + 1)).sum();
        let too_many = had.iter().filter(|&&had| had > least).count().saturating_sub(larger);
        prop_assert_eq!(now.lost(&after), beyond + too_many);
    }

    #[test]
    fn uniform_keeps_an_unchanged_assignment(group in any_group(true)) {
        let once = group.assign(AssignorKind::Uniform);
        prop_assert_eq!(&group.with(&once).assign(AssignorKind::Uniform), &once);
    }

    #[test]
    fn no_single_move_improves_the_balance_of_different_subscriptions(group in any_group(false)) {
        let assignments = group.assign_to_the_end();
        group.check_complete(&assignments)?;
        for owner in &group.members {
            for topic in assignments[&owner.id].keys() {
                let others = group.members.iter().filter(|member| member.topics.contains(topic));
                let least_loaded = others.map(|member| size(&assignments[&member.id])).min();
                prop_assert!(size(&assignments[&owner.id]) <= least_loaded.expect("the owner subscribes") + 1);
            }
        }
        prop_assert_eq!(&group.with(&assignments).assign_to_the_end(), &assignments);
    }

    #[test]
    fn range_splits_each_topic_into_ranges_of_similar_size(
        group in prop_oneof![any_group(true), any_group(false)],
    ) {
        let assignments = group.assign(AssignorKind::Range);
        for topic in group.topics.topics() {
            let subscribers = group.members.iter().filter(|member| member.topics.contains(&topic.id));
            let nothing = BTreeSet::new();
            let ranges: Vec<&BTreeSet<PartitionIndex>> = subscribers
                .map(|member| assignments[&member.id].get(&topic.id).unwrap_or(&nothing))
                .collect();
            let sizes: BTreeSet<usize> = ranges.iter().map(|range| range.len()).collect();
            prop_assert!(sizes.last() <= sizes.first().map(|least| least + 1).as_ref());
            for range in ranges {
                let span = range.first().zip(range.last()).map_or(0, |(first, last)| last.get() - first.get() + 1);
                prop_assert_eq!(span as usize, range.len());
            }
        }
    }

    #[test]
    fn range_splits_topics_of_equal_size_identically(mut group in any_group(true), count in 1_usize..12) {
        group.topics = Group::new(&[count; 3], &[]).topics;
        for assignment in group.assign(AssignorKind::Range).values() {
            for partitions in assignment.values() {
                prop_assert_eq!(Some(partitions), assignment.values().next());
            }
        }
    }
}

#[test]
fn a_new_group_is_assigned_as_kafka_assigns_it() {
    let group = Group::new(&[3, 3], &[&[0, 1], &[0, 1]]);
    let expected = |first: [BTreeSet<_>; 2], second: [BTreeSet<_>; 2]| -> Assignments {
        let of = |partitions: [BTreeSet<PartitionIndex>; 2]| -> Assignment {
            let topics = [topic(0), topic(1)].into_iter().zip(partitions);
            topics.filter(|(_, partitions)| !partitions.is_empty()).collect()
        };
        [
            (MemberId::from("m0"), of(first)),
            (MemberId::from("m1"), of(second)),
        ]
        .into()
    };
    assert_eq!(
        group.assign(AssignorKind::Range),
        expected(
            [partitions(0..2), partitions(0..2)],
            [partitions(2..3), partitions(2..3)]
        )
    );
    assert_eq!(
        group.assign(AssignorKind::Uniform),
        expected(
            [partitions(0..3), partitions([])],
            [partitions([]), partitions(0..3)]
        )
    );
}

#[test]
fn load_is_balanced_using_members_with_other_subscriptions() {
    // Only m2 can have topic 1, so topic 0 is for the others.
    let group = Group::new(&[4, 2], &[&[0], &[0], &[0, 1]]);
    let sizes: Vec<usize> = group.assign(AssignorKind::Uniform).values().map(size).collect();
    assert_eq!(sizes, [2, 2, 2]);
}

#[test]
fn a_static_member_keeps_its_range_with_a_new_member_id() {
    let mut group = Group::new(&[5], &[&[0], &[0], &[0]]);
    for (number, member) in group.members.iter_mut().enumerate() {
        member.instance = Some(InstanceId::from(format!("i{number}")));
    }
    let before = group.assign(AssignorKind::Range);
    let first = group.members[0].id.clone();
    group.members[0].id = MemberId::from("z");
    let after = group.assign(AssignorKind::Range);
    assert_eq!(after[&MemberId::from("z")], before[&first]);
    assert_eq!(after[&group.members[2].id], before[&group.members[2].id]);
}

#[test]
fn assignors_have_the_kafka_names() {
    for kind in AssignorKind::ALL {
        assert_eq!(AssignorKind::by_name(kind.name()), Some(kind));
    }
    assert_eq!(AssignorKind::by_name("uniform"), Some(AssignorKind::Uniform));
    assert_eq!(AssignorKind::by_name("range"), Some(AssignorKind::Range));
    assert_eq!(AssignorKind::by_name("sticky"), None);
}

#[test]
fn an_empty_group_has_an_empty_assignment() {
    for kind in AssignorKind::ALL {
        assert!(Group::new(&[3], &[]).assign(kind).is_empty());
    }
}
