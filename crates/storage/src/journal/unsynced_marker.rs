//! The marker which records that segments may lack a journal's records, and which tokens no longer matter.
//!
//! It exists from the journal's first file until its replay or a clean shutdown. Byte N is 1 once the token with serial
//! number N has been released, because its log was synced or deleted. Recovery can then tell such a token from one that
//! was lost. These bytes are never synced, so they are complete only if the page cache has survived.

use std::io::IoSlice;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use super::format::{JournalId, JournalToken};
use crate::error::StorageError;
use crate::fs::disk;

const RELEASED: [u8; 1] = [1];

fn path(dir: &Path, journal: JournalId) -> PathBuf {
    dir.join(journal.unsynced_marker_name())
}

pub(super) fn exists(dir: &Path, journal: JournalId) -> bool {
    path(dir, journal).exists()
}

/// Creates the marker unless it exists, without syncing the directory.
pub(super) fn create(dir: &Path, journal: JournalId) -> Result<(), StorageError> {
    if !exists(dir, journal) {
        disk::create(&path(dir, journal))?;
    }
    Ok(())
}

/// Removes the marker without syncing the directory.
pub(super) fn remove(dir: &Path, journal: JournalId) -> Result<(), StorageError> {
    disk::remove(&path(dir, journal))
}

/// Records that no entry with this token needs a replay.
pub(super) fn release(dir: &Path, token: JournalToken) -> Result<(), StorageError> {
    let path = path(dir, token.journal());
    let file = disk::open_for_write(&path)?;
    disk::write_at(
        &file,
        &path,
        &mut [IoSlice::new(&RELEASED)],
        token.serial().into(),
    )
}

/// Whether the token is known to have been released.
pub(super) fn is_released(dir: &Path, token: JournalToken) -> bool {
    let mut byte = [0];
    disk::open(&path(dir, token.journal()))
        .is_ok_and(|file| file.read_exact_at(&mut byte, token.serial().into()).is_ok() && byte == RELEASED)
}
