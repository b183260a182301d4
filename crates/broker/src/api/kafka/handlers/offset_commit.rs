//! OffsetCommit (key 8), versions 2–9: stores a group's offsets, with the durability of acks=all.

use kafka_protocol::messages::{ApiKey, OffsetCommitRequest, OffsetCommitResponse};

use crate::api::kafka::Request;
use crate::api::kafka::api::Api;
use crate::api::kafka::dispatch::run;

pub(crate) const API: Api = Api::new(ApiKey::OffsetCommit, 2, 9, |request, body| {
    run(request, body, handle)
});

async fn handle(request: Request, message: OffsetCommitRequest) -> OffsetCommitResponse {
    request.service.commit_offsets(request.version, message).await
}
