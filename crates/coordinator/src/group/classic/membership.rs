//! Membership of a classic group: adding and removing members, leader election, protocol selection and the requests
//! that wait for a rebalance.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use kafka_protocol::messages::{
    JoinGroupRequest, JoinGroupResponse, join_group_response::JoinGroupResponseMember,
};
use protocol::ErrorCode;

use super::{
    ClassicGroup, ClassicGroupState,
    member::{ClassicMember, ParkedRequest, supported, timeout},
};
use crate::group::{
    effects::GroupEventContext,
    ids::{InstanceId, MemberId, wire},
    replies,
    request::{GroupReply, RequestCorrelationToken},
};

/// The error for a waiting JoinGroup or SyncGroup request that a newer request from the same member replaces. It makes
/// the client rejoin, if the client is still waiting.
const SUPERSEDED: ErrorCode = ErrorCode::RebalanceInProgress;

impl ClassicGroup {
    /// Checks that a request comes from a current member, and not from a fenced static member (KIP-345).
    pub(super) fn check_member(&self, member_id: &str, instance_id: Option<&str>) -> Result<(), ErrorCode> {
        if let Some(instance_id) = instance_id {
            match self.static_members.get(instance_id) {
                None => return Err(ErrorCode::UnknownMemberId),
                Some(current) if current.as_str() != member_id => {
                    return Err(ErrorCode::FencedInstanceId);
                }
                Some(_) => {}
            }
        }
        if self.members.contains_key(member_id) {
            Ok(())
        } else {
            Err(ErrorCode::UnknownMemberId)
        }
    }

    /// Whether a joining member's protocols are compatible with those of the existing members.
    pub(super) fn supports(&self, request: &JoinGroupRequest) -> bool {
        if self.state == ClassicGroupState::Empty {
            return !request.protocol_type.is_empty() && !request.protocols.is_empty();
        }
        self.protocol_type.as_deref() == Some(&*request.protocol_type)
            && request.protocols.iter().any(|protocol| {
                self.members
                    .values()
                    .all(|member| member.protocols.iter().any(|known| *known.name == *protocol.name))
            })
    }

    /// Selects the protocol that all members support and most members prefer. Ties go to the first name.
    pub(super) fn vote(&self) -> Option<Arc<str>> {
        let mut voters = self.members.values();
        let mut candidates: BTreeSet<&Arc<str>> = voters
            .next()?
            .protocols
            .iter()
            .map(|protocol| &protocol.name)
            .collect();
        for member in voters {
            candidates.retain(|name| member.protocols.iter().any(|known| known.name == **name));
        }
        let mut votes: BTreeMap<&Arc<str>, usize> = BTreeMap::new();
        for member in self.members.values() {
            let preferred = member
                .protocols
                .iter()
                .find(|protocol| candidates.contains(&protocol.name));
            if let Some(preferred) = preferred {
                *votes.entry(&preferred.name).or_default() += 1;
            }
        }
        votes
            .into_iter()
            // `max_by` returns the last of equal elements, so compare the names in reverse.
            .max_by(|(a, more), (b, less)| more.cmp(less).then_with(|| b.cmp(a)))
            .map(|(name, _)| name.clone())
    }

    /// Whether the group has room for a joining member (`group.max.size`).
    pub(super) fn has_room_for(&self, member_id: &str, max_size: usize) -> bool {
        match self.state {
            ClassicGroupState::Empty => true,
            // Count only the members that have rejoined. If the limit was lowered, the last members to rejoin are
            // rejected.
            ClassicGroupState::PreparingRebalance { .. } => {
                let waits = |member: &ClassicMember| member.awaiting_join.is_some();
                self.members.get(member_id).is_some_and(waits)
                    || self.members.values().filter(|member| waits(member)).count() < max_size
            }
            ClassicGroupState::CompletingRebalance | ClassicGroupState::Stable => {
                self.members.contains_key(member_id) || self.members.len() < max_size
            }
        }
    }

    /// Adds a member that waits for its first generation.
    pub(super) fn add(&mut self, member: ClassicMember) {
        self.pending.remove(&member.id);
        if let Some(instance_id) = &member.instance_id {
            self.static_members.insert(instance_id.clone(), member.id.clone());
        }
        if self.leader.is_none() {
            self.leader = Some(member.id.clone());
        }
        self.members.insert(member.id.clone(), member);
    }

    /// Updates a member from its new JoinGroup request, and holds the request until the next generation is formed.
    pub(super) fn update(
        &mut self,
        member_id: &MemberId,
        request: &JoinGroupRequest,
        parked: ParkedRequest,
        fx: &mut GroupEventContext<'_>,
    ) {
        let Some(member) = self.members.get_mut(member_id) else {
            return;
        };
        member.protocols = supported(&request.protocols);
        member.rebalance_timeout_ms = request.rebalance_timeout_ms;
        member.session_timeout_ms = request.session_timeout_ms;
        if let Some(superseded) = member.awaiting_join.replace(parked) {
            let reply = replies::join_error(superseded.api_version, member_id.to_wire(), SUPERSEDED);
            fx.respond_now(superseded.token, reply);
        }
    }

    /// Holds a SyncGroup request until the group leader provides the assignment.
    pub(super) fn park_sync(
        &mut self,
        member_id: &str,
        parked: ParkedRequest,
        fx: &mut GroupEventContext<'_>,
    ) {
        if let Some(member) = self.members.get_mut(member_id)
            && let Some(superseded) = member.awaiting_sync.replace(parked)
        {
            fx.respond_now(superseded.token, replies::sync_error(SUPERSEDED));
        }
    }

    /// Removes a member or a pending member. Its waiting JoinGroup and SyncGroup requests are rejected, so that a live
    /// client can join again.
    pub(super) fn remove(&mut self, member_id: &MemberId, fx: &mut GroupEventContext<'_>) {
        self.pending.remove(member_id);
        self.pending_sync.remove(member_id);
        fx.end_session(&self.id, member_id);
        let Some(mut member) = self.members.remove(member_id) else {
            return;
        };
        reject_parked(&mut member, "", ErrorCode::UnknownMemberId, fx);
        if let Some(instance_id) = &member.instance_id {
            self.static_members.remove(instance_id);
        }
        if self.leader.as_ref() == Some(member_id) {
            self.leader = self.members.keys().next().cloned();
        }
    }

    /// Replaces a static member with a new process under a new member id, and fences the old id immediately.
    pub(super) fn replace_static(
        &mut self,
        instance_id: &InstanceId,
        old_id: &MemberId,
        new_id: &MemberId,
        fx: &mut GroupEventContext<'_>,
    ) {
        let Some(mut member) = self.members.remove(old_id) else {
            return;
        };
        reject_parked(&mut member, old_id.as_str(), ErrorCode::FencedInstanceId, fx);
        fx.end_session(&self.id, old_id);
        if self.pending_sync.remove(old_id) {
            self.pending_sync.insert(new_id.clone());
        }
        member.id = new_id.clone();
        member.is_new = false;
        if self.leader.as_ref() == Some(old_id) {
            self.leader = Some(new_id.clone());
        }
        self.static_members.insert(instance_id.clone(), new_id.clone());
        self.members.insert(new_id.clone(), member);
    }

    /// Ensures that the leader is a member that has rejoined. Returns false if no member has.
    pub(super) fn elect_joined_leader(&mut self) -> bool {
        let waits = |id: &MemberId| {
            self.members
                .get(id)
                .is_some_and(|member| member.awaiting_join.is_some())
        };
        if self.leader.as_ref().is_some_and(waits) {
            return true;
        }
        let joined = self.members.keys().find(|id| waits(id)).cloned();
        match joined {
            Some(id) => {
                self.leader = Some(id);
                true
            }
            None => false,
        }
    }

    pub(super) fn is_leader(&self, member_id: &str) -> bool {
        self.leader.as_ref().is_some_and(|id| id.as_str() == member_id)
    }

    /// Whether all members have rejoined and no pending member is left.
    pub(super) fn all_joined(&self) -> bool {
        self.pending.is_empty() && self.members.values().all(|member| member.awaiting_join.is_some())
    }

    /// Returns the longest rebalance timeout of all members.
    pub(super) fn rebalance_timeout(&self) -> u64 {
        self.members
            .values()
            .map(|member| timeout(member.rebalance_timeout_ms))
            .max()
            .unwrap_or(0)
    }

    /// Builds the JoinGroup response for the current generation. `notify_members` adds the member list for the leader.
    pub(super) fn joined(&self, member_id: &MemberId, notify_members: bool) -> JoinGroupResponse {
        let protocol = self.protocol.as_deref().unwrap_or_default();
        let members = self.members.values().filter(|_| notify_members).map(|member| {
            JoinGroupResponseMember::default()
                .with_member_id(member.id.to_wire())
                .with_group_instance_id(member.instance_id.as_ref().map(InstanceId::to_wire))
                .with_metadata(member.metadata(protocol))
        });
        JoinGroupResponse::default()
            .with_generation_id(self.generation.0)
            .with_protocol_type(self.protocol_type.as_deref().map(wire))
            .with_protocol_name(Some(wire(protocol)))
            .with_leader(self.leader.as_ref().map_or_default(MemberId::to_wire))
            .with_member_id(member_id.to_wire())
            .with_members(members.collect())
    }

    /// Responds to a JoinGroup request with the current generation.
    pub(super) fn respond_joined(
        &self,
        token: RequestCorrelationToken,
        member_id: &MemberId,
        fx: &mut GroupEventContext<'_>,
    ) {
        let reply = self.joined(member_id, self.is_leader(member_id.as_str()));
        fx.respond_after_commit(token, GroupReply::Join(reply));
    }

    /// Restarts a member's session timer.
    pub(super) fn renew_session(&self, member_id: &str, fx: &mut GroupEventContext<'_>) {
        if let Some(member) = self.members.get(member_id) {
            fx.start_session(&self.id, &member.id, member.session_timeout());
        }
    }
}

/// Rejects a member's JoinGroup and SyncGroup requests that are waiting for the rebalance.
pub(super) fn reject_parked(
    member: &mut ClassicMember,
    named: &str,
    error: ErrorCode,
    fx: &mut GroupEventContext<'_>,
) {
    if let Some(join) = member.awaiting_join.take() {
        let reply = replies::join_error(join.api_version, wire(named), error);
        fx.respond_now(join.token, reply);
    }
    reject_parked_sync(member, error, fx);
}

/// Rejects a member's SyncGroup request that is waiting for the leader's assignment. Returns false if there is none.
pub(super) fn reject_parked_sync(
    member: &mut ClassicMember,
    error: ErrorCode,
    fx: &mut GroupEventContext<'_>,
) -> bool {
    let sync = member.awaiting_sync.take();
    if let Some(sync) = sync {
        fx.respond_now(sync.token, replies::sync_error(error));
    }
    sync.is_some()
}
