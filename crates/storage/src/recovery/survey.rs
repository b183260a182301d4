//! Reads the facts from which recovery decides. Nothing here changes a file.

use std::{fs::DirEntry, sync::Arc};

use protocol::{
    LeaderEpoch, Offset,
    batch::{BatchError, BatchHeader, HEADER_LEN, LENGTH_OVERHEAD, MAGIC, verify_crc},
};

use crate::error::{CorruptionKind, StorageError};
use crate::format::{FileKind, MAX_RELATIVE, epochs::EpochCache, log_summary::StoredEpochs};
use crate::fs::{disk, read};
use crate::log::OpenOptions;
use crate::scan::BatchScanner;
use crate::segment::{LOOKUP_BYTES, LogFiles, Segment};
use crate::verify::{ScanItem, SegmentDamage, UNBOUNDED, read_span};

/// The smallest unit in which a power loss loses writes.
const SECTOR: usize = 512;

/// What a log's directory holds.
pub(super) struct DirectorySurvey {
    /// The names of all files, in order.
    pub(super) names: Vec<String>,
    pub(super) segments: Vec<Arc<Segment>>,
    pub(super) epochs: StoredEpochs,
    /// Whether the `damaged-ranges` file is damaged, so that any segment may have a damaged range.
    pub(super) has_lost_ranges: bool,
}

impl DirectorySurvey {
    /// Surveys the directory with these sorted entries, and loads the state that the segments share into `files`.
    pub(super) fn read(files: &Arc<LogFiles>, entries: Vec<DirEntry>) -> Result<Self, StorageError> {
        let dir = files.dir();
        let (mut names, mut segments) = (Vec::new(), Vec::new());
        for entry in entries {
            let Ok(name) = entry.file_name().into_string() else {
                continue;
            };
            if let Some((base, FileKind::Log)) = FileKind::parse(&name) {
                let metadata = entry
                    .metadata()
                    .map_err(StorageError::io("stat", &entry.path()))?;
                segments.push(Arc::new(Segment::existing(files, base, metadata.len())));
            }
            names.push(name);
        }
        let epochs = StoredEpochs::load(&dir)?;
        files.set_gaps_below(epochs.gaps_below().unwrap_or(UNBOUNDED));
        Ok(Self {
            names,
            segments,
            epochs,
            has_lost_ranges: !files.damage.load(&dir)?,
        })
    }
}

/// The log end offset without reading a batch. A clean close leaves the recovery point and the last producer snapshot there.
pub(super) fn end_at_clean_close(
    files: &LogFiles,
    options: OpenOptions,
) -> Result<Option<Offset>, StorageError> {
    let snapshot = FileKind::ProducerSnapshot.list(&files.dir())?.pop();
    Ok(snapshot.filter(|_| options.clean_shutdown && snapshot == options.recovery_point))
}

/// Whether the batches from `start` to `end` have these epochs. Epochs never decrease, so only the batches at both ends
/// of each are read.
pub(super) fn batches_confirm_epochs(
    segments: &[Arc<Segment>],
    epochs: &EpochCache,
    (start, end): (Offset, Offset),
) -> Result<bool, StorageError> {
    let boundaries = epochs
        .entries()
        .iter()
        .map(|&(_, start)| start)
        .chain([start, end]);
    let probes = boundaries.flat_map(|offset| [Offset(offset.0 - 1), offset]);
    let mut probes: Vec<_> = probes.filter(|probe| (start..end).contains(probe)).collect();
    probes.sort_unstable();
    probes.dedup();
    for probe in probes {
        let Some(segment) = segments.iter().rfind(|segment| segment.base() <= probe) else {
            continue;
        };
        let file = segment.file()?;
        let mut scanner = segment.scanner_at(&file, probe)?.reading(LOOKUP_BYTES);
        while scanner.next_offset() <= probe
            && let Some(item) = scanner.next_item().map_err(|error| segment.read_error(error))?
        {
            if let ScanItem::Batch(header, _) = item
                && header.last_offset() >= probe
                && epochs.epoch_at(probe.max(header.base_offset)) != Some(header.leader_epoch)
            {
                return Ok(false);
            }
        }
    }
    Ok(true)
}

/// The leader epoch of the batch that follows `damage`, at offset `end`.
pub(super) fn epoch_after(
    files: &LogFiles,
    segment: &Segment,
    damage: &SegmentDamage,
    end: Offset,
) -> Option<LeaderEpoch> {
    let (base, position) = if damage.bytes.end < segment.size() {
        (segment.base(), damage.bytes.end)
    } else {
        (end, 0)
    };
    let file = disk::open(&files.path(FileKind::Log, base)).ok()?;
    let scanner = BatchScanner::new(&file, 0, file.metadata().ok()?.len());
    Some(scanner.header_at(position).ok()??.leader_epoch)
}

/// Whether the bytes from `valid` onwards are a torn write. That is either a partial batch with no complete batch after
/// it, or zeroes, which some file systems return if the length became durable before the data. Anything else was once
/// complete, and may have been durable.
pub(super) fn is_torn(
    segment: &Segment,
    valid: u64,
    next: Offset,
    damage: &CorruptionKind,
) -> Result<bool, StorageError> {
    let file = segment.file()?;
    let mut tail = vec![0; (segment.size() - valid) as usize];
    let is_readable = read::with_filler(&file, &mut tail, valid)
        .map_err(StorageError::io("read", &segment.path(FileKind::Log)))?;
    let is_truncated = matches!(damage, CorruptionKind::Batch(BatchError::Truncated { .. }));
    // The checksum does not cover the length, so a complete batch with a damaged length still matches it.
    let is_complete = tail.len() >= HEADER_LEN && verify_crc(&tail).is_ok();
    Ok(is_zero(&tail) || (is_truncated && is_readable && !is_complete && !holds_a_batch(&tail, next)))
}

/// Whether the invalid batch at `position` has a sector of zeroes. A power loss leaves one if the disk had stored later
/// bytes of the file, or only its length.
pub(super) fn lacks_a_sector(segment: &Segment, position: u64) -> Result<bool, StorageError> {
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
pub(super) fn may_be_unwritten(span: &[u8], position: u64, is_at_end: bool) -> bool {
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
pub(super) fn has_second_batch_of(
    segment: &Segment,
    damage: &SegmentDamage,
    epoch: LeaderEpoch,
) -> Result<bool, StorageError> {
    let file = segment.file()?;
    let mut scanner = BatchScanner::new(&file, damage.bytes.start, damage.bytes.end);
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
