//! The group epoch, the target assignment for that epoch, and each member's reconciliation towards it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use protocol::{ErrorCode, PartitionIndex, TopicId};

use super::{
    ConsumerGroup,
    error::ConsumerGroupError,
    patterns::NewPattern,
    reconcile::{MemberMustRejoinError, ReconciliationStep},
    slot::JoiningMemberKind,
};
use crate::group::{
    assignor::{Assignment, AssignorKind, GroupSpec, MemberSpec},
    config::GroupConfig,
    effects::GroupEventContext,
    ids::{GroupEpoch, MemberId},
    records::{ConsumerGroupChange, ConsumerGroupMetadata, MemberState, MemberSubscription},
    timers::TimerKey,
    topics::{TopicView, TopicsView},
};

/// The maximum size of a topic in a target assignment record, excluding its partitions: the topic id and two lengths.
const TOPIC_BYTES: usize = 32;
/// The size of a partition in a target assignment record.
const PARTITION_BYTES: usize = 4;
/// The maximum overhead of a target assignment record, excluding names and topics: versions and lengths.
const FRAMING: usize = 64;

/// The number of members plus partitions up to which the cost of computing an assignment is negligible.
const NEGLIGIBLE_GROUP_SIZE: usize = 2_000;
/// Determines the minimum delay between two target assignment computations: one millisecond for every this many members
/// plus partitions. Each member or partition takes at most a microsecond to assign, so the delay is at least a hundred
/// times as long as the computation.
const ITEMS_PER_DELAY_MS: usize = 10;

/// Returns the minimum delay in milliseconds between an assignment of this size and the next one.
fn pause_after(size: usize) -> u64 {
    if size <= NEGLIGIBLE_GROUP_SIZE {
        return 0;
    }
    (size / ITEMS_PER_DELAY_MS) as u64
}

impl ConsumerGroup {
    /// Bumps the group epoch if `changed` is set, or if the assignor or the subscribed topics have changed.
    pub(super) fn follow_topics(&mut self, changed: bool, fx: &mut GroupEventContext<'_>) {
        let metadata_hash = self.input_hash(fx);
        self.topics_seen = Some(fx.topics.version);
        if !changed && metadata_hash == self.store.metadata_hash() {
            return;
        }
        if self.records().partition_metadata.is_some() {
            self.write(ConsumerGroupChange::PartitionMetadata(None), fx);
        }
        let group = ConsumerGroupMetadata {
            epoch: match self.store.epoch() {
                GroupEpoch::JOINING => GroupEpoch(fx.config.consumer_first_epoch),
                epoch => epoch.next(),
            },
            metadata_hash,
        };
        self.write(ConsumerGroupChange::Group(Some(group)), fx);
    }

    /// Hashes the assignor and the existing subscribed topics that are not paused, including their replicas' racks if any
    /// member has a rack. The hash is the same on every broker.
    pub(super) fn input_hash(&self, fx: &GroupEventContext<'_>) -> i64 {
        let view = &fx.topics.view;
        let assignor: u64 = match self.assignor(fx.config) {
            AssignorKind::Uniform => 0,
            AssignorKind::Range => 1,
        };
        let with_racks = self.store.knows_racks();
        let topics = self
            .store
            .topics()
            .filter(|name| !fx.config.is_paused(&self.id, name));
        let topics = topics.filter_map(|name| view.topic_by_name(name));
        let hash = topics.fold(assignor, |hash, topic| {
            let of_topic = if with_racks {
                topic.metadata_hash_with_racks
            } else {
                topic.metadata_hash
            };
            // Multiply and rotate, so that the order matters and no values cancel out.
            (hash ^ of_topic)
                .wrapping_mul(0x9e37_79b9_7f4a_7c15)
                .rotate_left(31)
        });
        hash.cast_signed()
    }

    /// Returns the assignor that most members request, or the first configured assignor.
    pub(super) fn assignor(&self, config: &GroupConfig) -> AssignorKind {
        let mut votes: BTreeMap<AssignorKind, usize> = BTreeMap::new();
        for (_, member) in self.store.members() {
            let requested = member.server_assignor.as_deref().and_then(AssignorKind::by_name);
            if let Some(kind) = requested.filter(|kind| config.consumer_assignors.contains(kind)) {
                *votes.entry(kind).or_default() += 1;
            }
        }
        let limit = votes.values().max().copied();
        let first = config.consumer_assignors.iter().copied();
        let mut first = first.filter(|kind| votes.get(kind).copied() == limit);
        first.next().unwrap_or(AssignorKind::Uniform)
    }

    /// Returns the ids of the existing topics that a member subscribes to.
    fn subscribed_topic_ids(&self, member: &MemberSubscription, view: &TopicsView) -> BTreeSet<TopicId> {
        let pattern = member.pattern.as_ref();
        let resolved = pattern.and_then(|pattern| self.store.resolved(pattern));
        let matched = resolved.iter().flat_map(|resolved| &resolved.topics);
        let names = member.topics.iter().chain(matched);
        names
            .filter_map(|name| Some(view.topic_by_name(name)?.id))
            .collect()
    }

    /// Computes the target assignment for the group epoch, if it is missing and due.
    ///
    /// The cost grows with the number of members and partitions. If a thousand members join a large group at once, one
    /// assignment per join would starve the shard's other groups. A large assignment is therefore followed by a pause,
    /// and members that join during it are included in the next assignment. Until then they have no partitions, but
    /// they would have to wait for other members' heartbeats to release partitions anyway.
    pub(super) fn assign_if_due(&mut self, fx: &mut GroupEventContext<'_>) -> Result<(), ConsumerGroupError> {
        let is_first = self.store.target_epoch() == GroupEpoch::JOINING;
        let is_due = is_first || fx.now.instant_ms >= self.assigns_not_before_ms;
        if self.store.epoch() == self.store.target_epoch() || !is_due {
            return Ok(());
        }
        self.assign(fx)?;
        let topics = self.store.topics();
        let topics = topics.filter_map(|name| fx.topics.view.topic_by_name(name));
        let partitions = topics.map(TopicView::partition_count);
        let size = self.members() + partitions.sum::<usize>();
        self.assigns_not_before_ms = fx.now.instant_ms + pause_after(size);
        Ok(())
    }

    /// Computes the target assignment for the group epoch, and writes the entries that changed.
    fn assign(&mut self, fx: &mut GroupEventContext<'_>) -> Result<(), ConsumerGroupError> {
        let mut targets = self.targets(fx);
        let mut changes = Vec::new();
        for (id, _) in self.store.members() {
            let mut target = targets.remove(id).unwrap_or_default();
            target.retain(|_, partitions| !partitions.is_empty());
            if self
                .store
                .target(id.as_str())
                .is_none_or(|before| **before != target)
            {
                changes.push(ConsumerGroupChange::Target(id.clone(), Some(Arc::new(target))));
            }
        }
        for change in &changes {
            self.check_size("A member's assignment", change, fx)?;
        }
        for (id, records) in self.store.leftovers() {
            if records.current.is_some() {
                changes.push(ConsumerGroupChange::Current(id.clone(), None));
            }
            if records.target.is_some() {
                changes.push(ConsumerGroupChange::Target(id.clone(), None));
            }
        }
        changes.push(ConsumerGroupChange::TargetEpoch(Some(self.store.epoch())));
        for change in changes {
            self.write(change, fx);
        }
        Ok(())
    }

    /// Rejects a subscription if the member's next target assignment would not fit in a record, because that would
    /// block new assignments for the whole group. `fresh` is its regular expression, if that is new to the group.
    pub(super) fn check_assignment_size(
        &self,
        id: &MemberId,
        slot: &JoiningMemberKind,
        member_info: &MemberSubscription,
        fresh: Option<&NewPattern>,
        fx: &GroupEventContext<'_>,
    ) -> Result<(), ConsumerGroupError> {
        let mut wanted = self.subscribed_topic_ids(member_info, &fx.topics.view);
        let matched = fresh.into_iter().flat_map(|fresh| &fresh.resolved.topics);
        wanted.extend(matched.filter_map(|name| Some(fx.topics.view.topic_by_name(name)?.id)));
        let topics = wanted
            .iter()
            .filter_map(|topic| fx.topics.view.topic_by_id(*topic));
        let sizes = topics.map(|topic| TOPIC_BYTES + PARTITION_BYTES * topic.partition_count());
        let names = self.id.as_str().len() + id.as_str().len();
        if FRAMING + names + sizes.sum::<usize>() <= fx.config.max_records_bytes {
            return Ok(());
        }
        // The subscribed partitions would not all fit, but the member's share may. This is rare enough for a trial run.
        let mut tried = self.clone();
        if let JoiningMemberKind::Replaces(holder) = slot {
            let target = self.store.target(holder.as_str()).cloned();
            tried.apply(ConsumerGroupChange::Member(holder.clone(), None));
            tried.apply(ConsumerGroupChange::Target(holder.clone(), None));
            tried.apply(ConsumerGroupChange::Target(id.clone(), target));
        }
        tried.apply(ConsumerGroupChange::Member(
            id.clone(),
            Some(Arc::new(member_info.clone())),
        ));
        if let Some(fresh) = fresh {
            let resolved = Some(fresh.resolved.clone());
            tried.apply(ConsumerGroupChange::Pattern(fresh.pattern.clone(), resolved));
        }
        let share = tried.targets(fx).remove(id).unwrap_or_default();
        let target = ConsumerGroupChange::Target(id.clone(), Some(Arc::new(share)));
        self.check_size("The member's assignment", &target, fx)
    }

    fn targets(&self, fx: &GroupEventContext<'_>) -> BTreeMap<MemberId, Assignment> {
        static EMPTY_ASSIGNMENT: Assignment = Assignment::new();
        let view = &*fx.topics.view;
        // Most groups have one or a few distinct subscriptions, so look up the topics once for each.
        let mut wanted: Vec<BTreeSet<TopicId>> = Vec::new();
        let mut subscriptions: BTreeMap<(&BTreeSet<Arc<str>>, Option<&str>), usize> = BTreeMap::new();
        let mut last: Option<(&MemberSubscription, usize)> = None;
        let mut members = Vec::with_capacity(self.members());
        for (id, member_info) in self.store.members() {
            let same = last
                .filter(|(last, _)| last.topics == member_info.topics && last.pattern == member_info.pattern);
            let number = same.map_or_else(
                || {
                    let subscription = (&member_info.topics, member_info.pattern.as_deref());
                    *subscriptions.entry(subscription).or_insert_with(|| {
                        let mut topics = self.subscribed_topic_ids(member_info, view);
                        topics.retain(|&topic| !fx.config.is_id_paused(&self.id, topic, view));
                        wanted.push(topics);
                        wanted.len() - 1
                    })
                },
                |(_, number)| number,
            );
            last = Some((member_info, number));
            members.push((id, member_info, number));
        }
        let members = members.into_iter().map(|(id, member_info, topics)| MemberSpec {
            member: id,
            instance: member_info.instance_id.as_ref(),
            rack: member_info.rack_id.as_deref(),
            topics: &wanted[topics],
            assigned: self
                .store
                .target(id.as_str())
                .map_or(&EMPTY_ASSIGNMENT, AsRef::as_ref),
        });
        let problem = GroupSpec {
            members: members.collect(),
            topics: view,
        };
        self.assignor(fx.config).assign(&problem)
    }

    /// Moves a member's current assignment one step towards its target assignment.
    pub(super) fn reconcile(
        &mut self,
        id: &MemberId,
        owned: Option<&Assignment>,
        fx: &mut GroupEventContext<'_>,
    ) -> Result<(), ConsumerGroupError> {
        let current = self.store.current(id.as_str());
        let target = self.store.target(id.as_str()).cloned().unwrap_or_default();
        let has = |assignment: &Assignment, topic: TopicId, partition: PartitionIndex| {
            assignment
                .get(&topic)
                .is_some_and(|partitions| partitions.contains(&partition))
        };
        let step = ReconciliationStep {
            current: &current,
            target_epoch: self.store.target_epoch(),
            target: &target,
            owned,
            held_by_others: |topic: TopicId, partition: PartitionIndex| {
                let itself =
                    has(&current.assigned, topic, partition) || has(&current.revoking, topic, partition);
                self.store.holders(topic, partition) > usize::from(itself)
            },
        };
        let next = step.take().map_err(|MemberMustRejoinError| {
            ConsumerGroupError::new(
                ErrorCode::FencedMemberEpoch,
                "The member is in an unknown state. It must abandon all its partitions and rejoin.",
            )
        })?;
        let Some(mut next) = next else {
            return Ok(());
        };
        let is_revoking = next.state == MemberState::UnrevokedPartitions;
        let mut change = ConsumerGroupChange::Current(id.clone(), Some(Arc::new(next.clone())));
        if self.check_size("The member's assignment", &change, fx).is_err() {
            // Assignment epochs double the record's size. Without them, commits just need the current epoch.
            next.assignment_epochs.clear();
            change = ConsumerGroupChange::Current(id.clone(), Some(Arc::new(next)));
            self.check_size("The member's assignment", &change, fx)?;
        }
        self.write(change, fx);
        // Classic members have join and sync timers instead.
        let timeout_ms = self
            .store
            .subscription(id.as_str())
            .filter(|member| is_revoking && member.classic.is_none())
            .map(|member| member.rebalance_timeout_ms);
        match timeout_ms {
            Some(timeout_ms) => self.expect_revocation(id, timeout_ms, fx),
            None => fx.cancel(&TimerKey::Revocation(self.id.clone(), id.clone())),
        }
        Ok(())
    }
}
