//! TxnOffsetCommit (key 28), versions 0–6: commits a group's offsets as part of a producer's transaction (KIP-98). From
//! version 5, it also adds the group to the transaction (KIP-890). Version 6 identifies topics by id (KIP-1319).

use kafka_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use kafka_protocol::messages::{ApiKey, TxnOffsetCommitRequest, TxnOffsetCommitResponse};
use protocol::batch::TransactionVersion;
use protocol::{ErrorCode, TopicId};

use crate::api::KafkaApi;
use crate::dispatch::run;
use crate::{RequestContext, known_codes, topic_ref};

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

/// Serves the version with topic ids by committing the topics that exist under their names.
async fn handle_ids(request: RequestContext, message: TxnOffsetCommitRequest) -> TxnOffsetCommitResponse {
    let ids: Vec<_> = message
        .topics
        .iter()
        .map(|topic| TopicId(topic.topic_id))
        .collect();
    let names = request
        .service
        .topic_names_for_commit(Some(&message.transactional_id), &message.group_id, &ids)
        .await;
    let error = names.as_ref().err().copied().unwrap_or(ErrorCode::UnknownTopicId);
    let names = names.unwrap_or_default();
    let mut named = message.clone();
    named.topics.retain_mut(|topic| {
        let Some(name) = topic_ref::name_of(&names, topic.topic_id) else {
            return false;
        };
        topic.name = name;
        true
    });
    let committed = if named.topics.is_empty() {
        Vec::new()
    } else {
        handle(request, named).await.topics
    };
    // The results are in request order, and lack only the topics without a name.
    let mut committed = committed.into_iter();
    let topics = message.topics.into_iter().map(|topic| {
        let exists = names.contains_key(&TopicId(topic.topic_id));
        let result = exists.then(|| committed.next()).flatten().unwrap_or_else(|| {
            let partitions = topic.partitions.iter().map(|partition| {
                TxnOffsetCommitResponsePartition::default()
                    .with_partition_index(partition.partition_index)
                    .with_error_code(error.code())
            });
            TxnOffsetCommitResponseTopic::default().with_partitions(partitions.collect())
        });
        result.with_topic_id(topic.topic_id)
    });
    TxnOffsetCommitResponse::default().with_topics(topics.collect())
}
