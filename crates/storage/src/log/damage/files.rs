//! Follows segment files that something else has removed, shortened or replaced.
//!
//! An empty segment takes the place of a missing one. Every damaged range therefore lies in a segment, which shows the
//! damage by ending too early, even if the `damaged-ranges` file is lost.

use std::{os::unix::fs::MetadataExt, sync::Arc};

use protocol::Offset;

use super::StructureGuard;
use crate::error::StorageError;
use crate::format::{FileKind, partition_metadata};
use crate::fs::disk;
use crate::log::Log;
use crate::segment::Segment;

impl Log {
    /// Finds the segment files that were removed, cut or replaced, without scanning the others. It restores those that
    /// are still open, and adds the rest to [`Log::damaged_ranges`]. Blocking.
    pub fn check_files(&self) -> Result<(), StorageError> {
        for listed in self.segments.load_full().iter() {
            if Self::is_replaced(listed)? {
                let structure = self.structure.lock();
                self.check_open()?;
                // Retention, compaction or a truncation may have been changing the file.
                if Self::is_replaced(&self.segment_at(listed.base()).0)? {
                    self.inspect(&structure, listed.base())?;
                }
            }
        }
        Ok(())
    }

    /// Stores the ranges that were cut from files while they were written, because a clean start does not scan them.
    pub(in crate::log) fn locate_holes(&self, structure: &StructureGuard<'_>) -> Result<(), StorageError> {
        if self.is_alone || self.is_closed() || self.has_failed() {
            return Ok(());
        }
        let active = self.active();
        if let Some(file) = active.file_if_open() {
            active.check_length(&file, active.written_size());
        }
        let segments = self.segments.load_full();
        let mut with_holes = segments.iter().filter(|segment| segment.has_hole());
        with_holes.try_for_each(|segment| self.inspect(structure, segment.base()))
    }

    /// Whether the file at the segment's path is missing, is or was too short, or is not the one that is open.
    pub(in crate::log) fn is_replaced(segment: &Segment) -> Result<bool, StorageError> {
        let (path, is_sealed) = (segment.path(FileKind::Log), segment.listed_end().is_some());
        let size = segment.written_size();
        let stored = match path.metadata().map_err(StorageError::io("stat", &path)) {
            Err(error) if error.is_not_found() => return Ok(true),
            stored => stored?,
        };
        let open = segment.file_if_open().and_then(|file| file.metadata().ok());
        Ok(stored.len() < size
            || segment.has_hole()
            || (is_sealed && stored.len() > size)
            || open.is_some_and(|open| open.ino() != stored.ino()))
    }

    /// Makes the segment at `base` match its file again, and returns whether it did not.
    pub(super) fn reload_if_replaced(
        &self,
        structure: &StructureGuard<'_>,
        base: Offset,
    ) -> Result<bool, StorageError> {
        let (segment, _) = self.segment_at(base);
        if !Self::is_replaced(&segment)? {
            return Ok(false);
        }
        let path = segment.path(FileKind::Log);
        tracing::error!(segment = %path.display(), "segment file was removed or changed, and not by this broker");
        self.restore_directory()
            .inspect_err(|error| self.note_error(error))?;
        // A removed file that is still open may be the last copy. Others may have been removed with this one.
        let mut is_restored = false;
        for other in self.segments.load_full().iter().rev() {
            if other.id() == segment.id() {
                is_restored = self.restore_from_open_file(structure, other)?;
            } else if other.file_if_open().is_some() && Self::is_replaced(other)? {
                self.restore_from_open_file(structure, other)?;
            }
        }
        if !is_restored && !path.exists() {
            disk::create(&path)?;
        }
        // The token may be gone too, and the journal's entries would then not be replayed.
        self.leave_journal_below(Offset(i64::MAX))?;
        self.restore_epoch_files()?;
        if is_restored {
            return Ok(false);
        }
        self.seal(structure, &segment)?;
        if segment.listed_end().is_some() {
            segment.close_file();
            self.list_segment(structure, base)?;
        }
        Ok(true)
    }

    /// Restores a segment from its open file, and returns whether it did.
    fn restore_from_open_file(
        &self,
        _structure: &StructureGuard<'_>,
        segment: &Segment,
    ) -> Result<bool, StorageError> {
        let Some(open) = segment.unnamed_open_file() else {
            return Ok(false);
        };
        let mut writer = segment.listed_end().is_none().then(|| self.writer.lock());
        if let Some(writer) = &mut writer {
            // The reserved space belonged to the old file.
            writer.is_preallocated = false;
        }
        segment.restore_from(&open)?;
        let path = segment.path(FileKind::Log);
        tracing::warn!(segment = %path.display(), "restored the segment from the file that was still open");
        Ok(true)
    }

    /// Restores the directory, its topic id, damaged ranges and checkpoints, which may have been removed with a segment.
    fn restore_directory(&self) -> Result<(), StorageError> {
        let Some(topic_id) = self.topic_id() else {
            return Ok(());
        };
        self.files.create_dir_if_removed()?;
        let dir = self.files.dir();
        if !dir.join(partition_metadata::FILE_NAME).exists() {
            partition_metadata::store(&dir, topic_id).map_err(StorageError::io("write to", &dir))?;
        }
        self.files.damage.restore_file(&dir)?;
        self.own_checkpoint.restore_file(&dir)?;
        self.removals.restore_file(&dir)
    }

    /// Ensures that neither appends nor a journal replay write to `segment` again.
    pub(in crate::log) fn seal(
        &self,
        _structure: &StructureGuard<'_>,
        segment: &Segment,
    ) -> Result<(), StorageError> {
        {
            let mut writer = self.writer.lock();
            self.check_usable(&writer)?;
            if self.active().id() == segment.id() {
                self.roll_locked(&mut writer)?;
            }
        }
        self.leave_journal_below(segment.base().next())?;
        self.flush()?;
        // A recovery must not take the segment's damage for a torn write.
        if segment
            .listed_end()
            .is_some_and(|end| !self.own_checkpoint.covers(end))
        {
            self.own_checkpoint
                .notify(&self.files.dir(), self.bounds(), self.bounds())?;
        }
        Ok(())
    }

    /// Creates an empty, sealed segment for missing offsets from `base` on.
    pub(in crate::log) fn insert_empty_segment(
        &self,
        structure: &StructureGuard<'_>,
        base: Offset,
    ) -> Result<Arc<Segment>, StorageError> {
        let path = self.files.path(FileKind::Log, base);
        // An operator may have put the missing file back.
        if !path.exists() {
            disk::create(&path)?;
            disk::sync_dir(&self.files.dir())?;
        }
        self.list_segment(structure, base)
    }

    /// Lists the sealed segment whose file is at `base`, in place of any other with that base offset.
    pub(in crate::log) fn list_segment(
        &self,
        _structure: &StructureGuard<'_>,
        base: Offset,
    ) -> Result<Arc<Segment>, StorageError> {
        let path = self.files.path(FileKind::Log, base);
        let size = path.metadata().map_err(StorageError::io("stat", &path))?.len();
        let segment = Arc::new(Segment::existing(&self.files, base, size));
        let _writer = self.writer.lock();
        let mut list = self.segments.load().to_vec();
        match list.binary_search_by_key(&base, |listed| listed.base()) {
            Ok(at) => list[at] = Arc::clone(&segment),
            Err(at) => list.insert(at, Arc::clone(&segment)),
        }
        self.segments.store(Arc::new(list));
        Ok(segment)
    }
}
