//! One partition's log: segments on disk, appended to by one writer, read by many.
//!
//! ```text
//!   log start ≤ log end                  recovery point ≤ durable ≤ log end
//!   │           └ next offset to be given  │                └ an acknowledgement may count up to here
//!   └ first offset kept                    └ fdatasync has passed, recovery scans from here
//! ```
//! One lock orders all that changes the log. Readers never take it: they see an immutable list of
//! segments and a few atomic offsets, and check afterwards that no truncation crossed their path (the
//! *generation*). fdatasync runs outside the lock.

mod append;
mod cached_read;
mod checkpoint_override;
mod compact;
#[cfg(test)]
mod crash_tests;
mod damage;
#[cfg(test)]
mod file_cache_tests;
mod file_range;
mod gaps;
mod journaled;
pub(crate) mod loss;
mod open;
pub(crate) mod page_cache;
mod pending;
mod placement;
#[cfg(test)]
mod power_loss_tests;
mod read;
mod repair;
mod retention;
mod roll;
mod scrub;
mod summary;
mod sync;
mod sync_failure;
mod tiered;
mod timestamps;
mod transactions;
mod truncate;
mod verified;
mod window;
mod write;

use std::{
    collections::VecDeque,
    path::{Path, PathBuf},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering},
    },
};

use arc_swap::{ArcSwap, Guard};
use parking_lot::{Mutex, RwLock};
use protocol::{LeaderEpoch, Offset, ProducerId, TopicId};

pub use append::{AppendError, AppendInfo, AppendMode, AppendOutcome, LeaderAppend};
pub use cached_read::{PreparedLogRead, TransferMode};
pub(crate) use checkpoint_override::raise_recovery_point;
pub use compact::{CompactError, CompactionRunOptions, CompactionStats};
pub use file_range::{FileRange, Records};
pub(crate) use journaled::AddToGroupCommitResult;
pub use open::OpenOptions;
pub use read::{ReadOutcome, ReadRequest};
pub use scrub::ScrubProgress;
pub use tiered::SegmentSpan;
pub use timestamps::TimestampedOffset;
pub use transactions::{AbortedTransaction, ReadCommittedResult};

use self::checkpoint_override::{CheckpointOffsets, LogOffsetsCheckpoint};
use crate::error::StorageError;
use crate::format::epochs::EpochCache;
use crate::format::log_summary::LogSummary;
use crate::health::DirectoryHealth;
use crate::log_config::LogConfig;
use crate::producers::{ProducerEntry, ProducerState};
use crate::segment::{LogFiles, Segment};
use crate::space::{FullDisk, SpaceLevel};

/// Segments in the order of their offsets; never empty, the last is the active one.
type SegmentList = Vec<Arc<Segment>>;

/// A segmented commit log. Every method may block on the disk unless it says otherwise.
#[derive(Debug)]
pub struct Log {
    /// Unique in the process. Unlike the address, it orders logs in the same way in every run.
    pub(crate) serial: usize,
    files: Arc<LogFiles>,
    config: ArcSwap<LogConfig>,
    segments: Arc<ArcSwap<SegmentList>>,
    start: AtomicI64,
    end: AtomicI64,
    durable: AtomicI64,
    recovery_point: AtomicI64,
    own_checkpoint: LogOffsetsCheckpoint,
    /// Whether this is a standalone log, such as the metadata log, whose recovery point is not stored in a log
    /// directory's checkpoint files.
    is_alone: bool,
    /// The offset at which compaction resumes.
    first_dirty: compact::FirstDirtyOffset,
    removals: compact::TombstoneRemovalCheckpoint,
    generation: AtomicU64,
    epochs: RwLock<EpochCache>,
    /// The contents of the `log-summary` file. The lock is held while the file is written.
    summary: Mutex<LogSummary>,
    scrub_cursor: Mutex<Option<Box<scrub::ScrubCursor>>>,
    /// The number of bytes that the active segment's `.compacted` file describes.
    active_placed_bytes: AtomicU64,
    unexplained_gaps: Mutex<Vec<std::ops::Range<Offset>>>,
    /// Modified under the writer lock, except for expiration. This lock is held briefly and never during disk I/O, so
    /// reading the last stable offset does not wait for appends.
    producers: Mutex<ProducerState>,
    read_hints: Mutex<read::ReadPositionCache>,
    verified: Mutex<verified::ChecksumVerifiedRangeCache>,
    /// The bytes of compacted segments whose base offsets were checked recently.
    placed: Mutex<verified::ChecksumVerifiedRangeCache>,
    evicted: Mutex<page_cache::EvictionProgress>,
    /// Held for the duration of a flush, so that only one runs at a time. It is taken after the structure lock and
    /// before the writer lock.
    flushing: Mutex<()>,
    journal: journaled::LogJournalState,
    failure: OnceLock<String>,
    /// Whether the log's directory has the marker file that records that recovery found durable records missing.
    lost: AtomicBool,
    /// The log end offset with which the log was opened.
    opened_at: Offset,
    /// Whether the log is closed. It is set under the writer lock and never cleared.
    closed: AtomicBool,
    /// The health of the log directory that holds this log. Unset for a log without a manager.
    home: OnceLock<Arc<DirectoryHealth>>,
    /// The content of `partition.metadata`. Unset for a log without a manager.
    topic_id: OnceLock<TopicId>,
    /// Segments that were removed from the segment list but whose files have not been renamed yet.
    unlisted: Mutex<VecDeque<Arc<Segment>>>,
    deleted: Mutex<Vec<retention::PendingFileDeletion>>,
    /// Whether the log may have a flush due or files to remove. See [`pending`].
    pending_work: AtomicBool,
    /// The log end offset when the pending work was last checked.
    end_at_maintenance: AtomicI64,
    /// Held while removing segments from the list or replacing their files, and taken before the writer lock. Appends
    /// do not take it, so they do not wait for that disk I/O.
    structure: Mutex<()>,
    writer: Mutex<LogWriterState>,
}

/// The state that the writer lock protects.
#[derive(Debug)]
struct LogWriterState {
    /// The segments that were sealed since the last flush began. Their batches, indexes and snapshots still need to be
    /// synced.
    unsynced: Vec<Arc<Segment>>,
    /// The offsets of the producer snapshots that were written since the last flush began.
    unsynced_snapshots: Vec<Offset>,
    /// Batches were written to the active segment since the last flush began.
    active_dirty: bool,
    /// Whether a file was created in the log's directory since the last flush began.
    directory_dirty: bool,
    /// Whether the log's directory was newly created, so that its parent directory needs a sync.
    parent_dirty: bool,
    epochs_dirty: bool,
    /// Whether a sync of indexes or snapshots failed on a full disk. They must be rewritten before the next sync.
    syncs_lacked_space: bool,
    /// Records appended since the last flush began.
    unflushed_records: u64,
    /// The offset after the last transaction marker that this process has appended.
    marker_end: Offset,
    /// When the oldest unflushed record was appended, in ms since 1970 by the timestamps that callers pass to appends.
    unflushed_since_ms: Option<i64>,
    /// Timestamp of the active segment's first batch, where it has one.
    first_timestamp: Option<i64>,
    /// When the active segment was created, ms since 1970.
    created_ms: i64,
    /// The latest time passed in by a caller, in ms since 1970.
    now_ms: i64,
    /// The number of bytes preallocated for the active segment's file.
    reserved: u64,
    /// Whether the last preallocation succeeded, so that a write below `reserved` needs no more disk space.
    is_preallocated: bool,
    /// Whether segments beyond the log end offset were lost. Their first batches are kept until the next append, so
    /// that a backup of them can be checked.
    has_lost_first_batches: bool,
}

impl Log {
    /// First offset of the log. Not blocking.
    pub fn log_start_offset(&self) -> Offset {
        Offset(self.start.load(Ordering::Acquire))
    }

    /// The offset that the next record will get. Not blocking.
    pub fn log_end_offset(&self) -> Offset {
        Offset(self.end.load(Ordering::Acquire))
    }

    /// The offset below which all records meet the durability guarantee of `flush.messages`. Not blocking.
    pub fn durable_offset(&self) -> Offset {
        Offset(self.durable.load(Ordering::Acquire))
    }

    /// The truncation counter. Data read or flushed in an earlier generation may have been truncated. Not blocking.
    pub fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    /// The offset below which the segments are synced, and from which recovery scans. Records between it and the durable
    /// offset may be only in the journal. Not blocking.
    pub fn recovery_point(&self) -> Offset {
        Offset(self.recovery_point.load(Ordering::Acquire))
    }

    /// Records that `recovery_point` has been written to the log directory's checkpoint file. `generation` is the log's
    /// truncation count when that offset was read, and shows whether it is still valid.
    pub(crate) fn note_checkpoint(&self, recovery_point: Offset, generation: u64) {
        self.own_checkpoint
            .note_checkpoint(recovery_point, || self.generation() == generation);
    }

    /// Durably writes the log start offset to a file in the partition's own directory, without waiting for the log
    /// directory's next `log-start-offset-checkpoint`.
    pub(crate) fn checkpoint_log_start(&self) -> Result<(), StorageError> {
        let _structure = self.structure.lock();
        let bounds = self.bounds();
        self.own_checkpoint.notify(&self.files.dir(), bounds, bounds)
    }

    fn bounds(&self) -> CheckpointOffsets {
        CheckpointOffsets {
            recovery_point: self.recovery_point(),
            log_start: self.log_start_offset(),
        }
    }

    /// Bytes of batches in the log. Not blocking.
    pub fn size_bytes(&self) -> u64 {
        self.segments.load().iter().map(|segment| segment.size()).sum()
    }

    /// A counter of the truncations and of the changes to the damaged ranges, which both invalidate a compaction.
    pub(crate) fn rewrite_count(&self) -> u64 {
        self.generation() + self.files.damage.changes()
    }

    /// Checks the order of the log's offsets in debug builds. The caller holds the writer lock. The journal may still
    /// raise the durable offset and then the recovery point, so they are read in the opposite order.
    fn assert_invariants(&self) {
        if cfg!(debug_assertions) {
            let (recovery_point, durable) = (self.recovery_point(), self.durable_offset());
            let (start, end) = (self.log_start_offset(), self.log_end_offset());
            debug_assert!(
                start <= end && recovery_point <= durable && durable <= end,
                "log start {start}, recovery point {recovery_point}, durable {durable}, log end {end}"
            );
        }
    }

    /// How many segments the log has. Not blocking.
    pub fn segment_count(&self) -> usize {
        self.segments.load().len()
    }

    /// The settings. Not blocking.
    pub fn config(&self) -> Arc<LogConfig> {
        self.config.load_full()
    }

    /// Replaces the configuration. If the new one does not require fsync before acknowledgement, the durable offset
    /// advances to the log end offset.
    pub fn set_config(&self, config: LogConfig) {
        let _writer = self.writer.lock();
        if !config.syncs_before_ack() && self.write_buffered() {
            self.durable.store(self.log_end_offset().0, Ordering::Release);
        }
        self.config.store(Arc::new(config));
        self.note_pending_work();
    }

    /// The log's directory. Not blocking.
    pub fn dir(&self) -> PathBuf {
        self.files.dir().as_ref().clone()
    }

    /// Renames the log's directory before its deletion. The log stays open.
    pub fn rename_dir(&self, to: &Path) -> Result<(), StorageError> {
        let _structure = self.structure.lock();
        // A running flush uses the old path.
        let _flushing = self.flushing.lock();
        let _writer = self.writer.lock();
        self.files.rename_dir(to)
    }

    /// The newest leader epoch known.
    pub fn latest_epoch(&self) -> Option<LeaderEpoch> {
        self.epochs.read().latest()
    }

    /// The start offset of a leader epoch.
    pub fn epoch_start(&self, epoch: LeaderEpoch) -> Option<Offset> {
        self.epochs.read().start_of(epoch)
    }

    /// The epoch of the record at `offset`.
    pub fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.epochs.read().epoch_at(offset)
    }

    /// The leader epoch of the last record, even if retention or DeleteRecords has emptied the log since. Returns
    /// `None` if the log never had a record just before its end offset.
    pub fn last_epoch(&self) -> Option<LeaderEpoch> {
        self.epoch_at(Offset(self.log_end_offset().get() - 1))
    }

    /// The largest leader epoch that is at most `epoch`, and the offset at which it ends (KIP-279). An epoch older than
    /// all known ones ends where the first known one begins. Returns `None` if no epoch is known.
    pub fn end_offset_for_epoch(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        self.epochs.read().end_offset(epoch, self.log_end_offset())
    }

    /// Records that a new leader's epoch begins at `start`, its log end offset. The next flush makes this durable.
    pub fn assign_epoch_start(&self, epoch: LeaderEpoch, start: Offset) {
        let mut writer = self.writer.lock();
        writer.epochs_dirty |= self.epochs.write().assign(epoch, start);
    }

    /// The state of an idempotent producer.
    pub fn producer(&self, producer_id: ProducerId) -> Option<ProducerEntry> {
        self.producers.lock().get(producer_id).cloned()
    }

    /// Removes the state of producers that have been idle for `after`, and returns their number. `now_ms` is as for
    /// [`ProducerState::expire`].
    pub fn expire_producers(&self, now_ms: i64, after: std::time::Duration) -> usize {
        self.producers.lock().expire(now_ms, after)
    }

    /// Whether the log or its log directory has failed. A failed log rejects all operations until a restart recovers
    /// it. Not blocking.
    pub fn has_failed(&self) -> bool {
        self.failure.get().is_some() || self.directory_failure().is_some()
    }

    /// Links the log to its directory's health, so that a disk failure in either fails both. Call it only once.
    pub(crate) fn live_in(&self, home: Arc<DirectoryHealth>, topic_id: TopicId) {
        let first = self.home.set(home).is_ok() && self.topic_id.set(topic_id).is_ok();
        debug_assert!(first, "a log's parent directory never changes");
    }

    /// Returns the disk's free and reserved space if it is too full to accept produce requests. Internal writes that
    /// keep the cluster running are still accepted until the disk is even fuller.
    pub fn full_disk(&self) -> Option<FullDisk> {
        self.home.get()?.full()
    }

    /// Rejects an append if the disk is so full that the remaining space is needed by operations that free space, such
    /// as retention.
    fn check_room(&self) -> Result<(), StorageError> {
        match self.home.get() {
            Some(home) if home.room() == SpaceLevel::Exhausted => Err(StorageError::NoSpace {
                operation: "append to",
                path: self.dir(),
            }),
            _ => Ok(()),
        }
    }

    fn directory_failure(&self) -> Option<&str> {
        self.home.get()?.failure()
    }

    /// Reports an error to the log directory, because it may indicate a disk failure.
    fn note_error(&self, error: &StorageError) {
        if let Some(home) = self.home.get() {
            home.note(error);
        }
    }

    /// Returns a segment's file for writing. The file cache may have closed it, so an open can be the first operation
    /// to find a failed disk or a missing file. The caller holds the writer lock.
    fn open_for_write(&self, segment: &Arc<Segment>) -> Result<Arc<std::fs::File>, StorageError> {
        segment.hold_for_write().map_err(|error| {
            let is_listed = self
                .segments
                .load()
                .iter()
                .any(|listed| Arc::ptr_eq(listed, segment));
            if is_listed && !error.is_exhaustion() {
                self.fail(&error)
            } else {
                error
            }
        })
    }

    fn active(&self) -> Arc<Segment> {
        let segments = self.segments.load();
        Arc::clone(segments.last().expect("a log has an active segment"))
    }

    /// The last segment that begins at or before `offset`.
    fn segment_index(segments: &Guard<Arc<SegmentList>>, offset: Offset) -> Option<usize> {
        segments
            .partition_point(|segment| segment.base() <= offset)
            .checked_sub(1)
    }

    /// Whether the log was closed for shutdown or deletion. Not blocking.
    pub(crate) fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Acquire)
    }

    /// Checks that the log is open. The caller holds the writer lock, so the log cannot be closed concurrently.
    fn check_usable(&self, _held: &LogWriterState) -> Result<(), StorageError> {
        self.check_open()
    }

    fn check_open(&self) -> Result<(), StorageError> {
        if self.is_closed() {
            return Err(StorageError::Closed { path: self.dir() });
        }
        self.check_failure()
    }

    fn check_failure(&self) -> Result<(), StorageError> {
        match self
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

    /// Marks the log as permanently failed and returns the resulting error.
    fn fail(&self, error: &StorageError) -> StorageError {
        let path = self.dir();
        let reason = self.failure.get_or_init(|| {
            tracing::error!(log = %path.display(), %error, "log failed with a storage error; it stays closed until a broker restart recovers it");
            sync_failure::SyncFailure::note(&path, self.recovery_point());
            error.to_string()
        });
        self.freeze_journal(error);
        self.note_error(error);
        StorageError::Failed {
            path,
            reason: reason.clone(),
        }
    }
}
