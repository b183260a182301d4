//! Adds controllers to the quorum and removes them (KIP-853).
//!
//! These requests bypass the event loop: Raft owns the voter set and rejects changes on a node that is not the leader.
//! A new controller is probed for its identity before anything is proposed, so that a mistyped address cannot add an
//! unreachable voter.

use std::time::Duration;

use metadata::ClusterImage;
use metadata::configs::stored;
use protocol::grpc::v1::{
    AddVoterReply, AddVoterRequest, ControllerReplyHeader, KafkaError, ProbeReply, RemoveVoterReply,
    RemoveVoterRequest,
};
use protocol::{BrokerId, DirectoryId, ErrorCode, Offset};
use tokio::time::{Instant, sleep};
use tonic::Code;

use super::{ControllerService, header, kafka_error};
use crate::decisions::{self, check_levels};
use crate::event_loop::CallError;
use crate::identity::VerifiedPeer;
use crate::prober;
use crate::raft::{QuorumChangeError, Voter, VoterChangeError};

/// The timeout for adding or removing a quorum voter, which covers waiting for earlier membership changes and for this
/// one to commit.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum time that adding a voter waits for the new controller.
const JOIN_TIMEOUT: Duration = Duration::from_secs(300);

/// How long a controller that is being added to the quorum has to respond to the identity probe. It may still be
/// starting.
const START_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// The error that rejects a request.
type VoterRequestError = KafkaError;

/// A controller that an operator has asked to add to the quorum as a voter.
struct CandidateVoter {
    raft_id: u64,
    voter: Voter,
    peer: VerifiedPeer,
}

impl ControllerService {
    /// Adds the controller that responds at the request's address.
    pub(super) async fn add_to_quorum(&self, request: AddVoterRequest) -> AddVoterReply {
        let timeout = Duration::from_millis(request.timeout_ms.into()).min(JOIN_TIMEOUT);
        let deadline = Instant::now() + timeout;
        let mut reply = AddVoterReply::default();
        let newcomer = match self.may_change() {
            Ok(image) => self.identify_node(&image, &request, deadline).await,
            Err(header) => {
                reply.header = Some(header);
                return reply;
            }
        };
        reply.header = Some(match newcomer {
            Ok(CandidateVoter { raft_id, voter, peer }) => {
                reply.node_id = peer.node_id.get();
                reply.directory_id = peer.directory_id.to_vec().into();
                match self.node.add_voter(raft_id, &voter, deadline).await {
                    Err(error) if error != QuorumChangeError::NotLeader => {
                        reply.error = Some(rejection(&error));
                        header(decisions::success(), Offset(-1))
                    }
                    added => self.changed(added),
                }
            }
            Err(rejected) => header(rejected, Offset(-1)),
        });
        reply
    }

    /// Removes a controller, whether or not it is running.
    pub(super) async fn remove_from_quorum(&self, request: &RemoveVoterRequest) -> RemoveVoterReply {
        let header = match self.may_change() {
            Ok(_) => {
                let directory = DirectoryId::from_slice(&request.directory_id).filter(|id| !id.is_zero());
                let node_id = BrokerId(request.node_id);
                self.changed(self.remove_if_majority_remains(node_id, directory).await)
            }
            Err(header) => header,
        };
        RemoveVoterReply { header: Some(header) }
    }

    async fn remove_if_majority_remains(
        &self,
        node_id: BrokerId,
        directory: Option<DirectoryId>,
    ) -> Result<Offset, QuorumChangeError> {
        let stopping = self.stopping.lock().await;
        let mut remaining = self.voter_ids();
        if remaining.remove(&node_id) {
            let missing = self.missing_majority(&stopping, &remaining).await;
            if !self.active.borrow().is_self {
                return Err(QuorumChangeError::NotLeader);
            }
            if !missing.is_empty() {
                return Err(QuorumChangeError::NoMajority(missing));
            }
        }
        let deadline = Instant::now() + CHANGE_TIMEOUT;
        self.node.remove_voter(node_id, directory, deadline).await
    }

    /// Checks that this controller is active. Returns the current metadata image.
    fn may_change(&self) -> Result<ClusterImage, ControllerReplyHeader> {
        if !self.active.borrow().is_self {
            return Err(self.not_active(&CallError::NotController));
        }
        Ok(ClusterImage::clone(&self.images.borrow()))
    }

    fn changed(&self, result: Result<Offset, QuorumChangeError>) -> ControllerReplyHeader {
        match result {
            Ok(offset) => header(decisions::success(), offset),
            Err(QuorumChangeError::NotLeader) => self.not_active(&CallError::NotController),
            Err(error) => header(rejection(&error), Offset(-1)),
        }
    }

    /// Connects to the address in the add-voter request and validates the identity of the controller that responds.
    async fn identify_node(
        &self,
        image: &ClusterImage,
        request: &AddVoterRequest,
        deadline: Instant,
    ) -> Result<CandidateVoter, VoterRequestError> {
        let address = &request.address;
        let deadline = deadline.min(Instant::now() + START_TIMEOUT);
        let reply = loop {
            let hello = self.identity.hello(request.node_id.map(BrokerId));
            let status = match prober::identify_node(&self.identity.dialer, address, hello).await {
                Ok(reply) => break reply,
                Err(status) => status,
            };
            // A rejected handshake is permanent, so it is not retried.
            let code = match status.code() {
                Code::FailedPrecondition | Code::InvalidArgument => ErrorCode::InvalidRequest,
                _ if Instant::now() + RETRY_INTERVAL < deadline => {
                    sleep(RETRY_INTERVAL).await;
                    continue;
                }
                _ => ErrorCode::RequestTimedOut,
            };
            let why = format!("no controller responds at {address}: {}", status.message());
            return Err(kafka_error(code, why));
        };
        validate(self, image, request, &reply).map_err(|why| kafka_error(ErrorCode::InvalidRequest, why))
    }
}

fn rejection(error: &QuorumChangeError) -> KafkaError {
    let code = match error {
        QuorumChangeError::Invalid(VoterChangeError::Duplicate { .. }) => ErrorCode::DuplicateVoter,
        QuorumChangeError::Invalid(VoterChangeError::NotFound { .. }) => ErrorCode::VoterNotFound,
        QuorumChangeError::Invalid(VoterChangeError::Last(_)) | QuorumChangeError::NoMajority(_) => {
            ErrorCode::InvalidRequest
        }
        QuorumChangeError::Busy
        | QuorumChangeError::NotCaughtUp { .. }
        | QuorumChangeError::Unknown
        | QuorumChangeError::Leaving
        | QuorumChangeError::NotLeader => ErrorCode::RequestTimedOut,
    };
    kafka_error(code, error.to_string())
}

/// Validates that the responding node is the requested controller and can vote in this quorum.
fn validate(
    service: &ControllerService,
    image: &ClusterImage,
    request: &AddVoterRequest,
    reply: &ProbeReply,
) -> Result<CandidateVoter, String> {
    let address = &request.address;
    let hello = reply.hello.as_ref();
    let peer = service
        .identity
        .check_responder(hello)
        .map_err(|rejected| rejected.to_string())?;
    let (node_id, directory_id) = (peer.node_id, peer.directory_id);
    if let Some(file) = &reply.file_settings {
        stored::check_authorizer(image, stored::ReadBy::Controllers, node_id, file)
            .map_err(|why| why.to_string())?;
    }
    if let Some(wanted) = DirectoryId::from_slice(&request.directory_id)
        && wanted != directory_id
        && !wanted.is_zero()
    {
        return Err(format!(
            "controller {node_id} at {address} has directory id {directory_id}, not the requested {wanted}"
        ));
    }
    let features = hello.map_or_default(|hello| &hello.features[..]);
    check_levels(image, features)
        .map_err(|why| format!("controller {node_id} cannot join the quorum: {why}"))?;
    let Some(status) = &reply.quorum else {
        return Err(format!(
            "node {node_id} at {address} is a broker, not a controller"
        ));
    };
    let lineage = image.lineage.map(|lineage| lineage.id.to_vec());
    if !status.lineage_id.is_empty() && Some(&status.lineage_id[..]) != lineage.as_deref() {
        return Err(format!(
            "controller {node_id} at {address} has the metadata log of another quorum (metadata log id {}). If its \
             data is not needed, format its directory again",
            protocol::LineageId::from_slice(&status.lineage_id).unwrap_or_default()
        ));
    }
    Ok(CandidateVoter {
        raft_id: status.raft_id,
        voter: Voter {
            address: address.clone(),
            directory_id,
            node_id: Some(node_id),
        },
        peer,
    })
}
