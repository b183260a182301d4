//! Checks the batches that a read returns from a compacted segment against its `.compacted` file.
//!
//! Nothing else reveals a base offset that has moved inside a gap. The result is trusted as long as a verified checksum.

use std::{fs::File, ops::Range, sync::atomic::Ordering, time::Instant};

use protocol::Offset;

use super::{Log, LogWriterState};
use crate::verify::compacted::{CompactedLayoutChecker, CompactedLayoutWriter};
use crate::{error::StorageError, scan::BatchScanner, segment::Segment};

/// How many further reads of the same size a check covers, so that those need no disk thread.
const READS_AHEAD: u64 = 4;

impl Log {
    /// Writes the `.compacted` file of a segment that is scrubbed up to `end`, if it has none. Its gaps may be Kafka's or
    /// an earlier version's.
    pub(super) fn record_placement(&self, segment: &Segment, end: Offset) -> Result<(), StorageError> {
        if self.is_alone || !segment.compacted_layout().is_empty() {
            return Ok(());
        }
        let version = || (self.rewrite_count(), self.files.damage.changes());
        let before = version();
        let layout = extended_layout(segment, &CompactedLayoutChecker::default());
        let _structure = self.structure.lock();
        let writer = self.writer.lock();
        self.check_open()?;
        if let Some(layout) = layout
            && version() == before
            && self.segment_at(segment.base()).0.id() == segment.id()
            && segment.compacted_layout().is_empty()
            && self.files.damage.first_in(segment.base()..end).is_none()
        {
            self.store_placement(&writer, segment, &layout);
        }
        Ok(())
    }

    /// Adds the batches that a follower has copied with gaps to the active segment's `.compacted` file.
    pub(super) fn extend_placement(&self, writer: &LogWriterState) {
        let active = self.active();
        if self
            .files
            .damage
            .first_in(active.base()..self.log_end_offset())
            .is_none()
            && let Some(layout) = extended_layout(&active, &active.compacted_layout())
        {
            self.store_placement(writer, &active, &layout);
        }
    }

    fn store_placement(&self, _writer: &LogWriterState, segment: &Segment, layout: &[u8]) {
        if segment.write_compacted_layout(layout) && segment.listed_end().is_none() {
            self.active_placed_bytes.store(segment.size(), Ordering::Release);
        }
    }

    /// Reads the active segment's `.compacted` file after recovery or truncation. One that describes lost batches is cut
    /// back to the others: it is synced before them, so a power loss leaves such a file.
    pub(super) fn load_placement(&self) {
        let active = self.active();
        let mut stored = active.compacted_layout();
        let mut described = stored.described_bytes();
        if described > active.size() {
            described = active.size();
            stored.truncate(described);
            let is_intact = self
                .files
                .damage
                .first_in(active.base()..self.log_end_offset())
                .is_none();
            let layout = extended_layout(&active, &stored).filter(|_| is_intact);
            if !layout.is_some_and(|layout| active.write_compacted_layout(&layout)) {
                active.remove_compacted_layout();
                described = 0;
            }
        }
        self.active_placed_bytes.store(described, Ordering::Release);
    }

    /// Whether the batches in `bytes` need no [`Self::check_placement`]. Not blocking.
    pub(super) fn is_placement_checked(
        &self,
        segment: &Segment,
        generation: u64,
        bytes: &Range<u64>,
    ) -> bool {
        let version = (segment.id(), generation);
        segment.base() >= self.files.gaps_below()
            || segment.listed_end().is_none()
                && bytes.start >= self.active_placed_bytes.load(Ordering::Acquire)
            || self.is_alone
            || self
                .caches
                .lock()
                .placed
                .end(version, bytes.start, Instant::now())
                >= bytes.end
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
        let (mut layout, size) = (segment.compacted_layout(), segment.stored_size()?);
        let fits = segment
            .listed_end()
            .map_or_else(|| layout.described_bytes() <= size, |end| layout.fits(end, size));
        let described = if fits { layout.described_bytes() } else { 0 };
        let mut checked = described..size;
        if described > 0 && bytes.start <= described {
            // The read has passed the batch before `bytes`, which may have moved below the requested offset.
            let ahead = bytes.end + READS_AHEAD * (bytes.end - bytes.start);
            checked = layout.blocks_around(&(bytes.start.saturating_sub(1)..ahead.min(described)));
            let mut scanner = BatchScanner::new(file, checked.start, checked.end);
            // Other damage is left to the read that meets it.
            while let Ok(Some((header, position))) = scanner.next_header() {
                layout.add(&header, position);
            }
            checked.end = if scanner.position() == described {
                size
            } else {
                scanner.position()
            };
            for damage in layout.shifted_blocks(segment.base()) {
                segment.stored_range(&damage)?;
            }
        }
        let version = (segment.id(), generation);
        self.caches.lock().placed.note(version, checked, Instant::now());
        Ok(())
    }
}

/// The segment's `.compacted` file with the batches that follow it, or `None` if they cannot be read.
fn extended_layout(segment: &Segment, stored: &CompactedLayoutChecker) -> Option<Vec<u8>> {
    let (size, file) = (segment.stored_size().ok()?, segment.file().ok()?);
    let from = Some(stored.described_bytes()).filter(|&from| size > 0 && from <= size)?;
    let mut scanner = BatchScanner::new(&file, from, size);
    let mut layout = CompactedLayoutWriter::extending(stored);
    while let Some((header, position)) = scanner.next_header().ok()? {
        layout.add(&header, position);
    }
    (scanner.position() == size).then(|| layout.into_bytes())
}
