//! Deletes an empty group and its committed offsets.

use crate::peers::admin::PeerAdminClient;
use kafka_protocol::messages::GroupId as WireGroupId;
use kafka_protocol::protocol::StrBytes;
use protocol::ErrorCode;
use protocol::grpc::v1::{AdminDeleteGroupsRequest, AdminGroupResult};
use security::acl::Operation;
use tonic::Status;

use super::administration::{
    GroupAdminCall, GroupAdminCallIdempotency, unknown_outcome, unknown_outcome_reason,
};
use super::{error_code, group_error};
use crate::service::CallerScopedBrokerService;
use coordinator::group::{GroupReply, GroupRequest};

/// The admin call that deletes the group with this id.
pub(super) struct DeleteGroupCall(pub(super) String);

impl GroupAdminCall for DeleteGroupCall {
    type Response = AdminGroupResult;
    const SUCCESS_ON_RETRY: Option<ErrorCode> = Some(ErrorCode::GroupIdNotFound);

    fn group(&self) -> &str {
        &self.0
    }

    fn required_permission(&self) -> Operation {
        Operation::Delete
    }

    fn effect(&self) -> GroupAdminCallIdempotency {
        GroupAdminCallIdempotency::Repeatable
    }

    async fn call_local(&self, service: &CallerScopedBrokerService) -> AdminGroupResult {
        let group = self.group();
        let id = WireGroupId(StrBytes::from_string(group.to_owned()));
        let code = match service.call_group_coordinator(2, GroupRequest::Delete(id)).await {
            GroupReply::Delete(result) => error_code(result.error_code),
            _ => ErrorCode::UnknownServerError,
        };
        AdminGroupResult {
            group_id: group.to_owned(),
            error: match unknown_outcome_reason(code) {
                Some(why) => Some(unknown_outcome(group, why)),
                None => (code != ErrorCode::None).then(|| group_error(code, group)),
            },
        }
    }

    async fn call_remote(&self, mut coordinator: PeerAdminClient) -> Result<AdminGroupResult, Status> {
        let request = AdminDeleteGroupsRequest {
            group_ids: vec![self.0.clone()],
        };
        let reply = coordinator.admin_delete_groups(request).await?;
        let deleted = reply.into_inner().groups.into_iter().next();
        deleted.ok_or_else(|| {
            Status::internal("the coordinator's response does not include the requested group")
        })
    }
}
