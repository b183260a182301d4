//! Log recovery: decides which batches survive a crash and which bytes are truncated.
//!
//! Recovery keeps every batch that passes a [verified scan](crate::verify), and builds state from no other. Everything
//! below the recovery point was synced, so damage there becomes a damaged range, or an error in a standalone log. Above
//! it, a torn tail is truncated. So is everything after a gap, because a power loss may lose the end of one segment and
//! keep the next. Damage whose extent is unknown, because no batch follows it, is truncated and reported as a loss.
//!
//! Readable bytes may not be on disk. After a failed fsync, Linux still serves them from the page cache, and the next
//! process's fsync has nothing to write. So everything above the recovery point is rewritten before it counts as
//! durable.

use std::sync::Arc;

use protocol::{
    LeaderEpoch, Offset,
    batch::{BatchError, BatchHeader, HEADER_LEN, LENGTH_OVERHEAD, MAGIC, verify_crc},
};

use crate::damaged_ranges::DamageEntry;
use crate::error::{CorruptionKind, StorageError};
use crate::format::epochs::EpochCache;
use crate::format::{DAMAGED_EXTENSION, FileKind, MAX_RELATIVE, TransactionIndexEntry};
use crate::fs::disk;
use crate::index::SegmentIndexes;
use crate::log::loss;
use crate::producers::ProducerState;
use crate::segment::{LogFiles, Segment};
use crate::verify::{
    ScanItem, SegmentDamage, SegmentExpectations, UNBOUNDED, VerifyingScanner, is_one_batch, read_span,
};

/// The smallest unit in which a power loss loses writes.
const SECTOR: usize = 512;

/// The result of a log's recovery.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RecoveryReport {
    /// The number of bytes that were truncated from the end of the log.
    pub bytes_cut: u64,
    /// The number of bytes that were scanned and verified.
    pub scanned_bytes: u64,
    /// The bytes that recovery wrote again and synced, because they might have been only in the page cache.
    pub rewritten_bytes: u64,
    /// Whether durable data may have been lost. The replica then leaves the ISR if another member is alive.
    pub lost: bool,
}

/// A scan of a log's segments that rebuilds the state derived from its batches.
#[derive(Debug)]
pub(crate) struct LogRecovery {
    /// The offset below which all data was synced, if known.
    pub(crate) synced_below: Option<Offset>,
    /// The offset from which batches are replayed to rebuild the producer state.
    pub(crate) replay_from: Offset,
    pub(crate) producers: ProducerState,
    pub(crate) epochs: EpochCache,
    /// The stored epochs, if their checksum confirms them.
    pub(crate) verified_epochs: EpochCache,
    pub(crate) files: Arc<LogFiles>,
    /// The offsets at which producer snapshots were written. They are not synced yet.
    pub(crate) snapshots: Vec<Offset>,
    /// Whether the log directory's recovery point checkpoint listed this log. If not, the recovery point in the
    /// `log-checkpoint` file next to its segments may be far out of date. Outside the last segment, recovery then
    /// truncates only damage that a crash can explain.
    pub(crate) is_checkpointed: bool,
    /// Whether every write of the last run is still readable. A sealed segment was then complete, synced or not.
    pub(crate) has_page_cache: bool,
    /// The start of the damage that the scan has passed since its last intact batch.
    pub(crate) damaged_from: Option<Offset>,
    /// Whether recovery removed segments. If so, the directory must be synced before anything is appended. Otherwise
    /// the removed segments, even empty ones, could reappear after a power loss and overlap the new data.
    pub(crate) removed: bool,
    pub(crate) index_interval: u32,
    /// Whether to write a marker file if durable records are found missing, so that the loss is reported to the
    /// controller. A standalone log, such as the metadata log, has no controller to report to.
    pub(crate) notes_losses: bool,
    /// The segments with data that may not be on disk, each with the position at which that data starts.
    pub(crate) unproven: Vec<(Arc<Segment>, u64)>,
    pub(crate) report: RecoveryReport,
}

/// The state of the last segment after the recovery scan.
#[derive(Debug)]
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
    /// The transactions that were aborted in the replayed part of the segment.
    aborted: Vec<TransactionIndexEntry>,
    /// The damage that the scan has passed.
    ranges: Vec<DamageEntry>,
    first_timestamp: Option<i64>,
}

impl LogRecovery {
    /// Scans the segments from `begin` on and truncates torn writes. Afterwards `segments` holds the remaining
    /// segments. The last one has its indexes in memory, and the others in files. Returns `None`, before anything is
    /// truncated, if the scan must be repeated without the stored epochs.
    pub(crate) fn run(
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
            let end = next_base.filter(|&next| self.is_synced(next) && has_later_batches);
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
            self.set_replayed_aborted(segments, at, walk.aborted)?;
            if !is_last && !cut {
                segment.write_indexes()?;
                segment.drop_indexes();
            }
            at += 1;
        }
        self.assign_damaged_epochs(tail.end, None);
        if self.synced_below.is_some_and(|synced| tail.end < synced) {
            self.report.lost = true;
        }
        Ok(Some(tail))
    }

    /// Sets the aborted transactions of segment `at` to those found during replay. A sealed segment that begins before
    /// the replayed range keeps its existing transaction index.
    fn set_replayed_aborted(
        &self,
        segments: &[Arc<Segment>],
        at: usize,
        replayed: Vec<TransactionIndexEntry>,
    ) -> Result<(), StorageError> {
        let segment = &segments[at];
        let aborted = if segment.base() >= self.replay_from {
            replayed
        } else if at + 1 == segments.len() {
            segment.rebuild_aborted(segments)?
        } else {
            return Ok(());
        };
        if aborted.is_empty() {
            disk::remove(&segment.path(FileKind::TransactionIndex))?;
        }
        segment.set_aborted(aborted);
        Ok(())
    }

    /// Writes the data above the recovery point again and syncs it, because it may have been only in the page cache.
    pub(crate) fn prove(&mut self) -> Result<(), StorageError> {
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

    fn is_synced(&self, offset: Offset) -> bool {
        self.synced_below.is_some_and(|synced| offset < synced)
    }

    /// The end of the damaged range that `damage` becomes, or `None` if the log has to end before it.
    fn range_end(
        &self,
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
        let mut other_ends = stored_end.into_iter().chain(self.synced_below);
        let end = found_end.or_else(|| other_ends.find(|&end| is_one_batch(&span, &(start..end))));
        let Some(end) = end.filter(|&end| end > start) else {
            return Ok(None);
        };
        let is_kept = if self.notes_losses {
            let is_at_end = damage.bytes.end == segment.size();
            self.is_synced(start)
                || stored.is_some()
                || (self.synced_below.is_none() && next_base.is_some())
                || (is_one_batch(&span, &(start..end))
                    && !may_be_unwritten(&span, damage.bytes.start, is_at_end))
        } else {
            // A snapshot may cover these batches. Otherwise the read that needs them fails.
            match damage.cause {
                CorruptionKind::Missing { .. } => self.is_synced(start) || self.synced_below.is_none(),
                CorruptionKind::Batch(BatchError::Crc { .. }) => self.is_synced(start),
                _ => false,
            }
        };
        let was_complete = self.notes_losses && self.has_page_cache && next_base.is_some();
        if !is_kept && was_complete && self.knows_epochs_of(segment, damage, end) {
            // The later segments stay, but nothing shows that the log's end is complete.
            loss::note(&self.files.dir())?;
            return Ok(Some(end));
        }
        Ok(is_kept.then_some(end))
    }

    /// Whether no unknown leader epoch can have begun in `damage`, judging by the batch after it, at `end`. With wrong
    /// epochs, this replica would make its followers truncate their intact copies.
    fn knows_epochs_of(&self, segment: &Segment, damage: &SegmentDamage, end: Offset) -> bool {
        let (base, position) = if damage.bytes.end < segment.size() {
            (segment.base(), damage.bytes.end)
        } else {
            (end, 0)
        };
        let next_epoch = || {
            let file = disk::open(&self.files.path(FileKind::Log, base)).ok()?;
            let scanner = crate::scan::BatchScanner::new(&file, 0, file.metadata().ok()?.len());
            Some(scanner.header_at(position).ok()??.leader_epoch)
        };
        next_epoch().is_some_and(|next| {
            [self.epochs.latest(), self.verified_epochs.epoch_at(end)].contains(&Some(next))
        })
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
            && has_second_batch_of(segment, &damage, found)?
        {
            walk.end = SegmentScanOutcome::EpochsOutdated;
            return Ok(());
        }
        let Some(end) = self.range_end(segment, next_base, &damage)? else {
            walk.end = SegmentScanOutcome::Damaged(damage.cause);
            return Ok(());
        };
        (damage.offsets.end, walk.next, walk.valid) = (end, end, damage.bytes.end);
        if self.is_synced(damage.offsets.start) {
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
            synced_below: self.synced_below.unwrap_or(Offset::ZERO),
            ..segment.expectations()
        };
        let mut scanner = VerifyingScanner::new(&file, segment.size(), expected).after_epoch(*latest);
        let mut walk = SegmentScan {
            end: SegmentScanOutcome::Whole,
            valid: 0,
            synced: 0,
            next: segment.base(),
            indexes: SegmentIndexes::new(segment.base(), self.index_interval),
            aborted: Vec::new(),
            ranges: Vec::new(),
            first_timestamp: None,
        };
        while matches!(walk.end, SegmentScanOutcome::Whole) {
            let synced = self.is_synced(walk.next);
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
                walk.aborted.extend(self.producers.apply_batch(&header, marker));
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
        if self.notes_losses && !walk.ranges.is_empty() {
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
        let first_cut = at + usize::from(valid == segment.size());
        let end_is_torn = || is_torn(&segment, valid, next, &damage);
        let has_hole = !self.has_page_cache && lacks_a_sector(&segment, valid)?;
        let is_last = first_cut + 1 >= segments.len();
        let allowed = match self.synced_below {
            // No batch follows, so this is a lost tail.
            _ if self.notes_losses && at + 1 == segments.len() => true,
            Some(synced) if self.is_checkpointed => next >= synced,
            Some(synced) => next >= synced && (is_last || (has_hole && self.notes_losses) || end_is_torn()?),
            None => is_last,
        };
        if !allowed {
            return Err(segment.corrupt(valid, damage));
        }
        let path = segment.path(FileKind::Log);
        let later = segments.split_off(at + 1);
        let torn = !self.is_synced(next)
            && later.iter().all(|segment| segment.size() == 0)
            && (has_hole || end_is_torn()?);
        if !torn && self.notes_losses {
            // Write the marker before the truncation destroys the evidence.
            loss::note(path.parent().unwrap_or(&path))?;
        }
        let cut = segment.size() - valid + later.iter().map(|segment| segment.size()).sum::<u64>();
        tracing::warn!(segment = %path.display(), position = valid, bytes = cut, torn, %damage,
            "truncating the invalid end of the log");
        if !torn && self.notes_losses {
            segment.keep_damaged_bytes(next, valid..segment.size())?;
        }
        self.removed |= !later.is_empty();
        for segment in later.iter().rev() {
            segment.close();
            if self.notes_losses && segment.size() > 0 {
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

/// Whether the bytes from `valid` onwards are a torn write. That is either a partial batch with no complete batch after
/// it, or zeroes, which some file systems return if the length became durable before the data. Anything else was once
/// complete, and may have been durable.
fn is_torn(
    segment: &Segment,
    valid: u64,
    next: Offset,
    damage: &CorruptionKind,
) -> Result<bool, StorageError> {
    let file = segment.file()?;
    let mut tail = vec![0; (segment.size() - valid) as usize];
    std::os::unix::fs::FileExt::read_exact_at(&*file, &mut tail, valid)
        .map_err(StorageError::io("read", &segment.path(FileKind::Log)))?;
    let is_truncated = matches!(damage, CorruptionKind::Batch(BatchError::Truncated { .. }));
    Ok(is_zero(&tail) || (is_truncated && !holds_a_batch(&tail, next)))
}

/// Whether the invalid batch at `position` has a sector of zeroes. A power loss leaves one if the disk had stored later
/// bytes of the file, or only its length.
fn lacks_a_sector(segment: &Segment, position: u64) -> Result<bool, StorageError> {
    /// Fewer zeroes are common at the start and the end of a batch.
    const LEAST_ZEROES: usize = 8;
    let read = |len: usize| {
        let end = (position + len as u64).next_multiple_of(SECTOR as u64);
        read_span(&*segment.file()?, &(position..end.min(segment.size())))
            .map_err(|error| segment.read_error(error))
    };
    let span = read(BatchHeader::parse_header(&read(HEADER_LEN)?).map_or(HEADER_LEN, |header| header.size))?;
    Ok(sectors(&span, position).any(|sector| sector.len() >= LEAST_ZEROES && is_zero(sector)))
}

/// Whether a power loss may have left a part of these bytes, which begin at `position`, as zeroes.
fn may_be_unwritten(span: &[u8], position: u64, is_at_end: bool) -> bool {
    sectors(span, position).any(is_zero) || (is_at_end && span.ends_with(&[0; 2]))
}

/// Splits the bytes that begin at `position` at the boundaries of sectors.
fn sectors(span: &[u8], position: u64) -> impl Iterator<Item = &[u8]> {
    let (first, rest) = span.split_at(span.len().min(SECTOR - position as usize % SECTOR));
    std::iter::once(first).chain(rest.chunks(SECTOR))
}

fn is_zero(bytes: &[u8]) -> bool {
    bytes.iter().all(|&byte| byte == 0)
}

/// Whether the batch after the first one of `damage` has at least this epoch.
fn has_second_batch_of(
    segment: &Segment,
    damage: &SegmentDamage,
    epoch: LeaderEpoch,
) -> Result<bool, StorageError> {
    let file = segment.file()?;
    let mut scanner = crate::scan::BatchScanner::new(&file, damage.bytes.start, damage.bytes.end);
    let second = scanner.next_header().and_then(|_| scanner.next_header());
    Ok(matches!(second, Ok(Some((header, _))) if header.leader_epoch >= epoch))
}

/// Whether `bytes` contains a complete valid batch at or after offset `next`, at any position.
fn holds_a_batch(bytes: &[u8], next: Offset) -> bool {
    let magic_at = LENGTH_OVERHEAD + 4;
    (1..bytes.len().saturating_sub(HEADER_LEN - 1)).any(|at| {
        bytes[at + magic_at] == MAGIC as u8
            && BatchHeader::parse(&bytes[at..]).is_ok_and(|header| {
                let near = header
                    .base_offset
                    .distance_from(next)
                    .is_some_and(|d| d <= MAX_RELATIVE);
                near && verify_crc(&bytes[at..at + header.size]).is_ok()
            })
    })
}
