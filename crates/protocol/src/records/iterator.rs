//! Iterates over the records of a batch without decoding them, either skipping or keeping their bytes.
//!
//! ```text
//! length varint | attributes i8 | timestamp delta varlong | offset delta varint
//!   | key length varint, key | value length varint, value
//!   | header count varint | per header: key length varint, key, value length varint, value
//! ```

use std::io::{self, BufRead};

use super::decompress::DecompressionLimitExceeded;
use crate::batch::{BatchHeader, HeaderField};
use crate::wire::{get_varint, put_varint};

/// The required order of a batch's offset deltas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequiredOffsetDeltaOrder {
    /// The offset deltas are 0, 1, 2, …, as a producer writes them.
    Contiguous,
    /// The offset deltas ascend but may have gaps, as after compaction.
    Ascending,
}

/// Why a batch's records are malformed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MalformedRecordReason {
    /// The batch ends before its records do.
    #[error("the batch ends before its declared records have all been read")]
    Missing,
    /// Bytes or records after the declared ones.
    #[error("bytes are left in the batch after its declared number of records")]
    Surplus,
    /// A varint that does not end or does not fit its type.
    #[error("varint overflow")]
    Varint,
    /// A length is out of range.
    #[error("invalid record length {0}")]
    Length(i64),
    /// A record's fields do not match its declared length.
    #[error("the record's fields do not match its declared length")]
    Extent,
    /// An offset out of order.
    #[error("offset delta {0} is out of order")]
    OffsetDelta(i32),
    /// Decompression failed.
    #[error("the compressed data is corrupt")]
    Compressed,
}

/// The reason why iteration over a batch's records ended early.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordIteratorError {
    /// The records are malformed.
    #[error(transparent)]
    Malformed(MalformedRecordReason),
    /// The batch decompresses to more bytes than allowed.
    #[error("the batch decompresses to more than {limit} bytes")]
    TooMuchOutput {
        /// The limit in bytes.
        limit: u64,
    },
    /// A record exceeds the iterator's record size limit.
    #[error("a record exceeds {limit} bytes")]
    RecordTooLarge {
        /// The limit in bytes.
        limit: u64,
    },
}

impl From<MalformedRecordReason> for RecordIteratorError {
    fn from(malformed: MalformedRecordReason) -> Self {
        Self::Malformed(malformed)
    }
}

impl From<io::Error> for RecordIteratorError {
    /// Converts an I/O error. The input is in memory, so the error comes from either the compression codec or the size
    /// limit.
    fn from(error: io::Error) -> Self {
        match error.get_ref().and_then(|inner| inner.downcast_ref()) {
            Some(&DecompressionLimitExceeded { limit }) => Self::TooMuchOutput { limit },
            None => Self::Malformed(MalformedRecordReason::Compressed),
        }
    }
}

/// A byte range within a record, measured from the start of the record's length prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordByteRange {
    start: usize,
    len: usize,
}

impl RecordByteRange {
    fn new(start: u64, len: u64) -> Self {
        // A record's length is an i32, and nothing in it is longer.
        Self {
            start: start as usize,
            len: len as usize,
        }
    }

    fn after(self, prefix: u64) -> Self {
        Self::new(self.start as u64 + prefix, self.len as u64)
    }

    /// Slices this range from `record`, which must be the record that the range came from.
    ///
    /// # Panics
    /// When `record` is too short, such as when the iterator does not retain the records' bytes.
    pub fn of(self, record: &[u8]) -> &[u8] {
        &record[self.start..self.start + self.len]
    }

    /// The length in bytes.
    pub fn len(self) -> usize {
        self.len
    }

    /// Whether the range is empty.
    pub fn is_empty(self) -> bool {
        self.len == 0
    }
}

/// A record's offset and timestamp, and the positions of its fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordView {
    /// Offset relative to the batch's base offset.
    pub offset_delta: i32,
    /// Milliseconds since 1970 by the producer's clock, −1 for none.
    pub timestamp: i64,
    /// The position of the key, unless it is null.
    pub key: Option<RecordByteRange>,
    /// The position of the value. It is `None` for a tombstone.
    pub value: Option<RecordByteRange>,
    /// The position of the headers, after their count.
    headers: RecordByteRange,
    header_count: i32,
}

impl RecordView {
    /// How many headers the record has.
    pub fn header_count(&self) -> usize {
        // The walk has validated that the count is not negative.
        self.header_count as usize
    }

    /// The record's headers, in order. `record` must be the bytes that the iterator returned for this record.
    pub fn headers<'a>(&self, record: &'a [u8]) -> Vec<HeaderField<'a>> {
        let mut rest = self.headers.of(record);
        // The walk has validated the framing; on invalid bytes, the remaining headers would be omitted. Only a value's
        // length can be negative, which means null.
        let mut part = || {
            let (length, taken) = get_varint(rest)?;
            let part = match usize::try_from(length) {
                Ok(length) => Some(rest.get(taken..taken.checked_add(length)?)?),
                Err(_) => None,
            };
            rest = &rest[taken + part.map_or(0, <[u8]>::len)..];
            Some(part)
        };
        (0..self.header_count)
            .map_while(|_| Some((part()?.unwrap_or_default(), part()?)))
            .collect()
    }

    /// The keys of the record's headers. `record` must be the bytes that the iterator returned for this record.
    pub fn header_keys<'a>(&self, record: &'a [u8]) -> Vec<&'a [u8]> {
        self.headers(record).into_iter().map(|(key, _)| key).collect()
    }
}

/// Appends the encoded `record` with a new timestamp delta. Only that delta and the length prefix change. Returns
/// `None` if the bytes are not a record.
#[must_use]
pub fn put_with_timestamp_delta(out: &mut Vec<u8>, record: &[u8], delta: i64) -> Option<()> {
    let (_, length) = get_varint(record)?;
    let (_, old_delta) = get_varint(record.get(length + 1..)?)?;
    let rest = record.get(length + 1 + old_delta..)?;
    let mut varint = Vec::with_capacity(10);
    put_varint(&mut varint, delta);
    put_varint(out, (1 + varint.len() + rest.len()) as i64);
    out.push(record[length]);
    out.extend_from_slice(&varint);
    out.extend_from_slice(rest);
    Some(())
}

/// An iterator over the decompressed records of one batch.
#[derive(Debug)]
pub struct RecordIterator<R> {
    input: R,
    deltas: RequiredOffsetDeltaOrder,
    base_timestamp: i64,
    last_offset_delta: i32,
    record_count: i32,
    /// The number of records read, which is the index of the next or the invalid record.
    index: i32,
    previous_delta: i32,
    /// The bytes of the last record read, if the iterator was created to retain them.
    kept: Option<Vec<u8>>,
    /// The maximum record size in bytes.
    record_limit: u64,
}

#[expect(
    clippy::inline_always,
    reason = "a call for each varint costs more than the rest of a small record"
)]
impl<R: BufRead> RecordIterator<R> {
    /// Starts before the first record. `input` yields the batch's decompressed records.
    pub fn new(input: R, header: &BatchHeader, deltas: RequiredOffsetDeltaOrder) -> Self {
        Self {
            input,
            deltas,
            base_timestamp: header.base_timestamp,
            last_offset_delta: header.last_offset_delta,
            record_count: header.record_count,
            index: 0,
            previous_delta: -1,
            kept: None,
            record_limit: u64::MAX,
        }
    }

    /// Like [`RecordIterator::new`], but keeps the bytes of the last record for [`RecordIterator::record`]. The buffer grows
    /// with the bytes actually read, up to the size of the largest record.
    pub fn keeping(input: R, header: &BatchHeader, deltas: RequiredOffsetDeltaOrder) -> Self {
        Self {
            kept: Some(Vec::new()),
            ..Self::new(input, header, deltas)
        }
    }

    /// Makes the iterator reject a record larger than `bytes` before buffering its contents.
    #[must_use]
    pub fn with_records_of(self, bytes: u64) -> Self {
        Self {
            record_limit: bytes,
            ..self
        }
    }

    /// The bytes of the last record read, including its length prefix. Empty unless the iterator was created to retain
    /// them.
    pub fn record(&self) -> &[u8] {
        self.kept.as_deref().unwrap_or_default()
    }

    /// The index of the next record, or of the record at which parsing failed.
    pub fn index(&self) -> i32 {
        self.index
    }

    /// Reads the next record. Returns `None` after the last one, or an error if bytes follow it.
    pub fn next_record(&mut self) -> Result<Option<RecordView>, RecordIteratorError> {
        if self.index >= self.record_count {
            return if self.input.fill_buf()?.is_empty() {
                Ok(None)
            } else {
                Err(MalformedRecordReason::Surplus.into())
            };
        }
        if let Some(kept) = &mut self.kept {
            kept.clear();
        }
        let mut prefix = 0;
        let length = self.length(1, i64::MAX, &mut prefix)? as u64;
        if length > self.record_limit {
            return Err(RecordIteratorError::RecordTooLarge {
                limit: self.record_limit,
            });
        }
        let mut taken = 0;
        self.skip(1, &mut taken)?;
        let timestamp_delta = self.varlong(&mut taken)?;
        let offset_delta = self.varint(&mut taken)?;
        let key = self.sized(length, &mut taken)?;
        let value = self.sized(length, &mut taken)?;
        // Each header takes at least two bytes, so the remaining input bounds the loop.
        let header_count = self.length(0, (length / 2) as i64, &mut taken)? as i32;
        let headers_at = taken;
        for _ in 0..header_count {
            let key = self.length(0, length as i64, &mut taken)?;
            self.skip(key as u64, &mut taken)?;
            self.sized(length, &mut taken)?;
        }
        if taken != length {
            return Err(MalformedRecordReason::Extent.into());
        }
        let in_order = match self.deltas {
            RequiredOffsetDeltaOrder::Contiguous => offset_delta == self.index,
            RequiredOffsetDeltaOrder::Ascending => offset_delta > self.previous_delta,
        };
        if !in_order || offset_delta > self.last_offset_delta {
            return Err(MalformedRecordReason::OffsetDelta(offset_delta).into());
        }
        self.previous_delta = offset_delta;
        self.index += 1;
        Ok(Some(RecordView {
            offset_delta,
            // Wrapping arithmetic matches Kafka's own clients.
            timestamp: self.base_timestamp.wrapping_add(timestamp_delta),
            key: key.map(|key| key.after(prefix)),
            value: value.map(|value| value.after(prefix)),
            headers: RecordByteRange::new(headers_at, taken - headers_at).after(prefix),
            header_count,
        }))
    }

    /// Skips a length-prefixed nullable field. Returns its position after the record's length prefix, or `None` for
    /// null.
    #[inline(always)]
    fn sized(
        &mut self,
        at_most: u64,
        taken: &mut u64,
    ) -> Result<Option<RecordByteRange>, RecordIteratorError> {
        match self.length(-1, at_most as i64, taken)? {
            -1 => Ok(None),
            length => {
                let start = *taken;
                self.skip(length as u64, taken)?;
                Ok(Some(RecordByteRange::new(start, length as u64)))
            }
        }
    }

    #[inline(always)]
    fn length(&mut self, at_least: i64, at_most: i64, taken: &mut u64) -> Result<i64, RecordIteratorError> {
        let length = i64::from(self.varint(taken)?);
        if (at_least..=at_most).contains(&length) {
            Ok(length)
        } else {
            Err(MalformedRecordReason::Length(length).into())
        }
    }

    #[inline(always)]
    fn varint(&mut self, taken: &mut u64) -> Result<i32, RecordIteratorError> {
        let raw = self.unsigned_varint(32, taken)? as u32;
        Ok((raw >> 1) as i32 ^ -((raw & 1) as i32))
    }

    #[inline(always)]
    fn varlong(&mut self, taken: &mut u64) -> Result<i64, RecordIteratorError> {
        let raw = self.unsigned_varint(64, taken)?;
        Ok((raw >> 1) as i64 ^ -((raw & 1) as i64))
    }

    #[inline(always)]
    fn unsigned_varint(&mut self, bits: u32, taken: &mut u64) -> Result<u64, RecordIteratorError> {
        // Fast path: nearly all varints have one or two bytes and are already buffered.
        let (value, bytes) = match *self.input.fill_buf()? {
            [low @ ..0x80, ..] => (u64::from(low), 1),
            [low, high @ ..0x80, ..] => (u64::from(low & 0x7f) | u64::from(high) << 7, 2),
            _ => return self.varint_by_bytes(bits, taken),
        };
        self.consume(bytes);
        *taken += bytes as u64;
        Ok(value)
    }

    #[cold]
    fn varint_by_bytes(&mut self, bits: u32, taken: &mut u64) -> Result<u64, RecordIteratorError> {
        let mut value = 0_u64;
        let mut shift = 0;
        while shift < bits {
            let Some(&byte) = self.input.fill_buf()?.first() else {
                return Err(MalformedRecordReason::Missing.into());
            };
            self.consume(1);
            *taken += 1;
            let group = u64::from(byte & 0x7f);
            let room = bits - shift;
            if room < 7 && group >> room != 0 {
                break;
            }
            value |= group << shift;
            if byte < 0x80 {
                return Ok(value);
            }
            shift += 7;
        }
        Err(MalformedRecordReason::Varint.into())
    }

    /// Consumes bytes that are already buffered.
    #[inline(always)]
    fn consume(&mut self, bytes: usize) {
        if let Some(kept) = &mut self.kept
            && let Ok(there) = self.input.fill_buf()
        {
            // `fill_buf` returns the buffered bytes again without reading.
            kept.extend_from_slice(&there[..bytes]);
        }
        self.input.consume(bytes);
    }

    #[inline(always)]
    fn skip(&mut self, mut bytes: u64, taken: &mut u64) -> Result<(), RecordIteratorError> {
        *taken += bytes;
        while bytes > 0 {
            let there = self.input.fill_buf()?.len();
            if there == 0 {
                return Err(MalformedRecordReason::Missing.into());
            }
            let step = usize::try_from(bytes).map_or(there, |bytes| bytes.min(there));
            self.consume(step);
            bytes -= step as u64;
        }
        Ok(())
    }
}

impl<'a> RecordIterator<&'a [u8]> {
    /// Like [`RecordIterator::next_record`], but also returns the record's bytes as a slice of the input.
    pub fn next_in_place(&mut self) -> Result<Option<(RecordView, &'a [u8])>, RecordIteratorError> {
        let before = self.input;
        let record = self.next_record()?;
        Ok(record.map(|record| (record, &before[..before.len() - self.input.len()])))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::batch::{BatchBuilder, HEADER_LEN};

    /// Two records: one without a key, and one with two headers of the same name.
    const RECORDS: &[u8] = &[
        14, 0, 4, 0, 1, 2, b'v', 0, // no key, value "v"
        30, 0, 6, 2, 2, b'k', 1, 4, 2, b'h', 2, b'1', 2, b'h', 1, // no value
    ];

    fn batch() -> (BatchHeader, Vec<u8>) {
        let mut records = RECORDS.to_vec();
        records[8] = 2 * (RECORDS.len() - 9) as u8;
        let builder = BatchBuilder {
            base_timestamp: 100,
            ..BatchBuilder::default()
        };
        let batch = builder.build(&records, 2);
        (
            BatchHeader::parse(&batch).expect("whole"),
            batch[HEADER_LEN..].to_vec(),
        )
    }

    #[test]
    fn a_retaining_iterator_returns_every_byte() {
        let (header, records) = batch();
        // A buffer of three bytes, so that fields straddle reads.
        let input = io::BufReader::with_capacity(3, &records[..]);
        let mut walk = RecordIterator::keeping(input, &header, RequiredOffsetDeltaOrder::Contiguous);
        let first = walk.next_record().expect("sound").expect("first");
        assert_eq!(walk.record(), &records[..8]);
        assert_eq!((first.key, first.timestamp), (None, 102));
        assert_eq!(first.value.map(|value| value.of(walk.record())), Some(&b"v"[..]));
        let second = walk.next_record().expect("sound").expect("second");
        assert_eq!(walk.record(), &records[8..]);
        assert_eq!(second.key.map(|key| key.of(walk.record())), Some(&b"k"[..]));
        assert_eq!(second.value, None);
        assert_eq!(second.header_keys(walk.record()), [b"h", b"h"]);
        assert_eq!(
            second.headers(walk.record()),
            [(&b"h"[..], Some(&b"1"[..])), (b"h", None)]
        );
        assert_eq!(walk.next_record(), Ok(None));
    }

    #[test]
    fn changing_a_timestamp_keeps_the_rest_of_the_record() {
        let (header, records) = batch();
        for delta in [0, -1, 1 << 40, i64::MIN, i64::MAX] {
            let mut out = Vec::new();
            put_with_timestamp_delta(&mut out, &records[8..], delta).expect("a record");
            let again = BatchHeader {
                record_count: 1,
                ..header
            };
            let mut walk = RecordIterator::keeping(&out[..], &again, RequiredOffsetDeltaOrder::Ascending);
            let view = walk.next_record().expect("sound").expect("one");
            assert_eq!(view.timestamp, 100_i64.wrapping_add(delta));
            assert_eq!(view.header_keys(walk.record()).len(), 2);
            assert_eq!(walk.next_record(), Ok(None));
            let mut back = Vec::new();
            put_with_timestamp_delta(&mut back, &out, 3).expect("a record");
            assert_eq!(back, &records[8..]);
        }
        assert_eq!(put_with_timestamp_delta(&mut Vec::new(), &[2], 0), None);
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_end_iteration_without_a_panic(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
            let (header, _) = batch();
            let header = BatchHeader { record_count: i32::MAX, last_offset_delta: i32::MAX, ..header };
            let mut walk = RecordIterator::keeping(&bytes[..], &header, RequiredOffsetDeltaOrder::Ascending);
            let mut walked = 0;
            while let Ok(Some(view)) = walk.next_record() {
                walked += 1;
                let _ = view.header_keys(walk.record());
                let _ = put_with_timestamp_delta(&mut Vec::new(), walk.record(), -1);
            }
            prop_assert!(walked <= bytes.len());
        }
    }
}
