//! The log's offsets as the state machine sees them. They change only under the state lock, so an event never sees a
//! log in the middle of an append or a truncation.

use std::sync::Arc;

use protocol::{LeaderEpoch, Offset};
use storage::Log;

use super::{ActionsAfterUnlock, last_epoch};
use crate::LogView;

pub(super) struct CachedOffsets {
    /// The same as [`super::Partition::log`], without the cost of loading that.
    log: Arc<Log>,
    /// The log start offset as of the last event. Retention advances the log's own without an event.
    start: Offset,
    /// The log end offset as of the last completed append or truncation.
    end: Offset,
    durable: Offset,
    /// The epoch of the batch before `end`.
    last_epoch: Option<LeaderEpoch>,
}

impl CachedOffsets {
    pub(super) fn of(log: Arc<Log>) -> Self {
        let mut offsets = Self {
            start: log.log_start_offset(),
            end: Offset::ZERO,
            durable: Offset::ZERO,
            last_epoch: None,
            log,
        };
        offsets.refresh(&mut ActionsAfterUnlock::default());
        offsets
    }

    pub(super) fn log(&self) -> &Arc<Log> {
        &self.log
    }

    /// Switches to a log with the same contents.
    pub(super) fn replace_log(&mut self, log: Arc<Log>, after: &mut ActionsAfterUnlock) {
        self.log = log;
        self.refresh(after);
    }

    pub(super) fn end(&self) -> Offset {
        self.end
    }

    pub(super) fn last_epoch(&self) -> Option<LeaderEpoch> {
        self.last_epoch
    }

    pub(super) fn needs_flush(&self) -> bool {
        self.durable < self.end
    }

    pub(super) fn view(&self) -> LogView {
        LogView {
            // Retention can advance it at any time, but never past the high watermark.
            start: self.log.log_start_offset().min(self.end),
            end: self.end,
            durable: self.durable,
        }
    }

    /// Reads the log's end. Call it only on the partition's serial executor, between two changes of the log.
    ///
    /// If the durable offset has advanced, this also notifies the listeners. Otherwise the flush callback would later
    /// find no change and notify nobody, and the leader would wait forever for this follower's acknowledgement.
    pub(super) fn refresh(&mut self, after: &mut ActionsAfterUnlock) {
        let (log, before) = (&self.log, (self.end, self.durable));
        self.end = log.log_end_offset();
        self.durable = log.durable_offset().min(self.end);
        self.last_epoch = last_epoch(log, self.end);
        after.moved |= before != (self.end, self.durable);
        after.durable_moved |= before.1 != self.durable;
    }

    /// Reads and returns the durable offset. Any thread may call it, because it never passes the cached end.
    pub(super) fn advance_durable(&mut self, after: &mut ActionsAfterUnlock) -> Offset {
        let durable = self.log.durable_offset().min(self.end);
        after.durable_moved |= durable > self.durable;
        self.durable = self.durable.max(durable);
        debug_assert!(self.durable <= self.end, "only appended records are durable");
        self.durable
    }

    /// Returns whether the log start offset has changed since the last call.
    pub(super) fn note_start(&mut self, start: Offset) -> bool {
        std::mem::replace(&mut self.start, start) != start
    }

    /// Hides the offsets from `end` on, which a truncation is about to remove.
    pub(super) fn lower_to(&mut self, end: Offset) {
        (self.end, self.durable) = (self.end.min(end), self.durable.min(end));
    }
}
