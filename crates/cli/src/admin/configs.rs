//! `ottla configs`: describe and alter the configuration of topics, brokers and consumer groups.

use std::process::ExitCode;

use anyhow::{bail, ensure};
use protocol::grpc::v1::{
    AdminAlterConfigsRequest, AdminConfigScope, DescribeClusterRequest, DescribeConfigsRequest,
};

use super::{
    AuthenticatedAdminClient, ConnectionArgs, OutputFormat, alter_configs, check, delay_change,
    output::OutputTable, pinned_defaults, response_of, settings,
};

/// Describe and alter configurations.
#[derive(Debug, clap::Args)]
pub struct ConfigsArgs {
    #[command(subcommand)]
    action: ConfigsCommand,
    #[command(flatten)]
    target: ConnectionArgs,
}

/// The resource to describe or alter.
#[derive(Debug, clap::Args)]
#[group(required = true, multiple = false)]
struct ConfigResourceArgs {
    /// A topic.
    #[arg(long)]
    topic: Option<String>,
    /// A broker, by its node id.
    #[arg(long)]
    broker: Option<i32>,
    /// The cluster-wide default for all brokers.
    #[arg(long)]
    cluster: bool,
    /// A consumer group.
    #[arg(long)]
    group: Option<String>,
}

impl ConfigResourceArgs {
    fn wire(self) -> anyhow::Result<(i32, String)> {
        let (scope, name) = match (self.topic, self.broker, self.cluster, self.group) {
            (Some(topic), None, false, None) => (AdminConfigScope::Topic, topic),
            (None, Some(id), false, None) => (AdminConfigScope::Broker, id.to_string()),
            (None, None, true, None) => (AdminConfigScope::Cluster, String::new()),
            (None, None, false, Some(group)) => (AdminConfigScope::Group, group),
            _ => bail!("specify one of --topic, --broker, --cluster and --group"),
        };
        Ok((scope as i32, name))
    }
}

#[derive(Debug, clap::Subcommand)]
enum ConfigsCommand {
    /// Show every key, its value and where the value comes from.
    #[command(after_help = "Example:\n  ottla configs describe --topic orders --changed")]
    Describe {
        #[command(flatten)]
        resource: ConfigResourceArgs,
        /// Only keys that are not at their built-in default.
        #[arg(long)]
        changed: bool,
    },
    /// Set and delete configuration keys. Changes take effect immediately.
    #[command(after_help = "Example:\n  ottla configs alter --topic orders --set retention.ms=7d")]
    Alter {
        #[command(flatten)]
        resource: ConfigResourceArgs,
        /// Set a key. Durations and sizes may have units, such as 7d and 10GiB.
        #[arg(long = "set", value_name = "KEY=VALUE")]
        set: Vec<String>,
        /// Reset a key to its default.
        #[arg(long = "delete", value_name = "KEY")]
        delete: Vec<String>,
        /// Release the default that a topic policy, a mirror link or a restore has given a topic's key, so that this cluster's applies.
        #[arg(long, value_name = "KEY", conflicts_with_all = ["set", "delete", "broker", "cluster", "group"])]
        unpin: Vec<String>,
        /// Validate the change without applying it.
        #[arg(long)]
        dry_run: bool,
        /// Do not ask before a change that deletes records, such as a shorter retention. Only a terminal is asked.
        #[arg(long)]
        yes: bool,
    },
}

impl ConfigsArgs {
    /// Runs the command and returns its exit code.
    pub fn run(self) -> anyhow::Result<ExitCode> {
        let format = self.target.output;
        match self.action {
            ConfigsCommand::Describe { resource, changed } => {
                let (scope, name) = resource.wire()?;
                self.target.run(async |mut client| {
                    let reply = response_of(
                        client
                            .describe_configs(DescribeConfigsRequest { scope, name })
                            .await,
                    )?;
                    check(reply.error.as_ref())?;
                    let mut rows = OutputTable::new(["key", "value", "source", "read only"]);
                    let pinned = pinned_defaults::keys_in_force(&reply.configs);
                    for mut config in reply.configs {
                        if !changed || config.source != "DEFAULT_CONFIG" {
                            let value = match format {
                                OutputFormat::Table => {
                                    if pinned.contains(&config.name) {
                                        config.source.push_str(" (pinned)");
                                    }
                                    human_units::setting::annotated(&config.name, &config.value)
                                }
                                OutputFormat::Json => config.value,
                            };
                            rows.push([
                                config.name.into(),
                                value.into(),
                                config.source.into(),
                                config.read_only.into(),
                            ]);
                        }
                    }
                    rows.print(format);
                    Ok(ExitCode::SUCCESS)
                })
            }
            ConfigsCommand::Alter {
                resource,
                set,
                delete,
                unpin,
                dry_run,
                yes,
            } => {
                // The settings of a broker that has left can still be deleted.
                let broker = resource.broker.filter(|_| !set.is_empty());
                let (scope, name) = resource.wire()?;
                let set = settings(&set)?;
                ensure!(
                    !set.is_empty() || !delete.is_empty() || !unpin.is_empty(),
                    "nothing to do: give --set, --delete or --unpin"
                );
                let mut request = AdminAlterConfigsRequest {
                    scope,
                    name,
                    set,
                    delete,
                    validate_only: dry_run,
                    planned_on: String::new(),
                };
                self.target.run(async |mut client| {
                    if let Some(id) = broker {
                        check_node_exists(&mut client, id).await?;
                    }
                    if !unpin.is_empty() {
                        pinned_defaults::add_release(&mut client, &mut request, &unpin).await?;
                    }
                    let delayed_topic = delay_change::topic_of(&request);
                    alter_configs(&mut client, request, yes).await?;
                    format.print_result(if dry_run { "would be accepted" } else { "altered" });
                    if let Some(topic) = delayed_topic {
                        delay_change::explain(client, &topic).await;
                    }
                    Ok(ExitCode::SUCCESS)
                })
            }
        }
    }
}

/// The cluster stores settings for any id, as Kafka does. A caller who may not describe the cluster goes unchecked.
async fn check_node_exists(client: &mut AuthenticatedAdminClient, id: i32) -> anyhow::Result<()> {
    let Ok(cluster) = response_of(client.describe_cluster(DescribeClusterRequest {}).await) else {
        return Ok(());
    };
    let mut controllers = cluster.controllers.iter();
    ensure!(
        cluster.brokers.iter().any(|broker| broker.broker_id == id) || controllers.any(|it| it.node_id == id),
        "the cluster has no broker {id}: `ottla brokers list` shows the ids"
    );
    Ok(())
}
