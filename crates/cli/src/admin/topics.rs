//! `ottla topics`: create, list, describe, delete, add partitions, change the replication factor.

use std::collections::BTreeSet;
use std::process::ExitCode;

use protocol::ErrorCode;
use protocol::grpc::v1::{
    AddPartitionsRequest, AdminCreateTopicsRequest, AdminDeleteTopicsRequest, AdminNewTopic,
    AdminTopicResult, DescribeTopicsRequest, ListTopicsRequest, PartitionDescription, PartitionTarget,
};

use super::copy::{self, CopyArgs};
use super::delete_records::DeleteRecordsArgs;
use super::deleted_topics::{self, DeletedTopicArgs, UndeleteArgs};
use super::offline::partitions_without_leader;
use super::{
    AuthenticatedAdminClient, ConnectionArgs, OutputFormat, admin_client, block_on, check, config_change,
    failure, incomplete, is_at_terminal, or_none, output, output::OutputTable, partitions, response_of,
    settings, topic_summary,
};
use crate::printable::eprint_line;

/// Create, list, describe and delete topics.
#[derive(Debug, clap::Args)]
pub struct TopicsArgs {
    #[command(subcommand)]
    action: TopicsCommand,
    #[command(flatten)]
    target: ConnectionArgs,
}

#[derive(Debug, clap::Subcommand)]
enum TopicsCommand {
    /// Create a topic.
    #[command(after_help = "Example:\n  ottla topics create orders --partitions 6 --replication-factor 3")]
    Create {
        /// The topic's name.
        name: String,
        /// Number of partitions; default: the cluster's `num.partitions`.
        #[arg(long, short)]
        partitions: Option<i32>,
        /// Replicas per partition; default: the cluster's `default.replication.factor`.
        #[arg(long, short)]
        replication_factor: Option<i32>,
        /// Set a configuration key of the topic, such as retention.ms=7d or retention.bytes=10GiB.
        #[arg(long = "config", value_name = "KEY=VALUE")]
        configs: Vec<String>,
        /// Succeed if the topic already exists. It is then neither changed nor printed.
        #[arg(long)]
        if_not_exists: bool,
        /// Validate the request without creating the topic.
        #[arg(long)]
        dry_run: bool,
    },
    /// List topics.
    #[command(after_help = "Example:\n  ottla topics list --output json")]
    List {
        /// Only the topics whose names begin with this text.
        #[arg(long, conflicts_with = "deleted", allow_hyphen_values = true)]
        prefix: Option<String>,
        /// Include internal topics.
        #[arg(long)]
        internal: bool,
        /// List the deleted topics that can still be restored instead.
        #[arg(long, conflicts_with = "internal")]
        deleted: bool,
        /// Add each topic's size before replication, for which every broker is asked.
        #[arg(long, conflicts_with = "deleted")]
        sizes: bool,
    },
    /// Show a topic's size, records, retention, schema and groups, and the leaders and replicas of its partitions.
    #[command(after_help = "Example:\n  ottla topics describe orders")]
    Describe {
        /// The topic names. Default: the partitions of all topics, without summaries.
        names: Vec<String>,
    },
    /// Delete topics and all their records. `undelete` can restore them within `ottla.topic.undelete.ms`.
    #[command(after_help = "Example:\n  ottla topics delete orders")]
    Delete {
        /// The topics' names.
        #[arg(required = true)]
        names: Vec<String>,
        /// Free the space at once. The topics cannot be restored.
        #[arg(long)]
        purge: bool,
        /// Do not ask for confirmation at a terminal if a topic has had writers or readers in the last day.
        #[arg(long)]
        yes: bool,
    },
    /// Restore a deleted topic with its records, settings and group offsets.
    #[command(after_help = "Example:\n  ottla topics undelete orders")]
    Undelete(UndeleteArgs),
    /// Free the space of a topic that is already deleted. It can then no longer be restored.
    #[command(after_help = "Example:\n  ottla topics purge orders")]
    Purge(DeletedTopicArgs),
    /// Delete a topic's records up to an offset or a time. The topic and its offsets remain.
    #[command(after_help = "Example:\n  ottla topics delete-records orders --older-than 7d --dry-run")]
    DeleteRecords(DeleteRecordsArgs),
    /// Copy a topic or some of its records, in this cluster or to another. Repeating the command copies only what is new.
    #[command(
        after_help = "Examples:\n  ottla topics copy orders orders-v2 --partitions 24 --groups\n  ottla topics copy orders --to-profile test --since 1h --filter header.app=v2"
    )]
    Copy(Box<CopyArgs>),
    /// Increase a topic's partition count. This changes which partition a key maps to; `copy` keeps a key's records together.
    #[command(after_help = "Example:\n  ottla topics add-partitions orders --total 12")]
    AddPartitions {
        /// The topic's name.
        name: String,
        /// The new total number of partitions.
        #[arg(long)]
        total: i32,
        /// Validate the request without adding partitions.
        #[arg(long)]
        dry_run: bool,
    },
    /// Change a topic's replication factor. The cluster chooses the brokers.
    #[command(after_help = "Example:\n  ottla topics set-replication-factor orders 3")]
    SetReplicationFactor {
        /// The topic's name.
        name: String,
        /// Replicas per partition.
        #[arg(value_parser = clap::value_parser!(i32).range(1..))]
        factor: i32,
    },
}

/// The id of each of the topics, or none if one of them is unknown. The deletion then reports that.
async fn ids_of(client: &mut AuthenticatedAdminClient, names: &[String]) -> anyhow::Result<Vec<String>> {
    let request = DescribeTopicsRequest {
        names: names.to_vec(),
    };
    let topics = response_of(client.describe_topics(request).await)?.topics;
    let id_of = |name: &String| {
        let topic = topics
            .iter()
            .find(|topic| topic.name == *name && !topic.topic_id.is_empty())?;
        Some(topic.topic_id.clone())
    };
    Ok(names
        .iter()
        .map(id_of)
        .collect::<Option<Vec<_>>>()
        .unwrap_or_default())
}

impl TopicsArgs {
    /// Runs the command and returns its exit code.
    pub fn run(self) -> anyhow::Result<ExitCode> {
        let format = self.target.output;
        match self.action {
            TopicsCommand::Create {
                name,
                partitions,
                replication_factor,
                configs,
                if_not_exists,
                dry_run,
            } => {
                let configs = settings(&configs)?;
                let topic = AdminNewTopic {
                    name,
                    partitions,
                    replication_factor,
                    configs: configs.clone(),
                    ..AdminNewTopic::default()
                };
                let request = AdminCreateTopicsRequest {
                    topics: vec![topic],
                    validate_only: dry_run,
                    timeout_ms: None,
                };
                self.target.run(async |mut client| {
                    let mut reply = response_of(client.admin_create_topics(request).await)?;
                    let exists = |topic: &mut AdminTopicResult| {
                        topic.error.as_ref().map(|error| error.code)
                            == Some(ErrorCode::TopicAlreadyExists.code().into())
                    };
                    if if_not_exists && let Some(topic) = reply.topics.pop_if(exists) {
                        eprint_line!("ottla: topic {} already exists, and was not changed", topic.name);
                    }
                    for topic in &reply.topics {
                        config_change::warn_of_new_topic(&mut client, topic, &configs).await;
                    }
                    Ok(print_results(reply.topics, "topic", format))
                })
            }
            TopicsCommand::Undelete(command) => self.target.run(|client| command.run(client, format)),
            TopicsCommand::Purge(command) => self.target.run(|client| command.purge(client, format)),
            TopicsCommand::List { deleted: true, .. } => {
                self.target.run(|client| deleted_topics::list(client, format))
            }
            TopicsCommand::List {
                prefix,
                internal,
                sizes,
                ..
            } => self.target.run(async |mut client| {
                let request = |include_figures| ListTopicsRequest {
                    include_internal: internal,
                    include_figures,
                };
                let mut reply = response_of(client.list_topics(request(sizes)).await)?;
                // The state of a mirror comes with the statistics, for which every broker is asked.
                if !sizes && reply.topics.iter().any(|topic| !topic.mirror_state.is_empty()) {
                    reply = response_of(client.list_topics(request(true)).await)?;
                }
                reply
                    .topics
                    .retain(|topic| topic.name.starts_with(prefix.as_deref().unwrap_or_default()));
                let mut rows = OutputTable::new([
                    "topic",
                    "id",
                    "partitions",
                    "replication factor",
                    "under replicated",
                    "offline",
                    "mirror",
                ]);
                let mut unavailable = reply.unavailable;
                if sizes {
                    let offline = reply.topics.iter().filter(|topic| topic.offline > 0);
                    let offline: BTreeSet<&str> = offline.map(|topic| topic.name.as_str()).collect();
                    unavailable
                        .extend(partitions_without_leader(&mut client, |name| offline.contains(name)).await?);
                }
                let mut size_cells = Vec::new();
                for topic in reply.topics {
                    size_cells.push(
                        topic
                            .figures
                            .map(|figures| output::size(figures.size_bytes, format))
                            .into(),
                    );
                    rows.push([
                        topic.name.into(),
                        topic.topic_id.into(),
                        topic.partitions.into(),
                        topic.replication_factor.into(),
                        topic.under_replicated.into(),
                        topic.offline.into(),
                        or_none(topic.mirror_state),
                    ]);
                }
                if sizes {
                    rows.add_column("size", size_cells);
                }
                rows.print(format);
                Ok(if sizes {
                    incomplete(&unavailable)
                } else {
                    ExitCode::SUCCESS
                })
            }),
            TopicsCommand::Describe { names } => block_on(async {
                let has_offsets = !names.is_empty();
                let channel = self.target.channel().await?;
                let mut client = admin_client(channel.clone());
                let reply = response_of(client.describe_topics(DescribeTopicsRequest { names }).await)?;
                let offsets = match format {
                    _ if !has_offsets => Vec::new(),
                    OutputFormat::Table => topic_summary::print(&channel, &reply.topics).await,
                    OutputFormat::Json => topic_summary::offsets_of_all(&channel, &reply.topics).await,
                };
                let mut rows = OutputTable::new([
                    "topic",
                    "partition",
                    "leader",
                    "leader epoch",
                    "replicas",
                    "isr",
                    "elr",
                ]);
                let mut code = ExitCode::SUCCESS;
                for topic in reply.topics {
                    if let Some(message) = failure(topic.error.as_ref()) {
                        eprint_line!("ottla: {}: {message}", topic.name);
                        code = ExitCode::FAILURE;
                    }
                    for partition in topic.partitions {
                        rows.push([
                            topic.name.clone().into(),
                            partition.partition.into(),
                            if partition.leader < 0 {
                                serde_json::Value::Null
                            } else {
                                partition.leader.into()
                            },
                            partition.leader_epoch.into(),
                            partition.replicas.into(),
                            partition.isr.into(),
                            partition.elr.into(),
                        ]);
                    }
                }
                if has_offsets {
                    rows.add_column("start offset", offsets.iter().map(|&[start, _]| start.into()));
                    rows.add_column("end offset", offsets.iter().map(|&[_, end]| end.into()));
                }
                rows.print(format);
                Ok(code)
            })?,
            TopicsCommand::Delete { names, purge, yes } => self.target.run(async |mut client| {
                // A topic that takes one of the names while the question is open is not the one that was confirmed.
                let topic_ids = if yes || !is_at_terminal() {
                    Vec::new()
                } else {
                    ids_of(&mut client, &names).await?
                };
                topic_summary::confirm_deletion(&client, &names, yes).await?;
                let request = AdminDeleteTopicsRequest {
                    names,
                    topic_ids,
                    ..AdminDeleteTopicsRequest::default()
                };
                let reply = response_of(client.admin_delete_topics(request).await)?;
                let heading = match format {
                    OutputFormat::Table => "deleted topic",
                    OutputFormat::Json => "topic",
                };
                let code = print_results(reply.topics.clone(), heading, format);
                if purge {
                    deleted_topics::purge_all(client, reply).await?;
                } else {
                    deleted_topics::print_undo(&reply);
                }
                Ok(code)
            }),
            TopicsCommand::DeleteRecords(command) => command.run(&self.target),
            TopicsCommand::Copy(command) => command.run(&self.target),
            TopicsCommand::SetReplicationFactor { name, factor } => self.target.run(async |mut client| {
                let names = vec![name.clone()];
                let reply = response_of(client.describe_topics(DescribeTopicsRequest { names }).await)?;
                let topic = reply.topics.into_iter().next().unwrap_or_default();
                check(topic.error.as_ref())?;
                let requested_change = |partition: PartitionDescription| PartitionTarget {
                    topic: name.clone(),
                    partition: partition.partition,
                    replicas: Vec::new(),
                    replication_factor: Some(factor),
                    unpin: false,
                };
                let requested_changes = topic.partitions.into_iter().map(requested_change).collect();
                let code = partitions::alter(client.clone(), requested_changes, format).await?;
                if code == ExitCode::SUCCESS {
                    config_change::warn_of_new_factor(&name, topic.configs, factor);
                }
                Ok(code)
            }),
            TopicsCommand::AddPartitions { name, total, dry_run } => self.target.run(async |mut client| {
                let request = AddPartitionsRequest {
                    topic: name.clone(),
                    total_count: total,
                    validate_only: dry_run,
                    timeout_ms: None,
                };
                check(response_of(client.add_partitions(request).await)?.error.as_ref())?;
                copy::warn_of_moved_keys(&self.target, &name, total).await;
                let mut rows = OutputTable::new(["topic", "partitions"]);
                rows.push([name.into(), total.into()]);
                rows.print(format);
                Ok(ExitCode::SUCCESS)
            }),
        }
    }
}

/// Warns of the topics in a listing's filter that do not exist, because the empty result would look like good news.
pub(super) async fn warn_of_unknown(client: &mut AuthenticatedAdminClient, names: Vec<String>) {
    if !names.is_empty()
        && let Ok(described) = response_of(client.describe_topics(DescribeTopicsRequest { names }).await)
    {
        for topic in described.topics {
            if let Some(message) = failure(topic.error.as_ref()) {
                eprint_line!("ottla: warning: {}: {message}", topic.name);
            }
        }
    }
}

/// Prints the successful results. Failures go to standard error and set the exit code.
fn print_results(results: Vec<AdminTopicResult>, heading: &'static str, format: OutputFormat) -> ExitCode {
    let mut rows = OutputTable::new([heading, "id", "partitions", "replication factor"]);
    let mut code = ExitCode::SUCCESS;
    for topic in results {
        if let Some(message) = failure(topic.error.as_ref()) {
            eprint_line!("ottla: {}: {message}", topic.name);
            code = ExitCode::FAILURE;
            continue;
        }
        let count = |count: i32| {
            if count > 0 {
                count.into()
            } else {
                serde_json::Value::Null
            }
        };
        rows.push([
            topic.name.into(),
            topic.topic_id.into(),
            count(topic.partitions),
            count(topic.replication_factor),
        ]);
    }
    rows.print_if_any(format);
    code
}
