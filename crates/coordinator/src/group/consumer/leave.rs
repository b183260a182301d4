//! Removal of members that leave permanently, leave temporarily or time out.

use std::{collections::BTreeMap, sync::Arc};

use protocol::ErrorCode;

use super::{ConsumerGroup, HeartbeatContext, error::ConsumerGroupError};
use crate::group::{
    assignor::Assignment,
    effects::GroupEventContext,
    ids::{GroupEpoch, MemberId},
    records::{ConsumerGroupChange, CurrentAssignment, MemberState},
    timers::TimerKey,
};

/// How a member leaves with a heartbeat.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in super::super) enum LeaveKind {
    /// A static member leaves temporarily. Its assignment is kept until its session expires.
    Temporary(MemberId),
    /// The member leaves permanently and must be removed.
    Permanent(MemberId),
}

impl ConsumerGroup {
    /// Validates a leave heartbeat, and returns which member leaves and how.
    pub(in super::super) fn leaving(
        &self,
        heartbeat: &HeartbeatContext<'_>,
    ) -> Result<LeaveKind, ConsumerGroupError> {
        let body = heartbeat.body;
        let id = MemberId::from(body.member_id.as_str());
        if let Some(instance) = body.instance_id.as_deref() {
            match self.store.static_member(instance) {
                None => {
                    let why = format!("The group has no member with instance id {instance}.");
                    return Err(ConsumerGroupError::new(ErrorCode::UnknownMemberId, why));
                }
                Some(holder) if *holder != id => return Err(ConsumerGroupError::fenced_instance(instance)),
                Some(_) if body.member_epoch == GroupEpoch::STATIC_LEAVING.0 => {
                    return Ok(LeaveKind::Temporary(id));
                }
                Some(_) => {}
            }
        } else if !self.has_member(id.as_str()) {
            return Err(ConsumerGroupError::unknown_member(id.as_str()));
        }
        Ok(LeaveKind::Permanent(id))
    }

    /// Marks a static member as temporarily gone and keeps its assignment. Leaving completes any pending revocation, so
    /// only its session timer keeps running.
    pub(in super::super) fn leave_temporarily(&mut self, id: &MemberId, fx: &mut GroupEventContext<'_>) {
        let away = CurrentAssignment {
            epoch: GroupEpoch::STATIC_LEAVING,
            revoking: Assignment::new(),
            // The next member with this instance id holds the partitions from epoch 0.
            assignment_epochs: BTreeMap::new(),
            ..(*self.store.current(id.as_str())).clone()
        };
        self.write(ConsumerGroupChange::Current(id.clone(), Some(Arc::new(away))), fx);
        fx.cancel(&TimerKey::Revocation(self.id.clone(), id.clone()));
    }

    /// Removes members permanently. The next heartbeat of a remaining member recomputes the target assignment.
    pub(super) fn remove(&mut self, ids: &[MemberId], fx: &mut GroupEventContext<'_>) {
        for id in ids {
            self.cancel_timers(id, fx);
            self.forget(id, fx);
        }
        self.remove_unused_patterns(fx);
        self.follow_topics(true, fx);
    }

    /// Writes tombstones for all of a member's records.
    pub(super) fn forget(&mut self, id: &MemberId, fx: &mut GroupEventContext<'_>) {
        self.write(ConsumerGroupChange::Current(id.clone(), None), fx);
        self.write(ConsumerGroupChange::Target(id.clone(), None), fx);
        self.write(ConsumerGroupChange::Member(id.clone(), None), fx);
    }

    /// Whether a member still has partitions to revoke.
    pub(in super::super) fn is_revoking(&self, id: &MemberId) -> bool {
        let current = self.store.current(id.as_str());
        self.has_member(id.as_str())
            && current.state == MemberState::UnrevokedPartitions
            && current.epoch != GroupEpoch::STATIC_LEAVING
    }
}
