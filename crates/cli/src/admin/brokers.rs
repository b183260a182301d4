//! `ottla brokers`: list, describe log directories, drain, controlled shutdown, unregister.

mod check_restart;
mod decommission;
mod resize;

use std::process::ExitCode;

use protocol::grpc::v1::{
    BrokerNode, DescribeBrokerRequest, DescribeBrokerResponse, ListBrokersRequest, RemoveAsideReplicaRequest,
    ShutdownBrokerRequest,
};
use serde_json::Value;

use super::output::size;
use super::{
    AuthenticatedAdminClient, ConnectionArgs, OutputFormat, check, output::OutputTable, response_of,
};
use crate::printable::eprint_line;

/// Arguments of `ottla brokers`.
#[derive(Debug, clap::Args)]
pub struct BrokersArgs {
    #[command(subcommand)]
    action: BrokersCommand,
    #[command(flatten)]
    target: ConnectionArgs,
}

#[derive(Debug, clap::Subcommand)]
enum BrokersCommand {
    /// List registered brokers.
    #[command(after_help = "Example:\n  ottla brokers list")]
    List,
    /// Show brokers' log directories and the stray replicas in them.
    #[command(after_help = "Example:\n  ottla brokers describe 1 2")]
    Describe {
        /// The brokers' node ids. Default: all registered brokers.
        ids: Vec<i32>,
    },
    /// Permanently delete a stray replica.
    #[command(
        after_help = "Example:\n  ottla brokers remove-stray 2 orders-3.5756bbddd231463eb912e3b3f7e5ca4c-stray"
    )]
    RemoveStray {
        /// The broker's node id.
        id: i32,
        /// The full directory name, as shown by `ottla brokers describe`.
        name: String,
    },
    /// Move all replicas off a broker, and stop assigning new ones to it.
    #[command(after_help = "Example:\n  ottla brokers drain 3")]
    Drain {
        /// The broker's node id.
        id: i32,
    },
    /// Allow replicas on a drained broker again.
    #[command(after_help = "Example:\n  ottla brokers resume 3")]
    Resume {
        /// The broker's node id.
        id: i32,
    },
    /// Drain a broker, wait until it is empty, shut it down and unregister it. If interrupted, run it again.
    #[command(after_help = "Example:\n  ottla brokers decommission 3")]
    Decommission {
        /// The broker's node id.
        id: i32,
    },
    /// Prepare for a new number of brokers, whose ids count from 1. Drains those that leave, and resumes those that return.
    ///
    /// The command waits until the leaving brokers are empty. It starts and stops no broker.
    #[command(after_help = "Example:\n  ottla brokers resize --from 5 --to 3")]
    Resize(resize::ResizeArgs),
    /// Wait until the drained and empty brokers above an id have stopped, and unregister them.
    #[command(after_help = "Example:\n  ottla brokers prune --above 3")]
    Prune {
        /// The highest node id that stays.
        #[arg(long, value_name = "ID")]
        above: i32,
    },
    /// Tell whether every partition and the controller quorum stay available while a broker is down. Exits with 1 if not.
    #[command(after_help = "Example:\n  ottla brokers check-restart 3")]
    CheckRestart {
        /// The broker's node id.
        id: i32,
    },
    /// Perform a controlled shutdown: move partition leadership to other brokers, then stop the broker.
    #[command(after_help = "Example:\n  ottla brokers shutdown 3")]
    Shutdown {
        /// The broker's node id.
        id: i32,
    },
    /// Unregister a broker that is permanently gone. It must be fenced.
    #[command(after_help = "Example:\n  ottla brokers unregister 3")]
    Unregister {
        /// The broker's node id.
        id: i32,
    },
}

impl BrokersArgs {
    /// Runs the command and returns its exit code.
    pub fn run(self) -> anyhow::Result<ExitCode> {
        let format = self.target.output;
        match self.action {
            BrokersCommand::List => self.target.run(async |mut client| {
                let reply = response_of(client.list_brokers(ListBrokersRequest {}).await)?;
                let mut rows = OutputTable::new([
                    "broker", "address", "rack", "fenced", "epoch", "leaders", "replicas", "version",
                ]);
                for broker in reply.brokers {
                    rows.push([
                        broker.broker_id.into(),
                        addresses(&broker).into(),
                        if broker.rack.is_empty() {
                            Value::Null
                        } else {
                            broker.rack.into()
                        },
                        broker.fenced.into(),
                        broker.broker_epoch.into(),
                        broker.leaders.into(),
                        broker.replicas.into(),
                        broker.version.into(),
                    ]);
                }
                rows.print(format);
                Ok(ExitCode::SUCCESS)
            }),
            BrokersCommand::Describe { ids } => self
                .target
                .run(async |client| describe(client, ids, format).await),
            BrokersCommand::RemoveStray { id, name } => self.target.run(async |mut client| {
                let request = RemoveAsideReplicaRequest {
                    broker_id: id,
                    name: name.clone(),
                };
                let reply = response_of(client.remove_aside_replica(request).await)?;
                let bytes = reply.removed.map_or(0, |removed| removed.size_bytes);
                format.print_result(format_args!(
                    "removed stray replica {name} from broker {id}: {bytes} bytes"
                ));
                Ok(ExitCode::SUCCESS)
            }),
            BrokersCommand::Drain { id } => self.target.run(async |mut client| {
                decommission::drain(&mut client, id).await?;
                format.print_result(format_args!(
                    "broker {id} is being drained (its replicas move to other brokers): `ottla balance \
                    status` shows the progress"
                ));
                Ok(ExitCode::SUCCESS)
            }),
            BrokersCommand::Resume { id } => self.target.run(async |mut client| {
                let before = super::balance::describe(&mut client).await;
                decommission::set_drained(&mut client, id, false).await?;
                if before.is_some_and(|balance| !balance.drained.contains(&id)) {
                    eprint_line!("ottla: no registered broker {id} was drained");
                }
                format.print_result(format_args!(
                    "broker {id} is no longer drained and can take replicas again"
                ));
                Ok(ExitCode::SUCCESS)
            }),
            BrokersCommand::Decommission { id } => self
                .target
                .run(async |client| decommission::decommission(client, &self.target, id).await),
            BrokersCommand::Resize(resize) => resize.run(&self.target),
            BrokersCommand::Prune { above } => self
                .target
                .run(async |client| resize::prune(client, &self.target, above).await),
            BrokersCommand::CheckRestart { id } => {
                self.target.run(|client| check_restart::run(client, id, format))
            }
            BrokersCommand::Shutdown { id } => self.target.run(async |mut client| {
                response_of(
                    client
                        .shutdown_broker(ShutdownBrokerRequest { broker_id: id })
                        .await,
                )?;
                format.print_result(format_args!("broker {id} is shutting down"));
                Ok(ExitCode::SUCCESS)
            }),
            BrokersCommand::Unregister { id } => self.target.run(async |mut client| {
                decommission::unregister(&mut client, id, format).await?;
                Ok(ExitCode::SUCCESS)
            }),
        }
    }
}

/// Prints one row for each log directory and each stray replica.
async fn describe(
    mut client: AuthenticatedAdminClient,
    ids: Vec<i32>,
    format: OutputFormat,
) -> anyhow::Result<ExitCode> {
    let ids = if ids.is_empty() {
        let listed = response_of(client.list_brokers(ListBrokersRequest {}).await)?;
        listed.brokers.iter().map(|broker| broker.broker_id).collect()
    } else {
        ids
    };
    let mut rows = OutputTable::new([
        "broker",
        "state",
        "path",
        "topic",
        "partition",
        "replicas",
        "bytes",
        "free bytes",
        "why",
    ]);
    let (mut code, mut aside) = (ExitCode::SUCCESS, None);
    for id in ids {
        match response_of(
            client
                .describe_broker(DescribeBrokerRequest {
                    broker_id: id,
                    ..DescribeBrokerRequest::default()
                })
                .await,
        ) {
            Ok(described) => {
                aside = aside.or_else(|| described.aside.first().map(|first| (id, first.name.clone())));
                push_rows(&mut rows, id, described, format);
            }
            Err(error) => {
                eprint_line!("ottla: {error}");
                code = ExitCode::FAILURE;
            }
        }
    }
    rows.print_if_any(format);
    if let Some((id, name)) = aside {
        eprint_line!(
            "A stray replica is kept until its topic is deleted, and may be reused if it is assigned here again. To \
             delete one permanently, run: ottla brokers remove-stray {id} {name}"
        );
    }
    Ok(code)
}

fn push_rows(rows: &mut OutputTable, id: i32, described: DescribeBrokerResponse, format: OutputFormat) {
    let text = |text: String| if text.is_empty() { Value::Null } else { text.into() };
    for directory in described.log_directories {
        let is_online = directory.offline.is_empty();
        let known = |value: Value| if is_online { value } else { Value::Null };
        rows.push([
            id.into(),
            if is_online { "online" } else { "offline" }.into(),
            directory.path.into(),
            Value::Null,
            Value::Null,
            known(directory.replicas.into()),
            known(size(directory.replica_bytes, format)),
            known(size(directory.usable_bytes, format)),
            text(directory.offline),
        ]);
    }
    for replica in described.aside {
        rows.push([
            id.into(),
            "aside".into(),
            replica.path.into(),
            text(replica.topic),
            replica.partition.into(),
            Value::Null,
            size(replica.size_bytes, format),
            Value::Null,
            replica.explanation.into(),
        ]);
    }
}

/// The addresses of all listeners, in the order of their names.
pub(super) fn addresses(broker: &BrokerNode) -> String {
    let mut listeners: Vec<_> = broker.listeners.iter().collect();
    listeners.sort();
    listeners
        .into_iter()
        .map(|(_, address)| address.as_str())
        .collect::<Vec<_>>()
        .join(",")
}
