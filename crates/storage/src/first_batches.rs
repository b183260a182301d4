//! The checksum of each segment's first batch, which shows whether a segment file belongs to its log.
//!
//! A batch does not name its partition, so another partition's file passes every other check if its offsets and leader
//! epochs fit. But an offset and a leader epoch identify one batch on all replicas, so a batch at that offset with
//! another checksum is from another log. Batches that compaction has changed are neither stored nor compared.
//!
//! New entries of the `first-batches` file are not synced, because missing ones are read from the segments.
//!
//! ```text
//! (base offset i64 | leader epoch i32 | the batch's crc32c u32) × n | crc32c u32
//! ```

use std::{collections::BTreeMap, ops::RangeBounds, path::Path};

use parking_lot::Mutex;
use protocol::{LeaderEpoch, Offset, batch::BatchHeader};

use crate::format::{FIRST_BATCHES_FILE, epochs::EpochCache};
use crate::fs::disk;

const ENTRY_LEN: usize = 16;

type Entries = BTreeMap<Offset, Entry>;

#[derive(Clone, Copy, Debug)]
struct Entry {
    epoch: LeaderEpoch,
    crc: u32,
    /// Whether the log is known to have this epoch at the offset. Otherwise the entry may be from before a truncation.
    is_current: bool,
}

/// How a batch compares with the entry for its offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BatchOrigin {
    ThisLog,
    OtherLog,
    /// No entry applies to it.
    Unrecorded,
    /// Compaction has changed the batch.
    Compacted,
}

/// The first batches of one log's segments, including the segments that are missing.
#[derive(Debug, Default)]
pub(crate) struct FirstBatches {
    /// Never held during disk I/O.
    entries: Mutex<Entries>,
    /// Held while the file is written.
    storing: Mutex<()>,
}

impl FirstBatches {
    pub(crate) fn load(&self, dir: &Path, epochs: &EpochCache) {
        let bytes = std::fs::read(dir.join(FIRST_BATCHES_FILE)).unwrap_or_default();
        let mut entries = decode(&bytes).unwrap_or_default();
        for (&offset, entry) in &mut entries {
            entry.is_current = epochs.epoch_at(offset) == Some(entry.epoch);
        }
        *self.entries.lock() = entries;
    }

    /// Whether there is an entry at or above `offset`. Not blocking.
    pub(crate) fn reaches(&self, offset: Offset) -> bool {
        self.entries.lock().range(offset..).next().is_some()
    }

    /// Not blocking.
    pub(crate) fn origin(&self, header: &BatchHeader) -> BatchOrigin {
        if is_compacted(header) {
            return BatchOrigin::Compacted;
        }
        match self.entries.lock().get(&header.base_offset) {
            Some(entry) if !entry.is_current && entry.epoch != header.leader_epoch => BatchOrigin::Unrecorded,
            Some(entry) if entry.crc == header.crc => BatchOrigin::ThisLog,
            Some(_) => BatchOrigin::OtherLog,
            None => BatchOrigin::Unrecorded,
        }
    }

    /// Records a verified batch that begins a segment. Not blocking.
    pub(crate) fn record(&self, header: &BatchHeader) {
        if !is_compacted(header) {
            let entry = Entry {
                epoch: header.leader_epoch,
                crc: header.crc,
                is_current: true,
            };
            self.entries.lock().insert(header.base_offset, entry);
        }
    }

    /// Durably drops the entries for offsets that may get other batches.
    pub(crate) fn forget(&self, dir: &Path, offsets: impl RangeBounds<Offset>) {
        let _storing = self.storing.lock();
        let mut entries = self.entries.lock();
        let before = entries.len();
        entries.retain(|offset, _| !offsets.contains(offset));
        if entries.len() == before {
            return;
        }
        let (path, bytes) = (dir.join(FIRST_BATCHES_FILE), encode(&entries));
        drop(entries);
        // A full disk still allows the removal.
        let written = disk::replace_durably(&path, &bytes)
            .or_else(|_| disk::remove(&path).and_then(|()| disk::sync_dir(dir)));
        if let Err(error) = written {
            tracing::warn!(%error, "cannot remove outdated entries from the first-batches file");
        }
    }

    /// Drops the entries that are no longer needed, and writes the file if it differs from the rest.
    pub(crate) fn store(&self, dir: &Path, is_needed: impl Fn(Offset) -> bool) {
        let _storing = self.storing.lock();
        let bytes = {
            let mut entries = self.entries.lock();
            entries.retain(|&offset, _| is_needed(offset));
            encode(&entries)
        };
        let path = dir.join(FIRST_BATCHES_FILE);
        if std::fs::read(&path).unwrap_or_default() != bytes
            && let Err(error) = disk::replace(&path, &bytes)
        {
            tracing::warn!(%error, "cannot write the first-batches file; the next scrub retries");
        }
    }
}

fn is_compacted(header: &BatchHeader) -> bool {
    header.record_count.checked_sub(1) != Some(header.last_offset_delta) || header.delete_horizon().is_some()
}

fn encode(entries: &Entries) -> Vec<u8> {
    let mut bytes = Vec::new();
    for (offset, Entry { epoch, crc, .. }) in entries {
        bytes.extend(offset.0.to_be_bytes());
        bytes.extend(epoch.0.to_be_bytes());
        bytes.extend(crc.to_be_bytes());
    }
    if !bytes.is_empty() {
        bytes.extend(crc32c::crc32c(&bytes).to_be_bytes());
    }
    bytes
}

fn decode(bytes: &[u8]) -> Option<Entries> {
    let (entries, _) = bytes
        .split_last_chunk()
        .filter(|(entries, crc)| crc32c::crc32c(entries).to_be_bytes() == **crc)?;
    let parse = |entry: &[u8]| {
        let (offset, rest) = entry.split_first_chunk()?;
        let (epoch, crc) = rest.split_first_chunk()?;
        let entry = Entry {
            epoch: LeaderEpoch(i32::from_be_bytes(*epoch)),
            crc: u32::from_be_bytes(*crc.first_chunk()?),
            is_current: false,
        };
        Some((Offset(i64::from_be_bytes(*offset)), entry))
    };
    entries.chunks(ENTRY_LEN).map(parse).collect()
}
