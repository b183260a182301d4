//! The per-log checkpoint of which markers and tombstones have been removed, and which are pending.
//!
//! The file has one line: `removed_below`, followed by the time and the end offset of a pending removal, if any.

use std::path::Path;

use parking_lot::Mutex;
use protocol::Offset;

use crate::compaction::removal::PendingTombstoneRemoval;
use crate::error::StorageError;
use crate::format::REMOVAL_CHECKPOINT_FILE;
use crate::format::checked_copy::{CheckpointWriter, FileAndCopy};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct TombstoneRemovalCheckpointData {
    removed_below: Offset,
    pending: Option<PendingTombstoneRemoval>,
}

impl TombstoneRemovalCheckpointData {
    fn parse(text: &str) -> Option<Self> {
        let numbers: Option<Vec<i64>> = text.split_whitespace().map(|word| word.parse().ok()).collect();
        let (removed_below, pending) = match numbers?[..] {
            [removed_below] => (removed_below, None),
            [removed_below, due_ms, end] if end >= 0 => {
                let end = Offset(end);
                (removed_below, Some(PendingTombstoneRemoval { due_ms, end }))
            }
            _ => return None,
        };
        (removed_below >= 0).then_some(Self {
            removed_below: Offset(removed_below),
            pending,
        })
    }

    fn to_text(self) -> String {
        match self.pending {
            None => format!("{}\n", self.removed_below),
            Some(PendingTombstoneRemoval { due_ms, end }) => {
                format!("{} {due_ms} {end}\n", self.removed_below)
            }
        }
    }
}

/// The `removal-checkpoint` file of a compacted log, and an in-memory copy. It records the offset below which
/// tombstones and transaction markers may have been removed, and when the remaining ones expire. Writers hold the log's
/// structure lock; readers never wait for the disk.
#[derive(Debug)]
pub(in crate::log) struct TombstoneRemovalCheckpoint {
    stored: Mutex<TombstoneRemovalCheckpointData>,
    /// The time of the last call of [`Self::set_time`], ms since 1970.
    now_ms: Mutex<i64>,
    writer: CheckpointWriter,
}

impl TombstoneRemovalCheckpoint {
    /// Reads the file of the log in `dir`, which ends at `log_end`.
    pub(in crate::log) fn open(
        dir: &Path,
        log_end: Offset,
        writer: CheckpointWriter,
    ) -> Result<Self, StorageError> {
        let found = FileAndCopy::read(dir, REMOVAL_CHECKPOINT_FILE)?;
        // Too high an offset only resets a follower needlessly.
        let parsed = found.parse(TombstoneRemovalCheckpointData::parse, |copy, original| {
            TombstoneRemovalCheckpointData {
                removed_below: copy.removed_below.max(original.removed_below.min(log_end)),
                ..copy
            }
        });
        let stored = parsed.unwrap_or_else(|| TombstoneRemovalCheckpointData {
            // If both files are damaged, any marker may be missing.
            removed_below: if found.exists() { log_end } else { Offset::ZERO },
            pending: None,
        });
        if found.differ() {
            writer.repair(dir, REMOVAL_CHECKPOINT_FILE, stored.to_text())?;
        }
        Ok(Self {
            stored: Mutex::new(stored),
            now_ms: Mutex::new(i64::MIN),
            writer,
        })
    }

    pub(super) fn removed_below(&self) -> Offset {
        self.stored.lock().removed_below
    }

    pub(super) fn set_time(&self, now_ms: i64) {
        *self.now_ms.lock() = now_ms;
    }

    /// Returns the offset after the markers and tombstones that await removal, once all of them have expired.
    pub(super) fn expired_below(&self) -> Option<Offset> {
        let pending = self.stored.lock().pending?;
        (pending.due_ms <= *self.now_ms.lock()).then_some(pending.end)
    }

    /// Durably records that markers and tombstones below `offset` may be missing. It must return before any of them is
    /// removed.
    pub(super) fn raise_removed_below(&self, dir: &Path, offset: Offset) -> Result<(), StorageError> {
        self.update(dir, |stored| {
            stored.removed_below = stored.removed_below.max(offset);
        })
    }

    pub(super) fn set_pending(
        &self,
        dir: &Path,
        pending: Option<PendingTombstoneRemoval>,
    ) -> Result<(), StorageError> {
        self.update(dir, |stored| stored.pending = pending)
    }

    /// Writes the file again if it was removed.
    pub(in crate::log) fn restore_file(&self, dir: &Path) -> Result<(), StorageError> {
        let (path, stored) = (dir.join(REMOVAL_CHECKPOINT_FILE), *self.stored.lock());
        if (stored.removed_below > Offset::ZERO || stored.pending.is_some()) && !path.exists() {
            self.writer
                .write(dir, &[(REMOVAL_CHECKPOINT_FILE, stored.to_text())])?;
        }
        Ok(())
    }

    fn update(
        &self,
        dir: &Path,
        change: impl FnOnce(&mut TombstoneRemovalCheckpointData),
    ) -> Result<(), StorageError> {
        let before = *self.stored.lock();
        let mut after = before;
        change(&mut after);
        if after != before {
            self.writer
                .write(dir, &[(REMOVAL_CHECKPOINT_FILE, after.to_text())])?;
            *self.stored.lock() = after;
        }
        Ok(())
    }
}
