//! OffsetCommit (key 8), versions 2–9: stores a group's offsets, with the durability of acks=all.

use kafka_protocol::messages::{ApiKey, OffsetCommitRequest, OffsetCommitResponse};

use crate::api::kafka::RequestContext;
use crate::api::kafka::api::KafkaApi;
use crate::api::kafka::dispatch::run;

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::OffsetCommit, 2, 9, |request, body| {
    run(request, body, handle)
});

async fn handle(request: RequestContext, message: OffsetCommitRequest) -> OffsetCommitResponse {
    request.service.commit_offsets(request.version, message).await
}
