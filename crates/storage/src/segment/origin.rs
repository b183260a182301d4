//! Compares a segment's file with the log's [first batches](crate::first_batches).

use std::fs::File;

use protocol::batch::BatchHeader;

use super::{LOOKUP_BYTES, Segment};
use crate::error::{CorruptionKind, StorageError};
use crate::first_batches::BatchOrigin;
use crate::format::{FIRST_BATCHES_FILE, FileKind};
use crate::fs::disk;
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

    /// Whether the file at the segment's path is a segment of another log.
    pub(crate) fn has_file_of_other_log(&self) -> Result<bool, StorageError> {
        self.is_from_other_log(&disk::open(&self.path(FileKind::Log))?)
    }

    /// Renames a file of another log, and leaves an empty one in its place. The caller then lists the segment again.
    pub(crate) fn reject_file(&self) -> Result<(), StorageError> {
        let kept = self.rename_to_damaged()?;
        tracing::error!(file = %kept.display(), "renamed a segment file whose first batch does not match the \
            {FIRST_BATCHES_FILE} file, so it is probably another partition's. Read it with `ottla dump-log --print-data-log`. \
            If it is the right one, stop the broker, rename it back and remove {FIRST_BATCHES_FILE}");
        self.close_file();
        disk::create(&self.path(FileKind::Log))?;
        disk::sync_dir(&self.files.dir())
    }

    /// Checks a sealed segment's file that was opened by its name, which may have been given to any file meanwhile.
    pub(super) fn check_reopened(&self, file: &File) -> Result<(), StorageError> {
        if self.listed_end().is_some() && self.is_from_other_log(file)? {
            return Err(self.corrupt(0, CorruptionKind::OtherLog));
        }
        Ok(())
    }
}
