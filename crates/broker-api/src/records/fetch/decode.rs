//! Decodes stored record batches into records for gRPC clients.

use std::collections::VecDeque;
use std::io::{BufReader, Read};
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use protocol::batch::{self, BatchHeader, Compression, TimestampType};
use protocol::grpc::v1::{FetchedRecord, RecordHeader, RecordOutcome};
use protocol::records::{
    DecompressionLimits, RecordByteRange, RecordIterator, RecordIteratorError, RecordView,
    RequiredOffsetDeltaOrder, open,
};
use protocol::{ErrorCode, LeaderEpoch, Offset, PartitionIndex};

use crate::records::selection::{RecordSelection, SelectedBatch};

/// The overhead in bytes assumed for each message, record and header.
const FRAMING: usize = 32;
/// The maximum uncompressed size of a returned record, which is held in memory in full.
const RECORD_BYTES: usize = 64 << 20;
/// The overhead in bytes that each header adds when a record's size is compared with the record size limit.
const HEADER_BYTES: usize = 64;

/// The decoded records of one batch that fit in one gRPC response message.
#[derive(Debug, PartialEq)]
pub struct RecordChunk {
    pub records: Vec<FetchedRecord>,
    /// The offset at which reading continues: after the chunk's last record, or after the batch if this is its last
    /// chunk.
    pub next: Offset,
    /// The leader epoch in which the batch was written.
    pub epoch: LeaderEpoch,
    /// An upper bound on the records' encoded size.
    pub bytes: usize,
    /// Whether this is the last chunk of the batch.
    pub ends_batch: bool,
}

/// A stored batch cannot be returned.
#[derive(Debug, thiserror::Error)]
pub enum BatchDecodeError {
    /// The batch header is invalid.
    #[error(transparent)]
    Batch(#[from] batch::BatchError),
    /// The records cannot be decoded.
    #[error(transparent)]
    Records(#[from] RecordIteratorError),
    /// A record is valid but too large.
    #[error("a record with its headers exceeds {RECORD_BYTES} bytes")]
    TooLarge,
    /// The work was given up for a reason other than damage.
    #[error("{0}")]
    Unfinished(String),
}

impl BatchDecodeError {
    /// The error code for the client.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Unfinished(_) => ErrorCode::RequestTimedOut,
            _ if self.is_too_large() => ErrorCode::MessageTooLarge,
            _ => ErrorCode::CorruptMessage,
        }
    }

    /// Whether the cause is size rather than corruption.
    pub(super) fn is_too_large(&self) -> bool {
        matches!(
            self,
            Self::TooLarge | Self::Records(RecordIteratorError::RecordTooLarge { .. })
        )
    }
}

/// Iterates over a batch's records, decompressing as it goes.
pub(in crate::records) type BatchRecordIterator = RecordIterator<BufReader<Box<dyn Read + Send>>>;

/// Parses a batch's header and creates an iterator over its records. The iterator is `None` if the batch has no records
/// for clients.
pub(in crate::records) fn open_walk(
    batch: &Bytes,
) -> Result<(BatchHeader, Option<BatchRecordIterator>), BatchDecodeError> {
    let header = BatchHeader::parse(batch)?;
    // Clients never see control records, and a batch emptied by compaction has nothing to decompress.
    if header.is_control() || header.record_count == 0 {
        return Ok((header, None));
    }
    let stored = batch.slice(batch::HEADER_LEN..header.size);
    let opened = open(header.compression()?, stored, DecompressionLimits::STORED)
        .map_err(RecordIteratorError::from)?;
    let walk = RecordIterator::keeping(opened, &header, RequiredOffsetDeltaOrder::Ascending);
    Ok((header, Some(walk.with_records_of(RECORD_BYTES as u64))))
}

/// A batch that is returned in parts. It is decompressed and decoded once, however many parts it has. At most one
/// decompressed record, or one group that was decoded with schemas, is buffered between parts.
#[expect(missing_debug_implementations, reason = "its decompressor has none")]
pub struct PartiallyReadBatch {
    header: BatchHeader,
    /// The iterator over the remaining records, or `None` if no records are left.
    walk: Option<BatchRecordIterator>,
    /// Records before this offset are skipped.
    from: Offset,
    /// The decoded record that did not fit in the previous response message, and its size. It is returned first next
    /// time.
    waiting: Option<(FetchedRecord, usize)>,
    /// The records that have been read ahead.
    ready: VecDeque<FetchedRecord>,
    /// A decoding error that is deferred to the next call, so that the records before it are returned first.
    failed: Option<BatchDecodeError>,
    /// The maximum number of bytes returned for each key and value, if the client asked for truncation.
    cut_to: Option<usize>,
    /// The client's filter and decoder, if it has either, and the batch's partition.
    selection: Option<(Arc<RecordSelection>, PartitionIndex)>,
}

impl PartiallyReadBatch {
    /// Opens `batch`, starting at offset `from`.
    pub fn new(batch: &Bytes, from: Offset, cut_to: Option<usize>) -> Result<Self, BatchDecodeError> {
        let (header, walk) = open_walk(batch)?;
        Ok(Self {
            header,
            walk,
            from,
            waiting: None,
            ready: VecDeque::new(),
            failed: None,
            cut_to,
            selection: None,
        })
    }

    /// Applies a filter and a decoder to the records of this batch of `partition`.
    pub(super) fn selecting(
        mut self,
        selection: Option<Arc<RecordSelection>>,
        partition: PartitionIndex,
    ) -> Self {
        self.selection = selection.map(|selection| (selection, partition));
        self
    }

    /// Returns the next records that fit in `room` bytes. If `is_first_in_message` is set, the first record is returned even if it is
    /// larger.
    pub fn part(&mut self, room: usize, is_first_in_message: bool) -> Result<RecordChunk, BatchDecodeError> {
        let mut part = RecordChunk {
            records: Vec::new(),
            next: self.from,
            epoch: self.header.leader_epoch,
            bytes: 0,
            ends_batch: false,
        };
        loop {
            match self.next_record() {
                Ok(Some((record, bytes))) => {
                    let may_exceed_limit = is_first_in_message && part.records.is_empty();
                    if !may_exceed_limit && part.bytes + bytes > room {
                        part.next = Offset(record.offset);
                        self.waiting = Some((record, bytes));
                        return Ok(part);
                    }
                    self.from = Offset(record.offset + 1);
                    part.next = self.from;
                    part.bytes += bytes;
                    part.records.push(record);
                }
                Ok(None) => {
                    part.next = self.header.next_offset().max(self.from);
                    part.ends_batch = true;
                    return Ok(part);
                }
                Err(error) if part.records.is_empty() => return Err(error),
                Err(error) => {
                    // Return the valid records first, and the error on the next call.
                    self.failed = Some(error);
                    return Ok(part);
                }
            }
        }
    }

    /// Decodes the next record at or after the start offset, and returns it with its encoded size in a response.
    fn next_record(&mut self) -> Result<Option<(FetchedRecord, usize)>, BatchDecodeError> {
        if let Some(waiting) = self.waiting.take() {
            return Ok(Some(waiting));
        }
        loop {
            if let Some(record) = self.ready.pop_front() {
                // Use the encoded length, because strings grow when invalid UTF-8 is replaced.
                let taken = record.encoded_len() + FRAMING * (1 + record.headers.len());
                return Ok(Some((record, taken)));
            }
            if let Some(error) = self.failed.take() {
                return Err(error);
            }
            if self.walk.is_none() {
                return Ok(None);
            }
            match self.read_more() {
                Ok(true) => {}
                // Free the decompressor's buffers.
                Ok(false) => self.walk = None,
                Err(error) => self.failed = Some(error),
            }
        }
    }

    /// Reads the next records into `ready`, and returns whether the batch may have more.
    fn read_more(&mut self) -> Result<bool, BatchDecodeError> {
        let Some(walk) = &mut self.walk else {
            return Ok(false);
        };
        let (header, from, cut_to) = (&self.header, self.from, self.cut_to);
        let is_wanted = |view: &RecordView, bytes: &[u8]| {
            let is_wanted = header.base_offset.get() + i64::from(view.offset_delta) >= from.get();
            if is_wanted && bytes.len() + view.header_count() * HEADER_BYTES > RECORD_BYTES {
                return Err(BatchDecodeError::TooLarge);
            }
            Ok(is_wanted)
        };
        if let Some((selection, partition)) = &self.selection {
            let batch = SelectedBatch {
                partition: *partition,
                header,
                cut_to,
            };
            return selection.select_next(batch, walk, is_wanted, &mut self.ready);
        }
        let Some(view) = walk.next_record()? else {
            return Ok(false);
        };
        if is_wanted(&view, walk.record())? {
            self.ready
                .push_back(fetched(header, &view, walk.record(), cut_to));
        }
        Ok(true)
    }
}

/// A record's timestamp, in milliseconds since the Unix epoch.
pub(in crate::records) fn timestamp(header: &BatchHeader, view: &RecordView) -> i64 {
    match header.timestamp_type() {
        TimestampType::CreateTime => view.timestamp,
        TimestampType::LogAppendTime => header.max_timestamp,
    }
}

/// Builds the record that `view` describes in `bytes`. Its key, its value and its headers are each limited to `cut_to`
/// bytes.
pub(in crate::records) fn fetched(
    header: &BatchHeader,
    view: &RecordView,
    bytes: &[u8],
    cut_to: Option<usize>,
) -> FetchedRecord {
    let limit = cut_to.unwrap_or(usize::MAX);
    let cut = |part: Option<RecordByteRange>| {
        let part = part?.of(bytes);
        let whole = (part.len() > limit).then_some(part.len() as u32);
        Some((Bytes::copy_from_slice(&part[..part.len().min(limit)]), whole))
    };
    let (key, value) = (cut(view.key), cut(view.value));
    let (key_bytes, value_bytes) = (
        key.as_ref().and_then(|(_, whole)| *whole),
        value.as_ref().and_then(|(_, whole)| *whole),
    );
    let mut headers = view.headers(bytes);
    let mut taken = 0_usize;
    let fits = headers.iter().take_while(|(key, value)| {
        taken += key.len() + value.map_or(0, <[u8]>::len);
        taken <= limit
    });
    let fits = fits.count();
    let headers_left_out = (headers.len() - fits) as u32;
    headers.truncate(fits);
    let has_binary_key = headers.iter().any(|(key, _)| str::from_utf8(key).is_err());
    let binary_keys = headers.iter().filter(|_| has_binary_key);
    let binary_header_keys = binary_keys.map(|(key, _)| Bytes::copy_from_slice(key)).collect();
    FetchedRecord {
        offset: header.base_offset.get() + i64::from(view.offset_delta),
        timestamp_ms: timestamp(header, view),
        key: key.map(|(key, _)| key),
        value: value.map(|(value, _)| value),
        headers: headers
            .into_iter()
            .map(|(key, value)| RecordHeader {
                key: String::from_utf8_lossy(key).into_owned(),
                value: value.map(Bytes::copy_from_slice),
            })
            .collect(),
        key_bytes,
        value_bytes,
        headers_left_out,
        decoded_key: None,
        decoded_value: None,
        display: None,
        outcome: RecordOutcome::Committed.into(),
        binary_header_keys,
    }
}

/// Whether the batch is cheap enough to decode on the async task instead of a blocking thread.
pub(super) fn is_brief(batch: &Bytes) -> bool {
    /// The largest batch that is decoded on the async task instead of a blocking thread. This size takes well under a
    /// millisecond.
    const MAX_INLINE_BYTES: usize = 64 << 10;
    batch.len() <= MAX_INLINE_BYTES
        && BatchHeader::parse(batch)
            .and_then(|header| header.compression())
            .is_ok_and(|codec| codec == Compression::None)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use protocol::batch::{BatchBuilder, HEADER_LEN, put_record, set_log_append_time};
    use protocol::records::recompress;

    use super::*;

    /// Ten records of 100 bytes at offsets 50 to 59.
    fn batch(codec: Compression) -> Bytes {
        let builder = BatchBuilder {
            base_offset: Offset(50),
            leader_epoch: LeaderEpoch(3),
            base_timestamp: 1000,
            max_timestamp: 1000,
            ..BatchBuilder::default()
        };
        let value = [7; 100];
        let plain = builder.build_records(&[(None, Some(&value[..])); 10]);
        recompress(&plain, &plain[HEADER_LEN..], codec, usize::MAX)
            .expect("no limit")
            .into()
    }

    /// The batch's first part.
    fn part_of(batch: &Bytes, from: Offset, room: usize) -> Result<RecordChunk, BatchDecodeError> {
        PartiallyReadBatch::new(batch, from, None)?.part(room, true)
    }

    /// A compressed batch of these records.
    fn zstd(records: &[(i64, &[u8], usize)]) -> Bytes {
        let mut framed = Vec::new();
        for &(delta, value, headers) in records {
            let none = std::iter::repeat_n((&b""[..], None), headers);
            let none: Vec<_> = none.collect();
            put_record(&mut framed, 0, delta, (None, Some(value)), none);
        }
        let plain = BatchBuilder::default().build(&framed, records.len() as i32);
        recompress(&plain, &plain[HEADER_LEN..], Compression::Zstd, usize::MAX)
            .expect("no limit")
            .into()
    }

    #[test]
    fn an_oversized_record_fails_after_the_records_before_it_are_returned() {
        let large = vec![0; RECORD_BYTES];
        for bomb in [(1, &large[..], 0), (1, &b""[..], RECORD_BYTES / HEADER_BYTES)] {
            let batch = zstd(&[(0, b"v", 0), bomb]);
            assert!(batch.len() < 1 << 20, "it is small at rest");
            let mut opened = PartiallyReadBatch::new(&batch, Offset(0), None).expect("a header");
            let before = opened.part(usize::MAX, true).expect("the first");
            assert_eq!(
                (before.records.len(), before.next, before.ends_batch),
                (1, Offset(1), false)
            );
            let rejected = opened.part(usize::MAX, true).expect_err("too large");
            assert!(rejected.is_too_large(), "{rejected:?}");
        }
    }

    #[test]
    fn truncated_records_report_their_original_size() {
        let mut framed = Vec::new();
        let headers = [(&b"ab"[..], Some(&b"c"[..])), (b"d", Some(b"ef")), (b"", None)];
        put_record(&mut framed, 0, 0, (Some(b"key"), Some(b"value")), headers);
        let batch: Bytes = BatchBuilder::default().build(&framed, 1).into();
        let cut = |cut_to| {
            let part =
                PartiallyReadBatch::new(&batch, Offset(0), cut_to).and_then(|mut open| open.part(0, true));
            part.expect("sound").records.remove(0)
        };
        let (short, whole) = (cut(Some(3)), cut(None));
        assert_eq!((short.key.as_deref(), short.key_bytes), (Some(&b"key"[..]), None));
        assert_eq!(
            (short.value.as_deref(), short.value_bytes),
            (Some(&b"val"[..]), Some(5))
        );
        assert_eq!((short.headers.len(), short.headers_left_out), (1, 2));
        assert_eq!(
            (whole.value_bytes, whole.headers.len(), whole.headers_left_out),
            (None, 3, 0)
        );
    }

    #[test]
    fn a_record_that_does_not_fit_goes_into_the_next_message() {
        let batch = batch(Compression::Lz4);
        let mut opened = PartiallyReadBatch::new(&batch, Offset(50), None).expect("sound");
        let nothing = opened.part(10, false).expect("sound");
        assert_eq!(
            (nothing.records.len(), nothing.next, nothing.ends_batch),
            (0, Offset(50), false)
        );
        let all = opened.part(usize::MAX, true).expect("sound");
        assert_eq!((all.records.len(), all.ends_batch), (10, true));
    }

    #[test]
    fn consecutive_parts_have_no_gaps() {
        for codec in [Compression::None, Compression::Lz4, Compression::Zstd] {
            let batch = batch(codec);
            for bytes in [0, 1, 250, 500, usize::MAX] {
                let (mut offsets, mut from) = (Vec::new(), Offset(53));
                let mut opened = PartiallyReadBatch::new(&batch, from, None).expect("sound");
                loop {
                    let part = opened.part(bytes, true).expect("sound");
                    assert!(!part.records.is_empty(), "it goes on");
                    assert!(part.bytes <= bytes || part.records.len() == 1);
                    assert_eq!(part.epoch, LeaderEpoch(3));
                    offsets.extend(part.records.iter().map(|record| record.offset));
                    from = part.next;
                    if part.ends_batch {
                        break;
                    }
                }
                assert_eq!(offsets, (53..60).collect::<Vec<i64>>());
                assert_eq!(from, Offset(60));
            }
        }
    }

    #[test]
    fn control_and_empty_batches_only_advance_the_offset() {
        let control = BatchBuilder {
            base_offset: Offset(5),
            attributes: 0x20,
            ..BatchBuilder::default()
        };
        let control = control.build_records(&[(Some(&[0; 4]), Some(&[0; 6]))]).into();
        let moved = part_of(&control, Offset(5), 100).expect("sound");
        assert_eq!(
            (moved.records.len(), moved.next, moved.ends_batch),
            (0, Offset(6), true)
        );
        let emptied = Bytes::copy_from_slice(&batch::emptied(&batch(Compression::None)));
        let moved = part_of(&emptied, Offset(50), 100).expect("sound");
        assert_eq!((moved.records.len(), moved.next), (0, Offset(60)));
    }

    #[test]
    fn log_append_time_overrides_record_timestamps() {
        let mut bytes = batch(Compression::None).to_vec();
        set_log_append_time(&mut bytes, 4321);
        let part = part_of(&bytes.into(), Offset(59), 100).expect("sound");
        assert_eq!((part.records[0].timestamp_ms, part.records.len()), (4321, 1));
    }

    proptest! {
        #[test]
        fn damaged_bytes_never_panic(at in 0_usize..1000, byte: u8, bytes in 0_usize..2000) {
            let mut damaged = batch(Compression::None).to_vec();
            let at = at % damaged.len();
            damaged[at] = byte;
            let _ = part_of(&damaged.into(), Offset(50), bytes);
        }
    }
}
