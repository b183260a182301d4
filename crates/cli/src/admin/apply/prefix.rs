//! `--prefix`: the part of a cluster that one repository manages. The plan sees nothing else, so it changes nothing else.

use security::acl::{AclBinding, ResourceType};

use super::desired::{DesiredState, QuotaOwner};
use super::plan::CurrentState;

/// The prefixes of the managed names. Without any, everything is managed.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Prefixes<'a>(pub(super) &'a [String]);

impl Prefixes<'_> {
    pub(super) fn has_name(self, name: &str) -> bool {
        self.0.is_empty() || self.0.iter().any(|prefix| name.starts_with(prefix))
    }

    /// The team `search.` also has the user `search`.
    fn has_user(self, name: &str) -> bool {
        let mut teams = self
            .0
            .iter()
            .filter_map(|prefix| prefix.strip_suffix(['.', '-', '_']));
        self.has_name(name) || (!name.is_empty() && teams.any(|team| team == name))
    }

    /// An ACL belongs to the team of its resource, whoever its principal is. So no two teams share one.
    fn has_acl(self, acl: &AclBinding) -> bool {
        self.0.is_empty()
            || (acl.resource_type != ResourceType::Cluster
                && acl.resource_name != "*"
                && self.has_name(&acl.resource_name))
    }

    fn has_quota(self, owner: &QuotaOwner) -> bool {
        match &owner.0 {
            [Some(user), _, None] => self.has_user(user),
            [None, Some(client_id), None] => self.has_name(client_id),
            _ => self.0.is_empty(),
        }
    }

    /// Adds a message to `problems` for each entry of the files that is outside the prefixes.
    pub(super) fn check(self, desired: &DesiredState, problems: &mut Vec<String>) {
        let mut report = |at: &str, what: String| {
            let prefixes = self.0.join(", ");
            problems.push(format!(
                "{at}: {what} is outside --prefix {prefixes}; move it to the files of its owner"
            ));
        };
        for (name, topic) in desired.topics.iter().filter(|(name, _)| !self.has_name(name)) {
            report(&topic.at, format!("topic {name:?}"));
        }
        for (kind, entries) in [("group", &desired.groups), ("policy", &desired.policies)] {
            for (name, (at, _)) in entries.iter().filter(|(name, _)| !self.has_name(name)) {
                report(at, format!("{kind} {name:?}"));
            }
        }
        for (name, user) in desired.users.iter().filter(|(name, _)| !self.has_user(name)) {
            report(&user.at, format!("user {name:?}"));
        }
        for (acl, at) in desired.acls.iter().filter(|(acl, _)| !self.has_acl(acl)) {
            report(at, format!("the resource of the ACL {acl}"));
        }
        for (owner, (at, _)) in desired.quotas.iter().filter(|(owner, _)| !self.has_quota(owner)) {
            report(at, format!("the quota of {owner}"));
        }
    }

    /// Removes everything that is outside the prefixes.
    pub(super) fn restrict(self, state: &mut CurrentState) {
        state.topics.retain(|name, _| self.has_name(name));
        state.groups.retain(|name, _| self.has_name(name));
        state.policies.retain(|prefix, _| self.has_name(prefix));
        state.users.retain(|name, _| self.has_user(name));
        state.acls.retain(|acl| self.has_acl(acl));
        state.quotas.retain(|owner, _| self.has_quota(owner));
    }
}
