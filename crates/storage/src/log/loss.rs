//! The data-loss marker: a file in the log's directory that records that durable records were lost.
//!
//! It is written before recovery truncates or discards any evidence, so a crash cannot hide the loss. It stays until
//! the controller has been notified, because a replica that lost records must not be treated as complete.

use std::{
    path::Path,
    sync::atomic::{AtomicBool, Ordering},
};

use protocol::Offset;

use super::Log;
use crate::error::StorageError;
use crate::format::LOSS_FILE;
use crate::fs::disk;

/// Writes the marker file which records that recovery found durable records missing from the log in `dir`.
pub(crate) fn note(dir: &Path) -> Result<(), StorageError> {
    disk::replace_durably(&dir.join(LOSS_FILE), b"records are gone that were on the disk\n")
}

/// The log end offset with which a log was opened, and whether records were missing then.
#[derive(Debug)]
pub(super) struct RecoveredEnd {
    end: Offset,
    has_loss_marker: AtomicBool,
}

impl RecoveredEnd {
    pub(super) fn new(end: Offset, has_loss_marker: bool) -> Self {
        Self {
            end,
            has_loss_marker: has_loss_marker.into(),
        }
    }
}

impl Log {
    /// Whether the log still ends with a batch of an earlier run. Not blocking.
    pub fn ends_as_opened(&self) -> bool {
        self.recovered.end == self.log_end_offset()
    }

    /// Removes the data-loss marker file once the loss in [`RecoveryReport::lost`](crate::RecoveryReport::lost) has
    /// been reported to the controller, so that the next open does not report it again.
    pub fn forget_loss(&self) -> Result<(), StorageError> {
        if !self.recovered.has_loss_marker.load(Ordering::Acquire) {
            return Ok(());
        }
        let dir = self.files.dir();
        disk::remove(&dir.join(LOSS_FILE))?;
        disk::sync_dir(&dir)?;
        self.recovered.has_loss_marker.store(false, Ordering::Release);
        Ok(())
    }
}
