//! A segment's aborted transactions: those whose marker lies in it. In memory while the segment is active, in its
//! `.txnindex` once it is sealed, where there are any.
//!
//! Whoever reads committed records must not miss one of them, and that a file is not there says that there are
//! none. So the file is durable before the next segment begins, and recovery makes it anew for every segment that
//! is not known to be synced.

use std::{io, path::Path};

use protocol::Offset;

use super::Segment;
use crate::{
    disk,
    durable_file::read_if_present,
    error::{Damage, StorageError},
    format::{AbortedEntry, FileKind},
};

/// Where a segment's aborted transactions are.
#[derive(Debug)]
pub(super) enum AbortedIndex {
    /// All of them, in the order of their markers.
    InMemory(Vec<AbortedEntry>),
    /// In the file, if there is one.
    InFile,
}

fn parse(path: &Path, bytes: &[u8]) -> Result<Vec<AbortedEntry>, StorageError> {
    let entries = bytes.chunks(AbortedEntry::LEN).enumerate();
    entries
        .map(|(i, bytes)| {
            AbortedEntry::from_bytes(bytes).ok_or_else(|| StorageError::Corrupt {
                path: path.to_owned(),
                position: (i * AbortedEntry::LEN) as u64,
                damage: Damage::NoIndexEntry,
            })
        })
        .collect()
}

/// Whether a transaction index reads back whole. One that does not has to be made anew from the batches.
pub(crate) fn reads_back(path: &Path) -> Result<bool, StorageError> {
    let bytes = read_if_present(path).map_err(StorageError::io("read", path))?;
    let parsed = parse(path, bytes.as_deref().unwrap_or_default());
    if let Err(error) = &parsed {
        tracing::warn!(%error, "aborted transactions are found anew");
    }
    Ok(parsed.is_ok())
}

impl Segment {
    /// Notes a transaction whose marker was just written to the active segment.
    pub(crate) fn add_aborted(&self, entry: AbortedEntry) {
        match &mut *self.aborted.write() {
            AbortedIndex::InMemory(entries) => entries.push(entry),
            AbortedIndex::InFile => {
                debug_assert!(false, "an active segment has its aborted transactions in memory");
            }
        }
    }

    /// These are its aborted transactions from now on. What its file says does not count any more; it is replaced
    /// when the segment is sealed.
    pub(crate) fn set_aborted(&self, entries: Vec<AbortedEntry>) {
        *self.aborted.write() = AbortedIndex::InMemory(entries);
    }

    /// Bytes that its transaction index takes or will take, as far as that is in memory.
    pub(super) fn aborted_bytes(&self) -> usize {
        match &*self.aborted.read() {
            AbortedIndex::InMemory(entries) => entries.len() * AbortedEntry::LEN,
            AbortedIndex::InFile => 0,
        }
    }

    /// Looks at its aborted transactions, in the order of their markers. That the segment has given up its names,
    /// and with them its file, is an error as if the file was missing.
    pub(crate) fn with_aborted<T>(&self, look: impl FnOnce(&[AbortedEntry]) -> T) -> Result<T, StorageError> {
        if let AbortedIndex::InMemory(entries) = &*self.aborted.read() {
            return Ok(look(entries));
        }
        let path = self.path(FileKind::TransactionIndex);
        let bytes = read_if_present(&path).map_err(StorageError::io("read", &path))?;
        let mut aborted = self.aborted.write();
        if let AbortedIndex::InMemory(entries) = &*aborted {
            return Ok(look(entries));
        }
        if self.has_given_up_names() {
            return Err(StorageError::io("read", &path)(io::ErrorKind::NotFound.into()));
        }
        let Some(bytes) = bytes else {
            // Most segments have none, and are not asked again.
            *aborted = AbortedIndex::InMemory(Vec::new());
            return Ok(look(&[]));
        };
        drop(aborted);
        Ok(look(&parse(&path, &bytes)?))
    }

    /// [`Segment::with_aborted`], where that needs no file. Not blocking.
    pub(crate) fn with_aborted_in_memory<T>(&self, look: impl FnOnce(&[AbortedEntry]) -> T) -> Option<T> {
        match &*self.aborted.try_read()? {
            AbortedIndex::InMemory(entries) => Some(look(entries)),
            AbortedIndex::InFile => None,
        }
    }

    /// Its aborted transactions whose marker lies below `end`.
    pub(crate) fn aborted_below(&self, end: Offset) -> Result<Vec<AbortedEntry>, StorageError> {
        self.with_aborted(|entries| {
            let below = entries.iter().take_while(|entry| entry.last_offset < end);
            below.copied().collect()
        })
    }

    /// Makes the file say what memory says, durably. Few segments have anything to say.
    pub(crate) fn write_aborted(&self) -> Result<(), StorageError> {
        match &*self.aborted.read() {
            AbortedIndex::InMemory(entries) if !entries.is_empty() => {
                let bytes: Vec<u8> = entries.iter().flat_map(|entry| entry.to_bytes()).collect();
                disk::replace_durably(&self.path(FileKind::TransactionIndex), &bytes)
            }
            AbortedIndex::InMemory(_) | AbortedIndex::InFile => Ok(()),
        }
    }

    /// Frees the memory of what the file says.
    pub(super) fn drop_aborted(&self) {
        let mut aborted = self.aborted.write();
        if matches!(&*aborted, AbortedIndex::InMemory(entries) if !entries.is_empty()) {
            *aborted = AbortedIndex::InFile;
        }
    }
}
