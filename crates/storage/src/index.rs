//! A segment's sparse offset and time indexes. They are searched in their files. An active segment also keeps its newest
//! entries in memory, so that appends and readers near the log end need no file.
//!
//! Indexes are only hints. Readers verify each lookup against the batch they find, and a missing or incorrect index is
//! rebuilt from the batches.

pub(crate) mod aborted;
pub(crate) mod file;
pub(crate) mod table;

use std::path::Path;

use protocol::{Offset, batch::BatchHeader};

use self::table::IndexTable;
use crate::error::StorageError;
use crate::format::{OffsetIndexEntry, TimeIndexEntry};
use crate::fs::disk;

/// The number of entries of an index that stay in memory after they were written to its file.
pub(crate) const ENTRIES_KEPT: usize = 64;
/// The number of entries in memory from which an index is written to its file.
pub(crate) const ENTRIES_TO_STORE: usize = 512;

/// The indexes of one segment. Its lookups cover only the entries in memory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SegmentIndexes {
    base: Offset,
    interval: u64,
    offsets: IndexTable<OffsetIndexEntry>,
    times: IndexTable<TimeIndexEntry>,
    newest: Option<(i64, Offset)>,
    bytes_since_entry: u64,
}

impl SegmentIndexes {
    /// Indexes of an empty segment, with one entry for about `interval` bytes.
    pub(crate) fn new(base: Offset, interval: u32) -> Self {
        Self::resume(base, interval, IndexTable::new(), IndexTable::new())
    }

    /// Continues these tables. The caller must add the batches from the last offset index entry onwards again.
    pub(crate) fn resume(
        base: Offset,
        interval: u32,
        offsets: IndexTable<OffsetIndexEntry>,
        times: IndexTable<TimeIndexEntry>,
    ) -> Self {
        Self {
            base,
            interval: u64::from(interval),
            newest: times.recent.last().map(|e| (e.timestamp, at(base, e.relative))),
            offsets,
            times,
            bytes_since_entry: 0,
        }
    }

    /// Whether all entries are in memory.
    pub(crate) fn is_loaded(&self) -> bool {
        self.offsets.evicted() == 0 && self.times.evicted() == 0
    }

    /// The number of entries in memory of the index that has more.
    pub(crate) fn entries_in_memory(&self) -> usize {
        self.offsets.recent.len().max(self.times.recent.len())
    }

    /// Replaces the entries of an active segment's damaged files with `rebuilt` ones.
    pub(crate) fn restore(&mut self, rebuilt: &Self) {
        self.offsets.restore(&rebuilt.offsets);
        self.times.restore(&rebuilt.times);
    }

    /// Adds the batch at `position` to the indexes. A batch that the last index entry already covers gets no entry, but
    /// its bytes count towards the index interval.
    pub(crate) fn add(&mut self, header: &BatchHeader, position: u64) {
        let last = header.last_offset();
        // A batch that compaction has emptied has no record with its timestamp.
        if header.max_timestamp >= 0
            && header.record_count > 0
            && self
                .newest
                .is_none_or(|(newest, _)| header.max_timestamp > newest)
        {
            self.newest = Some((header.max_timestamp, last));
        }
        let relative = (last.0 - self.base.0) as u32;
        if self.bytes_since_entry > self.interval
            && self.offsets.recent.last().is_none_or(|e| e.relative < relative)
        {
            self.offsets.recent.push(OffsetIndexEntry {
                relative,
                position: position as u32,
            });
            self.push_newest();
            self.bytes_since_entry = 0;
        }
        self.bytes_since_entry += header.size as u64;
    }

    /// Sets the approximate number of bytes between future entries.
    pub(crate) fn set_interval(&mut self, interval: u32) {
        self.interval = u64::from(interval);
    }

    /// Completes the time index, so that its last entry has the segment's largest timestamp.
    pub(crate) fn seal(&mut self) {
        self.push_newest();
    }

    fn push_newest(&mut self) {
        let Some((timestamp, offset)) = self.newest else {
            return;
        };
        if self.times.recent.last().is_none_or(|e| e.timestamp < timestamp) {
            let relative = (offset.0 - self.base.0) as u32;
            self.times.recent.push(TimeIndexEntry { timestamp, relative });
        }
    }

    /// The last offset and the position of the last indexed batch that ends at or before `target`.
    pub(crate) fn entry_for(&self, target: Offset) -> Option<(Offset, u64)> {
        let entry = self
            .offsets
            .search(|e| at(self.base, e.relative) <= target)?
            .last?;
        Some(locate(self.base, entry))
    }

    /// Whether the entries for the offsets from `previous` to the end of the batch at `position` describe that batch.
    pub(crate) fn agrees_with(&self, previous: Offset, header: &BatchHeader, position: u64) -> bool {
        let last = header.last_offset();
        let next_time = self
            .times
            .recent
            .partition_point(|e| at(self.base, e.relative) < previous);
        let time_agrees = match self.times.recent.get(next_time) {
            Some(e) if at(self.base, e.relative) <= last => e.timestamp == header.max_timestamp,
            _ if header.record_count == 0 => true,
            later => {
                header.max_timestamp
                    <= later
                        .or_else(|| self.times.recent.last())
                        .map_or(-1, |e| e.timestamp)
            }
        };
        time_agrees
            && self
                .entry_for(last)
                .is_none_or(|entry| entry.0 < previous || entry == (last, position))
    }

    /// Whether all entries are for offsets below `end`.
    pub(crate) fn ends_below(&self, end: Offset) -> bool {
        let last = self
            .offsets
            .recent
            .last()
            .map(|e| e.relative)
            .max(self.times.recent.last().map(|e| e.relative));
        last.is_none_or(|last| at(self.base, last) < end)
    }

    /// Chooses the end of a read from `position` to at most `limit`, in a segment of `size` bytes. It uses the index to
    /// avoid reading a partial batch, or batches that end at or after `upper`. Returns `limit` if that would leave
    /// nothing to read.
    pub(crate) fn read_end(&self, position: u64, limit: u64, size: u64, upper: Offset) -> u64 {
        // Every batch that ends before `upper` lies before any that does not.
        let reached = self
            .offsets
            .recent
            .partition_point(|e| at(self.base, e.relative) < upper);
        let useful = self
            .offsets
            .recent
            .get(reached)
            .map_or(limit, |e| limit.min(u64::from(e.position)));
        let end = if useful < size {
            // End at the last indexed batch that starts at or before `useful`, because it would not be read completely.
            let begun = self
                .offsets
                .recent
                .partition_point(|e| u64::from(e.position) <= useful);
            begun
                .checked_sub(1)
                .map_or(useful, |i| u64::from(self.offsets.recent[i].position))
        } else {
            useful
        };
        if end > position { end } else { limit }
    }

    /// The largest timestamp (ms since 1970) and the last offset of the first batch that has it.
    pub(crate) fn newest(&self) -> Option<(i64, Offset)> {
        self.newest
    }

    /// Whether one more entry would make an index file larger than `limit` bytes.
    pub(crate) fn is_full(&self, limit: u32) -> bool {
        let limit = limit as usize;
        (self.offsets.len() + 1) * OffsetIndexEntry::LEN > limit
            || (self.times.len() + 1) * TimeIndexEntry::LEN > limit
    }

    /// Brings both index files up to date, and frees the older entries. The caller is responsible for syncing the files.
    pub(crate) fn write(&mut self, offset_index: &Path, time_index: &Path) -> Result<(), StorageError> {
        self.offsets.store(offset_index, ENTRIES_KEPT)?;
        self.times.store(time_index, ENTRIES_KEPT)
    }

    /// Replaces both index files durably, because a truncated index would look complete. All entries must be in memory.
    pub(crate) fn write_durably(&self, offset_index: &Path, time_index: &Path) -> Result<(), StorageError> {
        disk::replace_durably(offset_index, &self.offsets.bytes_from(0))?;
        disk::replace_durably(time_index, &self.times.bytes_from(0))
    }
}

/// The offset that an entry of the segment at `base` names.
pub(crate) fn at(base: Offset, relative: u32) -> Offset {
    Offset(base.0 + i64::from(relative))
}

/// The last offset and the position of an entry's batch.
pub(crate) fn locate(base: Offset, entry: OffsetIndexEntry) -> (Offset, u64) {
    (at(base, entry.relative), u64::from(entry.position))
}

#[cfg(test)]
mod tests {
    use protocol::batch::BatchBuilder;

    use super::*;

    /// Ten batches of one record each, back to back; and where they end.
    fn ten_batches() -> (SegmentIndexes, u64) {
        let mut indexes = SegmentIndexes::new(Offset(100), 0);
        let mut position = 0;
        for offset in 100..110 {
            let builder = BatchBuilder {
                base_offset: Offset(offset),
                ..BatchBuilder::default()
            };
            let batch = builder.build_records(&[(None, Some(&[0; 50]))]);
            let header = BatchHeader::parse(&batch).expect("a batch");
            indexes.add(&header, position);
            position += header.size as u64;
        }
        (indexes, position)
    }

    #[test]
    fn reads_end_at_batch_boundaries() {
        let (indexes, size) = ten_batches();
        let batch = size / 10;
        let end = |position, limit, upper| indexes.read_end(position, limit, size, Offset(upper));
        assert_eq!(end(0, 3 * batch + 7, 110), 3 * batch, "no half batch");
        assert_eq!(end(0, 3 * batch, 110), 3 * batch, "whole ones as they are");
        assert_eq!(end(0, size, 110), size, "all there is");
        assert_eq!(
            end(0, size, 104),
            4 * batch,
            "nothing at or after the upper offset"
        );
        assert_eq!(end(2 * batch, size, 104), 4 * batch);
    }

    #[test]
    fn a_read_range_is_never_empty() {
        let (indexes, size) = ten_batches();
        let batch = size / 10;
        assert_eq!(
            indexes.read_end(2 * batch, 2 * batch + 9, size, Offset(110)),
            2 * batch + 9,
            "a batch larger than the limit"
        );
        assert_eq!(
            indexes.read_end(4 * batch, size, size, Offset(104)),
            size,
            "an upper offset that the first batch reaches"
        );
    }
}
