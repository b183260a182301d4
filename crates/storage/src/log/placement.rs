//! Checks the batches that a read returns from a compacted segment against its `.compacted` file.
//!
//! Nothing else reveals a base offset that has moved inside a gap. The result is trusted as long as a verified checksum.

use std::{fs::File, ops::Range, time::Instant};

use protocol::Offset;

use super::{Log, verified::SegmentIdAndGeneration};
use crate::verify::compacted::CompactedLayoutWriter;
use crate::{error::StorageError, scan::BatchScanner, segment::Segment};

/// How many further reads of the same size a check covers, so that those need no disk thread.
const READS_AHEAD: u64 = 4;

impl Log {
    /// Writes the `.compacted` file of a scrubbed segment that ends at `end`, if it has none. Its gaps may be a leader's,
    /// Kafka's or an earlier version's.
    pub(super) fn record_placement(&self, segment: &Segment, end: Offset) -> Result<(), StorageError> {
        if !self.config.load().stores_gap_limit || !segment.compacted_layout().is_empty() {
            return Ok(());
        }
        let version = || (self.rewrite_count(), self.files.damage.changes());
        let (before, file) = (version(), segment.file()?);
        let (mut scanner, mut layout) = (
            BatchScanner::new(&file, 0, segment.size()),
            CompactedLayoutWriter::default(),
        );
        while let Ok(Some((header, position))) = scanner.next_header() {
            layout.add(&header, position);
        }
        let _structure = self.structure.lock();
        self.check_open()?;
        if version() == before
            && scanner.position() == segment.size()
            && segment.listed_end() == Some(end)
            && self.files.damage.first_in(segment.base()..end).is_none()
        {
            segment.write_compacted_layout(&layout.into_bytes());
        }
        Ok(())
    }

    /// Whether the batches in `bytes` need no [`Self::check_placement`]. Not blocking.
    pub(super) fn is_placement_checked(
        &self,
        segment: &Segment,
        generation: u64,
        bytes: &Range<u64>,
    ) -> bool {
        let version = SegmentIdAndGeneration {
            segment: segment.id(),
            generation,
        };
        segment.base() >= self.files.gaps_below()
            || segment.listed_end().is_none()
            || !self.config.load().stores_gap_limit
            || self.placed.lock().end(version, bytes.start, Instant::now()) >= bytes.end
    }

    /// Fails if a batch in or near `bytes` is not at the offset at which compaction left it, and is not known as damaged.
    pub(super) fn check_placement(
        &self,
        (segment, file): (&Segment, &File),
        generation: u64,
        bytes: &Range<u64>,
    ) -> Result<(), StorageError> {
        if self.is_placement_checked(segment, generation, bytes) {
            return Ok(());
        }
        let (mut layout, size) = (segment.compacted_layout(), segment.size());
        let mut checked = 0..size;
        if segment
            .listed_end()
            .is_some_and(|end| layout.describes(end, size))
        {
            // The read has passed the batch before `bytes`, which may have moved below the requested offset.
            let ahead = bytes.end + READS_AHEAD * (bytes.end - bytes.start);
            checked = layout.blocks_around(&(bytes.start.saturating_sub(1)..ahead.min(size)));
            let mut scanner = BatchScanner::new(file, checked.start, checked.end);
            // Other damage is left to the read that meets it.
            while let Ok(Some((header, position))) = scanner.next_header() {
                layout.add(&header, position);
            }
            checked.end = scanner.position();
            for damage in layout.shifted_blocks(segment.base()) {
                segment.stored_range(&damage)?;
            }
        }
        let version = SegmentIdAndGeneration {
            segment: segment.id(),
            generation,
        };
        self.placed.lock().note(version, checked, Instant::now());
        Ok(())
    }
}
