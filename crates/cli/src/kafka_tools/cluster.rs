//! `kafka-cluster cluster-id`.

use std::{path::PathBuf, process::ExitCode};

use super::connection::ToolConnectionArgs;
use crate::printable::print_line;

/// Describe the cluster.
#[derive(Debug, clap::Parser)]
#[command(name = "kafka-cluster")]
pub(super) enum KafkaClusterCommand {
    /// Print the cluster id.
    ClusterId {
        /// The brokers to connect to, as host:port,host:port.
        #[arg(long, short, value_name = "SERVERS")]
        bootstrap_server: Option<String>,
        /// A file with client properties.
        #[arg(long, short, visible_alias = "config", value_name = "FILE")]
        command_config: Option<PathBuf>,
    },
}

impl KafkaClusterCommand {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let Self::ClusterId {
            bootstrap_server,
            command_config,
        } = self;
        ToolConnectionArgs {
            bootstrap_server,
            command_config,
        }
        .run(async |session| {
            print_line!("Cluster ID: {}", session.listener.cluster_id);
            Ok(ExitCode::SUCCESS)
        })
    }
}
