//! A segment's sparse offset and time indexes. They are in memory while the segment is active, and in files once it is
//! sealed.
//!
//! Indexes are only hints. Readers verify each lookup against the batch they find, and a missing or incorrect index is
//! rebuilt from the batches.

use std::{io, path::Path};

use protocol::{Offset, batch::BatchHeader};

use crate::error::StorageError;
use crate::format::{MAX_RELATIVE, OffsetIndexEntry, TimeIndexEntry};
use crate::fs::disk;
use crate::fs::read::read_verifiable;

/// The indexes of one segment, in memory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SegmentIndexes {
    base: Offset,
    interval: u64,
    offsets: Vec<OffsetIndexEntry>,
    times: Vec<TimeIndexEntry>,
    newest: Option<(i64, Offset)>,
    bytes_since_entry: u64,
}

impl SegmentIndexes {
    /// Indexes of an empty segment, with one entry for about `interval` bytes.
    pub(crate) fn new(base: Offset, interval: u32) -> Self {
        Self {
            base,
            interval: u64::from(interval),
            offsets: Vec::new(),
            times: Vec::new(),
            newest: None,
            bytes_since_entry: 0,
        }
    }

    /// Reads both index files. Returns `None` if one is missing or is invalid for a segment of `size` bytes. The caller
    /// must add the batches from [`Self::resume_position`] onwards again.
    pub(crate) fn load(
        base: Offset,
        interval: u32,
        size: u64,
        offset_index: &Path,
        time_index: &Path,
    ) -> io::Result<Option<Self>> {
        let (Some(offsets), Some(times)) = (read_verifiable(offset_index)?, read_verifiable(time_index)?)
        else {
            return Ok(None);
        };
        let Some(offsets) = entries(&offsets, OffsetIndexEntry::LEN, OffsetIndexEntry::from_bytes) else {
            return Ok(None);
        };
        let Some(times) = entries(&times, TimeIndexEntry::LEN, TimeIndexEntry::from_bytes) else {
            return Ok(None);
        };
        let sane = offsets.is_sorted_by(|a, b| a.relative < b.relative && a.position < b.position)
            && times.is_sorted_by(|a, b| a.timestamp < b.timestamp && a.relative < b.relative)
            && offsets
                .last()
                .is_none_or(|e| u64::from(e.position) < size && u64::from(e.relative) <= MAX_RELATIVE)
            && times.last().is_none_or(|e| u64::from(e.relative) <= MAX_RELATIVE);
        let newest = times.last().map(|e| (e.timestamp, at(base, e.relative)));
        Ok(sane.then_some(Self {
            base,
            interval: u64::from(interval),
            offsets,
            times,
            newest,
            bytes_since_entry: 0,
        }))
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
        let covered = self.offsets.last().is_some_and(|e| e.relative >= relative);
        if self.bytes_since_entry > self.interval && !covered {
            self.offsets.push(OffsetIndexEntry {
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
        if self.times.last().is_none_or(|e| e.timestamp < timestamp) {
            let relative = (offset.0 - self.base.0) as u32;
            self.times.push(TimeIndexEntry { timestamp, relative });
        }
    }

    /// Removes the entries at and after `end`.
    pub(crate) fn cut(&mut self, end: Offset) {
        let kept = |relative: u32| at(self.base, relative) < end;
        let offsets = self.offsets.partition_point(|e| kept(e.relative));
        let times = self.times.partition_point(|e| kept(e.relative));
        self.offsets.truncate(offsets);
        self.times.truncate(times);
        self.newest = self
            .times
            .last()
            .map(|e| (e.timestamp, at(self.base, e.relative)));
        self.bytes_since_entry = 0;
    }

    /// The byte position in the segment from which batches must be added to the indexes again after [`Self::load`] or
    /// [`Self::cut`].
    pub(crate) fn resume_position(&self) -> u64 {
        self.offsets.last().map_or(0, |e| u64::from(e.position))
    }

    /// A position at or before the batch that holds `target`.
    pub(crate) fn position_for(&self, target: Offset) -> u64 {
        self.entry_for(target).map_or(0, |(_, position)| position)
    }

    /// The last offset and the position of the last indexed batch that ends at or before `target`.
    pub(crate) fn entry_for(&self, target: Offset) -> Option<(Offset, u64)> {
        let after = self
            .offsets
            .partition_point(|e| at(self.base, e.relative) <= target);
        let entry = self.offsets[after.checked_sub(1)?];
        Some((at(self.base, entry.relative), u64::from(entry.position)))
    }

    /// Whether the entries for the offsets from `previous` to the end of the batch at `position` describe that batch.
    pub(crate) fn agrees_with(&self, previous: Offset, header: &BatchHeader, position: u64) -> bool {
        let last = header.last_offset();
        let next_time = self
            .times
            .partition_point(|e| at(self.base, e.relative) < previous);
        let time_agrees = match self.times.get(next_time) {
            Some(e) if at(self.base, e.relative) <= last => e.timestamp == header.max_timestamp,
            _ if header.record_count == 0 => true,
            later => header.max_timestamp <= later.or_else(|| self.times.last()).map_or(-1, |e| e.timestamp),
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
            .last()
            .map(|e| e.relative)
            .max(self.times.last().map(|e| e.relative));
        last.is_none_or(|last| at(self.base, last) < end)
    }

    /// Chooses the end of a read from `position` to at most `limit`, in a segment of `size` bytes. It uses the index to
    /// avoid reading a partial batch, or batches that end at or after `upper`. Returns `limit` if that would leave
    /// nothing to read.
    pub(crate) fn read_end(&self, position: u64, limit: u64, size: u64, upper: Offset) -> u64 {
        // Every batch that ends before `upper` lies before any that does not.
        let reached = self
            .offsets
            .partition_point(|e| at(self.base, e.relative) < upper);
        let useful = self
            .offsets
            .get(reached)
            .map_or(limit, |e| limit.min(u64::from(e.position)));
        let end = if useful < size {
            // End at the last indexed batch that starts at or before `useful`, because it would not be read completely.
            let begun = self.offsets.partition_point(|e| u64::from(e.position) <= useful);
            begun
                .checked_sub(1)
                .map_or(useful, |i| u64::from(self.offsets[i].position))
        } else {
            useful
        };
        if end > position { end } else { limit }
    }

    /// Returns the offset at which to start searching for `timestamp`. No batch before the one that ends at this offset
    /// has that timestamp or a later one.
    pub(crate) fn offset_before_time(&self, timestamp: i64) -> Offset {
        let after = self.times.partition_point(|e| e.timestamp <= timestamp);
        after
            .checked_sub(1)
            .map_or(self.base, |i| at(self.base, self.times[i].relative))
    }

    /// The timestamp of the entry that [`Self::offset_before_time`] uses, if it uses one.
    pub(crate) fn time_before(&self, timestamp: i64) -> Option<i64> {
        let after = self.times.partition_point(|e| e.timestamp <= timestamp);
        Some(self.times[after.checked_sub(1)?].timestamp)
    }

    /// The largest timestamp (ms since 1970) and the last offset of the first batch that has it.
    pub(crate) fn newest(&self) -> Option<(i64, Offset)> {
        self.newest
    }

    /// Bytes of the larger of the two index files.
    pub(crate) fn file_size(&self) -> u64 {
        (self.offsets.len() * OffsetIndexEntry::LEN).max(self.times.len() * TimeIndexEntry::LEN) as u64
    }

    /// Whether one more entry would make an index file larger than `limit` bytes.
    pub(crate) fn is_full(&self, limit: u32) -> bool {
        let limit = limit as usize;
        (self.offsets.len() + 1) * OffsetIndexEntry::LEN > limit
            || (self.times.len() + 1) * TimeIndexEntry::LEN > limit
    }

    /// Replaces both index files. The caller is responsible for syncing them.
    pub(crate) fn write(&self, offset_index: &Path, time_index: &Path) -> Result<(), StorageError> {
        disk::replace(offset_index, &self.offset_bytes())?;
        disk::replace(time_index, &self.time_bytes())
    }

    /// Replaces both index files durably, because a truncated index would look complete.
    pub(crate) fn write_durably(&self, offset_index: &Path, time_index: &Path) -> Result<(), StorageError> {
        disk::replace_durably(offset_index, &self.offset_bytes())?;
        disk::replace_durably(time_index, &self.time_bytes())
    }

    fn offset_bytes(&self) -> Vec<u8> {
        self.offsets.iter().flat_map(|e| e.to_bytes()).collect()
    }

    fn time_bytes(&self) -> Vec<u8> {
        self.times.iter().flat_map(|e| e.to_bytes()).collect()
    }
}

fn at(base: Offset, relative: u32) -> Offset {
    Offset(base.0 + i64::from(relative))
}

fn entries<T>(bytes: &[u8], len: usize, read: fn(&[u8]) -> Option<T>) -> Option<Vec<T>> {
    bytes.chunks(len).map(read).collect()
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
