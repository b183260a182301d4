//! What others may see of a shard: its groups with their offsets, and what of them would survive.

use std::{collections::BTreeMap, sync::Arc};

use protocol::{Offset, PartitionIndex, ProducerId};

use super::{
    consumer::ConsumerRecords,
    embedded::{NamedPartitions, read_assignment},
    ids::GroupId,
    records::{GroupMetadata, OffsetValue},
    shard::{Group, GroupShard},
    topics::TopicsView,
};

/// Every state of a group of either protocol, by Kafka's name. One that is `Dead` is not there.
pub const GROUP_STATES: [&str; 7] = [
    "Empty",
    "PreparingRebalance",
    "CompletingRebalance",
    "Assigning",
    "Reconciling",
    "Stable",
    "Dead",
];

/// The protocol of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupKind {
    /// JoinGroup and SyncGroup.
    Classic,
    /// ConsumerGroupHeartbeat (KIP-848).
    Consumer,
}

impl GroupKind {
    /// Its name in ListGroups.
    pub fn name(self) -> &'static str {
        match self {
            Self::Classic => "classic",
            Self::Consumer => "consumer",
        }
    }
}

/// All groups of a shard with their committed offsets, for metrics. It copies as little as
/// possible: it is made every few seconds of ten thousand groups, while their members wait.
///
/// It shows state that may not be committed yet: use it for figures, not for answers that others
/// build on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LagView {
    /// The groups, by name.
    pub groups: Vec<GroupLag>,
}

/// One group in a [`LagView`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupLag {
    /// The group.
    pub group: GroupId,
    /// Its protocol.
    pub kind: GroupKind,
    /// Its state, of [`GROUP_STATES`].
    pub state: &'static str,
    /// How many members it has.
    pub members: usize,
    /// Its committed offsets, by topic and partition.
    pub offsets: Vec<(Arc<str>, PartitionIndex, Offset)>,
    /// Existing partitions that are assigned to a member and have no committed offset.
    pub uncommitted: Vec<(Arc<str>, PartitionIndex)>,
}

/// What the records of a shard say: what a shard that replays them has too.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Snapshot(pub BTreeMap<GroupId, GroupSnapshot>);

/// What the records of one group say.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupSnapshot {
    /// Of a classic group: its last finished generation, or that it became empty.
    pub group: Option<Arc<GroupMetadata>>,
    /// Of a consumer group: everything.
    pub consumer: Option<ConsumerRecords>,
    /// Its offsets.
    pub offsets: BTreeMap<(Arc<str>, PartitionIndex), OffsetValue>,
    /// Those that wait for the end of a transaction, by partition.
    pub waiting: Vec<WaitingOffset>,
}

/// An offset that was committed in a transaction, which has not ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WaitingOffset {
    /// In which topic.
    pub topic: Arc<str>,
    /// In which partition of it.
    pub partition: PartitionIndex,
    /// Whose transaction it is.
    pub producer: ProducerId,
    /// Where its record is.
    pub at: Offset,
    /// What it says; `None` where a later record counts already, however the transaction ends.
    pub value: Option<OffsetValue>,
}

impl Group {
    /// The existing partitions that members consume. A classic group keeps its last assignment during a rebalance.
    fn assigned(&self, topics: &TopicsView) -> NamedPartitions {
        let mut assigned = NamedPartitions::new();
        match self {
            Self::Classic(group) => {
                let recorded = group.recorded().filter(|_| group.is_of_consumers());
                let members = recorded.into_iter().flat_map(|recorded| &recorded.members);
                let assignments = members.filter_map(|member| read_assignment(&member.assignment));
                for (name, partitions) in assignments.flat_map(|assignment| assignment.partitions) {
                    // The group's leader can write any name and index into an assignment.
                    if let Some(topic) = topics.topic_by_name(&name) {
                        let existing = partitions.into_iter().filter(|&partition| topic.has(partition));
                        assigned.entry(name).or_default().extend(existing);
                    }
                }
            }
            Self::Consumer(group) => {
                let held = group.held_partitions().into_iter();
                assigned.extend(held.filter_map(|(id, partitions)| {
                    Some((Arc::from(topics.topic_by_id(id)?.name.as_str()), partitions))
                }));
            }
        }
        assigned
    }
}

impl GroupShard {
    /// The groups and their committed offsets, as they are now.
    pub fn lag_view(&self) -> LagView {
        let groups = self.groups.iter().map(|(id, entry)| {
            let group = &entry.group;
            let mut assigned = group.assigned(&self.topics.view);
            // Clients commit a negative offset to say that they have none.
            let committed = || {
                entry
                    .offsets
                    .iter()
                    .filter(|(_, _, value)| value.offset.get() >= 0)
            };
            for (topic, partition, _) in committed() {
                if let Some(partitions) = assigned.get_mut(&**topic) {
                    partitions.remove(&partition);
                }
            }
            let uncommitted = assigned.into_iter().flat_map(|(topic, partitions)| {
                partitions
                    .into_iter()
                    .map(move |partition| (Arc::clone(&topic), partition))
            });
            GroupLag {
                uncommitted: uncommitted.collect(),
                group: id.clone(),
                kind: group.kind(),
                state: group.state_name(),
                members: group.members(),
                offsets: committed()
                    .map(|(topic, partition, value)| (Arc::clone(topic), partition, value.offset))
                    .collect(),
            }
        });
        LagView {
            groups: groups.collect(),
        }
    }

    /// What would be there after a replay of everything that was returned for appending.
    pub fn snapshot(&self) -> Snapshot {
        let groups = self.groups.iter().filter_map(|(id, entry)| {
            let (group, consumer) = match &entry.group {
                Group::Classic(group) => (group.recorded().cloned(), None),
                Group::Consumer(group) => (None, Some(group.records().clone())),
            };
            let snapshot = GroupSnapshot {
                group,
                consumer,
                offsets: entry
                    .offsets
                    .iter()
                    .map(|(topic, partition, value)| ((topic.clone(), partition), value.clone()))
                    .collect(),
                waiting: entry.offsets.waiting().snapshot(),
            };
            (snapshot != GroupSnapshot::default()).then(|| (id.clone(), snapshot))
        });
        Snapshot(groups.collect())
    }
}
