//! Read-only views of the groups in one `__consumer_offsets` partition, for lag metrics and for comparing persistent
//! state.

use std::{collections::BTreeMap, sync::Arc};

use protocol::{Offset, PartitionIndex, ProducerId};

use super::{
    consumer::PersistedConsumerGroupState,
    embedded::{PartitionsByTopicName, read_assignment},
    ids::GroupId,
    records::{GroupMetadata, OffsetValue},
    shard::{Group, GroupShard},
    share::PersistedShareGroupState,
    streams::PersistedStreamsGroupState,
    topics::TopicsView,
};

/// Kafka's names for all group states of all group types. `Dead` means that the group does not exist.
pub const GROUP_STATES: [&str; 8] = [
    "Empty",
    "NotReady",
    "PreparingRebalance",
    "CompletingRebalance",
    "Assigning",
    "Reconciling",
    "Stable",
    "Dead",
];

/// The type of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupKind {
    /// JoinGroup and SyncGroup.
    Classic,
    /// ConsumerGroupHeartbeat (KIP-848).
    Consumer,
    /// ShareGroupHeartbeat (KIP-932).
    Share,
    /// StreamsGroupHeartbeat (KIP-1071).
    Streams,
}

impl GroupKind {
    /// All group types.
    pub const ALL: [Self; 4] = [Self::Classic, Self::Consumer, Self::Share, Self::Streams];

    /// The group type's name in ListGroups.
    pub fn name(self) -> &'static str {
        match self {
            Self::Classic => "classic",
            Self::Consumer => "consumer",
            Self::Share => "share",
            Self::Streams => "streams",
        }
    }
}

/// All groups of a shard with their committed offsets, for consumer lag metrics. It copies as little as possible,
/// because it is built every few seconds for up to ten thousand groups while their requests wait.
///
/// This snapshot may include state whose records are not committed yet. Use it for statistics, not for responses that
/// clients act on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupLagSnapshot {
    /// The groups, by name.
    pub groups: Vec<GroupLag>,
}

/// One group in a [`GroupLagSnapshot`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupLag {
    /// The group.
    pub group: GroupId,
    /// The group's protocol.
    pub kind: GroupKind,
    /// The group's state, one of [`GROUP_STATES`].
    pub state: &'static str,
    /// How many members it has.
    pub members: usize,
    /// Its generation or group epoch. `None` for a share group, whose members keep reading when the epoch changes.
    pub epoch: Option<i32>,
    /// Its committed offsets, or a share group's start offsets, by topic and partition.
    pub offsets: Vec<(Arc<str>, PartitionIndex, Offset)>,
    /// For a share group, the number of finished offsets above each start offset. They do not count as lag.
    pub finished: BTreeMap<(Arc<str>, PartitionIndex), i64>,
    /// For a share group, the `ShareOffset::due_times` of each entry of `offsets`.
    pub due_times: Vec<Vec<(i64, i64)>>,
    /// Existing partitions that are assigned to a member and have no committed offset.
    pub uncommitted: Vec<(Arc<str>, PartitionIndex)>,
}

/// The persistent state of all groups in one `__consumer_offsets` partition, which replaying its records reproduces.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupShardSnapshot(pub BTreeMap<GroupId, GroupSnapshot>);

/// The persistent state of one group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupSnapshot {
    /// A classic group's last record: a completed generation, or the empty group.
    pub group: Option<Arc<GroupMetadata>>,
    /// All records of a consumer group.
    pub consumer: Option<PersistedConsumerGroupState>,
    /// All records of a share group.
    pub share: Option<PersistedShareGroupState>,
    /// All records of a streams group.
    pub streams: Option<PersistedStreamsGroupState>,
    /// The committed offsets.
    pub offsets: BTreeMap<(Arc<str>, PartitionIndex), OffsetValue>,
    /// The pending transactional offsets, ordered by partition.
    pub waiting: Vec<PendingTransactionalOffset>,
}

/// An offset that was committed in a transaction that is still open.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingTransactionalOffset {
    /// The topic name.
    pub topic: Arc<str>,
    /// The partition index.
    pub partition: PartitionIndex,
    /// The transaction's producer.
    pub producer: ProducerId,
    /// The log offset of the record.
    pub at: Offset,
    /// The offset committed in the transaction. It is `None` if a later record supersedes it, whether the transaction
    /// commits or aborts.
    pub value: Option<OffsetValue>,
}

impl Group {
    /// The existing partitions that members consume. A classic group keeps its last assignment during a rebalance.
    fn assigned(&self, topics: &TopicsView) -> PartitionsByTopicName {
        let mut assigned = PartitionsByTopicName::new();
        match self {
            Self::Classic(group) => {
                let recorded = group.recorded().filter(|_| group.has_consumer_protocol());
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
            // A share group stores a start offset with its first fetch, and has no lag before that.
            Self::Share(_) => {}
            Self::Streams(group) => assigned = group.consumed_partitions(topics),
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
    pub fn lag_view(&self) -> GroupLagSnapshot {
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
            let mut lag = GroupLag {
                finished: BTreeMap::new(),
                due_times: Vec::new(),
                uncommitted: uncommitted.collect(),
                group: id.clone(),
                kind: group.kind(),
                state: group.state_name(),
                members: group.members(),
                epoch: match group {
                    Group::Classic(group) => Some(group.generation().0),
                    Group::Consumer(group) => Some(group.records().group.unwrap_or_default().epoch.0),
                    Group::Streams(group) => Some(group.group_epoch()),
                    Group::Share(_) => None,
                },
                offsets: committed()
                    .map(|(topic, partition, value)| (Arc::clone(topic), partition, value.offset))
                    .collect(),
            };
            if let Group::Share(group) = group {
                for offset in group.offsets(&self.topics.view) {
                    let partition = offset.partition.partition;
                    lag.finished
                        .insert((Arc::clone(&offset.topic), partition), offset.finished);
                    lag.due_times.push(offset.due_times);
                    lag.offsets.push((offset.topic, partition, offset.start_offset));
                }
            }
            lag
        });
        GroupLagSnapshot {
            groups: groups.collect(),
        }
    }

    /// Returns the state that replaying all records produced so far would rebuild.
    pub fn snapshot(&self) -> GroupShardSnapshot {
        let groups = self.groups.iter().filter_map(|(id, entry)| {
            let mut snapshot = GroupSnapshot {
                offsets: entry
                    .offsets
                    .iter()
                    .map(|(topic, partition, value)| ((topic.clone(), partition), value.clone()))
                    .collect(),
                waiting: entry.offsets.waiting().snapshot(),
                ..GroupSnapshot::default()
            };
            match &entry.group {
                Group::Classic(group) => snapshot.group = group.recorded().cloned(),
                Group::Consumer(group) => snapshot.consumer = Some(group.records().clone()),
                Group::Share(group) => snapshot.share = Some(group.records().clone()),
                Group::Streams(group) => snapshot.streams = Some(group.records().clone()),
            }
            (snapshot != GroupSnapshot::default()).then(|| (id.clone(), snapshot))
        });
        GroupShardSnapshot(groups.collect())
    }
}
