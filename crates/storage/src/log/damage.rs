//! Finds the next valid batch after corruption, for a reader that has no other replica to fetch from.
//!
//! A corrupt header has no reliable length, and the sparse index covers only some of the later batches. So the bytes
//! are searched for a batch with a valid checksum. The checksum does not cover the base offset, so, as in a normal
//! read, a batch is accepted only if the data after it does not contradict its offsets.

use std::{fs::File, io, os::unix::fs::FileExt};

use protocol::{
    Offset,
    batch::{BatchHeader, HEADER_LEN, MAGIC},
};

use super::{Log, read::CachedReadPosition};
use crate::{
    error::StorageError,
    format::FileKind,
    scan::{BatchScanner, ScanError},
    segment::Segment,
};

/// The read size in bytes when searching for the next valid batch after corruption. It is small because most searches
/// end early.
const CHUNK: u64 = 16 * 1024;
/// The position of the magic byte in a batch.
const MAGIC_AT: usize = 16;
/// When searching for the next valid batch after corruption, the number of bytes that may be checksummed per byte
/// searched, in addition to one pass over the segment.
const VERIFIED_PER_BYTE: u64 = 16;

/// The offset range within which a batch must lie for reading to resume at it after corrupt data.
#[derive(Clone, Copy, Debug)]
struct OffsetBoundsForBatchAfterCorruption {
    /// The batch must not end before this offset.
    from: Offset,
    /// No batch of the segment begins before this offset.
    base: Offset,
    /// Every batch of the segment ends before this offset.
    end: Offset,
}

impl OffsetBoundsForBatchAfterCorruption {
    fn contains_resume_point(self, header: &BatchHeader) -> bool {
        header.last_offset() >= self.from && self.is_within_segment(header)
    }

    /// Whether the batch's offsets are within the segment's range.
    fn is_within_segment(self, header: &BatchHeader) -> bool {
        header.base_offset >= self.base && header.last_offset() < self.end
    }
}

/// Whether the offsets of the next batch in a segment come after those of a given batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NextBatchOffsetOrder {
    /// A batch with later offsets follows, or the segment ends.
    Ascending,
    /// A batch with earlier offsets follows, so one of the two base offsets is corrupt.
    Overlapping,
    /// No valid batch header follows.
    CorruptHeader,
}

/// Limits the checksum work when searching for the next valid batch, because a record value may contain many fake
/// headers of large batches. The budget always allows one batch as large as the segment. It grows with the bytes
/// searched, so later batches are still found after such a value.
#[derive(Clone, Copy, Debug)]
struct CorruptionScanCrcByteLimit {
    /// The initial budget, which is the size of the segment in bytes.
    left: u64,
    /// The number of byte positions searched.
    searched: u64,
    /// The number of bytes whose checksum was computed.
    verified: u64,
}

impl CorruptionScanCrcByteLimit {
    fn new(left: u64) -> Self {
        Self {
            left,
            searched: 0,
            verified: 0,
        }
    }

    /// Whether the budget allows verifying `size` more bytes. If so, they are charged to it.
    fn allows(&mut self, size: u64) -> bool {
        let limit = self.left + self.searched * VERIFIED_PER_BYTE;
        let allowed = self.verified + size <= limit;
        if allowed {
            self.verified += size;
        }
        allowed
    }
}

/// A segment's bytes.
struct SegmentBytes<'a> {
    file: &'a File,
    size: u64,
}

impl Log {
    /// Returns the offset at which to resume after [`Log::read`] found corruption at `from`. That is the start of the
    /// next valid batch, or the log end offset if there is none. It is never below `from`, which may be inside that
    /// batch.
    ///
    /// The result may be `from` itself, if only the index was wrong. If the read fails again, call this with
    /// `from.next()`, and so on, to guarantee progress.
    pub fn offset_after_corruption(&self, from: Offset) -> Result<Offset, StorageError> {
        self.retry_if_log_rewritten(|generation| self.search_after_corruption(from, generation))
    }

    fn search_after_corruption(&self, from: Offset, generation: u64) -> Result<Offset, StorageError> {
        let log_end = self.log_end_offset();
        let segments = self.segments.load();
        let Some(at) = Self::segment_index(&segments, from) else {
            return Err(self.out_of_range(from));
        };
        for (i, segment) in segments.iter().enumerate().skip(at) {
            let (file, size) = (segment.file()?, segment.size());
            let bytes = SegmentBytes { file: &file, size };
            let wanted = OffsetBoundsForBatchAfterCorruption {
                from,
                base: segment.base(),
                end: segments
                    .get(i + 1)
                    .map_or(log_end, |next| next.base().min(log_end)),
            };
            let begin = if i == at {
                match segment.with_indexes(|indexes| indexes.position_for(from)) {
                    // A missing index cannot be rebuilt from damaged batches.
                    Err(StorageError::Corrupt { .. }) => 0,
                    begin => begin?,
                }
            } else {
                0
            };
            let unreadable = |error| StorageError::io("read", &segment.path(FileKind::Log))(error);
            if let Some((base, position)) = bytes.first(begin, wanted).map_err(unreadable)? {
                let next = base.max(from);
                self.note_position(generation, segment, next, position);
                return Ok(next);
            }
        }
        Ok(log_end)
    }

    /// Caches the position after the damage, so that the next read starts there.
    fn note_position(&self, generation: u64, segment: &Segment, offset: Offset, position: u64) {
        let hint = CachedReadPosition {
            generation,
            segment: segment.id(),
            offset,
            position,
        };
        self.read_hints.lock().note(offset, hint);
    }
}

impl SegmentBytes<'_> {
    /// Scans from `begin`, a batch position from the index, and returns the base offset and position of the first
    /// matching batch.
    fn first(
        &self,
        begin: u64,
        wanted: OffsetBoundsForBatchAfterCorruption,
    ) -> io::Result<Option<(Offset, u64)>> {
        // As in a normal read, ignore an incorrect index.
        let fits = |(header, _): (BatchHeader, u64)| header.base_offset <= wanted.from;
        let begin = if self.valid_batch_at(begin)?.is_some_and(fits) {
            begin
        } else {
            0
        };
        let mut scanner = self.scanner(begin);
        let mut budget = CorruptionScanCrcByteLimit::new(self.size - begin.min(self.size));
        loop {
            let position = scanner.position();
            // Only a checksum proves where a batch ends.
            match scanner.next_verified() {
                Ok(None) => return Ok(None),
                Ok(Some((header, _))) => {
                    let end = scanner.position();
                    if wanted.contains_resume_point(&header)
                        && self.check_next_batch(&header, end)? != NextBatchOffsetOrder::Overlapping
                    {
                        return Ok(Some((header.base_offset, position)));
                    }
                }
                Err(ScanError::Damage(_)) => match self.search(position + 1, wanted, &mut budget)? {
                    Some(found) => scanner = self.scanner(found),
                    None => return Ok(None),
                },
                Err(ScanError::Io(error)) => return Err(error),
            }
        }
    }

    /// Returns the position of the first plausible batch header at or after `begin`.
    fn search(
        &self,
        begin: u64,
        wanted: OffsetBoundsForBatchAfterCorruption,
        budget: &mut CorruptionScanCrcByteLimit,
    ) -> io::Result<Option<u64>> {
        let mut at = begin;
        let mut chunk = vec![0; CHUNK as usize];
        while at + HEADER_LEN as u64 <= self.size {
            chunk.truncate(CHUNK.min(self.size - at) as usize);
            self.file.read_exact_at(&mut chunk, at)?;
            let headers = chunk.len() - HEADER_LEN + 1;
            for i in 0..headers {
                budget.searched += 1;
                if chunk[i + MAGIC_AT] as i8 != MAGIC {
                    continue;
                }
                let position = at + i as u64;
                if let Ok(header) = BatchHeader::parse_header(&chunk[i..])
                    && header.size as u64 <= self.size - position
                    && wanted.is_within_segment(&header)
                    // A record value inside a corrupt batch may itself look like a batch.
                    && self.check_next_batch(&header, position + header.size as u64)? == NextBatchOffsetOrder::Ascending
                    && budget.allows(header.size as u64)
                    && self.valid_batch_at(position)?.is_some()
                {
                    return Ok(Some(position));
                }
            }
            at += headers as u64;
        }
        Ok(None)
    }

    /// Returns the header and end position of the batch at `position`, if its length and checksum are valid.
    fn valid_batch_at(&self, position: u64) -> io::Result<Option<(BatchHeader, u64)>> {
        let mut scanner = self.scanner(position).reading(HEADER_LEN as u64);
        match scanner.next_verified() {
            Ok(found) => Ok(found.map(|(header, _)| (header, scanner.position()))),
            Err(ScanError::Damage(_)) => Ok(None),
            Err(ScanError::Io(error)) => Err(error),
        }
    }

    /// Reads the batch header at position `end`, and checks that its base offset comes after the offsets in `header`.
    fn check_next_batch(&self, header: &BatchHeader, end: u64) -> io::Result<NextBatchOffsetOrder> {
        match self.scanner(end).reading(HEADER_LEN as u64).next_header() {
            Ok(Some((next, _))) if next.base_offset < header.next_offset() => {
                Ok(NextBatchOffsetOrder::Overlapping)
            }
            Ok(_) => Ok(NextBatchOffsetOrder::Ascending),
            Err(ScanError::Damage(_)) => Ok(NextBatchOffsetOrder::CorruptHeader),
            Err(ScanError::Io(error)) => Err(error),
        }
    }

    fn scanner(&self, position: u64) -> BatchScanner<'_> {
        BatchScanner::new(self.file, position, self.size).reading(CHUNK)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use protocol::batch::{BatchBuilder, BatchIterator};

    use super::*;
    use crate::{
        LogConfig,
        test_support::{TestLog, lead, small, try_read},
    };

    /// A log with one segment, in which every other batch has an index entry.
    fn one_segment() -> TestLog {
        TestLog::new(LogConfig {
            segment_bytes: 1 << 20,
            ..small()
        })
    }

    /// Appends ten batches of one record each, and returns the size of one.
    fn ten_batches(log: &Log) -> usize {
        for i in 0..10_u8 {
            let value = [b'0' + i; 30];
            let batch = BatchBuilder::default().build_records(&[(Some(b"k"), Some(&value))]);
            lead(log, batch.into(), 1);
        }
        log.flush().expect("flush");
        let bytes = fs::read(FileKind::Log.path(&log.dir(), Offset(0))).expect("read");
        assert_eq!(bytes.len() % 10, 0);
        bytes.len() / 10
    }

    fn overwrite(log: &Log, at: usize, with: u8) {
        let path = FileKind::Log.path(&log.dir(), Offset(0));
        let mut bytes = fs::read(&path).expect("read");
        assert_ne!(bytes[at], with);
        bytes[at] = with;
        fs::write(&path, bytes).expect("write");
    }

    /// The offsets that a reader gets if it resumes after every corrupt range.
    fn readable(log: &Log) -> Vec<i64> {
        let (mut from, mut all) = (log.log_start_offset(), Vec::new());
        let mut again = false;
        while from < log.log_end_offset() {
            match try_read(log, from.0, i64::MAX, 1 << 20) {
                Ok(read) if read.first.is_some() => {
                    let headers = BatchIterator::new(read.bytes).map(|batch| batch.expect("whole").0);
                    all.extend(headers.map(|header| header.base_offset.0));
                    from = read.next_offset;
                    again = false;
                }
                // A base offset beyond the log end cannot be distinguished from a batch that is being appended.
                Ok(_) | Err(StorageError::Corrupt { .. }) => {
                    let requested = if again { from.next() } else { from };
                    let next = log.offset_after_corruption(requested).expect("searched");
                    assert!(next >= requested, "no progress at {from}");
                    again = next == from;
                    from = next;
                }
                Err(error) => panic!("{error}"),
            }
        }
        all
    }

    fn all_but(gone: &[i64]) -> Vec<i64> {
        (0..10).filter(|offset| !gone.contains(offset)).collect()
    }

    #[test]
    fn only_corrupt_batches_are_skipped() {
        // In a record; the length, too small and too large; the magic; a base offset far beyond the end.
        for (at, with) in [(70, 0xff), (11, 1), (8, 0x7f), (16, 9), (0, 0x7f)] {
            for batch in [0, 4, 9] {
                let log = one_segment();
                let size = ten_batches(&log);
                overwrite(&log, batch * size + at, with);
                assert_eq!(
                    readable(&log),
                    all_but(&[batch as i64]),
                    "byte {at} of batch {batch}"
                );
            }
        }
    }

    /// The checksum does not cover base offsets, so it is unknown which of the two is wrong.
    #[test]
    fn two_overlapping_batches_are_skipped() {
        let log = one_segment();
        let size = ten_batches(&log);
        overwrite(&log, 4 * size + 7, 1);
        assert_eq!(readable(&log), all_but(&[3, 4]));
    }

    #[test]
    fn several_corrupt_ranges_are_skipped_up_to_the_segment_end() {
        let log = one_segment();
        let size = ten_batches(&log);
        for (batch, at) in [(2, 16), (3, 16), (5, 70), (9, 8)] {
            overwrite(&log, batch * size + at, 0x7f);
        }
        log.roll(0).expect("roll");
        let batch = BatchBuilder::default().build_records(&[(Some(b"k"), Some(b"later"))]);
        lead(&log, batch.into(), 1);
        let mut expected = all_but(&[2, 3, 5, 9]);
        expected.push(10);
        assert_eq!(readable(&log), expected);
    }

    /// The segment's indexes cannot be rebuilt.
    #[test]
    fn corruption_is_skipped_in_a_segment_without_indexes() {
        let log = one_segment();
        let size = ten_batches(&log);
        log.roll(0).expect("roll");
        for kind in [FileKind::OffsetIndex, FileKind::TimeIndex] {
            fs::remove_file(kind.path(&log.dir(), Offset(0))).expect("remove");
        }
        for batch in [2, 6] {
            overwrite(&log, batch * size + 16, 0x7f);
        }
        // Not even the first batch is found without an index.
        assert_eq!(readable(&log), all_but(&[2, 6]));
    }

    #[test]
    fn a_batch_embedded_in_a_corrupt_record_is_ignored() {
        let log = one_segment();
        let inner = BatchBuilder {
            base_offset: Offset(1),
            ..BatchBuilder::default()
        };
        let inner = inner.build_records(&[(Some(b"k"), Some(b"forged"))]);
        let outer = BatchBuilder::default().build_records(&[(Some(b"k"), Some(&inner))]);
        lead(&log, outer.into(), 1);
        let batch = BatchBuilder::default().build_records(&[(Some(b"k"), Some(b"v"))]);
        lead(&log, batch.into(), 1);
        log.flush().expect("flush");
        overwrite(&log, 8, 0x7f);
        let next = log.offset_after_corruption(Offset(0)).expect("searched");
        assert_eq!(next, Offset(1));
        let read = try_read(&log, 1, i64::MAX, 1 << 20).expect("whole");
        assert!(!read.bytes.windows(6).any(|window| window == b"forged"));
    }

    #[test]
    fn a_corrupt_base_offset_does_not_skip_valid_batches() {
        for damaged in [0, 4, 8] {
            let log = one_segment();
            let size = ten_batches(&log);
            overwrite(&log, damaged * size + 7, 9);
            assert_eq!(readable(&log), all_but(&[damaged as i64]));
        }
        // For the last batch of a segment, the next segment's base offset reveals the corruption.
        let log = one_segment();
        let size = ten_batches(&log);
        log.roll(0).expect("roll");
        for _ in 0..10 {
            let batch = BatchBuilder::default().build_records(&[(Some(b"k"), Some(b"later"))]);
            lead(&log, batch.into(), 1);
        }
        overwrite(&log, 9 * size + 7, 12);
        assert_eq!(
            log.offset_after_corruption(Offset(9)).expect("searched"),
            Offset(10)
        );
    }

    #[test]
    fn overlapping_multi_record_batches_are_skipped() {
        let log = one_segment();
        for i in 0..5_u8 {
            let value = [b'0' + i; 30];
            let record: (Option<&[u8]>, Option<&[u8]>) = (Some(b"k"), Some(&value));
            lead(
                &log,
                BatchBuilder::default().build_records(&[record; 5]).into(),
                1,
            );
        }
        log.flush().expect("flush");
        let size = fs::read(FileKind::Log.path(&log.dir(), Offset(0)))
            .expect("read")
            .len()
            / 5;
        overwrite(&log, 3 * size + 7, 3);
        assert_eq!(readable(&log), [0, 5, 20]);
        for requested in 10..20 {
            assert_eq!(
                log.offset_after_corruption(Offset(requested)).expect("searched"),
                Offset(20)
            );
        }
    }

    /// The result must not be below the reader's position or the log start offset.
    #[test]
    fn an_offset_inside_a_valid_batch_is_unchanged() {
        let log = one_segment();
        let record: (Option<&[u8]>, Option<&[u8]>) = (Some(b"k"), Some(b"v"));
        for _ in 0..2 {
            lead(
                &log,
                BatchBuilder::default().build_records(&[record; 5]).into(),
                1,
            );
        }
        for requested in 0..10 {
            assert_eq!(
                log.offset_after_corruption(Offset(requested)).expect("searched"),
                Offset(requested)
            );
            let read = try_read(&log, requested, i64::MAX, 1 << 20).expect("whole");
            assert_eq!(read.first, Some(Offset(requested / 5 * 5)));
        }
    }

    #[test]
    fn a_corrupt_length_that_points_into_a_value_is_not_followed() {
        let log = one_segment();
        let inner = BatchBuilder {
            base_offset: Offset(1),
            ..BatchBuilder::default()
        };
        let inner = inner.build_records(&[(Some(b"k"), Some(b"forged"))]);
        let outer = BatchBuilder::default().build_records(&[(Some(b"k"), Some(&inner))]);
        let at = outer.windows(inner.len()).position(|window| window == inner);
        let at = at.expect("uncompressed");
        lead(&log, outer.into(), 1);
        for _ in 0..2 {
            let batch = BatchBuilder::default().build_records(&[(Some(b"k"), Some(b"v"))]);
            lead(&log, batch.into(), 1);
        }
        log.flush().expect("flush");
        // A batch's length counts the bytes after the length field.
        overwrite(&log, 11, (at - 12) as u8);
        for requested in 0..2 {
            assert_eq!(
                log.offset_after_corruption(Offset(requested)).expect("searched"),
                Offset(1)
            );
            let read = try_read(&log, 1, i64::MAX, 1 << 20).expect("whole");
            assert!(!read.bytes.windows(6).any(|window| window == b"forged"));
        }
    }

    #[test]
    fn a_value_full_of_fake_headers_is_cheap_to_search() {
        const FAKES: usize = 3000;
        let header = |base: u8, size: usize| {
            let mut header = BatchBuilder::default().build_records(&[(Some(b"k"), Some(b"fake"))]);
            header.truncate(HEADER_LEN);
            header[7] = base;
            header[8..12].copy_from_slice(&(size as u32 - 12).to_be_bytes());
            header
        };
        let log = one_segment();
        // Each fake header claims all following bytes, up to a final header that is consistent with it.
        let fakes = (0..FAKES).flat_map(|i| header(0, (FAKES - i) * HEADER_LEN));
        let value: Vec<u8> = fakes.chain(header(1, HEADER_LEN)).collect();
        let batch = BatchBuilder::default().build_records(&[(Some(b"k"), Some(&value))]);
        lead(&log, batch.into(), 1);
        for _ in 0..9 {
            let batch = BatchBuilder::default().build_records(&[(Some(b"k"), Some(b"v"))]);
            lead(&log, batch.into(), 1);
        }
        log.flush().expect("flush");
        overwrite(&log, 8, 0x7f);
        let next = log.offset_after_corruption(Offset(0)).expect("searched");
        assert!(next <= Offset(3), "{next}");

        let file = File::open(FileKind::Log.path(&log.dir(), Offset(0))).expect("open");
        let size = file.metadata().expect("metadata").len();
        let wanted = OffsetBoundsForBatchAfterCorruption {
            from: Offset(0),
            base: Offset(0),
            end: Offset(10),
        };
        let mut budget = CorruptionScanCrcByteLimit::new(size);
        let bytes = SegmentBytes { file: &file, size };
        assert!(bytes.search(1, wanted, &mut budget).expect("searched").is_some());
        assert!(budget.verified <= (1 + VERIFIED_PER_BYTE) * size, "{budget:?}");
        assert!(budget.verified > size, "it was put to the test: {budget:?}");
    }
}
