//! A running journal's use of a separate volume (`ottla.journal.dir`).
//!
//! Each log directory has a folder there, which is named by its directory id. A journal keeps one place for the life of
//! its process. It moves at a restart, which replays or removes the old journal before the new one has a file.
//!
//! The running broker has every journaled record in memory or in a segment. So a failure of the volume loses nothing, and
//! leaves the log directory online: the logs are synced, and are flushed directly from then on. They are also synced
//! during a stall, so that a startup does not need a volume which never responded again.

use std::{
    ffi::OsString,
    fs::File,
    io,
    os::unix::{
        ffi::{OsStrExt, OsStringExt},
        fs::MetadataExt,
    },
    path::{Path, PathBuf},
    sync::{
        Weak,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use parking_lot::{Condvar, Mutex, MutexGuard};
use protocol::grpc::DISK_STALL_TIME;

use super::Journal;
use super::file::JournalFile;
use super::format::JournalFileId;
use super::location::{self, JournalLocation, JournalState};
use super::mode::{JournalEvent, VolumeRecord, VolumeUse};
use super::sequence::SequenceFile;
use crate::DiskProbe;
use crate::error::StorageError;
use crate::fs::{disk, pending_writes::longest_pending_write};
use crate::manager::{OpenError, acquire_lock};
use crate::segment::FileWrite;

/// The pause between two syncs of the sequence file. After a power loss, a copy of the journal that lacks only the groups
/// since the last of them passes for the original. Each takes a request from the logs' volume.
const SEQUENCE_SYNC_PAUSE: Duration = Duration::from_millis(100);
/// The file in a folder that holds the path of its log directory.
const LOG_DIRECTORY_FILE: &str = "log-directory";
/// The `statfs(2)` magic numbers of tmpfs, ramfs and overlayfs. A forgotten mount in a container leaves one of them.
const TEMPORARY_FILE_SYSTEMS: [u32; 3] = [0x0102_1994, 0x8584_58F6, 0x794C_7630];

/// A log directory's folder on the journal volume.
#[derive(Debug)]
pub(crate) struct JournalVolume {
    pub(crate) folder: PathBuf,
    /// The device id of the file system.
    pub(crate) device: u64,
    /// The size of the file system at startup.
    pub(crate) total_bytes: u64,
    is_on_logs_device: bool,
    /// Set from when the journal is enabled until the volume fails.
    probe: Mutex<Option<DiskProbe>>,
    /// Held while the location file and its [`VolumeRecord`] change. This lock is taken after `writer`.
    recording: Mutex<()>,
    /// The number of calls of [`Journal::require_volume`]. It changes only while `recording` is locked.
    times_required: AtomicU64,
    /// An open handle of the folder, which shows that its path has changed its meaning.
    itself: File,
    is_sequence_unsynced: Mutex<bool>,
    sequence_changed: Condvar,
    /// Keeps a copy of the log directory from replaying and removing this process's files.
    _lock: File,
}

impl JournalVolume {
    fn open(log_dir: &Path, folder: &Path) -> Result<Self, OpenError> {
        crate::create_dir_durably(folder).map_err(StorageError::io("create", folder))?;
        let reject = |reason: String| Err(StorageError::io("use", folder)(io::Error::other(reason)).into());
        if let Some(reason) = location::other_user(log_dir, folder) {
            return reject(reason);
        }
        let lock = acquire_lock(folder)?;
        crate::close_to_others(folder);
        let absolute = std::path::absolute(log_dir).map_err(StorageError::io("resolve", log_dir))?;
        disk::replace_durably(&folder.join(LOG_DIRECTORY_FILE), absolute.as_os_str().as_bytes())?;
        let device_of = |path: &Path| {
            path.metadata()
                .map(|found| found.dev())
                .map_err(StorageError::io("stat", path))
        };
        let device = device_of(folder)?;
        let (itself, is_on_logs_device) = (disk::open(folder)?, device == device_of(log_dir)?);
        let kind = crate::os::file_system_type(&itself);
        if !is_on_logs_device && kind.is_some_and(|kind| TEMPORARY_FILE_SYSTEMS.contains(&kind)) {
            return reject("its file system is temporary; mount a persistent volume there".to_owned());
        }
        let space =
            rustix::fs::statvfs(folder).map_err(|errno| StorageError::io("stat", folder)(errno.into()))?;
        Ok(Self {
            folder: folder.to_owned(),
            device,
            total_bytes: space.f_blocks.saturating_mul(space.f_frsize),
            is_on_logs_device,
            probe: Mutex::default(),
            recording: Mutex::default(),
            times_required: AtomicU64::new(0),
            itself,
            is_sequence_unsynced: Mutex::new(false),
            sequence_changed: Condvar::new(),
            _lock: lock,
        })
    }

    /// Whether the folder's path still leads to it. Open files keep working after a removal, an unmount or a late mount.
    pub(crate) fn is_in_place(&self) -> bool {
        let inodes = [self.itself.metadata(), self.folder.metadata()]
            .map(|found| found.ok().map(|found| (found.dev(), found.ino())));
        inodes[0].is_some() && inodes[0] == inodes[1]
    }

    /// Wakes the thread that syncs the sequence file.
    pub(super) fn request_sequence_sync(&self) {
        if !std::mem::replace(&mut *self.is_sequence_unsynced.lock(), true) {
            self.sequence_changed.notify_one();
        }
    }
}

/// The log directory of the journal files in `folder`, which may be that directory itself.
pub(crate) fn log_directory_of(folder: &Path) -> PathBuf {
    std::fs::read(folder.join(LOG_DIRECTORY_FILE))
        .map_or_else(|_| folder.to_owned(), |path| OsString::from_vec(path).into())
}

impl Journal {
    /// Creates and locks the journal's folder on the volume. If that fails, the journal stays in the log directory.
    pub(crate) fn open_volume(&self, folder: &Path) {
        match JournalVolume::open(&self.dir, folder) {
            Ok(volume) => {
                tracing::info!(
                    dir = %self.dir.display(), folder = %folder.display(), is_on_logs_device = volume.is_on_logs_device,
                    "the journal is in ottla.journal.dir"
                );
                self.write_limiter().set_journal_folder(&volume.folder);
                self.volume.set(volume).expect("is opened only at startup");
                self.mode.apply(JournalEvent::VolumeOpened);
            }
            Err(error) => tracing::error!(
                dir = %self.dir.display(), %error,
                "cannot use ottla.journal.dir; the journal stays in the log directory until the broker restarts"
            ),
        }
    }

    /// Watches the volume for stalls from now on. A journal that is never enabled does not depend on it. Not blocking.
    pub(super) fn probe_volume(&self) {
        let Some(volume) = self.used_volume() else { return };
        let mut probe = volume.probe.lock();
        if !self.has_failed_volume() {
            probe.get_or_insert_with(|| DiskProbe::register(&volume.folder, &[]));
        }
    }

    /// The volume, if the journal's files are there. Not blocking.
    pub(crate) fn used_volume(&self) -> Option<&JournalVolume> {
        self.volume.get()
    }

    /// The directory of the `.journal` files.
    pub(crate) fn folder(&self) -> &Path {
        self.used_volume().map_or(&self.dir, |volume| &volume.folder)
    }

    /// The files on the volume that the log directory knows nothing about. One of the two is an older copy, so they are
    /// neither replayed nor removed.
    pub(crate) fn unknown_files(&self) -> Vec<PathBuf> {
        let files = self
            .volume
            .get()
            .and_then(|volume| super::file::list_in(&volume.folder).ok());
        let unknown = files
            .into_iter()
            .flatten()
            .filter(|file| !location::exists(&self.dir, file.id.journal()));
        unknown.map(|file| file.path).collect()
    }

    /// Durably records that a startup after a crash needs the volume, if it is used. Blocks only if that is a change.
    pub(super) fn require_volume(&self) -> Result<(), StorageError> {
        self.used_volume().map_or(Ok(()), |volume| {
            let recording = volume.recording.lock();
            volume.times_required.fetch_add(1, Ordering::AcqRel);
            self.record_need_of_volume(&recording, true)
        })
    }

    /// Syncs all journaled records in their segments, and records that no startup needs the volume. It waits neither for
    /// the volume nor for a group in progress, because that group requires the volume again before it is acknowledged.
    /// If that happens during the syncs, they end early and the volume stays required.
    pub(crate) fn release_volume(&self) -> Result<(), StorageError> {
        let Some(volume) = self.used_volume() else {
            return Ok(());
        };
        let times_required = volume.times_required.load(Ordering::Acquire);
        let is_outdated = || volume.times_required.load(Ordering::Acquire) != times_required;
        let is_needed = {
            let _recording = volume.recording.lock();
            self.mode.get().needs_volume()
        };
        if !is_needed || !location::exists(&self.dir, self.id) {
            return Ok(());
        }
        let logs = self.space.lock().logs();
        // No lock is held here, or the groups after a short stall would wait for a sync of every log.
        logs.iter()
            .take_while(|_| !is_outdated())
            .filter_map(Weak::upgrade)
            .try_for_each(|log| log.sync_journaled())?;
        // A deleted log is not synced, so a power loss must not undo the rename of its directory.
        disk::sync_dir(&self.dir)?;
        if self.must_keep_files() {
            return Ok(());
        }
        let recording = volume.recording.lock();
        if is_outdated() {
            // A failed volume needs another attempt.
            volume.request_sequence_sync();
            return Ok(());
        }
        self.record_need_of_volume(&recording, false)
    }

    fn record_need_of_volume(
        &self,
        _recording: &MutexGuard<'_, ()>,
        is_needed: bool,
    ) -> Result<(), StorageError> {
        let (record, state) = if is_needed {
            (VolumeRecord::Required, JournalState::Required)
        } else {
            (VolumeRecord::Obsolete, JournalState::Obsolete)
        };
        if self.mode.get().record != record {
            // A failed write may still have taken effect.
            self.mode
                .apply(JournalEvent::RecordChanged(VolumeRecord::Unknown));
            let folder = self.folder().to_owned();
            JournalLocation { folder, state }.store(&self.dir, self.id)?;
            self.mode.apply(JournalEvent::RecordChanged(record));
        }
        Ok(())
    }

    /// Records a synced group that `space` already counts, and returns whether the writes to its segments may be deferred.
    /// A separate volume can be restored without the log directory, so there every group is recorded. After an error, the
    /// group must not be acknowledged.
    pub(super) fn record_sequence(
        &self,
        file: &mut SequenceFile,
        sequence: u64,
        write: FileWrite,
    ) -> Result<bool, StorageError> {
        let is_deferred = write == FileWrite::Deferred;
        let Some(volume) = self.used_volume() else {
            return Ok(is_deferred && file.write(sequence).is_ok());
        };
        self.require_volume()
            .and_then(|()| file.write(sequence))
            .inspect_err(|error| {
                if error.is_exhaustion() {
                    self.stop_using_volume(error);
                } else {
                    self.fail(error);
                }
            })?;
        volume.request_sequence_sync();
        Ok(is_deferred)
    }

    fn sync_sequence(&self) -> Result<(), StorageError> {
        disk::sync_if_present(&self.dir.join(self.id.sequence_file_name()))
    }

    /// Syncs the sequence file whenever it has changed, and releases a volume that has failed or may have stalled.
    pub(super) fn run_sequence_syncs(&self) {
        let Some(volume) = self.used_volume() else { return };
        let mut is_unsynced = volume.is_sequence_unsynced.lock();
        while self.is_maintained() {
            if !*is_unsynced {
                volume
                    .sequence_changed
                    .wait_for(&mut is_unsynced, DISK_STALL_TIME);
            }
            let has_changed = std::mem::take(&mut *is_unsynced);
            let is_stalled = !has_changed && longest_pending_write() >= DISK_STALL_TIME;
            if !self.is_maintained() || !(has_changed || is_stalled) {
                continue;
            }
            drop(is_unsynced);
            let done = if is_stalled || self.has_failed_volume() {
                self.release_volume()
            } else {
                self.sync_sequence()
            };
            if let Err(error) = &done {
                self.note_maintenance_error(error, "record the journal's state");
            }
            let until = Instant::now() + SEQUENCE_SYNC_PAUSE;
            is_unsynced = volume.is_sequence_unsynced.lock();
            *is_unsynced |= done.is_err();
            while self.is_maintained() && Instant::now() < until {
                volume.sequence_changed.wait_until(&mut is_unsynced, until);
            }
        }
    }

    /// Whether the volume is not open, has failed, or has no space for a first file. Not blocking.
    pub(crate) fn cannot_use_volume(&self) -> bool {
        let has_files = self.space.lock().total_bytes() > 0;
        self.mode.get().cannot_use_volume(has_files)
    }

    /// Warns once if `error` shows that the volume is full. The checks of free space cover only the log directories.
    pub(super) fn note_full_volume(&self, error: &StorageError) {
        if let (Some(volume), StorageError::NoSpace { path, .. }) = (self.used_volume(), error)
            && path.starts_with(&volume.folder)
            && self.mode.apply(JournalEvent::VolumeFilled).is_some()
        {
            tracing::warn!(
                dir = %self.dir.display(), %error,
                "the journal's volume is full; more logs are synced separately until you free space on it"
            );
        }
    }

    /// Whether an operation on the volume has failed. Not blocking.
    pub(crate) fn has_failed_volume(&self) -> bool {
        self.mode.get().volume == VolumeUse::Failed
    }

    /// Stops using the volume if `error` comes from it, and returns whether it does.
    pub(super) fn note_volume_error(&self, error: &StorageError) -> bool {
        let (StorageError::Io { path, .. } | StorageError::NoSpace { path, .. }) = error else {
            return false;
        };
        let is_of_volume = self
            .used_volume()
            .is_some_and(|volume| path.starts_with(&volume.folder));
        if is_of_volume {
            self.stop_using_volume(error);
        }
        is_of_volume
    }

    /// Takes no more entries, and has [`Self::release_volume`] run in the background. Not blocking.
    pub(crate) fn stop_using_volume(&self, error: &dyn std::fmt::Display) {
        if let Some(volume) = self.used_volume()
            && self.mode.apply(JournalEvent::VolumeFailed).is_some()
        {
            tracing::error!(
                dir = %self.dir.display(), %error,
                "stopped using the journal's volume; each log is synced separately until the broker restarts"
            );
            *volume.probe.lock() = None;
            volume.request_sequence_sync();
        }
    }

    /// Makes a checkpointed file reusable. The files of a failed volume are never reused, so they need no marker.
    pub(super) fn write_checkpoint_marker(
        &self,
        id: JournalFileId,
        replay_from: u64,
    ) -> Result<(), StorageError> {
        if self.has_failed_volume() {
            return Ok(());
        }
        if self.used_volume().is_some() {
            // A checkpoint beyond the recorded sequence then proves that the log directory is an older copy.
            self.sync_sequence()?;
        }
        JournalFile::open(self.folder(), id)?.write_marker(replay_from)
    }
}
