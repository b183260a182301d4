//! Dispatches share group requests to their groups and builds the responses.

use kafka_protocol::{
    messages::{
        self, AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest, ShareGroupHeartbeatRequest,
    },
    protocol::StrBytes,
};
use protocol::{
    ErrorCode,
    grpc::v1::{ImportedGroup, ShareWindowOperation},
};

use super::{ShareGroup, StateEpochs, membership};
use crate::group::{
    effects::GroupEventContext,
    handling::GroupRequestHandler,
    ids::{GroupEpoch, GroupId},
    request::GroupReply,
    shard::Group,
};

/// An error code for a share group request, with a message for the client's log.
#[derive(Debug)]
pub(in super::super) struct ShareGroupError {
    error: ErrorCode,
    why: Option<StrBytes>,
}

impl ShareGroupError {
    pub(super) fn new(error: ErrorCode, why: impl Into<String>) -> Self {
        let why = Some(StrBytes::from_string(why.into()));
        Self { error, why }
    }
}

impl From<ErrorCode> for ShareGroupError {
    fn from(error: ErrorCode) -> Self {
        Self { error, why: None }
    }
}

/// Whether a request creates a share group that does not exist.
#[derive(Clone, Copy, PartialEq, Eq)]
enum IfMissing {
    Create,
    Fail,
}

/// A share group, and what a request needs to change it.
type ShareGroupAccess<'a> = (&'a mut ShareGroup, &'a mut StateEpochs, GroupEventContext<'a>);

impl GroupRequestHandler<'_> {
    /// Looks up a share group. A new group for which the request writes nothing is removed again.
    fn share_group(&mut self, id: &str, missing: IfMissing) -> Result<ShareGroupAccess<'_>, ShareGroupError> {
        let shard = &mut *self.shard;
        if missing == IfMissing::Create && shard.groups.get(id).is_none_or(|entry| entry.is_vacant()) {
            let id = GroupId::from(id);
            shard.has_had_share_groups = true;
            shard.entry(&id).group = Group::Share(ShareGroup::new(id.clone()));
        }
        let why = match shard.groups.get_mut(id).map(|entry| &mut entry.group) {
            Some(Group::Share(group)) => {
                let (config, topics) = (&shard.config, &shard.topics);
                let fx = GroupEventContext::new(self.now, config, topics, &mut shard.timers, self.outcome);
                return Ok((group, &mut shard.share_state_epochs, fx));
            }
            Some(_) => format!("Group {id} is not a share group."),
            None => format!("Share group {id} not found."),
        };
        Err(ShareGroupError::new(ErrorCode::GroupIdNotFound, why))
    }

    /// Looks up a share group whose offsets may be changed, because it has no members.
    fn empty_share_group(
        &mut self,
        id: &str,
        missing: IfMissing,
    ) -> Result<ShareGroupAccess<'_>, ShareGroupError> {
        let access = self.share_group(id, missing)?;
        if access.0.is_empty() {
            return Ok(access);
        }
        let why = format!("Share group {id} has members. Stop its consumers first.");
        Err(ShareGroupError::new(ErrorCode::NonEmptyGroup, why))
    }

    pub(in super::super) fn share_heartbeat(&mut self, body: &ShareGroupHeartbeatRequest) {
        let caller = self.caller;
        let missing = match GroupEpoch(body.member_epoch) {
            GroupEpoch::JOINING => IfMissing::Create,
            _ => IfMissing::Fail,
        };
        let reply = membership::validate(body, &self.shard.config)
            .and_then(|()| self.share_group(&body.group_id, missing))
            .and_then(|(group, _, mut fx)| group.heartbeat(caller, body, &mut fx));
        if let Err(ShareGroupError {
            error,
            why: Some(why),
        }) = &reply
        {
            self.report_heartbeat_error(&body.group_id, *error, why);
        }
        self.respond_after_commit(reply.map_or_else(refusals::heartbeat, GroupReply::ShareHeartbeat));
    }

    pub(in super::super) fn describe_share(&mut self, id: &messages::GroupId) {
        let reply = match self.share_group(id, IfMissing::Fail) {
            Ok((group, _, fx)) => GroupReply::DescribeShare(group.describe(&fx.topics.view)),
            Err(error) => refusals::describe(id, error),
        };
        self.respond_after_commit(reply);
    }

    pub(in super::super) fn describe_share_offsets(&mut self, id: &messages::GroupId) {
        let offsets = match self.share_group(id, IfMissing::Fail) {
            Ok((group, _, fx)) => Ok(group.offsets(&fx.topics.view)),
            Err(error) => Err(error.error),
        };
        self.respond_after_commit(GroupReply::DescribeShareOffsets(offsets));
    }

    pub(in super::super) fn alter_share_offsets(&mut self, body: &AlterShareGroupOffsetsRequest) {
        let reply = match self.empty_share_group(&body.group_id, IfMissing::Create) {
            Ok((group, epochs, mut fx)) => {
                GroupReply::AlterShareOffsets(group.alter_offsets(body, epochs, &mut fx))
            }
            Err(error) => refusals::alter_offsets(error),
        };
        self.respond_after_commit(reply);
    }

    pub(in super::super) fn delete_share_offsets(&mut self, body: &DeleteShareGroupOffsetsRequest) {
        let reply = match self.empty_share_group(&body.group_id, IfMissing::Fail) {
            Ok((group, _, mut fx)) => GroupReply::DeleteShareOffsets(group.delete_offsets(body, &mut fx)),
            Err(error) => refusals::delete_offsets(error),
        };
        self.respond_after_commit(reply);
    }

    pub(in super::super) fn import_share_group(&mut self, import: &ImportedGroup) {
        let reports = match self.share_group(&import.group_id, IfMissing::Create) {
            Ok((group, epochs, mut fx)) => group.import(import, epochs, &mut fx),
            Err(error) => Err(error.error),
        };
        self.respond_after_commit(GroupReply::Import(
            reports.map(|reports| reports.finish(&import.group_id, true)),
        ));
    }

    pub(in super::super) fn sync_share_windows(&mut self, id: &str, operations: Vec<ShareWindowOperation>) {
        let reply = match self.share_group(id, IfMissing::Fail) {
            Ok((group, epochs, mut fx)) => {
                let operations = operations.into_iter();
                let results = operations.map(|operation| group.sync_window(operation, epochs, &mut fx));
                GroupReply::SyncShareWindows(results.collect())
            }
            Err(error) => refusals::windows(operations.len(), error.error),
        };
        self.respond_after_commit(reply);
    }
}

/// Constructors for responses that reject a whole request.
pub(in super::super) mod refusals {
    use kafka_protocol::messages::{
        AlterShareGroupOffsetsResponse, DeleteShareGroupOffsetsResponse, GroupId,
        ShareGroupHeartbeatResponse, share_group_describe_response::DescribedGroup,
    };
    use protocol::{ErrorCode, grpc::v1::ShareWindowResult};

    use super::{GroupReply, ShareGroupError};

    pub(in crate::group) fn heartbeat(ShareGroupError { error, why }: ShareGroupError) -> GroupReply {
        let response = ShareGroupHeartbeatResponse::default().with_error_code(error.code());
        GroupReply::ShareHeartbeat(response.with_error_message(why))
    }

    pub(in crate::group) fn describe(
        id: &GroupId,
        ShareGroupError { error, why }: ShareGroupError,
    ) -> GroupReply {
        let group = DescribedGroup::default().with_group_id(id.clone());
        GroupReply::DescribeShare(group.with_error_code(error.code()).with_error_message(why))
    }

    pub(in crate::group) fn alter_offsets(ShareGroupError { error, why }: ShareGroupError) -> GroupReply {
        let response = AlterShareGroupOffsetsResponse::default().with_error_code(error.code());
        GroupReply::AlterShareOffsets(response.with_error_message(why))
    }

    pub(in crate::group) fn delete_offsets(ShareGroupError { error, why }: ShareGroupError) -> GroupReply {
        let response = DeleteShareGroupOffsetsResponse::default().with_error_code(error.code());
        GroupReply::DeleteShareOffsets(response.with_error_message(why))
    }

    pub(in crate::group) fn window(error: ErrorCode) -> ShareWindowResult {
        ShareWindowResult {
            error_code: error.code().into(),
            ..ShareWindowResult::default()
        }
    }

    pub(in crate::group) fn windows(operations: usize, error: ErrorCode) -> GroupReply {
        GroupReply::SyncShareWindows(vec![window(error); operations])
    }
}
