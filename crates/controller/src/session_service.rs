//! Serves the stream of a broker's session. The broker sends its registration and heartbeats, and receives the
//! committed metadata log and its own state.

use std::sync::Arc;
use std::time::Duration;

use metadata::{ClusterImage, MetadataLogPosition, snapshot_entries};
use protocol::grpc::v1::broker_message::Message as FromBroker;
use protocol::grpc::v1::broker_session_server::BrokerSession;
use protocol::grpc::v1::controller_message::Message as ToBroker;
use protocol::grpc::v1::{
    BrokerMessage, BrokerState, CommittedEntries, ControllerMessage, KafkaError, NotActive, QuorumVoter,
    QuorumVoters, Register, Registered, SnapshotChunk,
};
use protocol::{BrokerId, ErrorCode, LeaderEpoch, LineageId, Offset};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};
use transport::PeerCertificateIdentity;

use crate::decisions::SessionId;
use crate::event_loop::{
    ActiveController, ActiveControllerView, BrokerSessionStatusUpdate, ControllerEvent, OpenSessionError,
    OpenSessionRequest, OpenedSession, SessionEndReason, SessionEvent,
};
use crate::identity::NodeIdentity;
use crate::raft::CommittedLog;

/// The number of outbound messages that are buffered.
const OUTBOUND: usize = 16;
/// The interval of keepalives while a broker's registration is not committed yet. Without them the broker would time
/// the session out.
const KEEPALIVE_INTERVAL: Duration = Duration::from_millis(500);
/// How long a broker has to send its registration after it opens a stream.
const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(5);

/// Serves `ottla.v1.BrokerSession`.
#[derive(Clone)]
pub(crate) struct SessionService {
    identity: Arc<NodeIdentity>,
    events: mpsc::Sender<ControllerEvent>,
    active: watch::Receiver<ActiveControllerView>,
    images: watch::Receiver<Arc<ClusterImage>>,
    log: CommittedLog,
    /// The quorum's voters.
    voters: watch::Receiver<Vec<QuorumVoter>>,
}

/// The error that ends a session's stream, because the broker has disconnected or the metadata log cannot be read.
struct StreamClosed;

type ControllerMessageSender = mpsc::Sender<Result<ControllerMessage, Status>>;

impl SessionService {
    pub(crate) fn new(
        identity: Arc<NodeIdentity>,
        events: mpsc::Sender<ControllerEvent>,
        active: watch::Receiver<ActiveControllerView>,
        images: watch::Receiver<Arc<ClusterImage>>,
        log: CommittedLog,
        voters: watch::Receiver<Vec<QuorumVoter>>,
    ) -> Self {
        Self {
            identity,
            events,
            active,
            images,
            log,
            voters,
        }
    }

    /// Runs one broker's session from its first message to its end.
    async fn run_session(self, mut inbound: Streaming<BrokerMessage>, outbound: ControllerMessageSender) {
        let register = match self.read_registration(&mut inbound).await {
            Ok(register) => register,
            Err(status) => {
                let _ = outbound.send(Err(status)).await;
                return;
            }
        };
        let next = Offset(register.metadata_offset).next();
        if let Some(rejection) = self.diverges(&register).await {
            let _ = outbound.send(Ok(self.rejection(rejection))).await;
            return;
        }
        let opened = match self.open(register, &outbound).await {
            Ok(opened) => opened,
            Err(rejection) => {
                let _ = outbound.send(Ok(self.rejection(rejection))).await;
                return;
            }
        };
        let (broker, session) = (opened.broker, opened.session);
        tokio::select! {
            () = listen(&self.events, &mut inbound, broker, session) => {}
            _ = self.notify(opened, next, &outbound) => {}
        }
        let disconnected = ControllerEvent::Session(broker, session, SessionEvent::Disconnected);
        // An error means that the event loop has stopped.
        let _ = self.events.send(disconnected).await;
    }

    async fn read_registration(&self, inbound: &mut Streaming<BrokerMessage>) -> Result<Register, Status> {
        let first = timeout(REGISTRATION_TIMEOUT, inbound.message())
            .await
            .map_err(|_| Status::deadline_exceeded("timed out waiting for the broker's registration"))??;
        let Some(FromBroker::Register(register)) = first.and_then(|first| first.message) else {
            return Err(Status::invalid_argument(
                "a broker's session with the controller must begin with a registration request",
            ));
        };
        self.identity.check_other(register.hello.as_ref())?;
        Ok(register)
    }

    /// Rejects a broker whose last applied metadata entry differs from the committed entry at that offset. Either the
    /// broker has followed another quorum, or this quorum has lost entries. If the log starts after that offset, the
    /// entries cannot be compared, and a snapshot replaces the broker's metadata.
    async fn diverges(&self, register: &Register) -> Option<OpenSessionError> {
        let offset = Offset(register.metadata_offset);
        let image = self.images.borrow().clone();
        if !self.active.borrow().is_self || Some(offset) > image.offset {
            return None;
        }
        let sent = register
            .hello
            .as_ref()
            .and_then(|hello| LineageId::from_slice(&hello.lineage_id));
        if sent.is_some() && image.cluster_id.is_none() {
            // The bootstrap records are not committed yet. They may bring the lineage id that an imported broker expects.
            return Some(OpenSessionError::NotActive);
        }
        let position = MetadataLogPosition {
            // A broker whose metadata is from before the log had a lineage id sends none.
            lineage: sent.or_else(|| image.lineage_id()),
            epoch: LeaderEpoch(register.metadata_epoch),
            offset,
        };
        if offset >= Offset::ZERO && !position.is_in_log_of(&image) {
            return Some(OpenSessionError::Rejected(KafkaError {
                code: ErrorCode::UnknownServerError.code().into(),
                message: format!(
                    "the broker has applied metadata offset {offset} of controller epoch {}, which this quorum's \
                     log does not contain: the quorum was formatted again, or recovered without that broker",
                    position.epoch
                ),
            }));
        }
        match self.log.epoch_at(offset).await {
            Ok(Some(epoch)) if epoch.get() != register.metadata_epoch => {
                Some(OpenSessionError::Rejected(KafkaError {
                    code: ErrorCode::UnknownServerError.code().into(),
                    message: format!(
                        "the broker has applied metadata offset {offset} of controller epoch {}, but the quorum \
                         committed that offset in epoch {epoch}: the quorum has lost entries, or is a different \
                         quorum",
                        register.metadata_epoch
                    ),
                }))
            }
            Ok(_) => None,
            Err(error) => {
                tracing::error!(%error, %offset, "the metadata log cannot be read");
                Some(OpenSessionError::NotActive)
            }
        }
    }

    async fn open(
        &self,
        register: Register,
        outbound: &ControllerMessageSender,
    ) -> Result<OpenedSession, OpenSessionError> {
        let (reply, mut opened) = oneshot::channel();
        let open = ControllerEvent::Open(OpenSessionRequest {
            register: Box::new(register),
            reply,
        });
        if self.events.send(open).await.is_err() {
            return Err(OpenSessionError::NotActive);
        }
        loop {
            match timeout(KEEPALIVE_INTERVAL, &mut opened).await {
                Ok(opened) => return opened.unwrap_or(Err(OpenSessionError::NotActive)),
                Err(_) => {
                    let epoch = self.active.borrow().epoch;
                    // If the broker has disconnected, abandon its registration.
                    let sent = outbound.send(Ok(keepalive_message(epoch))).await;
                    sent.map_err(|_| OpenSessionError::NotActive)?;
                }
            }
        }
    }

    fn rejection(&self, rejection: OpenSessionError) -> ControllerMessage {
        let view = self.active.borrow();
        let message = match rejection {
            OpenSessionError::NotActive => ToBroker::NotActive(NotActive {
                active_controller: view
                    .active
                    .as_ref()
                    .filter(|active| active.node_id != self.identity.node_id)
                    .map(ActiveController::to_wire),
            }),
            OpenSessionError::Rejected(error) => {
                tracing::warn!(reason = %error.message, "rejected a broker's registration");
                ToBroker::Refused(error)
            }
        };
        message_of(view.epoch, message)
    }

    /// Sends metadata, state and voter changes to the broker until the session ends.
    async fn notify(
        &self,
        opened: OpenedSession,
        next: Offset,
        outbound: &ControllerMessageSender,
    ) -> Result<(), StreamClosed> {
        let epoch = opened.controller_epoch;
        let mut metadata_sender = MetadataSender {
            log: &self.log,
            images: self.images.clone(),
            active: self.active.clone(),
            epoch,
            next,
            outbound,
        };
        metadata_sender
            .log_message(ToBroker::Registered(Registered {
                broker_epoch: opened.broker_epoch.get(),
                catch_up_to: opened.catch_up_to.get(),
                controller: Some(self.identity.hello(Some(opened.broker))),
            }))
            .await?;
        let mut signal = opened.signal;
        signal.mark_changed();
        metadata_sender.images.mark_changed();
        let mut voters = self.voters.clone();
        voters.mark_changed();
        loop {
            tokio::select! {
                biased;
                changed = signal.changed() => {
                    let BrokerSessionStatusUpdate { state, end, .. } = signal.borrow_and_update().clone();
                    if let (Err(_), None) = (changed, &end) {
                        // The event loop stopped without ending the session.
                        return Ok(());
                    }
                    match end {
                        None => metadata_sender.state(state).await?,
                        Some(SessionEndReason::Fenced) => {
                            metadata_sender.log_message(ToBroker::State(state)).await?;
                            return Ok(());
                        }
                        Some(SessionEndReason::Replaced) => return Ok(()),
                        Some(SessionEndReason::NotActive(active_controller)) => {
                            return metadata_sender.log_message(ToBroker::NotActive(NotActive { active_controller })).await;
                        }
                    }
                }
                Ok(()) = voters.changed() => {
                    let voters = voters.borrow_and_update().clone();
                    metadata_sender.log_message(ToBroker::Voters(QuorumVoters { voters })).await?;
                }
                changed = metadata_sender.images.changed() => {
                    if changed.is_err() {
                        return Ok(());
                    }
                    metadata_sender.follow().await?;
                }
            }
        }
    }
}

/// Turns heartbeats into events until the broker's half of the stream ends.
async fn listen(
    events: &mpsc::Sender<ControllerEvent>,
    inbound: &mut Streaming<BrokerMessage>,
    broker: BrokerId,
    session: SessionId,
) {
    loop {
        match inbound.message().await {
            Ok(Some(BrokerMessage {
                message: Some(FromBroker::Heartbeat(heartbeat)),
            })) => {
                let event =
                    ControllerEvent::Session(broker, session, SessionEvent::Heartbeat(Box::new(heartbeat)));
                if events.send(event).await.is_err() {
                    return;
                }
            }
            Ok(Some(_)) => {
                tracing::warn!(%broker, "a broker registered twice in one session; closing the session");
                return;
            }
            Ok(None) => return,
            Err(status) => {
                tracing::debug!(%broker, %status, "the gRPC stream of a broker's session with the controller failed");
                return;
            }
        }
    }
}

/// The sending half of a broker's session, which streams metadata and state changes to the broker.
struct MetadataSender<'a> {
    log: &'a CommittedLog,
    images: watch::Receiver<Arc<ClusterImage>>,
    active: watch::Receiver<ActiveControllerView>,
    epoch: LeaderEpoch,
    /// The offset of the next metadata log entry to send to the broker.
    next: Offset,
    outbound: &'a ControllerMessageSender,
}

impl MetadataSender<'_> {
    async fn log_message(&self, message: ToBroker) -> Result<(), StreamClosed> {
        let message = message_of(self.epoch, message);
        self.outbound.send(Ok(message)).await.map_err(|_| StreamClosed)
    }

    /// Tells the broker whether it is fenced. An unfenced state lets the broker lead for another session timeout, so it
    /// is sent only while no other controller can be active. Otherwise the broker's heartbeat gets only a keepalive in
    /// response.
    async fn state(&self, state: BrokerState) -> Result<(), StreamClosed> {
        if state.fenced || self.active.borrow().is_sole() {
            return self.log_message(ToBroker::State(state)).await;
        }
        let message = keepalive_message(self.epoch);
        self.outbound.send(Ok(message)).await.map_err(|_| StreamClosed)
    }

    /// Sends the committed entries that the broker has not seen, or a snapshot if they have been purged.
    async fn follow(&mut self) -> Result<(), StreamClosed> {
        loop {
            let image = self.images.borrow_and_update().clone();
            let Some(applied) = image.offset.filter(|&applied| applied >= self.next) else {
                return Ok(());
            };
            match self.log.read(self.next, applied).await {
                Ok(Some(entries)) => {
                    let Some(last) = entries.last() else {
                        return Ok(());
                    };
                    self.next = Offset(last.offset).next();
                    self.log_message(ToBroker::Entries(CommittedEntries { entries }))
                        .await?;
                }
                Ok(None) => {
                    self.snapshot(&image).await?;
                    self.next = applied.next();
                }
                Err(error) => {
                    tracing::error!(%error, from = %self.next, "the metadata log cannot be read");
                    let status = Status::unavailable("the metadata log cannot be read");
                    let _ = self.outbound.send(Err(status)).await;
                    return Err(StreamClosed);
                }
            }
        }
    }

    async fn snapshot(&self, image: &ClusterImage) -> Result<(), StreamClosed> {
        let (header, entries) = snapshot_entries(image);
        let mut entries = entries.peekable();
        let mut header = Some(header);
        loop {
            let entry = entries.next();
            let last = entries.peek().is_none();
            let chunk = SnapshotChunk {
                header: header.take(),
                entry,
                last,
            };
            self.log_message(ToBroker::Snapshot(chunk)).await?;
            if last {
                return Ok(());
            }
        }
    }
}

/// An empty keepalive message.
fn keepalive_message(epoch: LeaderEpoch) -> ControllerMessage {
    ControllerMessage {
        controller_epoch: epoch.get(),
        message: None,
    }
}

fn message_of(epoch: LeaderEpoch, message: ToBroker) -> ControllerMessage {
    ControllerMessage {
        controller_epoch: epoch.get(),
        message: Some(message),
    }
}

#[tonic::async_trait]
impl BrokerSession for SessionService {
    type SessionStream = ReceiverStream<Result<ControllerMessage, Status>>;

    async fn session(
        &self,
        request: Request<Streaming<BrokerMessage>>,
    ) -> Result<Response<Self::SessionStream>, Status> {
        let (outbound, stream) = mpsc::channel(OUTBOUND);
        // The task ends when the stream closes or the event loop ends the session.
        let session_future = self.clone().run_session(request.into_inner(), outbound);
        supervision::spawn_contained(
            "broker session",
            PeerCertificateIdentity::of_caller().scope(session_future),
        );
        Ok(Response::new(ReceiverStream::new(stream)))
    }
}
