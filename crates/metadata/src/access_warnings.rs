//! Warnings about ACLs, quotas and users that are valid, but probably do not mean what the operator intended.

use std::collections::BTreeSet;

use protocol::grpc::v1::AdminAcl;
use security::Principal;

use crate::access::GROUP_ACLS_IGNORED;

const PRINCIPAL_TYPES: [&str; 2] = ["User", "Group"];

/// Whether `principal` has the type `Group`.
pub fn is_group(principal: &str) -> bool {
    Principal::parse(principal).is_ok_and(|parsed| parsed.is_group())
}

/// The distinct warnings for the principals and resource names of these ACLs.
pub fn for_acls(acls: &[AdminAcl]) -> BTreeSet<String> {
    let warnings = acls
        .iter()
        .flat_map(|acl| [for_principal(&acl.principal), for_resource_name(acl)]);
    warnings.flatten().collect()
}

/// The warning for the ACLs of groups. `group_acls_apply` tells whether the cluster knows the groups of its clients.
pub fn for_groups(acls: &[AdminAcl], group_acls_apply: bool) -> Option<&'static str> {
    let mut of_groups = acls.iter().filter(|acl| is_group(&acl.principal));
    if group_acls_apply {
        of_groups.any(|acl| acl.permission.eq_ignore_ascii_case("deny")).then_some(
            "a DENY for a group also applies to logins whose groups are unknown, such as a service account's OAuth token \
             without the groups claim",
        )
    } else {
        of_groups.next().map(|_| GROUP_ACLS_IGNORED)
    }
}

/// The warning for a principal that has stray spaces, or whose type is misspelt or repeated.
pub fn for_principal(principal: &str) -> Option<String> {
    let (kind, name) = principal.split_once(':')?;
    let trimmed = format!("{}:{}", kind.trim(), name.trim());
    if trimmed != principal {
        return Some(format!(
            "the spaces in {principal:?} are part of the principal; did you mean {trimmed}?"
        ));
    }
    if principal == "Group:*" {
        return Some("the * in Group:* is not a wildcard; to match every client, use User:*".to_owned());
    }
    if let Some((inner, bare)) = split_type(name) {
        return Some(format!(
            "{principal} matches only a login whose name is {name:?}; did you mean {inner}:{bare}?"
        ));
    }
    let (known, _) = split_type(principal)?;
    (kind != known).then(|| {
        format!(
            "{principal} matches no client, because principals are case-sensitive; did you mean {known}:{name}?"
        )
    })
}

/// The warning for a quota's user whose name looks like a principal. It is no error, because a name may contain a colon.
pub fn for_quota_user(user: &str) -> Option<String> {
    let advice = match split_type(user)? {
        ("Group", _) => {
            "quotas know no groups, so set one for each member, or a default for all users".to_owned()
        }
        (_, name) => format!("quotas name a user without its type, as in {name:?}"),
    };
    Some(format!(
        "this quota applies only to a user whose name is {user:?}; {advice}"
    ))
}

/// The warning for a new user whose name looks like a principal, or has stray spaces.
pub fn for_user(user: &str) -> Option<String> {
    let meant = split_type(user).map_or(user, |(_, name)| name).trim();
    (meant != user).then(|| {
        format!(
            "this user must log in as {user:?}, and ACLs must name it \"User:{user}\"; did you mean {meant}?"
        )
    })
}

/// The principal type with which `text` begins in any case, and the rest of it.
fn split_type(text: &str) -> Option<(&'static str, &str)> {
    let (kind, name) = text.split_once(':')?;
    let mut known = PRINCIPAL_TYPES.into_iter();
    Some((known.find(|known| kind.eq_ignore_ascii_case(known))?, name))
}

fn for_resource_name(acl: &AdminAcl) -> Option<String> {
    let name = &acl.resource_name;
    match name.strip_suffix('*')? {
        "" => acl.pattern_type.eq_ignore_ascii_case("prefixed").then(|| {
            "the * is not a wildcard in a prefix; to match every name, use it as a literal name".to_owned()
        }),
        prefix => Some(format!(
            "the * in {name:?} is not a wildcard; to match every name that begins with {prefix:?}, add a prefixed ACL for that \
             text"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn warnings(principal: &str, name: &str) -> Vec<String> {
        let acl = AdminAcl {
            principal: principal.to_owned(),
            resource_name: name.to_owned(),
            ..AdminAcl::default()
        };
        Vec::from_iter(for_acls(&[acl.clone(), acl]))
    }

    #[test]
    fn only_likely_mistakes_in_an_acl_get_a_warning() {
        assert!(warnings("User:*", "*").is_empty() && warnings("Group:ops", "orders").is_empty());
        assert!(warnings("User:system:serviceaccount:shop:app", "t").is_empty());
        assert!(warnings("User: a", "t")[0].ends_with("User:a?"));
        assert!(warnings("User:User:a", "t")[0].ends_with("mean User:a?"));
        assert!(warnings("group:ops", "t")[0].ends_with("Group:ops?"));
        assert!(warnings("Group:*", "t")[0].ends_with("User:*"));
        let found = warnings("user:alice", "orders-*");
        assert_eq!(found.len(), 2);
        assert!(found[0].contains(r#"begins with "orders-""#) && found[1].contains("User:alice?"));
    }

    #[test]
    fn a_principal_in_place_of_a_users_name_gets_a_warning() {
        assert!(for_quota_user("Group:payments").unwrap().contains("no groups"));
        assert!(
            for_quota_user("User:alice")
                .unwrap()
                .ends_with(r#"as in "alice""#)
        );
        assert!(for_user("User:bob").unwrap().ends_with("mean bob?"));
        let name = "system:serviceaccount:shop:app";
        assert_eq!((for_quota_user(name), for_user(name)), (None, None));
    }
}
