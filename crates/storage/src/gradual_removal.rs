//! Removing a large file in steps, so that nobody's fsync waits for all of it.
//!
//! A file system frees and discards a file's blocks in one piece, when its last name and descriptor go. Cut shorter step by step,
//! it holds up others for a step at a time. Neither clients nor recovery may see it shrink, so:
//!
//! - the caller knows that nobody in this process reads it any more;
//! - it has no name, not a hard link either, and a power loss brings none back;
//! - no cut falls inside a folio, whose rest the kernel would zero while `sendfile` has lent it to a socket.
//!
//! Where any of that is in doubt, it goes in one piece.

use std::{
    fs::File,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use crate::{disk, error::StorageError};

/// A multiple of the largest folio where pages have [`PAGE_BYTES`].
const STEP_BYTES: u64 = 4 << 20;
const PAGE_BYTES: usize = 4096;

/// A file of more than one step, held open while it loses its name.
#[derive(Debug)]
pub(crate) struct LargeFile {
    file: File,
    path: PathBuf,
}

impl LargeFile {
    /// `None`: it is to go in one piece.
    pub(crate) fn open(path: &Path) -> Option<Self> {
        let is_large = path.metadata().is_ok_and(|found| found.len() > STEP_BYTES);
        if !is_large || rustix::param::page_size() != PAGE_BYTES {
            return None;
        }
        let (file, path) = (disk::open_for_write(path).ok()?, path.to_owned());
        Some(Self { file, path })
    }

    /// Gives its space back. Its directory has been synced since it lost its name.
    pub(crate) fn free(self) {
        let Some(found) = self.file.metadata().ok().filter(|found| found.nlink() == 0) else {
            return;
        };
        for steps in (1..found.len().div_ceil(STEP_BYTES)).rev() {
            if disk::set_len(&self.file, &self.path, steps * STEP_BYTES).is_err() {
                // The rest goes with the descriptor.
                return;
            }
            std::thread::yield_now();
        }
    }
}

/// [`disk::remove`] for a file in `dir` that nobody reads.
pub(crate) fn remove(dir: &Path, path: &Path) -> Result<(), StorageError> {
    let large = LargeFile::open(path);
    disk::remove(path)?;
    if let Some(large) = large {
        disk::sync_dir(dir)?;
        large.free();
    }
    Ok(())
}

#[cfg(test)]
pub(crate) mod tests;
