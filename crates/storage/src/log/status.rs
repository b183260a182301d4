//! Whether a log can be used. It may be closed or have failed, and its log directory may be full or have failed.

use std::sync::{
    Arc, OnceLock,
    atomic::{AtomicBool, Ordering},
};

use protocol::TopicId;

use super::{Log, LogWriterState, sync_failure::SyncFailure};
use crate::error::StorageError;
use crate::health::DirectoryHealth;
use crate::space::{FullDisk, SpaceLevel};
use crate::write_limit::WriteLimiter;

/// Each field is set at most once, so no reader needs a lock.
#[derive(Debug, Default)]
pub(super) struct LogStatus {
    failure: OnceLock<String>,
    closed: AtomicBool,
    /// The health of the log directory that holds this log. Unset for a log without a manager.
    home: OnceLock<Arc<DirectoryHealth>>,
    topic_id: OnceLock<TopicId>,
}

impl Log {
    /// Whether the log or its log directory has failed. A failed log rejects all operations until a restart recovers
    /// it. Not blocking.
    pub fn has_failed(&self) -> bool {
        self.status.failure.get().is_some() || self.directory_failure().is_some()
    }

    /// Links the log to its directory's health, so that a disk failure in either fails both. Call it only once.
    pub(crate) fn live_in(&self, home: Arc<DirectoryHealth>, topic_id: TopicId) {
        let first = self.status.home.set(home).is_ok() && self.status.topic_id.set(topic_id).is_ok();
        debug_assert!(first, "a log's parent directory never changes");
    }

    /// Returns the disk's free and reserved space if it is too full to accept produce requests. Internal writes that
    /// keep the cluster running are still accepted until the disk is even fuller.
    pub fn full_disk(&self) -> Option<FullDisk> {
        self.status.home.get()?.full()
    }

    /// Whether `bytes` more can be copied into this log from another replica or log directory, without coming close to
    /// the disk's reserve. Not blocking.
    pub fn fits_copy(&self, bytes: u64) -> bool {
        self.status.home.get().is_none_or(|home| home.fits_copy(bytes))
    }

    /// Counts bytes that are copied into this log as used, until the disk's free space is next measured. Not blocking.
    pub fn on_copied(&self, bytes: u64) {
        if let Some(home) = self.status.home.get() {
            home.on_copied(bytes);
        }
    }

    /// The bound on the unsynced bytes of the log's directory. `None` for a log without a manager. Not blocking.
    pub fn write_limiter(&self) -> Option<&Arc<WriteLimiter>> {
        Some(&self.status.home.get()?.write_limiter)
    }

    /// Rejects an append if the disk is so full that the remaining space is needed by operations that free space, such
    /// as retention.
    pub(super) fn check_room(&self) -> Result<(), StorageError> {
        match self.status.home.get() {
            Some(home) if home.room() == SpaceLevel::Exhausted => Err(StorageError::NoSpace {
                operation: "append to",
                path: self.dir(),
            }),
            _ => Ok(()),
        }
    }

    fn directory_failure(&self) -> Option<&str> {
        self.status.home.get()?.failure()
    }

    /// Reports an error to the log directory, because it may indicate a disk failure.
    pub(super) fn note_error(&self, error: &StorageError) {
        if let Some(home) = self.status.home.get() {
            home.note(error);
        }
    }

    /// The content of `partition.metadata`. `None` for a log without a manager.
    pub(super) fn topic_id(&self) -> Option<TopicId> {
        self.status.topic_id.get().copied()
    }

    pub(super) fn mark_closed(&self, _writer: &LogWriterState) {
        self.status.closed.store(true, Ordering::Release);
    }

    /// Whether the log was closed for shutdown or deletion. Not blocking.
    pub(crate) fn is_closed(&self) -> bool {
        self.status.closed.load(Ordering::Acquire)
    }

    /// Checks that the log is open. The caller holds the writer lock, so the log cannot be closed concurrently.
    pub(super) fn check_usable(&self, _held: &LogWriterState) -> Result<(), StorageError> {
        self.check_open()
    }

    pub(super) fn check_open(&self) -> Result<(), StorageError> {
        if self.is_closed() {
            return Err(StorageError::Closed { path: self.dir() });
        }
        self.check_failure()
    }

    pub(super) fn check_failure(&self) -> Result<(), StorageError> {
        match self
            .status
            .failure
            .get()
            .map(String::as_str)
            .or_else(|| self.directory_failure())
        {
            None => Ok(()),
            Some(reason) => Err(StorageError::Failed {
                path: self.dir(),
                reason: reason.to_owned(),
            }),
        }
    }

    /// Runs this log's part of a loop that serves all logs. A panic fails only this log, which may be half changed.
    pub(crate) fn contain_panic(&self, task: &'static str, work: impl FnOnce()) {
        if supervision::catch(task, supervision::Impact::Contained, work).is_err() {
            self.fail(&StorageError::Failed {
                path: self.dir(),
                reason: format!("its {task} has panicked"),
            });
        }
    }

    /// Marks the log as permanently failed and returns the resulting error.
    pub(super) fn fail(&self, error: &StorageError) -> StorageError {
        let path = self.dir();
        let reason = self.status.failure.get_or_init(|| {
            tracing::error!(log = %path.display(), %error, "log failed with a storage error; it stays closed until a broker restart recovers it");
            SyncFailure::note(&path, self.recovery_point());
            error.to_string()
        });
        self.forget_unsynced();
        self.freeze_journal(error);
        self.note_error(error);
        StorageError::Failed {
            path,
            reason: reason.clone(),
        }
    }
}
