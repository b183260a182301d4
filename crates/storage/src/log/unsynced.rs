//! A log's part of its directory's [bound on unsynced bytes](crate::write_limit).
//!
//! Bytes count from the moment at which their flush is requested, so a sync that frees them is always on its way.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use super::Log;
use crate::write_limit::{PendingWrite, WriteLimiter, WriterKind};

#[derive(Debug, Default)]
pub(super) struct UnsyncedBytes {
    /// This lock is taken last, and never held during disk I/O or while writers are woken.
    marks: Mutex<ByteMarks>,
    /// What the log adds to its directory's count: the bytes that wait for a flush, and those of queued appends.
    counted: AtomicU64,
    /// The bytes without a flush request, while they are too few for one.
    hidden: AtomicU64,
}

/// Positions in the bytes that this process has appended to the log. `synced ≤ requested ≤ appended`.
#[derive(Debug, Default)]
struct ByteMarks {
    appended: u64,
    requested: u64,
    synced: u64,
    /// What the log adds to its directory's deferred bytes.
    deferred: u64,
}

/// The end of the appended bytes before a sync.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AppendedMark(u64);

/// Counts an append that waits for a disk thread against the directory's bound, until this is dropped.
#[derive(Debug)]
pub struct QueuedAppend {
    log: Arc<Log>,
    bytes: u64,
}

impl Drop for QueuedAppend {
    fn drop(&mut self) {
        self.log.unsynced.counted.fetch_sub(self.bytes, Ordering::Relaxed);
        if let Some(limiter) = self.log.write_limiter() {
            limiter.remove(self.bytes);
        }
    }
}

impl Drop for Log {
    fn drop(&mut self) {
        self.forget_unsynced();
    }
}

impl Log {
    /// Describes an append of `bytes` for the directory's [`WriteLimiter`]. Not blocking.
    pub fn pending_write(&self, kind: WriterKind, bytes: usize) -> PendingWrite {
        PendingWrite {
            kind,
            bytes: self.counted_by_append(bytes),
            writer: self.serial,
            log_unsynced: self.unsynced.counted.load(Ordering::Relaxed),
        }
    }

    /// The bytes that an append may add to the count. Many logs that fill up together must not all pass as small writes.
    fn counted_by_append(&self, bytes: usize) -> u64 {
        let (bytes, hidden) = (bytes as u64, self.unsynced.hidden.load(Ordering::Relaxed));
        let reveals =
            |limiter: &Arc<WriteLimiter>| hidden > 0 && hidden + bytes >= limiter.min_deferred_bytes();
        bytes
            + if self.write_limiter().is_some_and(reveals) {
                hidden
            } else {
                0
            }
    }

    /// Counts `bytes` that another thread will append. Not blocking.
    pub fn queue_append(self: Arc<Self>, bytes: usize) -> QueuedAppend {
        let bytes = self.counted_by_append(bytes);
        self.unsynced.counted.fetch_add(bytes, Ordering::Relaxed);
        if let Some(limiter) = self.write_limiter() {
            limiter.add(bytes);
        }
        QueuedAppend { log: self, bytes }
    }

    /// Records an append of `len` bytes, and returns whether the caller must request a flush. That is so if `needs_flush`
    /// is set, or if the directory has collected enough bytes in the page cache.
    pub(super) fn count_appended(&self, len: u64, needs_flush: bool) -> bool {
        let Some(limiter) = self.write_limiter() else {
            return needs_flush;
        };
        let marks = &mut *self.unsynced.marks.lock();
        marks.appended += len;
        if !needs_flush && !self.publish_unrequested(limiter, marks) {
            return false;
        }
        let bytes = marks.appended - std::mem::replace(&mut marks.requested, marks.appended);
        self.unsynced.counted.fetch_add(bytes, Ordering::Relaxed);
        limiter.add(bytes);
        self.publish_unrequested(limiter, marks);
        true
    }

    /// Tells the directory of the log's bytes without a flush request. Returns whether it has enough for a flush of this log.
    fn publish_unrequested(&self, limiter: &WriteLimiter, marks: &mut ByteMarks) -> bool {
        let bytes = marks.appended - marks.requested;
        let had_bytes = marks.deferred + self.unsynced.hidden.load(Ordering::Relaxed) > 0;
        if had_bytes != (bytes > 0) {
            limiter.count_unflushed_log(!had_bytes);
        } else if !had_bytes {
            return false;
        }
        let deferred = if bytes >= limiter.min_deferred_bytes() {
            bytes
        } else {
            0
        };
        self.unsynced.hidden.store(bytes - deferred, Ordering::Relaxed);
        let before = std::mem::replace(&mut marks.deferred, deferred);
        before != deferred && limiter.set_deferred(before, deferred) && deferred > 0
    }

    /// Runs a sync of `bytes` of a segment. Those that were not counted, such as the ones in the journal, count meanwhile.
    pub(super) fn while_syncing<T>(&self, bytes: u64, sync: impl FnOnce() -> T) -> T {
        let uncounted = bytes.saturating_sub(self.unsynced.counted.load(Ordering::Relaxed));
        let Some(limiter) = self.write_limiter().filter(|_| uncounted > 0) else {
            return sync();
        };
        limiter.add(uncounted);
        let result = sync();
        limiter.remove(uncounted);
        result
    }

    pub(super) fn appended_mark(&self) -> AppendedMark {
        AppendedMark(self.unsynced.marks.lock().appended)
    }

    /// Whether the log holds a part of the directory's bound for bytes that nobody waits for.
    pub(super) fn has_unawaited_bytes(&self) -> bool {
        let marks = self.unsynced.marks.lock();
        (marks.deferred > 0 || marks.requested > marks.synced)
            && self.durable_offset() >= self.log_end_offset()
    }

    /// Stops counting the bytes below `mark` for this log. Returns those that the caller must take off the directory's count.
    pub(crate) fn release_unsynced(&self, AppendedMark(mark): AppendedMark) -> u64 {
        let marks = &mut *self.unsynced.marks.lock();
        let released = mark.min(marks.requested).saturating_sub(marks.synced);
        (marks.synced, marks.requested) = (marks.synced.max(mark), marks.requested.max(mark));
        self.unsynced.counted.fetch_sub(released, Ordering::Relaxed);
        if let Some(limiter) = self.write_limiter() {
            self.publish_unrequested(limiter, marks);
        }
        released
    }

    /// Records that a flush has synced the bytes below `mark`.
    pub(super) fn on_flushed(&self, mark: AppendedMark) {
        if let Some(limiter) = self.write_limiter() {
            limiter.on_stored(self.release_unsynced(mark));
        }
    }

    /// Stops counting the bytes below `mark`, which were synced in another way or never will be.
    pub(super) fn forget_unsynced_below(&self, mark: AppendedMark) {
        let released = self.release_unsynced(mark);
        if let Some(limiter) = self.write_limiter().filter(|_| released > 0) {
            limiter.remove(released);
        }
    }

    /// Stops counting all appended bytes, because the log was truncated, was closed or has failed.
    pub(super) fn forget_unsynced(&self) {
        self.forget_unsynced_below(self.appended_mark());
    }
}
