//! Two rules that keep data from being more open than its operator believes: a DENY must be able to match, and a copy is
//! protected as its original is. Restores and mirror links share the second.

use security::Principal;
use security::acl::{ANY_NAME, AclBinding, NoAclPolicy, PatternType, Permission, ResourceType};

use crate::ClusterImage;
use crate::access::GROUP_ACLS_IGNORED;

/// Whether `acl` is a DENY for a group. Without the groups claim, it matches nobody.
pub fn denies_group(acl: &AclBinding) -> bool {
    acl.permission == Permission::Deny && acl.principal.is_group()
}

/// Rejects a DENY that could match no request in a cluster whose clients do or do not have groups.
pub fn check_denial(acl: &AclBinding, has_groups: bool) -> Result<(), String> {
    let (principal, name) = (&acl.principal, acl.resource_name.as_str());
    let why = if acl.permission != Permission::Deny {
        return Ok(());
    } else if *principal == Principal::group("*") {
        "the * in Group:* is not a wildcard; to deny every client, use User:*"
    } else if principal.is_group() && !has_groups {
        GROUP_ACLS_IGNORED
    } else if !principal.is_group() && !principal.is_user() {
        "a client's principal begins with User: or Group:, in that spelling"
    } else if acl.has_host_name() {
        "clients are matched by their IP address; give an address or a network instead of the host's name"
    } else if name == ANY_NAME && acl.pattern_type == PatternType::Prefixed {
        "in a prefixed ACL, * is not a wildcard; to deny every name, use a literal ACL for *"
    } else if acl.resource_type == ResourceType::Topic && name != ANY_NAME && name.contains('*') {
        "no topic's name contains *; to deny the topics with a prefix, use a prefixed ACL without the *"
    } else {
        return Ok(());
    };
    Err(format!("{acl} would deny nothing: {why}"))
}

/// What protects the records of a backup, or of a link's source.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OriginalProtection<'a> {
    /// Whether it keeps some clients out.
    pub enforces_acls: bool,
    /// Whether it keeps clients from resources that have no ACL.
    pub closes_unlisted: bool,
    /// The claim by which its ACLs for groups match clients, if they do.
    pub groups_claim: Option<&'a str>,
}

impl OriginalProtection<'_> {
    /// Fails if a copy in this cluster would be more open. `without_acl` is `None` if this cluster has no authorizer, and
    /// `original` names the original in the error.
    pub fn check_copy(
        self,
        original: &str,
        image: &ClusterImage,
        without_acl: Option<NoAclPolicy>,
    ) -> Result<(), String> {
        match (without_acl, self.groups_claim) {
            (None, _) if self.enforces_acls => Err(format!(
                "{original} has ACLs, and this cluster has no authorizer; set authorizer.class.name"
            )),
            (Some(NoAclPolicy::Allow), _) if self.closes_unlisted => Err(format!(
                "this cluster lets everybody use a topic without ACLs, and {original} is not known to do so; remove \
                 allow.everyone.if.no.acl.found=true"
            )),
            (_, Some(claim)) if image.groups_claim().is_none() => Err(format!(
                "{original} has ACLs for the groups in the claim {claim:?}, but {GROUP_ACLS_IGNORED}"
            )),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use security::acl::Operation;

    use super::*;

    #[test]
    fn only_a_denial_that_can_match_is_accepted() {
        for (principal, host, topic, has_groups, hint) in [
            ("User:eve", "10.0.0.0/8", "*", false, None),
            ("Group:interns", "*", "pay", true, None),
            ("Group:interns", "*", "pay", false, Some("ottla.acl.groups.claim")),
            ("Group:*", "*", "pay", true, Some("User:*")),
            ("user:eve", "*", "pay", true, Some("spelling")),
            ("User:eve", "laptop.example", "pay", true, Some("IP address")),
            ("User:eve", "*", "pay-*", true, Some("prefixed")),
        ] {
            let mut acl = AclBinding {
                resource_type: ResourceType::Topic,
                pattern_type: PatternType::Literal,
                resource_name: topic.to_owned(),
                principal: Principal::parse(principal).unwrap(),
                host: host.to_owned(),
                operation: Operation::Read,
                permission: Permission::Deny,
            };
            match (check_denial(&acl, has_groups), hint) {
                (Err(error), Some(hint)) => assert!(error.contains(hint), "{error}"),
                (result, hint) => assert!(result.is_ok() && hint.is_none(), "{acl}: {result:?}"),
            }
            acl.pattern_type = PatternType::Prefixed;
            assert_eq!(
                check_denial(&acl, has_groups).is_ok(),
                hint.is_none() && topic != "*",
                "{acl}"
            );
            acl.permission = Permission::Allow;
            assert_eq!(check_denial(&acl, has_groups), Ok(()));
        }
    }

    #[test]
    fn a_copy_needs_each_protection_that_its_original_has() {
        let open = OriginalProtection::default();
        let with_acls = OriginalProtection {
            enforces_acls: true,
            ..open
        };
        let closed = OriginalProtection {
            closes_unlisted: true,
            ..with_acls
        };
        let with_groups = OriginalProtection {
            groups_claim: Some("groups"),
            ..closed
        };
        let accepted = [open, with_acls, closed, with_groups].map(|original| {
            [None, Some(NoAclPolicy::Allow), Some(NoAclPolicy::Reject)]
                .map(|here| original.check_copy("it", &ClusterImage::default(), here).is_ok())
        });
        assert_eq!(
            accepted,
            [[true; 3], [false, true, true], [false, false, true], [false; 3]]
        );
    }
}
