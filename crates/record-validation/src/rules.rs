//! The rules for validating a topic's records, and the result of validation.

use bytes::Bytes;
use metadata::configs::TopicCompression;
use protocol::batch::{Compression, TimestampType};

/// The validation rules from a topic's configuration and the produce request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordValidationRules {
    /// `max.message.bytes`: the largest batch, in bytes, header included.
    pub max_message_bytes: usize,
    /// Whether `cleanup.policy` contains `compact`: every record needs a key.
    pub compacted: bool,
    /// `message.timestamp.type`. With LogAppendTime the log replaces the producer's timestamps.
    pub timestamp_type: TimestampType,
    /// `message.timestamp.before.max.ms`.
    pub before_max_ms: i64,
    /// `message.timestamp.after.max.ms`.
    pub after_max_ms: i64,
    /// `compression.type`.
    pub compression: TopicCompression,
    /// The codec's level, such as `compression.gzip.level`. `None` selects the codec's default.
    pub compression_level: Option<i32>,
    /// `max.decompressed.message.bytes`: the largest record in a compressed batch.
    pub max_decompressed_bytes: u64,
    /// `ottla.batch.validation=header`: check only the header and the checksum. Records of compacted topics are still
    /// checked, because the cleaner relies on their keys.
    pub header_only: bool,
    /// Whether Zstandard is allowed, which requires Produce version 7.
    pub zstd: bool,
    /// Whether the batch may be part of a transaction.
    pub transactional: bool,
    /// The broker's clock, in milliseconds since the Unix epoch.
    pub now_ms: i64,
}

impl Default for RecordValidationRules {
    /// Kafka's default topic settings, for a non-transactional request of a current Produce version, with the broker's
    /// clock at 0.
    fn default() -> Self {
        Self {
            max_message_bytes: 1_048_588,
            compacted: false,
            timestamp_type: TimestampType::CreateTime,
            before_max_ms: i64::MAX,
            after_max_ms: 3_600_000,
            compression: TopicCompression::Producer,
            compression_level: None,
            max_decompressed_bytes: u64::MAX,
            header_only: false,
            zstd: true,
            transactional: false,
            now_ms: 0,
        }
    }
}

impl RecordValidationRules {
    /// The earliest and the latest timestamp that a record may have.
    pub(super) fn timestamps(&self) -> (i64, i64) {
        (
            self.now_ms.saturating_sub(self.before_max_ms),
            self.now_ms.saturating_add(self.after_max_ms),
        )
    }

    /// Whether a record may have this timestamp; −1 is "none" and always allowed.
    pub(super) fn allows_timestamp(&self, timestamp: i64) -> bool {
        let (earliest, latest) = self.timestamps();
        self.timestamp_type == TimestampType::LogAppendTime
            || timestamp == -1
            || (earliest..=latest).contains(&timestamp)
    }
}

/// A validated batch, ready to append.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ValidatedRecords {
    /// The batch as received, unless it was recompressed or its max timestamp was corrected. Its base offset is 0. The
    /// log sets any LogAppendTime.
    pub batches: Bytes,
    /// The number of records.
    pub record_count: i32,
    /// The largest timestamp in milliseconds since the Unix epoch, or −1 if no record has one.
    pub max_timestamp: i64,
    /// The offset delta of the first record with that timestamp. `None` if no record has a timestamp or only the header
    /// was validated.
    pub offset_of_max_timestamp: Option<i32>,
    /// The codec that the producer used.
    pub source_compression: Compression,
}
