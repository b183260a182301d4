//! AlterShareGroupOffsets (key 91), version 0: sets the start offsets of a share group without members, and discards
//! its delivery counts. It creates the group if necessary.

use kafka_protocol::messages::{AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, ApiKey};

use crate::RequestContext;
use crate::api::KafkaApi;
use crate::dispatch::run;

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::AlterShareGroupOffsets, 0, 0, |request, body| {
    run(request, body, handle)
});

async fn handle(
    request: RequestContext,
    message: AlterShareGroupOffsetsRequest,
) -> AlterShareGroupOffsetsResponse {
    request.service.alter_share_offsets(message).await
}
