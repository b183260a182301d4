//! Checkpoints inside the active segment, from which recovery resumes.
//!
//! A checkpoint consists of the files that a clean close writes: the indexes, a producer snapshot and the segment's summary.
//! It begins by writing and syncing the first two. Once the stored recovery point has reached it, the summary replaces that of
//! the previous checkpoint. So one checkpoint stays usable throughout, and appends wait for no sync.
//!
//! The steps are separate, so that many logs can take each step together and share its wait for the disk.

use std::path::PathBuf;
use std::time::Duration;

use protocol::Offset;

use super::{Log, LogWriterState};
use crate::error::StorageError;
use crate::format::{FileKind, LOG_SUMMARY_FILE};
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

#[derive(Clone, Copy, Debug)]
struct BegunCheckpoint {
    offset: Offset,
    summary: SegmentSummary,
    is_synced: bool,
}

/// The checkpoints of the active segment.
#[derive(Debug, Default)]
pub(super) struct SegmentCheckpoints {
    complete: Option<CheckpointPosition>,
    begun: Option<BegunCheckpoint>,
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
        self.begun.take_if(|begun| begun.offset > end);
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

    /// The files that the checkpoint at `offset` needs, besides the batches and the summary.
    fn checkpoint_files(&self, offset: Offset) -> [PathBuf; 5] {
        let active = self.active();
        [
            // Recovery trusts the leader epochs below the checkpoint only with this file.
            self.files.dir().join(LOG_SUMMARY_FILE),
            active.path(FileKind::OffsetIndex),
            active.path(FileKind::TimeIndex),
            active.path(FileKind::TransactionIndex),
            self.files.path(FileKind::ProducerSnapshot, offset),
        ]
    }

    /// Begins a checkpoint at the log end offset, unless one has begun or nothing was appended since the last. Its files
    /// are then on their way to the disk. Only one thread may take a log's checkpoints.
    pub(crate) fn begin_checkpoint(&self) -> Result<(), StorageError> {
        let mut writer = self.writer.lock();
        self.check_usable(&writer)?;
        let (active, offset) = (self.active(), self.log_end_offset());
        let covered = writer.checkpoints.complete.map_or(0, |complete| complete.size);
        if writer.checkpoints.begun.is_some() || active.size() <= covered {
            return Ok(());
        }
        let summary = active.store_indexes()?;
        let snapshot = self.producers.lock().snapshot_bytes();
        disk::replace(&self.files.path(FileKind::ProducerSnapshot, offset), &snapshot)?;
        writer.checkpoints.begun = Some(BegunCheckpoint {
            offset,
            summary,
            is_synced: false,
        });
        drop(writer);
        for path in self.checkpoint_files(offset) {
            disk::start_writeback(&path);
        }
        Ok(())
    }

    /// Waits until the files of the checkpoint that has begun are durable. A failure cancels the checkpoint.
    ///
    /// The directory is not synced, because that would cost ext4 one commit for each log. Common file systems store a new
    /// file's name with its first sync, and a lost name only makes the next recovery longer.
    pub(crate) fn sync_checkpoint(&self) -> Result<(), StorageError> {
        let begun = self.writer.lock().checkpoints.begun;
        let Some(BegunCheckpoint { offset, .. }) = begun else {
            return Ok(());
        };
        let files @ [.., snapshot] = &self.checkpoint_files(offset);
        let synced = files
            .iter()
            .try_for_each(|path| disk::sync_if_present(path))
            .inspect_err(|error| self.note_error(error))
            // All files are missing if the directory was renamed meanwhile.
            .and_then(|()| disk::open(snapshot).map(drop));
        let mut writer = self.writer.lock();
        // A roll, a truncation or a repair may have cancelled it.
        if let Some(begun) = &mut writer.checkpoints.begun {
            if synced.is_err() {
                writer.checkpoints.begun = None;
                self.check_usable(&writer)?;
                disk::remove(&self.files.path(FileKind::ProducerSnapshot, offset))?;
                return synced;
            }
            begun.is_synced = true;
        }
        Ok(())
    }

    /// Flushes the batches of the checkpoint that has begun, unless they are synced already.
    pub(crate) fn flush_for_checkpoint(&self) -> Result<(), StorageError> {
        let begun = self.writer.lock().checkpoints.begun;
        if begun.is_some_and(|begun| self.recovery_point() < begun.offset) {
            self.flush()?;
        }
        Ok(())
    }

    /// Completes the checkpoint that has begun, if its files are synced and the stored recovery point covers its batches.
    /// Returns whether it did. It does not wait for the summary, because the previous one stays valid until then.
    pub(crate) fn complete_checkpoint(&self) -> Result<bool, StorageError> {
        let Some(mut writer) = self.writer.try_lock_for(LOCK_TIMEOUT) else {
            return Ok(false);
        };
        self.check_usable(&writer)?;
        let active = self.active();
        // A checkpoint would hide from the next start that the file was cut.
        let is_ready = |begun: &mut BegunCheckpoint| {
            begun.is_synced && self.own_checkpoint.covers(begun.offset) && !active.has_hole()
        };
        let Some(BegunCheckpoint { offset, summary, .. }) = writer.checkpoints.begun.take_if(is_ready) else {
            return Ok(false);
        };
        let snapshot = |offset| self.files.path(FileKind::ProducerSnapshot, offset);
        if !active.write_summary(summary) {
            disk::remove(&snapshot(offset))?;
            return Ok(false);
        }
        let position = CheckpointPosition {
            offset,
            size: summary.size,
        };
        let replaced = writer.checkpoints.complete.replace(position);
        let unused = replaced.and_then(|replaced| writer.checkpoints.previous.replace(replaced.offset));
        let generation = self.generation();
        drop(writer);
        disk::start_writeback(&active.summary_path());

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
            .chain(begun.map(|begun| begun.offset));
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
