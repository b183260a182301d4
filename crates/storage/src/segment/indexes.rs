//! Writes, searches and rebuilds a segment's offset and time indexes.

use std::sync::atomic::Ordering;

use protocol::{Offset, batch::BatchHeader};

use super::{Segment, SegmentSummary};
use crate::error::StorageError;
use crate::format::{FileKind, OffsetIndexEntry, TimeIndexEntry, TransactionIndexEntry};
use crate::fs::disk;
use crate::index::file::{self, Extent};
use crate::index::table::{IndexEntry, IndexTable, Prefix};
use crate::index::{ENTRIES_TO_STORE, SegmentIndexes, at, locate};
use crate::verify::UNBOUNDED;

impl Segment {
    /// Adds the batch that was just written or read back at `position` to the indexes.
    pub(crate) fn add_to_indexes(&self, header: &BatchHeader, position: u64) {
        if let Some(indexes) = &mut *self.indexes.write() {
            indexes.add(header, position);
        }
    }

    /// Replaces the segment's indexes.
    pub(crate) fn set_indexes(&self, indexes: SegmentIndexes) {
        self.rewritten.fetch_add(1, Ordering::AcqRel);
        *self.indexes.write() = Some(indexes);
    }

    /// Whether an index file would grow past `limit` bytes.
    pub(crate) fn indexes_full(&self, limit: u32) -> bool {
        let aborted = self.aborted_bytes();
        if aborted > 0 && aborted + TransactionIndexEntry::LEN > limit as usize {
            return true;
        }
        self.indexes
            .read()
            .as_ref()
            .is_some_and(|indexes| indexes.is_full(limit))
    }

    /// Sets the approximate number of bytes between the active segment's future entries.
    pub(crate) fn set_index_interval(&self, interval: u32) {
        if let Some(indexes) = &mut *self.indexes.write() {
            indexes.set_interval(interval);
        }
    }

    /// Whether so many entries are in memory that [`Self::store_indexes`] is due.
    pub(crate) fn has_entries_to_store(&self) -> bool {
        let sparse = self
            .indexes
            .read()
            .as_ref()
            .map(SegmentIndexes::entries_in_memory);
        let aborted = self.aborted.read().as_ref().map(|aborted| aborted.recent.len());
        sparse.max(aborted) >= Some(ENTRIES_TO_STORE)
    }

    /// Brings the active segment's three index files up to date, without a sync, and frees the older entries. Returns the
    /// summary of the files. The caller keeps appends out.
    pub(crate) fn store_indexes(&self) -> Result<SegmentSummary, StorageError> {
        let aborted = self.store_aborted()?;
        self.store_sparse_indexes()?;
        Ok(SegmentSummary::new(self.size(), self.newest()?, aborted))
    }

    fn store_sparse_indexes(&self) -> Result<(), StorageError> {
        let _files = self.files.index_files.lock();
        match &mut *self.indexes.write() {
            Some(indexes) => {
                indexes.write(&self.path(FileKind::OffsetIndex), &self.path(FileKind::TimeIndex))
            }
            None => Ok(()),
        }
    }

    /// Completes the index files and writes the summary. Only the transaction index is synced.
    pub(crate) fn write_indexes(&self) -> Result<(), StorageError> {
        let aborted = self.write_aborted()?;
        if let Some(indexes) = &mut *self.indexes.write() {
            indexes.seal();
        }
        self.store_sparse_indexes()?;
        if let Some(aborted) = aborted {
            self.write_summary(SegmentSummary::new(self.size(), self.newest()?, aborted));
        }
        Ok(())
    }

    /// Makes the contents of the offset and time index files durable.
    pub(crate) fn sync_indexes(&self) -> Result<(), StorageError> {
        disk::sync_if_present(&self.path(FileKind::OffsetIndex))?;
        disk::sync_if_present(&self.path(FileKind::TimeIndex))
    }

    /// Frees the memory of indexes that are in their files.
    pub(crate) fn drop_indexes(&self) {
        *self.indexes.write() = None;
        if let Some(aborted) = &mut *self.aborted.write() {
            aborted.evict_all();
        }
    }

    /// Finds the leading entries of an index for which `is_before` is true, and rebuilds the index if necessary. `found`
    /// also gets the table in which they were found, unless that was the file.
    fn search<E: IndexEntry, T>(
        &self,
        is_before: impl Fn(&E) -> bool,
        found: impl FnOnce(Prefix<E>, Option<&IndexTable<E>>) -> T,
    ) -> Result<T, StorageError> {
        loop {
            let rewritten = self.rewritten.load(Ordering::Acquire);
            let extent = match self.indexes.read().as_ref().map(E::table) {
                Some(table) => match table.search(&is_before) {
                    Some(prefix) => return Ok(found(prefix, Some(table))),
                    None => Extent::First(table.evicted()),
                },
                None => Extent::Whole,
            };
            let stored = file::search(&self.path(E::KIND), extent, &is_before);
            let (pinned, rebuilt) = (self.pinned.load_full(), &mut None);
            let loaded: &SegmentIndexes = match &pinned {
                // The file may belong to the segment that replaced this one.
                Some(pinned) => &pinned.indexes,
                None => {
                    match stored?.filter(|prefix| prefix.last.is_none_or(|last| last.fits(self.size()))) {
                        Some(prefix) => return Ok(found(prefix, None)),
                        None if rewritten != self.rewritten.load(Ordering::Acquire) => continue,
                        None => rebuilt.insert(self.rebuild_indexes()?),
                    }
                }
            };
            let table = E::table(loaded);
            return Ok(found(table.search_recent(is_before), Some(table)));
        }
    }

    /// The last offset and the position of the last indexed batch that ends at or before `target`.
    pub(crate) fn entry_for(&self, target: Offset) -> Result<Option<(Offset, u64)>, StorageError> {
        self.search(
            |entry: &OffsetIndexEntry| at(self.base, entry.relative) <= target,
            |prefix, _| prefix.last.map(|entry| locate(self.base, entry)),
        )
    }

    /// Searches the offset index like [`Self::entry_for`], unless that needs the file or a lock that is held. Not blocking.
    pub(crate) fn search_in_memory(&self, target: Offset) -> Option<Prefix<OffsetIndexEntry>> {
        OffsetIndexEntry::table(self.indexes.try_read()?.as_ref()?)
            .search(|entry| at(self.base, entry.relative) <= target)
    }

    /// The timestamp and the offset of the last time index entry that is not after `timestamp`. All earlier batches have
    /// earlier timestamps.
    pub(crate) fn time_entry_for(&self, timestamp: i64) -> Result<Option<(i64, Offset)>, StorageError> {
        self.search(
            |entry: &TimeIndexEntry| entry.timestamp <= timestamp,
            |prefix, _| {
                prefix
                    .last
                    .map(|entry| (entry.timestamp, at(self.base, entry.relative)))
            },
        )
    }

    /// The size of the larger of the two index files.
    pub(crate) fn index_bytes(&self) -> Result<u64, StorageError> {
        let offsets = self.search(
            |_: &OffsetIndexEntry| true,
            |all, _| all.len * OffsetIndexEntry::LEN,
        )?;
        let times = self.search(|_: &TimeIndexEntry| true, |all, _| all.len * TimeIndexEntry::LEN)?;
        Ok(offsets.max(times) as u64)
    }

    /// The indexes without their entries at and after `end`. See [`SegmentIndexes::resume`].
    pub(crate) fn indexes_below(&self, end: Offset, interval: u32) -> Result<SegmentIndexes, StorageError> {
        // A rebuild replaces both files, so any rebuild must come before either result is used.
        self.newest()?;
        self.table_below::<TimeIndexEntry>(end)?;
        Ok(SegmentIndexes::resume(
            self.base,
            interval,
            self.table_below(end)?,
            self.table_below(end)?,
        ))
    }

    fn table_below<E: IndexEntry>(&self, end: Offset) -> Result<IndexTable<E>, StorageError> {
        self.search(
            |entry: &E| at(self.base, entry.relative()) < end,
            |prefix, table| {
                table.map_or_else(|| IndexTable::in_file(prefix), |table| table.truncated(prefix))
            },
        )
    }

    /// Returns [`SegmentIndexes::read_end`] if the indexes are in memory, and otherwise `limit`. Not blocking.
    pub(crate) fn read_end(&self, position: u64, limit: u64, size: u64, upper: Offset) -> u64 {
        let Some(indexes) = self.indexes.try_read() else {
            return limit;
        };
        let end = indexes
            .as_ref()
            .map(|indexes| indexes.read_end(position, limit, size, upper));
        end.unwrap_or(limit)
    }

    /// Reads all entries into memory, as if the segment were sealed now. Invalid indexes are rebuilt.
    pub(crate) fn load_indexes(&self) -> Result<SegmentIndexes, StorageError> {
        let mut active = self.indexes.read().clone();
        active.iter_mut().for_each(SegmentIndexes::seal);
        let tables = self
            .load_table(active.as_ref())?
            .zip(self.load_table(active.as_ref())?);
        match tables.filter(|_| self.pinned.load().is_none()) {
            Some((offsets, times)) => Ok(SegmentIndexes::resume(self.base, 0, offsets, times)),
            None => self.rebuild_indexes(),
        }
    }

    fn load_table<E: IndexEntry>(
        &self,
        active: Option<&SegmentIndexes>,
    ) -> Result<Option<IndexTable<E>>, StorageError> {
        IndexTable::load(&self.path(E::KIND), active.map(E::table), self.size())
    }

    /// Rebuilds the indexes from the batches. A sealed segment's files are replaced, unless it was truncated or removed
    /// meanwhile. An active segment keeps the entries in memory until its writer stores them.
    pub(crate) fn rebuild_indexes(&self) -> Result<SegmentIndexes, StorageError> {
        let _turn = self.rebuilding.lock();
        let (rewritten, size) = (self.rewritten.load(Ordering::Acquire), self.size());
        if let Some(pinned) = self.pinned.load_full() {
            return Ok(pinned.indexes.clone());
        }
        let loaded = self.indexes.read().clone().filter(SegmentIndexes::is_loaded);
        if let Some(mut loaded) = loaded {
            loaded.seal();
            return Ok(loaded);
        }
        let file = self.file()?;
        let mut indexes = SegmentIndexes::new(self.base, crate::LogConfig::default().index_interval_bytes);
        let mut scanner = self.scanner_at(&file, self.base)?;
        while let Some((header, position)) = self.next_applied(&mut scanner, UNBOUNDED)? {
            indexes.add(&header, position);
        }
        indexes.seal();
        let _files = self.files.index_files.lock();
        let mut active = self.indexes.write();
        if rewritten != self.rewritten.load(Ordering::Acquire) || self.has_given_up_names() {
            return Ok(indexes);
        }
        let is_active = active.as_mut().map(|active| active.restore(&indexes)).is_some();
        drop(active);
        if !is_active && size == self.size() {
            indexes.write_durably(&self.path(FileKind::OffsetIndex), &self.path(FileKind::TimeIndex))?;
        }
        tracing::info!(segment = %self.path(FileKind::Log).display(), "segment indexes rebuilt");
        Ok(indexes)
    }
}

#[cfg(test)]
mod tests {
    use std::{os::unix::fs::FileExt, sync::Arc};

    use protocol::batch::BatchBuilder;

    use super::*;
    use crate::segment::LogFiles;

    /// A sealed segment of one batch, without index files.
    fn sealed(dir: &tempfile::TempDir) -> Segment {
        let files = Arc::new(LogFiles::new(dir.path().to_owned()));
        let segment = Segment::create(&files, Offset(7), 4096).expect("create");
        let builder = BatchBuilder {
            base_offset: Offset(7),
            ..BatchBuilder::default()
        };
        let batch = builder.build_records(&[(None, Some(b"value"))]);
        let file = segment.hold_for_write().expect("held");
        file.write_all_at(&batch, 0).expect("write");
        segment.set_size(batch.len() as u64);
        segment.drop_indexes();
        segment
    }

    #[test]
    fn missing_index_files_are_rebuilt() {
        let dir = tempfile::tempdir().expect("a folder");
        let segment = sealed(&dir);
        segment.rebuild_indexes().expect("rebuilt");
        assert!(segment.path(FileKind::OffsetIndex).exists());
    }

    /// A reader may hold on to a segment that was truncated away, while a new one of its name is written.
    #[test]
    fn indexes_of_a_removed_segment_are_never_written() {
        let dir = tempfile::tempdir().expect("a folder");
        let segment = sealed(&dir);
        segment.close();
        segment.rebuild_indexes().expect("for the reader itself");
        assert!(!segment.path(FileKind::OffsetIndex).exists());
        assert!(!segment.path(FileKind::TimeIndex).exists());
    }

    #[test]
    fn only_the_writer_writes_the_indexes_of_an_active_segment() {
        let dir = tempfile::tempdir().expect("a folder");
        let segment = sealed(&dir);
        segment.set_indexes(SegmentIndexes::new(Offset(7), 4096));
        segment.rebuild_indexes().expect("for the reader itself");
        assert!(!segment.path(FileKind::OffsetIndex).exists());
        segment.write_indexes().expect("by the writer");
        assert!(segment.path(FileKind::OffsetIndex).exists());
    }
}
