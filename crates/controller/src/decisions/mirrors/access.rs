//! Copies ACLs and quotas from a link's source. A link changes and removes only those that it owns.
//!
//! It owns what it created, and the ACLs that other links have copied from the same source.
//! After a failback or reversal it also adopts those that equal the source's, because the
//! source's are copies of them, and a revocation there must take effect here.

use metadata::{access, mirrors};
use protocol::grpc::v1::{
    AclRecord, AlterClientQuota, AlterClientQuotasRequest, AlterQuotaValue, ClientQuotaRecord,
};
use security::acl::{Permission, ResourceType};
use security::quota::QuotaKey;

use super::{ChangeResult, LinkDecision, MirrorError};
use crate::decisions::alter_client_quotas;

impl LinkDecision<'_> {
    pub(super) fn sync_acl(self, change: &AclRecord) -> ChangeResult {
        let link = self.running_link()?;
        let acl =
            access::acl_from_wire(&change.acl.clone().unwrap_or_default()).map_err(MirrorError::Invalid)?;
        acl.check()
            .map_err(|error| MirrorError::Invalid(error.to_string()))?;
        if acl.resource_type == ResourceType::Cluster {
            // Such an ACL could lock this cluster's administrators out, or give their rights to the source's.
            return Err(MirrorError::Invalid(
                "ACLs on the cluster resource are not copied".to_owned(),
            ));
        }
        let (is_owned, exists) = (link.acls.contains(&acl), self.image().acls.contains(&acl));
        let mut records = Vec::new();
        let state = &self.image().mirrors;
        let is_copy = state.is_copied_from(&acl, &link.source_cluster_id);
        if change.removed && is_copy {
            let is_needed = acl.permission == Permission::Deny
                && state.links.iter().any(|(name, other)| {
                    name != self.name && other.acls.contains(&acl) && !state.is_complete(name)
                });
            records.extend((exists && !is_needed).then(|| access::remove_acl_record(&acl)));
            records.extend(is_owned.then(|| mirrors::acl_ownership_record(self.name, &acl, true)));
        } else if !change.removed
            && (!exists || (!is_owned && (is_copy || state.has_demoted_topics(self.name))))
        {
            records.extend((!exists).then(|| access::acl_record(&acl)));
            records.push(mirrors::acl_ownership_record(self.name, &acl, false));
        }
        Ok(records)
    }

    pub(super) fn sync_quota(self, change: &ClientQuotaRecord) -> ChangeResult {
        let link = self.running_link()?;
        let entity = change.entity.as_ref().map_or_default(access::entity_from_wire);
        let key = QuotaKey::from_text(&change.key);
        let key = key.ok_or_else(|| MirrorError::Invalid(format!("{:?} is not a quota key", change.key)))?;
        let is_owned = link.quotas.contains(&(entity.clone(), key));
        let local = self
            .image()
            .client_quotas
            .get(&entity)
            .and_then(|values| values.get(&key))
            .copied();
        if !is_owned && (local.is_some() || change.value.is_none()) {
            let adopts = local.is_some()
                && local == change.value
                && self.image().mirrors.has_demoted_topics(self.name);
            let adopted = adopts.then(|| mirrors::quota_ownership_record(self.name, &entity, key, false));
            return Ok(adopted.into_iter().collect());
        }
        let request = AlterClientQuotasRequest {
            entries: vec![AlterClientQuota {
                entity: change.entity.clone(),
                values: vec![AlterQuotaValue {
                    key: change.key.clone(),
                    value: change.value,
                }],
            }],
            ..AlterClientQuotasRequest::default()
        };
        let mut altered = alter_client_quotas(self.view, &request);
        MirrorError::first_of(altered.reply)?;
        if is_owned == change.value.is_none() {
            altered
                .records
                .push(mirrors::quota_ownership_record(self.name, &entity, key, is_owned));
        }
        Ok(altered.records)
    }
}
