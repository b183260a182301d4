//! Scans a log's segments, rebuilds the state that is derived from their batches, and applies the verdict on each damage.

use std::sync::Arc;

use protocol::{LeaderEpoch, Offset};

use super::checkpoint::SegmentPrefix;
use super::plan::{Damage, DamageVerdict, LastRun, Tail, TailVerdict};
use super::{RecoveryReport, survey};
use crate::damaged_ranges::DamageEntry;
use crate::error::{CorruptionKind, StorageError};
use crate::format::epochs::EpochCache;
use crate::format::{DAMAGED_EXTENSION, FileKind};
use crate::fs::disk;
use crate::index::{SegmentIndexes, aborted::AbortedIndex};
use crate::log::loss;
use crate::producers::ProducerState;
use crate::segment::{LogFiles, Segment};
use crate::verify::{
    ScanItem, SegmentDamage, SegmentExpectations, UNBOUNDED, VerifyingScanner, is_one_batch, read_span,
};

/// A scan of a log's segments that rebuilds the state derived from its batches.
#[derive(Debug)]
pub(super) struct LogRecovery {
    pub(super) last_run: LastRun,
    /// The offset from which batches are replayed to rebuild the producer state.
    pub(super) replay_from: Offset,
    /// The checkpoint in the first scanned segment, at which the scan begins.
    pub(super) checkpoint: Option<SegmentPrefix>,
    pub(super) producers: ProducerState,
    pub(super) epochs: EpochCache,
    /// The stored epochs, if their checksum confirms them.
    pub(super) verified_epochs: EpochCache,
    pub(super) files: Arc<LogFiles>,
    /// The offsets at which producer snapshots were written. They are not synced yet.
    pub(super) snapshots: Vec<Offset>,
    /// The start of the damage that the scan has passed since its last intact batch.
    pub(super) damaged_from: Option<Offset>,
    /// Whether recovery removed segments. If so, the directory must be synced before anything is appended. Otherwise
    /// the removed segments, even empty ones, could reappear after a power loss and overlap the new data.
    pub(super) removed: bool,
    pub(super) index_interval: u32,
    /// The segments with data that may not be on disk, each with the position at which that data starts.
    pub(super) unproven: Vec<(Arc<Segment>, u64)>,
    pub(super) report: RecoveryReport,
}

/// The state of the last segment after the recovery scan.
#[derive(Debug, Default)]
pub(crate) struct ActiveSegmentState {
    /// The offset after the last batch.
    pub(crate) end: Offset,
    /// Timestamp of the active segment's first batch, where it has one.
    pub(crate) first_timestamp: Option<i64>,
}

/// The way in which the recovery scan of one segment ended.
enum SegmentScanOutcome {
    Whole,
    /// The log ends at this damage.
    Damaged(CorruptionKind),
    /// Several synced batches have an epoch that the verified epochs lack, so those are an older copy.
    EpochsOutdated,
}

/// The result of scanning one segment.
struct SegmentScan {
    end: SegmentScanOutcome,
    /// Bytes of valid batches.
    valid: u64,
    /// The number of the segment's valid bytes that are known to be synced.
    synced: u64,
    next: Offset,
    indexes: SegmentIndexes,
    /// The aborted transactions. `None` if the replay begins inside or after the scanned part.
    aborted: Option<AbortedIndex>,
    /// The damage that the scan has passed.
    ranges: Vec<DamageEntry>,
    first_timestamp: Option<i64>,
}

impl LogRecovery {
    /// Scans the segments from `begin` on and truncates torn writes. Afterwards `segments` holds the remaining
    /// segments. All but the last have their indexes in files. Returns `None`, before anything is
    /// truncated, if the scan must be repeated without the stored epochs.
    pub(super) fn run(
        &mut self,
        segments: &mut Vec<Arc<Segment>>,
        begin: usize,
    ) -> Result<Option<ActiveSegmentState>, StorageError> {
        let mut tail = ActiveSegmentState {
            end: segments.first().map_or(Offset::ZERO, |segment| segment.base()),
            first_timestamp: None,
        };
        let mut latest = None;
        let mut at = begin;
        while at < segments.len() {
            let segment = Arc::clone(&segments[at]);
            let is_last = at + 1 == segments.len();
            if at > begin && segment.base() > self.replay_from {
                self.write_snapshot(&segment)?;
            }
            let next_base = segments.get(at + 1).map(|next| next.base());
            // An unsynced or empty next segment may be one whose removal the crash has undone.
            let has_later_batches = segments[at + 1..].iter().any(|later| later.size() > 0);
            let end = next_base.filter(|&next| self.last_run.is_synced(next) && has_later_batches);
            let walk = self.walk(&segment, next_base, end, &mut latest)?;
            if matches!(walk.end, SegmentScanOutcome::EpochsOutdated) {
                return Ok(None);
            }
            tail = ActiveSegmentState {
                end: walk.next,
                first_timestamp: walk.first_timestamp,
            };
            let cut = matches!(walk.end, SegmentScanOutcome::Damaged(_));
            if let SegmentScanOutcome::Damaged(damage) = walk.end {
                self.cut(segments, at, walk.valid, walk.next, damage)?;
            }
            if walk.valid > walk.synced {
                self.unproven.push((Arc::clone(&segment), walk.synced));
            }
            segment.set_indexes(walk.indexes);
            Self::set_replayed_aborted(segments, at, walk.aborted)?;
            if !is_last && !cut {
                segment.write_indexes()?;
                segment.drop_indexes();
            }
            at += 1;
        }
        self.assign_damaged_epochs(tail.end, None);
        self.report.lost |= self.last_run.is_synced(tail.end);
        Ok(Some(tail))
    }

    /// Sets the aborted transactions of segment `at` to those found during replay. A sealed segment that begins before
    /// the replayed range keeps its existing transaction index.
    fn set_replayed_aborted(
        segments: &[Arc<Segment>],
        at: usize,
        replayed: Option<AbortedIndex>,
    ) -> Result<(), StorageError> {
        let segment = &segments[at];
        match replayed {
            Some(replayed) => segment.set_aborted_index(replayed),
            None if at + 1 == segments.len() => segment.set_aborted(segment.rebuild_aborted(segments)?),
            None => return Ok(()),
        }
        segment.remove_empty_aborted()
    }

    /// Writes the data above the recovery point again and syncs it, because it may have been only in the page cache.
    pub(super) fn prove(&mut self) -> Result<(), StorageError> {
        for (segment, synced) in &self.unproven {
            let (file, path) = (segment.hold_for_write()?, segment.path(FileKind::Log));
            let again = || {
                disk::write_again(&file, &path, *synced..segment.size())?;
                disk::sync_data(&file, &path)
            };
            self.report.rewritten_bytes += segment.size() - synced;
            if let Err(error) = again() {
                if error.is_exhaustion() {
                    return Err(error);
                }
                // The error may come from an earlier write-back that has not been reported yet.
                tracing::warn!(segment = %path.display(), %error, "cannot rewrite the unsynced end of the log during recovery; \
                 retrying");
                again()?;
            }
        }
        Ok(())
    }

    /// Writes the producer snapshot at a segment's base offset. The one from the roll may be lost, and it is the only
    /// source once the earlier segments are deleted.
    fn write_snapshot(&mut self, segment: &Segment) -> Result<(), StorageError> {
        let bytes = self.producers.snapshot_bytes();
        disk::replace(&segment.path(FileKind::ProducerSnapshot), &bytes)?;
        self.snapshots.push(segment.base());
        Ok(())
    }

    /// Takes the epochs that begin in the damage before `end` from the stored ones, because no batch shows them. `next`
    /// is the epoch of the batch at `end`.
    fn assign_damaged_epochs(&mut self, end: Offset, next: Option<LeaderEpoch>) {
        let Some(from) = self.damaged_from.take() else {
            return;
        };
        for &(epoch, start) in self.verified_epochs.entries() {
            if (from..end).contains(&start) && next.is_none_or(|next| epoch <= next) {
                self.epochs.assign_if_newer(epoch, start);
            }
        }
    }

    /// The end of the damaged range that `damage` becomes, or `None` if the log has to end before it.
    fn range_end(
        &mut self,
        segment: &Segment,
        next_base: Option<Offset>,
        damage: &SegmentDamage,
    ) -> Result<Option<Offset>, StorageError> {
        let start = damage.offsets.start;
        let span = read_span(&*segment.file()?, &damage.bytes).map_err(|error| segment.read_error(error))?;
        let stored = self.files.damage.first_in(start..start.next());
        let found_end = Some(damage.offsets.end)
            .filter(|&end| end < UNBOUNDED)
            .or(next_base);
        let stored_end = stored.as_ref().map(|stored| stored.offsets.end);
        let mut other_ends = stored_end.into_iter().chain(self.last_run.options.recovery_point);
        let mut end = found_end.or_else(|| other_ends.find(|&end| is_one_batch(&span, &(start..end))));
        if end.is_none() && damage.cause == CorruptionKind::Unreadable {
            end = survey::end_at_clean_close(&self.files, self.last_run.options)?;
        }
        let Some(end) = end.filter(|&end| end > start) else {
            return Ok(None);
        };
        let is_at_end = damage.bytes.end == segment.size();
        let known_epochs = [self.epochs.latest(), self.verified_epochs.epoch_at(end)];
        let verdict = self.last_run.judge_damage(Damage {
            start,
            cause: &damage.cause,
            is_stored: stored.is_some(),
            is_sealed: next_base.is_some(),
            is_one_written_batch: is_one_batch(&span, &(start..end))
                && !survey::may_be_unwritten(&span, damage.bytes.start, is_at_end),
            are_epochs_known: survey::epoch_after(&self.files, segment, damage, end)
                .is_some_and(|next| known_epochs.contains(&Some(next))),
        });
        if verdict == DamageVerdict::RangeAndLoss {
            loss::note(&self.files.dir())?;
            self.report.lost = true;
        }
        Ok((verdict != DamageVerdict::EndsLog).then_some(end))
    }

    /// Continues the scan after `damage`, or notes in `walk` why it ends there.
    fn pass_damage(
        &mut self,
        (segment, next_base): (&Segment, Option<Offset>),
        mut damage: SegmentDamage,
        walk: &mut SegmentScan,
    ) -> Result<(), StorageError> {
        if let CorruptionKind::WrongEpoch { found, .. } = damage.cause
            && self.verified_epochs.latest().is_some_and(|latest| latest < found)
            && survey::has_second_batch_of(segment, &damage, found)?
        {
            walk.end = SegmentScanOutcome::EpochsOutdated;
            return Ok(());
        }
        let Some(end) = self.range_end(segment, next_base, &damage)? else {
            walk.end = SegmentScanOutcome::Damaged(damage.cause);
            return Ok(());
        };
        (damage.offsets.end, walk.next, walk.valid) = (end, end, damage.bytes.end);
        if self.last_run.is_synced(damage.offsets.start) {
            walk.synced = walk.valid;
        }
        self.damaged_from.get_or_insert(damage.offsets.start);
        walk.ranges.push(damage.into());
        Ok(())
    }

    fn walk(
        &mut self,
        segment: &Segment,
        next_base: Option<Offset>,
        end: Option<Offset>,
        latest: &mut Option<LeaderEpoch>,
    ) -> Result<SegmentScan, StorageError> {
        let file = segment.file()?;
        let expected = SegmentExpectations {
            end,
            epochs: self.verified_epochs.clone(),
            synced_below: self.last_run.options.recovery_point.unwrap_or(Offset::ZERO),
            ..segment.expectations()
        };
        let known = self
            .checkpoint
            .take()
            .unwrap_or_else(|| SegmentPrefix::empty(segment, self.index_interval));
        *latest = known.last_epoch.or(*latest);
        let mut scanner = VerifyingScanner::new(&file, segment.size(), expected).after_epoch(*latest);
        scanner.seek(known.tail.end, known.size);
        let mut walk = SegmentScan {
            end: SegmentScanOutcome::Whole,
            valid: known.size,
            synced: known.size,
            next: known.tail.end,
            indexes: known.indexes,
            aborted: (known.tail.end >= self.replay_from).then_some(known.aborted),
            ranges: Vec::new(),
            first_timestamp: known.tail.first_timestamp,
        };
        while matches!(walk.end, SegmentScanOutcome::Whole) {
            let synced = self.last_run.is_synced(walk.next);
            let (header, position) = match scanner.next_item().map_err(|error| segment.read_error(error))? {
                Some(ScanItem::Batch(header, position)) => (header, position),
                Some(ScanItem::Damage(damage)) => {
                    self.pass_damage((segment, next_base), damage, &mut walk)?;
                    continue;
                }
                None => break,
            };
            if !synced {
                self.report.scanned_bytes += header.size as u64;
            }
            if position == 0 {
                walk.first_timestamp = Some(header.max_timestamp).filter(|&t| t >= 0);
            }
            walk.indexes.add(&header, position);
            walk.valid = position + header.size as u64;
            if synced {
                walk.synced = walk.valid;
            }
            walk.next = header.next_offset();
            *latest = Some(header.leader_epoch);
            self.assign_damaged_epochs(header.base_offset, Some(header.leader_epoch));
            self.epochs
                .assign_if_newer(header.leader_epoch, header.base_offset);
            if header.base_offset >= self.replay_from {
                let marker = scanner.marker(&header);
                let aborted = self.producers.apply_batch(&header, marker);
                if let Some(index) = &mut walk.aborted {
                    index.recent.extend(aborted);
                }
                if header.is_control() {
                    // Drop decided transactions now, so that millions do not accumulate. A repeated marker cannot
                    // change them.
                    self.producers.last_stable_offset(walk.next);
                }
            }
        }
        if let (SegmentScanOutcome::Whole, Some(end)) =
            (&walk.end, next_base.filter(|&next| next != walk.next))
        {
            let (start, bytes) = (walk.next, walk.valid..walk.valid);
            let cause = if start < end {
                CorruptionKind::Missing { start, end }
            } else {
                CorruptionKind::OffsetWentBack {
                    expected: start,
                    found: end,
                }
            };
            self.pass_damage(
                (segment, next_base),
                SegmentDamage {
                    offsets: start..end,
                    bytes,
                    cause,
                },
                &mut walk,
            )?;
        }
        // A standalone log has a gap where a snapshot has replaced its batches.
        walk.ranges
            .retain(|range| !(self.last_run.options.is_alone && range.bytes.is_empty()));
        if !walk.ranges.is_empty() {
            walk.ranges.iter_mut().for_each(DamageEntry::mark_unapplied);
            let ranges = std::mem::take(&mut walk.ranges);
            self.files
                .damage
                .replace(&self.files.dir(), &(segment.base()..walk.next), ranges);
        }
        Ok(walk)
    }

    /// Truncates segment `at` to its valid bytes and removes the segments after it, if that is allowed.
    fn cut(
        &mut self,
        segments: &mut Vec<Arc<Segment>>,
        at: usize,
        valid: u64,
        next: Offset,
        damage: CorruptionKind,
    ) -> Result<(), StorageError> {
        let segment = Arc::clone(&segments[at]);
        let mut tail = Tail {
            start: next,
            has_invalid_bytes: valid < segment.size(),
            is_incomplete: false,
            lacks_a_sector: survey::lacks_a_sector(&segment, valid)?,
            is_unreadable: damage == CorruptionKind::Unreadable
                || !segment.is_readable(valid..segment.size())?,
            later_segments: segments.len() - at - 1,
            later_bytes: segments[at + 1..].iter().map(|segment| segment.size()).sum(),
        };
        // This reads the whole tail, so it is skipped unless the verdict depends on it.
        let incomplete = Tail {
            is_incomplete: true,
            ..tail
        };
        if self.last_run.judge_tail(incomplete) != self.last_run.judge_tail(tail) {
            tail.is_incomplete = survey::is_torn(&segment, valid, next, &damage)?;
        }
        let torn = match self.last_run.judge_tail(tail) {
            TailVerdict::Corrupt => return Err(segment.corrupt(valid, damage)),
            verdict => verdict == TailVerdict::Torn,
        };
        let (path, later) = (segment.path(FileKind::Log), segments.split_off(at + 1));
        let cut = segment.size() - valid + tail.later_bytes;
        tracing::warn!(segment = %path.display(), position = valid, bytes = cut, torn, %damage,
            "truncating the invalid end of the log");
        if !torn {
            // Write the marker before the truncation destroys the evidence.
            loss::note(&self.files.dir())?;
            segment.keep_damaged_bytes(next, valid..segment.size())?;
        }
        self.removed |= !later.is_empty();
        for segment in later.iter().rev() {
            segment.close();
            if segment.size() > 0 {
                // The recovery point may be out of date, so these batches may have been acknowledged.
                let path = segment.path(FileKind::Log);
                disk::rename(&path, &path.with_extension(DAMAGED_EXTENSION))?;
            }
            for kind in FileKind::ALL {
                let path = segment.path(kind);
                disk::remove(&path)?;
            }
        }
        if torn {
            // Bytes that were never a whole batch were never sent.
            disk::set_len(&*segment.hold_for_write()?, &path, valid)?;
        } else {
            segment.prepare_truncation(valid)?.apply()?;
        }
        segment.set_size(valid);
        self.report.bytes_cut += cut;
        self.report.lost |= !torn;
        Ok(())
    }
}
