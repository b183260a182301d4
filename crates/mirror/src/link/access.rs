//! Plans the changes that copy the source's ACLs and quotas.

use std::collections::{BTreeMap, BTreeSet};

use kafka_client::QuotaEntry;
use metadata::mirrors::MirrorLink;
use metadata::{ClusterImage, access};
use protocol::grpc::v1::{ClientQuotaRecord, CopiedQuota, mirror_change::Change};
use security::quota::{QuotaEntity, QuotaKey};

pub use metadata::access::{acl_from_wire, to_admin_acl};

pub use super::acls::{
    denial_warnings, link_user_warning, plan_acls, revoked_acls, withhold_unlimited_allows,
};

/// Planned changes, and warnings about what they leave out.
#[derive(Debug, Default, PartialEq)]
pub struct AccessPlan {
    /// The changes, in the order in which they must be made.
    pub changes: Vec<Change>,
    /// What is not copied, and why.
    pub warnings: Vec<String>,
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

/// The quotas that the link has created. A failback gives them this cluster's values at the source too.
pub(super) fn copied_quotas(link: &MirrorLink) -> Vec<CopiedQuota> {
    let copied = link.quotas.iter().map(|(entity, key)| CopiedQuota {
        entity: Some(access::entity_to_wire(entity)),
        key: key.as_str().to_owned(),
    });
    copied.collect()
}
