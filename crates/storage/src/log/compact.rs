//! Compaction of one log. The dirty part is read into a map of each key's latest offset. Each group of segments is then
//! rewritten without the superseded records and swapped in.
//!
//! It runs on a cleaner thread, one at a time per log, and holds no lock while it reads and writes. Appends, reads and
//! flushes continue, and a concurrent truncation or deletion aborts it.

mod cleaning;
mod disk_turns;
mod first_dirty;
mod output;
mod removal_checkpoint;
mod swap;
#[cfg(test)]
mod tests;

use std::{
    path::PathBuf,
    sync::{Arc, atomic::AtomicBool},
};

use protocol::Offset;

pub(super) use first_dirty::FirstDirtyOffset;
pub(super) use removal_checkpoint::TombstoneRemovalCheckpoint;
pub(super) use swap::complete as complete_swaps;

use super::Log;
use crate::{
    compaction::{
        CompactionProgress, DirtyStats, FilterError, IoThrottler, TombstoneRemovalBounds,
        plan::{self, CleanableBounds, SegmentInfo},
    },
    error::StorageError,
    scan::BatchScanner,
    segment::Segment,
};

/// The memory limits, I/O throttle and other inputs of one compaction.
#[derive(Clone, Copy, Debug)]
pub struct CompactionRunOptions<'a> {
    /// Bytes that the map of keys may take.
    pub map_bytes: u64,
    /// How full the map may get, 0 to 1.
    pub load_factor: f64,
    /// Bytes read, and written, at once.
    pub io_buffer: u64,
    /// The I/O rate limiter.
    pub throttle: &'a IoThrottler,
    /// The time, in ms since 1970, from which `delete.retention.ms` is counted for tombstones that are seen for the
    /// first time.
    pub tombstones_from_ms: i64,
    /// Set to interrupt the compaction.
    pub stopping: &'a AtomicBool,
}

/// The statistics of one compaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CompactionStats {
    /// The new first dirty offset. Below it, each key has one record.
    pub cleaned_to: Offset,
    /// The bytes that were read, both to build the key map and to rewrite the segments.
    pub bytes_read: u64,
    /// Bytes written.
    pub bytes_written: u64,
    /// The number of records in the compacted segments before the compaction.
    pub records_read: u64,
    /// The number of records that were retained.
    pub records_kept: u64,
    /// The number of removed records that had no key. They were written before the topic was compacted.
    pub records_without_key: u64,
    /// Keys in the map.
    pub keys: u64,
    /// The number of segments before the compaction.
    pub segments_read: u64,
    /// The number of segments after the compaction.
    pub segments_left: u64,
}

/// The reason why a compaction ended early. The log stays consistent, and segments that were already replaced stay
/// compacted.
#[derive(Debug, thiserror::Error)]
pub enum CompactError {
    /// The compaction was stopped, or the log was truncated, trimmed, closed, failed or found damaged meanwhile.
    #[error("the compaction was interrupted")]
    Interrupted,
    /// A disk operation failed, or the data is corrupt.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// A batch's records cannot be read.
    #[error("batch at offset {offset} in {} cannot be compacted: {source}", path.display())]
    Records {
        /// The segment file.
        path: PathBuf,
        /// The batch's base offset.
        offset: Offset,
        /// The error from filtering the batch.
        source: FilterError,
    },
    /// The compaction panicked.
    #[error("the compaction panicked: {0}")]
    Panicked(String),
}

impl Log {
    /// Everything below this offset is compacted. Not blocking.
    pub fn first_dirty_offset(&self) -> Option<Offset> {
        self.first_dirty.get()
    }

    /// The offset below which this log's cleaner may have removed records. The first dirty offset is lower during a
    /// compaction, and after a repair or a crash. Not blocking.
    pub fn possibly_compacted_below(&self) -> Offset {
        let first_dirty = self.first_dirty_offset().unwrap_or(Offset::ZERO);
        if self.config.load().compact {
            first_dirty.max(self.files.gaps_below().min(self.active_base_offset()))
        } else {
            first_dirty
        }
    }

    /// Restores [`Log::first_dirty_offset`] from the checkpoint file after the log is opened.
    ///
    /// If the log now ends below the checkpointed `offset`, it is treated as dirty from its start, because the records
    /// that it refetches up to `offset` were never compacted on this replica.
    pub fn restore_first_dirty_offset(&self, offset: Offset) {
        if offset <= self.log_end_offset() {
            self.first_dirty.restore(offset);
            // The `log-summary` file may be an older copy.
            if let Err(error) = self.allow_gaps_below(offset) {
                tracing::warn!(%error, "cannot record that compaction has left gaps in the log");
            }
        }
    }

    /// The compaction progress that this replica reports to its leader, as of the last [`Log::dirtiness`]. Does not
    /// block.
    pub fn compaction_progress(&self) -> CompactionProgress {
        let compacted_to = self.first_dirty_offset().unwrap_or(Offset::ZERO);
        let expired_below = self.removals.expired_below().unwrap_or(Offset::ZERO);
        CompactionProgress {
            compacted_to,
            wanted: expired_below.min(compacted_to),
        }
    }

    /// The highest [`TombstoneRemovalBounds::removed_below`] that any compaction of this log has used. Markers and
    /// tombstones below it may be missing. Not blocking.
    pub fn removed_below(&self) -> Offset {
        self.removals.removed_below()
    }

    /// Durably raises [`Log::removed_below`]. A log must do so before it takes batches from a log that may lack markers
    /// and tombstones below `offset`.
    pub fn raise_removed_below(&self, offset: Offset) -> Result<(), StorageError> {
        let _structure = self.structure.lock();
        self.check_open()?;
        self.removals.raise_removed_below(&self.files.dir(), offset)
    }

    /// Rolls if the active segment holds offsets below `offset`, so that they can be compacted.
    pub(crate) fn roll_if_active_below(&self, offset: Offset, now_ms: i64) -> Result<(), StorageError> {
        if self.active().base() < offset {
            self.roll(now_ms)?;
        }
        Ok(())
    }

    /// Computes how dirty the log is. Records at or above `stable` (the high watermark) or the last stable offset are
    /// excluded. `removal` limits which markers and tombstones the compaction removes. `now_ms` is in ms since 1970.
    pub fn dirtiness(
        &self,
        stable: Offset,
        removal: TombstoneRemovalBounds,
        now_ms: i64,
    ) -> Result<DirtyStats, StorageError> {
        self.check_open()?;
        self.skip_deleted_damage()?;
        // The count is read first, so that `compact` detects any later truncation or damage.
        let dirtiness =
            self.retry_if_log_rewritten(|_| self.dirtiness_at(self.rewrite_count(), stable, now_ms))?;
        self.removals.set_time(now_ms);
        let expired_below = self
            .removals
            .expired_below()
            .map(|end| end.min(dirtiness.first_dirty));
        Ok(dirtiness.with_removal(removal, expired_below, &self.config()))
    }

    /// Fails if the log has a damaged range. It may hide a marker, a tombstone, or a value that a tombstone must delete.
    pub(crate) fn check_undamaged(&self) -> Result<(), StorageError> {
        let entry = self.files.damage.first_in(Offset::ZERO..self.log_end_offset());
        entry.map_or(Ok(()), |entry| Err(self.damaged(&entry)))
    }

    fn dirtiness_at(&self, generation: u64, stable: Offset, now_ms: i64) -> Result<DirtyStats, StorageError> {
        self.check_undamaged()?;
        let config = self.retention_config();
        let segments = self.segments.load_full();
        let (active, sealed) = segments.split_last().expect("a log has an active segment");
        let bounds = CleanableBounds {
            generation,
            log_start: self.log_start_offset(),
            log_end: self.log_end_offset(),
            active: active.base(),
            // A compacted segment is written durably, so the segments that it replaces must be durable first.
            stable: self.last_stable_offset(stable).min(self.recovery_point()),
            first_dirty: self.first_dirty_offset(),
        };
        let mut facts: Vec<_> = sealed.iter().map(unread).collect();
        for at in bounds.dirty(&facts) {
            let (segment, facts) = (&sealed[at], &mut facts[at]);
            if config.min_compaction_lag_ms(now_ms) > 0 {
                facts.newest_ms = match segment.newest()? {
                    Some((newest, _)) => newest,
                    None => segment.modified_ms()?,
                };
            }
            if config.max_compaction_lag_ms(now_ms).is_some() {
                let file = segment.file()?;
                let first = BatchScanner::new(&file, 0, segment.stored_size()?).next_header();
                let first = first.map_err(|error| segment.scan_error(error, 0))?;
                facts.first_ms = first.map(|(header, _)| header.max_timestamp).filter(|&t| t > 0);
            }
        }
        Ok(plan::assess(&facts, &bounds, &config, now_ms))
    }

    /// Compacts as much of the cleanable range in `dirtiness` as the key map can hold, and records the progress.
    /// `now_ms` (ms since 1970) is compared with delete horizons.
    pub fn compact(
        &self,
        dirtiness: &DirtyStats,
        now_ms: i64,
        resources: &CompactionRunOptions<'_>,
    ) -> Result<CompactionStats, CompactError> {
        let generation = dirtiness.generation;
        let first = |log: &Self| log.segments.load()[0].base();
        let began_with = first(self);
        self.raise_removed_below(dirtiness.removal.removed_below)?;
        let (done, pending) = cleaning::run(self, dirtiness, now_ms, resources).map_err(|error| {
            // An error caused by concurrently deleted files is not a failure of the log.
            let trimmed = || first(self) != began_with;
            let interrupted = match &error {
                CompactError::Storage(error) if error.is_not_found() => {
                    self.was_left(generation) || trimmed()
                }
                _ => self.was_left(generation),
            };
            match error {
                _ if interrupted => CompactError::Interrupted,
                CompactError::Storage(error) => {
                    let changes = self.files.damage.changes();
                    match self.locate_damage(&self.structure.lock(), &error, changes) {
                        Ok(true) => self
                            .check_undamaged()
                            .err()
                            .map_or(CompactError::Interrupted, Into::into),
                        located => located.err().unwrap_or(error).into(),
                    }
                }
                error => error,
            }
        })?;
        // No truncation in between.
        let _structure = self.structure.lock();
        if self.rewrite_count() == generation {
            self.first_dirty.advance(&self.files.dir(), done.cleaned_to)?;
            self.removals.set_pending(&self.files.dir(), pending)?;
        }
        Ok(done)
    }

    /// Whether a compaction must stop because the log was closed, or has changed since its rewrite count was
    /// `generation`.
    fn was_left(&self, generation: u64) -> bool {
        self.is_closed() || self.rewrite_count() != generation
    }
}

fn unread(segment: &Arc<Segment>) -> SegmentInfo {
    SegmentInfo {
        base: segment.base(),
        size: segment.size(),
        index_size: 0,
        newest_ms: 0,
        first_ms: None,
    }
}
