//! Dispatches requests to their groups and builds the responses.

use std::sync::Arc;

use kafka_protocol::{
    messages::{
        self, JoinGroupRequest, LeaveGroupRequest, ListGroupsRequest, OffsetCommitRequest,
        OffsetDeleteRequest, describe_groups_response::DescribedGroup,
        offset_fetch_request::OffsetFetchRequestGroup,
    },
    protocol::StrBytes,
};
use protocol::ErrorCode;
use uuid::Uuid;

use super::{
    GroupKind,
    classic::{self, JoinContext},
    consumer::ClassicLeave,
    effects::GroupEventContext,
    ids::GroupId,
    offsets::{self, GroupOffsets, PendingTransactionalOffsetPolicy},
    record_bounds, record_loss,
    records::GroupStateChange,
    rejections, replies,
    request::{GroupCoordinatorResult, GroupReply, GroupRequest, RequestingClientInfo},
    shard::{Group, GroupShard, GroupWithOffsets},
    timers::TimerKey,
};
use crate::runtime::{CoordinatorRecord, EventTime, RequestCorrelationToken};

/// The first OffsetCommit version that can return GROUP_ID_NOT_FOUND (KIP-848).
const COMMIT_GROUP_NOT_FOUND_VERSION: i16 = 9;
/// The first DescribeGroups version that returns GROUP_ID_NOT_FOUND (KIP-1043).
const DESCRIBE_GROUP_NOT_FOUND_VERSION: i16 = 6;

/// A request that is being handled.
pub(super) struct GroupRequestHandler<'a> {
    pub(super) shard: &'a mut GroupShard,
    pub(super) now: EventTime,
    pub(super) caller: &'a RequestingClientInfo,
    pub(super) token: RequestCorrelationToken,
    pub(super) outcome: &'a mut GroupCoordinatorResult,
}

impl GroupShard {
    /// Handles one request. Its response is in the returned result or, if a JoinGroup or SyncGroup request must wait
    /// for the rebalance, in the result of a later call.
    pub fn handle(
        &mut self,
        now: EventTime,
        caller: &RequestingClientInfo,
        token: RequestCorrelationToken,
        request: GroupRequest,
    ) -> GroupCoordinatorResult {
        let mut outcome = GroupCoordinatorResult::default();
        let mut handling = GroupRequestHandler {
            shard: self,
            now,
            caller,
            token,
            outcome: &mut outcome,
        };
        if let Some(reply) = handling.rejection(&request) {
            handling.respond_now(reply);
            return outcome;
        }
        let group_id = request.group_id().map(GroupId::from);
        let is_commit = matches!(
            request,
            GroupRequest::CommitOffsets(_) | GroupRequest::CommitInTransaction { .. }
        );
        handling.dispatch(request);
        if let Some(group_id) = group_id {
            let may_have_changed_members = !is_commit && !handling.outcome.records.is_empty();
            if may_have_changed_members && let Some((entry, mut fx)) = handling.group(group_id.as_str()) {
                entry.note_ended_subscriptions(&group_id, &mut fx);
                // A group with members rejects commits without a generation anyway.
                if entry.group.members() > 0 {
                    fx.cancel(&TimerKey::RemovalFence(group_id.clone()));
                }
            }
            self.remove_if_vacant(&group_id);
        }
        outcome
    }
}

impl GroupRequestHandler<'_> {
    pub(super) fn fx(&mut self) -> GroupEventContext<'_> {
        let shard = &mut *self.shard;
        GroupEventContext::new(
            self.now,
            &shard.config,
            &shard.topics,
            &mut shard.timers,
            self.outcome,
        )
        .on_behalf_of(self.caller)
    }

    /// Returns an existing group and the context for handling the request.
    pub(super) fn group(&mut self, id: &str) -> Option<(&mut GroupWithOffsets, GroupEventContext<'_>)> {
        let shard = &mut *self.shard;
        let entry = shard.groups.get_mut(id)?.as_mut();
        let fx = GroupEventContext::new(
            self.now,
            &shard.config,
            &shard.topics,
            &mut shard.timers,
            self.outcome,
        )
        .on_behalf_of(self.caller);
        Some((entry, fx))
    }

    /// Returns a group, creating it if necessary. A new group that still has no members or offsets after the request is
    /// removed again.
    pub(super) fn group_or_new(&mut self, id: &str) -> (&mut GroupWithOffsets, GroupEventContext<'_>) {
        let shard = &mut *self.shard;
        let entry = shard
            .groups
            .entry(GroupId::from(id))
            .or_insert_with_key(|id| Box::new(GroupWithOffsets::new(id.clone())))
            .as_mut();
        let fx = GroupEventContext::new(
            self.now,
            &shard.config,
            &shard.topics,
            &mut shard.timers,
            self.outcome,
        )
        .on_behalf_of(self.caller);
        (entry, fx)
    }

    pub(super) fn respond_now(&mut self, reply: GroupReply) {
        let token = self.token;
        self.fx().respond_now(token, reply);
    }

    pub(super) fn respond_after_commit(&mut self, reply: GroupReply) {
        let token = self.token;
        self.fx().respond_after_commit(token, reply);
    }

    /// The response to an invalid request.
    fn rejection(&mut self, request: &GroupRequest) -> Option<GroupReply> {
        let error = record_bounds::validation_error(request, self.caller, &self.shard.config, self.outcome)?;
        Some(request.refused(self.caller.api_version, error))
    }

    fn dispatch(&mut self, request: GroupRequest) {
        let (caller, token) = (self.caller, self.token);
        match request {
            GroupRequest::Join {
                body,
                fresh_member_id,
            } => self.join(body, fresh_member_id),
            GroupRequest::Sync(body) => match self.group(&body.group_id) {
                Some((entry, mut fx)) => match &mut entry.group {
                    Group::Classic(group) => group.sync(caller, token, &body, &mut fx),
                    Group::Consumer(group) => group.sync_classic(token, &body, &mut fx),
                    _ => fx.respond_now(token, replies::sync_error(ErrorCode::UnknownMemberId)),
                },
                None => self.respond_now(replies::sync_error(ErrorCode::UnknownMemberId)),
            },
            GroupRequest::Heartbeat(body) => {
                let error = match self.group(&body.group_id) {
                    Some((entry, mut fx)) => match &mut entry.group {
                        Group::Classic(group) => group.heartbeat(&body, &mut fx),
                        Group::Consumer(group) => group.heartbeat_classic(&body, &mut fx),
                        _ => ErrorCode::UnknownMemberId,
                    },
                    None => ErrorCode::UnknownMemberId,
                };
                self.respond_now(replies::heartbeat(error));
            }
            GroupRequest::Leave(body) => self.leave(&body),
            GroupRequest::ConsumerHeartbeat {
                body,
                fresh_member_id,
            } => self.consumer_heartbeat(&body, fresh_member_id),
            GroupRequest::CommitOffsets(body) => self.commit(&body),
            GroupRequest::CommitInTransaction { body, .. } => self.commit_in_transaction(&body),
            GroupRequest::FetchOffsets {
                group,
                require_stable,
            } => {
                let pending_policy = if require_stable {
                    PendingTransactionalOffsetPolicy::Reject
                } else {
                    PendingTransactionalOffsetPolicy::ReturnCommitted
                };
                self.fetch(&group, pending_policy);
            }
            GroupRequest::DeleteOffsets(body) => self.delete_offsets(&body),
            GroupRequest::Describe(group) => self.describe(&group),
            GroupRequest::DescribeConsumer(group) => self.describe_consumer(&group),
            GroupRequest::DescribeEach(kind, groups) => self.describe_each(kind, groups),
            GroupRequest::List(filters) => self.list(&filters),
            GroupRequest::Delete(group) => self.delete(&group),
            GroupRequest::StreamsHeartbeat(body) => self.streams_heartbeat(&body),
            GroupRequest::DescribeStreams(group) => self.describe_streams(&group),
            GroupRequest::ShareHeartbeat(body) => self.share_heartbeat(&body),
            GroupRequest::DescribeShare(group) => self.describe_share(&group),
            GroupRequest::DescribeShareOffsets(group) => self.describe_share_offsets(&group),
            GroupRequest::AlterShareOffsets(body) => self.alter_share_offsets(&body),
            GroupRequest::DeleteShareOffsets(body) => self.delete_share_offsets(&body),
            GroupRequest::SyncShareWindows { group_id, operations } => {
                self.sync_share_windows(&group_id, operations);
            }
            GroupRequest::Import(import) if import.share_group => self.import_share_group(&import),
            GroupRequest::Import(import) => self.import(&import),
            GroupRequest::ScanPositions(scan) => self.scan_positions(&scan),
            GroupRequest::ResetOffsets(reset) => self.reset_offsets(&reset),
            GroupRequest::InspectMembers { group_id, topics } => {
                let activity = self.member_activity(&group_id, topics.iter().map(String::as_str));
                self.respond_after_commit(GroupReply::InspectMembers(Ok(activity)));
            }
            GroupRequest::NoteLogStarts(starts) => {
                self.shard.log_starts = starts;
                self.respond_now(GroupReply::NoteLogStarts);
            }
        }
    }

    fn join(&mut self, mut body: JoinGroupRequest, fresh_member_id: Uuid) {
        let (caller, token) = (self.caller, self.token);
        let config = &self.shard.config;
        let timeouts = config.group_min_session_timeout_ms..=config.group_max_session_timeout_ms;
        let refused = |error| replies::join_error(caller.api_version, body.member_id.clone(), error);
        if !timeouts.contains(&body.session_timeout_ms) {
            let why = format!(
                "The member's session.timeout.ms is {}, but it must be between {} and {}. Change it, or the brokers' \
                 group.min.session.timeout.ms or group.max.session.timeout.ms.",
                body.session_timeout_ms,
                timeouts.start(),
                timeouts.end()
            );
            self.outcome
                .report_rejection(&body.group_id, ErrorCode::InvalidSessionTimeout, why);
            let reply = refused(ErrorCode::InvalidSessionTimeout);
            return self.respond_now(reply);
        }
        if let Some(reply) = self.held_back_join(&body) {
            return self.respond_now(reply);
        }
        // Only a request without a member id can create a group.
        let bootstraps = body.member_id.is_empty();
        if !bootstraps && !self.shard.groups.contains_key(body.group_id.as_str()) {
            let reply = refused(ErrorCode::UnknownMemberId);
            return self.respond_now(reply);
        }
        if caller.api_version == 0 {
            body.rebalance_timeout_ms = body.session_timeout_ms;
        }
        let (entry, mut fx) = self.group_or_new(&body.group_id);
        let join = JoinContext {
            caller,
            token,
            body: &body,
            fresh_member_id,
        };
        if bootstraps {
            entry.downgrade_for_join(&join, &mut fx);
            entry.end_empty_streams_group(&mut fx);
        }
        match &mut entry.group {
            Group::Classic(group) => group.join(&join, &mut fx),
            Group::Consumer(group) if group.is_empty() => {
                let member_id = body.member_id.clone();
                let refused = replies::join_error(caller.api_version, member_id, ErrorCode::UnknownMemberId);
                fx.respond_now(token, refused);
            }
            Group::Streams(group) if group.is_empty() => {
                let (member_id, error) = (body.member_id.clone(), ErrorCode::UnknownMemberId);
                fx.respond_now(token, replies::join_error(caller.api_version, member_id, error));
            }
            Group::Consumer(group) => group.join_classic(&join, &mut fx),
            _ => {
                let (member_id, error) = (body.member_id.clone(), ErrorCode::InconsistentGroupProtocol);
                fx.report_rejection(&body.group_id, error, rejections::NO_COMMON_PROTOCOL);
                fx.respond_now(token, replies::join_error(caller.api_version, member_id, error));
            }
        }
    }

    fn leave(&mut self, body: &LeaveGroupRequest) {
        let (version, token) = (self.caller.api_version, self.token);
        let unknown = || {
            let members = classic::leaving(version, body).into_iter();
            let members = members.map(|member| (member, ErrorCode::UnknownMemberId));
            classic::leave_response(version, members.collect())
        };
        match self.group(&body.group_id) {
            Some((entry, mut fx)) => match &mut entry.group {
                Group::Classic(group) => group.leave(version, token, body, &mut fx),
                Group::Consumer(group) => {
                    let ClassicLeave { leaving, results } = group.leave_classic(version, body);
                    if !leaving.is_empty() {
                        entry.remove_members(&leaving, &mut fx);
                    }
                    fx.respond_after_commit(token, classic::leave_response(version, results));
                }
                _ => fx.respond_after_commit(token, unknown()),
            },
            None => self.respond_after_commit(unknown()),
        }
    }

    fn commit(&mut self, body: &OffsetCommitRequest) {
        let (version, token) = (self.caller.api_version, self.token);
        let group_id = body.group_id.as_str();
        let known = self.shard.groups.contains_key(group_id);
        if !known && body.generation_id_or_member_epoch >= 0 {
            let error = if version >= COMMIT_GROUP_NOT_FOUND_VERSION {
                ErrorCode::GroupIdNotFound
            } else {
                ErrorCode::IllegalGeneration
            };
            return self.respond_now(replies::commit_error(body, error));
        }
        if self.is_fenced(group_id, body.generation_id_or_member_epoch) {
            return self.respond_now(replies::commit_error(body, ErrorCode::UnknownMemberId));
        }
        let (entry, mut fx) = self.group_or_new(group_id);
        let allowed = match &entry.group {
            Group::Classic(group) => group.check_commit(body, &mut fx),
            Group::Consumer(group) => group.check_commit(version, body, &fx.topics.view),
            Group::Streams(group) => group.check_commit(version, body),
            Group::Share(_) => Err(ErrorCode::GroupIdNotFound),
        };
        match allowed {
            Ok(()) => self.store_commit(body),
            Err(error) => fx.respond_now(token, replies::commit_error(body, error)),
        }
    }

    /// Stores a commit that the group has accepted, and responds to it.
    pub(super) fn store_commit(&mut self, body: &OffsetCommitRequest) {
        let (group_id, token, now) = (body.group_id.as_str(), self.token, self.now);
        for topic in &body.topics {
            self.shard.deleted.note_offset_in(&topic.name);
        }
        let partitions = body.topics.iter().flat_map(|topic| &topic.partitions);
        self.report_long_metadata(
            group_id,
            partitions.filter_map(|it| it.committed_metadata.as_deref()),
        );
        let log_starts = Arc::clone(&self.shard.log_starts);
        let (entry, mut fx) = self.group_or_new(group_id);
        let id = GroupId::from(group_id);
        let (mut changes, reply) = offsets::commit(&id, fx.config, &fx.topics.view, now, body);
        if body.generation_id_or_member_epoch >= 0 {
            entry
                .unread_resets
                .drop_outdated(&id, &body.member_id, &mut changes, &fx);
        }
        record_loss::count_in_commits(&mut changes, &entry.offsets, &log_starts);
        let records: Vec<_> = changes.iter().map(GroupStateChange::encode).collect();
        let size: usize = records.iter().map(CoordinatorRecord::size).sum();
        if let Err(why) = fx.config.check_size("The offsets of one commit", size) {
            let error = ErrorCode::InvalidCommitOffsetSize;
            fx.report_rejection(group_id, error, why);
            return fx.respond_now(token, replies::commit_error(body, error));
        }
        fx.records(records);
        for change in changes {
            entry.apply(change);
        }
        fx.respond_after_commit(token, reply);
    }

    fn fetch(&mut self, group: &OffsetFetchRequestGroup, pending_policy: PendingTransactionalOffsetPolicy) {
        let token = self.token;
        if self
            .shard
            .deleted
            .is_restoring(&self.shard.topics.view, &group.group_id)
            || self
                .shard
                .groups
                .get(group.group_id.as_str())
                .is_some_and(|entry| self.shard.deleted.has_missed(&entry.offsets))
        {
            return self.respond_now(replies::fetch_error(group, ErrorCode::CoordinatorLoadInProgress));
        }
        let Some((entry, mut fx)) = self.group(&group.group_id) else {
            return self.respond_after_commit(GroupOffsets::default().fetch(group, pending_policy));
        };
        let allowed = match &entry.group {
            Group::Classic(_) | Group::Share(_) => Ok(()),
            Group::Consumer(consumers) => consumers.check_fetch(group),
            Group::Streams(streams) => streams.check_fetch(group),
        };
        match allowed {
            Ok(()) => {
                entry.unread_resets.note_fetch(group, &fx);
                fx.respond_after_commit(token, entry.offsets.fetch(group, pending_policy));
            }
            Err(error) => fx.respond_now(token, replies::fetch_error(group, error)),
        }
    }

    fn delete_offsets(&mut self, body: &OffsetDeleteRequest) {
        let token = self.token;
        let Some((entry, mut fx)) = self.group(&body.group_id) else {
            let reply = replies::delete_offsets_error(ErrorCode::GroupIdNotFound);
            return self.respond_after_commit(reply);
        };
        let group = &entry.group;
        let refused = match group {
            Group::Classic(group) => group.offset_delete_error(),
            Group::Consumer(_) | Group::Streams(_) => None,
            Group::Share(_) => Some(ErrorCode::GroupIdNotFound),
        };
        let reply = match refused {
            Some(error) => replies::delete_offsets_error(error),
            None => {
                let group_id = body.group_id.as_str().into();
                let (changes, reply) = entry.offsets.delete(&group_id, body, |topic| match group {
                    Group::Classic(group) => group.is_subscribed_to(topic),
                    Group::Consumer(group) => group.is_subscribed_to(topic),
                    Group::Streams(group) => group.is_subscribed_to(topic),
                    Group::Share(_) => false,
                });
                entry.write(changes, &mut fx);
                entry.retained_while_vacant = entry.offsets.is_empty();
                reply
            }
        };
        fx.respond_after_commit(token, reply);
    }

    fn describe(&mut self, group_id: &messages::GroupId) {
        let version = self.caller.api_version;
        let entry = self.shard.groups.get(group_id.as_str());
        let reply = match entry.map(|entry| &entry.group) {
            Some(Group::Classic(group)) => group.describe(group_id),
            // DescribeGroups cannot describe other group types, so they are reported like missing groups.
            other => {
                let dead = DescribedGroup::default()
                    .with_group_id(group_id.clone())
                    .with_group_state(StrBytes::from_static_str(replies::DEAD));
                GroupReply::Describe(if version >= DESCRIBE_GROUP_NOT_FOUND_VERSION {
                    let why = other.map_or("not found", |_| "is not a classic group");
                    let message = format!("Group {} {why}.", group_id.as_str());
                    dead.with_error_code(ErrorCode::GroupIdNotFound.code())
                        .with_error_message(Some(StrBytes::from_string(message)))
                } else {
                    dead
                })
            }
        };
        self.respond_after_commit(reply);
    }

    fn describe_each(&mut self, kind: GroupKind, groups: Vec<messages::GroupId>) {
        let each = groups.into_iter().map(|group| {
            let request = GroupRequest::describe(kind, group.clone());
            self.rejection(&request).unwrap_or_else(|| {
                // A description changes nothing, so its panic needs no reload, and concerns no other group.
                let describe = || self.dispatch(request);
                if supervision::catch("group description", supervision::Impact::Contained, describe).is_err()
                {
                    let request = GroupRequest::describe(kind, group);
                    return request.refused(self.caller.api_version, ErrorCode::CoordinatorNotAvailable);
                }
                let response = self.outcome.replies.pop();
                response.expect("a description waits for no other request").reply
            })
        });
        let reply = GroupReply::DescribeEach(each.collect());
        self.respond_after_commit(reply);
    }

    fn list(&mut self, filters: &ListGroupsRequest) {
        let passes = |filter: &[StrBytes], is: &str| {
            filter.is_empty() || filter.iter().any(|name| name.trim().eq_ignore_ascii_case(is))
        };
        // Filter first, so that entries are built only for matching groups.
        let groups = self.shard.groups.values().filter_map(|entry| {
            let group = &entry.group;
            let wanted = passes(&filters.states_filter, group.state_name())
                && passes(&filters.types_filter, group.kind().name());
            wanted.then(|| match group {
                Group::Classic(group) => group.list(),
                Group::Consumer(group) => group.list(),
                Group::Share(group) => group.list(),
                Group::Streams(group) => group.list(),
            })
        });
        let reply = GroupReply::List(Ok(groups.collect()));
        self.respond_after_commit(reply);
    }

    fn delete(&mut self, group_id: &messages::GroupId) {
        let token = self.token;
        let Some((entry, mut fx)) = self.group(group_id) else {
            let reply = replies::delete(group_id, ErrorCode::GroupIdNotFound);
            return self.respond_after_commit(reply);
        };
        let error = if entry.is_empty() {
            let changes = entry.deletion(&group_id.as_str().into());
            entry.write(changes, &mut fx);
            entry.retained_while_vacant = false;
            ErrorCode::None
        } else {
            ErrorCode::NonEmptyGroup
        };
        fx.respond_after_commit(token, replies::delete(group_id, error));
    }
}
