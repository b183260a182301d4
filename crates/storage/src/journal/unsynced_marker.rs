//! The marker which records that segments may lack a journal's records, and which tokens still matter.
//!
//! It exists from the journal's first file until its replay or a clean shutdown. Byte N holds the [`TokenState`] of the
//! token with serial number N, so recovery can tell a lost token from one that was released. These bytes are never synced,
//! so they are complete only if the page cache has survived.

use std::io::IoSlice;
use std::path::{Path, PathBuf};

use super::format::{JournalId, JournalToken};
use crate::error::StorageError;
use crate::fs::disk;

/// What has become of a token.
#[derive(Clone, Copy, Debug)]
pub(super) enum TokenState {
    /// A log has it. Writing this allocates the byte, so that the release also succeeds on a full disk.
    Issued = 1,
    /// Its log was synced or deleted, so its entries need no replay.
    Released = 2,
}

/// The states of one journal's tokens.
#[derive(Debug)]
pub(super) struct TokenStates {
    journal: JournalId,
    bytes: Vec<u8>,
}

impl TokenStates {
    /// In a marker that cannot be read, no token counts as released.
    pub(super) fn read(dir: &Path, journal: JournalId) -> Self {
        let bytes = std::fs::read(path(dir, journal)).unwrap_or_default();
        Self { journal, bytes }
    }

    pub(super) fn is_released(&self, token: JournalToken) -> bool {
        self.bytes.get(token.serial() as usize) == Some(&(TokenState::Released as u8))
    }

    /// The tokens that were issued and not released.
    pub(super) fn in_use(&self) -> impl Iterator<Item = JournalToken> {
        (0..=u32::MAX)
            .zip(&self.bytes)
            .filter(|&(_, &state)| state == TokenState::Issued as u8)
            .map(|(serial, _)| self.journal.token(serial))
    }
}

fn path(dir: &Path, journal: JournalId) -> PathBuf {
    dir.join(journal.unsynced_marker_name())
}

pub(super) fn exists(dir: &Path, journal: JournalId) -> bool {
    path(dir, journal).exists()
}

/// Creates the marker without syncing the directory.
pub(super) fn create(dir: &Path, journal: JournalId) -> Result<(), StorageError> {
    disk::create(&path(dir, journal)).map(drop)
}

/// Removes the marker without syncing the directory.
pub(super) fn remove(dir: &Path, journal: JournalId) -> Result<(), StorageError> {
    disk::remove(&path(dir, journal))
}

/// Stores a token's state. Fails if the marker does not exist.
pub(super) fn record(dir: &Path, token: JournalToken, state: TokenState) -> Result<(), StorageError> {
    let path = path(dir, token.journal());
    let file = disk::open_for_write(&path)?;
    disk::write_at(
        &file,
        &path,
        &mut [IoSlice::new(&[state as u8])],
        token.serial().into(),
    )
}
