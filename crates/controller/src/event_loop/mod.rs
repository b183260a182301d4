//! The single task in which a controller makes all its decisions.
//!
//! The loop drains its events and decides them in order on the speculative image. It packs the records into as few
//! entries as possible, and proposes them without waiting for earlier entries. A response waits until its entry is
//! committed.
//!
//! ```text
//!            leads                    the claim is applied
//! Standby ──────────► Claiming ◄──────────────────────────── Void
//!    ▲                   │ the claim is applied                ▲
//!    │                   └──────────────────────────► Active ──┘ a proposal was rejected
//!    └── from any state: the term ended, or the quorum timed out
//! ```
//!
//! Only an active controller decides. A controller is active once its own claim entry is in its image, which guarantees
//! that every earlier decision is too. The speculative image is dropped when a proposal does not reach the log or
//! leadership is lost. Requests in flight then get their actual outcome, and are never proposed again.

mod active;
mod batch;
mod clock;
mod commit_times;
mod in_flight;
mod leadership;
mod operation;
mod session_messages;
#[cfg(test)]
mod tests;
mod view;
mod waiting;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use metadata::ClusterImage;
use metadata::configs::NodeDefaults;
use metadata::configs::stored::{ProbedFile, file_settings};
use protocol::{BrokerId, Offset, wall_ms};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

pub(crate) use self::active::is_fresh;
use self::active::{EventLoopAction, Next};
use self::clock::EventLoopClock;
use self::in_flight::{InFlightProposals, ProposalOutcome};
use self::leadership::{LeadershipState, claimed};
use self::operation::CommitOutcome;
pub(crate) use self::operation::{CallError, CallResult, ControllerOperation, OperationWithReplyChannel};
pub(crate) use self::session_messages::{
    AppliedOffsetsByBroker, BrokerSessionStatusUpdate, OpenSessionError, OpenSessionRequest, OpenedSession,
    SessionEndReason, SessionEvent,
};
pub use self::view::{ActiveController, ActiveControllerView};
use self::waiting::CommitWaiter;
use crate::decisions::{BalancerStatus, MonotonicTime, ProbeResult, SessionId};
use crate::first_credentials::InitialScramCredentials;
use crate::identity::NodeIdentity;
use crate::imported_metadata::ImportedMetadata;
use crate::metric;
use crate::prober;
use crate::raft::{LogPosition, ProposalError, RaftNode};

/// The capacity of the event queue. Senders wait while it is full.
pub(crate) const EVENT_QUEUE: usize = 1024;
/// The maximum number of events that the loop handles before it proposes their metadata records to Raft.
const EVENTS_PER_ROUND: usize = 512;
/// The maximum number of requests that are held while the quorum does not respond. Further ones are rejected.
const MAX_QUEUED_REQUESTS: usize = 4096;
/// How often the loop wakes up when it is idle.
const IDLE: Duration = Duration::from_millis(200);
/// The backoff after a leadership claim (the log entry that makes a controller active) failed to commit. It gives Raft
/// time to report the role change that caused the failure.
const CLAIM_RETRY_BACKOFF: Duration = Duration::from_millis(10);
/// How often the gauges are updated.
const GAUGE_INTERVAL: Duration = Duration::from_secs(1);
/// How often the balancer runs.
const BALANCER_INTERVAL: Duration = Duration::from_secs(1);

/// An input to the event loop.
pub(crate) enum ControllerEvent {
    /// A request that may change metadata, such as creating a topic.
    Operation(Box<dyn ControllerOperation>),
    /// A broker requests to register and open a session with this controller.
    Open(OpenSessionRequest),
    /// An event from the stream of a broker's open session.
    Session(BrokerId, SessionId, SessionEvent),
    /// The result of probing a broker whose session broke or was never opened.
    Probed(BrokerId, SessionId, ProbeResult),
    /// The result of probing the existing process that has a registering broker's id.
    DuplicateProbed(OpenSessionRequest, ProbeResult),
}

/// The event loop's configuration.
#[derive(Clone, Debug)]
pub(crate) struct EventLoopSettings {
    pub(crate) identity: Arc<NodeIdentity>,
    pub(crate) defaults: NodeDefaults,
    pub(crate) session_timeout: Duration,
    /// The interval of preferred leader elections; `None` disables them.
    pub(crate) rebalance_interval: Option<Duration>,
    /// The controller steps down if no majority has responded for this long after Raft's lease expired.
    pub(crate) quorum_timeout: Duration,
    /// The users to create if this controller bootstraps the cluster.
    pub(crate) first_credentials: InitialScramCredentials,
    /// The metadata to start with if this controller bootstraps the cluster.
    pub(crate) imported: Option<ImportedMetadata>,
}

/// The watch channels on which the controller's event loop publishes its state to other tasks.
pub(crate) struct EventLoopStateReceivers {
    /// The active controller.
    pub(crate) active: watch::Receiver<ActiveControllerView>,
    /// The metadata offset that each live broker has applied, while this controller is active.
    pub(crate) applied: watch::Receiver<AppliedOffsetsByBroker>,
    /// The balancer's report, while this controller is active.
    pub(crate) balance: watch::Receiver<BalancerStatus>,
}

/// The controller's event loop, which handles requests and broker sessions one at a time and proposes the resulting
/// metadata records to Raft.
pub(crate) struct EventLoop {
    node: RaftNode,
    settings: EventLoopSettings,
    events: mpsc::Receiver<ControllerEvent>,
    /// The sender for tasks that the loop spawns. It is weak, so that the loop ends when all other senders are dropped.
    own_events: mpsc::WeakSender<ControllerEvent>,
    images: watch::Receiver<Arc<ClusterImage>>,
    leadership: LeadershipState,
    /// When this controller's Raft leader lease expires. See [`crate::raft::RaftRole::lease_until`].
    lease_until: Option<Instant>,
    in_flight: InFlightProposals<CommitWaiter>,
    /// Requests that are queued because they arrived while the controller was briefly unable to handle them.
    held: VecDeque<ControllerEvent>,
    view: watch::Sender<ActiveControllerView>,
    applied: watch::Sender<AppliedOffsetsByBroker>,
    balance: watch::Sender<BalancerStatus>,
    clock: EventLoopClock,
    rebalance_at: Option<Instant>,
    balance_at: Instant,
    gauges_at: Instant,
    claim_at: Instant,
}

/// The event source that woke the loop.
enum WakeReason {
    Stop,
    Event(ControllerEvent),
    CommitOutcome(ProposalOutcome<CommitWaiter>),
    Claimed(Result<LogPosition, ProposalError>),
    Image,
    Role(bool),
    Time,
}

impl EventLoop {
    /// Returns the loop, the sender for its events, and the state that it publishes.
    pub(crate) fn new(
        node: RaftNode,
        settings: EventLoopSettings,
    ) -> (Self, mpsc::Sender<ControllerEvent>, EventLoopStateReceivers) {
        let (sender, events) = mpsc::channel(EVENT_QUEUE);
        let (view, active) = watch::channel(ActiveControllerView::default());
        let applied = watch::Sender::new(AppliedOffsetsByBroker::default());
        let balance = watch::Sender::new(BalancerStatus::default());
        let now = Instant::now();
        let watches = EventLoopStateReceivers {
            active,
            applied: applied.subscribe(),
            balance: balance.subscribe(),
        };
        let event_loop = Self {
            images: node.images(),
            node,
            settings,
            events,
            own_events: sender.downgrade(),
            leadership: LeadershipState::Standby,
            lease_until: None,
            in_flight: InFlightProposals::new(),
            held: VecDeque::new(),
            view,
            applied,
            balance,
            clock: EventLoopClock::new(now),
            rebalance_at: None,
            balance_at: now,
            gauges_at: now,
            claim_at: now,
        };
        (event_loop, sender, watches)
    }

    /// Runs until `stop` is cancelled, all event senders are dropped, or Raft stops.
    pub(crate) async fn run(mut self, stop: CancellationToken) {
        let mut role_changes = self.node.role_changes();
        loop {
            self.follow_role().await;
            self.handle_queued_requests();
            self.start_effects();
            self.propose().await;
            self.publish_applied();
            let wake_at = self.wake_at();
            let wake = tokio::select! {
                biased;
                () = stop.cancelled() => WakeReason::Stop,
                changed = role_changes.changed() => WakeReason::Role(changed),
                settled = self.in_flight.settled() => WakeReason::CommitOutcome(settled),
                claimed = claimed(&mut self.leadership) => WakeReason::Claimed(claimed),
                changed = self.images.changed() => if changed.is_ok() { WakeReason::Image } else { WakeReason::Stop },
                event = self.events.recv() => event.map_or(WakeReason::Stop, WakeReason::Event),
                () = tokio::time::sleep_until(wake_at) => WakeReason::Time,
            };
            match wake {
                WakeReason::Stop => break,
                WakeReason::Event(event) => {
                    self.take(event);
                    for _ in 1..EVENTS_PER_ROUND {
                        match self.events.try_recv() {
                            Ok(event) => self.take(event),
                            Err(_) => break,
                        }
                    }
                }
                WakeReason::CommitOutcome(commit_outcome) => self.settle(commit_outcome),
                WakeReason::Claimed(result) => self.claimed(result),
                WakeReason::Image => self.rebase(),
                WakeReason::Role(true) => {}
                // Raft has stopped. The view published below has the reason.
                WakeReason::Role(false) => break,
                WakeReason::Time => {}
            }
            self.run_periodic_tasks();
        }
        // The last view must not show this controller as active, because a leadership transfer ends its lease early.
        self.step_down();
        self.publish_view(&self.node.role());
        self.events.close();
        while let Ok(event) = self.events.try_recv() {
            Self::reject(event);
        }
    }

    fn now(&mut self) -> MonotonicTime {
        self.clock.read(Instant::now())
    }

    fn wake_at(&mut self) -> Instant {
        let MonotonicTime(now) = self.now();
        let mut idle = Instant::now() + IDLE;
        if self.claim_at > Instant::now() {
            idle = idle.min(self.claim_at);
        }
        let deadline = self
            .leadership
            .sessions()
            .and_then(|active| active.next_deadline());
        deadline.map_or(idle, |MonotonicTime(deadline)| {
            idle.min(Instant::now() + Duration::from_millis(deadline.saturating_sub(now)))
        })
    }

    /// Whether Raft accepts proposals: this controller leads, and a majority has responded recently.
    fn quorum_responses(&self) -> bool {
        self.lease_until.is_some_and(|until| Instant::now() < until)
    }

    /// Whether the controller can handle a request now. If not, the request is queued for as long as this controller
    /// keeps its broker sessions.
    fn can_decide(&mut self) -> bool {
        self.quorum_responses() && self.leadership.deciding().is_some()
    }

    /// Handles the requests that were queued while the controller was briefly unable to handle them.
    fn handle_queued_requests(&mut self) {
        if self.can_decide() {
            for event in std::mem::take(&mut self.held) {
                self.take(event);
            }
        }
    }

    fn take(&mut self, event: ControllerEvent) {
        let now = self.now();
        let is_request = matches!(
            event,
            ControllerEvent::Operation(_) | ControllerEvent::Open(_) | ControllerEvent::DuplicateProbed(..)
        );
        let can_decide = self.can_decide();
        let Some(active) = self.leadership.sessions() else {
            Self::reject(event);
            return;
        };
        if is_request && !can_decide {
            if self.held.len() < MAX_QUEUED_REQUESTS {
                self.held.push_back(event);
            } else {
                Self::reject(event);
            }
            return;
        }
        let committed = self.images.borrow().clone();
        // A lower bound for the next entry's offset. Raft may insert entries of its own.
        let next_offset = Offset(committed.offset.map_or(-1, Offset::get) + 1 + self.in_flight.len() as i64);
        match event {
            ControllerEvent::Operation(operation) => {
                active.operate(operation);
                active.end_unregistered();
            }
            ControllerEvent::Open(open) => active.register(open, &committed, next_offset, false),
            ControllerEvent::Session(broker, session, SessionEvent::Heartbeat(heartbeat)) => {
                active.heartbeat(broker, session, &heartbeat, &committed, (now, wall_ms()));
            }
            ControllerEvent::Session(broker, session, SessionEvent::Disconnected) => {
                active.disconnected(broker, session, now);
            }
            ControllerEvent::Probed(broker, session, result) => active.probed(broker, session, result, now),
            ControllerEvent::DuplicateProbed(open, result) => {
                match active.duplicate_error(&open.register, result, now) {
                    Some(error) => _ = open.reply.send(Err(OpenSessionError::Rejected(error))),
                    None => active.register(open, &committed, next_offset, true),
                }
            }
        }
    }

    fn reject(event: ControllerEvent) {
        match event {
            ControllerEvent::Operation(operation) => operation.reject(),
            ControllerEvent::Open(open) | ControllerEvent::DuplicateProbed(open, _) => {
                let _ = open.reply.send(Err(OpenSessionError::NotActive));
            }
            ControllerEvent::Session(..) | ControllerEvent::Probed(..) => {}
        }
    }

    /// Handles the commit or failure of a metadata entry that was proposed to Raft.
    fn settle(&mut self, commit_outcome: ProposalOutcome<CommitWaiter>) {
        match commit_outcome {
            ProposalOutcome::Committed(offset, waiting) => {
                // The state machine publishes the new image before it completes the proposal.
                self.rebase();
                let now = self.now();
                let image = self.images.borrow().clone();
                for waiting in waiting {
                    self.on_proposal_outcome(waiting, offset, &image, now);
                }
            }
            ProposalOutcome::Lost(error, waiting) => {
                // Later decisions depend on an entry that may not exist. Drop the speculative image first, because it
                // will never match the committed one.
                self.invalidate_claim();
                self.rebase();
                let settled = match error {
                    ProposalError::NotLeader => CommitOutcome::NotController,
                    ProposalError::Unknown => CommitOutcome::Unknown,
                };
                for waiting in waiting {
                    waiting.fail(settled.clone());
                }
            }
        }
    }

    fn on_proposal_outcome(
        &mut self,
        waiting: CommitWaiter,
        offset: Offset,
        image: &ClusterImage,
        now: MonotonicTime,
    ) {
        match (waiting, self.leadership.sessions()) {
            (CommitWaiter::Nobody, _) => {}
            (CommitWaiter::ResponseCallback(response), _) => response(CommitOutcome::Committed(offset)),
            (CommitWaiter::Session(pending), Some(active)) => {
                active.begin_session(*pending, offset, image, now);
            }
            (waiting @ CommitWaiter::Session(_), None) => waiting.fail(CommitOutcome::NotController),
        }
    }

    /// Updates the speculative metadata image (which includes uncommitted records) and the broker sessions from the
    /// latest committed image.
    fn rebase(&mut self) {
        let image = self.images.borrow_and_update().clone();
        let nothing_in_flight = self.in_flight.is_empty();
        let decides = self.leadership.deciding().is_some();
        if let Some(active) = self.leadership.sessions() {
            if !decides {
                active.drop_speculation(&image);
            }
            active.committed(&image, nothing_in_flight);
        }
    }

    /// Runs the periodic work: broker session deadlines, leader rebalancing, the replica balancer and the metrics
    /// gauges.
    fn run_periodic_tasks(&mut self) {
        let now = self.now();
        let can_decide = self.can_decide();
        if let Some(active) = self.leadership.sessions() {
            active.tick(now);
        }
        if let Some(active) = self.leadership.deciding().filter(|_| can_decide)
            && let (Some(at), Some(interval)) = (self.rebalance_at, self.settings.rebalance_interval)
            && at <= Instant::now()
        {
            active.rebalance();
            self.rebalance_at = Some(Instant::now() + interval);
        }
        if can_decide && self.balance_at <= Instant::now() {
            self.follow_controller_files();
        }
        if let Some(active) = self.leadership.deciding().filter(|_| can_decide)
            && self.balance_at <= Instant::now()
        {
            self.balance.send_replace(active.balance(now, rand::random()));
            self.balance_at = Instant::now() + BALANCER_INTERVAL;
            active.remove_expired_tokens(now, wall_ms());
            active.expire_deleted_topics(now, wall_ms());
        }
        if self.gauges_at <= Instant::now() {
            self.gauges_at = Instant::now() + GAUGE_INTERVAL;
            let view = self.view.borrow();
            metric::gauges(&self.images.borrow(), &view);
        }
    }

    /// Gives the active controller's state its own file, and those that the other voters have last reported.
    fn follow_controller_files(&mut self) {
        let mut voters = self.node.voter_discovery().probed_files();
        let own = ProbedFile::Reported(file_settings(&self.settings.defaults));
        voters.insert(self.settings.identity.node_id, own);
        if let Some(active) = self.leadership.deciding() {
            active.follow_controller_files(&voters);
        }
    }

    fn start_effects(&mut self) {
        let Some(active) = self.leadership.sessions() else {
            return;
        };
        for effect in active.take_effects() {
            let events = self.own_events.clone();
            let identity = Arc::clone(&self.settings.identity);
            // The task needs no cancellation, because a probe has a timeout.
            supervision::spawn_essential("broker probe", async move {
                let event = match effect {
                    EventLoopAction::Probe {
                        broker,
                        address,
                        incarnation,
                        session,
                    } => {
                        let result = prober::probe(&identity, broker, &address, incarnation).await;
                        ControllerEvent::Probed(broker, session, result)
                    }
                    EventLoopAction::ProbeDuplicate {
                        address,
                        incarnation,
                        open,
                    } => {
                        let broker = open.register.hello.as_ref().map_or(-1, |hello| hello.node_id);
                        let result = prober::probe(&identity, BrokerId(broker), &address, incarnation).await;
                        ControllerEvent::DuplicateProbed(open, result)
                    }
                };
                if let Some(events) = events.upgrade() {
                    // An error means that the loop has ended and no longer needs the result.
                    let _ = events.send(event).await;
                }
            });
        }
    }

    /// Proposes the queued metadata records to Raft.
    async fn propose(&mut self) {
        let committed = self.images.borrow().clone();
        if self.leadership.deciding().is_none() {
            // Decisions that the sessions caused in the meantime are made again under the next claim.
            if let Some(active) = self.leadership.sessions() {
                active.drop_speculation(&committed);
            }
            return;
        }
        while self.quorum_responses()
            && let Some(active) = self.leadership.deciding()
        {
            match active.next() {
                Next::Nothing => break,
                Next::Propose(entry, waiting) => {
                    metric::proposed(&entry);
                    let proposal = self.node.propose(active.epoch, &entry).await;
                    self.in_flight.push(proposal, waiting);
                }
                Next::Unchanged(waiting) => {
                    if let Err(undisputed) = self.in_flight.wait_for_newest(waiting) {
                        let now = self.now();
                        let offset = committed.offset.unwrap_or(Offset(-1));
                        for waiting in undisputed {
                            self.on_proposal_outcome(waiting, offset, &committed, now);
                        }
                    }
                }
            }
        }
    }

    fn publish_applied(&mut self) {
        let now = self.now();
        if let Some(active) = self.leadership.sessions() {
            let committed = self.images.borrow().clone();
            self.applied
                .send_if_modified(|published| active.update_applied(published, &committed, now, wall_ms()));
        }
    }
}
