//! A model of a leader and one follower with both replication streams (lanes) between them: the messages and work in
//! flight, and the steps that deliver them.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use protocol::batch::BatchBuilder;
use protocol::{BrokerId, ErrorCode, LeaderEpoch, PartitionIndex, StreamGeneration, TopicId, TopicPartition};
use uuid::Uuid;

use super::super::leader::READ_BYTES;
use super::super::{
    FollowerPartitionLookup, FollowerReadRequest, FollowerStream, LeaderAction, LeaderPartitionLookup,
    LeaderStream, LogOperation, ReplicationStreamKind, StreamMessage,
};
use crate::MonotonicTime;
use crate::exchange::{FollowerFetch, FollowerFetchDecision, FollowerSnapshot, LeaderOffsets};
use crate::streams::model::{PartitionModel, ReadGuard};
use crate::streams::wire::PartitionUpdate;

pub(super) const LEADER: BrokerId = BrokerId(1);
pub(super) const WINDOW: u64 = 400;

const LANES: [ReplicationStreamKind; 2] = [ReplicationStreamKind::InSync, ReplicationStreamKind::CatchingUp];

/// The delay before a throttled partition is checked again.
const LOOK: Duration = Duration::from_millis(100);

/// The number of fault-free rounds after which replication must have converged.
const SETTLING_ROUNDS: usize = 2_000;

pub(super) fn partition(index: usize) -> TopicPartition {
    TopicPartition::new(TopicId(Uuid::from_u128(7)), PartitionIndex(index as i32))
}

/// The partitions, as both brokers see them.
pub(super) type Models = RefCell<BTreeMap<TopicPartition, PartitionModel>>;

impl LeaderPartitionLookup for Models {
    fn fetch(
        &self,
        partition: TopicPartition,
        fetch: &FollowerFetch,
    ) -> Result<FollowerFetchDecision, ErrorCode> {
        let mut models = self.borrow_mut();
        let model = models.get_mut(&partition).ok_or(ErrorCode::UnknownTopicId)?;
        model.fetch(fetch)
    }

    fn on_disk_status(&self, partition: TopicPartition, _: LeaderEpoch, lacks_room: bool) {
        if let Some(model) = self.borrow_mut().get_mut(&partition) {
            model.told_to_lack_room = lacks_room;
        }
    }

    fn positions(&self, partition: TopicPartition) -> Result<LeaderOffsets, ErrorCode> {
        let models = self.borrow();
        let model = models.get(&partition).ok_or(ErrorCode::UnknownTopicId)?;
        Ok(model.positions())
    }

    fn throttled_for(&self, partition: TopicPartition) -> Duration {
        wait(self.borrow()[&partition].leader_throttles)
    }

    /// Fewer than a test may have, as on a broker with thousands of partitions.
    fn share_of_heartbeat(&self, _: usize) -> usize {
        2
    }
}

impl FollowerPartitionLookup for Models {
    fn following(&self, partition: TopicPartition) -> Option<FollowerSnapshot> {
        let models = self.borrow();
        let model = models.get(&partition)?;
        Some(model.following(LEADER))
    }

    fn paused_for(&self, partition: TopicPartition) -> Duration {
        wait(self.borrow()[&partition].follower_throttles)
    }
}

fn wait(is_throttled: bool) -> Duration {
    if is_throttled { LOOK } else { Duration::ZERO }
}

/// One action of a replication stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Act {
    /// The follower's stream takes the next assignment.
    Command,
    Speak,
    ToLeader,
    ToFollower,
    LeaderAction,
    Read,
    /// A log performs the next operation.
    LogOperation,
    /// The next log operation fails, for example on a full disk.
    Reject,
    /// The stream receives the result of a log operation.
    Done,
    Reconnect,
}

/// The fault-free actions, in causal order.
pub(super) const ACTS: [Act; 8] = [
    Act::Command,
    Act::Speak,
    Act::ToLeader,
    Act::LeaderAction,
    Act::Read,
    Act::ToFollower,
    Act::LogOperation,
    Act::Done,
];

#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    Produce(usize, u8),
    /// A new leader is elected that has all committed records but lacks the last `lost` uncommitted ones.
    Elect {
        partition: usize,
        lost: u8,
    },
    /// The same election, but the follower's metadata lags.
    ElectUnheard {
        partition: usize,
        lost: u8,
    },
    /// The follower learns of the current leader.
    Hear(usize),
    AdvanceStart(usize),
    /// Sets whether the partition is throttled on the leader and on the follower.
    Throttle(usize, bool, bool),
    Flush(usize),
    /// Sets a stream's window, to at most [`WINDOW`].
    Resize(ReplicationStreamKind, u64),
    /// The metadata assigns the replica to a stream again, in the same leader epoch.
    Reassign(usize, ReplicationStreamKind),
    On(ReplicationStreamKind, Act),
    /// Advances the clock by this many milliseconds.
    Pass(u16),
}

/// A command to a follower's stream, as `FetcherManager` would send it.
#[derive(Clone, Copy, Debug)]
enum Command {
    Assign(TopicPartition, LeaderEpoch, Serial),
    Unassign(TopicPartition),
}

/// A number that distinguishes successive assignments of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Serial(u64);

/// The result of a log operation that the stream has not received yet.
#[derive(Debug)]
pub(super) enum Done {
    Appended {
        partition: TopicPartition,
        generation: StreamGeneration,
        bytes: usize,
        appended: bool,
    },
    Repaired {
        partition: TopicPartition,
        repaired: bool,
    },
}

/// Both ends of one stream, with their queued messages and work.
pub(super) struct Stream {
    pub(super) leader: LeaderStream,
    pub(super) follower: FollowerStream,
    commands: VecDeque<Command>,
    assigned: BTreeMap<TopicPartition, Serial>,
    pub(super) to_leader: VecDeque<StreamMessage>,
    pub(super) to_follower: VecDeque<PartitionUpdate>,
    /// The pending reads, each with the result of its validation.
    pub(super) reads: VecDeque<(FollowerReadRequest, Result<ReadGuard, ErrorCode>)>,
    pub(super) work: VecDeque<LogOperation>,
    pub(super) done: VecDeque<Done>,
    /// Whether time has passed since the stream last had no log operation in flight.
    may_have_stalled: bool,
}

impl Stream {
    fn new(lane: ReplicationStreamKind) -> Self {
        let mut follower = FollowerStream::new(LEADER, lane, WINDOW, MonotonicTime(0));
        follower.connected(MonotonicTime(0));
        Self {
            leader: LeaderStream::new(),
            follower,
            commands: VecDeque::new(),
            assigned: BTreeMap::new(),
            to_leader: VecDeque::new(),
            to_follower: VecDeque::new(),
            reads: VecDeque::new(),
            work: VecDeque::new(),
            done: VecDeque::new(),
            may_have_stalled: false,
        }
    }

    /// Finishes the next log operation. If `refused` is set, it fails without being tried.
    fn work(&mut self, models: &Models, refused: bool) {
        let Some(work) = self.work.pop_front() else {
            return;
        };
        let mut models = models.borrow_mut();
        let done = match work {
            LogOperation::Append(append) => {
                let model = models.get_mut(&append.partition).expect("known");
                if !append.batches.is_empty() {
                    model.lacks_room = refused;
                }
                let appended =
                    !refused && model.append(append.leader_epoch, append.previous, &append.batches);
                if appended {
                    model.learn(append.high_watermark);
                }
                Done::Appended {
                    partition: append.partition,
                    generation: append.generation,
                    bytes: append.batches.len(),
                    appended,
                }
            }
            LogOperation::Repair(work) => {
                let model = models.get_mut(&work.partition).expect("known");
                Done::Repaired {
                    partition: work.partition,
                    repaired: !refused && model.repair(&work),
                }
            }
        };
        self.done.push_back(done);
    }

    fn hear_done(&mut self, now: MonotonicTime) {
        match self.done.pop_front() {
            Some(Done::Appended {
                partition,
                generation,
                bytes,
                appended,
            }) => self
                .follower
                .on_appended(partition, generation, bytes, appended, now),
            Some(Done::Repaired { partition, repaired }) => {
                self.follower.on_repaired(partition, repaired, now);
            }
            None => {}
        }
    }

    fn reconnect(&mut self, now: MonotonicTime) {
        self.to_leader.clear();
        self.to_follower.clear();
        self.reads.clear();
        self.leader = LeaderStream::new();
        self.follower.disconnected();
        self.follower.connected(now);
    }

    /// The bytes of batches in transit, which the follower's flow-control credit must have covered.
    fn bytes_on_their_way(&self) -> usize {
        let sent: usize = self.to_follower.iter().map(PartitionUpdate::batch_bytes).sum();
        // Appends that have stalled give their credit back.
        if self.may_have_stalled {
            return sent + self.follower.held_credit() as usize;
        }
        let appending: usize = self
            .work
            .iter()
            .map(|work| match work {
                LogOperation::Append(append) => append.batches.len(),
                LogOperation::Repair(_) => 0,
            })
            .sum();
        let ending: usize = self
            .done
            .iter()
            .map(|done| match done {
                Done::Appended { bytes, .. } => *bytes,
                Done::Repaired { .. } => 0,
            })
            .sum();
        sent + appending + ending
    }
}

/// Both brokers and everything between them.
pub(super) struct World {
    pub(super) models: Models,
    in_sync: Stream,
    catching_up: Stream,
    /// The stream of each partition, and the serial number of that assignment.
    places: BTreeMap<TopicPartition, (ReplicationStreamKind, Serial)>,
    pub(super) now: MonotonicTime,
    serial: u64,
    values: i64,
}

impl World {
    /// Empty partitions, all of them assigned to `lane`.
    pub(super) fn new(partitions: usize, lane: ReplicationStreamKind) -> Self {
        let mut world = Self {
            models: RefCell::default(),
            in_sync: Stream::new(ReplicationStreamKind::InSync),
            catching_up: Stream::new(ReplicationStreamKind::CatchingUp),
            places: BTreeMap::new(),
            now: MonotonicTime(0),
            serial: 0,
            values: 0,
        };
        for index in 0..partitions {
            let added = partition(index);
            world.models.borrow_mut().insert(added, PartitionModel::default());
            world.assign(added, lane);
            world.step(&Step::On(lane, Act::Command));
        }
        world
    }

    pub(super) fn stream(&mut self, lane: ReplicationStreamKind) -> &mut Stream {
        self.stream_and_models(lane).0
    }

    pub(super) fn stream_and_models(&mut self, lane: ReplicationStreamKind) -> (&mut Stream, &Models) {
        let stream = match lane {
            ReplicationStreamKind::InSync => &mut self.in_sync,
            ReplicationStreamKind::CatchingUp => &mut self.catching_up,
        };
        (stream, &self.models)
    }

    pub(super) fn with<T>(&self, index: usize, act: impl FnOnce(&mut PartitionModel) -> T) -> T {
        let mut models = self.models.borrow_mut();
        act(models
            .get_mut(&partition(index))
            .expect("steps name known partitions"))
    }

    pub(super) fn step(&mut self, step: &Step) {
        match *step {
            Step::Produce(index, count) => {
                for _ in 0..count {
                    self.values += 1;
                    let value = self.values;
                    self.with(index, |model| model.leader.push((model.epoch, value)));
                }
                self.leader_progressed(partition(index));
            }
            Step::Elect {
                partition: index,
                lost,
            } => self.elect(index, lost),
            Step::ElectUnheard {
                partition: index,
                lost,
            } => self.elect_unheard(index, lost),
            Step::Hear(index) => self.on_message(index),
            Step::AdvanceStart(index) => {
                self.with(index, |model| model.leader_start = model.high_watermark);
                self.leader_progressed(partition(index));
            }
            Step::Throttle(index, leader, follower) => self.with(index, |model| {
                (model.leader_throttles, model.follower_throttles) = (leader, follower);
            }),
            Step::Flush(index) => {
                self.with(index, |model| model.durable = model.follower.len());
                for lane in LANES {
                    self.stream(lane).follower.on_progress(partition(index));
                }
            }
            Step::Reassign(index, lane) => {
                let (old, _) = self.places[&partition(index)];
                let command = Command::Unassign(partition(index));
                self.stream(old).commands.push_back(command);
                self.assign(partition(index), lane);
            }
            Step::Resize(lane, window) => self.stream(lane).follower.set_window(window),
            Step::On(lane, act) => self.act(lane, act),
            Step::Pass(millis) => {
                self.now = MonotonicTime(self.now.0 + u64::from(millis));
                let now = self.now;
                for lane in LANES {
                    self.stream(lane).may_have_stalled = true;
                    self.stream(lane).follower.on_tick(now);
                    let leader = &mut self.stream(lane).leader;
                    if leader.take_wait().is_some() {
                        leader.resume();
                    }
                }
            }
        }
        for lane in LANES {
            self.take_wishes(lane);
        }
    }

    /// Runs these actions on one stream, in order.
    pub(super) fn on(&mut self, lane: ReplicationStreamKind, acts: &[Act]) {
        for &act in acts {
            self.step(&Step::On(lane, act));
        }
    }

    fn elect(&mut self, index: usize, lost: u8) {
        self.elect_unheard(index, lost);
        self.on_message(index);
    }

    fn elect_unheard(&mut self, index: usize, lost: u8) {
        self.values += 1;
        let value = self.values;
        self.with(index, |model| model.elect(lost.into(), value));
        self.leader_progressed(partition(index));
    }

    fn on_message(&mut self, index: usize) {
        self.with(index, PartitionModel::on_message);
        let (lane, _) = self.places[&partition(index)];
        self.assign(partition(index), lane);
    }

    /// Queues an assignment, which the stream sees with its next command. The two streams are independent.
    fn assign(&mut self, partition: TopicPartition, lane: ReplicationStreamKind) {
        self.serial += 1;
        let serial = Serial(self.serial);
        self.places.insert(partition, (lane, serial));
        let epoch = self.models.borrow()[&partition].follower_epoch;
        let command = Command::Assign(partition, epoch, serial);
        self.stream(lane).commands.push_back(command);
    }

    /// Notifies both streams that the partition has changed on the leader.
    pub(super) fn leader_progressed(&mut self, partition: TopicPartition) {
        for lane in LANES {
            self.stream(lane).leader.on_progress(partition);
        }
    }

    fn act(&mut self, lane: ReplicationStreamKind, act: Act) {
        let now = self.now;
        let (stream, models) = self.stream_and_models(lane);
        match act {
            Act::Command => match stream.commands.pop_front() {
                Some(Command::Assign(partition, epoch, serial)) => {
                    stream.assigned.insert(partition, serial);
                    stream.follower.assign(partition, epoch);
                }
                Some(Command::Unassign(partition)) => {
                    stream.assigned.remove(&partition);
                    stream.follower.unassign(partition);
                }
                None => {}
            },
            Act::Speak => stream.to_leader.extend(stream.follower.message(now, models)),
            Act::ToLeader => self.hear_follower(lane),
            Act::ToFollower => {
                if let Some(update) = stream.to_follower.pop_front() {
                    stream.follower.on_leader_activity(now);
                    stream.follower.on_update(update, now);
                }
            }
            Act::LeaderAction => match stream.leader.next(models) {
                Some(LeaderAction::SendUpdate(update)) => stream.to_follower.push_back(update),
                Some(LeaderAction::Read(order)) => {
                    assert!(order.max_bytes <= READ_BYTES);
                    let validated = models.borrow()[&order.partition].validate(&order);
                    stream.reads.push_back((order, validated));
                }
                None => {}
            },
            Act::Read => {
                if let Some((order, validated)) = stream.reads.pop_front() {
                    let outcome =
                        validated.map(|validated| models.borrow()[&order.partition].read(&order, validated));
                    let update = stream.leader.on_read(&order, outcome, models);
                    stream.to_follower.extend(update);
                }
            }
            Act::LogOperation => stream.work(models, false),
            Act::Reject => stream.work(models, true),
            Act::Done => stream.hear_done(now),
            Act::Reconnect => stream.reconnect(now),
        }
    }

    fn hear_follower(&mut self, lane: ReplicationStreamKind) {
        let (stream, _) = self.stream_and_models(lane);
        let Some(message) = stream.to_leader.pop_front() else {
            return;
        };
        for &stopped in &message.stop {
            stream.leader.on_stop(stopped);
        }
        // Some batches are sent in pieces.
        stream.leader.set_max_excess((message.credit % 2) as u32);
        stream.leader.on_credit(message.credit);
        for fetch in &message.fetches {
            let before = self.high_watermark(fetch.partition);
            let (stream, models) = self.stream_and_models(lane);
            stream.to_follower.extend(stream.leader.on_fetch(fetch, models));
            if self.high_watermark(fetch.partition) > before {
                self.leader_progressed(fetch.partition);
            }
        }
        if message.heartbeat {
            let (stream, models) = self.stream_and_models(lane);
            stream.to_follower.extend(stream.leader.on_heartbeat(models));
        }
    }

    /// Collects the log operations and stream switches that the follower requests on one stream.
    fn take_wishes(&mut self, lane: ReplicationStreamKind) {
        let stream = self.stream(lane);
        while let Some(work) = stream.follower.take_work() {
            stream.work.push_back(work);
        }
        stream.may_have_stalled &= !(stream.work.is_empty() && stream.done.is_empty());
        let moves: Vec<_> = stream
            .follower
            .take_moves()
            .into_iter()
            .filter_map(|moved| Some((moved, stream.assigned.remove(&moved)?)))
            .collect();
        for (moved, serial) in moves {
            // Ignore the request if the partition has been assigned again since.
            if self.places[&moved].1 == serial {
                self.assign(moved, lane.other());
            }
        }
    }

    fn high_watermark(&self, partition: TopicPartition) -> usize {
        self.models.borrow()[&partition].high_watermark
    }

    pub(super) fn assert_invariants(&self) {
        for model in self.models.borrow().values() {
            model.assert_invariants();
        }
        // Allow one batch beyond the credit for each partition whose read was in flight when the credit ran out.
        let batch = BatchBuilder::default().build_records(&[(None, None)]).len();
        let allowed = WINDOW as usize + self.models.borrow().len() * batch;
        for stream in [&self.in_sync, &self.catching_up] {
            let bytes = stream.bytes_on_their_way();
            assert!(
                bytes <= allowed,
                "more on its way than credit allows: {bytes} of {allowed}"
            );
        }
    }

    /// Runs the fault-free actions until replication has converged.
    pub(super) fn settle(&mut self) {
        let partitions = self.models.borrow().len();
        for index in 0..partitions {
            self.step(&Step::Hear(index));
            self.step(&Step::Throttle(index, false, false));
        }
        for _ in 0..SETTLING_ROUNDS {
            if self.models.borrow().values().all(PartitionModel::is_settled) {
                break;
            }
            for index in 0..partitions {
                self.step(&Step::Flush(index));
            }
            let acts = LANES
                .into_iter()
                .flat_map(|lane| ACTS.map(|act| Step::On(lane, act)));
            for step in acts.chain([Step::Pass(50)]) {
                self.step(&step);
                self.assert_invariants();
            }
        }
    }
}
