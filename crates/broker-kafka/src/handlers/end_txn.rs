//! EndTxn (key 26), versions 0–5: commits or aborts a transaction. From version 5, the response carries the producer's
//! next epoch (KIP-890).
//!
//! The response is sent once the decision is committed. Markers are written to the partitions afterwards.

use coordinator::transaction::ProducerIdAndEpoch;
use kafka_protocol::messages::{ApiKey, EndTxnRequest, EndTxnResponse};
use protocol::batch::{TransactionOutcome, TransactionVersion};
use protocol::{ProducerEpoch, ProducerId};

use crate::api::KafkaApi;
use crate::dispatch::run;
use crate::{RequestContext, known_codes};

pub(crate) const API: KafkaApi =
    KafkaApi::new(ApiKey::EndTxn, 0, 5, |request, body| run(request, body, handle));

async fn handle(request: RequestContext, message: EndTxnRequest) -> EndTxnResponse {
    let producer = ProducerIdAndEpoch {
        id: ProducerId(message.producer_id.0),
        epoch: ProducerEpoch(message.producer_epoch),
    };
    let end = if message.committed {
        TransactionOutcome::Commit
    } else {
        TransactionOutcome::Abort
    };
    let version = if request.version >= 5 {
        TransactionVersion::V2
    } else {
        TransactionVersion::V1
    };
    let id = message.transactional_id.as_str().into();
    let ended = request.service.end_transaction(id, producer, end, version).await;
    match ended {
        Ok(next) if version == TransactionVersion::V2 => EndTxnResponse::default()
            .with_producer_id(next.id.get().into())
            .with_producer_epoch(next.epoch.0),
        Ok(_) => EndTxnResponse::default(),
        Err(error) => {
            let error = known_codes::for_version(request.key, request.version, error);
            EndTxnResponse::default().with_error_code(error.code())
        }
    }
}
