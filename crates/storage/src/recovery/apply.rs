//! Brings a log's files into a consistent state, as the plan decides.

use std::{fs::DirEntry, path::Path, sync::Arc};

use protocol::Offset;

use super::RecoveryReport;
use super::checkpoint::{SegmentPrefix, has_complete_indexes};
use super::plan::{FilePlan, LastRun};
use super::scan::{ActiveSegmentState, LogRecovery};
use super::survey::{DirectorySurvey, batches_confirm_epochs};
use crate::error::StorageError;
use crate::format::{FileKind, epochs::EpochCache, log_summary::LogSummary, producer_snapshot};
use crate::fs::disk;
use crate::log::{CheckpointPosition, OpenOptions, loss};
use crate::log_config::LogConfig;
use crate::producers::ProducerState;
use crate::segment::{LogFiles, Segment, close_compacted_transactions};
use crate::verify::UNBOUNDED;

/// A recovered log, and the findings for the steps that need it to be open.
pub(crate) struct Recovered {
    pub(crate) state: RecoveredLogState,
    pub(crate) start: Offset,
    pub(crate) plan: FilePlan,
    pub(crate) summary: LogSummary,
    /// Whether the log has segments but no valid summary, as an import from Kafka leaves it.
    pub(crate) may_be_imported: bool,
    /// Whether any segment may have a damaged range that is not stored.
    pub(crate) has_lost_ranges: bool,
}

/// Recovers the log whose directory has these sorted entries. `is_checkpointed` says that the log directory's checkpoint lists it.
pub(crate) fn recover(
    files: &Arc<LogFiles>,
    entries: Vec<DirEntry>,
    config: &LogConfig,
    options: OpenOptions,
    is_checkpointed: bool,
) -> Result<Recovered, StorageError> {
    let (dir, last_run) = (
        &*files.dir(),
        LastRun {
            options,
            is_checkpointed,
        },
    );
    let mut found = DirectorySurvey::read(files, entries)?;
    let plan = FilePlan::of(std::mem::take(&mut found.names), found.epochs.summary.is_some());
    let summary = found.epochs.summary.unwrap_or(LogSummary {
        epochs_crc: found.epochs.crc,
        gaps_below: None,
    });
    let may_be_imported = found.epochs.summary.is_none() && !found.segments.is_empty();
    let has_lost_ranges = found.has_lost_ranges;

    plan.obsolete
        .iter()
        .try_for_each(|name| disk::remove(&dir.join(name)))?;
    let mut state = if found.segments.is_empty() {
        let mut empty = RecoveredLogState::empty(files, options.log_start_offset, config)?;
        empty.report.lost = last_run.is_synced(empty.tail.end);
        empty
    } else {
        open_segments(files, config, last_run, found)?
    };

    let start = last_run.log_start(state.segments[0].base(), plan.last_deleted);
    // If the log start offset is beyond the tail that survived the crash, all remaining records were already deleted.
    let must_restart = start > state.tail.end;
    state.report.lost |= must_restart;
    if !options.is_alone {
        if state.report.lost {
            loss::note(dir)?;
        }
        state.report.lost |= plan.has_loss_marker;
    }
    if must_restart {
        state = state.restart_at(files, start, config)?;
    }
    let end = state.tail.end;
    state.epochs_changed |= state.epochs.truncate_from_end(end);
    state.epochs_changed |= state.epochs.follow_log_start(start, end);
    if files.gaps_below() == UNBOUNDED && !options.is_alone {
        files.set_gaps_below(end);
    }
    Ok(Recovered {
        state,
        start,
        plan,
        summary,
        may_be_imported,
        has_lost_ranges,
    })
}

/// The state recovered from a log's files.
#[derive(Default)]
pub(crate) struct RecoveredLogState {
    pub(crate) segments: Vec<Arc<Segment>>,
    pub(crate) tail: ActiveSegmentState,
    /// The active segment's checkpoint, if recovery has used one.
    pub(crate) checkpoint: Option<CheckpointPosition>,
    pub(crate) producers: ProducerState,
    pub(crate) epochs: EpochCache,
    pub(crate) report: RecoveryReport,
    /// Whether the log has appends or truncations that may not be synced.
    pub(crate) unsynced: bool,
    /// Whether the last segment is known to be synced, even if other data of the log may not be.
    pub(crate) active_synced: bool,
    /// Producer snapshots that may be unsynced. They can wait for the next flush.
    pub(crate) unsynced_snapshots: Vec<Offset>,
    /// Whether file creations or removals may be unsynced.
    pub(crate) directory_unsynced: bool,
    /// Whether the leader epochs differ from their checkpoint file.
    pub(crate) epochs_changed: bool,
}

impl RecoveredLogState {
    /// Creates the first segment in a directory that has none.
    fn empty(files: &Arc<LogFiles>, start: Offset, config: &LogConfig) -> Result<Self, StorageError> {
        producer_snapshot::remove_snapshots(&files.dir(), |_| true)?;
        Ok(Self {
            segments: vec![Arc::new(Segment::create(
                files,
                start,
                config.index_interval_bytes,
            )?)],
            tail: ActiveSegmentState {
                end: start,
                first_timestamp: None,
            },
            directory_unsynced: true,
            ..Self::default()
        })
    }

    fn restart_at(
        mut self,
        files: &Arc<LogFiles>,
        start: Offset,
        config: &LogConfig,
    ) -> Result<Self, StorageError> {
        for segment in self.segments.iter().rev() {
            segment.close();
            self.report.bytes_cut += segment.size();
            for kind in FileKind::ALL {
                disk::remove(&segment.path(kind))?;
            }
        }
        Ok(Self {
            report: self.report,
            unsynced: true,
            epochs_changed: self.epochs_changed,
            ..Self::empty(files, start, config)?
        })
    }
}

fn open_segments(
    files: &Arc<LogFiles>,
    config: &LogConfig,
    last_run: LastRun,
    mut found: DirectorySurvey,
) -> Result<RecoveredLogState, StorageError> {
    let options = last_run.options;
    let dir = &*files.dir();
    let mut segments = found.segments.clone();
    let (mut epochs, verified_epochs) = (found.epochs.epochs.clone(), found.epochs.verified());
    let first = segments[0].base();
    let are_right = |epochs: &EpochCache, end: Offset| -> Result<bool, StorageError> {
        let offsets = (first.max(options.log_start_offset), end);
        Ok(found.epochs.summary.is_some() || batches_confirm_epochs(&found.segments, epochs, offsets)?)
    };
    let active = &found.segments[found.segments.len() - 1];
    let mut checkpoint = match &epochs {
        Some(epochs) => load_checkpoint(dir, active, config, epochs)?,
        None => None,
    };
    let is_at_end = |(known, _): &mut (SegmentPrefix, ProducerState)| {
        known.size == active.size() && !last_run.is_synced(known.tail.end)
    };
    if options.clean_shutdown
        && let Some(epochs) = epochs.clone()
        && let Some((known, producers)) = checkpoint.take_if(is_at_end)
    {
        let checkpoint = position_of(&known);
        active.hold_for_write()?;
        active.set_indexes(known.indexes);
        active.set_aborted_index(known.aborted);
        if are_right(&epochs, known.tail.end)? {
            return Ok(RecoveredLogState {
                segments,
                tail: known.tail,
                checkpoint,
                producers,
                epochs,
                ..RecoveredLogState::default()
            });
        }
    }
    // Only a scan rebuilds unverified epochs, and the state that an interrupted repair was changing.
    let is_intact =
        found.epochs.summary.is_some() && !found.has_lost_ranges && files.damage.unreadable().is_empty();
    let (checkpoint, producers) = checkpoint
        .filter(|(known, _)| is_intact && known.size > 0 && options.recovery_point >= Some(known.tail.end))
        .unzip();
    let resumed = checkpoint.as_ref().and_then(position_of);

    // The snapshot at the first segment holds the producer state from deleted segments.
    let synced = options.recovery_point.unwrap_or(first).max(first);
    // Without a checkpoint, the segment is replayed in full, because only that finds its aborted transactions.
    let holder = segments.partition_point(|segment| segment.base() <= synced);
    let changed = segments[holder.saturating_sub(1)].base();
    let snapshot = match resumed.zip(producers) {
        Some((resumed, producers)) => Some((resumed.offset, producers)),
        None => producer_snapshot::load_latest_snapshot(dir, first, changed)?,
    };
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
    producers.set_expired(crate::AppendTimes::load(dir).expired);
    let mut recovery = LogRecovery {
        last_run,
        replay_from,
        checkpoint,
        producers,
        snapshots: Vec::new(),
        unproven: Vec::new(),
        removed: false,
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
        let mut state = open_segments(files, config, last_run, found)?;
        state.report.lost |= recovery.report.lost;
        return Ok(state);
    };
    recovery.prove()?;
    if let Some(active) = segments.last().filter(|_| resumed.is_none()) {
        // The summary may describe lost batches, whose positions will be reused.
        active.remove_summary();
    }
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
            disk::write_again_if_present(&FileKind::ProducerSnapshot.path(dir, snapshot))?;
        }
    }
    let clean =
        recovery.report.bytes_cut == 0 && !recovery.removed && options.recovery_point == Some(tail.end);
    Ok(RecoveredLogState {
        segments,
        tail,
        checkpoint: resumed,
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

/// The state at the active segment's last checkpoint or clean close, if all of its files can be verified.
fn load_checkpoint(
    dir: &Path,
    active: &Segment,
    config: &LogConfig,
    epochs: &EpochCache,
) -> Result<Option<(SegmentPrefix, ProducerState)>, StorageError> {
    let known = match active.size() {
        0 => Some(SegmentPrefix::empty(active, config.index_interval_bytes)),
        _ => SegmentPrefix::verify(active, config.index_interval_bytes, epochs)?,
    };
    let Some(known) = known else { return Ok(None) };
    let snapshot = producer_snapshot::load_latest_snapshot(dir, known.tail.end, known.tail.end)?;
    Ok(snapshot.map(|(_, producers)| (known, producers)))
}

fn position_of(known: &SegmentPrefix) -> Option<CheckpointPosition> {
    (known.size > 0).then_some(CheckpointPosition {
        offset: known.tail.end,
        size: known.size,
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
    let mut snapshots = FileKind::ProducerSnapshot.list(dir)?;
    for unsynced in snapshots.extract_if(.., |snapshot| *snapshot > synced && !written.contains(snapshot)) {
        disk::remove(&FileKind::ProducerSnapshot.path(dir, unsynced))?;
    }
    Ok(snapshots)
}

/// Removes the index files of the segment that ends at the recovery point, unless they can be verified. It may
/// have been sealed after the last flush, so a power loss may have left its indexes in any state. They are rebuilt on
/// demand.
fn forget_unsynced_indexes(below: &[Arc<Segment>], end: Offset, synced: Offset) -> Result<(), StorageError> {
    let Some(last) = below.last().filter(|_| end == synced) else {
        return Ok(());
    };
    if has_complete_indexes(last)? {
        return Ok(());
    }
    [FileKind::OffsetIndex, FileKind::TimeIndex]
        .into_iter()
        .try_for_each(|kind| disk::remove(&last.path(kind)))
}
