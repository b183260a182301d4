//! The health of a log directory. A directory that fails stays offline until the next startup, which recovers it from
//! disk.

use std::{
    fmt,
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
};

use parking_lot::Mutex;

use crate::{
    DiskProbe,
    error::StorageError,
    fs::volume::Volume,
    manager::DirectorySpace,
    space::{FreeSpaceMonitor, FullDisk, SpaceLevel},
    write_limit::WriteLimiter,
};

/// A callback for when a directory goes offline or its disk space level changes. It runs on the thread that detected
/// the change, possibly with locks held, so it must be quick and must not block.
type LogDirHealthChangeCallback = Box<dyn Fn() + Send + Sync>;

/// Notifies a listener of changes in a directory's state. All directories of a broker share one.
#[derive(Default)]
pub(crate) struct LogDirHealthChangeNotifier(OnceLock<LogDirHealthChangeCallback>);

impl fmt::Debug for LogDirHealthChangeNotifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LogDirHealthChangeNotifier")
    }
}

impl LogDirHealthChangeNotifier {
    /// Sets the listener. Only the first one is kept.
    pub(crate) fn set(&self, listener: LogDirHealthChangeCallback) {
        // A second listener is a caller's bug, and is ignored.
        let _ = self.0.set(listener);
    }

    fn ring(&self) {
        if let Some(listener) = self.0.get() {
            listener();
        }
    }
}

/// The health of one log directory, known to its manager and to every log in it.
#[derive(Debug)]
pub(crate) struct DirectoryHealth {
    path: PathBuf,
    failure: OnceLock<String>,
    space: FreeSpaceMonitor,
    pub(crate) write_limiter: Arc<WriteLimiter>,
    /// `None` once the directory is offline.
    probe: Mutex<Option<DiskProbe>>,
    notifier: Arc<LogDirHealthChangeNotifier>,
}

impl DirectoryHealth {
    pub(crate) fn new(path: &Path, notifier: Arc<LogDirHealthChangeNotifier>) -> Self {
        Self {
            path: path.to_owned(),
            failure: OnceLock::new(),
            space: FreeSpaceMonitor::default(),
            write_limiter: Arc::new(WriteLimiter::new(Volume::register(path))),
            probe: Mutex::new(Some(DiskProbe::register(path, &[]))),
            notifier,
        }
    }

    /// Why the directory is offline, if it is.
    pub(crate) fn failure(&self) -> Option<&str> {
        self.failure.get().map(String::as_str)
    }

    /// Takes the directory offline. Only the first reason counts.
    pub(crate) fn fail(&self, reason: &dyn fmt::Display) {
        let mut first = false;
        self.failure.get_or_init(|| {
            first = true;
            reason.to_string()
        });
        if first {
            *self.probe.lock() = None;
            tracing::error!(
                dir = %self.path.display(), %reason,
                "log directory is offline; the broker does not use it again until a restart"
            );
            self.notifier.ring();
        }
    }

    /// How full the log directory's disk is, which determines the writes that it accepts.
    pub(crate) fn room(&self) -> SpaceLevel {
        self.space.room()
    }

    /// Returns the disk's free and reserved space if it is too full to accept produce requests.
    pub(crate) fn full(&self) -> Option<FullDisk> {
        self.space.full(&self.path)
    }

    /// The size of the disk at the last check.
    pub(crate) fn total_bytes(&self) -> Option<u64> {
        self.space.total_bytes()
    }

    /// The number of bytes that can be copied to this directory without using its reserved disk space.
    pub(crate) fn spare_bytes(&self) -> u64 {
        self.space.spare_bytes()
    }

    /// Whether a copy may write `bytes` more, and still stay clear of the reserve.
    pub(crate) fn fits_copy(&self, bytes: u64) -> bool {
        self.space.fits_copy(bytes)
    }

    /// Counts copied bytes as used until the next measurement.
    pub(crate) fn on_copied(&self, bytes: u64) {
        if self.space.on_copied(bytes) {
            self.report_space();
        }
    }

    /// Sets the disk reserve: the free bytes below which produce requests are rejected. `None` derives it from the size
    /// of the disk.
    pub(crate) fn set_reserve(&self, reserve: Option<u64>) {
        if self.space.set_reserve(reserve) {
            self.report_space();
        }
    }

    /// Records the latest measurement of free space.
    pub(crate) fn found_space(&self, found: DirectorySpace) {
        if self.space.found(found) {
            self.report_space();
        }
    }

    fn report_space(&self) {
        match self.full() {
            Some(full) if self.room() == SpaceLevel::Exhausted => {
                tracing::error!(%full, "the disk is full; all appends are rejected");
            }
            Some(full) => {
                tracing::warn!(%full, "the disk is nearly full; produce requests are rejected, or partition \
                    leadership moves to other brokers");
            }
            None => tracing::info!(dir = %self.path.display(), "the disk has free space again"),
        }
        self.notifier.ring();
    }

    /// Takes the directory offline if `error` indicates a disk failure.
    pub(crate) fn note(&self, error: &StorageError) {
        if error.is_failing_disk() {
            self.fail(error);
        }
    }
}
