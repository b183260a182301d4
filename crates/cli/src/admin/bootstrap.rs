//! Options and connections of the commands that talk to more than one broker: `doctor` and `top`.

use std::path::PathBuf;
use std::pin::{Pin, pin};
use std::time::Duration;

use anyhow::{Context, ensure};
use properties::address::parse_address;
use protocol::grpc::v1::{
    DescribeHealthRequest, DescribeHealthResponse, DescribeListenerRequest, admin_client::AdminClient,
};
use tonic::{Code, Response, Status};
use transport::{ConnectFailure, Dialer};

use super::login::{AuthenticatedChannel, is_unsupported};
use super::{AuthenticatedAdminClient, ClientConfig, ConnectionArgs, OutputFormat};

/// The timeout for the TCP connection and the TLS handshake together. The resolver limits the lookup.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);
/// The timeout for a gRPC call to a broker. It is longer than the broker's own timeout for the requests that it sends
/// to other nodes.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
const LARGEST_RESPONSE: usize = 64 << 20;

/// The options for connecting to the cluster.
#[derive(Debug, clap::Args)]
pub(super) struct BootstrapOptions {
    /// Client ports of one or more brokers, as host:port,host:port.
    /// [default: bootstrap.servers of --command-config, or else localhost:9092]
    #[arg(long, short = 'b', env = "OTTLA_BOOTSTRAP_SERVER")]
    bootstrap_server: Option<String>,
    /// A client properties file for a secured cluster, as used by Kafka's tools (security.protocol,
    /// ssl.truststore.location, sasl.mechanism, sasl.jaas.config).
    #[arg(long, value_name = "FILE", env = "OTTLA_COMMAND_CONFIG")]
    command_config: Option<PathBuf>,
}

impl BootstrapOptions {
    /// The bootstrap addresses without duplicates. Fails if there are none.
    pub(super) fn addresses(&self, config: &ClientConfig) -> anyhow::Result<Vec<String>> {
        let mut addresses = Vec::new();
        let servers = properties::client_file::bootstrap_servers(
            self.bootstrap_server.as_deref(),
            config.bootstrap_servers.as_deref(),
        );
        let entries = servers.split(',').map(str::trim);
        for entry in entries.filter(|entry| !entry.is_empty()) {
            let parsed = parse_address(entry).context("--bootstrap-server")?;
            ensure!(
                !parsed.host.is_empty() && !parsed.host.contains(['/', '@', ' ']),
                "--bootstrap-server: {entry:?} is not of the form host:port"
            );
            let address = parsed.to_string();
            if !addresses.contains(&address) {
                addresses.push(address);
            }
        }
        ensure!(
            !addresses.is_empty(),
            "--bootstrap-server names no broker: expected host:port"
        );
        Ok(addresses)
    }

    pub(super) fn target(&self) -> ConnectionArgs {
        ConnectionArgs {
            bootstrap_server: self.bootstrap_server.clone(),
            output: OutputFormat::Table,
            command_config: self.command_config.clone(),
        }
    }
}

/// Connects a client to the broker at `address`, or returns the exact reason why the connection failed.
pub(super) async fn connect(
    config: &ClientConfig,
    address: &str,
) -> Result<AuthenticatedAdminClient, ConnectFailure> {
    config
        .dialer
        .look_up(address)
        .await
        .map_err(|_| ConnectFailure::Unresolved)?;
    config
        .dialer
        .check(address, tokio::time::Instant::now() + CONNECT_TIMEOUT)
        .await?;
    let endpoint = Dialer::endpoint(address).map_err(|error| ConnectFailure::Other(error.to_string()))?;
    let channel = AuthenticatedChannel::new(config.dialer.connect_lazy(&endpoint), config.login.clone());
    let client = AdminClient::new(channel);
    Ok(client.max_decoding_message_size(LARGEST_RESPONSE))
}

/// Whether to try another bootstrap server, because this broker has lost contact with the controllers or does not
/// respond. It is checked before the command runs, because a command that has made some of its calls cannot be repeated
/// elsewhere.
pub(super) async fn should_try_another(client: &mut AuthenticatedAdminClient) -> bool {
    match call(client.describe_listener(DescribeListenerRequest {})).await {
        Ok(listener) => listener.stale_metadata,
        // Includes UNAVAILABLE, which a broker returns if its stale metadata lacks the user.
        Err(CallError::TimedOut | CallError::Other(_)) => true,
        Err(
            CallError::Unimplemented
            | CallError::Unauthenticated
            | CallError::Mechanism(_)
            | CallError::Denied,
        ) => false,
    }
}

/// The cluster's health, with one problem for each cause.
pub(super) async fn health_by_cause(
    mut client: AuthenticatedAdminClient,
) -> Result<DescribeHealthResponse, CallError> {
    let mut health = call(client.describe_health(DescribeHealthRequest {})).await?;
    if !health.problems_by_cause.is_empty() {
        health.problems = std::mem::take(&mut health.problems_by_cause);
    }
    Ok(health)
}

/// Why a gRPC call failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum CallError {
    #[error("the node is not a broker, or does not know the call")]
    Unimplemented,
    #[error("the credentials are missing or wrong")]
    Unauthenticated,
    /// The broker does not offer the SASL mechanism of the client.
    #[error("{0}")]
    Mechanism(String),
    #[error("the DESCRIBE permission on the cluster is required")]
    Denied,
    #[error("the node does not respond")]
    TimedOut,
    #[error("{0}")]
    Other(String),
}

/// Waits for a response, with a timeout.
pub(super) async fn call<T>(
    pending: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, CallError> {
    let response = tokio::time::timeout(CALL_TIMEOUT, pending).await;
    let response = response.map_err(|_| CallError::TimedOut)?;
    response
        .map(Response::into_inner)
        .map_err(|status| match status.code() {
            _ if is_unsupported(&status) => CallError::Mechanism(status.message().to_owned()),
            Code::Unimplemented => CallError::Unimplemented,
            Code::Unauthenticated => CallError::Unauthenticated,
            Code::PermissionDenied => CallError::Denied,
            _ => CallError::Other(status.message().to_owned()),
        })
}

/// Runs a command to completion without waiting for abandoned DNS lookups.
pub(crate) fn block_on<T>(command: impl Future<Output = T>) -> anyhow::Result<T> {
    let mut output = None;
    run_on_new_runtime(pin!(async { output = Some(command.await) }))?;
    Ok(output.expect("the command has completed"))
}

/// It takes a trait object, so that tokio's scheduler is not compiled again for each command.
fn run_on_new_runtime(command: Pin<&mut dyn Future<Output = ()>>) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.context("cannot start the tokio runtime")?;
    runtime.block_on(command);
    runtime.shutdown_background();
    Ok(())
}

#[cfg(test)]
mod tests {
    use protocol::grpc::v1::{DescribeListenerResponse, ListTopicsRequest};
    use tokio::net::TcpListener;
    use tonic::transport::Server;
    use tonic::transport::server::TcpIncoming;

    use super::*;

    /// Serves DescribeListener, or rejects it if `stale` is `None`. Other calls fail with `name` as the message.
    async fn broker(name: &'static str, stale: Option<bool>) -> String {
        let respond = move |request: axum::extract::Request| async move {
            let is_probe = request.uri().path().ends_with("/DescribeListener");
            let Some(stale_metadata) = stale.filter(|_| is_probe) else {
                return Status::unavailable(name).into_http::<tonic::body::Body>();
            };
            let describe = tower::service_fn(move |_: tonic::Request<DescribeListenerRequest>| {
                std::future::ready(Ok::<_, Status>(Response::new(DescribeListenerResponse {
                    stale_metadata,
                    ..DescribeListenerResponse::default()
                })))
            });
            let codec =
                tonic_prost::ProstCodec::<DescribeListenerResponse, DescribeListenerRequest>::default();
            tonic::server::Grpc::new(codec).unary(describe, request).await
        };
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("bound").to_string();
        let server = Server::builder().add_routes(axum::Router::new().fallback(respond).into());
        tokio::spawn(server.serve_with_incoming(TcpIncoming::from(listener)));
        address
    }

    #[tokio::test]
    async fn only_a_closed_connection_gets_advice_about_tls() {
        for (closes, expected) in [
            (false, "did not respond within"),
            (true, "if the port requires TLS"),
        ] {
            let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
            let address = listener.local_addr().expect("bound").to_string();
            let timeout = if closes {
                CALL_TIMEOUT
            } else {
                Duration::from_millis(50)
            };
            let endpoint = Dialer::endpoint(&address).expect("an address").timeout(timeout);
            let mut client = AdminClient::new(endpoint.connect_lazy());
            let server = async { (!closes).then_some(listener.accept().await) };
            let (result, _connection) =
                tokio::join!(client.list_topics(ListTopicsRequest::default()), server);
            let message = crate::admin::response_of(result)
                .expect_err("no response")
                .to_string();
            assert!(message.contains(expected), "{message}");
        }
    }

    #[tokio::test]
    async fn a_command_prefers_a_broker_that_has_contact_with_the_controllers() {
        let stale = broker("stale", Some(true)).await;
        let restarted = broker("restarted", None).await;
        let healthy = broker("healthy", Some(false)).await;
        for (bootstrap_server, expected) in [
            (format!("{stale},{restarted},{healthy}"), "healthy"),
            (format!("{stale},{restarted}"), "stale"),
        ] {
            let target = ConnectionArgs {
                bootstrap_server: Some(bootstrap_server),
                output: OutputFormat::Table,
                command_config: None,
            };
            let mut client = target.connect().await.expect("a broker");
            let result = client.list_topics(ListTopicsRequest::default()).await;
            assert_eq!(result.expect_err("the broker's name").message(), expected);
        }
    }
}
