//! One fetch stream. It polls the partitions' leaders and sends records as fast as the client accepts them.
//!
//! Each leader has one [`ReadSession`], which is either in a poll or has its records sent. A partition's next offset advances
//! only when its records are handed to the stream, and a session is replaced when its partitions or their leader epochs
//! change. Records are therefore never repeated or skipped, even across leader changes. If the client stops reading,
//! polling stops and the buffered records are soon dropped. They are fetched again when it resumes.

mod sending;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::{Once, once};
use metadata::ClusterImage;
use protocol::grpc::v1::FetchResponse;
use protocol::{
    BrokerId, ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicId, TopicName, TopicPartition,
};
use replication::FetchIsolation;
use security::acl::Operation;
use security::quota::QuotaKey;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_stream::StreamMap;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;

use super::prefetch::{PrefetchBudget, PrefetchReservation};
use super::status;
use crate::records::selection::RecordSelection;
use broker::relay::PartitionReadRequest;
use broker::service::{AuthorizationGrant, CallerScopedBrokerService, ReadSession, SessionRead};

/// The longest that one request to a partition leader waits for a change. A leader that hangs is noticed some time after it.
const WAIT: Duration = Duration::from_secs(1);
/// The delay before the next read from a leader that returned errors and no records.
const PAUSE: Duration = Duration::from_millis(50);
/// How long a read of corrupt records is retried. Another replica, if there is one, takes over in that time.
const CORRUPT_READ_RETRY_TIMEOUT: Duration = Duration::from_secs(10);

/// The parameters of one gRPC fetch stream.
#[derive(Debug)]
pub(super) struct FetchStreamOptions {
    pub(super) topic: TopicId,
    pub(super) name: TopicName,
    /// The authorization to read the topic. It is checked again on every metadata change.
    pub(super) grant: AuthorizationGrant,
    /// Whether to also read partitions that are added later.
    pub(super) new_partitions: bool,
    pub(super) stop_at_end: bool,
    pub(super) isolation: FetchIsolation,
    /// The maximum number of bytes that the stream prefetches from each partition leader.
    pub(super) max_bytes: usize,
    /// The maximum number of bytes returned for each key and value, if the client asked for truncation.
    pub(super) cut_to: Option<usize>,
    /// The client's filter and decoder, if it has either.
    pub(super) selection: Option<Arc<RecordSelection>>,
    /// The number of rows of a live display, for which the stream may skip ahead.
    pub(super) newest_records: Option<u32>,
    pub(super) ahead: PrefetchBudget,
    /// The client's deadline.
    pub(super) deadline: Option<Instant>,
}

/// The stream's position in one partition.
#[derive(Debug)]
struct PartitionCursor {
    next: Offset,
    /// The leader epoch of the last record that was sent to the client.
    epoch: Option<LeaderEpoch>,
    /// The offset at which to stop, once it is known.
    end: Option<Offset>,
    damaged_since: Option<Instant>,
}

/// The result of one fetch from a partition leader.
struct LeaderFetchResult {
    session: ReadSession,
    found: Vec<SessionRead>,
    /// The memory reservation for the records, held until they are sent.
    _held: PrefetchReservation,
    /// The size of the records in bytes.
    bytes: usize,
}

/// The task that serves one gRPC fetch stream: it fetches from the partition leaders and sends the records to the
/// client.
pub(super) struct FetchStreamReader {
    service: CallerScopedBrokerService,
    reading: FetchStreamOptions,
    /// The positions of the partitions that have not reached their end.
    cursors: BTreeMap<PartitionIndex, PartitionCursor>,
    /// The partitions of each leader's session, with their leader epochs.
    led: BTreeMap<BrokerId, Vec<(PartitionIndex, LeaderEpoch)>>,
    /// The running fetches from partition leaders. Each is its own task, so that a slow client cannot leave data unread
    /// on a shared inter-broker connection.
    polls: StreamMap<BrokerId, Once<AbortOnDropHandle<LeaderFetchResult>>>,
    /// The partition at which the client last stopped reading. A new session reads it last.
    stalled_at: Option<PartitionIndex>,
    /// The size in bytes of the largest fetch result to expect from a leader, based on those seen so far. It can exceed
    /// the requested size, because a batch is never split.
    largest_poll: usize,
    /// The topic's partition count when it was last checked.
    seen: usize,
    out: mpsc::Sender<Result<FetchResponse, Status>>,
}

impl FetchStreamReader {
    pub(super) fn new(
        service: CallerScopedBrokerService,
        reading: FetchStreamOptions,
        offsets: Vec<(PartitionIndex, Offset)>,
        out: mpsc::Sender<Result<FetchResponse, Status>>,
    ) -> Self {
        let seen = offsets.len();
        let mut reader = Self {
            largest_poll: reading.max_bytes,
            service,
            reading,
            cursors: BTreeMap::new(),
            led: BTreeMap::new(),
            polls: StreamMap::new(),
            stalled_at: None,
            seen,
            out,
        };
        for (partition, offset) in offsets {
            reader.add(partition, offset);
        }
        reader
    }

    fn add(&mut self, partition: PartitionIndex, next: Offset) {
        let cursor = PartitionCursor {
            next,
            epoch: None,
            end: None,
            damaged_since: None,
        };
        self.cursors.insert(partition, cursor);
    }

    /// Runs until the stream ends or the client disconnects.
    pub(super) async fn run(mut self, stop: CancellationToken) {
        let _decoding = self
            .reading
            .selection
            .as_deref()
            .map(RecordSelection::cancel_on_drop);
        let out = self.out.clone();
        let deadline = self.reading.deadline;
        let ended = tokio::select! {
            ended = self.read() => ended,
            () = out.closed() => return,
            () = stop.cancelled() => Err(Status::unavailable("the broker is shutting down")),
            () = reached(deadline) => Err(Status::deadline_exceeded("the request timed out")),
        };
        if let Err(status) = ended {
            // The client may already have disconnected.
            let _ = out.send(Err(status)).await;
        }
    }

    async fn read(&mut self) -> Result<(), Status> {
        let mut images = self.service.images();
        let mut needs_sessions = true;
        loop {
            let image = {
                let latest = images.borrow_and_update();
                needs_sessions |= latest.has_changed();
                Arc::clone(&latest)
            };
            self.on_metadata_change(&image)?;
            self.recheck_authorization(&image)?;
            if self.cursors.is_empty() {
                return Ok(());
            }
            if std::mem::take(&mut needs_sessions) {
                self.open_sessions(&image);
            }
            tokio::select! {
                Some((leader, polled)) = self.polls.next() => {
                    let polled = polled.map_err(|error| Status::internal(format!("a partition read failed: {error}")))?;
                    if let Some(stalled) = self.take(leader, polled).await? {
                        // Free the memory of all fetches, and wait until the client has taken the queued message.
                        self.polls.clear();
                        self.led.clear();
                        (self.stalled_at, needs_sessions) = (Some(stalled), true);
                        let room = self.out.reserve().await;
                        room.map_err(|_| Status::cancelled("the client disconnected"))?;
                    }
                },
                changed = images.changed() => {
                    changed.map_err(|_| Status::unavailable("the broker is shutting down"))?;
                    needs_sessions = true;
                }
            }
        }
    }

    /// Checks authorization again, because ACLs can change while a stream runs.
    fn recheck_authorization(&mut self, image: &Arc<ClusterImage>) -> Result<(), Status> {
        let view = self.service.view_of(Arc::clone(image));
        let name = self.reading.name.as_str();
        match view.authorize_topic(name, Operation::Read) {
            Ok(grant) => {
                self.reading.grant = grant;
                Ok(())
            }
            Err(error) => Err(status::refused(error, "no longer authorized to read the topic")),
        }
    }

    /// Updates the stream from a new metadata image: fails if the topic was deleted, and starts reading any added
    /// partitions.
    fn on_metadata_change(&mut self, image: &ClusterImage) -> Result<(), Status> {
        let Some(topic) = image.topics.get(&self.reading.topic) else {
            let name = &self.reading.name;
            let why = if image.topic(name.as_str()).is_some() {
                format!("topic {name} was deleted and created again")
            } else {
                format!("topic {name} was deleted")
            };
            return Err(status::refused(ErrorCode::UnknownTopicId, why));
        };
        if self.reading.new_partitions && topic.partitions.len() > self.seen {
            for partition in self.seen..topic.partitions.len() {
                self.add(PartitionIndex(partition as i32), Offset::ZERO);
            }
            self.seen = topic.partitions.len();
        }
        Ok(())
    }

    /// Replaces the sessions whose partitions have changed, which also ends a read that hangs on a former leader. A
    /// leaderless partition waits for the next metadata change.
    fn open_sessions(&mut self, image: &ClusterImage) {
        let mut led: BTreeMap<BrokerId, Vec<_>> = BTreeMap::new();
        for &partition in self.cursors.keys() {
            if let Some(known) = image.partition(TopicPartition::new(self.reading.topic, partition))
                && let Some(leader) = known.leader
            {
                led.entry(leader)
                    .or_default()
                    .push((partition, known.leader_epoch));
            }
        }
        for former in self.led.keys().filter(|former| !led.contains_key(former)) {
            self.polls.remove(former);
        }
        for (&leader, partitions) in &led {
            if self.led.get(&leader) == Some(partitions) {
                continue;
            }
            let position = |&(partition, _): &_| self.position(partition, &self.cursors[&partition]);
            let mut positions: Vec<_> = partitions.iter().map(position).collect();
            let served = partitions.partition_point(|&(partition, _)| Some(partition) <= self.stalled_at);
            positions.rotate_left(served);
            let session = ReadSession::new(&self.service, leader, self.reading.isolation, &positions);
            self.poll(leader, session, None);
        }
        self.led = led;
    }

    fn position(&self, partition: PartitionIndex, cursor: &PartitionCursor) -> PartitionReadRequest {
        PartitionReadRequest {
            tp: TopicPartition::new(self.reading.topic, partition),
            from: cursor.next,
            last_epoch: cursor.epoch,
        }
    }

    /// Starts a session's next fetch. It takes memory only when there is something to read.
    fn poll(&mut self, leader: BrokerId, mut session: ReadSession, pause: Option<Duration>) {
        let (ahead, at_most) = (self.reading.ahead.clone(), self.largest_poll);
        let (service, grant, max_bytes) = (self.service.clone(), self.reading.grant, self.reading.max_bytes);
        let poll = async move {
            if let Some(pause) = pause {
                sleep(pause).await;
            }
            service.wait_for_quota(QuotaKey::ConsumerByteRate).await;
            while !session.wait(Instant::now() + WAIT).await {}
            let mut held = ahead.take(at_most).await;
            let found = session.read(&service, grant, max_bytes).await;
            let results = found.iter().flat_map(|(_, found)| found);
            let bytes = results.map(|found| found.records.len()).sum();
            held.shrink_to(bytes);
            LeaderFetchResult {
                session,
                found,
                _held: held,
                bytes,
            }
        };
        let task = AbortOnDropHandle::new(supervision::spawn_contained("gRPC fetch", poll));
        self.polls.insert(leader, once(task));
    }

    /// Sends the records of one leader fetch to the client, and starts the next fetch. If the client stops reading, returns
    /// the partition at which it stopped.
    async fn take(
        &mut self,
        leader: BrokerId,
        mut polled: LeaderFetchResult,
    ) -> Result<Option<PartitionIndex>, Status> {
        self.largest_poll = self.largest_poll.max(polled.bytes);
        let mut pause = None;
        for (PartitionReadRequest { tp, .. }, found) in polled.found {
            // A partition is in one session, and its cursor is removed only here.
            let Some(mut cursor) = self.cursors.remove(&tp.partition) else {
                continue;
            };
            let mut taken = true;
            match found {
                Ok(found) => {
                    cursor.damaged_since = None;
                    taken = self.send(tp.partition, &mut cursor, found).await?;
                }
                Err(error) => {
                    self.failed(tp.partition, &mut cursor, error)?;
                    pause = (polled.bytes == 0).then_some(PAUSE);
                }
            }
            if cursor.end.is_some_and(|end| cursor.next >= end) {
                polled.session.finish(tp);
                continue;
            }
            polled.session.seek(self.position(tp.partition, &cursor));
            self.cursors.insert(tp.partition, cursor);
            if !taken {
                return Ok(Some(tp.partition));
            }
        }
        self.poll(leader, polled.session, pause);
        Ok(None)
    }

    /// Fails the stream after a read error, unless a retry may succeed.
    fn failed(
        &self,
        partition: PartitionIndex,
        cursor: &mut PartitionCursor,
        error: ErrorCode,
    ) -> Result<(), Status> {
        let now = Instant::now();
        let damaged = error == ErrorCode::CorruptMessage
            && now.duration_since(*cursor.damaged_since.get_or_insert(now)) >= CORRUPT_READ_RETRY_TIMEOUT;
        if damaged || !error.is_retriable() {
            let why = match error {
                ErrorCode::OffsetOutOfRange => "the offset is out of range",
                ErrorCode::CorruptMessage => "the log is corrupt",
                _ => "the log cannot be read",
            };
            let why = format!("partition {partition} at offset {}: {why}", cursor.next);
            return Err(status::refused(error, why));
        }
        tracing::debug!(topic = %self.reading.name, %partition, %error, "reading again");
        Ok(())
    }
}

/// Sleeps until `moment`, or forever if it is `None`.
async fn reached(moment: Option<Instant>) {
    match moment {
        Some(moment) => sleep_until(moment).await,
        None => std::future::pending().await,
    }
}
