//! DeleteGroups (key 42), versions 0–3: deletes empty groups, with a separate result for each.

use coordinator::group::{GroupReply, GroupRequest};
use kafka_protocol::messages::{
    ApiKey, DeleteGroupsRequest, DeleteGroupsResponse, delete_groups_response::DeletableGroupResult,
};

use crate::api::KafkaApi;
use crate::dispatch::run;
use crate::{RequestContext, group_call};

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::DeleteGroups, 0, 3, |request, body| {
    run(request, body, handle)
});

async fn handle(request: RequestContext, message: DeleteGroupsRequest) -> DeleteGroupsResponse {
    let mut names = message.groups_names;
    names.sort_unstable();
    // A group that is named twice is deleted once.
    names.dedup();
    let deleted = names.into_iter().map(|group_id| async {
        let error_code = match group_call::ask(&request, GroupRequest::Delete(group_id.clone())).await {
            GroupReply::Delete(result) => result.error_code,
            other => group_call::mismatch(&other),
        };
        DeletableGroupResult::default()
            .with_group_id(group_id)
            .with_error_code(error_code)
            // Kafka has a message only for failures of its plugins.
            .with_error_message(None)
    });
    DeleteGroupsResponse::default().with_results(group_call::each(deleted).await)
}
