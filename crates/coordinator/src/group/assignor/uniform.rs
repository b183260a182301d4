//! The `uniform` assignor, which balances the members as evenly as their subscriptions allow, with few moves.
//!
//! If members subscribe to different topics, it works in three steps:
//! 1. Members keep their partitions of the topics that they still subscribe to.
//! 2. Unassigned partitions go, topic by topic, to the subscriber with the fewest partitions. Topics with the most
//!    partitions per subscriber come first, so that the other topics can even out the result.
//! 3. Partitions move, topic by topic, from the most loaded subscriber to the least loaded one. This repeats until no
//!    single move improves the balance, or for at most [`PASSES`] passes.
//!
//! The loads of a topic's subscribers then differ by at most one, except for subscribers that have no partition of the
//! topic to give away. As in Kafka, chains of moves across several topics are not considered.
//!
//! If members have racks, they then swap partitions among topics with the same subscribers for as long as that improves
//! locality. Swaps do not change any member's load, so the assignment stays balanced.

use std::collections::{BTreeMap, BTreeSet};

use protocol::{PartitionIndex, TopicId};

use super::{
    Assignment, GroupSpec, MemberIndex, MemberSpec, TopicPartition,
    exchange::{CopartitionedPartitions, exchange},
    homogeneous,
    racks::RackTable,
};
use crate::group::{ids::MemberId, topics::TopicsView};

/// The maximum number of passes over all topics in the step that evens out the members' loads. Disjoint or identical
/// subscriptions need one pass, plus one that finds nothing to move. For other subscriptions, each pass roughly halves
/// the imbalance.
pub(super) const PASSES: usize = 16;

pub(super) fn assign(spec: &GroupSpec<'_>) -> BTreeMap<MemberId, Assignment> {
    let mut members = spec.members.clone();
    members.sort_unstable_by_key(|member| member.member);
    match members.first() {
        None => BTreeMap::new(),
        Some(any) if spec.is_homogeneous() => homogeneous::assign(&members, any.topics, spec.topics),
        Some(_) => {
            let mut table = UniformAssignmentBuilder::new(spec, &members);
            table.keep(&members);
            table.distribute();
            table.balance(PASSES);
            table.improve_locality(&members, spec.topics);
            table.into_assignments(&members)
        }
    }
}

/// Returns each partition's previous owner. If a partition is in the previous assignments of several members, the first
/// member wins.
pub(super) fn former_owners(members: &[MemberSpec<'_>]) -> BTreeMap<TopicPartition, MemberIndex> {
    let mut owners = BTreeMap::new();
    for (place, member) in members.iter().enumerate() {
        for (&topic, partitions) in member.assigned {
            for &partition in partitions {
                owners.entry((topic, partition)).or_insert(place);
            }
        }
    }
    owners
}

/// Swaps partitions between members so that more of them have a replica in their consumer's rack. Every owner must be
/// subscribed to the topics of all these partitions.
pub(super) fn improve_locality(
    owned: &mut [(TopicPartition, MemberIndex)],
    former: &BTreeMap<TopicPartition, MemberIndex>,
    racks: &RackTable<'_>,
    topics: &TopicsView,
) {
    let units = owned.iter().map(|&(partition, owner)| {
        let (topic, index) = partition;
        let replicas = topics
            .topic_by_id(topic)
            .and_then(|topic| topic.racks.get(usize::try_from(index.get()).ok()?));
        let near = replicas.into_iter().flat_map(|replicas| racks.near(replicas));
        CopartitionedPartitions {
            owner,
            former: former.get(&partition).copied(),
            near: near.map(|rack| (rack, 1)).collect(),
        }
    });
    let mut units: Vec<CopartitionedPartitions> = units.collect();
    exchange(&mut units, racks);
    for ((_, owner), unit) in owned.iter_mut().zip(units) {
        *owner = unit.owner;
    }
}

/// A topic with at least one subscriber.
struct SubscribedTopic {
    id: TopicId,
    subscribers: Vec<MemberIndex>,
    /// Each partition's owner.
    owners: Vec<Option<MemberIndex>>,
}

impl SubscribedTopic {
    /// Returns the partitions with their owners. All partitions must be assigned.
    fn owned(&self) -> impl Iterator<Item = (TopicPartition, MemberIndex)> {
        self.owners.iter().enumerate().map(move |(index, owner)| {
            let owner = owner.expect("every partition is assigned");
            // Partition indexes in the metadata fit in 31 bits.
            ((self.id, PartitionIndex(index as i32)), owner)
        })
    }

    /// Orders topics by partitions per subscriber, descending, and then by number of subscribers, ascending.
    fn order(&self, other: &Self) -> std::cmp::Ordering {
        let cross = |one: &Self, other: &Self| one.owners.len() as u64 * other.subscribers.len() as u64;
        cross(other, self)
            .cmp(&cross(self, other))
            .then(self.subscribers.len().cmp(&other.subscribers.len()))
            .then(self.id.cmp(&other.id))
    }
}

/// An assignment under construction.
pub(super) struct UniformAssignmentBuilder {
    topics: Vec<SubscribedTopic>,
    /// How many partitions each member has.
    loads: Vec<usize>,
}

impl UniformAssignmentBuilder {
    /// Creates an empty assignment. `members` are the members of `spec`, sorted by member id.
    pub(super) fn new(spec: &GroupSpec<'_>, members: &[MemberSpec<'_>]) -> Self {
        let mut subscribers: BTreeMap<TopicId, Vec<MemberIndex>> = BTreeMap::new();
        for (place, member) in members.iter().enumerate() {
            for &topic in member.topics {
                subscribers.entry(topic).or_default().push(place);
            }
        }
        let mut topics: Vec<SubscribedTopic> = subscribers
            .into_iter()
            .filter_map(|(id, subscribers)| {
                let partitions = spec.topics.topic_by_id(id)?.partition_count();
                Some(SubscribedTopic {
                    id,
                    subscribers,
                    owners: vec![None; partitions],
                })
            })
            .collect();
        topics.sort_unstable_by(SubscribedTopic::order);
        Self {
            topics,
            loads: vec![0; members.len()],
        }
    }

    /// Step 1: lets members keep their partitions of the topics that they still subscribe to.
    pub(super) fn keep(&mut self, members: &[MemberSpec<'_>]) {
        for topic in &mut self.topics {
            for &place in &topic.subscribers {
                let had = members[place].assigned.get(&topic.id);
                for partition in had.into_iter().flatten() {
                    let owner = usize::try_from(partition.get())
                        .ok()
                        .and_then(|index| topic.owners.get_mut(index));
                    // Skip partitions that no longer exist or that an earlier member has kept.
                    if let Some(owner @ None) = owner {
                        *owner = Some(place);
                        self.loads[place] += 1;
                    }
                }
            }
        }
    }

    /// Step 2: gives each unassigned partition to the least loaded subscriber.
    pub(super) fn distribute(&mut self) {
        let loads = &mut self.loads;
        for topic in self
            .topics
            .iter_mut()
            .filter(|topic| topic.owners.contains(&None))
        {
            let mut least_loaded: BTreeSet<(usize, MemberIndex)> = topic
                .subscribers
                .iter()
                .map(|&place| (loads[place], place))
                .collect();
            for owner in topic.owners.iter_mut().filter(|owner| owner.is_none()) {
                let (load, place) = least_loaded.pop_first().expect("a topic here has subscribers");
                *owner = Some(place);
                loads[place] = load + 1;
                least_loaded.insert((load + 1, place));
            }
        }
    }

    /// Step 3: moves partitions to even out the loads. Returns true if no single move can improve the balance further.
    pub(super) fn balance(&mut self, passes: usize) -> bool {
        for _ in 0..passes {
            let mut moved = false;
            for topic in &mut self.topics {
                moved |= balance_topic(topic, &mut self.loads);
            }
            if !moved {
                return true;
            }
        }
        false
    }

    /// Swaps partitions between members, within topics that have the same subscribers, so that more of them have a
    /// replica in their consumer's rack.
    pub(super) fn improve_locality(&mut self, members: &[MemberSpec<'_>], view: &TopicsView) {
        let topics = self.topics.iter().filter_map(|topic| view.topic_by_id(topic.id));
        let Some(racks) = RackTable::of(members, topics) else {
            return;
        };
        let former = former_owners(members);
        let mut equivalent: BTreeMap<&[MemberIndex], Vec<usize>> = BTreeMap::new();
        for (number, topic) in self.topics.iter().enumerate() {
            equivalent.entry(&topic.subscribers).or_default().push(number);
        }
        let equivalent: Vec<Vec<usize>> = equivalent.into_values().collect();
        for numbers in equivalent {
            let mut owned: Vec<(TopicPartition, MemberIndex)> = numbers
                .iter()
                .flat_map(|&number| self.topics[number].owned())
                .collect();
            improve_locality(&mut owned, &former, &racks, view);
            let mut owners = owned.into_iter().map(|(_, owner)| Some(owner));
            for number in numbers {
                for owner in &mut self.topics[number].owners {
                    *owner = owners.next().flatten();
                }
            }
        }
    }

    pub(super) fn into_assignments(self, members: &[MemberSpec<'_>]) -> BTreeMap<MemberId, Assignment> {
        let mut assignments = vec![Assignment::new(); members.len()];
        for ((topic, partition), owner) in self.topics.iter().flat_map(SubscribedTopic::owned) {
            assignments[owner].entry(topic).or_default().insert(partition);
        }
        let ids = members.iter().map(|member| member.member.clone());
        ids.zip(assignments).collect()
    }
}

/// Moves partitions of one topic from the most loaded to the least loaded subscriber. Returns whether any moved.
///
/// The loop terminates because each move reduces the sum of the squared loads.
fn balance_topic(topic: &mut SubscribedTopic, loads: &mut [usize]) -> bool {
    let by_load: Vec<(usize, MemberIndex)> = topic
        .subscribers
        .iter()
        .map(|&place| (loads[place], place))
        .collect();
    let (least, limit) = (by_load.iter().min(), by_load.iter().max());
    if least
        .zip(limit)
        .is_none_or(|(least, limit)| limit.0 - least.0 <= 1)
    {
        return false;
    }
    let mut owned: BTreeMap<MemberIndex, Vec<usize>> = BTreeMap::new();
    for (index, owner) in topic.owners.iter().enumerate() {
        if let Some(owner) = owner {
            owned.entry(*owner).or_default().push(index);
        }
    }
    let mut least_loaded: BTreeSet<(usize, MemberIndex)> = by_load.into_iter().collect();
    let mut overloaded_members: BTreeSet<(usize, MemberIndex)> =
        owned.keys().map(|&place| (loads[place], place)).collect();
    let mut moved = false;
    while let (Some(&(least, to)), Some(&(limit, from))) = (least_loaded.first(), overloaded_members.last())
        && limit > least + 1
    {
        let given = owned.get_mut(&from).expect("a giver has partitions of the topic");
        let index = given.pop().expect("a giver has partitions of the topic");
        let has_more = !given.is_empty();
        topic.owners[index] = Some(to);
        owned.entry(to).or_default().push(index);

        for (place, before, now) in [(from, limit, limit - 1), (to, least, least + 1)] {
            loads[place] = now;
            least_loaded.remove(&(before, place));
            least_loaded.insert((now, place));
            overloaded_members.remove(&(before, place));
        }
        if has_more {
            overloaded_members.insert((limit - 1, from));
        }
        overloaded_members.insert((least + 1, to));
        moved = true;
    }
    moved
}
