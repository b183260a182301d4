//! Compares a segment's file with the log's [first batches](crate::first_batches).

use std::fs::File;

use protocol::batch::BatchHeader;

use super::{LOOKUP_BYTES, Segment};
use crate::error::{CorruptionKind, StorageError};
use crate::first_batches::BatchOrigin;
use crate::format::{FIRST_BATCHES_FILE, FileKind};
use crate::fs::disk;
use crate::scan::BatchScanner;

impl Segment {
    /// The first batch of `file`, if it is intact, has the segment's base offset, and is of this origin. Otherwise only
    /// its header is read. An I/O error is left to the readers of that batch, so that it affects no others.
    pub(crate) fn first_batch_from(&self, file: &File, origin: BatchOrigin) -> Option<BatchHeader> {
        let has_origin = |header: &BatchHeader| {
            header.base_offset == self.base && self.files.first_batches.origin(header) == origin
        };
        let mut scanner = BatchScanner::new(file, 0, file.metadata().ok()?.len()).reading(LOOKUP_BYTES);
        scanner.header_at(0).ok()?.filter(has_origin)?;
        let (header, _) = scanner.next_verified().ok()??;
        Some(header).filter(has_origin)
    }

    /// Whether `file` is a segment of another log.
    pub(crate) fn is_from_other_log(&self, file: &File) -> bool {
        self.first_batch_from(file, BatchOrigin::OtherLog).is_some()
    }

    /// Whether the file at the segment's path is a segment of another log.
    pub(crate) fn has_file_of_other_log(&self) -> bool {
        disk::open(&self.path(FileKind::Log)).is_ok_and(|file| self.is_from_other_log(&file))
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
        if self.listed_end().is_some() && self.is_from_other_log(file) {
            return Err(self.corrupt(0, CorruptionKind::OtherLog));
        }
        Ok(())
    }
}
