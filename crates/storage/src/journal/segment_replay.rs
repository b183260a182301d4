//! Writes journal entries to one segment, if the segment is in the state that they were written for.
//!
//! A copy of a log directory can combine an old journal with newer segments. So entries must continue the batches
//! before them, and must not replace other valid batches.

use std::{
    fs::File,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

use protocol::{Offset, batch::BatchHeader};
use rustix::io::Errno;

use super::compression::decompress;
use super::replay::JournalEntryWithPosition;
use crate::error::StorageError;
use crate::format::{FileKind, OffsetIndexEntry};
use crate::fs::{disk, read};
use crate::index::{self, file::Extent};
use crate::scan::BatchScanner;

/// The size from which adjacent entries are no longer merged into one write.
const WRITE_BYTES: usize = 1 << 20;

/// Writes `entries`, which all belong to one segment of `log`. Returns `false` if some of them do not fit it, or meet an
/// unreadable block of it. The segment may lack `max_hole` bytes before an entry.
pub(super) fn replay_segment(
    journal: &[(File, PathBuf)],
    log: &Path,
    entries: &[JournalEntryWithPosition],
    max_hole: u64,
    sync: bool,
) -> Result<bool, StorageError> {
    let base = entries[0].header.segment;
    let path = FileKind::Log.path(log, base);
    let file = match disk::open_for_write(&path) {
        // Retention always leaves a later segment.
        Err(error) if error.is_not_found() => return Ok(FileKind::Log.list(log)?.last() > Some(&base)),
        opened => opened?,
    };
    let segment = ReplayedSegment {
        base,
        file,
        path,
        max_hole,
    };
    let fits = segment.write(journal, entries)?;
    if sync {
        disk::sync_data(&segment.file, &segment.path)?;
    }
    Ok(fits)
}

/// Appends the entry's batches to `bytes`. The scan has found them intact, so a failure fails the replay instead of giving
/// them up. If it lasts, the next startup's scan finds the damage.
fn read_batches(
    journal: &[(File, PathBuf)],
    entry: &JournalEntryWithPosition,
    bytes: &mut Vec<u8>,
) -> Result<(), StorageError> {
    let (file, path) = &journal[entry.file as usize];
    let start = bytes.len();
    bytes.resize(start + entry.compressed_len.unwrap_or(entry.len) as usize, 0);
    let unreadable = || StorageError::io("read", path)(Errno::IO.into());
    let read = read::prefix(file, &mut bytes[start..], entry.at.into());
    if read.map_err(StorageError::io("read", path))? < bytes.len() - start {
        return Err(unreadable());
    }
    if entry.compressed_len.is_some() {
        let batches = decompress(&bytes[start..]).filter(|batches| batches.len() == entry.len as usize);
        let batches = batches.ok_or_else(unreadable)?;
        bytes.truncate(start);
        bytes.extend_from_slice(&batches);
    }
    Ok(())
}

struct ReplayedSegment {
    base: Offset,
    file: File,
    path: PathBuf,
    max_hole: u64,
}

impl ReplayedSegment {
    fn write(
        &self,
        journal: &[(File, PathBuf)],
        entries: &[JournalEntryWithPosition],
    ) -> Result<bool, StorageError> {
        let is_adjacent = |a: &JournalEntryWithPosition, b: &JournalEntryWithPosition| {
            u64::from(a.header.position) + u64::from(a.len) == u64::from(b.header.position)
        };
        let mut bytes = Vec::new();
        // The start of a batch at or before the next write.
        let mut boundary = 0;
        for run in entries.chunk_by(is_adjacent) {
            let mut position = u64::from(run[0].header.position);
            for (index, entry) in run.iter().enumerate() {
                read_batches(journal, entry, &mut bytes)?;
                if bytes.len() >= WRITE_BYTES || index + 1 == run.len() {
                    if !self.fits(boundary, position, &bytes)? || !self.overwrite(position, &bytes)? {
                        return Ok(false);
                    }
                    position += bytes.len() as u64;
                    boundary = position;
                    bytes.clear();
                }
            }
        }
        Ok(true)
    }

    /// Returns `false` if the write fails because it covers a part of an unreadable block.
    fn overwrite(&self, position: u64, batches: &[u8]) -> Result<bool, StorageError> {
        let meets_unreadable = || {
            let end = self.file.metadata()?.len().min(position + batches.len() as u64);
            read::check_disk(&self.path)?;
            read::is_readable(&self.file, position.min(end).saturating_sub(1)..end)
                .map(|is_readable| !is_readable)
        };
        match disk::overwrite(&self.file, &self.path, batches, position) {
            Err(error) if error.is_unreadable() && meets_unreadable().unwrap_or(false) => Ok(false),
            written => written.map(|()| true),
        }
    }

    fn fits(&self, boundary: u64, position: u64, batches: &[u8]) -> Result<bool, StorageError> {
        let len = self
            .file
            .metadata()
            .map_err(StorageError::io("stat", &self.path))?
            .len();
        // The bytes before an entry are synced or in an earlier entry.
        if position.saturating_sub(len) > self.max_hole {
            return Ok(false);
        }
        let present = len.saturating_sub(position);
        let mut found = vec![0; present.min(batches.len() as u64) as usize];
        let is_readable = self.file.read_exact_at(&mut found, position).is_ok();
        if is_readable && found == batches {
            return Ok(true);
        }
        let mut at = 0;
        while let Ok(batch) = BatchHeader::parse(&batches[at..]) {
            if at == 0 && !self.continues(boundary, position, len, &batch) {
                return Ok(false);
            }
            let differs =
                at < found.len() && found.get(at..at + batch.size) != batches.get(at..at + batch.size);
            if differs
                && self
                    .valid_batch(position + at as u64, len)
                    .is_some_and(|old| Self::is_other_batch(&old, &batch))
            {
                return Ok(false);
            }
            at += batch.size;
        }
        Ok(true)
    }

    /// Whether `batch` can follow the batches between `from` and `position`. Damaged ones prove nothing.
    fn continues(&self, from: u64, position: u64, len: u64, batch: &BatchHeader) -> bool {
        let from = self
            .indexed_before(position, len)
            .map_or(from, |indexed| indexed.max(from));
        let mut scanner = BatchScanner::new(&self.file, from, len);
        let mut last = None;
        while scanner.position() < position {
            let Ok(Some((_, at))) = scanner.next_header() else {
                return true;
            };
            last = Some(at);
        }
        last.and_then(|at| self.valid_batch(at, len)).is_none_or(|last| {
            scanner.position() == position
                && last.next_offset() <= batch.base_offset
                && last.leader_epoch <= batch.leader_epoch
        })
    }

    /// The position of the last indexed batch before `position`, if that batch confirms its index entry.
    fn indexed_before(&self, position: u64, len: u64) -> Option<u64> {
        let path = self.path.with_extension(FileKind::OffsetIndex.extension());
        let is_before = |entry: &OffsetIndexEntry| u64::from(entry.position) < position.min(len);
        let entry = index::file::search(&path, Extent::AfterCrash, is_before)
            .ok()??
            .last?;
        let (last, indexed) = index::locate(self.base, entry);
        (self.valid_batch(indexed, len)?.last_offset() == last).then_some(indexed)
    }

    fn valid_batch(&self, position: u64, len: u64) -> Option<BatchHeader> {
        let (header, _) = BatchScanner::new(&self.file, position, len)
            .reading(0)
            .next_verified()
            .ok()??;
        Some(header)
    }

    /// Whether the valid batch `old` was written after the journal's `batch`, which has the same position.
    fn is_other_batch(old: &BatchHeader, batch: &BatchHeader) -> bool {
        // With the same CRC, only the header is torn or damaged. With the same offset and epoch, a power loss has brought
        // back an append that failed, unless compaction has removed some of the records.
        let is_compacted =
            old.record_count <= old.last_offset_delta && old.last_offset_delta == batch.last_offset_delta;
        old.crc != batch.crc
            && (old.base_offset > batch.base_offset || old.leader_epoch > batch.leader_epoch || is_compacted)
    }
}
