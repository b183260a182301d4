//! ShareGroupDescribe (key 77), version 1: describes the epochs and members of share groups, with each member's
//! assignment. A group of another type is reported as not found.

use coordinator::group::{GroupKind, GroupReply};
use kafka_protocol::messages::share_group_describe_response::DescribedGroup;
use kafka_protocol::messages::{ApiKey, GroupId, ShareGroupDescribeRequest, ShareGroupDescribeResponse};
use kafka_protocol::protocol::StrBytes;
use protocol::ErrorCode;
use security::acl::Operation;

use crate::api::KafkaApi;
use crate::dispatch::run;
use crate::{RequestContext, authorized_operations, group_call};

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::ShareGroupDescribe, 1, 1, |request, body| {
    run(request, body, handle)
});

async fn handle(request: RequestContext, message: ShareGroupDescribeRequest) -> ShareGroupDescribeResponse {
    let with_operations = message.include_authorized_operations;
    let replies = group_call::describe(&request, GroupKind::Share, message.group_ids).await;
    let groups = replies.map(|(id, reply)| describe(&request, id, reply, with_operations));
    ShareGroupDescribeResponse::default().with_groups(groups.collect())
}

fn describe(
    request: &RequestContext,
    id: GroupId,
    reply: GroupReply,
    with_operations: bool,
) -> DescribedGroup {
    let failed = DescribedGroup::default().with_group_id(id);
    let mut group = match reply {
        GroupReply::DescribeShare(group) => group,
        other => return failed.with_error_code(group_call::mismatch(&other)),
    };
    let view = request.service.view();
    let is_visible = |topic: &str| view.may_with_topic(topic, Operation::Describe);
    for member in &mut group.members {
        let mut assigned = member.assignment.topic_partitions.iter();
        if !assigned.all(|topic| is_visible(&topic.topic_name)) {
            let why = "The group has topics that the client may not describe.";
            return failed
                .with_error_code(ErrorCode::TopicAuthorizationFailed.code())
                .with_error_message(Some(StrBytes::from_static_str(why)));
        }
        member.subscribed_topic_names.retain(|topic| is_visible(topic));
    }
    let operations =
        authorized_operations::of_group(&view, &group.group_id, with_operations, group.error_code);
    group.with_authorized_operations(operations)
}
