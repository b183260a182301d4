//! The state and event loop of one run: virtual time, the network, the Raft model and the faults.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use controller::decisions::{ProbeResult, SessionId};
use metadata::ClusterImage;
use protocol::{DirectoryId, LeaderEpoch, TopicPartition};
use replication::streams::stream_state::FollowerReadRequest;

use crate::broker::Broker;
use crate::context::Context;
use crate::controller::Active;
use crate::disk::Disk;
use crate::hangs::{Hang, Hangs};
use crate::invariants;
use crate::message::{CONTROLLERS, Conn, Entry, Message, Node, Out};
use crate::partition_recovery::PartitionLoss;
use crate::producers::{self, Producer};
use crate::quorum_recovery::{QuorumLoss, Recovered};
use crate::random::Random;
use crate::serving::Validated;
use crate::settings::{Mutation, Plan, Settings};
use crate::voters::Quorum;

/// An event at one instant of virtual time.
#[derive(Clone, Debug)]
pub(crate) enum Event {
    Deliver(Conn, Node, Node, u64, Message),
    Tick(Node, u64),
    Flushed(Node, u64, TopicPartition, u64, usize),
    /// A disk read for a follower completes.
    Read(Node, u64, Conn, FollowerReadRequest, Validated),
    /// A broker finishes applying an image to its replicas.
    Applied(Node, u64),
    GiveUp(Node, u64, Conn),
    Commit(Node, LeaderEpoch),
    Probed(Node, LeaderEpoch, SessionId, Node, ProbeResult),
    Write,
    Produce(Node),
    Consume,
    /// A setting of a topic changes.
    Configure,
    /// A partition is reassigned.
    Reassign,
    /// A round of the balancer.
    Balance,
    Drain,
    /// A broker is lost permanently.
    Lose,
    Retention,
    /// A broker's metadata stream stalls or resumes.
    MetadataLag,
    Unregister,
    VoterChange,
    QuorumLoss(QuorumLoss),
    PartitionLoss(PartitionLoss),
    Hang(Hang),
    Fault,
    Elect,
    Depose(Node, LeaderEpoch),
    Start(Node),
    Resume(Node),
    Unblock(Node, Node),
    /// A replica begins to move to another directory.
    Move,
    /// A failed directory comes back, or is replaced by an empty one.
    Mend(Node, usize, bool),
}

/// The id of the broker's directory at index `at`. `generation` is 1 for an original directory and 2 for a replacement,
/// and `number` makes the id unique.
pub(crate) fn directory_id(generation: u128, at: usize, number: u64) -> DirectoryId {
    let place = at as u128 * 1_000_000_000;
    DirectoryId(uuid::Uuid::from_u128(
        place + generation * 1_000_000 + u128::from(number),
    ))
}

/// A scheduled event, ordered by time and then by scheduling order.
struct Due(u64, u64, Event);

impl PartialEq for Due {
    fn eq(&self, other: &Self) -> bool {
        (self.0, self.1) == (other.0, other.1)
    }
}
impl Eq for Due {}
impl PartialOrd for Due {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}
impl Ord for Due {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (self.0, self.1).cmp(&(other.0, other.1))
    }
}

pub(crate) struct World {
    pub(crate) context: Context,
    pub(crate) brokers: Vec<Broker>,
    pub(crate) actives: Vec<Active>,
    pub(crate) producers: Vec<Producer>,
    pub(crate) log: Vec<Entry>,
    /// The image at the end of the committed log.
    pub(crate) actual: ClusterImage,
    /// The image after each entry.
    pub(crate) images: Vec<ClusterImage>,
    pub(crate) term: LeaderEpoch,
    pub(crate) quorum: Quorum,
    /// A quorum recovery that is not active yet.
    pub(crate) recovered: Option<Recovered>,
    /// Brokers that must not start before the given time.
    pub(crate) down_until: BTreeMap<Node, u64>,
    /// Clients do not write before this time.
    pub(crate) quiet_until: u64,
    queue: BinaryHeap<Reverse<Due>>,
    foreseen: u64,
    /// Both ends of each connection, and when its last message arrives in each direction.
    pub(crate) ends: BTreeMap<Conn, (Node, Node)>,
    pub(crate) arrivals: BTreeMap<(Conn, Node), u64>,
    pub(crate) dead: BTreeSet<Conn>,
    pub(crate) blocked: BTreeSet<(Node, Node)>,
    pub(crate) paused: BTreeMap<Node, Vec<Event>>,
    pub(crate) hangs: Hangs,
    /// The broker that never starts again.
    pub(crate) lost: Option<Node>,
    pub(crate) healing: bool,
    /// A hash of everything that has happened: equal runs have equal traces.
    pub(crate) trace: u64,
}

impl World {
    pub(crate) fn new(settings: Settings) -> Self {
        let mut random = Random::new(settings.seed);
        let plan = Plan::draw(settings.seed, &mut random);
        let context = Context::new(random, plan, settings.mutation);
        let founders: Vec<_> = context.voters.iter().map(|&node| (node, node as u64)).collect();
        let mut world = Self {
            context,
            brokers: Vec::new(),
            actives: Vec::new(),
            producers: Vec::new(),
            log: Vec::new(),
            actual: ClusterImage::default(),
            images: Vec::new(),
            term: LeaderEpoch(0),
            quorum: Quorum::of(&founders, 0),
            recovered: None,
            down_until: BTreeMap::new(),
            quiet_until: 0,
            queue: BinaryHeap::new(),
            foreseen: 0,
            ends: BTreeMap::new(),
            arrivals: BTreeMap::new(),
            dead: BTreeSet::new(),
            blocked: BTreeSet::new(),
            paused: BTreeMap::new(),
            hangs: Hangs::default(),
            lost: None,
            healing: false,
            trace: 0,
        };
        for id in 1..=plan.brokers {
            let ids = (0..plan.directories).map(|at| directory_id(1, at, id as u64));
            let disk = Disk::new(ids);
            world.brokers.push(Broker {
                id,
                disk,
                process: None,
                pretends: settings.mutation == Some(Mutation::AcksUnsynced),
                careless: settings.mutation == Some(Mutation::AppendsWhileAsking),
                hides_log_start: settings.mutation == Some(Mutation::IgnoresFollowerLogStart),
                full_until: 0,
                wiped: false,
                hurt: false,
            });
            let joins_at = if id <= plan.founders() {
                0
            } else {
                world.some_time()
            };
            world.after(joins_at, Event::Start(id));
        }
        world.after(0, Event::Elect);
        world.after(1_500, Event::Write);
        for producer in 0..plan.producers {
            world.after(1_500, Event::Produce(producers::FIRST + producer));
        }
        world.after(1_500, Event::Consume);
        world.after(2_000, Event::Configure);
        world.after(2_500, Event::Fault);
        if plan.directories > 1 {
            world.after(2_000, Event::Move);
        }
        if plan.reassigns {
            world.after(2_000, Event::Reassign);
        }
        if plan.balances {
            let lost_at = world.some_time();
            world.after(lost_at, Event::Lose);
            world.after(2_000, Event::Balance);
            world.after(2_000, Event::Drain);
        }
        world.schedule_operations();
        world
    }

    fn schedule_operations(&mut self) {
        let operations = self.context.plan.operations;
        let events = [
            (operations.retention, Event::Retention),
            (operations.lagging_metadata, Event::MetadataLag),
            (operations.unregistering, Event::Unregister),
            (operations.voter_changes, Event::VoterChange),
            (operations.quorum_loss, Event::QuorumLoss(QuorumLoss::Begin)),
            (
                operations.partition_loss,
                Event::PartitionLoss(PartitionLoss::Begin),
            ),
        ];
        for (_, event) in events.into_iter().filter(|(is_planned, _)| *is_planned) {
            let delay = self
                .context
                .random
                .between(2_500, 2_500 + self.context.plan.problem / 3);
            self.after(delay, event);
        }
    }

    /// A random time during the fault phase.
    fn some_time(&mut self) -> u64 {
        self.context.random.between(2_500, self.context.plan.problem)
    }

    pub(crate) fn after(&mut self, delay: u64, event: Event) {
        self.foreseen += 1;
        let due = Due(self.context.now + delay, self.foreseen, event);
        self.queue.push(Reverse(due));
    }

    /// Runs until the time `until`, or until an invariant is violated.
    pub(crate) fn run_until(&mut self, until: u64) {
        while self.context.checker.broken.is_none()
            && self.queue.peek().is_some_and(|Reverse(due)| due.0 <= until)
        {
            let Some(Reverse(Due(at, _, event))) = self.queue.pop() else {
                return;
            };
            self.context.now = at;
            self.context.checker.counts.events += 1;
            self.note(&event);
            self.step(event);
        }
        if self.context.checker.broken.is_none() {
            self.context.now = self.context.now.max(until);
        }
    }

    fn step(&mut self, event: Event) {
        self.happen(event);
        self.carry_out();
        invariants::poll(self);
    }

    fn note(&mut self, event: &Event) {
        // FNV-1a over the event's debug text, which is stable across runs and machines.
        let text = format!("{} {event:?}", self.context.now);
        for byte in text.bytes() {
            self.trace = (self.trace ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        }
    }

    pub(crate) fn broker(&mut self, id: Node) -> Option<&mut Broker> {
        self.brokers.iter_mut().find(|broker| broker.id == id)
    }

    pub(crate) fn run_of(&self, id: Node) -> u64 {
        let broker = self.brokers.iter().find(|broker| broker.id == id);
        broker
            .and_then(|broker| broker.process.as_ref())
            .map_or(0, |process| process.run)
    }

    fn at(event: &Event) -> Option<Node> {
        match event {
            Event::Deliver(_, _, to, ..) => Some(*to),
            Event::Tick(node, _)
            | Event::Flushed(node, ..)
            | Event::Read(node, ..)
            | Event::Applied(node, _)
            | Event::GiveUp(node, ..)
            | Event::Commit(node, _)
            | Event::Depose(node, _)
            | Event::Probed(node, ..) => Some(*node),
            _ => None,
        }
    }

    fn happen(&mut self, event: Event) {
        if let Some(waiting) = Self::at(&event).and_then(|node| self.paused.get_mut(&node)) {
            waiting.push(event);
            return;
        }
        match event {
            Event::Deliver(conn, from, to, run, message) => self.deliver(conn, from, to, run, message),
            Event::Tick(node, run) => self.tick(node, run),
            Event::Flushed(node, run, tp, generation, end) => {
                if self.run_of(node) == run {
                    self.with_broker(node, |broker, context| {
                        broker.flushed(tp, generation, end, context);
                    });
                }
            }
            Event::Read(node, run, conn, order, validated) => {
                if self.run_of(node) == run {
                    self.with_broker(node, |broker, context| {
                        broker.read_done(conn, &order, validated, context);
                    });
                }
            }
            Event::Applied(node, run) => {
                if self.run_of(node) == run {
                    self.with_broker(node, Broker::applied);
                }
            }
            Event::GiveUp(node, run, conn) => {
                if self.run_of(node) == run {
                    self.with_broker(node, |broker, context| {
                        broker.on_message(conn, &Message::Reset, context);
                    });
                }
            }
            Event::Commit(node, term) => self.commit(node, term),
            Event::Probed(node, term, session, broker, found) => {
                if let Some(active) = self.actives.iter_mut().find(|a| a.node == node && a.term == term) {
                    active.probed(broker, session, found, &mut self.context);
                }
            }
            Event::Write => self.write(),
            Event::Produce(node) => self.produce(node),
            Event::Consume => self.consume(),
            Event::Configure => self.configure(),
            Event::Reassign => self.reassign(),
            Event::Balance => self.balance(),
            Event::Drain => self.drain(),
            Event::Lose => self.lose_broker(),
            Event::Retention => self.run_retention(),
            Event::MetadataLag => self.toggle_metadata_lag(),
            Event::Unregister => self.unregister(),
            Event::VoterChange => self.change_voters(),
            Event::QuorumLoss(step) => self.continue_quorum_loss(step),
            Event::PartitionLoss(step) => self.continue_partition_loss(step),
            Event::Hang(hang) => self.go_on_hanging(hang),
            Event::Fault => self.fault(),
            Event::Elect => self.elect(),
            Event::Depose(node, term) => self.resign(node, term),
            Event::Start(node) => self.start(node),
            Event::Resume(node) => {
                // Handles the queued events directly instead of rescheduling them. Other events are already scheduled
                // for this instant, and a new message must not overtake an earlier one on its connection.
                for event in self.paused.remove(&node).into_iter().flatten() {
                    self.step(event);
                }
            }
            Event::Mend(node, at, blank) => self.repair(node, at, blank),
            Event::Move => self.begin_move(),
            Event::Unblock(a, b) => {
                self.blocked.remove(&(a, b));
            }
        }
    }

    pub(crate) fn with_broker(&mut self, id: Node, act: impl FnOnce(&mut Broker, &mut Context)) {
        if let Some(broker) = self.brokers.iter_mut().find(|broker| broker.id == id) {
            act(broker, &mut self.context);
        }
    }

    /// Starts a directory move on a random broker, and schedules the next one.
    fn begin_move(&mut self) {
        if self.healing {
            return;
        }
        let brokers: Vec<Node> = self.brokers.iter().map(|broker| broker.id).collect();
        let awake = self
            .context
            .random
            .pick(&brokers)
            .filter(|node| !self.paused.contains_key(node));
        if let Some(node) = awake {
            self.with_broker(node, Broker::begin_move);
        }
        let next = self.context.random.between(50, 1_500);
        self.after(next, Event::Move);
    }

    fn tick(&mut self, node: Node, run: u64) {
        if CONTROLLERS.contains(&node) {
            if let Some(active) = self
                .actives
                .iter_mut()
                .find(|a| a.node == node && a.term.get() as u64 == run)
            {
                active.tick(&mut self.context);
                self.after(100, Event::Tick(node, run));
            }
        } else if self.run_of(node) == run {
            self.with_broker(node, Broker::tick);
            self.after(100, Event::Tick(node, run));
        }
    }

    fn start(&mut self, node: Node) {
        let is_kept_down = self
            .down_until
            .get(&node)
            .is_some_and(|&until| self.context.now < until);
        if self.lost == Some(node) || is_kept_down {
            return;
        }
        let Some(broker) = self.broker(node).filter(|broker| broker.process.is_none()) else {
            return;
        };
        let id = broker.id;
        self.with_broker(id, Broker::start);
        let run = self.run_of(node);
        self.after(0, Event::Tick(node, run));
    }

    /// The duration of a disk operation. It is normally at most `ordinary`, but the disk occasionally hangs.
    fn disk_delay(&mut self, ordinary: u64) -> u64 {
        let hangs = !self.healing && self.context.random.chance(2);
        let more = if hangs {
            self.context.random.between(0, 5_000)
        } else {
            0
        };
        self.context.random.between(0, ordinary) + more
    }

    /// Executes the actions that nodes requested during the last event.
    fn carry_out(&mut self) {
        while !self.context.out.is_empty() {
            for (from, out) in std::mem::take(&mut self.context.out) {
                match out {
                    Out::Send(conn, to, message) => self.send(conn, from, to, message),
                    Out::Close(conn) => self.close(conn),
                    Out::Flush(tp, generation, end) => {
                        let delay = self.context.random.between(0, self.context.plan.flush);
                        let run = self.run_of(from);
                        self.after(delay, Event::Flushed(from, run, tp, generation, end));
                    }
                    Out::Read(conn, order, validated) => {
                        let follower = self.ends.get(&conn).map_or(from, |(a, b)| a + b - from);
                        let hangs = self.hangs.read(from, follower, self.context.now);
                        let delay = self.disk_delay(self.context.plan.read).max(hangs);
                        let run = self.run_of(from);
                        self.after(delay, Event::Read(from, run, conn, order, validated));
                    }
                    Out::Apply => {
                        let hangs = self.hangs.image(from, self.context.now);
                        let delay = self.disk_delay(self.context.plan.apply).max(hangs);
                        let run = self.run_of(from);
                        self.after(delay, Event::Applied(from, run));
                    }
                    Out::GiveUp(conn) => {
                        let run = self.run_of(from);
                        self.after(2_000, Event::GiveUp(from, run, conn));
                    }
                    Out::Propose => {
                        let term = self.actives.iter().rev().find(|a| a.node == from).map(|a| a.term);
                        let delay = self.context.random.between(1, 10 + self.context.plan.delay);
                        if let Some(term) = term {
                            self.after(delay, Event::Commit(from, term));
                        }
                    }
                    Out::Probe(session, broker, incarnation) => {
                        self.probe(from, session, broker, incarnation);
                    }
                }
            }
        }
    }
}
