//! Writes, searches and rebuilds the index of the aborted transactions whose markers are in a segment.
//!
//! A `read_committed` consumer must not miss one. So the `.txnindex` file, or its absence, is trusted only if the segment's
//! [`SegmentSummary`] confirms it. Otherwise it is rebuilt from the batches on first use.

use std::{
    io,
    sync::{Arc, Weak, atomic::Ordering},
};

use protocol::Offset;

use super::{Segment, SegmentSummary};
use crate::error::StorageError;
use crate::format::{FileKind, TransactionIndexEntry};
use crate::fs::disk;
use crate::index::ENTRIES_KEPT;
use crate::index::aborted::{AbortedDigest, AbortedIndex, encode};
use crate::verify::UNBOUNDED;

/// The entries whose markers are at or after `offset`.
fn from_marker(entries: &[TransactionIndexEntry], offset: Offset) -> &[TransactionIndexEntry] {
    &entries[entries.partition_point(|entry| entry.last_offset < offset)..]
}

impl Segment {
    /// Notes a transaction whose marker was just written to the active segment.
    pub(crate) fn add_aborted(&self, entry: TransactionIndexEntry) {
        match &mut *self.aborted.write() {
            Some(index) => index.recent.push(entry),
            None => debug_assert!(false, "an active segment has a verified transaction index"),
        }
    }

    /// Replaces the segment's aborted transactions. The file is stale until they are written.
    pub(crate) fn set_aborted(&self, entries: Vec<TransactionIndexEntry>) {
        self.set_aborted_index(AbortedIndex::in_memory(entries));
    }

    pub(crate) fn set_aborted_index(&self, index: AbortedIndex) {
        *self.aborted.write() = Some(index);
    }

    /// The size in bytes of the active segment's transaction index.
    pub(super) fn aborted_bytes(&self) -> usize {
        self.aborted.read().as_ref().map_or(0, AbortedIndex::bytes)
    }

    /// Removes the active segment's stale file if there are no entries with which to overwrite it.
    pub(crate) fn remove_empty_aborted(&self) -> Result<(), StorageError> {
        if self.aborted_bytes() > 0 {
            return Ok(());
        }
        disk::remove(&self.path(FileKind::TransactionIndex))
    }

    /// Verifies the transaction index against the summary, once. Returns `false` if it has to be rebuilt.
    pub(crate) fn verify_aborted(&self) -> Result<bool, StorageError> {
        if self.aborted.read().is_some() {
            return Ok(true);
        }
        let stored = match self.summary()? {
            Some(summary) => {
                AbortedIndex::in_file(&self.path(FileKind::TransactionIndex), summary.aborted, UNBOUNDED)?
            }
            None => None,
        };
        let mut aborted = self.aborted.write();
        if aborted.is_none() {
            if self.has_given_up_names() {
                return Err(self.aborted_not_found());
            }
            *aborted = stored;
        }
        Ok(aborted.is_some())
    }

    /// Passes the aborted transactions with markers from `from` on to `visit`, in order and in parts, until it returns `true`.
    /// Returns whether it did, or a "not found" error if the segment's files were removed or replaced.
    pub(crate) fn search_aborted(
        &self,
        mut from: Offset,
        mut visit: impl FnMut(&[TransactionIndexEntry]) -> bool,
    ) -> Result<bool, StorageError> {
        self.verify_aborted()?;
        loop {
            let block = match &*self.aborted.read() {
                Some(index) => match index.block_from(from) {
                    Some(block) => block,
                    None => return Ok(visit(from_marker(&index.recent, from))),
                },
                None => break,
            };
            match block.read(&self.path(FileKind::TransactionIndex))? {
                Some(entries) if visit(from_marker(&entries, from)) => return Ok(true),
                Some(_) => from = block.next_offset(),
                None => break,
            }
        }
        Ok(visit(from_marker(&self.all_aborted()?, from)))
    }

    /// Like [`Self::search_aborted`], but succeeds only if no file has to be read. Not blocking.
    pub(crate) fn search_aborted_in_memory(
        &self,
        from: Offset,
        visit: impl FnOnce(&[TransactionIndexEntry]) -> bool,
    ) -> Option<bool> {
        let aborted = self.aborted.try_read()?;
        let index = aborted
            .as_ref()
            .filter(|index| index.last_evicted() < Some(from))?;
        Some(visit(from_marker(&index.recent, from)))
    }

    /// Reads all aborted transactions, and rebuilds the index if necessary.
    pub(crate) fn all_aborted(&self) -> Result<Vec<TransactionIndexEntry>, StorageError> {
        if let Some(entries) = self.stored_aborted()? {
            return Ok(entries);
        }
        let log = self.files.segments.get().and_then(Weak::upgrade);
        self.rebuild_aborted(&log.ok_or_else(|| self.aborted_not_found())?.load_full())
    }

    /// All aborted transactions, unless the index has to be rebuilt.
    fn stored_aborted(&self) -> Result<Option<Vec<TransactionIndexEntry>>, StorageError> {
        self.verify_aborted()?;
        let index = self.aborted.read().clone();
        index.map_or(Ok(None), |index| {
            index.load(&self.path(FileKind::TransactionIndex))
        })
    }

    /// Rebuilds the segment's aborted transactions from the batches of `log`. A sealed segment gets a new transaction index
    /// and `.summary` file. An active one keeps the entries in memory until its writer stores them.
    pub(crate) fn rebuild_aborted(
        &self,
        log: &[Arc<Self>],
    ) -> Result<Vec<TransactionIndexEntry>, StorageError> {
        let _turn = self.rebuilding.lock();
        let (rewritten, size) = (self.rewritten.load(Ordering::Acquire), self.size());
        let evicted = self.aborted.read().as_ref().map(AbortedIndex::last_evicted);
        if let Some(entries) = self.stored_aborted()? {
            return Ok(entries);
        }
        if self.has_given_up_names() {
            return Err(self.aborted_not_found());
        }
        let (mut entries, newest) = self.scan_aborted(log)?;
        let _files = self.files.index_files.lock();
        let is_active = self.indexes.read().is_some();
        let mut aborted = self.aborted.write();
        if let Some(index) = aborted.as_ref().filter(|index| index.last_evicted().is_none()) {
            return Ok(index.recent.clone());
        }
        let has_changed = rewritten != self.rewritten.load(Ordering::Acquire)
            || evicted != aborted.as_ref().map(AbortedIndex::last_evicted)
            || (!is_active && size != self.size());
        if has_changed || self.has_given_up_names() {
            return Err(self.aborted_not_found());
        }
        if let Some(index) = aborted.as_mut().filter(|_| is_active) {
            entries.retain(|entry| Some(entry.last_offset) <= index.last_evicted());
            entries.extend(&index.recent);
            *index = AbortedIndex::in_memory(entries.clone());
            return Ok(entries);
        }
        let path = self.path(FileKind::TransactionIndex);
        let written = if entries.is_empty() {
            disk::remove(&path)
        } else {
            tracing::info!(path = %path.display(), "transaction index rebuilt");
            disk::replace_durably(&path, &encode(&entries))
        };
        let index = aborted.insert(AbortedIndex::in_memory(entries.clone()));
        match written {
            Ok(()) => {
                index.evict_all();
                self.write_summary(SegmentSummary::new(size, newest, index.digest()));
            }
            Err(error) => {
                tracing::warn!(%error, "cannot write the rebuilt transaction index to disk; it is kept in memory only");
            }
        }
        Ok(entries)
    }

    fn aborted_not_found(&self) -> StorageError {
        StorageError::io("read", &self.path(FileKind::TransactionIndex))(io::ErrorKind::NotFound.into())
    }

    /// The transaction index without the markers at and after `end`.
    pub(crate) fn aborted_below(&self, end: Offset) -> Result<AbortedIndex, StorageError> {
        let known = self.aborted.read().clone();
        let mut index = match known.filter(|index| index.last_evicted() < Some(end)) {
            Some(index) => index,
            None => AbortedIndex::in_memory(self.all_aborted()?),
        };
        index.recent.retain(|entry| entry.last_offset < end);
        Ok(index)
    }

    /// Brings the active segment's file up to date, without a sync, and frees the older entries.
    pub(super) fn store_aborted(&self) -> Result<AbortedDigest, StorageError> {
        let mut aborted = self.aborted.write();
        let index = aborted.as_mut().ok_or_else(|| self.aborted_not_found())?;
        index.store(&self.path(FileKind::TransactionIndex))?;
        // A rebuild can only replace the entries that were evicted when it began.
        if !self.rebuilding.is_locked() {
            index.evict(ENTRIES_KEPT);
        }
        Ok(index.digest())
    }

    /// Durably brings the file up to date. Returns its digest, unless the index has not been verified.
    pub(super) fn write_aborted(&self) -> Result<Option<AbortedDigest>, StorageError> {
        let Some(index) = &*self.aborted.read() else {
            return Ok(None);
        };
        let path = self.path(FileKind::TransactionIndex);
        if index.last_evicted().is_some() {
            index.store(&path)?;
            disk::sync_if_present(&path)?;
            disk::sync_dir(&self.files.dir())?;
        } else if !index.recent.is_empty() {
            disk::replace_durably(&path, &encode(&index.recent))?;
        }
        Ok(Some(index.digest()))
    }
}
