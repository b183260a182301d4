//! OffsetFetch (key 9), versions 1–10: returns a group's committed offsets, or several groups' from version 8. Version 1
//! has only per-partition errors, versions 2 to 7 add a top-level error, and later versions have one per group. From
//! version 2, null topics mean all topics. Version 10 identifies topics by id.
//!
//! Any broker serves any group, by proxying the request to the coordinator if necessary.

use std::collections::HashSet;
use std::time::Duration;

use kafka_protocol::messages::{
    ApiKey, GroupId, OffsetFetchRequest, OffsetFetchResponse,
    offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics},
    offset_fetch_response::{
        OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponseTopic,
    },
};
use kafka_protocol::protocol::StrBytes;
use tokio::time::Instant;

use super::offset_fetch_by_id;
use crate::api::KafkaApi;
use crate::dispatch::run;
use crate::{RequestContext, group_call};

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::OffsetFetch, 1, 10, |request, body| {
    match request.version {
        ..10 => run(request, body, handle),
        _ => run(request, body, offset_fetch_by_id::handle),
    }
});

/// How long a proxied request looks for the coordinator. This is about the duration of a coordinator failover. The
/// client's heartbeats queue behind the request in the meantime.
const COORDINATOR_LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

async fn handle(request: RequestContext, message: OffsetFetchRequest) -> OffsetFetchResponse {
    let require_stable = message.require_stable;
    if request.version >= 8 {
        let groups = without_repeated_full_fetches(message.groups);
        let groups = fetch_groups(&request, groups, require_stable).await;
        return OffsetFetchResponse::default().with_groups(groups);
    }
    let topics: Option<Vec<OffsetFetchRequestTopics>> = message.topics.map(|topics| {
        topics
            .into_iter()
            .map(|topic| {
                OffsetFetchRequestTopics::default()
                    .with_name(topic.name)
                    .with_partition_indexes(topic.partition_indexes)
            })
            .collect()
    });
    let group = OffsetFetchRequestGroup::default()
        .with_group_id(message.group_id)
        .with_topics(topics.clone());
    let (service, deadline) = (&request.service, Instant::now() + COORDINATOR_LOOKUP_TIMEOUT);
    let fetched = service
        .fetch_offsets(request.version, group, require_stable, Some(deadline))
        .await;
    if fetched.error_code != 0 && request.version < 2 {
        return OffsetFetchResponse::default()
            .with_topics(all_failed(topics.unwrap_or_default(), fetched.error_code));
    }
    OffsetFetchResponse::default()
        .with_error_code(fetched.error_code)
        .with_topics(fetched.topics.into_iter().map(single).collect())
}

/// Keeps only the first request for all offsets of each group.
pub(super) fn without_repeated_full_fetches(
    mut groups: Vec<OffsetFetchRequestGroup>,
) -> Vec<OffsetFetchRequestGroup> {
    let mut fetched = HashSet::new();
    groups.retain(|group| group.topics.is_some() || fetched.insert(group.group_id.clone()));
    groups
}

/// Fetches the offsets of several groups, and returns the results in the same order.
pub(super) async fn fetch_groups(
    request: &RequestContext,
    groups: Vec<OffsetFetchRequestGroup>,
    require_stable: bool,
) -> Vec<OffsetFetchResponseGroup> {
    let deadline = Instant::now() + COORDINATOR_LOOKUP_TIMEOUT;
    let again = duplicate_groups(&groups);
    let requested = groups.into_iter().map(|group| {
        let relayed = !again.contains(&group.group_id);
        let (service, relay_until) = (&request.service, relayed.then_some(deadline));
        service.fetch_offsets(request.version, group, require_stable, relay_until)
    });
    group_call::each(requested).await
}

/// The groups that appear more than once in the request, which no real client does. Their offset fetches are not
/// proxied to the coordinator, because each repetition would allocate its own response, many times larger than the
/// request entry.
fn duplicate_groups(groups: &[OffsetFetchRequestGroup]) -> HashSet<GroupId> {
    let mut named = HashSet::new();
    let again = groups.iter().filter(|group| !named.insert(&group.group_id));
    again.map(|group| group.group_id.clone()).collect()
}

/// Converts one topic's committed offsets to the single-group response format used before version 8.
fn single(
    topic: kafka_protocol::messages::offset_fetch_response::OffsetFetchResponseTopics,
) -> OffsetFetchResponseTopic {
    let partitions = topic.partitions.into_iter().map(|partition| {
        OffsetFetchResponsePartition::default()
            .with_partition_index(partition.partition_index)
            .with_committed_offset(partition.committed_offset)
            .with_committed_leader_epoch(partition.committed_leader_epoch)
            .with_metadata(partition.metadata)
            .with_error_code(partition.error_code)
    });
    OffsetFetchResponseTopic::default()
        .with_name(topic.name)
        .with_partitions(partitions.collect())
}

/// The version 1 response for a top-level error, which is repeated for every partition.
fn all_failed(topics: Vec<OffsetFetchRequestTopics>, code: i16) -> Vec<OffsetFetchResponseTopic> {
    let failed = topics.into_iter().map(|topic| {
        let partitions = topic.partition_indexes.into_iter().map(|index| {
            OffsetFetchResponsePartition::default()
                .with_partition_index(index)
                .with_committed_offset(-1)
                .with_metadata(Some(StrBytes::new()))
                .with_error_code(code)
        });
        OffsetFetchResponseTopic::default()
            .with_name(topic.name)
            .with_partitions(partitions.collect())
    });
    failed.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duplicate_groups_are_detected() {
        let group = |name: &'static str| {
            OffsetFetchRequestGroup::default().with_group_id(GroupId(StrBytes::from_static_str(name)))
        };
        assert!(duplicate_groups(&[]).is_empty());
        assert!(duplicate_groups(&[group("a"), group("b")]).is_empty());
        let again = duplicate_groups(&[group("a"), group("b"), group("a"), group("a")]);
        assert_eq!(again, HashSet::from([GroupId(StrBytes::from_static_str("a"))]));
    }
}
