//! The aborted transactions whose markers are in a segment. They are in memory while the segment is active, and in its
//! `.txnindex`, if there are any, once it is sealed.
//!
//! A `read_committed` consumer must not miss one. So the file, or its absence, is trusted only if the segment's
//! [`SegmentSummary`] confirms it. Otherwise it is rebuilt from the batches on first use.

use std::{
    io,
    sync::{Arc, Weak, atomic::Ordering},
};

use protocol::Offset;

use super::{Segment, summary::SegmentSummary};
use crate::error::StorageError;
use crate::format::{FileKind, TransactionIndexEntry};
use crate::fs::disk;
use crate::fs::read::read_verifiable;

/// The location of a segment's aborted transactions: in memory or in its `.txnindex` file.
#[derive(Debug)]
pub(super) enum AbortedTransactionIndex {
    /// All aborted transactions, ordered by the offsets of their markers.
    InMemory(Vec<TransactionIndexEntry>),
    /// The aborted transactions are in the `.txnindex` file. A segment without any has no such file.
    InFile,
}

fn parse(bytes: &[u8]) -> Option<Vec<TransactionIndexEntry>> {
    bytes
        .chunks(TransactionIndexEntry::LEN)
        .map(TransactionIndexEntry::from_bytes)
        .collect()
}

fn encode(entries: &[TransactionIndexEntry]) -> Vec<u8> {
    entries.iter().flat_map(|entry| entry.to_bytes()).collect()
}

impl Segment {
    /// Notes a transaction whose marker was just written to the active segment.
    pub(crate) fn add_aborted(&self, entry: TransactionIndexEntry) {
        match &mut *self.aborted.write() {
            AbortedTransactionIndex::InMemory(entries) => entries.push(entry),
            AbortedTransactionIndex::InFile => {
                debug_assert!(false, "an active segment has its aborted transactions in memory");
            }
        }
    }

    /// Replaces the segment's aborted transactions. The file is stale until the segment is sealed.
    pub(crate) fn set_aborted(&self, entries: Vec<TransactionIndexEntry>) {
        *self.aborted.write() = AbortedTransactionIndex::InMemory(entries);
    }

    /// The size in bytes of the segment's transaction index, counting only entries that are in memory.
    pub(super) fn aborted_bytes(&self) -> usize {
        match &*self.aborted.read() {
            AbortedTransactionIndex::InMemory(entries) => entries.len() * TransactionIndexEntry::LEN,
            AbortedTransactionIndex::InFile => 0,
        }
    }

    /// Calls `look` with the aborted transactions in marker order, rebuilding the index if necessary. Returns a "not
    /// found" error if the segment's files were removed or replaced.
    pub(crate) fn with_aborted<T>(
        &self,
        look: impl FnOnce(&[TransactionIndexEntry]) -> T,
    ) -> Result<T, StorageError> {
        if let AbortedTransactionIndex::InMemory(entries) = &*self.aborted.read() {
            return Ok(look(entries));
        }
        if let Some(entries) = self.stored_aborted()? {
            return Ok(look(&entries));
        }
        let log = self.files.segments.get().and_then(Weak::upgrade);
        let log = log.ok_or_else(|| self.aborted_not_found())?.load_full();
        Ok(look(&self.rebuild_aborted(&log)?))
    }

    /// The segment's aborted transactions, unless its transaction index has to be rebuilt.
    pub(crate) fn stored_aborted(&self) -> Result<Option<Vec<TransactionIndexEntry>>, StorageError> {
        if let AbortedTransactionIndex::InMemory(entries) = &*self.aborted.read() {
            return Ok(Some(entries.clone()));
        }
        let path = self.path(FileKind::TransactionIndex);
        let bytes = read_verifiable(&path).map_err(StorageError::io("read", &path))?;
        let bytes = bytes.unwrap_or_default();
        let is_confirmed = self
            .summary()?
            .is_some_and(|summary| summary.matches_aborted(&bytes));
        let mut aborted = self.aborted.write();
        if let AbortedTransactionIndex::InMemory(entries) = &*aborted {
            return Ok(Some(entries.clone()));
        }
        if self.has_given_up_names() {
            return Err(self.aborted_not_found());
        }
        if is_confirmed && bytes.is_empty() {
            // Most segments have none, and are not asked again.
            *aborted = AbortedTransactionIndex::InMemory(Vec::new());
        }
        drop(aborted);
        Ok(parse(&bytes).filter(|_| is_confirmed))
    }

    /// Rebuilds the segment's aborted transactions from the batches of `log`, and replaces its transaction index and
    /// its `.summary` file.
    pub(crate) fn rebuild_aborted(
        &self,
        log: &[Arc<Self>],
    ) -> Result<Vec<TransactionIndexEntry>, StorageError> {
        let _turn = self.rebuilding.lock();
        if let Some(entries) = self.stored_aborted()? {
            return Ok(entries);
        }
        let rewritten = self.rewritten.load(Ordering::Acquire);
        let size = self.size();
        let (entries, newest) = self.scan_aborted(log)?;
        let _files = self.files.index_files.lock();
        let mut aborted = self.aborted.write();
        if let AbortedTransactionIndex::InMemory(entries) = &*aborted {
            return Ok(entries.clone());
        }
        if self.has_given_up_names() || rewritten != self.rewritten.load(Ordering::Acquire) {
            return Err(self.aborted_not_found());
        }
        let (path, bytes) = (self.path(FileKind::TransactionIndex), encode(&entries));
        let written = if entries.is_empty() {
            disk::remove(&path)
        } else {
            tracing::info!(path = %path.display(), "transaction index rebuilt");
            disk::replace_durably(&path, &bytes)
        };
        if let Err(error) = &written {
            tracing::warn!(%error, "cannot write the rebuilt transaction index to disk; it is kept in memory only");
        }
        // If the files could not be written, every read would scan the segment again.
        let is_stored = written.is_ok() && self.write_summary(SegmentSummary::new(size, newest, &bytes));
        if entries.is_empty() || !is_stored {
            *aborted = AbortedTransactionIndex::InMemory(entries.clone());
        }
        Ok(entries)
    }

    fn aborted_not_found(&self) -> StorageError {
        StorageError::io("read", &self.path(FileKind::TransactionIndex))(io::ErrorKind::NotFound.into())
    }

    /// Like [`Segment::with_aborted`], but succeeds only if no file has to be read. Not blocking.
    pub(crate) fn with_aborted_in_memory<T>(
        &self,
        look: impl FnOnce(&[TransactionIndexEntry]) -> T,
    ) -> Option<T> {
        match &*self.aborted.try_read()? {
            AbortedTransactionIndex::InMemory(entries) => Some(look(entries)),
            AbortedTransactionIndex::InFile => None,
        }
    }

    /// The segment's aborted transactions whose marker is below `end`.
    pub(crate) fn aborted_below(&self, end: Offset) -> Result<Vec<TransactionIndexEntry>, StorageError> {
        self.with_aborted(|entries| {
            let below = entries.iter().take_while(|entry| entry.last_offset < end);
            below.copied().collect()
        })
    }

    /// Durably writes the in-memory entries to the file. Returns the file's contents, unless the entries are not in
    /// memory.
    pub(super) fn write_aborted(&self) -> Result<Option<Vec<u8>>, StorageError> {
        let AbortedTransactionIndex::InMemory(entries) = &*self.aborted.read() else {
            return Ok(None);
        };
        let bytes = encode(entries);
        if !bytes.is_empty() {
            disk::replace_durably(&self.path(FileKind::TransactionIndex), &bytes)?;
        }
        Ok(Some(bytes))
    }

    /// Frees the in-memory entries that are in the file.
    pub(super) fn drop_aborted(&self) {
        let mut aborted = self.aborted.write();
        if matches!(&*aborted, AbortedTransactionIndex::InMemory(entries) if !entries.is_empty()) {
            *aborted = AbortedTransactionIndex::InFile;
        }
    }
}
