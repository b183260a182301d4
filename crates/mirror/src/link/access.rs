//! Plans the changes that copy the source's ACLs and quotas.

use std::collections::{BTreeMap, BTreeSet};

use metadata::{ClusterImage, access};
use protocol::grpc::v1::{AclRecord, ClientQuotaRecord, mirror_change::Change};
use security::acl::{AclBinding, Operation, PatternType, Permission, ResourceType};
use security::quota::{QuotaEntity, QuotaKey};

use super::LinkSelection;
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

/// Whether an ACL names one topic or group that the link does not copy. It would apply to this cluster's own.
fn is_for_another_resource(
    image: &ClusterImage,
    link: &str,
    selection: &LinkSelection,
    acl: &AclBinding,
) -> bool {
    let name = acl.resource_name.as_str();
    match acl.resource_type {
        _ if acl.pattern_type != PatternType::Literal || name == "*" => false,
        ResourceType::Topic => match image.topic(name) {
            Some(topic) => image
                .mirrors
                .topics
                .get(&topic.id)
                .is_none_or(|mirror| mirror.link != link),
            None => !selection.has_topic(name),
        },
        ResourceType::Group => !selection.has_group(name),
        _ => false,
    }
}

/// Warns about the copied wildcard and prefix ACLs that also apply to this cluster's own topics.
fn own_topic_warnings(image: &ClusterImage, copied: &BTreeSet<&AclBinding>) -> Vec<String> {
    let own = image
        .topics
        .values()
        .filter(|topic| !topic.name.is_internal() && !image.mirrors.topics.contains_key(&topic.id));
    let own: BTreeSet<&str> = own.map(|topic| topic.name.as_str()).collect();
    let warnings = copied.iter().filter_map(|acl| {
        let prefix = match (acl.resource_type, acl.pattern_type) {
            (ResourceType::Topic, PatternType::Prefixed) => acl.resource_name.as_str(),
            (ResourceType::Topic, _) if acl.resource_name == "*" => "",
            _ => return None,
        };
        let topic = own
            .range(prefix..)
            .next()
            .filter(|name| name.starts_with(prefix))?;
        Some(format!(
            "a copied ACL also applies to this cluster's own topic {topic}: {acl}"
        ))
    });
    warnings.collect()
}

/// Plans to add the source's ACLs, and to remove those that the link owns and the source no longer has.
pub fn plan_acls(
    image: &ClusterImage,
    name: &str,
    selection: &LinkSelection,
    source: &AclListing,
) -> AccessPlan {
    // A source without an authorizer says nothing about which ACLs should exist.
    let Some(link) = image.mirrors.links.get(name).filter(|_| source.has_authorizer) else {
        return AccessPlan::default();
    };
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
        } else if !is_for_another_resource(image, name, selection, acl) {
            wanted.insert(acl);
        }
    }
    if on_cluster > 0 {
        warnings.push(format!(
            "{on_cluster} ACLs on the cluster resource are not copied; add those that you need with `ottla acls add`"
        ));
    }
    warnings.extend(own_topic_warnings(image, &wanted));
    let adopts = image.mirrors.has_demoted_topics(name);
    let is_missing = |acl: &&AclBinding| !image.acls.contains(acl) || (adopts && !link.acls.contains(*acl));
    let added = wanted.iter().copied().filter(is_missing);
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
pub fn plan_quotas(image: &ClusterImage, name: &str, source: &[QuotaEntry]) -> AccessPlan {
    let Some(link) = image.mirrors.links.get(name) else {
        return AccessPlan::default();
    };
    let adopts = image.mirrors.has_demoted_topics(name);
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
        let (is_owned, is_equal) = (link.quotas.contains(&quota), local == value && value.is_some());
        if is_equal && (is_owned || !adopts) {
            continue;
        }
        if local.is_some() && !is_owned && !is_equal {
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
