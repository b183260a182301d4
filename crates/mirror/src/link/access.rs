//! Plans the changes that copy the source's ACLs and quotas.

use std::collections::{BTreeMap, BTreeSet};

use metadata::mirrors::MirrorLink;
use metadata::{ClusterImage, access};
use protocol::grpc::v1::{AclRecord, ClientQuotaRecord, mirror_change::Change};
use security::acl::{AclBinding, Operation, Permission, ResourceType};
use security::quota::{QuotaEntity, QuotaKey};

use crate::client::{AclListing, QuotaEntry};

/// Planned changes, and warnings about what they leave out.
#[derive(Debug, Default, PartialEq)]
pub struct AccessPlan {
    /// The changes, in the order in which they must be made.
    pub changes: Vec<Change>,
    /// What is not copied, and why.
    pub warnings: Vec<String>,
}

/// Whether an ACL stops everybody from writing. That is how a Kafka topic is made read-only before a promotion, so it
/// must not follow the producers here.
fn blocks_all_writes(acl: &AclBinding) -> bool {
    (acl.resource_type, acl.operation, acl.permission)
        == (ResourceType::Topic, Operation::Write, Permission::Deny)
        && acl.host == "*"
        && acl.principal.to_string() == "User:*"
}

/// Plans to add the source's ACLs, and to remove those that the link created and the source no longer has.
pub fn plan_acls(image: &ClusterImage, link: &MirrorLink, source: &AclListing) -> AccessPlan {
    // A source without an authorizer says nothing about which ACLs should exist.
    if !source.has_authorizer {
        return AccessPlan::default();
    }
    let mut warnings: Vec<_> = source
        .unsupported
        .iter()
        .map(|acl| format!("an ACL is not copied: {acl}"))
        .collect();
    let (mut wanted, mut on_cluster) = (BTreeSet::new(), 0);
    for acl in &source.bindings {
        if acl.resource_type == ResourceType::Cluster {
            on_cluster += 1;
        } else if blocks_all_writes(acl) {
            warnings.push(format!(
                "an ACL is not copied, because it would stop all producers after the promotion: {acl}"
            ));
        } else {
            wanted.insert(acl);
        }
    }
    if on_cluster > 0 {
        warnings.push(format!(
            "{on_cluster} ACLs on the cluster resource are not copied; add those that you need with `ottla acls add`"
        ));
    }
    let added = wanted.iter().copied().filter(|acl| !image.acls.contains(acl));
    let removed = link.acls.iter().filter(|acl| !wanted.contains(acl));
    let mut changes: Vec<_> = added
        .map(|acl| (acl, false))
        .chain(removed.map(|acl| (acl, true)))
        .collect();
    // The changes may take several requests. In this order, no state in between allows what neither end allows.
    changes.sort_by_key(|&(acl, removed)| match (acl.permission, removed) {
        (Permission::Deny, false) => 0,
        (Permission::Allow, false) => 1,
        (Permission::Allow, true) => 2,
        (Permission::Deny, true) => 3,
    });
    let changes = changes.into_iter().map(|(acl, removed)| {
        let acl = Some(access::acl_to_wire(acl));
        Change::SyncAcl(AclRecord { acl, removed })
    });
    AccessPlan {
        changes: changes.collect(),
        warnings,
    }
}

/// Plans to set the source's quotas, except where this cluster has its own, and to remove those that the link created
/// and the source no longer has.
#[allow(clippy::float_cmp, reason = "the values are copies of each other")]
pub fn plan_quotas(image: &ClusterImage, link: &MirrorLink, source: &[QuotaEntry]) -> AccessPlan {
    let mut wanted: BTreeMap<(QuotaEntity, QuotaKey), Option<f64>> =
        link.quotas.iter().map(|owned| (owned.clone(), None)).collect();
    let mut unknown_keys = BTreeSet::new();
    for entry in source {
        for (key, value) in &entry.values {
            match QuotaKey::from_text(key) {
                Some(key) => drop(wanted.insert((entry.entity.clone(), key), Some(*value))),
                None => drop(unknown_keys.insert(key)),
            }
        }
    }
    let mut plan = AccessPlan::default();
    plan.warnings.extend(
        unknown_keys
            .iter()
            .map(|key| format!("the quota key {key:?} is not supported, and is not copied")),
    );
    let mut kept = 0;
    for (quota, value) in wanted {
        let local = image
            .client_quotas
            .get(&quota.0)
            .and_then(|values| values.get(&quota.1))
            .copied();
        if local == value && value.is_some() {
            continue;
        }
        if local.is_some() && !link.quotas.contains(&quota) {
            kept += 1;
            continue;
        }
        plan.changes.push(Change::SyncQuota(ClientQuotaRecord {
            entity: Some(access::entity_to_wire(&quota.0)),
            key: quota.1.as_str().to_owned(),
            value,
        }));
    }
    if kept > 0 {
        plan.warnings.push(format!(
            "{kept} quotas are not copied, because this cluster has its own values for them"
        ));
    }
    plan
}
