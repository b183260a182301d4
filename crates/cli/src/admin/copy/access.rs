//! Makes sure that nobody may do more with a copy than with its source.
//!
//! The ACLs are compared rule by rule, because a user's groups and addresses are unknown. A difference that might matter
//! counts as one.

use anyhow::{Context, bail};
use protocol::TopicName;
use protocol::grpc::v1::{
    AddAclsRequest, AdminAcl, AdminAclFilter, DescribePermissionsRequest, ListAclsRequest,
};
use security::Principal;

use super::CopyArgs;
use super::cluster::{Cluster, Topic};
use crate::admin::{OutputFormat, check as succeeded, response_of};

/// The operations that are compared for a new topic. An existing one has its own writers, so only the first is.
const OPERATIONS: [&str; 5] = ["READ", "WRITE", "DELETE", "ALTER", "ALTER_CONFIGS"];
const MAX_NAMED: usize = 5;

/// What decides the access to one topic name.
#[derive(Debug, Default)]
struct TopicAccess {
    /// The ACLs that apply to it.
    acls: Vec<AdminAcl>,
    has_authorizer: bool,
    is_open_without_acls: bool,
    /// The user of this command.
    caller: String,
}

/// Fails if the copy would be more open than the source. Otherwise returns the ACLs that `--acls` adds.
pub(super) async fn check(
    args: &CopyArgs,
    from: &Cluster,
    to: &Cluster,
    source: &Topic,
    name: &TopicName,
    is_new: bool,
) -> anyhow::Result<Vec<AdminAcl>> {
    if args.allow_wider_access && !args.acls {
        return Ok(Vec::new());
    }
    let both = async {
        anyhow::Ok((
            TopicAccess::of(from, &source.name).await?,
            TopicAccess::of(to, name).await?,
        ))
    };
    let (of_source, mut of_copy) = both.await.with_context(|| {
        format!(
            "cannot tell whether the copy is more open than {}: that needs Describe on the cluster. Without --acls, \
             --allow-wider-access copies anyway",
            source.name
        )
    })?;
    let renamed = |acl: &AdminAcl| AdminAcl {
        pattern_type: "LITERAL".to_owned(),
        resource_name: name.to_string(),
        ..acl.clone()
    };
    let mut added = Vec::new();
    for acl in of_source.acls.iter().filter(|_| args.acls).map(renamed) {
        if !of_copy.acls.iter().any(|existing| renamed(existing) == acl) {
            of_copy.acls.push(acl.clone());
            added.push(acl);
        }
    }
    let operations = if is_new { &OPERATIONS[..] } else { &OPERATIONS[..1] };
    let gains = gains(&of_source, &of_copy, operations, from.id != to.id);
    if !gains.is_empty() && !args.allow_wider_access {
        let more = if gains.len() > MAX_NAMED { ", and more" } else { "" };
        let acls = if args.acls {
            ""
        } else {
            "--acls gives it the source's ACLs, "
        };
        bail!(
            "the copy would be more open than {}: {}{more}. {acls}`ottla acls` changes the others, and --allow-wider-access copies anyway",
            source.name,
            gains[..gains.len().min(MAX_NAMED)].join(", ")
        );
    }
    Ok(added)
}

/// Adds the denials first, so that an interruption opens nothing.
pub(super) async fn add(
    cluster: &Cluster,
    acls: Vec<AdminAcl>,
    is_dry_run: bool,
    format: OutputFormat,
) -> anyhow::Result<()> {
    if let Some(first) = acls.first() {
        let verb = if is_dry_run { "would add" } else { "adding" };
        format.print_progress(format_args!(
            "{verb} {} ACLs for {}",
            acls.len(),
            first.resource_name
        ));
    }
    let (denials, allowances): (Vec<_>, Vec<_>) = acls.into_iter().partition(|acl| acl.permission == "DENY");
    for acls in [denials, allowances]
        .into_iter()
        .filter(|acls| !acls.is_empty() && !is_dry_run)
    {
        let response = response_of(cluster.admin().add_acls(AddAclsRequest { acls }).await)?;
        for error in response.error.iter().chain(&response.results) {
            succeeded(Some(error)).context("the source's ACLs cannot be added")?;
        }
    }
    Ok(())
}

impl TopicAccess {
    async fn of(cluster: &Cluster, topic: &TopicName) -> anyhow::Result<Self> {
        let request = DescribePermissionsRequest {
            include_account: true,
            ..DescribePermissionsRequest::default()
        };
        let account = response_of(cluster.admin().describe_permissions(request).await)?.account;
        let account = account.context("the broker does not describe its authorizer")?;
        let mut acls = Vec::new();
        if account.has_authorizer {
            let filter = AdminAclFilter {
                resource_type: "TOPIC".to_owned(),
                pattern_type: "MATCH".to_owned(),
                resource_name: topic.to_string(),
                ..AdminAclFilter::default()
            };
            let listed = response_of(
                cluster
                    .admin()
                    .list_acls(ListAclsRequest { filter: Some(filter) })
                    .await,
            )?;
            succeeded(listed.error.as_ref())?;
            acls = listed.acls;
        }
        Ok(Self {
            acls,
            has_authorizer: account.has_authorizer,
            is_open_without_acls: account.allow_everyone_if_no_acl,
            caller: account.principal,
        })
    }

    /// The principals and hosts that are allowed or denied an operation. Between clusters, a login is a barrier too.
    fn rules(&self, permission: &str, operation: &str, compares_logins: bool) -> Vec<Clients<'_>> {
        let acls = self.acls.iter().filter(|acl| {
            self.has_authorizer
                && acl.permission == permission
                && [operation, "ALL"].contains(&acl.operation.as_str())
        });
        let mut rules: Vec<_> = acls.map(|acl| Clients(&acl.principal, &acl.host)).collect();
        match permission {
            "ALLOW" if !self.has_authorizer || (self.is_open_without_acls && self.acls.is_empty()) => {
                rules.push(Clients(Principal::WILDCARD, "*"));
            }
            "DENY" if compares_logins && self.caller != Principal::ANONYMOUS => {
                rules.push(Clients(Principal::ANONYMOUS, "*"));
            }
            _ => {}
        }
        rules
    }
}

/// The clients with a principal and a host, either of which may stand for many.
#[derive(Clone, Copy, Debug)]
struct Clients<'a>(&'a str, &'a str);

impl Clients<'_> {
    fn is_covered_by(self, rules: &[Clients<'_>]) -> bool {
        rules.iter().any(|rule| {
            (rule.0 == self.0 || rule.0 == Principal::WILDCARD) && (rule.1 == self.1 || rule.1 == "*")
        })
    }

    fn may_overlap(self, other: Clients<'_>) -> bool {
        let is_many = |principal: &str| principal == Principal::WILDCARD || principal.starts_with("Group:");
        let is_network = |host: &str| host == "*" || host.contains('/');
        (self.0 == other.0 || is_many(self.0) || is_many(other.0))
            && (self.1 == other.1 || is_network(self.1) || is_network(other.1))
    }
}

/// Some of those who may use the copy but perhaps not the source, readers first. The caller has to write the copy, and is left out.
fn gains(
    source: &TopicAccess,
    copy: &TopicAccess,
    operations: &[&str],
    compares_logins: bool,
) -> Vec<String> {
    let mut gains = Vec::new();
    for operation in operations {
        let [allowed_before, denied_before, allowed, denied] = [
            (source, "ALLOW"),
            (source, "DENY"),
            (copy, "ALLOW"),
            (copy, "DENY"),
        ]
        .map(|(access, permission)| access.rules(permission, operation, compares_logins));
        for clients in allowed {
            let is_caller = clients.0 == copy.caller && clients.0 != Principal::ANONYMOUS;
            if is_caller || clients.is_covered_by(&denied) {
                continue;
            }
            let lifted = denied_before
                .iter()
                .filter(|denial| denial.may_overlap(clients) && !denial.is_covered_by(&denied));
            let new = (!clients.is_covered_by(&allowed_before)).then_some(clients);
            for Clients(principal, host) in lifted.copied().chain(new) {
                let host = if host == "*" {
                    String::new()
                } else {
                    format!(" from {host}")
                };
                let gain = format!(
                    "{principal}{host} could {}",
                    operation.to_lowercase().replace('_', " ")
                );
                if gains.len() <= MAX_NAMED && !gains.contains(&gain) {
                    gains.push(gain);
                }
            }
        }
    }
    gains
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each rule is `PERMISSION PRINCIPAL OPERATION HOST`.
    fn access(rules: &[&str]) -> TopicAccess {
        let acl = |rule: &&str| {
            let words: Vec<String> = rule.split(' ').map(str::to_owned).collect();
            let [permission, principal, operation, host] = <[String; 4]>::try_from(words).unwrap();
            AdminAcl {
                principal,
                host,
                operation,
                permission,
                ..AdminAcl::default()
            }
        };
        TopicAccess {
            acls: rules.iter().map(acl).collect(),
            has_authorizer: true,
            is_open_without_acls: false,
            caller: "User:me".to_owned(),
        }
    }

    fn readers(source: &TopicAccess, copy: &TopicAccess) -> String {
        gains(source, copy, &["READ"], true).join(", ")
    }

    #[test]
    fn a_new_allowance_or_a_lost_denial_is_a_gain() {
        let (all, ann, team) = (
            "ALLOW User:* READ *",
            "ALLOW User:ann ALL *",
            "ALLOW Group:a READ *",
        );
        let no_ann = "DENY User:ann READ *";
        let cases: [(&[&str], &[&str], &str); _] = [
            (&[all], &[ann], ""),
            (&[ann], &[], ""),
            (&[], &["ALLOW User:me ALL *"], ""),
            (&[all, no_ann], &[all, no_ann], ""),
            (&[], &[ann, no_ann], ""),
            (&[all, "DENY User:bob ALL *"], &[ann], ""),
            (&[], &[ann], "User:ann could read"),
            (&[all, no_ann], &[all], "User:ann could read"),
            (&[team, no_ann], &[team], "User:ann could read"),
            (&["ALLOW User:ann READ 10.0.0.1"], &[ann], "User:ann could read"),
            (
                &[ann, "DENY User:* READ 10.0.0.0/8"],
                &[ann],
                "User:* from 10.0.0.0/8 could read",
            ),
        ];
        for (source, copy, expected) in cases {
            assert_eq!(
                readers(&access(source), &access(copy)),
                expected,
                "{source:?} {copy:?}"
            );
        }
    }

    #[test]
    fn a_topic_without_acls_or_a_cluster_without_logins_can_be_open_to_all() {
        let open = TopicAccess {
            is_open_without_acls: true,
            ..access(&[])
        };
        assert_eq!(
            readers(&access(&["ALLOW User:ann READ *"]), &open),
            "User:* could read"
        );
        let anonymous = TopicAccess {
            caller: Principal::ANONYMOUS.to_owned(),
            ..TopicAccess::default()
        };
        assert_eq!(readers(&open, &anonymous), "User:ANONYMOUS could read");
        assert_eq!(readers(&anonymous, &open), "");
    }
}
