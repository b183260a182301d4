//! SyncGroup and Heartbeat handling for the members of the current generation.

use std::collections::HashMap;

use bytes::Bytes;
use kafka_protocol::messages::{HeartbeatRequest, SyncGroupRequest};
use protocol::ErrorCode;

use super::{ClassicGroup, ClassicGroupState, member::ParkedRequest};
use crate::group::{
    effects::GroupEventContext,
    ids::MemberId,
    replies,
    request::{GroupReply, RequestCorrelationToken, RequestingClientInfo},
};

impl ClassicGroup {
    /// Responds to a SyncGroup request, or parks it until the leader's request arrives.
    pub(in super::super) fn sync(
        &mut self,
        caller: &RequestingClientInfo,
        token: RequestCorrelationToken,
        body: &SyncGroupRequest,
        fx: &mut GroupEventContext<'_>,
    ) {
        if let Err(error) = self.check_sync(body) {
            fx.respond_now(token, replies::sync_error(error));
            return;
        }
        let member_id = body.member_id.as_str();
        self.pending_sync.remove(member_id);
        if self.pending_sync.is_empty() {
            self.cancel_pending_syncs(fx);
        }
        match self.state {
            ClassicGroupState::CompletingRebalance => {
                let api_version = caller.api_version;
                self.park_sync(member_id, ParkedRequest { token, api_version }, fx);
                if self.is_leader(member_id) {
                    self.complete_sync(body, fx);
                }
            }
            ClassicGroupState::Stable => {
                let reply = self.synced(&MemberId::from(member_id));
                fx.respond_after_commit(token, GroupReply::Sync(reply));
            }
            // `check_sync` has already rejected these states.
            ClassicGroupState::Empty | ClassicGroupState::PreparingRebalance { .. } => {
                fx.respond_now(token, replies::sync_error(ErrorCode::RebalanceInProgress));
            }
        }
    }

    fn check_sync(&self, body: &SyncGroupRequest) -> Result<(), ErrorCode> {
        let differs = |theirs: Option<&str>, ours: Option<&str>| {
            theirs.is_some_and(|theirs| ours.is_some_and(|ours| ours != theirs))
        };
        self.check_member(&body.member_id, body.group_instance_id.as_deref())?;
        if body.generation_id != self.generation.0 {
            return Err(ErrorCode::IllegalGeneration);
        }
        if differs(body.protocol_type.as_deref(), self.protocol_type.as_deref())
            || differs(body.protocol_name.as_deref(), self.protocol.as_deref())
        {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        match self.state {
            ClassicGroupState::PreparingRebalance { .. } => Err(ErrorCode::RebalanceInProgress),
            ClassicGroupState::Empty => Err(ErrorCode::UnknownMemberId),
            ClassicGroupState::CompletingRebalance | ClassicGroupState::Stable => Ok(()),
        }
    }

    /// Stores the leader's assignment and sends it to the members. A member that the leader omitted gets an empty
    /// assignment. If the leader lists a member twice, the last entry wins.
    fn complete_sync(&mut self, body: &SyncGroupRequest, fx: &mut GroupEventContext<'_>) {
        let assigned: HashMap<&str, &Bytes> = body
            .assignments
            .iter()
            .map(|assigned| (assigned.member_id.as_str(), &assigned.assignment))
            .collect();
        for member in self.members.values_mut() {
            member.assignment = assigned
                .get(member.id.as_str())
                .map_or_else(Bytes::new, |bytes| Bytes::copy_from_slice(bytes));
        }
        self.withhold_paused(fx);
        if self.write_generation(Some(fx.now.wall_ms), fx) {
            self.send_assignments(fx);
        } else {
            self.reset_assignments(ErrorCode::UnknownServerError, fx);
            self.prepare_rebalance(fx);
        }
    }

    /// Handles a Heartbeat request and restarts the member's session timer.
    pub(in super::super) fn heartbeat(
        &mut self,
        body: &HeartbeatRequest,
        fx: &mut GroupEventContext<'_>,
    ) -> ErrorCode {
        let instance_id = body.group_instance_id.as_deref();
        if let Err(error) = self.check_member(&body.member_id, instance_id) {
            return error;
        }
        if body.generation_id != self.generation.0 {
            return ErrorCode::IllegalGeneration;
        }
        self.renew_session(&body.member_id, fx);
        self.follow_pause(fx);
        match self.state {
            ClassicGroupState::Empty => ErrorCode::UnknownMemberId,
            ClassicGroupState::PreparingRebalance { .. } => ErrorCode::RebalanceInProgress,
            ClassicGroupState::CompletingRebalance | ClassicGroupState::Stable => ErrorCode::None,
        }
    }
}
