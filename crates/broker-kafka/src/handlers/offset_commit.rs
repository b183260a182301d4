//! OffsetCommit (key 8), versions 2–10: stores a group's offsets, with the durability of acks=all. Version 10 identifies
//! topics by id.

use kafka_protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use kafka_protocol::messages::{ApiKey, OffsetCommitRequest, OffsetCommitResponse};

use crate::RequestContext;
use crate::api::KafkaApi;
use crate::dispatch::run;

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::OffsetCommit, 2, 10, |request, body| {
    match request.version {
        ..10 => run(request, body, handle),
        _ => run(request, body, handle_ids),
    }
});

async fn handle(request: RequestContext, message: OffsetCommitRequest) -> OffsetCommitResponse {
    request.service.commit_offsets(request.version, message).await
}

/// Serves a commit with topic ids, by passing the topics that exist to `$commit` under their names. Evaluates to the response's
/// topics. It is a macro because the two APIs have the same fields in unrelated types.
macro_rules! commit_by_id {
    ($request:ident, $message:ident, $transactional_id:expr, $commit:ident, $Topic:ident, $Partition:ident) => {{
        use protocol::{ErrorCode, TopicId};

        let ids: Vec<_> = $message
            .topics
            .iter()
            .map(|topic| TopicId(topic.topic_id))
            .collect();
        let names = $request
            .service
            .topic_names_for_commit($transactional_id, &$message.group_id, &ids)
            .await;
        let error = names.as_ref().err().copied().unwrap_or(ErrorCode::UnknownTopicId);
        let names = names.unwrap_or_default();
        let mut named = $message.clone();
        named.topics.retain_mut(|topic| {
            let Some(name) = crate::topic_ref::name_of(&names, topic.topic_id) else {
                return false;
            };
            topic.name = name;
            true
        });
        let committed = if named.topics.is_empty() {
            Vec::new()
        } else {
            $commit($request, named).await.topics
        };
        // The results are in request order, and lack only the topics without a name.
        let mut committed = committed.into_iter();
        let topics = $message.topics.into_iter().map(|topic| {
            let exists = names.contains_key(&TopicId(topic.topic_id));
            let result = exists.then(|| committed.next()).flatten().unwrap_or_else(|| {
                let partitions = topic.partitions.iter().map(|partition| {
                    $Partition::default()
                        .with_partition_index(partition.partition_index)
                        .with_error_code(error.code())
                });
                $Topic::default().with_partitions(partitions.collect())
            });
            result.with_topic_id(topic.topic_id)
        });
        topics.collect()
    }};
}
pub(super) use commit_by_id;

async fn handle_ids(request: RequestContext, message: OffsetCommitRequest) -> OffsetCommitResponse {
    let topics = commit_by_id!(
        request,
        message,
        None,
        handle,
        OffsetCommitResponseTopic,
        OffsetCommitResponsePartition
    );
    OffsetCommitResponse::default().with_topics(topics)
}
