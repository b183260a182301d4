//! Virtual time, the clients and the faults. The server side is in `serving`.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use coordinator::group::GroupShard;
use coordinator::runtime::EventTime;
use coordinator::transaction::{
    ProducerIdAndEpoch, TransactionConfig, TransactionFeatureLevel, TransactionMetadata,
    TransactionPartitions, TransactionRequest, TransactionShard, TransactionStatus,
    WriteTxnMarkersProgressReport, record,
};
use protocol::batch::{TransactionOutcome, TransactionVersion};
use protocol::{BrokerId, ErrorCode, LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use storage::producers::{AppendOrigin, TransactionVerificationStatus};

use super::client::{Client, Heard, PARTITIONS, Place, Response, TIMEOUT_MS, Wish};
use super::compaction::CompactedPartition;
use super::host::Host;
use super::judge::Judge;
use super::log::{Content, Log};
use super::pending::{InFlightMarker, MetadataRefreshId};
use super::serving::{Asked, Asker, Entering, Seat, Waiter, What};
use super::topics::Topics;
use super::{Counts, Fault, Report};
use crate::random::Random;

/// The times (ms) at which faults end, by which every client must have committed again, and by which all transactions
/// must have completed.
const HEALED: u64 = 15_000;
const STOPPED: u64 = HEALED + 30_000;
const AT_REST: u64 = STOPPED + 30_000;
/// The request timeout (ms), after which a client retries.
const TIMEOUT: u64 = 1_500;
const COPIERS: usize = 4;
/// The wall-clock time at the start of a run.
const BEGAN_MS: i64 = 1_700_000_000_000;

/// Identifies a client and one of its requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Sender {
    pub(super) client: usize,
    pub(super) attempt: u64,
}

#[derive(Clone, Debug)]
pub(super) enum Event {
    /// A client sends its next request.
    Act(Sender),
    GiveUp(Sender),
    Arrive(Sender, Box<Asked>),
    Response(Sender, Response),
    /// A leader's verification request reaches the coordinator. `Joined` delivers the response.
    Ask(Box<Entering>),
    Joined(Box<Entering>, Result<TransactionPartitions, ErrorCode>),
    /// The followers have replicated up to this offset.
    Replicated(Place, LeaderEpoch, Offset),
    /// A marker reaches the partition's leader.
    Mark(Box<InFlightMarker>, Option<u64>),
    /// The result of writing a marker reaches the broker that sent it.
    Marked(u64, Box<InFlightMarker>, Result<(), ErrorCode>),
    Reported(u64, WriteTxnMarkersProgressReport, Result<(), ErrorCode>),
    Attend(u64),
    Tick,
    Read,
    Trouble,
    Lead(Place),
    /// A topic is created, extended, deleted or re-created.
    ChangeTopics,
    /// The leader of a deleted partition applies the deletion.
    ApplyDeletion(Place),
    /// A broker whose metadata had stalled catches up.
    CatchUp(u64),
    /// A broker has the controller's committed offset, and waits for its image to reach it.
    CheckMetadata(u64, MetadataRefreshId, usize),
    /// A replica of the compacted partition fetches, compacts, goes down, returns or becomes the leader.
    Compaction,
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

pub(super) struct World {
    pub(super) random: Random,
    pub(super) fault: Option<Fault>,
    pub(super) now_ms: u64,
    queue: BinaryHeap<Reverse<Due>>,
    foreseen: u64,
    pub(super) logs: BTreeMap<Place, Log>,
    pub(super) waiters: BTreeMap<Place, Vec<(Offset, Waiter)>>,
    /// The coordinators. Each is loaded once its partition's leader has committed its whole log.
    pub(super) transactions: Option<Host<TransactionShard, Asker>>,
    pub(super) groups: Option<Host<GroupShard, Sender>>,
    pub(super) config: TransactionConfig,
    /// The brokers that send markers. The last one hosts the coordinator.
    pub(super) seats: BTreeMap<u64, Seat>,
    pub(super) began: tokio::time::Instant,
    clients: Vec<Client>,
    /// When each copier committed last.
    committed_ms: [u64; COPIERS],
    producer_ids: i64,
    brokers: i32,
    pub(super) topics: Topics,
    compacted: CompactedPartition,
    pub(super) counts: Counts,
    validate: Judge,
}

pub(super) fn run(seed: u64, fault: Option<Fault>) -> Report {
    let mut world = World::new(seed, fault);
    world.run_until(STOPPED);
    if let Some(idle) = world.committed_ms.iter().position(|&at| at < HEALED) {
        let client = world.clients.iter().rfind(|client| client.name == idle);
        let what = format!("copier {idle} has committed nothing since faults ended: {client:?}");
        world.validate.fail("EventuallyCommits", what);
    }
    for client in &mut world.clients {
        client.gone = true;
    }
    world.run_until(AT_REST);
    world.at_rest();
    Report {
        counts: world.counts,
        violation: world.validate.broken,
    }
}

impl World {
    fn new(seed: u64, fault: Option<Fault>) -> Self {
        let mut random = Random::new(seed);
        let config = TransactionConfig {
            level: level(&mut random),
            timeout_check_interval_ms: 500,
            ..TransactionConfig::default()
        };
        let outputs = (0..PARTITIONS).map(Place::Output);
        let places: Vec<_> = outputs.chain([Place::Offsets, Place::State]).collect();
        let mut world = Self {
            fault,
            now_ms: 0,
            queue: BinaryHeap::new(),
            foreseen: 0,
            logs: places.iter().map(|&place| (place, Log::new(fault))).collect(),
            waiters: places.iter().map(|&place| (place, Vec::new())).collect(),
            transactions: None,
            groups: None,
            config,
            seats: BTreeMap::from([(0, Seat::default())]),
            began: tokio::time::Instant::now(),
            clients: Vec::new(),
            committed_ms: [0; COPIERS],
            producer_ids: 100,
            brokers: 1,
            topics: Topics::new(),
            compacted: CompactedPartition::new(seed, fault),
            counts: Counts::default(),
            validate: Judge::default(),
            random,
        };
        for name in 0..COPIERS {
            let version = if world.random.chance(50) {
                TransactionVersion::V1
            } else {
                TransactionVersion::V2
            };
            world.start(Client::new(name, version));
        }
        if world.random.chance(50) {
            world.begin_near_the_last_epoch();
        }
        for place in places {
            world.replicate(place);
            // Empty partitions need their coordinators loaded too.
            let log = &world.logs[&place];
            let event = Event::Replicated(place, log.epoch, log.end());
            world.after(1, event);
        }
        for event in [Event::Tick, Event::Read, Event::Trouble, Event::Compaction] {
            world.after(100, event);
        }
        // The other seeds spend all their time on leaders, coordinators and clients.
        if !matches!(seed % 5, 1 | 2) {
            world.after(100, Event::ChangeTopics);
        }
        world
    }

    /// Starts with every transactional id known to the coordinator and close to exhausting its epochs.
    fn begin_near_the_last_epoch(&mut self) {
        let known = (0..COPIERS).map(|name| {
            let epoch = ProducerEpoch(32_750 + self.random.between(0, 16) as i16);
            let producer = ProducerIdAndEpoch {
                id: ProducerId(name as i64 + 1),
                epoch,
            };
            let known = TransactionMetadata {
                producer,
                previous_producer_id: None,
                next_producer_id: None,
                timeout_ms: TIMEOUT_MS,
                status: TransactionStatus::Empty,
                partitions: TransactionPartitions::default(),
                updated_ms: BEGAN_MS - 1,
                started_ms: None,
                version: TransactionVersion::V1,
            };
            record::encode(&self.clients[name].id(), Some(&known), self.config.level)
        });
        let content = Content::Records(known.collect());
        let written = self.log(Place::State).append(
            AppendOrigin::Coordinator(TransactionVerificationStatus::Inside),
            None,
            content,
        );
        assert!(written.is_ok());
    }

    pub(super) fn after(&mut self, delay: u64, event: Event) {
        self.foreseen += 1;
        let due = Due(self.now_ms + delay, self.foreseen, event);
        self.queue.push(Reverse(due));
    }

    /// A random network delay.
    pub(super) fn delay(&mut self) -> u64 {
        if self.is_troubled() && self.random.chance(4) {
            self.random.between(100, 2_500)
        } else {
            self.random.between(1, 10)
        }
    }

    /// Whether a message is lost.
    pub(super) fn is_lost(&mut self) -> bool {
        self.is_troubled() && self.random.chance(3)
    }

    fn is_troubled(&self) -> bool {
        self.now_ms < HEALED
    }

    pub(super) fn log(&mut self, place: Place) -> &mut Log {
        self.logs.get_mut(&place).expect("every partition has a log")
    }

    pub(super) fn now(&self) -> EventTime {
        let wall_ms = BEGAN_MS + self.now_ms as i64;
        EventTime {
            instant_ms: self.now_ms,
            wall_ms,
            deletion_ms: Some(wall_ms),
        }
    }

    pub(super) fn fresh_producer_id(&mut self) -> ProducerId {
        self.producer_ids += 1;
        ProducerId(self.producer_ids)
    }

    fn run_until(&mut self, until: u64) {
        while self.validate.broken.is_none()
            && self.queue.peek().is_some_and(|Reverse(due)| due.0 <= until)
            && let Some(Reverse(Due(at, _, event))) = self.queue.pop()
        {
            self.now_ms = at;
            self.counts.events += 1;
            self.happen(event);
        }
        self.now_ms = self.now_ms.max(until);
    }

    fn happen(&mut self, event: Event) {
        match event {
            Event::Act(sender) => self.act(sender),
            Event::GiveUp(sender) => self.again(sender, 0),
            Event::Response(sender, response) => self.responded(sender, response),
            Event::Arrive(sender, requested) => {
                if !self.is_harmful(sender, &requested) {
                    self.serve(sender, *requested);
                }
            }
            Event::Ask(pending_batch) => self.ask_for_leader(pending_batch),
            Event::Joined(pending_batch, response) => self.joined(*pending_batch, response),
            Event::Replicated(place, epoch, offset) => self.replicated(place, epoch, offset),
            Event::Mark(sending, seat) => self.mark(sending, seat),
            Event::Marked(seat, sending, response) => self.marked(seat, &sending, response),
            Event::Reported(seat, report, response) => self.reported(seat, &report, response),
            Event::Attend(seat) => self.attend_in_time(seat),
            Event::Tick => {
                self.tick();
                self.after(100, Event::Tick);
            }
            Event::Read => {
                self.read();
                self.after(200, Event::Read);
            }
            Event::Trouble => self.problem(),
            Event::ChangeTopics => self.change_topics(),
            Event::ApplyDeletion(place) => self.resign(place),
            Event::CatchUp(seat) => self.catch_up(seat),
            Event::CheckMetadata(seat, check, offset) => self.check_metadata(seat, check, offset),
            Event::Compaction => self.compact(),
            Event::Lead(place) => {
                self.brokers += 1;
                let leader = BrokerId(self.brokers);
                self.begin_to_lead(place, leader);
            }
        }
    }

    /// Whether a request is so late that the protocol cannot guard against it. This is the case if a client has
    /// continued in the same epoch, or if a dead process's request would fence its successor.
    fn is_harmful(&self, sender: Sender, requested: &Asked) -> bool {
        let client = &self.clients[sender.client];
        let is_repeated = client.attempt != sender.attempt;
        if matches!(requested, Asked::Transaction(TransactionRequest::Initialize(_))) {
            is_repeated || client.gone
        } else {
            is_repeated && !client.gone && client.version == TransactionVersion::V1
        }
    }

    // The clients.

    fn start(&mut self, client: Client) {
        let sender = Sender {
            client: self.clients.len(),
            attempt: client.attempt,
        };
        self.clients.push(client);
        self.after(1, Event::Act(sender));
    }

    /// The client, if it is alive and `sender` is its latest request.
    fn current(&mut self, sender: Sender) -> Option<&mut Client> {
        let client = &mut self.clients[sender.client];
        (!client.gone && client.attempt == sender.attempt).then_some(client)
    }

    /// Schedules the client's next request, which may be a retry.
    fn again(&mut self, sender: Sender, pause: u64) {
        if let Some(client) = self.current(sender) {
            client.attempt += 1;
            let attempt = client.attempt;
            self.after(pause, Event::Act(Sender { attempt, ..sender }));
        }
    }

    fn act(&mut self, sender: Sender) {
        let fresh = self.fresh_producer_id();
        let Some(client) = self.current(sender) else {
            return;
        };
        let requested = match (client.request(fresh), &client.open, client.me) {
            (Some(request), ..) => Asked::Transaction(request),
            (None, Some(open), Some(producer)) => {
                let (place, what) = match (open.transient, open.records.get(open.written)) {
                    (Some(transient), _) => {
                        let sequence = client.transient_sequences.get(&transient).copied().unwrap_or(0);
                        let value = open.records[0].1;
                        (Place::Transient(transient), What::Record { sequence, value })
                    }
                    (None, Some(&(partition, value))) => {
                        let sequence = client.sequences[partition];
                        (Place::Output(partition), What::Record { sequence, value })
                    }
                    (None, None) => {
                        let position = client.position + open.records.len() as u64;
                        (Place::Offsets, What::Position(client.name, position))
                    }
                };
                Asked::Write(Entering::new(
                    sender,
                    client.id(),
                    place,
                    producer,
                    client.version,
                    what,
                ))
            }
            (None, ..) => Asked::Position(client.name),
        };
        if let (Wish::End(TransactionOutcome::Commit), Some(open)) = (client.requested_change, &client.open) {
            let number = open.number;
            self.validate.commit_asked(number);
        }
        if !self.is_lost() {
            let delay = self.delay();
            self.after(delay, Event::Arrive(sender, Box::new(requested)));
        }
        self.after(TIMEOUT, Event::GiveUp(sender));
    }

    pub(super) fn response(&mut self, sender: Sender, response: Response) {
        if !self.is_lost() {
            let delay = self.delay();
            self.after(delay, Event::Response(sender, response));
        }
    }

    fn responded(&mut self, sender: Sender, response: Response) {
        let now_ms = self.now_ms;
        if response == Response::Done {
            self.note_transient_record(sender);
        }
        let Some(client) = self.current(sender) else {
            return;
        };
        let took_too_long = |began_ms| now_ms - began_ms >= TIMEOUT_MS.unsigned_abs().into();
        client.excused |= client
            .open
            .as_ref()
            .is_some_and(|open| took_too_long(open.began_ms));
        let (open, is_excused) = (client.open.as_ref().map(|open| open.number), client.excused);
        let received = client.on_message(response);
        let (name, goes_on) = (client.name, client.requested_change == Wish::Position);
        if let (Response::Producer(producer), false) = (response, is_excused) {
            self.validate.given(producer);
        }
        match received {
            Heard::Again => return self.again(sender, 20),
            Heard::Fatal(code) => return self.fenced(sender, code),
            Heard::Next => {}
            Heard::MustAbort => self.counts.forced_aborts += 1,
            Heard::Ended(end) => {
                self.validate
                    .told(open.expect("a transaction that was open"), end);
                match end {
                    TransactionOutcome::Commit => {
                        self.counts.committed += 1;
                        self.committed_ms[name] = now_ms;
                    }
                    TransactionOutcome::Abort => self.counts.aborted += 1,
                }
            }
        }
        let knows_position = matches!(response, Response::Position(_))
            || received == Heard::Ended(TransactionOutcome::Commit) && goes_on && self.random.chance(60);
        if knows_position {
            let number = self.validate.next_transaction();
            let transient = self.topics.newest().filter(|_| self.random.chance(50));
            let open = self.clients[sender.client].begin(number, now_ms, transient, &mut self.random);
            self.validate.begun(open.records.clone());
        }
        let pause = self.random.between(0, 20);
        self.again(sender, pause);
    }

    /// If the client was waiting for a write to a transient partition, that record is part of its transaction.
    fn note_transient_record(&mut self, sender: Sender) {
        let writing = self
            .current(sender)
            .filter(|client| client.requested_change == Wish::Write);
        let open = writing.and_then(|client| client.open.as_ref());
        if let Some((number, value, Some(transient))) =
            open.map(|open| (open.number, open.records[0].1, open.transient))
            && let Some(index) = self
                .topics
                .partitions
                .iter()
                .position(|&other| other == transient)
        {
            self.validate.also_written(number, PARTITIONS + index, value);
        }
    }

    fn fenced(&mut self, sender: Sender, code: ErrorCode) {
        let client = &mut self.clients[sender.client];
        if !client.excused {
            let what = format!(
                "told {code} when it asked for {:?}: {client:?}",
                client.requested_change
            );
            return self.validate.fail("InnocentProducerFenced", what);
        }
        self.counts.fenced += 1;
        client.gone = true;
        if !client.replaced {
            let next = Client::new(client.name, client.version);
            self.start(next);
        }
    }

    // Faults.

    fn problem(&mut self) {
        if !self.is_troubled() {
            return;
        }
        self.counts.faults += 1;
        match self.random.between(0, 9) {
            0..3 => {
                let partition = self.random.between(0, PARTITIONS as u64 - 1) as usize;
                self.lose_leader(Place::Output(partition));
            }
            3 => self.lose_leader(Place::Offsets),
            4..6 => self.lose_leader(Place::State),
            6 => {
                self.config.level = level(&mut self.random);
                if let Some(transactions) = &mut self.transactions {
                    transactions.shard.configure(self.config.clone());
                }
            }
            _ => self.trouble_a_client(),
        }
        let pause = self.random.between(100, 1_500);
        self.after(pause, Event::Trouble);
    }

    fn compact(&mut self) {
        let outcome = if self.is_troubled() {
            self.after(50, Event::Compaction);
            let log = &self.logs[&Place::Output(0)];
            let committed = log
                .batches
                .partition_point(|batch| batch.header.base_offset < log.high_watermark);
            self.compacted
                .step(&log.batches[..committed], self.now_ms, &mut self.counts)
        } else {
            self.compacted.settle(&mut self.counts)
        };
        if let Err((invariant, what)) = outcome {
            self.validate.fail(invariant, what);
        }
    }

    /// Crashes a random client, pauses it, or replaces it without its knowledge.
    fn trouble_a_client(&mut self) {
        let living: Vec<usize> = (0..self.clients.len())
            .filter(|&at| !self.clients[at].gone && !self.clients[at].replaced)
            .collect();
        let Some(at) = self.random.pick(&living) else {
            return;
        };
        let kind = self.random.between(0, 2);
        let client = &mut self.clients[at];
        let mut next = Client::new(client.name, client.version);
        match kind {
            0 => client.gone = true,
            // Without a producer id yet, it would fence its successor when it initializes.
            1 if client.me.is_none() => client.gone = true,
            1 => {
                (client.replaced, client.excused) = (true, true);
                next.excused = true;
            }
            _ => {
                let sender = Sender {
                    client: at,
                    attempt: client.attempt,
                };
                let pause = self.random.between(500, 8_000);
                return self.again(sender, pause);
            }
        }
        self.start(next);
    }

    fn lose_leader(&mut self, place: Place) {
        if self.logs[&place].leader.is_some() {
            self.resign(place);
            let pause = self.random.between(10, 1_000);
            self.after(pause, Event::Lead(place));
        }
    }

    pub(super) fn fail(&mut self, invariant: &'static str, what: String) {
        self.validate.fail(invariant, what);
    }

    // Reads and final checks.

    fn read(&mut self) {
        for partition in 0..PARTITIONS {
            let log = self.log(Place::Output(partition));
            if log.leader.is_some() {
                let (until, values) = (log.last_stable_offset(), log.read_committed());
                self.validate.read(partition, until, values);
                self.counts.reads += 1;
            }
        }
    }

    fn at_rest(&mut self) {
        if self.validate.broken.is_some() {
            return;
        }
        self.read();
        self.logs.retain(|&place, _| !self.topics.is_deleted(place));
        for (index, &transient) in self.topics.partitions.iter().enumerate() {
            if let Some(log) = self.logs.get_mut(&Place::Transient(transient)) {
                let (until, values) = (log.last_stable_offset(), log.read_committed());
                self.validate.read(PARTITIONS + index, until, values);
            }
        }
        for (&place, log) in &mut self.logs {
            let open = log.producers.open_transactions().next();
            if let Some(open) = open {
                self.validate
                    .fail("NoTransactionHangs", format!("in {place:?}: {open:?}"));
            }
        }
        let counts = self.transactions.as_ref().map(|host| host.shard.counts());
        let ids = counts.expect("the coordinator is loaded").ids;
        let unfinished = [
            TransactionStatus::Ongoing,
            TransactionStatus::PrepareCommit,
            TransactionStatus::PrepareAbort,
        ];
        if ids.keys().any(|status| unfinished.contains(status)) {
            self.validate.fail("NoTransactionHangs", format!("{ids:?}"));
        }
        let positions: Vec<u64> = (0..COPIERS)
            .map(|name| self.position(name).unwrap_or(0))
            .collect();
        self.validate.at_the_end(&positions);
    }
}

fn level(random: &mut Random) -> TransactionFeatureLevel {
    TransactionFeatureLevel::new(random.between(0, 2) as i16)
}
