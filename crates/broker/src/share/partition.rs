//! One share group's window in one leader epoch of a partition: its life cycle, and the wait for its writes.

use std::sync::{Arc, LazyLock, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use protocol::grpc::v1::{
    RedriveGivenUpRequest, RedriveGivenUpResponse, ShareWindowOperation, ShareWindowStatus, ShareWindowWrite,
    StoredShareWindow,
};
use protocol::{ErrorCode, LeaderEpoch};
use replication::{FetchIsolation, ListenerSubscription, Partition, PartitionOffsets, PartitionReadError};
use tokio::sync::watch;

use super::acknowledgements::{AcknowledgeType, Acknowledgement, ShareError};
use super::delivery::CachedRead;
use super::group::ShareGroup;
use super::waiters::WaiterQueue;
use super::window::{ClockReading, DeadLetterRange, DeliveryRules, ShareWindow};
use crate::metric_names;

/// How long a window that nobody uses is kept while it loads, so that the start offset of a consumer that has already
/// left is still stored.
const LOAD_TIMEOUT: Duration = Duration::from_secs(60);

static ACKNOWLEDGED: LazyLock<[metrics::Counter; 5]> = LazyLock::new(|| {
    AcknowledgeType::ALL
        .map(|kind| metrics::counter!(metric_names::SHARE_ACKNOWLEDGEMENTS, "type" => kind.name()))
});

/// A share group's window in a partition that this broker leads. It is closed for good when the leader epoch ends or the
/// coordinator fences it.
pub(crate) struct SharePartition {
    this: Weak<Self>,
    pub(crate) group: Arc<ShareGroup>,
    pub(crate) replica: Arc<Partition>,
    pub(crate) leader_epoch: LeaderEpoch,
    /// The log's offsets when the first fetch arrived. `latest` refers to them, however long the coordinator takes.
    pub(crate) opened_offsets: PartitionOffsets,
    pub(crate) opened: Instant,
    pub(super) state: Mutex<SharePartitionState>,
    /// The latest version of the window that the coordinator has committed, or why the partition is closed.
    stored: watch::Sender<Result<u64, ErrorCode>>,
    pub(super) waiters: Arc<WaiterQueue>,
    /// Held during a read of the log, so that concurrent fetches share it.
    pub(super) reading: tokio::sync::Mutex<()>,
    _subscription: ListenerSubscription,
}

impl std::fmt::Debug for SharePartition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "SharePartition({:?}, {:?})",
            self.group.id(),
            self.replica.tp()
        )
    }
}

#[derive(Debug, Default)]
pub(super) struct SharePartitionState {
    /// `None` until the window is loaded, and after it is closed.
    pub(super) window: Option<ShareWindow>,
    /// The coordinator's epoch for this window, once it is loaded.
    state_epoch: i64,
    is_queued: bool,
    /// The highest version that a fetch waits for. Its write wakes all fetches.
    awaited_version: u64,
    /// The last read at the end of the window, and whether a fetch has used it since the last sweep.
    pub(super) cache: Option<(Arc<CachedRead>, bool)>,
    dead_letter_error: String,
}

impl SharePartition {
    /// Creates the partition and queues the load of its window.
    pub(super) fn open(
        group: Arc<ShareGroup>,
        replica: Arc<Partition>,
        leader_epoch: LeaderEpoch,
    ) -> Arc<Self> {
        let waiters = Arc::<WaiterQueue>::default();
        let partition = Arc::new_cyclic(|this| Self {
            this: Weak::clone(this),
            _subscription: replica.subscribe_high_watermark(Arc::clone(&waiters) as _),
            opened_offsets: replica.offsets(),
            opened: Instant::now(),
            group,
            replica,
            leader_epoch,
            state: Mutex::default(),
            stored: watch::Sender::new(Ok(0)),
            waiters,
            reading: tokio::sync::Mutex::default(),
        });
        partition.queue_sync();
        partition
    }

    /// The committed version of the window, or the error for clients if the partition is closed.
    pub(super) fn stored_version(&self) -> Result<u64, ErrorCode> {
        *self.stored.borrow()
    }

    /// The offset below which consumers see records, or `None` while a new leader does not know it. Closes the partition
    /// if its leader epoch has ended.
    pub(super) fn visible_end(&self, isolation: FetchIsolation) -> Result<Option<i64>, ErrorCode> {
        self.stored_version()?;
        match self.replica.latest(Some(self.leader_epoch), isolation) {
            Ok((end, _)) => Ok(Some(end.get())),
            Err(PartitionReadError::NotAvailable) => Ok(None),
            Err(_) => {
                self.close(ErrorCode::NotLeaderOrFollower);
                Err(ErrorCode::NotLeaderOrFollower)
            }
        }
    }

    /// Returns an error if the partition is closed, or must be because its leader epoch has ended.
    pub(crate) fn check_open(&self) -> Result<(), ErrorCode> {
        self.visible_end(FetchIsolation::ReadUncommitted).map(|_| ())
    }

    /// Drops the window. Waiting fetches and acknowledgements get `error`.
    pub(crate) fn close(&self, error: ErrorCode) {
        let mut state = self.state.lock();
        self.stored.send_modify(|stored| *stored = stored.and(Err(error)));
        (state.window, state.cache) = (None, None);
        drop(state);
        self.waiters.wake_all();
    }

    /// Changes the window, if it is loaded, and notifies the tasks and fetches that the change concerns.
    fn update<T>(&self, change: impl FnOnce(&mut ShareWindow, DeliveryRules) -> T) -> Option<T> {
        let rules = self.group.settings.current().rules;
        let mut state = self.state.lock();
        let window = state.window.as_mut()?;
        let (version, next) = (window.version(), window.next_offset(0, rules));
        let result = change(window, rules);
        if window.version() != version {
            if window.next_offset(0, rules) != next {
                self.waiters.wake_first();
            }
            if window.dead_letters().next().is_some() {
                self.group.dead_letters_due.notify_one();
            }
            self.queue_locked(&mut state);
        }
        Some(result)
    }

    /// Queues the load or the write of the window, also after a failed attempt.
    pub(crate) fn queue_sync(&self) {
        self.queue_locked(&mut self.state.lock());
    }

    pub(super) fn queue_locked(&self, state: &mut SharePartitionState) {
        if !std::mem::replace(&mut state.is_queued, true) {
            self.group.queue_sync(Weak::clone(&self.this));
        }
    }

    /// The request for the coordinator of a partition that was queued: a load, or a write of the current window.
    pub(crate) fn sync_operation(&self) -> Option<ShareWindowOperation> {
        let mut state = self.state.lock();
        state.is_queued = false;
        self.stored_version().ok()?;
        let tp = self.replica.tp();
        Some(ShareWindowOperation {
            topic_id: Bytes::copy_from_slice(tp.topic_id.0.as_bytes()),
            partition: tp.partition.get(),
            leader_epoch: self.leader_epoch.get(),
            write: state.window.as_ref().map(|window| ShareWindowWrite {
                state_epoch: state.state_epoch,
                sequence: window.version() as i64,
                window: Some(window.stored()),
            }),
        })
    }

    /// Installs the window after a load. Nothing is delivered until it has been stored, so a start offset that was just
    /// chosen is never chosen again.
    pub(crate) fn loaded(&self, state_epoch: i64, stored: &StoredShareWindow, wall_ms: i64) {
        let (rules, log_end) = (
            self.group.settings.current().rules,
            self.replica.offsets().log_end,
        );
        // The log end offset is valid only in this leader epoch, so the check comes second.
        let is_leader = self.check_open().is_ok();
        let mut state = self.state.lock();
        if is_leader && self.stored_version().is_ok() {
            let now = ClockReading {
                instant: Instant::now(),
                wall_ms,
            };
            state.window = Some(ShareWindow::restore(stored, log_end.get(), rules, now));
            state.state_epoch = state_epoch;
            self.queue_locked(&mut state);
            self.group.dead_letters_due.notify_one();
        }
    }

    /// Records that the coordinator has committed a version of the window.
    pub(crate) fn committed(&self, version: u64) {
        let mut previous = 0;
        self.stored.send_modify(|stored| {
            if let Ok(stored) = stored {
                previous = std::mem::replace(stored, version.max(*stored));
            }
        });
        if previous < self.state.lock().awaited_version {
            self.waiters.wake_all();
        }
    }

    /// Returns the version that must be committed before a session that adds this partition gets records. The write is
    /// rejected if the group's offsets have been reset or deleted since the window was loaded.
    pub(crate) fn revalidate(&self) -> u64 {
        let version = self.update(|window, _| window.touch()).unwrap_or(1);
        let mut state = self.state.lock();
        state.awaited_version = state.awaited_version.max(version);
        version
    }

    /// Applies acknowledgements in memory. They are confirmed once the returned version is committed.
    pub(crate) fn acknowledge(&self, member: &str, ranges: &[Acknowledgement]) -> Result<u64, ShareError> {
        self.check_open()?;
        let applied = self.update(|window, rules| {
            let start = window.start();
            window.acknowledge(member, ranges, rules, Instant::now())?;
            for range in ranges.iter().filter(|range| range.last >= start) {
                ACKNOWLEDGED[range.kind as usize].increment(range.last.abs_diff(range.first.max(start)) + 1);
            }
            // A repeated acknowledgement changes nothing, but the first one may not be committed yet.
            let only_renews = ranges.iter().all(|range| range.kind == AcknowledgeType::Renew);
            Ok::<_, ShareError>(if only_renews { 0 } else { window.version() })
        });
        applied.unwrap_or_else(|| Err(no_locks()))
    }

    /// The first offset that is locked or may still be delivered.
    pub(crate) fn first_skippable(&self) -> Result<i64, ErrorCode> {
        let first = self.update(|window, _| window.first_skippable());
        first.ok_or(ErrorCode::NotLeaderOrFollower)
    }

    /// Skips a record, or only checks that it can be skipped. Returns the version that must be committed.
    pub(crate) fn skip(&self, offset: i64, execute: bool) -> Result<u64, ShareError> {
        let skipped = self.update(|window, rules| {
            if execute {
                window.skip(offset, rules).map(|()| window.version())
            } else {
                window.check_skip(offset, rules).map(|_| 0)
            }
        });
        skipped
            .ok_or(ErrorCode::NotLeaderOrFollower)?
            .map_err(ShareError::invalid_request)
    }

    /// Returns given-up records to the group, or only counts them. The result holds once the version is committed.
    pub(crate) fn redrive(
        &self,
        request: &RedriveGivenUpRequest,
    ) -> Result<(RedriveGivenUpResponse, u64), ErrorCode> {
        let log_start = self.replica.offsets().log_start.get();
        let redriven = self.update(|window, _| {
            window.skip_deleted(log_start, Instant::now());
            (window.redrive(request), window.version())
        });
        redriven.ok_or(ErrorCode::NotLeaderOrFollower)
    }

    /// Waits until the coordinator has committed `version` or a later one.
    pub(crate) async fn until_committed(&self, version: u64) -> Result<(), ErrorCode> {
        let mut stored = self.stored.subscribe();
        let reached = stored
            .wait_for(|stored| !stored.is_ok_and(|stored| stored < version))
            .await;
        reached.map_or(Err(ErrorCode::NotLeaderOrFollower), |stored| stored.map(|_| ()))
    }

    pub(super) fn release_member(&self, member: &str) {
        self.update(|window, rules| window.release_member(member, rules, Instant::now()));
    }

    pub(super) fn has_locks_of(&self, member: &str) -> bool {
        let state = self.state.lock();
        state
            .window
            .as_ref()
            .is_some_and(|window| window.has_locks_of(member))
    }

    /// Expires locks and backoffs, and frees a cached read that is not in use.
    pub(super) fn sweep(&self, now: Instant) {
        self.update(|window, rules| window.end_backoffs(rules, Instant::now()));
        if let Some(expired @ 1..) = self.update(|window, rules| window.expire_locks(rules, now)) {
            metrics::counter!(metric_names::SHARE_EXPIRED_LOCKS).increment(expired as u64);
        }
        let mut state = self.state.lock();
        state.cache.take_if(|(_, was_used)| !std::mem::take(was_used));
    }

    /// Whether dropping the window would lose nothing.
    pub(super) fn is_idle(&self) -> bool {
        let state = self.state.lock();
        match &state.window {
            Some(window) => !window.is_busy() && self.stored_version() == Ok(window.version()),
            None => self.is_load_overdue(),
        }
    }

    /// Whether the partition is old enough to be dropped before its window is loaded.
    pub(crate) fn is_load_overdue(&self) -> bool {
        self.opened.elapsed() > LOAD_TIMEOUT
    }

    /// The records that wait for the dead-letter topic, and the version of the window that must be committed first. After a
    /// failure that is a new version, whose write detects a reset or a deletion of the group.
    pub(crate) fn dead_letters(&self) -> Option<(Vec<DeadLetterRange>, u64)> {
        let has_failed = !self.state.lock().dead_letter_error.is_empty();
        self.update(|window, _| {
            let ranges: Vec<_> = window.dead_letters().collect();
            (!ranges.is_empty()).then(|| {
                (
                    ranges,
                    if has_failed {
                        window.touch()
                    } else {
                        window.version()
                    },
                )
            })
        })?
    }

    /// Finishes records that are in the dead-letter topic, or that no longer have one.
    pub(crate) fn dead_letters_written(&self, written: &[DeadLetterRange]) {
        self.update(|window, rules| {
            if rules.has_dead_letters {
                window.archive(written);
            } else {
                window.give_up_dead_letters(written, Instant::now());
            }
        });
        self.state.lock().dead_letter_error.clear();
    }

    /// Records why dead letters cannot be written. Returns whether the reason is new.
    pub(crate) fn dead_letters_failed(&self, error: &str) -> bool {
        std::mem::replace(&mut self.state.lock().dead_letter_error, error.to_owned()) != error
    }

    pub(super) fn status(&self) -> Option<ShareWindowStatus> {
        let (rules, tp) = (self.group.settings.current().rules, self.replica.tp());
        let state = self.state.lock();
        Some(ShareWindowStatus {
            topic_id: Bytes::copy_from_slice(tp.topic_id.0.as_bytes()),
            partition: tp.partition.get(),
            dead_letter_error: state.dead_letter_error.clone(),
            ..state.window.as_ref()?.status(rules, Instant::now())
        })
    }
}

/// The error for an acknowledgement in a partition whose window is not loaded.
pub(super) fn no_locks() -> ShareError {
    ShareError::new(
        ErrorCode::InvalidRecordState,
        "this leader has no locks in the partition; unfinished records will be delivered again",
    )
}
