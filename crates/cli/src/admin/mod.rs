//! Code shared by the gRPC admin commands, such as `ottla topics`, `groups`, `configs` and `acls`.

mod acls;
mod apply;
mod balance;
mod bootstrap;
mod brokers;
mod client_config;
mod client_metrics;
mod clients;
mod cluster;
mod config_change;
mod configs;
mod copy;
mod delay_change;
mod delete_records;
mod deleted_topics;
mod denial;
#[cfg(feature = "librdkafka")]
mod destination;
mod doctor;
mod features;
mod find;
#[cfg(feature = "librdkafka")]
mod full_disks;
mod groups;
mod leaders;
mod login;
#[cfg(feature = "librdkafka")]
mod login_check;
mod mirror;
mod offline;
mod output;
mod partitions;
mod pinned_defaults;
mod policies;
mod progress_line;
mod quorum;
mod quotas;
mod review;
mod schemas;
mod sign_in;
mod tables;
mod tier;
mod tokens;
mod top;
mod topic_summary;
mod topics;
mod transactions;
mod units;
mod users;

use std::{
    collections::HashMap,
    error::Error,
    future::Future,
    io::{BufRead, IsTerminal},
    path::PathBuf,
    process::ExitCode,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context, anyhow, bail};
use kafka_client::{ClientSettings, KafkaClient};
use properties::address::parse_address;
use properties::client_file::bootstrap_servers;
use protocol::grpc::v1::{AssignedTopic, KafkaError, admin_client::AdminClient};
use serde_json::Value;
use tonic::Code;
use transport::{ConnectFailure, Dialer};

pub use acls::AclsArgs;
pub use apply::ApplyArgs;
pub use balance::BalanceArgs;
pub(crate) use bootstrap::block_on;
pub use brokers::BrokersArgs;
pub(crate) use client_config::ClientConfig;
pub use client_metrics::ClientMetricsArgs;
pub use clients::ClientsArgs;
pub use cluster::ClusterArgs;
pub(crate) use config_change::{alter_configs, warn_of_new_topic};
pub use configs::ConfigsArgs;
pub(crate) use denial::denial;
#[cfg(feature = "librdkafka")]
pub(crate) use destination::describe_destination;
pub use doctor::DoctorArgs;
pub use features::FeaturesArgs;
pub use find::FindArgs;
#[cfg(feature = "librdkafka")]
pub(crate) use full_disks::full_disks_of_leaders;
pub use groups::GroupsArgs;
pub use human_units::timestamp;
pub use leaders::LeadersArgs;
use login::AuthenticatedChannel;
#[cfg(feature = "librdkafka")]
pub(crate) use login_check::{ConnectionProblem, diagnose};
pub use mirror::MirrorArgs;

pub use self::schemas::SchemasArgs;
#[cfg(feature = "librdkafka")]
pub(crate) use self::schemas::{
    client::{RegisteredSchema, RegistryClient, encoded},
    submission::subject_and_version,
};
use crate::printable::eprint_line;
pub(crate) use output::{OutputFormat, OutputTable};
pub use partitions::PartitionsArgs;
pub(crate) use partitions::{moving, plan::read as read_reassignment_plan};
pub use policies::PoliciesArgs;
pub(crate) use policies::rejection_of_missing_topic;
pub use quorum::QuorumCommand;
pub use quotas::QuotasArgs;
pub(crate) use quotas::{alter_quotas, entity_name};
pub use sign_in::SignInArgs;
pub(crate) use sign_in::StoredLogin;
pub use tables::TablesArgs;
pub use tier::TierArgs;
pub use tokens::TokensArgs;
pub use top::TopArgs;
#[cfg(feature = "librdkafka")]
pub(crate) use topic_summary::latest_schema;
pub use topics::TopicsArgs;
pub use transactions::TransactionsArgs;
pub use users::{ScramUserImport, UsersCommand};
pub(crate) use users::{password_request, stored_logins};

/// The timeout for connecting to one bootstrap server.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a command waits for each response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(90);

/// The connection and output options of the admin commands.
#[derive(Debug, Clone, clap::Args)]
pub struct ConnectionArgs {
    /// Client ports of one or more brokers, as host:port,host:port. The first one that has contact with the controllers is used.
    /// [default: bootstrap.servers of --command-config, or else localhost:9092]
    #[arg(long, short = 'b', env = "OTTLA_BOOTSTRAP_SERVER", global = true)]
    pub(crate) bootstrap_server: Option<String>,
    /// The output format.
    #[arg(long, value_enum, default_value_t = OutputFormat::Table, global = true)]
    pub(crate) output: OutputFormat,
    /// A client properties file for a secured cluster, as used by Kafka's tools (security.protocol,
    /// ssl.truststore.location, sasl.mechanism, sasl.jaas.config).
    #[arg(long, value_name = "FILE", env = "OTTLA_COMMAND_CONFIG", global = true)]
    pub(crate) command_config: Option<PathBuf>,
}

/// An admin client that authenticates every call.
pub(crate) type AuthenticatedAdminClient = AdminClient<AuthenticatedChannel>;

impl ConnectionArgs {
    /// Connects to the first broker that has current metadata, or else to the first reachable one.
    pub(crate) async fn connect(&self) -> anyhow::Result<AuthenticatedAdminClient> {
        Ok(admin_client(self.channel().await?))
    }

    pub(crate) fn client_config(&self) -> anyhow::Result<ClientConfig> {
        let config = ClientConfig::of(&self.client_properties()?);
        match &self.command_config {
            Some(file) => {
                config.with_context(|| format!("{} is not a valid client configuration", file.display()))
            }
            None => config,
        }
    }

    async fn channel(&self) -> anyhow::Result<AuthenticatedChannel> {
        self.channel_with(self.client_config()?).await
    }

    async fn channel_with(&self, config: ClientConfig) -> anyhow::Result<AuthenticatedChannel> {
        let servers = bootstrap_servers(
            self.bootstrap_server.as_deref(),
            config.bootstrap_servers.as_deref(),
        );
        let ClientConfig { dialer, login, .. } = config;
        let addresses = servers.split(',').map(str::trim);
        let addresses: Vec<&str> = addresses.filter(|address| !address.is_empty()).collect();
        if let Some(Err(error)) = addresses.iter().copied().map(parse_address).reduce(Result::or) {
            return Err(error.context("--bootstrap-server"));
        }
        let (mut last, mut fallback) = (None, None);
        for (index, &address) in addresses.iter().enumerate() {
            // A slow lookup must not use up the timeout. If it fails, connecting reports why.
            let _ = dialer.look_up(address).await;
            let started = Instant::now();
            let endpoint = Dialer::endpoint(address)
                .with_context(|| format!("{address:?} is not host:port"))?
                .connect_timeout(CONNECT_TIMEOUT)
                .timeout(RESPONSE_TIMEOUT);
            match dialer.connect(&endpoint).await {
                Ok(channel) => {
                    let channel = AuthenticatedChannel::new(channel, login.clone());
                    let mut client = admin_client(channel.clone());
                    if addresses.len() == 1 || !bootstrap::should_try_another(&mut client).await {
                        return Ok(channel);
                    }
                    fallback.get_or_insert(channel);
                }
                Err(error) => {
                    // Several timeouts in a row would otherwise be a long silence.
                    if let Some(next) = addresses.get(index + 1)
                        && started.elapsed() >= CONNECT_TIMEOUT
                    {
                        eprint_line!("ottla: connecting to {address} timed out; trying {next}");
                    }
                    last = Some((address, error, started.elapsed() >= CONNECT_TIMEOUT));
                }
            }
        }
        if let Some(channel) = fallback {
            return Ok(channel);
        }
        match last {
            Some((address, error, is_timeout)) => {
                let deadline = tokio::time::Instant::now() + CONNECT_TIMEOUT;
                // A second attempt finds out why a handshake has failed. After a timeout it would only double the wait.
                let reason = if is_timeout {
                    None
                } else {
                    dialer.check(address, deadline).await.err()
                };
                let file = self.command_config.as_ref().map_or_else(
                    || "--command-config".to_owned(),
                    |file| file.display().to_string(),
                );
                let advice = match reason {
                    Some(ConnectFailure::LacksTls) => {
                        format!(
                            "the port has no TLS, but {file} asks for it; check --command-config and OTTLA_COMMAND_CONFIG"
                        )
                    }
                    Some(ConnectFailure::Tls(_)) => format!("check the ssl.* settings of {file}"),
                    _ => "is the cluster running?".to_owned(),
                };
                Err(error).context(format!(
                    "no broker can be reached at {servers} (tried {address} last): {advice}"
                ))
            }
            None => bail!("--bootstrap-server names no broker: expected host:port"),
        }
    }

    /// Connects and runs `call` to completion.
    fn run<T, F, Fut>(&self, call: F) -> anyhow::Result<T>
    where
        F: FnOnce(AuthenticatedAdminClient) -> Fut,
        Fut: Future<Output = anyhow::Result<T>>,
    {
        block_on(async { call(self.connect().await?).await })?
    }

    /// Creates a client for the requests that brokers serve only over the Kafka protocol.
    pub(crate) fn kafka_client(&self) -> anyhow::Result<KafkaClient> {
        let mut properties = self.client_properties()?;
        let stored = StoredLogin::of(&properties);
        if stored.is_some() {
            properties = sign_in::without_sasl(properties)?;
        }
        let configured = properties.get("bootstrap.servers").map(String::as_str);
        let servers = bootstrap_servers(self.bootstrap_server.as_deref(), configured);
        let settings = ClientSettings::from_properties(&properties, Some(&servers));
        let mut settings = settings.context("--bootstrap-server or --command-config is not valid")?;
        if let Some(login) = stored {
            settings.set_token_source(Arc::new(login));
        }
        Ok(KafkaClient::new(settings))
    }
}

fn admin_client(channel: AuthenticatedChannel) -> AuthenticatedAdminClient {
    AdminClient::new(channel).max_decoding_message_size(64 << 20)
}

/// Unwraps a response, or turns its error status into a readable message.
pub(crate) fn response_of<T>(result: Result<tonic::Response<T>, tonic::Status>) -> anyhow::Result<T> {
    match result {
        Ok(response) => Ok(response.into_inner()),
        Err(status) if status.code() == Code::Unimplemented && status.message().is_empty() => {
            bail!("the server does not know this command; use a broker's client port, or upgrade the broker")
        }
        // The error came from the transport, not from the broker.
        Err(status) if Error::source(&status).is_some() => Err(no_response(&status, status.message())),
        Err(status) => bail!("{}", status.message()),
    }
}

/// Explains an error of the transport. A port that requires TLS closes the connection, so a timeout has another cause.
fn no_response(error: &(dyn Error + 'static), reason: &str) -> anyhow::Error {
    let mut causes = std::iter::successors(Some(error), |&error| error.source());
    if causes.any(<dyn Error>::is::<tonic::TimeoutExpired>) {
        return anyhow!(
            "the server accepted the connection, but did not respond within {} seconds, so a change may or may not have been \
             made: check that this is a broker's client port and that the broker is not stuck, or use another broker",
            RESPONSE_TIMEOUT.as_secs()
        );
    }
    anyhow!(
        "the connection closed before a response arrived ({reason}): if the port requires TLS, pass --command-config a file \
         with security.protocol and the ssl.* settings"
    )
}

/// The Kafka error name and message, or `None` on success.
fn failure(error: Option<&KafkaError>) -> Option<String> {
    let error = error.filter(|error| error.code != 0)?;
    let name = i16::try_from(error.code)
        .ok()
        .and_then(protocol::ErrorCode::from_code)
        .map_or_else(|| format!("error {}", error.code), |code| code.name().to_owned());
    Some(if error.message.is_empty() {
        name
    } else {
        format!("{name}: {}", error.message)
    })
}

/// Fails with the error's message if there is an error.
pub(crate) fn check(error: Option<&KafkaError>) -> anyhow::Result<()> {
    failure(error).map_or(Ok(()), |description| bail!("{description}"))
}

/// Asks only at a terminal, so that a script goes on after the warnings that the command has just printed.
fn confirm_at_terminal(yes: bool) -> anyhow::Result<()> {
    confirm_change(yes || !is_at_terminal())
}

/// Whether a person can both see a question and answer it.
fn is_at_terminal() -> bool {
    std::io::stdin().is_terminal() && std::io::stderr().is_terminal()
}

/// Asks the user to confirm the data loss that the command has just printed, and fails without that confirmation.
pub fn confirm(yes: bool) -> anyhow::Result<()> {
    ask(yes, "accept the data loss", "Do you accept the loss?")
}

/// Like [`confirm`], for a change that removes no records.
pub(crate) fn confirm_change(yes: bool) -> anyhow::Result<()> {
    ask(yes, "confirm", "Continue?")
}

fn ask(yes: bool, purpose: &str, question: &str) -> anyhow::Result<()> {
    if yes {
        return Ok(());
    }
    // Nobody can confirm a plan that was not shown.
    crate::standard_output::check().context("nothing was changed")?;
    let input = std::io::stdin();
    if !input.is_terminal() {
        bail!("nothing was changed: pass --yes to {purpose}");
    }
    std::io::Write::write_all(
        &mut std::io::stderr(),
        format!("{question} Type yes: ").as_bytes(),
    )?;
    let mut output = String::new();
    input.lock().read_line(&mut output)?;
    if output.trim() != "yes" {
        bail!("nothing is changed");
    }
    Ok(())
}

/// Reads `key=value` arguments.
pub(super) fn pairs(settings: &[String]) -> anyhow::Result<Vec<(String, String)>> {
    settings
        .iter()
        .map(|setting| match setting.split_once('=') {
            Some((key, value)) => Ok((key.trim().to_owned(), value.to_owned())),
            None => bail!("{setting:?} is not of the form key=value"),
        })
        .collect()
}

/// Reads `key=value` arguments for the cluster, whose values may have units such as `7d`.
fn settings(arguments: &[String]) -> anyhow::Result<HashMap<String, String>> {
    let convert = |(key, value): (String, String)| {
        human_units::setting::to_kafka(&key, &value).map(|value| (key, value))
    };
    pairs(arguments)?.into_iter().map(convert).collect()
}

/// Formats assigned partitions as in `topic:0,1 other:3`.
fn assigned(topics: &[AssignedTopic]) -> String {
    let topic = |topic: &AssignedTopic| {
        let partitions: Vec<String> = topic.partitions.iter().map(ToString::to_string).collect();
        format!("{}:{}", topic.topic, partitions.join(","))
    };
    topics.iter().map(topic).collect::<Vec<_>>().join(" ")
}

/// Prints the brokers and partitions that a listing could not ask, and returns the exit code.
fn incomplete(unavailable: &[String]) -> ExitCode {
    for broker in unavailable {
        eprint_line!("ottla: the list is not complete: {broker}");
    }
    if unavailable.is_empty() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

/// Names the brokers whose full disks block a replica move.
fn describe_full_brokers(brokers: &[i32]) -> String {
    let full = brokers
        .iter()
        .map(|id| format!("the disk of broker {id} is full"));
    full.collect::<Vec<_>>().join(", ")
}

fn or_none(text: String) -> Value {
    if text.is_empty() { Value::Null } else { text.into() }
}
