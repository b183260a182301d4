//! ListGroups (key 16), versions 0–5: the groups that this broker coordinates, by state (from version 4)
//! and type (from 5). A client that wants all of them asks every broker.

use kafka_protocol::messages::{ApiKey, ListGroupsRequest, ListGroupsResponse};

use crate::RequestContext;
use crate::api::KafkaApi;
use crate::dispatch::run;

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::ListGroups, 0, 5, |request, body| {
    run(request, body, handle)
});

async fn handle(request: RequestContext, message: ListGroupsRequest) -> ListGroupsResponse {
    let here = request.service.groups_here(request.version, message).await;
    match here.errors.first() {
        Some(error) => ListGroupsResponse::default().with_error_code(error.code()),
        None => ListGroupsResponse::default().with_groups(here.groups),
    }
}
