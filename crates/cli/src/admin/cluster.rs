//! `ottla cluster`: shows nodes, roles, the active controller and controller lag.

use std::process::ExitCode;

use protocol::grpc::v1::DescribeClusterRequest;

use super::{ConnectionArgs, output::OutputTable, response_of};

/// Show the nodes of the cluster.
#[derive(Debug, clap::Args)]
pub struct ClusterArgs {
    #[command(subcommand)]
    action: ClusterCommand,
    #[command(flatten)]
    target: ConnectionArgs,
}

#[derive(Debug, clap::Subcommand)]
enum ClusterCommand {
    /// Show the controllers and brokers, the active controller, and each controller's lag.
    #[command(after_help = "Example:\n  ottla cluster describe --bootstrap-server broker-1:9092")]
    Describe,
}

impl ClusterArgs {
    /// Runs the command and returns its exit code.
    pub fn run(self) -> anyhow::Result<ExitCode> {
        let ClusterCommand::Describe = self.action;
        let format = self.target.output;
        self.target.run(async |mut client| {
            let cluster = response_of(client.describe_cluster(DescribeClusterRequest {}).await)?;
            let mut rows =
                OutputTable::new(["node", "role", "address", "state", "lag", "cluster", "reachable"]);
            for controller in cluster.controllers {
                // Scripts know only two states of a controller.
                let state = match (
                    controller.active,
                    controller.unreachable && format == super::OutputFormat::Table,
                ) {
                    (true, _) => "active",
                    (false, true) => "unreachable",
                    (false, false) => "standby",
                };
                rows.push([
                    controller.node_id.into(),
                    "controller".into(),
                    controller.address.into(),
                    state.into(),
                    controller.lag.into(),
                    cluster.cluster_id.clone().into(),
                    (!controller.unreachable).into(),
                ]);
            }
            for broker in cluster.brokers {
                let state = match (broker.fenced, broker.in_controlled_shutdown) {
                    (true, _) => "fenced",
                    (false, true) => "shutting down",
                    (false, false) => "live",
                };
                rows.push([
                    broker.broker_id.into(),
                    "broker".into(),
                    super::brokers::addresses(&broker).into(),
                    state.into(),
                    serde_json::Value::Null,
                    cluster.cluster_id.clone().into(),
                    serde_json::Value::Null,
                ]);
            }
            rows.print(format);
            Ok(ExitCode::SUCCESS)
        })
    }
}
