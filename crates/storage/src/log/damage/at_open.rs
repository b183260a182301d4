//! Finds missing and shortened segments whenever a log is opened. It reads a few kilobytes per intact segment.

use protocol::Offset;

use super::StructureGuard;
use crate::error::StorageError;
use crate::format::{DAMAGED_EXTENSION, FileKind};
use crate::fs::disk;
use crate::log::Log;

impl Log {
    /// Checks that the segments cover all offsets of the log, and locates the stored ranges. `orphans` are the base
    /// offsets of the index files that had no segment. `scans_all` is set if the stored ranges were lost, and
    /// `is_from_kafka` if the log may be as an import left it.
    pub(in crate::log) fn check_segments(
        &self,
        orphans: &[Offset],
        scans_all: bool,
        is_from_kafka: bool,
    ) -> Result<(), StorageError> {
        let structure = self.structure.lock();
        let start = self.log_start_offset();
        if start < self.segments.load()[0].base() {
            let former = orphans.iter().rfind(|&&base| base <= start);
            self.insert_empty_segment(&structure, former.copied().unwrap_or(start))?;
        }
        self.forget_removed_damage();
        let mut offset = self.segment_at(start).0.base();
        while offset < self.log_end_offset() {
            let (segment, end) = self.segment_at(offset);
            let is_suspect = scans_all
                || self.files.damage.first_in(offset..end).is_some()
                || (segment.listed_end().is_some() && !segment.seems_to_end_at(end)?);
            if is_suspect {
                self.unlist_merged_segments(&structure, offset)?;
                if !(is_from_kafka && self.close_imported_gap(&structure, offset, orphans)?) {
                    self.inspect(&structure, offset)?;
                    self.restore_boundary(&structure, offset, orphans)?;
                }
                if scans_all {
                    self.files
                        .damage
                        .mark_unapplied(&self.files.dir(), &(offset..end));
                }
            }
            offset = self.segment_at(offset).1;
        }
        Ok(())
    }

    /// Renames the segments that compaction has merged into the one at `base`, if a restored backup has brought them
    /// back. Their values would outlive their tombstones.
    fn unlist_merged_segments(
        &self,
        _structure: &StructureGuard<'_>,
        base: Offset,
    ) -> Result<(), StorageError> {
        let (segment, mut list) = (self.segment_at(base).0, self.segments.load().to_vec());
        let is_merged_up_to = |&end: &Offset| {
            end <= self.active_base_offset() && segment.compacted_layout().describes(end, segment.size())
        };
        let Some(end) = segment.stored_end()?.filter(is_merged_up_to) else {
            return Ok(());
        };
        for merged in list.extract_if(.., |other| base < other.base() && other.base() < end) {
            let path = merged.path(FileKind::Log);
            tracing::warn!(segment = %path.display(), "compaction has replaced this segment; renaming it to .damaged");
            merged.close();
            disk::rename(&path, &path.with_extension(DAMAGED_EXTENSION))?;
            FileKind::ALL
                .into_iter()
                .try_for_each(|kind| disk::remove(&merged.path(kind)))?;
            self.writer
                .lock()
                .unsynced
                .retain(|other| other.id() != merged.id());
        }
        self.segments.store(list.into());
        Ok(())
    }

    /// Gives the first missing segment after the one at `base` an empty file, so that a repair restores the same files.
    fn restore_boundary(
        &self,
        structure: &StructureGuard<'_>,
        base: Offset,
        orphans: &[Offset],
    ) -> Result<(), StorageError> {
        let (segment, end) = self.segment_at(base);
        let last = self.files.damage.first_in(Offset(end.0 - 1)..end);
        let Some(last) = last.filter(|_| segment.listed_end().is_some()) else {
            return Ok(());
        };
        let is_complete = last.bytes.is_empty() && segment.recorded_size()? == Some(segment.size());
        let mut former = is_complete
            .then_some(last.offsets.start)
            .into_iter()
            .chain(orphans.iter().copied());
        match former.find(|former| *former > base && last.offsets.contains(former)) {
            Some(former) => self.split_range(structure, &last, former),
            None => Ok(()),
        }
    }

    /// Kafka's compaction also leaves gaps at the end of a segment. In a log that was imported from Kafka, this ends
    /// such a segment with an empty batch, as Ottla's compaction does. Returns whether it did.
    fn close_imported_gap(
        &self,
        structure: &StructureGuard<'_>,
        base: Offset,
        orphans: &[Offset],
    ) -> Result<bool, StorageError> {
        let (segment, end) = self.segment_at(base);
        let may_be_kafkas = segment.listed_end().is_some()
            && self.files.damage.first_in(base..end).is_none()
            && !orphans.iter().any(|orphan| (base..end).contains(orphan))
            && segment.recorded_size()?.is_none_or(|size| size == segment.size());
        if !may_be_kafkas || segment.stored_end()?.is_none_or(|stored| stored >= end) {
            return Ok(false);
        }
        self.splice(
            structure,
            &segment,
            segment.size()..segment.size(),
            &self.empty_batch_before(end, None),
        )?;
        Ok(true)
    }
}
