//! TxnOffsetCommit (key 28), versions 0–6: commits a group's offsets as part of a producer's transaction (KIP-98). From
//! version 5, it also adds the group to the transaction (KIP-890). Version 6 identifies topics by id (KIP-1319).

use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{ApiKey, TxnOffsetCommitRequest, TxnOffsetCommitResponse};
use protocol::batch::TransactionVersion;
use protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use protocol::{ErrorCode, TopicId, messages as by_id};

use crate::api::KafkaApi;
use crate::dispatch::run;
use crate::{RequestContext, known_codes, topic_ref};
use broker::service::TopicNames;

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
async fn handle_ids(
    request: RequestContext,
    message: by_id::TxnOffsetCommitRequest,
) -> by_id::TxnOffsetCommitResponse {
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
    let named = with_names(&message, &names);
    let committed = if named.topics.is_empty() {
        Vec::new()
    } else {
        handle(request, named).await.topics
    };
    // The results are in request order, and lack only the topics without a name.
    let mut committed = committed.into_iter();
    let result = |partition_index, error_code| TxnOffsetCommitResponsePartition {
        partition_index,
        error_code,
    };
    let topics = message.topics.into_iter().map(|topic| {
        let exists = names.contains_key(&TopicId(topic.topic_id));
        let partitions = match exists.then(|| committed.next()).flatten() {
            Some(committed) => {
                let partitions = committed.partitions.iter();
                partitions
                    .map(|partition| result(partition.partition_index, partition.error_code))
                    .collect()
            }
            None => {
                let partitions = topic.partitions.iter();
                partitions
                    .map(|partition| result(partition.partition_index, error.code()))
                    .collect()
            }
        };
        TxnOffsetCommitResponseTopic {
            topic_id: topic.topic_id,
            partitions,
        }
    });
    by_id::TxnOffsetCommitResponse {
        throttle_time_ms: 0,
        topics: topics.collect(),
    }
}

/// The request with topic names, without the topics that do not exist.
fn with_names(message: &by_id::TxnOffsetCommitRequest, names: &TopicNames) -> TxnOffsetCommitRequest {
    let topics = message.topics.iter().filter_map(|topic| {
        let name = topic_ref::name_of(names, topic.topic_id)?;
        let partitions = topic.partitions.iter().map(|partition| {
            TxnOffsetCommitRequestPartition::default()
                .with_partition_index(partition.partition_index)
                .with_committed_offset(partition.committed_offset)
                .with_committed_leader_epoch(partition.committed_leader_epoch)
                .with_committed_metadata(partition.committed_metadata.clone())
        });
        Some(
            TxnOffsetCommitRequestTopic::default()
                .with_name(name)
                .with_partitions(partitions.collect()),
        )
    });
    TxnOffsetCommitRequest::default()
        .with_transactional_id(message.transactional_id.clone().into())
        .with_producer_id(message.producer_id.into())
        .with_producer_epoch(message.producer_epoch)
        .with_group_id(message.group_id.clone().into())
        .with_generation_id(message.generation_id_or_member_epoch)
        .with_member_id(message.member_id.clone())
        .with_group_instance_id(message.group_instance_id.clone())
        .with_topics(topics.collect())
}
