//! TxnOffsetCommit (key 28), versions 0–6: commits a group's offsets as part of a producer's transaction (KIP-98). From
//! version 5, it also adds the group to the transaction (KIP-890). Version 6 identifies topics by id (KIP-1319).

use kafka_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use kafka_protocol::messages::{ApiKey, TxnOffsetCommitRequest, TxnOffsetCommitResponse};
use protocol::ErrorCode;
use protocol::batch::TransactionVersion;

use super::offset_commit::commit_by_id;
use crate::api::KafkaApi;
use crate::dispatch::run;
use crate::{RequestContext, known_codes};

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::TxnOffsetCommit, 0, 6, |request, body| match request
    .version
{
    ..6 => run(request, body, handle),
    _ => run(request, body, handle_ids),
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

async fn handle_ids(request: RequestContext, message: TxnOffsetCommitRequest) -> TxnOffsetCommitResponse {
    let topics = commit_by_id!(
        request,
        message,
        Some(&message.transactional_id),
        handle,
        TxnOffsetCommitResponseTopic,
        TxnOffsetCommitResponsePartition
    );
    TxnOffsetCommitResponse::default().with_topics(topics)
}
