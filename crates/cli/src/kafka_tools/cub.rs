//! `cub kafka-ready`, from Confluent's images: waits until a number of brokers is live.

use std::{path::PathBuf, process::ExitCode, time::Duration};

use anyhow::ensure;
use security::SecurityProtocol;

use super::connection::Connection;
use crate::admin::block_on;

/// Wait for a cluster.
#[derive(Debug, clap::Parser)]
#[command(name = "cub")]
pub(super) enum Cub {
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
        /// The security protocol. Any but PLAINTEXT must also be set in the file of --config.
        #[arg(long = "security-protocol", short, value_name = "PROTOCOL")]
        security_protocol: Option<String>,
    },
}

impl Cub {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let Self::KafkaReady {
            expected_brokers,
            timeout,
            bootstrap_server,
            config,
            security_protocol,
        } = self;
        if let Some(name) = security_protocol {
            ensure!(
                config.is_some() || SecurityProtocol::from_name(&name) == Some(SecurityProtocol::Plaintext),
                "--security-protocol {name} needs a properties file; pass one to --config"
            );
        }
        let connection = Connection {
            bootstrap_server,
            command_config: config,
        };
        block_on(connection.wait_for_brokers(expected_brokers, Duration::from_secs(timeout.into())))??;
        Ok(ExitCode::SUCCESS)
    }
}
