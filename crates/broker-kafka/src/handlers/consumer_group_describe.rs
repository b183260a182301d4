//! ConsumerGroupDescribe (key 69), versions 0–1: describes the epochs, assignor and members of KIP-848 groups, with
//! each member's current and target assignment. A classic group is reported as not found.

use coordinator::group::{GroupKind, GroupReply};
use kafka_protocol::{
    messages::{
        ApiKey, ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse,
        consumer_group_describe_response::{DescribedGroup, Member},
    },
    protocol::StrBytes,
};

use protocol::ErrorCode;
use security::acl::Operation;

use crate::api::KafkaApi;
use crate::dispatch::run;
use crate::{RequestContext, authorized_operations, group_call};
use broker::service::AuthorizedMetadataView;

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::ConsumerGroupDescribe, 0, 1, |request, body| {
    run(request, body, handle)
});

async fn handle(
    request: RequestContext,
    message: ConsumerGroupDescribeRequest,
) -> ConsumerGroupDescribeResponse {
    let requested = message.include_authorized_operations;
    let replies = group_call::describe(&request, GroupKind::Consumer, message.group_ids).await;
    let view = request.service.view();
    let groups = replies.map(|(id, reply)| {
        let group = match reply {
            GroupReply::DescribeConsumer(group) => group,
            other => DescribedGroup::default()
                .with_group_id(id)
                .with_error_code(group_call::mismatch(&other)),
        };
        let mut group = without_hidden(group, &view);
        for member in &mut group.members {
            let topics = &mut member.subscribed_topic_names;
            topics.retain(|topic| view.may_with_topic(topic, Operation::Describe));
            let pattern = &mut member.subscribed_topic_regex;
            pattern.take_if(|_| !view.may_see_opaque_subscriptions());
        }
        let operations = authorized_operations::of_group(&view, &group.group_id, requested, group.error_code);
        group.with_authorized_operations(operations)
    });
    ConsumerGroupDescribeResponse::default().with_groups(groups.collect())
}

/// As in Kafka, returns an error instead of the group if an assignment includes a topic that the client may not
/// describe.
fn without_hidden(group: DescribedGroup, view: &AuthorizedMetadataView) -> DescribedGroup {
    let is_visible = |member: &Member| {
        let assignments = [&member.assignment, &member.target_assignment];
        let mut topics = assignments
            .into_iter()
            .flat_map(|assignment| &assignment.topic_partitions);
        topics.all(|topic| view.may_with_topic(&topic.topic_name, Operation::Describe))
    };
    if group.members.iter().all(is_visible) {
        return group;
    }
    let why = "The group has topics that the client may not describe.";
    DescribedGroup::default()
        .with_group_id(group.group_id)
        .with_error_code(ErrorCode::TopicAuthorizationFailed.code())
        .with_error_message(Some(StrBytes::from_static_str(why)))
}
