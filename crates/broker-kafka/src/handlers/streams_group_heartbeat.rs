//! StreamsGroupHeartbeat (key 88), versions 0–1: a Kafka Streams thread joins with its topology, stays alive, reports
//! its tasks, or leaves. The response carries its tasks and the group's statuses.

use protocol::messages::streams_group_heartbeat_request::StreamsGroupHeartbeatRequest;
use protocol::messages::streams_group_heartbeat_response::StreamsGroupHeartbeatResponse;

use crate::RequestContext;
use crate::api::KafkaApi;
use crate::dispatch::run;

pub(crate) const API: KafkaApi =
    KafkaApi::declared::<StreamsGroupHeartbeatRequest>(|request, body| run(request, body, handle));

async fn handle(
    request: RequestContext,
    message: StreamsGroupHeartbeatRequest,
) -> StreamsGroupHeartbeatResponse {
    request.service.streams_heartbeat(request.version, message).await
}
