//! The write-ahead journal of a log directory, which makes small appends to many logs durable with one fdatasync.
//!
//! An append goes to its segment's write buffer in memory. A group [`commit`] writes the new bytes of
//! all waiting logs to the journal, syncs it, and advances their durable offsets. A [`checkpoint`] writes and syncs the
//! segments later, after which the journal's files are reused. At startup, [`replay`] writes the remaining entries to
//! their segments before any log is opened.
//!
//! An entry is physical: it names a segment, a byte position and the bytes. Replaying it is therefore idempotent. It
//! applies only to the log whose directory holds its token, and a log removes its token before it changes bytes
//! that it has written (see `log/journaled.rs`).
//!
//! The journal is only an optimization. If it is disabled, full or stopped, a log syncs its own segment.

mod checkpoint;
mod commit;
mod compression;
pub(crate) mod file;
pub(crate) mod format;
pub(crate) mod kept;
pub(crate) mod location;
mod maintenance;
mod mode;
pub(crate) mod owner;
pub(crate) mod replay;
mod segment_replay;
mod sequence;
mod space;
mod unsynced_marker;
pub(crate) mod volume;
pub(crate) mod waiting;

use std::{
    fs::File,
    ops::RangeInclusive,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicU32, AtomicU64, Ordering},
    },
};

use parking_lot::{Condvar, Mutex};
use smallvec::SmallVec;

pub(crate) use self::commit::{CommitOutcome, FULL_GROUP_BYTES};
use self::commit::{GroupBuilder, GroupWriter};
use self::format::{JournalId, JournalToken};
pub(crate) use self::maintenance::JournalThreads;
pub(crate) use self::mode::WritePolicy;
use self::mode::{JournalEvent, SharedMode};
use self::sequence::SequenceFile;
use self::space::{JournalFileWithSize, JournalSpaceAllocator};
use self::unsynced_marker::TokenState;
use self::volume::JournalVolume;
use crate::error::StorageError;
use crate::fs::{disk, syncfs};
use crate::health::DirectoryHealth;
use crate::log::Log;
use crate::segment::WriteBufferBudget;

/// The most unflushed bytes of one log that go through the journal. For more, a sync of the segment costs less than
/// writing them twice.
pub(crate) const MAX_ENTRY_BYTES: usize = 128 << 10;

/// A list with an element for each log of a group commit. A usual group needs no allocation.
pub(crate) type PerLog<T> = SmallVec<T, 32>;

/// The write-ahead journal of one log directory.
#[derive(Debug)]
pub(crate) struct Journal {
    /// The log directory.
    dir: PathBuf,
    /// Set if `ottla.journal.dir` is set and was usable at startup.
    volume: OnceLock<JournalVolume>,
    id: JournalId,
    next_token: AtomicU32,
    /// A new file that could not be added to the list of files yet.
    unlisted_file: Mutex<Option<JournalFileWithSize>>,
    /// The directory, if `syncfs` is reliable on it. `syncfs` reports the write-back errors since this was opened.
    file_system: Option<File>,
    health: Arc<DirectoryHealth>,
    mode: SharedMode,
    /// The new bytes that have gone to a group commit or to a direct flush in this directory.
    pub(crate) flushed_bytes: AtomicU64,
    write_buffers: Arc<WriteBufferBudget>,
    /// Taken before `writer`.
    builder: Mutex<GroupBuilder>,
    /// Taken before `space`.
    writer: Mutex<GroupWriter>,
    space: Mutex<JournalSpaceAllocator<Weak<Log>>>,
    /// Signals the maintenance threads.
    space_changed: Condvar,
}

impl Journal {
    /// Creates a disabled journal without files, for one of a broker's `directories`. The files of an earlier process must be
    /// replayed before it is enabled.
    pub(crate) fn new(
        dir: &Path,
        directories: usize,
        health: Arc<DirectoryHealth>,
    ) -> Result<Self, StorageError> {
        let id = JournalId::random();
        Ok(Self {
            dir: dir.to_owned(),
            volume: OnceLock::new(),
            id,
            next_token: AtomicU32::new(0),
            unlisted_file: Mutex::default(),
            // The crash model runs on tmpfs, and simulates `syncfs`.
            file_system: Some(disk::open(dir)?).filter(|dir| cfg!(test) || syncfs::is_dependable(dir)),
            health,
            mode: SharedMode::default(),
            flushed_bytes: AtomicU64::new(0),
            write_buffers: Arc::new(WriteBufferBudget::of_one_directory_in(directories)),
            builder: Mutex::new(GroupBuilder::new()),
            writer: Mutex::new(GroupWriter::new(SequenceFile::new(dir, id))),
            space: Mutex::new(JournalSpaceAllocator::new()),
            space_changed: Condvar::new(),
        })
    }

    /// Limits the total size of the files. The limit rises within the range as far as the disk has shown that it can replay.
    /// With 0, the journal takes no more entries, and shrinks to one file after a checkpoint. Not blocking.
    pub(crate) fn set_capacity_range(&self, bytes: RangeInclusive<u64>) {
        let is_zero = *bytes.end() == 0;
        if !is_zero {
            self.probe_volume();
        }
        let mut space = self.space.lock();
        if space.set_capacity(bytes) {
            self.mode.apply(JournalEvent::CapacitySet { is_zero });
            self.space_changed.notify_all();
        }
    }

    /// Sets a fixed limit. Not blocking.
    pub(crate) fn set_capacity(&self, bytes: u64) {
        self.set_capacity_range(bytes..=bytes);
    }

    /// Returns a token that no other log has, for the log in `log_dir`. A log on another file system gets none, because
    /// a checkpoint's `syncfs` would not cover it. Neither does any log while the token cannot be recorded.
    pub(crate) fn new_token(&self, log_dir: &Path) -> Option<JournalToken> {
        let device = |path: &Path| path.metadata().ok().map(|metadata| metadata.dev());
        if device(log_dir)? != device(&self.dir)? {
            return None;
        }
        let token = self.id.token(self.next_token.fetch_add(1, Ordering::Relaxed));
        unsynced_marker::record(&self.dir, token, TokenState::Issued).ok()?;
        Some(token)
    }

    /// Records that a token's entries need no replay. Call it before the token is removed. If it fails, the next startup
    /// may report a loss that did not happen.
    pub(crate) fn release(&self, token: JournalToken) {
        if let Err(error) = unsynced_marker::record(&self.dir, token, TokenState::Released) {
            tracing::debug!(%token, %error, "cannot record that a journal token was released");
        }
    }

    /// How group commits spend the disk now. Not blocking.
    pub(crate) fn policy(&self) -> WritePolicy {
        self.mode.get().policy
    }

    /// Sets the policy for the next groups. Not blocking.
    pub(crate) fn set_policy(&self, policy: WritePolicy) {
        self.mode.apply(JournalEvent::PolicySet(policy));
    }

    /// Whether the journal takes entries. Not blocking.
    pub(crate) fn is_enabled(&self) -> bool {
        self.mode.get().takes_entries()
    }

    /// Keeps the files unchanged until the next startup replays them, because they may hold the only durable copy of
    /// some records. Not blocking.
    pub(crate) fn freeze(&self, reason: &StorageError) {
        if self.mode.apply(JournalEvent::Froze).is_some() {
            tracing::error!(dir = %self.dir.display(), %reason, "the journal is not used until the broker restarts");
        }
    }

    /// Whether the files must be kept for the next startup.
    fn must_keep_files(&self) -> bool {
        self.mode.get().is_frozen() || self.health.failure().is_some()
    }

    /// The size of the files, and the bytes that recovery would replay. Not blocking.
    pub(crate) fn size_and_used_bytes(&self) -> (u64, u64) {
        let space = self.space.lock();
        (space.total_bytes(), space.used_bytes())
    }

    /// The bound on the directory's unsynced bytes.
    pub(crate) fn write_limiter(&self) -> &Arc<crate::WriteLimiter> {
        &self.health.write_limiter
    }

    /// The volume that holds the journal's files.
    pub(crate) fn disk(&self) -> &crate::fs::volume::Volume {
        let limiter = self.write_limiter();
        limiter.journal_volume().unwrap_or_else(|| limiter.logs_volume())
    }

    /// The memory budget of the directory's write buffers.
    pub(crate) fn write_buffers(&self) -> &Arc<WriteBufferBudget> {
        &self.write_buffers
    }

    /// Stops using the journal after an I/O error. If it indicates a failure of the logs' disk, the directory fails too.
    fn fail(&self, error: &StorageError) {
        if !self.note_volume_error(error) {
            self.health.note(error);
            self.freeze(error);
        }
    }

    /// Removes the files at shutdown, once all logs are closed and synced and the maintenance threads have ended.
    /// Returns `false` if the files have to stay.
    pub(crate) fn remove_files(&self) -> Result<bool, StorageError> {
        self.set_capacity(0);
        let _no_group = self.exclude_groups();
        let mut space = self.space.lock();
        if space.total_bytes() == 0
            && self.unlisted_file.lock().is_none()
            && !location::exists(&self.dir, self.id)
        {
            return Ok(true);
        }
        if self.must_keep_files() {
            return Ok(false);
        }
        file::remove_all(&self.dir, self.id)?;
        *space = JournalSpaceAllocator::new();
        Ok(true)
    }
}
