//! A consumer group's persistent state, the only function that changes it, and the indexes derived from it.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use protocol::{PartitionIndex, TopicId};

use crate::group::{
    assignor::Assignment,
    ids::{GroupEpoch, InstanceId, MemberId},
    records::{
        ConsumerGroupChange, ConsumerGroupMetadata, CurrentAssignment, MemberSubscription, PartitionMetadata,
        ResolvedPattern,
    },
};

/// A consumer group's persistent state, which replaying its records reproduces.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PersistedConsumerGroupState {
    /// The group epoch and the metadata hash of the subscribed topics.
    pub group: Option<ConsumerGroupMetadata>,
    /// The subscribed topics' metadata, from a record type that only Kafka 4.0 and earlier write.
    pub partition_metadata: Option<Arc<PartitionMetadata>>,
    /// The epoch of the target assignment.
    pub target_epoch: Option<GroupEpoch>,
    /// The records of each member.
    pub members: BTreeMap<MemberId, PersistedMemberState>,
    /// The resolved regular expressions.
    pub patterns: BTreeMap<Arc<str>, Arc<ResolvedPattern>>,
}

/// The records of one member id. The id is a member only if it has a subscription. Other entries are leftovers from a
/// log that was truncated or partly compacted, and own no partitions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PersistedMemberState {
    /// The member's metadata and subscription.
    pub subscription: Option<Arc<MemberSubscription>>,
    /// The member's target assignment.
    pub target: Option<Arc<Assignment>>,
    /// The member's current assignment.
    pub current: Option<Arc<CurrentAssignment>>,
}

impl PersistedMemberState {
    fn is_blank(&self) -> bool {
        self.subscription.is_none() && self.target.is_none() && self.current.is_none()
    }
}

/// A consumer group's records, with indexes for frequent lookups.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ConsumerGroupRecordStore {
    records: PersistedConsumerGroupState,
    /// How many members there are.
    members: usize,
    /// The number of members that use the classic protocol.
    classic_members: usize,
    /// The number of members that have a rack.
    members_in_racks: usize,
    /// Static members by their instance id.
    statics: BTreeMap<InstanceId, MemberId>,
    /// The number of members that hold each partition. It exceeds one only during replay, or if another coordinator
    /// wrote such records.
    holders: HashMap<(TopicId, PartitionIndex), usize>,
    /// The number of members and resolved patterns that refer to each topic.
    topics: BTreeMap<Arc<str>, usize>,
    /// The number of members that use each regular expression.
    pattern_users: BTreeMap<Arc<str>, usize>,
}

/// Increments or decrements a count, and removes it at zero.
fn count<K: Ord + Clone>(counts: &mut BTreeMap<K, usize>, key: &K, more: bool) {
    if more {
        *counts.entry(key.clone()).or_default() += 1;
    } else if let Some(left) = counts.get_mut(key) {
        *left -= 1;
        if *left == 0 {
            counts.remove(key);
        }
    }
}

impl ConsumerGroupRecordStore {
    pub(super) fn records(&self) -> &PersistedConsumerGroupState {
        &self.records
    }

    /// Whether the group has no records left in `__consumer_offsets`.
    pub(super) fn is_blank(&self) -> bool {
        self.records == PersistedConsumerGroupState::default()
    }

    /// Applies a record. This is the only way to change a group, both when handling requests and when replaying the
    /// log.
    pub(super) fn apply(&mut self, change: ConsumerGroupChange) {
        match change {
            ConsumerGroupChange::Group(value) => self.records.group = value,
            ConsumerGroupChange::PartitionMetadata(value) => self.records.partition_metadata = value,
            ConsumerGroupChange::TargetEpoch(value) => self.records.target_epoch = value,
            ConsumerGroupChange::Target(member, value) => {
                self.change_member(member, |records| records.target = value);
            }
            ConsumerGroupChange::Member(member, value) => {
                self.retract(&member);
                self.change_member(member.clone(), |records| records.subscription = value);
                self.count(&member);
            }
            ConsumerGroupChange::Current(member, value) => {
                self.retract(&member);
                self.change_member(member.clone(), |records| records.current = value);
                self.count(&member);
            }
            ConsumerGroupChange::Pattern(pattern, value) => {
                let before = match value {
                    Some(value) => {
                        for topic in &value.topics {
                            count(&mut self.topics, topic, true);
                        }
                        self.records.patterns.insert(pattern, value)
                    }
                    None => self.records.patterns.remove(&pattern),
                };
                for topic in before.iter().flat_map(|before| &before.topics) {
                    count(&mut self.topics, topic, false);
                }
            }
        }
    }

    fn change_member(&mut self, id: MemberId, change: impl FnOnce(&mut PersistedMemberState)) {
        let records = self.records.members.entry(id.clone()).or_default();
        change(records);
        if records.is_blank() {
            self.records.members.remove(&id);
        }
    }

    /// Removes a member from the indexes, before its records change.
    fn retract(&mut self, id: &MemberId) {
        self.count_member(id, false);
    }

    /// Adds a member to the indexes, after its records have changed.
    fn count(&mut self, id: &MemberId) {
        self.count_member(id, true);
    }

    fn count_member(&mut self, id: &MemberId, more: bool) {
        let Some(records) = self.records.members.get(id) else {
            return;
        };
        let Some(subscription) = &records.subscription else {
            return;
        };
        let members = [
            (&mut self.members, true),
            (&mut self.classic_members, subscription.classic.is_some()),
            (&mut self.members_in_racks, subscription.rack_id.is_some()),
        ];
        for (number, counts) in members {
            match (counts, more) {
                (true, true) => *number += 1,
                (true, false) => *number -= 1,
                (false, _) => {}
            }
        }
        if let Some(instance) = &subscription.instance_id {
            if more {
                self.statics.insert(instance.clone(), id.clone());
            } else if self.statics.get(instance) == Some(id) {
                self.statics.remove(instance);
            }
        }
        for topic in &subscription.topics {
            count(&mut self.topics, topic, more);
        }
        if let Some(pattern) = &subscription.pattern {
            count(&mut self.pattern_users, pattern, more);
        }
        for place in records.current.iter().flat_map(|current| current.held()) {
            if more {
                *self.holders.entry(place).or_default() += 1;
            } else if let Some(left) = self.holders.get_mut(&place) {
                *left -= 1;
                if *left == 0 {
                    self.holders.remove(&place);
                }
            }
        }
    }

    /// The group's epoch.
    pub(super) fn epoch(&self) -> GroupEpoch {
        self.records.group.unwrap_or_default().epoch
    }

    /// Returns the hash of the subscribed topics' metadata that was recorded when the current group epoch began.
    pub(super) fn metadata_hash(&self) -> i64 {
        self.records.group.unwrap_or_default().metadata_hash
    }

    /// The epoch of the target assignment.
    pub(super) fn target_epoch(&self) -> GroupEpoch {
        self.records.target_epoch.unwrap_or_default()
    }

    /// How many members there are.
    pub(super) fn len(&self) -> usize {
        self.members
    }

    pub(super) fn classic_len(&self) -> usize {
        self.classic_members
    }

    /// Whether any member has a rack.
    pub(super) fn knows_racks(&self) -> bool {
        self.members_in_racks > 0
    }

    /// Returns a member's metadata and subscription, or `None` if there is no such member.
    pub(super) fn subscription(&self, id: &str) -> Option<&Arc<MemberSubscription>> {
        self.records.members.get(id)?.subscription.as_ref()
    }

    /// Iterates over the members in id order.
    pub(super) fn members(&self) -> impl Iterator<Item = (&MemberId, &Arc<MemberSubscription>)> {
        self.records
            .members
            .iter()
            .filter_map(|(id, records)| Some((id, records.subscription.as_ref()?)))
    }

    /// Iterates over the leftover records of ids that are not members.
    pub(super) fn leftovers(&self) -> impl Iterator<Item = (&MemberId, &PersistedMemberState)> {
        self.records
            .members
            .iter()
            .filter(|(_, records)| records.subscription.is_none())
    }

    /// Returns a member's current assignment.
    pub(super) fn current(&self, id: &str) -> Arc<CurrentAssignment> {
        let records = self.records.members.get(id);
        records
            .and_then(|records| records.current.clone())
            .unwrap_or_default()
    }

    /// Returns a member's target assignment.
    pub(super) fn target(&self, id: &str) -> Option<&Arc<Assignment>> {
        self.records.members.get(id)?.target.as_ref()
    }

    /// The static member with this instance id.
    pub(super) fn static_member(&self, instance: &str) -> Option<&MemberId> {
        self.statics.get(instance)
    }

    /// How many members hold a partition.
    pub(super) fn holders(&self, topic: TopicId, partition: PartitionIndex) -> usize {
        self.holders.get(&(topic, partition)).copied().unwrap_or(0)
    }

    /// Iterates over the topics that members subscribe to, by name or by pattern.
    pub(super) fn topics(&self) -> impl Iterator<Item = &Arc<str>> {
        self.topics.keys()
    }

    pub(super) fn names_topic(&self, topic: &str) -> bool {
        self.topics.contains_key(topic)
    }

    /// The regular expressions that members use.
    pub(super) fn patterns_in_use(&self) -> impl Iterator<Item = &Arc<str>> {
        self.pattern_users.keys()
    }

    pub(super) fn uses_pattern(&self, pattern: &str) -> bool {
        self.pattern_users.contains_key(pattern)
    }

    /// Returns the topics that a subscribed regular expression matched when it was last evaluated.
    pub(super) fn resolved(&self, pattern: &str) -> Option<&Arc<ResolvedPattern>> {
        self.records.patterns.get(pattern)
    }
}
