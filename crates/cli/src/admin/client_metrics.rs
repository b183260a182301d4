//! `ottla client-metrics`: list, set and delete the subscriptions to clients' metrics.

use std::process::ExitCode;

use anyhow::{Context, ensure};
use kafka_client::ClientError;
use protocol::grpc::v1::{ClientMetricsSubscription, DescribeClientMetricsRequest};
use security::acl::{CLUSTER, Operation, ResourceType};

use super::{ConnectionArgs, OutputTable, block_on, or_none, response_of, timestamp};

/// The arguments of `ottla client-metrics`.
#[derive(Debug, clap::Args)]
pub struct ClientMetricsArgs {
    #[command(subcommand)]
    action: ClientMetricsCommand,
    #[command(flatten)]
    target: ConnectionArgs,
}

#[derive(Debug, clap::Subcommand)]
enum ClientMetricsCommand {
    /// List the subscriptions.
    #[command(after_help = "Example:\n  ottla client-metrics list")]
    List,
    /// Create or replace a subscription.
    #[command(
        after_help = "Example:\n  ottla client-metrics set producers --metrics org.apache.kafka.producer."
    )]
    Set {
        /// The subscription's name.
        name: String,
        /// Prefixes of metric names, separated by commas, or * for all metrics.
        #[arg(long, value_name = "PREFIXES")]
        metrics: String,
        /// How often clients push, such as 30s. Default: 5m.
        #[arg(long, value_name = "DURATION", value_parser = timestamp::duration)]
        interval: Option<i64>,
        /// Only the clients that match, such as client_id=billing-.*. Can be repeated for different keys.
        #[arg(long = "match", value_name = "KEY=PATTERN")]
        patterns: Vec<String>,
    },
    /// Delete a subscription.
    #[command(after_help = "Example:\n  ottla client-metrics delete producers")]
    Delete {
        /// The subscription's name.
        name: String,
    },
}

impl ClientMetricsArgs {
    /// Runs the command and returns its exit code.
    pub fn run(self) -> anyhow::Result<ExitCode> {
        let target = &self.target;
        match self.action {
            ClientMetricsCommand::List => {
                let listed = subscriptions(target)?
                    .context("listing subscriptions needs DescribeConfigs on the cluster")?;
                let mut rows = OutputTable::new(["name", "metrics", "interval ms", "match"]);
                for subscription in listed {
                    rows.push([
                        subscription.name.into(),
                        or_none(subscription.metrics.join(",")),
                        subscription.interval_ms.into(),
                        or_none(subscription.patterns.join(",")),
                    ]);
                }
                rows.print(target.output);
            }
            ClientMetricsCommand::Set {
                name,
                metrics,
                interval,
                patterns,
            } => {
                replace(target, &name, Some(metrics), interval, &patterns)?;
                target
                    .output
                    .print_result(format_args!("subscription {name} is set"));
            }
            ClientMetricsCommand::Delete { name } => {
                // Brokers accept the deletion of any name. The right to delete does not include the right to list.
                if let Ok(Some(listed)) = subscriptions(target) {
                    ensure!(
                        listed.iter().any(|subscription| subscription.name == name),
                        "subscription {name:?} does not exist: see `ottla client-metrics list`"
                    );
                }
                replace(target, &name, None, None, &[])?;
                target
                    .output
                    .print_result(format_args!("subscription {name} is deleted"));
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// Returns `None` if the caller may not see the subscriptions.
fn subscriptions(target: &ConnectionArgs) -> anyhow::Result<Option<Vec<ClientMetricsSubscription>>> {
    target.run(async |mut client| {
        let request = DescribeClientMetricsRequest::default();
        let response = response_of(client.describe_client_metrics(request).await)?;
        Ok((!response.subscriptions_hidden).then_some(response.subscriptions))
    })
}

fn replace(
    target: &ConnectionArgs,
    name: &str,
    metrics: Option<String>,
    interval_ms: Option<i64>,
    patterns: &[String],
) -> anyhow::Result<()> {
    let keys = [
        ("metrics", metrics),
        ("interval.ms", interval_ms.map(|ms| ms.to_string())),
        ("match", (!patterns.is_empty()).then(|| patterns.join(","))),
    ];
    let client = target.kafka_client()?;
    match block_on(client.alter_client_metrics(name, &keys))? {
        Err(ClientError::Rejected { error, .. }) if error.is_authorization_failure() => {
            let denial = super::denial(
                target,
                target.client_config().ok(),
                Operation::AlterConfigs,
                ResourceType::Cluster,
                CLUSTER,
            );
            anyhow::bail!("{}: {denial}", protocol::ErrorCode::ClusterAuthorizationFailed)
        }
        result => Ok(result?),
    }
}
