//! Removes a large file in steps, so that other fsyncs do not wait for the whole removal.
//!
//! A file system frees all of a file's blocks at once when its last link and descriptor are gone. Truncating it in
//! steps blocks others for only one step at a time. Neither clients nor recovery may see it shrink, so these conditions
//! must hold:
//!
//! - No thread in this process still reads it.
//! - It has no remaining links, and a power loss cannot restore one.
//! - No truncation falls inside a folio, whose remainder the kernel would zero while a socket holds it for `sendfile`.
//!
//! If any of them is in doubt, the file is removed at once.

use std::{
    fs::File,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use crate::error::StorageError;
use crate::fs::disk;

/// The number of bytes that each step frees when a large file is deleted gradually by truncating it. It is a multiple
/// of the kernel's largest folio size if the page size is [`PAGE_BYTES`].
const STEP_BYTES: u64 = 4 << 20;
const PAGE_BYTES: usize = 4096;

/// A large file that is held open while it is unlinked, so that its space can then be freed in steps.
#[derive(Debug)]
pub(crate) struct GraduallyRemovedFile {
    file: File,
    path: PathBuf,
}

impl GraduallyRemovedFile {
    /// Opens a file that is about to be deleted, so that its space can be freed in steps. Returns `None` if it should
    /// be deleted in one step instead.
    pub(crate) fn open(path: &Path) -> Option<Self> {
        let is_large = path.metadata().is_ok_and(|found| found.len() > STEP_BYTES);
        if !is_large || rustix::param::page_size() != PAGE_BYTES {
            return None;
        }
        let (file, path) = (disk::open_for_write(path).ok()?, path.to_owned());
        Some(Self { file, path })
    }

    /// Frees the file's space. Its directory must have been synced since the unlink.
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

/// Like [`disk::remove`], but frees a large file in steps. The file must be in `dir` and have no readers.
pub(crate) fn remove(dir: &Path, path: &Path) -> Result<(), StorageError> {
    let large = GraduallyRemovedFile::open(path);
    disk::remove(path)?;
    if let Some(large) = large {
        disk::sync_dir(dir)?;
        large.free();
    }
    Ok(())
}

#[cfg(test)]
pub(crate) mod tests;
