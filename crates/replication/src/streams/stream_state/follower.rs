//! The follower's state machine for one stream. It tracks each partition's session, and produces log operations and
//! messages to the leader.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use protocol::{BrokerId, LeaderEpoch, StreamGeneration, TopicPartition};
use storage::{NextWork, PREFETCH_GROUP, WriteTicket};

use super::PartitionMap;
use super::appending::OperationsInFlight;
use super::followed::{ActionAfterPendingAppends, FollowedPartition, FollowerFetchSessionPhase};
use super::pieces::ReceivedPieces;
use super::work::{
    FollowerAppendJob, FollowerPartitionLookup, FollowerTruncationJob, LogOperation, ReplicationStreamKind,
    StreamMessage,
};
use crate::MonotonicTime;
use crate::exchange::FollowerFetch;
use crate::streams::transit_limit::TransitLimit;
use crate::streams::wire::{PartitionFetchInSession, PartitionUpdate, PartitionUpdateBody};
use crate::streams::{HEARTBEAT, IDLE_TIMEOUT};

/// The maximum number of fetches in one message, about 30 KiB. The leader counts only complete messages as a sign of
/// life.
const FETCHES_MAX: usize = 512;
/// How long the window stays small after a partition was last seen waiting for its disk.
const SMALL_WINDOW_TIME: Duration = Duration::from_millis(300);

/// The follower's state machine for one stream.
///
/// Invariants:
/// - An append's `previous` is the log end offset after all appends that were started before it.
/// - No position is reported while the log is being truncated.
/// - Credit is granted only as far as the unused credit and the bytes that are being appended fit in the window.
///   Appends that have stalled do not count.
#[derive(Debug)]
pub struct FollowerStream {
    leader: BrokerId,
    lane: ReplicationStreamKind,
    window: u64,
    partitions: PartitionMap<FollowedPartition>,
    /// A smaller window and its expiry. A partition that waits for its disk gets the stream's whole credit when it resumes,
    /// which must fit within the disk's bound.
    small_window: Option<(u64, MonotonicTime)>,
    transit_limit: TransitLimit,
    pieces: ReceivedPieces,
    in_flight: OperationsInFlight,
    /// The time in throttle pauses that the leader has not been told of, and the end of the last pause.
    throttled: (Duration, MonotonicTime),
    to_report: VecDeque<TopicPartition>,
    stop: Vec<TopicPartition>,
    backing_off: BTreeSet<(MonotonicTime, TopicPartition)>,
    /// The partitions that are paused, ordered by when the pause is checked again.
    paused: BTreeSet<(MonotonicTime, TopicPartition)>,
    work: VecDeque<LogOperation>,
    /// Partitions that switch between the in-sync and the catch-up replication stream after their next batch, or once
    /// the leader has nothing to send.
    moving: BTreeSet<TopicPartition>,
    moves: Vec<TopicPartition>,
    /// The bytes that were granted to the leader and have not arrived. It is negative after a batch that exceeded them.
    unused_credit: i64,
    generation: u64,
    connected: bool,
    last_heartbeat: MonotonicTime,
    last_received: MonotonicTime,
}

impl FollowerStream {
    /// Creates the state of a stream to `leader` that holds at most `window` bytes of batches, plus one batch. Nothing
    /// is sent before [`FollowerStream::connected`].
    pub fn new(leader: BrokerId, lane: ReplicationStreamKind, window: u64, now: MonotonicTime) -> Self {
        Self {
            leader,
            lane,
            window,
            partitions: PartitionMap::default(),
            small_window: None,
            transit_limit: TransitLimit::default(),
            pieces: ReceivedPieces::default(),
            throttled: (Duration::ZERO, now),
            in_flight: OperationsInFlight::default(),
            to_report: VecDeque::new(),
            stop: Vec::new(),
            backing_off: BTreeSet::new(),
            paused: BTreeSet::new(),
            work: VecDeque::new(),
            moving: BTreeSet::new(),
            moves: Vec::new(),
            unused_credit: 0,
            generation: 0,
            connected: false,
            last_heartbeat: now,
            last_received: now,
        }
    }

    /// Whether there is nothing to follow.
    pub fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    /// How many partitions are followed over this stream.
    pub fn len(&self) -> usize {
        self.partitions.len()
    }

    /// Starts following the partition in this leader epoch, from its current log position. Batches that are still in
    /// transit from an earlier assignment are discarded.
    pub fn assign(&mut self, partition: TopicPartition, leader_epoch: LeaderEpoch) {
        self.forget(partition);
        let followed = FollowedPartition::new(leader_epoch, StreamGeneration(self.generation));
        self.partitions.insert(partition, followed);
        self.settle(partition, self.last_received);
    }

    /// Stops following the partition on this stream.
    pub fn unassign(&mut self, partition: TopicPartition) {
        if self.forget(partition) {
            self.stop.push(partition);
        }
    }

    /// Requests that the partition switch between the in-sync and the catch-up replication stream, or cancels that
    /// request.
    ///
    /// The switch is deferred because it discards the batches in transit. A batch whose transfer takes longer than
    /// `replica.lag.time.max.ms` makes the replica leave and rejoin the ISR, and would never arrive if each of those
    /// changes switched streams immediately.
    pub fn set_moving(&mut self, partition: TopicPartition, is_moving: bool, now: MonotonicTime) {
        match self.partitions.get(&partition).map(|followed| followed.phase) {
            Some(FollowerFetchSessionPhase::Starting) if is_moving => {
                self.close(partition, ActionAfterPendingAppends::Move, now);
            }
            Some(_) if is_moving => {
                self.moving.insert(partition);
            }
            _ => {
                self.moving.remove(&partition);
            }
        }
    }

    /// Handles a heartbeat from the leader, which means that no whole batch is in transit.
    pub fn on_leader_idle(&mut self, now: MonotonicTime) {
        let is_open = |partition: &TopicPartition| {
            self.partitions.get(partition).is_some_and(|followed| {
                followed.phase == FollowerFetchSessionPhase::Open
                    && !self.pieces.awaits(*partition, followed.generation)
            })
        };
        for partition in self.moving.iter().copied().filter(is_open).collect::<Vec<_>>() {
            self.close(partition, ActionAfterPendingAppends::Move, now);
        }
    }

    fn forget(&mut self, partition: TopicPartition) -> bool {
        self.moving.remove(&partition);
        match self.partitions.remove(&partition) {
            Some(FollowedPartition {
                phase: FollowerFetchSessionPhase::BackingOff(until),
                ..
            }) => {
                self.backing_off.remove(&(until, partition));
                true
            }
            other => other.is_some(),
        }
    }

    /// Handles a new connection to the leader. The whole flow-control window can be granted again, and every partition
    /// restarts with a new first fetch.
    pub fn connected(&mut self, now: MonotonicTime) {
        self.unused_credit = 0;
        self.transit_limit = TransitLimit::default();
        self.stop.clear();
        self.connected = true;
        self.last_received = now;
        self.last_heartbeat = now;
        let mut open: Vec<_> = self.partitions.keys().copied().collect();
        open.sort_unstable();
        for partition in open {
            let Some(followed) = self.partitions.get_mut(&partition) else {
                continue;
            };
            if followed.phase == FollowerFetchSessionPhase::Open {
                followed.phase = FollowerFetchSessionPhase::Draining(ActionAfterPendingAppends::Start);
                self.settle(partition, now);
            }
        }
    }

    /// Handles a lost connection. Batches that were already received are still appended.
    pub fn disconnected(&mut self) {
        self.connected = false;
        self.pieces = ReceivedPieces::default();
        self.unused_credit = 0;
    }

    /// Changes the window. Credit that was already granted stays valid.
    pub fn set_window(&mut self, window: u64) {
        self.window = window;
    }

    /// The bytes that were granted to the leader and have not arrived.
    pub fn unused_credit(&self) -> u64 {
        self.unused_credit.max(0) as u64
    }

    /// The bytes that were granted to the leader and are not appended yet.
    pub fn outstanding_bytes(&self) -> u64 {
        self.in_flight
            .held_credit()
            .saturating_add_signed(self.unused_credit)
    }

    /// The size of the appends in flight that have not stalled.
    #[cfg(test)]
    pub(super) fn held_credit(&self) -> u64 {
        self.in_flight.held_credit()
    }

    /// Records that data has arrived from the leader.
    pub fn on_leader_activity(&mut self, now: MonotonicTime) {
        self.last_received = self.last_received.max(now);
    }

    /// Records the arrival of a message with `bytes` of batches, which the leader sent at `sent_ms` by its own clock.
    pub fn on_trip(&mut self, sent_ms: u64, bytes: u64, now: MonotonicTime) {
        self.transit_limit.on_message(sent_ms, bytes, self.window, now);
    }

    /// Whether the leader has been silent for too long.
    pub fn is_silent(&self, now: MonotonicTime) -> bool {
        now.since(self.last_received) >= IDLE_TIMEOUT
    }

    /// Handles an update from the leader. The resulting log operations are available from
    /// [`FollowerStream::take_work`].
    pub fn on_update(&mut self, update: PartitionUpdate, now: MonotonicTime) {
        self.unused_credit -= update.batch_bytes() as i64;
        let partition = update.partition;
        let current = self.partitions.get_mut(&partition).filter(|followed| {
            followed.phase == FollowerFetchSessionPhase::Open && followed.generation == update.generation
        });
        let Some(followed) = current else {
            return;
        };
        let Some(update) = self.pieces.join(update) else {
            return;
        };
        match followed.validate(&update) {
            Ok(()) => self.receive(update),
            Err(after) => self.close(partition, after, now),
        }
    }

    /// Applies an update that has passed validation.
    fn receive(&mut self, update: PartitionUpdate) {
        let partition = update.partition;
        let Some(followed) = self.partitions.get_mut(&partition) else {
            return;
        };
        let (previous, batches) = match update.content {
            PartitionUpdateBody::Batches {
                previous, batches, ..
            } => (previous, batches.into_bytes()),
            // An update without batches waits for the earlier appends. Only the latest one is kept.
            _ if self.in_flight.contains(partition) => {
                followed.held = Some((update.high_watermark, update.log_start));
                return;
            }
            _ => (followed.expected, Bytes::new()),
        };
        followed.held = None;
        let append = FollowerAppendJob {
            partition,
            generation: update.generation,
            leader_epoch: followed.leader_epoch,
            previous,
            batches,
            high_watermark: update.high_watermark,
            log_start: update.log_start,
            removal: followed.take_removal(),
            append_times: update.append_times,
        };
        self.begin(append);
    }

    fn begin(&mut self, append: FollowerAppendJob) {
        self.in_flight
            .begin(append.partition, append.batches.len() as u64);
        self.work.push_back(LogOperation::Append(append));
    }

    /// Handles a finished append. If `appended` is true, the batches are in the log but may not be durable. `bytes` is
    /// the size of the batches, whether or not they were appended.
    pub fn on_appended(
        &mut self,
        partition: TopicPartition,
        generation: StreamGeneration,
        bytes: usize,
        appended: bool,
        now: MonotonicTime,
    ) {
        let last = self.in_flight.end(partition, bytes as u64);
        let Some(followed) = self.partitions.get_mut(&partition) else {
            return;
        };
        match followed.phase {
            FollowerFetchSessionPhase::Draining(_) if last => self.settle(partition, now),
            FollowerFetchSessionPhase::Open if followed.generation == generation => {
                if !appended {
                    self.close(partition, ActionAfterPendingAppends::Backoff, now);
                    return;
                }
                followed.reset_backoff();
                // A replica without disk space cannot join the ISR, and its records must not delay those of in-sync
                // replicas.
                let has_caught_up = last
                    && self.lane == ReplicationStreamKind::CatchingUp
                    && !followed.behind
                    && !followed.lacks_room;
                if has_caught_up || bytes > 0 && self.moving.contains(&partition) {
                    self.close(partition, ActionAfterPendingAppends::Move, now);
                    return;
                }
                let held = if last { followed.held.take() } else { None };
                if let Some((high_watermark, log_start)) = held {
                    let append = FollowerAppendJob {
                        partition,
                        generation,
                        leader_epoch: followed.leader_epoch,
                        previous: followed.expected,
                        batches: Bytes::new(),
                        high_watermark,
                        log_start,
                        removal: followed.take_removal(),
                        append_times: None,
                    };
                    self.begin(append);
                }
                self.on_progress(partition);
            }
            _ => {}
        }
    }

    /// Handles a finished truncation or restart.
    pub fn on_repaired(&mut self, partition: TopicPartition, repaired: bool, now: MonotonicTime) {
        self.in_flight.end(partition, 0);
        if let Some(followed) = self.partitions.get_mut(&partition) {
            if followed.phase == FollowerFetchSessionPhase::Repairing {
                followed.phase = FollowerFetchSessionPhase::Draining(if repaired {
                    ActionAfterPendingAppends::Start
                } else {
                    ActionAfterPendingAppends::Backoff
                });
            }
            if !repaired {
                // The truncation failed, perhaps for lack of space, so allow a retry at the same offset.
                followed.diverged_at = None;
            }
            // An assignment that arrived during the operation has been waiting for this.
            self.settle(partition, now);
        }
    }

    /// Handles a change of the replica's durable offset, log start offset, compaction progress or disk status.
    pub fn on_progress(&mut self, partition: TopicPartition) {
        if let Some(followed) = self.partitions.get_mut(&partition)
            && followed.phase == FollowerFetchSessionPhase::Open
            && !followed.queued
        {
            followed.queued = true;
            self.to_report.push_back(partition);
        }
    }

    /// Ends the pauses and backoffs that have expired.
    pub fn on_tick(&mut self, now: MonotonicTime) {
        self.in_flight.release_stalled(now);
        while let Some(&(at, partition)) = self.paused.first().filter(|(at, _)| *at <= now) {
            self.paused.pop_first();
            if let Some(followed) = self.partitions.get_mut(&partition)
                && followed.recheck_at == Some(at)
            {
                followed.recheck_at = None;
                self.on_progress(partition);
            }
        }
        while let Some(&(until, partition)) = self.backing_off.first() {
            if until > now {
                break;
            }
            self.backing_off.pop_first();
            if let Some(followed) = self.partitions.get_mut(&partition)
                && followed.phase == FollowerFetchSessionPhase::BackingOff(until)
            {
                followed.phase = FollowerFetchSessionPhase::Draining(ActionAfterPendingAppends::Start);
                self.settle(partition, now);
            }
        }
    }

    /// Returns the time of the next timer event. The heartbeat is left out if no message can be sent.
    pub fn next_deadline(&self, can_send: bool) -> Option<MonotonicTime> {
        let heartbeat = can_send.then(|| self.last_heartbeat.after(HEARTBEAT));
        let silence = self.connected.then(|| self.last_received.after(IDLE_TIMEOUT));
        let rest = self.backing_off.first().map(|&(until, _)| until);
        let paused = self.paused.first().map(|&(until, _)| until);
        [heartbeat, silence, rest, paused, self.in_flight.next_check()]
            .into_iter()
            .flatten()
            .min()
    }

    /// Returns the partitions of the log operations that have not been taken, in order.
    pub fn waiting_work(&self) -> impl Iterator<Item = TopicPartition> {
        self.work.iter().map(|work| match work {
            LogOperation::Append(append) => append.partition,
            LogOperation::Repair(repair) => repair.partition,
        })
    }

    /// Returns the next log operation.
    pub fn take_work(&mut self) -> Option<LogOperation> {
        self.work.pop_front()
    }

    /// Returns the partitions that must switch between the in-sync and the catch-up replication stream. This stream no
    /// longer follows them.
    pub fn take_moves(&mut self) -> Vec<TopicPartition> {
        std::mem::take(&mut self.moves)
    }

    /// Returns the next message for the leader, if one is due.
    pub fn message(
        &mut self,
        now: MonotonicTime,
        view: &dyn FollowerPartitionLookup,
    ) -> Option<StreamMessage> {
        let mut message = StreamMessage {
            heartbeat: now.since(self.last_heartbeat) >= HEARTBEAT,
            stop: std::mem::take(&mut self.stop),
            ..Default::default()
        };
        for taken in 0.. {
            if message.fetches.len() == FETCHES_MAX || self.to_report.is_empty() {
                break;
            }
            if taken % PREFETCH_GROUP == 0 {
                let mut group = self.to_report.iter().copied().take(PREFETCH_GROUP);
                view.prefetch(NextWork::Progress, &mut group);
            }
            let Some(partition) = self.to_report.pop_front() else {
                break;
            };
            if let Some(fetch) = self.fetch(partition, now, view) {
                if message.fetches.is_empty() {
                    message
                        .fetches
                        .reserve_exact(FETCHES_MAX.min(self.to_report.len() + 1));
                }
                message.fetches.push(fetch);
            }
        }
        // Grant credit a few times per window: often enough not to starve the leader, and rarely enough to add little
        // traffic.
        self.small_window.take_if(|(_, expiry)| *expiry <= now);
        let small = self.small_window.map_or(self.window, |(small, _)| small);
        let small = small.min(self.transit_limit.bytes());
        // The appends in flight count against the disk's bound already. If they took the small window too, the light
        // partitions would wait for them.
        let room = self.window as i64 - self.in_flight.held_credit() as i64;
        let credit = (room.min(small as i64) - self.unused_credit).max(0);
        let due = credit as u64 >= self.window.min(small).div_ceil(4);
        let empty = message.fetches.is_empty() && message.stop.is_empty() && !message.heartbeat;
        if empty && !due {
            return None;
        }
        message.credit = credit as u64;
        message.max_excess_bytes = self.transit_limit.max_excess_bytes();
        message.throttled = std::mem::take(&mut self.throttled.0);
        self.unused_credit += credit;
        if message.heartbeat {
            self.last_heartbeat = now;
        }
        Some(message)
    }

    fn fetch(
        &mut self,
        partition: TopicPartition,
        now: MonotonicTime,
        view: &dyn FollowerPartitionLookup,
    ) -> Option<PartitionFetchInSession> {
        let followed = self.partitions.get_mut(&partition)?;
        if !std::mem::take(&mut followed.queued) {
            return None;
        }
        let following = view
            .following(partition)
            .filter(|at| at.leader == self.leader && at.leader_epoch == followed.leader_epoch);
        let lacks_room = following.is_some_and(|at| at.lacks_room);
        let compaction = following.map_or_default(|at| at.compaction);
        let is_talking = matches!(
            followed.phase,
            FollowerFetchSessionPhase::Starting | FollowerFetchSessionPhase::Open
        );
        let mut pause = match self.lane {
            ReplicationStreamKind::CatchingUp => view.paused_for(partition),
            // The disk is full and the replica is outside the ISR, so it moves to the other lane and pauses there.
            ReplicationStreamKind::InSync
                if is_talking
                    && lacks_room
                    && following.is_some_and(|at| !at.in_sync)
                    && !view.paused_for(partition).is_zero() =>
            {
                self.close(partition, ActionAfterPendingAppends::Move, now);
                return None;
            }
            // The replica has fallen behind again before it joined the ISR. Its leader paces only the other lane.
            ReplicationStreamKind::InSync
                if followed.phase == FollowerFetchSessionPhase::Open
                    && followed.behind
                    && following.is_some_and(|at| !at.in_sync && at.awaited_write_limit.is_some()) =>
            {
                self.close(partition, ActionAfterPendingAppends::Move, now);
                return None;
            }
            ReplicationStreamKind::InSync => Duration::ZERO,
        };
        let (counted, until) = (self.throttled.1.max(now), now.after(pause));
        if until > counted {
            self.throttled = (self.throttled.0 + until.since(counted), until);
        }
        if let Some(limit) = following.and_then(|at| at.awaited_write_limit) {
            pause = WriteTicket::POLL_INTERVAL;
            self.small_window = Some((limit / 2, now.after(SMALL_WINDOW_TIME)));
        }
        let paused = !pause.is_zero();
        if paused && followed.recheck_at.is_none() {
            let at = now.after(pause);
            followed.recheck_at = Some(at);
            self.paused.insert((at, partition));
        }
        match followed.phase {
            FollowerFetchSessionPhase::Starting => {
                let Some(following) = following else {
                    // The role is changing. Wait for the next assignment or the next retry.
                    self.close(partition, ActionAfterPendingAppends::Backoff, now);
                    return None;
                };
                self.generation += 1;
                followed.generation = StreamGeneration(self.generation);
                followed.phase = FollowerFetchSessionPhase::Open;
                followed.expected = following.position.log_end;
                followed.held = None;
                followed.applied_removal = None;
                followed.behind = true;
                followed.reported = following.position;
            }
            FollowerFetchSessionPhase::Open => {
                let (position, reported) = (following?.position, followed.reported);
                let has_changes = position.durable > reported.durable
                    || position.log_start > reported.log_start
                    || lacks_room != followed.lacks_room
                    || paused != followed.paused
                    || compaction != followed.compaction;
                if !has_changes {
                    return None;
                }
                followed.reported = position;
            }
            _ => return None,
        }
        followed.lacks_room = lacks_room;
        followed.paused = paused;
        followed.compaction = compaction;
        Some(PartitionFetchInSession {
            partition,
            generation: followed.generation,
            fetch: FollowerFetch {
                leader_epoch: followed.leader_epoch,
                position: followed.reported,
            },
            lacks_room,
            paused,
            compaction,
        })
    }

    /// Stops accepting the leader's batches for the partition, so that its replication can restart. The action `after`
    /// is taken once no append is in flight.
    fn close(&mut self, partition: TopicPartition, after: ActionAfterPendingAppends, now: MonotonicTime) {
        if let Some(followed) = self.partitions.get_mut(&partition) {
            followed.phase = FollowerFetchSessionPhase::Draining(after);
            self.settle(partition, now);
        }
    }

    fn settle(&mut self, partition: TopicPartition, now: MonotonicTime) {
        if self.in_flight.contains(partition) {
            return;
        }
        let Some(followed) = self.partitions.get_mut(&partition) else {
            return;
        };
        let FollowerFetchSessionPhase::Draining(after) = followed.phase else {
            return;
        };
        let (leader_epoch, validated) = (followed.leader_epoch, followed.reported);
        match after {
            ActionAfterPendingAppends::Start => {
                followed.phase = FollowerFetchSessionPhase::Starting;
                if !std::mem::replace(&mut followed.queued, true) {
                    self.to_report.push_back(partition);
                }
            }
            ActionAfterPendingAppends::Backoff => {
                let until = now.after(followed.backoff.advance());
                followed.phase = FollowerFetchSessionPhase::BackingOff(until);
                self.backing_off.insert((until, partition));
            }
            ActionAfterPendingAppends::Repair(repair) => {
                followed.phase = FollowerFetchSessionPhase::Repairing;
                self.in_flight.begin(partition, 0);
                self.work.push_back(LogOperation::Repair(FollowerTruncationJob {
                    partition,
                    leader_epoch,
                    validated,
                    repair,
                }));
            }
            ActionAfterPendingAppends::Move => {
                self.unassign(partition);
                self.moves.push(partition);
            }
        }
    }
}
