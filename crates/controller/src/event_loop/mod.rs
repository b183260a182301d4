//! The one task in which a controller decides.
//!
//! Events are drained, decided one after the other on the speculative image, packed into as few entries
//! as fit and proposed without waiting for the ones before. A reply waits for its entry.
//!
//! ```text
//!            leads                    the claim is applied
//! Standby ──────────► Claiming ◄──────────────────────────── Void
//!    ▲                   │ the claim is applied                ▲
//!    │                   └──────────────────────────► Active ──┘ a proposal was refused
//!    └── from all: the term is over, or the quorum silent for too long
//! ```
//!
//! Only an active controller decides: one whose own claim entry is in its image, so that every earlier
//! decision is in it too. A proposal that does not reach the log, and losing leadership, drop the speculation;
//! what was in flight is answered with what becomes of it, and never proposed again.

mod active;
mod batch;
mod clock;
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
use protocol::{BrokerId, Offset};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use self::active::{Active, Effect, Next};
use self::clock::Clock;
use self::in_flight::{InFlight, Settlement};
use self::leadership::{Leadership, claimed};
use self::operation::CommitOutcome;
pub(crate) use self::operation::{Call, CallError, CallResult, Operation};
pub(crate) use self::session_messages::{
    Applied, OpenSession, OpenSessionError, OpenedSession, SessionEnd, SessionEvent, SessionSignal,
};
pub use self::view::{ActiveController, ActiveView};
use self::waiting::CommitWaiter;
use crate::decisions::{Balance, Now, ProbeResult, SessionId};
use crate::first_credentials::FirstCredentials;
use crate::identity::NodeIdentity;
use crate::metric;
use crate::prober;
use crate::raft::{LogPosition, ProposalError, RaftNode};

/// Events that wait for the loop; senders wait for room.
pub(crate) const EVENT_QUEUE: usize = 1024;
/// Events that are decided before what they gave is proposed.
const EVENTS_PER_ROUND: usize = 512;
/// Requests that wait for the quorum to answer; more are refused.
const HELD: usize = 4096;
/// How often the loop looks around although nothing happens.
const IDLE: Duration = Duration::from_millis(200);
/// How long no claim is made after one did not take hold: Raft's own news of why is on its way.
const CLAIM_PAUSE: Duration = Duration::from_millis(10);
/// How often the gauges are brought up to date.
const GAUGES: Duration = Duration::from_secs(1);
/// How often it is looked whether replicas have to move.
const BALANCE: Duration = Duration::from_secs(1);

/// What the loop is told.
pub(crate) enum Event {
    /// A request.
    Operation(Box<dyn Operation>),
    /// A broker asks for a session.
    Open(OpenSession),
    /// Something happened in a session.
    Session(BrokerId, SessionId, SessionEvent),
    /// A probe of a broken session, or of one that was not opened, came back.
    Probed(BrokerId, SessionId, ProbeResult),
    /// A probe of a process that has the newcomer's id came back.
    RivalProbed(OpenSession, ProbeResult),
}

/// What the loop is made with.
#[derive(Clone, Debug)]
pub(crate) struct LoopSettings {
    pub(crate) identity: Arc<NodeIdentity>,
    pub(crate) defaults: NodeDefaults,
    pub(crate) session_timeout: Duration,
    /// `None`: leaderships stay where they are.
    pub(crate) rebalance_interval: Option<Duration>,
    /// A controller steps down when no majority has answered for this long after Raft's lease.
    pub(crate) quorum_timeout: Duration,
    /// Given to a cluster that this controller founds.
    pub(crate) first_credentials: FirstCredentials,
}

/// What others may watch.
pub(crate) struct LoopWatches {
    /// Who decides.
    pub(crate) active: watch::Receiver<ActiveView>,
    /// What each live broker has applied, while this controller is active.
    pub(crate) applied: watch::Receiver<Applied>,
    /// What the balancer does, while this controller is active.
    pub(crate) balance: watch::Receiver<Balance>,
}

/// The loop's state; see the module.
pub(crate) struct EventLoop {
    node: RaftNode,
    settings: LoopSettings,
    events: mpsc::Receiver<Event>,
    /// For the tasks that the loop starts. Weak: the loop ends with its last user.
    own_events: mpsc::WeakSender<Event>,
    images: watch::Receiver<Arc<ClusterImage>>,
    leadership: Leadership,
    /// See [`crate::raft::Role::lease_until`].
    lease_until: Option<Instant>,
    in_flight: InFlight<CommitWaiter>,
    /// Requests that came while nothing can be decided for a moment.
    held: VecDeque<Event>,
    view: watch::Sender<ActiveView>,
    applied: watch::Sender<Applied>,
    balance: watch::Sender<Balance>,
    clock: Clock,
    rebalance_at: Option<Instant>,
    balance_at: Instant,
    gauges_at: Instant,
    claim_at: Instant,
}

/// What woke the loop.
enum WakeReason {
    Stop,
    Event(Event),
    CommitOutcome(Settlement<CommitWaiter>),
    Claimed(Result<LogPosition, ProposalError>),
    Image,
    Role(bool),
    Time,
}

impl EventLoop {
    /// The loop, where events go, and what it publishes.
    pub(crate) fn new(node: RaftNode, settings: LoopSettings) -> (Self, mpsc::Sender<Event>, LoopWatches) {
        let (sender, events) = mpsc::channel(EVENT_QUEUE);
        let (view, active) = watch::channel(ActiveView::default());
        let applied = watch::Sender::new(Applied::default());
        let balance = watch::Sender::new(Balance::default());
        let now = Instant::now();
        let watches = LoopWatches {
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
            leadership: Leadership::Standby,
            lease_until: None,
            in_flight: InFlight::new(),
            held: VecDeque::new(),
            view,
            applied,
            balance,
            clock: Clock::new(now),
            rebalance_at: None,
            balance_at: now,
            gauges_at: now,
            claim_at: now,
        };
        (event_loop, sender, watches)
    }

    /// Runs until it is told to stop or nobody can send events any more.
    pub(crate) async fn run(mut self, stop: CancellationToken) {
        let mut role_changes = self.node.role_changes();
        loop {
            self.follow_role().await;
            self.take_held();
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
                WakeReason::CommitOutcome(settlement) => self.settle(settlement),
                WakeReason::Claimed(result) => self.claimed(result),
                WakeReason::Image => self.rebase(),
                WakeReason::Role(true) => {}
                // Raft is gone; what is known of it says why.
                WakeReason::Role(false) => break,
                WakeReason::Time => {}
            }
            self.look_around();
        }
        self.publish_view(&self.node.role());
        self.step_down();
        self.events.close();
        while let Ok(event) = self.events.try_recv() {
            Self::refuse(event);
        }
    }

    fn now(&mut self) -> Now {
        self.clock.read(Instant::now())
    }

    fn wake_at(&mut self) -> Instant {
        let Now(now) = self.now();
        let mut idle = Instant::now() + IDLE;
        if self.claim_at > Instant::now() {
            idle = idle.min(self.claim_at);
        }
        let deadline = self
            .leadership
            .sessions()
            .and_then(|active| active.next_deadline());
        deadline.map_or(idle, |Now(deadline)| {
            idle.min(Instant::now() + Duration::from_millis(deadline.saturating_sub(now)))
        })
    }

    /// Whether Raft takes proposals: this controller leads, and a majority has answered lately.
    fn quorum_answers(&self) -> bool {
        self.lease_until.is_some_and(|until| Instant::now() < until)
    }

    /// Whether a request can be decided now. Where it cannot, it waits while there are sessions.
    fn can_decide(&mut self) -> bool {
        self.quorum_answers() && self.leadership.deciding().is_some()
    }

    /// What was held back, once there can be decisions again.
    fn take_held(&mut self) {
        if self.can_decide() {
            for event in std::mem::take(&mut self.held) {
                self.take(event);
            }
        }
    }

    fn take(&mut self, event: Event) {
        let now = self.now();
        let asks = matches!(
            event,
            Event::Operation(_) | Event::Open(_) | Event::RivalProbed(..)
        );
        let can_decide = self.can_decide();
        let Some(active) = self.leadership.sessions() else {
            Self::refuse(event);
            return;
        };
        if asks && !can_decide {
            if self.held.len() < HELD {
                self.held.push_back(event);
            } else {
                Self::refuse(event);
            }
            return;
        }
        let committed = self.images.borrow().clone();
        // At most what the next entry's offset will be: entries of Raft's own may come in between.
        let next_offset = Offset(committed.offset.map_or(-1, Offset::get) + 1 + self.in_flight.len() as i64);
        match event {
            Event::Operation(operation) => {
                active.operate(operation);
                active.end_unregistered();
            }
            Event::Open(open) => active.register(open, &committed, next_offset, false),
            Event::Session(broker, session, SessionEvent::Heartbeat(heartbeat)) => {
                active.heartbeat(broker, session, &heartbeat, &committed, (now, clock::wall_ms()));
            }
            Event::Session(broker, session, SessionEvent::Disconnected) => {
                active.disconnected(broker, session, now);
            }
            Event::Probed(broker, session, result) => active.probed(broker, session, result, now),
            Event::RivalProbed(open, ProbeResult::Alive) => {
                tracing::warn!(hello = ?open.register.hello, "two processes run with one node.id; the newcomer is refused");
                Active::refuse_rival(open);
            }
            Event::RivalProbed(open, _) => active.register(open, &committed, next_offset, true),
        }
    }

    fn refuse(event: Event) {
        match event {
            Event::Operation(operation) => operation.refuse(),
            Event::Open(open) | Event::RivalProbed(open, _) => {
                let _ = open.reply.send(Err(OpenSessionError::NotActive));
            }
            Event::Session(..) | Event::Probed(..) => {}
        }
    }

    /// A proposal in flight came to its end.
    fn settle(&mut self, settlement: Settlement<CommitWaiter>) {
        match settlement {
            Settlement::Committed(offset, waiting) => {
                // The state machine publishes an image before it answers.
                self.rebase();
                let now = self.now();
                let image = self.images.borrow().clone();
                for waiting in waiting {
                    self.settle_one(waiting, offset, &image, now);
                }
            }
            Settlement::Lost(error, waiting) => {
                // What was decided after it rests on something that may not be. The speculation goes first: it never
                // becomes what is committed.
                self.claim_is_void();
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

    fn settle_one(&mut self, waiting: CommitWaiter, offset: Offset, image: &ClusterImage, now: Now) {
        match (waiting, self.leadership.sessions()) {
            (CommitWaiter::Nobody, _) => {}
            (CommitWaiter::ResponseCallback(answer), _) => answer(CommitOutcome::Committed(offset)),
            (CommitWaiter::Session(pending), Some(active)) => {
                active.begin_session(*pending, offset, image, now);
            }
            (waiting @ CommitWaiter::Session(_), None) => waiting.fail(CommitOutcome::NotController),
        }
    }

    /// Brings the speculation and the sessions' states up to the committed image.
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

    /// What the passing of time asks for.
    fn look_around(&mut self) {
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
        if let Some(active) = self.leadership.deciding().filter(|_| can_decide)
            && self.balance_at <= Instant::now()
        {
            self.balance.send_replace(active.balance(now, rand::random()));
            self.balance_at = Instant::now() + BALANCE;
        }
        if self.gauges_at <= Instant::now() {
            self.gauges_at = Instant::now() + GAUGES;
            let view = self.view.borrow();
            metric::gauges(&self.images.borrow(), &view);
        }
    }

    fn start_effects(&mut self) {
        let Some(active) = self.leadership.sessions() else {
            return;
        };
        for effect in active.take_effects() {
            let events = self.own_events.clone();
            let identity = Arc::clone(&self.settings.identity);
            // Ends by itself: a probe is bounded in time.
            tokio::spawn(async move {
                let event = match effect {
                    Effect::Probe {
                        broker,
                        address,
                        incarnation,
                        session,
                    } => {
                        let result = prober::probe(&identity, broker, &address, incarnation).await;
                        Event::Probed(broker, session, result)
                    }
                    Effect::ProbeRival {
                        address,
                        incarnation,
                        open,
                    } => {
                        let broker = open.register.hello.as_ref().map_or(-1, |hello| hello.node_id);
                        let result = prober::probe(&identity, BrokerId(broker), &address, incarnation).await;
                        Event::RivalProbed(open, result)
                    }
                };
                if let Some(events) = events.upgrade() {
                    // The loop has ended: nobody wants to know.
                    let _ = events.send(event).await;
                }
            });
        }
    }

    /// Proposes what was decided.
    async fn propose(&mut self) {
        let committed = self.images.borrow().clone();
        if self.leadership.deciding().is_none() {
            // What the sessions brought about meanwhile comes up again under the next claim.
            if let Some(active) = self.leadership.sessions() {
                active.drop_speculation(&committed);
            }
            return;
        }
        while self.quorum_answers()
            && let Some(active) = self.leadership.deciding()
        {
            match active.next(&committed, self.in_flight.is_empty()) {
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
                            self.settle_one(waiting, offset, &committed, now);
                        }
                    }
                }
            }
        }
    }

    fn publish_applied(&mut self) {
        if let Some(active) = self.leadership.sessions() {
            let applied = active.applied(&self.images.borrow());
            self.applied.send_if_modified(|published| {
                let changed = *published != applied;
                *published = applied;
                changed
            });
        }
    }
}
