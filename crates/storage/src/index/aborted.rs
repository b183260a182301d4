//! A segment's transaction index, whose older entries are only in its file.
//!
//! Unlike the other indexes, it cannot be checked against the batch that a lookup finds. So a checksum of each block of
//! the file stays in memory, and takes 16 bytes for 128 transactions.

use std::path::Path;

use protocol::Offset;
use protocol::checksum::{crc32c, crc32c_append};

use super::file;
use crate::error::StorageError;
use crate::format::TransactionIndexEntry;

const BLOCK_ENTRIES: usize = 128;
const ENTRY_LEN: usize = TransactionIndexEntry::LEN;

/// The length and the checksum of a `.txnindex` file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct AbortedDigest {
    pub(crate) len: u64,
    pub(crate) crc: u32,
}

impl AbortedDigest {
    pub(crate) fn of(bytes: &[u8]) -> Self {
        Self::default().extended(bytes)
    }

    fn extended(self, bytes: &[u8]) -> Self {
        Self {
            len: self.len + bytes.len() as u64,
            crc: crc32c_append(self.crc, bytes),
        }
    }
}

/// Adjacent entries that are only in the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Block {
    last_marker: Offset,
    /// The number of entries up to the block's end.
    end: u32,
    crc: u32,
}

/// A block to read, which needs no lock.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BlockLocation {
    start: u32,
    block: Block,
}

impl BlockLocation {
    /// Returns `None` if the file no longer has the block.
    pub(crate) fn read(&self, path: &Path) -> Result<Option<Vec<TransactionIndexEntry>>, StorageError> {
        let (start, len) = (self.start as usize, (self.block.end - self.start) as usize);
        let bytes = file::read_part(path, start * ENTRY_LEN, len * ENTRY_LEN)?;
        Ok(bytes
            .filter(|bytes| crc32c(bytes) == self.block.crc)
            .and_then(|bytes| decode(&bytes)))
    }

    /// The offset after the block's last marker.
    pub(crate) fn next_offset(&self) -> Offset {
        self.block.last_marker.next()
    }
}

/// The aborted transactions of a segment, ordered by the offsets of their markers.
#[derive(Clone, Debug, Default)]
pub(crate) struct AbortedIndex {
    blocks: Vec<Block>,
    /// The digest of all blocks.
    evicted: AbortedDigest,
    /// The entries after the blocks.
    pub(crate) recent: Vec<TransactionIndexEntry>,
}

impl AbortedIndex {
    pub(crate) fn in_memory(recent: Vec<TransactionIndexEntry>) -> Self {
        Self {
            recent,
            ..Self::default()
        }
    }

    /// The index of the markers below `end`, if those entries of the file at `path` match `digest`.
    pub(crate) fn in_file(
        path: &Path,
        digest: AbortedDigest,
        end: Offset,
    ) -> Result<Option<Self>, StorageError> {
        // A power loss can leave the summary from before a repair added entries. It can also leave zeroes at the file's end.
        let next = file::read_part(path, digest.len as usize, ENTRY_LEN)?
            .and_then(|bytes| TransactionIndexEntry::from_bytes(&bytes));
        if next.is_some_and(|next| Offset::ZERO < next.last_offset && next.last_offset < end) {
            return Ok(None);
        }
        Ok(read_verified(path, digest)?.map(|entries| {
            let mut index = Self::in_memory(entries);
            index.evict_all();
            index
        }))
    }

    /// The size of the complete file.
    pub(crate) fn bytes(&self) -> usize {
        self.evicted.len as usize + self.recent.len() * ENTRY_LEN
    }

    pub(crate) fn digest(&self) -> AbortedDigest {
        self.evicted.extended(&encode(&self.recent))
    }

    /// The marker of the last entry that is only in the file.
    pub(crate) fn last_evicted(&self) -> Option<Offset> {
        self.blocks.last().map(|block| block.last_marker)
    }

    /// The first block with a marker at or after `offset`. If there is none, all such entries are in memory.
    pub(crate) fn block_from(&self, offset: Offset) -> Option<BlockLocation> {
        let (before, rest) = self
            .blocks
            .split_at(self.blocks.partition_point(|block| block.last_marker < offset));
        Some(BlockLocation {
            start: before.last().map_or(0, |block| block.end),
            block: *rest.first()?,
        })
    }

    /// Reads all entries. Returns `None` if the file no longer has them.
    pub(crate) fn load(&self, path: &Path) -> Result<Option<Vec<TransactionIndexEntry>>, StorageError> {
        Ok(read_verified(path, self.evicted)?.map(|mut entries| {
            entries.extend(&self.recent);
            entries
        }))
    }

    /// Writes the entries that are in memory to the file, without a sync. An empty index has no file.
    pub(crate) fn store(&self, path: &Path) -> Result<(), StorageError> {
        if self.bytes() == 0 {
            return Ok(());
        }
        file::write_end(path, self.evicted.len as usize, &encode(&self.recent))
    }

    /// Frees stored entries in whole blocks, so that at least `keep` stay in memory.
    pub(crate) fn evict(&mut self, keep: usize) {
        self.evict_first(self.recent.len().saturating_sub(keep) / BLOCK_ENTRIES * BLOCK_ENTRIES);
    }

    /// Frees all entries, which must be stored.
    pub(crate) fn evict_all(&mut self) {
        self.evict_first(self.recent.len());
    }

    fn evict_first(&mut self, count: usize) {
        for entries in self.recent[..count].chunks(BLOCK_ENTRIES) {
            let bytes = encode(entries);
            self.evicted = self.evicted.extended(&bytes);
            self.blocks.push(Block {
                last_marker: entries[entries.len() - 1].last_offset,
                end: (self.evicted.len / ENTRY_LEN as u64) as u32,
                crc: crc32c(&bytes),
            });
        }
        self.recent = self.recent[count..].to_vec();
    }
}

fn read_verified(
    path: &Path,
    digest: AbortedDigest,
) -> Result<Option<Vec<TransactionIndexEntry>>, StorageError> {
    if digest.len == 0 {
        return Ok(Some(Vec::new()));
    }
    let bytes = file::read_part(path, 0, digest.len as usize)?;
    Ok(bytes
        .filter(|bytes| AbortedDigest::of(bytes) == digest)
        .and_then(|bytes| decode(&bytes)))
}

fn decode(bytes: &[u8]) -> Option<Vec<TransactionIndexEntry>> {
    bytes
        .chunks(ENTRY_LEN)
        .map(TransactionIndexEntry::from_bytes)
        .collect()
}

pub(crate) fn encode(entries: &[TransactionIndexEntry]) -> Vec<u8> {
    entries.iter().flat_map(|entry| entry.to_bytes()).collect()
}
