//! `ottla apply`: makes topics, users, ACLs and quotas match YAML files.

mod cluster;
mod desired;
mod document;
mod plan;
mod strimzi;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, bail};
use metadata::access::to_admin_acl;
use properties::client_file::{read_client_properties, user_and_password};

use self::desired::DesiredState;
use self::plan::{Change, ResourceKind};
use super::{ConnectionArgs, OutputFormat, OutputTable, acl_hints, confirm};
use crate::printable::{eprint_line, print_line};

/// Arguments of `ottla apply`.
#[derive(Debug, clap::Args)]
pub struct ApplyArgs {
    /// A YAML file, a directory of them, or - for standard input. It may hold Strimzi's KafkaTopic and KafkaUser resources.
    #[arg(long = "file", short, value_name = "FILE", required = true)]
    files: Vec<PathBuf>,
    /// Validate the files and show the differences, but change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Also delete everything of these kinds that the files do not list.
    #[arg(long, value_name = "KINDS", value_delimiter = ',')]
    prune: Vec<ResourceKind>,
    /// Delete topics and users, reset settings and lower replication factors without asking.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    target: ConnectionArgs,
}

impl ApplyArgs {
    /// Runs the command and returns its exit code.
    pub fn run(self) -> anyhow::Result<ExitCode> {
        let mut problems = Vec::new();
        let desired = DesiredState::of(document::read_all(&self.files)?, &mut problems);
        fail_on(&problems)?;
        for hint in acl_hints::for_acls(&desired.acls.keys().map(to_admin_acl).collect::<Vec<_>>()) {
            eprint_line!("ottla: warning: {hint}");
        }
        let prune: BTreeSet<ResourceKind> = self.prune.iter().copied().collect();
        let caller = self.caller()?;
        self.target.run(async |mut client| {
            let current = cluster::describe(&mut client, &desired, &prune, caller).await?;
            let changes = plan::changes(&desired, &current, &prune, &mut problems);
            for change in &changes {
                if let Err(error) = cluster::validate(&mut client, change).await {
                    problems.push(format!("{error:#}"));
                }
            }
            fail_on(&problems)?;
            print(&changes, self.target.output);
            if self.dry_run || changes.is_empty() {
                return Ok(ExitCode::SUCCESS);
            }
            if changes.iter().any(Change::needs_confirmation) {
                confirm(self.yes)?;
            }
            for change in &changes {
                let result = cluster::execute(&mut client, change).await;
                result.context(
                    "only the changes before this one were applied; correct it and apply the file again",
                )?;
            }
            self.target.output.print_progress("applied");
            Ok(ExitCode::SUCCESS)
        })
    }

    /// The user whose password this command logs in with.
    fn caller(&self) -> anyhow::Result<Option<String>> {
        let properties = self
            .target
            .command_config
            .as_deref()
            .map(read_client_properties)
            .transpose()?;
        Ok(properties
            .and_then(|properties| user_and_password(&properties).ok())
            .map(|(user, _)| user))
    }
}

fn fail_on(problems: &[String]) -> anyhow::Result<()> {
    for problem in problems {
        eprint_line!("ottla: {problem}");
    }
    if !problems.is_empty() {
        bail!("nothing was changed");
    }
    Ok(())
}

fn print(changes: &[Change], format: OutputFormat) {
    if changes.is_empty() && format == OutputFormat::Table {
        print_line!("the cluster matches the files");
    }
    let mut table = OutputTable::new(["action", "kind", "name", "details"]);
    for row in changes.iter().flat_map(Change::rows) {
        table.push(row.map(Into::into));
    }
    table.print_if_any(format);
}
