//! Finds the clients that could read a restored topic, and could not read it when it was deleted.
//!
//! ACLs belong to the name, and are usually removed after the topic or changed for its next user. A deleted topic records only
//! which of them have changed, so that ACLs on all topics are not copied with every deletion.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use security::Principal;
use security::acl::{
    ANY_HOST, ANY_NAME, AclBinding, AclSet, NoAclPolicy, Operation, PatternType, Permission, ResourceType,
};

use super::{RestorableTopic, UndeleteImage};
use crate::ClusterImage;

/// The maximum number of changed ACLs that a deleted topic records. Beyond it, its earlier ACLs are unknown.
const MAX_CHANGED_ACLS: usize = 1_000;
/// The number of new readers that an error names.
const MAX_NAMED_READERS: usize = 20;

fn is_on_all_names(acl: &AclBinding) -> bool {
    acl.pattern_type == PatternType::Literal && acl.resource_name == ANY_NAME
}

fn applies_to(acl: &AclBinding, topic: &str) -> bool {
    acl.resource_type == ResourceType::Topic
        && match acl.pattern_type {
            PatternType::Literal => is_on_all_names(acl) || acl.resource_name == topic,
            PatternType::Prefixed => topic.starts_with(&acl.resource_name),
        }
}

impl UndeleteImage {
    /// Notes that an ACL has been added or removed.
    pub(crate) fn on_acl_changed(&mut self, acl: &AclBinding) {
        let first = if is_on_all_names(acl) {
            ""
        } else {
            &acl.resource_name
        };
        let named = self
            .by_name
            .range::<_, str>((Bound::Included(first), Bound::Unbounded))
            .take_while(|(name, _)| applies_to(acl, name.as_str()));
        for id in named.flat_map(|(_, ids)| ids) {
            let Some(deleted) = self.topics.get_mut(id).map(Arc::make_mut) else {
                continue;
            };
            if let Some(changed) = &mut deleted.changed_acls
                && changed.remove(acl).is_none()
            {
                changed.insert(acl.clone());
            }
            deleted
                .changed_acls
                .take_if(|changed| changed.len() > MAX_CHANGED_ACLS);
        }
    }

    /// Notes that every group may have other members now, so that an ACL for a group no longer tells who could read.
    pub(crate) fn on_groups_claim_changed(&mut self, acls: &AclSet) {
        let for_groups: Vec<_> = acls.iter().filter(|acl| acl.principal.is_group()).collect();
        let ids: Vec<_> = self.topics.keys().copied().collect();
        for id in ids {
            let Some(deleted) = self.topics.get_mut(&id).map(Arc::make_mut) else {
                continue;
            };
            let name = deleted.topic.name.as_str();
            let has_group_acl = for_groups.iter().any(|acl| applies_to(acl, name));
            deleted
                .changed_acls
                .take_if(|changed| has_group_acl || changed.iter().any(|acl| acl.principal.is_group()));
        }
    }
}

impl RestorableTopic {
    /// Whether the ACLs at the deletion are known. A snapshot from an older version lacks them, and a change of the groups
    /// claim changes their meaning.
    pub fn has_known_readers(&self) -> bool {
        self.changed_acls.is_some()
    }

    /// The [`new_readers_of`] the topic, compared with the ACLs at its deletion.
    pub fn new_readers(&self, image: &ClusterImage, without_acl: NoAclPolicy) -> BTreeSet<String> {
        let name = self.topic.name.as_str();
        let then = self
            .changed_acls
            .as_ref()
            .map(|changed| &acls_on(name, image.acls.iter()) ^ &changed.iter().cloned().collect());
        new_readers_of(name, then.as_ref(), image, without_acl)
    }
}

/// Selects the ACLs that apply to a topic's name.
pub fn acls_on(topic: &str, acls: impl IntoIterator<Item = AclBinding>) -> BTreeSet<AclBinding> {
    acls.into_iter().filter(|acl| applies_to(acl, topic)).collect()
}

/// The clients that the ACLs of `image` may allow to read `topic` and that the `earlier` ACLs did not, each as `PRINCIPAL from HOST`.
/// If the earlier ACLs are unknown, these are all readers.
pub fn new_readers_of(
    topic: &str,
    earlier: Option<&BTreeSet<AclBinding>>,
    image: &ClusterImage,
    without_acl: NoAclPolicy,
) -> BTreeSet<String> {
    let now = acls_on(topic, image.acls.iter());
    new_readers(earlier, &now, without_acl, image.groups_claim().is_some())
        .iter()
        .map(|clients| format!("{} from {}", clients.principal, clients.host))
        .collect()
}

/// Lists readers for an error message, which names only the first ones.
pub fn name_readers(readers: &BTreeSet<String>) -> String {
    let mut named: Vec<_> = readers.iter().take(MAX_NAMED_READERS).cloned().collect();
    if readers.len() > named.len() {
        named.push(format!("{} more", readers.len() - named.len()));
    }
    named.join(", ")
}

/// The clients that one ACL matches.
#[derive(Clone, Copy)]
struct Clients<'a> {
    principal: &'a str,
    is_group: bool,
    host: &'a str,
}

impl Clients<'_> {
    const ALL: Self = Self {
        principal: Principal::WILDCARD,
        is_group: false,
        host: ANY_HOST,
    };

    /// Whether one of `rules` matches all these clients. Networks are compared as text, which errs towards a refusal.
    fn are_within(self, rules: &[Self]) -> bool {
        rules.iter().any(|rule| {
            [Principal::WILDCARD, self.principal].contains(&rule.principal)
                && [ANY_HOST, self.host].contains(&rule.host)
        })
    }

    /// Only the identity provider knows a group's members, so a group may overlap with every principal.
    fn may_overlap(self, other: Self, has_groups: bool) -> bool {
        (has_groups && (self.is_group || other.is_group))
            || self.principal == other.principal
            || [self.principal, other.principal].contains(&Principal::WILDCARD)
    }
}

/// The clients that are allowed to read, and those that are denied it.
fn readers(acls: &BTreeSet<AclBinding>, without_acl: NoAclPolicy) -> [Vec<Clients<'_>>; 2] {
    if acls.is_empty() && without_acl == NoAclPolicy::Allow {
        return [vec![Clients::ALL], Vec::new()];
    }
    [Permission::Allow, Permission::Deny].map(|permission| {
        acls.iter()
            .filter(|acl| {
                acl.permission == permission && matches!(acl.operation, Operation::Read | Operation::All)
            })
            .map(|acl| Clients {
                principal: acl.principal.as_str(),
                is_group: acl.principal.is_group(),
                host: &acl.host,
            })
            .collect()
    })
}

fn new_readers<'a>(
    then: Option<&'a BTreeSet<AclBinding>>,
    now: &'a BTreeSet<AclBinding>,
    without_acl: NoAclPolicy,
    has_groups: bool,
) -> Vec<Clients<'a>> {
    let [allowed_then, denied_then] = then.map_or_default(|then| readers(then, without_acl));
    let [allowed, denied] = readers(now, without_acl);
    let granted = allowed
        .iter()
        .filter(|clients| !clients.are_within(&allowed_then));
    let released = denied_then.iter().filter(|clients| {
        allowed
            .iter()
            .any(|&other| clients.may_overlap(other, has_groups))
    });
    granted
        .chain(released)
        .filter(|clients| !clients.are_within(&denied))
        .copied()
        .collect()
}

#[cfg(test)]
mod tests {
    use security::Groups;
    use security::acl::{AclResource, AclSubject, Authorizer};

    use super::*;

    /// Whether each of three users can read from each of two addresses, with each combination of groups.
    fn access(acls: &BTreeSet<AclBinding>, without_acl: NoAclPolicy) -> Vec<bool> {
        let mut set = AclSet::default();
        for acl in acls {
            set.insert(acl);
        }
        let authorizer = Authorizer {
            without_acl,
            ..Authorizer::default()
        };
        let topic = AclResource {
            resource_type: ResourceType::Topic,
            name: "pay",
        };
        let users = ["User:a", "User:b", "User:c"].map(|user| Principal::parse(user).unwrap());
        let groups = [
            Groups::None,
            Groups::Unknown,
            Groups::named(["g"]),
            Groups::named(["g", "h"]),
        ];
        let logins = users
            .iter()
            .flat_map(|user| groups.iter().map(move |groups| (user, groups)));
        let clients = logins.flat_map(|(principal, groups)| {
            [[10, 0, 0, 1], [192, 0, 2, 1]].map(|address| AclSubject {
                principal,
                groups,
                address: address.into(),
            })
        });
        clients
            .map(|client| {
                authorizer
                    .decide(&set, client, Operation::Read, topic)
                    .is_allowed()
            })
            .collect()
    }

    #[test]
    fn every_change_of_the_acls_that_adds_a_reader_is_found() {
        use Operation::{All, Read, Write};
        use PatternType::{Literal, Prefixed};
        use Permission::{Allow, Deny};
        let candidates = [
            (Literal, "pay", "User:a", "*", Read, Allow),
            (Literal, "*", "User:*", "*", All, Allow),
            (Prefixed, "p", "User:b", "10.0.0.0/8", All, Allow),
            (Literal, "pay", "User:b", "*", Write, Allow),
            (Prefixed, "pa", "User:b", "*", All, Deny),
            (Literal, "pay", "User:*", "192.0.2.1", Read, Deny),
            (Literal, "pay", "Group:g", "*", Read, Allow),
            (Literal, "pay", "Group:h", "*", Read, Deny),
        ]
        .map(
            |(pattern_type, name, principal, host, operation, permission)| AclBinding {
                resource_type: ResourceType::Topic,
                pattern_type,
                resource_name: name.to_owned(),
                principal: Principal::parse(principal).unwrap(),
                host: host.to_owned(),
                operation,
                permission,
            },
        );
        let subsets: Vec<BTreeSet<_>> = (0..1 << candidates.len())
            .map(|bits| {
                let chosen = (0..).zip(&candidates).filter(|(index, _)| bits >> index & 1 == 1);
                chosen.map(|(_, acl)| acl.clone()).collect()
            })
            .collect();
        for policy in [NoAclPolicy::Reject, NoAclPolicy::Allow] {
            let results: Vec<_> = subsets.iter().map(|acls| access(acls, policy)).collect();
            for then in subsets.iter().map(Some).chain([None]) {
                let before = then.map_or_else(|| vec![false; 24], |then| access(then, policy));
                for (now, after) in subsets.iter().zip(&results) {
                    let is_found = !new_readers(then, now, policy, true).is_empty();
                    assert!(then != Some(now) || !is_found, "{now:?}");
                    let has_new = after.iter().zip(&before).any(|(after, before)| *after && !before);
                    assert!(is_found || !has_new, "{policy:?}: {then:?} became {now:?}");
                }
            }
        }
    }
}
