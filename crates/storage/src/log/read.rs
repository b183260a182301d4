//! Reads: whole batches from an offset on, in one `pread`, without a lock on the writer.

use std::{fs::File, io, ops::Range, sync::Arc};

use bytes::Bytes;
use protocol::{Offset, batch::BatchError};

use super::{
    Log,
    damage::suspected_segment,
    window::{BatchSelection, BatchSelectionLimits, FirstBatch},
};
use crate::{
    error::{CorruptionKind, StorageError},
    format::FileKind,
    fs::read,
    scan::BatchScanner,
    segment::{Segment, SegmentId},
};

/// The number of recent read end positions to cache. A consumer's or follower's next read starts at one of them.
const HINTS: usize = 8;
/// The extra bytes to read if the start position is known only from the sparse index.
pub(super) const INDEX_SLACK: usize = 8 * 1024;
/// The maximum number of times that a read restarts because a segment's file was removed.
const ATTEMPTS: usize = 16;

/// The arguments of a log read.
#[derive(Clone, Copy, Debug)]
pub struct ReadRequest {
    /// The first offset to read. If it is inside a batch, the whole batch is returned.
    pub from: Offset,
    /// Only batches that end before this offset are returned: high watermark, last stable offset or
    /// log end.
    pub upper: Offset,
    /// Bytes to return at most.
    pub max_bytes: usize,
    /// Return the first batch even if it is larger than `max_bytes`, so that a reader makes progress.
    pub min_one_batch: bool,
}

impl ReadRequest {
    /// Reads the batches in `offsets`: up to `max_bytes` of them, but at least one.
    pub fn new(offsets: Range<Offset>, max_bytes: usize) -> Self {
        Self {
            from: offsets.start,
            upper: offsets.end,
            max_bytes,
            min_one_batch: true,
        }
    }
}

/// The result of a log read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadOutcome {
    /// Whole batches of one segment, back to back, their checksums verified.
    pub bytes: Bytes,
    /// Base offset of the first batch, `None` when there is none.
    pub first: Option<Offset>,
    /// The offset after the last batch, or the requested offset if no batch was read.
    pub next_offset: Offset,
}

impl ReadOutcome {
    fn empty(next_offset: Offset) -> Self {
        Self {
            bytes: Bytes::new(),
            first: None,
            next_offset,
        }
    }
}

/// Cached end positions of recent reads, which the sparse index does not have.
#[derive(Debug, Default)]
pub(super) struct ReadPositionCache {
    entries: Vec<CachedReadPosition>,
    replace_next: usize,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct CachedReadPosition {
    pub(super) generation: u64,
    pub(super) segment: SegmentId,
    pub(super) offset: Offset,
    pub(super) position: u64,
}

impl ReadPositionCache {
    pub(super) fn find(&self, generation: u64, segment: SegmentId, offset: Offset) -> Option<u64> {
        let found = |h: &&CachedReadPosition| {
            h.offset == offset && h.segment == segment && h.generation == generation
        };
        self.entries.iter().find(found).map(|hint| hint.position)
    }

    /// Caches the position at which a read ended, replacing the entry from which it started.
    pub(super) fn note(&mut self, began_at: Offset, hint: CachedReadPosition) {
        if let Some(old) = self
            .entries
            .iter_mut()
            .find(|h| h.offset == began_at || h.offset == hint.offset)
        {
            *old = hint;
        } else if self.entries.len() < HINTS {
            self.entries.push(hint);
        } else {
            self.entries[self.replace_next] = hint;
            self.replace_next = (self.replace_next + 1) % HINTS;
        }
    }
}

impl Log {
    /// Reads whole batches. An offset outside the log is an error; one at its end, or at `upper`,
    /// gives no batch. The read stops before a damaged range, and fails if it starts in one.
    pub fn read(&self, request: ReadRequest) -> Result<ReadOutcome, StorageError> {
        self.retry_if_log_rewritten(|generation| self.read_once(&request, generation))
    }

    /// Runs a lock-free read, and retries it if it raced with a truncation or deletion. Damage that it meets is
    /// stored, so the caller must not hold the structure lock.
    pub(super) fn retry_if_log_rewritten<T>(
        &self,
        mut read: impl FnMut(u64) -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        let mut missing = 0;
        loop {
            self.check_failure()?;
            let generation = self.generation();
            let changes = self.files.damage.changes();
            let outcome = read(generation);
            match outcome {
                // A repair may have added aborted transactions after the read looked them up.
                _ if self.generation() != generation || self.files.damage.changes() != changes => {}
                // A segment was deleted under the reader: the log start has moved, look again.
                Err(error) if error.is_not_found() && missing < ATTEMPTS => missing += 1,
                Err(error) => {
                    self.note_error(&error);
                    let is_located = suspected_segment(&error).is_some()
                        && self
                            .locate_damage(&self.structure.lock(), &error, changes)
                            .inspect_err(|error| self.note_error(error))?;
                    if !is_located && self.generation() == generation {
                        return Err(error);
                    }
                }
                read => return read,
            }
        }
    }

    pub(super) fn out_of_range(&self, from: Offset) -> StorageError {
        StorageError::OffsetOutOfRange {
            from,
            log_start: self.log_start_offset(),
            log_end: self.log_end_offset(),
        }
    }

    pub(super) fn read_once(
        &self,
        request: &ReadRequest,
        generation: u64,
    ) -> Result<ReadOutcome, StorageError> {
        let (log_start, log_end) = (self.log_start_offset(), self.log_end_offset());
        if request.from < log_start || request.from > log_end {
            return Err(self.out_of_range(request.from));
        }
        if request.from >= request.upper.min(log_end) {
            return Ok(ReadOutcome::empty(request.from));
        }
        let segments = self.segments.load();
        let Some(at) = Self::segment_index(&segments, request.from) else {
            return Err(self.out_of_range(request.from));
        };
        let end = segments
            .get(at + 1)
            .map_or(log_end, |next| next.base().min(log_end));
        let request = self.stop_at_damage(*request)?;
        self.counting_disk_reads(
            || self.read_segment(&segments[at], &request, end, generation),
            |read| read.as_ref().ok().map(|read| read.next_offset),
        )
    }

    /// Where to begin a read at `from`: at the offset index's `entry`, unless damaged bytes lie in between.
    pub(super) fn read_start(
        &self,
        segment: &Segment,
        from: Offset,
        entry: Option<(Offset, u64)>,
    ) -> (FirstBatch, u64) {
        let resume = self.files.damage.resume_point(segment.base(), from);
        let (next, position) = resume.unwrap_or_else(|| (segment.base(), 0));
        match entry {
            Some((last, indexed)) if last >= next && indexed > position => {
                (FirstBatch::EndsAt(last), indexed)
            }
            _ => (FirstBatch::Follows(next), position),
        }
    }

    fn read_segment(
        &self,
        segment: &Arc<Segment>,
        request: &ReadRequest,
        end: Offset,
        generation: u64,
    ) -> Result<ReadOutcome, StorageError> {
        // Read the size after the log end offset, so that any extra bytes are at or above that offset.
        let size = segment.stored_size()?;
        let upper = request.upper.min(end);
        let file = segment.file()?;
        let hint = self
            .caches
            .lock()
            .positions
            .find(generation, segment.id(), request.from);
        let ((mut first, mut position), slack) = match hint {
            Some(position) => ((FirstBatch::Follows(request.from), position), 0),
            None => {
                let entry = segment.entry_for(request.from)?;
                (self.read_start(segment, request.from, entry), INDEX_SLACK)
            }
        };
        let mut wanted = request.max_bytes.saturating_add(slack);
        // The size of a partially read batch. The index-based estimate must not cut it short again.
        let mut needed = 0;
        loop {
            if position >= size {
                return Err(segment.corrupt(
                    size,
                    CorruptionKind::Missing {
                        start: request.from,
                        end,
                    },
                ));
            }
            let limit = position + (size - position).min(wanted.max(INDEX_SLACK) as u64);
            let useful = segment.read_end(position, limit, size, upper) - position;
            let len = useful.max(needed).min(limit - position) as usize;
            let buffer = read_bytes(segment, &file, position, len)?;
            let selection = BatchSelectionLimits {
                request,
                upper,
                end,
                gaps_below: self.files.gaps_below(),
                epochs: &self.epochs.read(),
                left: size - position,
                first,
            }
            .select(&buffer);
            match selection {
                BatchSelection::Batches {
                    range,
                    first,
                    next,
                    ends_after_gap,
                    ..
                } => {
                    if ends_after_gap {
                        self.check_following(segment, &file, position + range.end as u64..size, next)?;
                    }
                    let bytes = position + range.start as u64..position + range.end as u64;
                    self.check_placement((segment, &file), generation, &bytes)?;
                    let hint = CachedReadPosition {
                        generation,
                        segment: segment.id(),
                        offset: next,
                        position: bytes.end,
                    };
                    self.caches.lock().positions.note(request.from, hint);
                    self.note_verified(segment, generation, bytes);
                    return Ok(ReadOutcome {
                        bytes: Bytes::from(buffer).slice(range),
                        first: Some(first),
                        next_offset: next,
                    });
                }
                BatchSelection::Nothing => return Ok(ReadOutcome::empty(request.from)),
                BatchSelection::Further { skip, .. } if buffer.len() < len => {
                    return Err(segment.corrupt(position + skip as u64, CorruptionKind::Unreadable));
                }
                BatchSelection::Further {
                    skip,
                    needed: cut_off,
                    first: following,
                } => {
                    position += skip as u64;
                    first = following;
                    needed = cut_off as u64;
                    wanted = request.max_bytes.max(cut_off);
                }
                BatchSelection::Lost => {
                    // The index or the batch is wrong. Reading from an earlier batch shows which.
                    tracing::warn!(segment = %segment.path(FileKind::Log).display(), position,
                        "segment index does not match its batches");
                    if self.files.damage.first_in(segment.base()..end).is_none() {
                        // This read does not need the index, and reports any damage that it meets itself.
                        let _ = segment.rebuild_indexes();
                    }
                    (first, position) = self.read_start(segment, request.from, None);
                    needed = 0;
                }
                BatchSelection::Damaged { at, damage } => {
                    return Err(segment.corrupt(position + at as u64, damage));
                }
            }
        }
    }

    /// Checks that the batch at the start of `bytes` does not begin below `expected`, unless it is known to be damaged.
    fn check_following(
        &self,
        segment: &Segment,
        file: &File,
        bytes: Range<u64>,
        expected: Offset,
    ) -> Result<(), StorageError> {
        let following = BatchScanner::new(file, 0, bytes.end).header_at(bytes.start);
        match following
            .map_err(|error| segment.read_error(error))?
            .map(|header| header.base_offset)
        {
            Some(found)
                if found < expected && self.files.damage.first_in(expected..expected.next()).is_none() =>
            {
                Err(segment.corrupt(bytes.start, CorruptionKind::OffsetWentBack { expected, found }))
            }
            _ => Ok(()),
        }
    }
}

/// Reads `len` bytes at `position` of a segment's `file`, fewer only before an unreadable block.
fn read_bytes(segment: &Segment, file: &File, position: u64, len: usize) -> Result<Vec<u8>, StorageError> {
    match read::attempt(file, position..position + len as u64, || {
        pread(file, position, len)
    }) {
        Ok(buffer) if buffer.len() < len => {
            // The file is shorter than what was written. The caller rules out a truncation.
            let error = BatchError::Truncated {
                needed: len,
                available: buffer.len(),
            };
            Err(segment.corrupt(position, error))
        }
        Err(error) if read::is_unreadable(&error) => segment.readable_prefix(position, len),
        read => read.map_err(|error| segment.read_error(error)),
    }
}

/// Reads up to `len` bytes at `position`, fewer only at the end of the file; memory is not zeroed
/// first.
fn pread(file: &File, position: u64, len: usize) -> io::Result<Vec<u8>> {
    let mut buffer = Vec::with_capacity(len);
    while buffer.len() < len {
        let at = position + buffer.len() as u64;
        match rustix::io::pread(file, rustix::buffer::spare_capacity(&mut buffer), at) {
            Ok(0) => break,
            Ok(_) | Err(rustix::io::Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
    // The allocation may be larger than requested, and a writer may still be writing the bytes beyond `len`.
    buffer.truncate(len);
    Ok(buffer)
}
