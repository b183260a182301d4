//! Connects to a cluster that may still be starting. Scripts rely on Kafka's tools to wait for it.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, bail};
use properties::client_file::read_client_properties;
use protocol::grpc::v1::{DescribeListenerRequest, DescribeListenerResponse};
use tokio::time::{Instant, sleep, timeout_at};
use tonic::Code;
use transport::Dialer;

use crate::admin::{AuthenticatedAdminClient, ConnectionArgs, OutputFormat, block_on, response_of};
use crate::printable::eprint_line;

/// The default of Kafka's `default.api.timeout.ms`.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// The connection flags of Kafka's admin tools.
#[derive(Debug, clap::Args)]
pub(super) struct ToolConnectionArgs {
    /// The brokers to connect to, as host:port,host:port.
    #[arg(long, short = 'b', value_name = "SERVERS")]
    pub(super) bootstrap_server: Option<String>,
    /// A file with client properties.
    #[arg(long, value_name = "FILE")]
    pub(super) command_config: Option<PathBuf>,
}

/// A connection to a broker that serves clients.
pub(super) struct ToolAdminSession {
    pub(super) admin: AuthenticatedAdminClient,
    pub(super) dialer: Dialer,
    pub(super) listener: DescribeListenerResponse,
}

impl ToolConnectionArgs {
    /// Waits for a broker for up to `default.api.timeout.ms`, and then runs `call`.
    pub(super) fn run<T>(
        &self,
        call: impl AsyncFnOnce(ToolAdminSession) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let timeout = api_timeout(self.command_config.as_deref())?;
        block_on(async { call(self.wait_for_brokers(1, timeout).await?).await })?
    }

    /// Retries until the cluster has `count` live brokers. A bad properties file or a rejected login fails at once.
    pub(super) async fn wait_for_brokers(
        &self,
        count: usize,
        timeout: Duration,
    ) -> anyhow::Result<ToolAdminSession> {
        let target = ConnectionArgs {
            bootstrap_server: self.bootstrap_server.as_deref().map(without_schemes),
            output: OutputFormat::Table,
            command_config: self.command_config.clone(),
        };
        let dialer = target.client_config_during_outage()?.dialer;
        let deadline = Instant::now() + timeout;
        let mut last_reason = None;
        loop {
            let attempt = async {
                let mut admin = target.connect().await?;
                let response = admin.describe_listener(DescribeListenerRequest {}).await;
                anyhow::Ok((admin, response))
            };
            let Ok(attempt) = timeout_at(deadline, attempt).await else {
                let reason = last_reason.as_deref().unwrap_or("no broker responded");
                bail!("timed out after {} ms: {reason}", timeout.as_millis());
            };
            let reason = match attempt {
                Ok((_, Err(status))) if status.code() == Code::Unauthenticated => {
                    return response_of(Err(status));
                }
                Ok((admin, response)) => match response_of(response) {
                    Ok(listener) => match missing_brokers(&listener, count) {
                        None => {
                            return Ok(ToolAdminSession {
                                admin,
                                dialer,
                                listener,
                            });
                        }
                        Some(reason) => reason,
                    },
                    Err(error) => crate::error_message(&error),
                },
                Err(error) => crate::error_message(&error),
            };
            if Instant::now() + RETRY_INTERVAL >= deadline {
                bail!("timed out after {} ms: {reason}", timeout.as_millis());
            }
            if last_reason.as_ref() != Some(&reason) {
                eprint_line!("waiting for the cluster: {reason}");
            }
            last_reason = Some(reason);
            sleep(RETRY_INTERVAL).await;
        }
    }
}

/// Why the cluster is not ready for a client that needs `count` brokers.
fn missing_brokers(listener: &DescribeListenerResponse, count: usize) -> Option<String> {
    let (id, live) = (listener.broker_id, &listener.brokers);
    if !live.iter().any(|broker| broker.broker_id == id) {
        Some(format!("broker {id} is fenced"))
    } else if live.len() < count {
        Some(format!("expected {count} brokers but found only {}", live.len()))
    } else {
        None
    }
}

fn api_timeout(file: Option<&Path>) -> anyhow::Result<Duration> {
    let properties = file.map(read_client_properties).transpose()?.unwrap_or_default();
    let Some(text) = properties.get("default.api.timeout.ms") else {
        return Ok(DEFAULT_TIMEOUT);
    };
    let milliseconds = text.trim().parse::<u32>();
    let milliseconds =
        milliseconds.with_context(|| format!("default.api.timeout.ms={text} is not a number"))?;
    Ok(Duration::from_millis(milliseconds.into()))
}

/// Kafka's clients accept `PLAINTEXT://host:port` and ignore the scheme. An empty host is this machine.
pub(super) fn without_schemes(servers: &str) -> String {
    let address = |server: &str| {
        let address = server
            .split_once("://")
            .map_or(server, |(_, address)| address)
            .trim();
        let host = if address.starts_with(':') { "localhost" } else { "" };
        format!("{host}{address}")
    };
    servers.split(',').map(address).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bootstrap_servers_may_have_a_scheme_or_lack_a_host() {
        let servers = without_schemes("BROKER://a:9092, [::1]:9093,:9094");
        assert_eq!(servers, "a:9092,[::1]:9093,localhost:9094");
    }
}
