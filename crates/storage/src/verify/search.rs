//! Finds the next valid batch after invalid bytes.
//!
//! A damaged header has no reliable length, and the sparse index covers only some of the later batches. So the bytes
//! are searched for a batch with a valid checksum.

use std::{fs::File, io, ops::Range};

use protocol::{
    Offset,
    batch::{BatchHeader, HEADER_LEN, LENGTH_OVERHEAD, MAGIC, verify_crc},
};

use crate::fs::read;
use crate::scan::{BatchScanner, ScanError};

/// The read size of a search.
const CHUNK: u64 = 64 * 1024;
const LENGTH_AT: usize = 8;
const MAGIC_AT: usize = 16;
const LAST_OFFSET_DELTA_AT: usize = 23;
const RECORD_COUNT_AT: usize = 57;
/// The bytes that may be checksummed per byte searched, in addition to one pass over the segment.
const VERIFIED_PER_BYTE: u64 = 16;
/// The largest span of invalid bytes that is read to see whether it is a single batch.
const SPAN_MAX: u64 = 128 << 20;

/// The number of bytes that searches may still checksum. A record value may contain many fake headers of large batches.
/// The budget grows with the bytes searched, so later batches are still found after such a value.
#[derive(Clone, Copy, Debug)]
pub(super) struct ChecksumBudget(u64);

impl ChecksumBudget {
    pub(super) fn new(segment_size: u64) -> Self {
        Self(segment_size)
    }

    fn take(&mut self, bytes: u64) -> bool {
        self.0.checked_sub(bytes).map(|left| self.0 = left).is_some()
    }
}

/// Returns the base offset and position of the first valid, plausible batch in `bytes`, which follow the start of an
/// invalid batch at `invalid`.
pub(super) fn next_batch(
    file: &File,
    invalid: u64,
    bytes: Range<u64>,
    is_plausible: impl Fn(&BatchHeader) -> bool,
    budget: &mut ChecksumBudget,
) -> io::Result<Option<(Offset, u64)>> {
    let headers = BatchScanner::new(file, 0, bytes.end);
    let is_valid = |header: &BatchHeader, position: u64, budget: &mut ChecksumBudget| {
        let after = position + header.size as u64;
        if after > bytes.end || !is_plausible(header) {
            return Ok(false);
        }
        // A record value may itself be a batch, but the bytes after it are not.
        let is_in_order = |next: BatchHeader| next.base_offset >= header.next_offset();
        let is_followed = after == bytes.end || headers.header_at(after)?.is_some_and(is_in_order);
        let is_delimited = is_followed || is_between_holes(file, invalid..bytes.end, position..after)?;
        if !is_delimited || !budget.take(header.size as u64) {
            return Ok(false);
        }
        match BatchScanner::new(file, position, after).next_verified() {
            Ok(_) => Ok(true),
            Err(ScanError::Damage(_)) => Ok(false),
            Err(ScanError::Io(error)) => Err(error),
        }
    };
    // Usually the invalid batch's length is intact, and its records need not be searched.
    if let Some(damaged) = headers.header_at(invalid)?
        && let position = invalid + damaged.size as u64
        && bytes.contains(&position)
        && let Some(header) = headers.header_at(position)?
        && header.base_offset == damaged.next_offset()
        && is_valid(&header, position, budget)?
    {
        return Ok(Some((header.base_offset, position)));
    }
    let mut at = bytes.start;
    let mut chunk = vec![0; CHUNK as usize];
    while at + HEADER_LEN as u64 <= bytes.end {
        chunk.truncate(CHUNK.min(bytes.end - at) as usize);
        read::with_filler(file, &mut chunk, at)?;
        for candidate in chunk.windows(HEADER_LEN) {
            budget.0 += VERIFIED_PER_BYTE;
            if candidate[MAGIC_AT] as i8 == MAGIC
                && let Ok(header) = BatchHeader::parse_header(candidate)
                && is_valid(&header, at, budget)?
            {
                return Ok(Some((header.base_offset, at)));
            }
            at += 1;
        }
    }
    Ok(None)
}

/// Whether `searched` begins with zeroes, and has zeroes on both sides of `batch`. Two damaged journal groups leave such
/// holes. A batch that is a record's value follows the value's length instead.
fn is_between_holes(file: &File, searched: Range<u64>, batch: Range<u64>) -> io::Result<bool> {
    let len = HEADER_LEN as u64;
    let is_hole = |at| {
        let mut bytes = [0; HEADER_LEN];
        read::with_filler(file, &mut bytes, at).map(|_| bytes == [0; HEADER_LEN])
    };
    let has_room = searched.start + len <= batch.start && batch.end + len <= searched.end;
    Ok(has_room && is_hole(searched.start)? && is_hole(batch.start - len)? && is_hole(batch.end)?)
}

/// Reads invalid bytes for [`is_one_batch`]. Returns none if they are too many to be one batch.
pub(crate) fn read_span(file: &File, bytes: &Range<u64>) -> io::Result<Vec<u8>> {
    let len = Some(bytes.end - bytes.start).filter(|&len| len <= SPAN_MAX);
    let mut span = vec![0; len.unwrap_or(0) as usize];
    read::with_filler(file, &mut span, bytes.start)?;
    Ok(span)
}

/// Whether these invalid bytes were exactly one batch with these offsets. Its size and its number of offsets each have
/// two sources, so one damaged field does not change the result.
pub(crate) fn is_one_batch(span: &[u8], offsets: &Range<Offset>) -> bool {
    let field = |at: usize| Some(i64::from(i32::from_be_bytes(*span.get(at..)?.first_chunk()?)));
    let count = offsets.end.0 - offsets.start.0;
    span.len() >= HEADER_LEN
        && (field(LAST_OFFSET_DELTA_AT) == Some(count - 1) || field(RECORD_COUNT_AT) == Some(count))
        && (field(LENGTH_AT) == Some((span.len() - LENGTH_OVERHEAD) as i64) || verify_crc(span).is_ok())
}
