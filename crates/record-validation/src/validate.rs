//! Validates the records that a client produced for one partition.

use std::io::{self, BufRead, Read};

use bytes::Bytes;
use metadata::configs::TopicCompression;
use protocol::batch;
use protocol::batch::{BatchError, BatchHeader, Compression, TimestampType};
use protocol::records::{
    DecompressionLimits, MalformedRecordReason, ONE_SHOT_BYTES, OneShotError, RecompressError,
    RecordIterator, RecordIteratorError, RequiredOffsetDeltaOrder, TargetCodecAndLevel, decompress_leniently,
    is_plain, open, recompress, with_decompressed,
};

use super::{
    error::{MAX_FAULTS, RecordError, RecordViolation, RecordViolationKind},
    rules::{RecordValidationRules, ValidatedRecords},
};

/// The maximum decompressed size of a batch that is validated on the async task instead of a blocking thread, which
/// takes well under a millisecond.
const BRIEF: usize = ONE_SHOT_BYTES;
/// The limits of [`validate_briefly`] alone. They select one-shot decompression, which also reports corrupt data as
/// [`RecordError::OpensTooLarge`], so that error must lead to a full validation.
const BRIEF_BOUNDS: DecompressionLimits = DecompressionLimits {
    floor: BRIEF as u64,
    ratio: 0,
    ceiling: BRIEF as u64,
};
/// The maximum size of an uncompressed batch that is validated on the async task instead of a blocking thread. It is
/// higher than for compressed batches, because only the checksum reads the values.
const BRIEF_UNCOMPRESSED: usize = 1 << 20;
/// The maximum compressed size of a batch that is validated on the async task instead of a blocking thread. Such a
/// batch rarely decompresses to more than [`BRIEF`]. One that does is validated again on a blocking thread.
const BRIEF_COMPRESSED: usize = BRIEF / 4;
/// The maximum record count of an uncompressed batch that is validated on the async task instead of a blocking thread.
/// It matches librdkafka's largest default batch.
const BRIEF_RECORDS: i32 = 10_000;

const MAGIC_AT: usize = 16;
const MAX_TIMESTAMP_AT: std::ops::Range<usize> = 35..43;

/// Validates one partition's records against `rules`, and returns the batch to append. `batches` must be exactly one
/// batch, as Produce requires from version 3.
///
/// The checks and their order follow Kafka's `ProduceRequest`, `UnifiedLog` and `LogValidator`. Three checks are added:
/// record offsets must be 0, 1, 2, … in uncompressed batches too, the decompressed size is [bounded](DecompressionLimits), and
/// producers may not set the `LogAppendTime` timestamp type.
///
/// A compression format that only some clients can read is recompressed, so that one producer cannot make a partition
/// unreadable for others.
pub fn validate(batches: Bytes, rules: &RecordValidationRules) -> Result<ValidatedRecords, RecordError> {
    validate_within(batches, rules, DecompressionLimits::default())
}

/// Runs [`validate`] if that is cheap. Returns `None` if the batch is large, decompresses to more than [`BRIEF`], or
/// needs recompression. It may also return `None` if the compressed data is corrupt.
pub(super) fn validate_briefly(
    batches: &Bytes,
    rules: &RecordValidationRules,
) -> Option<Result<ValidatedRecords, RecordError>> {
    let header = BatchHeader::parse(batches);
    let has_few_records = header
        .as_ref()
        .is_ok_and(|header| header.record_count <= BRIEF_RECORDS);
    let source = header.and_then(|header| header.compression());
    let limit = match source {
        Ok(Compression::None) if has_few_records => BRIEF_UNCOMPRESSED,
        Ok(Compression::None) | Err(_) => BRIEF,
        Ok(_) => BRIEF_COMPRESSED,
    };
    if batches.len() > limit {
        return None;
    }
    if let (TopicCompression::Fixed(target), Ok(source)) = (rules.compression, source)
        && target != source
    {
        return None;
    }
    match validate_within(batches.clone(), rules, BRIEF_BOUNDS) {
        Err(RecordError::OpensTooLarge { .. }) => None,
        validated => Some(validated),
    }
}

fn validate_within(
    batches: Bytes,
    rules: &RecordValidationRules,
    bounds: DecompressionLimits,
) -> Result<ValidatedRecords, RecordError> {
    let mut batches = batches;
    let mut header = the_only_batch(&batches, rules.max_message_bytes)?;
    batch::verify_crc(&batches)?;
    check_header(&header, rules)?;
    let source = header.compression()?;
    if source == Compression::Zstd && !rules.zstd {
        return Err(RecordError::Unsupported(source));
    }
    let odd = !is_plain(source, &batches[batch::HEADER_LEN..]);
    if odd {
        batches = make_plain(&batches, source, rules, bounds)?;
        header = BatchHeader::parse(&batches)?;
    }
    let seen = match look_inside(&batches, source, &header, rules, bounds) {
        Err(refused @ RecordError::Malformed { what, .. })
            if !odd && what == MalformedRecordReason::Compressed =>
        {
            // The strict decoder rejects the batch. If a lenient client could read it, recompress it so that all can.
            let Ok(plain) = make_plain(&batches, source, rules, bounds) else {
                return Err(refused);
            };
            batches = plain;
            header = BatchHeader::parse(&batches)?;
            look_inside(&batches, source, &header, rules, bounds)?
        }
        validated => validated?,
    };
    let batches = match rules.compression {
        TopicCompression::Fixed(target) if target != source => {
            let opened = open(
                source,
                &batches[batch::HEADER_LEN..],
                DecompressionLimits::default(),
            );
            let target = TargetCodecAndLevel {
                compression: target,
                level: rules.compression_level,
            };
            compress_again(&batches, opened, target, rules.max_message_bytes)?
        }
        _ => batches,
    };
    let batches = if rules.timestamp_type == TimestampType::CreateTime && seen.max != header.max_timestamp {
        with_max_timestamp(batches, seen.max)
    } else {
        batches
    };
    Ok(ValidatedRecords {
        batches,
        record_count: header.record_count,
        max_timestamp: seen.max,
        offset_of_max_timestamp: seen.offset_of_max,
        source_compression: source,
    })
}

/// Validates a batch's records as far as the rules require, and returns their maximum timestamp.
fn look_inside(
    batches: &[u8],
    source: Compression,
    header: &BatchHeader,
    rules: &RecordValidationRules,
    bounds: DecompressionLimits,
) -> Result<BatchMaxTimestamp, RecordError> {
    let records = &batches[batch::HEADER_LEN..];
    if rules.header_only && !rules.compacted {
        trust_header(header, rules)
    } else if source == Compression::None {
        walk(records, header, rules, u64::MAX)
    } else {
        if bounds == BRIEF_BOUNDS {
            match with_decompressed(source, records, |plain| {
                walk(plain, header, rules, rules.max_decompressed_bytes)
            }) {
                Ok(seen) => return seen,
                // The validation on a blocking thread finds out which.
                Err(OneShotError::TooLargeOrCorrupt) => {
                    return Err(RecordError::OpensTooLarge {
                        limit: bounds.ceiling,
                    });
                }
                Err(OneShotError::Unsupported) => {}
            }
        }
        let opened = open(source, records, bounds).map_err(|error| of_walk(error.into(), 0))?;
        let mut opened = CountingReader { opened, bytes: 0 };
        let seen = walk(&mut opened, header, rules, rules.max_decompressed_bytes)?;
        if source == Compression::Gzip && !is_one_member(records, opened.bytes) {
            return Err(of_walk(
                RecordIteratorError::Malformed(MalformedRecordReason::Compressed),
                0,
            ));
        }
        Ok(seen)
    }
}

/// Whether the gzip stream has a single member, judging by its trailer, which holds only the last member's size.
/// librdkafka reads the first member and silently skips the others.
fn is_one_member(records: &[u8], opened: u64) -> bool {
    records
        .last_chunk::<4>()
        .is_some_and(|size| u32::from_le_bytes(*size) == opened as u32)
}

/// A reader that counts the bytes consumed.
struct CountingReader<R> {
    opened: R,
    bytes: u64,
}

impl<R: BufRead> Read for CountingReader<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let read = self.opened.read(out)?;
        self.bytes += read as u64;
        Ok(read)
    }
}

impl<R: BufRead> BufRead for CountingReader<R> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        self.opened.fill_buf()
    }

    fn consume(&mut self, taken: usize) {
        self.bytes += taken as u64;
        self.opened.consume(taken);
    }
}

/// Recompresses a batch whose compression framing only some Kafka clients can read, such as multi-member gzip, into the
/// standard framing.
fn make_plain(
    batches: &[u8],
    source: Compression,
    rules: &RecordValidationRules,
    bounds: DecompressionLimits,
) -> Result<Bytes, RecordError> {
    let opened = decompress_leniently(source, &batches[batch::HEADER_LEN..], bounds);
    compress_again(batches, opened, source.into(), rules.max_message_bytes)
}

/// Checks that `batches` is exactly one batch, and returns its header.
fn the_only_batch(batches: &[u8], max_message_bytes: usize) -> Result<BatchHeader, RecordError> {
    if batches.is_empty() {
        return Err(RecordError::NoBatch);
    }
    // Check the magic first. Older formats may be shorter than a v2 header, and a length error would mislead.
    if let Some(&magic) = batches.get(MAGIC_AT)
        && magic as i8 != batch::MAGIC
    {
        return Err(BatchError::Magic(magic as i8).into());
    }
    let header = BatchHeader::parse(batches)?;
    if header.size < batches.len() {
        BatchHeader::parse(&batches[header.size..])?;
        return Err(RecordError::SeveralBatches);
    }
    if header.base_offset.0 != 0 {
        return Err(RecordError::BaseOffset(header.base_offset.0));
    }
    if header.size > max_message_bytes {
        return Err(RecordError::TooLarge {
            size: header.size,
            limit: max_message_bytes,
        });
    }
    Ok(header)
}

fn check_header(header: &BatchHeader, rules: &RecordValidationRules) -> Result<(), RecordError> {
    // Parsing has already rejected a negative last offset delta.
    if i64::from(header.record_count) != i64::from(header.last_offset_delta) + 1 {
        return Err(RecordError::Count {
            count: header.record_count,
            last_offset_delta: header.last_offset_delta,
        });
    }
    if header.is_control() {
        return Err(RecordError::Control);
    }
    if header.producer_id.is_some() && header.base_sequence < 0 {
        return Err(RecordError::Sequence(header.base_sequence));
    }
    if header.is_transactional() && !rules.transactional {
        return Err(RecordError::Transactional);
    }
    if header.is_transactional() && header.producer_id.is_none() {
        return Err(RecordError::NoProducer);
    }
    if header.timestamp_type() == TimestampType::LogAppendTime {
        return Err(RecordError::TimestampType);
    }
    Ok(())
}

/// A batch's maximum timestamp and the offset delta of its record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct BatchMaxTimestamp {
    max: i64,
    offset_of_max: Option<i32>,
}

/// Validates the header's timestamps without reading the records.
fn trust_header(
    header: &BatchHeader,
    rules: &RecordValidationRules,
) -> Result<BatchMaxTimestamp, RecordError> {
    for timestamp in [header.base_timestamp, header.max_timestamp] {
        if !rules.allows_timestamp(timestamp) {
            return Err(RecordError::HeaderTimestamp(timestamp));
        }
    }
    Ok(BatchMaxTimestamp {
        max: header.max_timestamp,
        offset_of_max: None,
    })
}

/// Validates every record. Per-record errors are collected, and a decoding error stops the validation.
fn walk(
    records: impl BufRead,
    header: &BatchHeader,
    rules: &RecordValidationRules,
    max_record_bytes: u64,
) -> Result<BatchMaxTimestamp, RecordError> {
    let mut walk = RecordIterator::new(records, header, RequiredOffsetDeltaOrder::Contiguous)
        .with_records_of(max_record_bytes);
    let mut faults = Vec::new();
    let mut seen = BatchMaxTimestamp {
        max: -1,
        offset_of_max: None,
    };
    loop {
        let record = match walk.next_record() {
            Ok(Some(record)) => record,
            Ok(None) => break,
            Err(error) => return Err(of_walk(error, walk.index())),
        };
        let fault = if rules.compacted && record.key.is_none() {
            Some(RecordViolationKind::NoKey)
        } else if !rules.allows_timestamp(record.timestamp) {
            let (earliest, latest) = rules.timestamps();
            Some(RecordViolationKind::Timestamp {
                timestamp: record.timestamp,
                earliest,
                latest,
            })
        } else {
            None
        };
        if let Some(kind) = fault
            && faults.len() < MAX_FAULTS
        {
            faults.push(RecordViolation {
                index: record.offset_delta,
                kind,
            });
        }
        if record.timestamp > seen.max {
            seen = BatchMaxTimestamp {
                max: record.timestamp,
                offset_of_max: Some(record.offset_delta),
            };
        }
    }
    if faults.is_empty() {
        Ok(seen)
    } else {
        Err(RecordError::Records { faults })
    }
}

fn of_walk(error: RecordIteratorError, index: i32) -> RecordError {
    match error {
        RecordIteratorError::Malformed(what) => RecordError::Malformed { index, what },
        RecordIteratorError::TooMuchOutput { limit } => RecordError::OpensTooLarge { limit },
        RecordIteratorError::RecordTooLarge { limit } => RecordError::RecordTooLarge { index, limit },
    }
}

/// Recompresses a batch. It is decompressed a second time instead of being buffered during validation, so memory stays
/// within the topic's size limit at any compression ratio.
fn compress_again(
    batches: &[u8],
    opened: io::Result<impl Read>,
    target: TargetCodecAndLevel,
    limit: usize,
) -> Result<Bytes, RecordError> {
    opened
        .map_err(RecompressError::Open)
        .and_then(|opened| recompress(batches, opened, target, limit))
        .map(Bytes::from)
        .map_err(|error| match error {
            RecompressError::TooLarge => RecordError::TooLarge { size: 0, limit },
            RecompressError::Open(error) => of_walk(error.into(), 0),
        })
}

/// Corrects the header's max timestamp to match the records, as Kafka does.
fn with_max_timestamp(batch: Bytes, max_timestamp: i64) -> Bytes {
    let mut batch = Vec::from(batch);
    batch[MAX_TIMESTAMP_AT].copy_from_slice(&max_timestamp.to_be_bytes());
    batch::renew_crc(&mut batch);
    batch.into()
}
