//! The names and entries of a partition directory, byte for byte Kafka's.
//!
//! ```text
//! 00000000000000000000.log         record batches v2, back to back
//! 00000000000000000000.index       (last offset − base i32, position of that batch i32) × n
//! 00000000000000000000.timeindex   (timestamp i64 ms, last offset − base i32) × n
//! 00000000000000000000.txnindex    aborted transactions: (0 i16, producer id i64, first offset i64,
//!                                  last offset i64, last stable offset i64) × n
//! 00000000000000000000.snapshot    producers as of that offset
//! leader-epoch-checkpoint          "0", count, then one "epoch start-offset" a line
//! ```
//! All integers are big-endian; the twenty digits are the base offset: that of the first record, or,
//! after compaction, the one the segment was rolled at.

mod append_times;
pub(crate) mod checked_copy;
pub mod checkpoint;
pub mod clean_shutdown;
pub mod epochs;
pub mod framing;
pub mod kafka_directory;
pub(crate) mod log_summary;
pub mod meta_properties;
pub mod partition_metadata;
pub mod producer_snapshot;
pub(crate) mod properties;
pub mod scrub_checkpoint;

use std::fmt::Write;
use std::path::{Path, PathBuf};

use protocol::{Offset, ProducerId};

use crate::{StorageError, fs::disk};

/// File of a partition's leader epochs.
pub const EPOCH_CHECKPOINT_FILE: &str = "leader-epoch-checkpoint";
/// Appended to the name of a segment's file that waits for its removal.
pub const DELETED_SUFFIX: &str = ".deleted";
/// Appended to the name of a file that is being written; a crash may leave it behind.
pub const TEMP_SUFFIX: &str = ".tmp";
/// The name of a file in a partition directory that invalidates the partition's entry in `cleaner-offset-checkpoint`
/// after a truncation. Its one line is the offset up to which that entry must not be trusted. Specific to Ottla.
pub const CLEANER_CHECKPOINT_VOID_FILE: &str = "cleaner-checkpoint-void";
/// A file in a compacted log's directory. It records which markers and tombstones may have been removed, and which
/// await removal.
pub const REMOVAL_CHECKPOINT_FILE: &str = "removal-checkpoint";
/// The name of a file in a partition directory that stores the log's recovery point and log start offset. It overrides
/// the log directory's shared checkpoint files, which may be stale, for example after a truncation. Specific to Ottla.
pub const OWN_CHECKPOINT_FILE: &str = "log-checkpoint";
/// A file that stays in a partition directory from a failed sync until everything is synced again. Its one line is the
/// first offset that is not known to be durable. Specific to Ottla.
pub const SYNC_FAILURE_FILE: &str = "sync-failed";
/// The name of a marker file in a partition directory which records that recovery found durable records missing. It
/// stays until the controller has been told of the loss. Specific to Ottla.
pub const LOSS_FILE: &str = "records-lost";
/// A file in a partition directory that lists the log's damaged and skipped ranges. Specific to Ottla.
pub const DAMAGED_RANGES_FILE: &str = "damaged-ranges";
/// A file with the checksummed copies of the checkpoint files in its directory. Specific to Ottla.
pub const CHECKED_COPIES_FILE: &str = "checked-copies";
/// The extension of a file that keeps the invalid bytes of a skipped range. Specific to Ottla.
pub const DAMAGED_EXTENSION: &str = "damaged";
/// The extension of a file against which a compacted segment is checked. Specific to Ottla.
pub const COMPACTED_EXTENSION: &str = "compacted";
/// A file in a partition directory against which leader epochs and offset gaps are checked. Specific to Ottla.
pub const LOG_SUMMARY_FILE: &str = "log-summary";
/// A file with which earlier versions marked a log whose segments were removed.
pub const SEGMENTS_MISSING_FILE: &str = "segments-missing";
/// A file in a log directory that was imported from Kafka. It lists Kafka's leader epoch of each partition.
pub const IMPORTED_EPOCHS_FILE: &str = "imported-leader-epochs";
/// Appended to the names of a segment that compaction is writing; a crash may leave them behind.
pub const CLEANED_SUFFIX: &str = ".cleaned";
/// Appended to the names of a segment that compaction has written, until it has replaced the old ones.
pub const SWAP_SUFFIX: &str = ".swap";
/// The largest position and the largest relative offset that an index entry can express.
pub const MAX_RELATIVE: u64 = i32::MAX as u64;

/// A kind of file that belongs to a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum FileKind {
    /// Record batches.
    Log,
    /// Offsets to positions.
    OffsetIndex,
    /// Timestamps to offsets.
    TimeIndex,
    /// Aborted transactions.
    TransactionIndex,
    /// Producer state as of the base offset.
    ProducerSnapshot,
}

impl FileKind {
    /// Every kind.
    pub const ALL: [Self; 5] = [
        Self::Log,
        Self::OffsetIndex,
        Self::TimeIndex,
        Self::TransactionIndex,
        Self::ProducerSnapshot,
    ];

    /// The kinds that go with a deleted or truncated segment, the batches first. Snapshots are removed by offset.
    pub(crate) const OF_SEGMENT: [Self; 4] = [
        Self::Log,
        Self::OffsetIndex,
        Self::TimeIndex,
        Self::TransactionIndex,
    ];

    /// The file name's extension, without the dot.
    pub const fn extension(self) -> &'static str {
        match self {
            Self::Log => "log",
            Self::OffsetIndex => "index",
            Self::TimeIndex => "timeindex",
            Self::TransactionIndex => "txnindex",
            Self::ProducerSnapshot => "snapshot",
        }
    }

    /// The path of this kind of file in `dir` for the segment at `base`.
    pub fn path(self, dir: &Path, base: Offset) -> PathBuf {
        // Every write to a segment names its file, so the path is built in one allocation.
        let mut path = PathBuf::with_capacity(dir.as_os_str().len() + 32);
        path.extend([dir, Path::new("")]);
        write!(path.as_mut_os_string(), "{:020}.{}", base.0, self.extension()).expect("the path grows");
        path
    }

    /// The base offsets of the files of this kind in `dir`, in order.
    pub(crate) fn list(self, dir: &Path) -> Result<Vec<Offset>, StorageError> {
        let files = disk::list(dir)?
            .into_iter()
            .filter_map(|entry| Self::parse(entry.file_name().to_str()?));
        Ok(files
            .filter(|&(_, kind)| kind == self)
            .map(|(base, _)| base)
            .collect())
    }

    /// Parses a file name into its base offset and kind. Returns `None` if it is not a segment file.
    pub fn parse(name: &str) -> Option<(Offset, Self)> {
        let (digits, extension) = name.split_once('.')?;
        if digits.len() != 20 || !digits.bytes().all(|b| b.is_ascii_digit()) {
            return None;
        }
        let kind = Self::ALL.into_iter().find(|kind| kind.extension() == extension)?;
        Some((Offset(digits.parse().ok()?), kind))
    }
}

/// One entry of an offset index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OffsetIndexEntry {
    /// The last offset of a batch, relative to the segment's base offset.
    pub relative: u32,
    /// The batch's byte position in the segment.
    pub position: u32,
}

impl OffsetIndexEntry {
    /// Bytes of an entry.
    pub const LEN: usize = 8;

    /// The entry's bytes.
    pub fn to_bytes(self) -> [u8; Self::LEN] {
        let mut bytes = [0; Self::LEN];
        bytes[..4].copy_from_slice(&self.relative.to_be_bytes());
        bytes[4..].copy_from_slice(&self.position.to_be_bytes());
        bytes
    }

    /// Reads an entry; `None` unless there are exactly [`OffsetIndexEntry::LEN`] bytes.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (relative, position) = bytes.split_first_chunk()?;
        Some(Self {
            relative: u32::from_be_bytes(*relative),
            position: u32::from_be_bytes(position.try_into().ok()?),
        })
    }
}

/// One entry of a time index: no batch up to this offset has a later timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeIndexEntry {
    /// The largest timestamp so far, in milliseconds since 1970.
    pub timestamp: i64,
    /// The last offset of the first batch with that timestamp, relative to the segment's base offset.
    pub relative: u32,
}

impl TimeIndexEntry {
    /// Bytes of an entry.
    pub const LEN: usize = 12;

    /// The entry's bytes.
    pub fn to_bytes(self) -> [u8; Self::LEN] {
        let mut bytes = [0; Self::LEN];
        bytes[..8].copy_from_slice(&self.timestamp.to_be_bytes());
        bytes[8..].copy_from_slice(&self.relative.to_be_bytes());
        bytes
    }

    /// Reads an entry; `None` unless there are exactly [`TimeIndexEntry::LEN`] bytes.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (timestamp, relative) = bytes.split_first_chunk()?;
        Some(Self {
            timestamp: i64::from_be_bytes(*timestamp),
            relative: u32::from_be_bytes(relative.try_into().ok()?),
        })
    }
}

/// One entry of a transaction index: a transaction that was aborted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransactionIndexEntry {
    /// The transaction's producer.
    pub producer_id: ProducerId,
    /// The offset of the transaction's first record.
    pub first_offset: Offset,
    /// The offset of the transaction's abort marker.
    pub last_offset: Offset,
    /// The last stable offset at the time when the transaction was aborted.
    pub last_stable_offset: Offset,
}

impl TransactionIndexEntry {
    /// Bytes of an entry.
    pub const LEN: usize = 34;
    const VERSION: i16 = 0;

    /// The entry's bytes.
    pub fn to_bytes(self) -> [u8; Self::LEN] {
        let mut bytes = [0; Self::LEN];
        bytes[..2].copy_from_slice(&Self::VERSION.to_be_bytes());
        let fields = [
            self.producer_id.0,
            self.first_offset.0,
            self.last_offset.0,
            self.last_stable_offset.0,
        ];
        for (place, field) in bytes[2..].as_chunks_mut::<8>().0.iter_mut().zip(fields) {
            *place = field.to_be_bytes();
        }
        bytes
    }

    /// Reads an entry; `None` unless there are exactly [`TransactionIndexEntry::LEN`] bytes of a known version.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (version, fields) = bytes.split_first_chunk()?;
        if bytes.len() != Self::LEN || i16::from_be_bytes(*version) > Self::VERSION {
            return None;
        }
        let mut fields = fields
            .as_chunks::<8>()
            .0
            .iter()
            .map(|&field| i64::from_be_bytes(field));
        Some(Self {
            producer_id: ProducerId(fields.next()?),
            first_offset: Offset(fields.next()?),
            last_offset: Offset(fields.next()?),
            last_stable_offset: Offset(fields.next()?),
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn names_are_twenty_digits() {
        let path = FileKind::OffsetIndex.path(Path::new("t-0"), Offset(42));
        assert_eq!(path, Path::new("t-0/00000000000000000042.index"));
        assert_eq!(
            FileKind::parse("00000000000000000042.timeindex"),
            Some((Offset(42), FileKind::TimeIndex))
        );
        for name in [
            "42.log",
            "0000000000000000004x.log",
            "00000000000000000042.log.deleted",
            "99999999999999999999.log",
            "leader-epoch-checkpoint",
            "",
        ] {
            assert_eq!(FileKind::parse(name), None, "{name}");
        }
    }

    #[test]
    fn entries_are_big_endian() {
        let offset = OffsetIndexEntry {
            relative: 0x0102,
            position: 0x0a0b_0c0d,
        };
        assert_eq!(offset.to_bytes(), [0, 0, 1, 2, 0x0a, 0x0b, 0x0c, 0x0d]);
        let time = TimeIndexEntry {
            timestamp: 0x0102_0304,
            relative: 5,
        };
        assert_eq!(time.to_bytes(), [0, 0, 0, 0, 1, 2, 3, 4, 0, 0, 0, 5]);
    }

    proptest! {
        #[test]
        fn entries_round_trip(relative: u32, position: u32, timestamp: i64) {
            let offset = OffsetIndexEntry { relative, position };
            prop_assert_eq!(OffsetIndexEntry::from_bytes(&offset.to_bytes()), Some(offset));
            let time = TimeIndexEntry { timestamp, relative };
            prop_assert_eq!(TimeIndexEntry::from_bytes(&time.to_bytes()), Some(time));
            let aborted = TransactionIndexEntry {
                producer_id: ProducerId(timestamp),
                first_offset: Offset(position.into()),
                last_offset: Offset(relative.into()),
                last_stable_offset: Offset(timestamp),
            };
            prop_assert_eq!(TransactionIndexEntry::from_bytes(&aborted.to_bytes()), Some(aborted));
            prop_assert_eq!(TransactionIndexEntry::from_bytes(&aborted.to_bytes()[1..]), None);
        }
    }
}
