//! Checksummed copies of the checkpoint files, whose formats have no checksum.
//!
//! A directory's `checked-copies` file holds the copies of all its checkpoint files. It is written first and is preferred when read,
//! so either it or an original may be damaged or missing.
//!
//! ```text
//! version=1
//! [log-checkpoint]
//! the file's lines
//! crc32c=…
//! ```
//!
//! 0.3.0 keeps the copy of `X` in `X.checked` instead. A write removes that file, so one that exists is newer than `checked-copies`,
//! also after a rollback. Earlier releases update only `X`: see [`discard_if_outdated`].

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
};

use parking_lot::Mutex;

use super::CHECKED_COPIES_FILE;
use super::framing::Framing;
use crate::error::StorageError;
use crate::fs::disk;
use crate::fs::durable_file::remove_durably;
use crate::fs::read::read_verifiable;

const VERSION: &str = "version=1\n";

/// The contents of a file and of its copy. A copy with a wrong checksum counts as missing.
pub(crate) struct FileAndCopy {
    pub(crate) original: Option<String>,
    pub(crate) copy: Option<String>,
}

impl FileAndCopy {
    pub(crate) fn read(dir: &Path, name: &str) -> Result<Self, StorageError> {
        let copy = match read_copy(&separate_copy(dir, name))? {
            Some(file) => Framing::Lines.decode_text(&file).map(str::to_owned),
            None => read_copies(dir)?.remove(name),
        };
        let original = read(&dir.join(name))?.map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
        Ok(Self { original, copy })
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

/// The writer of one directory's checkpoint files. Its clones share a lock, because each write replaces all copies.
#[derive(Clone, Debug, Default)]
pub(crate) struct CheckpointWriter(Arc<Mutex<()>>);

impl CheckpointWriter {
    /// Durably replaces the copies of the named files, and then the files in their order. Their contents have no `[`.
    pub(crate) fn write(&self, dir: &Path, files: &[(&str, String)]) -> Result<(), StorageError> {
        let _writing = self.0.lock();
        let mut copies = read_copies(dir)?;
        copies.extend(
            files
                .iter()
                .map(|(name, text)| ((*name).to_owned(), text.clone())),
        );
        let text = copies.iter().fold(VERSION.to_owned(), |all, (name, text)| {
            all + "[" + name + "]\n" + text
        });
        Framing::Lines.store(&dir.join(CHECKED_COPIES_FILE), text)?;
        for (name, text) in files {
            let separate = separate_copy(dir, name);
            if separate.try_exists().unwrap_or(true) {
                // The sync of the directory that follows makes the removal durable.
                disk::remove(&separate)?;
            }
            disk::replace_durably(&dir.join(name), text.as_bytes())?;
        }
        Ok(())
    }

    /// Like [`Self::write`], for a file that was just read. A full disk postpones the repair to the next startup.
    pub(crate) fn repair(&self, dir: &Path, name: &str, text: String) -> Result<(), StorageError> {
        match self.write(dir, &[(name, text)]) {
            Err(error) if error.is_exhaustion() => Ok(()),
            written => written,
        }
    }
}

/// Removes the copies if the named file has changed. Call it if a version that keeps no copies used the directory last.
pub(crate) fn discard_if_outdated(dir: &Path, name: &str) -> Result<(), StorageError> {
    if FileAndCopy::read(dir, name).is_ok_and(|found| !found.differ()) {
        return Ok(());
    }
    [dir.join(CHECKED_COPIES_FILE), separate_copy(dir, name)]
        .iter()
        .filter(|path| path.exists())
        .try_for_each(|path| remove_durably(path).map_err(StorageError::io("remove", path)))
}

/// The copies by the names of their files. A damaged `checked-copies` file has none.
fn read_copies(dir: &Path) -> Result<BTreeMap<String, String>, StorageError> {
    let file = read_copy(&dir.join(CHECKED_COPIES_FILE))?.unwrap_or_default();
    let text = Framing::Lines.decode_text(&file);
    let sections = text
        .and_then(|text| text.strip_prefix(VERSION))
        .unwrap_or_default();
    let copies = sections
        .split('[')
        .filter_map(|section| section.split_once("]\n"));
    Ok(copies
        .map(|(name, text)| (name.to_owned(), text.to_owned()))
        .collect())
}

fn read(path: &Path) -> Result<Option<Vec<u8>>, StorageError> {
    read_verifiable(path).map_err(StorageError::io("read", path))
}

/// An unreadable copy counts as a damaged one, so that the next write replaces it. If the disk has failed, that write fails too.
fn read_copy(path: &Path) -> Result<Option<Vec<u8>>, StorageError> {
    match read(path) {
        Err(error) if !error.is_exhaustion() => Ok(Some(Vec::new())),
        read => read,
    }
}

fn separate_copy(dir: &Path, name: &str) -> PathBuf {
    dir.join(format!("{name}.checked"))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn copy_of(dir: &Path, name: &str) -> Option<String> {
        FileAndCopy::read(dir, name).expect("reads").copy
    }

    #[test]
    fn a_write_keeps_the_other_copies() {
        let (dir, writer) = (
            tempfile::tempdir().expect("temp dir"),
            CheckpointWriter::default(),
        );
        for (name, text) in [("a", "1\n"), ("b", "2\n3\n"), ("a", "4\n")] {
            writer
                .write(dir.path(), &[(name, text.to_owned())])
                .expect("writes");
        }
        let file = fs::read(dir.path().join(CHECKED_COPIES_FILE)).expect("read");
        assert_eq!(
            Framing::Lines.decode_text(&file),
            Some("version=1\n[a]\n4\n[b]\n2\n3\n")
        );
        assert_eq!(copy_of(dir.path(), "b").as_deref(), Some("2\n3\n"));
    }

    #[test]
    fn an_unreadable_copy_is_replaced() {
        let dir = tempfile::tempdir().expect("temp dir");
        let dir = dir.path();
        fs::write(dir.join("a"), "1\n").expect("write");
        std::os::unix::fs::symlink(dir, dir.join(CHECKED_COPIES_FILE)).expect("links");
        let found = FileAndCopy::read(dir, "a").expect("reads");
        assert_eq!((found.original.as_deref(), found.copy), (Some("1\n"), None));
        let repaired = CheckpointWriter::default().repair(dir, "a", "1\n".to_owned());
        repaired.expect("writes");
        assert_eq!(copy_of(dir, "a").as_deref(), Some("1\n"));
    }

    #[test]
    fn the_copy_that_a_rolled_back_release_wrote_counts_until_the_next_write() {
        let (dir, writer) = (
            tempfile::tempdir().expect("temp dir"),
            CheckpointWriter::default(),
        );
        let (dir, separate) = (dir.path(), separate_copy(dir.path(), "a"));
        writer
            .write(dir, &[("a", "before\n".to_owned())])
            .expect("writes");
        fs::write(&separate, "damaged").expect("write");
        assert_eq!(copy_of(dir, "a"), None);
        fs::write(&separate, Framing::Lines.encode("rolled back\n")).expect("write");
        writer.write(dir, &[("b", "other\n".to_owned())]).expect("writes");
        assert_eq!(copy_of(dir, "a").as_deref(), Some("rolled back\n"));
        writer
            .write(dir, &[("a", "upgraded\n".to_owned())])
            .expect("writes");
        assert_eq!(copy_of(dir, "a").as_deref(), Some("upgraded\n"));
        assert!(!separate.exists());
    }
}
