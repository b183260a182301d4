//! `ottla groups`: list, describe, lag, records in flight, tasks, pause, reset offsets, delete.

mod fetch;
mod given_up;
mod lag;
mod pause;
mod redrive;
mod reset;
mod skip;
mod work;

use std::collections::HashSet;
use std::process::ExitCode;

use protocol::grpc::v1::{
    AdminDeleteGroupsRequest, DeleteGroupOffsetsRequest, DescribeGroupLagResponse, DescribeGroupResponse,
    GroupMember, GroupSummary, KafkaError, ListGroupsRequest,
};
use protocol::{CONSUMER_OFFSETS, ErrorCode};
use serde_json::Value;

use super::{
    AuthenticatedAdminClient, ConnectionArgs, OutputFormat, assigned, failure, incomplete, offline, or_none,
    output::OutputTable, response_of,
};
use crate::printable::eprint_line;

/// Arguments of `ottla groups`.
#[derive(Debug, clap::Args)]
pub struct GroupsArgs {
    #[command(subcommand)]
    action: GroupsCommand,
    #[command(flatten)]
    target: ConnectionArgs,
}

#[derive(Debug, clap::Subcommand)]
enum GroupsCommand {
    /// List all groups in the cluster.
    #[command(after_help = "Example:\n  ottla groups list --state Stable")]
    List {
        /// Only groups in this state: Empty, Stable, Dead; PreparingRebalance, CompletingRebalance (classic protocol);
        /// Assigning, Reconciling (consumer and streams groups); NotReady (streams groups).
        #[arg(long = "state", value_name = "STATE")]
        states: Vec<String>,
        /// Only groups of this type: classic, consumer (KIP-848), share or streams.
        #[arg(long = "type", value_name = "TYPE")]
        types: Vec<String>,
    },
    /// Show group members and their assigned partitions. The JSON output also has the epochs, assignor and coordinator.
    #[command(after_help = "Example:\n  ottla groups describe billing")]
    Describe {
        /// The group ids.
        #[arg(required = true)]
        groups: Vec<String>,
    },
    /// Show each partition's lag, the age of its oldest unread record and its reader, and name the likely cause.
    #[command(after_help = "Example:\n  ottla groups lag billing")]
    Lag {
        /// The group ids. Default: all groups.
        groups: Vec<String>,
    },
    /// Show a share group's unfinished records: which one holds up each partition, who has it and how often it was
    /// delivered.
    #[command(after_help = "Example:\n  ottla groups in-flight jobs")]
    InFlight {
        /// The ids of share groups.
        #[arg(required = true)]
        groups: Vec<String>,
    },
    /// Show the active and standby tasks of a streams group's members.
    #[command(after_help = "Example:\n  ottla groups tasks word-count")]
    Tasks {
        /// The ids of streams groups.
        #[arg(required = true)]
        groups: Vec<String>,
    },
    /// Take the partitions away from a group's members until it is resumed. The consumers keep running.
    #[command(after_help = "Example:\n  ottla groups pause billing --topic orders")]
    Pause(pause::PauseArgs),
    /// Give a paused group's members their partitions back.
    #[command(after_help = "Example:\n  ottla groups resume billing")]
    Resume(pause::PauseSelection),
    /// Reset a group's committed offsets. Without --execute, this is a dry run.
    #[command(
        after_help = "Example:\n  ottla groups reset-offsets billing --topic orders --to-earliest --execute"
    )]
    ResetOffsets(reset::ResetOffsetsArgs),
    /// Make a group of any type skip one record. Without --execute, this is a dry run.
    #[command(
        after_help = "Example:\n  ottla groups skip billing --topic orders --partition 0 --offset 42 --execute"
    )]
    Skip(skip::SkipArgs),
    /// Send the dead letters of a share group, Spring Kafka or Kafka Connect back to their topic, or deliver a share group's
    /// given-up records again. Without --execute, this is a dry run.
    #[command(
        after_help = "Example:\n  ottla groups redrive dlq.jobs --all --execute\n  ottla groups redrive jobs --group workers --all --execute"
    )]
    Redrive(redrive::RedriveArgs),
    /// Delete a group's offsets in a topic that it no longer reads. A share group must have no members.
    #[command(after_help = "Example:\n  ottla groups delete-offsets billing --topic legacy")]
    DeleteOffsets {
        /// The group id.
        group: String,
        /// The topic. No member may subscribe to it.
        #[arg(long)]
        topic: String,
    },
    /// Delete empty groups and their committed offsets.
    #[command(after_help = "Example:\n  ottla groups delete billing")]
    Delete {
        /// The group ids.
        #[arg(required = true)]
        groups: Vec<String>,
        /// Do not ask for confirmation at a terminal if a group is paused, or stores the progress of redrives.
        #[arg(long)]
        yes: bool,
    },
}

impl GroupsArgs {
    /// Runs the command and returns its exit code.
    pub fn run(self) -> anyhow::Result<ExitCode> {
        let format = self.target.output;
        match self.action {
            GroupsCommand::List { states, types } => self.target.run(async |mut client| {
                let (groups, missing) = list(&mut client, ListGroupsRequest { states, types }).await?;
                let mut rows =
                    OutputTable::new(["group", "type", "state", "protocol type", "coordinator", "note"]);
                for group in groups {
                    rows.push([
                        group.group_id.into(),
                        group.group_type.into(),
                        group.state.into(),
                        or_none(group.protocol_type),
                        group.coordinator.into(),
                        or_none(group.note),
                    ]);
                }
                rows.hide_in_table(format, |heading, is_empty| heading == "note" && is_empty);
                rows.print(format);
                Ok(incomplete(&missing))
            }),
            GroupsCommand::Describe { groups } => self.target.run(async |client| {
                let (found, code) = describe(&client, groups, MissingGroupPolicy::Fail).await?;
                print_members(found, format);
                Ok(code)
            }),
            GroupsCommand::Lag { groups } => self.target.run(async |mut client| {
                let mut code = ExitCode::SUCCESS;
                let (names, missing) = if groups.is_empty() {
                    let (listed, missing) = list(&mut client, ListGroupsRequest::default()).await?;
                    code = incomplete(&missing);
                    let names = listed.into_iter().map(|group| group.group_id);
                    (names.collect(), MissingGroupPolicy::Skip)
                } else {
                    (groups, MissingGroupPolicy::Fail)
                };
                let (found, lags, described) = describe_with_lag(&client, names, missing, true).await?;
                lag::print(&found, &lags, format);
                let unknown = lag::unknown_end_offsets(&mut client, &found).await?;
                if !unknown.is_empty() {
                    code = incomplete(&unknown);
                }
                Ok(if described == ExitCode::SUCCESS {
                    code
                } else {
                    described
                })
            }),
            GroupsCommand::InFlight { groups } => self.target.run(async |client| {
                let (found, code) = describe_type(&client, groups, "share").await?;
                work::in_flight(&found).print(format);
                Ok(code)
            }),
            GroupsCommand::Tasks { groups } => self.target.run(async |client| {
                let (found, code) = describe_type(&client, groups, "streams").await?;
                work::tasks(&found).print(format);
                Ok(code)
            }),
            GroupsCommand::Pause(arguments) => self.target.run(|client| arguments.run(client, format)),
            GroupsCommand::Resume(selection) => self.target.run(async |mut client| {
                selection.change(&mut client, true, format).await?;
                Ok(ExitCode::SUCCESS)
            }),
            GroupsCommand::ResetOffsets(reset) => {
                let request = reset.request()?;
                self.target
                    .run(async |mut client| reset::run(&mut client, request, format).await)
            }
            GroupsCommand::Skip(arguments) => self.target.run(|client| arguments.run(client, format)),
            GroupsCommand::Redrive(arguments) => super::block_on(arguments.run(&self.target))?,
            GroupsCommand::DeleteOffsets { group, topic } => self.target.run(async |mut client| {
                let request = DeleteGroupOffsetsRequest {
                    group_id: group.clone(),
                    topic: topic.clone(),
                };
                let reply = response_of(client.delete_group_offsets(request).await)?;
                if let Some(message) = failure(reply.error.as_ref()) {
                    anyhow::bail!("{message}");
                }
                let mut rows = OutputTable::new(["group", "topic"]);
                rows.push([group.into(), topic.into()]);
                rows.print(format);
                Ok(ExitCode::SUCCESS)
            }),
            GroupsCommand::Delete { groups, yes } => self.target.run(async |mut client| {
                confirm_deletion(&client, groups.clone(), yes).await?;
                let request = AdminDeleteGroupsRequest { group_ids: groups };
                let reply = response_of(client.admin_delete_groups(request).await)?;
                let mut rows = OutputTable::new(["group"]);
                let mut code = ExitCode::SUCCESS;
                for group in reply.groups {
                    if let Some(message) = failure(group.error.as_ref()) {
                        eprint_line!("ottla: {}: {message}", group.group_id);
                        code = ExitCode::FAILURE;
                    } else {
                        rows.push([group.group_id.into()]);
                    }
                }
                rows.print(format);
                Ok(code)
            }),
        }
    }
}

/// The groups, and the reasons why others are missing.
async fn list(
    client: &mut AuthenticatedAdminClient,
    request: ListGroupsRequest,
) -> anyhow::Result<(Vec<GroupSummary>, Vec<String>)> {
    let reply = response_of(client.list_groups(request).await)?;
    let missing = offline::with_coordinator_partitions(client, CONSUMER_OFFSETS, reply.unavailable).await;
    Ok((reply.groups, missing))
}

/// Prints the brokers' warnings about deleting these groups. If there are any, a person at a terminal must confirm.
async fn confirm_deletion(
    client: &AuthenticatedAdminClient,
    mut groups: Vec<String>,
    yes: bool,
) -> anyhow::Result<()> {
    groups.sort();
    groups.dedup();
    // The deletion itself reports a missing group or permission.
    let described = fetch::groups(client, &groups, false).await.unwrap_or_default();
    let warnings = described
        .into_iter()
        .filter_map(|found| Some(found.group?.deletion_warning));
    let warnings: Vec<_> = warnings.filter(|warning| !warning.is_empty()).collect();
    super::review::print(&warnings);
    super::confirm_at_terminal(yes || warnings.is_empty())
}

/// How to handle a group that does not exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum MissingGroupPolicy {
    /// The user named the group explicitly, so a missing group is an error.
    Fail,
    /// The group came from a listing and has since been deleted, so it is skipped without an error.
    Skip,
}

/// Describes each group. Failures go to standard error and set the exit code.
async fn describe(
    client: &AuthenticatedAdminClient,
    groups: Vec<String>,
    missing: MissingGroupPolicy,
) -> anyhow::Result<(Vec<DescribeGroupResponse>, ExitCode)> {
    let (found, _, code) = describe_with_lag(client, groups, missing, false).await?;
    Ok((found, code))
}

/// Like [`describe`], and also returns each group's lag, which is empty without `include_lag`.
async fn describe_with_lag(
    client: &AuthenticatedAdminClient,
    mut groups: Vec<String>,
    missing: MissingGroupPolicy,
    include_lag: bool,
) -> anyhow::Result<(
    Vec<DescribeGroupResponse>,
    Vec<DescribeGroupLagResponse>,
    ExitCode,
)> {
    let mut named = HashSet::new();
    groups.retain(|group| named.insert(group.clone()));
    let (mut found, mut lags, mut code) = (Vec::new(), Vec::new(), ExitCode::SUCCESS);
    for (group_id, reply) in groups
        .iter()
        .zip(fetch::groups(client, &groups, include_lag).await?)
    {
        let (group, lag) = (reply.group.unwrap_or_default(), reply.lag.unwrap_or_default());
        if group.error.as_ref().is_some_and(is_not_found) && missing == MissingGroupPolicy::Skip {
            continue;
        }
        if let Some(message) = failure(group.error.as_ref()) {
            eprint_line!("ottla: {group_id}: {message}");
            code = ExitCode::FAILURE;
            continue;
        }
        // The offsets are useful without the coordinator's measurement, so its failure only warns.
        if let Some(problem) = failure(lag.error.as_ref()) {
            eprint_line!("ottla: {group_id}: the age and the cause of the lag are unknown: {problem}");
        }
        found.push(group);
        lags.push(lag);
    }
    Ok((found, lags, code))
}

/// Like [`describe`], but a group of another type is a failure too.
async fn describe_type(
    client: &AuthenticatedAdminClient,
    groups: Vec<String>,
    group_type: &str,
) -> anyhow::Result<(Vec<DescribeGroupResponse>, ExitCode)> {
    let (mut found, mut code) = describe(client, groups, MissingGroupPolicy::Fail).await?;
    for other in found.extract_if(.., |group| group.group_type != group_type) {
        let (id, actual) = (other.group_id, other.group_type);
        eprint_line!(
            "ottla: {id}: this is a {actual} group, not a {group_type} group; use `ottla groups describe`"
        );
        code = ExitCode::FAILURE;
    }
    Ok((found, code))
}

fn is_not_found(error: &KafkaError) -> bool {
    error.code == i32::from(ErrorCode::GroupIdNotFound.code())
}

fn print_members(groups: Vec<DescribeGroupResponse>, format: OutputFormat) {
    let mut rows = OutputTable::new([
        "group",
        "type",
        "state",
        "protocol",
        "epoch",
        "assigned epoch",
        "coordinator",
        "member",
        "member epoch",
        "instance",
        "client",
        "host",
        "assignment",
        "target",
        "partitions",
        "paused topics",
    ]);
    let mut members = groups.iter().flat_map(|group| &group.members);
    let is_reconciling = members.any(|member| member.assignment != member.target_assignment);
    for group in groups {
        let members: Vec<[Value; 8]> = if group.members.is_empty() {
            vec![[const { Value::Null }; 8]]
        } else {
            group.members.iter().map(of_member).collect()
        };
        for [
            member,
            epoch,
            instance,
            client,
            host,
            assignment,
            target,
            partitions,
        ] in members
        {
            rows.push([
                group.group_id.clone().into(),
                group.group_type.clone().into(),
                group.state.clone().into(),
                or_none(group.protocol.clone()),
                group.group_epoch.into(),
                group.assignment_epoch.into(),
                group.coordinator.into(),
                member,
                epoch,
                instance,
                client,
                host,
                assignment,
                target,
                partitions,
                pause::paused_topics(group.pause.as_ref()),
            ]);
        }
    }
    rows.hide_in_table(format, |heading, is_empty| match heading {
        "protocol" | "epoch" | "assigned epoch" | "member epoch" | "coordinator" | "partitions" => true,
        "instance" | "paused topics" => is_empty,
        "target" => is_empty || !is_reconciling,
        _ => false,
    });
    rows.print(format);
}

/// The table cells for one group member: its id, epoch, instance id, client id, host, assignment and target
/// assignment, and its partitions by topic.
fn of_member(member: &GroupMember) -> [Value; 8] {
    [
        member.member_id.clone().into(),
        member.member_epoch.into(),
        or_none(member.instance_id.clone()),
        member.client_id.clone().into(),
        member.client_host.trim_start_matches('/').into(),
        or_none(assigned(&member.assignment)),
        or_none(assigned(&member.target_assignment)),
        member
            .assignment
            .iter()
            .map(|it| (it.topic.clone(), it.partitions.clone()))
            .collect(),
    ]
}

/// A share group commits no offsets, but has a start offset. The JSON key is the same for all types of groups.
fn offset_heading(groups: &[DescribeGroupResponse], format: OutputFormat) -> &'static str {
    let shared = groups.iter().filter(|group| group.group_type == "share").count();
    if shared == 0 || format == OutputFormat::Json {
        "committed offset"
    } else if shared == groups.len() {
        "start offset"
    } else {
        "committed or start offset"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_group_has_a_start_offset_except_in_json() {
        let groups = ["share", "classic"].map(|name| DescribeGroupResponse {
            group_type: name.to_owned(),
            ..DescribeGroupResponse::default()
        });
        assert_eq!(offset_heading(&groups[..1], OutputFormat::Table), "start offset");
        assert_eq!(
            offset_heading(&groups[1..], OutputFormat::Table),
            "committed offset"
        );
        assert_eq!(offset_heading(&groups, OutputFormat::Json), "committed offset");
    }
}
