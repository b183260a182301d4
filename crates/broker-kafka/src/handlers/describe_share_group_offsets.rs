//! DescribeShareGroupOffsets (key 90), versions 0–1: returns share groups' start offsets, and from version 1 their lag.
//!
//! A partition without a start offset gets −1 and no error, even if it or the group does not exist. A null topic list
//! selects every partition with a start offset that the client may describe.

use std::collections::{BTreeMap, HashSet};

use coordinator::group::ShareOffset;
use kafka_protocol::messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequestGroup, DescribeShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup, DescribeShareGroupOffsetsResponsePartition,
    DescribeShareGroupOffsetsResponseTopic,
};
use kafka_protocol::messages::{ApiKey, DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse};
use kafka_protocol::protocol::StrBytes;
use protocol::{ErrorCode, LeaderEpoch};
use security::acl::Operation;

use crate::api::KafkaApi;
use crate::dispatch::run;
use crate::{RequestContext, group_call};

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::DescribeShareGroupOffsets, 0, 1, |request, body| {
    run(request, body, handle)
});

/// The first version with lag (KIP-1226).
const LAG_VERSION: i16 = 1;

/// A group's start offsets by topic and partition, each with its lag if that is known.
type OffsetsWithLag<'a> = BTreeMap<&'a str, BTreeMap<i32, (&'a ShareOffset, Option<i64>)>>;

async fn handle(
    request: RequestContext,
    message: DescribeShareGroupOffsetsRequest,
) -> DescribeShareGroupOffsetsResponse {
    // A group that is named twice is described once.
    let mut named = HashSet::new();
    let groups = message
        .groups
        .into_iter()
        .filter(|group| named.insert(group.group_id.clone()));
    let groups = groups.map(|group| describe(&request, group));
    DescribeShareGroupOffsetsResponse::default().with_groups(group_call::each(groups).await)
}

async fn describe(
    request: &RequestContext,
    group: DescribeShareGroupOffsetsRequestGroup,
) -> DescribeShareGroupOffsetsResponseGroup {
    let mut response = DescribeShareGroupOffsetsResponseGroup::default().with_group_id(group.group_id);
    let mut offsets = match request.service.share_offsets(&response.group_id).await {
        Ok(offsets) => offsets,
        Err(ErrorCode::GroupIdNotFound) => Vec::new(),
        Err(error) => {
            response.error_code = error.code();
            return response;
        }
    };
    let view = request.service.view();
    offsets.retain(|offset| view.may_with_topic(&offset.topic, Operation::Describe));
    let ends = match request.version {
        LAG_VERSION.. => request.service.share_end_offsets(&offsets).await,
        _ => vec![None; offsets.len()],
    };
    let mut known = OffsetsWithLag::new();
    for (offset, end) in offsets.iter().zip(ends) {
        let lag = end.map(|end| offset.lag(end));
        let of_topic = known.entry(&offset.topic).or_default();
        of_topic.insert(offset.partition.partition.get(), (offset, lag));
    }
    let requested = group.topics.unwrap_or_else(|| {
        let all = known.iter().map(|(&topic, partitions)| {
            DescribeShareGroupOffsetsRequestTopic::default()
                .with_topic_name(StrBytes::from_string(topic.to_owned()).into())
                .with_partitions(partitions.keys().copied().collect())
        });
        all.collect()
    });
    let topics = requested.into_iter().map(|requested| {
        let topic = view.topic_named(&requested.topic_name, Operation::Describe);
        let denied = topic
            .err()
            .filter(|&error| error == ErrorCode::TopicAuthorizationFailed);
        let partitions = requested.partitions.iter().map(|&partition_index| {
            let found = known
                .get(requested.topic_name.as_str())
                .and_then(|topic| topic.get(&partition_index));
            DescribeShareGroupOffsetsResponsePartition::default()
                .with_partition_index(partition_index)
                .with_start_offset(found.map_or(-1, |(offset, _)| offset.start_offset.get()))
                .with_leader_epoch(LeaderEpoch::to_wire(
                    found.and_then(|(offset, _)| offset.leader_epoch),
                ))
                .with_lag(found.and_then(|&(_, lag)| lag).unwrap_or(-1))
                .with_error_code(denied.unwrap_or(ErrorCode::None).code())
        });
        DescribeShareGroupOffsetsResponseTopic::default()
            .with_topic_id(topic.map_or_default(|topic| topic.id.0))
            .with_partitions(partitions.collect())
            .with_topic_name(requested.topic_name)
    });
    response.topics = topics.collect();
    response
}
