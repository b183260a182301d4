//! A log's damaged ranges, and the `damaged-ranges` file that stores them.
//!
//! The file has a checksum on its first line, and then `start end state cause` for each range. Byte positions are not
//! stored, because the segments with damage are scanned again when the log is opened.

use std::{
    fmt::Write as _,
    ops::Range,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use arc_swap::{ArcSwap, Guard};
use parking_lot::Mutex;
use protocol::Offset;

use crate::error::StorageError;
use crate::format::{DAMAGED_RANGES_FILE, framing::Framing};
use crate::fs::{disk, read::read_verifiable};
use crate::verify::{SegmentDamage, overlap};

/// Offsets of a log that cannot be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DamagedRange {
    /// The first unreadable offset.
    pub start: Offset,
    /// The offset after the last unreadable one.
    pub end: Offset,
    /// What is wrong, for an operator.
    pub cause: String,
    /// Whether an operator has accepted the loss, so that reads pass over the range.
    pub skipped: bool,
}

/// A damaged range with the details that its repair needs. It lies in one segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DamageEntry {
    pub(crate) offsets: Range<Offset>,
    /// The invalid bytes in the segment. Meaningless once the range is skipped.
    pub(crate) bytes: Range<u64>,
    pub(crate) cause: String,
    pub(crate) is_skipped: bool,
    /// Set if indexes, epochs or producer state were built without the batches from this offset to the range's end. It
    /// is below the range's start after a partial repair.
    pub(crate) unapplied_from: Option<Offset>,
    /// The first offset of the transactions whose markers may be among those batches, once a reader has needed it.
    pub(crate) undecided_from: Option<Offset>,
}

impl DamageEntry {
    pub(crate) fn new(offsets: Range<Offset>, bytes: Range<u64>, cause: &str) -> Self {
        Self {
            offsets,
            bytes,
            cause: cause.replace(char::is_control, " "),
            is_skipped: false,
            unapplied_from: None,
            undecided_from: None,
        }
    }

    /// Whether reads of any of these offsets fail because of this range.
    pub(crate) fn blocks(&self, offsets: &Range<Offset>) -> bool {
        !self.is_skipped && overlap(&self.offsets, offsets)
    }

    pub(crate) fn mark_unapplied(&mut self) {
        self.unapplied_from.get_or_insert(self.offsets.start);
    }

    fn parse(line: &str) -> Option<Self> {
        let mut fields = line.splitn(4, ' ');
        let offset = |field: &str| field.parse().ok().filter(|&offset| offset >= 0).map(Offset);
        let offsets = offset(fields.next()?)?..offset(fields.next()?)?;
        let state = fields.next()?;
        Some(Self {
            is_skipped: state == "skipped",
            unapplied_from: state.strip_prefix("unapplied:").and_then(offset),
            ..Self::new(offsets, 0..0, fields.next()?)
        })
    }
}

impl From<SegmentDamage> for DamageEntry {
    fn from(damage: SegmentDamage) -> Self {
        Self::new(damage.offsets, damage.bytes, &damage.cause.to_string())
    }
}

fn encode(entries: &[DamageEntry]) -> Option<Vec<u8>> {
    let mut lines = String::new();
    for entry in entries {
        let state = match entry.unapplied_from {
            _ if entry.is_skipped => "skipped".to_owned(),
            Some(from) => format!("unapplied:{from}"),
            None => "damaged".to_owned(),
        };
        let Range { start, end } = entry.offsets;
        writeln!(lines, "{start} {end} {state} {}", entry.cause).expect("to memory");
    }
    (!lines.is_empty()).then(|| Framing::ChecksumFirst.encode(lines))
}

fn decode(bytes: &[u8]) -> Option<Vec<DamageEntry>> {
    let lines = Framing::ChecksumFirst.decode_text(bytes)?.lines();
    lines.map(DamageEntry::parse).collect()
}

/// The damaged ranges of one log, ordered by offset. Readers take no lock.
#[derive(Debug, Default)]
pub(crate) struct DamageRegistry {
    entries: ArcSwap<Vec<DamageEntry>>,
    /// Held during a change. It is true while the file is out of date.
    is_unstored: Mutex<bool>,
    changes: AtomicU64,
    is_memory_only: AtomicBool,
}

impl DamageRegistry {
    /// Stores no ranges from now on. A controller finds its damage again at each start.
    pub(crate) fn keep_in_memory(&self) {
        self.is_memory_only.store(true, Ordering::Relaxed);
    }

    /// Reads the file in `dir`. Returns `false` if it is damaged, so that any segment may have a damaged range.
    pub(crate) fn load(&self, dir: &Path) -> Result<bool, StorageError> {
        let path = dir.join(DAMAGED_RANGES_FILE);
        let bytes = read_verifiable(&path).map_err(StorageError::io("read", &path))?;
        let entries = bytes.map_or(Some(Vec::new()), |bytes| decode(&bytes));
        let is_intact = entries.is_some();
        *self.is_unstored.lock() = !is_intact;
        self.entries.store(Arc::new(entries.unwrap_or_default()));
        Ok(is_intact)
    }

    pub(crate) fn entries(&self) -> Guard<Arc<Vec<DamageEntry>>> {
        self.entries.load()
    }

    /// The parts of the ranges that are within `offsets`.
    pub(crate) fn ranges(&self, offsets: Range<Offset>) -> Vec<DamagedRange> {
        let entries = self.entries();
        let within = entries.iter().filter(|entry| overlap(&entry.offsets, &offsets));
        let range = |entry: &DamageEntry| DamagedRange {
            start: entry.offsets.start.max(offsets.start),
            end: entry.offsets.end.min(offsets.end),
            cause: entry.cause.clone(),
            skipped: entry.is_skipped,
        };
        within.map(range).collect()
    }

    /// The first range that makes any of these offsets unreadable.
    pub(crate) fn first_in(&self, offsets: Range<Offset>) -> Option<DamageEntry> {
        self.entries()
            .iter()
            .find(|entry| entry.blocks(&offsets))
            .cloned()
    }

    /// The offsets of the ranges that are not skipped.
    pub(crate) fn unreadable(&self) -> Vec<Range<Offset>> {
        let entries = self.entries();
        let unskipped = entries.iter().filter(|entry| !entry.is_skipped);
        unskipped.map(|entry| entry.offsets.clone()).collect()
    }

    /// The end offset and end position of the last range below `offset` in the segment at `base`.
    pub(crate) fn resume_point(&self, base: Offset, offset: Offset) -> Option<(Offset, u64)> {
        let entries = self.entries();
        let is_before = |entry: &&DamageEntry| entry.offsets.end <= offset && entry.blocks(&(base..offset));
        let last = entries.iter().rfind(is_before)?;
        Some((last.offsets.end, last.bytes.end))
    }

    /// How often the ranges have changed.
    pub(crate) fn changes(&self) -> u64 {
        self.changes.load(Ordering::Acquire)
    }

    /// Changes the ranges and stores them durably. After an error the change holds in memory, and the next one stores it.
    pub(crate) fn update(
        &self,
        dir: &Path,
        change: impl FnOnce(&mut Vec<DamageEntry>),
    ) -> Result<(), StorageError> {
        let mut is_unstored = self.is_unstored.lock();
        let mut entries = self.entries().to_vec();
        let before = encode(&entries);
        change(&mut entries);
        entries.retain(|entry| !entry.offsets.is_empty());
        entries.sort_by_key(|entry| entry.offsets.start);
        let text = encode(&entries);
        if text != before {
            self.changes.fetch_add(1, Ordering::AcqRel);
            *is_unstored = true;
        }
        // A reader that sees the new ranges also sees the new count.
        self.entries.store(Arc::new(entries));
        if *is_unstored {
            let path = dir.join(DAMAGED_RANGES_FILE);
            match text.filter(|_| !self.is_memory_only.load(Ordering::Relaxed)) {
                Some(text) => disk::replace_durably(&path, &text)?,
                None => disk::remove(&path).and_then(|()| disk::sync_dir(dir))?,
            }
            *is_unstored = false;
        }
        Ok(())
    }

    /// Like [`Self::update`], for a caller that must also work on a full disk.
    pub(crate) fn update_or_warn(&self, dir: &Path, change: impl FnOnce(&mut Vec<DamageEntry>)) {
        if let Err(error) = self.update(dir, change) {
            tracing::warn!(%error, "cannot store the log's damaged ranges; the next scrub retries");
        }
    }

    /// Writes the file again if it differs from the ranges in memory.
    pub(crate) fn restore_file(&self, dir: &Path) -> Result<(), StorageError> {
        let path = dir.join(DAMAGED_RANGES_FILE);
        let stored = read_verifiable(&path).map_err(StorageError::io("read", &path))?;
        *self.is_unstored.lock() |= stored != encode(&self.entries());
        self.update(dir, |_| {})
    }

    /// Records that state is being built without the damaged batches in `offsets`.
    pub(crate) fn mark_unapplied(&self, dir: &Path, offsets: &Range<Offset>) {
        self.update_or_warn(dir, |entries| {
            let passed = entries.iter_mut().filter(|entry| entry.blocks(offsets));
            passed.for_each(DamageEntry::mark_unapplied);
        });
    }

    /// Replaces the unskipped ranges in `offsets` with those that a scan of these offsets has found.
    pub(crate) fn replace(&self, dir: &Path, offsets: &Range<Offset>, found: Vec<DamageEntry>) {
        self.update_or_warn(dir, |entries| {
            let old: Vec<_> = entries.extract_if(.., |entry| entry.blocks(offsets)).collect();
            for mut entry in found {
                let Range { start, end } = entry.offsets;
                let earlier = || old.iter().filter(|old| old.blocks(&(start..end)));
                match earlier().find(|old| old.offsets.start <= start && end <= old.offsets.end) {
                    Some(known) => entry.cause.clone_from(&known.cause),
                    None => tracing::error!(log = %dir.display(), %start, %end, cause = %entry.cause,
                        "found a damaged range; it cannot be read until it is repaired from another replica or skipped"),
                }
                let unapplied = earlier().filter_map(|old| old.unapplied_from).chain(entry.unapplied_from);
                entry.unapplied_from = unapplied.min().map(|from| from.min(start));
                entries.push(entry);
            }
        });
    }
}
