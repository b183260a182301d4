//! Heartbeat (key 12), versions 0–4: keeps a member's session alive and notifies it of a rebalance.

use coordinator::group::{GroupReply, GroupRequest};
use kafka_protocol::messages::{ApiKey, HeartbeatRequest, HeartbeatResponse};

use crate::api::KafkaApi;
use crate::dispatch::run;
use crate::{RequestContext, group_call};

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::Heartbeat, 0, 4, |request, body| {
    run(request, body, handle)
});

async fn handle(request: RequestContext, message: HeartbeatRequest) -> HeartbeatResponse {
    match group_call::ask(&request, GroupRequest::Heartbeat(message)).await {
        GroupReply::Heartbeat(response) => response,
        other => HeartbeatResponse::default().with_error_code(group_call::mismatch(&other)),
    }
}
