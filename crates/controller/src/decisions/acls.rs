//! Creates and deletes ACLs.

use std::collections::BTreeSet;

use metadata::{ClusterImage, access, protection};
use protocol::grpc::v1::{Acl, CreateAclsRequest, DeleteAclsRequest, DeletedAcls, KafkaError};
use security::{
    Principal,
    acl::{AclBinding, AclFilter, AclSet, PatternFilter},
};

use super::{
    AccessControlChangeError, ControllerResult, DecisionContext, kafka_error,
    lockout::{AdminLockoutGuard, is_on_cluster},
    success,
};

/// The maximum number of ACLs, credentials or quotas that one request may change, as in Kafka.
pub const MAX_ACCESS_CHANGES: usize = 10_000;

/// The maximum number of filter-to-ACL comparisons in one request. The controller does nothing else while it compares.
const MAX_COMPARISONS: usize = 20_000_000;

/// Rejects a request that has too many changes.
pub(super) fn check_request(changes: usize) -> Result<(), AccessControlChangeError> {
    if changes > MAX_ACCESS_CHANGES {
        return Err(AccessControlChangeError::TooMany(MAX_ACCESS_CHANGES));
    }
    Ok(())
}

/// Creates ACLs, validating each separately. Creating an existing ACL succeeds, as in Kafka. If the new ACLs on the
/// cluster resource would together lock out the last administrator, all of them are rejected.
pub fn create_acls(
    view: DecisionContext<'_>,
    request: &CreateAclsRequest,
) -> ControllerResult<Vec<KafkaError>> {
    let checked = check_request(request.acls.len());
    let acls = request.acls.iter();
    let acls: Vec<_> = acls
        .map(|requested_change| checked.clone().and_then(|()| valid(requested_change)))
        .map(|acl| acl.and_then(|acl| effective(view.image, acl, request.is_restore)))
        .collect();
    let guard = request.policy.as_ref().map(AdminLockoutGuard::new);
    let lockout = guard.and_then(|guard| guard.check_acls(view.image, acls.iter().flatten(), []).err());
    let mut new_records = BTreeSet::new();
    let results = acls.into_iter().map(|acl| match (acl, &lockout) {
        (Err(error), _) => kafka_error(&error),
        (Ok(acl), _) if view.image.acls.contains(&acl) => success(),
        (Ok(acl), Some(error)) if is_on_cluster(&acl) => kafka_error(error),
        (Ok(acl), _) => {
            new_records.insert(acl);
            success()
        }
    });
    let reply = results.collect();
    ControllerResult {
        records: new_records.iter().map(access::acl_record).collect(),
        reply,
    }
}

fn valid(requested_change: &Acl) -> Result<AclBinding, AccessControlChangeError> {
    let acl = access::acl_from_wire(requested_change).map_err(AccessControlChangeError::Invalid)?;
    match acl.check() {
        Ok(()) => Ok(acl),
        Err(security::acl::InvalidBinding::Host(_)) if acl.has_host_name() => Ok(acl),
        Err(error) => Err(AccessControlChangeError::Invalid(error.to_string())),
    }
}

/// Rejects a new DENY that would deny nothing, because its author would believe the resource to be protected.
fn effective(
    image: &ClusterImage,
    acl: AclBinding,
    is_restore: bool,
) -> Result<AclBinding, AccessControlChangeError> {
    if !is_restore && !image.acls.contains(&acl) {
        protection::check_denial(&acl, image.groups_claim().is_some())
            .map_err(AccessControlChangeError::Invalid)?;
    }
    Ok(acl)
}

/// Deletes the ACLs that match the filters. An ACL that matches two filters appears in both results. If the deletion
/// would lock out the last administrator, every filter that matches an ACL on the cluster resource is rejected and
/// deletes nothing.
pub fn delete_acls(
    view: DecisionContext<'_>,
    request: &DeleteAclsRequest,
) -> ControllerResult<Vec<DeletedAcls>> {
    let filters = request.filters.iter();
    let filters: Vec<_> = filters.map(access::filter_from_wire).collect();
    match find(&view.image.acls, &filters) {
        Ok(mut found) => {
            let guard = request.policy.as_ref().map(AdminLockoutGuard::new);
            let lockout =
                guard.and_then(|guard| guard.check_acls(view.image, [], found.iter().flatten()).err());
            let errors = filters
                .into_iter()
                .zip(&mut found)
                .map(|(filter, acls)| match (filter, &lockout) {
                    (Err(why), _) => kafka_error(&AccessControlChangeError::Invalid(why)),
                    (Ok(_), Some(error)) if acls.iter().any(is_on_cluster) => {
                        acls.clear();
                        kafka_error(error)
                    }
                    (Ok(_), _) => success(),
                });
            let errors: Vec<_> = errors.collect();
            let gone: BTreeSet<&AclBinding> = found.iter().flatten().collect();
            let records = gone.into_iter().map(access::remove_acl_record).collect();
            let results = errors.into_iter().zip(&found).map(|(error, acls)| DeletedAcls {
                error: Some(error),
                acls: acls.iter().map(access::acl_to_wire).collect(),
            });
            ControllerResult {
                reply: results.collect(),
                records,
            }
        }
        Err(error) => {
            let rejected = DeletedAcls {
                error: Some(kafka_error(&error)),
                acls: Vec::new(),
            };
            ControllerResult::unchanged(vec![rejected; filters.len()])
        }
    }
}

/// Finds the ACLs that match each filter. A fully specified filter, which most tools send, needs only a lookup.
fn find(
    acls: &AclSet,
    filters: &[Result<AclFilter, String>],
) -> Result<Vec<Vec<AclBinding>>, AccessControlChangeError> {
    let searches = filters.iter().flatten().filter(|filter| exact(filter).is_none());
    if searches.count().saturating_mul(acls.len()) > MAX_COMPARISONS {
        return Err(AccessControlChangeError::TooManyFilters(acls.len()));
    }
    let mut total = 0;
    let mut found = Vec::with_capacity(filters.len());
    for filter in filters {
        let matching: Vec<_> = match filter {
            Err(_) => Vec::new(),
            Ok(filter) => match exact(filter) {
                Some(acl) => Some(acl).filter(|acl| acls.contains(acl)).into_iter().collect(),
                None => acls
                    .iter()
                    .filter(|acl| filter.matches(acl))
                    .take(MAX_ACCESS_CHANGES + 1)
                    .collect(),
            },
        };
        total += matching.len();
        if total > MAX_ACCESS_CHANGES {
            return Err(AccessControlChangeError::TooMany(MAX_ACCESS_CHANGES));
        }
        found.push(matching);
    }
    Ok(found)
}

/// The only ACL that can match `filter`, if the filter is fully specified.
fn exact(filter: &AclFilter) -> Option<AclBinding> {
    let PatternFilter::Exactly(pattern_type) = filter.pattern else {
        return None;
    };
    Some(AclBinding {
        resource_type: filter.resource_type?,
        pattern_type,
        resource_name: filter.resource_name.clone()?,
        principal: Principal::parse(filter.principal.as_deref()?).ok()?,
        host: filter.host.clone()?,
        operation: filter.operation?,
        permission: filter.permission?,
    })
}
