//! ShareGroupHeartbeat (key 76), version 1: a share consumer joins, stays alive, changes its subscription or leaves.
//! Unlike in Kafka, the response to its first heartbeat already carries its assignment.

use coordinator::group::{GroupReply, GroupRequest};
use kafka_protocol::messages::{ApiKey, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};

use crate::api::KafkaApi;
use crate::dispatch::run;
use crate::{RequestContext, group_call};

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::ShareGroupHeartbeat, 1, 1, |request, body| {
    run(request, body, handle)
});

async fn handle(request: RequestContext, message: ShareGroupHeartbeatRequest) -> ShareGroupHeartbeatResponse {
    match group_call::ask(&request, GroupRequest::ShareHeartbeat(message)).await {
        GroupReply::ShareHeartbeat(response) => response,
        other => ShareGroupHeartbeatResponse::default().with_error_code(group_call::mismatch(&other)),
    }
}
