//! Work that a log leaves to the passing of time: flushes that become due, and files to remove.
//!
//! Most logs of a large broker have none, and tell so by one flag. Whoever makes such work raises it afterwards, or under the lock
//! that guards the work; it is lowered before the work is looked for. So nothing is missed.

use std::sync::atomic::Ordering;

use super::Log;

impl Log {
    /// Whether [`Log::do_pending_work`] may find any. Not blocking.
    pub(crate) fn has_pending_work(&self) -> bool {
        self.pending_work.load(Ordering::Acquire)
    }

    pub(super) fn note_pending_work(&self) {
        self.pending_work.store(true, Ordering::Release);
    }

    /// Removes the files whose delay is over, and returns [`Log::flush_due`].
    pub(crate) fn do_pending_work(&self, now_ms: i64) -> bool {
        self.pending_work.swap(false, Ordering::AcqRel);
        self.remove_deleted();
        let is_due = self.flush_due(now_ms);
        if is_due || self.will_flush_by_time() || self.has_files_to_remove() {
            self.note_pending_work();
        }
        is_due
    }

    fn will_flush_by_time(&self) -> bool {
        self.config.load().flush_ms.is_some() && self.writer.lock().unflushed_since_ms.is_some()
    }

    fn has_files_to_remove(&self) -> bool {
        let unlisted = self.unlisted.lock();
        !unlisted.is_empty() || !self.deleted.lock().is_empty()
    }
}
