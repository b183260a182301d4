//! The bound on a log directory's unsynced bytes, which makes writers wait instead of filling the page cache.
//!
//! Every sync waits for the bytes that are queued on its disk, so this bound keeps all syncs short. [`limit`] sizes it, and
//! [`queue`] decides who may write. The bound is cooperative: a writer asks [`WriteLimiter::admits`] before it appends, and
//! otherwise waits with a [`WriteTicket`]. The coordinators' writes are small and never ask, but they are counted too.

mod latency_trial;
mod limit;
mod queue;
#[cfg(test)]
mod tests;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering::SeqCst};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use self::limit::UnsyncedLimit;
use self::queue::{DirectoryLoad, TicketKey, WriteQueue};
pub use self::queue::{PendingWrite, WriterKind};

/// The bound of one log directory. No method blocks on the disk.
pub struct WriteLimiter {
    /// The bytes that are queued for an append, or that are appended and wait for their sync.
    unsynced: AtomicU64,
    /// The bytes of logs that acknowledge from the page cache, and for which no flush has been requested yet.
    deferred: AtomicU64,
    /// The number of such logs that have bytes without a flush request.
    unflushed_logs: AtomicU64,
    /// The bytes that replicas have copied while they were catching up or moving.
    copied: AtomicU64,
    // Copies of the state, so that a write takes no lock unless it must wait.
    limit: AtomicU64,
    promised: AtomicU64,
    first_waiting: AtomicU8,
    state: Mutex<LimiterState>,
}

struct LimiterState {
    limit: UnsyncedLimit,
    queue: WriteQueue<Waiter>,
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
    /// The total time in which at least one writer was waiting.
    pub waited: Duration,
    /// The total bytes that [`WriterKind::Copy`] has written.
    pub copied: u64,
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

impl Default for WriteLimiter {
    fn default() -> Self {
        let now = Instant::now();
        let limit = UnsyncedLimit::new(now);
        Self {
            unsynced: AtomicU64::new(0),
            deferred: AtomicU64::new(0),
            unflushed_logs: AtomicU64::new(0),
            copied: AtomicU64::new(0),
            limit: AtomicU64::new(limit.at(now)),
            promised: AtomicU64::new(0),
            first_waiting: AtomicU8::new(u8::MAX),
            state: Mutex::new(LimiterState {
                limit,
                queue: WriteQueue::default(),
                stored_at: now,
            }),
        }
    }
}

impl WriteLimiter {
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

    /// Whether the write may be appended now.
    pub fn admits(&self, write: PendingWrite) -> bool {
        let is_overtaking = self.first_waiting.load(SeqCst) <= write.kind as u8;
        self.load().admits(write, is_overtaking)
    }

    /// Whether to append replicated batches that have arrived although they are not [admitted](Self::admits). The
    /// alternative is to discard them, because keeping them in memory would hold their stream's credit.
    pub fn tolerates(&self, write: PendingWrite, was_granted: bool) -> bool {
        let is_tolerated = self.load().tolerates(write.kind, was_granted);
        if is_tolerated && !was_granted {
            self.state.lock().queue.charge(write);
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
            let key = state.queue.push(write, waiter, now);
            // A release that misses this store has already lowered the count that the grants below will read.
            self.first_waiting.fetch_min(write.kind as u8, SeqCst);
            key
        });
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

    /// Stops counting bytes that a sync has stored in `took`.
    pub fn on_stored(&self, bytes: u64, took: Duration) {
        let unsynced = self.subtract(bytes);
        self.update(|state, now| {
            state.stored_at = now;
            let has_waiting_writers = state.queue.first_waiting().is_some();
            state
                .limit
                .on_sync((bytes, took), unsynced, has_waiting_writers, now);
            state.queue.on_stored(bytes.min(unsynced), now);
        });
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

    /// Records the duration of a sync on the idle disk, which a directory that starts under load would never see.
    pub(crate) fn set_latency(&self, latency: Duration) {
        self.state.lock().limit.set_latency(latency);
    }

    /// The duration of a sync without a queue on the disk.
    pub(crate) fn latency(&self) -> Duration {
        self.state.lock().limit.latency()
    }

    /// Records that a log has begun or ceased to have bytes without a flush request.
    pub(crate) fn count_unflushed_log(&self, has_bytes: bool) {
        if has_bytes {
            self.unflushed_logs.fetch_add(1, SeqCst);
        } else {
            self.unflushed_logs.fetch_sub(1, SeqCst);
        }
    }

    /// The bytes below which a log that acknowledges from the page cache is not worth a flush.
    pub(crate) fn min_deferred_bytes(&self) -> u64 {
        limit::min_deferred_bytes(self.limit(), self.unflushed_logs.load(SeqCst))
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
            limit: state.limit.at(now),
            waited: state.queue.waited(now),
            copied: self.copied.load(SeqCst),
            since_wait: state.queue.since_wait(now),
            since_sync: now.saturating_duration_since(state.stored_at),
        })
    }

    /// Changes the state, grants the tickets that fit now, and wakes their writers after the lock is released.
    fn update<T>(&self, change: impl FnOnce(&mut LimiterState, Instant) -> T) -> T {
        let mut state = self.state.lock();
        let now = Instant::now();
        let result = change(&mut state, now);
        let load = DirectoryLoad {
            unsynced: self.unsynced.load(SeqCst),
            limit: state.limit.at(now),
        };
        let granted = state.queue.grant(load, now);
        self.limit.store(load.limit, SeqCst);
        self.promised.store(state.queue.promised(), SeqCst);
        let first = state.queue.first_waiting().map_or(u8::MAX, |kind| kind as u8);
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
        }
        self.is_granted()
    }

    /// The current limit of its directory.
    pub fn limit(&self) -> u64 {
        self.limiter.limit()
    }

    /// For how long writers have been waiting without any sync finishing.
    pub fn stalled_for(&self) -> Duration {
        let since = self.limiter.state.lock().queue.stalled_since();
        since.map_or(Duration::ZERO, |since| since.elapsed())
    }
}

impl Drop for WriteTicket {
    fn drop(&mut self) {
        // The waiter's callback is dropped after the lock is released.
        drop(
            self.limiter
                .update(|state, now| state.queue.remove(self.key, now)),
        );
    }
}
