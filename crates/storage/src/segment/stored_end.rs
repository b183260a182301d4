//! Finds where a sealed segment ends, without reading it or keeping its files open.

use std::os::unix::fs::FileExt;

use protocol::Offset;

use super::{LOOKUP_BYTES, Segment};
use crate::error::StorageError;
use crate::format::{FileKind, OffsetIndexEntry};
use crate::fs::disk;
use crate::scan::{BatchScanner, ScanError};

impl Segment {
    /// Whether the last batch ends at `end`, and the file has the size with which it was sealed.
    pub(crate) fn seems_to_end_at(&self, end: Offset) -> Result<bool, StorageError> {
        Ok(self.stored_end()? == Some(end) && self.recorded_size()?.is_none_or(|size| size == self.size()))
    }

    /// The offset after the last batch, by the headers from the last index entry on. `None` if one is invalid.
    pub(crate) fn stored_end(&self) -> Result<Option<Offset>, StorageError> {
        let position = self.last_indexed_position().unwrap_or(0);
        if position > 0 && position >= self.size() {
            return Ok(None);
        }
        let file = disk::open(&self.path(FileKind::Log))?;
        let mut scanner = BatchScanner::new(&file, position, self.size()).reading(LOOKUP_BYTES);
        let mut end = self.base;
        loop {
            match scanner.next_header() {
                Ok(Some((header, _))) if header.base_offset >= end => end = header.next_offset(),
                Ok(None) => return Ok(Some(end)),
                Ok(Some(_)) | Err(ScanError::Damage(_)) => return Ok(None),
                Err(ScanError::Io(error)) => return Err(self.read_error(error)),
            }
        }
    }

    fn last_indexed_position(&self) -> Option<u64> {
        let file = disk::open(&self.path(FileKind::OffsetIndex)).ok()?;
        let mut bytes = [0; OffsetIndexEntry::LEN];
        let at = file.metadata().ok()?.len().checked_sub(bytes.len() as u64)?;
        file.read_exact_at(&mut bytes, at).ok()?;
        Some(u64::from(OffsetIndexEntry::from_bytes(&bytes)?.position))
    }
}
