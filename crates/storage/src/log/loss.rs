//! The data-loss marker: a file in the log's directory that records that durable records were lost.
//!
//! It is written before recovery truncates or discards any evidence, so a crash cannot hide the loss. It stays until
//! the controller has been notified, because a replica that lost records must not be treated as complete.

use std::{path::Path, sync::atomic::Ordering};

use super::Log;
use crate::error::StorageError;
use crate::format::LOSS_FILE;
use crate::fs::disk;

/// Writes the marker file which records that recovery found durable records missing from the log in `dir`.
pub(crate) fn note(dir: &Path) -> Result<(), StorageError> {
    disk::replace_durably(&dir.join(LOSS_FILE), b"records are gone that were on the disk\n")
}

/// Whether the log in `dir` has the marker file which records that recovery found durable records missing.
pub(super) fn is_noted(dir: &Path) -> Result<bool, StorageError> {
    let path = dir.join(LOSS_FILE);
    path.try_exists().map_err(StorageError::io("look for", &path))
}

impl Log {
    /// Whether the log still ends with a batch of an earlier run. Not blocking.
    pub fn ends_as_opened(&self) -> bool {
        self.opened_at == self.log_end_offset()
    }

    /// Removes the data-loss marker file once the loss in [`RecoveryReport::lost`](crate::RecoveryReport::lost) has
    /// been reported to the controller, so that the next open does not report it again.
    pub fn forget_loss(&self) -> Result<(), StorageError> {
        if !self.lost.load(Ordering::Acquire) {
            return Ok(());
        }
        let dir = self.files.dir();
        disk::remove(&dir.join(LOSS_FILE))?;
        disk::sync_dir(&dir)?;
        self.lost.store(false, Ordering::Release);
        Ok(())
    }
}
