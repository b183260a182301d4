//! Makes a partition's writers wait for their turn when they are faster than the disks.
//!
//! A producer waits before its append: for the [bound](storage::WriteLimiter) of the leader's log directory, for in-sync
//! followers that fall behind, and [for copies that do not gain](crate::catch_up_pace). A follower cannot wait with its
//! batches, because they hold the credit of a stream that other partitions share. It asks the leader to pause the
//! partition instead.

use std::hash::BuildHasher;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use foldhash::fast::FixedState;
use parking_lot::Mutex;
use protocol::{Offset, grpc::DISK_STALL_TIME};
use smallvec::SmallVec;
use storage::{Log, PendingWrite, WriteLimiter, WriteTicket, WriterKind};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use super::Partition;
use crate::catch_up_pace::PacedCopy;
use crate::listeners::ProgressChangeKind;
use crate::{PartitionAppendError, metric_names};

/// A partition with fewer uncommitted bytes is light, and its producers never wait for a lagging follower.
const LIGHT_UNCOMMITTED_BYTES: u64 = 1 << 20;
/// The bytes that may queue for a replica that is paused.
const MAX_PAUSED_BYTES: u64 = 64 << 10;
/// How often a producer checks whether a lagging follower has made up its lag, or a paused replica has resumed.
const LAG_CHECK_INTERVAL: Duration = Duration::from_millis(25);

/// The batches that a writer wants to append, and how long it may wait.
#[derive(Clone, Copy)]
pub struct TurnRequest<'a> {
    /// The size of the batches.
    pub bytes: usize,
    /// The number of their records, or zero if the writer limits its uncommitted records itself.
    pub records: u32,
    /// When the wait fails. Without one, it lasts as long as the leadership.
    pub deadline: Option<Instant>,
    /// Whether others need the memory that the writer holds. A wait for a disk that has stalled then fails.
    pub is_memory_needed: &'a (dyn Fn() -> bool + Sync),
}

impl std::fmt::Debug for TurnRequest<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TurnRequest")
            .field("bytes", &self.bytes)
            .finish_non_exhaustive()
    }
}

/// The permission to append. Start the append without another wait, and then drop this.
#[derive(Debug, Default)]
pub struct AppendTurn {
    _ticket: Option<WriteTicket>,
    waited: Duration,
}

impl AppendTurn {
    /// How long the writer has waited for it.
    pub fn waited(&self) -> Duration {
        self.waited
    }
}

/// The other replicas for which a partition's producers may have to wait.
#[derive(Default)]
struct SlowReplicas {
    is_member_lagging: bool,
    copies: SmallVec<PacedCopy, 2>,
}

/// A follower's place in its log directory's queue, from its pause until its next batches arrive.
#[derive(Default)]
pub(super) struct FollowerTurn {
    /// Whether `ticket` is set, so that a follower that keeps up takes no lock.
    is_queued: AtomicBool,
    ticket: Mutex<Option<WriteTicket>>,
}

impl FollowerTurn {
    /// The caller drops the result, because that may notify other partitions.
    fn replace(&self, ticket: Option<WriteTicket>) -> Option<WriteTicket> {
        if ticket.is_none() && !self.is_queued.load(Ordering::Acquire) {
            return None;
        }
        let mut current = self.ticket.lock();
        self.is_queued.store(ticket.is_some(), Ordering::Release);
        std::mem::replace(&mut *current, ticket)
    }

    pub(super) fn cancel(&self) {
        drop(self.replace(None));
    }
}

impl Partition {
    /// Waits until this leader may append new records. It returns at once unless the partition's disks are overloaded.
    pub async fn wait_for_turn(&self, request: TurnRequest<'_>) -> Result<AppendTurn, PartitionAppendError> {
        let followers = self.slow_replicas(request);
        let is_admitted = {
            let log = self.log.load();
            let write = produced(&log, request);
            log.write_limiter().is_none_or(|limiter| limiter.admits(write)) && !self.is_paused_for(write)
        };
        if is_admitted && !followers.is_member_lagging && followers.copies.is_empty() {
            return Ok(AppendTurn::default());
        }
        Box::pin(self.queue_for_turn(request, &followers.copies)).await
    }

    /// Whether a move between disks has paused the replica. Its queued appends must not fill the directory's bound meanwhile.
    fn is_paused_for(&self, write: PendingWrite) -> bool {
        write.log_unsynced + write.bytes >= MAX_PAUSED_BYTES && self.strand.is_paused()
    }

    fn slow_replicas(&self, request: TurnRequest<'_>) -> SlowReplicas {
        let core = self.core.lock();
        let Ok(leader) = core.state.leader() else {
            return SlowReplicas::default();
        };
        let high_watermark = core.state.high_watermark();
        // The uncommitted records are taken to be as large as the new ones.
        let record_bytes = (request.bytes as u64).checked_div(request.records.into());
        let uncommitted = core.offsets.end().distance_from(high_watermark);
        let is_heavy = record_bytes
            .zip(uncommitted)
            .is_some_and(|(bytes, records)| bytes.max(1).saturating_mul(records) >= LIGHT_UNCOMMITTED_BYTES);
        let behind = leader
            .followers_behind(high_watermark)
            .filter(|&id| !self.is_on_slow_disk(id))
            .map(PacedCopy::Follower);
        SlowReplicas {
            is_member_lagging: is_heavy
                && leader.has_overloaded_member(core.offsets.end(), self.shared.now()),
            copies: behind.chain(self.move_between_disks()).collect(),
        }
    }

    /// A replica is demoted so that no producer waits for it.
    pub(super) fn is_on_slow_disk(&self, follower: protocol::BrokerId) -> bool {
        let (image, slow) = (self.shared.image.load(), self.shared.slow_disks.load());
        image
            .partition(self.tp)
            .is_some_and(|partition| slow.is_demoted(partition, follower))
    }

    async fn queue_for_turn(
        &self,
        request: TurnRequest<'_>,
        copies: &[PacedCopy],
    ) -> Result<AppendTurn, PartitionAppendError> {
        let (began, paces) = (Instant::now(), &self.shared.catch_up_paces);
        let mut waited_for_follower = false;
        for &copy in copies {
            let mut ticket = None;
            if let Some(limiter) = paces.limiter(copy) {
                let write = heavy(produced(&self.log.load(), request));
                let applies = || {
                    self.slow_replicas(request).copies.contains(&copy)
                        && paces.limiter(copy).is_some_and(|now| Arc::ptr_eq(&now, &limiter))
                };
                ticket = self.wait_in(&limiter, write, request, applies).await?;
            }
            if ticket.is_some() {
                waited_for_follower = true;
                paces.on_waited(copy);
            }
            paces.on_written(copy, request.bytes as u64);
        }
        let ticket = loop {
            while self.slow_replicas(request).is_member_lagging {
                waited_for_follower = true;
                sleep(LAG_CHECK_INTERVAL).await;
                self.check_may_wait(request)?;
            }
            let log = self.log();
            let Some(limiter) = log.write_limiter() else {
                break None;
            };
            let write = produced(&log, request);
            if self.is_paused_for(write) {
                sleep(LAG_CHECK_INTERVAL).await;
                self.check_may_wait(request)?;
                continue;
            }
            let applies = || Arc::ptr_eq(&self.log.load(), &log);
            let ticket = self.wait_in(limiter, write, request, applies).await?;
            // The wait may have been long, and the replica may have moved to another disk.
            if applies() && !self.slow_replicas(request).is_member_lagging {
                break ticket;
            }
        };
        if waited_for_follower {
            metrics::counter!(metric_names::FOLLOWER_WAITS).increment(1);
        }
        Ok(AppendTurn {
            _ticket: ticket,
            waited: began.elapsed(),
        })
    }

    /// Records whether a move between disks is copying this replica's log.
    pub(crate) fn set_moving(&self, is_moving: bool) {
        self.is_moving.store(is_moving, Ordering::Relaxed);
        self.shared.catch_up_paces.forget(PacedCopy::Move(self.tp));
    }

    fn move_between_disks(&self) -> Option<PacedCopy> {
        self.is_moving
            .load(Ordering::Relaxed)
            .then_some(PacedCopy::Move(self.tp))
    }

    /// Waits until `limiter` admits the write, or no longer `applies`. Returns a ticket unless there was no wait.
    async fn wait_in(
        &self,
        limiter: &Arc<WriteLimiter>,
        write: PendingWrite,
        request: TurnRequest<'_>,
        applies: impl Fn() -> bool,
    ) -> Result<Option<WriteTicket>, PartitionAppendError> {
        if limiter.admits(write) {
            return Ok(None);
        }
        let granted = Arc::<Notify>::default();
        let wake = Arc::clone(&granted);
        let ticket = limiter.wait(write, move || wake.notify_one());
        while !ticket.poll() && applies() {
            self.check_may_wait(request)?;
            if (request.is_memory_needed)() && ticket.stalled_for() >= DISK_STALL_TIME {
                return Err(PartitionAppendError::NoTurn);
            }
            let _ = timeout(WriteTicket::POLL_INTERVAL, granted.notified()).await;
        }
        Ok(Some(ticket))
    }

    fn check_may_wait(&self, request: TurnRequest<'_>) -> Result<(), PartitionAppendError> {
        self.core.lock().state.check_append(None)?;
        if request
            .deadline
            .is_some_and(|deadline| deadline <= Instant::now())
        {
            return Err(PartitionAppendError::NoTurn);
        }
        Ok(())
    }

    /// Runs `append` unless the log directory is so far over its bound that `bytes` of replicated batches after `previous`
    /// must be discarded. If it is over its bound at all, the replica pauses until its turn.
    pub(crate) fn in_follower_turn(
        &self,
        bytes: usize,
        previous: Offset,
        high_watermark: Offset,
        append: impl FnOnce(),
    ) {
        let log = self.log.load();
        let Some(limiter) = log.write_limiter().filter(|_| bytes > 0) else {
            return append();
        };
        let kind = if previous >= high_watermark {
            WriterKind::Follower
        } else {
            WriterKind::Copy
        };
        let write = log.pending_write(kind, bytes);
        if self.is_paused_for(write) {
            return;
        }
        let (moving, paces) = (self.move_between_disks(), &self.shared.catch_up_paces);
        let pace = moving.and_then(|copy| paces.limiter(copy));
        let (queue, write) = match pace.as_ref().filter(|pace| !pace.admits(heavy(write))) {
            Some(pace) => (pace, heavy(write)),
            None => (limiter, write),
        };
        let ticket = self.follower_turn.replace(None);
        let was_granted = ticket.as_ref().is_some_and(WriteTicket::is_granted);
        let is_admitted = queue.admits(write);
        if is_admitted || queue.tolerates(write, was_granted) {
            limiter.on_replicated(bytes as u64);
            if kind == WriterKind::Copy {
                limiter.on_copied(bytes as u64);
            }
            if let Some(copy) = moving {
                paces.on_written(copy, bytes as u64);
            }
            append();
        }
        let next = match ticket {
            // These batches were on their way when the replica paused.
            Some(ticket) if !was_granted => Some(ticket),
            _ if is_admitted => None,
            used => {
                drop(used);
                let (listeners, tp) = (Arc::clone(&self.listeners), self.tp);
                Some(queue.wait(write, move || listeners.notify(tp, ProgressChangeKind::Durable)))
            }
        };
        let pauses = next.is_some();
        drop(self.follower_turn.replace(next));
        if pauses {
            // The leader must learn of the pause before it gets this batch's credit back.
            self.listeners.notify(self.tp, ProgressChangeKind::Durable);
        }
    }

    /// Returns the limit of the log directory if this follower is waiting for its turn there.
    pub(super) fn awaited_write_limit(&self) -> Option<u64> {
        if !self.follower_turn.is_queued.load(Ordering::Acquire) {
            return None;
        }
        if let Some(copy) = self.move_between_disks() {
            // This ends the pace of a move that has stopped copying.
            self.shared.catch_up_paces.limiter(copy);
        }
        let ticket = self.follower_turn.ticket.lock();
        let waiting = ticket.as_ref().filter(|ticket| !ticket.poll());
        waiting.map(WriteTicket::limit)
    }
}

/// The producers on a busy disk get equal shares, to however many partitions they write. A producer is known by its task, because
/// each connection has one.
fn produced(log: &Log, request: TurnRequest<'_>) -> PendingWrite {
    PendingWrite {
        writer: FixedState::default().hash_one(tokio::task::try_id()) as usize,
        ..log.pending_write(WriterKind::Producer, request.bytes)
    }
}

/// A partition that is being copied has a backlog, so it is not light however small the write is.
fn heavy(mut write: PendingWrite) -> PendingWrite {
    write.log_unsynced = u64::MAX;
    write
}
