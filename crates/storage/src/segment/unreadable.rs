//! Reads and keeps a segment's file that has unreadable blocks.

use std::{fs::File, io, ops::Range, os::unix::fs::MetadataExt, path::PathBuf, sync::Arc};

use super::Segment;
use crate::error::StorageError;
use crate::format::{DAMAGED_EXTENSION, FileKind};
use crate::fs::{direct, disk, read};

impl Segment {
    /// The segment's file, for reads that bypass the page cache if possible. A read through the page cache fails for a whole
    /// folio, which may be far larger than the unreadable block.
    pub(crate) fn direct_file(&self) -> Result<Arc<File>, StorageError> {
        let file = self.file()?;
        let direct = direct::open(&self.path(FileKind::Log)).ok();
        let inode = |file: &File| file.metadata().ok().map(|file| file.ino());
        // Compaction may have given the name to another segment.
        let direct = direct.filter(|direct| inode(direct) == inode(&file));
        Ok(direct.map_or(file, Arc::new))
    }

    /// Whether the disk can read all of these bytes.
    pub(crate) fn is_readable(&self, bytes: Range<u64>) -> Result<bool, StorageError> {
        Ok(bytes.is_empty()
            || read::is_readable(&*self.direct_file()?, bytes).map_err(|error| self.read_error(error))?)
    }

    /// Reads `len` bytes at `position`, or those before the first unreadable block.
    pub(crate) fn readable_prefix(&self, position: u64, len: usize) -> Result<Vec<u8>, StorageError> {
        let mut bytes = vec![0; len];
        let len = read::prefix(&*self.direct_file()?, &mut bytes, position)
            .map_err(|error| self.read_error(error))?;
        bytes.truncate(len);
        Ok(bytes)
    }

    /// The name `OFFSET.INODE.damaged`, which no other file has.
    pub(super) fn kept_path(&self, inode: u64) -> PathBuf {
        self.path(FileKind::Log)
            .with_extension(format!("{inode}.{DAMAGED_EXTENSION}"))
    }

    /// Durably gives the segment's file its [`Self::kept_path`] as a second name, before a copy without its unreadable blocks
    /// replaces it. They may become readable again, and be the last copy.
    pub(super) fn keep_file(&self) -> Result<(), StorageError> {
        let path = self.path(FileKind::Log);
        read::check_disk(&path).map_err(|error| self.read_error(error))?;
        let kept = self.kept_path(path.metadata().map_err(StorageError::io("stat", &path))?.ino());
        match std::fs::hard_link(&path, &kept) {
            Ok(()) => {
                tracing::warn!(file = %kept.display(), "keeping a segment's file, because the disk cannot read all of it");
            }
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            Err(error) => return Err(StorageError::io("create", &kept)(error)),
        }
        disk::sync_dir(&self.files.dir())
    }
}
