//! `ottla quorum`: shows and changes the voters of the controller quorum while the cluster runs.

use std::process::ExitCode;

use anyhow::bail;
use protocol::ErrorCode;
use protocol::grpc::v1::{
    AddControllerRequest, AddControllerResponse, AdminDescribeQuorumRequest, AdminDescribeQuorumResponse,
    QuorumReplica, RemoveControllerRequest,
};

use super::{AuthenticatedAdminClient, ConnectionArgs, check, or_none, output::OutputTable, response_of};

/// The subcommands that send a request to a running broker.
#[derive(Debug, clap::Subcommand)]
pub enum QuorumCommand {
    /// Show the voters, the leader, and each controller's and broker's position in the metadata log.
    #[command(after_help = "Example:\n  ottla quorum status")]
    Status,
    /// Add a running controller that is not yet in a quorum. It becomes a voter once it has caught up.
    #[command(after_help = "Example:\n  ottla quorum add controller-4:9093")]
    Add {
        /// The address of the controller's listener, as host:port.
        address: String,
        /// The time allowed for catching up.
        #[command(flatten)]
        catch_up: CatchUpTimeout,
    },
    /// Remove a controller from the quorum, even one that is permanently down. Stop it afterwards.
    #[command(after_help = "Example:\n  ottla quorum remove 103")]
    Remove {
        /// The controller's node id.
        node: i32,
        /// Remove the controller only if it has this directory id (see its `meta.properties`).
        #[arg(long, value_name = "ID")]
        directory_id: Option<String>,
    },
    /// Replace a controller with a new one, which has either another node id or the same id and a new disk.
    #[command(after_help = "Example:\n  ottla quorum replace 103 controller-4:9093")]
    Replace {
        /// The node id of the controller to remove.
        node: i32,
        /// The address of the new controller's listener, as host:port.
        address: String,
        /// The time allowed for catching up.
        #[command(flatten)]
        catch_up: CatchUpTimeout,
    },
}

/// The `--timeout-ms` option of the commands that add a controller.
#[derive(Debug, clap::Args)]
pub struct CatchUpTimeout {
    /// How long to wait for the new controller to catch up with the metadata log.
    #[arg(long, value_name = "MS", default_value_t = 30_000)]
    timeout_ms: u32,
}

impl QuorumCommand {
    /// Runs the subcommand against `target` and returns its exit code.
    pub fn run(self, target: &ConnectionArgs) -> anyhow::Result<ExitCode> {
        let format = target.output;
        target.run(async |mut client| {
            match self {
                Self::Status => {
                    let requested = client.admin_describe_quorum(AdminDescribeQuorumRequest {}).await;
                    rows(&response_of(requested)?).print(format);
                }
                Self::Add { address, catch_up } => {
                    let added = add(&mut client, &address, &catch_up).await?;
                    check(added.error.as_ref())?;
                    format.print_result(describe_added(&added));
                }
                Self::Remove { node, directory_id } => {
                    format.print_result(remove(&mut client, node, directory_id).await?);
                }
                Self::Replace {
                    node,
                    address,
                    catch_up,
                } => replace(&mut client, node, &address, &catch_up, format).await?,
            }
            Ok(ExitCode::SUCCESS)
        })
    }
}

/// Adds the new voter first, so that the voter count never drops. If both have the same node id, the old one is removed
/// first, because a node id can have only one directory at a time.
async fn replace(
    client: &mut AuthenticatedAdminClient,
    node: i32,
    address: &str,
    catch_up: &CatchUpTimeout,
    format: super::OutputFormat,
) -> anyhow::Result<()> {
    let mut added = add(client, address, catch_up).await?;
    let is_taken = |added: &AddControllerResponse| {
        let code = added.error.as_ref().map(|error| error.code);
        code == Some(ErrorCode::DuplicateVoter.code().into())
    };
    let same_node = is_taken(&added);
    if same_node {
        if added.node_id != Some(node) {
            check(added.error.as_ref())?;
        }
        remove(client, node, None).await?;
        format.print_progress(format_args!("the old disk of controller {node} no longer has a vote; leave the controller at {address} running"));
        added = add(client, address, catch_up).await?;
    }
    check(added.error.as_ref())?;
    if !same_node && added.node_id == Some(node) {
        bail!("controller {node} at {address} is already in the quorum: give the address of its replacement");
    }
    if same_node {
        format.print_result(describe_added(&added));
    } else {
        format.print_progress(describe_added(&added));
        format.print_result(remove(client, node, None).await?);
    }
    Ok(())
}

async fn add(
    client: &mut AuthenticatedAdminClient,
    address: &str,
    catch_up: &CatchUpTimeout,
) -> anyhow::Result<AddControllerResponse> {
    let request = AddControllerRequest {
        address: address.to_owned(),
        timeout_ms: Some(catch_up.timeout_ms),
    };
    response_of(client.add_controller(request).await)
}

fn describe_added(added: &AddControllerResponse) -> String {
    let node = added.node_id.unwrap_or(-1);
    format!(
        "controller {node} is now a voter, with directory id {}",
        added.directory_id
    )
}

async fn remove(
    client: &mut AuthenticatedAdminClient,
    node: i32,
    directory_id: Option<String>,
) -> anyhow::Result<String> {
    let request = RemoveControllerRequest {
        node_id: node,
        directory_id: directory_id.unwrap_or_default(),
    };
    let removed = response_of(client.remove_controller(request).await)?;
    check(removed.error.as_ref())?;
    Ok(format!(
        "controller {node} was removed from the quorum: stop it if it is still running"
    ))
}

fn rows(quorum: &AdminDescribeQuorumResponse) -> OutputTable {
    let mut rows = OutputTable::new([
        "node",
        "role",
        "address",
        "directory",
        "log end",
        "lag",
        "seen ms ago",
    ]);
    let mut push = |replica: &QuorumReplica, role: &str| {
        rows.push([
            replica.node_id.into(),
            role.into(),
            replica.address.clone().into(),
            or_none(replica.directory_id.clone()),
            replica.log_end_offset.into(),
            replica.lag.into(),
            replica.last_seen_ago_ms.into(),
        ]);
    };
    for voter in &quorum.voters {
        let leads = voter.node_id == quorum.leader_id;
        push(voter, if leads { "leader" } else { "follower" });
    }
    for observer in &quorum.observers {
        push(observer, "observer");
    }
    rows
}
