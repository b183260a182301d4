//! `kafka-metadata-quorum`.

use std::{path::Path, process::ExitCode};

use anyhow::{Context, ensure};
use properties::client_file::read_client_properties;
use protocol::grpc::v1::{
    AddControllerRequest, AdminDescribeQuorumRequest, AdminDescribeQuorumResponse, QuorumReplica,
    RemoveControllerRequest,
};

use super::{connection::ToolConnectionArgs, print_fields};
use crate::admin::{check, response_of};
use crate::printable::print_line;

/// Describe or change the controller quorum.
#[derive(Debug, clap::Parser)]
#[command(name = "kafka-metadata-quorum")]
pub(super) struct MetadataQuorumArgs {
    #[command(flatten)]
    connection: ToolConnectionArgs,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Describe the quorum.
    Describe {
        /// Print a summary.
        #[arg(long, required_unless_present = "replication", conflicts_with = "replication")]
        status: bool,
        /// Print each node's position in the metadata log.
        #[arg(long)]
        replication: bool,
        /// Print ages instead of timestamps.
        #[arg(long, conflicts_with = "status")]
        human_readable: bool,
    },
    /// Add the running controller whose configuration --command-config names.
    AddController {
        /// Only print what would be done.
        #[arg(long)]
        dry_run: bool,
    },
    /// Remove a controller.
    RemoveController {
        /// The controller's node id.
        #[arg(long, short = 'i')]
        controller_id: i32,
        /// The controller's directory id.
        #[arg(long, short = 'd', allow_hyphen_values = true)]
        controller_directory_id: String,
        /// Only print what would be done.
        #[arg(long)]
        dry_run: bool,
    },
}

impl MetadataQuorumArgs {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let Self { connection, action } = self;
        connection.run(async |mut session| {
            match action {
                Action::Describe {
                    replication,
                    human_readable,
                    ..
                } => {
                    let quorum = response_of(
                        session
                            .admin
                            .admin_describe_quorum(AdminDescribeQuorumRequest {})
                            .await,
                    )?;
                    if replication {
                        print_replication(&quorum, (!human_readable).then_some(session.listener.clock_ms));
                    } else {
                        print_status(&quorum, session.listener.cluster_id);
                    }
                }
                Action::AddController { dry_run } => {
                    let address = controller_address(connection.command_config.as_deref())?;
                    if dry_run {
                        print_line!("DRY RUN of adding the controller at {address}");
                    } else {
                        let request = AddControllerRequest {
                            address,
                            timeout_ms: None,
                        };
                        let added = response_of(session.admin.add_controller(request).await)?;
                        check(added.error.as_ref())?;
                        print_line!(
                            "Added controller {} with directory id {}",
                            added.node_id(),
                            added.directory_id
                        );
                    }
                }
                Action::RemoveController {
                    controller_id: node_id,
                    controller_directory_id: directory_id,
                    dry_run,
                } => {
                    let controller = format!("KRaft controller {node_id} with directory id {directory_id}");
                    if dry_run {
                        print_line!("DRY RUN of removing {controller}");
                    } else {
                        let request = RemoveControllerRequest {
                            node_id,
                            directory_id,
                        };
                        check(
                            response_of(session.admin.remove_controller(request).await)?
                                .error
                                .as_ref(),
                        )?;
                        print_line!("Removed {controller}");
                    }
                }
            }
            Ok(ExitCode::SUCCESS)
        })
    }
}

/// The address of the controller listener in a controller's configuration file.
fn controller_address(file: Option<&Path>) -> anyhow::Result<String> {
    let properties = read_client_properties(
        file.context("name the new controller's configuration with --command-config")?,
    )?;
    let list = |key: &str| {
        properties
            .get(key)
            .into_iter()
            .flat_map(|list| list.split(','))
            .map(str::trim)
    };
    let name = list("controller.listener.names").next().unwrap_or("CONTROLLER");
    let mut listeners = list("advertised.listeners")
        .chain(list("listeners"))
        .filter_map(|entry| entry.split_once("://"));
    let found = listeners.find(|(listener, _)| listener.eq_ignore_ascii_case(name));
    let (_, address) = found.with_context(|| {
        format!("--command-config has no listener {name}: name the new controller's configuration")
    })?;
    ensure!(
        !address.starts_with(':') && !address.starts_with("0.0.0.0:"),
        "{name}://{address} names no host: add this listener to advertised.listeners"
    );
    Ok(address.to_owned())
}

fn print_status(quorum: &AdminDescribeQuorumResponse, cluster_id: String) {
    let list = |replicas: &[QuorumReplica], with_endpoint: bool| {
        let entries = replicas.iter().map(|replica| {
            let endpoints = with_endpoint.then(|| format!(r#", "endpoints": ["{}"]"#, replica.address));
            format!(
                r#"{{"id": {}, "directoryId": "{}"{}}}"#,
                replica.node_id,
                replica.directory_id,
                endpoints.unwrap_or_default()
            )
        });
        format!("[{}]", entries.collect::<Vec<_>>().join(", "))
    };
    let slowest = quorum
        .voters
        .iter()
        .filter(|voter| voter.lag > 0)
        .max_by_key(|voter| voter.lag);
    let (lag, lag_ms) = slowest.map_or((0, 0), |voter| (voter.lag, voter.last_seen_ago_ms.unwrap_or(-1)));
    for (label, value) in [
        ("ClusterId:", cluster_id),
        ("LeaderId:", quorum.leader_id.to_string()),
        ("LeaderEpoch:", quorum.leader_epoch.to_string()),
        ("HighWatermark:", quorum.high_watermark.to_string()),
        ("MaxFollowerLag:", lag.to_string()),
        ("MaxFollowerLagTimeMs:", lag_ms.to_string()),
        ("CurrentVoters:", list(&quorum.voters, true)),
        ("CurrentObservers:", list(&quorum.observers, false)),
    ] {
        print_line!("{label:24}{value}");
    }
}

/// Prints timestamps if `now_ms` is given, and otherwise ages. An unknown time is -1.
fn print_replication(quorum: &AdminDescribeQuorumResponse, now_ms: Option<i64>) {
    print_fields(
        &[
            "NodeId",
            "DirectoryId",
            "LogEndOffset",
            "Lag",
            "LastFetchTimestamp",
            "LastCaughtUpTimestamp",
            "Status",
        ]
        .map(str::to_owned),
    );
    let time = |ago: Option<i64>| match (ago, now_ms) {
        (None, _) => "-1".to_owned(),
        (Some(ago), Some(now)) => (now - ago).to_string(),
        (Some(ago), None) => format!("{ago} ms ago"),
    };
    let (leaders, followers): (Vec<_>, Vec<_>) = quorum
        .voters
        .iter()
        .partition(|voter| voter.node_id == quorum.leader_id);
    for (replicas, status) in [
        (leaders, "Leader"),
        (followers, "Follower"),
        (quorum.observers.iter().collect(), "Observer"),
    ] {
        for replica in replicas {
            print_fields(&[
                replica.node_id.to_string(),
                replica.directory_id.clone(),
                replica.log_end_offset.to_string(),
                replica.lag.to_string(),
                time(replica.last_seen_ago_ms),
                time(replica.last_seen_ago_ms.filter(|_| replica.lag == 0)),
                status.to_owned(),
            ]);
        }
    }
}
