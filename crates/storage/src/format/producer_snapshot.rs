//! `.snapshot` files: a partition's producers as of the offset in the file's name, in Kafka's format.
//!
//! ```text
//! version i16 (1) | crc32c u32 of what follows | count i32 | count × 46 bytes:
//! producer id i64 | epoch i16 | last sequence i32 | last offset i64 | offset delta i32
//! | timestamp i64 | coordinator epoch i32 | transaction's first offset i64 (−1: none)
//! ```
//!
//! Kafka writes one entry per producer, its last batch. Ottla writes an entry for each of the last
//! five, oldest first: a batch repeated across a restart is then still recognised. Kafka's tools
//! print them all, and a reader that keeps one per producer ends with the last, as Kafka means it.

use std::path::Path;

use bytes::Buf;
use protocol::checksum::crc32c;
use protocol::{CoordinatorEpoch, Offset, ProducerEpoch, ProducerId};

use crate::fs::{disk, read::read_verifiable};
use crate::producers::{ProducerBatch, ProducerEntry, ProducerState};
use crate::{error::StorageError, format::FileKind};

/// The only version of the format, as in Kafka.
const VERSION: i16 = 1;
const COUNT_AT: usize = 6;
const ENTRIES_AT: usize = 10;
const ENTRY_LEN: usize = 46;

/// Why a producer snapshot is invalid. Recovery falls back to an older snapshot, or to none, and replays more of the
/// log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotError {
    /// The file's length does not match its header and entry count.
    #[error("producer snapshot has {actual} bytes, {expected} are expected")]
    Length {
        /// The expected length, or the header's length if the header is incomplete.
        expected: usize,
        /// The actual length.
        actual: usize,
    },
    /// A version that this build does not know.
    #[error("producer snapshot has version {0}, but only 1 is supported")]
    Version(i16),
    /// The checksum does not match.
    #[error("producer snapshot CRC is {actual:#010x}, its header says {stored:#010x}")]
    Crc {
        /// The checksum in the header.
        stored: u32,
        /// The computed checksum.
        actual: u32,
    },
    /// An entry has an invalid field value.
    #[error("producer snapshot entry {0} is invalid")]
    Entry(usize),
}

/// One entry of a producer snapshot file: one batch of one producer, or a producer without batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotEntry {
    /// The producer id.
    pub producer_id: ProducerId,
    /// The producer's epoch.
    pub epoch: ProducerEpoch,
    /// Sequence of the batch's last record, −1 without a batch.
    pub last_sequence: i32,
    /// Offset of the batch's last record, −1 without a batch.
    pub last_offset: i64,
    /// The batch's last offset minus its first offset.
    pub offset_delta: i32,
    /// The batch's max timestamp, or that of the last marker; ms since 1970, −1 for none.
    pub timestamp: i64,
    /// Epoch of the transaction coordinator that last ended a transaction, −1 for none.
    pub coordinator_epoch: i32,
    /// First offset of the open transaction.
    pub transaction_start: Option<Offset>,
}

impl SnapshotEntry {
    /// The caller has checked the length.
    fn read(mut fields: &[u8]) -> Self {
        Self {
            producer_id: ProducerId(fields.get_i64()),
            epoch: ProducerEpoch(fields.get_i16()),
            last_sequence: fields.get_i32(),
            last_offset: fields.get_i64(),
            offset_delta: fields.get_i32(),
            timestamp: fields.get_i64(),
            coordinator_epoch: fields.get_i32(),
            transaction_start: Some(fields.get_i64()).filter(|&offset| offset >= 0).map(Offset),
        }
    }

    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.producer_id.0.to_be_bytes());
        out.extend_from_slice(&self.epoch.0.to_be_bytes());
        out.extend_from_slice(&self.last_sequence.to_be_bytes());
        out.extend_from_slice(&self.last_offset.to_be_bytes());
        out.extend_from_slice(&self.offset_delta.to_be_bytes());
        out.extend_from_slice(&self.timestamp.to_be_bytes());
        out.extend_from_slice(&self.coordinator_epoch.to_be_bytes());
        out.extend_from_slice(&self.transaction_start.map_or(-1, Offset::get).to_be_bytes());
    }

    /// The batch that this entry describes, if any.
    pub fn batch(&self) -> Option<ProducerBatch> {
        (self.last_offset >= 0).then_some(ProducerBatch {
            last_sequence: self.last_sequence,
            last_offset: Offset(self.last_offset),
            offset_delta: self.offset_delta,
            timestamp: self.timestamp,
        })
    }

    fn is_possible(&self) -> bool {
        self.producer_id.0 >= 0
            && self.last_offset >= -1
            && self.last_offset < i64::MAX
            && self.offset_delta >= 0
            && (self.last_offset == -1
                || (self.last_sequence >= 0 && i64::from(self.offset_delta) <= self.last_offset))
    }
}

/// Decodes a snapshot file's bytes, entry by entry.
pub fn decode(bytes: &[u8]) -> Result<Vec<SnapshotEntry>, SnapshotError> {
    if bytes.len() < ENTRIES_AT {
        return Err(SnapshotError::Length {
            expected: ENTRIES_AT,
            actual: bytes.len(),
        });
    }
    let mut fields = bytes;
    let version = fields.get_i16();
    if version != VERSION {
        return Err(SnapshotError::Version(version));
    }
    let stored = fields.get_u32();
    let actual = crc32c(&bytes[COUNT_AT..]);
    if stored != actual {
        return Err(SnapshotError::Crc { stored, actual });
    }
    let count = fields.get_i32();
    let expected = usize::try_from(count)
        .ok()
        .and_then(|count| count.checked_mul(ENTRY_LEN)?.checked_add(ENTRIES_AT));
    if expected != Some(bytes.len()) {
        return Err(SnapshotError::Length {
            expected: expected.unwrap_or(usize::MAX),
            actual: bytes.len(),
        });
    }
    let read = |(index, entry): (usize, &[u8; ENTRY_LEN])| {
        let entry = SnapshotEntry::read(entry);
        if entry.is_possible() {
            Ok(entry)
        } else {
            Err(SnapshotError::Entry(index))
        }
    };
    fields
        .as_chunks::<ENTRY_LEN>()
        .0
        .iter()
        .enumerate()
        .map(read)
        .collect()
}

impl ProducerState {
    /// The state as the bytes of a `.snapshot` file, ordered by producer id.
    pub fn snapshot_bytes(&self) -> Vec<u8> {
        let mut out = vec![0; ENTRIES_AT];
        for (producer_id, entry) in self.entries() {
            write_producer(&mut out, producer_id, entry);
        }
        let count = (out.len() - ENTRIES_AT) / ENTRY_LEN;
        out[..2].copy_from_slice(&VERSION.to_be_bytes());
        out[COUNT_AT..ENTRIES_AT].copy_from_slice(&(count as i32).to_be_bytes());
        let crc = crc32c(&out[COUNT_AT..]);
        out[2..COUNT_AT].copy_from_slice(&crc.to_be_bytes());
        out
    }

    /// Reads a snapshot file's bytes, Kafka's or Ottla's.
    pub fn from_snapshot(bytes: &[u8]) -> Result<Self, SnapshotError> {
        let mut state = Self::new();
        for line in decode(bytes)? {
            let entry = state.entry_mut(line.producer_id, line.epoch);
            match line.batch() {
                Some(batch) => entry.push(batch),
                None => entry.note_marker(line.timestamp),
            }
            let coordinator_epoch = Some(line.coordinator_epoch).filter(|&epoch| epoch >= 0);
            entry.set_coordinator_epoch(coordinator_epoch.map(CoordinatorEpoch));
            entry.set_transaction_start(line.transaction_start);
        }
        state.find_open_transactions();
        Ok(state)
    }
}

fn write_producer(out: &mut Vec<u8>, producer_id: ProducerId, entry: &ProducerEntry) {
    let mut line = SnapshotEntry {
        producer_id,
        epoch: entry.epoch(),
        last_sequence: -1,
        last_offset: -1,
        offset_delta: 0,
        timestamp: entry.last_timestamp(),
        coordinator_epoch: entry.coordinator_epoch().map_or(-1, CoordinatorEpoch::get),
        transaction_start: entry.transaction_start(),
    };
    if entry.batches().is_empty() {
        line.write(out);
    }
    for batch in entry.batches() {
        line.last_sequence = batch.last_sequence;
        line.last_offset = batch.last_offset.0;
        line.offset_delta = batch.offset_delta;
        line.timestamp = batch.timestamp;
        line.write(out);
    }
}

/// Loads the newest valid snapshot from `lower` to `upper`, inclusive. `lower` is the log start offset: the batches
/// after an older snapshot can no longer be replayed. Damaged snapshots are deleted and skipped. If the result is
/// `None`, the caller replays from the log start with an empty state.
pub(crate) fn load_latest_snapshot(
    dir: &Path,
    lower: Offset,
    upper: Offset,
) -> Result<Option<(Offset, ProducerState)>, StorageError> {
    for offset in FileKind::ProducerSnapshot.list(dir)?.into_iter().rev() {
        if offset > upper || offset < lower {
            continue;
        }
        let path = FileKind::ProducerSnapshot.path(dir, offset);
        let Some(bytes) = read_verifiable(&path).map_err(StorageError::io("read", &path))? else {
            continue;
        };
        match ProducerState::from_snapshot(&bytes) {
            Ok(state) => return Ok(Some((offset, state))),
            Err(error) => {
                tracing::warn!(path = %path.display(), %error, "removing a damaged producer state snapshot");
                disk::remove(&path)?;
            }
        }
    }
    Ok(None)
}

/// Removes the snapshots for whose offsets `gone` is true.
pub(crate) fn remove_snapshots(dir: &Path, gone: impl Fn(Offset) -> bool) -> Result<(), StorageError> {
    let mut offsets = FileKind::ProducerSnapshot
        .list(dir)?
        .into_iter()
        .filter(|&offset| gone(offset));
    offsets.try_for_each(|offset| disk::remove(&FileKind::ProducerSnapshot.path(dir, offset)))
}

#[cfg(test)]
mod tests;
