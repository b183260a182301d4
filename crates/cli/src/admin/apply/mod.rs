//! `ottla apply`: makes topics, topic policies, group settings, users, ACLs and quotas match YAML files.

mod cluster;
mod desired;
mod document;
mod export;
mod kinds;
mod plan;
mod policies;
mod prefix;
mod strimzi;
mod syntax_error;
#[cfg(test)]
mod tests;
mod values;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, bail, ensure};
use metadata::access::to_admin_acl;
use properties::client_file::{read_client_properties, user_and_password};

use self::desired::DesiredState;
use self::plan::{Change, ResourceKind};
use self::prefix::Prefixes;
use super::{ConnectionArgs, OutputFormat, OutputTable, confirm, is_at_terminal, review};
use crate::printable::{eprint_line, print_line};

/// The exit code of `--check` for a difference. 1 is an error, and 2 a wrong argument.
const DRIFT_EXIT_CODE: u8 = 3;

/// Arguments of `ottla apply`.
#[derive(Debug, clap::Args)]
pub struct ApplyArgs {
    /// A YAML file, a directory of them, or - for standard input. It may hold Strimzi's KafkaTopic and KafkaUser resources.
    #[arg(long = "file", short, value_name = "FILE", required_unless_present = "export")]
    files: Vec<PathBuf>,
    /// Validate the files and show the differences, but change nothing. It reads no passwords.
    #[arg(long)]
    dry_run: bool,
    /// Check for drift: show the differences, and exit with 3 if there are any. It reads no passwords and changes nothing.
    #[arg(long)]
    check: bool,
    /// Write the cluster's topics, topic policies, group settings, users, ACLs and quotas to a .yaml file, to a directory, or to standard output.
    #[arg(long, value_name = "PATH", num_args = 0..=1, default_missing_value = "-")]
    #[arg(conflicts_with_all = ["files", "dry_run", "check", "prune", "previous"])]
    export: Option<PathBuf>,
    /// Also delete everything of these kinds that the files do not list.
    #[arg(long, value_name = "KINDS", value_delimiter = ',')]
    prune: Vec<ResourceKind>,
    /// Change, prune and export only the names with this prefix, and fail if the files have others. May be repeated.
    #[arg(long = "prefix", value_name = "PREFIX", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    prefixes: Vec<String>,
    /// The file or directory that was applied last. The users and ACLs that only it lists are removed, without a question.
    #[arg(long, value_name = "PATH")]
    previous: Option<PathBuf>,
    /// Delete topics and users, reset settings, shorten retentions and lower replication factors without asking. With --export, replace files.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    target: ConnectionArgs,
}

impl ApplyArgs {
    /// Runs the command and returns its exit code.
    pub fn run(self) -> anyhow::Result<ExitCode> {
        let prefixes = Prefixes(&self.prefixes);
        if let Some(path) = &self.export {
            ensure!(
                self.target.output == OutputFormat::Table,
                "--export writes YAML: remove --output json"
            );
            let state = self
                .target
                .run(async |mut client| cluster::describe_all(&mut client, prefixes).await)?;
            eprint_line!(
                "# Not exported: passwords, schemas, mirror links, broker settings, and topics and groups that you may not describe."
            );
            return export::write(&state, path, self.yes).map(|()| ExitCode::SUCCESS);
        }
        let mut problems = Vec::new();
        let documents = document::read_all(&self.files)?;
        if !self.prune.is_empty() || self.previous.is_some() {
            document::check_skipped_for_removal(&documents, &mut problems);
        }
        let mut desired = DesiredState::of(documents, self.check || self.dry_run, &mut problems);
        if self.check {
            // An export names no passwords, and a user that it lists may be missing.
            desired.users_without_password.clear();
        }
        prefixes.check(&desired, &mut problems);
        if let Some(path) = &self.previous {
            desired.note_dropped(DesiredState::of(
                document::read_previous(path)?,
                true,
                &mut problems,
            ));
        }
        fail_on(&problems)?;
        // These need no cluster, so they also appear if it cannot be reached.
        let acls: Vec<_> = desired.acls.keys().map(to_admin_acl).collect();
        review::print(metadata::access_warnings::for_acls(&acls));
        let users = desired.quotas.keys().filter_map(|owner| owner.0[0].as_deref());
        review::print(users.filter_map(metadata::access_warnings::for_quota_user));
        let mut prune: BTreeSet<ResourceKind> = self.prune.iter().copied().collect();
        prune.extend(self.check.then_some(ResourceKind::Configs));
        plan::check_prunable(&desired, &prune, &mut problems);
        prefixes.check_prunable(&self.prune, &mut problems);
        fail_on(&problems)?;
        let caller = self.caller()?;
        self.target.run(async |mut client| {
            let read = if self.check {
                &prune | &desired.kinds
            } else {
                prune.clone()
            };
            let mut current = cluster::describe(&mut client, &desired, &read, prefixes, caller).await?;
            prefixes.hide_unlisted_shared(&desired, &mut current);
            // Only a check that has found drift asks for the links, because that needs a right on the cluster.
            if self.check && !plan::changes(&desired, &current, &prune, &mut Vec::new()).is_empty() {
                let mirrors = cluster::mirror_topics(&mut client).await?;
                for (topic, keys) in plan::take_uncopied_settings(&mut desired, &mut current, &mirrors) {
                    eprint_line!(
                        "ottla: warning: mirror topic {topic} lacks settings that a link does not copy: {}; they count as \
                         drift after its promotion",
                        keys.join(", ")
                    );
                }
            }
            let changes = plan::changes(&desired, &current, &prune, &mut problems);
            if self.check {
                print(&changes, &problems, self.target.output);
                for &kind in read.difference(&prune) {
                    let wider = plan::changes(
                        &desired,
                        &current,
                        &(&prune | &BTreeSet::from([kind])),
                        &mut Vec::new(),
                    );
                    if let unlisted @ 1.. = wider.len().saturating_sub(changes.len()) {
                        let kind = format!("{kind:?}").to_lowercase();
                        eprint_line!(
                            "ottla: warning: {kind} that only the cluster has: {unlisted}; \
                             add --prune {kind} to count them as drift"
                        );
                    }
                }
                let matches = changes.is_empty() && problems.is_empty();
                return Ok(if matches {
                    ExitCode::SUCCESS
                } else {
                    DRIFT_EXIT_CODE.into()
                });
            }
            problems.extend(cluster::validate(&mut client, &desired, &changes).await?);
            fail_on(&problems)?;
            print(&changes, &[], self.target.output);
            let losses = cluster::losses(&mut client, &changes).await;
            review::print(&losses);
            if self.dry_run && desired.users.len() > desired.users_without_password.len() {
                eprint_line!("ottla: a dry run reads no passwords, so it does not show a changed one");
            }
            if self.dry_run || changes.is_empty() {
                return Ok(ExitCode::SUCCESS);
            }
            if changes.iter().any(Change::needs_confirmation) || (!losses.is_empty() && is_at_terminal()) {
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

/// `conflicts` are the differences that no change can remove.
fn print(changes: &[Change], conflicts: &[String], format: OutputFormat) {
    if changes.is_empty() && conflicts.is_empty() && format == OutputFormat::Table {
        print_line!("the cluster matches the files");
    }
    let mut table = OutputTable::new(["action", "kind", "name", "details"]);
    for row in changes.iter().flat_map(|change| change.rows(format)) {
        table.push(row.map(Into::into));
    }
    for conflict in conflicts {
        table.push(["conflict", "", "", conflict].map(Into::into));
    }
    table.print_if_any(format);
}
