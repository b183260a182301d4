//! Restores a segment from its open file, after something else has removed or replaced that file.

use std::{fs::File, io, os::unix::fs::MetadataExt, sync::Arc};

use protocol::Offset;

use super::Segment;
use crate::error::StorageError;
use crate::format::{DAMAGED_EXTENSION, FileKind, epochs::EpochCache};
use crate::fs::disk;
use crate::verify::{ScanItem, SegmentExpectations, VerifyingScanner};

/// How the file that now has a segment's name compares with the segment's open file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Replacement {
    /// It is missing, or the open file has all of its contents.
    Redundant,
    /// The open file is damaged, and the replacement has all of its intact batches and more.
    Better,
    /// It has other contents, which may be the last copy of something.
    Different,
}

/// Yields the intact batches of a file, and counts their bytes.
struct IntactBatches<'a> {
    scanner: VerifyingScanner<'a>,
    bytes: u64,
    has_damage: bool,
}

impl<'a> IntactBatches<'a> {
    fn new(scanner: VerifyingScanner<'a>) -> Self {
        Self {
            scanner,
            bytes: 0,
            has_damage: false,
        }
    }

    /// Moves to the next intact batch, and returns its base offset.
    fn advance(&mut self) -> io::Result<Option<Offset>> {
        loop {
            match self.scanner.next_item()? {
                Some(ScanItem::Batch(header, _)) => {
                    self.bytes += self.scanner.batch().len() as u64;
                    return Ok(Some(header.base_offset));
                }
                Some(ScanItem::Damage(_)) => self.has_damage = true,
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
    pub(crate) fn compare_replacement(
        &self,
        open: &File,
        end: Offset,
        epochs: EpochCache,
    ) -> Result<Replacement, StorageError> {
        let stored = match File::open(self.path(FileKind::Log)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Replacement::Redundant),
            stored => stored.map_err(|error| self.read_error(error))?,
        };
        let stored_len = stored.metadata().map_err(|error| self.read_error(error))?.len();
        let mut ours = IntactBatches::new(self.scanner(open, Some(end), epochs.clone())?);
        let expected = SegmentExpectations {
            end: Some(end),
            epochs,
            ..self.expectations()
        };
        let mut theirs = IntactBatches::new(VerifyingScanner::new(&stored, stored_len, expected));
        let common = ours
            .common_bytes(&mut theirs)
            .map_err(|error| self.read_error(error))?;
        let is_damaged = ours.has_damage || self.files.damage.first_in(self.base..end).is_some();
        Ok(if common == stored_len {
            Replacement::Redundant
        } else if is_damaged && common == ours.bytes && theirs.bytes > common {
            Replacement::Better
        } else {
            Replacement::Different
        })
    }

    /// Durably gives the file at the segment's path a second name, so that it outlives a restore.
    pub(crate) fn keep_replacement(&self) -> Result<(), StorageError> {
        let path = self.path(FileKind::Log);
        let inode = path.metadata().map_err(StorageError::io("stat", &path))?.ino();
        let kept = path.with_extension(format!("{inode}.{DAMAGED_EXTENSION}"));
        // A file that was copied here by hand may not be synced.
        disk::sync_data(&disk::open(&path)?, &path)?;
        if !kept.metadata().is_ok_and(|kept| kept.ino() == inode) {
            disk::hard_link(&path, &kept)?;
        }
        tracing::warn!(file = %kept.display(), "kept a replacement that does not match the segment; delete it if it is not needed");
        disk::sync_dir(&self.files.dir())
    }

    /// Writes the segment's file again from [`Self::unnamed_open_file`]. The caller keeps appends out.
    pub(crate) fn restore_from(&self, open: &File) -> Result<(), StorageError> {
        let copy = self.copy_prefix(open, self.stored_size()?)?;
        let mut hold = self.hold.lock();
        disk::rename(&copy.path, &self.path(FileKind::Log))?;
        self.file.put(&copy.file);
        hold.version += 1;
        drop(hold);
        disk::sync_dir(&self.files.dir())
    }
}
