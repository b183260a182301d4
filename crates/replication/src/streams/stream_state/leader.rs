//! The leader's state machine for one stream. It decides which partition is served next, from which offset, and whether
//! the follower's credit allows it.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Bound::{Excluded, Unbounded};
use std::time::Duration;

use bytes::Bytes;
use protocol::{ErrorCode, LeaderEpoch, Offset, StreamGeneration, TopicPartition};
use storage::{CompactionProgress, TombstoneRemovalBounds};

use super::PartitionMap;
use super::pieces::SplitUpdate;
use crate::exchange::{BatchesForFollower, FollowerFetch, FollowerFetchDecision, LeaderOffsets};
use crate::streams::wire::{PartitionFetchInSession, PartitionUpdate, PartitionUpdateBody};

/// The maximum size in bytes of one log read for a follower, unless its first batch is larger. Partitions are read in
/// round-robin order.
pub(crate) const READ_BYTES: usize = 1 << 20;

/// The maximum flow-control credit that a follower can grant in advance, in bytes. Credit above it is ignored.
const CREDIT_MAX: i64 = 64 << 20;

/// The partitions that this broker leads, as a stream sees them.
pub trait LeaderPartitionLookup {
    /// Handles a follower's fetch, which acknowledges the records that it has, and returns how replication continues.
    /// After an error, the leader stops sending the partition until the follower starts again.
    fn fetch(
        &self,
        partition: TopicPartition,
        fetch: &FollowerFetch,
    ) -> Result<FollowerFetchDecision, ErrorCode>;

    /// Handles the disk status in a follower's fetch, before the fetch itself.
    fn on_disk_status(&self, partition: TopicPartition, leader_epoch: LeaderEpoch, lacks_room: bool);

    /// Handles the follower's compaction report, before the fetch that carries it.
    fn on_compaction(
        &self,
        _partition: TopicPartition,
        _leader_epoch: LeaderEpoch,
        _progress: CompactionProgress,
    ) {
    }

    /// Returns the leader's offsets, all from the same leader epoch.
    fn positions(&self, partition: TopicPartition) -> Result<LeaderOffsets, ErrorCode>;

    /// Returns the log's encoded append times, if this follower needs them.
    fn append_times(&self, _partition: TopicPartition, _leader_epoch: LeaderEpoch) -> Option<Bytes> {
        None
    }

    /// Returns how long the throttle delays the partition's records for this follower. Zero means no delay.
    fn throttled_for(&self, _partition: TopicPartition) -> Duration {
        Duration::ZERO
    }

    /// Returns for how many of the stream's partitions (`sessions`) one heartbeat from the follower counts as a repeat
    /// of its last fetch, which keeps an idle follower in the ISR. Successive heartbeats rotate through the partitions.
    fn share_of_heartbeat(&self, sessions: usize) -> usize {
        sessions
    }
}

/// The next action that a leader's stream requests from its task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LeaderAction {
    /// Send this update to the follower.
    SendUpdate(PartitionUpdate),
    /// Perform this read, and pass the result to [`LeaderStream::on_read`].
    Read(FollowerReadRequest),
}

/// A request to read batches for a follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerReadRequest {
    /// The partition.
    pub partition: TopicPartition,
    /// The follower's count of how often it has restarted replication of the partition, as of when the read was
    /// requested. The result is dropped if it has restarted since.
    pub generation: StreamGeneration,
    /// The offset to read from.
    pub from: Offset,
    /// The maximum number of bytes to read, unless the first batch is larger.
    pub max_bytes: usize,
    /// The leader epoch of the read. The read is valid only while this broker still leads in that epoch.
    pub leader_epoch: LeaderEpoch,
}

#[derive(Debug)]
struct LeaderFetchSession {
    generation: StreamGeneration,
    /// The follower's latest fetch. A heartbeat counts as a repetition of it.
    acked: FollowerFetch,
    /// Whether the follower has reported a full disk.
    lacks_room: bool,
    /// Whether the follower has asked to pause records.
    paused: bool,
    /// The follower's last compaction report.
    compaction: CompactionProgress,
    /// The leader's offset limits for removing tombstones as of the last time that the partition was served. Every update carries
    /// them.
    removal: TombstoneRemovalBounds,
    /// The next offset to send. Earlier records have been sent, or the follower already had them at its first fetch.
    next: Offset,
    /// The offset up to which earlier sessions in this leader epoch have sent records.
    sent_before: Offset,
    /// Whether the leader has told the follower to truncate its log. The follower then restarts replication of the
    /// partition with a new first fetch.
    diverged: bool,
    /// Whether a read is in flight.
    reading: bool,
    /// Whether the partition changed while a read was in flight.
    moved: bool,
    /// Whether the partition is in the `ready` queue of partitions to serve.
    queued: bool,
    /// Whether the partition is in the `starved` queue, where it waits for flow-control credit.
    starved: bool,
    /// The stream's total of sent bytes after the partition's last batches, and their size.
    last_batches: (u64, u64),
    /// Whether its last batches were large enough to be sent in pieces. It then waits while another partition's are.
    has_large_batches: bool,
    /// Whether the partition is in the `throttled` list, where it waits for a replication throttle.
    throttled: bool,
    /// The high watermark and log start offset that were last sent to the follower.
    last_sent: Option<(Offset, Offset)>,
    /// Whether no update has been sent yet.
    is_new: bool,
}

impl LeaderFetchSession {
    /// The append times for the next update. Only the first one has them.
    fn append_times(&mut self, partition: TopicPartition, view: &dyn LeaderPartitionLookup) -> Option<Bytes> {
        std::mem::take(&mut self.is_new).then(|| view.append_times(partition, self.acked.leader_epoch))?
    }
}

/// The leader's state machine for one stream.
///
/// Invariants:
/// - A partition has at most one read in flight.
/// - Until the follower grants more flow-control credit, at most the granted bytes plus one batch is sent.
/// - Partitions that are ready are served in round-robin order. When credit is short, those that send little go first.
#[derive(Debug, Default)]
pub struct LeaderStream {
    /// The flow-control credit: the bytes that the follower still allows to be sent, minus those reserved for reads in
    /// flight. It is negative after a batch that was larger than the remaining credit.
    credit: i64,
    sent_bytes: u64,
    /// The bytes by which a batch may exceed the credit without being split, or 0 if any may.
    max_excess: i64,
    split: Option<SplitUpdate>,
    sessions: PartitionMap<LeaderFetchSession>,
    /// The keys of `sessions`, in the order in which heartbeats visit them.
    ordered: BTreeSet<TopicPartition>,
    /// The partitions to serve, in order.
    ready: VecDeque<TopicPartition>,
    /// The partitions that have batches to send and wait for flow-control credit from the follower.
    starved: Vec<TopicPartition>,
    /// Partitions that have batches to send but are throttled until [`LeaderStream::resume`].
    throttled: Vec<TopicPartition>,
    /// The shortest remaining delay among the throttled partitions, as of when each was checked.
    wait: Option<Duration>,
    /// The last partition for which a heartbeat counted as a repeat of the last fetch. Partitions take turns, so the
    /// next heartbeat continues with the partitions after this one.
    repeated_to: Option<TopicPartition>,
}

impl LeaderStream {
    /// Creates the state of a new stream.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the partitions that the follower is currently fetching on this stream.
    pub fn partitions(&self) -> impl Iterator<Item = TopicPartition> {
        self.ordered.iter().copied()
    }

    /// Whether the follower is currently fetching the partition on this stream.
    pub fn contains(&self, partition: TopicPartition) -> bool {
        self.sessions.contains_key(&partition)
    }

    /// Adds flow-control credit: `bytes` more bytes that the follower allows the leader to send.
    pub fn on_credit(&mut self, bytes: u64) {
        let bytes = i64::try_from(bytes).unwrap_or(CREDIT_MAX);
        self.set_credit(self.credit.saturating_add(bytes).min(CREDIT_MAX));
    }

    /// Lets the leader send a batch in pieces if it exceeds the credit by more than `bytes`. With 0, no batch is split.
    pub fn set_max_excess(&mut self, bytes: u32) {
        self.max_excess = bytes.into();
    }

    /// Gives up the partition's split update, if it has one. The follower no longer wants it.
    fn drop_split(&mut self, partition: TopicPartition) {
        if self
            .split
            .take_if(|split| split.rest.partition == partition)
            .is_some()
        {
            self.set_credit(self.credit);
        }
    }

    /// Returns as much of the split update as the credit allows. Neither a pause nor a throttle delays it, because other
    /// partitions wait for its end.
    fn continue_split(&mut self) -> Option<PartitionUpdate> {
        let split = self.split.as_mut()?;
        let (partition, whole_bytes) = (split.rest.partition, split.whole_bytes);
        let session = self.sessions.get_mut(&partition)?;
        if self.credit <= 0 {
            if !std::mem::replace(&mut session.starved, true) {
                self.starved.push(partition);
            }
            return None;
        }
        let piece = split.next_piece(self.credit as usize);
        let update = piece.or_else(|| Some(self.split.take()?.rest))?;
        let sent = update.batch_bytes() as u64;
        self.sent_bytes += sent;
        session.last_batches = (
            self.sent_bytes,
            if self.split.is_some() { sent } else { whole_bytes },
        );
        self.set_credit(self.credit - sent as i64);
        self.on_progress(partition);
        Some(update)
    }

    fn set_credit(&mut self, credit: i64) {
        self.credit = credit;
        if credit > 0 && !self.starved.is_empty() {
            // A partition is due when the stream has sent twice as much for each of the others as it last sent for this one. Busy
            // partitions are served before that, so a light one overtakes them, and cannot do so for ever.
            let mut starved = std::mem::take(&mut self.starved);
            let others = starved.len() as u64;
            starved.sort_by_cached_key(|partition| {
                let (after, bytes) = self.sessions.get(partition)?.last_batches;
                Some(after + 2 * others * bytes)
            });
            // They have waited longer than those that are ready.
            let ready = std::mem::take(&mut self.ready);
            for partition in starved {
                if let Some(session) = self.sessions.get_mut(&partition) {
                    session.starved = false;
                }
                self.on_progress(partition);
            }
            self.ready.extend(ready);
        }
    }

    /// Stops sending a partition that the follower no longer follows on this stream.
    pub fn on_stop(&mut self, partition: TopicPartition) {
        self.sessions.remove(&partition);
        self.ordered.remove(&partition);
        self.drop_split(partition);
    }

    /// Handles a change of the partition's log, high watermark or role.
    pub fn on_progress(&mut self, partition: TopicPartition) {
        if let Some(session) = self.sessions.get_mut(&partition) {
            if session.reading {
                session.moved = true;
            } else if !session.queued {
                session.queued = true;
                self.ready.push_back(partition);
            }
        }
    }

    /// Handles a follower's fetch. The first fetch with a new generation number starts (or restarts) streaming the
    /// partition from the follower's log end offset, and later ones acknowledge records.
    pub fn on_fetch(
        &mut self,
        fetch: &PartitionFetchInSession,
        view: &dyn LeaderPartitionLookup,
    ) -> Option<PartitionUpdate> {
        let partition = fetch.partition;
        let mut opens = true;
        if let Some(known) = self.sessions.get(&partition) {
            if fetch.generation < known.generation || (fetch.generation == known.generation && known.diverged)
            {
                return None;
            }
            opens = fetch.generation > known.generation;
            // Records that were never sent cannot be acknowledged. Accepting that would commit records that the
            // follower lacks.
            let beyond = fetch.fetch.position.log_end > known.next;
            if !opens && (beyond || fetch.fetch.leader_epoch != known.acked.leader_epoch) {
                return Some(self.end(
                    partition,
                    fetch.generation,
                    &fetch.fetch,
                    ErrorCode::InvalidRequest,
                    view,
                ));
            }
        }
        let known = self.sessions.get_mut(&partition).filter(|_| !opens);
        if known
            .as_ref()
            .is_none_or(|known| known.compaction != fetch.compaction)
        {
            view.on_compaction(partition, fetch.fetch.leader_epoch, fetch.compaction);
        }
        if known.is_none_or(|known| {
            std::mem::replace(&mut known.lacks_room, fetch.lacks_room) != fetch.lacks_room
        }) {
            view.on_disk_status(partition, fetch.fetch.leader_epoch, fetch.lacks_room);
        }
        let response = self.validate_fetch(partition, fetch.generation, fetch.fetch, opens, view);
        if let Some(session) = self.sessions.get_mut(&partition) {
            session.lacks_room = fetch.lacks_room;
            session.compaction = fetch.compaction;
            if std::mem::replace(&mut session.paused, fetch.paused) && !fetch.paused {
                self.on_progress(partition);
            }
        }
        response
    }

    /// Returns the delay until [`LeaderStream::resume`] is due, if throttled partitions were skipped since the last
    /// call.
    pub fn take_wait(&mut self) -> Option<Duration> {
        self.wait.take()
    }

    /// Queues the throttled partitions again.
    pub fn resume(&mut self) {
        for partition in std::mem::take(&mut self.throttled) {
            if let Some(session) = self.sessions.get_mut(&partition) {
                session.throttled = false;
            }
            self.on_progress(partition);
        }
    }

    /// Handles a follower's heartbeat, which means that its log positions are unchanged. It counts as a repeat of the
    /// last fetch for some of the partitions, which take turns.
    pub fn on_heartbeat(&mut self, view: &dyn LeaderPartitionLookup) -> Vec<PartitionUpdate> {
        let from = self.repeated_to.map_or(Unbounded, Excluded);
        let mut waiting = self
            .ordered
            .range((from, Unbounded))
            .filter_map(|partition| self.sessions.get_key_value(partition))
            .filter(|(_, session)| !session.diverged)
            .map(|(&partition, session)| (partition, session.generation, session.acked));
        let share = view.share_of_heartbeat(self.sessions.len());
        let open: Vec<_> = waiting.by_ref().take(share).collect();
        let last = open.last().map(|&(partition, ..)| partition);
        self.repeated_to = waiting.next().and(last);
        open.into_iter()
            .filter_map(|(partition, generation, acked)| {
                self.validate_fetch(partition, generation, acked, false, view)
            })
            .collect()
    }

    fn validate_fetch(
        &mut self,
        partition: TopicPartition,
        generation: StreamGeneration,
        fetch: FollowerFetch,
        opens: bool,
        view: &dyn LeaderPartitionLookup,
    ) -> Option<PartitionUpdate> {
        let (next, verdict) = match view.fetch(partition, &fetch) {
            Err(code) => return Some(self.end(partition, generation, &fetch, code, view)),
            Ok(FollowerFetchDecision::Continue { next }) => (next, None),
            Ok(FollowerFetchDecision::Diverged { epoch, end_offset }) => (
                fetch.position.log_end,
                Some(PartitionUpdateBody::Diverged { epoch, end_offset }),
            ),
        };
        let diverged = verdict.is_some();
        if opens || diverged {
            self.drop_split(partition);
        }
        if opens {
            let earlier = self.sessions.get(&partition);
            let earlier = earlier.filter(|it| it.acked.leader_epoch == fetch.leader_epoch && !it.diverged);
            let session = LeaderFetchSession {
                generation,
                acked: fetch,
                lacks_room: false,
                paused: false,
                compaction: CompactionProgress::default(),
                removal: TombstoneRemovalBounds::default(),
                next,
                sent_before: earlier.map_or(next, |it| it.next.max(it.sent_before)),
                diverged,
                reading: false,
                moved: false,
                queued: !diverged,
                starved: false,
                last_batches: (self.sent_bytes, 0),
                has_large_batches: false,
                throttled: false,
                last_sent: None,
                is_new: true,
            };
            self.sessions.insert(partition, session);
            self.ordered.insert(partition);
            if !diverged {
                self.ready.push_back(partition);
            }
        } else if let Some(session) = self.sessions.get_mut(&partition) {
            session.acked = fetch;
            session.diverged = diverged;
        }
        verdict.map(|content| build_update(partition, generation, &fetch, content, view))
    }

    fn end(
        &mut self,
        partition: TopicPartition,
        generation: StreamGeneration,
        fetch: &FollowerFetch,
        code: ErrorCode,
        view: &dyn LeaderPartitionLookup,
    ) -> PartitionUpdate {
        self.on_stop(partition);
        build_update(
            partition,
            generation,
            fetch,
            PartitionUpdateBody::Closed(code),
            view,
        )
    }

    /// Returns the next action, or `None` until another event occurs. Reads may run concurrently.
    pub fn next(&mut self, view: &dyn LeaderPartitionLookup) -> Option<LeaderAction> {
        while let Some(partition) = self.ready.pop_front() {
            let Some(session) = self.sessions.get_mut(&partition) else {
                continue;
            };
            // A partition is in the queue twice if its session was reopened while it was queued.
            if !std::mem::take(&mut session.queued) || session.diverged {
                continue;
            }
            if session.reading {
                session.moved = true;
                continue;
            }
            if self
                .split
                .as_ref()
                .is_some_and(|split| split.rest.partition == partition)
            {
                match self.continue_split() {
                    Some(update) => return Some(LeaderAction::SendUpdate(update)),
                    None => continue,
                }
            }
            let generation = session.generation;
            let fetch = session.acked;
            let positions = match view.positions(partition) {
                Ok(positions) if positions.leader_epoch == fetch.leader_epoch => positions,
                Ok(positions) => {
                    let code = if positions.leader_epoch > fetch.leader_epoch {
                        ErrorCode::FencedLeaderEpoch
                    } else {
                        ErrorCode::UnknownLeaderEpoch
                    };
                    return Some(LeaderAction::SendUpdate(
                        self.end(partition, generation, &fetch, code, view),
                    ));
                }
                Err(code) => {
                    return Some(LeaderAction::SendUpdate(
                        self.end(partition, generation, &fetch, code, view),
                    ));
                }
            };
            if std::mem::replace(&mut session.removal, positions.removal) != positions.removal {
                session.last_sent = None;
            }
            let wanted = positions.log_end > session.next && !session.paused;
            let may_read = wanted && self.credit > 0 && !(session.has_large_batches && self.split.is_some());
            let wait = if may_read {
                view.throttled_for(partition)
            } else {
                Duration::ZERO
            };
            if may_read && wait.is_zero() {
                let max_bytes = READ_BYTES.min(self.credit as usize);
                self.credit -= max_bytes as i64;
                session.reading = true;
                session.moved = false;
                return Some(LeaderAction::Read(FollowerReadRequest {
                    partition,
                    generation,
                    from: session.next,
                    max_bytes,
                    leader_epoch: fetch.leader_epoch,
                }));
            }
            if may_read {
                self.wait = Some(self.wait.map_or(wait, |least| least.min(wait)));
                if !std::mem::replace(&mut session.throttled, true) {
                    self.throttled.push(partition);
                }
            } else if wanted && !std::mem::replace(&mut session.starved, true) {
                self.starved.push(partition);
            }
            let last_sent = (positions.high_watermark, positions.log_start);
            if session.last_sent != Some(last_sent) {
                session.last_sent = Some(last_sent);
                return Some(LeaderAction::SendUpdate(PartitionUpdate {
                    partition,
                    generation,
                    leader_epoch: fetch.leader_epoch,
                    high_watermark: positions.high_watermark,
                    log_start: positions.log_start,
                    removal: positions.removal,
                    append_times: session.append_times(partition, view),
                    content: PartitionUpdateBody::Positions,
                }));
            }
        }
        None
    }

    /// Returns about how many bytes of a read are sent for the first time. Only those let a copy gain, because a follower with a
    /// busy disk discards batches and fetches them again.
    pub fn new_bytes(&self, order: &FollowerReadRequest, read: &BatchesForFollower) -> u64 {
        let session = self.sessions.get(&order.partition);
        let Some(session) = session.filter(|session| session.generation == order.generation) else {
            return 0;
        };
        let since = |offset: Offset| read.next.distance_from(offset).unwrap_or(0) as f64;
        let share = since(order.from.max(session.sent_before)) / since(order.from).max(1.0);
        (share * read.batches.len() as f64) as u64
    }

    /// Handles the result of a log read, and returns the update to send to the follower, unless the follower has
    /// stopped or restarted fetching the partition since. A batch that is sent in pieces comes from [`LeaderStream::next`] instead.
    pub fn on_read(
        &mut self,
        order: &FollowerReadRequest,
        outcome: Result<BatchesForFollower, ErrorCode>,
        view: &dyn LeaderPartitionLookup,
    ) -> Option<PartitionUpdate> {
        let promised = order.max_bytes as i64;
        let current = self
            .sessions
            .get_mut(&order.partition)
            .filter(|session| session.generation == order.generation);
        let Some(session) = current else {
            self.set_credit(self.credit + promised);
            return None;
        };
        session.reading = false;
        let (fetch, removal) = (session.acked, session.removal);
        let read = match outcome {
            Ok(read) => read,
            Err(code) => {
                self.set_credit(self.credit + promised);
                return Some(self.end(order.partition, order.generation, &fetch, code, view));
            }
        };
        let sent = read.batches.len() as i64;
        let last_sent = (read.high_watermark, read.log_start);
        let has_changes = session.last_sent != Some(last_sent) || sent > 0;
        session.last_sent = Some(last_sent);
        session.next = session.next.max(read.next);
        session.has_large_batches = self.max_excess > 0 && sent > promised + self.max_excess;
        let splits = session.has_large_batches && self.split.is_none();
        let charged = if splits { 0 } else { sent };
        self.sent_bytes += charged as u64;
        session.last_batches = (self.sent_bytes, charged as u64);
        // After an empty read, there is nothing to send until the partition changes.
        if (sent > 0 || session.moved) && !session.queued {
            session.queued = true;
            self.ready.push_back(order.partition);
        }
        let append_times = session.append_times(order.partition, view);
        self.set_credit(self.credit + promised - charged);
        let update = PartitionUpdate {
            partition: order.partition,
            generation: order.generation,
            leader_epoch: order.leader_epoch,
            high_watermark: read.high_watermark,
            log_start: read.log_start,
            removal,
            append_times,
            content: if sent > 0 {
                PartitionUpdateBody::Batches {
                    previous: order.from,
                    base: read.base,
                    batches: read.batches,
                }
            } else {
                PartitionUpdateBody::Positions
            },
        };
        if splits {
            self.split = Some(SplitUpdate {
                rest: update,
                whole_bytes: sent as u64,
            });
            return None;
        }
        has_changes.then_some(update)
    }
}

/// Builds an update without batches. It carries the leader's offsets if they are available.
fn build_update(
    partition: TopicPartition,
    generation: StreamGeneration,
    fetch: &FollowerFetch,
    content: PartitionUpdateBody,
    view: &dyn LeaderPartitionLookup,
) -> PartitionUpdate {
    let positions = view.positions(partition).ok();
    PartitionUpdate {
        partition,
        generation,
        leader_epoch: fetch.leader_epoch,
        high_watermark: positions.map_or(Offset::ZERO, |at| at.high_watermark),
        log_start: positions.map_or(Offset::ZERO, |at| at.log_start),
        removal: positions.map_or_default(|at| at.removal),
        append_times: None,
        content,
    }
}
