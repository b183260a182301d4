//! LeaveGroup (key 13), versions 0–5: removes members (one up to version 2, several from version 3) and rebalances the
//! group.

use coordinator::group::{GroupReply, GroupRequest};
use kafka_protocol::messages::{ApiKey, LeaveGroupRequest, LeaveGroupResponse};

use crate::api::KafkaApi;
use crate::dispatch::run;
use crate::{RequestContext, group_call};

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::LeaveGroup, 0, 5, |request, body| {
    run(request, body, handle)
});

async fn handle(request: RequestContext, message: LeaveGroupRequest) -> LeaveGroupResponse {
    match group_call::ask(&request, GroupRequest::Leave(message)).await {
        GroupReply::Leave(response) => response,
        other => LeaveGroupResponse::default().with_error_code(group_call::mismatch(&other)),
    }
}
