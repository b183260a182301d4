//! The leader's `Replication` service on the inter-broker listener, with one task per stream.

use std::sync::Arc;
use std::time::Duration;

use futures::{FutureExt, StreamExt};
use metadata::ClusterImage;
use protocol::grpc::v1::FollowerMessage;
use protocol::{BrokerEpoch, BrokerId, ErrorCode, LeaderEpoch, TopicPartition};
use smallvec::SmallVec;
use storage::{CompactionProgress, NextWork, PREFETCH_GROUP};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Status, Streaming};

use super::grpc::{OutgoingMessages, ReplicateHandler};
use super::in_flight::InFlightFutures;
use super::leader_changes::LeaderChanges;
use super::outbox::FollowerOutbox;
use super::ports::{LeaderPartitions, LocalBroker, StreamPartitions};
use super::stream_state::{FollowerReadRequest, LeaderAction, LeaderPartitionLookup, LeaderStream};
use super::timer::DeadlineTimer;
use super::wire::{
    OutgoingMessage, PartitionFetchInSession, PartitionUpdate, WireError, partition_from_wire,
};
use super::{HEARTBEAT, IDLE_TIMEOUT};
use crate::exchange::{BatchesForFollower, FollowerFetch, FollowerFetchDecision, LeaderOffsets};
use crate::merge_hand_offs;

/// The size in bytes of the unsent batches at which a leader stops starting new reads for a follower's stream.
const OUTBOX_BYTES: usize = 2 << 20;
/// The number of unsent partition updates at which a leader stops reading a follower's messages. It stops producing
/// updates of its own at half of that. A follower that sends but does not read therefore cannot exhaust the leader's
/// memory.
const OUTBOX_UPDATES: usize = 1 << 17;
/// The maximum number of concurrent log reads for one follower's stream, each for a different partition.
const READS_MAX: usize = 8;
/// The least time between two rounds of updates that carry only new high watermarks, unless followers serve consumers.
const COMMIT_INTERVAL: Duration = Duration::from_millis(50);
/// The capacity of the message channel between the task and the connection.
const CHANNEL_MESSAGES: usize = 2;
/// How long the leader waits for a message from a follower before it closes the stream. The follower's own timeout is
/// shorter, so this one only cleans up abandoned streams.
const FOLLOWER_IDLE_TIMEOUT: Duration = IDLE_TIMEOUT.saturating_mul(2);

/// The gRPC service that serves replication streams to followers.
#[derive(Clone)]
pub struct LeaderService {
    local: Arc<dyn LocalBroker>,
    partitions: Arc<dyn StreamPartitions>,
    commit_interval: Duration,
    stop: CancellationToken,
}

impl std::fmt::Debug for LeaderService {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LeaderService").finish_non_exhaustive()
    }
}

impl LeaderService {
    /// Creates a service whose streams end when `stop` is cancelled.
    pub fn new(
        local: Arc<dyn LocalBroker>,
        partitions: Arc<dyn StreamPartitions>,
        stop: CancellationToken,
    ) -> Self {
        Self {
            local,
            partitions,
            commit_interval: COMMIT_INTERVAL,
            stop,
        }
    }

    /// Sends every new high watermark to the followers, because consumers wait for it there.
    #[must_use]
    pub fn with_follower_fetching(self) -> Self {
        Self {
            commit_interval: Duration::ZERO,
            ..self
        }
    }

    /// Validates the hello (handshake) in a stream's first message, and returns the follower that it identifies.
    fn accept_hello(&self, first: &FollowerMessage) -> Result<FollowerIdentity, Status> {
        let hello = first.hello.as_ref().ok_or_else(|| {
            Status::invalid_argument("the first message of a replication stream must be a handshake (hello)")
        })?;
        let node = hello
            .hello
            .as_ref()
            .ok_or_else(|| Status::invalid_argument("the handshake (hello) does not identify a node"))?;
        self.local.check(node)?;
        let follower = FollowerIdentity {
            id: BrokerId(node.node_id),
            epoch: BrokerEpoch(hello.broker_epoch),
            catching_up: hello.catching_up,
        };
        follower.check(&self.partitions.image())?;
        Ok(follower)
    }
}

/// The broker incarnation at the other end of a stream.
#[derive(Clone, Copy, Debug)]
struct FollowerIdentity {
    id: BrokerId,
    epoch: BrokerEpoch,
    /// Whether this is the follower's stream for replicas that are catching up, rather than for in-sync replicas.
    catching_up: bool,
}

impl FollowerIdentity {
    /// Checks the follower's broker epoch against the metadata.
    fn check(self, image: &ClusterImage) -> Result<(), Status> {
        let Self { id, epoch, .. } = self;
        match image.brokers.get(&id) {
            Some(known) if known.epoch == epoch => Ok(()),
            Some(known) if known.epoch > epoch => Err(Status::failed_precondition(format!(
                "broker {id} sent the stale broker epoch {epoch}; its current epoch is {}",
                known.epoch
            ))),
            // This broker's metadata lags, so the same hello will succeed shortly.
            _ => Err(Status::unavailable(format!(
                "broker {id} with epoch {epoch} is not in this broker's metadata yet"
            ))),
        }
    }
}

impl ReplicateHandler for LeaderService {
    async fn replicate(&self, mut inbound: Streaming<FollowerMessage>) -> Result<OutgoingMessages, Status> {
        let first = timeout(IDLE_TIMEOUT, inbound.message())
            .await
            .map_err(|_| {
                Status::deadline_exceeded("timed out waiting for the follower's handshake (hello)")
            })??
            .ok_or_else(|| {
                Status::invalid_argument(
                    "the replication stream ended before the follower's handshake \
             (hello)",
                )
            })?;
        let follower = self.accept_hello(&first)?;
        let (outbound, messages) = mpsc::channel(CHANNEL_MESSAGES);
        let view = FollowerPartitionView {
            follower,
            partitions: Arc::clone(&self.partitions).for_leader_stream(),
        };
        let task = LeaderStreamTask {
            view,
            state: LeaderStream::new(),
            moved: Arc::new(LeaderChanges::new(self.commit_interval, Instant::now())),
            reads: InFlightFutures::new(),
            outbox: FollowerOutbox::default(),
            last_received: Instant::now(),
            sent: Instant::now(),
            resume_at: None,
            throttled_at: None,
        };
        let stop = self.stop.clone();
        supervision::spawn_contained("stream to a follower", async move {
            let ended = tokio::select! {
                ended = task.run(first, inbound, outbound.clone()) => ended,
                () = stop.cancelled() => Err(Status::unavailable("the broker is shutting down")),
            };
            match ended {
                Ok(()) => tracing::debug!(follower = %follower.id, "replication stream ended"),
                Err(status) => {
                    tracing::info!(follower = %follower.id, reason = status.message(), "replication stream ended");
                    // A follower that is not reading does not get the reason.
                    let _ = outbound.try_send(Err(status));
                }
            }
        });
        Ok(ReceiverStream::new(messages).boxed())
    }
}

/// The leader's partitions, as seen by one follower's stream.
struct FollowerPartitionView {
    follower: FollowerIdentity,
    partitions: Box<dyn LeaderPartitions>,
}

impl LeaderPartitionLookup for FollowerPartitionView {
    fn fetch(
        &self,
        partition: TopicPartition,
        fetch: &FollowerFetch,
    ) -> Result<FollowerFetchDecision, ErrorCode> {
        self.partitions
            .fetch(self.follower.id, self.follower.epoch, partition, fetch)
    }

    fn on_disk_status(&self, partition: TopicPartition, leader_epoch: LeaderEpoch, lacks_room: bool) {
        self.partitions
            .on_status(self.follower.id, partition, leader_epoch, lacks_room);
    }

    fn on_compaction(
        &self,
        partition: TopicPartition,
        leader_epoch: LeaderEpoch,
        progress: CompactionProgress,
    ) {
        self.partitions
            .on_compaction(self.follower.id, partition, leader_epoch, progress);
    }

    fn positions(&self, partition: TopicPartition) -> Result<LeaderOffsets, ErrorCode> {
        self.partitions.positions(partition)
    }

    fn append_times(&self, partition: TopicPartition, leader_epoch: LeaderEpoch) -> Option<bytes::Bytes> {
        // An in-sync follower has appended the records at about the same times.
        if !self.follower.catching_up {
            return None;
        }
        Some(
            self.partitions
                .append_times(partition, leader_epoch)?
                .to_bytes()
                .into(),
        )
    }

    fn throttled_for(&self, partition: TopicPartition) -> Duration {
        if self.follower.catching_up {
            self.partitions.throttled_for(self.follower.id, partition)
        } else {
            Duration::ZERO
        }
    }

    fn share_of_heartbeat(&self, sessions: usize) -> usize {
        self.partitions.share_of_heartbeat(sessions)
    }
}

type ReadOutcome = (FollowerReadRequest, Result<BatchesForFollower, ErrorCode>);

struct LeaderStreamTask {
    view: FollowerPartitionView,
    state: LeaderStream,
    moved: Arc<LeaderChanges>,
    reads: InFlightFutures<ReadOutcome>,
    outbox: FollowerOutbox,
    last_received: Instant,
    sent: Instant,
    /// The time at which throttled partitions are checked again, if there are any.
    resume_at: Option<Instant>,
    /// When a replication throttle was last hit, unless that is long ago. Only one read then runs at a
    /// time, because reads that start together would all pass the throttle.
    throttled_at: Option<Instant>,
}

impl LeaderStreamTask {
    /// Runs until the follower closes the stream or an error occurs.
    async fn run(
        mut self,
        first: FollowerMessage,
        mut inbound: Streaming<FollowerMessage>,
        outbound: mpsc::Sender<Result<OutgoingMessage, Status>>,
    ) -> Result<(), Status> {
        self.on_message(first)?;
        let (mut timer, began) = (DeadlineTimer::default(), Instant::now());
        loop {
            let commits_due = self
                .moved
                .drain(Instant::now(), |partition| self.state.on_progress(partition));
            self.serve();
            while self.outbox.is_due()
                && let Ok(permit) = outbound.try_reserve()
            {
                if let Some(mut message) = self.outbox.pop() {
                    self.sent = Instant::now();
                    message.sent_ms = Some((self.sent - began).as_millis() as u64);
                    permit.send(Ok(message));
                }
                self.serve();
            }
            let deadline = self.next_deadline(commits_due);
            tokio::select! {
                message = inbound.message(), if self.outbox.update_count() < OUTBOX_UPDATES => match message? {
                    Some(message) => merge_hand_offs(|| self.on_message(message))?,
                    None => return Ok(()),
                },
                (order, outcome) = self.reads.next(), if self.reads.len() > 0 => self.take_read(&order, outcome),
                () = self.moved.wait() => {}
                permit = outbound.reserve(), if self.outbox.is_due() => {
                    if permit.is_err() {
                        return Ok(());
                    }
                }
                () = timer.no_later_than(deadline) => self.on_time(Instant::now())?,
            }
        }
    }

    /// Returns the time of the next timer event.
    fn next_deadline(&self, commits_due: Option<Instant>) -> Option<Instant> {
        let heartbeat = self.outbox.is_empty().then(|| self.sent + HEARTBEAT);
        let silence = Some(self.last_received + FOLLOWER_IDLE_TIMEOUT);
        let deadlines = [
            heartbeat,
            silence,
            commits_due,
            self.resume_at,
            self.outbox.lingers_until(),
        ];
        deadlines.into_iter().flatten().min()
    }

    fn on_time(&mut self, now: Instant) -> Result<(), Status> {
        if now >= self.last_received + FOLLOWER_IDLE_TIMEOUT {
            return Err(Status::deadline_exceeded(
                "timed out waiting for a message from the follower",
            ));
        }
        if self.outbox.is_empty() && now >= self.sent + HEARTBEAT {
            self.view.follower.check(&self.view.partitions.image())?;
            self.outbox.push_heartbeat();
        }
        if self.resume_at.take_if(|at| *at <= now).is_some() {
            self.state.resume();
        }
        self.outbox.on_time(now);
        Ok(())
    }

    fn on_message(&mut self, message: FollowerMessage) -> Result<(), Status> {
        self.last_received = Instant::now();
        for stopped in &message.stop {
            let partition = partition_from_wire(stopped).map_err(malformed)?;
            self.state.on_stop(partition);
            self.view.partitions.unsubscribe(partition);
        }
        self.state.set_max_excess(message.max_excess_bytes);
        self.state.on_credit(message.credit);
        if message.throttled_ms > 0 {
            let delay = Duration::from_millis(message.throttled_ms.into());
            self.view
                .partitions
                .on_follower_throttled(self.view.follower.id, delay);
        }
        for group in message.fetches.chunks(PREFETCH_GROUP) {
            let fetches: Result<SmallVec<_, PREFETCH_GROUP>, _> =
                group.iter().map(PartitionFetchInSession::from_wire).collect();
            let fetches = fetches.map_err(malformed)?;
            let mut partitions = fetches.iter().map(|fetch| fetch.partition);
            self.view.partitions.prefetch(NextWork::Progress, &mut partitions);
            for fetch in &fetches {
                let update = self.state.on_fetch(fetch, &self.view);
                self.enqueue(update);
                self.subscribe(fetch.partition);
            }
        }
        if message.heartbeat {
            for update in self.state.on_heartbeat(&self.view) {
                self.enqueue(Some(update));
            }
        }
        Ok(())
    }

    /// Subscribes to changes of a partition that the follower has just begun to fetch on this stream. It is called
    /// before the state machine first reads the partition's offsets, so that no change is missed.
    fn subscribe(&mut self, partition: TopicPartition) {
        if self.state.contains(partition) && !self.view.partitions.is_subscribed(partition) {
            let listener = Arc::clone(&self.moved);
            self.view.partitions.subscribe(partition, listener);
        }
    }

    fn enqueue(&mut self, update: Option<PartitionUpdate>) {
        if let Some(update) = update {
            if !self.state.contains(update.partition) {
                self.view.partitions.unsubscribe(update.partition);
            }
            self.outbox.push(update, Instant::now());
        }
    }

    fn take_read(&mut self, order: &FollowerReadRequest, outcome: Result<BatchesForFollower, ErrorCode>) {
        if let (Ok(read), true) = (&outcome, self.view.follower.catching_up) {
            let (bytes, new_bytes) = (read.batches.len() as u64, self.state.new_bytes(order, read));
            self.view
                .partitions
                .sent(self.view.follower.id, order.partition, bytes, new_bytes);
        }
        let update = self.state.on_read(order, outcome, &self.view);
        self.enqueue(update);
    }

    /// Starts the log reads and queues the updates that the stream's state machine requests, as long as the limits on
    /// concurrent reads and on unsent data allow.
    fn serve(&mut self) {
        self.throttled_at
            .take_if(|at| self.resume_at.is_none() && at.elapsed() >= 2 * HEARTBEAT);
        let reads_max = if self.throttled_at.is_some() { 1 } else { READS_MAX };
        while self.reads.len() < reads_max
            && self.outbox.bytes() < OUTBOX_BYTES
            && self.outbox.update_count() < OUTBOX_UPDATES / 2
        {
            match self.state.next(&self.view) {
                Some(LeaderAction::SendUpdate(update)) => self.enqueue(Some(update)),
                Some(LeaderAction::Read(order)) => {
                    // A read from the tail cache is ready at once, and goes into the same message as the others.
                    if let Some(cached) = self.view.partitions.read_cached(&order) {
                        self.take_read(&order, Ok(cached));
                        continue;
                    }
                    let mut read = self.view.partitions.read(order);
                    match (&mut read).now_or_never() {
                        Some(outcome) => self.take_read(&order, outcome),
                        None => self.reads.push(Box::pin(async move { (order, read.await) })),
                    }
                }
                None => break,
            }
        }
        if let Some(wait) = self.state.take_wait() {
            self.throttled_at = Some(Instant::now());
            let at = Instant::now() + wait;
            self.resume_at = Some(self.resume_at.map_or(at, |earlier| earlier.min(at)));
        }
    }
}

fn malformed(error: WireError) -> Status {
    Status::invalid_argument(error.to_string())
}
