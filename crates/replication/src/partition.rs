//! One replica of one partition: connects the [`PartitionState`] state machine to its [`Log`].
//!
//! ```text
//!  requests, streams            serial executor (disk threads)            flush threads
//!  append ──────────────▶ append to the log ─┐                     ┌─ fdatasync is done
//!  follower fetch ─┐      append replicated ─┤                     │
//!  tick, ISR reply ┤      truncate, new role ┤                     │
//!                  ▼                         ▼                     ▼
//!     mutable state (one mutex, held for microseconds): cached offsets, PartitionState, waiters
//!                  │
//!                  ▼ after the mutex: produce responses, listeners, ISR proposals, flush requests
//! ```
//! Locks are taken in this order: the serial executor, the state lock (`Partition::core`), and the log's locks that are
//! not held during disk I/O. Whatever changes the log end offset or applies a role runs on the executor. The listeners, the
//! follower's turn and the repair tracker have their own locks, which are not taken under the state lock.

mod append;
mod brokers;
mod cleanup;
mod confirmation;
mod damage;
mod delete;
mod delivery_delay;
mod disk_space;
mod divergence;
mod last_batch;
mod lead;
mod mirror;
mod missed_markers;
mod offsets;
mod panics;
mod pending;
mod prefetch;
mod read;
mod read_guard;
mod remote_read;
mod replicate;
mod role;
mod saved_high_watermark;
mod staged;
mod status;
mod table_hold;
mod tail;
mod throttling;
mod tiered;
mod tiered_follower;
mod tiered_mirror;
mod traffic;
mod transactions;
mod turns;

use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};
use std::sync::{Arc, Weak};

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use protocol::{LeaderEpoch, Offset, TopicName, TopicPartition};
use storage::hints::SavedHighWatermark;
use storage::{FlushFailed, FlushListener, Log, Prefetch, StorageError};

pub use append::{Acks, PendingAppendHandle, ProduceAppendRequest};
pub use confirmation::Leadership;
pub use disk_space::DiskFullError;
pub use mirror::{MirrorCommit, MirrorPosition, SavedRecords};
pub use read::{ClientReadRequest, EpochEndOffset, FetchAttempt, FetchIsolation, FetchedRecords};
pub(crate) use replicate::{ReplicatedAppendOutcome, append_following};
pub(crate) use role::RoleAssignment;
pub(crate) use status::ReplicaCounts;
pub use status::{PartitionOffsets, PartitionStatus, ReplicaRole};
pub(crate) use tail::TailCacheMemoryBudget;
pub(crate) use throttling::ThrottleConfig;
pub use tiered::{LeaderLogView, StoredRecords, TIERED_SEGMENT_BYTES, TieredOutcomes};
pub use tiered_mirror::MirrorEpochs;
pub use traffic::{TrafficCounters, TrafficCounts};
pub use transactions::EndTransaction;
pub use turns::{AppendTurn, TurnRequest};

use crate::{
    AlterIsr, EpochLookup, LogPosition, PartitionEffects, PartitionEventInputs, PartitionState,
    ProgressListener, ReplicationError, RoleError,
    change_log::log_change,
    disk::SerialExecutor,
    listeners::{ListenerSubscription, ProgressChangeKind, ProgressListeners},
    metric_names,
    repair::RepairTracker,
    shared::SharedReplicaContext,
    waiters::DueResponses,
};
use offsets::CachedOffsets;
use tail::TailCache;

/// A partition's replica on this broker.
pub struct Partition {
    tp: TopicPartition,
    topic: TopicName,
    /// A log directory move replaces it with a log that has the same contents, under the executor and the state lock.
    log: ArcSwap<Log>,
    strand: SerialExecutor,
    shared: Arc<SharedReplicaContext>,
    core: Mutex<PartitionMutableState>,
    listeners: Arc<ProgressListeners>,
    traffic: TrafficCounters,
    follower_turn: turns::FollowerTurn,
    /// See [`Partition::is_hosted`].
    is_hosted: AtomicBool,
    /// Held while the staged appends are written. Nobody waits for it.
    writing_staged: Mutex<()>,
    /// Whether a move between disks is copying the log.
    is_moving: AtomicBool,
    /// How long the latest read for a follower that is behind has waited for the disk, until it counts for that copy's pace.
    copy_queued: Mutex<std::time::Duration>,
    /// The last leader epoch in which this follower had no records below the leader's local log, or −1.
    aligned_epoch: AtomicI32,
    pub(crate) repair: RepairTracker,
    me: Weak<Self>,
}

/// Everything that the state lock guards.
struct PartitionMutableState {
    state: PartitionState,
    offsets: CachedOffsets,
    pending: pending::PendingRequests,
    tail: TailCache,
    room: disk_space::DiskStatus,
    copying: ThrottleConfig,
    saved: saved_high_watermark::SavedState,
    withheld: Option<delivery_delay::WithheldRecord>,
    /// The recovery point when pages were last evicted. Only a sync of the segment makes more of them clean.
    evicted_at: Offset,
    /// The leader epoch and the offset of the last unscheduled retention check. Such a check runs when a follower
    /// reports a log start offset above the leader's.
    retention_checked: Option<(LeaderEpoch, Offset)>,
    /// The last epoch and the first offset of the records that were last copied before a truncation.
    copied: Option<(Option<LeaderEpoch>, Offset)>,
    /// Whether the follower waits with its first fetch until it has compared its last batch with the leader's.
    is_checking_last_batch: bool,
    /// The assignment that makes this replica the leader once its log agrees with tiered storage.
    awaiting_tier: Option<Box<RoleAssignment>>,
}

/// Actions that are collected under the partition's state lock and run after it is released.
#[derive(Default)]
struct ActionsAfterUnlock {
    due: DueResponses,
    propose: Option<AlterIsr>,
    durable_moved: bool,
    moved: bool,
    high_watermark_moved: bool,
    flush: bool,
    /// Whether an append was staged, and needs a write.
    write: bool,
    /// Whether nothing changed that a follower reports to its leader, so that its replication stream is not woken.
    nothing_to_acknowledge: bool,
    /// Whether followers may learn of a new high watermark late. Only a report of durable records allows that.
    may_delay_high_watermark: bool,
}

impl std::fmt::Debug for Partition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Partition")
            .field("topic", &self.topic)
            .field("tp", &self.tp)
            .finish_non_exhaustive()
    }
}

impl EpochLookup for Log {
    fn end_offset_for_epoch(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        Self::end_offset_for_epoch(self, epoch)
    }
}

impl PartitionMutableState {
    /// Applies one event to the state, and collects the resulting actions in `after`.
    fn event(
        &mut self,
        partition: &Partition,
        after: &mut ActionsAfterUnlock,
        event: impl FnOnce(&mut PartitionState, &PartitionEventInputs<'_>) -> PartitionEffects,
    ) {
        let image = partition.shared.image.load();
        let log = self.offsets.view();
        // The log start offset may have passed the high watermark. Deleted records were committed.
        after.high_watermark_moved |= self.state.on_log_start(log.start);
        // Consumers are told of a new log start offset too.
        after.high_watermark_moved |= self.offsets.note_start(log.start);
        let facts = PartitionEventInputs {
            log,
            brokers: &brokers::PartitionBrokers {
                image: &image,
                partition,
            },
            now: partition.shared.now(),
        };
        let effects = event(&mut self.state, &facts);
        after.high_watermark_moved |= effects.high_watermark.is_some();
        after.moved |= effects.removal_bounds_changed;
        if after.high_watermark_moved {
            // A successor below the minimum ISR could not advance its high watermark, and would hide committed records.
            after.may_delay_high_watermark &= self
                .state
                .leader()
                .is_ok_and(|leader| leader.isr().committed().len() > leader.effective_min_isr());
            let high_watermark = self.state.high_watermark();
            self.pending.on_committed(high_watermark, &mut after.due);
            self.tail.forget_below(high_watermark);
            // Let the log drop its state for transactions whose markers are now committed.
            self.offsets.log().last_stable_offset(high_watermark);
        }
        if effects.fell_under_min_isr {
            self.pending.on_under_min_isr(&mut after.due);
        }
        after.propose = effects.propose_isr.or_else(|| after.propose.take());
        self.pending.release_deletions(&self.state, &facts);
    }

    /// Reads the offset up to which the log is now durable, and completes the `acks=1` requests that it covers.
    fn durable_moved(&mut self, after: &mut ActionsAfterUnlock) {
        let durable = self.offsets.advance_durable(after);
        self.pending.on_durable(durable, &mut after.due);
    }

    /// Applies the end of a flush, or of a write of staged appends.
    fn on_stored(&mut self, partition: &Partition, after: &mut ActionsAfterUnlock) {
        self.durable_moved(after);
        // A follower's high watermark does not depend on its durable offset.
        if self.state.following().is_none() {
            after.may_delay_high_watermark = true;
            self.event(partition, after, PartitionState::on_log_progress);
        }
    }

    /// Fails all waiting requests and clears the tail cache, because the replica is no longer the leader.
    fn fail_pending_requests(&mut self, why: RoleError, after: &mut ActionsAfterUnlock) {
        self.pending.fail_all(why, &mut after.due);
        self.tail.clear();
    }

    fn position(&self) -> LogPosition {
        let view = self.offsets.view();
        LogPosition {
            last_epoch: self.state.reported_last_epoch(self.offsets.last_epoch()),
            log_end: view.end,
            durable: view.durable,
            log_start: view.start,
        }
    }
}

/// Returns the leader epoch of the batch before `end`. An epoch that starts at `end` and has no records is ignored: a
/// follower that reported it would appear to have a history that it does not have.
pub(crate) fn last_epoch(log: &Log, end: Offset) -> Option<LeaderEpoch> {
    if end <= log.log_start_offset() {
        return None;
    }
    log.epoch_at(Offset(end.0 - 1))
}

impl Partition {
    /// Creates a replica without a role. `remembered` is its last saved high watermark, which may be out of date.
    pub(crate) fn new(
        tp: TopicPartition,
        topic: TopicName,
        log: Arc<Log>,
        shared: &Arc<SharedReplicaContext>,
        lag_max: std::time::Duration,
        saved: Option<SavedHighWatermark>,
    ) -> Arc<Self> {
        let remembered = saved.and_then(|saved| saved.valid_for(&log));
        let offsets = CachedOffsets::of(Arc::clone(&log));
        let mut state = PartitionState::new(shared.broker, lag_max, offsets.view(), remembered);
        state.restore_removed_below(log.removed_below());
        Arc::new_cyclic(|me| Self {
            tp,
            topic,
            strand: shared.writes.strand_for(&log).on_panic({
                let me = Weak::clone(me);
                move || panics::go_offline(&me)
            }),
            shared: Arc::clone(shared),
            core: Mutex::new(PartitionMutableState {
                state,
                offsets,
                pending: pending::PendingRequests::default(),
                tail: TailCache::new(&shared.tails),
                room: disk_space::DiskStatus::default(),
                copying: ThrottleConfig::default(),
                saved: saved_high_watermark::SavedState::new(saved, &log),
                withheld: None,
                evicted_at: Offset::ZERO,
                retention_checked: None,
                copied: None,
                is_checking_last_batch: false,
                awaiting_tier: None,
            }),
            listeners: Arc::default(),
            traffic: TrafficCounters::default(),
            follower_turn: turns::FollowerTurn::default(),
            is_hosted: AtomicBool::new(true),
            writing_staged: Mutex::default(),
            is_moving: AtomicBool::new(false),
            copy_queued: Mutex::default(),
            aligned_epoch: AtomicI32::new(-1),
            repair: RepairTracker::default(),
            me: Weak::clone(me),
            log: ArcSwap::new(log),
        })
    }

    /// Returns the topic id and the partition index.
    pub fn tp(&self) -> TopicPartition {
        self.tp
    }

    /// Returns the replica's client traffic counters, which the request handlers update.
    pub fn traffic(&self) -> &TrafficCounters {
        &self.traffic
    }

    /// The topic's name.
    pub fn topic(&self) -> &TopicName {
        &self.topic
    }

    /// Returns the replica's log. Callers outside this type must not modify it.
    pub fn log(&self) -> Arc<Log> {
        self.log.load_full()
    }

    /// Whether the replica manager still returns this replica for its partition. Once false, it stays false.
    pub(crate) fn is_hosted(&self) -> bool {
        self.is_hosted.load(Ordering::Acquire)
    }

    /// Records that the replica manager has removed or replaced this replica.
    pub(crate) fn end_hosting(&self) {
        self.is_hosted.store(false, Ordering::Release);
    }

    pub(crate) fn shared(&self) -> &Arc<SharedReplicaContext> {
        &self.shared
    }

    pub(crate) fn this(&self) -> Arc<Self> {
        self.me
            .upgrade()
            .expect("a partition lives in an Arc, and `self` keeps it alive")
    }

    /// Runs `change` under the state lock, and then the actions that it has collected.
    fn update<T>(&self, change: impl FnOnce(&mut PartitionMutableState, &mut ActionsAfterUnlock) -> T) -> T {
        let _offline_on_panic = panics::OfflineOnPanic(self);
        let mut after = ActionsAfterUnlock::default();
        let result = change(&mut self.core.lock(), &mut after);
        self.run_deferred(after);
        result
    }

    fn on_event(
        &self,
        event: impl FnOnce(&mut PartitionState, &PartitionEventInputs<'_>) -> PartitionEffects,
    ) {
        self.update(|core, after| core.event(self, after, event));
    }

    /// Returns the log end offset if the replica follows in `epoch`.
    fn follower_end(&self, epoch: LeaderEpoch) -> Result<Offset, ReplicationError> {
        let core = self.core.lock();
        core.state.check_follows(epoch)?;
        Ok(core.offsets.end())
    }

    /// Runs the actions that an event produced. It must not be called under the partition's state lock.
    fn run_deferred(&self, after: ActionsAfterUnlock) {
        for due in after.due {
            due.send();
        }
        if after.write {
            self.want_write();
        }
        if after.flush {
            crate::hand_off::schedule_flush(self.this());
        }
        let change = if after.high_watermark_moved && after.may_delay_high_watermark && !after.moved {
            Some(ProgressChangeKind::Commit)
        } else if after.high_watermark_moved {
            Some(ProgressChangeKind::HighWatermark)
        } else if after.moved {
            Some(ProgressChangeKind::Log)
        } else {
            after.durable_moved.then_some(ProgressChangeKind::Durable)
        };
        match change {
            Some(change) if after.nothing_to_acknowledge => {
                self.listeners
                    .notify_from(ProgressChangeKind::Log, self.tp, change);
            }
            Some(change) => self.listeners.notify(self.tp, change),
            None => {}
        }
        if let Some(change) = after.propose {
            self.propose(change);
        }
    }

    pub(crate) fn flusher(&self) -> &storage::Flusher {
        self.shared.logs.flusher()
    }

    /// Sends an ISR change to the controller, and applies the response when it arrives.
    fn propose(&self, change: AlterIsr) {
        let joins = self
            .core
            .lock()
            .state
            .leader()
            .is_ok_and(|leader| change.new_isr.len() > leader.isr().committed().len());
        let metric = if joins {
            metric_names::ISR_EXPANDS
        } else {
            metric_names::ISR_SHRINKS
        };
        metrics::counter!(metric).increment(1);
        self.want_next_tick();
        log_change!(self, InSyncSet, ?change, "proposing an ISR change");
        let response = self.shared.isr_channel.propose(self.tp, change.clone());
        let partition = self.this();
        self.spawn_own_task(async move { let outcome = response.await;
            if let Err(error) = &outcome {
                log_change!(partition, InSyncSet, %error, "the ISR change was not confirmed by the controller");
            }
            partition.on_event(|state, facts| state.on_alter_isr_result(&change, outcome, facts));
        });
    }

    /// Runs the periodic work: the follower lag check, retries and time-based flushes.
    pub(crate) fn tick(&self) {
        self.storage_failed_if_dead();
        self.repair_if_damaged();
        let proposes = self.update(|core, after| {
            core.event(self, after, PartitionState::on_tick);
            // Retry a flush that ran out of disk space or file descriptors.
            after.flush = core.offsets.needs_flush() && !core.offsets.log().has_staged_appends();
            core.state.leader().is_ok_and(|leader| leader.isr().is_pending())
        });
        if proposes {
            self.want_next_tick();
        }
    }

    fn want_next_tick(&self) {
        self.shared.retrying.lock().insert(self.tp);
    }

    /// Subscribes to the changes that a follower reports to its leader, such as the durable offset, and to role changes.
    /// The listener may be notified of other changes too.
    pub fn subscribe_append(&self, listener: Arc<dyn ProgressListener>) -> ListenerSubscription {
        self.listeners.subscribe(ProgressChangeKind::Durable, listener)
    }

    /// Subscribes to the changes that a leader sends to its followers, which exclude the durable offset.
    pub(crate) fn subscribe_log(&self, listener: Arc<dyn ProgressListener>) -> ListenerSubscription {
        self.listeners.subscribe(ProgressChangeKind::Log, listener)
    }

    /// Subscribes to changes of the high watermark, the log start offset and the role, which is what a fetch needs.
    pub fn subscribe_high_watermark(&self, listener: Arc<dyn ProgressListener>) -> ListenerSubscription {
        self.listeners
            .subscribe(ProgressChangeKind::HighWatermark, listener)
    }
}

impl FlushListener for Partition {
    fn flushed(&self, result: Result<Offset, FlushFailed>) {
        self.contain_panic(|| self.on_flushed(result));
    }

    fn state(&self) -> Option<&dyn Prefetch> {
        Some(self)
    }
}

impl Partition {
    fn on_flushed(&self, result: Result<Offset, FlushFailed>) {
        if let Err(FlushFailed::Storage(error)) = &result
            && matches!(**error, StorageError::Closed { .. })
        {
            // The replica has moved away from this log. Its records are durable in the new log.
            tracing::debug!(topic = %self.topic, partition = %self.tp.partition, "ignoring a flush of a closed log");
        } else if let Err(error) = result {
            tracing::error!(topic = %self.topic, partition = %self.tp.partition, %error, "flush failed");
            self.storage_failed_if_dead();
            if matches!(&error, FlushFailed::Storage(error) if error.is_exhaustion()) {
                self.core.lock().room.on_flush(true);
                self.want_next_tick();
                // Report this to the leader, so that it does not wait for this replica.
                self.listeners.notify(self.tp, ProgressChangeKind::Log);
            }
            return;
        }
        let may_evict = self.update(|core, after| {
            after.moved |= core.room.on_flush(false);
            core.on_stored(self, after);
            let recovery_point = core.offsets.log().recovery_point();
            let follows = core.state.following().is_some();
            follows && std::mem::replace(&mut core.evicted_at, recovery_point) != recovery_point
        });
        if may_evict {
            self.evict_page_cache();
        }
    }
}
