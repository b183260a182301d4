//! `ottla acls remove`, which can select exactly the ACLs that `ottla acls add` has created.

use std::collections::BTreeSet;
use std::process::ExitCode;

use anyhow::ensure;
use protocol::grpc::v1::{AdminAcl, AdminAclFilter, ListAclsRequest, RemoveAclsRequest};
use security::acl::{PatternType, Permission};

use super::{ResourceListArgs, print, sentence};
use crate::admin::{AuthenticatedAdminClient, ConnectionArgs, OutputFormat, check, response_of};
use crate::printable::eprint_line;

/// Arguments of `ottla acls remove`. An option that is left out matches every value.
#[derive(Debug, clap::Args)]
pub(super) struct RemoveArgs {
    /// Only for this principal, such as User:alice.
    #[arg(long = "principal", value_name = "PRINCIPAL")]
    principals: Vec<String>,
    /// Only for these operations.
    #[arg(long = "operation", value_name = "OPERATION", value_delimiter = ',')]
    operations: Vec<String>,
    #[command(flatten)]
    resources: ResourceListArgs,
    /// Only for this host, exactly as written in the ACL. '*' selects the ACLs that were added without --host.
    #[arg(long)]
    host: Option<String>,
    /// Remove ALLOW ACLs.
    #[arg(long)]
    allow: bool,
    /// Remove DENY ACLs.
    #[arg(long)]
    deny: bool,
    /// Show the matching ACLs without removing them.
    #[arg(long)]
    dry_run: bool,
}

impl RemoveArgs {
    pub(super) fn run(self, target: &ConnectionArgs) -> anyhow::Result<ExitCode> {
        let (dry_run, names_permission) = (self.dry_run, self.allow || self.deny);
        let filters = self.filters()?;
        target.run(async |mut client| {
            if dry_run || !names_permission {
                let matching = matching(&mut client, &filters).await?;
                if !names_permission {
                    check_one_permission(&matching)?;
                }
                if dry_run {
                    eprint_line!("ottla: without --dry-run, these ACLs would be removed:");
                    print(matching, target.output);
                    return Ok(ExitCode::SUCCESS);
                }
            }
            let mut removed = Vec::new();
            let result = remove(&mut client, &filters, &mut removed).await;
            if removed.is_empty() {
                result?;
                eprint_line!("ottla: there is no such ACL");
                return Ok(ExitCode::FAILURE);
            }
            if target.output == OutputFormat::Table {
                eprint_line!("ottla: these ACLs were removed:");
            }
            print(removed, target.output);
            result.map(|()| ExitCode::SUCCESS)
        })
    }

    /// One filter for each resource, principal and operation. An empty field of a filter matches every value.
    fn filters(self) -> anyhow::Result<Vec<AdminAclFilter>> {
        let is_prefixed = self.resources.prefixed;
        let mut resources: Vec<_> = self
            .resources
            .named()
            .into_iter()
            .map(|(resource_type, pattern, name)| (resource_type.to_string(), pattern.to_string(), name))
            .collect();
        let names = resources.iter().map(|(_, _, name)| name);
        let values: Vec<_> = names
            .chain(&self.principals)
            .chain(&self.operations)
            .chain(&self.host)
            .collect();
        ensure!(
            !values.is_empty(),
            "this would remove every ACL: add a filter such as --principal or --topic"
        );
        ensure!(
            values.iter().all(|value| !value.is_empty()),
            "an option has an empty value, which would match every ACL: give it a value, or leave it out"
        );
        if resources.is_empty() {
            let pattern = is_prefixed.then(|| PatternType::Prefixed.to_string());
            resources.push((String::new(), pattern.unwrap_or_default(), String::new()));
        }
        let or_any = |values: Vec<String>| {
            if values.is_empty() {
                vec![String::new()]
            } else {
                values
            }
        };
        let (principals, operations) = (or_any(self.principals), or_any(self.operations));
        let permission = match (self.allow, self.deny) {
            (true, false) => Permission::Allow.to_string(),
            (false, true) => Permission::Deny.to_string(),
            _ => String::new(),
        };
        let mut filters = Vec::new();
        for (resource_type, pattern_type, name) in &resources {
            for principal in &principals {
                filters.extend(operations.iter().map(|operation| AdminAclFilter {
                    resource_type: resource_type.clone(),
                    pattern_type: pattern_type.clone(),
                    resource_name: name.clone(),
                    principal: principal.clone(),
                    host: self.host.clone().unwrap_or_default(),
                    operation: operation.clone(),
                    permission: permission.clone(),
                }));
            }
        }
        Ok(filters)
    }
}

/// Removing an ALLOW takes access away and removing a DENY gives it, so a command that does both may be a mistake.
fn check_one_permission(matching: &[AdminAcl]) -> anyhow::Result<()> {
    let first = |permission: Permission| {
        matching
            .iter()
            .find(|acl| acl.permission == permission.to_string())
    };
    if let (Some(allow), Some(deny)) = (first(Permission::Allow), first(Permission::Deny)) {
        anyhow::bail!(
            "nothing was removed, because the options match both {} and {}; add --allow, --deny or both",
            sentence(allow),
            sentence(deny)
        );
    }
    Ok(())
}

async fn matching(
    client: &mut AuthenticatedAdminClient,
    filters: &[AdminAclFilter],
) -> anyhow::Result<Vec<AdminAcl>> {
    let mut matching = Vec::new();
    for filter in filters {
        let filter = Some(filter.clone());
        let reply = response_of(client.list_acls(ListAclsRequest { filter }).await)?;
        check(reply.error.as_ref())?;
        matching.extend(reply.acls);
    }
    Ok(matching)
}

/// Adds the removed ACLs to `removed`, also if a later filter fails. A value that matches nothing may be misspelt, and its
/// ACL would stay unnoticed, so that is an error too.
async fn remove(
    client: &mut AuthenticatedAdminClient,
    filters: &[AdminAclFilter],
    removed: &mut Vec<AdminAcl>,
) -> anyhow::Result<()> {
    let mut unmatched: BTreeSet<_> = filters.iter().flat_map(values_of).collect();
    for filter in filters {
        let (values, filter) = (values_of(filter), Some(filter.clone()));
        let reply = response_of(client.remove_acls(RemoveAclsRequest { filter }).await)?;
        check(reply.error.as_ref())?;
        if !reply.removed.is_empty() {
            unmatched.retain(|value| !values.contains(value));
        }
        removed.extend(reply.removed);
    }
    ensure!(
        removed.is_empty() || unmatched.is_empty(),
        "no ACL matched {}: check the spelling with `ottla acls list`",
        Vec::from_iter(unmatched).join(", ")
    );
    Ok(())
}

/// The values of the options that can be repeated, as a message names them.
fn values_of(filter: &AdminAclFilter) -> [String; 3] {
    [
        format!("principal {:?}", filter.principal),
        format!("operation {:?}", filter.operation),
        format!(
            "{} {:?}",
            filter.resource_type.to_lowercase(),
            filter.resource_name
        ),
    ]
}
