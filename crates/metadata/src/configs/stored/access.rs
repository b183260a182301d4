//! The authorizer's keys, by which one node's file could open the whole cluster. They are stored once for the brokers and once
//! for the controllers.
//!
//! ACLs become *enforced* when the last node returns with an authorizer. From then on a node without one is refused, so no file
//! can end that. Only [`release_records`] does. The other keys are applied only while ACLs are enforced, so that each node can
//! use its own during the rolling restart that turns ACLs on.

use std::collections::BTreeMap;

use protocol::BrokerId;
use protocol::grpc::v1::{FileSettings, MetadataRecord};
use security::Principal;
use security::acl::{Authorizer, NoAclPolicy};

use super::files::{self, Lines};
use super::has_unknown_file;
use super::settings::{ReadBy, StoredSetting};
use crate::configs::node_keys;
use crate::{ClusterImage, ConfigResource, records};

pub(super) const AUTHORIZER: &str = node_keys::AUTHORIZER_CLASS_NAME.name;
pub(super) const ALLOW_EVERYONE: &str = node_keys::ALLOW_EVERYONE_IF_NO_ACL_FOUND.name;
const SUPER_USERS: &str = node_keys::SUPER_USERS.name;
pub(super) const KEYS: [&str; 3] = [AUTHORIZER, ALLOW_EVERYONE, SUPER_USERS];
const ROLES: [ReadBy; 2] = [ReadBy::Brokers, ReadBy::Controllers];

/// The internal key that says whether the brokers must enforce ACLs. `ottla acls disable` sets it to the empty value.
pub const STORED_AUTHORIZER_KEY: &str = "ottla.stored.authorizer.class.name";

/// A node has no authorizer, although its cluster enforces ACLs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "this cluster enforces ACLs, but the configuration of {} {node} has no {AUTHORIZER}, so it would let every client do \
     everything. Give it the {AUTHORIZER} and {SUPER_USERS} of the other nodes. To turn ACLs off, first run `ottla acls disable` \
     while the nodes still have them. If no administrator can log in, see docs/locked-out.md",
    role.noun()
)]
pub struct MissingAuthorizer {
    /// The role in which the node is refused.
    pub role: ReadBy,
    /// The node's id.
    pub node: BrokerId,
}

fn stored<'a>(image: &'a ClusterImage, key: &str, role: ReadBy) -> Option<Lines<'a>> {
    StoredSetting::of_nodes(key, role)?.stored(image).map(Lines)
}

fn has_authorizer(file: Option<Lines<'_>>) -> bool {
    file.is_some_and(|file| file.value(AUTHORIZER).is_some())
}

/// Whether every node with this role must have an authorizer.
pub fn enforces_acls(image: &ClusterImage, role: ReadBy) -> bool {
    // If every broker has run 0.6.0 since the value was stored, ACLs may have been turned off meanwhile.
    let is_rolled_back =
        || !image.brokers.is_empty() && image.brokers.keys().all(|&id| has_unknown_file(image, id));
    let is_stored = |role| has_authorizer(stored(image, AUTHORIZER, role));
    is_stored(ReadBy::Brokers) && is_stored(role) && !is_rolled_back()
}

/// Refuses a node that has this file and would not enforce the cluster's ACLs.
pub fn check_authorizer(
    image: &ClusterImage,
    role: ReadBy,
    node: BrokerId,
    file: &FileSettings,
) -> Result<(), MissingAuthorizer> {
    if enforces_acls(image, role) && !has_authorizer(Some(Lines(&files::to_lines(file, role)))) {
        return Err(MissingAuthorizer { role, node });
    }
    Ok(())
}

/// The stored value of the authorizer once the nodes' files are `all`. `None` if it stays as it is.
pub(super) fn next_authorizer(
    image: &ClusterImage,
    setting: &StoredSetting,
    all: &BTreeMap<BrokerId, Option<Lines<'_>>>,
) -> Option<String> {
    let role = setting.read_by;
    if enforces_acls(image, role) {
        return None;
    }
    let first = *all.values().flatten().next()?;
    let all_have_one =
        |files: &BTreeMap<BrokerId, Option<Lines<'_>>>| files.values().all(|&file| has_authorizer(file));
    // After a release the files still agree. A mere restart must not undo it.
    let is_released = setting.stored(image) == Some("") && all_have_one(&files::all(image, role));
    Some(if all_have_one(all) && !is_released {
        setting.lines_in(first)
    } else {
        String::new()
    })
}

/// The records that let nodes run without an authorizer. With `is_released` false, they undo that: they delete the stored
/// values, so that the files' values replace them.
pub fn release_records(is_released: bool) -> Vec<MetadataRecord> {
    let settings = ROLES
        .iter()
        .filter_map(|&role| StoredSetting::of_nodes(AUTHORIZER, role));
    let value = is_released.then_some("");
    settings
        .map(|setting| records::config_record(&ConfigResource::ClusterDefault, &setting.stored_key(), value))
        .collect()
}

/// Whether this internal key holds one of the authorizer's settings. Changing it needs the same permission as changing ACLs.
pub fn is_stored_access_key(key: &str) -> bool {
    super::is_stored_key(key) && KEYS.iter().any(|name| key.ends_with(name))
}

/// `allow.everyone.if.no.acl.found` for a node with this role whose own file says `own`.
pub fn no_acl_policy(image: &ClusterImage, role: ReadBy, own: NoAclPolicy) -> NoAclPolicy {
    let stored = stored(image, ALLOW_EVERYONE, role).filter(|_| enforces_acls(image, role));
    stored.map_or(own, |stored| match stored.value(ALLOW_EVERYONE) {
        Some(value) if value.eq_ignore_ascii_case("true") => NoAclPolicy::Allow,
        _ => NoAclPolicy::Reject,
    })
}

/// The settings with which a node authorizes clients, if its file gives `own`.
///
/// A super user must be in the node's file, and also in the stored value, in the files of all brokers, or in those of a majority
/// of the controllers. Whoever has those controllers' disks can therefore always get back in, even if other nodes are gone.
pub fn authorizer_in_effect(
    image: &ClusterImage,
    role: ReadBy,
    node: BrokerId,
    own: &Authorizer,
) -> Authorizer {
    // A controller of 0.6.0 has registered this broker, so the stored values have not been compared with its file.
    if !enforces_acls(image, role) || (role == ReadBy::Brokers && has_unknown_file(image, node)) {
        return own.clone();
    }
    let stored = stored(image, SUPER_USERS, role);
    let [brokers, controllers] = ROLES.map(|role| files::all(image, role));
    let is_confirmed = |user: &&Principal| {
        let lists = |file: Lines<'_>| file.principals(SUPER_USERS).any(|name| name == user.as_str());
        let [by_brokers, by_controllers] = [&brokers, &controllers]
            .map(|files| files.values().filter(|file| file.is_some_and(lists)).count());
        // The stored value does not follow files that differ in other names, or whose last dissenter was unregistered.
        let is_on_all_brokers = by_brokers > 0 && by_brokers == brokers.len();
        stored.is_some_and(lists) || is_on_all_brokers || 2 * by_controllers > controllers.len()
    };
    Authorizer {
        super_users: own.super_users.iter().filter(is_confirmed).cloned().collect(),
        without_acl: no_acl_policy(image, role, own.without_acl),
    }
}
