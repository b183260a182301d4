//! Restores a segment from its open file, after something else has removed or replaced that file, and notices if it was cut.

use std::{
    fs::{File, Metadata},
    io,
    os::unix::fs::MetadataExt,
    path::PathBuf,
    sync::{Arc, atomic::Ordering},
};

use protocol::Offset;

use super::Segment;
use crate::error::StorageError;
use crate::first_batches::BatchOrigin;
use crate::format::{DAMAGED_EXTENSION, FileKind, epochs::EpochCache};
use crate::fs::disk;
use crate::verify::{ScanItem, SegmentDamage, SegmentExpectations, VerifyingScanner};

/// How the file that now has a segment's name compares with the segment's open file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Replacement {
    /// The open file has all of its contents.
    Redundant(FileVersion),
    /// The open file is damaged, and the replacement has all of its intact batches and more.
    Better,
    /// It is missing, is unreadable or has other contents, which may be the last copy of something.
    Different,
}

/// Identifies a file that was compared, so that one that is still being copied or has arrived since is not taken for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FileVersion {
    inode: u64,
    len: u64,
    changed: (i64, i64),
}

impl FileVersion {
    fn of(metadata: &Metadata) -> Self {
        Self {
            inode: metadata.ino(),
            len: metadata.len(),
            changed: (metadata.ctime(), metadata.ctime_nsec()),
        }
    }
}

/// Yields the intact batches of a file, and counts their bytes.
struct IntactBatches<'a> {
    scanner: VerifyingScanner<'a>,
    bytes: u64,
}

impl<'a> IntactBatches<'a> {
    fn new(scanner: VerifyingScanner<'a>) -> Self {
        Self { scanner, bytes: 0 }
    }

    /// Moves to the next intact batch, and returns its base offset.
    fn advance(&mut self) -> io::Result<Option<Offset>> {
        loop {
            match self.scanner.next_item()? {
                Some(ScanItem::Batch(header, _)) => {
                    self.bytes += self.scanner.batch().len() as u64;
                    return Ok(Some(header.base_offset));
                }
                Some(ScanItem::Damage(_)) => {}
                None => return Ok(None),
            }
        }
    }

    /// Reads both files to their ends, and returns the size of the batches that are in both.
    fn common_bytes(&mut self, other: &mut Self) -> io::Result<u64> {
        let (mut common, mut theirs) = (0, other.advance()?);
        while let Some(ours) = self.advance()? {
            while theirs.is_some_and(|theirs| theirs < ours) {
                theirs = other.advance()?;
            }
            if theirs == Some(ours) && self.scanner.batch() == other.scanner.batch() {
                common += self.scanner.batch().len() as u64;
            }
        }
        while theirs.is_some() {
            theirs = other.advance()?;
        }
        Ok(common)
    }
}

impl Segment {
    /// The segment's open file, if it is complete but no longer has the segment's name.
    pub(crate) fn unnamed_open_file(&self) -> Option<Arc<File>> {
        let (open, size) = (self.file_if_open()?, self.stored_size().ok()?);
        let (metadata, stored) = (open.metadata().ok()?, self.path(FileKind::Log).metadata());
        let has_name = stored.is_ok_and(|stored| stored.ino() == metadata.ino());
        (!has_name && metadata.len() >= size).then_some(open)
    }

    /// Compares the batches below `end` in the file at the segment's path with those in `open`.
    pub(crate) fn compare_replacement(&self, open: &File, end: Offset, epochs: &EpochCache) -> Replacement {
        let compare = || {
            let size = self.stored_size().map_err(io::Error::other)?;
            let stored = File::open(self.path(FileKind::Log))?;
            let version = FileVersion::of(&stored.metadata()?);
            let scanner = |file, len| {
                let expected = SegmentExpectations {
                    end: Some(end),
                    epochs: epochs.clone(),
                    ..self.expectations()
                };
                VerifyingScanner::new(file, len, expected)
            };
            let mut ours = IntactBatches::new(scanner(open, size));
            let mut theirs = IntactBatches::new(scanner(&stored, version.len));
            let common = ours.common_bytes(&mut theirs)?;
            if common == version.len {
                return io::Result::Ok(Replacement::Redundant(version));
            }
            // An empty file stands in for a missing one, and has no batch in common with any.
            let first_batch = self.first_batch_from(&stored, BatchOrigin::ThisLog);
            let is_same_log = common > 0 || size == 0 || first_batch.is_some();
            if !is_same_log || common < ours.bytes || theirs.bytes == common {
                return Ok(Replacement::Different);
            }
            // A copy from before a compaction has more batches too, but does not match the segment's layout.
            let old = scanner(open, size).all_damage(self.compacted_layout())?;
            let new = scanner(&stored, version.len).all_damage(self.compacted_layout())?;
            let is_old = |new: &SegmentDamage| {
                old.iter()
                    .any(|old| old.offsets.start <= new.offsets.start && new.offsets.end <= old.offsets.end)
            };
            let is_better = !old.is_empty() && new.iter().all(is_old);
            Ok(if is_better {
                Replacement::Better
            } else {
                Replacement::Different
            })
        };
        compare().unwrap_or(Replacement::Different)
    }

    /// Writes the segment's file again from [`Self::unnamed_open_file`]. A file that has its name is kept under another
    /// one, unless it is redundant. The caller keeps appends out.
    pub(crate) fn restore_from(&self, open: &File, replacement: Replacement) -> Result<(), StorageError> {
        let copy = self.copy_prefix(open, self.stored_size()?)?;
        let path = self.path(FileKind::Log);
        let mut hold = self.hold.lock();
        match path.metadata().map_err(StorageError::io("stat", &path)) {
            Ok(stored) if replacement != Replacement::Redundant(FileVersion::of(&stored)) => {
                let kept = self.rename_to_damaged()?;
                tracing::warn!(file = %kept.display(), "renamed a file that had replaced the segment; it may have records that the segment lacks");
            }
            Err(error) if !error.is_not_found() => return Err(error),
            _ => {}
        }
        disk::rename(&copy.path, &path)?;
        self.file.put(&copy.file);
        hold.version += 1;
        drop(hold);
        disk::sync_dir(&self.files.dir())
    }

    /// Renames the file at the segment's path to `OFFSET.INODE.damaged`, which no other file has, and returns that path.
    pub(crate) fn rename_to_damaged(&self) -> Result<PathBuf, StorageError> {
        let path = self.path(FileKind::Log);
        let inode = path.metadata().map_err(StorageError::io("stat", &path))?.ino();
        let kept = path.with_extension(format!("{inode}.{DAMAGED_EXTENSION}"));
        disk::rename(&path, &kept)?;
        Ok(kept)
    }

    /// Notes if something else has cut `file` below `len`. Call it before the file is written or resized at `len`.
    pub(crate) fn check_length(&self, file: &File, len: u64) {
        if file.metadata().is_ok_and(|metadata| metadata.len() < len) {
            self.has_hole.store(true, Ordering::Release);
        }
    }

    /// Whether [`Self::check_length`] has found the file too short.
    pub(crate) fn has_hole(&self) -> bool {
        self.has_hole.load(Ordering::Acquire)
    }
}
