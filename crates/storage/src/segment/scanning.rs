//! Verified scans of a segment, which know the log's gaps and damaged ranges.

use std::{fs::File, io, ops::Range, sync::Weak};

use protocol::{
    Offset,
    batch::{BatchHeader, HEADER_LEN},
};

use super::Segment;
use crate::damaged_ranges::DamageEntry;
use crate::error::StorageError;
use crate::format::{FileKind, epochs::EpochCache};
use crate::verify::{
    ScanItem, SegmentDamage, SegmentExpectations, VerifyingScanner, is_one_batch, read_span,
};

/// The read size of a scan that begins at an index entry and ends before the next.
pub(crate) const LOOKUP_BYTES: u64 = 16 * 1024;
/// The size of a transaction marker that compaction has not changed.
const MARKER_LEN: usize = 78;

impl Segment {
    pub(crate) fn expectations(&self) -> SegmentExpectations {
        SegmentExpectations {
            gaps_below: self.files.gaps_below(),
            damaged: self.files.damage.unreadable(),
            dir: Some(self.files.dir()),
            ..SegmentExpectations::ordered(self.base)
        }
    }

    /// The next segment's base offset. `None` for the last segment, and while the log is being opened.
    pub(crate) fn listed_end(&self) -> Option<Offset> {
        let list = self.files.segments.get().and_then(Weak::upgrade)?.load();
        let at = list
            .binary_search_by_key(&self.base, |segment| segment.base)
            .ok()?;
        let next = list.get(at + 1).filter(|_| list[at].id == self.id)?;
        Some(next.base)
    }

    /// A scanner at the start of the segment. `end` must have been read before `epochs`.
    pub(crate) fn scanner<'a>(
        &self,
        file: &'a File,
        end: Option<Offset>,
        epochs: EpochCache,
    ) -> Result<VerifyingScanner<'a>, StorageError> {
        // An append allows its gap before it changes the size.
        let size = self.stored_size()?;
        let expected = SegmentExpectations {
            end,
            epochs,
            ..self.expectations()
        };
        Ok(VerifyingScanner::new(file, size, expected))
    }

    /// A scanner at a batch at or before `offset`, for a caller that does not depend on leader epochs.
    pub(crate) fn scanner_at<'a>(
        &self,
        file: &'a File,
        offset: Offset,
    ) -> Result<VerifyingScanner<'a>, StorageError> {
        let mut scanner = self.scanner(file, self.listed_end(), EpochCache::default())?;
        self.seek(&mut scanner, offset)?;
        Ok(scanner)
    }

    /// Moves a new scanner to a batch at or before `offset`. It stays at the start if the index is unusable.
    pub(crate) fn seek(
        &self,
        scanner: &mut VerifyingScanner<'_>,
        offset: Offset,
    ) -> Result<(), StorageError> {
        if offset <= self.base {
            return Ok(());
        }
        match self.entry_for(offset) {
            Ok(Some(entry)) => scanner
                .seek_indexed(entry)
                .map_err(|error| self.read_error(error)),
            Ok(None) | Err(StorageError::Corrupt { .. }) => Ok(()),
            Err(error) if error.is_exhaustion() => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// The next batch and its position, for building state. Stored damaged ranges are passed and marked, so that their
    /// repair builds the state again. Other damage is an error.
    pub(crate) fn next_applied(
        &self,
        scanner: &mut VerifyingScanner<'_>,
        below: Offset,
    ) -> Result<Option<(BatchHeader, u64)>, StorageError> {
        while scanner.next_offset() < below {
            match scanner.next_item().map_err(|error| self.read_error(error))? {
                Some(ScanItem::Batch(header, position)) if header.base_offset < below => {
                    return Ok(Some((header, position)));
                }
                Some(ScanItem::Damage(damage)) => {
                    let offsets = self.stored_range(&damage)?;
                    self.files.damage.mark_unapplied(&self.files.dir(), &offsets);
                }
                Some(ScanItem::Batch(..)) | None => break,
            }
        }
        Ok(None)
    }

    /// The offsets of the stored range in which this damage begins. Damage that is not stored is an error.
    pub(crate) fn stored_range(&self, damage: &SegmentDamage) -> Result<Range<Offset>, StorageError> {
        let start = damage.offsets.start;
        let entry = self.files.damage.first_in(start..start.next());
        let corrupt = || self.corrupt(damage.bytes.start, damage.cause.clone());
        entry.map(|entry| entry.offsets).ok_or_else(corrupt)
    }

    /// The invalid bytes of a range, if they were exactly one batch.
    pub(crate) fn one_batch(&self, entry: &DamageEntry) -> Result<Option<Vec<u8>>, StorageError> {
        let span = read_span(&*self.file()?, &entry.bytes).map_err(|error| self.read_error(error))?;
        Ok(is_one_batch(&span, &entry.offsets).then_some(span))
    }

    /// Whether a range may have held a transaction marker.
    pub(crate) fn may_hide_marker(&self, entry: &DamageEntry) -> Result<bool, StorageError> {
        let has_one_offset = entry.offsets.start.next() == entry.offsets.end;
        let batch = self.one_batch(entry)?;
        Ok(batch.is_none_or(|batch| has_one_offset && [HEADER_LEN, MARKER_LEN].contains(&batch.len())))
    }

    pub(crate) fn read_error(&self, source: io::Error) -> StorageError {
        StorageError::io("read", &self.path(FileKind::Log))(source)
    }

    /// The error for a read of these damaged offsets.
    pub(crate) fn damaged(&self, Range { start, end }: Range<Offset>) -> StorageError {
        let path = self.path(FileKind::Log);
        StorageError::Damaged { path, start, end }
    }
}
