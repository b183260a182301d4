//! A log's offsets, and the only ways in which they change.
//!
//! Any thread may read them without a lock. Each change stores them in an order that keeps `log start ≤ log end` and
//! `recovery point ≤ durable ≤ log end` true in between, except that a restart sets the log start offset first.

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use protocol::Offset;

use super::Log;
use crate::error::StorageError;

/// Changed under the writer lock. The journal also marks records as durable or synced, while the log has its token.
#[derive(Debug)]
pub(super) struct LogOffsets {
    start: AtomicI64,
    end: AtomicI64,
    durable: AtomicI64,
    recovery_point: AtomicI64,
    generation: AtomicU64,
}

impl LogOffsets {
    /// The offsets of a log that is synced.
    pub(super) fn new(start: Offset, end: Offset) -> Self {
        Self {
            start: start.0.into(),
            end: end.0.into(),
            durable: end.0.into(),
            recovery_point: end.0.into(),
            generation: 0.into(),
        }
    }

    pub(super) fn advance_start(&self, start: Offset) {
        debug_assert!(
            self.start.load(Ordering::Acquire) <= start.0,
            "only a truncation lowers the log start offset"
        );
        self.start.store(start.0, Ordering::Release);
    }

    pub(super) fn advance_end(&self, end: Offset) {
        debug_assert!(
            self.end.load(Ordering::Acquire) <= end.0,
            "only a truncation lowers the log end offset"
        );
        self.end.store(end.0, Ordering::Release);
    }

    /// Records that everything below `end` may be acknowledged.
    pub(super) fn mark_durable(&self, end: Offset) {
        debug_assert!(
            end.0 <= self.end.load(Ordering::Acquire),
            "offset {end} is durable before it exists"
        );
        self.durable.fetch_max(end.0, Ordering::AcqRel);
    }

    /// Records that everything below `end` is synced in the segments.
    pub(super) fn mark_synced(&self, end: Offset) {
        self.mark_durable(end);
        self.recovery_point.fetch_max(end.0, Ordering::AcqRel);
    }

    pub(super) fn truncate(&self, end: Offset) {
        // The log start offset may be inside a batch that is removed.
        for offset in [&self.recovery_point, &self.durable, &self.start] {
            offset.fetch_min(end.0, Ordering::AcqRel);
        }
        self.end.store(end.0, Ordering::Release);
    }

    /// Empties the log. `offset` may be below its start or above its end.
    pub(super) fn restart_at(&self, offset: Offset) {
        self.start.store(offset.0, Ordering::Release);
        self.truncate(offset);
    }

    /// Makes running reads and flushes discard their results. Call it after a truncation has changed the state in memory, and
    /// before it changes any file.
    pub(super) fn next_generation(&self) {
        self.generation.fetch_add(1, Ordering::AcqRel);
    }
}

impl Log {
    /// First offset of the log. Not blocking.
    pub fn log_start_offset(&self) -> Offset {
        Offset(self.offsets.start.load(Ordering::Acquire))
    }

    /// The offset that the next record will get. Not blocking.
    pub fn log_end_offset(&self) -> Offset {
        Offset(self.offsets.end.load(Ordering::Acquire))
    }

    /// The offset below which all records meet the durability guarantee of `flush.messages`. Not blocking.
    pub fn durable_offset(&self) -> Offset {
        Offset(self.offsets.durable.load(Ordering::Acquire))
    }

    /// The truncation counter. Data read or flushed in an earlier generation may have been truncated. Not blocking.
    pub fn generation(&self) -> u64 {
        self.offsets.generation.load(Ordering::Acquire)
    }

    /// The offset below which the segments are synced, and from which recovery scans. Records between it and the durable
    /// offset may be only in the journal. Not blocking.
    pub fn recovery_point(&self) -> Offset {
        Offset(self.offsets.recovery_point.load(Ordering::Acquire))
    }

    /// Fails the log as a failed sync does if a bug has put its offsets out of order, because it could then acknowledge
    /// records that it lacks. A debug build panics. The caller holds the writer lock.
    pub(super) fn check_offsets(&self) -> Result<(), StorageError> {
        // The journal may still raise the durable offset and then the recovery point, so they are read in the opposite order.
        let (recovery_point, durable) = (self.recovery_point(), self.durable_offset());
        let (start, end) = (self.log_start_offset(), self.log_end_offset());
        if start <= end && recovery_point <= durable && durable <= end {
            return Ok(());
        }
        let reason = format!(
            "its offsets are out of order: log start {start}, recovery point {recovery_point}, durable {durable}, log end {end}"
        );
        let error = self.fail(&StorageError::Failed {
            path: self.dir(),
            reason,
        });
        debug_assert!(false, "{error}");
        Err(error)
    }
}

#[cfg(test)]
mod tests {
    use std::panic::{AssertUnwindSafe, catch_unwind};

    use super::*;
    use crate::{LogConfig, OpenOptions};

    #[test]
    fn offsets_that_are_out_of_order_fail_the_log() {
        let dir = tempfile::tempdir().expect("temp dir");
        let (log, _) = Log::open(dir.path(), LogConfig::default(), OpenOptions::default()).expect("opens");
        log.offsets.durable.store(1, Ordering::Release);
        assert!(!matches!(
            catch_unwind(AssertUnwindSafe(|| log.flush())),
            Ok(Ok(_))
        ));
        let error = log.flush().expect_err("the log has failed");
        assert!(error.to_string().contains("durable 1, log end 0"), "{error}");
    }
}
