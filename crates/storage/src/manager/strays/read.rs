//! Reads batches from a stray without opening or changing it. A stray may hold the last intact copy of a damaged range.

use std::{fs, fs::File, io, ops::Range, path::Path};

use bytes::Bytes;
use protocol::{Offset, TopicPartition, batch::BatchHeader};

use super::{LogManager, StrayLog, StrayReason};
use crate::format::FileKind;
use crate::scan::{BatchScanner, ScanError};
use crate::verify::offline::{compacted_layout, stored_damaged_ranges};

/// What a stray holds at the start of a range.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StrayBatches {
    /// Whole batches with valid checksums. Empty if the stray cannot supply the start of the range.
    pub batches: Bytes,
    /// The offset up to which the batches are complete. Without batches, the next offset that is worth trying.
    pub next: Offset,
    /// The stray is compacted below this offset.
    pub compacted_to: Offset,
}

impl LogManager {
    /// Returns the partition's strays that were replicas in its current history, newest first. Not blocking.
    pub fn former_replicas(&self, partition: TopicPartition) -> Vec<StrayLog> {
        let mut strays = self.strays_where(|log| {
            (log.topic_id, log.partition) == (Some(partition.topic_id), Some(partition.partition))
                && matches!(
                    log.reason,
                    StrayReason::Reassigned
                        | StrayReason::Damaged
                        | StrayReason::MovedAway
                        | StrayReason::InOtherDirectory
                )
        });
        strays.reverse();
        strays
    }
}

impl StrayLog {
    /// Reads about `max_bytes` from the start of `range`, from one segment. The caller must check the leader epochs.
    pub fn read(&self, range: &Range<Offset>, max_bytes: usize) -> io::Result<StrayBatches> {
        let (mut base, mut segment_end) = (None, range.end);
        for entry in fs::read_dir(&self.path)? {
            match entry?.file_name().to_str().and_then(FileKind::parse) {
                Some((found, FileKind::Log)) if found <= range.start => base = base.max(Some(found)),
                Some((found, FileKind::Log)) => segment_end = segment_end.min(found),
                _ => {}
            }
        }
        let compacted_to = self.offsets.first_dirty.unwrap_or(Offset::ZERO);
        let (batches, next) = match base {
            Some(base) => {
                let file = File::open(FileKind::Log.path(&self.path, base))?;
                let unusable = unusable_ranges(&self.path, &file, base)?.into_iter();
                match unusable
                    .filter(|other| other.end > range.start)
                    .min_by_key(|other| other.start)
                {
                    Some(first) if first.start <= range.start => (Vec::new(), first.end.min(range.end)),
                    first => {
                        let end = first.map_or(segment_end, |first| first.start.min(segment_end));
                        read_segment(&file, base, &(range.start..end), compacted_to, max_bytes)?
                    }
                }
            }
            None => (Vec::new(), segment_end),
        };
        Ok(StrayBatches {
            batches: batches.into(),
            next,
            compacted_to,
        })
    }
}

/// The ranges whose batches may have valid checksums without being the original ones: those that the replica had stored as
/// damaged or skipped, and those that contradict the `.compacted` file of the segment at `base`.
fn unusable_ranges(dir: &Path, file: &File, base: Offset) -> io::Result<Vec<Range<Offset>>> {
    let stored = stored_damaged_ranges(dir).map_err(io::Error::other)?;
    let (mut layout, size) = (
        compacted_layout(&FileKind::Log.path(dir, base)),
        file.metadata()?.len(),
    );
    let (mut scanner, mut end) = (BatchScanner::new(file, 0, size), base);
    while !layout.is_empty()
        && let Ok(Some((header, position))) = scanner.next_header()
    {
        layout.add(&header, position);
        end = header.next_offset();
    }
    let misplaced = layout
        .damage((base, end), size)
        .into_iter()
        .map(|damage| damage.offsets);
    Ok(stored
        .iter()
        .map(|range| range.start..range.end)
        .chain(misplaced)
        .collect())
}

/// Returns the values of [`StrayBatches::batches`] and [`StrayBatches::next`] for one segment.
fn read_segment(
    file: &File,
    base: Offset,
    range: &Range<Offset>,
    compacted_to: Offset,
    max_bytes: usize,
) -> io::Result<(Vec<u8>, Offset)> {
    let mut scanner = BatchScanner::new(file, 0, file.metadata()?.len());
    let is_outside =
        |header: &BatchHeader| header.next_offset() <= range.start || header.base_offset >= range.end;
    let (mut batches, mut expected, mut resume) = (Vec::new(), base, range.end);
    loop {
        let header = match scanner.next_verified_unless(is_outside) {
            Ok(Some((header, _))) => header,
            Ok(None) => break,
            Err(ScanError::Io(error)) => return Err(error),
            // These bytes may be intact, so the stray must not count as lacking them.
            Err(ScanError::Damage(cause @ crate::CorruptionKind::Unreadable)) if batches.is_empty() => {
                return Err(io::Error::other(cause));
            }
            Err(ScanError::Damage(_)) => {
                if let Ok(Some((header, _))) = scanner.next_header() {
                    resume = resume.min(header.next_offset());
                }
                break;
            }
        };
        if batches.is_empty() && is_outside(&header) {
            expected = header.next_offset();
            continue;
        }
        // No checksum covers a base offset, so it must fit the batch before it.
        if header.base_offset < expected || header.base_offset > expected.max(compacted_to) {
            if header.base_offset < expected && range.start < compacted_to {
                // Gaps are allowed here, so the earlier batch may be the wrong one.
                batches.clear();
            }
            resume = resume.min(header.next_offset());
            break;
        }
        if is_outside(&header) || batches.len() >= max_bytes {
            expected = header.base_offset;
            break;
        }
        batches.extend_from_slice(scanner.last_batch());
        expected = header.next_offset();
    }
    let next = if batches.is_empty() {
        resume
    } else {
        expected.min(range.end)
    };
    Ok((batches, next))
}
