//! The task of one lane to one leader. It keeps the stream open, passes received batches to the logs, and acknowledges
//! their progress to the leader.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use protocol::grpc::v1::{FollowerMessage, LeaderMessage, ReplicationHello};
use protocol::{BrokerEpoch, LeaderEpoch, StreamGeneration, TopicPartition};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use super::changed_partitions::ChangedPartitions;
use super::grpc::{self, LeaderMessages};
use super::in_flight::InFlight;
use super::link::{LeaderChannel, Link};
use super::ports::{FollowerPartitions, LocalBroker, Subscription};
use super::stream_state::{FollowerStream, Lane, LogOperation, StreamMessage};
use super::timer::Timer;
use super::wire::{PartitionUpdate, partition_to_wire};
use super::{HEARTBEAT, IDLE_TIMEOUT};
use crate::Now;

/// The maximum bytes of batches that a lane holds, plus one batch. Each limit fits in a stream's HTTP/2 window, and
/// both together fit in the connection's.
const IN_SYNC_WINDOW_BYTES: u64 = 8 << 20;
const CATCHING_UP_WINDOW_BYTES: u64 = 4 << 20;
/// The capacity of the message channel between the task and the connection.
const CHANNEL_MESSAGES: usize = 4;
const RECONNECT_MIN: Duration = Duration::from_millis(20);
const RECONNECT_MAX: Duration = Duration::from_secs(1);
/// Every this many consecutive connection failures, one is logged as a warning.
const QUIET_FAILURES: u32 = 5;

/// A sequence number that distinguishes successive assignments of one partition to a lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct AssignmentSerial(pub(super) u64);

/// A command to a lane's task. Commands are processed in order.
#[derive(Clone, Copy, Debug)]
pub(super) enum LaneCommand {
    /// Follow the partition in this epoch.
    Assign {
        partition: TopicPartition,
        leader_epoch: LeaderEpoch,
        serial: AssignmentSerial,
    },
    /// Stop following the partition on this lane.
    Unassign(TopicPartition),
    /// Whether the partition is to move to the other lane, as soon as that discards no batch in transit.
    SetMoving(TopicPartition, bool),
}

/// A lane's request to move a partition to the other lane.
#[derive(Clone, Copy, Debug)]
pub(super) struct LaneChange {
    pub(super) partition: TopicPartition,
    pub(super) serial: AssignmentSerial,
}

/// The dependencies of a lane's task.
pub(super) struct LaneContext {
    pub(super) lane: Lane,
    pub(super) link: Arc<Link>,
    pub(super) local: Arc<dyn LocalBroker>,
    pub(super) partitions: Arc<dyn FollowerPartitions>,
    /// Called when a partition must move to the other lane, after this lane has released it.
    pub(super) on_move: Box<dyn Fn(LaneChange) + Send + Sync>,
}

/// The result of a completed log operation.
enum CompletedWork {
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

struct Connection {
    channel: Arc<LeaderChannel>,
    inbound: LeaderMessages,
    outbound: mpsc::Sender<FollowerMessage>,
    /// This broker's epoch when the stream was opened.
    epoch: BrokerEpoch,
}

/// The connection state of a lane's stream.
enum StreamState {
    /// There is nothing to follow.
    Idle,
    Down {
        retry_at: Instant,
    },
    Opening(BoxFuture<'static, Result<Box<Connection>, Status>>),
    Up(Box<Connection>),
}

/// An event that wakes the lane's task.
enum Event {
    Command(LaneCommand),
    CompletedWork(CompletedWork),
    ChangedPartitions,
    Timer,
    Opened(Result<Box<Connection>, Status>),
    Message(Result<Option<LeaderMessage>, Status>),
    RoomToSend,
}

/// The task of one lane.
pub(super) struct LaneTask {
    context: LaneContext,
    state: FollowerStream,
    stream: StreamState,
    began: Instant,
    moved: Arc<ChangedPartitions>,
    assigned: HashMap<TopicPartition, (AssignmentSerial, Option<Subscription>)>,
    in_flight: InFlight<CompletedWork>,
    failures: u32,
    /// Whether the outbound channel is full.
    full: bool,
}

impl LaneTask {
    pub(super) fn new(context: LaneContext) -> Self {
        let window = match context.lane {
            Lane::InSync => IN_SYNC_WINDOW_BYTES,
            Lane::CatchingUp => CATCHING_UP_WINDOW_BYTES,
        };
        let began = Instant::now();
        Self {
            state: FollowerStream::new(context.link.leader(), context.lane, window, Now(0)),
            context,
            stream: StreamState::Idle,
            began,
            moved: Arc::default(),
            assigned: HashMap::new(),
            in_flight: InFlight::new(),
            failures: 0,
            full: false,
        }
    }

    /// Runs until the command channel is closed or `stop` is cancelled.
    pub(super) async fn run(
        mut self,
        mut commands: mpsc::UnboundedReceiver<LaneCommand>,
        stop: CancellationToken,
    ) {
        let mut timer = Timer::default();
        let mut stopped = std::pin::pin!(stop.cancelled());
        loop {
            self.advance();
            let can_send = matches!(self.stream, StreamState::Up(_)) && !self.full;
            let deadline = self.state.next_deadline(can_send).map(|at| self.instant(at));
            let event = tokio::select! {
                () = &mut stopped => return,
                command = commands.recv() => match command {
                    Some(command) => Event::Command(command),
                    None => return,
                },
                done = self.in_flight.next() => Event::CompletedWork(done),
                () = self.moved.wait() => Event::ChangedPartitions,
                event = next_event(&mut self.stream, self.full) => event,
                () = timer.no_later_than(deadline) => Event::Timer,
            };
            self.take(event);
            // Drain the queued commands, so that they go into the same message to the leader.
            while let Ok(command) = commands.try_recv() {
                self.take(Event::Command(command));
            }
        }
    }

    fn now(&self) -> Now {
        Now(self.began.elapsed().as_millis() as u64)
    }

    fn instant(&self, at: Now) -> Instant {
        self.began + Duration::from_millis(at.0)
    }

    fn take(&mut self, event: Event) {
        let now = self.now();
        match event {
            Event::Command(LaneCommand::Assign {
                partition,
                leader_epoch,
                serial,
            }) => {
                let subscription = match self.assigned.remove(&partition) {
                    Some((_, Some(subscription))) => Some(subscription),
                    _ => {
                        let listener = Arc::clone(&self.moved);
                        self.context.partitions.subscribe(partition, listener)
                    }
                };
                self.assigned.insert(partition, (serial, subscription));
                self.state.assign(partition, leader_epoch);
                // The metadata has named this leader again, so it may be back. Reconnect soon.
                if let StreamState::Down { retry_at } = &mut self.stream {
                    *retry_at = (*retry_at).min(Instant::now() + RECONNECT_MIN);
                }
            }
            Event::Command(LaneCommand::Unassign(partition)) => {
                self.assigned.remove(&partition);
                self.state.unassign(partition);
            }
            Event::Command(LaneCommand::SetMoving(partition, is_moving)) => {
                self.state.set_moving(partition, is_moving, now);
            }
            Event::CompletedWork(CompletedWork::Appended {
                partition,
                generation,
                bytes,
                appended,
            }) => self
                .state
                .on_appended(partition, generation, bytes, appended, now),
            Event::CompletedWork(CompletedWork::Repaired { partition, repaired }) => {
                self.state.on_repaired(partition, repaired, now);
            }
            Event::ChangedPartitions => {
                for partition in self.moved.take() {
                    self.state.on_progress(partition);
                }
            }
            Event::Timer => {}
            Event::Opened(Ok(connection)) => {
                self.state.connected(now);
                self.context.link.found();
                self.full = false;
                self.stream = StreamState::Up(connection);
            }
            Event::Opened(Err(status)) => self.down(&status),
            Event::Message(Ok(Some(message))) => self.on_message(message, now),
            Event::Message(Ok(None)) => self.down(&Status::unavailable("the leader ended the stream")),
            Event::Message(Err(status)) => self.down(&status),
            Event::RoomToSend => self.full = false,
        }
        self.state.on_tick(now);
    }

    fn on_message(&mut self, message: LeaderMessage, now: Now) {
        self.failures = 0;
        self.state.on_leader_activity(now);
        if message.heartbeat {
            self.state.on_leader_idle(now);
        }
        for data in message.data {
            match PartitionUpdate::from_wire(data) {
                Ok(update) => self.state.on_update(update, now),
                Err(error) => {
                    self.down(&Status::invalid_argument(error.to_string()));
                    return;
                }
            }
        }
    }

    /// Carries out what the state machine requests: log operations, lane changes, connecting and sending.
    fn advance(&mut self) {
        let now = self.now();
        while let Some(work) = self.state.take_work() {
            self.begin(work);
        }
        for partition in self.state.take_moves() {
            if let Some((serial, _)) = self.assigned.remove(&partition) {
                (self.context.on_move)(LaneChange { partition, serial });
            }
        }
        if self.state.is_empty() {
            // Closing the stream makes stop messages for the last partitions unnecessary.
            self.stream = StreamState::Idle;
            self.state.disconnected();
            return;
        }
        match &self.stream {
            StreamState::Idle => self.stream = StreamState::Opening(self.open()),
            StreamState::Down { retry_at } if *retry_at <= Instant::now() => {
                self.stream = StreamState::Opening(self.open());
            }
            StreamState::Up(connection) => {
                if self.state.is_silent(now)
                    && let Some(at) = connection.channel.last_read.get()
                {
                    // A large message may be arriving, on this lane or the other.
                    self.state
                        .on_leader_activity(Now(at.duration_since(self.began).as_millis() as u64));
                }
                if self.state.is_silent(now) {
                    self.context.link.discard(&connection.channel);
                    self.down(&Status::deadline_exceeded(
                        "timed out waiting for data from the leader",
                    ));
                } else if self
                    .context
                    .local
                    .epoch()
                    .is_some_and(|epoch| epoch != connection.epoch)
                {
                    self.down(&Status::aborted("this broker has registered again"));
                } else {
                    self.send_messages(now);
                }
            }
            _ => {}
        }
    }

    fn send_messages(&mut self, now: Now) {
        let StreamState::Up(connection) = &self.stream else {
            return;
        };
        self.full = false;
        loop {
            let Ok(permit) = connection.outbound.try_reserve() else {
                self.full = true;
                return;
            };
            let Some(message) = self.state.message(now, &*self.context.partitions) else {
                return;
            };
            permit.send(to_wire(message));
        }
    }

    fn begin(&mut self, work: LogOperation) {
        let partitions = &self.context.partitions;
        let done: BoxFuture<'static, CompletedWork> = match work {
            LogOperation::Append(append) => {
                let (partition, generation, bytes) =
                    (append.partition, append.generation, append.batches.len());
                let appending = partitions.append(append);
                Box::pin(async move {
                    CompletedWork::Appended {
                        partition,
                        generation,
                        bytes,
                        appended: appending.await,
                    }
                })
            }
            LogOperation::Repair(mend) => {
                let partition = mend.partition;
                let repairing = partitions.mend(mend);
                Box::pin(async move {
                    CompletedWork::Repaired {
                        partition,
                        repaired: repairing.await,
                    }
                })
            }
        };
        self.in_flight.push(done);
    }

    fn open(&self) -> BoxFuture<'static, Result<Box<Connection>, Status>> {
        let channel = self.context.link.channel(&self.context.partitions.image());
        let link = Arc::clone(&self.context.link);
        let epoch = self.context.local.epoch();
        let hello = self.context.local.hello(self.context.link.leader());
        let catching_up = self.context.lane == Lane::CatchingUp;
        Box::pin(async move {
            let channel = channel.map_err(|error| Status::unavailable(error.to_string()))?;
            let epoch = epoch.ok_or_else(|| Status::unavailable("this broker is not registered yet"))?;
            let (outbound, messages) = mpsc::channel(CHANNEL_MESSAGES);
            let first = FollowerMessage {
                hello: Some(ReplicationHello {
                    hello: Some(hello),
                    broker_epoch: epoch.get(),
                    tells_log_start: true,
                    can_leave_elr: true,
                    catching_up,
                }),
                ..Default::default()
            };
            outbound
                .try_send(first)
                .map_err(|_| Status::internal("the hello did not fit an empty channel"))?;
            let began = Instant::now();
            let mut opening = std::pin::pin!(grpc::replicate(
                channel.channel.clone(),
                ReceiverStream::new(messages)
            ));
            // On a slow link the response waits behind the other lane's batches.
            let inbound = loop {
                if let Ok(opened) = timeout(HEARTBEAT, &mut opening).await {
                    break opened?;
                }
                if channel
                    .last_read
                    .get()
                    .map_or(began, |at| at.max(began))
                    .elapsed()
                    >= IDLE_TIMEOUT
                {
                    link.discard(&channel);
                    return Err(Status::deadline_exceeded(
                        "timed out waiting for the leader's response to the hello",
                    ));
                }
                // Keeps the leader from ending the stream. If the queue is full, earlier ones do that.
                let _ = outbound.try_send(FollowerMessage {
                    heartbeat: true,
                    ..Default::default()
                });
            };
            Ok(Box::new(Connection {
                channel,
                inbound,
                outbound,
                epoch,
            }))
        })
    }

    fn down(&mut self, status: &Status) {
        let wait = RECONNECT_MIN
            .saturating_mul(1 << self.failures.min(10))
            .min(RECONNECT_MAX);
        self.failures = self.failures.saturating_add(1);
        let (leader, lane) = (self.context.link.leader(), self.context.lane.name());
        let reason = status.message();
        if self.failures.is_multiple_of(QUIET_FAILURES) {
            tracing::warn!(%leader, lane, failures = self.failures, reason, "no replication stream to the leader");
        } else {
            tracing::debug!(%leader, lane, reason, "the replication stream to the leader broke");
        }
        if matches!(self.stream, StreamState::Up(_)) {
            self.context.link.lost();
        }
        self.state.disconnected();
        self.stream = StreamState::Down {
            retry_at: Instant::now() + wait,
        };
    }
}

/// Waits for the next event of the stream itself. It is cancel-safe: no event is consumed unless it is returned.
async fn next_event(stream: &mut StreamState, full: bool) -> Event {
    match stream {
        StreamState::Idle => std::future::pending().await,
        StreamState::Down { retry_at } => {
            sleep_until(*retry_at).await;
            Event::Timer
        }
        StreamState::Opening(opening) => Event::Opened(opening.await),
        StreamState::Up(connection) => tokio::select! {
            message = connection.inbound.message() => Event::Message(message),
            // A closed channel also resolves this. The end of the stream is reported by `inbound`.
            _ = connection.outbound.reserve(), if full => Event::RoomToSend,
        },
    }
}

fn to_wire(message: StreamMessage) -> FollowerMessage {
    FollowerMessage {
        hello: None,
        fetches: message
            .fetches
            .into_iter()
            .map(super::wire::Fetch::to_wire)
            .collect(),
        credit: message.credit,
        stop: message.stop.into_iter().map(partition_to_wire).collect(),
        heartbeat: message.heartbeat,
    }
}
