//! OffsetDelete (key 47), version 0: deletes a group's committed offsets for partitions that it is not subscribed to.

use kafka_protocol::messages::{ApiKey, OffsetDeleteRequest, OffsetDeleteResponse};

use crate::RequestContext;
use crate::api::KafkaApi;
use crate::dispatch::run;

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::OffsetDelete, 0, 0, |request, body| {
    run(request, body, handle)
});

async fn handle(request: RequestContext, message: OffsetDeleteRequest) -> OffsetDeleteResponse {
    request.service.delete_offsets(request.version, message).await
}
