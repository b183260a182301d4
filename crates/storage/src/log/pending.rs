//! A log's deferred work: scheduled flushes, buffered bytes to write and files to remove.
//!
//! Most logs on a large broker have none, which one flag indicates. The flag is set after work is created, or under the
//! lock that guards the work, and is cleared before the work is checked. So no work is missed.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use super::Log;

#[derive(Debug)]
pub(super) struct PendingWork {
    exists: AtomicBool,
    /// The log end offset when the work was last checked.
    checked_end: AtomicI64,
}

impl Default for PendingWork {
    fn default() -> Self {
        Self {
            exists: AtomicBool::new(true),
            checked_end: AtomicI64::new(-1),
        }
    }
}

/// The background work that is pending for a log: a flush, or the removal of deleted segments' files.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PendingLogMaintenance {
    /// Whether the log must be flushed now. See [`Log::flush_due`].
    pub(crate) is_flush_due: bool,
    /// Whether the log has deleted segments whose files [`Log::remove_deleted`] must remove, now or later.
    pub(crate) has_deleted_segments: bool,
}

impl Log {
    /// Whether the log may have a flush due or deleted segments to remove, so that [`Log::pending_work`] is worth
    /// calling. Not blocking.
    pub(crate) fn has_pending_work(&self) -> bool {
        self.pending.exists.load(Ordering::Acquire)
    }

    pub(super) fn note_pending_work(&self) {
        self.pending.exists.store(true, Ordering::Release);
    }

    /// Returns whether the log has a flush due or deleted segments to remove. [`Log::has_pending_work`] stays true
    /// while any such work remains, or while a time-based flush is still to come.
    pub(crate) fn pending_work(&self, now_ms: i64) -> PendingLogMaintenance {
        self.pending.exists.swap(false, Ordering::AcqRel);
        let work = PendingLogMaintenance {
            is_flush_due: self.flush_due(now_ms),
            has_deleted_segments: !self.deleted.is_empty(),
        };
        let is_buffering = self.write_buffered_if_idle();
        if is_buffering || work.is_flush_due || work.has_deleted_segments || self.will_flush_by_time() {
            self.note_pending_work();
        }
        work
    }

    /// Writes the buffered bytes if nothing was appended since the last call. Returns whether some remain.
    fn write_buffered_if_idle(&self) -> bool {
        let end = self.log_end_offset().0;
        if self.pending.checked_end.swap(end, Ordering::Relaxed) == end {
            self.write_buffered();
        }
        self.unwritten_bytes() > 0 && !self.has_failed()
    }

    fn will_flush_by_time(&self) -> bool {
        self.config.load().flush_ms.is_some() && self.writer.lock().unflushed_since_ms.is_some()
    }
}
