//! Flushing: runs fdatasync on dirty files outside the writer lock, and advances the durable offset.

use std::{path::Path, sync::Arc};

use protocol::Offset;

use super::{Log, LogWriterState, journaled::LogLayout};
use crate::error::StorageError;
use crate::format::FileKind;
use crate::fs::disk;
use crate::segment::Segment;

/// The files that one flush has to sync, as of its start.
#[derive(Debug)]
struct FlushPlan {
    generation: u64,
    end: Offset,
    layout: LogLayout,
    records: u64,
    sealed: Vec<Arc<Segment>>,
    snapshots: Vec<Offset>,
    active: Option<Arc<Segment>>,
    epochs: Option<String>,
    directory: bool,
    parent: bool,
}

/// Why a flush did not succeed.
enum SyncError {
    /// The contents of the disk are unknown, so the flush is never retried.
    Fatal(StorageError),
    /// Disk space or file descriptors ran out before any fsync of batches failed. The next flush retries.
    Later(StorageError),
}

impl Log {
    /// Syncs everything appended so far in the segments, and returns the durable offset. Flushes run one at a time, concurrently
    /// with appends and reads. A flush that overlaps a truncation advances no offset. A failed fsync permanently fails
    /// the log.
    pub fn flush(&self) -> Result<Offset, StorageError> {
        let _turn = self.flushing.lock();
        let (work, mark) = {
            let mut writer = self.writer.lock();
            self.check_usable(&writer)?;
            self.before_direct_flush(&mut writer);
            match self.take_work(&mut writer)? {
                Some(work) => (work, self.appended_mark()),
                None => {
                    self.forget_unsynced();
                    return self.publish_synced(self.log_end_offset(), self.layout());
                }
            }
        };
        let synced = self.sync(&work);
        if synced.is_ok() {
            self.on_flushed(mark);
        }
        let mut writer = self.writer.lock();
        match synced {
            Ok(()) if self.generation() == work.generation => self.publish_synced(work.end, work.layout),
            Ok(()) => Ok(self.durable_offset()),
            Err(SyncError::Later(error)) => {
                self.give_back(&mut writer, work);
                Err(error)
            }
            Err(SyncError::Fatal(error)) => Err(self.fail(&error)),
        }
    }

    /// Whether a flush is due, because of `flush.messages` or `flush.ms`, or because it would advance the recovery
    /// point or free a part of the directory's bound.
    pub fn flush_due(&self, now_ms: i64) -> bool {
        let writer = self.writer.lock();
        let config = self.config.load();
        let waited = writer
            .unflushed_since_ms
            .map(|since| now_ms.saturating_sub(since));
        let too_long = config.flush_ms.zip(waited).is_some_and(|(limit, waited)| {
            i64::try_from(limit.as_millis()).is_ok_and(|limit| waited >= limit)
        });
        let records_due = writer.unflushed_records >= config.flush_messages || too_long;
        (records_due && !self.is_journaled_to_end())
            || !writer.unsynced.is_empty()
            || self.has_unawaited_bytes()
    }

    fn take_work(&self, writer: &mut LogWriterState) -> Result<Option<FlushPlan>, StorageError> {
        let dirty = writer.active_dirty
            || writer.directory_dirty
            || writer.epochs_dirty
            || !writer.unsynced.is_empty();
        if !dirty {
            return Ok(None);
        }
        if writer.syncs_lacked_space {
            self.write_small_files_again(writer)?;
            writer.syncs_lacked_space = false;
        }
        let held = |segment: &Arc<Segment>| self.open_for_write(segment).map(|_| Arc::clone(segment));
        let sealed = writer
            .unsynced
            .iter()
            .map(held)
            .collect::<Result<_, StorageError>>()?;
        let active = writer.active_dirty.then(|| held(&self.active())).transpose()?;
        writer.unsynced.clear();
        writer.active_dirty = false;
        writer.unflushed_since_ms = None;
        Ok(Some(FlushPlan {
            generation: self.generation(),
            end: self.log_end_offset(),
            layout: self.layout(),
            records: std::mem::take(&mut writer.unflushed_records),
            sealed,
            snapshots: std::mem::take(&mut writer.unsynced_snapshots),
            active,
            epochs: std::mem::take(&mut writer.epochs_dirty).then(|| self.epochs.read().to_text()),
            directory: std::mem::take(&mut writer.directory_dirty),
            parent: std::mem::take(&mut writer.parent_dirty),
        }))
    }

    /// Rewrites indexes and snapshots after a failed sync, because the next sync would treat their cached pages as
    /// clean. Runs under the writer lock, because a truncation removes some of these files.
    fn write_small_files_again(&self, writer: &LogWriterState) -> Result<(), StorageError> {
        for segment in &writer.unsynced {
            disk::copy_again(&segment.path(FileKind::OffsetIndex))?;
            disk::copy_again(&segment.path(FileKind::TimeIndex))?;
        }
        let snapshots = writer.unsynced_snapshots.iter();
        snapshots
            .map(|&offset| self.files.path(FileKind::ProducerSnapshot, offset))
            .try_for_each(|path| disk::write_again_if_present(&path))
    }

    fn sync(&self, work: &FlushPlan) -> Result<(), SyncError> {
        // Start with the steps that can fail for lack of file descriptors or disk space, which can be retried.
        if let Some(epochs) = &work.epochs {
            self.write_epochs(epochs).map_err(sort)?;
        }
        for segment in &work.sealed {
            segment.sync_indexes().map_err(sort)?;
        }
        for &offset in &work.snapshots {
            disk::sync_if_present(&self.files.path(FileKind::ProducerSnapshot, offset)).map_err(sort)?;
        }
        let dir = self.files.dir();
        if work.directory {
            disk::sync_dir(&dir).map_err(sort)?;
        }
        if work.parent {
            let parent = dir.parent().filter(|parent| !parent.as_os_str().is_empty());
            disk::sync_dir(parent.unwrap_or_else(|| Path::new("."))).map_err(sort)?;
        }
        for segment in work.sealed.iter().chain(&work.active) {
            self.sync_segment(segment).map_err(|error| match error {
                StorageError::TooManyOpenFiles { .. } => SyncError::Later(error),
                _ => SyncError::Fatal(error),
            })?;
        }
        for segment in &work.sealed {
            segment.release();
        }
        Ok(())
    }

    /// Runs fdatasync on a segment's batches, unless truncation or retention has removed the segment meanwhile.
    pub(super) fn sync_segment(&self, segment: &Arc<Segment>) -> Result<(), StorageError> {
        let is_listed = || {
            // A reset removes the files before it replaces the list.
            let _writer = self.writer.lock();
            self.segments
                .load()
                .iter()
                .any(|listed| Arc::ptr_eq(listed, segment))
        };
        match self.while_syncing(segment.unsynced_bytes(), || segment.sync_data()) {
            Err(error) if error.is_not_found() && !is_listed() => Ok(()),
            synced => synced,
        }
    }

    /// Records that everything below `end` is synced, and so is `layout`. The caller holds
    /// the flush lock and the writer lock.
    fn publish_synced(&self, end: Offset, layout: LogLayout) -> Result<Offset, StorageError> {
        self.offsets.mark_synced(end);
        self.check_offsets()?;
        self.after_direct_flush(layout);
        Ok(self.durable_offset())
    }

    /// Marks the files that a flush failed to sync as dirty again, unless a truncation has removed them.
    fn give_back(&self, writer: &mut LogWriterState, work: FlushPlan) {
        writer.unflushed_records += work.records;
        writer.epochs_dirty |= work.epochs.is_some();
        writer.directory_dirty |= work.directory;
        writer.parent_dirty |= work.parent;
        writer.syncs_lacked_space = true;
        writer.unsynced_snapshots.extend(work.snapshots);
        let segments = self.segments.load();
        let last = segments.len() - 1;
        let listed = |segment: &Arc<Segment>| segments.iter().position(|s| Arc::ptr_eq(s, segment));
        let (mut sealed, mut active_dirty) = (Vec::new(), false);
        for segment in work.sealed.into_iter().chain(work.active) {
            match listed(&segment) {
                Some(at) if at == last => active_dirty = true,
                Some(_) => sealed.push(segment),
                None => {}
            }
        }
        writer.active_dirty |= active_dirty;
        // Segments that were rolled meanwhile are already listed.
        sealed.retain(|segment| !writer.unsynced.iter().any(|s| Arc::ptr_eq(s, segment)));
        writer.unsynced.splice(0..0, sealed);
        self.note_pending_work();
    }
}

fn sort(error: StorageError) -> SyncError {
    if error.is_exhaustion() {
        SyncError::Later(error)
    } else {
        SyncError::Fatal(error)
    }
}
