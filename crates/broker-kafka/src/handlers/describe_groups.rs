//! DescribeGroups (key 15), versions 0–6: describes the state, protocol and members of groups, with a separate result
//! for each.

use coordinator::group::{GroupKind, GroupReply, hide_topics};
use kafka_protocol::messages::{
    ApiKey, DescribeGroupsRequest, DescribeGroupsResponse, describe_groups_response::DescribedGroup,
};
use security::acl::Operation;

use crate::api::KafkaApi;
use crate::dispatch::run;
use crate::{RequestContext, authorized_operations, group_call};

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::DescribeGroups, 0, 6, |request, body| {
    run(request, body, handle)
});

async fn handle(request: RequestContext, message: DescribeGroupsRequest) -> DescribeGroupsResponse {
    let requested = message.include_authorized_operations;
    let replies = group_call::describe(&request, GroupKind::Classic, message.groups).await;
    let view = request.service.view();
    let groups = replies.map(|(id, reply)| {
        let mut group = match reply {
            GroupReply::Describe(group) => group,
            other => DescribedGroup::default()
                .with_group_id(id)
                .with_error_code(group_call::mismatch(&other)),
        };
        if request.service.has_authorizer() {
            hide_topics(&mut group, view.may_see_opaque_subscriptions(), |topic| {
                view.may_with_topic(topic, Operation::Describe)
            });
        }
        let operations = authorized_operations::of_group(&view, &group.group_id, requested, group.error_code);
        group.with_authorized_operations(operations)
    });
    DescribeGroupsResponse::default().with_groups(groups.collect())
}
