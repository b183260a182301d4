//! Client quotas over gRPC.

use metadata::access::{entity_from_wire, entity_to_wire};
use protocol::ErrorCode;
use protocol::grpc::v1::{
    AdminQuotas, AlterClientQuota, AlterClientQuotasRequest, AlterQuotaValue, AlterQuotasRequest,
    AlterQuotasResponse, ListQuotasRequest, ListQuotasResponse,
};
use tonic::Status;

use super::{refused, timeout};
use broker::service::{CallerScopedBrokerService, QuotaFilter, QuotaFilterComponent, QuotaFilterStrictness};

/// Lists the client quotas of every entity that matches the user, client id or IP address in the request.
pub(super) fn list(
    service: &CallerScopedBrokerService,
    request: ListQuotasRequest,
) -> Result<ListQuotasResponse, Status> {
    let parts = entity_from_wire(&request.entity.unwrap_or_default());
    let filter = QuotaFilter {
        user: parts.user.map(QuotaFilterComponent::Is),
        client_id: parts.client_id.map(QuotaFilterComponent::Is),
        ip: parts.ip.map(QuotaFilterComponent::Is),
        others: QuotaFilterStrictness::May,
    };
    let quotas = service.client_quotas()?;
    let matching = quotas.into_iter().filter(|(entity, _)| filter.matches(entity));
    let quotas = matching.map(|(entity, values)| AdminQuotas {
        entity: Some(entity_to_wire(&entity)),
        values: values
            .into_iter()
            .map(|(key, value)| (key.as_str().to_owned(), value))
            .collect(),
    });
    Ok(ListQuotasResponse {
        quotas: quotas.collect(),
    })
}

/// Sets and removes the client quotas of one entity (a user, client id or IP address).
pub(super) async fn alter(
    service: &CallerScopedBrokerService,
    request: AlterQuotasRequest,
) -> Result<AlterQuotasResponse, Status> {
    let set = request.set.into_iter().map(|(key, value)| AlterQuotaValue {
        key,
        value: Some(value),
    });
    let removed = request
        .remove
        .into_iter()
        .map(|key| AlterQuotaValue { key, value: None });
    let (timeout_ms, deadline) = timeout(None);
    let alter = AlterClientQuotasRequest {
        entries: vec![AlterClientQuota {
            entity: request.entity,
            values: set.chain(removed).collect(),
        }],
        validate_only: request.validate_only,
        timeout_ms,
    };
    let results = service.alter_client_quotas(alter, deadline).await?;
    let unanswered = || {
        refused(
            ErrorCode::UnknownServerError,
            "the controller's response has no result for this quota change",
        )
    };
    Ok(AlterQuotasResponse {
        error: Some(results.into_iter().next().unwrap_or_else(unanswered)),
    })
}
