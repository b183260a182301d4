//! JoinGroup (key 11), versions 0–9: a member joins, or rejoins for a rebalance. The request waits until all members
//! have joined. As in Kafka, it blocks later requests on the connection.

use coordinator::group::{GroupReply, GroupRequest};
use kafka_protocol::messages::{ApiKey, JoinGroupRequest, JoinGroupResponse};
use uuid::Uuid;

use crate::api::KafkaApi;
use crate::dispatch::run;
use crate::{RequestContext, group_call};

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::JoinGroup, 0, 9, |request, body| {
    run(request, body, handle)
});

async fn handle(request: RequestContext, message: JoinGroupRequest) -> JoinGroupResponse {
    let join = GroupRequest::Join {
        body: message,
        fresh_member_id: Uuid::new_v4(),
    };
    match group_call::ask(&request, join).await {
        GroupReply::Join(response) => response,
        other => JoinGroupResponse::default().with_error_code(group_call::mismatch(&other)),
    }
}
