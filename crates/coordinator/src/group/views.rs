//! Read-only views of the groups in one `__consumer_offsets` partition, for lag metrics and for comparing persistent
//! state.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use protocol::{Offset, PartitionIndex, ProducerId, grpc::v1::RecordLoss};

use super::{
    committed_offsets::CommittedOffsets,
    consumer::PersistedConsumerGroupState,
    embedded::{PartitionsByTopicName, read_assignment},
    ids::GroupId,
    records::{GroupMetadata, OffsetValue},
    shard::{Group, GroupShard},
    share::{PersistedShareGroupState, ShareOffset},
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

/// The numbers of groups, members and committed offsets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GroupCounts {
    /// The groups of all types and states.
    pub groups: usize,
    /// Their members.
    pub members: usize,
    /// Their committed offsets, and the start offsets of share groups.
    pub offsets: usize,
}

/// A group and its positions at one moment. It shares the committed offsets with the shard, so it is cheap to take, and
/// can be read on another thread.
///
/// It may include state whose records are not committed yet. Do not use it for responses that clients act on.
#[derive(Clone, Debug)]
pub struct GroupPositions {
    /// The group.
    pub group: GroupId,
    /// The group's protocol.
    pub kind: GroupKind,
    /// The group's state, one of [`GROUP_STATES`].
    pub state: &'static str,
    /// How many members it has.
    pub members: usize,
    /// When its last member left, in milliseconds since 1970. Only a classic group stores that.
    pub emptied_ms: Option<i64>,
    /// Its committed offsets.
    pub committed: CommittedOffsets,
    /// A share group's progress.
    pub share_offsets: Vec<ShareOffset>,
    epoch: Option<i32>,
    assigned: PartitionsByTopicName,
    left_over: Option<BTreeSet<Arc<str>>>,
}

impl GroupPositions {
    /// The number of committed offsets or start offsets.
    pub fn offset_count(&self) -> usize {
        self.committed.count() + self.share_offsets.len()
    }

    /// The number of partitions that are assigned to members.
    pub fn assigned_count(&self) -> usize {
        self.assigned.values().map(BTreeSet::len).sum()
    }

    /// The topics in which it has offsets. A name may occur more than once.
    pub fn topics(&self) -> impl Iterator<Item = &str> {
        let committed = self.committed.topics().map(|topic| &**topic.name());
        committed.chain(self.share_offsets.iter().map(|offset| &*offset.topic))
    }

    /// Lists the positions one by one.
    pub fn to_lag(&self) -> GroupLag {
        let mut lag = GroupLag {
            group: self.group.clone(),
            kind: self.kind,
            state: self.state,
            members: self.members,
            epoch: self.epoch,
            offsets: Vec::with_capacity(self.offset_count()),
            finished: BTreeMap::new(),
            due_times: Vec::new(),
            uncommitted: Vec::new(),
            losses: BTreeMap::new(),
            left_over: self.left_over.clone(),
        };
        for topic in self.committed.topics() {
            for (partition, loss) in topic.losses() {
                lag.losses.insert((Arc::clone(topic.name()), partition), loss);
            }
            lag.offsets.extend(
                topic
                    .offsets()
                    .map(|(partition, offset)| (Arc::clone(topic.name()), partition, offset)),
            );
        }
        for (topic, partitions) in &self.assigned {
            for &partition in partitions {
                if self
                    .committed
                    .get(topic, partition)
                    .is_none_or(|value| value.offset.get() < 0)
                {
                    lag.uncommitted.push((Arc::clone(topic), partition));
                }
            }
        }
        for offset in &self.share_offsets {
            let partition = offset.partition.partition;
            lag.finished
                .insert((Arc::clone(&offset.topic), partition), offset.finished);
            lag.losses.extend(
                offset
                    .loss
                    .map(|loss| ((Arc::clone(&offset.topic), partition), loss)),
            );
            lag.due_times.push(offset.due_times.clone());
            lag.offsets
                .push((Arc::clone(&offset.topic), partition, offset.start_offset));
        }
        lag
    }
}

/// A copy of the positions of all groups in a shard.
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
    /// The stored counts of the records that it has moved past without processing them.
    pub losses: BTreeMap<(Arc<str>, PartitionIndex), RecordLoss>,
    /// The topics in which it has offsets, but to which no member subscribes. Only a stable group knows them.
    pub left_over: Option<BTreeSet<Arc<str>>>,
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
    /// Whether a member subscribes to a topic, or has a subscription that the coordinator cannot read.
    fn may_subscribe_to(&self, topic: &str) -> bool {
        match self {
            Self::Classic(group) => !group.has_consumer_protocol() || group.is_subscribed_to(topic),
            Self::Consumer(group) => group.is_subscribed_to(topic),
            Self::Streams(group) => group.is_subscribed_to(topic),
            Self::Share(group) => group
                .records()
                .members
                .values()
                .any(|member| member.topics.contains(topic)),
        }
    }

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
    pub fn positions(&self) -> Vec<GroupPositions> {
        let groups = self.groups.iter().map(|(id, entry)| {
            let group = &entry.group;
            let mut positions = GroupPositions {
                group: id.clone(),
                kind: group.kind(),
                state: group.state_name(),
                members: group.members(),
                emptied_ms: match group {
                    Group::Classic(group) => group.emptied_ms(),
                    _ => None,
                },
                committed: entry.offsets.committed().clone(),
                share_offsets: match group {
                    Group::Share(group) => group.offsets(&self.topics.view),
                    _ => Vec::new(),
                },
                epoch: match group {
                    Group::Classic(group) => Some(group.generation().0),
                    Group::Consumer(group) => Some(group.records().group.unwrap_or_default().epoch.0),
                    Group::Streams(group) => Some(group.group_epoch()),
                    Group::Share(_) => None,
                },
                assigned: if group.members() == 0 {
                    BTreeMap::new()
                } else {
                    group.assigned(&self.topics.view)
                },
                left_over: None,
            };
            if positions.state == "Stable" {
                let unread = positions.topics().filter(|&topic| {
                    !positions.assigned.contains_key(topic) && !group.may_subscribe_to(topic)
                });
                positions.left_over = Some(unread.map(Arc::from).collect());
            }
            positions
        });
        groups.collect()
    }

    /// Like [`Self::positions`], but copies every offset.
    pub fn lag_view(&self) -> GroupLagSnapshot {
        GroupLagSnapshot {
            groups: self.positions().iter().map(GroupPositions::to_lag).collect(),
        }
    }

    /// Returns the state that replaying all records produced so far would rebuild.
    pub fn snapshot(&self) -> GroupShardSnapshot {
        let groups = self.groups.iter().filter_map(|(id, entry)| {
            let mut snapshot = GroupSnapshot {
                offsets: entry
                    .offsets
                    .iter()
                    .map(|(topic, partition, value)| ((topic.clone(), partition), value))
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
