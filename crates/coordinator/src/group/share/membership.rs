//! ShareGroupHeartbeat handling: members join, change their subscriptions, receive assignments and leave.

use std::{collections::BTreeSet, sync::Arc};

use kafka_protocol::messages::{
    ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
    share_group_heartbeat_response::{Assignment as WireAssignment, TopicPartitions},
};
use protocol::ErrorCode;

use super::{ShareGroup, assignor, requests::ShareGroupError};
use crate::group::{
    assignor::Assignment,
    config::GroupConfig,
    effects::GroupEventContext,
    ids::{GroupEpoch, MAX_STRING_BYTES, MemberId, clip, fits},
    records::{ShareGroupChange, ShareGroupMetadata, ShareMember},
    rejections,
    request::RequestingClientInfo,
    topics::TopicsView,
};

/// Validates the parts of a heartbeat that do not depend on the group.
pub(super) fn validate(
    body: &ShareGroupHeartbeatRequest,
    config: &GroupConfig,
) -> Result<(), ShareGroupError> {
    let epoch = GroupEpoch(body.member_epoch);
    let blank = |text: &str| text.trim().is_empty();
    let names = || body.subscribed_topic_names.iter().flatten();
    let why = if blank(&body.member_id) {
        "MemberId can't be empty."
    } else if blank(&body.group_id) {
        "GroupId can't be empty."
    } else if body.rack_id.as_deref().is_some_and(blank) {
        "RackId can't be empty."
    } else if epoch == GroupEpoch::JOINING && names().next().is_none() {
        "SubscribedTopicNames must be set in first request."
    } else if epoch < GroupEpoch::LEAVING {
        "MemberEpoch is invalid."
    } else if !(fits(&body.member_id)
        && body.rack_id.as_deref().is_none_or(fits)
        && names().all(|name| fits(name)))
    {
        "A string in the request is too long."
    } else {
        let bytes = names().map(|name| name.len() + 1).sum();
        let checked = config.check_size("The request's topics", bytes);
        return checked.map_err(|why| ShareGroupError::new(ErrorCode::InvalidRequest, why));
    };
    Err(ShareGroupError::new(ErrorCode::InvalidRequest, why))
}

impl ShareGroup {
    /// Starts the session timers of the replayed members.
    pub(in super::super) fn loaded(&self, fx: &mut GroupEventContext<'_>) {
        for member in self.stored.members.keys() {
            self.start_session(member, fx);
        }
    }

    fn start_session(&self, member: &MemberId, fx: &mut GroupEventContext<'_>) {
        let timeout_ms = fx.config.share_groups.of(&self.id).session_timeout_ms;
        fx.start_session(&self.id, member, timeout_ms.unsigned_abs().into());
    }

    /// Removes a member that has left or whose session has expired.
    pub(in super::super) fn remove_member(&mut self, member: &MemberId, fx: &mut GroupEventContext<'_>) {
        if self.stored.members.contains_key(member) {
            fx.end_session(&self.id, member);
            // The epoch comes first, so that no prefix of the log has a change without a new epoch.
            self.bump_epoch(self.metadata().metadata_hash, fx);
            self.write(ShareGroupChange::Member(member.clone(), None), fx);
        }
    }

    /// Handles a heartbeat that has passed [`validate`].
    pub(super) fn heartbeat(
        &mut self,
        caller: &RequestingClientInfo,
        body: &ShareGroupHeartbeatRequest,
        fx: &mut GroupEventContext<'_>,
    ) -> Result<ShareGroupHeartbeatResponse, ShareGroupError> {
        let (id, epoch) = (
            MemberId::from(body.member_id.as_str()),
            GroupEpoch(body.member_epoch),
        );
        let response = ShareGroupHeartbeatResponse::default().with_member_id(Some(id.to_wire()));
        let before = self.stored.members.get(&id).cloned();
        self.check_sender(&id, before.as_deref(), epoch, fx.config)?;
        if epoch == GroupEpoch::LEAVING {
            self.remove_member(&id, fx);
            return Ok(response.with_member_epoch(epoch.0));
        }

        let mut member = updated(before.as_deref(), caller, body);
        let subscribes = before
            .as_ref()
            .is_none_or(|before| before.topics != member.topics);
        if subscribes {
            self.check_size(
                &id,
                &member,
                largest_assignment_bytes(&member, &fx.topics.view),
                fx,
            )?;
            // The assignor reads the new subscription from the state. The member's record follows below.
            self.apply(ShareGroupChange::Member(
                id.clone(),
                Some(Arc::new(member.clone())),
            ));
        }
        self.update_target(subscribes, fx);
        let assignment_epoch = self.metadata().assignment_epoch;
        if member.epoch != assignment_epoch {
            member.previous_epoch = std::mem::replace(&mut member.epoch, assignment_epoch);
        }
        if let Some(target) = self.target.as_ref().and_then(|targets| targets.get(&id)) {
            member.assigned.clone_from(target);
        }

        // A member sends its subscription when it joins and after a failed heartbeat.
        let needs_assignment = body.subscribed_topic_names.is_some()
            || epoch != member.epoch
            || before
                .as_ref()
                .is_none_or(|before| before.assigned != member.assigned);
        let response = response
            .with_member_epoch(member.epoch.0)
            .with_heartbeat_interval_ms(fx.config.share_groups.of(&self.id).heartbeat_interval_ms)
            .with_assignment(needs_assignment.then(|| wire(&member.assigned)));
        if before.as_deref() != Some(&member) {
            // A new subscription was checked above, with every partition that it can be assigned.
            if !subscribes {
                self.check_size(&id, &member, 0, fx)?;
            }
            self.write(ShareGroupChange::Member(id.clone(), Some(Arc::new(member))), fx);
        }
        self.start_session(&id, fx);
        Ok(response)
    }

    fn check_sender(
        &self,
        id: &MemberId,
        member: Option<&ShareMember>,
        epoch: GroupEpoch,
        config: &GroupConfig,
    ) -> Result<(), ShareGroupError> {
        let max_size = config.share.max_size;
        let (error, why) = match (member, epoch) {
            (None, GroupEpoch::JOINING) if self.members() >= max_size => (
                ErrorCode::GroupMaxSizeReached,
                rejections::group_is_full("share", max_size, "group.share.max.size"),
            ),
            (_, GroupEpoch::JOINING) | (Some(_), GroupEpoch::LEAVING) => return Ok(()),
            (None, _) => (
                ErrorCode::UnknownMemberId,
                format!("Member {id} is not a member of the group."),
            ),
            (Some(member), _) if epoch == member.epoch || epoch == member.previous_epoch => return Ok(()),
            (Some(member), _) => (
                ErrorCode::FencedMemberEpoch,
                format!(
                    "The member sent epoch {epoch}, but its epoch is {}. It must rejoin.",
                    member.epoch
                ),
            ),
        };
        Err(ShareGroupError::new(error, why))
    }

    /// Rejects a member whose record, with `more_bytes` added, would not fit in a batch.
    fn check_size(
        &self,
        id: &MemberId,
        member: &ShareMember,
        more_bytes: usize,
        fx: &GroupEventContext<'_>,
    ) -> Result<(), ShareGroupError> {
        let change = self.change(ShareGroupChange::Member(
            id.clone(),
            Some(Arc::new(member.clone())),
        ));
        let bytes = change.encode().framed_size() + more_bytes;
        fx.config
            .check_size("The member's subscription and assignment", bytes)
            .map_err(|why| ShareGroupError::new(ErrorCode::UnknownServerError, why))
    }

    fn bump_epoch(&mut self, metadata_hash: i64, fx: &mut GroupEventContext<'_>) {
        let metadata = ShareGroupMetadata {
            epoch: self.metadata().epoch.next(),
            metadata_hash,
            ..self.metadata()
        };
        self.write(ShareGroupChange::Group(Some(metadata)), fx);
    }

    /// Brings the group epoch and the target assignment up to date. A new subscription is assigned at once, so that a
    /// member's first heartbeat returns partitions. Other changes wait for `share.assignment.interval.ms`.
    fn update_target(&mut self, subscribes: bool, fx: &mut GroupEventContext<'_>) {
        let stored = self.metadata();
        let mut metadata = stored;
        if subscribes || self.topics_seen != Some(fx.topics.version) {
            self.topics_seen = Some(fx.topics.version);
            metadata.metadata_hash = self.hash_of(fx);
        }
        if subscribes || metadata.metadata_hash != stored.metadata_hash {
            metadata.epoch = stored.epoch.next();
        }
        let interval_ms = fx.config.share_groups.of(&self.id).assignment_interval_ms;
        let is_due = metadata.assignment_epoch != metadata.epoch
            && fx.now.instant_ms >= self.assigned_at_ms + u64::from(interval_ms.unsigned_abs());
        if subscribes || is_due || self.target.is_none() {
            let mut target = assignor::assign(&self.stored.members, self.target.as_ref(), &fx.topics.view);
            for assigned in target.values_mut() {
                assigned.retain(|&topic, _| !fx.config.is_id_paused(&self.id, topic, &fx.topics.view));
            }
            // A new coordinator may compute another target than its predecessor did, which needs a new epoch.
            let mut members = self.stored.members.values().zip(target.values());
            if members.any(|(member, target)| member.epoch == metadata.epoch && member.assigned != *target) {
                metadata.epoch = metadata.epoch.next();
            }
            metadata.assignment_epoch = metadata.epoch;
            (self.target, self.assigned_at_ms) = (Some(target), fx.now.instant_ms);
        }
        if metadata != stored {
            self.write(ShareGroupChange::Group(Some(metadata)), fx);
        }
    }

    /// Hashes the existing subscribed topics that are not paused. The hash is the same on every broker.
    fn hash_of(&self, fx: &GroupEventContext<'_>) -> i64 {
        let members = self.stored.members.values();
        let names: BTreeSet<&Arc<str>> = members.flat_map(|member| &member.topics).collect();
        let names = names
            .into_iter()
            .filter(|name| !fx.config.is_paused(&self.id, name));
        let topics = names.filter_map(|name| fx.topics.view.topic_by_name(name));
        let hash = topics.fold(0_u64, |hash, topic| {
            hash.rotate_left(31).wrapping_add(topic.metadata_hash)
        });
        hash.cast_signed()
    }
}

/// Returns the member's metadata after a heartbeat. Omitted fields keep their previous values.
fn updated(
    before: Option<&ShareMember>,
    caller: &RequestingClientInfo,
    body: &ShareGroupHeartbeatRequest,
) -> ShareMember {
    let mut member = before.cloned().unwrap_or_default();
    if let Some(rack) = &body.rack_id {
        member.rack_id = Some(rack.as_str().into());
    }
    if let Some(names) = &body.subscribed_topic_names {
        member.topics = names.iter().map(|name| Arc::from(name.as_str())).collect();
    }
    member.client_id = clip(&caller.client_id, MAX_STRING_BYTES).into();
    member.client_host = clip(&caller.client_host, MAX_STRING_BYTES).into();
    member
}

/// Returns the encoded size of an assignment of every partition that a member subscribes to.
fn largest_assignment_bytes(member: &ShareMember, view: &TopicsView) -> usize {
    /// A topic id and a partition count.
    const TOPIC_BYTES: usize = 21;
    let topics = member.topics.iter().filter_map(|name| view.topic_by_name(name));
    topics
        .map(|topic| TOPIC_BYTES + size_of::<i32>() * topic.partition_count())
        .sum()
}

fn wire(assigned: &Assignment) -> WireAssignment {
    let topics = assigned.iter().map(|(topic, partitions)| {
        TopicPartitions::default()
            .with_topic_id(topic.0)
            .with_partitions(partitions.iter().map(|partition| partition.0).collect())
    });
    WireAssignment::default().with_topic_partitions(topics.collect())
}
