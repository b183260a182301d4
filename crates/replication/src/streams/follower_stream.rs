//! The task that runs one of a fetcher's two replication streams (in-sync or catch-up) to one leader. It keeps the
//! stream open, passes received batches to the logs, and acknowledges their progress to the leader.

use std::collections::HashMap;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use futures::future::BoxFuture;
use protocol::grpc::v1::{FollowerMessage, LeaderMessage, ReplicationHello};
use protocol::{Backoff, BrokerEpoch, BrokerId, LeaderEpoch, TopicPartition};
use storage::{NextWork, PREFETCH_GROUP};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use super::changed_partitions::ChangedPartitions;
use super::completed_appends::{CompletedAppend, CompletedAppends};
use super::grpc::{self, LeaderMessages};
use super::in_flight::InFlightFutures;
use super::link::LeaderConnector;
use super::ports::{FollowerPartitions, LocalBroker};
use super::receive_window::{ReceiveBudget, ReceiveWindow};
use super::stream_state::{FollowerStream, LogOperation, ReplicationStreamKind, StreamMessage};
use super::timer::DeadlineTimer;
use super::wire::{PartitionUpdate, partition_to_wire};
use super::{HEARTBEAT, IDLE_TIMEOUT};
use crate::{MonotonicTime, RackTraffic, merge_hand_offs, metric_names};

/// The capacity of the message channel between the task and the connection.
const CHANNEL_MESSAGES: usize = 4;
const RECONNECT_MIN: Duration = Duration::from_millis(20);
const RECONNECT_MAX: Duration = Duration::from_secs(1);
/// The number of consecutive failures to connect to a leader for which one warning is logged.
const QUIET_FAILURES: u32 = 5;

static RECEIVED_BYTES: LazyLock<RackTraffic> =
    LazyLock::new(|| RackTraffic::new(metric_names::RACK_REPLICATION_BYTES));

/// A sequence number that distinguishes successive assignments of one partition to a replication stream (the in-sync or
/// the catch-up stream).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PartitionToStreamAssignmentId(pub(super) u64);

/// A command to the task that runs one replication stream to a leader. Commands are processed in order.
#[derive(Clone, Copy, Debug)]
pub(super) enum FollowerStreamCommand {
    /// Follow the partition in this epoch.
    Assign {
        partition: TopicPartition,
        leader_epoch: LeaderEpoch,
        serial: PartitionToStreamAssignmentId,
    },
    /// Stop following the partition on this replication stream.
    Unassign(TopicPartition),
    /// Sets whether the partition should switch between the in-sync and the catch-up replication stream. It switches as
    /// soon as no batch in transit would be discarded.
    SetMoving(TopicPartition, bool),
}

/// A request to switch a partition between the in-sync and the catch-up replication stream.
#[derive(Clone, Copy, Debug)]
pub(super) struct MovePartitionToOtherStreamRequest {
    pub(super) partition: TopicPartition,
    pub(super) serial: PartitionToStreamAssignmentId,
}

/// The dependencies of the task that runs one replication stream to a leader.
pub(super) struct FollowerStreamContext {
    pub(super) lane: ReplicationStreamKind,
    pub(super) link: Arc<LeaderConnector>,
    pub(super) local: Arc<dyn LocalBroker>,
    pub(super) partitions: Box<dyn FollowerPartitions>,
    /// Called when a partition must switch between the in-sync and the catch-up replication stream, after this stream
    /// has released it.
    pub(super) on_move: Box<dyn Fn(MovePartitionToOtherStreamRequest) + Send + Sync>,
}

/// The result of truncating or restarting a follower's log.
struct CompletedLogTruncation {
    partition: TopicPartition,
    repaired: bool,
}

struct LeaderConnection {
    channel: transport::PeerConnection,
    inbound: LeaderMessages,
    outbound: mpsc::Sender<FollowerMessage>,
    /// This broker's epoch when the stream was opened.
    epoch: BrokerEpoch,
}

/// The connection state of a follower's replication stream.
enum StreamState {
    /// No partition is assigned to the stream, so it is not connected.
    Idle,
    Down {
        retry_at: Instant,
    },
    Opening(BoxFuture<'static, Result<Box<LeaderConnection>, Status>>),
    Up(Box<LeaderConnection>),
}

/// An event that wakes the task of a follower's replication stream.
enum FollowerStreamEvent {
    Command(FollowerStreamCommand),
    Repaired(CompletedLogTruncation),
    ChangedPartitions,
    Timer,
    Opened(Result<Box<LeaderConnection>, Status>),
    Message(Result<Option<LeaderMessage>, Status>),
    RoomToSend,
}

/// The task that runs one of a fetcher's two replication streams to a leader: the one for in-sync replicas or the one
/// for replicas that are catching up.
pub(super) struct FollowerStreamTask {
    context: FollowerStreamContext,
    own_id: BrokerId,
    state: FollowerStream,
    window: ReceiveWindow,
    stream: StreamState,
    began: Instant,
    moved: Arc<ChangedPartitions>,
    assigned: HashMap<TopicPartition, PartitionToStreamAssignmentId>,
    appends: Arc<CompletedAppends>,
    /// An empty buffer for the results that are taken from `appends`.
    completed: Vec<CompletedAppend>,
    repairs: InFlightFutures<CompletedLogTruncation>,
    failures: u32,
    /// Whether the channel for messages to the leader is full.
    full: bool,
}

impl FollowerStreamTask {
    pub(super) fn new(context: FollowerStreamContext, budget: ReceiveBudget) -> Self {
        let began = Instant::now();
        let moved = Arc::<ChangedPartitions>::default();
        Self {
            state: FollowerStream::new(context.link.leader(), context.lane, 1, MonotonicTime(0)),
            window: ReceiveWindow::new(budget, context.lane),
            own_id: BrokerId(context.local.hello(context.link.leader()).node_id),
            context,
            stream: StreamState::Idle,
            began,
            appends: CompletedAppends::new(moved.wake_up()),
            completed: Vec::new(),
            moved,
            assigned: HashMap::new(),
            repairs: InFlightFutures::new(),
            failures: 0,
            full: false,
        }
    }

    /// Runs until `stop` is cancelled, or until the command channel is closed and all partitions and appends are gone.
    pub(super) async fn run(
        mut self,
        mut commands: mpsc::UnboundedReceiver<FollowerStreamCommand>,
        stop: CancellationToken,
    ) {
        let mut timer = DeadlineTimer::default();
        let mut stopped = std::pin::pin!(stop.cancelled());
        let mut is_retired = false;
        loop {
            self.advance();
            let is_up = matches!(self.stream, StreamState::Up(_));
            if !is_up {
                self.window.release(self.state.outstanding_bytes());
            }
            if is_retired && self.repairs.len() == 0 && self.window.is_released() {
                return;
            }
            let deadline = self
                .state
                .next_deadline(is_up && !self.full)
                .map(|at| self.instant(at));
            // The last appends of a closed stream may finish without waking this task.
            let deadline =
                deadline.or_else(|| (!self.window.is_released()).then(|| Instant::now() + HEARTBEAT));
            let event = tokio::select! {
                () = &mut stopped => return,
                command = commands.recv(), if !is_retired => match command {
                    Some(command) => FollowerStreamEvent::Command(command),
                    None => {
                        is_retired = true;
                        continue;
                    }
                },
                done = self.repairs.next(), if self.repairs.len() > 0 => FollowerStreamEvent::Repaired(done),
                () = self.moved.wait() => FollowerStreamEvent::ChangedPartitions,
                event = next_event(&mut self.stream, self.full) => event,
                () = timer.no_later_than(deadline) => FollowerStreamEvent::Timer,
            };
            // Results that did not wake this task come first, so that a new update does not wait for a finished append.
            self.take_completed_appends(self.now());
            self.take(event);
            // Drain the queued commands, so that they go into the same message to the leader.
            while let Ok(command) = commands.try_recv() {
                self.take(FollowerStreamEvent::Command(command));
            }
        }
    }

    fn now(&self) -> MonotonicTime {
        MonotonicTime(self.began.elapsed().as_millis() as u64)
    }

    fn instant(&self, at: MonotonicTime) -> Instant {
        self.began + Duration::from_millis(at.0)
    }

    fn take(&mut self, event: FollowerStreamEvent) {
        let now = self.now();
        match event {
            FollowerStreamEvent::Command(FollowerStreamCommand::Assign {
                partition,
                leader_epoch,
                serial,
            }) => {
                let listener = Arc::clone(&self.moved);
                self.context.partitions.subscribe(partition, listener);
                self.assigned.insert(partition, serial);
                self.state.assign(partition, leader_epoch);
                // The metadata has named this leader again, so it may be back. Reconnect soon.
                if let StreamState::Down { retry_at } = &mut self.stream {
                    *retry_at = (*retry_at).min(Instant::now() + RECONNECT_MIN);
                }
            }
            FollowerStreamEvent::Command(FollowerStreamCommand::Unassign(partition)) => {
                self.assigned.remove(&partition);
                self.context.partitions.unsubscribe(partition);
                self.state.unassign(partition);
            }
            FollowerStreamEvent::Command(FollowerStreamCommand::SetMoving(partition, is_moving)) => {
                self.state.set_moving(partition, is_moving, now);
            }
            FollowerStreamEvent::Repaired(CompletedLogTruncation { partition, repaired }) => {
                self.state.on_repaired(partition, repaired, now);
            }
            FollowerStreamEvent::ChangedPartitions | FollowerStreamEvent::Timer => {}
            FollowerStreamEvent::Opened(Ok(connection)) => {
                self.state.connected(now);
                self.context.link.found();
                self.full = false;
                self.stream = StreamState::Up(connection);
            }
            FollowerStreamEvent::Opened(Err(status)) => self.down(&status),
            FollowerStreamEvent::Message(Ok(Some(message))) => self.on_message(message, now),
            FollowerStreamEvent::Message(Ok(None)) => {
                self.down(&Status::unavailable("the leader ended the stream"));
            }
            FollowerStreamEvent::Message(Err(status)) => self.down(&status),
            FollowerStreamEvent::RoomToSend => self.full = false,
        }
        self.state.on_tick(now);
    }

    fn on_message(&mut self, mut message: LeaderMessage, now: MonotonicTime) {
        self.failures = 0;
        self.state.on_leader_activity(now);
        if message.heartbeat {
            self.state.on_leader_idle(now);
        }
        let bytes = message.data.iter().map(|data| data.batches.len()).sum();
        self.window.on_received(bytes);
        if let Some(sent_ms) = message.sent_ms {
            self.state.on_trip(sent_ms, bytes as u64, now);
        }
        if bytes > 0 {
            self.count_by_rack(bytes);
        }
        for data in message.data.drain(..) {
            match PartitionUpdate::from_wire(data) {
                Ok(update) => self.state.on_update(update, now),
                Err(error) => {
                    self.down(&Status::invalid_argument(error.to_string()));
                    return;
                }
            }
        }
        if let StreamState::Up(connection) = &mut self.stream {
            connection.inbound.reuse(message.data);
        }
        // Only the end of a stream takes credit back. After a message without batches, it is least likely to delay one.
        if bytes == 0 && self.window.is_excessive(self.state.unused_credit()) {
            tracing::debug!(leader = %self.context.link.leader(), "reopening a replication stream to take back its unused credit");
            self.stream = StreamState::Idle;
            self.state.disconnected();
        }
    }

    fn count_by_rack(&self, bytes: usize) {
        let image = self.context.partitions.image();
        let rack = |id: BrokerId| image.brokers.get(&id).and_then(|broker| broker.rack.as_deref());
        if let Some(own) = rack(self.own_id) {
            RECEIVED_BYTES.add(own, rack(self.context.link.leader()), bytes);
        }
    }

    /// Carries out what the state machine requests: log operations, switching partitions to the other stream,
    /// connecting and sending.
    fn advance(&mut self) {
        let now = self.now();
        // All appends of a message go to the disk threads together.
        merge_hand_offs(|| {
            loop {
                self.begin_all();
                if !self.take_completed_appends(now) {
                    break;
                }
            }
        });
        self.moved.drain(|partition| self.state.on_progress(partition));
        for partition in self.state.take_moves() {
            self.context.partitions.unsubscribe(partition);
            if let Some(serial) = self.assigned.remove(&partition) {
                (self.context.on_move)(MovePartitionToOtherStreamRequest { partition, serial });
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
                        .on_leader_activity(MonotonicTime(at.duration_since(self.began).as_millis() as u64));
                }
                if self.state.is_silent(now) {
                    connection.channel.discard();
                    self.down(&Status::deadline_exceeded(
                        "timed out waiting for data from the leader",
                    ));
                } else if self
                    .context
                    .local
                    .epoch()
                    .is_some_and(|epoch| epoch != connection.epoch)
                {
                    self.down(&Status::aborted(
                        "this broker has registered again with a new broker epoch",
                    ));
                } else {
                    let window = self.window.resize(self.state.outstanding_bytes(), now);
                    self.state.set_window(window);
                    self.send_messages(now);
                }
            }
            _ => {}
        }
    }

    fn send_messages(&mut self, now: MonotonicTime) {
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

    /// Passes the results of finished appends to the state machine, and returns whether there were any.
    fn take_completed_appends(&mut self, now: MonotonicTime) -> bool {
        self.appends.take(&mut self.completed);
        let has_results = !self.completed.is_empty();
        for done in self.completed.drain(..) {
            self.state
                .on_appended(done.partition, done.generation, done.bytes, done.appended, now);
        }
        has_results
    }

    fn begin_all(&mut self) {
        while self.state.waiting_work().next().is_some() {
            let partitions = &self.context.partitions;
            partitions.prefetch(
                NextWork::Append,
                &mut self.state.waiting_work().take(PREFETCH_GROUP),
            );
            for _ in 0..PREFETCH_GROUP {
                let Some(work) = self.state.take_work() else {
                    return;
                };
                self.begin(work);
            }
        }
    }

    fn begin(&mut self, work: LogOperation) {
        match work {
            LogOperation::Append(append) => {
                let completion = self.appends.expect(&append);
                self.context.partitions.append(append, completion);
            }
            LogOperation::Repair(repair) => {
                let partition = repair.partition;
                let repairing = self.context.partitions.repair(repair);
                self.repairs.push(Box::pin(async move {
                    let repaired = repairing.await;
                    CompletedLogTruncation { partition, repaired }
                }));
            }
        }
    }

    fn open(&self) -> BoxFuture<'static, Result<Box<LeaderConnection>, Status>> {
        let channel = self.context.link.channel(&self.context.partitions.image());
        let epoch = self.context.local.epoch();
        let hello = self.context.local.hello(self.context.link.leader());
        let catching_up = self.context.lane == ReplicationStreamKind::CatchingUp;
        Box::pin(async move {
            let channel = timeout(IDLE_TIMEOUT, channel?.connect())
                .await
                .map_err(|_| Status::unavailable("the connection to the leader is still being set up"))?
                .map_err(|error| Status::unavailable(error.to_string()))?;
            let epoch = epoch.ok_or_else(|| Status::unavailable("this broker is not registered yet"))?;
            let (outbound, messages) = mpsc::channel(CHANNEL_MESSAGES);
            let first = FollowerMessage {
                hello: Some(ReplicationHello {
                    hello: Some(hello),
                    broker_epoch: epoch.get(),
                    // A leader of 0.6.0 reads it.
                    tells_log_start: true,
                    catching_up,
                }),
                ..Default::default()
            };
            outbound.try_send(first).map_err(|_| {
                Status::internal(
                    "cannot queue the replication stream's handshake message, although the outbound channel is empty",
                )
            })?;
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
                    channel.discard();
                    return Err(Status::deadline_exceeded(
                        "timed out waiting for the leader's response to the handshake (hello)",
                    ));
                }
                // Keeps the leader from ending the stream. If the queue is full, earlier ones do that.
                let _ = outbound.try_send(FollowerMessage {
                    heartbeat: true,
                    ..Default::default()
                });
            };
            Ok(Box::new(LeaderConnection {
                channel,
                inbound,
                outbound,
                epoch,
            }))
        })
    }

    fn down(&mut self, status: &Status) {
        let wait = Backoff::new(RECONNECT_MIN, RECONNECT_MAX).delay_after(self.failures);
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
async fn next_event(stream: &mut StreamState, full: bool) -> FollowerStreamEvent {
    match stream {
        StreamState::Idle => std::future::pending().await,
        StreamState::Down { retry_at } => {
            sleep_until(*retry_at).await;
            FollowerStreamEvent::Timer
        }
        StreamState::Opening(opening) => FollowerStreamEvent::Opened(opening.await),
        StreamState::Up(connection) => tokio::select! {
            message = connection.inbound.message() => FollowerStreamEvent::Message(message),
            // A closed channel also resolves this. The end of the stream is reported by `inbound`.
            _ = connection.outbound.reserve(), if full => FollowerStreamEvent::RoomToSend,
        },
    }
}

fn to_wire(message: StreamMessage) -> FollowerMessage {
    FollowerMessage {
        hello: None,
        fetches: message
            .fetches
            .into_iter()
            .map(super::wire::PartitionFetchInSession::to_wire)
            .collect(),
        credit: message.credit,
        stop: message.stop.into_iter().map(partition_to_wire).collect(),
        heartbeat: message.heartbeat,
        throttled_ms: message.throttled.as_millis() as u32,
        max_excess_bytes: message.max_excess_bytes,
    }
}
