//! One sparse index, whose older entries are only in its file.

use std::path::Path;

use super::{SegmentIndexes, file};
use crate::error::StorageError;
use crate::format::{FileKind, MAX_RELATIVE, OffsetIndexEntry, TimeIndexEntry};
use crate::fs::{disk, read::read_verifiable};

/// An entry of an offset index or a time index.
pub(crate) trait IndexEntry: Copy {
    const LEN: usize;
    const KIND: FileKind;

    fn decode(bytes: &[u8]) -> Option<Self>;
    fn encode(self) -> impl IntoIterator<Item = u8>;
    /// The last offset of the entry's batch, relative to the segment's base offset.
    fn relative(&self) -> u32;
    fn precedes(&self, next: &Self) -> bool;
    /// Whether the entry is possible in a segment of `size` bytes.
    fn fits(&self, size: u64) -> bool;
    fn table(indexes: &SegmentIndexes) -> &IndexTable<Self>;
}

impl IndexEntry for OffsetIndexEntry {
    const LEN: usize = Self::LEN;
    const KIND: FileKind = FileKind::OffsetIndex;

    fn decode(bytes: &[u8]) -> Option<Self> {
        Self::from_bytes(bytes).filter(|entry| u64::from(entry.relative) <= MAX_RELATIVE)
    }

    fn encode(self) -> impl IntoIterator<Item = u8> {
        self.to_bytes()
    }

    fn relative(&self) -> u32 {
        self.relative
    }

    fn precedes(&self, next: &Self) -> bool {
        self.relative < next.relative && self.position < next.position
    }

    fn fits(&self, size: u64) -> bool {
        u64::from(self.position) < size
    }

    fn table(indexes: &SegmentIndexes) -> &IndexTable<Self> {
        &indexes.offsets
    }
}

impl IndexEntry for TimeIndexEntry {
    const LEN: usize = Self::LEN;
    const KIND: FileKind = FileKind::TimeIndex;

    fn decode(bytes: &[u8]) -> Option<Self> {
        Self::from_bytes(bytes).filter(|entry| u64::from(entry.relative) <= MAX_RELATIVE)
    }

    fn encode(self) -> impl IntoIterator<Item = u8> {
        self.to_bytes()
    }

    fn relative(&self) -> u32 {
        self.relative
    }

    fn precedes(&self, next: &Self) -> bool {
        self.relative < next.relative && self.timestamp < next.timestamp
    }

    fn fits(&self, _size: u64) -> bool {
        true
    }

    fn table(indexes: &SegmentIndexes) -> &IndexTable<Self> {
        &indexes.times
    }
}

/// The result of a search: the number of leading entries that match, and the last of them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Prefix<E> {
    pub(crate) len: usize,
    pub(crate) last: Option<E>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct IndexTable<E> {
    /// The number of leading entries that are only in the file.
    evicted: usize,
    /// The number of leading entries that were written to the file.
    stored: usize,
    /// The entries after the evicted ones. The last entry is never evicted.
    pub(super) recent: Vec<E>,
}

impl<E: IndexEntry> IndexTable<E> {
    pub(super) fn new() -> Self {
        Self::in_file(Prefix { len: 0, last: None })
    }

    /// The table that consists of these entries of its file.
    pub(crate) fn in_file(Prefix { len, last }: Prefix<E>) -> Self {
        Self {
            evicted: len.saturating_sub(1),
            stored: len,
            recent: last.into_iter().collect(),
        }
    }

    /// Reads a whole index into memory. `active` is its table, unless the segment is sealed. Returns `None` if the file is
    /// missing or is invalid for a segment of `size` bytes.
    pub(crate) fn load(path: &Path, active: Option<&Self>, size: u64) -> Result<Option<Self>, StorageError> {
        let bytes = match active {
            Some(active) if active.evicted == 0 => return Ok(Some(active.clone())),
            Some(active) => file::read_part(path, 0, active.evicted * E::LEN)?,
            None => read_verifiable(path).map_err(StorageError::io("read", path))?,
        };
        let entries: Option<Vec<E>> = bytes.and_then(|bytes| bytes.chunks(E::LEN).map(E::decode).collect());
        let Some(mut recent) = entries.filter(|entries| entries.last().is_none_or(|last| last.fits(size)))
        else {
            return Ok(None);
        };
        recent.extend(active.iter().flat_map(|active| &active.recent));
        Ok(recent.is_sorted_by(E::precedes).then(|| Self {
            recent,
            ..Self::new()
        }))
    }

    pub(super) fn len(&self) -> usize {
        self.evicted + self.recent.len()
    }

    pub(crate) fn evicted(&self) -> usize {
        self.evicted
    }

    /// Finds the leading entries for which `is_before` is true. Returns `None` if they end among the evicted ones.
    pub(crate) fn search(&self, is_before: impl Fn(&E) -> bool) -> Option<Prefix<E>> {
        Some(self.search_recent(is_before)).filter(|found| found.last.is_some() || self.evicted == 0)
    }

    /// Like [`Self::search`], for a table without evicted entries.
    pub(crate) fn search_recent(&self, is_before: impl Fn(&E) -> bool) -> Prefix<E> {
        let len = self.recent.partition_point(is_before);
        Prefix {
            len: self.evicted + len,
            last: self.recent[..len].last().copied(),
        }
    }

    /// A copy of the entries that a search in memory has found.
    pub(crate) fn truncated(&self, Prefix { len, .. }: Prefix<E>) -> Self {
        Self {
            evicted: self.evicted,
            stored: self.stored.min(len),
            recent: self.recent[..len - self.evicted].to_vec(),
        }
    }

    /// Replaces the leading entries with `rebuilt` ones. Entries that were both added and evicted during the rebuild are
    /// left out, which only makes the index sparser.
    pub(super) fn restore(&mut self, rebuilt: &Self) {
        self.recent
            .retain(|entry| rebuilt.recent.last().is_none_or(|last| last.precedes(entry)));
        self.recent.splice(0..0, rebuilt.recent.iter().copied());
        (self.evicted, self.stored) = (0, 0);
    }

    /// Writes the new entries to the file, without a sync, and keeps only the last `keep` entries in memory.
    pub(super) fn store(&mut self, path: &Path, keep: usize) -> Result<(), StorageError> {
        if self.stored == 0 {
            disk::replace(path, &self.bytes_from(0))?;
        } else {
            file::write_end(path, self.stored * E::LEN, &self.bytes_from(self.stored))?;
        }
        self.stored = self.len();
        let surplus = self.recent.len().saturating_sub(keep);
        self.recent = self.recent[surplus..].to_vec();
        self.evicted += surplus;
        Ok(())
    }

    /// Encodes the entries from the one at `first`, which must be in memory.
    pub(super) fn bytes_from(&self, first: usize) -> Vec<u8> {
        self.recent[first - self.evicted..]
            .iter()
            .flat_map(|entry| entry.encode())
            .collect()
    }
}
