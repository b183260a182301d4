//! A log's first dirty offset, and its protection against a stale checkpoint after a crash.
//!
//! The log directory's checkpoint is written every few seconds. If the log is truncated below it and then grows past it
//! again, the new records would count as clean after a crash. A tombstone among them could be removed, and the records
//! that it deletes would reappear. So before the truncation, a file in the log's own directory durably invalidates the
//! checkpoint. It stays until compaction has reached the highest offset that a checkpoint may contain.

use std::{
    path::Path,
    sync::atomic::{AtomicI64, Ordering},
};

use parking_lot::Mutex;
use protocol::Offset;

use crate::error::StorageError;
use crate::format::CLEANER_CHECKPOINT_VOID_FILE;
use crate::fs::disk;
use crate::fs::read::read_verifiable;

const UNKNOWN: i64 = -1;

/// The first dirty offset of a log. All records below it are compacted.
#[derive(Debug)]
pub(in crate::log) struct FirstDirtyOffset {
    offset: AtomicI64,
    /// The offset up to which the log's entry in `cleaner-offset-checkpoint` must be ignored, because the log was
    /// truncated after it was written.
    void: Mutex<Option<Offset>>,
}

impl FirstDirtyOffset {
    /// Creates the first dirty offset of the log in `dir`, and loads the marker file that a truncation leaves to
    /// invalidate its `cleaner-offset-checkpoint` entry.
    pub(in crate::log) fn open(dir: &Path) -> Result<Self, StorageError> {
        let path = dir.join(CLEANER_CHECKPOINT_VOID_FILE);
        let text = read_verifiable(&path).map_err(StorageError::io("read", &path))?;
        let void = text.map(|text| {
            let offset = String::from_utf8_lossy(&text).trim().parse();
            // A malformed file invalidates every checkpoint.
            Offset(offset.unwrap_or(i64::MAX))
        });
        Ok(Self {
            offset: AtomicI64::new(UNKNOWN),
            void: Mutex::new(void),
        })
    }

    pub(super) fn get(&self) -> Option<Offset> {
        Some(self.offset.load(Ordering::Acquire))
            .filter(|&offset| offset != UNKNOWN)
            .map(Offset)
    }

    /// Restores the first dirty offset from `cleaner-offset-checkpoint`, unless a truncation has invalidated that
    /// entry.
    pub(super) fn restore(&self, offset: Offset) {
        if self.void.lock().is_none() {
            self.offset.store(offset.0, Ordering::Release);
        }
    }

    /// Invalidates the checkpointed first dirty offset. Call it before the log in `dir` is truncated to `end`.
    pub(in crate::log) fn void_above(&self, dir: &Path, end: Offset) -> Result<(), StorageError> {
        let Some(cleaned) = self.get().filter(|&cleaned| cleaned > end) else {
            return Ok(());
        };
        let mut void = self.void.lock();
        let up_to = void.map_or(cleaned, |void| void.max(cleaned));
        let path = dir.join(CLEANER_CHECKPOINT_VOID_FILE);
        disk::replace_durably(&path, format!("{up_to}\n").as_bytes())?;
        *void = Some(up_to);
        Ok(())
    }

    /// Lowers the first dirty offset after the log was truncated to `end`.
    pub(in crate::log) fn lower(&self, end: Offset) {
        self.offset.fetch_min(end.0, Ordering::AcqRel);
    }

    /// Records that the log in `dir` is compacted up to this offset.
    pub(super) fn advance(&self, dir: &Path, offset: Offset) -> Result<(), StorageError> {
        self.offset.store(offset.0, Ordering::Release);
        let mut void = self.void.lock();
        if void.is_some_and(|void| void <= offset) {
            // Every offset that a checkpoint may contain is valid again.
            disk::remove(&dir.join(CLEANER_CHECKPOINT_VOID_FILE))?;
            *void = None;
        }
        Ok(())
    }
}
