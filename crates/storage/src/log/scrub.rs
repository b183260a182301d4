//! Verifies a log's files in steps. Damaged batches become damaged ranges, and wrong derived files are rebuilt.

use std::{ops::Range, time::Instant};

use protocol::Offset;

use super::Log;
use crate::error::StorageError;
use crate::format::FileKind;
use crate::fs::direct;
use crate::index::SegmentIndexes;
use crate::segment::{LOOKUP_BYTES, Segment, SegmentId};
use crate::verify::{ScanItem, compacted::CompactedLayoutChecker};

/// The largest read. Direct reads have no read-ahead.
const READ_BYTES: u64 = 1 << 20;

/// The result of one step of [`Log::scrub`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScrubProgress {
    /// The offset at which to continue, or `None` if the step reached the log end offset.
    pub next: Option<Offset>,
    /// The number of bytes that were verified.
    pub bytes: u64,
}

/// What the scrubber keeps between its steps. Its lock is never held during disk I/O.
#[derive(Debug, Default)]
pub(super) struct ScrubState {
    cursor: Option<Box<ScrubCursor>>,
    pub(super) unexplained_gaps: Vec<Range<Offset>>,
    /// The earliest time at which unreadable ranges are read again.
    pub(super) next_reread: Option<Instant>,
}

/// Where a step ended inside a segment, so that the next one need not load the indexes again.
#[derive(Debug)]
struct ScrubCursor {
    /// The segment, the log's rewrite count and the next offset.
    at: (SegmentId, u64, Offset),
    position: u64,
    /// The indexes, and the segment's end offset before they were loaded.
    indexes: Option<(SegmentIndexes, Offset)>,
    layout: CompactedLayoutChecker,
    has_gaps: bool,
}

impl Log {
    /// Verifies about `max_bytes` of one segment from the offset `from` on, as they are on the disk and without using
    /// the page cache. Damage is not an error: it is added to [`Log::damaged_ranges`].
    pub fn scrub(&self, from: Offset, max_bytes: u64) -> Result<ScrubProgress, StorageError> {
        self.check_open()?;
        let progress = loop {
            let id = self.segment_at(from).0.id();
            let scrub = || self.retry_if_log_rewritten(|_| self.scrub_segment(from, max_bytes));
            match self.counting_disk_reads(scrub, |_| None) {
                // The file was opened by its name, which compaction has given to another segment.
                Err(_) if self.segment_at(from).0.id() != id => {}
                progress => break progress?,
            }
        };
        if progress.next.is_none() {
            self.skip_deleted_damage()?;
            let _structure = self.structure.lock();
            self.check_open()?;
            self.forget_removed_damage();
            self.files.damage.restore_file(&self.files.dir())?;
            self.restore_epoch_files()?;
        }
        Ok(progress)
    }

    fn scrub_segment(&self, from: Offset, max_bytes: u64) -> Result<ScrubProgress, StorageError> {
        let from = from.max(self.log_start_offset());
        if Self::is_replaced(&self.segment_at(from).0)? {
            self.rescan(from)?;
        }
        let rewrites = self.rewrite_count();
        let (segment, end) = self.segment_at(from);
        let is_sealed = segment.listed_end() == Some(end);
        let file = direct::open(&segment.path(FileKind::Log))?;
        let scanner = segment.scanner(&file, Some(end), self.expected_epochs())?;
        let mut scanner = scanner.reading(max_bytes.clamp(LOOKUP_BYTES, READ_BYTES));
        let cursor = self.scrub.lock().cursor.take();
        let (mut layout, mut has_gaps) = (CompactedLayoutChecker::default(), false);
        let mut indexes = match cursor.filter(|cursor| cursor.at == (segment.id(), rewrites, from)) {
            Some(cursor) => {
                scanner.seek(from, cursor.position);
                (layout, has_gaps) = (cursor.layout, cursor.has_gaps);
                cursor.indexes
            }
            None => {
                segment.seek(&mut scanner, from)?;
                if scanner.position() == 0 {
                    layout = segment.compacted_layout();
                }
                Some((segment.load_indexes()?, end))
            }
        };
        let (began, mut is_surprising) = (scanner.position(), false);
        let stored = self.files.damage.unreadable();
        while scanner.next_offset() <= from || scanner.position() - began < max_bytes {
            // The next step would read the bytes beyond this one's again.
            let left = max_bytes.saturating_sub(scanner.position() - began);
            scanner = scanner.reading(left.clamp(LOOKUP_BYTES, READ_BYTES));
            let previous = scanner.next_offset();
            match scanner.next_item().map_err(|error| segment.read_error(error))? {
                Some(ScanItem::Batch(header, position)) => {
                    layout.add(&header, position);
                    has_gaps |= previous < header.base_offset;
                    // An empty batch accounts for the offsets before it.
                    if previous < header.base_offset && header.record_count > 0 {
                        self.note_gap(previous..header.base_offset);
                    }
                    is_surprising |= stored.iter().any(|range| range.start == header.base_offset);
                    if indexes
                        .take_if(|(indexes, end)| {
                            previous < *end && !indexes.agrees_with(previous, &header, position)
                        })
                        .is_some()
                    {
                        segment.rebuild_indexes()?;
                    }
                }
                Some(ScanItem::Damage(damage)) => {
                    let covers =
                        |range: &Range<Offset>| range.start <= previous && damage.offsets.end <= range.end;
                    is_surprising |= !stored.iter().any(covers);
                }
                None => break,
            }
        }
        let (next, position) = (scanner.next_offset(), scanner.position());
        if is_surprising || (next == end && !layout.damage((segment.base(), end), segment.size()).is_empty())
        {
            self.rescan(from)?;
        }
        if next < end {
            let at = (segment.id(), rewrites, next);
            self.scrub.lock().cursor = Some(Box::new(ScrubCursor {
                at,
                position,
                indexes,
                layout,
                has_gaps,
            }));
        } else {
            if is_sealed && indexes.is_some_and(|(indexes, _)| !indexes.ends_below(end)) {
                segment.rebuild_indexes()?;
            }
            self.scrub_derived_files(&segment)?;
            if has_gaps {
                self.record_placement(&segment, end)?;
            }
        }
        Ok(ScrubProgress {
            next: (next < end || is_sealed).then_some(next),
            bytes: position - began,
        })
    }

    /// Scans the segment that holds `offset`, and replaces its damaged ranges with those that it has now. Blocking.
    pub fn rescan(&self, offset: Offset) -> Result<(), StorageError> {
        let structure = self.structure.lock();
        self.check_open()?;
        self.inspect(&structure, offset)
    }

    /// Rebuilds a segment's transaction index, summary and producer snapshot if they are damaged.
    fn scrub_derived_files(&self, segment: &Segment) -> Result<(), StorageError> {
        segment.all_aborted()?;
        // Indexes that were rebuilt in memory have to be stored.
        self.note_pending_work();
        segment.newest()?;
        let _structure = self.structure.lock();
        self.check_open()?;
        if self.segment_at(segment.base()).0.id() != segment.id() {
            return Ok(());
        }
        if segment.listed_end().is_some() {
            segment.restore_summary()?;
        }
        if segment.path(FileKind::ProducerSnapshot).exists() && segment.stored_producers().is_none() {
            segment.replace_producers(&self.producers_as_of(segment.base())?)?;
        }
        Ok(())
    }
}
