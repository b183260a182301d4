//! DescribeAcls, CreateAcls and DeleteAcls (keys 29 to 31), versions 1–3. Changes are forwarded to the active
//! controller. Without an authorizer they return `SECURITY_DISABLED`, which tells ACL synchronization tools that there
//! is nothing to do.

use kafka_protocol::{
    messages::{
        ApiKey, CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse,
        DescribeAclsRequest, DescribeAclsResponse,
        create_acls_request::AclCreation,
        create_acls_response::AclCreationResult,
        delete_acls_request::DeleteAclsFilter,
        delete_acls_response::{DeleteAclsFilterResult, DeleteAclsMatchingAcl},
        describe_acls_response::{AclDescription, DescribeAclsResource},
    },
    protocol::StrBytes,
};
use metadata::access::filter_from_wire;
use protocol::{
    ErrorCode,
    grpc::v1::{self, DeletedAcls, KafkaError},
};
use security::acl::AclBinding;

use crate::api::KafkaApi;
use crate::dispatch::run;
use crate::{RequestContext, admin};
use broker::relay::kafka_error;
use broker::service::ServiceError;

pub(crate) const DESCRIBE: KafkaApi = KafkaApi::new(ApiKey::DescribeAcls, 1, 3, |request, body| {
    run(request, body, describe)
});
pub(crate) const CREATE: KafkaApi = KafkaApi::new(ApiKey::CreateAcls, 1, 3, |request, body| {
    run(request, body, create)
});
pub(crate) const DELETE: KafkaApi = KafkaApi::new(ApiKey::DeleteAcls, 1, 3, |request, body| {
    run(request, body, delete)
});

/// The filter value that matches anything.
const ANY: i8 = 1;

async fn describe(request: RequestContext, message: DescribeAclsRequest) -> DescribeAclsResponse {
    let filter = DeleteAclsFilter::default()
        .with_resource_type_filter(message.resource_type_filter)
        .with_resource_name_filter(message.resource_name_filter)
        .with_pattern_type_filter(message.pattern_type_filter)
        .with_principal_filter(message.principal_filter)
        .with_host_filter(message.host_filter)
        .with_operation(message.operation)
        .with_permission_type(message.permission_type);
    // Authorize first, so that an unauthorized caller does not even see filter errors.
    let found = request.service.acls().map_err(|error| admin::failure(&error));
    let found = found.and_then(|acls| {
        let filter = filter_from_wire(&filter_to_wire(filter));
        let filter = filter.map_err(|why| admin::rejection(ErrorCode::InvalidRequest, why))?;
        Ok(acls.iter().filter(|acl| filter.matches(acl)).collect::<Vec<_>>())
    });
    match found {
        Ok(acls) => {
            let of_one_resource = |one: &AclBinding, other: &AclBinding| pattern(one) == pattern(other);
            let resources = acls.chunk_by(of_one_resource).map(resource);
            DescribeAclsResponse::default().with_resources(resources.collect())
        }
        Err((code, text)) => DescribeAclsResponse::default()
            .with_error_code(code)
            .with_error_message(text),
    }
}

fn pattern(acl: &AclBinding) -> (i8, i8, &str) {
    (
        acl.resource_type.code(),
        acl.pattern_type.code(),
        &acl.resource_name,
    )
}

/// Builds the entry for ACLs that share one resource.
fn resource(acls: &[AclBinding]) -> DescribeAclsResource {
    let (resource_type, pattern_type, name) = pattern(&acls[0]);
    let acls = acls.iter().map(|acl| {
        AclDescription::default()
            .with_principal(StrBytes::from_string(acl.principal.to_string()))
            .with_host(StrBytes::from_string(acl.host.clone()))
            .with_operation(acl.operation.code())
            .with_permission_type(acl.permission.code())
    });
    DescribeAclsResource::default()
        .with_resource_type(resource_type)
        .with_pattern_type(pattern_type)
        .with_resource_name(StrBytes::from_string(name.to_owned()))
        .with_acls(acls.collect())
}

async fn create(request: RequestContext, message: CreateAclsRequest) -> CreateAclsResponse {
    let (timeout_ms, deadline) = admin::deadline(admin::DEFAULT_REQUEST_TIMEOUT_MS);
    let count = message.creations.len();
    let create = v1::CreateAclsRequest {
        acls: message.creations.into_iter().map(to_wire).collect(),
        timeout_ms,
        policy: None,
        is_restore: false,
    };
    let results = match request.service.create_acls(create, deadline).await {
        Ok(results) => results.into_iter().map(created).collect(),
        Err(error) => vec![created(rejection(&error)); count],
    };
    CreateAclsResponse::default().with_results(results)
}

fn created(error: KafkaError) -> AclCreationResult {
    let (code, text) = admin::outcome(Some(error));
    let result = AclCreationResult::default().with_error_code(code);
    match text {
        Some(text) => result.with_error_message(Some(text)),
        // As in Kafka, the message is empty rather than null.
        None => result,
    }
}

async fn delete(request: RequestContext, message: DeleteAclsRequest) -> DeleteAclsResponse {
    let (timeout_ms, deadline) = admin::deadline(admin::DEFAULT_REQUEST_TIMEOUT_MS);
    let count = message.filters.len();
    let delete = v1::DeleteAclsRequest {
        filters: message.filters.into_iter().map(filter_to_wire).collect(),
        timeout_ms,
        policy: None,
    };
    let results = match request.service.delete_acls(delete, deadline).await {
        Ok(results) => results,
        Err(error) => {
            let rejected = DeletedAcls {
                error: Some(rejection(&error)),
                acls: Vec::new(),
            };
            vec![rejected; count]
        }
    };
    DeleteAclsResponse::default().with_filter_results(results.into_iter().map(deleted).collect())
}

fn deleted(result: DeletedAcls) -> DeleteAclsFilterResult {
    let (code, text) = admin::outcome(result.error);
    let acls = result.acls.into_iter().map(|acl| {
        DeleteAclsMatchingAcl::default()
            .with_resource_type(number(acl.resource_type))
            .with_resource_name(StrBytes::from_string(acl.resource_name))
            .with_pattern_type(number(acl.pattern_type))
            .with_principal(StrBytes::from_string(acl.principal))
            .with_host(StrBytes::from_string(acl.host))
            .with_operation(number(acl.operation))
            .with_permission_type(number(acl.permission))
    });
    DeleteAclsFilterResult::default()
        .with_error_code(code)
        .with_error_message(text)
        .with_matching_acls(acls.collect())
}

/// Narrows an enum code. An out-of-range code becomes 0, Kafka's `UNKNOWN`.
fn number(code: i32) -> i8 {
    i8::try_from(code).unwrap_or(0)
}

fn rejection(error: &ServiceError) -> KafkaError {
    kafka_error(error.code(), error.to_string())
}

fn to_wire(acl: AclCreation) -> v1::Acl {
    v1::Acl {
        resource_type: acl.resource_type.into(),
        pattern_type: acl.resource_pattern_type.into(),
        resource_name: acl.resource_name.to_string(),
        principal: acl.principal.to_string(),
        host: acl.host.to_string(),
        operation: acl.operation.into(),
        permission: acl.permission_type.into(),
    }
}

fn filter_to_wire(filter: DeleteAclsFilter) -> v1::AclFilter {
    let unless_any = |code: i8| (code != ANY).then_some(i32::from(code));
    let text = |text: Option<StrBytes>| text.map(|text| text.to_string());
    v1::AclFilter {
        resource_type: unless_any(filter.resource_type_filter),
        pattern_type: filter.pattern_type_filter.into(),
        resource_name: text(filter.resource_name_filter),
        principal: text(filter.principal_filter),
        host: text(filter.host_filter),
        operation: unless_any(filter.operation),
        permission: unless_any(filter.permission_type),
    }
}
