//! `cub kafka-ready`, from Confluent's images: waits until a number of brokers is live.

use std::{path::PathBuf, process::ExitCode, time::Duration};

use anyhow::ensure;
use properties::client_file::read_client_properties;
use security::SecurityProtocol;

use super::connection::ToolConnectionArgs;
use crate::admin::block_on;

/// Wait for a cluster.
#[derive(Debug, clap::Parser)]
#[command(name = "cub")]
pub(super) enum ConfluentCubCommand {
    /// Wait until the cluster has a number of live brokers.
    KafkaReady {
        /// The number of brokers to wait for.
        expected_brokers: usize,
        /// The timeout in seconds.
        timeout: u32,
        /// The brokers to connect to, as host:port,host:port.
        #[arg(long = "bootstrap_broker_list", short = 'b', value_name = "SERVERS")]
        bootstrap_server: Option<String>,
        /// A file with client properties.
        #[arg(long, short, value_name = "FILE")]
        config: Option<PathBuf>,
        /// The security protocol. Any protocol other than PLAINTEXT must also be set in the --config file.
        #[arg(long = "security-protocol", short, value_name = "PROTOCOL")]
        security_protocol: Option<String>,
    },
}

impl ConfluentCubCommand {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let Self::KafkaReady {
            expected_brokers,
            timeout,
            bootstrap_server,
            config,
            security_protocol,
        } = self;
        if let Some(name) = security_protocol {
            let properties = config
                .as_deref()
                .map(read_client_properties)
                .transpose()?
                .unwrap_or_default();
            let in_file = properties
                .get("security.protocol")
                .and_then(|name| SecurityProtocol::from_name(name));
            let requested = SecurityProtocol::from_name(&name);
            // PLAINTEXT is the default of Confluent's script, and the file overrides it.
            ensure!(
                requested
                    .is_some_and(|protocol| protocol == SecurityProtocol::Plaintext || in_file == requested),
                "--security-protocol {name} needs a properties file with security.protocol={name}; pass one to --config"
            );
        }
        let connection = ToolConnectionArgs {
            bootstrap_server,
            command_config: config,
        };
        block_on(connection.wait_for_brokers(expected_brokers, Duration::from_secs(timeout.into())))??;
        Ok(ExitCode::SUCCESS)
    }
}
