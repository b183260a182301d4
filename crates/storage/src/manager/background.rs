//! Background maintenance: checkpoints, scheduled flushes, retention, producer expiration and retries of offline
//! replicas.

use std::{
    io,
    sync::{Arc, Weak},
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use parking_lot::{Condvar, Mutex};
use protocol::{Offset, TopicPartition, wall_ms};

use super::{LogManager, checkpointer, directory::DataDirectory, remover};
use crate::{
    compaction::TombstoneRemovalBounds, error::StorageError, flush::NoopFlushListener, flush::join_all,
    log::Log,
};

/// The interval between checks for flushes that `flush.ms` makes due. It is the precision of that setting.
const SETTLING_INTERVAL: Duration = Duration::from_secs(1);
/// How often the sizes of all logs are added up, for a gauge that is usually read every 15 s.
const SIZES_INTERVAL: Duration = Duration::from_secs(10);
/// The maximum interval between retention checks while a disk is full.
const FULL_DISK_RETENTION_INTERVAL: Duration = Duration::from_secs(10);
/// The interval between checks that each log directory is still present and writable. It bounds how long a failed
/// directory stays online.
const PROBE_INTERVAL: Duration = Duration::from_millis(250);

/// A background thread and its stop signal.
#[derive(Debug, Default)]
pub(super) struct BackgroundThread {
    signal: Arc<BackgroundThreadWakeSignal>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

#[derive(Debug, Default)]
pub(super) struct BackgroundThreadWakeSignal {
    state: Mutex<BackgroundThreadWakeState>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct BackgroundThreadWakeState {
    stopped: bool,
    woken: bool,
}

impl BackgroundThread {
    /// Starts the thread, unless it runs.
    fn start(
        &self,
        name: &'static str,
        run: impl FnOnce(&BackgroundThreadWakeSignal) + Send + 'static,
    ) -> io::Result<()> {
        let mut thread = self.thread.lock();
        if thread.is_none() {
            let signal = Arc::clone(&self.signal);
            *thread = Some(supervision::spawn_essential_thread(
                thread::Builder::new().name(name.to_owned()),
                name,
                move || run(&signal),
            )?);
        }
        Ok(())
    }

    /// Ends the thread and waits for it.
    pub(super) fn stop(&self) {
        self.signal.stop();
        let thread = self.thread.lock().take();
        join_all(thread);
    }

    /// Wakes the thread so that it checks for work.
    pub(super) fn wake(&self) {
        self.signal.wake();
    }
}

impl Drop for BackgroundThread {
    fn drop(&mut self) {
        self.stop();
    }
}

impl BackgroundThreadWakeSignal {
    /// Ends all current and future waits.
    pub(super) fn stop(&self) {
        self.state.lock().stopped = true;
        self.changed.notify_all();
    }

    /// Ends the current waits.
    pub(super) fn wake(&self) {
        self.state.lock().woken = true;
        self.changed.notify_all();
    }

    /// Waits until `until` or until woken. Returns `false` if the thread must stop.
    pub(super) fn wait(&self, until: Instant) -> bool {
        let mut state = self.state.lock();
        while !state.stopped && !state.woken {
            if self.changed.wait_until(&mut state, until).timed_out() {
                break;
            }
        }
        state.woken = false;
        !state.stopped
    }
}

/// The next due time of each maintenance task.
#[derive(Debug)]
struct MaintenanceSchedule {
    probe: Instant,
    settling: Instant,
    sizes: Instant,
    checkpoint: Instant,
    retention: Instant,
}

/// How far retention and compaction may go in one log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CleanupBounds {
    /// The high watermark. Records at or above it are not compacted.
    pub high_watermark: Offset,
    /// The offset at or above which retention deletes nothing.
    pub delete_below: Offset,
    /// The offset at or above which compaction changes nothing, because an Iceberg table has yet to read the records.
    pub compact_below: Offset,
    /// Whether a follower's disk is full and gains space only when this log's start offset advances. That follower may
    /// stall the high watermark in the middle of a segment, so retention then also advances the log start offset within
    /// a segment.
    pub follower_lacks_room: bool,
    /// The offsets below which compaction may remove transaction markers and tombstones.
    pub removal: TombstoneRemovalBounds,
}

pub(super) type CleanupBoundsLookup = dyn Fn(TopicPartition) -> Option<CleanupBounds> + Send + Sync;

struct MaintenanceTask {
    manager: Weak<LogManager>,
    bounds: Arc<CleanupBoundsLookup>,
    schedule: MaintenanceSchedule,
}

impl LogManager {
    /// Starts the maintenance, remover, checkpoint and cleaner threads, which stop on [`LogManager::close`] or when the manager is
    /// dropped. Retention and compaction stay within a partition's `bounds`, and skip a partition without any. A second
    /// call does nothing. Fails if a thread cannot be spawned.
    pub fn background(
        self: &Arc<Self>,
        bounds: impl Fn(TopicPartition) -> Option<CleanupBounds> + Send + Sync + 'static,
    ) -> io::Result<()> {
        let now = Instant::now();
        let bounds: Arc<CleanupBoundsLookup> = Arc::new(bounds);
        let maintenance = MaintenanceTask {
            manager: Arc::downgrade(self),
            bounds: Arc::clone(&bounds),
            schedule: MaintenanceSchedule {
                probe: now,
                settling: now + SETTLING_INTERVAL,
                sizes: now,
                checkpoint: now + self.config.checkpoint_interval,
                retention: now + self.config.retention_interval,
            },
        };
        self.background
            .start("ottla-log-maintenance", |signal| maintenance.run(signal))?;
        let manager = Arc::downgrade(self);
        self.remover
            .thread
            .start("ottla-log-remover", move |signal| remover::run(&manager, signal))?;
        let changed = Arc::clone(&self.checkpointer.changed);
        self.checkpointer
            .thread
            .start("ottla-log-checkpoint", move |signal| {
                checkpointer::run(&changed, signal);
            })?;
        self.start_cleaners(bounds)
    }

    /// The time according to the majority of the cluster, in ms since 1970.
    pub fn cluster_ms(&self) -> i64 {
        self.config.deletion_clock.cluster_ms()
    }

    /// Advances the start offset of `log` to `offset` if retention has expired all records below it. `offset` must not
    /// exceed the high watermark. Blocks on the disk.
    pub fn delete_if_expired(&self, log: &Log, offset: Offset) -> Result<(), StorageError> {
        log.delete_if_expired(self.config.deletion_clock.now_ms(), offset)
    }

    /// Applies retention to `log` below `upper` now, and not at the next check. Blocks on the disk.
    pub fn delete_expired(&self, log: &Log, upper: Offset) -> Result<usize, StorageError> {
        log.delete_expired(self.config.deletion_clock.now_ms(), upper)
    }

    /// The offset up to which retention or compaction would now remove records of `log`, if that is above `kept_from`.
    /// Blocks on the disk.
    pub fn removable_end(
        &self,
        log: &Log,
        kept_from: Offset,
        high_watermark: Offset,
    ) -> Result<Option<Offset>, StorageError> {
        let now_ms = self.config.deletion_clock.now_ms();
        let mut end = log.expired_end(now_ms, kept_from, high_watermark)?;
        if let Some(now_ms) = now_ms.filter(|_| log.config().compact && kept_from < log.active_base_offset())
        {
            let dirtiness = log.dirtiness(high_watermark, TombstoneRemovalBounds::default(), now_ms)?;
            end = end.max(
                dirtiness
                    .is_due(&log.config())
                    .then_some(dirtiness.first_uncleanable),
            );
        }
        Ok(end.filter(|&end| end > kept_from))
    }

    /// Applies retention and expires idle producers.
    pub(super) fn expire(&self, bounds: &CleanupBoundsLookup) {
        let now_ms = self.config.deletion_clock.now_ms();
        self.expire_producers(bounds);
        for (partition, log) in self.logs() {
            log.contain_panic("retention", || {
            if let Some(now_ms) = now_ms
                && let Err(error) = log.roll_if_due(now_ms)
            {
                tracing::warn!(log = %log.dir().display(), %error, "roll failed");
            }
            let Some(bounds) = bounds(partition) else {
                return;
            };
            match log.delete_expired(now_ms, bounds.delete_below) {
                Ok(0) => {}
                Ok(segments) => {
                    tracing::info!(log = %log.dir().display(), segments, log_start = %log.log_start_offset(), "retention");
                }
                Err(error) => tracing::warn!(log = %log.dir().display(), %error, "retention failed"),
            }
            if bounds.follower_lacks_room
                && let Err(error) = log.delete_expired_records(now_ms, bounds.delete_below)
            {
                tracing::warn!(log = %log.dir().display(), %error, "retention failed");
            }
});
        }
    }
}

impl LogManager {
    /// Requests the flushes that are due (by `flush.ms`, by `flush.messages`, or to advance the recovery point), and
    /// passes logs with deleted segments to the file removal thread.
    fn settle(&self, now_ms: i64) {
        self.report_cleaners();
        self.report_directories();
        let replicas = self.replicas.read();
        let logs = replicas.hosted.values().map(|hosted| &hosted.log);
        let pending: Vec<_> = logs.filter(|log| log.has_pending_work()).cloned().collect();
        // Future logs are few, and the code that copies into them flushes them.
        let futures = replicas
            .futures
            .values()
            .inspect(|future| self.checkpointer.watch(&future.log));
        let mut deleting: Vec<_> = futures.map(|future| Arc::downgrade(&future.log)).collect();
        drop(replicas);
        for log in pending {
            let work = log.pending_work(now_ms);
            self.checkpointer.watch(&log);
            if work.has_deleted_segments {
                deleting.push(Arc::downgrade(&log));
            }
            if work.is_flush_due {
                self.flusher.request(log, Arc::new(NoopFlushListener));
            }
        }
        self.remover.look_at(deleting);
    }
}

impl MaintenanceTask {
    fn run(mut self, signal: &BackgroundThreadWakeSignal) {
        loop {
            let Some(manager) = self.manager.upgrade() else {
                return;
            };
            let next = self.tick(&manager, Instant::now());
            // The wait must not keep the manager alive.
            drop(manager);
            if !signal.wait(next) {
                return;
            }
        }
    }

    /// Runs the tasks that are due at `now`, and returns the next due time.
    fn tick(&mut self, manager: &LogManager, now: Instant) -> Instant {
        if self.schedule.probe <= now {
            manager.directories.iter().for_each(DataDirectory::probe);
            manager.check_journal_volume();
            manager.look_for_room();
            if !manager.full_directories().is_empty() {
                manager.expedite_removals(now);
                self.schedule.retention = self.schedule.retention.min(now + FULL_DISK_RETENTION_INTERVAL);
            }
            self.schedule.probe = next_round(now, PROBE_INTERVAL);
        }
        if self.schedule.retention <= now {
            manager.expire(&*self.bounds);
            self.schedule.retention = next_round(now, manager.config.retention_interval);
        }
        if manager.producer_expiry.lock().is_due(now) {
            manager.expire_producers(&*self.bounds);
        }
        if self.schedule.settling <= now {
            manager.settle(wall_ms());
            manager.remove_expired_copies(manager.config.deletion_clock.now_ms());
            self.schedule.settling = next_round(now, SETTLING_INTERVAL);
        }
        if self.schedule.sizes <= now {
            manager.report_sizes();
            manager.report_producers();
            self.schedule.sizes = next_round(now, SIZES_INTERVAL);
        }
        if self.schedule.checkpoint <= now {
            manager.checkpoint();
            if let Err(error) = manager.note_epoch_where_it_lacks() {
                tracing::error!(%error, "cannot write the broker epoch to the log directory");
            }
            self.schedule.checkpoint = next_round(now, manager.config.checkpoint_interval);
        }
        manager.retry_due(now);
        let MaintenanceSchedule {
            probe,
            settling,
            sizes,
            checkpoint,
            retention,
        } = self.schedule;
        let next = probe.min(settling).min(sizes).min(checkpoint).min(retention);
        manager.next_retry().map_or(next, |retry| retry.min(next))
    }
}

/// The next due time: one `interval` from now, but never immediately, because an interval of zero would spin.
fn next_round(now: Instant, interval: Duration) -> Instant {
    now + interval.max(Duration::from_millis(1))
}
