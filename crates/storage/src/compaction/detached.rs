//! Compaction of batches that are not in a [`Log`](crate::Log), such as those in tiered storage.
//!
//! No replica recovers its producers or leader epochs from such batches, and their transactions have all ended. So only
//! the rules for records, tombstones and markers apply.

use std::collections::HashSet;
use std::ops::Range;

use protocol::batch::BatchHeader;
use protocol::{Offset, ProducerId};

use super::filter::{BatchCompactionInputs, BatchDecision, CompactionFilter, FilterError, walk};
use super::offset_map::{OffsetMap, OffsetMapBuilder};
use super::removal::TombstoneRemovalBounds;
use super::retained_offsets::RetainedOffsetSet;

/// Collects the newest offset of each key in a range of dirty offsets.
#[derive(Debug)]
pub struct DirtyKeyScanner {
    map: OffsetMapBuilder,
    start: Offset,
    next: Offset,
}

impl DirtyKeyScanner {
    /// Begins to scan `range`, with a map of at most `map_bytes` that is filled up to `load_factor`.
    pub fn new(map_bytes: u64, load_factor: f64, range: Range<Offset>) -> Self {
        let expected = range.end.distance_from(range.start).unwrap_or(0);
        Self {
            map: OffsetMapBuilder::new(map_bytes, load_factor, expected, range.start),
            start: range.start,
            next: range.start,
        }
    }

    /// The offset below which every record has been scanned.
    pub fn next_offset(&self) -> Offset {
        self.next
    }

    /// Whether the map has no room for another key. Later batches are then ignored.
    pub fn is_full(&self) -> bool {
        self.map.is_full()
    }

    /// Scans the next batch. No batch may be left out, but one may be repeated.
    pub fn add(&mut self, header: &BatchHeader, batch: &[u8], is_aborted: bool) -> Result<(), FilterError> {
        if self.is_full() || header.next_offset() <= self.next {
            return Ok(());
        }
        if !is_aborted && !header.is_control() {
            let mut records = walk(batch, header)?;
            while let Some((record, bytes)) = records.next_record()? {
                let offset = Offset(header.base_offset.0 + i64::from(record.offset_delta));
                if offset < self.next {
                    continue;
                }
                if self.is_full() {
                    return Ok(());
                }
                if let Some(key) = record.key {
                    self.map.put(key.of(bytes), offset);
                }
                self.next = offset.next();
            }
        }
        self.next = header.next_offset();
        Ok(())
    }

    /// Ends the scan.
    pub fn finish(mut self) -> NewestOffsets {
        self.map.covers_up_to(self.next);
        let map = self.map.finish();
        NewestOffsets {
            survivors: RetainedOffsetSet::new(self.start..map.end(), map.offsets()),
            map,
        }
    }
}

/// The result of a [`DirtyKeyScanner`].
#[derive(Debug)]
pub struct NewestOffsets {
    map: OffsetMap,
    survivors: RetainedOffsetSet,
}

impl NewestOffsets {
    /// The offset below which each key has one record after the compaction.
    pub fn end(&self) -> Offset {
        self.map.end()
    }
}

/// Filters all batches of a partition in offset order, so that no tombstone is removed before the records that it
/// deletes. A clone allows a part to be repeated.
#[derive(Clone, Debug, Default)]
pub struct BatchCompactor {
    /// The producers that have retained transactional batches after their last marker.
    awaiting_marker: HashSet<ProducerId>,
    removal_due_ms: Option<i64>,
}

/// The facts about a batch that its bytes do not show.
#[derive(Clone, Copy, Debug)]
pub struct BatchCircumstances {
    /// Whether the batch's transaction was aborted.
    pub is_aborted: bool,
    /// Whether the header must remain even without records, because it marks the end of a segment.
    pub is_last: bool,
    /// The time for deletions, in ms since 1970.
    pub now_ms: i64,
    /// The delete horizon for tombstones and markers that get their first one.
    pub horizon_ms: i64,
}

impl BatchCompactor {
    /// When the last of the retained tombstones and markers can be removed.
    pub fn removal_due_ms(&self) -> Option<i64> {
        self.removal_due_ms
    }

    /// Appends what remains of the next batch to `out`, and returns whether that differs from the batch.
    pub fn filter(
        &mut self,
        newest: &NewestOffsets,
        (header, batch): (&BatchHeader, &[u8]),
        circumstances: BatchCircumstances,
        out: &mut Vec<u8>,
    ) -> Result<bool, FilterError> {
        let filter = CompactionFilter {
            map: &newest.map,
            survivors: &newest.survivors,
            now_ms: circumstances.now_ms,
            horizon_ms: circumstances.horizon_ms,
            removal: TombstoneRemovalBounds::UNREPLICATED,
        };
        let producer = header.producer_id.filter(|_| header.is_transactional());
        let lone_marker = header.is_control() && !producer.is_some_and(|id| self.awaiting_marker.remove(&id));
        // Some clients fail on a control batch without a record. The marker goes once its segment is merged with the next one.
        let lone_marker = lone_marker && !circumstances.is_last;
        let status = BatchCompactionInputs {
            discard_records: circumstances.is_aborted
                || lone_marker && filter.may_remove(header, header.last_offset()),
            keep_empty: circumstances.is_last,
            lone_marker,
        };
        let filtered = filter.apply(batch, header, status, out)?;
        if !header.is_control() && filtered.disposition != BatchDecision::Dropped {
            self.awaiting_marker.extend(producer);
        }
        if !(header.is_control() && circumstances.is_last) {
            self.removal_due_ms = self.removal_due_ms.max(filtered.horizon_ms);
        }
        Ok(filtered.disposition != BatchDecision::Untouched)
    }
}
