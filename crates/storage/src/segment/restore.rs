//! Restores a segment from its open file, after something else has removed or replaced that file, and notices if it was cut.

use std::{
    fs::File,
    io::{Seek, SeekFrom},
    os::unix::fs::MetadataExt,
    sync::{Arc, atomic::Ordering},
};

use super::Segment;
use crate::error::StorageError;
use crate::format::FileKind;
use crate::fs::disk;

impl Segment {
    /// The segment's open file, if it is complete but no longer has the segment's name. An empty file that stands in for a
    /// missing one gives way to a backup.
    pub(crate) fn unnamed_open_file(&self) -> Option<Arc<File>> {
        let (open, size) = (self.file_if_open()?, self.stored_size().ok()?);
        let (metadata, stored) = (open.metadata().ok()?, self.path(FileKind::Log).metadata());
        let has_name = stored.is_ok_and(|stored| stored.ino() == metadata.ino());
        let is_stand_in = size == 0 && self.listed_end().is_some();
        (!has_name && !is_stand_in && metadata.len() >= size).then_some(open)
    }

    /// Writes the segment's file again from [`Self::unnamed_open_file`]. A file that has its name is kept as
    /// `OFFSET.INODE.damaged`, which no other file is called. The caller keeps appends out.
    pub(crate) fn restore_from(&self, open: &File) -> Result<(), StorageError> {
        let copy = self.copy_prefix(open, self.stored_size()?)?;
        let path = self.path(FileKind::Log);
        let mut hold = self.hold.lock();
        match path.metadata().map_err(StorageError::io("stat", &path)) {
            Ok(stored) => {
                let kept = self.kept_path(stored.ino());
                disk::rename(&path, &kept)?;
                tracing::warn!(file = %kept.display(), "renamed a file that had replaced the open segment. To use it, stop the \
                    broker and give it the segment's name again");
            }
            Err(error) if error.is_not_found() => {}
            Err(error) => return Err(error),
        }
        disk::rename(&copy.path, &path)?;
        self.file.put(&copy.file);
        hold.version += 1;
        drop(hold);
        disk::sync_dir(&self.files.dir())
    }

    /// Notes if something else has cut `file` below `len`. Call it before the file is written or resized at `len`.
    pub(crate) fn check_length(&self, mut file: &File, len: u64) {
        // A `stat` costs several times as much, and from Linux 6.13 on it makes the next write store a new modification time.
        // All reads and writes of a segment name their position, so the file's own may move.
        if file.seek(SeekFrom::End(0)).is_ok_and(|end| end < len) {
            self.has_hole.store(true, Ordering::Release);
        }
    }

    /// Whether [`Self::check_length`] has found the file too short.
    pub(crate) fn has_hole(&self) -> bool {
        self.has_hole.load(Ordering::Acquire)
    }
}
