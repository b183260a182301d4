//! A group that uses the classic protocol: members join, the leader assigns, and all members sync.
//!
//! ```text
//!              first member joins              all joined, or time is up
//!   Empty ──────────────────────▶ PreparingRebalance ──────────────────▶ CompletingRebalance
//!     ▲                             │          ▲ ▲                          │        │
//!     └─────────────────────────────┘          │ └──────────────────────────┘        │ the leader's
//!       nobody is left                         │   a member joins, leaves,           │ assignment
//!                                              │   expires or does not sync          ▼
//!                                              └─────────────────────────────────── Stable
//! ```
//!
//! A group without members, offsets or a record is removed; Kafka reports such a group as `Dead`. The group is written
//! to the log at only two points: when a generation receives its assignment, and when the group becomes empty. The
//! states in between exist only in memory. After a failover, the waiting members receive an error and rejoin.

mod join;
mod leave;
mod member;
mod membership;
mod migrate;
mod pause;
mod rebalance;
mod sync;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use kafka_protocol::{
    messages::{
        self, OffsetCommitRequest, TxnOffsetCommitRequest, describe_groups_response::DescribedGroup,
        list_groups_response::ListedGroup,
    },
    protocol::StrBytes,
};
use protocol::ErrorCode;

pub(super) use self::{
    join::JoinContext,
    leave::{leave_response, leaving},
    member::supported,
    migrate::{FormerConsumerMember, UpgradeError},
    pause::STREAMS_PROTOCOL,
};
use self::{member::ClassicMember, pause::AppliedPause};
use super::{
    effects::GroupEventContext,
    embedded,
    ids::{GenerationId, GroupId, InstanceId, MemberId, wire},
    records::GroupMetadata,
    request::GroupReply,
    transactional_commit::has_no_member_info,
    views::GroupKind,
};

/// The state of a classic group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ClassicGroupState {
    /// The group has no members. It may have pending members and offsets.
    Empty,
    /// The group is waiting for existing and new members to join.
    PreparingRebalance {
        /// The initial rebalance delay, while it is running.
        initial: Option<InitialRebalanceDelay>,
    },
    /// A new generation is formed, and its members are waiting for the leader's assignment.
    CompletingRebalance,
    /// Every member has its assignment or can fetch it.
    Stable,
}

/// The remaining time for which a group's first rebalance may wait for more members (KIP-134).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct InitialRebalanceDelay {
    /// The length of the current wait for more members, in milliseconds.
    pub(super) delay_ms: u64,
    /// How much longer the first rebalance may be delayed after the current wait ends, in milliseconds.
    pub(super) remaining_ms: u64,
    /// Whether a member joined during the current wait.
    pub(super) joined_since: bool,
}

impl ClassicGroupState {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::PreparingRebalance { .. } => "PreparingRebalance",
            Self::CompletingRebalance => "CompletingRebalance",
            Self::Stable => "Stable",
        }
    }
}

/// A group that uses the classic rebalance protocol (JoinGroup and SyncGroup), and its members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ClassicGroup {
    id: GroupId,
    state: ClassicGroupState,
    /// When the group entered this state, in milliseconds since 1970. `None` if an old record has no timestamp.
    state_since_ms: Option<i64>,
    generation: GenerationId,
    /// The protocol type, which the first member sets and which outlives the members. `None` for a group that only has
    /// offsets.
    protocol_type: Option<Arc<str>>,
    /// The protocol selected for this generation.
    protocol: Option<Arc<str>>,
    leader: Option<MemberId>,
    members: BTreeMap<MemberId, ClassicMember>,
    static_members: BTreeMap<InstanceId, MemberId>,
    /// Member ids that were returned with MEMBER_ID_REQUIRED and have not been used to join yet.
    pending: BTreeSet<MemberId>,
    /// The members of this generation that have not sent SyncGroup yet.
    pending_sync: BTreeSet<MemberId>,
    /// The topics that the members subscribe to, or `None` if they cannot be determined.
    subscribed: Option<BTreeSet<Arc<str>>>,
    /// The group's latest record in the log.
    recorded: Option<Arc<GroupMetadata>>,
    applied_pause: AppliedPause,
}

impl ClassicGroup {
    /// Creates an empty group.
    pub(super) fn new(id: GroupId) -> Self {
        Self {
            id,
            state: ClassicGroupState::Empty,
            state_since_ms: None,
            generation: GenerationId(0),
            protocol_type: None,
            protocol: None,
            leader: None,
            members: BTreeMap::new(),
            static_members: BTreeMap::new(),
            pending: BTreeSet::new(),
            pending_sync: BTreeSet::new(),
            subscribed: None,
            recorded: None,
            applied_pause: AppliedPause::Unknown,
        }
    }

    /// Returns the group's latest record in the log.
    pub(super) fn recorded(&self) -> Option<&Arc<GroupMetadata>> {
        self.recorded.as_ref()
    }

    /// Whether the group has no state worth keeping, apart from any offsets.
    pub(super) fn is_vacant(&self) -> bool {
        self.state == ClassicGroupState::Empty && self.pending.is_empty() && self.recorded.is_none()
    }

    /// Whether the group is in the `Empty` state and may be deleted.
    pub(super) fn is_empty(&self) -> bool {
        self.state == ClassicGroupState::Empty
    }

    pub(super) fn state(&self) -> ClassicGroupState {
        self.state
    }

    pub(super) fn members(&self) -> usize {
        self.members.len()
    }

    pub(super) fn has_static_members(&self) -> bool {
        !self.static_members.is_empty()
    }

    /// Whether a member has this instance id. A member that joins with it replaces that one.
    pub(super) fn has_instance(&self, instance_id: Option<&str>) -> bool {
        instance_id.is_some_and(|id| self.static_members.contains_key(id))
    }

    pub(super) fn protocol_type(&self) -> &str {
        self.protocol_type.as_deref().unwrap_or_default()
    }

    /// Returns a copy of the group as replaying the log would rebuild it, without in-memory state. Returns `None` if
    /// the group has no record yet or is rebalancing.
    #[cfg(test)]
    pub(super) fn at_rest(&self) -> Option<Self> {
        let is_at_rest = matches!(self.state, ClassicGroupState::Empty | ClassicGroupState::Stable)
            && self.recorded.is_some();
        let mut group = self.clone();
        group.pending.clear();
        group.pending_sync.clear();
        group.applied_pause = AppliedPause::Unknown;
        let protocol = self.protocol.as_deref();
        for member in group.members.values_mut() {
            member.is_new = false;
            member
                .protocols
                .retain(|supported| Some(&*supported.name) == protocol);
        }
        (is_at_rest && self.waiting() == 0).then_some(group)
    }

    /// Returns the number of JoinGroup and SyncGroup requests that are waiting for the rebalance.
    pub(super) fn waiting(&self) -> usize {
        self.members
            .values()
            .map(|member| {
                usize::from(member.awaiting_join.is_some()) + usize::from(member.awaiting_sync.is_some())
            })
            .sum()
    }

    /// Applies a group record. This is the only way to complete a generation or empty the group, both when handling
    /// requests and when replaying the log.
    ///
    /// Existing members keep their in-memory state: their waiting JoinGroup and SyncGroup requests, and their protocols
    /// other than the selected one.
    pub(super) fn apply(&mut self, record: Option<Arc<GroupMetadata>>) {
        let Some(record) = record else {
            *self = Self::new(self.id.clone());
            return;
        };
        let mut before = std::mem::take(&mut self.members);
        if let Some(protocol) = &record.protocol {
            for recorded in &record.members {
                let member = match before.remove(&recorded.member_id) {
                    Some(mut member) => {
                        member.apply_record(recorded, protocol);
                        member
                    }
                    None => ClassicMember::replayed(recorded, protocol),
                };
                self.members.insert(member.id.clone(), member);
            }
        }
        self.static_members = self
            .members
            .values()
            .filter_map(|member| Some((member.instance_id.clone()?, member.id.clone())))
            .collect();
        self.state = if self.members.is_empty() {
            ClassicGroupState::Empty
        } else {
            ClassicGroupState::Stable
        };
        self.state_since_ms = record.state_timestamp_ms;
        self.generation = record.generation;
        self.protocol_type = Some(record.protocol_type.clone()).filter(|kind| !kind.is_empty());
        self.protocol.clone_from(&record.protocol);
        self.leader = record
            .leader
            .clone()
            .filter(|leader| self.members.contains_key(leader))
            .or_else(|| self.members.keys().next().cloned());
        self.subscribed = self.topics_of_members();
        self.recorded = Some(record);
    }

    /// Returns the union of the members' subscribed topics, or `None` if the coordinator cannot parse them.
    fn topics_of_members(&self) -> Option<BTreeSet<Arc<str>>> {
        if !self.has_consumer_protocol() {
            return None;
        }
        let mut topics = BTreeSet::new();
        if let Some(protocol) = &self.protocol {
            for member in self.members.values() {
                embedded::add_topics(&member.metadata(protocol), &mut topics)?;
            }
        }
        Some(topics)
    }

    /// Whether the group's protocol type is `consumer`.
    pub(super) fn has_consumer_protocol(&self) -> bool {
        self.protocol_type.as_deref() == Some(embedded::CONSUMER)
    }

    /// Whether any member subscribes to a topic. Consumers with unknown subscriptions are assumed to subscribe to it.
    pub(super) fn is_subscribed_to(&self, topic: &str) -> bool {
        match &self.subscribed {
            Some(topics) => topics.contains(topic),
            None => self.has_consumer_protocol(),
        }
    }

    /// The group as DescribeGroups shows it.
    pub(super) fn describe(&self, group: &messages::GroupId) -> GroupReply {
        let protocol = self
            .protocol
            .as_deref()
            .filter(|_| self.state == ClassicGroupState::Stable);
        let members = self.members.values().map(|member| member.describe(protocol));
        GroupReply::Describe(
            DescribedGroup::default()
                .with_group_id(group.clone())
                .with_group_state(StrBytes::from_static_str(self.state.name()))
                .with_protocol_type(wire(self.protocol_type()))
                .with_protocol_data(protocol.map_or_default(wire))
                .with_members(members.collect()),
        )
    }

    /// The group as ListGroups shows it.
    pub(super) fn list(&self) -> ListedGroup {
        ListedGroup::default()
            .with_group_id(self.id.to_wire().into())
            .with_protocol_type(wire(self.protocol_type()))
            .with_group_state(StrBytes::from_static_str(self.state.name()))
            .with_group_type(StrBytes::from_static_str(GroupKind::Classic.name()))
    }

    /// Starts the members' session timers after the group has been loaded from `__consumer_offsets`.
    pub(super) fn loaded(&mut self, fx: &mut GroupEventContext<'_>) {
        for member in self.members.values() {
            fx.start_session(&self.id, &member.id, member.session_timeout());
        }
        // `group.max.size` was lowered. The members that rejoin first may stay.
        if self.members.len() > fx.config.group_max_size {
            self.prepare_rebalance(fx);
        }
    }

    /// Validates the member id and generation of an OffsetCommit request. A member's commit also renews its session.
    pub(super) fn check_commit(
        &self,
        body: &OffsetCommitRequest,
        fx: &mut GroupEventContext<'_>,
    ) -> Result<(), ErrorCode> {
        let generation = body.generation_id_or_member_epoch;
        let instance_id = body.group_instance_id.as_deref();
        // Consumers with manual assignment and admin clients may commit only while the group is empty.
        if generation < 0 && self.state == ClassicGroupState::Empty {
            return Ok(());
        }
        if generation < 0 && body.member_id.is_empty() && instance_id.is_none() {
            return Err(ErrorCode::UnknownMemberId);
        }
        self.check_member(&body.member_id, instance_id)?;
        if generation != self.generation.0 {
            return Err(ErrorCode::IllegalGeneration);
        }
        match self.state {
            // The member knows its generation but not yet its assignment.
            ClassicGroupState::CompletingRebalance => Err(ErrorCode::RebalanceInProgress),
            // A member still owns its previous partitions until it rejoins.
            ClassicGroupState::PreparingRebalance { .. } | ClassicGroupState::Stable => {
                self.renew_session(&body.member_id, fx);
                Ok(())
            }
            ClassicGroupState::Empty => Err(ErrorCode::UnknownMemberId),
        }
    }

    /// Validates the member id and generation of a TxnOffsetCommit request (KIP-447). The commit is allowed during a
    /// rebalance, because the member still owns the partitions that it read.
    pub(super) fn check_transactional_commit(&self, body: &TxnOffsetCommitRequest) -> Result<(), ErrorCode> {
        if has_no_member_info(body)
            || body.generation_id_or_member_epoch < 0 && self.state == ClassicGroupState::Empty
        {
            return Ok(());
        }
        self.check_member(&body.member_id, body.group_instance_id.as_deref())?;
        if body.generation_id_or_member_epoch == self.generation.0 {
            Ok(())
        } else {
            Err(ErrorCode::IllegalGeneration)
        }
    }

    /// Whether a member may be consuming a topic. That is so for every topic during a rebalance, and if the subscriptions are unknown.
    pub(super) fn may_consume(&self, topic: &str) -> bool {
        let are_topics_known = match self.state {
            ClassicGroupState::Empty => true,
            ClassicGroupState::Stable => self.subscribed.is_some(),
            _ => false,
        };
        self.is_subscribed_to(topic) || (self.protocol_type.is_some() && !are_topics_known)
    }

    /// The members' topics in order, unless they are unknown.
    pub(super) fn subscribed_topics(&self) -> Option<Vec<Arc<str>>> {
        Some(self.subscribed.as_ref()?.iter().cloned().collect())
    }

    /// When the last member left, in milliseconds since 1970, if the group is empty and that is known.
    pub(super) fn emptied_ms(&self) -> Option<i64> {
        self.state_since_ms
            .filter(|_| self.is_empty() && self.protocol_type.is_some())
    }

    /// Whether the group may be deleted automatically: it has neither members nor pending members.
    pub(super) fn is_abandoned(&self) -> bool {
        self.is_empty() && self.pending.is_empty()
    }

    /// Returns the error for an OffsetDelete request, if the group does not allow one.
    pub(super) fn offset_delete_error(&self) -> Option<ErrorCode> {
        (!self.is_empty() && !self.has_consumer_protocol()).then_some(ErrorCode::NonEmptyGroup)
    }
}
