//! OffsetFetch version 10, which identifies topics by id. It is translated to and from the form with names.

use std::collections::HashMap;

use kafka_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartitions, OffsetFetchResponseTopics,
};
use kafka_protocol::messages::{OffsetFetchRequest, OffsetFetchResponse};
use protocol::{ErrorCode, TopicId};

use super::offset_fetch::{fetch_groups, without_repeated_full_fetches};
use crate::{RequestContext, topic_ref};
use broker::service::TopicNames;

pub(super) async fn handle(request: RequestContext, message: OffsetFetchRequest) -> OffsetFetchResponse {
    let wanted = without_repeated_full_fetches(message.groups);
    let topics = wanted.iter().flat_map(|group| group.topics.iter().flatten());
    let ids: Vec<_> = topics.map(|topic| TopicId(topic.topic_id)).collect();
    let mut response = OffsetFetchResponse::default();
    let names = match request.service.topic_names(&ids).await {
        Ok(names) => names,
        Err(error) => {
            let groups = wanted
                .into_iter()
                .map(|group| group_response(group, Err(error.code())));
            response.groups = groups.collect();
            return response;
        }
    };
    let named = wanted.iter().map(|group| with_names(group, &names)).collect();
    let fetched = fetch_groups(&request, named, message.require_stable).await;
    for (wanted, fetched) in wanted.into_iter().zip(fetched) {
        let topics = match fetched.error_code {
            0 => with_ids(&request, &wanted, &names, fetched.topics)
                .await
                .map_err(ErrorCode::code),
            code => Err(code),
        };
        response.groups.push(group_response(wanted, topics));
    }
    response
}

fn group_response(
    group: OffsetFetchRequestGroup,
    topics: Result<Vec<OffsetFetchResponseTopics>, i16>,
) -> OffsetFetchResponseGroup {
    OffsetFetchResponseGroup::default()
        .with_group_id(group.group_id)
        .with_error_code(topics.as_ref().err().copied().unwrap_or(0))
        .with_topics(topics.unwrap_or_default())
}

/// One group's request, without the topics that do not exist.
fn with_names(group: &OffsetFetchRequestGroup, names: &TopicNames) -> OffsetFetchRequestGroup {
    let named = |topic: &OffsetFetchRequestTopics| {
        let named = OffsetFetchRequestTopics::default().with_name(topic_ref::name_of(names, topic.topic_id)?);
        Some(named.with_partition_indexes(topic.partition_indexes.clone()))
    };
    let topics = group.topics.as_ref();
    OffsetFetchRequestGroup::default()
        .with_group_id(group.group_id.clone())
        .with_member_id(group.member_id.clone())
        .with_member_epoch(group.member_epoch)
        .with_topics(topics.map(|topics| topics.iter().filter_map(named).collect()))
}

/// One group's offsets by topic id. Requested ids that do not exist get UNKNOWN_TOPIC_ID. A fetch of all offsets omits
/// those of deleted topics, as in Kafka.
async fn with_ids(
    request: &RequestContext,
    wanted: &OffsetFetchRequestGroup,
    names: &TopicNames,
    fetched: Vec<OffsetFetchResponseTopics>,
) -> Result<Vec<OffsetFetchResponseTopics>, ErrorCode> {
    let fetched_names: Vec<_> = fetched.iter().map(|topic| topic.name.as_str()).collect();
    let ids = match &wanted.topics {
        None => request.service.topic_ids(&fetched_names).await?,
        // The response must repeat the request's ids, even if a topic has been re-created since.
        Some(topics) => {
            let ids = topics.iter().map(|topic| TopicId(topic.topic_id));
            let ids: HashMap<_, _> = ids
                .filter_map(|id| Some((names.get(&id)?.as_str(), id)))
                .collect();
            fetched_names.iter().map(|name| ids.get(name).copied()).collect()
        }
    };
    let found = fetched
        .into_iter()
        .zip(ids)
        .filter_map(|(topic, id)| Some(topic.with_topic_id(id?.0)));
    let requested = wanted.topics.iter().flatten();
    let missing = requested.filter(|topic| !names.contains_key(&TopicId(topic.topic_id)));
    Ok(found.chain(missing.map(unknown)).collect())
}

fn unknown(topic: &OffsetFetchRequestTopics) -> OffsetFetchResponseTopics {
    let partitions = topic.partition_indexes.iter().map(|&partition_index| {
        OffsetFetchResponsePartitions::default()
            .with_partition_index(partition_index)
            .with_committed_offset(-1)
            .with_error_code(ErrorCode::UnknownTopicId.code())
    });
    OffsetFetchResponseTopics::default()
        .with_topic_id(topic.topic_id)
        .with_partitions(partitions.collect())
}
