//! `ottla clients`: who is connected, who writes and reads each topic, and closing their connections.

use std::process::ExitCode;

use anyhow::ensure;
use clap::builder::NonEmptyStringValueParser;
use protocol::grpc::v1::{
    ClientGrouping, ClientSelector, ClientTopicUse, ConnectedClient, DisconnectClientsRequest,
    ListClientsRequest, ListClientsResponse,
};
use serde_json::{Value, json};
use tonic::Code;

use super::{
    AuthenticatedAdminClient, ConnectionArgs, OutputFormat, OutputTable, incomplete, or_none, output,
    response_of, review, units,
};
use crate::printable::eprint_line;

/// The most topics that a row of the table names.
const MAX_NAMED_TOPICS: usize = 3;
/// How long brokers remember a client, in seconds.
const DAY: f64 = 86_400.0;

/// The arguments of `ottla clients`.
#[derive(Debug, clap::Args)]
pub struct ClientsArgs {
    #[command(subcommand)]
    action: Option<ClientsCommand>,
    /// Only the clients that write or read this topic. The figures then cover only this topic.
    #[arg(long, global = true, value_parser = NonEmptyStringValueParser::new())]
    topic: Option<String>,
    /// Only the clients of this user.
    #[arg(long, global = true, value_parser = NonEmptyStringValueParser::new())]
    user: Option<String>,
    /// Only the clients with this client id.
    #[arg(long, alias = "client", global = true, value_name = "ID", value_parser = NonEmptyStringValueParser::new())]
    client_id: Option<String>,
    /// Only the clients at this IP address.
    #[arg(long, global = true, value_name = "ADDRESS")]
    host: Option<std::net::IpAddr>,
    /// What one row stands for.
    #[arg(long, value_enum, default_value_t = Grouping::Client)]
    by: Grouping,
    #[command(flatten)]
    target: ConnectionArgs,
}

#[derive(Debug, clap::Subcommand)]
enum ClientsCommand {
    /// Close the Kafka connections of the selected clients. They can connect again.
    #[command(after_help = "Example:\n  ottla clients disconnect --user search")]
    Disconnect {
        /// List the clients without disconnecting them.
        #[arg(long)]
        dry_run: bool,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Grouping {
    /// A client id, host, user and software.
    Client,
    /// A user.
    User,
    /// An IP address.
    Host,
    /// A client on one broker.
    Broker,
}

impl ClientsArgs {
    /// Runs the command and returns its exit code.
    pub fn run(self) -> anyhow::Result<ExitCode> {
        let format = self.target.output;
        let selector = ClientSelector {
            topic: self.topic.unwrap_or_default(),
            user: self.user.unwrap_or_default(),
            client_id: self.client_id.unwrap_or_default(),
            host: self.host.map_or_default(|host| host.to_string()),
        };
        let grouping = match self.by {
            Grouping::Client => ClientGrouping::ByClient,
            Grouping::User => ClientGrouping::ByUser,
            Grouping::Host => ClientGrouping::ByHost,
            Grouping::Broker => ClientGrouping::ByClientAndBroker,
        };
        self.target.run(async |mut client| match self.action {
            None => {
                let listed = list(&mut client, selector, grouping).await?;
                table(&listed.clients, format).print(format);
                if let Some(seconds) = listed.remembered_seconds.filter(|&seconds| seconds < DAY) {
                    eprint_line!(
                        "ottla: the brokers remember the clients of the last {} only",
                        units::duration(seconds)
                    );
                }
                Ok(incomplete(&listed.unavailable))
            }
            Some(ClientsCommand::Disconnect { dry_run }) => {
                let request = DisconnectClientsRequest {
                    selector: Some(selector),
                    execute: !dry_run,
                };
                let response = response_of(client.disconnect_clients(request).await)?;
                table(&response.clients, format).print_if_any(format);
                review::print(&response.warnings);
                if response.clients.is_empty() {
                    eprint_line!("ottla: no connected client matches; `ottla clients` lists them");
                } else if dry_run {
                    eprint_line!("ottla: nothing was changed, because this is a dry run");
                }
                Ok(incomplete(&response.unavailable))
            }
        })
    }
}

/// The topic does not exist, or the user may not see its clients.
#[derive(Debug)]
pub(super) struct ListRefused(String);

impl std::fmt::Display for ListRefused {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(&self.0)
    }
}

async fn list(
    client: &mut AuthenticatedAdminClient,
    selector: ClientSelector,
    grouping: ClientGrouping,
) -> anyhow::Result<ListClientsResponse> {
    let request = ListClientsRequest {
        selector: Some(selector),
        include_recent: true,
        grouping: grouping.into(),
        ..ListClientsRequest::default()
    };
    let listed = match client.list_clients(request).await {
        Err(status) if matches!(status.code(), Code::NotFound | Code::PermissionDenied) => {
            return Err(anyhow::Error::msg(ListRefused(status.message().to_owned())));
        }
        reply => response_of(reply)?,
    };
    ensure!(
        listed.remembered_seconds.is_some(),
        "the broker's version does not record the clients of topics"
    );
    Ok(listed)
}

/// The clients that have written or read a topic in the last day.
pub(super) async fn of_topic(
    mut client: AuthenticatedAdminClient,
    topic: &str,
) -> anyhow::Result<ListClientsResponse> {
    let selector = ClientSelector {
        topic: topic.to_owned(),
        ..ClientSelector::default()
    };
    list(&mut client, selector, ClientGrouping::ByClient).await
}

fn table(clients: &[ConnectedClient], format: OutputFormat) -> OutputTable {
    let [bytes_in, bytes_out, written, read] = match format {
        OutputFormat::Table => ["in/s", "out/s", "last write", "last read"],
        OutputFormat::Json => [
            "bytes in per second",
            "bytes out per second",
            "written seconds ago",
            "read seconds ago",
        ],
    };
    let mut rows = OutputTable::new([
        "broker",
        "user",
        "client",
        "host",
        "software",
        "connections",
        bytes_in,
        bytes_out,
        "throttled",
        written,
        read,
        "topics",
        "has more topics",
    ]);
    let rate = |per_second: f64, ago: Option<f64>| {
        Value::from(ago.map(|_| output::size(per_second.round() as u64, format)))
    };
    let ago = |seconds: Option<f64>| match format {
        OutputFormat::Table => {
            Value::from(seconds.map(|seconds| format!("{} ago", units::duration(seconds))))
        }
        OutputFormat::Json => seconds.into(),
    };
    for client in clients {
        let total = client.total.clone().unwrap_or_default();
        let software = if client.uses_http {
            "gRPC or HTTP"
        } else {
            &client.software
        };
        rows.push([
            Some(client.broker_id).filter(|&id| id >= 0).into(),
            or_none(
                client
                    .principal
                    .strip_prefix("User:")
                    .unwrap_or(&client.principal)
                    .to_owned(),
            ),
            or_none(client.client_id.clone()),
            or_none(client.host.clone()),
            or_none(software.to_owned()),
            client.connections.into(),
            rate(total.bytes_in_per_second, total.written_seconds_ago),
            rate(total.bytes_out_per_second, total.read_seconds_ago),
            match format {
                OutputFormat::Table => client.throttled.then_some("yes").into(),
                OutputFormat::Json => client.throttled.into(),
            },
            ago(total.written_seconds_ago),
            ago(total.read_seconds_ago),
            topics(client, format),
            client.has_more_topics.into(),
        ]);
    }
    rows.hide_in_table(format, |heading, is_empty| {
        heading == "has more topics" || (heading == "broker" && is_empty)
    });
    rows
}

fn topics(client: &ConnectedClient, format: OutputFormat) -> Value {
    if format == OutputFormat::Json {
        let each = |used: &ClientTopicUse| {
            json!({
                "topic": used.topic,
                "bytes_in": used.bytes_in,
                "bytes_out": used.bytes_out,
                "bytes_in_per_second": used.bytes_in_per_second.round() as u64,
                "bytes_out_per_second": used.bytes_out_per_second.round() as u64,
                "written_seconds_ago": used.written_seconds_ago,
                "read_seconds_ago": used.read_seconds_ago,
            })
        };
        return client.topics.iter().map(each).collect();
    }
    let mut names: Vec<&str> = client
        .topics
        .iter()
        .take(MAX_NAMED_TOPICS)
        .map(|used| used.topic.as_str())
        .collect();
    if client.has_more_topics || client.topics.len() > names.len() {
        names.push("and others");
    }
    or_none(names.join(", "))
}
