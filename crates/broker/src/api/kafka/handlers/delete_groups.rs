//! DeleteGroups (key 42), versions 0–2: deletes empty groups, with a separate result for each.

use coordinator::group::{GroupReply, GroupRequest};
use kafka_protocol::messages::{
    ApiKey, DeleteGroupsRequest, DeleteGroupsResponse, delete_groups_response::DeletableGroupResult,
};

use crate::api::kafka::api::KafkaApi;
use crate::api::kafka::dispatch::run;
use crate::api::kafka::{RequestContext, group_call};

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::DeleteGroups, 0, 2, |request, body| {
    run(request, body, handle)
});

async fn handle(request: RequestContext, message: DeleteGroupsRequest) -> DeleteGroupsResponse {
    let mut names = message.groups_names;
    names.sort_unstable();
    // A group that is named twice is deleted once.
    names.dedup();
    let deleted = names.into_iter().map(|group| async {
        let id = group.clone();
        match group_call::ask(&request, GroupRequest::Delete(group)).await {
            GroupReply::Delete(result) => result,
            other => DeletableGroupResult::default()
                .with_group_id(id)
                .with_error_code(group_call::mismatch(&other)),
        }
    });
    let results = group_call::each(deleted).await;
    DeleteGroupsResponse::default().with_results(results)
}
