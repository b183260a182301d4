//! ConsumerGroupHeartbeat (key 68), versions 0–1: a KIP-848 member joins, stays alive, reports its subscription and
//! owned partitions, or leaves. The response carries its assignment.

use coordinator::group::{GroupReply, GroupRequest};
use kafka_protocol::messages::{ApiKey, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use uuid::Uuid;

use crate::api::KafkaApi;
use crate::dispatch::run;
use crate::{RequestContext, group_call};

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::ConsumerGroupHeartbeat, 0, 1, |request, body| {
    run(request, body, handle)
});

async fn handle(
    request: RequestContext,
    message: ConsumerGroupHeartbeatRequest,
) -> ConsumerGroupHeartbeatResponse {
    let heartbeat = GroupRequest::ConsumerHeartbeat {
        body: message,
        fresh_member_id: Uuid::new_v4(),
    };
    match group_call::ask(&request, heartbeat).await {
        GroupReply::ConsumerHeartbeat(response) => response,
        other => ConsumerGroupHeartbeatResponse::default().with_error_code(group_call::mismatch(&other)),
    }
}
