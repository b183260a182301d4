//! Record batches v2 as opaque bytes with a readable header.
//!
//! A batch is replicated and stored as the client produced it, except for the two fields outside its checksum: the base
//! offset and the partition leader epoch.
//!
//! ```text
//!  0 base offset i64      16 magic i8 (2)         35 max timestamp i64
//!  8 length i32           17 crc32c u32 of 21..   43 producer id i64
//! 12 leader epoch i32     21 attributes i16       51 producer epoch i16
//!                         23 last offset delta i32  53 base sequence i32
//!                         27 base timestamp i64   57 record count i32   61 records
//! ```

mod build;
mod marker;

use bytes::Bytes;

use crate::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};

pub use build::{BatchBuilder, HeaderField, KeyValue, put_record};
pub use marker::{EndMarker, TransactionOutcome, TransactionVersion};

/// The size of a batch header in bytes.
pub const HEADER_LEN: usize = 61;
/// The size of the base offset and length fields, which the length does not include.
pub const LENGTH_OVERHEAD: usize = 12;
/// The only record format that Ottla stores (KIP-724).
pub const MAGIC: i8 = 2;

const LENGTH_AT: usize = 8;
const EPOCH_AT: usize = 12;
const MAGIC_AT: usize = 16;
const CRC_AT: usize = 17;
const CRC_FROM: usize = 21;
pub(crate) const DELETE_HORIZON_BIT: i16 = 0x40;

/// How the records of a batch are compressed (attribute bits 0–2).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Compression {
    /// Not compressed.
    None,
    /// RFC 1952 gzip.
    Gzip,
    /// Snappy in xerial's framing.
    Snappy,
    /// LZ4 frame format.
    Lz4,
    /// Zstandard.
    Zstd,
}

/// The source of the batch's max timestamp (attribute bit 3).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum TimestampType {
    /// The producer's clock.
    CreateTime,
    /// The leader's clock at the time of the append.
    LogAppendTime,
}

/// Why a batch is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    /// The input is shorter than a header, or than the batch's declared length.
    #[error("the batch needs {needed} bytes, but only {available} are available")]
    Truncated {
        /// The number of bytes needed.
        needed: usize,
        /// The number of bytes available.
        available: usize,
    },
    /// The length field is negative or too small for a header.
    #[error("invalid batch length {0}")]
    Length(i32),
    /// Not record format v2.
    #[error("batch magic is {0}, only 2 is supported")]
    Magic(i8),
    /// The checksum does not match.
    #[error("batch CRC is {actual:#010x}, its header says {stored:#010x}")]
    Crc {
        /// The checksum in the header.
        stored: u32,
        /// The computed checksum.
        actual: u32,
    },
    /// Attribute bits 0–2 name no codec.
    #[error("batch compression code {0} is unknown")]
    Compression(u8),
    /// The last offset delta is negative or leads past the last possible offset.
    #[error("invalid last offset delta {0} in the batch")]
    OffsetDelta(i32),
}

/// The fields of a batch's header, decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchHeader {
    /// The offset of the first record, even if compaction has removed it.
    pub base_offset: Offset,
    /// Bytes of the whole batch, length field and base offset included.
    pub size: usize,
    /// Epoch of the leader that appended the batch.
    pub leader_epoch: LeaderEpoch,
    /// CRC-32C of everything from the attributes on.
    pub crc: u32,
    /// Attribute bits as stored.
    pub attributes: i16,
    /// Last offset of the batch, relative to the base offset.
    pub last_offset_delta: i32,
    /// The base of the records' timestamp deltas, in milliseconds since 1970. As produced, it is the first record's
    /// timestamp, or −1 for none. Compaction may replace it with the [delete horizon](BatchHeader::delete_horizon).
    pub base_timestamp: i64,
    /// Largest timestamp of the batch in milliseconds since 1970, −1 for none.
    pub max_timestamp: i64,
    /// The producer id, if the producer is idempotent.
    pub producer_id: Option<ProducerId>,
    /// Producer epoch; meaningful with a producer id.
    pub producer_epoch: ProducerEpoch,
    /// Sequence of the first record, −1 for none.
    pub base_sequence: i32,
    /// The declared number of records.
    pub record_count: i32,
}

fn bytes_at<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    let mut out = [0; N];
    out.copy_from_slice(&bytes[at..at + N]);
    out
}

impl BatchHeader {
    /// Parses the header at the start of `bytes` and checks that the whole batch is present. It does not verify the
    /// checksum; see [`verify_crc`].
    pub fn parse(bytes: &[u8]) -> Result<Self, BatchError> {
        let size = batch_size(bytes)?;
        let magic = bytes.get(MAGIC_AT).copied().unwrap_or_default() as i8;
        if bytes.len() > MAGIC_AT && magic != MAGIC {
            return Err(BatchError::Magic(magic));
        }
        if bytes.len() < size {
            return Err(BatchError::Truncated {
                needed: size,
                available: bytes.len(),
            });
        }
        Self::parse_header(bytes)
    }

    /// Like [`BatchHeader::parse`], but needs only the header's 61 bytes.
    pub fn parse_header(bytes: &[u8]) -> Result<Self, BatchError> {
        if bytes.len() < HEADER_LEN {
            return Err(BatchError::Truncated {
                needed: HEADER_LEN,
                available: bytes.len(),
            });
        }
        let size = batch_size(bytes)?;
        let magic = bytes[MAGIC_AT] as i8;
        if magic != MAGIC {
            return Err(BatchError::Magic(magic));
        }
        let base_offset = Offset(i64::from_be_bytes(bytes_at(bytes, 0)));
        let last_offset_delta = i32::from_be_bytes(bytes_at(bytes, 23));
        // The last offset must be below the maximum, so that the next offset does not overflow.
        let last = base_offset
            .0
            .checked_add(i64::from(last_offset_delta))
            .filter(|&o| o < i64::MAX);
        if last_offset_delta < 0 || last.is_none() {
            return Err(BatchError::OffsetDelta(last_offset_delta));
        }
        let producer_id = i64::from_be_bytes(bytes_at(bytes, 43));
        Ok(Self {
            base_offset,
            size,
            leader_epoch: LeaderEpoch(i32::from_be_bytes(bytes_at(bytes, EPOCH_AT))),
            crc: u32::from_be_bytes(bytes_at(bytes, CRC_AT)),
            attributes: i16::from_be_bytes(bytes_at(bytes, CRC_FROM)),
            last_offset_delta,
            base_timestamp: i64::from_be_bytes(bytes_at(bytes, 27)),
            max_timestamp: i64::from_be_bytes(bytes_at(bytes, 35)),
            producer_id: (producer_id >= 0).then_some(ProducerId(producer_id)),
            producer_epoch: ProducerEpoch(i16::from_be_bytes(bytes_at(bytes, 51))),
            base_sequence: i32::from_be_bytes(bytes_at(bytes, 53)),
            record_count: i32::from_be_bytes(bytes_at(bytes, 57)),
        })
    }

    /// Offset of the batch's last record.
    pub fn last_offset(&self) -> Offset {
        Offset(self.base_offset.0 + i64::from(self.last_offset_delta))
    }

    /// The offset after the batch's last record.
    pub fn next_offset(&self) -> Offset {
        self.last_offset().next()
    }

    /// How the records are compressed.
    pub fn compression(&self) -> Result<Compression, BatchError> {
        match self.attributes & 0x07 {
            0 => Ok(Compression::None),
            1 => Ok(Compression::Gzip),
            2 => Ok(Compression::Snappy),
            3 => Ok(Compression::Lz4),
            4 => Ok(Compression::Zstd),
            other => Err(BatchError::Compression(other as u8)),
        }
    }

    /// The batch's timestamp type.
    pub fn timestamp_type(&self) -> TimestampType {
        if self.attributes & 0x08 == 0 {
            TimestampType::CreateTime
        } else {
            TimestampType::LogAppendTime
        }
    }

    /// Whether the batch belongs to a transaction.
    pub fn is_transactional(&self) -> bool {
        self.attributes & 0x10 != 0
    }

    /// Whether the batch holds control records, which clients never see.
    pub fn is_control(&self) -> bool {
        self.attributes & 0x20 != 0
    }

    /// The time after which the batch's tombstones, or the marker of a transaction with no remaining records, may be
    /// removed (KIP-534), in milliseconds since 1970. Attribute bit 6 indicates that compaction stored it in the base
    /// timestamp field.
    pub fn delete_horizon(&self) -> Option<i64> {
        (self.attributes & DELETE_HORIZON_BIT != 0).then_some(self.base_timestamp)
    }

    /// The sequence number of the last record. It wraps from `i32::MAX` to 0, as in producers.
    pub fn last_sequence(&self) -> i32 {
        let sum = i64::from(self.base_sequence) + i64::from(self.last_offset_delta);
        if self.base_sequence < 0 {
            -1
        } else {
            (sum % (1 << 31)) as i32
        }
    }
}

/// The size of the batch at the start of `bytes`, according to its length field.
pub fn batch_size(bytes: &[u8]) -> Result<usize, BatchError> {
    if bytes.len() < LENGTH_OVERHEAD {
        return Err(BatchError::Truncated {
            needed: LENGTH_OVERHEAD,
            available: bytes.len(),
        });
    }
    let length = i32::from_be_bytes(bytes_at(bytes, LENGTH_AT));
    match usize::try_from(length) {
        Ok(length) if length + LENGTH_OVERHEAD >= HEADER_LEN => Ok(length + LENGTH_OVERHEAD),
        _ => Err(BatchError::Length(length)),
    }
}

/// Verifies the checksum of a whole batch.
pub fn verify_crc(batch: &[u8]) -> Result<(), BatchError> {
    if batch.len() < HEADER_LEN {
        return Err(BatchError::Truncated {
            needed: HEADER_LEN,
            available: batch.len(),
        });
    }
    let stored = u32::from_be_bytes(bytes_at(batch, CRC_AT));
    let actual = crate::checksum::crc32c(&batch[CRC_FROM..]);
    if stored == actual {
        Ok(())
    } else {
        Err(BatchError::Crc { stored, actual })
    }
}

/// The first sixteen bytes of a batch (base offset, length, leader epoch), with a new offset and epoch. Writing them
/// before `batch[16..]` assigns the batch its position without copying it or recomputing its checksum.
///
/// # Panics
/// When `batch` is shorter than a header; callers hold a parsed batch.
pub fn placed_prefix(batch: &[u8], base_offset: Offset, leader_epoch: LeaderEpoch) -> [u8; MAGIC_AT] {
    let mut prefix: [u8; MAGIC_AT] = bytes_at(batch, 0);
    prefix[..LENGTH_AT].copy_from_slice(&base_offset.0.to_be_bytes());
    prefix[EPOCH_AT..].copy_from_slice(&leader_epoch.0.to_be_bytes());
    prefix
}

/// Sets the timestamp type of `batch` to LogAppendTime and its max timestamp to `timestamp` (ms since 1970), and
/// recomputes its checksum.
///
/// # Panics
/// When `batch` is shorter than a header; callers hold a parsed batch.
pub fn set_log_append_time(batch: &mut [u8], timestamp: i64) {
    let attributes = i16::from_be_bytes(bytes_at(batch, CRC_FROM)) | 0x08;
    batch[CRC_FROM..23].copy_from_slice(&attributes.to_be_bytes());
    batch[35..43].copy_from_slice(&timestamp.to_be_bytes());
    renew_crc(batch);
}

/// The header fields that compaction changes when it removes records from a batch. The offsets, producer and sequence
/// numbers keep their original values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompactedHeaderFields {
    /// The number of remaining records.
    pub record_count: i32,
    /// The base timestamp to which the remaining records' timestamp deltas are relative, in milliseconds since 1970.
    pub base_timestamp: i64,
    /// Whether the base timestamp is the [delete horizon](BatchHeader::delete_horizon).
    pub delete_horizon: bool,
    /// The largest remaining timestamp, in milliseconds since 1970.
    pub max_timestamp: i64,
}

/// Writes compaction's changes to the header and recomputes the checksum.
///
/// # Panics
/// When `batch` is shorter than a header; callers hold a parsed batch.
pub fn thin(batch: &mut [u8], thinned: &CompactedHeaderFields) {
    let mut attributes = i16::from_be_bytes(bytes_at(batch, CRC_FROM)) & !DELETE_HORIZON_BIT;
    if thinned.delete_horizon {
        attributes |= DELETE_HORIZON_BIT;
    }
    batch[CRC_FROM..23].copy_from_slice(&attributes.to_be_bytes());
    batch[27..35].copy_from_slice(&thinned.base_timestamp.to_be_bytes());
    batch[35..43].copy_from_slice(&thinned.max_timestamp.to_be_bytes());
    batch[57..HEADER_LEN].copy_from_slice(&thinned.record_count.to_be_bytes());
    renew_crc(batch);
}

/// A copy of `batch` without records, which keeps its offsets, producer and sequence numbers. Compaction writes it when
/// it removes every record of a batch whose header is still needed.
///
/// # Panics
/// When `batch` is shorter than a header; callers hold a parsed batch.
pub fn emptied(batch: &[u8]) -> [u8; HEADER_LEN] {
    let mut empty: [u8; HEADER_LEN] = bytes_at(batch, 0);
    let length = (HEADER_LEN - LENGTH_OVERHEAD) as i32;
    empty[LENGTH_AT..EPOCH_AT].copy_from_slice(&length.to_be_bytes());
    // No records, so no codec.
    empty[22] &= !0x07;
    let max_timestamp = i64::from_be_bytes(bytes_at(batch, 35));
    thin(
        &mut empty,
        &CompactedHeaderFields {
            record_count: 0,
            base_timestamp: -1,
            delete_horizon: false,
            max_timestamp,
        },
    );
    empty
}

/// Computes and stores the checksum of a whole batch.
///
/// # Panics
/// When `batch` is shorter than a header.
pub fn renew_crc(batch: &mut [u8]) {
    let crc = crate::checksum::crc32c(&batch[CRC_FROM..]);
    batch[CRC_AT..CRC_FROM].copy_from_slice(&crc.to_be_bytes());
}

/// An iterator over the consecutive batches in a buffer, which yields slices that share its memory. It ends after the
/// first error, and `consumed` then gives the position of the invalid batch.
#[derive(Clone, Debug)]
pub struct BatchIterator {
    bytes: Bytes,
    at: usize,
    failed: bool,
}

impl BatchIterator {
    /// Iterates over the batches in `bytes`.
    pub fn new(bytes: Bytes) -> Self {
        Self {
            bytes,
            at: 0,
            failed: false,
        }
    }

    /// Bytes of whole batches yielded so far.
    pub fn consumed(&self) -> usize {
        self.at
    }
}

impl Iterator for BatchIterator {
    type Item = Result<(BatchHeader, Bytes), BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.failed || self.at == self.bytes.len() {
            return None;
        }
        match BatchHeader::parse(&self.bytes[self.at..]) {
            Ok(header) => {
                let batch = self.bytes.slice(self.at..self.at + header.size);
                self.at += header.size;
                Some(Ok((header, batch)))
            }
            Err(error) => {
                self.failed = true;
                Some(Err(error))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn assigning_offsets_keeps_the_checksum_valid() {
        let mut batch = BatchBuilder::default().build_records(&[(None, Some(b"v")), (Some(b"k"), None)]);
        let prefix = placed_prefix(&batch, Offset(77), LeaderEpoch(5));
        batch[..16].copy_from_slice(&prefix);
        let header = BatchHeader::parse(&batch).expect("whole batch");
        assert_eq!(
            (header.base_offset, header.leader_epoch),
            (Offset(77), LeaderEpoch(5))
        );
        assert_eq!((header.last_offset(), header.record_count), (Offset(78), 2));
        verify_crc(&batch).expect("outside the checksum");
    }

    #[test]
    fn log_append_time_recomputes_the_checksum() {
        let mut batch = BatchBuilder::default().build_records(&[(None, Some(b"v"))]);
        set_log_append_time(&mut batch, 1234);
        verify_crc(&batch).expect("renewed");
        let header = BatchHeader::parse(&batch).expect("whole batch");
        assert_eq!(
            (header.timestamp_type(), header.max_timestamp),
            (TimestampType::LogAppendTime, 1234)
        );
    }

    #[test]
    fn a_compacted_batch_keeps_its_offsets_and_sequences() {
        let builder = BatchBuilder {
            base_offset: Offset(7),
            attributes: 0x14,
            producer_id: 3,
            producer_epoch: 2,
            base_sequence: 9,
            base_timestamp: 50,
            max_timestamp: 60,
            ..BatchBuilder::default()
        };
        let batch = builder.build_records(&[(Some(b"a"), None), (Some(b"b"), Some(b"v"))]);
        let before = BatchHeader::parse(&batch).expect("whole");
        assert_eq!(before.delete_horizon(), None);

        let mut thinned = batch;
        let change = CompactedHeaderFields {
            record_count: 1,
            base_timestamp: 1000,
            delete_horizon: true,
            max_timestamp: 55,
        };
        thin(&mut thinned, &change);
        verify_crc(&thinned).expect("renewed");
        let after = BatchHeader::parse(&thinned).expect("whole");
        assert_eq!(after.delete_horizon(), Some(1000));
        assert_eq!((after.record_count, after.max_timestamp), (1, 55));
        assert_eq!(after.last_offset(), before.last_offset());

        let empty = emptied(&thinned);
        verify_crc(&empty).expect("renewed");
        let empty = BatchHeader::parse(&empty).expect("whole");
        let expected = BatchHeader {
            size: HEADER_LEN,
            crc: empty.crc,
            attributes: 0x10,
            record_count: 0,
            base_timestamp: -1,
            max_timestamp: 55,
            ..before
        };
        assert_eq!(empty, expected);
    }

    #[test]
    fn sequences_wrap_after_the_maximum() {
        let builder = BatchBuilder {
            base_sequence: i32::MAX,
            producer_id: 1,
            producer_epoch: 0,
            ..Default::default()
        };
        let batch = builder.build_records(&[(None, None), (None, None)]);
        assert_eq!(BatchHeader::parse(&batch).expect("whole").last_sequence(), 0);
    }

    #[test]
    fn iteration_ends_at_the_first_corrupt_batch() {
        let one = BatchBuilder::default().build_records(&[(None, Some(b"v"))]);
        let mut bytes = one.clone();
        bytes.extend_from_slice(&one[..one.len() - 1]);
        let mut walk = BatchIterator::new(bytes.into());
        assert!(walk.next().is_some_and(|b| b.is_ok()));
        assert!(matches!(walk.next(), Some(Err(BatchError::Truncated { .. }))));
        assert!(walk.next().is_none());
        assert_eq!(walk.consumed(), one.len());
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let _ = BatchHeader::parse(&bytes);
            let _ = verify_crc(&bytes);
            let _ = crate::wire::get_varint(&bytes);
            prop_assert!(BatchIterator::new(bytes.into()).count() < 200);
        }
    }
}
