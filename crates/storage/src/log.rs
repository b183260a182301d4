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

mod ages;
mod append;
mod cached_read;
mod checkpoint_override;
mod cold_reads;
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
mod offsets;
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
mod segment_checkpoint;
mod segments;
mod staged;
mod status;
mod summary;
mod sync;
mod sync_failure;
mod tiered;
mod timestamps;
mod transactions;
mod truncate;
mod unsynced;
mod verified;
mod window;
mod write;

use std::{
    path::{Path, PathBuf},
    sync::{Arc, atomic::AtomicU64},
};

use arc_swap::{ArcSwap, Guard};
use parking_lot::{Mutex, RwLock};
use protocol::{LeaderEpoch, Offset, ProducerId};

pub(crate) use ages::AgeCheck;
pub use append::{AppendError, AppendInfo, AppendMode, AppendOutcome, LeaderAppend};
pub use cached_read::{PreparedLogRead, TransferMode};
pub(crate) use checkpoint_override::raise_recovery_point;
pub use compact::{CompactError, CompactionRunOptions, CompactionStats};
pub use file_range::{FileRange, Records};
pub(crate) use journaled::{AddToGroupCommitResult, JournaledEntry};
pub use open::OpenOptions;
pub use read::{ReadOutcome, ReadRequest};
pub use scrub::ScrubProgress;
pub(crate) use segment_checkpoint::{CheckpointBacklog, CheckpointPosition};
pub(crate) use sync_failure::require_power_loss_recovery;
pub use tiered::SegmentSpan;
pub use timestamps::TimestampedOffset;
pub use transactions::{AbortedTransaction, ReadCommittedResult};
pub use unsynced::QueuedAppend;

use self::checkpoint_override::{CheckpointOffsets, LogOffsetsCheckpoint};
use self::segments::{SegmentList, Segments};
use crate::error::StorageError;
use crate::format::epochs::EpochCache;
use crate::format::log_summary::LogSummary;
use crate::log_config::LogConfig;
use crate::prefetch::{NextWork, Prefetch, prefetch_shared};
use crate::producers::{ProducerEntry, ProducerState};
use crate::segment::{LogFiles, Segment};

/// A segmented commit log. Every method may block on the disk unless it says otherwise.
#[derive(Debug)]
pub struct Log {
    /// Unique in the process. Unlike the address, it orders logs in the same way in every run.
    pub(crate) serial: usize,
    /// Whether this is a standalone log, such as the metadata log, whose recovery point is not stored in a log
    /// directory's checkpoint files.
    is_alone: bool,
    files: Arc<LogFiles>,

    // The locks that are held during disk I/O, in the order in which they are taken.
    /// Held while removing segments from the list or replacing their files. Appends do not take it.
    structure: Mutex<()>,
    /// Held for the duration of a flush, so that only one runs at a time.
    flushing: Mutex<()>,
    writer: Mutex<LogWriterState>,
    /// The contents of the `log-summary` file. The lock is held while the file is written.
    summary: Mutex<LogSummary>,

    // Changed under the writer lock, and read without it.
    config: ArcSwap<LogConfig>,
    segments: Segments,
    offsets: offsets::LogOffsets,
    epochs: RwLock<EpochCache>,
    /// Producers also expire without the writer lock. This lock is never held during disk I/O, so reading the last stable
    /// offset does not wait for appends.
    producers: Mutex<ProducerState>,
    /// The number of bytes that the active segment's `.compacted` file describes.
    active_placed_bytes: AtomicU64,

    // Changed under the structure lock, and read without it.
    /// The offset at which compaction resumes.
    first_dirty: compact::FirstDirtyOffset,
    removals: compact::TombstoneRemovalCheckpoint,

    // Parts that guard their own state.
    /// Locked before `epochs` and `producers`, and never during disk I/O.
    ages: Mutex<ages::LogAges>,
    status: status::LogStatus,
    own_checkpoint: LogOffsetsCheckpoint,
    journal: journaled::LogJournalState,
    staged: staged::StagedAppends,
    unsynced: unsynced::UnsyncedBytes,
    deleted: retention::DeletedSegments,
    pending: pending::PendingWork,
    recovered: loss::RecoveredEnd,
    caches: Mutex<ReadCaches>,
    scrub: Mutex<scrub::ScrubState>,
}

/// What a log remembers to make reads cheaper. Their lock is never held during disk I/O, or while another is taken.
#[derive(Debug, Default)]
struct ReadCaches {
    positions: read::ReadPositionCache,
    verified: verified::ChecksumVerifiedRangeCache,
    /// The bytes of compacted segments whose base offsets were checked recently.
    placed: verified::ChecksumVerifiedRangeCache,
    evicted: page_cache::EvictionProgress,
    last_miss: Option<cached_read::PageCacheMiss>,
    cold: cold_reads::ColdOffsets,
}

/// The state that the writer lock protects.
#[derive(Debug, Default)]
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
    /// When this process created or opened the active segment, ms since 1970.
    created_ms: i64,
    /// The latest time passed in by a caller, in ms since 1970.
    now_ms: i64,
    /// The number of bytes preallocated for the active segment's file.
    reserved: u64,
    /// Whether the last preallocation succeeded, so that a write below `reserved` needs no more disk space.
    is_preallocated: bool,
    checkpoints: segment_checkpoint::SegmentCheckpoints,
}

impl Prefetch for Log {
    fn prefetch(&self, work: NextWork, depth: usize) {
        if depth == 0 {
            return prefetch_shared(self);
        }
        let Some(active) = self.segments.try_active() else {
            return;
        };
        if depth > 1 {
            return active.prefetch_buffer(work);
        }
        prefetch_shared(Arc::as_ptr(&active));
        if work == NextWork::Append {
            prefetch_shared(Arc::as_ptr(&self.config.load()));
        }
    }
}

impl Log {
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
            self.offsets.mark_durable(self.log_end_offset());
        }
        self.active().set_index_interval(config.index_interval_bytes);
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

    /// The number of producers that have state in this log. Not blocking.
    pub fn producer_count(&self) -> usize {
        self.producers.lock().len()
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
        Arc::clone(&self.segments.active())
    }

    /// The last segment that begins at or before `offset`.
    fn segment_index(segments: &Guard<Arc<SegmentList>>, offset: Offset) -> Option<usize> {
        segments
            .partition_point(|segment| segment.base() <= offset)
            .checked_sub(1)
    }
}
