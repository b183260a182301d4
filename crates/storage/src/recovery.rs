//! Log recovery: decides which batches survive a crash and which bytes are truncated.
//!
//! Recovery keeps every complete, valid batch whose offsets are in order and whose epoch does not decrease. Everything
//! below the recovery point was synced, so corruption there is an error and is never truncated. Above it, a torn tail
//! is truncated. So is everything after a gap, because a power loss may lose the end of one segment and keep the next.
//! Without a checkpointed recovery point, other corruption may be truncated only from the last segment.
//!
//! Readable bytes may not be on disk. After a failed fsync, Linux still serves them from the page cache, and the next
//! process's fsync has nothing to write. So everything above the recovery point is rewritten before it counts as
//! durable.

use std::sync::Arc;

use protocol::{
    LeaderEpoch, Offset,
    batch::{BatchError, BatchHeader, HEADER_LEN, LENGTH_OVERHEAD, MAGIC, verify_crc},
};

use crate::error::{CorruptionKind, StorageError};
use crate::format::epochs::EpochCache;
use crate::format::{FileKind, MAX_RELATIVE, TransactionIndexEntry};
use crate::fs::disk;
use crate::index::SegmentIndexes;
use crate::log::loss;
use crate::producers::ProducerState;
use crate::scan::{BatchScanner, ScanError};
use crate::segment::Segment;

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
    /// The offsets at which producer snapshots were written. They are not synced yet.
    pub(crate) snapshots: Vec<Offset>,
    /// Whether the log directory's recovery point checkpoint listed this log. If not, the recovery point in the
    /// `log-checkpoint` file next to its segments may be far out of date. Outside the last segment, recovery then
    /// truncates only damage that a crash can explain.
    pub(crate) is_checkpointed: bool,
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
    Damaged(CorruptionKind),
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
    first_timestamp: Option<i64>,
}

impl LogRecovery {
    /// Scans the segments from `begin` on and truncates torn writes. Afterwards `segments` holds the remaining
    /// segments. The last one has its indexes in memory, and the others in files.
    pub(crate) fn run(
        &mut self,
        segments: &mut Vec<Arc<Segment>>,
        begin: usize,
    ) -> Result<ActiveSegmentState, StorageError> {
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
            let mut walk = self.walk(&segment, &mut latest)?;
            if let Some(next) = segments.get(at + 1)
                && matches!(walk.end, SegmentScanOutcome::Whole)
                && let Some(damage) = self.classify_gap(&walk, next)
            {
                walk.end = SegmentScanOutcome::Damaged(damage);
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
        if self.synced_below.is_some_and(|synced| tail.end < synced) {
            self.report.lost = true;
        }
        Ok(tail)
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

    /// Returns the inconsistency between this segment and the next, if any. A segment begins at the log end offset at
    /// which it was rolled, and a compacted segment ends where its sources did.
    ///
    /// If the next segment begins before this one ends, it was removed by a truncation, and the crash undid the
    /// removal. If it begins later, the batches in between may have been unsynced. Below the recovery point, such a gap
    /// comes from interrupted retention and is not data loss.
    fn classify_gap(&self, walk: &SegmentScan, next: &Segment) -> Option<CorruptionKind> {
        if next.base() < walk.next {
            return Some(CorruptionKind::OffsetWentBack {
                expected: walk.next,
                found: next.base(),
            });
        }
        let unsynced = self.synced_below.is_some_and(|synced| walk.next >= synced);
        (next.base() > walk.next && unsynced).then_some(CorruptionKind::Missing {
            end: walk.next,
            next: next.base(),
        })
    }

    fn walk(
        &mut self,
        segment: &Segment,
        latest: &mut Option<LeaderEpoch>,
    ) -> Result<SegmentScan, StorageError> {
        let file = segment.file()?;
        let mut scanner = BatchScanner::new(&file, 0, segment.size());
        let mut walk = SegmentScan {
            end: SegmentScanOutcome::Whole,
            valid: 0,
            synced: 0,
            next: segment.base(),
            indexes: SegmentIndexes::new(segment.base(), self.index_interval),
            aborted: Vec::new(),
            first_timestamp: None,
        };
        loop {
            let synced = self.synced_below.is_some_and(|synced| walk.next < synced);
            let step = if synced {
                scanner.next_header()
            } else {
                scanner.next_verified()
            };
            let (header, position) = match step {
                Ok(Some(found)) => found,
                Ok(None) => break,
                Err(ScanError::Damage(damage)) => {
                    walk.end = SegmentScanOutcome::Damaged(damage.into());
                    break;
                }
                Err(error) => return Err(segment.scan_error(error, scanner.position())),
            };
            if let Err(damage) = follows(segment.base(), walk.next, *latest, &header) {
                walk.end = SegmentScanOutcome::Damaged(damage);
                break;
            }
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
            self.epochs
                .assign_if_newer(header.leader_epoch, header.base_offset);
            if header.base_offset >= self.replay_from {
                let marker = scanner.marker(&header, position);
                let marker = marker.map_err(|error| segment.scan_error(error, position))?;
                walk.aborted.extend(self.producers.apply_batch(&header, marker));
                if header.is_control() {
                    // Drop decided transactions now, so that millions do not accumulate. A repeated marker cannot
                    // change them.
                    self.producers.last_stable_offset(walk.next);
                }
            }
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
        let is_last = first_cut + 1 >= segments.len();
        let allowed = match self.synced_below {
            Some(synced) if self.is_checkpointed => next >= synced,
            Some(synced) => next >= synced && (is_last || end_is_torn()?),
            None => is_last,
        };
        if !allowed {
            return Err(segment.corrupt(valid, damage));
        }
        let path = segment.path(FileKind::Log);
        let later = segments.split_off(at + 1);
        let torn = later.iter().all(|segment| segment.size() == 0) && end_is_torn()?;
        if !torn && self.notes_losses {
            // Write the marker before the truncation destroys the evidence.
            loss::note(path.parent().unwrap_or(&path))?;
        }
        let cut = segment.size() - valid + later.iter().map(|segment| segment.size()).sum::<u64>();
        tracing::warn!(segment = %path.display(), position = valid, bytes = cut, torn, %damage,
            "truncating the invalid end of the log");
        self.removed |= !later.is_empty();
        for segment in later.iter().rev() {
            segment.close();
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
    Ok(tail.iter().all(|&byte| byte == 0) || (is_truncated && !holds_a_batch(&tail, next)))
}

/// Whether `header` may come after a log that ends at `next` with epoch `latest`.
fn follows(
    base: Offset,
    next: Offset,
    latest: Option<LeaderEpoch>,
    header: &BatchHeader,
) -> Result<(), CorruptionKind> {
    if header.base_offset < next {
        return Err(CorruptionKind::OffsetWentBack {
            expected: next,
            found: header.base_offset,
        });
    }
    if let Some(latest) = latest
        && header.leader_epoch < latest
    {
        return Err(CorruptionKind::EpochWentBack {
            latest,
            found: header.leader_epoch,
        });
    }
    let offset = header.last_offset();
    if offset
        .distance_from(base)
        .is_none_or(|distance| distance > MAX_RELATIVE)
    {
        return Err(CorruptionKind::TooFar { base, offset });
    }
    Ok(())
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
