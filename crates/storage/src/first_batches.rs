//! The checksum of each segment's first batch, which shows whether a segment file belongs to its log.
//!
//! A batch does not name its partition, so another partition's file passes every other check if its offsets and leader
//! epochs fit. But an offset and a leader epoch identify one batch on all replicas, so a batch that has both and another
//! checksum is from another log. Batches that compaction has changed are neither stored nor compared.
//!
//! New entries of the `first-batches` file are not synced, because missing ones are read from the segments.
//!
//! ```text
//! (base offset i64 | leader epoch i32 | the batch's crc32c u32) × n | crc32c u32
//! ```

use std::{collections::BTreeMap, ops::RangeBounds, path::Path};

use parking_lot::Mutex;
use protocol::{LeaderEpoch, Offset, batch::BatchHeader};

use crate::format::FIRST_BATCHES_FILE;
use crate::fs::disk;

const ENTRY_LEN: usize = 16;

type Entries = BTreeMap<Offset, (LeaderEpoch, u32)>;

/// How a batch compares with the entry for its offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BatchOrigin {
    ThisLog,
    OtherLog,
    /// There is no entry for its offset and leader epoch.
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
    pub(crate) fn load(&self, dir: &Path) {
        let bytes = std::fs::read(dir.join(FIRST_BATCHES_FILE)).unwrap_or_default();
        *self.entries.lock() = decode(&bytes).unwrap_or_default();
    }

    /// Not blocking.
    pub(crate) fn origin(&self, header: &BatchHeader) -> BatchOrigin {
        if is_compacted(header) {
            return BatchOrigin::Compacted;
        }
        match self.entries.lock().get(&header.base_offset) {
            Some(&entry) if entry == (header.leader_epoch, header.crc) => BatchOrigin::ThisLog,
            Some(&(epoch, _)) if epoch == header.leader_epoch => BatchOrigin::OtherLog,
            _ => BatchOrigin::Unrecorded,
        }
    }

    /// Records a verified batch that begins a segment. Not blocking.
    pub(crate) fn record(&self, header: &BatchHeader) {
        if !is_compacted(header) {
            let entry = (header.leader_epoch, header.crc);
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
            && let Err(error) = std::fs::write(&path, bytes)
        {
            tracing::debug!(path = %path.display(), %error, "cannot write the first-batches file");
        }
    }
}

fn is_compacted(header: &BatchHeader) -> bool {
    header.record_count.checked_sub(1) != Some(header.last_offset_delta) || header.delete_horizon().is_some()
}

fn encode(entries: &Entries) -> Vec<u8> {
    let mut bytes = Vec::new();
    for (offset, (epoch, crc)) in entries {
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
        let epoch = LeaderEpoch(i32::from_be_bytes(*epoch));
        Some((
            Offset(i64::from_be_bytes(*offset)),
            (epoch, u32::from_be_bytes(*crc.first_chunk()?)),
        ))
    };
    entries.chunks(ENTRY_LEN).map(parse).collect()
}
