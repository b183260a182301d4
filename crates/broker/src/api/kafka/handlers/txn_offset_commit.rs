//! TxnOffsetCommit (key 28), versions 0–5: commits a group's offsets as part of a producer's transaction (KIP-98). From
//! version 5, it also adds the group to the transaction (KIP-890).

use kafka_protocol::messages::{ApiKey, TxnOffsetCommitRequest, TxnOffsetCommitResponse};
use protocol::ErrorCode;
use protocol::batch::TransactionVersion;

use crate::api::kafka::api::KafkaApi;
use crate::api::kafka::dispatch::run;
use crate::api::kafka::{RequestContext, known_codes};

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::TxnOffsetCommit, 0, 5, |request, body| {
    run(request, body, handle)
});

async fn handle(request: RequestContext, message: TxnOffsetCommitRequest) -> TxnOffsetCommitResponse {
    let version = if request.version >= 5 {
        TransactionVersion::V2
    } else {
        TransactionVersion::V1
    };
    let mut response = request
        .service
        .commit_offsets_in_transaction(request.version, version, message)
        .await;
    for partition in response.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
        let error = ErrorCode::from_code(partition.error_code).unwrap_or(ErrorCode::UnknownServerError);
        partition.error_code = known_codes::for_version(request.key, request.version, error).code();
    }
    response
}
