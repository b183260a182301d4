//! Opening and closing a log.

use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
};

use arc_swap::ArcSwap;
use parking_lot::{Mutex, RwLock};
use protocol::Offset;

use super::checkpoint_override::LogOffsetsCheckpoint;
use super::roll::release_reserved;
use super::segment_checkpoint::SegmentCheckpoints;
use super::sync_failure::SyncFailure;
use super::{Log, LogWriterState, compact, journaled, loss, offsets, pending, retention, status};
use crate::error::StorageError;
use crate::format::IMPORTED_EPOCHS_FILE;
use crate::fs::disk;
use crate::log_config::LogConfig;
use crate::recovery::{RecoveryReport, recover};
use crate::segment::LogFiles;

static NEXT_SERIAL: AtomicUsize = AtomicUsize::new(0);

/// The options for opening a log, mostly from its log directory's checkpoint files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OpenOptions {
    /// The checkpointed recovery point. `None` if the log is not in the checkpoint.
    pub recovery_point: Option<Offset>,
    /// The log start offset of the last checkpoint.
    pub log_start_offset: Offset,
    /// Whether this is a standalone log, such as the metadata log, which no log directory's checkpoint file lists. Each
    /// segment roll then makes all earlier data durable, and records the new recovery point in a `log-checkpoint` file
    /// next to the segments.
    pub is_alone: bool,
    /// Whether the log was closed cleanly, so that recovery need not scan it.
    pub clean_shutdown: bool,
    /// Whether the machine has not restarted since the log was last written, so that no power loss explains any damage.
    pub has_page_cache: bool,
    /// The time, ms since 1970.
    pub now_ms: i64,
}

impl Log {
    /// Opens the log in `dir`, creating the directory if necessary. After an unclean shutdown the tail is scanned,
    /// truncated if it is torn, and synced. Other damage becomes [`Log::damaged_ranges`]. An unreadable end, and damage above a
    /// standalone log's recovery point, return [`StorageError::Corrupt`].
    pub fn open(
        dir: &Path,
        config: LogConfig,
        options: OpenOptions,
    ) -> Result<(Self, RecoveryReport), StorageError> {
        // Every replica has the same batches. If one of them causes a panic, the brokers must still start.
        let open = || Self::open_and_recover(dir, config, options);
        supervision::catch("opening of a log", supervision::Impact::Contained, open).unwrap_or_else(|_| {
            Err(StorageError::Failed {
                path: dir.to_owned(),
                reason: "opening it has panicked".to_owned(),
            })
        })
    }

    fn open_and_recover(
        dir: &Path,
        config: LogConfig,
        options: OpenOptions,
    ) -> Result<(Self, RecoveryReport), StorageError> {
        let created = !dir.exists();
        if created {
            std::fs::create_dir_all(dir).map_err(StorageError::io("create", dir))?;
        }
        let files = Arc::new(LogFiles::new(dir.to_owned()));
        if options.is_alone {
            files.damage.keep_in_memory();
        }
        let is_checkpointed = options.recovery_point.is_some();
        let (own_checkpoint, options) = LogOffsetsCheckpoint::open(dir, options)?;
        let sync_failure = SyncFailure::load(dir)?;
        let options = sync_failure.map_or(options, |failure| failure.correct(options));
        let recovered = recover(
            &files,
            compact::complete_swaps(dir)?,
            &config,
            options,
            is_checkpointed,
        )?;
        let (end, opened, plan) = (recovered.state.tail.end, recovered.state, recovered.plan);
        let unsynced = opened
            .segments
            .split_last()
            .map(|(_, sealed)| sealed.iter().filter(|s| s.is_held()).cloned().collect());
        let checkpoint = opened.checkpoint.map(|checkpoint| checkpoint.offset);
        let inner = opened.segments[opened.segments.len() - 1].base().next()..checkpoint.unwrap_or(end);
        let previous = plan
            .snapshots
            .iter()
            .copied()
            .rfind(|offset| inner.contains(offset));
        let writer = LogWriterState {
            unsynced: unsynced.unwrap_or_default(),
            unsynced_snapshots: opened.unsynced_snapshots,
            active_dirty: opened.unsynced && !opened.active_synced,
            directory_dirty: opened.unsynced || opened.directory_unsynced,
            parent_dirty: created,
            epochs_dirty: opened.epochs_changed,
            first_timestamp: opened.tail.first_timestamp,
            created_ms: options.now_ms,
            now_ms: options.now_ms,
            reserved: opened.segments.last().map_or(0, |active| active.size()),
            checkpoints: SegmentCheckpoints::new(opened.checkpoint, previous),
            ..LogWriterState::default()
        };
        let log = Self {
            serial: NEXT_SERIAL.fetch_add(1, Ordering::Relaxed),
            segments: super::Segments::new(&files, opened.segments),
            files,
            config: ArcSwap::from_pointee(config),
            offsets: offsets::LogOffsets::new(recovered.start, end),
            is_alone: options.is_alone,
            first_dirty: compact::FirstDirtyOffset::open(dir)?,
            removals: compact::TombstoneRemovalCheckpoint::open(dir, end, own_checkpoint.writer.clone())?,
            own_checkpoint,
            epochs: RwLock::new(opened.epochs),
            summary: Mutex::new(recovered.summary),
            producers: Mutex::new(opened.producers),
            active_placed_bytes: AtomicU64::new(0),
            ages: Mutex::new(super::ages::LogAges::load(dir)),
            status: status::LogStatus::default(),
            journal: journaled::LogJournalState::default(),
            staged: super::staged::StagedAppends::default(),
            unsynced: super::unsynced::UnsyncedBytes::default(),
            deleted: retention::DeletedSegments::default(),
            pending: pending::PendingWork::default(),
            recovered: loss::RecoveredEnd::new(end, opened.report.lost),
            caches: Mutex::default(),
            scrub: Mutex::default(),
            flushing: Mutex::new(()),
            structure: Mutex::new(()),
            writer: Mutex::new(writer),
        };
        log.truncate_ages(end);
        if opened.unsynced {
            // A process that was killed leaves batches in the page cache only.
            log.flush()?;
        }
        if !plan.journal_tokens.is_empty() {
            // The log is synced now, and no entry may be replayed over its next changes.
            journaled::remove_tokens(dir, &plan.journal_tokens)?;
            disk::sync_dir(dir)?;
        }
        // A standalone log is the only record of its loss, so it keeps reporting it.
        if !(log.is_alone && opened.report.lost) {
            let trusted = options.recovery_point;
            log.own_checkpoint.log_opened(dir, log.bounds(), trusted)?;
        }
        if sync_failure.is_some() {
            SyncFailure::forget(dir)?;
        }
        if log.is_alone {
            for range in log.files.damage.unreadable() {
                log.rescan(range.start)?;
            }
            log.forget_removed_damage();
        } else {
            let is_from_kafka =
                recovered.may_be_imported && dir.with_file_name(IMPORTED_EPOCHS_FILE).exists();
            log.load_placement();
            log.check_segments(&plan.orphans, recovered.has_lost_ranges, is_from_kafka)?;
        }
        let in_use = [previous, checkpoint, Some(end)];
        log.remove_unused_snapshots(
            plan.snapshots
                .into_iter()
                .filter(|&offset| !in_use.contains(&Some(offset))),
        )?;
        match log.store_index_entries() {
            // The entries stay in memory until the disk has room.
            Err(error) if error.is_exhaustion() => {}
            stored => stored?,
        }
        Ok((log, opened.report))
    }

    /// Durably stores the recovery point beside the segments, so that the next open takes no damage below it for a torn write.
    pub fn store_recovery_point(&self) -> Result<(), StorageError> {
        let _structure = self.structure.lock();
        self.check_open()?;
        self.own_checkpoint
            .notify(&self.files.dir(), self.bounds(), self.bounds())
    }

    /// Closes the log to all changes. A clean close flushes everything and writes the indexes and a producer snapshot,
    /// so that the next open need not scan. An unclean close abandons the records that are only in the journal.
    pub fn close(&self, clean: bool) -> Result<(), StorageError> {
        // Wait for running file operations. None starts after this.
        let structure = self.structure.lock();
        if clean {
            self.locate_holes(&structure)?;
            self.write_append_times();
            let mut writer = self.writer.lock();
            self.check_usable(&writer)?;
            let active = self.active();
            active.write_buffered()?;
            writer.checkpoints.clear();
            active.write_indexes()?;
            self.write_snapshot(&mut writer, self.log_end_offset())?;
            release_reserved(&mut writer, &active);
            writer.active_dirty = true;
            writer.directory_dirty = true;
            writer.epochs_dirty = true;
            drop(writer);
            self.flush()?;
        }
        self.mark_closed(&self.writer.lock());
        self.forget_unsynced();
        // The caller may keep the files, or read them by their names.
        self.write_buffered();
        self.close_journal(clean)
    }
}
