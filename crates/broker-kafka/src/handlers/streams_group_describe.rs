//! StreamsGroupDescribe (key 89), versions 0–1: describes the topology and members of streams groups, with each member's
//! current and target tasks. A group of another type is reported as not found.

use coordinator::group::{GroupKind, GroupReply};
use kafka_protocol::messages::streams_group_describe_response::DescribedGroup;
use kafka_protocol::messages::{
    ApiKey, GroupId, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use protocol::ErrorCode;
use security::acl::Operation;

use crate::api::KafkaApi;
use crate::dispatch::run;
use crate::{RequestContext, authorized_operations, group_call};

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::StreamsGroupDescribe, 0, 1, |request, body| {
    run(request, body, handle)
});

/// The `TopologyDescriptionStatus` of a group whose processing graph (KIP-1331) is not stored. Ottla stores none.
const DESCRIPTION_NOT_STORED: i8 = 1;

async fn handle(
    request: RequestContext,
    message: StreamsGroupDescribeRequest,
) -> StreamsGroupDescribeResponse {
    let replies = group_call::describe(&request, GroupKind::Streams, message.group_ids.clone()).await;
    let groups = replies.map(|(id, reply)| describe(&request, &message, id, reply));
    StreamsGroupDescribeResponse::default().with_groups(groups.collect())
}

fn describe(
    request: &RequestContext,
    message: &StreamsGroupDescribeRequest,
    id: GroupId,
    reply: GroupReply,
) -> DescribedGroup {
    let failed = |error_code, why: Option<&'static str>| {
        DescribedGroup::default()
            .with_group_id(id.clone())
            .with_error_code(error_code)
            .with_error_message(why.map(StrBytes::from_static_str))
    };
    let mut group = match reply {
        GroupReply::DescribeStreams(group) => group,
        other => return failed(group_call::mismatch(&other), None),
    };
    let view = request.service.view();
    if !topics(&group).all(|topic| view.may_with_topic(topic, Operation::Describe)) {
        let why = "The group has topics that the client may not describe.";
        return failed(ErrorCode::TopicAuthorizationFailed.code(), Some(why));
    }
    if message.include_topology_description && group.error_code == 0 {
        group.topology_description_status = DESCRIPTION_NOT_STORED;
    }
    let with_operations = message.include_authorized_operations;
    group.authorized_operations =
        authorized_operations::of_group(&view, &id, with_operations, group.error_code);
    group
}

fn topics(group: &DescribedGroup) -> impl Iterator<Item = &TopicName> {
    let subtopologies = group
        .topology
        .iter()
        .flat_map(|topology| topology.subtopologies.iter().flatten());
    subtopologies.flat_map(|subtopology| {
        let internal = subtopology.repartition_source_topics.iter();
        let internal = internal
            .chain(&subtopology.state_changelog_topics)
            .map(|topic| &topic.name);
        let named = subtopology
            .source_topics
            .iter()
            .chain(&subtopology.repartition_sink_topics);
        named.chain(internal)
    })
}
