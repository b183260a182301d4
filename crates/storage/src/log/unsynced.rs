//! A log's part of its directory's [bound on unsynced bytes](crate::write_limit).
//!
//! Bytes count from the moment at which their flush is requested, so a sync that frees them is always on its way.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use super::Log;
use crate::write_limit::{PendingWrite, WriteLimiter, WriterKind};

/// A log that acknowledges from the page cache is not flushed for fewer bytes, because a volume's limit on requests would
/// then cap the throughput of many such logs.
const MIN_DEFERRED_BYTES: u64 = 256 << 10;

#[derive(Debug, Default)]
pub(super) struct UnsyncedBytes {
    /// This lock is taken last, and never held during disk I/O or while writers are woken.
    marks: Mutex<ByteMarks>,
    /// What the log adds to its directory's count: the bytes that wait for a flush, and those of queued appends.
    counted: AtomicU64,
}

/// Positions in the bytes that this process has appended to the log. `synced ≤ requested ≤ appended`.
#[derive(Debug, Default)]
struct ByteMarks {
    appended: u64,
    requested: u64,
    synced: u64,
}

impl ByteMarks {
    /// The bytes without a flush request, if they are enough for one.
    fn deferred(&self) -> u64 {
        Some(self.appended - self.requested)
            .filter(|&bytes| bytes >= MIN_DEFERRED_BYTES)
            .unwrap_or(0)
    }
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
            bytes: bytes as u64,
            log: self.serial,
            log_unsynced: self.unsynced.counted.load(Ordering::Relaxed),
        }
    }

    /// Counts `bytes` that another thread will append. Not blocking.
    pub fn queue_append(self: Arc<Self>, bytes: usize) -> QueuedAppend {
        let bytes = bytes as u64;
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
        let before = marks.deferred();
        marks.appended += len;
        if needs_flush {
            Self::replace_deferred(limiter, before, 0);
        } else if Self::replace_deferred(limiter, before, marks.deferred()) {
            Self::replace_deferred(limiter, marks.deferred(), 0);
        } else {
            return false;
        }
        let bytes = marks.appended - std::mem::replace(&mut marks.requested, marks.appended);
        self.unsynced.counted.fetch_add(bytes, Ordering::Relaxed);
        limiter.add(bytes);
        true
    }

    fn replace_deferred(limiter: &WriteLimiter, before: u64, now: u64) -> bool {
        before != now && limiter.set_deferred(before, now)
    }

    pub(super) fn appended_mark(&self) -> AppendedMark {
        AppendedMark(self.unsynced.marks.lock().appended)
    }

    /// Whether the log holds a part of the directory's bound for bytes that nobody waits for.
    pub(super) fn has_unawaited_bytes(&self) -> bool {
        let marks = self.unsynced.marks.lock();
        (marks.deferred() > 0 || marks.requested > marks.synced)
            && self.durable_offset() >= self.log_end_offset()
    }

    /// Stops counting the bytes below `mark` for this log. Returns those that the caller must take off the directory's count.
    pub(crate) fn release_unsynced(&self, AppendedMark(mark): AppendedMark) -> u64 {
        let marks = &mut *self.unsynced.marks.lock();
        let (released, before) = (
            mark.min(marks.requested).saturating_sub(marks.synced),
            marks.deferred(),
        );
        (marks.synced, marks.requested) = (marks.synced.max(mark), marks.requested.max(mark));
        self.unsynced.counted.fetch_sub(released, Ordering::Relaxed);
        if let Some(limiter) = self.write_limiter() {
            Self::replace_deferred(limiter, before, marks.deferred());
        }
        released
    }

    /// Records that a flush has synced the bytes below `mark` in `took`.
    pub(super) fn on_flushed(&self, mark: AppendedMark, took: Duration) {
        if let Some(limiter) = self.write_limiter() {
            limiter.on_stored(self.release_unsynced(mark), took);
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
