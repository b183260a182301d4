//! `ottla acls`: lists, adds and removes ACLs, and explains authorization decisions.

mod remove;

use std::process::ExitCode;

use anyhow::ensure;
use metadata::configs::stored::STORED_AUTHORIZER_KEY;
use metadata::{access::GROUP_ACLS_IGNORED, access_warnings};
use protocol::grpc::v1::review_change_request::Change;
use protocol::grpc::v1::{
    AddAclsRequest, AdminAcl, AdminAclFilter, AdminAlterConfigsRequest, AdminConfigScope,
    ExplainAccessRequest, ListAclsRequest,
};
use security::acl::{CLUSTER, Operation, PatternType, Permission, ResourceType};

use self::remove::RemoveArgs;
use super::{ConnectionArgs, OutputFormat, check, failure, output::OutputTable, response_of, review};
use crate::printable::{eprint_line, print_line};

/// The filter that matches only this ACL.
pub(super) fn exact_filter(acl: AdminAcl) -> AdminAclFilter {
    AdminAclFilter {
        resource_type: acl.resource_type,
        pattern_type: acl.pattern_type,
        resource_name: acl.resource_name,
        principal: acl.principal,
        host: acl.host,
        operation: acl.operation,
        permission: acl.permission,
    }
}

/// Arguments of `ottla acls`.
#[derive(Debug, clap::Args)]
pub struct AclsArgs {
    #[command(subcommand)]
    action: AclsCommand,
    #[command(flatten)]
    target: ConnectionArgs,
}

#[derive(Debug, clap::Subcommand)]
enum AclsCommand {
    /// List ACLs. For a resource, this includes the prefixed and `*` ACLs that match it.
    #[command(after_help = "Example:\n  ottla acls list --topic orders")]
    List {
        #[command(flatten)]
        resource: ResourceArgs,
        #[command(flatten)]
        who: AclFilterArgs,
    },
    /// Add ACLs that allow or deny operations.
    ///
    /// Once a resource has an ACL, principals without a matching ALLOW are denied.
    #[command(
        after_help = "Example:\n  ottla acls add --principal User:alice --operation read --topic orders --group billing"
    )]
    Add {
        /// The principal, such as User:alice, or Group:payments for a group in OAuth tokens. User:* matches every user.
        #[arg(long = "principal", value_name = "PRINCIPAL", required = true)]
        principals: Vec<String>,
        /// The operations: all, read, write, create, delete, alter, describe, describe-configs, alter-configs,
        /// idempotent-write.
        #[arg(
            long = "operation",
            value_name = "OPERATION",
            required = true,
            value_delimiter = ','
        )]
        operations: Vec<String>,
        #[command(flatten)]
        resources: ResourceListArgs,
        /// Match only clients at this IP address or in this network, such as 10.0.0.0/8.
        #[arg(long, default_value = "*")]
        host: String,
        /// Add a DENY ACL, which takes precedence over any ALLOW.
        #[arg(long)]
        deny: bool,
    },
    /// Remove all ACLs that match these filters. It takes the options of `add`.
    ///
    /// If the filters match both ALLOW and DENY ACLs, nothing is removed until --allow, --deny or both select them.
    #[command(
        after_help = "Examples:\n  ottla acls remove --principal User:alice --topic orders\n  \
                            ottla acls remove --principal User:alice --operation write --topic orders --deny"
    )]
    Remove(RemoveArgs),
    /// Allow nodes without an authorizer, so that ACLs can be turned off.
    ///
    /// A cluster whose nodes have all enforced ACLs refuses a node without authorizer.class.name. After this command, remove
    /// that key in a rolling restart. From the first restart on, every client can do everything. The ACLs stay stored.
    #[command(after_help = "Example:\n  ottla acls disable")]
    Disable {
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
    /// Show whether a principal may perform an operation, and which ACL decides it.
    #[command(
        after_help = "Example:\n  ottla acls explain --principal User:alice --operation write --topic orders"
    )]
    Explain {
        /// The principal, such as User:alice. The default is your own login, with its address and groups.
        #[arg(long)]
        principal: Option<String>,
        /// A group in the principal's OAuth token, such as payments. Repeat it for each group.
        #[arg(long, value_name = "NAME", requires = "principal")]
        member_of: Vec<String>,
        /// Assume a token whose groups are unknown. It matches every DENY for a group, and no ALLOW for one.
        #[arg(long, requires = "principal", conflicts_with = "member_of")]
        unknown_groups: bool,
        /// The operation, such as read or write.
        #[arg(long)]
        operation: String,
        #[command(flatten)]
        resource: ResourceArgs,
        /// The client's IP address.
        #[arg(long, default_value = "127.0.0.1", requires = "principal")]
        host: String,
    },
}

/// One resource.
#[derive(Debug, clap::Args)]
#[group(multiple = false)]
struct ResourceArgs {
    /// A topic.
    #[arg(long)]
    topic: Option<String>,
    /// A consumer group.
    #[arg(long)]
    group: Option<String>,
    /// A transactional id.
    #[arg(long)]
    transactional_id: Option<String>,
    /// The cluster as a whole.
    #[arg(long)]
    cluster: bool,
}

/// The resources whose ACLs are added or removed.
#[derive(Debug, clap::Args)]
struct ResourceListArgs {
    /// A topic; '*' is every topic.
    #[arg(long = "topic", value_name = "TOPIC")]
    topics: Vec<String>,
    /// A consumer group; '*' is every group.
    #[arg(long = "group", value_name = "GROUP")]
    groups: Vec<String>,
    /// A transactional id; '*' is every one.
    #[arg(long = "transactional-id", value_name = "ID")]
    transactional_ids: Vec<String>,
    /// The cluster as a whole.
    #[arg(long)]
    cluster: bool,
    /// Treat the resource names as prefixes.
    #[arg(long)]
    prefixed: bool,
}

/// The ACL filters other than the resource.
#[derive(Debug, clap::Args)]
struct AclFilterArgs {
    /// Only for this principal, such as User:alice.
    #[arg(long)]
    principal: Option<String>,
    /// Only for this operation.
    #[arg(long)]
    operation: Option<String>,
    /// Only for this host, exactly as written in the ACL.
    #[arg(long)]
    host: Option<String>,
}

impl ResourceArgs {
    /// The resource's type and name.
    fn named(self) -> Option<(ResourceType, String)> {
        let cluster = self.cluster.then(|| CLUSTER.to_owned());
        [
            (ResourceType::Topic, self.topic),
            (ResourceType::Group, self.group),
            (ResourceType::TransactionalId, self.transactional_id),
            (ResourceType::Cluster, cluster),
        ]
        .into_iter()
        .find_map(|(resource_type, name)| Some((resource_type, name?)))
    }
}

impl ResourceListArgs {
    /// The type, pattern type and name of each resource.
    fn named(self) -> Vec<(ResourceType, PatternType, String)> {
        let pattern = if self.prefixed {
            PatternType::Prefixed
        } else {
            PatternType::Literal
        };
        let of = |resource_type, names: Vec<String>| {
            let names = names.into_iter();
            names.map(move |name| (resource_type, pattern, name))
        };
        let cluster = self
            .cluster
            .then(|| (ResourceType::Cluster, PatternType::Literal, CLUSTER.to_owned()));
        of(ResourceType::Topic, self.topics)
            .chain(of(ResourceType::Group, self.groups))
            .chain(of(ResourceType::TransactionalId, self.transactional_ids))
            .chain(cluster)
            .collect()
    }
}

impl AclFilterArgs {
    /// Builds the filter for the ACLs that apply to `resource`.
    fn wire(self, resource: ResourceArgs) -> AdminAclFilter {
        let named = resource.named();
        let (resource_type, resource_name) = named.map_or_else(Default::default, |(resource_type, name)| {
            (resource_type.to_string(), name)
        });
        AdminAclFilter {
            pattern_type: if resource_name.is_empty() {
                String::new()
            } else {
                "MATCH".to_owned()
            },
            resource_type,
            resource_name,
            principal: self.principal.unwrap_or_default(),
            host: self.host.unwrap_or_default(),
            operation: self.operation.unwrap_or_default(),
            permission: String::new(),
        }
    }
}

impl AclsArgs {
    /// Runs the command and returns its exit code.
    pub fn run(self) -> anyhow::Result<ExitCode> {
        match self.action {
            AclsCommand::List { resource, who } => list(&self.target, who.wire(resource)),
            AclsCommand::Add {
                principals,
                operations,
                resources,
                host,
                deny,
            } => {
                let permission = if deny { Permission::Deny } else { Permission::Allow };
                let acls = every_acl(&principals, &operations, &resources.named(), &host, permission);
                add(&self.target, acls)
            }
            AclsCommand::Remove(args) => args.run(&self.target),
            AclsCommand::Disable { yes } => disable(&self.target, yes),
            AclsCommand::Explain {
                principal,
                member_of,
                unknown_groups,
                operation,
                resource,
                host,
            } => {
                let named = resource.named();
                ensure!(
                    named.is_some(),
                    "specify one of --topic, --group, --transactional-id and --cluster"
                );
                let (resource_type, resource_name) = named.unwrap_or((ResourceType::Cluster, String::new()));
                let request = ExplainAccessRequest {
                    host: if principal.is_some() { host } else { String::new() },
                    principal: principal.unwrap_or_default(),
                    groups: member_of,
                    unknown_groups,
                    operation,
                    resource_type: resource_type.to_string(),
                    resource_name,
                };
                explain(&self.target, request)
            }
        }
    }
}

/// One ACL for each principal, operation and resource.
fn every_acl(
    principals: &[String],
    operations: &[String],
    resources: &[(ResourceType, PatternType, String)],
    host: &str,
    permission: Permission,
) -> Vec<AdminAcl> {
    let mut acls = Vec::new();
    for (resource_type, pattern_type, name) in resources {
        for principal in principals {
            acls.extend(operations.iter().map(|operation| {
                AdminAcl {
                    resource_type: resource_type.to_string(),
                    pattern_type: pattern_type.to_string(),
                    resource_name: name.clone(),
                    principal: principal.clone(),
                    host: host.to_owned(),
                    // The broker rejects an unknown operation and lists the valid ones.
                    operation: Operation::from_text(operation)
                        .map_or_else(|| operation.clone(), |known| known.to_string()),
                    permission: permission.to_string(),
                }
            }));
        }
    }
    acls
}

fn list(target: &ConnectionArgs, filter: AdminAclFilter) -> anyhow::Result<ExitCode> {
    target.run(async |mut client| {
        let request = ListAclsRequest { filter: Some(filter) };
        let reply = response_of(client.list_acls(request).await)?;
        check(reply.error.as_ref())?;
        print(reply.acls, target.output);
        Ok(ExitCode::SUCCESS)
    })
}

fn add(target: &ConnectionArgs, acls: Vec<AdminAcl>) -> anyhow::Result<ExitCode> {
    ensure!(
        !acls.is_empty(),
        "no resource given: specify --topic, --group, --transactional-id or --cluster"
    );
    target.run(async |mut client| {
        let request = AddAclsRequest { acls: acls.clone() };
        review::warn(&mut client, Change::Acls(request.clone())).await;
        let reply = response_of(client.add_acls(request).await)?;
        check(reply.error.as_ref())?;
        let (mut added, mut code) = (Vec::new(), ExitCode::SUCCESS);
        for (acl, result) in acls.into_iter().zip(reply.results) {
            match failure(Some(&result)) {
                None => added.push(acl),
                Some(sentence) => {
                    let (kind, name) = (&acl.resource_type, &acl.resource_name);
                    eprint_line!("ottla: {} on {kind} {name:?}: {sentence}", acl.operation);
                    code = ExitCode::FAILURE;
                }
            }
        }
        if !added.is_empty() {
            print(added, target.output);
        }
        Ok(code)
    })
}

fn disable(target: &ConnectionArgs, yes: bool) -> anyhow::Result<ExitCode> {
    eprint_line!(
        "ottla: the cluster will admit nodes without an authorizer, through which every client can do everything"
    );
    super::confirm_change(yes)?;
    target.run(async |mut client| {
        let request = AdminAlterConfigsRequest {
            scope: AdminConfigScope::Cluster.into(),
            set: [(STORED_AUTHORIZER_KEY.to_owned(), String::new())].into(),
            ..AdminAlterConfigsRequest::default()
        };
        check(response_of(client.admin_alter_configs(request).await)?.error.as_ref())?;
        target.output.print_result("released");
        eprint_line!(
            "ottla: each node enforces ACLs until it restarts without authorizer.class.name. To undo this command, run `ottla \
             configs alter --cluster --delete {STORED_AUTHORIZER_KEY}`"
        );
        Ok(ExitCode::SUCCESS)
    })
}

fn explain(target: &ConnectionArgs, request: ExplainAccessRequest) -> anyhow::Result<ExitCode> {
    review::print(access_warnings::for_principal(&request.principal));
    let names_groups =
        request.unknown_groups || !request.groups.is_empty() || access_warnings::is_group(&request.principal);
    let is_own = request.principal.is_empty();
    target.run(async |mut client| {
        let reply = response_of(client.explain_access(request).await)?;
        check(reply.error.as_ref())?;
        match (reply.group_acls_apply, names_groups) {
            (false, true) => review::print([GROUP_ACLS_IGNORED]),
            (true, false) if !is_own => {
                eprint_line!("ottla: this is for a login without groups; name them with --member-of");
            }
            _ => {}
        }
        if target.output == OutputFormat::Json {
            let mut rows = OutputTable::new(["allowed", "reason", "acl"]);
            let acl = reply.acl.as_ref().map(sentence);
            rows.push([reply.allowed.into(), reply.reason.into(), acl.into()]);
            rows.print(OutputFormat::Json);
            return Ok(ExitCode::SUCCESS);
        }
        let word = if reply.allowed { "yes" } else { "no" };
        match reply.acl {
            Some(acl) => print_line!("{word}: {}: {}", reply.reason, sentence(&acl)),
            None => print_line!("{word}: {}", reply.reason),
        }
        Ok(ExitCode::SUCCESS)
    })
}

fn sentence(acl: &AdminAcl) -> String {
    let AdminAcl {
        resource_type,
        pattern_type,
        resource_name,
        principal,
        host,
        operation,
        permission,
    } = acl;
    format!(
        "{permission} {principal} {operation} on {resource_type} {resource_name:?} ({pattern_type}) from {host}"
    )
}

fn print(acls: Vec<AdminAcl>, format: OutputFormat) {
    let mut rows = OutputTable::new([
        "permission",
        "principal",
        "operation",
        "resource",
        "name",
        "pattern",
        "host",
    ]);
    for acl in acls {
        rows.push([
            acl.permission.into(),
            acl.principal.into(),
            acl.operation.into(),
            acl.resource_type.into(),
            acl.resource_name.into(),
            acl.pattern_type.into(),
            acl.host.into(),
        ]);
    }
    rows.print(format);
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    enum Arguments {
        Acls(AclsArgs),
    }

    #[test]
    fn every_principal_gets_every_operation_on_every_resource() {
        let words = |words: &[&str]| words.iter().map(|&word| word.to_owned()).collect::<Vec<_>>();
        let resources = ResourceListArgs {
            topics: words(&["a", "b"]),
            groups: words(&["g"]),
            transactional_ids: Vec::new(),
            cluster: false,
            prefixed: true,
        };
        let (principals, operations) = (words(&["User:x", "User:y"]), words(&["read", "write"]));
        let acls = every_acl(
            &principals,
            &operations,
            &resources.named(),
            "*",
            Permission::Deny,
        );
        assert_eq!(acls.len(), 12);
        let last = r#"DENY User:y WRITE on GROUP "g" (PREFIXED) from *"#;
        assert_eq!(acls.last().map(sentence).as_deref(), Some(last));
    }

    #[test]
    fn explain_takes_groups_and_a_host_only_with_a_principal() {
        let parses = |flags: &str| {
            let words = format!("ottla acls explain --operation read --topic a {flags}");
            Arguments::try_parse_from(words.split_whitespace()).is_ok()
        };
        assert!(parses("") && parses("--principal User:a --member-of g --member-of h"));
        assert!(!parses("--member-of g") && !parses("--unknown-groups") && !parses("--host ::1"));
        assert!(!parses("--principal User:a --member-of g --unknown-groups"));
    }

    #[test]
    fn list_accepts_only_one_resource() {
        let parses = |words: &str| Arguments::try_parse_from(words.split(' ')).is_ok();
        assert!(parses("ottla acls list --topic a --principal User:alice"));
        assert!(!parses("ottla acls list --topic a --group b"));
        assert!(parses(
            "ottla acls add --principal User:alice --operation read --topic a --group b"
        ));
        assert!(!parses("ottla acls add --operation read --topic a"));
    }
}
