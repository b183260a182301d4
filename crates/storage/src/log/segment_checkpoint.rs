//! Checkpoints inside the active segment, from which recovery resumes.
//!
//! A checkpoint consists of the files that a clean close writes: the indexes, a producer snapshot and the segment's summary.
//! It begins by writing the first two. Once the stored recovery point has reached it, they are synced, and the summary
//! replaces that of the previous checkpoint. So one checkpoint stays usable throughout, and appends wait for no sync.

use std::time::Duration;

use protocol::Offset;

use super::{Log, LogWriterState};
use crate::error::StorageError;
use crate::format::FileKind;
use crate::fs::disk;
use crate::segment::SegmentSummary;

/// How long a log may keep the checkpoint thread from the other logs, for example while it is truncated.
const LOCK_TIMEOUT: Duration = Duration::from_millis(20);

/// The end of the batches that a checkpoint covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CheckpointPosition {
    pub(crate) offset: Offset,
    /// The byte position in the active segment.
    pub(crate) size: u64,
}

/// The checkpoints of the active segment.
#[derive(Debug, Default)]
pub(super) struct SegmentCheckpoints {
    complete: Option<CheckpointPosition>,
    begun: Option<(Offset, SegmentSummary)>,
    /// The producer snapshot of the checkpoint before the complete one. A truncation of the last few batches replays from there.
    previous: Option<Offset>,
}

impl SegmentCheckpoints {
    pub(super) fn new(complete: Option<CheckpointPosition>, previous: Option<Offset>) -> Self {
        Self {
            complete,
            begun: None,
            previous,
        }
    }

    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }

    /// Forgets the checkpoints above `end`, and returns whether a complete one remains.
    pub(super) fn truncate(&mut self, end: Offset) -> bool {
        self.begun.take_if(|(offset, _)| *offset > end);
        self.complete.take_if(|complete| complete.offset > end);
        self.previous.take_if(|offset| *offset >= end);
        self.complete.is_some()
    }
}

/// What a log's next checkpoint would save and cost.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CheckpointBacklog {
    /// The bytes of the active segment that a recovery would scan.
    pub(crate) bytes: u64,
    pub(crate) producers: u64,
    pub(crate) segment_bytes: u64,
    pub(crate) has_begun: bool,
}

impl Log {
    /// Moves the active segment's index entries to their files if many are in memory.
    pub(crate) fn store_index_entries(&self) -> Result<(), StorageError> {
        if let Some(writer) = self.writer.try_lock_for(LOCK_TIMEOUT)
            && self.active().has_entries_to_store()
        {
            self.check_usable(&writer)?;
            self.active().store_indexes()?;
        }
        Ok(())
    }

    /// Returns `None` if the log's writer is busy.
    pub(crate) fn checkpoint_backlog(&self) -> Option<CheckpointBacklog> {
        let writer = self.writer.try_lock_for(LOCK_TIMEOUT)?;
        let covered = writer.checkpoints.complete.map_or(0, |complete| complete.size);
        Some(CheckpointBacklog {
            bytes: self.active().size().saturating_sub(covered),
            producers: self.producers.lock().len() as u64,
            segment_bytes: u64::from(self.config.load().segment_bytes),
            has_begun: writer.checkpoints.begun.is_some(),
        })
    }

    /// Begins a checkpoint at the log end offset, unless one has begun or nothing was appended since the last.
    pub(crate) fn begin_checkpoint(&self) -> Result<(), StorageError> {
        let mut writer = self.writer.lock();
        self.check_usable(&writer)?;
        let (active, end) = (self.active(), self.log_end_offset());
        let covered = writer.checkpoints.complete.map_or(0, |complete| complete.size);
        if writer.checkpoints.begun.is_none() && active.size() > covered {
            let summary = active.store_indexes()?;
            let snapshot = self.producers.lock().snapshot_bytes();
            disk::replace(&self.files.path(FileKind::ProducerSnapshot, end), &snapshot)?;
            writer.checkpoints.begun = Some((end, summary));
        }
        Ok(())
    }

    /// Flushes the batches of the checkpoint that has begun, and completes it if the stored recovery point covers them.
    /// Returns whether it did. Only one thread may take a log's checkpoints.
    pub(crate) fn complete_checkpoint(&self) -> Result<bool, StorageError> {
        let begun = self.writer.lock().checkpoints.begun;
        let Some((offset, summary)) = begun else {
            return Ok(false);
        };
        if self.recovery_point() < offset {
            self.flush()?;
        }
        let active = self.active();
        // A checkpoint would hide from the next start that the file was cut.
        if !self.own_checkpoint.covers(offset) || active.has_hole() {
            return Ok(false);
        }
        let snapshot = |offset| self.files.path(FileKind::ProducerSnapshot, offset);
        let synced = active
            .sync_indexes()
            .and_then(|()| disk::sync_if_present(&active.path(FileKind::TransactionIndex)))
            .and_then(|()| disk::sync_if_present(&snapshot(offset)))
            .and_then(|()| disk::sync_dir(&self.files.dir()))
            .inspect_err(|error| {
                // The directory may have been renamed meanwhile.
                if !error.is_not_found() {
                    self.note_error(error);
                }
            });

        let mut writer = self.writer.lock();
        self.check_usable(&writer)?;
        // A roll, a truncation or a repair may have cancelled it.
        if writer.checkpoints.begun.take().is_none() {
            return Ok(false);
        }
        if synced.is_err() || !active.write_summary(summary) {
            disk::remove(&snapshot(offset))?;
            return synced.map(|()| false);
        }
        let position = CheckpointPosition {
            offset,
            size: summary.size,
        };
        let replaced = writer.checkpoints.complete.replace(position);
        let unused = replaced.and_then(|replaced| writer.checkpoints.previous.replace(replaced.offset));
        let generation = self.generation();
        drop(writer);
        disk::sync_if_present(&active.summary_path())?;

        let _structure = self.structure.lock();
        self.check_open()?;
        // After a truncation, a segment may begin at that offset.
        if let Some(unused) = unused.filter(|_| self.generation() == generation) {
            disk::remove(&snapshot(unused))?;
        }
        Ok(true)
    }

    /// Removes the active segment's checkpoints, before a roll replaces its summary.
    pub(super) fn discard_checkpoints(&self, writer: &mut LogWriterState) -> Result<(), StorageError> {
        let SegmentCheckpoints {
            complete,
            begun,
            previous,
        } = std::mem::take(&mut writer.checkpoints);
        if complete.is_some() {
            // The roll does not sync its summary, and this one would show a wrong size after a power loss.
            self.active().remove_summary();
        }
        let offsets = complete
            .map(|complete| complete.offset)
            .into_iter()
            .chain(previous)
            .chain(begun.map(|(offset, _)| offset));
        self.remove_unused_snapshots(offsets.filter(|&offset| offset < self.log_end_offset()))
    }

    /// Removes those of these producer snapshots that lie inside a segment or before the first, if no replay needs them.
    pub(super) fn remove_unused_snapshots(
        &self,
        snapshots: impl Iterator<Item = Offset>,
    ) -> Result<(), StorageError> {
        let path = |offset| self.files.path(FileKind::ProducerSnapshot, offset);
        for offset in snapshots {
            let (segment, end) = self.segment_at(offset);
            let base = segment.base();
            let can_be_replayed = || {
                (base == Offset::ZERO || path(base).exists())
                    && self.files.damage.first_in(base..end).is_none()
            };
            if offset < base || (offset > base && can_be_replayed()) {
                disk::remove(&path(offset))?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
