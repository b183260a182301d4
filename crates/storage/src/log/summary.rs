//! Keeps a log's [`LogSummary`] current.

use protocol::Offset;
use protocol::checksum::crc32c;

use super::Log;
use crate::error::StorageError;
use crate::format::EPOCH_CHECKPOINT_FILE;
use crate::format::log_summary::{LogSummary, StoredEpochs};
use crate::fs::disk;

impl Log {
    /// Durably records that gaps up to `offset` are explained. Call it before such a gap is written.
    pub(super) fn allow_gaps_below(&self, offset: Offset) -> Result<(), StorageError> {
        let mut summary = self.summary.lock();
        if summary.gaps_below.is_some_and(|stored| stored < offset) {
            let raised = LogSummary {
                gaps_below: Some(offset),
                ..*summary
            };
            raised.write_durably(&self.files.dir())?;
            *summary = raised;
        }
        self.files.set_gaps_below(offset.max(self.files.gaps_below()));
        Ok(())
    }

    /// Durably replaces the `leader-epoch-checkpoint` with `text`. The caller holds the flush lock.
    pub(super) fn write_epochs(&self, text: &str) -> Result<(), StorageError> {
        disk::replace_durably(&self.files.dir().join(EPOCH_CHECKPOINT_FILE), text.as_bytes())?;
        if self.is_alone {
            return Ok(());
        }
        let mut summary = self.summary.lock();
        summary.epochs_crc = crc32c(text.as_bytes());
        summary.gaps_below.get_or_insert_with(|| self.files.gaps_below());
        if let Err(error) = summary.write(&self.files.dir()) {
            tracing::debug!(log = %self.dir().display(), %error, "cannot write the log-summary file");
        }
        Ok(())
    }

    /// Writes the `leader-epoch-checkpoint` and the summary again if they differ from what was written last.
    pub(super) fn restore_epoch_files(&self) -> Result<(), StorageError> {
        let stored = StoredEpochs::load(&self.files.dir())?;
        if self.latest_epoch().is_some() && stored.summary != Some(*self.summary.lock()) {
            self.writer.lock().epochs_dirty = true;
            self.flush()?;
        }
        Ok(())
    }
}
