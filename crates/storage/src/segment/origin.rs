//! Compares a segment's file with the log's [first batches](crate::first_batches).

use std::fs::File;

use protocol::batch::BatchHeader;

use super::{LOOKUP_BYTES, Segment};
use crate::error::{CorruptionKind, StorageError};
use crate::first_batches::BatchOrigin;
use crate::scan::{BatchScanner, ScanError};

impl Segment {
    /// The first batch of `file`, if it is intact, has the segment's base offset, and is of this origin. Otherwise only
    /// its header is read.
    pub(crate) fn first_batch_from(
        &self,
        file: &File,
        origin: BatchOrigin,
    ) -> Result<Option<BatchHeader>, StorageError> {
        let has_origin = |header: &BatchHeader| {
            header.base_offset == self.base && self.files.first_batches.origin(header) == origin
        };
        let len = file.metadata().map_err(|error| self.read_error(error))?.len();
        let mut scanner = BatchScanner::new(file, 0, len).reading(LOOKUP_BYTES);
        let header = scanner.header_at(0).map_err(|error| self.read_error(error))?;
        if !header.as_ref().is_some_and(has_origin) {
            return Ok(None);
        }
        match scanner.next_verified() {
            Ok(batch) => Ok(batch.map(|(header, _)| header).filter(has_origin)),
            Err(ScanError::Damage(_)) => Ok(None),
            Err(ScanError::Io(error)) => Err(self.read_error(error)),
        }
    }

    /// Whether `file` is a segment of another log.
    pub(crate) fn is_from_other_log(&self, file: &File) -> Result<bool, StorageError> {
        Ok(self.first_batch_from(file, BatchOrigin::OtherLog)?.is_some())
    }

    /// Checks a sealed segment's file that was opened by its name, which may have been given to any file meanwhile.
    pub(super) fn check_reopened(&self, file: &File) -> Result<(), StorageError> {
        if self.listed_end().is_some() && self.is_from_other_log(file)? {
            return Err(self.corrupt(0, CorruptionKind::OtherLog));
        }
        Ok(())
    }
}
