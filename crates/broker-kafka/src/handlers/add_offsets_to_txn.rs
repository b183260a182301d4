//! AddOffsetsToTxn (key 25), versions 0–4: adds a group to a producer's transaction, before the producer commits
//! offsets for it.
//!
//! Producers that use transaction protocol V2 (KIP-890) do not send it. Their offset commit adds the group.

use coordinator::transaction::ProducerIdAndEpoch;
use kafka_protocol::messages::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, ApiKey};
use protocol::{ErrorCode, ProducerEpoch, ProducerId};

use crate::api::KafkaApi;
use crate::dispatch::run;
use crate::{RequestContext, known_codes};

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::AddOffsetsToTxn, 0, 4, |request, body| {
    run(request, body, handle)
});

async fn handle(request: RequestContext, message: AddOffsetsToTxnRequest) -> AddOffsetsToTxnResponse {
    let producer = ProducerIdAndEpoch {
        id: ProducerId(message.producer_id.0),
        epoch: ProducerEpoch(message.producer_epoch),
    };
    let id = message.transactional_id.as_str().into();
    let added = request
        .service
        .add_group_to_transaction(id, producer, &message.group_id)
        .await;
    let error = added.err().unwrap_or(ErrorCode::None);
    let error = known_codes::for_version(request.key, request.version, error);
    AddOffsetsToTxnResponse::default().with_error_code(error.code())
}
