//! OffsetCommit (key 8), versions 2–10: stores a group's offsets, with the durability of acks=all. Version 10 identifies
//! topics by id.

use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::{ApiKey, OffsetCommitRequest, OffsetCommitResponse};
use protocol::messages::offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
use protocol::{ErrorCode, TopicId, messages as by_id};

use crate::api::KafkaApi;
use crate::dispatch::run;
use crate::{RequestContext, topic_ref};
use broker::service::TopicNames;

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::OffsetCommit, 2, 10, |request, body| {
    match request.version {
        ..10 => run(request, body, handle),
        _ => run(request, body, handle_ids),
    }
});

async fn handle(request: RequestContext, message: OffsetCommitRequest) -> OffsetCommitResponse {
    request.service.commit_offsets(request.version, message).await
}

/// Serves the version with topic ids by committing the topics that exist under their names.
async fn handle_ids(
    request: RequestContext,
    message: by_id::OffsetCommitRequest,
) -> by_id::OffsetCommitResponse {
    let ids: Vec<_> = message
        .topics
        .iter()
        .map(|topic| TopicId(topic.topic_id))
        .collect();
    let names = request
        .service
        .topic_names_for_commit(None, &message.group_id, &ids)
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
    let result = |partition_index, error_code| OffsetCommitResponsePartition {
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
        OffsetCommitResponseTopic {
            topic_id: topic.topic_id,
            partitions,
        }
    });
    by_id::OffsetCommitResponse {
        throttle_time_ms: 0,
        topics: topics.collect(),
    }
}

/// The request with topic names, without the topics that do not exist.
fn with_names(message: &by_id::OffsetCommitRequest, names: &TopicNames) -> OffsetCommitRequest {
    let topics = message.topics.iter().filter_map(|topic| {
        let name = topic_ref::name_of(names, topic.topic_id)?;
        let partitions = topic.partitions.iter().map(|partition| {
            OffsetCommitRequestPartition::default()
                .with_partition_index(partition.partition_index)
                .with_committed_offset(partition.committed_offset)
                .with_committed_leader_epoch(partition.committed_leader_epoch)
                .with_committed_metadata(partition.committed_metadata.clone())
        });
        Some(
            OffsetCommitRequestTopic::default()
                .with_name(name)
                .with_partitions(partitions.collect()),
        )
    });
    OffsetCommitRequest::default()
        .with_group_id(message.group_id.clone().into())
        .with_generation_id_or_member_epoch(message.generation_id_or_member_epoch)
        .with_member_id(message.member_id.clone())
        .with_group_instance_id(message.group_instance_id.clone())
        .with_topics(topics.collect())
}
