//! Checksummed copies of the small files whose formats have no checksum.
//!
//! `X.checked` holds the contents of `X` and a line with their CRC. It is written first and is preferred when read, so
//! either file may be damaged or missing. An earlier version updates only `X`: see [`discard_if_outdated`].

use std::{
    io,
    path::{Path, PathBuf},
};

use crate::error::StorageError;
use crate::fs::disk;
use crate::fs::durable_file::{read_if_present, remove_durably};

/// The contents of a file and of its copy. A copy with a wrong checksum counts as missing.
pub(crate) struct FileAndCopy {
    pub(crate) original: Option<String>,
    pub(crate) copy: Option<String>,
}

impl FileAndCopy {
    pub(crate) fn read(path: &Path) -> Result<Self, StorageError> {
        let text = |path: &Path| {
            let bytes = read_if_present(path).map_err(StorageError::io("read", path))?;
            Ok::<_, StorageError>(bytes.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()))
        };
        let copy = text(&copy_path(path))?.and_then(|whole| {
            let contents = &whole[..whole.rfind("crc32c=")?];
            (with_checksum(contents) == whole).then(|| contents.to_owned())
        });
        Ok(Self {
            original: text(path)?,
            copy,
        })
    }

    pub(crate) fn exists(&self) -> bool {
        self.original.is_some() || self.copy.is_some()
    }

    pub(crate) fn differ(&self) -> bool {
        self.original != self.copy
    }

    /// Parses both. If both are valid, `merge` gets the copy and the original, and returns a value that is safe even if
    /// the original is damaged or the copy is outdated.
    pub(crate) fn parse<T>(
        &self,
        parse: impl Fn(&str) -> Option<T>,
        merge: impl FnOnce(T, T) -> T,
    ) -> Option<T> {
        let original = self.original.as_deref().filter(|_| self.differ());
        match (self.copy.as_deref().and_then(&parse), original.and_then(&parse)) {
            (Some(copy), Some(original)) => Some(merge(copy, original)),
            (copy, original) => copy.or(original),
        }
    }
}

/// Durably replaces the file and its copy.
pub(crate) fn write(path: &Path, contents: &str) -> Result<(), StorageError> {
    disk::replace_durably(&copy_path(path), with_checksum(contents).as_bytes())?;
    disk::replace_durably(path, contents.as_bytes())
}

/// Like [`write()`], for a file that was just read. A full disk postpones the repair to the next startup.
pub(crate) fn repair(path: &Path, contents: &str) -> Result<(), StorageError> {
    match write(path, contents) {
        Err(error) if error.is_exhaustion() => Ok(()),
        written => written,
    }
}

/// Removes the copy if it differs from the file. Call it if a version that keeps no copies used the directory last.
pub(crate) fn discard_if_outdated(path: &Path) -> io::Result<()> {
    let copy = copy_path(path);
    if copy.exists() && !FileAndCopy::read(path).is_ok_and(|found| !found.differ()) {
        remove_durably(&copy)?;
    }
    Ok(())
}

fn copy_path(path: &Path) -> PathBuf {
    path.with_extension("checked")
}

fn with_checksum(contents: &str) -> String {
    format!("{contents}crc32c={:08x}\n", crc32c::crc32c(contents.as_bytes()))
}
