//! Small appends to a log that acknowledges from the page cache, without a change of threads for each.
//!
//! Such an append is *staged*: the caller copies it to the write buffer, and it is readable and replicated from there. One
//! job on a disk thread then writes the staged appends of many logs. The durable offset passes them only once they are in
//! the file, so an acknowledged record still survives a crash of the process.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use parking_lot::Mutex;
use protocol::Offset;

use super::Log;
use crate::log_config::LogConfig;
use crate::segment::WriteBufferBudget;

/// For a larger append, the copy costs more than a change of threads.
const MAX_STAGED_BYTES: usize = 32 << 10;

#[derive(Debug, Default)]
pub(super) struct StagedAppends {
    /// The end offset of the last staged append, or 0 once a write has handled it. Raised under the writer lock.
    end: AtomicI64,
    /// Held from reading `end` until it is published, and taken after the writer lock.
    writing: Mutex<()>,
}

impl Log {
    /// The memory budget for an append of `len` bytes, if it may be staged. Not blocking.
    pub(super) fn budget_to_stage(&self, config: &LogConfig, len: usize) -> Option<&Arc<WriteBufferBudget>> {
        if config.syncs_before_ack() || len > MAX_STAGED_BYTES {
            return None;
        }
        self.write_buffers().filter(|budget| budget.has_ample_room(len))
    }

    /// Records a staged append. The caller holds the writer lock, and no record below `end` awaits a sync.
    pub(super) fn note_staged(&self, end: Offset) {
        self.staged.end.store(end.0, Ordering::Release);
    }

    /// Whether appends wait for [`Log::write_staged`]. Not blocking.
    pub fn has_staged_appends(&self) -> bool {
        self.staged.end.load(Ordering::Acquire) != 0
    }

    /// Writes the staged appends to the file, and advances the durable offset over them. If this returns `false`, the caller
    /// must request a flush, which tries again and reports the error.
    pub fn write_staged(&self) -> bool {
        let _writing = self.staged.writing.lock();
        let end = self.staged.end.load(Ordering::Acquire);
        if end == 0 {
            return true;
        }
        // A roll writes the buffer of the segment that it seals.
        let is_written = !self.is_closed() && self.write_buffered();
        if is_written {
            self.active().forget_written();
            self.offsets.mark_durable(Offset(end));
        }
        // A later append keeps its end for its own write.
        let _ = self
            .staged
            .end
            .compare_exchange(end, 0, Ordering::AcqRel, Ordering::Acquire);
        is_written
    }
}
