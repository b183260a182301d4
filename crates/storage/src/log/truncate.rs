//! Truncation, which durably removes the end of the log before anything else is appended.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use protocol::Offset;

use super::{CheckpointOffsets, Log, LogWriterState, SegmentList};
use crate::error::StorageError;
use crate::format::{
    FileKind,
    producer_snapshot::{load_latest_snapshot, remove_snapshots},
};
use crate::fs::disk;
use crate::index::SegmentIndexes;
use crate::producers::ProducerState;
use crate::scan::BatchScanner;
use crate::segment::{Segment, close_compacted_transactions};
use crate::verify::ScanItem;

impl Log {
    /// Removes every batch that contains `offset` or a later one, and the leader epochs that began there. The
    /// truncation is durable on return, so a truncated batch never reappears. It needs space for a small file, and for
    /// a copy of the truncated segment if a socket still references the affected bytes. On a full disk it fails without
    /// changing anything.
    pub fn truncate_to(&self, offset: Offset) -> Result<(), StorageError> {
        let structure = self.structure.lock();
        self.locating_damage(&structure, || self.truncate_locked(offset))?;
        self.forget_removed_damage();
        Ok(())
    }

    /// The offsets and the files of the sealed segments that begin after `offset`.
    pub(crate) fn sealed_segments_above(&self, offset: Offset) -> Vec<(Range<Offset>, PathBuf)> {
        let segments = self.segments.load();
        let above = segments.windows(2).filter(|pair| pair[0].base() > offset);
        above
            .map(|pair| (pair[0].base()..pair[1].base(), pair[0].path(FileKind::Log)))
            .collect()
    }

    fn truncate_locked(&self, offset: Offset) -> Result<(), StorageError> {
        let mut writer = self.writer.lock();
        self.check_usable(&writer)?;
        if offset >= self.log_end_offset() {
            // An epoch that starts at the log end has no batches. Drop it, because a leader that never saw it may send
            // batches of an earlier epoch.
            let end = self.log_end_offset();
            writer.epochs_dirty |= self.epochs.write().truncate_from_end(end);
            return Ok(());
        }
        drop(writer);
        let mut writer = self.lock_writer_outside_journal()?;
        self.check_usable(&writer)?;
        let segments = self.segments.load();
        let Some(at) = Self::segment_index(&segments, offset).filter(|_| offset >= self.log_start_offset())
        else {
            return Err(self.out_of_range(offset));
        };
        let target = Arc::clone(&segments[at]);
        // Do the steps that can fail harmlessly first.
        let _open = self.open_for_write(&target)?;
        let directory = disk::open(&self.files.dir())?;
        let cut = find_cut(&target, offset, self.config.load().index_interval_bytes)?;
        let end = if cut.position == 0 { target.base() } else { cut.end };
        let aborted = target.aborted_below(end)?;
        let producers = if self.producers.lock().is_empty() {
            ProducerState::new()
        } else {
            self.producers_as_of(end)?
        };
        let gone: SegmentList = segments[at + 1..].to_vec();
        let shortening = target.prepare_truncation(cut.position)?;
        self.first_dirty.void_above(&self.files.dir(), end)?;
        self.override_checkpoints(end)?;

        self.offsets.truncate(end);
        self.forget_above(&mut writer, end)?;
        target.set_size(cut.position);
        target.set_indexes(cut.indexes);
        target.set_aborted_index(aborted);
        if !writer.checkpoints.truncate(end) {
            target.remove_summary();
        }
        self.note_pending_work();
        self.segments.store(Arc::new(segments[..=at].to_vec()));
        self.load_placement();
        *self.producers.lock() = producers;
        self.truncate_ages(end);
        writer.unsynced.retain(|segment| segment.base() < target.base());
        writer.unsynced_snapshots.retain(|&snapshot| snapshot <= end);
        writer.active_dirty = false;
        writer.directory_dirty = true;
        writer.first_timestamp = cut.first_timestamp;
        writer.reserved = cut.position;
        self.offsets.next_generation();
        self.own_checkpoint.lower(end);

        // Remove the newest segments first, so that a crash at any point leaves a prefix of the log.
        let shortened = remove_segments(gone.iter().rev())
            .and_then(|()| remove_snapshots(&self.files.dir(), |snapshot| snapshot > end))
            .and_then(|()| disk::sync_open_dir(&directory, &self.files.dir()))
            .and_then(|()| shortening.apply())
            .and_then(|()| target.sync_data())
            .and_then(|()| target.remove_empty_aborted());
        shortened.map_err(|error| self.fail(&error))
    }

    /// Removes all records and restarts the log at `offset`. Used by a follower whose log ends below the leader's log
    /// start offset, and by a voter that installs a snapshot.
    pub fn truncate_fully_and_start_at(&self, offset: Offset) -> Result<(), StorageError> {
        self.restart_with_producers(offset, ProducerState::new())
    }

    /// Like [`Log::truncate_fully_and_start_at`], for a log whose records below `offset` exist elsewhere and left
    /// `producers` behind. After a crash, the log has that state if it starts at `offset`.
    pub fn restart_with_producers(
        &self,
        offset: Offset,
        producers: ProducerState,
    ) -> Result<(), StorageError> {
        let _structure = self.structure.lock();
        let mut writer = self.lock_writer_outside_journal()?;
        self.check_usable(&writer)?;
        let directory = disk::open(&self.files.dir())?;
        self.first_dirty.void_above(&self.files.dir(), offset)?;
        // Every batch is being removed, so a crash during this step loses nothing.
        let until_now = self.bounds();
        let log_start = until_now.log_start.min(offset);
        let nothing_synced = CheckpointOffsets {
            recovery_point: until_now.recovery_point.min(log_start),
            log_start,
        };
        self.own_checkpoint
            .notify(&self.files.dir(), nothing_synced, until_now)?;
        let old = self.segments.load_full();
        self.offsets.restart_at(offset);
        self.forget_above(&mut writer, offset)?;
        self.epochs.write().clear();
        writer.epochs_dirty = true;
        let snapshot = (!producers.is_empty()).then(|| producers.snapshot_bytes());
        *self.producers.lock() = producers;
        self.truncate_ages(Offset::ZERO);
        writer.unsynced.clear();
        writer.unsynced_snapshots.clear();
        writer.active_dirty = false;
        writer.directory_dirty = true;
        self.offsets.next_generation();
        self.own_checkpoint.lower(log_start);

        let restarted = remove_segments(old.iter().rev())
            .and_then(|()| {
                let mut unlisted = self.deleted.unlisted.lock();
                remove_segments(unlisted.iter().rev()).map(|()| unlisted.clear())
            })
            .and_then(|()| remove_snapshots(&self.files.dir(), |_| true))
            .and_then(|()| disk::sync_open_dir(&directory, &self.files.dir()))
            .and_then(|()| {
                // Recovery discards a snapshot without a segment, but would use a segment without its snapshot.
                let path = self.files.path(FileKind::ProducerSnapshot, offset);
                snapshot.map_or(Ok(()), |snapshot| disk::replace_durably(&path, &snapshot))
            })
            .and_then(|()| Segment::create(&self.files, offset, self.config.load().index_interval_bytes));
        match restarted {
            Ok(first) => {
                self.segments.store(Arc::new(vec![Arc::new(first)]));
                self.files.damage.update_or_warn(&self.files.dir(), Vec::clear);
                self.begin_active(&mut writer);
                if self.is_alone {
                    return Ok(());
                }
                // With the old log start offset, the offsets before the new segment would look missing.
                disk::sync_open_dir(&directory, &self.files.dir()).map_err(|error| self.fail(&error))?;
                match self
                    .own_checkpoint
                    .notify(&self.files.dir(), self.bounds(), self.bounds())
                {
                    // The log directory's next checkpoint has the offset.
                    Err(error) if error.is_exhaustion() => Ok(()),
                    stored => stored,
                }
            }
            Err(error) => Err(self.fail(&error)),
        }
    }

    /// Durably records the recovery point and log start offset after a truncation to `end`, in a file that overrides
    /// the log directory's older checkpoints.
    fn override_checkpoints(&self, end: Offset) -> Result<(), StorageError> {
        let until_now = self.bounds();
        let now = CheckpointOffsets {
            recovery_point: until_now.recovery_point.min(end),
            log_start: until_now.log_start.min(end),
        };
        if now == until_now && !self.own_checkpoint.exceeds(now) {
            return Ok(());
        }
        self.own_checkpoint.notify(&self.files.dir(), now, until_now)
    }

    /// Drops the state that describes offsets above `end`, the new log end offset.
    fn forget_above(&self, writer: &mut LogWriterState, end: Offset) -> Result<(), StorageError> {
        self.forget_unsynced();
        self.first_dirty.lower(end);
        writer.marker_end = writer.marker_end.min(end);
        writer.epochs_dirty |= self.epochs.write().truncate_from_end(end);
        self.check_offsets()
    }

    /// The producers' state as of `end`, from the newest snapshot below it and the batches after that.
    pub(super) fn producers_as_of(&self, end: Offset) -> Result<ProducerState, StorageError> {
        let dir = self.files.dir();
        let segments = self.segments.load();
        let first = segments.first().map_or(end, |segment| segment.base());
        let snapshot = load_latest_snapshot(&dir, first, end)?;
        let (from, mut state) = snapshot.unwrap_or_else(|| (first, ProducerState::new()));
        state.set_expired(self.expired_prefix());
        let begin = Self::segment_index(&segments, from).unwrap_or_default();
        if Self::segment_index(&segments, end) > Some(begin) {
            close_compacted_transactions(&mut state, from, &segments)?;
        }
        for segment in segments[begin..]
            .iter()
            .take_while(|segment| segment.base() < end)
        {
            let file = segment.file()?;
            let mut scanner = segment.scanner_at(&file, from)?;
            while let Some((header, _)) = segment.next_applied(&mut scanner, end)? {
                if header.base_offset >= from {
                    state.apply_batch(&header, scanner.marker(&header));
                }
            }
        }
        Ok(state)
    }
}

/// The position of a truncation in a segment, and the segment's state after it.
struct TruncationPoint {
    position: u64,
    /// The offset after the last batch kept; the segment's base offset when none is.
    end: Offset,
    indexes: SegmentIndexes,
    first_timestamp: Option<i64>,
}

fn find_cut(segment: &Segment, offset: Offset, interval: u32) -> Result<TruncationPoint, StorageError> {
    let file = segment.file()?;
    let mut indexes = segment.indexes_below(offset, interval)?;
    let read_error = |error| segment.read_error(error);
    let first = BatchScanner::new(&file, 0, segment.stored_size()?)
        .header_at(0)
        .map_err(read_error)?;
    let mut scanner = segment.scanner_at(&file, segment.base())?;
    if let Some(entry) = indexes.entry_for(offset) {
        scanner.seek_indexed(entry).map_err(read_error)?;
    }
    if scanner.position() == 0 {
        indexes = SegmentIndexes::new(segment.base(), interval);
    }
    let mut cut = TruncationPoint {
        position: scanner.position(),
        end: scanner.next_offset(),
        indexes,
        first_timestamp: first.map(|header| header.max_timestamp).filter(|&t| t >= 0),
    };
    while scanner.next_offset() < offset {
        cut.end = match scanner.next_item().map_err(read_error)? {
            Some(ScanItem::Batch(header, position)) if header.last_offset() < offset => {
                cut.indexes.add(&header, position);
                header.next_offset()
            }
            Some(ScanItem::Damage(damage)) => match segment.stored_range(&damage)?.end {
                end if end > offset => break,
                // Nothing would show that the log reaches the end of missing batches.
                _ if damage.bytes.is_empty() => continue,
                end => end,
            },
            Some(ScanItem::Batch(..)) | None => break,
        };
        cut.position = scanner.position();
    }
    if !cut.indexes.ends_below(cut.end) {
        cut.indexes = segment.indexes_below(cut.end, interval)?;
    }
    if cut.position == 0 {
        cut.first_timestamp = None;
    }
    Ok(cut)
}

/// Removes the files of segments, the `.log` first. Orphaned files are removed when the log is opened, but a segment
/// without its transaction index would expose aborted records as committed.
fn remove_segments<'a>(segments: impl Iterator<Item = &'a Arc<Segment>>) -> Result<(), StorageError> {
    for segment in segments {
        segment.close();
        for kind in FileKind::OF_SEGMENT {
            let path = segment.path(kind);
            disk::remove(&path)?;
        }
    }
    Ok(())
}
