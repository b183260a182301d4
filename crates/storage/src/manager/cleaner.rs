//! The cleaner threads. Each picks the dirtiest log that no other thread is cleaning, compacts it and records its
//! progress.
//!
//! A log with unreadable batches, or one that makes a cleaner panic, is counted as uncleanable and skipped until it is
//! truncated, rebuilt or reopened. After any other error, the log is retried after all other logs.

use std::{
    any::Any,
    collections::{BTreeMap, HashMap, HashSet},
    io,
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicBool, Ordering},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use arc_swap::ArcSwap;
use memory_budget::Share;
use metadata::configs::CleanerSettings;
use parking_lot::Mutex;
use protocol::TopicPartition;

use super::{
    LogManager,
    background::{BackgroundThreadWakeSignal, CleanupBounds, CleanupBoundsLookup},
};
use crate::{
    compaction::{DirtyStats, IoThrottler},
    error::StorageError,
    flush::join_all,
    log::{CompactError, CompactionRunOptions, Log},
    metric_names,
};

/// The cleaners' nice value. Clients have priority, but on a busy machine a cleaner still gets a tenth of a thread's
/// share.
const NICENESS: i32 = 10;

/// The minimum buffer size, regardless of the configuration.
const BUFFER_MIN: u64 = 4096;
/// The minimum interval at which an idle cleaner thread checks for work.
const BACKOFF_MIN: Duration = Duration::from_millis(10);
/// How long a log has the lowest priority after a failed compaction.
const POSTPONED_FOR: Duration = Duration::from_secs(60);

/// The cleaner threads and their shared state.
pub(super) struct CleanerThreads {
    config: ArcSwap<CleanerSettings>,
    throttle: IoThrottler,
    signal: Arc<BackgroundThreadWakeSignal>,
    /// Interrupts the compactions in progress.
    stopping: AtomicBool,
    state: Mutex<CleanerState>,
    threads: Mutex<BTreeMap<usize, JoinHandle<()>>>,
    bounds: OnceLock<Arc<CleanupBoundsLookup>>,
}

#[derive(Debug)]
struct CleanerState {
    /// Logs that are being cleaned.
    busy: HashSet<TopicPartition>,
    /// Logs that cannot be cleaned, and why.
    uncleanable: HashMap<TopicPartition, (LogRefAndTruncationCount, String)>,
    /// The logs whose compaction has failed, with the time until which other logs take precedence.
    postponed: HashMap<TopicPartition, (LogRefAndTruncationCount, Instant)>,
    last_run: Instant,
}

/// Identifies one open log and its truncation count, so that a recorded compaction failure does not carry over to a
/// replacement log or past a truncation.
#[derive(Clone, Debug)]
struct LogRefAndTruncationCount {
    log: Weak<Log>,
    generation: u64,
}

impl LogRefAndTruncationCount {
    fn of(log: &Arc<Log>) -> Self {
        Self {
            log: Arc::downgrade(log),
            generation: log.rewrite_count(),
        }
    }

    fn is(&self, log: &Arc<Log>) -> bool {
        Weak::as_ptr(&self.log) == Arc::as_ptr(log) && self.generation == log.rewrite_count()
    }
}

impl CleanerState {
    fn may_clean(&self, partition: &TopicPartition, log: &Arc<Log>) -> bool {
        let cleanable = self
            .uncleanable
            .get(partition)
            .is_none_or(|(subject, _)| !subject.is(log));
        let due = |(subject, until): &(LogRefAndTruncationCount, Instant)| {
            !subject.is(log) || *until <= Instant::now()
        };
        !self.busy.contains(partition) && cleanable && self.postponed.get(partition).is_none_or(due)
    }
}

/// A log that is to be compacted now.
struct CompactionJob {
    partition: TopicPartition,
    log: Arc<Log>,
    subject: LogRefAndTruncationCount,
    dirtiness: DirtyStats,
}

impl CleanerThreads {
    pub(super) fn new(config: CleanerSettings) -> Self {
        Self {
            throttle: IoThrottler::new(config.max_bytes_per_second),
            config: ArcSwap::from_pointee(config),
            signal: Arc::default(),
            stopping: AtomicBool::new(false),
            state: Mutex::new(CleanerState {
                busy: HashSet::new(),
                uncleanable: HashMap::new(),
                postponed: HashMap::new(),
                last_run: Instant::now(),
            }),
            threads: Mutex::default(),
            bounds: OnceLock::new(),
        }
    }

    /// How many threads there are.
    #[cfg(test)]
    pub(super) fn threads(&self) -> usize {
        self.threads.lock().len()
    }

    /// How many logs are being compacted.
    #[cfg(test)]
    pub(super) fn busy(&self) -> usize {
        self.state.lock().busy.len()
    }

    /// Stops and joins the threads, aborting any running compaction.
    pub(super) fn stop(&self) {
        self.stopping.store(true, Ordering::Release);
        self.signal.stop();
        let threads = std::mem::take(&mut *self.threads.lock());
        join_all(threads.into_values());
    }
}

impl Drop for CleanerThreads {
    fn drop(&mut self) {
        self.stop();
    }
}

impl LogManager {
    /// Applies new compaction settings immediately, starting or stopping threads as needed. A running compaction keeps
    /// its old settings, except for the rate limit.
    pub fn set_cleaner_config(self: &Arc<Self>, config: CleanerSettings) -> io::Result<()> {
        if **self.cleaners.config.load() == config {
            return Ok(());
        }
        self.cleaners.throttle.set_rate(config.max_bytes_per_second);
        self.cleaners.config.store(Arc::new(config));
        self.cleaners.signal.wake();
        self.spawn_cleaners()
    }

    /// Partitions that cannot be compacted, with the reason.
    pub fn uncleanable(&self) -> Vec<(TopicPartition, String)> {
        let state = self.cleaners.state.lock();
        let uncleanable = state.uncleanable.iter();
        uncleanable
            .map(|(&partition, (_, reason))| (partition, reason.clone()))
            .collect()
    }

    pub(super) fn start_cleaners(self: &Arc<Self>, bounds: Arc<CleanupBoundsLookup>) -> io::Result<()> {
        let _ = self.cleaners.bounds.set(bounds);
        self.spawn_cleaners()
    }

    /// Starts any missing cleaner threads, once the callback that supplies each log's compaction limits has been set.
    fn spawn_cleaners(self: &Arc<Self>) -> io::Result<()> {
        let mut threads = self.cleaners.threads.lock();
        let config = self.cleaners.config.load();
        if self.cleaners.bounds.get().is_none()
            || !config.enabled
            || self.cleaners.stopping.load(Ordering::Acquire)
        {
            return Ok(());
        }
        for index in 0..config.threads {
            if threads.contains_key(&index) {
                continue;
            }
            let (manager, signal) = (Arc::downgrade(self), Arc::clone(&self.cleaners.signal));
            let thread = supervision::spawn_essential_thread(
                thread::Builder::new().name(format!("ottla-log-cleaner-{index}")),
                "log cleaner",
                move || {
                    crate::os::add_thread_niceness(NICENESS);
                    run(&manager, &signal, index);
                },
            )?;
            threads.insert(index, thread);
        }
        Ok(())
    }

    /// Whether thread `index` must stop. If so, it is removed from the thread list.
    fn retire_cleaner(&self, index: usize) -> bool {
        let mut threads = self.cleaners.threads.lock();
        let config = self.cleaners.config.load();
        let retired = !config.enabled || index >= config.threads;
        if retired {
            threads.remove(&index);
        }
        retired
    }

    /// Compacts the dirtiest log that is due, if there is one. Returns whether there was.
    pub(super) fn clean_dirtiest(&self, bounds: &CleanupBoundsLookup) -> bool {
        self.cleaners.state.lock().last_run = Instant::now();
        // Compaction also deletes by age: tombstones and the records that they delete.
        let Some(now_ms) = self.config.deletion_clock.now_ms() else {
            return false;
        };
        let Some(chosen) = self.take_dirtiest(now_ms, bounds) else {
            return false;
        };
        let cleaned = caught(|| self.clean(&chosen.log, &chosen.dirtiness, now_ms));
        if let Err(CompactError::Panicked(_)) = cleaned {
            // The cleaning did not remove its own files. This thread still has the log reserved.
            chosen.log.remove_unfinished();
        }
        self.cleaners.state.lock().busy.remove(&chosen.partition);
        if let Err(error) = cleaned {
            self.put_off(chosen.partition, &chosen.log, chosen.subject, &error);
        }
        true
    }

    /// Handles a failure to compact a log or to compute its dirtiness.
    fn put_off(
        &self,
        partition: TopicPartition,
        log: &Arc<Log>,
        subject: LogRefAndTruncationCount,
        error: &CompactError,
    ) {
        let dir = log.dir();
        let mut state = self.cleaners.state.lock();
        match error {
            // The log was truncated or is closing, or has already reported its own failure.
            CompactError::Interrupted
            | CompactError::Storage(StorageError::Closed { .. } | StorageError::Failed { .. }) => {
                tracing::debug!(log = %dir.display(), %error, "compaction was interrupted");
            }
            CompactError::Storage(StorageError::Damaged { .. }) => {
                // Finding the damage has changed the log's count, and so will its repair.
                let subject = LogRefAndTruncationCount::of(log);
                if log.check_undamaged().is_err() {
                    state.uncleanable.insert(partition, (subject, error.to_string()));
                }
            }
            CompactError::Storage(StorageError::Corrupt { .. })
            | CompactError::Records { .. }
            | CompactError::Panicked(_) => {
                if matches!(error, CompactError::Panicked(_)) {
                    metrics::counter!(metric_names::CLEANER_PANICS_TOTAL).increment(1);
                }
                tracing::error!(log = %dir.display(), %error,
                    "log cannot be compacted; skipping it until it is rebuilt or the broker restarts");
                state.uncleanable.insert(partition, (subject, error.to_string()));
            }
            CompactError::Storage(_) => {
                tracing::warn!(log = %dir.display(), %error, "compaction failed and will be retried");
                let until = Instant::now() + POSTPONED_FOR;
                state.postponed.insert(partition, (subject, until));
            }
        }
    }

    /// Reserves the dirtiest log that is due for the calling thread.
    fn take_dirtiest(&self, now_ms: i64, bounds: &CleanupBoundsLookup) -> Option<CompactionJob> {
        let (mut dirtiest, mut largest): (Option<CompactionJob>, _) = (None, 0.0_f64);
        for (partition, log) in self.logs() {
            if !log.config().compact || log.has_failed() || self.is_moving(partition) {
                continue;
            }
            // Capture the identity first, so that any failure is attributed to the log's current state.
            let subject = LogRefAndTruncationCount::of(&log);
            let may_clean = self.cleaners.state.lock().may_clean(&partition, &log);
            let dirtiness = match caught(|| dirtiness_of(&log, now_ms, bounds(partition))) {
                Ok(Some(dirtiness)) => dirtiness,
                Ok(None) => continue,
                Err(error) => {
                    // Otherwise the failure has already been reported.
                    if may_clean {
                        self.put_off(partition, &log, subject, &error);
                    }
                    continue;
                }
            };
            largest = largest.max(dirtiness.ratio());
            let dirtier = |other: &CompactionJob| dirtiness.ratio() > other.dirtiness.ratio();
            if may_clean && dirtiness.is_due(&log.config()) && dirtiest.as_ref().is_none_or(dirtier) {
                dirtiest = Some(CompactionJob {
                    partition,
                    log,
                    subject,
                    dirtiness,
                });
            }
        }
        let mut state = self.cleaners.state.lock();
        let hosted = |partition: &TopicPartition, subject: &LogRefAndTruncationCount| {
            let log = self.get(*partition);
            log.is_some_and(|log| subject.is(&log))
        };
        state
            .uncleanable
            .retain(|partition, (subject, _)| hosted(partition, subject));
        let now = Instant::now();
        state
            .postponed
            .retain(|partition, (subject, until)| *until > now && hosted(partition, subject));
        metrics::gauge!(metric_names::CLEANER_MAX_DIRTY_RATIO).set(largest);
        metrics::gauge!(metric_names::CLEANER_UNCLEANABLE_PARTITIONS).set(state.uncleanable.len() as f64);
        // Another thread may have taken it in between.
        dirtiest.filter(|chosen| state.busy.insert(chosen.partition))
    }

    fn clean(&self, log: &Log, dirtiness: &DirtyStats, now_ms: i64) -> Result<(), CompactError> {
        let started = Instant::now();
        let config = self.cleaners.config.load();
        let share = |bytes: u64| bytes / config.threads.max(1) as u64;
        let resources = CompactionRunOptions {
            map_bytes: config.map_bytes(Share::Cleaner.bytes()),
            load_factor: config.load_factor,
            // Half of it for reading.
            io_buffer: (share(config.io_buffer_bytes) / 2).max(BUFFER_MIN),
            throttle: &self.cleaners.throttle,
            tombstones_from_ms: self.config.deletion_clock.cluster_ms(),
            stopping: &self.cleaners.stopping,
        };
        let done = log.compact(dirtiness, now_ms, &resources)?;
        metrics::counter!(metric_names::CLEANER_READ_BYTES_TOTAL).increment(done.bytes_read);
        metrics::counter!(metric_names::CLEANER_WRITTEN_BYTES_TOTAL).increment(done.bytes_written);
        metrics::counter!(metric_names::CLEANER_RUNS_TOTAL).increment(1);
        metrics::histogram!(metric_names::CLEANER_RUN_SECONDS).record(started.elapsed());
        tracing::info!(log = %log.dir().display(), ?done, elapsed = ?started.elapsed(), "compacted");
        if done.records_without_key > 0 {
            tracing::warn!(log = %log.dir().display(), records = done.records_without_key,
                "compaction removed records that have no key");
        }
        self.checkpoint();
        Ok(())
    }

    /// Publishes the time since a cleaner last looked for work.
    pub(super) fn report_cleaners(&self) {
        let idle = self.cleaners.state.lock().last_run.elapsed();
        metrics::gauge!(metric_names::CLEANER_SECONDS_SINCE_LAST_RUN).set(idle.as_secs_f64());
    }
}

/// How much of the log has not been compacted yet, or `None` if the offsets up to which it may be compacted are
/// unknown.
fn dirtiness_of(
    log: &Log,
    now_ms: i64,
    bounds: Option<CleanupBounds>,
) -> Result<Option<DirtyStats>, CompactError> {
    if let Err(error) = log.roll_if_due(now_ms) {
        tracing::debug!(log = %log.dir().display(), %error, "roll failed");
    }
    let Some(CleanupBounds {
        high_watermark,
        compact_below,
        removal,
        ..
    }) = bounds
    else {
        return Ok(None);
    };
    // Replicas roll at different offsets: this one's active segment may hold what another has compacted.
    if removal.wanted <= high_watermark
        && let Err(error) = log.roll_if_active_below(removal.wanted, now_ms)
    {
        tracing::debug!(log = %log.dir().display(), %error, "roll failed");
    }
    Ok(Some(log.dirtiness(
        high_watermark.min(compact_below),
        removal,
        now_ms,
    )?))
}

/// Converts a panic to an error, so that the thread survives to clean other logs. This is safe because the log is not
/// cleaned again, and its visible state changes in one step at the end of a swap.
fn caught<T>(work: impl FnOnce() -> Result<T, CompactError>) -> Result<T, CompactError> {
    supervision::catch("compaction of a log", supervision::Impact::UntilRestart, work)
        .unwrap_or_else(|payload| Err(CompactError::Panicked(message_of(&*payload))))
}

fn message_of(payload: &(dyn Any + Send)) -> String {
    let text = payload.downcast_ref::<&str>().map(|text| (*text).to_owned());
    text.or_else(|| payload.downcast_ref::<String>().cloned())
        .unwrap_or_else(|| String::from("without a message"))
}

fn run(manager: &Weak<LogManager>, signal: &BackgroundThreadWakeSignal, index: usize) {
    loop {
        let Some(manager) = manager.upgrade() else {
            return;
        };
        if manager.retire_cleaner(index) {
            return;
        }
        let Some(bounds) = manager.cleaners.bounds.get() else {
            return;
        };
        let worked = manager.clean_dirtiest(&**bounds);
        if manager.cleaners.stopping.load(Ordering::Acquire) {
            return;
        }
        let backoff = manager.cleaners.config.load().backoff.max(BACKOFF_MIN);
        // The wait must not keep the manager alive.
        drop(manager);
        if !worked && !signal.wait(Instant::now() + backoff) {
            return;
        }
    }
}
