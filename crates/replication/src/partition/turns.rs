//! Makes a partition's writers wait for their turn when they are faster than the disks.
//!
//! A producer waits before its append: for the [bound](storage::WriteLimiter) of the leader's log directory, for in-sync
//! followers that fall behind, and [for replicas that catch up](crate::catch_up_pace). A follower cannot wait with its
//! batches, because they hold the credit of a stream that other partitions share. It asks the leader to pause the
//! partition instead.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use protocol::{BrokerId, Offset, grpc::DISK_STALL_TIME};
use smallvec::SmallVec;
use storage::{PendingWrite, WriteLimiter, WriteTicket, WriterKind};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use super::Partition;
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
    has_waited: bool,
}

impl AppendTurn {
    /// Whether the writer had to wait for it.
    pub fn has_waited(&self) -> bool {
        self.has_waited
    }
}

/// The followers for which a partition's producers may have to wait.
#[derive(Default)]
struct SlowFollowers {
    is_member_lagging: bool,
    catching_up: SmallVec<[BrokerId; 2]>,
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
        let followers = self.slow_followers(request);
        let is_admitted = {
            let log = self.log.load();
            let write = log.pending_write(WriterKind::Producer, request.bytes);
            log.write_limiter().is_none_or(|limiter| limiter.admits(write)) && !self.is_paused_for(write)
        };
        if is_admitted && !followers.is_member_lagging && followers.catching_up.is_empty() {
            return Ok(AppendTurn::default());
        }
        Box::pin(self.queue_for_turn(request, &followers.catching_up)).await
    }

    /// Whether a move between disks has paused the replica. Its queued appends must not fill the directory's bound meanwhile.
    fn is_paused_for(&self, write: PendingWrite) -> bool {
        write.log_unsynced + write.bytes >= MAX_PAUSED_BYTES && self.strand.is_paused()
    }

    fn slow_followers(&self, request: TurnRequest<'_>) -> SlowFollowers {
        let core = self.core.lock();
        let Ok(leader) = core.state.leader() else {
            return SlowFollowers::default();
        };
        let high_watermark = core.state.high_watermark();
        // The uncommitted records are taken to be as large as the new ones.
        let record_bytes = (request.bytes as u64).checked_div(request.records.into());
        let uncommitted = core.offsets.end().distance_from(high_watermark);
        let is_heavy = record_bytes
            .zip(uncommitted)
            .is_some_and(|(bytes, records)| bytes.max(1).saturating_mul(records) >= LIGHT_UNCOMMITTED_BYTES);
        SlowFollowers {
            is_member_lagging: is_heavy && leader.has_overloaded_member(self.shared.now()),
            catching_up: leader.followers_behind(high_watermark).collect(),
        }
    }

    async fn queue_for_turn(
        &self,
        request: TurnRequest<'_>,
        catching_up: &[BrokerId],
    ) -> Result<AppendTurn, PartitionAppendError> {
        let (began, paces) = (Instant::now(), &self.shared.catch_up_paces);
        let mut waited_for_follower = false;
        for &follower in catching_up {
            if let Some(limiter) = paces.limiter(follower) {
                // The partition has a backlog, so it is not light however small this write is.
                let mut write = self.log.load().pending_write(WriterKind::Producer, request.bytes);
                write.log_unsynced = u64::MAX;
                let applies = || {
                    paces
                        .limiter(follower)
                        .is_some_and(|now| Arc::ptr_eq(&now, &limiter))
                };
                let ticket = self.wait_in(&limiter, write, request, applies).await?;
                waited_for_follower |= ticket.is_some();
                limiter.add(write.bytes);
            }
        }
        let ticket = loop {
            while self.slow_followers(request).is_member_lagging {
                waited_for_follower = true;
                sleep(LAG_CHECK_INTERVAL).await;
                self.check_may_wait(request)?;
            }
            let log = self.log();
            let Some(limiter) = log.write_limiter() else {
                break None;
            };
            let write = log.pending_write(WriterKind::Producer, request.bytes);
            if self.is_paused_for(write) {
                sleep(LAG_CHECK_INTERVAL).await;
                self.check_may_wait(request)?;
                continue;
            }
            let applies = || Arc::ptr_eq(&self.log.load(), &log);
            let ticket = self.wait_in(limiter, write, request, applies).await?;
            // The wait may have been long, and the replica may have moved to another disk.
            if applies() && !self.slow_followers(request).is_member_lagging {
                break ticket;
            }
        };
        if waited_for_follower {
            metrics::counter!(metric_names::FOLLOWER_WAITS).increment(1);
        }
        for &follower in catching_up {
            paces.on_written(follower, request.bytes as u64, began.elapsed());
        }
        Ok(AppendTurn {
            has_waited: waited_for_follower || ticket.is_some(),
            _ticket: ticket,
        })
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
        let ticket = self.follower_turn.replace(None);
        let was_granted = ticket.as_ref().is_some_and(WriteTicket::is_granted);
        let is_admitted = limiter.admits(write);
        if is_admitted || limiter.tolerates(write, was_granted) {
            if kind == WriterKind::Copy {
                limiter.on_copied(write.bytes);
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
                Some(limiter.wait(write, move || listeners.notify(tp, ProgressChangeKind::Durable)))
            }
        };
        drop(self.follower_turn.replace(next));
    }

    /// Returns the limit of the log directory if this follower is waiting for its turn there.
    pub(super) fn awaited_write_limit(&self) -> Option<u64> {
        if !self.follower_turn.is_queued.load(Ordering::Acquire) {
            return None;
        }
        let ticket = self.follower_turn.ticket.lock();
        let waiting = ticket.as_ref().filter(|ticket| !ticket.poll());
        waiting.map(WriteTicket::limit)
    }
}
