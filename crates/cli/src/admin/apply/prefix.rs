//! `--prefix`: the part of a cluster that one repository manages. The plan sees nothing else, so it changes nothing else.

use security::acl::{AclBinding, Permission, ResourceType};

use super::desired::{DesiredState, QuotaOwner};
use super::plan::{CurrentState, ResourceKind};

const SEPARATORS: [char; 3] = ['.', '-', '_'];

/// The prefixes of the managed names. Without any, everything is managed.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Prefixes<'a>(pub(super) &'a [String]);

impl Prefixes<'_> {
    pub(super) fn has_name(self, name: &str) -> bool {
        self.0.is_empty() || self.0.iter().any(|prefix| name.starts_with(prefix))
    }

    /// The user `search.app` is called `CN=search.app` if it logs in with a certificate.
    fn owns_user(self, name: &str) -> bool {
        self.has_name(name) || self.has_name(without_common_name_key(name))
    }

    /// The team `search.` may also list the user `search`. It does not own that user, because `search-` may list it too.
    fn has_user(self, name: &str) -> bool {
        let bare = without_common_name_key(name);
        let mut teams = self.0.iter().filter_map(|prefix| prefix.strip_suffix(SEPARATORS));
        self.owns_user(name) || (!bare.is_empty() && teams.any(|team| team == bare))
    }

    /// An ACL belongs to the team of its resource, and its principal does not matter. So no two teams share one.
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

    /// Adds a message to `problems` if pruning could delete what belongs to another team or to the platform.
    pub(super) fn check_prunable(self, prune: &[ResourceKind], problems: &mut Vec<String>) {
        if prune.is_empty() {
            return;
        }
        for prefix in self.0.iter().filter(|prefix| !prefix.ends_with(SEPARATORS)) {
            problems.push(format!(
                "--prefix {prefix} may also match other teams' names; to use --prune, end it with '.', '-' or '_'"
            ));
        }
        if !self.0.is_empty() && prune.contains(&ResourceKind::Policies) {
            problems.push(
                "--prune policies with --prefix would delete the policies that limit the team; remove `policies` from --prune"
                    .to_owned(),
            );
        }
    }

    /// Removes what others may have put inside the prefixes, unless the files list it or have just dropped it: policies,
    /// DENY rules, and the user without the separator, with its quotas. So none of it is pruned or counts as drift.
    pub(super) fn hide_unlisted_shared(self, desired: &DesiredState, state: &mut CurrentState) {
        if self.0.is_empty() {
            return;
        }
        state
            .policies
            .retain(|prefix, _| desired.policies.contains_key(prefix));
        state.acls.retain(|acl| {
            acl.permission == Permission::Allow
                || desired.acls.contains_key(acl)
                || desired.dropped_acls.contains(acl)
        });
        state.users.retain(|name, _| {
            self.owns_user(name) || desired.users.contains_key(name) || desired.dropped_users.contains(name)
        });
        state.quotas.retain(|owner, _| {
            owner.0[0].as_deref().is_none_or(|user| self.owns_user(user))
                || desired.quotas.contains_key(owner)
        });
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

fn without_common_name_key(user: &str) -> &str {
    user.strip_prefix("CN=").unwrap_or(user)
}
