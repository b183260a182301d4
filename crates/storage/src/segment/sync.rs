//! Syncs a segment whose file may have been closed while it had unsynced bytes.
//!
//! Linux reports a failed write-back to the next fdatasync, also through a descriptor that was opened later. But it
//! keeps the error in the cached inode, which it may drop once no descriptor is open. The inode's pages are dropped with
//! it, so a later read returns what the disk really has. If the file was closed since its last sync, a sync therefore
//! reads the bytes back and verifies their checksums. Either the fdatasync or that check finds a lost write.

use std::fs::File;
use std::io;
use std::ops::Range;

use super::{Segment, SegmentId};
use crate::error::StorageError;
use crate::format::FileKind;
use crate::fs::disk;
use crate::scan::{BatchScanner, ScanError};

/// What the syncs of a segment have covered so far.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SyncProgress {
    /// The position below which the batches are on the disk. A batch starts there.
    synced: u64,
    /// How often the file had been closed when the last successful sync began.
    closes: u64,
    truncations: u64,
}

impl SyncProgress {
    /// The state of a file whose first `size` bytes this process did not write.
    pub(super) fn new(size: u64) -> Self {
        Self {
            synced: size,
            ..Self::default()
        }
    }

    pub(super) fn truncate(&mut self, size: u64) {
        self.synced = self.synced.min(size);
        self.truncations += 1;
    }
}

/// The end of a segment before a sync of its whole file system.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SegmentSyncPoint {
    segment: SegmentId,
    size: u64,
    truncations: u64,
}

impl Segment {
    /// The segment's current end, for [`Self::note_synced`]. Not blocking.
    pub(crate) fn sync_point(&self) -> SegmentSyncPoint {
        let progress = self.sync_progress.lock();
        SegmentSyncPoint {
            segment: self.id,
            size: self.size(),
            truncations: progress.truncations,
        }
    }

    /// Records that the bytes before `point` need not be read back. `syncfs` reports the write-back errors of closed
    /// files too. A point of another segment, or from before a truncation, is ignored. Not blocking.
    pub(crate) fn note_synced(&self, point: SegmentSyncPoint) {
        let mut progress = self.sync_progress.lock();
        if (point.segment, point.truncations) == (self.id, progress.truncations) {
            progress.synced = progress.synced.max(point.size);
            self.write_buffer.note_synced(point.size);
        }
    }

    /// The bytes that the next sync stores. Not blocking.
    pub(crate) fn unsynced_bytes(&self) -> u64 {
        self.size().saturating_sub(self.sync_progress.lock().synced)
    }

    /// Makes the segment's batches durable. A segment that has been removed needs no sync.
    pub(crate) fn sync_data(&self) -> Result<(), StorageError> {
        let file = match self.file() {
            Err(_) if self.has_given_up_names() => return Ok(()),
            opened => opened?,
        };
        // Read the count before the size: every byte that was written before one of these closes is then checked.
        let closes = self.file.closes();
        let (before, size) = {
            let progress = self.sync_progress.lock();
            (*progress, self.size())
        };
        self.write_buffered()?;
        let path = self.path(FileKind::Log);
        let bytes = size.saturating_sub(before.synced);
        crate::fs::volume::measure_sync(&path, bytes, || disk::sync_data(&file, &path))?;
        let checked = if closes == before.closes {
            Ok(())
        } else {
            self.read_back(&file, before.synced..size)
        };
        let mut progress = self.sync_progress.lock();
        // A truncation syncs and checks the bytes that remain.
        if progress.truncations != before.truncations || self.has_given_up_names() {
            return Ok(());
        }
        checked?;
        progress.synced = progress.synced.max(size);
        self.write_buffer.note_synced(size);
        progress.closes = progress.closes.max(closes);
        Ok(())
    }

    /// Verifies the batches in `range`. Damage is reported as a failed sync.
    fn read_back(&self, file: &File, range: Range<u64>) -> Result<(), StorageError> {
        let mut scanner = BatchScanner::new(file, range.start, range.end.max(range.start));
        let mut next_offset = self.base;
        let cause = loop {
            match scanner.next_verified() {
                Ok(None) => return Ok(()),
                // The checksum does not cover the base offset.
                Ok(Some((header, _))) if header.base_offset >= next_offset => {
                    next_offset = header.next_offset();
                }
                Ok(Some((header, _))) => break format!("offset {} is out of order", header.base_offset),
                Err(ScanError::Damage(damage)) => break damage.to_string(),
                Err(ScanError::Io(error)) => break error.to_string(),
            }
        };
        let position = scanner.position();
        let lost = format!("a write near position {position} did not reach the disk: {cause}");
        Err(StorageError::io("sync", &self.path(FileKind::Log))(
            io::Error::other(lost),
        ))
    }
}
