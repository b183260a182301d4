//! Opening and closing a log.

use std::{
    fs::DirEntry,
    path::Path,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicI64, AtomicU64, AtomicUsize, Ordering},
    },
};

use arc_swap::ArcSwap;
use parking_lot::{Mutex, RwLock};
use protocol::Offset;

use super::checkpoint_override::LogOffsetsCheckpoint;
use super::roll::release_reserved;
use super::summary::batches_confirm_epochs;
use super::sync_failure::SyncFailure;
use super::{Log, LogWriterState, SegmentList, compact, journaled, loss};
use crate::error::StorageError;
use crate::format::epochs::EpochCache;
use crate::format::log_summary::{LogSummary, StoredEpochs};
use crate::format::{
    DELETED_SUFFIX, FileKind, IMPORTED_EPOCHS_FILE, LOG_SUMMARY_FILE, SEGMENTS_MISSING_FILE, TEMP_SUFFIX,
    producer_snapshot,
};
use crate::fs::disk;
use crate::journal::format::JournalToken;
use crate::log_config::LogConfig;
use crate::producers::ProducerState;
use crate::recovery::{ActiveSegmentState, LogRecovery, RecoveryReport};
use crate::scan::BatchScanner;
use crate::segment::{LOOKUP_BYTES, LogFiles, Segment, close_compacted_transactions, summary_base};
use crate::verify::{ScanItem, UNBOUNDED};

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

/// The files found in the log's directory.
struct FoundLogFiles {
    segments: SegmentList,
    epochs: StoredEpochs,
    /// The base offsets of the index files without a segment, in order.
    orphans: Vec<Offset>,
    /// The base offset of the last segment that was deleted and awaited its removal.
    last_deleted: Option<Offset>,
    journal_tokens: Vec<JournalToken>,
}

impl Log {
    /// Opens the log in `dir`, creating the directory if necessary. After an unclean shutdown the tail is scanned,
    /// truncated if it is torn, and synced. Other damage becomes [`Log::damaged_ranges`], or in a standalone log
    /// returns [`StorageError::Corrupt`].
    pub fn open(
        dir: &Path,
        config: LogConfig,
        options: OpenOptions,
    ) -> Result<(Self, RecoveryReport), StorageError> {
        let created = !dir.exists();
        if created {
            std::fs::create_dir_all(dir).map_err(StorageError::io("create", dir))?;
        }
        let files = Arc::new(LogFiles::new(dir.to_owned()));
        let is_checkpointed = options.recovery_point.is_some();
        let (own_checkpoint, options) = LogOffsetsCheckpoint::open(dir, options)?;
        let sync_failure = SyncFailure::load(dir)?;
        let options = sync_failure.map_or(options, |failure| failure.correct(options));
        let mut found = look(dir, compact::complete_swaps(dir)?, &files)?;
        if !options.is_alone {
            reject_files_of_other_logs(&files, &mut found)?;
        }
        let journal_tokens = std::mem::take(&mut found.journal_tokens);
        let was_empty = found.segments.is_empty();
        let (orphans, last_deleted) = (std::mem::take(&mut found.orphans), found.last_deleted);
        let (summary, epochs_crc) = (found.epochs.summary, found.epochs.crc);
        files.set_gaps_below(found.epochs.gaps_below().unwrap_or(UNBOUNDED));
        let has_lost_ranges = !files.damage.load(dir)?;
        let mut opened = if was_empty {
            forget_all_snapshots(dir)?;
            let first = Segment::create(&files, options.log_start_offset, config.index_interval_bytes)?;
            found.segments.push(Arc::new(first));
            RecoveredLogState::empty(found.segments, options)
        } else {
            open_segments(&files, &config, options, is_checkpointed, found)?
        };

        let mut start = options.log_start_offset;
        // Missing files delete no records, so the offsets before the first segment are normally a damaged range. They
        // are not if a reset or a deletion has come after the stored offset.
        if options.is_alone || options.recovery_point <= Some(start) || last_deleted >= Some(start) {
            start = start.max(opened.segments[0].base());
        }
        if start > opened.tail.end {
            // The log start offset is beyond the tail that survived the crash, so all remaining records were already
            // deleted.
            opened.report.lost = true;
            if !options.is_alone {
                loss::note(dir)?;
            }
            start = options.log_start_offset;
            opened.restart_at(&files, start, &config)?;
        }
        if !options.is_alone {
            if opened.report.lost {
                loss::note(dir)?;
            }
            opened.report.lost |= loss::is_noted(dir)?;
        }
        opened.epochs_changed |= opened.epochs.truncate_from_end(opened.tail.end);
        opened.epochs_changed |= opened.epochs.follow_log_start(start, opened.tail.end);

        let end = opened.tail.end;
        if files.gaps_below() == UNBOUNDED && !options.is_alone {
            files.set_gaps_below(end);
        }
        let unsynced = opened
            .segments
            .split_last()
            .map(|(_, sealed)| sealed.iter().filter(|s| s.is_held()).cloned().collect());
        let writer = LogWriterState {
            unsynced: unsynced.unwrap_or_default(),
            unsynced_snapshots: opened.unsynced_snapshots,
            active_dirty: opened.unsynced && !opened.active_synced,
            directory_dirty: was_empty || opened.unsynced || opened.directory_unsynced,
            parent_dirty: created,
            epochs_dirty: opened.epochs_changed,
            syncs_lacked_space: false,
            unflushed_records: 0,
            marker_end: Offset::ZERO,
            unflushed_since_ms: None,
            first_timestamp: opened.tail.first_timestamp,
            created_ms: options.now_ms,
            now_ms: options.now_ms,
            is_preallocated: false,
            has_lost_first_batches: files.first_batches.reaches(end),
            reserved: opened.segments.last().map_or(0, |active| active.size()),
        };
        let log = Self {
            serial: NEXT_SERIAL.fetch_add(1, Ordering::Relaxed),
            segments: files.list(opened.segments),
            files,
            config: ArcSwap::from_pointee(config),
            start: AtomicI64::new(start.0),
            end: AtomicI64::new(end.0),
            durable: AtomicI64::new(end.0),
            recovery_point: AtomicI64::new(end.0),
            own_checkpoint,
            is_alone: options.is_alone,
            first_dirty: compact::FirstDirtyOffset::open(dir)?,
            removals: compact::TombstoneRemovalCheckpoint::open(dir, end)?,
            generation: AtomicU64::new(0),
            epochs: RwLock::new(opened.epochs),
            summary: Mutex::new(summary.unwrap_or(LogSummary {
                epochs_crc,
                gaps_below: None,
            })),
            scrub_cursor: Mutex::default(),
            active_placed_bytes: AtomicU64::new(0),
            unexplained_gaps: Mutex::default(),
            producers: Mutex::new(opened.producers),
            verified: Mutex::default(),
            placed: Mutex::default(),
            evicted: Mutex::default(),
            read_hints: Mutex::default(),
            flushing: Mutex::new(()),
            journal: journaled::LogJournalState::default(),
            failure: OnceLock::new(),
            lost: AtomicBool::new(opened.report.lost),
            opened_at: end,
            closed: AtomicBool::new(false),
            home: OnceLock::new(),
            topic_id: OnceLock::new(),
            unlisted: Mutex::default(),
            deleted: Mutex::default(),
            end_at_maintenance: AtomicI64::new(-1),
            pending_work: AtomicBool::new(true),
            structure: Mutex::new(()),
            writer: Mutex::new(writer),
        };
        if opened.unsynced {
            // A process that was killed leaves batches in the page cache only.
            log.flush()?;
        }
        if !journal_tokens.is_empty() {
            // The log is synced now, and no entry may be replayed over its next changes.
            journaled::remove_tokens(dir, &journal_tokens)?;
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
        if !log.is_alone {
            let is_from_kafka =
                summary.is_none() && !was_empty && dir.with_file_name(IMPORTED_EPOCHS_FILE).exists();
            log.load_placement();
            log.check_segments(&orphans, has_lost_ranges, is_from_kafka)?;
            log.store_first_batches();
        }
        Ok((log, opened.report))
    }

    /// Closes the log to all changes. A clean close flushes everything and writes the indexes and a producer snapshot,
    /// so that the next open need not scan. An unclean close abandons the records that are only in the journal.
    pub fn close(&self, clean: bool) -> Result<(), StorageError> {
        // Wait for running file operations. None starts after this.
        let structure = self.structure.lock();
        if clean {
            self.locate_holes(&structure)?;
            let mut writer = self.writer.lock();
            self.check_usable(&writer)?;
            let active = self.active();
            active.write_buffered()?;
            active.write_indexes()?;
            self.write_snapshot(&mut writer, self.log_end_offset())?;
            release_reserved(&mut writer, &active);
            self.store_first_batches();
            writer.active_dirty = true;
            writer.directory_dirty = true;
            writer.epochs_dirty = true;
            drop(writer);
            self.flush()?;
        }
        {
            let _writer = self.writer.lock();
            self.closed.store(true, Ordering::Release);
        }
        // The caller may keep the files, or read them by their names.
        self.write_buffered();
        self.close_journal(clean)
    }
}

/// The state recovered from a log's files.
struct RecoveredLogState {
    segments: SegmentList,
    tail: ActiveSegmentState,
    producers: ProducerState,
    epochs: EpochCache,
    report: RecoveryReport,
    /// Whether the log has appends or truncations that may not be synced.
    unsynced: bool,
    /// Whether the last segment is known to be synced, even if other data of the log may not be.
    active_synced: bool,
    /// Producer snapshots that may be unsynced. They can wait for the next flush.
    unsynced_snapshots: Vec<Offset>,
    /// Whether file creations or removals may be unsynced.
    directory_unsynced: bool,
    /// Whether the leader epochs differ from their checkpoint file.
    epochs_changed: bool,
}

impl RecoveredLogState {
    /// Creates the state of an empty log: a new one, or one whose directory has no segments left.
    fn empty(segments: SegmentList, options: OpenOptions) -> Self {
        let end = options.log_start_offset;
        Self {
            segments,
            tail: ActiveSegmentState {
                end,
                first_timestamp: None,
            },
            producers: ProducerState::new(),
            epochs: EpochCache::default(),
            report: RecoveryReport {
                lost: options.recovery_point.is_some_and(|synced| synced > end),
                ..RecoveryReport::default()
            },
            unsynced: false,
            active_synced: false,
            unsynced_snapshots: Vec::new(),
            directory_unsynced: false,
            epochs_changed: false,
        }
    }

    fn restart_at(
        &mut self,
        files: &Arc<LogFiles>,
        start: Offset,
        config: &LogConfig,
    ) -> Result<(), StorageError> {
        for segment in self.segments.iter().rev() {
            segment.close();
            self.report.bytes_cut += segment.size();
            for kind in FileKind::ALL {
                disk::remove(&segment.path(kind))?;
            }
        }
        forget_all_snapshots(&files.dir())?;
        self.segments = vec![Arc::new(Segment::create(
            files,
            start,
            config.index_interval_bytes,
        )?)];
        self.tail = ActiveSegmentState {
            end: start,
            first_timestamp: None,
        };
        self.producers.clear();
        self.epochs.clear();
        self.unsynced = true;
        self.active_synced = false;
        self.unsynced_snapshots.clear();
        Ok(())
    }
}

/// Classifies the directory's files, and removes temporary files from earlier runs.
fn look(dir: &Path, entries: Vec<DirEntry>, files: &Arc<LogFiles>) -> Result<FoundLogFiles, StorageError> {
    let mut logs = Vec::new();
    let mut others = Vec::new();
    let mut journal_tokens = Vec::new();
    let (mut orphans, mut last_deleted) = (Vec::new(), None);
    let epochs = StoredEpochs::load(dir)?;
    for entry in entries {
        let name = entry.file_name();
        let Some(name) = name.to_str() else { continue };
        if let Some((base, FileKind::Log)) = name.strip_suffix(DELETED_SUFFIX).and_then(FileKind::parse) {
            last_deleted = Some(base);
        }
        let is_outdated =
            name == SEGMENTS_MISSING_FILE || (name == LOG_SUMMARY_FILE && epochs.summary.is_none());
        if name.ends_with(DELETED_SUFFIX) || name.ends_with(TEMP_SUFFIX) || is_outdated {
            disk::remove(&entry.path())?;
        }
        journal_tokens.extend(JournalToken::from_file_name(name));
        match FileKind::parse(name) {
            Some((base, FileKind::Log)) => {
                let metadata = entry
                    .metadata()
                    .map_err(StorageError::io("stat", &entry.path()))?;
                logs.push((base, metadata.len()));
            }
            Some((_, FileKind::ProducerSnapshot)) => {}
            Some((base, _)) => others.push((base, entry.path())),
            None => others.extend(summary_base(name).map(|base| (base, entry.path()))),
        }
    }
    logs.sort_unstable();
    for (base, path) in others {
        if logs.binary_search_by_key(&base, |&(b, _)| b).is_err() {
            disk::remove(&path)?;
            orphans.push(base);
        }
    }
    Ok(FoundLogFiles {
        segments: logs
            .iter()
            .map(|&(base, size)| Arc::new(Segment::existing(files, base, size)))
            .collect(),
        epochs,
        orphans,
        last_deleted,
        journal_tokens,
    })
}

/// Runs before recovery, so that such a file decides neither the log end offset nor the producers' state.
fn reject_files_of_other_logs(files: &Arc<LogFiles>, found: &mut FoundLogFiles) -> Result<(), StorageError> {
    let dir = files.dir();
    files
        .first_batches
        .load(&dir, &found.epochs.epochs.clone().unwrap_or_default());
    let last = found.segments.last().map(|last| last.base());
    for segment in &mut found.segments {
        if segment.has_file_of_other_log() {
            if Some(segment.base()) == last {
                loss::note(&dir)?;
            }
            segment.reject_file()?;
            *segment = Arc::new(Segment::existing(files, segment.base(), 0));
        }
    }
    Ok(())
}

fn open_segments(
    files: &Arc<LogFiles>,
    config: &LogConfig,
    options: OpenOptions,
    is_checkpointed: bool,
    mut found: FoundLogFiles,
) -> Result<RecoveredLogState, StorageError> {
    let dir = &*files.dir();
    let mut segments = found.segments.clone();
    let (mut epochs, verified_epochs) = (found.epochs.epochs.clone(), found.epochs.verified());
    let first = segments[0].base();
    let are_right = |epochs: &EpochCache, end: Offset| -> Result<bool, StorageError> {
        let offsets = (first.max(options.log_start_offset), end);
        Ok(found.epochs.summary.is_some() || batches_confirm_epochs(&found.segments, epochs, offsets)?)
    };
    let reaches = |end: Offset| options.recovery_point.is_none_or(|synced| synced <= end);
    if options.clean_shutdown
        && let Some(epochs) = epochs.clone()
        && let Some(tail) = clean_tail(&segments[segments.len() - 1], config, &epochs)?
        && let Some((at, producers)) = producer_snapshot::load_latest_snapshot(dir, first, tail.end)
            .map_err(StorageError::io("read", dir))?
        && at == tail.end
        && reaches(tail.end)
        && are_right(&epochs, tail.end)?
    {
        return Ok(RecoveredLogState {
            segments,
            tail,
            producers,
            epochs,
            report: RecoveryReport::default(),
            unsynced: false,
            active_synced: false,
            unsynced_snapshots: Vec::new(),
            directory_unsynced: false,
            epochs_changed: false,
        });
    }

    // The snapshot at the first segment holds the producer state from deleted segments.
    let synced = options.recovery_point.unwrap_or(first).max(first);
    // A segment that may have grown since is replayed in full, because only that finds its aborted transactions.
    let holder = segments.partition_point(|segment| segment.base() <= synced);
    let changed = segments[holder.saturating_sub(1)].base();
    let snapshot = producer_snapshot::load_latest_snapshot(dir, first, changed)
        .map_err(StorageError::io("read", dir))?;
    let (replay_from, mut producers) = snapshot.unwrap_or_else(|| (first, ProducerState::new()));
    if replay_from < changed {
        close_compacted_transactions(&mut producers, replay_from, &segments)?;
    }
    if let Some(stored) = &epochs
        && !are_right(stored, changed)?
    {
        tracing::warn!(log = %dir.display(), "leader-epoch-checkpoint does not match the batches; rebuilding it");
        epochs = None;
    }
    let walk_from = match epochs {
        Some(_) => replay_from.min(synced),
        None => first,
    };
    let begin = segments
        .partition_point(|segment| segment.base() <= walk_from)
        .saturating_sub(1);
    let mut recovery = LogRecovery {
        synced_below: options.recovery_point,
        replay_from,
        producers,
        snapshots: Vec::new(),
        unproven: Vec::new(),
        notes_losses: !options.is_alone,
        removed: false,
        is_checkpointed,
        has_page_cache: options.has_page_cache,
        damaged_from: None,
        epochs: epochs.clone().unwrap_or_default(),
        verified_epochs,
        files: Arc::clone(files),
        index_interval: config.index_interval_bytes,
        report: RecoveryReport::default(),
    };
    // The scanned batches are a more reliable source of epochs than a file that is unverified or may be out of date.
    let known_below = found
        .epochs
        .summary
        .map_or_else(|| segments[begin].base(), |_| synced);
    recovery.epochs.truncate_from_end(known_below);
    forget_unsynced_indexes(&segments[..begin], segments[begin].base(), synced)?;
    let Some(tail) = recovery.run(&mut segments, begin)? else {
        (found.epochs.epochs, found.epochs.summary) = (None, None);
        files.set_gaps_below(UNBOUNDED);
        return open_segments(files, config, options, is_checkpointed, found);
    };
    recovery.prove()?;
    let active_synced = recovery.unproven.last().is_some_and(|(proven, _)| {
        let active = segments.last();
        active.is_some_and(|active| Arc::ptr_eq(active, proven))
    });
    let mut unsynced_snapshots = forget_unsynced_snapshots(dir, synced.min(tail.end), &recovery.snapshots)?;
    // The indexes of all scanned segments are rewritten, and synced by the first flush.
    for segment in &segments[begin.min(segments.len() - 1)..] {
        segment.hold_for_write()?;
    }
    unsynced_snapshots.retain(|snapshot| *snapshot >= synced || recovery.snapshots.contains(snapshot));
    for &snapshot in &unsynced_snapshots {
        if !recovery.snapshots.contains(&snapshot) {
            // Rewrite it in place, because it may already be synced and be the only record of deleted batches.
            disk::write_again_if_present(&producer_snapshot::snapshot_path(dir, snapshot))?;
        }
    }
    let clean =
        recovery.report.bytes_cut == 0 && !recovery.removed && options.recovery_point == Some(tail.end);
    Ok(RecoveredLogState {
        segments,
        tail,
        producers: recovery.producers,
        epochs_changed: epochs.as_ref() != Some(&recovery.epochs),
        epochs: recovery.epochs,
        report: recovery.report,
        unsynced: !clean,
        active_synced,
        // Files that were removed now, or at an earlier start without a later flush, must not reappear.
        directory_unsynced: true,
        unsynced_snapshots,
    })
}

/// Removes the producer snapshots above the synced data that survived, except those that recovery has just written, and
/// returns the remaining ones. The removed snapshots may describe lost batches whose offsets will be reused. The flush
/// that makes those offsets durable also syncs the removal, so the snapshots cannot reappear as valid.
fn forget_unsynced_snapshots(
    dir: &Path,
    synced: Offset,
    written: &[Offset],
) -> Result<Vec<Offset>, StorageError> {
    let mut snapshots = producer_snapshot::list_snapshots(dir).map_err(StorageError::io("list", dir))?;
    for unsynced in snapshots.extract_if(.., |snapshot| *snapshot > synced && !written.contains(snapshot)) {
        disk::remove(&producer_snapshot::snapshot_path(dir, unsynced))?;
    }
    Ok(snapshots)
}

/// Removes all producer snapshots of a log that restarts empty.
fn forget_all_snapshots(dir: &Path) -> Result<(), StorageError> {
    producer_snapshot::remove_snapshots_above(dir, Offset(-1))
}

/// Removes the index files of the segment that ends at the recovery point, unless recovery scans that segment. It may
/// have been sealed after the last flush, so a power loss may have left its indexes in any state. They are rebuilt on
/// demand.
fn forget_unsynced_indexes(below: &[Arc<Segment>], end: Offset, synced: Offset) -> Result<(), StorageError> {
    let Some(last) = below.last().filter(|_| end == synced) else {
        return Ok(());
    };
    [FileKind::OffsetIndex, FileKind::TimeIndex]
        .into_iter()
        .try_for_each(|kind| disk::remove(&last.path(kind)))
}

/// Finds the end of a cleanly closed log from its last segment's indexes and the few batches after them. Returns `None`
/// if they are inconsistent.
fn clean_tail(
    active: &Segment,
    config: &LogConfig,
    epochs: &EpochCache,
) -> Result<Option<ActiveSegmentState>, StorageError> {
    let Some(mut indexes) = active.stored_indexes(config.index_interval_bytes)? else {
        return Ok(None);
    };
    let file = active.hold_for_write()?;
    let first = BatchScanner::new(&file, 0, active.size()).next_header();
    let Ok(first) = first else { return Ok(None) };
    let mut scanner = active.scanner(&file, None, epochs.clone())?.reading(LOOKUP_BYTES);
    let read_error = |error| active.read_error(error);
    if let Some(entry) = indexes.entry_for(UNBOUNDED) {
        scanner.seek_indexed(entry).map_err(read_error)?;
    }
    if scanner.position() != indexes.resume_position() {
        return Ok(None);
    }
    while let Some(item) = scanner.next_item().map_err(read_error)? {
        let ScanItem::Batch(header, position) = item else {
            return Ok(None);
        };
        indexes.add(&header, position);
    }
    let end = scanner.next_offset();
    if !active.confirms_newest(indexes.newest())? {
        return Ok(None);
    }
    let Some(aborted) = active.stored_aborted()? else {
        return Ok(None);
    };
    active.set_indexes(indexes);
    active.set_aborted(aborted);
    Ok(Some(ActiveSegmentState {
        end,
        first_timestamp: first.map(|(header, _)| header.max_timestamp).filter(|&t| t >= 0),
    }))
}
