//! The write-ahead journal of a log directory, which makes small appends to many logs durable with one fdatasync.
//!
//! An append goes to its segment's write buffer in memory. A group commit ([`Journal::commit`]) writes the new bytes of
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
mod compression;
pub(crate) mod file;
pub(crate) mod format;
pub(crate) mod kept;
pub(crate) mod location;
mod maintenance;
pub(crate) mod owner;
pub(crate) mod replay;
mod segment_replay;
mod sequence;
mod space;
mod unsynced_marker;
pub(crate) mod volume;

use std::{
    fs::File,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::{
        Arc, LazyLock, OnceLock, Weak,
        atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering},
    },
    time::Instant,
};

use parking_lot::{Condvar, Mutex};
use smallvec::SmallVec;

use self::file::JournalFile;
use self::format::{
    BLOCK, ENTRY_HEADER_LEN, GroupBuffer, GroupHeader, JournalId, JournalToken, MAX_GROUP_BYTES,
    MAX_SMALL_GROUP_BYTES,
};
pub(crate) use self::maintenance::JournalThreads;
use self::sequence::SequenceFile;
use self::space::{JournalFileWithSize, JournalSpaceAllocator, NextGroupCommitPosition};
use self::unsynced_marker::TokenState;
use self::volume::JournalVolume;
use crate::error::StorageError;
use crate::flush::{FLUSH_SECONDS, FLUSHES, count_failure};
use crate::fs::{disk, syncfs};
use crate::health::DirectoryHealth;
use crate::log::{AddToGroupCommitResult, Log};
use crate::metric_names;
use crate::segment::{FileWrite, WriteBufferBudget};

/// The most unflushed bytes of one log that go through the journal. For more, a sync of the segment costs less than
/// writing them twice.
pub(crate) const MAX_ENTRY_BYTES: usize = 128 << 10;
/// The room that a group must have left to take any entry.
const ROOM_FOR_ENTRY: usize = MAX_ENTRY_BYTES + ENTRY_HEADER_LEN;

static COMMITS: LazyLock<metrics::Counter> =
    LazyLock::new(|| metrics::counter!(metric_names::JOURNAL_COMMITS_TOTAL));
static WRITTEN_BYTES: LazyLock<metrics::Counter> =
    LazyLock::new(|| metrics::counter!(metric_names::JOURNAL_WRITTEN_BYTES_TOTAL));

/// A list with an element for each log of a group commit. A usual group needs no allocation.
pub(crate) type PerLog<T> = SmallVec<[T; 32]>;

/// The result of a group commit for one log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CommitOutcome {
    /// Everything that was appended before the commit is durable.
    Durable,
    /// The log must be flushed directly.
    NeedsFlush,
}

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
    /// Whether `syncfs` has failed. It reports an error only once, so a later success would prove nothing.
    has_syncfs_failed: AtomicBool,
    health: Arc<DirectoryHealth>,
    is_enabled: AtomicBool,
    /// See [`Journal::freeze`].
    is_frozen: AtomicBool,
    /// Whether the maintenance threads must end.
    is_stopping: AtomicBool,
    /// See [`Journal::allow_extended_format`].
    has_extended_format: AtomicBool,
    /// Whether entries are compressed, if the format allows it.
    pub(crate) compresses: AtomicBool,
    /// Whether group commits sync some logs directly, so that a checkpoint can leave most logs to them.
    pub(crate) has_direct_syncs: AtomicBool,
    /// The new bytes that have gone to a group commit or to a direct flush in this directory.
    pub(crate) flushed_bytes: AtomicU64,
    write_buffers: Arc<WriteBufferBudget>,
    /// Held while a group is built and written, and taken before `space`.
    writer: Mutex<GroupWriter>,
    space: Mutex<JournalSpaceAllocator<Weak<Log>>>,
    /// Signals the maintenance threads.
    space_changed: Condvar,
}

#[derive(Debug)]
struct GroupWriter {
    group: GroupBuffer,
    sequence: SequenceFile,
    /// The file that was written last.
    file: Option<JournalFile>,
    /// The use of a file that the last group was in, or `None` if that group found no room.
    activation: Option<u64>,
}

impl Journal {
    /// Creates a disabled journal without files. The files of an earlier process must be replayed before it is enabled.
    pub(crate) fn new(dir: &Path, health: Arc<DirectoryHealth>) -> Result<Self, StorageError> {
        let id = JournalId::random();
        Ok(Self {
            dir: dir.to_owned(),
            volume: OnceLock::new(),
            id,
            next_token: AtomicU32::new(0),
            unlisted_file: Mutex::default(),
            // The crash model runs on tmpfs, and simulates `syncfs`.
            file_system: Some(disk::open(dir)?).filter(|dir| cfg!(test) || syncfs::is_dependable(dir)),
            has_syncfs_failed: AtomicBool::new(false),
            health,
            is_enabled: AtomicBool::new(false),
            is_frozen: AtomicBool::new(false),
            is_stopping: AtomicBool::new(false),
            has_extended_format: AtomicBool::new(false),
            compresses: AtomicBool::new(false),
            has_direct_syncs: AtomicBool::new(false),
            flushed_bytes: AtomicU64::new(0),
            write_buffers: Arc::default(),
            writer: Mutex::new(GroupWriter {
                group: GroupBuffer::new(MAX_GROUP_BYTES),
                sequence: SequenceFile::new(dir, id),
                file: None,
                activation: None,
            }),
            space: Mutex::new(JournalSpaceAllocator::new()),
            space_changed: Condvar::new(),
        })
    }

    /// Limits the total size of the files. With 0, the journal takes no more entries, and shrinks to one file after a
    /// checkpoint. Not blocking.
    pub(crate) fn set_capacity(&self, bytes: u64) {
        let mut space = self.space.lock();
        if space.set_capacity(bytes) {
            self.is_enabled.store(bytes > 0, Ordering::Release);
            self.space_changed.notify_all();
        }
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

    /// Allows large groups and compressed entries, which versions before `metadata.version` 14 would take for damage. Not
    /// blocking.
    pub(crate) fn allow_extended_format(&self) {
        self.has_extended_format.store(true, Ordering::Relaxed);
    }

    /// Whether the journal takes entries. Not blocking.
    pub(crate) fn is_enabled(&self) -> bool {
        self.is_enabled.load(Ordering::Acquire)
            && !self.is_frozen.load(Ordering::Acquire)
            && !self.has_failed_volume()
    }

    /// Keeps the files unchanged until the next startup replays them, because they may hold the only durable copy of
    /// some records. Not blocking.
    pub(crate) fn freeze(&self, reason: &StorageError) {
        if !self.is_frozen.swap(true, Ordering::AcqRel) {
            tracing::error!(dir = %self.dir.display(), %reason, "the journal is not used until the broker restarts");
        }
    }

    /// Whether the files must be kept for the next startup.
    fn must_keep_files(&self) -> bool {
        self.is_frozen.load(Ordering::Acquire) || self.health.failure().is_some()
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

    /// The memory budget of the directory's write buffers.
    pub(crate) fn write_buffers(&self) -> &Arc<WriteBufferBudget> {
        &self.write_buffers
    }

    /// Makes the appends of `logs` durable through the journal where possible, and returns the outcome for each. That
    /// takes one write and one fdatasync, unless the entries exceed the size of a group. `write` says whether the bytes must
    /// also be in their segments' files before they count as durable.
    pub(crate) fn commit(&self, logs: &[&Arc<Log>], write: FileWrite) -> PerLog<CommitOutcome> {
        let mut outcomes = PerLog::with_capacity(logs.len());
        let mut writer = self.writer.lock();
        while outcomes.len() < logs.len() && self.is_enabled() {
            let Some(slot) = self.open_slot(&mut writer) else {
                let left = logs.len() - outcomes.len();
                metrics::counter!(metric_names::JOURNAL_FULL_TOTAL).increment(left as u64);
                break;
            };
            self.commit_group(&mut writer, slot, &logs[outcomes.len()..], write, &mut outcomes);
        }
        outcomes.resize(logs.len(), CommitOutcome::NeedsFlush);
        outcomes
    }

    /// Finds room for a group, and opens its file.
    fn open_slot(&self, writer: &mut GroupWriter) -> Option<NextGroupCommitPosition> {
        let slot = self
            .space
            .lock()
            .slot((ROOM_FOR_ENTRY + BLOCK) as u64, Instant::now());
        let activation = slot.map(|slot| slot.activation);
        if std::mem::replace(&mut writer.activation, activation) != activation || slot.is_none() {
            self.space_changed.notify_all();
        }
        let slot = slot?;
        if writer.file.as_ref().is_none_or(|file| file.id() != slot.file) {
            writer.file = None;
            match JournalFile::open(self.folder(), slot.file) {
                Ok(file) => writer.file = Some(file),
                Err(error) if error.is_exhaustion() => return None,
                Err(error) => {
                    self.fail(&error);
                    return None;
                }
            }
        }
        Some(slot)
    }

    /// Writes one group with the entries of the first `logs`, as many as fit, and adds their outcomes.
    fn commit_group(
        &self,
        GroupWriter {
            group,
            file,
            sequence,
            ..
        }: &mut GroupWriter,
        slot: NextGroupCommitPosition,
        logs: &[&Arc<Log>],
        write: FileWrite,
        outcomes: &mut PerLog<CommitOutcome>,
    ) {
        let has_extended_format = self.has_extended_format.load(Ordering::Relaxed);
        let limit = if has_extended_format {
            MAX_GROUP_BYTES
        } else {
            MAX_SMALL_GROUP_BYTES
        };
        let room = slot.room.min(limit as u64) as usize;
        let first = outcomes.len();
        let mut taken = PerLog::with_capacity(logs.len());
        group.clear();
        for log in logs {
            if group.len() + ROOM_FOR_ENTRY > room {
                break;
            }
            outcomes.push(match log.offer_to_journal(group, slot.activation) {
                AddToGroupCommitResult::Entry(entry) => {
                    taken.push((log, entry));
                    CommitOutcome::Durable
                }
                AddToGroupCommitResult::Nothing => CommitOutcome::Durable,
                AddToGroupCommitResult::NeedsFlush => CommitOutcome::NeedsFlush,
            });
        }
        if group.is_empty() {
            return;
        }
        // A compressed group leaves a gap, so that the files' size still limits the bytes that a replay writes.
        let extent = group.len().next_multiple_of(BLOCK) as u64;
        // No log is locked meanwhile, so appends do not wait for it.
        if has_extended_format && self.compresses.load(Ordering::Relaxed) {
            group.compress();
        }
        let header = GroupHeader {
            sequence: slot.sequence,
            replay_from: slot.replay_from,
        };
        let began = Instant::now();
        let file = file.as_ref().expect("opened with the slot");
        let written = file.write_group(group, header, slot.position);
        let took = began.elapsed();
        FLUSH_SECONDS.record(took);
        FLUSHES.increment(1);
        let bytes = match written {
            Ok(bytes) => bytes,
            Err(error) => {
                count_failure(&error);
                self.fail(&error);
                outcomes[first..].fill(CommitOutcome::NeedsFlush);
                return;
            }
        };
        let stored = taken.iter().map(|(log, entry)| log.release_unsynced(entry.mark));
        self.write_limiter().on_stored(stored.sum(), took);
        COMMITS.increment(1);
        WRITTEN_BYTES.increment(bytes);
        let new = taken.iter().filter(|(_, entry)| entry.is_first_in_file);
        self.space
            .lock()
            .on_written(slot, extent, new.map(|(log, _)| Arc::downgrade(log)));
        let Ok(may_defer) = self.record_sequence(sequence, slot.sequence, write) else {
            outcomes[first..].fill(CommitOutcome::NeedsFlush);
            return;
        };
        for (log, entry) in taken {
            if !may_defer {
                log.write_buffered();
            }
            if !log.publish_journaled(entry) {
                let requests = logs.iter().zip(&mut outcomes[first..]);
                for (_, outcome) in requests.filter(|(other, _)| Arc::ptr_eq(other, log)) {
                    *outcome = CommitOutcome::NeedsFlush;
                }
            }
        }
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
        let _writer = self.writer.lock();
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
