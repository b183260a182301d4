//! ACL administration over gRPC. The messages use names instead of Kafka's numeric codes.

use std::net::{IpAddr, Ipv4Addr};

use metadata::access::{acl_from_wire, acl_to_wire, filter_to_wire, to_admin_acl};
use protocol::ErrorCode;
use protocol::grpc::v1::{
    AddAclsRequest, AddAclsResponse, AdminAcl, AdminAclFilter, CreateAclsRequest, DeleteAclsRequest,
    ExplainAccessRequest, ExplainAccessResponse, KafkaError, ListAclsRequest, ListAclsResponse,
    RemoveAclsRequest, RemoveAclsResponse,
};
use security::acl::{
    ANY_HOST, AclBinding, AclFilter, AclResource, AclSubject, Operation, PatternFilter, PatternType,
    Permission, ResourceType,
};
use security::{Groups, Principal};
use tonic::Status;

use super::{refused, timeout};
use broker::service::{CallerScopedBrokerService, ServiceError};

/// Lists the ACLs that match the request's filter.
pub(super) fn list(
    service: &CallerScopedBrokerService,
    request: ListAclsRequest,
) -> Result<ListAclsResponse, Status> {
    let filter = filter(request.filter.unwrap_or_default())?;
    let acls = match service.acls() {
        Ok(acls) => acls,
        Err(error) => {
            return Ok(ListAclsResponse {
                error: Some(to_response_error(&error)?),
                ..ListAclsResponse::default()
            });
        }
    };
    let matching = acls.iter().filter(|acl| filter.matches(acl));
    Ok(ListAclsResponse {
        error: None,
        acls: matching.map(|acl| to_admin_acl(&acl)).collect(),
        group_acls_apply: service.group_acls_apply(),
    })
}

/// Adds ACLs. Each one succeeds or fails independently.
pub(super) async fn add(
    service: &CallerScopedBrokerService,
    request: AddAclsRequest,
) -> Result<AddAclsResponse, Status> {
    let acls = request.acls.into_iter().map(binding);
    let acls: Vec<_> = acls.collect::<Result<_, Status>>()?;
    // The controller stores host names for Kafka's tools. Such an ACL never matches, so this API rejects it.
    let sent = acls.iter().filter(|acl| !acl.has_host_name());
    let (timeout_ms, deadline) = timeout(None);
    let create = CreateAclsRequest {
        acls: sent.map(acl_to_wire).collect(),
        timeout_ms,
        policy: None,
        is_restore: false,
    };
    let (error, results) = match service.create_acls(create, deadline).await {
        Ok(results) => {
            let mut results = results.into_iter();
            let merged = acls.iter().filter_map(|acl| match acl.check() {
                Err(error) if acl.has_host_name() => Some(KafkaError {
                    code: ErrorCode::InvalidRequest.code().into(),
                    message: error.to_string(),
                }),
                _ => results.next(),
            });
            (None, merged.collect())
        }
        Err(error) => (Some(to_response_error(&error)?), Vec::new()),
    };
    Ok(AddAclsResponse {
        error,
        results,
        group_acls_apply: service.group_acls_apply(),
    })
}

/// Removes the ACLs that match the request's filter.
pub(super) async fn remove(
    service: &CallerScopedBrokerService,
    request: RemoveAclsRequest,
) -> Result<RemoveAclsResponse, Status> {
    let filter = filter(request.filter.unwrap_or_default())?;
    let (timeout_ms, deadline) = timeout(None);
    let delete = DeleteAclsRequest {
        filters: vec![filter_to_wire(&filter)],
        timeout_ms,
        policy: None,
    };
    let removed = match service.delete_acls(delete, deadline).await {
        Ok(removed) => removed.into_iter().next().unwrap_or_default(),
        Err(error) => {
            return Ok(RemoveAclsResponse {
                error: Some(to_response_error(&error)?),
                removed: Vec::new(),
            });
        }
    };
    let acls = removed.acls.iter().map(acl_from_wire);
    let acls = acls.collect::<Result<Vec<_>, _>>().map_err(Status::internal)?;
    Ok(RemoveAclsResponse {
        error: removed.error,
        removed: acls.iter().map(to_admin_acl).collect(),
    })
}

/// Explains whether a principal may perform an operation, and why.
pub(super) fn explain(
    service: &CallerScopedBrokerService,
    request: &ExplainAccessRequest,
) -> Result<ExplainAccessResponse, Status> {
    let resource = AclResource {
        resource_type: resource_type(&request.resource_type)?,
        name: &request.resource_name,
    };
    let (operation, groups) = (operation(&request.operation)?, groups(request)?);
    let explained =
        if request.principal.is_empty() && request.host.is_empty() && matches!(groups, Groups::None) {
            service.explain_own(operation, resource)
        } else {
            let groups = if service.group_acls_apply() {
                groups
            } else {
                Groups::None
            };
            let client = AclSubject {
                principal: &principal(&request.principal)?,
                groups: &groups,
                address: match request.host.as_str() {
                    "" => Ipv4Addr::LOCALHOST.into(),
                    host => address(host)?,
                },
            };
            service.explain(client, operation, resource)
        };
    match explained {
        Ok(explained) => Ok(ExplainAccessResponse {
            error: None,
            allowed: explained.is_allowed,
            reason: explained.reason.to_owned(),
            acl: explained.acl.as_ref().map(to_admin_acl),
            group_acls_apply: service.group_acls_apply(),
        }),
        Err(error) => Ok(ExplainAccessResponse {
            error: Some(to_response_error(&error)?),
            ..ExplainAccessResponse::default()
        }),
    }
}

fn groups(request: &ExplainAccessRequest) -> Result<Groups, Status> {
    match (request.groups.as_slice(), request.unknown_groups) {
        ([], false) => Ok(Groups::None),
        ([], true) => Ok(Groups::Unknown),
        (names, false) => Ok(Groups::named(names.iter().map(String::as_str))),
        (_, true) => Err(Status::invalid_argument(
            "set either groups or unknown_groups, not both",
        )),
    }
}

/// Maps `SECURITY_DISABLED` to an error in the response body, and any other error to a gRPC status.
fn to_response_error(error: &ServiceError) -> Result<KafkaError, Status> {
    match error.code() {
        code @ ErrorCode::SecurityDisabled => Ok(refused(code, error.to_string())),
        _ => Err(error.clone().into()),
    }
}

fn binding(acl: AdminAcl) -> Result<AclBinding, Status> {
    let or = |text: String, otherwise: &str| {
        if text.is_empty() {
            otherwise.to_owned()
        } else {
            text
        }
    };
    Ok(AclBinding {
        resource_type: resource_type(&acl.resource_type)?,
        pattern_type: pattern_type(&or(acl.pattern_type, PatternType::Literal.as_str()))?,
        resource_name: acl.resource_name,
        principal: principal(&acl.principal)?,
        host: or(acl.host, ANY_HOST),
        operation: operation(&acl.operation)?,
        permission: permission(&or(acl.permission, Permission::Allow.as_str()))?,
    })
}

fn filter(filter: AdminAclFilter) -> Result<AclFilter, Status> {
    fn parse_if_not_empty<T>(text: &str, read: fn(&str) -> Result<T, Status>) -> Result<Option<T>, Status> {
        (!text.is_empty()).then(|| read(text)).transpose()
    }
    let some = |text: String| Some(text).filter(|text| !text.is_empty());
    Ok(AclFilter {
        resource_type: parse_if_not_empty(&filter.resource_type, resource_type)?,
        pattern: match filter.pattern_type.as_str() {
            "" => PatternFilter::Any,
            word if word.eq_ignore_ascii_case("match") => PatternFilter::Match,
            word => PatternFilter::Exactly(pattern_type(word)?),
        },
        resource_name: some(filter.resource_name),
        principal: some(filter.principal),
        host: some(filter.host),
        operation: parse_if_not_empty(&filter.operation, operation)?,
        permission: parse_if_not_empty(&filter.permission, permission)?,
    })
}

fn principal(text: &str) -> Result<Principal, Status> {
    Principal::parse(text).map_err(|error| Status::invalid_argument(error.to_string()))
}

fn address(text: &str) -> Result<IpAddr, Status> {
    text.parse()
        .map_err(|_| Status::invalid_argument(format!("{text:?} is not an IP address")))
}

/// Defines parsers for enum names. Their errors list the valid names.
macro_rules! words {
    ($($name:ident: $word:ty, $what:literal;)*) => {
        $(fn $name(text: &str) -> Result<$word, Status> {
            <$word>::from_text(text).ok_or_else(|| {
                let known: Vec<_> = <$word>::ALL_WORDS.iter().map(|word| word.as_str()).collect();
                let known = known.join(", ");
                Status::invalid_argument(format!("{text:?} is not a valid ACL {}; expected one of {known}", $what))
            })
        })*
    };
}

words! {
    resource_type: ResourceType, "resource type";
    pattern_type: PatternType, "pattern type";
    operation: Operation, "operation";
    permission: Permission, "permission";
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn omitted_fields_default_in_an_acl_and_match_anything_in_a_filter() {
        let acl = AdminAcl {
            resource_type: "topic".to_owned(),
            resource_name: "orders".to_owned(),
            principal: "User:alice".to_owned(),
            operation: "describe-configs".to_owned(),
            ..AdminAcl::default()
        };
        let added = binding(acl.clone()).expect("words");
        let expected = "ALLOW User:alice DESCRIBE_CONFIGS on TOPIC \"orders\" (LITERAL) from *";
        assert_eq!(added.to_string(), expected);
        assert_eq!(binding(to_admin_acl(&added)).expect("our own words"), added);
        assert_eq!(
            filter(AdminAclFilter::default()).expect("nothing"),
            AclFilter::ALL
        );

        let wrong = AdminAcl {
            operation: "look".to_owned(),
            ..acl
        };
        let refused = binding(wrong).expect_err("no operation");
        assert!(
            refused.message().contains("\"look\"") && refused.message().contains("DESCRIBE"),
            "{refused}"
        );
    }
}
