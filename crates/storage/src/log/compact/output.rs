//! The output segment of a compaction. Its batches and then its indexes are written under temporary names.

use std::{fs::File, io::IoSlice, path::PathBuf, time::Duration};

use protocol::{Offset, batch::BatchHeader};

use super::swap::{INDEXES, suffixed};
use crate::compaction::FilterError;
use crate::error::StorageError;
use crate::format::{CLEANED_SUFFIX, FileKind, MAX_RELATIVE, TransactionIndexEntry};
use crate::fs::disk;
use crate::fs::paced_file::SYNC_STEP;
use crate::index::SegmentIndexes;
use crate::log::Log;
use crate::verify::compacted::CompactedLayoutWriter;

/// A segment whose `.cleaned` files are complete.
pub(super) struct CleanedSegment {
    pub(super) size: u64,
    /// The contents of its `.compacted` file.
    pub(super) layout: Vec<u8>,
}

/// The new segment while it is written.
pub(super) struct CleanedSegmentWriter<'a> {
    log: &'a Log,
    base: Offset,
    path: PathBuf,
    file: File,
    /// Batches that are not written yet.
    pub(super) buffer: Vec<u8>,
    buffer_max: usize,
    /// Bytes written.
    position: u64,
    /// Bytes synced.
    synced: u64,
    indexes: SegmentIndexes,
    layout: CompactedLayoutWriter,
}

impl<'a> CleanedSegmentWriter<'a> {
    pub(super) fn create(log: &'a Log, base: Offset, buffer_max: u64) -> Result<Self, StorageError> {
        let dir = log.files.dir();
        for kind in INDEXES {
            disk::remove(&suffixed(&dir, kind, base, CLEANED_SUFFIX))?;
        }
        let path = suffixed(&dir, FileKind::Log, base, CLEANED_SUFFIX);
        Ok(Self {
            log,
            base,
            file: disk::create(&path)?,
            path,
            buffer: Vec::new(),
            buffer_max: buffer_max as usize,
            position: 0,
            synced: 0,
            layout: CompactedLayoutWriter::default(),
            indexes: SegmentIndexes::new(base, log.config.load().index_interval_bytes),
        })
    }

    /// Adds the batch that starts at position `begin` of the write buffer to the new segment's indexes.
    pub(super) fn apply_batch(&mut self, begin: usize) -> Result<BatchHeader, FilterError> {
        let header = BatchHeader::parse(&self.buffer[begin..])?;
        let position = self.position + begin as u64;
        if position + header.size as u64 > MAX_RELATIVE {
            return Err(FilterError::TooLarge);
        }
        self.indexes.add(&header, position);
        self.layout.add(&header, position);
        Ok(header)
    }

    pub(super) fn write_if_full(&mut self) -> Result<(), StorageError> {
        if self.buffer.len() >= self.buffer_max {
            self.write()?;
        }
        // Producers' flushes would queue behind a whole segment.
        if self.position - self.synced >= SYNC_STEP as u64 {
            disk::sync_data(&self.file, &self.path)?;
            self.synced = self.position;
        }
        Ok(())
    }

    fn write(&mut self) -> Result<(), StorageError> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        disk::write_at(
            &self.file,
            &self.path,
            &mut [IoSlice::new(&self.buffer)],
            self.position,
        )?;
        self.position += self.buffer.len() as u64;
        self.buffer.clear();
        Ok(())
    }

    /// Writes the remaining batches and the indexes, and syncs them. `modified_ms` is the
    /// batches' original write time, which retention uses if they have no timestamps.
    pub(super) fn finish(
        mut self,
        modified_ms: i64,
        aborted: Option<&[TransactionIndexEntry]>,
    ) -> Result<CleanedSegment, StorageError> {
        self.write()?;
        disk::sync_data(&self.file, &self.path)?;
        let modified = u64::try_from(modified_ms).unwrap_or(0);
        self.file
            .set_modified(std::time::UNIX_EPOCH + Duration::from_millis(modified))
            .map_err(StorageError::io("stat", &self.path))?;
        let dir = self.log.files.dir();
        let cleaned = |kind| suffixed(&dir, kind, self.base, CLEANED_SUFFIX);
        self.indexes.seal();
        self.indexes
            .write(&cleaned(FileKind::OffsetIndex), &cleaned(FileKind::TimeIndex))?;
        if let Some(aborted) = aborted {
            let bytes: Vec<u8> = aborted.iter().flat_map(|entry| entry.to_bytes()).collect();
            disk::replace(&cleaned(FileKind::TransactionIndex), &bytes)?;
        }
        for kind in INDEXES {
            disk::sync_if_present(&cleaned(kind))?;
        }
        Ok(CleanedSegment {
            size: self.position,
            layout: self.layout.into_bytes(),
        })
    }
}
