//! DeleteShareGroupOffsets (key 92), version 0: deletes a share group's progress in whole topics. The group must have
//! no members.

use kafka_protocol::messages::{ApiKey, DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse};

use crate::RequestContext;
use crate::api::KafkaApi;
use crate::dispatch::run;

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::DeleteShareGroupOffsets, 0, 0, |request, body| {
    run(request, body, handle)
});

async fn handle(
    request: RequestContext,
    message: DeleteShareGroupOffsetsRequest,
) -> DeleteShareGroupOffsetsResponse {
    request.service.delete_share_offsets(message).await
}
