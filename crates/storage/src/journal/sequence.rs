//! The file that records the last group which may have been acknowledged.
//!
//! Recovery takes an invalid last group for a torn write, and cannot see that a journal file is an older copy. Either
//! would lose records unnoticed if the process was killed before it had written them to their segments. This file is
//! written after each group's sync, and no group waits for a sync of it. So it is exact after a crash of the process,
//! and is a lower bound after a power loss. It holds the sequence as a big-endian `u64`, followed by its complement.

use std::fs::File;
use std::io::{IoSlice, Read};
use std::path::{Path, PathBuf};

use super::format::JournalId;
use crate::error::StorageError;
use crate::fs::disk;

/// A journal's sequence file. It is created before the marker of unsynced writes, so a startup can tell that it is missing.
#[derive(Debug)]
pub(super) struct SequenceFile {
    path: PathBuf,
    file: Option<File>,
}

impl SequenceFile {
    pub(super) fn new(dir: &Path, journal: JournalId) -> Self {
        Self {
            path: dir.join(journal.sequence_file_name()),
            file: None,
        }
    }

    /// Creates the file, with a sequence below every group's.
    pub(super) fn create(&mut self) -> Result<(), StorageError> {
        self.file = Some(disk::create(&self.path)?);
        self.write(0)
    }

    /// Records that the group with this sequence is synced.
    pub(super) fn write(&mut self, sequence: u64) -> Result<(), StorageError> {
        let file = self
            .file
            .take()
            .map_or_else(|| disk::open_for_write(&self.path), Ok)?;
        let bytes = (u128::from(sequence) << 64 | u128::from(!sequence)).to_be_bytes();
        disk::write_at(self.file.insert(file), &self.path, &mut [IoSlice::new(&bytes)], 0)
    }

    /// The recorded sequence, unless the file is missing or damaged.
    pub(super) fn read(&self) -> Option<u64> {
        let mut bytes = [0; 16];
        File::open(&self.path).ok()?.read_exact(&mut bytes).ok()?;
        let both = u128::from_be_bytes(bytes);
        Some((both >> 64) as u64).filter(|sequence| !sequence == both as u64)
    }
}
