//! StreamsGroupHeartbeat (key 88), versions 0–1: a Kafka Streams thread joins with its topology, stays alive, reports
//! its tasks, or leaves. The response carries its tasks and the group's statuses.

use kafka_protocol::messages::{ApiKey, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};

use crate::RequestContext;
use crate::api::KafkaApi;
use crate::dispatch::run;

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::StreamsGroupHeartbeat, 0, 1, |request, body| {
    run(request, body, handle)
});

async fn handle(
    request: RequestContext,
    message: StreamsGroupHeartbeatRequest,
) -> StreamsGroupHeartbeatResponse {
    request.service.streams_heartbeat(request.version, message).await
}
