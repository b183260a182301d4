//! Dispatches streams requests to their groups, and converts empty groups from and to the classic protocol.

use kafka_protocol::messages::{
    streams_group_describe_response::DescribedGroup,
    streams_group_heartbeat_request::StreamsGroupHeartbeatRequest,
    streams_group_heartbeat_response::StreamsGroupHeartbeatResponse,
};
use kafka_protocol::protocol::StrBytes;
use protocol::ErrorCode;

use super::{StreamsGroup, StreamsHeartbeatReply, error::StreamsGroupError, validate::validate};
use crate::group::{
    effects::GroupEventContext,
    handling::GroupRequestHandler,
    ids::{GroupEpoch, GroupId},
    records::GroupStateChange,
    request::GroupReply,
    shard::{Group, GroupWithOffsets},
    steering::STREAMS_IS_PAUSED,
};

/// Builds a StreamsGroupHeartbeat error response with an optional message.
pub(in super::super) fn heartbeat_error(error: ErrorCode, why: Option<String>) -> GroupReply {
    GroupReply::StreamsHeartbeat(Box::new(without_tasks(
        StreamsGroupHeartbeatResponse::default()
            .with_error_code(error.code())
            .with_error_message(why.map(StrBytes::from_string)),
    )))
}

/// Builds one group's StreamsGroupDescribe error with an optional message.
pub(in super::super) fn describe_error(
    group: &StrBytes,
    error: ErrorCode,
    why: Option<String>,
) -> GroupReply {
    GroupReply::DescribeStreams(
        DescribedGroup::default()
            .with_group_id(group.clone().into())
            .with_error_code(error.code())
            .with_error_message(why.map(StrBytes::from_string)),
    )
}

fn without_tasks(response: StreamsGroupHeartbeatResponse) -> StreamsHeartbeatReply {
    StreamsHeartbeatReply {
        response,
        missing_topics: Vec::new(),
    }
}

impl GroupWithOffsets {
    /// Turns an empty streams group into a classic group, for a classic member that joins. The offsets stay.
    pub(in super::super) fn end_empty_streams_group(&mut self, fx: &mut GroupEventContext<'_>) {
        if let Group::Streams(group) = &self.group
            && group.is_empty()
        {
            self.write(group.deletion(), fx);
        }
    }
}

impl GroupRequestHandler<'_> {
    pub(in super::super) fn streams_heartbeat(&mut self, body: &StreamsGroupHeartbeatRequest) {
        match self.try_streams_heartbeat(body) {
            Ok(reply) => self.respond_after_commit(GroupReply::StreamsHeartbeat(Box::new(reply))),
            Err(StreamsGroupError { error, why }) => {
                self.report_heartbeat_error(&body.group_id, error, &why);
                self.respond_now(heartbeat_error(error, Some(why)));
            }
        }
    }

    fn try_streams_heartbeat(
        &mut self,
        body: &StreamsGroupHeartbeatRequest,
    ) -> Result<StreamsHeartbeatReply, StreamsGroupError> {
        validate(body)?;
        let (caller, id, epoch) = (self.caller, body.group_id.as_str(), GroupEpoch(body.member_epoch));
        if epoch == GroupEpoch::JOINING && self.holds_streams_back(id) {
            let error = ErrorCode::CoordinatorLoadInProgress;
            self.outcome.report_rejection(id, error, STREAMS_IS_PAUSED);
            return Err(StreamsGroupError::new(error, STREAMS_IS_PAUSED));
        }
        let (entry, mut fx) = if epoch == GroupEpoch::JOINING {
            self.group_or_new(id)
        } else {
            self.group(id).ok_or_else(|| StreamsGroupError::not_found(id))?
        };
        match &mut entry.group {
            Group::Streams(group) if epoch < GroupEpoch::JOINING => {
                group.leave(body, &mut fx)?;
                Ok(without_tasks(
                    StreamsGroupHeartbeatResponse::default()
                        .with_member_id(body.member_id.clone())
                        .with_member_epoch(body.member_epoch)
                        .with_status(Some(Vec::new())),
                ))
            }
            Group::Streams(group) => {
                let beat = group.validate_heartbeat(body, &fx)?;
                Ok(group.heartbeat(&beat, caller, &entry.offsets, &mut fx))
            }
            Group::Classic(classic) if classic.is_empty() => {
                // A mirror link copies only a group's offsets. A member that moves here rejoins after this error, whereas
                // GROUP_ID_NOT_FOUND would stop it.
                if epoch != GroupEpoch::JOINING {
                    return Err(StreamsGroupError::unknown_member(&body.member_id));
                }
                let mut group = StreamsGroup::new(GroupId::from(id));
                let beat = group.validate_heartbeat(body, &fx)?;
                classic.abort_rebalance(&mut fx);
                if classic.recorded().is_some() {
                    entry.write(vec![GroupStateChange::Classic(GroupId::from(id), None)], &mut fx);
                }
                let reply = group.heartbeat(&beat, caller, &entry.offsets, &mut fx);
                entry.group = Group::Streams(group);
                Ok(reply)
            }
            _ => Err(StreamsGroupError::not_a_streams_group(id)),
        }
    }

    pub(in super::super) fn describe_streams(&mut self, id: &StrBytes) {
        let rejected = |StreamsGroupError { error, why }| describe_error(id, error, Some(why));
        let reply = match self.shard.groups.get(id.as_str()).map(|entry| &entry.group) {
            Some(Group::Streams(group)) => {
                GroupReply::DescribeStreams(group.describe(&self.shard.topics.view))
            }
            Some(_) => rejected(StreamsGroupError::not_a_streams_group(id)),
            None => rejected(StreamsGroupError::not_found(id)),
        };
        self.respond_after_commit(reply);
    }
}
