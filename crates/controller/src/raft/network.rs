//! Raft's calls to other controllers, over gRPC.
//!
//! Every call carries a handshake message. The library's timeouts are not applied: they are shorter than a slow disk or
//! link needs, and it counts late responses. A call fails when its connection does. Entries and snapshots have their
//! own connection, so that they never delay a vote or a heartbeat.

use std::future::Future;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use openraft::OptionalSend;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};
use protocol::BrokerId;
use protocol::grpc::v1::raft_client::RaftClient;
use protocol::grpc::v1::{
    InternalHello, RaftAppendRequest, RaftReply, RaftSnapshotChunk, RaftTransferRequest, RaftVoteRequest,
};
use serde::de::DeserializeOwned;
use tonic::{Code, Status};
use transport::{PeerChannel, Traffic};

use super::migration;
use super::snapshot::SnapshotFile;
use super::types::{Snapshot, TypeConfig, Vote, Voter};
use super::voter_leases::VoterLeases;
use super::voters::VoterRegistry;
use super::wire;
use crate::identity::NodeIdentity;

/// Bytes of a snapshot that travel in one message.
const SNAPSHOT_CHUNK: usize = 512 << 10;
/// The maximum size of a message between controllers, in bytes. It must hold the log entries of one replication
/// request.
pub(crate) const MAX_MESSAGE: usize = 64 << 20;
/// Limits the requests that pile up at a voter whose disk hangs. Every other call waits for its predecessor.
const VOTE_TIMEOUT: Duration = Duration::from_secs(60);
/// The minimum interval between warnings that another controller rejects this one's Raft requests.
const WARN_INTERVAL: Duration = Duration::from_secs(10);

type RpcError = RPCError<TypeConfig>;

/// Creates the clients for other controllers.
#[derive(Debug)]
pub(crate) struct RaftClientFactory {
    identity: Arc<NodeIdentity>,
    voters: Arc<VoterRegistry>,
    leases: Arc<VoterLeases>,
}

impl RaftClientFactory {
    /// Creates a factory whose clients identify themselves as `identity` and connect to the addresses in `voters`.
    pub(crate) fn new(
        identity: Arc<NodeIdentity>,
        voters: Arc<VoterRegistry>,
        leases: Arc<VoterLeases>,
    ) -> Self {
        Self {
            identity,
            voters,
            leases,
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for RaftClientFactory {
    type Network = RaftPeerClient;

    async fn new_client(&mut self, target: u64, node: &Voter) -> RaftPeerClient {
        let id = self.voters.member(target, node);
        let address = self.voters.address(id);
        RaftPeerClient {
            identity: Arc::clone(&self.identity),
            voters: Arc::clone(&self.voters),
            target: id,
            raft_id: target,
            leases: Arc::clone(&self.leases),
            address,
            next_log_at: Instant::now(),
        }
    }
}

/// The client for one other controller.
#[derive(Debug)]
pub(crate) struct RaftPeerClient {
    identity: Arc<NodeIdentity>,
    voters: Arc<VoterRegistry>,
    leases: Arc<VoterLeases>,
    target: BrokerId,
    /// The target's Raft id.
    raft_id: u64,
    /// The address of the latest call.
    address: String,
    next_log_at: Instant,
}

impl RaftPeerClient {
    /// A client for the controller's current address.
    fn client(&mut self, traffic: Traffic) -> Result<RaftClient<PeerChannel>, RpcError> {
        if let Some(found) = self.voters.mismatched_directory(self.target) {
            let text = format!(
                "controller {} responded with the unexpected directory id {found}",
                self.target
            );
            return Err(Unreachable::from_string(text).into());
        }
        self.address = self.voters.address(self.target);
        Ok(RaftClient::new(self.channel(traffic)?)
            .max_decoding_message_size(MAX_MESSAGE)
            .max_encoding_message_size(MAX_MESSAGE))
    }

    fn channel(&self, traffic: Traffic) -> Result<PeerChannel, RpcError> {
        let channel = self.identity.dialer.channel(&self.address, traffic);
        channel.map_err(|error| Unreachable::new(&error).into())
    }

    /// The handshake message (hello) that each call carries.
    fn hello(&self) -> InternalHello {
        self.voters.hello(&self.identity, self.target, Some(self.raft_id))
    }

    /// Waits for the response to a call. A transfer may take any time, but ends when the heartbeats beside it fail.
    async fn response<T: DeserializeOwned>(
        &mut self,
        traffic: Traffic,
        call: impl Future<Output = Result<tonic::Response<RaftReply>, Status>>,
    ) -> Result<T, RpcError> {
        let heartbeats = self.channel(Traffic::Control)?;
        let reply = tokio::select! {
            biased;
            reply = call => reply.map_err(|status| self.failure(&status))?.into_inner(),
            () = heartbeats.next_failure(), if traffic != Traffic::Control => {
                self.channel(traffic)?.disconnect();
                return Err(Unreachable::from_string("the controller does not respond to heartbeats").into());
            }
        };
        self.voters.reached(self.target, &self.address);
        self.leases.record(self.raft_id, reply.lease_ms());
        wire::from_payload(&reply.payload).map_err(|error| NetworkError::new(&error).into())
    }

    async fn vote_response(
        &mut self,
        call: impl Future<Output = Result<tonic::Response<RaftReply>, Status>>,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        // The winner needs this connection for its first entry.
        self.channel(Traffic::MetadataLog)?.connect_in_background();
        let response = tokio::time::timeout(VOTE_TIMEOUT, self.response(Traffic::Control, call)).await;
        let response = response.map_err(|elapsed| NetworkError::new(&elapsed))??;
        if !migration::accepts_vote(&self.identity, self.target, &self.address).await {
            return Err(Unreachable::from_string("the controller is not known to support the floor").into());
        }
        Ok(response)
    }

    fn failure(&mut self, status: &Status) -> RpcError {
        match status.code() {
            Code::FailedPrecondition => {
                self.voters.missed(self.target, &self.address, false);
                if self.next_log_at <= Instant::now() {
                    self.next_log_at = Instant::now() + WARN_INTERVAL;
                    tracing::warn!(
                        controller = %self.target,
                        address = self.address,
                        reason = status.message(),
                        "another controller rejected this controller's request"
                    );
                }
                Unreachable::new(status).into()
            }
            // Refused connections, and controllers that are starting or stopping: back off.
            Code::Unavailable => {
                self.voters.missed(self.target, &self.address, false);
                Unreachable::new(status).into()
            }
            _ => NetworkError::new(status).into(),
        }
    }

    async fn send_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
    ) -> Result<SnapshotResponse<TypeConfig>, RpcError> {
        let mut client = self.client(Traffic::MetadataLog)?;
        let meta = wire::to_payload(&(vote, &snapshot.meta)).map_err(|error| NetworkError::new(&error))?;
        let first = RaftSnapshotChunk {
            hello: Some(self.hello()),
            meta,
            data: Bytes::new(),
        };
        // Raft keeps retrying while the controller is down, and a snapshot may be large.
        let channel = self.channel(Traffic::MetadataLog)?;
        let connected = channel.connect().await;
        connected.map_err(|error| Unreachable::new(&error))?;
        let chunks = std::iter::once(first).chain(read_chunks(snapshot.snapshot).await?);
        let call = client.install_snapshot(tokio_stream::iter(chunks));
        self.response(Traffic::MetadataLog, call).await
    }

    /// Builds the request for a vote or a pre-vote.
    fn vote_request(&self, rpc: &VoteRequest<TypeConfig>) -> Result<RaftVoteRequest, RpcError> {
        Ok(RaftVoteRequest {
            hello: Some(self.hello()),
            payload: wire::vote_to_payload(rpc).map_err(|error| NetworkError::new(&error))?,
        })
    }
}

/// Reads and verifies a whole snapshot before any of it is sent, so that no receiver gets a damaged one.
/// After an error, Raft backs off and the state machine replaces the file.
async fn read_chunks(file: SnapshotFile) -> Result<Vec<RaftSnapshotChunk>, RpcError> {
    let read = tokio::task::spawn_blocking(move || file.read_verified()).await;
    let read = read.map_err(|error| Unreachable::new(&error))?;
    let bytes = Bytes::from(read.map_err(|error| Unreachable::new(&error))?);
    let chunks = bytes.chunks(SNAPSHOT_CHUNK).map(|data| RaftSnapshotChunk {
        data: bytes.slice_ref(data),
        ..RaftSnapshotChunk::default()
    });
    Ok(chunks.collect())
}

impl RaftNetworkV2<TypeConfig> for RaftPeerClient {
    type SnapshotData = SnapshotFile;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RpcError> {
        let traffic = if rpc.entries.is_empty() {
            Traffic::Control
        } else {
            Traffic::MetadataLog
        };
        let mut client = self.client(traffic)?;
        let request = RaftAppendRequest {
            hello: Some(self.hello()),
            payload: wire::append_to_payload(&rpc).map_err(|error| NetworkError::new(&error))?,
        };
        let call = client.append_entries(request);
        let reply: wire::AppendReply = self.response(traffic, call).await?;
        reply
            .into_result(&rpc)
            .map_err(|error| NetworkError::new(&error).into())
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        let mut client = self.client(Traffic::Control)?;
        let call = client.vote(self.vote_request(&rpc)?);
        self.vote_response(call).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        let mut client = self.client(Traffic::Control)?;
        let call = client.pre_vote(self.vote_request(&rpc)?);
        self.vote_response(call).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        tokio::select! {
            closed = cancel => Err(closed.into()),
            sent = self.send_snapshot(vote, snapshot) => Ok(sent?),
        }
    }

    async fn transfer_leader(
        &mut self,
        rpc: TransferLeaderRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RpcError> {
        let mut client = self.client(Traffic::Control)?;
        let request = RaftTransferRequest {
            hello: Some(self.hello()),
            payload: wire::to_payload(&rpc).map_err(|error| NetworkError::new(&error))?,
        };
        let call = client.transfer_leader(request);
        self.response(Traffic::Control, call).await
    }
}
