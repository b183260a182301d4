//! Verifies the part of a segment that its summary describes, by reading only the end of that part.

use protocol::LeaderEpoch;

use super::scan::ActiveSegmentState;
use crate::error::StorageError;
use crate::format::{FileKind, OffsetIndexEntry, TimeIndexEntry, epochs::EpochCache};
use crate::fs::disk;
use crate::index::file::{self, Extent};
use crate::index::{SegmentIndexes, aborted::AbortedIndex, at, locate, table::IndexTable};
use crate::scan::BatchScanner;
use crate::segment::{LOOKUP_BYTES, Segment};
use crate::verify::{ScanItem, SegmentExpectations, VerifyingScanner};

/// The state that a scan of a segment's first `size` bytes would build, except for the producers.
#[derive(Debug)]
pub(super) struct SegmentPrefix {
    pub(super) size: u64,
    pub(super) tail: ActiveSegmentState,
    pub(super) last_epoch: Option<LeaderEpoch>,
    pub(super) indexes: SegmentIndexes,
    pub(super) aborted: AbortedIndex,
}

impl SegmentPrefix {
    pub(super) fn empty(segment: &Segment, interval: u32) -> Self {
        Self {
            size: 0,
            tail: ActiveSegmentState {
                end: segment.base(),
                first_timestamp: None,
            },
            last_epoch: None,
            indexes: SegmentIndexes::new(segment.base(), interval),
            aborted: AbortedIndex::default(),
        }
    }

    /// Returns `None` unless the summary, the three indexes and the last batches agree.
    pub(super) fn verify(
        segment: &Segment,
        interval: u32,
        epochs: &EpochCache,
    ) -> Result<Option<Self>, StorageError> {
        let base = segment.base();
        let Some(summary) = segment
            .stored_summary()?
            .filter(|summary| summary.size <= segment.size())
        else {
            return Ok(None);
        };
        let is_covered = |entry: &OffsetIndexEntry| u64::from(entry.position) < summary.size;
        let Some(offsets) = file::search(
            &segment.path(FileKind::OffsetIndex),
            Extent::AfterCrash,
            is_covered,
        )?
        else {
            return Ok(None);
        };
        let entry = offsets.last.map(|entry| locate(base, entry));
        let is_indexed =
            |time: &TimeIndexEntry| entry.is_some_and(|(last, _)| at(base, time.relative) <= last);
        let Some(times) = file::search(&segment.path(FileKind::TimeIndex), Extent::AfterCrash, is_indexed)?
        else {
            return Ok(None);
        };
        let mut indexes = SegmentIndexes::resume(
            base,
            interval,
            IndexTable::in_file(offsets),
            IndexTable::in_file(times),
        );

        let (file, read_error) = (disk::open(&segment.path(FileKind::Log))?, |error| {
            segment.read_error(error)
        });
        let Ok(Some((first, _))) = BatchScanner::new(&file, 0, summary.size).reading(0).next_header() else {
            return Ok(None);
        };
        let expected = SegmentExpectations {
            epochs: epochs.clone(),
            ..segment.expectations()
        };
        let mut scanner = VerifyingScanner::new(&file, summary.size, expected).reading(LOOKUP_BYTES);
        if let Some(entry) = entry {
            scanner.seek_indexed(entry).map_err(read_error)?;
            if scanner.position() != entry.1 {
                return Ok(None);
            }
        }
        let mut last_epoch = None;
        while let Some(item) = scanner.next_item().map_err(read_error)? {
            let ScanItem::Batch(header, position) = item else {
                return Ok(None);
            };
            indexes.add(&header, position);
            last_epoch = Some(header.leader_epoch);
        }
        if !summary.matches_newest(indexes.newest()) {
            return Ok(None);
        }
        let aborted = AbortedIndex::in_file(
            &segment.path(FileKind::TransactionIndex),
            summary.aborted,
            scanner.next_offset(),
        )?;
        Ok(aborted.map(|aborted| Self {
            size: summary.size,
            tail: ActiveSegmentState {
                end: scanner.next_offset(),
                first_timestamp: Some(first.max_timestamp).filter(|&t| t >= 0),
            },
            last_epoch,
            indexes,
            aborted,
        }))
    }
}

/// Whether both index files of a sealed segment end as its roll wrote them.
pub(super) fn has_complete_indexes(sealed: &Segment) -> Result<bool, StorageError> {
    let known = SegmentPrefix::verify(sealed, u32::MAX, &EpochCache::default())?;
    let Some(known) = known.filter(|known| known.size == sealed.size()) else {
        return Ok(false);
    };
    let offsets = file::search(
        &sealed.path(FileKind::OffsetIndex),
        Extent::Whole,
        |_: &OffsetIndexEntry| true,
    )?;
    let times = file::search(
        &sealed.path(FileKind::TimeIndex),
        Extent::Whole,
        |_: &TimeIndexEntry| true,
    )?;
    Ok(offsets.zip(times).is_some_and(|(offsets, times)| {
        let newest = times
            .last
            .map(|last| (last.timestamp, at(sealed.base(), last.relative)));
        newest == known.indexes.newest()
            && offsets
                .last
                .is_none_or(|last| (1..known.size).contains(&u64::from(last.position)))
    }))
}
