//! `ottla quorum`: the controllers that vote on the metadata, and how they are exchanged while the cluster runs.

mod recover;

use std::process::ExitCode;

use anyhow::bail;
use protocol::ErrorCode;
use protocol::grpc::v1::{
    AddControllerRequest, AddControllerResponse, AdminDescribeQuorumRequest, AdminDescribeQuorumResponse,
    QuorumReplica, RemoveControllerRequest,
};

use super::{Admin, Target, answer, check, or_none, output::Rows};
use crate::printable::print_line;

/// Show the controllers, and add, remove and replace them while the cluster runs.
#[derive(Debug, clap::Args)]
pub(crate) struct Quorum {
    #[command(subcommand)]
    action: Action,
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    #[command(flatten)]
    Online(Online),
    /// Make one controller a new quorum, when most or all are lost for good. Run it on that controller's machine, while it is
    /// stopped and the brokers run. It shows what may be lost and asks for confirmation.
    Recover(recover::Recover),
}

/// What a broker is asked for.
#[derive(Debug, clap::Subcommand)]
enum Online {
    /// Show who votes, who leads, and how far each controller and broker has the metadata log.
    Status,
    /// Add a controller that runs and is in no quorum yet. It votes once it has the metadata log.
    Add {
        /// Its internal port, as host:port.
        address: String,
        #[command(flatten)]
        patience: Patience,
    },
    /// Take a controller out of the quorum, also one that is gone for good. Stop it afterwards.
    Remove {
        /// Its node id.
        node: i32,
        /// Only if it runs on this directory, as `meta.properties` has it.
        #[arg(long, value_name = "ID")]
        directory_id: Option<String>,
    },
    /// Add a controller, and take another one out: of another node id, or the same one on a new disk.
    Replace {
        /// The node id of the controller that is to go.
        node: i32,
        /// The internal port of the new one, as host:port.
        address: String,
        #[command(flatten)]
        patience: Patience,
    },
}

#[derive(Debug, clap::Args)]
struct Patience {
    /// How long to wait until the new controller has the metadata log.
    #[arg(long, value_name = "MS", default_value_t = 30_000)]
    timeout_ms: u32,
}

impl Quorum {
    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        let format = self.target.output;
        let action = match self.action {
            Action::Online(action) => action,
            Action::Recover(recover) => return recover.run(),
        };
        self.target.run(async |mut client| {
            match action {
                Online::Status => {
                    let asked = client.admin_describe_quorum(AdminDescribeQuorumRequest {}).await;
                    rows(&answer(asked)?).print(format);
                }
                Online::Add { address, patience } => {
                    let added = add(&mut client, &address, &patience).await?;
                    check(added.error.as_ref())?;
                    tell_added(&added);
                }
                Online::Remove { node, directory_id } => remove(&mut client, node, directory_id).await?,
                Online::Replace {
                    node,
                    address,
                    patience,
                } => replace(&mut client, node, &address, &patience).await?,
            }
            Ok(ExitCode::SUCCESS)
        })
    }
}

/// The new one first, so that there are never fewer votes than before; but a node id stands for one disk at a time.
async fn replace(client: &mut Admin, node: i32, address: &str, patience: &Patience) -> anyhow::Result<()> {
    let mut added = add(client, address, patience).await?;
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
        added = add(client, address, patience).await?;
    }
    check(added.error.as_ref())?;
    if !same_node && added.node_id == Some(node) {
        bail!(
            "controller {node} at {address} is in the quorum already: name the one that is to take its place"
        );
    }
    tell_added(&added);
    if same_node {
        return Ok(());
    }
    remove(client, node, None).await
}

async fn add(
    client: &mut Admin,
    address: &str,
    patience: &Patience,
) -> anyhow::Result<AddControllerResponse> {
    let request = AddControllerRequest {
        address: address.to_owned(),
        timeout_ms: Some(patience.timeout_ms),
    };
    answer(client.add_controller(request).await)
}

fn tell_added(added: &AddControllerResponse) {
    let node = added.node_id.unwrap_or(-1);
    print_line!("controller {node} votes, with directory {}", added.directory_id);
}

async fn remove(client: &mut Admin, node: i32, directory_id: Option<String>) -> anyhow::Result<()> {
    let request = RemoveControllerRequest {
        node_id: node,
        directory_id: directory_id.unwrap_or_default(),
    };
    let removed = answer(client.remove_controller(request).await)?;
    check(removed.error.as_ref())?;
    print_line!("controller {node} is out of the quorum: stop it, if it still runs");
    Ok(())
}

fn rows(quorum: &AdminDescribeQuorumResponse) -> Rows {
    let mut rows = Rows::new([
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
