//! Repeats on a link's source, the *peer*, what operators have done here to the copies of its ACLs, quotas and group settings,
//! and to the users that both clusters had.
//!
//! A reversed link adopts only what is equal in both clusters. It would take an outdated original for the peer's own, which would
//! then apply again after the next reversal.

use std::collections::HashMap;

use mirror::link::access::{acl_from_wire, to_admin_acl};
use protocol::ErrorCode;
use protocol::grpc::v1::{
    Acl, AdminAlterConfigsRequest, AdminConfigScope, AlterQuotasRequest, ChangedGroupSetting, CopiedQuota,
    KafkaError, ListQuotasRequest, MirrorLinkDescription, QuotaEntity, RemoveAclsRequest, RemoveUserRequest,
};

use crate::admin::acls::exact_filter;
use crate::admin::{AuthenticatedAdminClient, entity_name, failure, response_of};
use crate::printable::eprint_line;

/// Makes and names the changes, and returns whether the peer has accepted all of them.
pub(super) async fn repeat_on_peer(
    local: &mut AuthenticatedAdminClient,
    peer: &mut AuthenticatedAdminClient,
    link: &MirrorLinkDescription,
) -> anyhow::Result<bool> {
    let acls = revoke_acls(peer, &link.revoked_acls).await?;
    let quotas = overwrite_quotas(local, peer, &link.copied_quotas).await?;
    let groups = overwrite_group_settings(peer, &link.changed_group_settings).await?;
    let users = remove_users(peer, &link.removed_users).await?;
    Ok(acls && quotas && groups && users)
}

async fn remove_users(peer: &mut AuthenticatedAdminClient, removed: &[String]) -> anyhow::Result<bool> {
    let mut is_complete = true;
    for user in removed {
        let request = RemoveUserRequest {
            user: user.clone(),
            mechanisms: Vec::new(),
            is_repeated: true,
        };
        let error = response_of(peer.remove_user(request).await)?.error;
        let is_gone = |error: &KafkaError| error.code == i32::from(ErrorCode::ResourceNotFound.code());
        if !error.as_ref().is_some_and(is_gone) {
            is_complete &= report(&format!("user {user:?} is removed"), error.as_ref());
        }
    }
    Ok(is_complete)
}

async fn revoke_acls(peer: &mut AuthenticatedAdminClient, revoked: &[Acl]) -> anyhow::Result<bool> {
    let mut is_complete = true;
    for acl in revoked {
        let acl = acl_from_wire(acl).map_err(anyhow::Error::msg)?;
        let filter = Some(exact_filter(to_admin_acl(&acl)));
        let response = response_of(peer.remove_acls(RemoveAclsRequest { filter }).await)?;
        match failure(response.error.as_ref()) {
            Some(error) => {
                eprint_line!("warning: the peer keeps an ACL that was revoked here: {acl}: {error}");
                is_complete = false;
            }
            None if response.removed.is_empty() => {}
            None => eprint_line!("revoked on the peer too: {acl}"),
        }
    }
    Ok(is_complete)
}

/// A link does not store the values that it has copied, so the two clusters are compared.
async fn overwrite_quotas(
    local: &mut AuthenticatedAdminClient,
    peer: &mut AuthenticatedAdminClient,
    copied: &[CopiedQuota],
) -> anyhow::Result<bool> {
    if copied.is_empty() {
        return Ok(true);
    }
    let (here, there) = match (quotas(local).await, quotas(peer).await) {
        (Ok(here), Ok(there)) => (here, there),
        (Err(error), _) | (_, Err(error)) => {
            eprint_line!("warning: the peer's quotas may differ, because they cannot be compared: {error:#}");
            return Ok(false);
        }
    };
    let mut is_complete = true;
    for CopiedQuota { entity, key } in copied {
        let id = (entity.clone().unwrap_or_default(), key.clone());
        let value = here.get(&id).copied();
        if value == there.get(&id).copied() {
            continue;
        }
        let request = AlterQuotasRequest {
            entity: entity.clone(),
            set: value.map(|value| (key.clone(), value)).into_iter().collect(),
            remove: value.is_none().then(|| key.clone()).into_iter().collect(),
            validate_only: false,
        };
        let error = response_of(peer.alter_quotas(request).await)?.error;
        let change = format!("quota of {}: {}", entity_name(&id.0), assignment(key, value));
        is_complete &= report(&change, error.as_ref());
    }
    Ok(is_complete)
}

async fn quotas(
    cluster: &mut AuthenticatedAdminClient,
) -> anyhow::Result<HashMap<(QuotaEntity, String), f64>> {
    let listed = response_of(cluster.list_quotas(ListQuotasRequest::default()).await)?;
    let values = listed.quotas.into_iter().flat_map(|quotas| {
        let (entity, values) = (quotas.entity.unwrap_or_default(), quotas.values.into_iter());
        values.map(move |(key, value)| ((entity.clone(), key), value))
    });
    Ok(values.collect())
}

/// A group's keys are changed together, because some are valid only in pairs.
async fn overwrite_group_settings(
    peer: &mut AuthenticatedAdminClient,
    changed: &[ChangedGroupSetting],
) -> anyhow::Result<bool> {
    let mut is_complete = true;
    for settings in changed.chunk_by(|a, b| a.group_id == b.group_id) {
        let group = &settings[0].group_id;
        let mut request = AdminAlterConfigsRequest {
            scope: AdminConfigScope::Group.into(),
            name: group.clone(),
            ..AdminAlterConfigsRequest::default()
        };
        let mut changes = Vec::new();
        for ChangedGroupSetting { key, value, .. } in settings {
            match value {
                Some(value) => drop(request.set.insert(key.clone(), value.clone())),
                None => request.delete.push(key.clone()),
            }
            changes.push(assignment(key, value.as_ref()));
        }
        let error = response_of(peer.admin_alter_configs(request).await)?.error;
        is_complete &= report(
            &format!("group {group:?}: {}", changes.join(", ")),
            error.as_ref(),
        );
    }
    Ok(is_complete)
}

fn assignment(key: &str, value: Option<impl std::fmt::Display>) -> String {
    value.map_or_else(|| format!("{key} is removed"), |value| format!("{key}={value}"))
}

/// Names a change, and returns whether the peer has accepted it.
fn report(change: &str, error: Option<&KafkaError>) -> bool {
    let rejection = failure(error);
    match &rejection {
        Some(why) => eprint_line!("warning: the peer rejects a change that was made here: {change}: {why}"),
        None => eprint_line!("changed on the peer too: {change}"),
    }
    rejection.is_none()
}
