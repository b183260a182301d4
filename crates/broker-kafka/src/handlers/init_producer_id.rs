//! InitProducerId (key 22), versions 0–5: assigns an id and epoch to an idempotent or transactional producer (KIP-98).
//! A transactional producer fences the previous holder of its transactional id.
//!
//! Ids come from blocks that the controller allocates, so they are unique.

use coordinator::transaction::ProducerIdAndEpoch;
use kafka_protocol::messages::{ApiKey, InitProducerIdRequest, InitProducerIdResponse};
use protocol::{ErrorCode, ProducerEpoch, ProducerId};

use crate::api::KafkaApi;
use crate::dispatch::run;
use crate::{RequestContext, known_codes};

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::InitProducerId, 0, 5, |request, body| {
    run(request, body, handle)
});

async fn handle(request: RequestContext, message: InitProducerIdRequest) -> InitProducerIdResponse {
    match initialize(&request, message).await {
        Ok(producer) => InitProducerIdResponse::default()
            .with_producer_id(producer.id.get().into())
            .with_producer_epoch(producer.epoch.0),
        Err(error) => InitProducerIdResponse::default()
            .with_error_code(known_codes::for_version(request.key, request.version, error).code())
            .with_producer_id((-1).into())
            .with_producer_epoch(-1),
    }
}

async fn initialize(
    request: &RequestContext,
    message: InitProducerIdRequest,
) -> Result<ProducerIdAndEpoch, ErrorCode> {
    let current = match (message.producer_id.0, message.producer_epoch) {
        (..0, ..0) => None,
        (id @ 0.., epoch @ 0..) => Some(ProducerIdAndEpoch {
            id: ProducerId(id),
            epoch: ProducerEpoch(epoch),
        }),
        // An id without an epoch, or an epoch without an id (KIP-360).
        _ => return Err(ErrorCode::InvalidRequest),
    };
    let Some(id) = message.transactional_id else {
        return request
            .service
            .fresh_producer_id()
            .await
            .map(ProducerIdAndEpoch::first);
    };
    if id.is_empty() {
        return Err(ErrorCode::InvalidRequest);
    }
    let id = id.as_str().into();
    let timeout_ms = message.transaction_timeout_ms;
    request.service.initialize_producer(id, timeout_ms, current).await
}
