//! A segment's largest timestamp. Retention and timestamp lookups read only this value from many segments.

use std::os::unix::fs::FileExt;
use std::sync::atomic::Ordering;

use protocol::Offset;

use super::Segment;
use crate::error::StorageError;
use crate::format::{FileKind, MAX_RELATIVE, TimeIndexEntry};
use crate::fs::disk;
use crate::scan::BatchScanner;

/// The largest timestamp (ms since 1970) and the last offset of the first batch that has it; `None` where no record has
/// a timestamp.
pub(crate) type MaxTimestamp = Option<(i64, Offset)>;

/// A sealed segment's cached largest timestamp, with the number of times that the segment had been rewritten when it
/// was read.
#[derive(Clone, Copy, Debug)]
pub(super) struct CachedMaxTimestamp {
    rewritten: u64,
    newest: MaxTimestamp,
}

impl Segment {
    /// The segment's largest timestamp. For a sealed segment, only the last time index entry is read, and the result is
    /// cached, because an index may be megabytes.
    pub(crate) fn newest(&self) -> Result<MaxTimestamp, StorageError> {
        if let Some(indexes) = &*self.indexes.read() {
            return Ok(indexes.newest());
        }
        let rewritten = self.rewritten.load(Ordering::Acquire);
        let remembered = *self.newest.lock();
        if let Some(remembered) = remembered.filter(|remembered| remembered.rewritten == rewritten) {
            return Ok(remembered.newest);
        }
        let newest = match (self.last_time_entry(), self.pinned.load_full()) {
            // The data that was read may belong to the segment that replaced this one.
            (_, Some(pinned)) => pinned.indexes.newest(),
            (Some(entry), None) => Some((entry.timestamp, Offset(self.base.0 + i64::from(entry.relative)))),
            (None, None) => self.time_entry_for(i64::MAX)?,
        };
        // A time index that was truncated at an entry boundary looks valid.
        let newest = match self.summary()? {
            Some(summary) if !summary.matches_newest(newest) => self.rebuild_indexes()?.newest(),
            Some(_) => newest,
            None => self.verify_newest(newest)?,
        };
        *self.newest.lock() = Some(CachedMaxTimestamp { rewritten, newest });
        Ok(newest)
    }

    /// Determines the largest timestamp of a segment that has no `.summary` file. Checks `indexed`, the last time index
    /// entry, against the batches, and rebuilds the indexes if the batches do not confirm it.
    fn verify_newest(&self, indexed: MaxTimestamp) -> Result<MaxTimestamp, StorageError> {
        if self.has_nothing_newer(indexed) {
            return Ok(indexed);
        }
        match self.rebuild_indexes() {
            Ok(indexes) => Ok(indexes.newest()),
            // Readers report the damage. Retention must still be able to delete the segment.
            Err(StorageError::Corrupt { .. }) => Ok(indexed),
            Err(error) => Err(error),
        }
    }

    /// Whether no batch has a later timestamp than `indexed`, the last time index entry. That entry covers the batches
    /// up to its offset, so only later ones are read: usually the last few kilobytes.
    fn has_nothing_newer(&self, indexed: MaxTimestamp) -> bool {
        let (timestamp, offset) = indexed.unwrap_or((-1, self.base));
        let position = self
            .entry_for(offset)
            .map(|entry| entry.map_or(0, |(_, position)| position));
        // Do not keep the file open, because retention checks every partition, including idle ones.
        let (Ok(position), Ok(file)) = (position, disk::open(&self.path(FileKind::Log))) else {
            return false;
        };
        let mut scanner = BatchScanner::new(&file, position, self.size());
        loop {
            match scanner.next_header() {
                Ok(Some((header, _))) if header.max_timestamp <= timestamp || header.record_count == 0 => {}
                Ok(None) => return true,
                Ok(Some(_)) | Err(_) => return false,
            }
        }
    }

    /// The last entry of the time index. `None` if it is missing or incomplete, in which case the batches must be read.
    fn last_time_entry(&self) -> Option<TimeIndexEntry> {
        let file = disk::open(&self.path(FileKind::TimeIndex)).ok()?;
        let size = file.metadata().ok()?.len();
        let at = size.checked_sub(TimeIndexEntry::LEN as u64)?;
        let mut bytes = [0; TimeIndexEntry::LEN];
        file.read_exact_at(&mut bytes, at).ok()?;
        let whole = at.is_multiple_of(TimeIndexEntry::LEN as u64);
        TimeIndexEntry::from_bytes(&bytes).filter(|entry| whole && u64::from(entry.relative) <= MAX_RELATIVE)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::sync::Arc;

    use protocol::batch::{BatchBuilder, BatchHeader};

    use super::super::LogFiles;
    use super::*;
    use crate::index::SegmentIndexes;

    /// An active segment with a record of each of these times.
    fn segment(dir: &tempfile::TempDir, times: &[i64]) -> Segment {
        let files = Arc::new(LogFiles::new(dir.path().to_owned()));
        let segment = Segment::create(&files, Offset(7), 0).expect("create");
        let file = segment.hold_for_write().expect("held");
        for (offset, &time) in (7..).zip(times) {
            let builder = BatchBuilder {
                base_offset: Offset(offset),
                base_timestamp: time,
                max_timestamp: time,
                ..BatchBuilder::default()
            };
            let batch = builder.build_records(&[(None, Some(b"value"))]);
            let position = segment.size();
            file.write_all_at(&batch, position).expect("write");
            let header = BatchHeader::parse(&batch).expect("a batch");
            segment.add_to_indexes(&header, position);
            segment.set_size(position + batch.len() as u64);
        }
        segment
    }

    #[test]
    fn active_sealed_and_truncated_segments_report_their_max_timestamp() {
        let dir = tempfile::tempdir().expect("a folder");
        let segment = segment(&dir, &[10, 30, 20]);
        let largest = Some((30, Offset(8)));
        assert_eq!(segment.newest().expect("in memory"), largest);
        segment.write_indexes().expect("written");
        segment.drop_indexes();
        assert_eq!(segment.newest().expect("from the file"), largest);
        fs::remove_file(segment.path(FileKind::TimeIndex)).expect("it was there");
        assert_eq!(segment.newest().expect("remembered"), largest);
        // After a truncation, the segment is appended to and sealed again.
        segment.set_indexes(SegmentIndexes::new(Offset(7), 0));
        assert_eq!(segment.newest().expect("in memory"), None);
        segment.drop_indexes();
        assert_eq!(segment.newest().expect("from the batches"), largest);
    }

    #[test]
    fn a_time_index_without_a_summary_is_rebuilt_only_if_truncated() {
        for entries in 0..=3 {
            let dir = tempfile::tempdir().expect("a folder");
            let segment = segment(&dir, &[10, 20, 30, 40, 35]);
            segment.write_indexes().expect("written");
            segment.drop_indexes();
            segment.remove_summary();
            let path = segment.path(FileKind::TimeIndex);
            let whole = fs::read(&path).expect("it is there");
            assert_eq!(whole.len(), 3 * TimeIndexEntry::LEN);
            fs::write(&path, &whole[..entries * TimeIndexEntry::LEN]).expect("cut");
            assert_eq!(segment.newest().expect("verified"), Some((40, Offset(10))));
            assert_eq!(segment.last_time_entry().map(|entry| entry.timestamp), Some(40));
            // A rebuilt index has the default interval, and so fewer entries.
            assert_eq!(fs::read(&path).expect("it is there") == whole, entries == 3);
        }
    }

    #[test]
    fn a_partial_index_entry_is_ignored() {
        let dir = tempfile::tempdir().expect("a folder");
        let segment = segment(&dir, &[10, 20]);
        segment.write_indexes().expect("written");
        segment.drop_indexes();
        let path = segment.path(FileKind::TimeIndex);
        let bytes = fs::read(&path).expect("it is there");
        fs::write(&path, &bytes[..bytes.len() - 1]).expect("cut");
        assert_eq!(segment.newest().expect("from the batches"), Some((20, Offset(8))));
    }
}
