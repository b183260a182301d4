//! The thread that removes deleted partitions and segments from the disk. That may take minutes, for which checkpoints and
//! due flushes must not wait.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::{Path, PathBuf},
    sync::{Arc, Weak},
    time::{Duration, Instant},
};

use parking_lot::Mutex;

use super::{
    LogManager,
    background::{BackgroundThread, BackgroundThreadWakeSignal},
};
use crate::fs::disk;
use crate::gradual_removal;
use crate::{StorageError, log::Log};

/// The shortest delay before a failed removal is repeated.
const MIN_RETRY_DELAY: Duration = Duration::from_secs(1);

/// Syncs a log directory before files are removed from a renamed directory in it. Otherwise a power loss could give that
/// directory its old name back, but not its files. A full disk is no error, because the removal is what frees it.
pub(super) fn sync_names(log_dir: &Path) -> Result<(), StorageError> {
    match disk::sync_dir(log_dir) {
        Err(StorageError::NoSpace { .. }) => Ok(()),
        synced => synced,
    }
}

/// How long the removal thread sleeps when it has no work. New work wakes it earlier.
const REST: Duration = Duration::from_secs(3600);

/// The background thread that removes deleted partition directories and segment files, and its work queues.
#[derive(Debug, Default)]
pub(super) struct DirectoryRemover {
    pub(super) thread: BackgroundThread,
    directories: Mutex<Vec<ScheduledRemoval>>,
    /// Logs with deleted segments whose delay may have passed.
    logs: Mutex<Vec<Weak<Log>>>,
}

/// A renamed directory that is scheduled for removal.
#[derive(Debug)]
struct ScheduledRemoval {
    path: PathBuf,
    due: Instant,
    /// The log that was stored in the directory, if known. Other threads may still be reading it.
    log: Option<Weak<Log>>,
    /// An attempt has failed, so the next one waits even if the disk is full.
    is_retry: bool,
}

impl DirectoryRemover {
    /// Replaces the list of logs to check for deleted segments.
    pub(super) fn look_at(&self, logs: Vec<Weak<Log>>) {
        if !logs.is_empty() {
            *self.logs.lock() = logs;
            self.thread.wake();
        }
    }

    fn schedule(&self, removal: ScheduledRemoval) {
        self.directories.lock().push(removal);
        self.thread.wake();
    }

    fn next_due(&self) -> Instant {
        let next = self.directories.lock().iter().map(|removal| removal.due).min();
        next.unwrap_or_else(|| Instant::now() + REST)
    }
}

/// Removes directories as they become due, until the manager is closed or dropped.
pub(super) fn run(manager: &Weak<LogManager>, signal: &BackgroundThreadWakeSignal) {
    while let Some(manager) = manager.upgrade() {
        let logs = std::mem::take(&mut *manager.remover.logs.lock());
        for log in logs
            .iter()
            .filter_map(Weak::upgrade)
            .take_while(|_| !manager.is_closed())
        {
            log.remove_deleted();
        }
        manager.remove_due(Instant::now());
        let next = manager.remover.next_due();
        // The wait must not keep the manager alive.
        drop(manager);
        if !signal.wait(next) {
            return;
        }
    }
}

impl LogManager {
    pub(super) fn schedule_removal(&self, path: PathBuf, due: Instant) {
        self.remover.schedule(ScheduledRemoval {
            path,
            due,
            log: None,
            is_retry: false,
        });
    }

    /// Schedules the removal of a renamed log directory after its `file.delete.delay.ms`.
    pub(super) fn schedule_removal_of(&self, log: &Arc<Log>) {
        self.remover.schedule(ScheduledRemoval {
            path: log.dir(),
            due: Instant::now() + log.config().file_delete_delay,
            log: Some(Arc::downgrade(log)),
            is_retry: false,
        });
    }

    /// Skips the removal delay of deleted partitions on full disks, because producers are waiting for the space.
    pub(super) fn expedite_removals(&self, now: Instant) {
        for home in self
            .directories
            .iter()
            .filter(|home| home.health().full().is_some())
        {
            let mut removals = self.remover.directories.lock();
            let mut expedited = false;
            for removal in removals.iter_mut() {
                if !removal.is_retry && removal.due > now && removal.path.starts_with(home.path()) {
                    removal.due = now;
                    expedited = true;
                }
            }
            drop(removals);
            if expedited {
                self.remover.thread.wake();
            }
        }
    }

    /// Removes the directories that are due at `now`, and reschedules those that fail. The next startup finds any that
    /// remain at shutdown.
    pub(super) fn remove_due(&self, now: Instant) {
        let due: Vec<ScheduledRemoval> = {
            let mut removals = self.remover.directories.lock();
            removals.extract_if(.., |removal| removal.due <= now).collect()
        };
        if !due.is_empty() {
            self.forget_given_up();
        }
        let parents: BTreeSet<_> = due.iter().filter_map(|removal| removal.path.parent()).collect();
        let unsynced: BTreeMap<_, _> = parents
            .into_iter()
            .filter_map(|parent| Some((parent.to_owned(), sync_names(parent).err()?)))
            .collect();
        for removal in due {
            let removed = match removal.path.parent().and_then(|parent| unsynced.get(parent)) {
                Some(error) if removal.path.exists() => Err(io::Error::other(error.to_string())),
                _ => {
                    self.remove_files_gradually(&removal);
                    if self.is_closed() {
                        return;
                    }
                    fs::remove_dir_all(&removal.path)
                }
            };
            match removed {
                Ok(()) => tracing::info!(dir = %removal.path.display(), "removed"),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => {
                    tracing::warn!(dir = %removal.path.display(), %error, "failed to remove a deleted partition's directory; will retry");
                    let due = now + self.config.file_delete_delay.max(MIN_RETRY_DELAY);
                    self.remover.directories.lock().push(ScheduledRemoval {
                        due,
                        is_retry: true,
                        ..removal
                    });
                }
            }
        }
    }

    /// Frees the directory's files in small steps if they have no readers. The later removal of the directory deletes
    /// any remaining files and reports errors.
    fn remove_files_gradually(&self, ScheduledRemoval { path, log, .. }: &ScheduledRemoval) {
        if log.as_ref().is_none_or(|log| log.strong_count() > 0) {
            return;
        }
        for entry in disk::list(path).unwrap_or_default() {
            if self.is_closed() || gradual_removal::remove(path, &entry.path()).is_err() {
                return;
            }
        }
    }

    /// Drops deleted partitions from the checkpoint files before their directories are removed. Otherwise the next
    /// startup would report them as missing. On a full disk the files cannot be written, and the removal proceeds
    /// anyway.
    pub(super) fn forget_given_up(&self) {
        for (directory, home) in self.directories.iter().enumerate() {
            if home.has_given_up()
                && let Err(error) = self.checkpoint_directory(directory)
            {
                tracing::warn!(%error, "cannot write the checkpoint files before removing a deleted partition's \
                 directory");
            }
        }
    }
}
