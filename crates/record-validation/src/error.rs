//! The reasons for rejecting a produced batch, and their Kafka error codes.

use std::fmt;

use protocol::{
    ErrorCode,
    batch::{BatchError, Compression},
    records::MalformedRecordReason,
};

/// The maximum number of record errors in one rejection. Producers fail the remaining records along with the batch.
pub(super) const MAX_FAULTS: usize = 1000;

/// Why the records that a client sent for one partition cannot be appended.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// Null or empty records.
    #[error("a produce request must have one record batch per partition, but this one has none")]
    NoBatch,
    /// More than one batch.
    #[error("a produce request must have exactly one record batch per partition")]
    SeveralBatches,
    /// The batch is truncated, or its header or checksum is invalid.
    #[error(transparent)]
    Batch(#[from] BatchError),
    /// The batch is larger than the topic's `max.message.bytes`, as sent or after recompression.
    #[error("the batch is {} bytes, but the topic's max.message.bytes is {limit}", OversizedByteCountDisplay(*size, *limit))]
    TooLarge {
        /// The batch size, or 0 if recompression stopped at the limit.
        size: usize,
        /// The topic's `max.message.bytes`.
        limit: usize,
    },
    /// The batch decompresses to more than its [bounds](protocol::records::DecompressionLimits) allow.
    #[error("the batch decompresses to more than {limit} bytes")]
    OpensTooLarge {
        /// The maximum decompressed size in bytes.
        limit: u64,
    },
    /// The batch uses Zstandard, which this Produce version does not support (KIP-110).
    #[error("{0:?} compression needs a newer version of the produce request")]
    Unsupported(Compression),
    /// The base offset is not 0.
    #[error("the base offset of a produced batch must be 0, but is {0}")]
    BaseOffset(i64),
    /// The record count does not match the last offset delta.
    #[error("the batch declares {count} records and a last offset delta of {last_offset_delta}")]
    Count {
        /// Declared count.
        count: i32,
        /// Last offset delta.
        last_offset_delta: i32,
    },
    /// A control batch, which only brokers may write.
    #[error("clients are not allowed to write control records")]
    Control,
    /// A transactional batch in a request without a transactional id.
    #[error("the batch is transactional, but the request has no transactional id")]
    Transactional,
    /// A transactional batch without a producer id.
    #[error("the batch is transactional and has no producer id")]
    NoProducer,
    /// A producer id without a sequence number.
    #[error("invalid sequence number {0} in a batch with a producer id")]
    Sequence(i32),
    /// The producer set the timestamp type to `LogAppendTime`.
    #[error("producers must not set the timestamp type to LogAppendTime")]
    TimestampType,
    /// A timestamp in the batch header is outside the topic's allowed range. This is reported if only the header is
    /// validated.
    #[error("the batch's timestamp {0} is out of range")]
    HeaderTimestamp(i64),
    /// The batch's contents do not decode to the records that it declares.
    #[error("record {index} of the batch: {what}")]
    Malformed {
        /// The index of the malformed record in the batch.
        index: i32,
        /// The decoding error.
        what: MalformedRecordReason,
    },
    /// A record of a compressed batch exceeds the topic's limit.
    #[error(
        "record {index} of the batch exceeds the configured maximum record size of {limit} bytes (max.decompressed.message.bytes)"
    )]
    RecordTooLarge {
        /// The index of the record in the batch.
        index: i32,
        /// The limit in bytes.
        limit: u64,
    },
    /// Some well-formed records are invalid, which rejects the whole batch.
    #[error(
        "one or more records have been rejected: {}",
        FirstRecordErrorsDisplay(faults)
    )]
    Records {
        /// The errors of the first thousand invalid records.
        faults: Vec<RecordViolation>,
    },
}

/// An invalid record in an otherwise valid batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordViolation {
    /// Index of the record in the batch (`batch_index` of a produce response).
    pub index: i32,
    /// The reason why the record is invalid.
    pub kind: RecordViolationKind,
}

/// The reason why a record is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordViolationKind {
    /// No key, on a compacted topic.
    #[error("a compacted topic cannot accept a record without a key")]
    NoKey,
    /// The record's timestamp is outside the range that `message.timestamp.before.max.ms` and
    /// `message.timestamp.after.max.ms` allow.
    #[error("timestamp {timestamp} is out of range, it should be within {earliest} and {latest}")]
    Timestamp {
        /// The record's timestamp in milliseconds since the Unix epoch.
        timestamp: i64,
        /// The earliest accepted timestamp.
        earliest: i64,
        /// The latest accepted timestamp.
        latest: i64,
    },
}

impl RecordError {
    /// The error code that Kafka returns for this error.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Batch(BatchError::Truncated { .. } | BatchError::Length(_) | BatchError::Crc { .. }) => {
                ErrorCode::CorruptMessage
            }
            Self::Batch(BatchError::Magic(_) | BatchError::OffsetDelta(_)) => ErrorCode::InvalidRecord,
            Self::Batch(BatchError::Compression(_)) | Self::Unsupported(_) => {
                ErrorCode::UnsupportedCompressionType
            }
            Self::TooLarge { .. } | Self::OpensTooLarge { .. } => ErrorCode::MessageTooLarge,
            Self::Transactional => ErrorCode::TransactionalIdAuthorizationFailed,
            Self::TimestampType | Self::HeaderTimestamp(_) => ErrorCode::InvalidTimestamp,
            Self::Records { faults } => {
                let of_time =
                    |fault: &RecordViolation| matches!(fault.kind, RecordViolationKind::Timestamp { .. });
                if faults.iter().any(of_time) {
                    ErrorCode::InvalidTimestamp
                } else {
                    ErrorCode::InvalidRecord
                }
            }
            Self::NoBatch
            | Self::SeveralBatches
            | Self::BaseOffset(_)
            | Self::Count { .. }
            | Self::Control
            | Self::NoProducer
            | Self::Sequence(_)
            | Self::RecordTooLarge { .. }
            | Self::Malformed { .. } => ErrorCode::InvalidRecord,
        }
    }

    /// The per-record errors for the `record_errors` of a Produce response (KIP-467). Empty if the error concerns the
    /// whole batch.
    pub fn record_faults(&self) -> &[RecordViolation] {
        match self {
            Self::Records { faults } => faults,
            _ => &[],
        }
    }
}

/// Displays a size, or "more than" the limit if the size is unknown.
struct OversizedByteCountDisplay(usize, usize);

impl fmt::Display for OversizedByteCountDisplay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self(0, limit) => write!(f, "more than {limit}"),
            Self(size, _) => size.fmt(f),
        }
    }
}

/// Displays the first three record errors in the format of Kafka's error message.
struct FirstRecordErrorsDisplay<'a>(&'a [RecordViolation]);

impl fmt::Display for FirstRecordErrorsDisplay<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (i, fault) in self.0.iter().take(3).enumerate() {
            let separator = if i == 0 { "" } else { "; " };
            write!(f, "{separator}record {}: {}", fault.index, fault.kind)?;
        }
        match self.0.len() {
            0..=3 => Ok(()),
            more => write!(f, "; {} more", more - 3),
        }
    }
}
