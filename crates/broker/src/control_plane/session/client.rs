//! Keeps a session open with the active controller.

use std::sync::Arc;
use std::time::Duration;

use metadata::SlowDisks;
use protocol::grpc::v1::broker_message::Message as FromBroker;
use protocol::grpc::v1::broker_session_client::BrokerSessionClient;
use protocol::grpc::v1::controller_message::Message as FromController;
use protocol::grpc::v1::{
    BrokerMessage, BrokerState, ControllerMessage, DamagedPartition, Heartbeat, QuorumVoter, Register,
};
use protocol::{Backoff, BrokerEpoch, IncarnationId, Offset, TopicPartition};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::Streaming;
use tracing::{error, info, warn};

use super::applier::{MetadataImageWithBrokerEpoch, apply_images};
use super::lease::watch_lease;
use super::shared_state::SessionState;
use super::size_reports::ReportedReplicaSizes;
use super::state_machine::{
    ControllerSessionStateMachine, LocalMetadataState, RegistrationRejected, SessionAction, SessionEndReason,
};
use super::{
    BrokerRegistrationInfo, LeaseState, MetadataImageListener, MetadataImageStore, MetadataStore,
    SessionStatus, SessionTimings,
};
use crate::control_plane::controller_client::{ActiveController, ControllerLocator, LocateControllerError};
use crate::control_plane::identity::NodeIdentity;

/// The maximum size of a message from a controller. A snapshot's entries are much smaller.
const MAX_MESSAGE_BYTES: usize = 16 << 20;
/// The capacity of the queue of messages to the controller. A controller that reads none of them also sends no
/// responses, so the session times out.
const OUTBOUND: usize = 16;
/// The delay between attempts to open a session with the controller.
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(100));
/// How often an unreachable quorum is logged.
const LOG_INTERVAL: Duration = Duration::from_secs(5);
/// The delay before reconnecting after this broker has refused to follow a controller quorum whose metadata log differs
/// from its own. `ottla quorum recover` listens for brokers for longer than this.
const REJECTED_PAUSE: Duration = Duration::from_secs(1);
/// How often the broker logs why it refuses to follow a controller quorum whose metadata log differs from its own.
const LOG_REJECTION_EVERY: Duration = Duration::from_secs(30);
/// How long a broker that is shutting down looks for a controller. It covers an election.
const SHUTDOWN_CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Why a broker whose disk hangs keeps no session.
const DISK_HUNG: &str = "a disk of this broker does not respond";

/// A handle to a running broker's session with the active controller.
#[derive(Debug)]
pub struct SessionHandle {
    status: watch::Receiver<SessionStatus>,
    want_shutdown: watch::Sender<bool>,
    client: JoinHandle<Result<(), RegistrationRejected>>,
}

impl SessionHandle {
    /// Subscribes to the session's status.
    pub fn status(&self) -> watch::Receiver<SessionStatus> {
        self.status.clone()
    }

    /// Requests a controlled shutdown and waits until all leaderships have moved or `bound` has elapsed. Returns
    /// whether they have moved.
    ///
    /// Without a session with the controller, leaderships cannot move. In that case the call waits only long enough to
    /// find a controller.
    pub async fn leave(&self, bound: Duration) -> bool {
        self.want_shutdown.send_replace(true);
        let mut status = self.status.clone();
        // A broker that has no session and leads nothing has nothing to hand over.
        let SessionStatus {
            registered, unfenced, ..
        } = *status.borrow();
        if !registered && !unfenced {
            return false;
        }
        let moved = async {
            loop {
                let ended = status.wait_for(|status| status.may_shut_down || !status.registered);
                if ended.await.is_ok_and(|status| status.may_shut_down) {
                    return true;
                }
                // Each failed attempt publishes the status again, which must not extend this wait.
                let registered = timeout(
                    SHUTDOWN_CONNECT_TIMEOUT,
                    status.wait_for(|status| status.registered),
                );
                if !registered.await.is_ok_and(|found| found.is_ok()) || status.has_changed().is_err() {
                    return false;
                }
            }
        };
        timeout(bound, moved).await.unwrap_or(false)
    }

    /// Waits for the session to end. Returns `Ok` after a requested stop, and otherwise the reason why this broker must
    /// stop.
    pub async fn ended(&mut self) -> Result<(), RegistrationRejected> {
        match (&mut self.client).await {
            Ok(result) => result,
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            Err(_) => Ok(()),
        }
    }
}

/// The inputs for starting the broker's session with the active controller.
pub struct SessionDependencies {
    /// This node's identity.
    pub identity: Arc<NodeIdentity>,
    /// The registration data for the controller.
    pub registration_info: BrokerRegistrationInfo,
    /// The intervals and timeouts of the session with the controller.
    pub timings: SessionTimings,
    /// Finds the active controller.
    pub locator: ControllerLocator,
    /// The store in which applied metadata images are published.
    pub images: MetadataImageStore,
    /// Applies metadata images to the replicas.
    pub consumer: Arc<dyn MetadataImageListener>,
    /// Publishes the broker epoch of each registration.
    pub broker_epoch: watch::Sender<Option<BrokerEpoch>>,
    /// The on-disk copy of the metadata that the broker has applied.
    pub store: Arc<MetadataStore>,
}

impl std::fmt::Debug for SessionDependencies {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SessionDependencies")
            .field("registration_info", &self.registration_info)
            .field("timings", &self.timings)
            .finish_non_exhaustive()
    }
}

/// Opens the broker's session with the active controller, and keeps it open until `stop` is cancelled or the broker is
/// permanently rejected.
pub fn start(parts: SessionDependencies, stop: CancellationToken) -> SessionHandle {
    let SessionDependencies {
        identity,
        registration_info,
        timings,
        locator,
        images,
        consumer,
        broker_epoch,
        store,
    } = parts;
    let shared = Arc::new(SessionState::new(consumer));
    let want_shutdown = watch::Sender::new(false);
    let status = shared.status.subscribe();
    let applying = apply_images(
        Arc::clone(&shared),
        images.clone(),
        Arc::clone(&store),
        stop.clone(),
    );
    supervision::spawn_essential("metadata applier", applying);
    supervision::spawn_essential(
        "lease watcher",
        watch_lease(Arc::clone(&shared), timings, stop.clone()),
    );
    locator.announce(&registration_info.internal_address);
    let client = ControllerSessionClient {
        memory: LocalMetadataState::new(identity.node_id(), store),
        identity,
        registration_info,
        timings,
        locator,
        images,
        shared,
        broker_epoch,
        want_shutdown: want_shutdown.subscribe(),
        stop,
    };
    SessionHandle {
        status,
        want_shutdown,
        client: supervision::spawn_essential("controller session", client.run()),
    }
}

struct ControllerSessionClient {
    identity: Arc<NodeIdentity>,
    registration_info: BrokerRegistrationInfo,
    timings: SessionTimings,
    locator: ControllerLocator,
    images: MetadataImageStore,
    shared: Arc<SessionState>,
    broker_epoch: watch::Sender<Option<BrokerEpoch>>,
    want_shutdown: watch::Receiver<bool>,
    memory: LocalMetadataState,
    stop: CancellationToken,
}

/// How one attempt to open and run a session with the active controller ended.
enum SessionAttemptOutcome {
    Stopped,
    /// The session ended. If `after_registration` is set, the controller was reached and the retry backoff is reset.
    Ended {
        end: SessionEndReason,
        after_registration: bool,
    },
    NotFound(LocateControllerError),
}

impl ControllerSessionClient {
    async fn run(mut self) -> Result<(), RegistrationRejected> {
        let mut backoff = RETRY_BACKOFF;
        let mut next_log_at = Instant::now() + LOG_INTERVAL;
        let mut taken_since = None;
        let mut log_rejection_at = Instant::now();
        loop {
            let stop = self.stop.clone();
            let attempt = tokio::select! {
                () = stop.cancelled() => SessionAttemptOutcome::Stopped,
                attempt = self.attempt() => attempt,
            };
            self.shared.status.send_modify(|status| status.registered = false);
            if let Some(reason) = self.foreign_quorum(&attempt) {
                if Instant::now() >= log_rejection_at {
                    log_rejection_at = Instant::now() + LOG_REJECTION_EVERY;
                    error!(
                        reason,
                        "this broker rejects the controller quorum's metadata, which conflicts with the metadata \
                         that it applied earlier; it keeps running but is not ready"
                    );
                }
                self.forget_quorum();
                if stop
                    .run_until_cancelled(tokio::time::sleep(REJECTED_PAUSE))
                    .await
                    .is_none()
                {
                    return Ok(());
                }
                continue;
            }
            let why = match attempt {
                SessionAttemptOutcome::Stopped => return Ok(()),
                SessionAttemptOutcome::NotFound(LocateControllerError::Rejected { voter, reason }) => {
                    return Err(RegistrationRejected::ByController(format!("{voter}: {reason}")));
                }
                SessionAttemptOutcome::NotFound(error) => error.to_string(),
                SessionAttemptOutcome::Ended {
                    end,
                    after_registration,
                } => {
                    if after_registration {
                        taken_since = None;
                        backoff = RETRY_BACKOFF;
                        next_log_at = Instant::now() + LOG_INTERVAL;
                    }
                    match end {
                        SessionEndReason::Rejected(rejected) => return Err(rejected),
                        SessionEndReason::MetadataConfirmed => continue,
                        SessionEndReason::Fenced => {
                            warn!(
                                "the controller fenced this broker: resigning leaderships and registering again"
                            );
                            self.shared.resign();
                            String::from("fenced")
                        }
                        SessionEndReason::NotActive(_) => {
                            String::from("the controller is not the active one")
                        }
                        SessionEndReason::OlderController { found, highest } => {
                            format!("the controller's epoch {found} is older than the known epoch {highest}")
                        }
                        SessionEndReason::Broken(why) => why,
                        SessionEndReason::DuplicateNodeId(why) => {
                            // This broker's previous session expires within the session timeout. If the id is still
                            // taken after twice that time, another process is using it.
                            let since = *taken_since.get_or_insert_with(Instant::now);
                            if since.elapsed() > self.timings.timeout * 2 {
                                return Err(RegistrationRejected::ByController(why));
                            }
                            why
                        }
                    }
                }
            };
            if Instant::now() >= next_log_at {
                next_log_at = Instant::now() + LOG_INTERVAL;
                warn!(reason = %why, "this broker has no session with the controllers; retrying");
            }
            tokio::select! {
                () = self.stop.cancelled() => return Ok(()),
                () = tokio::time::sleep(backoff.advance()) => {}
            }
        }
    }

    /// Returns the reason if the connection attempt reached a different controller quorum than the one that this broker
    /// followed before. The broker then keeps running, because `ottla quorum recover` may need its metadata. A broker
    /// without metadata exits instead, because it is merely misconfigured.
    fn foreign_quorum(&self, attempt: &SessionAttemptOutcome) -> Option<String> {
        if let SessionAttemptOutcome::Ended {
            end: SessionEndReason::Rejected(RegistrationRejected::Replaced(replaced)),
            ..
        } = attempt
        {
            return Some(replaced.to_string());
        }
        self.memory.store.position()?;
        match attempt {
            SessionAttemptOutcome::NotFound(error @ LocateControllerError::Rejected { .. }) => {
                Some(error.to_string())
            }
            SessionAttemptOutcome::Ended {
                end:
                    SessionEndReason::Rejected(
                        rejected @ (RegistrationRejected::ForeignMetadata(_)
                        | RegistrationRejected::OtherCluster { .. }),
                    ),
                ..
            } => Some(rejected.to_string()),
            _ => None,
        }
    }

    /// Drops everything learned from a controller quorum that this broker has refused to follow, including its epoch.
    /// The next quorum's metadata log is verified from its first entry on, as after a restart.
    fn forget_quorum(&mut self) {
        if !self.shared.status.borrow().rejects_quorum {
            self.shared.resign();
            self.shared
                .status
                .send_modify(|status| status.rejects_quorum = true);
        }
        self.memory = LocalMetadataState::new(self.identity.node_id(), Arc::clone(&self.memory.store));
        self.locator.reset();
    }

    /// Finds the active controller, opens a session with it and runs that session until it ends.
    async fn attempt(&mut self) -> SessionAttemptOutcome {
        if self.shared.consumer.is_disk_hung() {
            return SessionAttemptOutcome::Ended {
                end: SessionEndReason::Broken(DISK_HUNG.to_owned()),
                after_registration: false,
            };
        }
        let active = match self.locator.find().await {
            Ok(active) => active,
            Err(error) => return SessionAttemptOutcome::NotFound(error),
        };
        let opened = Instant::now();
        let (outbound, inbound) = match self.open(&active).await {
            Ok(stream) => stream,
            Err(end) => {
                self.locator.forget(&active);
                return SessionAttemptOutcome::Ended {
                    end,
                    after_registration: false,
                };
            }
        };
        let (end, after_registration) = self.run_session(&active, opened, outbound, inbound).await;
        if !matches!(
            end,
            SessionEndReason::Fenced | SessionEndReason::MetadataConfirmed
        ) {
            self.locator.forget(&active);
        }
        let end = match end {
            SessionEndReason::Rejected(rejected) => self.confirm(&active, rejected).await,
            end => end,
        };
        if let SessionEndReason::NotActive(Some(hint)) = &end {
            self.locator.learn(hint);
        }
        SessionAttemptOutcome::Ended {
            end,
            after_registration,
        }
    }

    /// Checks whether a controller's rejection of this broker represents the whole quorum. It does if the voters still
    /// report that controller as active, or reject this broker themselves. One controller's rejection is not enough,
    /// because it may be an unrelated node at a voter's address, or restored from a backup.
    async fn confirm(&self, active: &ActiveController, rejected: RegistrationRejected) -> SessionEndReason {
        match self.locator.find().await {
            Ok(found) if found.id != active.id => {}
            Ok(_) | Err(LocateControllerError::Rejected { .. }) => {
                return SessionEndReason::Rejected(rejected);
            }
            Err(LocateControllerError::NoneActive { .. } | LocateControllerError::BelowFloor(_)) => {}
        }
        SessionEndReason::Broken(format!(
            "only controller {} rejected this broker, not a majority of the quorum: {rejected}",
            active.id
        ))
    }

    async fn open(
        &self,
        active: &ActiveController,
    ) -> Result<(mpsc::Sender<BrokerMessage>, Streaming<ControllerMessage>), SessionEndReason> {
        let channel = self
            .locator
            .channel(&active.address)
            .map_err(|error| SessionEndReason::Broken(format!("{}: {error}", active.address)))?;
        let (outbound, messages) = mpsc::channel(OUTBOUND);
        let register = BrokerMessage {
            message: Some(FromBroker::Register(self.register(active))),
        };
        outbound.try_send(register).expect("an empty channel has room");
        let mut rpc = BrokerSessionClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES);
        match timeout(self.timings.timeout, rpc.session(ReceiverStream::new(messages))).await {
            Ok(Ok(response)) => Ok((outbound, response.into_inner())),
            Ok(Err(status)) => Err(end_of(&status)),
            Err(_) => Err(SessionEndReason::Broken(format!(
                "timed out opening a session with controller {}",
                active.id
            ))),
        }
    }

    fn register(&self, active: &ActiveController) -> Register {
        let registration_info = &self.registration_info;
        let last = self.memory.last_entry();
        let mut hello = self.identity.hello(Some(active.id));
        if let Some(lineage) = last.and_then(|last| last.lineage) {
            hello.lineage_id = lineage.to_vec().into();
        }
        Register {
            hello: Some(hello),
            listeners: registration_info.listeners.clone(),
            internal_address: registration_info.internal_address.clone(),
            rack: registration_info.rack.clone().unwrap_or_default(),
            log_dirs: registration_info
                .log_dirs
                .iter()
                .map(|dir| dir.to_vec().into())
                .collect(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            metadata_offset: last.map_or(-1, |last| last.offset.get()),
            metadata_epoch: last.map_or(-1, |last| last.epoch.get()),
            highest_controller_epoch: self.memory.highest_epoch.get(),
            may_have_lost_data: registration_info.may_have_lost_data,
            is_unclean_start: registration_info.is_unclean_start,
            has_copied_log_dir: registration_info.has_copied_log_dir,
            damaged: registration_info.damaged.iter().map(to_wire).collect(),
            unusable_log_dirs: u32::try_from(registration_info.unusable_log_dirs).unwrap_or(u32::MAX),
            static_flush_messages: registration_info.static_flush_messages.unwrap_or(0),
            offsets_topic_replication_factor: registration_info.internal_topic_factors.offsets,
            transaction_state_replication_factor: registration_info.internal_topic_factors.transactions,
            file_settings: Some(registration_info.file_settings.clone()),
            log_dir_epochs: registration_info
                .log_dir_epochs
                .iter()
                .map(|epoch| epoch.map_or(-1, BrokerEpoch::get))
                .collect(),
            log_dir_runs: registration_info.log_dir_runs.clone(),
            may_not_record_epoch: registration_info.may_not_record_epoch,
            slow_log_dirs: self.shared.consumer.slow_disks().to_wire(),
            // Zero means no limit, so a broker without capacity reports one.
            max_replicas: registration_info.max_replicas.map_or(0, |limit| limit.max(1)),
        }
    }

    /// Runs one session until it ends, receiving messages and sending heartbeats. Also returns whether the broker
    /// registered. `opened` is a time before the registration was sent.
    async fn run_session(
        &mut self,
        active: &ActiveController,
        opened: Instant,
        outbound: mpsc::Sender<BrokerMessage>,
        mut inbound: Streaming<ControllerMessage>,
    ) -> (SessionEndReason, bool) {
        let mut session_protocol = ControllerSessionStateMachine::new(&mut self.memory);
        let mut applied = self.images.subscribe();
        let mut failures = self.shared.consumer.failures();
        let mut resignations = self.shared.resignations.subscribe();
        let mut heartbeat = interval(self.timings.heartbeat);
        heartbeat.set_missed_tick_behavior(MissedTickBehavior::Delay);
        // Every heartbeat gets a response, so silence means that the controller is down or unreachable.
        let silence = (self.timings.timeout / 2).max(self.timings.heartbeat * 2);
        let mut received = Instant::now();
        // The reported voters, held back until the quorum is verified.
        let mut voters: Option<Vec<QuorumVoter>> = None;
        let mut sizes = ReportedReplicaSizes::default();
        loop {
            if session_protocol.is_trusted()
                && let Some(voters) = voters.take()
            {
                self.locator.learn_voters(&voters);
            }
            let heartbeat_due = tokio::select! {
                _ = resignations.changed() => {
                    let end = SessionEndReason::Broken(String::from("this broker has resigned its leaderships"));
                    return (end, session_protocol.epoch().is_some());
                }
                () = sleep_until(received + silence) => {
                    let end = SessionEndReason::Broken(format!("controller {} stopped responding", active.id));
                    return (end, session_protocol.epoch().is_some());
                }
                message = inbound.message() => {
                    received = Instant::now();
                    let step = match message {
                        Ok(Some(message)) => {
                            if let Some(controller) = registering_controller(&message) {
                                self.identity.set_controller(controller);
                            }
                            session_protocol.on_message(message)
                        }
                        Ok(None) => Err(SessionEndReason::Broken(format!(
                            "controller {} closed the session", active.id
                        ))),
                        Err(status) => Err(end_of(&status)),
                    };
                    match step {
                        Err(end) => return (end, session_protocol.epoch().is_some()),
                        Ok(SessionAction::Nothing) => false,
                        Ok(SessionAction::MetadataConfirmed) => return (SessionEndReason::MetadataConfirmed, false),
                        Ok(SessionAction::Registered { epoch, cluster_id }) => {
                            if let Some(quorum) = cluster_id
                                && !self.identity.join_cluster(quorum.clone())
                                && let Some(own) = self.identity.cluster_id()
                            {
                                let rejected = RegistrationRejected::OtherCluster { quorum, own: own.clone() };
                                return (SessionEndReason::Rejected(rejected), false);
                            }
                            info!(controller = %active.id, broker_epoch = %epoch, "registered");
                            // Report it only once: the registration that carried it is committed.
                            self.registration_info.may_have_lost_data = false;
                            self.registration_info.is_unclean_start = false;
                            self.registration_info.has_copied_log_dir = false;
                            self.registration_info.damaged.clear();
                            if session_protocol.is_trusted() {
                                self.broker_epoch.send_replace(Some(epoch));
                            }
                            self.shared.status.send_modify(|status| status.registered = true);
                            offer_image(&self.shared, &self.images, &session_protocol);
                            true
                        }
                        Ok(SessionAction::Image) => {
                            // The epoch was held back until the quorum was verified.
                            if *self.broker_epoch.borrow() != session_protocol.epoch() {
                                self.broker_epoch.send_replace(session_protocol.epoch());
                            }
                            offer_image(&self.shared, &self.images, &session_protocol);
                            false
                        }
                        Ok(SessionAction::Voters(reported_voters)) => {
                            voters = Some(reported_voters);
                            false
                        }
                        Ok(SessionAction::State(state)) => {
                            if !state.fenced {
                                self.images.record_contact(self.timings);
                            } else if self.shared.status.borrow().lease != LeaseState::NotExpired {
                                return (SessionEndReason::Fenced, true);
                            }
                            // A controller that may have been deposed sends only states that say "fenced".
                            if session_protocol.is_trusted() && (state.caught_up || !state.fenced) {
                                let until = heartbeat_sent(&state, opened, received) + self.timings.timeout;
                                self.images.confirm(Offset(state.committed_offset), until);
                            }
                            let round_trip = heartbeat_sent(&state, opened, received).elapsed();
                            self.shared.consumer.on_cluster_clock(state.cluster_clock_ms, round_trip);
                            record_broker_state(&self.shared, &state, self.images.is_stale());
                            false
                        }
                    }
                }
                changed = applied.changed() => changed.is_ok(),
                changed = self.want_shutdown.changed() => changed.is_ok(),
                Ok(()) = failures.changed() => true,
                _ = heartbeat.tick() => true,
            };
            if heartbeat_due && self.shared.consumer.is_disk_hung() {
                // Without heartbeats, the controller fences this broker.
                error!("{DISK_HUNG}: resigning every leadership until it responds");
                self.shared.resign();
                return (
                    SessionEndReason::Broken(DISK_HUNG.to_owned()),
                    session_protocol.epoch().is_some(),
                );
            }
            if heartbeat_due && let Some(epoch) = session_protocol.epoch() {
                heartbeat.reset();
                let replica_bytes = sizes.update(Instant::now(), || self.shared.consumer.replica_sizes());
                let applied_offset = applied.borrow_and_update().offset.map_or(-1, Offset::get);
                let message = BrokerMessage {
                    message: Some(FromBroker::Heartbeat(Heartbeat {
                        broker_epoch: epoch.get(),
                        applied_offset,
                        sent_after_ms: opened.elapsed().as_millis() as u64,
                        wall_clock_ms: self.shared.consumer.wall_clock_ms(),
                        recovered: self
                            .shared
                            .consumer
                            .recovered_replicas()
                            .iter()
                            .map(to_wire)
                            .collect(),
                        want_shutdown: *self.want_shutdown.borrow_and_update(),
                        offline_log_dirs: self
                            .shared
                            .consumer
                            .offline_directories()
                            .iter()
                            .map(|dir| dir.to_vec().into())
                            .collect(),
                        full_log_dirs: self
                            .shared
                            .consumer
                            .full_directories()
                            .iter()
                            .map(|dir| dir.to_vec().into())
                            .collect(),
                        replica_bytes,
                        log_dir_syncs: self.shared.consumer.directory_syncs(),
                        slow_followers: self
                            .shared
                            .consumer
                            .slow_followers()
                            .iter()
                            .map(|id| id.get())
                            .collect(),
                        plans_shutdown: self.shared.consumer.plans_shutdown(),
                        logs: self.shared.consumer.log_reports(),
                        log_dir_space: self.shared.consumer.directory_space(),
                        failed: self
                            .shared
                            .consumer
                            .failed_replicas()
                            .iter()
                            .map(to_wire)
                            .collect(),
                    })),
                };
                // If the queue is full, the controller is not reading and the session will time out.
                let _ = outbound.try_send(message);
            }
        }
    }
}

/// Passes the metadata image to the task that applies it, if the image contains the broker registration that this
/// session made.
fn offer_image(
    shared: &SessionState,
    images: &MetadataImageStore,
    session_protocol: &ControllerSessionStateMachine<'_>,
) {
    if let Some((epoch, image)) = session_protocol.ready_image() {
        shared
            .status
            .send_if_modified(|status| std::mem::take(&mut status.rejects_quorum));
        let image = Arc::new(image.clone());
        images.receive(&image);
        shared
            .ready
            .send_replace(Some(MetadataImageWithBrokerEpoch { image, epoch }));
    }
}

/// The controller's process, if `message` confirms a registration.
fn registering_controller(message: &ControllerMessage) -> Option<IncarnationId> {
    let Some(FromController::Registered(registered)) = &message.message else {
        return None;
    };
    IncarnationId::from_slice(&registered.controller.as_ref()?.incarnation_id)
}

/// The time at which the broker sent the heartbeat that `state` responds to.
fn heartbeat_sent(state: &BrokerState, opened: Instant, arrived: Instant) -> Instant {
    opened + Duration::from_millis(state.heartbeat_sent_after_ms()).min(arrived - opened)
}

fn record_broker_state(shared: &SessionState, state: &BrokerState, is_stale: bool) {
    shared
        .consumer
        .on_slow_disks(SlowDisks::from_wire(state.slow_log_dirs.as_ref()));
    let held = state.held_copies.iter().filter_map(|held| {
        let topic = protocol::TopicId::from_slice(&held.topic_id)?;
        Some(TopicPartition::new(
            topic,
            protocol::PartitionIndex(held.partition),
        ))
    });
    shared.consumer.on_held_copies(held.collect());
    shared.status.send_modify(|status| {
        // The first state of a session precedes its first heartbeat, so a broker that is serving stays caught up.
        let keeps_serving = status.is_ready() && !state.fenced;
        // A state can overtake the entries that it counts. The broker must not become ready while it would reject clients.
        status.caught_up = keeps_serving || (state.caught_up && (status.caught_up || !is_stale));
        status.lease = LeaseState::NotExpired;
        status.unfenced = !state.fenced;
        status.may_shut_down = state.may_shut_down;
    });
    if !state.fenced {
        shared.contact.send_replace(Some(Instant::now()));
    }
}

/// Maps a gRPC status to the reason why the session ended. A controller that rejects this node's handshake also rejects
/// the probes with which the node looks for the active controller. Those probes then show whether a majority of the
/// voters rejects the node.
fn end_of(status: &tonic::Status) -> SessionEndReason {
    SessionEndReason::Broken(status.message().to_owned())
}

fn to_wire(partition: &TopicPartition) -> DamagedPartition {
    DamagedPartition {
        topic_id: partition.topic_id.to_vec().into(),
        partition: partition.partition.get(),
    }
}
