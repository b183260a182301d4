//! `controller.quorum.auto.join.enable`: a controller that is not in a quorum asks to join the one that it finds. It
//! does so once per start, so a controller that is removed later stays out until it restarts.
//!
//! It takes the place of a voter with its own id only if that voter is silent. A replaced machine that comes back must not
//! push out its successor.

use std::{sync::Arc, time::Duration};

use broker::config::ControllerVoter;
use broker::control_plane::controller_client::{ControllerClient, ControllerError, ControllerLocator};
use broker::control_plane::identity::NodeIdentity;
use broker::control_plane::session::MetadataImageStore;
use controller::ControllerHandle;
use protocol::{
    ErrorCode,
    grpc::v1::{AddVoterRequest, DescribeQuorumRequest, QuorumMember, QuorumVoter, RemoveVoterRequest},
};
use tokio::time::{Instant, sleep};

/// How long adding the voter may take before the request is retried.
const ADD_VOTER_TIMEOUT: Duration = Duration::from_secs(60);
/// The timeout of a single request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a voter with this controller's id must be silent. It answers several heartbeats per second.
const PREDECESSOR_SILENCE: Duration = Duration::from_secs(3);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Asks the active controller to add this controller to the quorum, and retries until it is a voter. `address` is its
/// advertised address, and `known` helps find the active controller.
pub(super) fn join(
    handle: &ControllerHandle,
    address: String,
    known: Vec<ControllerVoter>,
) -> impl Future<Output = ()> + use<> {
    let (own, voters) = (Arc::clone(handle.identity()), handle.voters());
    async move {
        let directory_id = own.directory_id.to_vec();
        let is_own =
            |voter: &QuorumVoter| voter.node_id == own.node_id.get() && *voter.directory_id == *directory_id;
        let identity = NodeIdentity::new(
            own.node_id,
            own.directory_id,
            own.incarnation,
            Some(own.cluster_id.clone()),
        );
        let locator = ControllerLocator::new(Arc::new(identity.dialing(own.dialer.clone())), known);
        let controllers = ControllerClient::new(locator, MetadataImageStore::new());
        while !voters.borrow().iter().any(is_own) {
            let request = AddVoterRequest {
                address: address.clone(),
                node_id: Some(own.node_id.get()),
                directory_id: directory_id.clone().into(),
                timeout_ms: ADD_VOTER_TIMEOUT.as_millis() as u32,
            };
            let added = controllers
                .add_voter(request, Instant::now() + ADD_VOTER_TIMEOUT + REQUEST_TIMEOUT)
                .await;
            let rejected = match added {
                Ok(added) => added.error.filter(|error| error.code != 0),
                Err(ControllerError::Rejected { code, message }) => Some(protocol::grpc::v1::KafkaError {
                    code: code.code().into(),
                    message,
                }),
                Err(error) => {
                    tracing::debug!(%error, "this controller's request to join the quorum as a voter failed; retrying");
                    sleep(RETRY_INTERVAL).await;
                    continue;
                }
            };
            let Some(rejected) = rejected else {
                tracing::info!("this controller has joined the quorum");
                return;
            };
            tracing::warn!(
                reason = rejected.message,
                "the quorum has not accepted this controller yet as a voter"
            );
            if rejected.code == i32::from(ErrorCode::DuplicateVoter.code()) {
                match predecessor(&controllers, own.node_id.get(), &directory_id).await {
                    Some(Predecessor::Silent(voter)) => remove(&controllers, voter).await,
                    Some(Predecessor::Running(QuorumMember {
                        node_id,
                        address: other,
                        ..
                    })) => {
                        tracing::error!(
                            "controller {node_id} is running at {other}, so this controller with the same id stays out of \
                             the quorum. Stop this one, or stop the other and run `ottla quorum replace {node_id} {address}`"
                        );
                        return;
                    }
                    None => {}
                }
            }
            sleep(RETRY_INTERVAL).await;
        }
    }
}

/// The voter that has this controller's node id but another directory id.
enum Predecessor {
    Running(QuorumMember),
    Silent(QuorumMember),
}

/// Asks the active controller twice when it has last heard from the predecessor. Returns `None` if that proves nothing.
async fn predecessor(controllers: &ControllerClient, node_id: i32, own: &[u8]) -> Option<Predecessor> {
    let describe = async || {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let quorum = controllers
            .describe_quorum(DescribeQuorumRequest {}, deadline)
            .await
            .ok()?;
        let mut voters = quorum.voters.into_iter();
        let voter = voters.find(|voter| voter.node_id == node_id && *voter.directory_id != *own)?;
        Some((quorum.leader_id, quorum.leader_epoch, voter))
    };
    let (_, first_epoch, earlier) = describe().await?;
    sleep(PREDECESSOR_SILENCE).await;
    let (leader, epoch, voter) = describe().await?;
    // The time is computed from an age, so it varies a little even for a silent voter.
    let has_responded =
        voter.last_seen_ms - earlier.last_seen_ms > PREDECESSOR_SILENCE.as_millis() as i64 / 3;
    let is_comparable = epoch == first_epoch && voter.directory_id == earlier.directory_id;
    is_comparable.then(|| {
        if leader == node_id || has_responded {
            Predecessor::Running(voter)
        } else {
            Predecessor::Silent(voter)
        }
    })
}

async fn remove(controllers: &ControllerClient, voter: QuorumMember) {
    let deadline = Instant::now() + REQUEST_TIMEOUT;
    let request = RemoveVoterRequest {
        node_id: voter.node_id,
        directory_id: voter.directory_id,
    };
    if let Err(error) = controllers.remove_voter(request, deadline).await {
        tracing::warn!(%error, "failed to remove the old voter that has this controller's node id but another \
            directory id; it remains in the quorum");
    }
}
