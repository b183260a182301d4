//! Raft's calls to other controllers, over gRPC.
//!
//! Every call carries a handshake message and uses the timeout that the library gives it. Heartbeats and snapshots use
//! separate connections, so that a large transfer never delays a heartbeat.

use std::future::Future;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use openraft::OptionalSend;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable};
use openraft::network::{RPCOption, RPCTypes, RaftNetworkFactory, RaftNetworkV2};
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
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Status};
use transport::Dialer;

use super::snapshot::SnapshotFile;
use super::types::{Snapshot, TypeConfig, Vote, Voter};
use super::voters::VoterRegistry;
use super::wire;
use crate::identity::NodeIdentity;

/// Bytes of a snapshot that travel in one message.
const SNAPSHOT_CHUNK: usize = 512 << 10;
/// The number of snapshot chunks that are read from disk ahead of being sent.
const SNAPSHOT_AHEAD: usize = 4;
/// The maximum size of a message between controllers, in bytes. It must hold the log entries of one replication
/// request.
pub(crate) const MAX_MESSAGE: usize = 64 << 20;
/// The connect timeout. The calls have their own, shorter timeouts.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The minimum interval between warnings that another controller rejects this one's Raft requests.
const WARN_INTERVAL: Duration = Duration::from_secs(10);

type RpcError = RPCError<TypeConfig>;

/// Creates the clients for other controllers.
#[derive(Debug)]
pub(crate) struct RaftClientFactory {
    identity: Arc<NodeIdentity>,
    voters: Arc<VoterRegistry>,
}

impl RaftClientFactory {
    /// Creates a factory whose clients identify themselves as `identity` and connect to the addresses in `voters`.
    pub(crate) fn new(identity: Arc<NodeIdentity>, voters: Arc<VoterRegistry>) -> Self {
        Self { identity, voters }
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
            channel: connect(&self.identity.dialer, &address),
            address,
            next_log_at: Instant::now(),
        }
    }
}

/// Creates a channel that connects lazily and reconnects after a failure. For an invalid address it returns the message
/// with which every call fails.
fn connect(dialer: &Dialer, address: &str) -> Result<Channel, String> {
    Dialer::endpoint(address)
        .map(|endpoint| {
            let endpoint = endpoint
                .connect_timeout(CONNECT_TIMEOUT)
                .initial_stream_window_size(8 << 20)
                .initial_connection_window_size(16 << 20)
                .http2_keep_alive_interval(Duration::from_secs(2))
                .keep_alive_timeout(Duration::from_secs(2))
                .keep_alive_while_idle(true);
            dialer.connect_lazy(&endpoint)
        })
        .map_err(|error| format!("controller address {address}: {error}"))
}

/// The client for one other controller.
#[derive(Debug)]
pub(crate) struct RaftPeerClient {
    identity: Arc<NodeIdentity>,
    voters: Arc<VoterRegistry>,
    target: BrokerId,
    /// The target's Raft id.
    raft_id: u64,
    /// The peer address that `channel` is connected to.
    address: String,
    channel: Result<Channel, String>,
    next_log_at: Instant,
}

impl RaftPeerClient {
    /// A client for the controller's current address.
    fn client(&mut self) -> Result<RaftClient<Channel>, RpcError> {
        if let Some(found) = self.voters.mismatched_directory(self.target) {
            let text = format!(
                "controller {} responded with the unexpected directory id {found}",
                self.target
            );
            return Err(Unreachable::from_string(text).into());
        }
        let address = self.voters.address(self.target);
        if address != self.address {
            self.channel = connect(&self.identity.dialer, &address);
            self.address = address;
        }
        match &self.channel {
            Ok(channel) => Ok(RaftClient::new(channel.clone())
                .max_decoding_message_size(MAX_MESSAGE)
                .max_encoding_message_size(MAX_MESSAGE)),
            Err(text) => Err(Unreachable::from_string(text).into()),
        }
    }

    /// The handshake message (hello) that each call carries.
    fn hello(&self) -> InternalHello {
        self.voters.hello(&self.identity, self.target, Some(self.raft_id))
    }

    /// Waits for a response until the call's timeout.
    async fn bounded<T: DeserializeOwned>(
        &mut self,
        action: RPCTypes,
        option: &RPCOption,
        call: impl Future<Output = Result<tonic::Response<RaftReply>, Status>>,
    ) -> Result<T, RpcError> {
        // Raft never cancels a call, and sends the next heartbeat only when the previous one has ended.
        let limit = option.hard_ttl();
        match tokio::time::timeout(limit, call).await {
            Err(_) => {
                self.voters.missed(self.target, &self.address, true);
                Err(Timeout {
                    action,
                    id: self.voters.own_raft_id(),
                    target: self.raft_id,
                    timeout: limit,
                }
                .into())
            }
            Ok(Err(status)) => Err(self.failure(&status)),
            Ok(Ok(reply)) => {
                self.voters.reached(self.target, &self.address);
                wire::from_payload(&reply.into_inner().payload)
                    .map_err(|error| NetworkError::new(&error).into())
            }
        }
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
        option: &RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, RpcError> {
        let mut client = self.client()?;
        let meta = wire::to_payload(&(vote, &snapshot.meta)).map_err(|error| NetworkError::new(&error))?;
        let (chunks, stream) = mpsc::channel(SNAPSHOT_AHEAD);
        let first = RaftSnapshotChunk {
            hello: Some(self.hello()),
            meta,
            data: Bytes::new(),
        };
        // The task ends when the call finishes and drops the receiver.
        tokio::spawn(read_chunks(snapshot.snapshot, first, chunks));
        let call = client.install_snapshot(ReceiverStream::new(stream));
        self.bounded(RPCTypes::InstallSnapshot, option, call).await
    }

    /// Builds the request for a vote or a pre-vote.
    fn vote_request(&self, rpc: &VoteRequest<TypeConfig>) -> Result<RaftVoteRequest, RpcError> {
        Ok(RaftVoteRequest {
            hello: Some(self.hello()),
            payload: wire::vote_to_payload(rpc).map_err(|error| NetworkError::new(&error))?,
        })
    }
}

/// Sends a snapshot file into a channel in chunks.
async fn read_chunks(file: SnapshotFile, first: RaftSnapshotChunk, chunks: mpsc::Sender<RaftSnapshotChunk>) {
    if chunks.send(first).await.is_err() {
        return;
    }
    let mut at = 0;
    while at < file.length() {
        let piece = {
            let file = file.clone();
            tokio::task::spawn_blocking(move || file.read_at(at, SNAPSHOT_CHUNK)).await
        };
        let Ok(Ok(data)) = piece else {
            // The receiver rejects the truncated snapshot.
            tracing::error!(
                ?file,
                at,
                "cannot read the metadata snapshot that is being sent to another \
             controller"
            );
            return;
        };
        at += data.len() as u64;
        let chunk = RaftSnapshotChunk {
            data: data.into(),
            ..RaftSnapshotChunk::default()
        };
        if chunks.send(chunk).await.is_err() {
            return;
        }
    }
}

impl RaftNetworkV2<TypeConfig> for RaftPeerClient {
    type SnapshotData = SnapshotFile;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RpcError> {
        let mut client = self.client()?;
        let request = RaftAppendRequest {
            hello: Some(self.hello()),
            payload: wire::append_to_payload(&rpc).map_err(|error| NetworkError::new(&error))?,
        };
        let call = client.append_entries(request);
        let reply: wire::AppendReply = self.bounded(RPCTypes::AppendEntries, &option, call).await?;
        reply
            .into_result(&rpc)
            .map_err(|error| NetworkError::new(&error).into())
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        let mut client = self.client()?;
        let call = client.vote(self.vote_request(&rpc)?);
        self.bounded(RPCTypes::Vote, &option, call).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        let mut client = self.client()?;
        let call = client.pre_vote(self.vote_request(&rpc)?);
        self.bounded(RPCTypes::PreVote, &option, call).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        tokio::select! {
            closed = cancel => Err(closed.into()),
            sent = self.send_snapshot(vote, snapshot, &option) => Ok(sent?),
        }
    }

    async fn transfer_leader(
        &mut self,
        rpc: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RpcError> {
        let mut client = self.client()?;
        let request = RaftTransferRequest {
            hello: Some(self.hello()),
            payload: wire::to_payload(&rpc).map_err(|error| NetworkError::new(&error))?,
        };
        let call = client.transfer_leader(request);
        self.bounded(RPCTypes::TransferLeader, &option, call).await
    }
}
