//! The queue of a log directory's disk: a bound on its unsynced bytes, and a pace for its cold reads.
//!
//! Every sync waits for the bytes that are queued on its disk, so these two keep all syncs short. The disk's
//! [model](crate::disk_model) sizes both, and [`schedule`] decides who may go on. The bound is cooperative: a writer asks
//! [`WriteLimiter::admits`] before it appends, and otherwise waits with a [`WriteTicket`]. The coordinators' writes are small
//! and never ask, but they are counted too. A reader that needs the disk waits with a [`ReadTicket`].

#[cfg(test)]
mod closed_loop_tests;
mod fair_queue;
mod latency_check;
mod queue;
mod read_queue;
mod read_ticket;
mod schedule;
#[cfg(test)]
mod tests;

use std::fmt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use self::latency_check::ProbeOutcome;
use self::queue::{DirectoryLoad, TicketKey};
pub use self::queue::{PendingWrite, WriterKind};
pub use self::read_queue::ReaderKind;
pub use self::read_ticket::ReadTicket;
use self::schedule::DiskSchedule;
use crate::disk_model::{MIN_BOUND, MIN_REQUEST_BYTES};
use crate::fs::{disk_probe, pending_writes, volume::Volume};

/// The queue of one log directory. No method blocks on the disk.
pub struct WriteLimiter {
    logs: Arc<Volume>,
    /// The journal's volume, if it has its own.
    journal: OnceLock<Arc<Volume>>,
    /// The bytes that are queued for an append, or that are appended and wait for their sync.
    unsynced: AtomicU64,
    /// The bytes of logs that acknowledge from the page cache, and for which no flush has been requested yet.
    deferred: AtomicU64,
    /// The number of such logs that have bytes without a flush request.
    unflushed_logs: AtomicU64,
    /// The bytes that replicas have copied while they were catching up or moving.
    copied: AtomicU64,
    replicated: AtomicU64,
    // Copies of the state, so that a write takes no lock unless it must wait.
    limit: AtomicU64,
    promised: AtomicU64,
    first_waiting: AtomicU8,
    /// Whether only the smallest writes are admitted, because the latency is being measured.
    is_held: AtomicBool,
    state: Mutex<LimiterState>,
}

struct LimiterState {
    schedule: DiskSchedule<Waiter>,
    stored_at: Instant,
}

struct Waiter {
    is_granted: Arc<AtomicBool>,
    wake: Box<dyn FnOnce() + Send>,
}

/// The state of a [`WriteLimiter`], for metrics and heartbeats.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WriteLimitStatus {
    /// The bytes that count against the limit.
    pub unsynced: u64,
    /// The unsynced bytes from which heavy producers wait.
    pub limit: u64,
    /// The total time in which at least one writer was waiting while the disk was syncing.
    pub waited: Duration,
    /// The total time in which at least one cold read was waiting.
    pub readers_waited: Duration,
    /// The total bytes that [`WriterKind::Copy`] has written.
    pub copied: u64,
    /// The total bytes that replicas have received from their leaders.
    pub replicated: u64,
    /// The time since a writer last waited, if one ever has.
    pub since_wait: Option<Duration>,
    /// The time since a sync last finished.
    pub since_sync: Duration,
}

/// A waiting writer's place in the queue. Drop it when the append has started, or to leave the queue.
pub struct WriteTicket {
    limiter: Arc<WriteLimiter>,
    key: TicketKey,
    is_granted: Arc<AtomicBool>,
}

impl fmt::Debug for WriteLimiter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WriteLimiter")
            .field("load", &self.load())
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for WriteTicket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WriteTicket")
            .field("is_granted", &self.is_granted)
            .finish_non_exhaustive()
    }
}

/// A queue without a disk, whose bytes are released by [`WriteLimiter::on_paid`].
impl Default for WriteLimiter {
    fn default() -> Self {
        Self::new(Volume::detached())
    }
}

impl WriteLimiter {
    pub(crate) fn new(logs: Arc<Volume>) -> Self {
        let now = Instant::now();
        Self {
            logs,
            journal: OnceLock::new(),
            unsynced: AtomicU64::new(0),
            deferred: AtomicU64::new(0),
            unflushed_logs: AtomicU64::new(0),
            copied: AtomicU64::new(0),
            replicated: AtomicU64::new(0),
            limit: AtomicU64::new(MIN_BOUND),
            promised: AtomicU64::new(0),
            first_waiting: AtomicU8::new(u8::MAX),
            is_held: AtomicBool::new(false),
            state: Mutex::new(LimiterState {
                schedule: DiskSchedule::new(now),
                stored_at: now,
            }),
        }
    }

    pub(crate) fn logs_volume(&self) -> &Volume {
        &self.logs
    }

    /// The journal's volume, if it has its own.
    pub(crate) fn journal_volume(&self) -> Option<&Volume> {
        self.journal.get().map(Arc::as_ref)
    }

    /// Begins to model the journal's own volume.
    pub(crate) fn set_journal_folder(&self, folder: &Path) {
        self.journal.get_or_init(|| Volume::register(folder));
    }

    fn load(&self) -> DirectoryLoad {
        DirectoryLoad {
            unsynced: self.unsynced.load(SeqCst) + self.promised.load(SeqCst),
            limit: self.limit.load(SeqCst),
        }
    }

    /// The unsynced bytes from which heavy producers wait, as of the last sync.
    pub fn limit(&self) -> u64 {
        self.limit.load(SeqCst)
    }

    /// Whether writes have recently queued behind a long sync on the logs' volume.
    pub fn is_loaded(&self) -> bool {
        self.logs.model.lock().is_loaded(Instant::now())
    }

    /// Whether the write may be appended now. Ask once for each write, because a light producer's bytes are counted.
    pub fn admits(&self, write: PendingWrite) -> bool {
        let is_overtaking = self.first_waiting.load(SeqCst) <= write.kind as u8;
        let load = self.load().held_if(self.is_held.load(SeqCst));
        load.admits(write, is_overtaking, |light| {
            self.state
                .lock()
                .schedule
                .writes
                .take_light(write, light, load.limit)
        })
    }

    /// Whether to append replicated batches that have arrived although they are not [admitted](Self::admits). The
    /// alternative is to discard them, because keeping them in memory would hold their stream's credit.
    pub fn tolerates(&self, write: PendingWrite, was_granted: bool) -> bool {
        let is_tolerated = self.load().tolerates(write.kind, was_granted);
        if is_tolerated && !was_granted {
            self.state.lock().schedule.writes.charge(write);
        }
        is_tolerated
    }

    /// Queues a write that was not admitted. `wake` runs on any thread when the ticket is granted, possibly before this
    /// returns, and must be quick.
    pub fn wait(self: &Arc<Self>, write: PendingWrite, wake: impl FnOnce() + Send + 'static) -> WriteTicket {
        let is_granted = Arc::<AtomicBool>::default();
        let waiter = Waiter {
            is_granted: Arc::clone(&is_granted),
            wake: Box::new(wake),
        };
        let key = self.update(|state, now| {
            let key = state.schedule.writes.push(write, waiter, now);
            // A release that misses this store has already lowered the count that the grants below will read.
            self.first_waiting.fetch_min(write.kind as u8, SeqCst);
            key
        });
        self.check_latency_if_due();
        WriteTicket {
            limiter: Arc::clone(self),
            key,
            is_granted,
        }
    }

    /// Counts bytes against the limit.
    pub fn add(&self, bytes: u64) {
        self.unsynced.fetch_add(bytes, SeqCst);
    }

    /// Stops counting bytes that were not stored, or that are counted elsewhere now.
    pub fn remove(&self, bytes: u64) {
        self.subtract(bytes);
        if self.first_waiting.load(SeqCst) != u8::MAX {
            self.update(|_, _| ());
        }
    }

    /// Stops counting bytes that a sync has stored.
    pub(crate) fn on_stored(&self, bytes: u64) {
        let unsynced = self.subtract(bytes);
        self.update(|state, now| {
            state.stored_at = now;
            state.schedule.writes.on_stored(bytes.min(unsynced), now);
        });
    }

    /// Stops counting bytes in a queue without a disk, as if a sync had just stored them.
    pub fn on_paid(&self, bytes: u64) {
        self.logs.measure_sync(bytes, || ());
        self.on_stored(bytes);
    }

    /// Returns the earlier count.
    fn subtract(&self, bytes: u64) -> u64 {
        let less = |count: u64| Some(count.saturating_sub(bytes));
        let (Ok(earlier) | Err(earlier)) = self.unsynced.try_update(SeqCst, SeqCst, less);
        earlier
    }

    /// Records that a replica that is catching up or moving has appended `bytes`.
    pub fn on_copied(&self, bytes: u64) {
        self.copied.fetch_add(bytes, SeqCst);
    }

    /// Records that a replica has appended `bytes` from its leader.
    pub fn on_replicated(&self, bytes: u64) {
        self.replicated.fetch_add(bytes, SeqCst);
    }

    /// Starts a thread that measures the disk's latency, if writers or readers have waited long enough since the last one.
    fn check_latency_if_due(self: &Arc<Self>) {
        if !self.state.lock().schedule.check.begin_if_due(Instant::now()) {
            return;
        }
        let (limiter, thread) = (Arc::clone(self), std::thread::Builder::new());
        let check = move || {
            while limiter.probe() == ProbeOutcome::ProbeAgain {}
            limiter.update(|state, now| state.schedule.check.end(now));
        };
        let thread = thread.name("ottla-disk-probe".to_owned());
        if supervision::spawn_essential_thread(thread, "disk probe", check).is_err() {
            self.update(|state, now| state.schedule.check.end(now));
        }
    }

    /// Runs one probe of a latency check. Blocking.
    fn probe(&self) -> ProbeOutcome {
        // A disk that fails this fails the next write too.
        if pending_writes::track(|| disk_probe::touch(self.logs.root())).is_err() {
            return ProbeOutcome::Unchanged;
        }
        self.update(|state, now| {
            let unsynced = self.unsynced.load(SeqCst);
            state
                .schedule
                .on_probe(&mut self.logs.model.lock(), unsynced, now)
        })
    }

    /// Records that a log has begun or ceased to have bytes without a flush request.
    pub(crate) fn count_unflushed_log(&self, has_bytes: bool) {
        if has_bytes {
            self.unflushed_logs.fetch_add(1, SeqCst);
        } else {
            self.unflushed_logs.fetch_sub(1, SeqCst);
        }
    }

    /// The bytes below which a log that acknowledges from the page cache is not worth a flush. Smaller flushes would make a
    /// volume's limit on requests cap their throughput. Together such logs hide up to about two seconds of its work.
    pub(crate) fn min_deferred_bytes(&self) -> u64 {
        (16 * self.limit() / self.unflushed_logs.load(SeqCst).max(1)).clamp(MIN_REQUEST_BYTES, 256 << 10)
    }

    /// Replaces a log's part of the deferred bytes, and returns whether all of them together are worth a flush.
    pub(crate) fn set_deferred(&self, before: u64, now: u64) -> bool {
        let change = now.wrapping_sub(before);
        self.deferred.fetch_add(change, SeqCst).wrapping_add(change) >= self.limit.load(SeqCst) / 2
    }

    /// Returns the current state. The limit is computed again, so that of a disk that has stopped falls to its minimum.
    pub fn status(&self) -> WriteLimitStatus {
        self.update(|state, now| WriteLimitStatus {
            unsynced: self.unsynced.load(SeqCst),
            limit: self.limit(),
            waited: state.schedule.writers_waited,
            readers_waited: state.schedule.readers_waited,
            copied: self.copied.load(SeqCst),
            replicated: self.replicated.load(SeqCst),
            since_wait: state
                .schedule
                .last_write_wait
                .map(|at| now.saturating_duration_since(at)),
            since_sync: now.saturating_duration_since(state.stored_at),
        })
    }

    /// Changes the state, grants the tickets that fit now, and wakes their writers after the lock is released.
    fn update<T>(&self, change: impl FnOnce(&mut LimiterState, Instant) -> T) -> T {
        let mut state = self.state.lock();
        let now = Instant::now();
        let mut disk = state.schedule.view(&self.logs.model.lock(), now);
        if let Some(journal) = self.journal.get() {
            disk = disk.with_journal(&journal.model.lock(), now);
        }
        self.limit.store(disk.bound, SeqCst);
        state.schedule.advance(disk, now);
        let result = change(&mut state, now);
        let load = DirectoryLoad {
            unsynced: self.unsynced.load(SeqCst),
            limit: disk.bound,
        };
        let schedule = &mut state.schedule;
        let granted = schedule.grant(load, now);
        self.is_held.store(schedule.check.holds(now), SeqCst);
        self.promised.store(schedule.writes.promised(), SeqCst);
        let first = schedule.writes.first_waiting().map_or(u8::MAX, |kind| kind as u8);
        self.first_waiting.store(first, SeqCst);
        drop(state);
        for waiter in granted {
            waiter.is_granted.store(true, SeqCst);
            (waiter.wake)();
        }
        result
    }
}

impl WriteTicket {
    /// How often a waiting writer must call [`Self::poll`]. Nothing else takes back the room of a granted ticket whose
    /// writer does not append.
    pub const POLL_INTERVAL: Duration = Duration::from_millis(100);

    /// Whether the writer may append.
    pub fn is_granted(&self) -> bool {
        self.is_granted.load(SeqCst)
    }

    /// Like [`Self::is_granted`], after granting the tickets that fit.
    pub fn poll(&self) -> bool {
        if !self.is_granted() {
            self.limiter.update(|_, _| ());
            self.limiter.check_latency_if_due();
        }
        self.is_granted()
    }

    /// The current limit of its directory.
    pub fn limit(&self) -> u64 {
        self.limiter.limit()
    }

    /// For how long writers have been waiting without any sync finishing.
    pub fn stalled_for(&self) -> Duration {
        let since = self.limiter.state.lock().schedule.writes.stalled_since();
        since.map_or(Duration::ZERO, |since| since.elapsed())
    }
}

impl Drop for WriteTicket {
    fn drop(&mut self) {
        // The waiter's callback is dropped after the lock is released.
        drop(
            self.limiter
                .update(|state, _| state.schedule.writes.remove(self.key)),
        );
    }
}
