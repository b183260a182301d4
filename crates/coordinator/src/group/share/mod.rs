//! Share groups (KIP-932): their members, their assignment and their stored delivery state.
//!
//! Several members may be assigned one partition, so there is no revocation: a member receives its target assignment
//! with its next heartbeat. The target is not stored. A new coordinator computes it again from the members' assignments.
//!
//! A partition's leader tracks deliveries in a window, and stores it here. Unlike in Kafka, there is no separate share
//! coordinator, so resetting or deleting a group's progress is one write.

mod assignor;
mod import;
mod membership;
mod offsets;
mod requests;
mod windows;

use std::{collections::BTreeMap, sync::Arc};

use kafka_protocol::{
    messages::{
        list_groups_response::ListedGroup,
        share_group_describe_response::{
            Assignment as DescribedAssignment, DescribedGroup, Member, TopicPartitions,
        },
    },
    protocol::StrBytes,
};
use protocol::{TopicId, TopicPartition};

pub use self::offsets::ShareOffset;
pub(super) use self::{requests::refusals, windows::StateEpochs};
use super::{
    assignor::Assignment,
    effects::GroupEventContext,
    ids::{GroupId, MemberId, wire},
    records::{GroupStateChange, ShareGroupChange, ShareGroupMetadata, ShareMember, ShareWindowRecord},
    topics::TopicsView,
    views::GroupKind,
};

/// The name of the only assignor for share groups.
const ASSIGNOR: &str = "simple";

/// The state of a share group that its records determine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PersistedShareGroupState {
    /// The group's epochs.
    pub metadata: Option<ShareGroupMetadata>,
    /// The members.
    pub members: BTreeMap<MemberId, Arc<ShareMember>>,
    /// The group's progress in each partition.
    pub windows: BTreeMap<TopicPartition, Arc<ShareWindowRecord>>,
}

/// A group that uses ShareGroupHeartbeat.
#[derive(Clone, Debug)]
pub(super) struct ShareGroup {
    id: GroupId,
    stored: PersistedShareGroupState,
    /// The target assignment. It is `None` until the first heartbeat after loading.
    target: Option<BTreeMap<MemberId, Assignment>>,
    /// When the target was computed, on the monotonic clock.
    assigned_at_ms: u64,
    /// The version of the topic metadata that the group last compared with its hash.
    topics_seen: Option<u64>,
    /// The sequence numbers of writes that appended no record, where they are above the stored ones.
    unrecorded_sequences: BTreeMap<TopicPartition, i64>,
}

impl ShareGroup {
    pub(super) fn new(id: GroupId) -> Self {
        Self {
            id,
            stored: PersistedShareGroupState::default(),
            target: None,
            assigned_at_ms: 0,
            topics_seen: None,
            unrecorded_sequences: BTreeMap::new(),
        }
    }

    pub(super) fn records(&self) -> &PersistedShareGroupState {
        &self.stored
    }

    pub(super) fn members(&self) -> usize {
        self.stored.members.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.stored.members.is_empty()
    }

    /// Whether the group has no records.
    pub(super) fn is_vacant(&self) -> bool {
        self.stored.metadata.is_none() && self.is_empty() && self.stored.windows.is_empty()
    }

    pub(super) fn state_name(&self) -> &'static str {
        if self.is_empty() { "Empty" } else { "Stable" }
    }

    fn metadata(&self) -> ShareGroupMetadata {
        self.stored.metadata.unwrap_or_default()
    }

    /// Applies a record, both while loading and while serving.
    pub(super) fn apply(&mut self, change: ShareGroupChange) {
        fn set<K: Ord, V>(map: &mut BTreeMap<K, V>, key: K, value: Option<V>) {
            match value {
                Some(value) => map.insert(key, value),
                None => map.remove(&key),
            };
        }
        match change {
            ShareGroupChange::Group(metadata) => self.stored.metadata = metadata,
            ShareGroupChange::Member(id, member) => set(&mut self.stored.members, id, member),
            ShareGroupChange::Window(partition, window) => {
                self.unrecorded_sequences.remove(&partition);
                set(&mut self.stored.windows, partition, window);
            }
        }
    }

    fn change(&self, change: ShareGroupChange) -> GroupStateChange {
        GroupStateChange::Share(self.id.clone(), change)
    }

    /// Applies a change and queues its record for appending.
    fn write(&mut self, change: ShareGroupChange, fx: &mut GroupEventContext<'_>) {
        fx.record(&self.change(change.clone()));
        self.apply(change);
    }

    /// Writes the group's first record, unless it has one.
    fn create(&mut self, fx: &mut GroupEventContext<'_>) {
        if self.stored.metadata.is_none() {
            self.write(ShareGroupChange::Group(Some(self.metadata())), fx);
        }
    }

    /// Returns the tombstones that delete the group.
    pub(super) fn deletion(&self) -> Vec<GroupStateChange> {
        let stored = &self.stored;
        let windows = stored
            .windows
            .keys()
            .map(|&at| ShareGroupChange::Window(at, None));
        let members = stored.members.keys();
        windows
            .chain(members.map(|id| ShareGroupChange::Member(id.clone(), None)))
            .chain(stored.metadata.map(|_| ShareGroupChange::Group(None)))
            .map(|change| self.change(change))
            .collect()
    }

    /// Deletes the windows of the topics that `which` selects by id and name.
    pub(super) fn delete_windows(
        &mut self,
        which: impl Fn(TopicId, &str) -> bool,
        fx: &mut GroupEventContext<'_>,
    ) {
        let windows = self.stored.windows.iter();
        let selected = windows.filter(|(at, window)| which(at.topic_id, &window.topic));
        let selected: Vec<TopicPartition> = selected.map(|(&at, _)| at).collect();
        for at in selected {
            self.write(ShareGroupChange::Window(at, None), fx);
        }
    }

    pub(super) fn list(&self) -> ListedGroup {
        let kind = StrBytes::from_static_str(GroupKind::Share.name());
        ListedGroup::default()
            .with_group_id(self.id.to_wire().into())
            .with_protocol_type(kind.clone())
            .with_group_state(StrBytes::from_static_str(self.state_name()))
            .with_group_type(kind)
    }

    fn describe(&self, view: &TopicsView) -> DescribedGroup {
        let members = self.stored.members.iter().map(|(id, member)| {
            let assigned = member.assigned.iter().filter_map(|(&topic, partitions)| {
                Some(
                    TopicPartitions::default()
                        .with_topic_id(topic.0)
                        .with_topic_name(wire(view.topic_by_id(topic)?.name.as_str()).into())
                        .with_partitions(partitions.iter().map(|partition| partition.0).collect()),
                )
            });
            Member::default()
                .with_member_id(id.to_wire())
                .with_rack_id(member.rack_id.as_deref().map(wire))
                .with_member_epoch(member.epoch.0)
                .with_client_id(wire(&member.client_id))
                .with_client_host(wire(&member.client_host))
                .with_subscribed_topic_names(member.topics.iter().map(|name| wire(name).into()).collect())
                .with_assignment(DescribedAssignment::default().with_topic_partitions(assigned.collect()))
        });
        DescribedGroup::default()
            .with_group_id(self.id.to_wire().into())
            .with_group_state(StrBytes::from_static_str(self.state_name()))
            .with_group_epoch(self.metadata().epoch.0)
            .with_assignment_epoch(self.metadata().assignment_epoch.0)
            .with_assignor_name(StrBytes::from_static_str(ASSIGNOR))
            .with_members(members.collect())
    }
}
