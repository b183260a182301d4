//! The classic group's side of an online upgrade to, or downgrade from, the KIP-848 protocol.

use std::{collections::HashSet, sync::Arc};

use bytes::Bytes;
use protocol::{ErrorCode, PartitionIndex, TopicId};

use super::{ClassicGroup, ClassicGroupState, member::ClassicMember};
use crate::group::{
    assignor::Assignment,
    consumer::FormerClassicMember,
    effects::GroupEventContext,
    embedded::{self, CONSUMER, Subscription},
    ids::{GenerationId, GroupId, MemberId},
    records::{ClassicProtocols, MemberSubscription, SupportedProtocol},
    timers::TimerKey,
    topics::TopicsView,
};

/// Why a classic group cannot become a consumer group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in super::super) enum UpgradeError {
    /// A member's subscription or assignment is not valid in the embedded consumer protocol.
    Malformed,
    /// The assignor sends user data with its assignments.
    CustomAssignor,
}

/// A member of a consumer group that is being downgraded to a classic group.
#[derive(Clone, Debug)]
pub(in super::super) struct FormerConsumerMember {
    pub(in super::super) id: MemberId,
    pub(in super::super) member_info: Arc<MemberSubscription>,
    /// The session timeout, in milliseconds.
    pub(in super::super) session_timeout_ms: i32,
    /// The member's current assignment, encoded in the embedded consumer protocol.
    pub(in super::super) assignment: Bytes,
}

impl FormerConsumerMember {
    /// Converts this former consumer group member to a classic member with these protocols.
    fn member(&self, protocols: Vec<SupportedProtocol>) -> ClassicMember {
        ClassicMember {
            id: self.id.clone(),
            instance_id: self.member_info.instance_id.clone(),
            client_id: self.member_info.client_id.clone(),
            client_host: self.member_info.client_host.clone(),
            rebalance_timeout_ms: self.member_info.rebalance_timeout_ms,
            session_timeout_ms: self.session_timeout_ms,
            protocols,
            assignment: self.assignment.clone(),
            is_new: false,
            awaiting_join: None,
            awaiting_sync: None,
        }
    }
}

/// Iterates over the partitions of an assignment.
fn places(assignment: &Assignment) -> impl Iterator<Item = (TopicId, PartitionIndex)> {
    assignment.iter().flat_map(|(topic, partitions)| {
        let topic = *topic;
        partitions.iter().map(move |partition| (topic, *partition))
    })
}

impl ClassicGroup {
    /// The group's generation.
    pub(in super::super) fn generation(&self) -> GenerationId {
        self.generation
    }

    /// Converts the members for an upgrade to a consumer group. Members that have not been part of a generation own
    /// nothing and are skipped.
    ///
    /// A member owns its assigned partitions, plus any partitions that it reported as owned and that no other member
    /// has. A cooperative consumer keeps those during a rebalance and revokes them only when told to.
    ///
    /// # Errors
    /// Fails if a member's metadata cannot be parsed, or if its assignor's user data would be lost.
    pub(in super::super) fn former_members(
        &self,
        view: &TopicsView,
    ) -> Result<Vec<FormerClassicMember>, UpgradeError> {
        let members = self.members.values().filter(|member| !member.is_new);
        let found = members.map(|member| self.former_member(member, view));
        let (mut former_members, owned): (Vec<FormerClassicMember>, Vec<Assignment>) =
            found.collect::<Result<Vec<_>, _>>()?.into_iter().unzip();
        let mut taken: HashSet<_> = former_members
            .iter()
            .flat_map(|former| places(&former.assigned))
            .collect();
        for (former, owned) in former_members.iter_mut().zip(&owned) {
            for (topic, partition) in places(owned).filter(|place| taken.insert(*place)) {
                former.assigned.entry(topic).or_default().insert(partition);
            }
        }
        Ok(former_members)
    }

    /// Converts one member with its assigned partitions. Also returns the partitions that it reported as owned.
    fn former_member(
        &self,
        member: &ClassicMember,
        view: &TopicsView,
    ) -> Result<(FormerClassicMember, Assignment), UpgradeError> {
        let agreed = self.protocol.as_deref();
        let agreed = member
            .protocols
            .iter()
            .find(|known| agreed.is_some_and(|agreed| *known.name == *agreed));
        let member_info = agreed.or_else(|| member.protocols.first());
        let subscription = member_info.and_then(|member_info| Subscription::read(&member_info.metadata));
        let subscription = subscription.ok_or(UpgradeError::Malformed)?;
        let assigned = embedded::read_assignment(&member.assignment).ok_or(UpgradeError::Malformed)?;
        // Server-side assignments have no user data, so an assignor that expects it (such as the one in Kafka Streams)
        // could not read them.
        if assigned.has_user_data {
            return Err(UpgradeError::CustomAssignor);
        }
        let former = FormerClassicMember {
            member: member.id.clone(),
            member_info: MemberSubscription {
                instance_id: member.instance_id.clone(),
                rack_id: subscription.rack,
                client_id: member.client_id.clone(),
                client_host: member.client_host.clone(),
                topics: subscription.topics,
                pattern: None,
                rebalance_timeout_ms: member.rebalance_timeout_ms,
                server_assignor: None,
                classic: Some(ClassicProtocols {
                    session_timeout_ms: member.session_timeout_ms,
                    protocols: member.protocols.clone(),
                }),
            },
            assigned: embedded::identified(&assigned.partitions, view),
        };
        Ok((former, embedded::identified(&subscription.owned, view)))
    }

    /// Stops any rebalance in progress: tells the members that are waiting for a JoinGroup or SyncGroup response to
    /// rejoin, and cancels all timers.
    pub(in super::super) fn abort_rebalance(&mut self, fx: &mut GroupEventContext<'_>) {
        self.reject_all_parked(ErrorCode::RebalanceInProgress, fx);
        for member_id in self.members.keys().chain(&self.pending) {
            fx.end_session(&self.id, member_id);
        }
        self.pending.clear();
        fx.cancel(&TimerKey::Join(self.id.clone()));
        self.cancel_pending_syncs(fx);
    }

    /// Creates the classic group that remains when the last KIP-848 member leaves. `leaving_members` lists the departing members.
    /// They are included in the group's record, like any member that leaves between two generations. If the coordinator
    /// fails over before the next generation, their sessions expire and the group rebalances.
    pub(in super::super) fn from_consumer_group(
        id: GroupId,
        generation: GenerationId,
        remaining: &[FormerConsumerMember],
        leaving_members: &[FormerConsumerMember],
    ) -> Self {
        let mut group = Self::new(id);
        group.generation = generation;
        group.protocol_type = Some(CONSUMER.into());
        for former in remaining {
            let protocols = former.member_info.classic.as_ref();
            let protocols = protocols.map_or_else(Vec::new, |classic| classic.protocols.clone());
            group.add(former.member(protocols));
        }
        group.protocol = group.vote();
        for former in leaving_members {
            let protocol = group.protocol.iter().map(|name| SupportedProtocol {
                name: name.clone(),
                metadata: Subscription::write(&former.member_info.topics),
            });
            let protocols = protocol.collect();
            group.add(former.member(protocols));
        }
        group.state = ClassicGroupState::Stable;
        group
    }

    /// Starts a group that was downgraded to the classic protocol: writes the inherited generation, removes the
    /// departing members in `leaving_members`, and starts a rebalance if there are any.
    pub(in super::super) fn begin(
        &mut self,
        leaving_members: &[FormerConsumerMember],
        fx: &mut GroupEventContext<'_>,
    ) {
        let fits = self.write_generation(Some(fx.now.wall_ms), fx);
        debug_assert!(fits, "the record size was checked before the downgrade");
        for former in leaving_members {
            self.remove(&former.id, fx);
        }
        for member in self.members.values() {
            fx.start_session(&self.id, &member.id, member.session_timeout());
        }
        if !leaving_members.is_empty() {
            self.prepare_rebalance(fx);
        }
    }
}
