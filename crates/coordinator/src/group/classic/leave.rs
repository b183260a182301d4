//! LeaveGroup handling, and the rejection of waiting JoinGroup and SyncGroup requests when this broker stops
//! coordinating a group.

use kafka_protocol::messages::{
    LeaveGroupRequest, LeaveGroupResponse, leave_group_request::MemberIdentity,
    leave_group_response::MemberResponse,
};
use protocol::ErrorCode;

use super::{ClassicGroup, ClassicGroupState, membership::reject_parked};
use crate::group::{
    effects::GroupEventContext,
    ids::MemberId,
    request::{GroupReply, RequestCorrelationToken},
};

/// The first version in which several members can leave in one request (KIP-345).
const BATCHED: i16 = 3;

/// Returns the leaving members of a request of any version.
pub(in super::super) fn leaving(api_version: i16, body: &LeaveGroupRequest) -> Vec<MemberIdentity> {
    if api_version >= BATCHED {
        body.members.clone()
    } else {
        vec![MemberIdentity::default().with_member_id(body.member_id.clone())]
    }
}

/// Builds the LeaveGroup response for this version from the per-member results.
pub(in super::super) fn leave_response(
    api_version: i16,
    members: Vec<(MemberIdentity, ErrorCode)>,
) -> GroupReply {
    let reply = LeaveGroupResponse::default();
    GroupReply::Leave(if api_version >= BATCHED {
        let members = members.into_iter().map(|(member, error)| {
            MemberResponse::default()
                .with_member_id(member.member_id)
                .with_group_instance_id(member.group_instance_id)
                .with_error_code(error.code())
        });
        reply.with_members(members.collect())
    } else {
        let error = members.first().map_or(ErrorCode::None, |(_, error)| *error);
        reply.with_error_code(error.code())
    })
}

impl ClassicGroup {
    /// Removes each leaving member independently, and rebalances the remaining members.
    pub(in super::super) fn leave(
        &mut self,
        api_version: i16,
        token: RequestCorrelationToken,
        body: &LeaveGroupRequest,
        fx: &mut GroupEventContext<'_>,
    ) {
        let mut anyone = false;
        let members = leaving(api_version, body).into_iter().map(|member| {
            let error = self.leave_one(&member, fx).err().unwrap_or(ErrorCode::None);
            anyone |= error == ErrorCode::None;
            (member, error)
        });
        let reply = leave_response(api_version, members.collect());
        if anyone {
            match self.state {
                ClassicGroupState::Stable | ClassicGroupState::CompletingRebalance => {
                    self.prepare_rebalance(fx);
                }
                ClassicGroupState::PreparingRebalance { .. } => self.complete_join_if_ready(fx),
                ClassicGroupState::Empty => {}
            }
        }
        fx.respond_after_commit(token, reply);
    }

    fn leave_one(
        &mut self,
        leaving: &MemberIdentity,
        fx: &mut GroupEventContext<'_>,
    ) -> Result<(), ErrorCode> {
        let instance_id = leaving.group_instance_id.as_deref();
        let member_id = if leaving.member_id.is_empty() {
            // An operator removes a static member by its instance id.
            instance_id
                .and_then(|id| self.static_members.get(id))
                .cloned()
                .ok_or(ErrorCode::UnknownMemberId)?
        } else if self.pending.contains(leaving.member_id.as_str()) {
            MemberId::from(leaving.member_id.as_str())
        } else {
            self.check_member(&leaving.member_id, instance_id)?;
            MemberId::from(leaving.member_id.as_str())
        };
        self.remove(&member_id, fx);
        Ok(())
    }

    /// Rejects all JoinGroup and SyncGroup requests that are waiting for the rebalance.
    pub(in super::super) fn reject_all_parked(&mut self, error: ErrorCode, fx: &mut GroupEventContext<'_>) {
        for member in self.members.values_mut() {
            let named = member.id.clone();
            reject_parked(member, named.as_str(), error, fx);
        }
    }
}
