//! Finds a key that a compacted source has deleted and its mirror still has.
//!
//! Compaction removes a value only in favour of a later record with the same key. If the source lacks one of the
//! mirror's values and the mirror has no later record with that key, it has missed a tombstone.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::ops::{Range, RangeInclusive};

use bytes::Bytes;
use protocol::Offset;
use protocol::batch::{BatchHeader, BatchIterator, HEADER_LEN};
use protocol::records::{self, DecompressionLimits, RecordIterator, RequiredOffsetDeltaOrder};

/// A pure state machine that takes both logs in the order of their offsets. With too many keys, it needs several passes.
#[derive(Debug)]
pub struct DeletedKeySearch {
    hasher: RandomState,
    max_keys: usize,
    /// The hashes of the keys that this pass covers.
    hashes: RangeInclusive<u64>,
    /// The keys whose last value so far the source lacks, with its offset.
    suspects: BTreeMap<u64, Offset>,
    /// The offsets without a record in the last read of the source.
    removed: Vec<Range<Offset>>,
}

impl DeletedKeySearch {
    /// Starts a search that holds at most `max_keys` hashes at a time.
    pub fn new(max_keys: usize) -> Self {
        Self {
            hasher: RandomState::new(),
            max_keys: max_keys.max(1),
            hashes: 0..=u64::MAX,
            suspects: BTreeMap::new(),
            removed: Vec::new(),
        }
    }

    /// Takes the source's batches from offset `from` on. Returns the offset up to which the mirror's must follow.
    pub fn on_source(&mut self, mut from: Offset, batches: Bytes) -> Result<Offset, String> {
        self.removed.clear();
        let mut keep = |kept: Range<Offset>| {
            self.removed
                .extend((from < kept.start).then_some(from..kept.start));
            from = from.max(kept.end);
        };
        for batch in BatchIterator::new(batches) {
            let (header, bytes) = batch.map_err(|error| error.to_string())?;
            if header.record_count > header.last_offset_delta {
                keep(header.base_offset..header.next_offset());
            } else {
                for_each_record(&header, &bytes, |offset, _, _| keep(offset..offset.next()))?;
                keep(header.next_offset()..header.next_offset());
            }
        }
        Ok(from)
    }

    /// Takes the mirror's next batch of committed records. They must continue up to the source's last stable offset.
    pub fn on_mirror(&mut self, header: &BatchHeader, bytes: &[u8]) -> Result<(), String> {
        if self.removed.is_empty() && self.suspects.is_empty() {
            return Ok(());
        }
        for_each_record(header, bytes, |offset, key, has_value| {
            let hash = key.map(|key| self.hasher.hash_one(key));
            let Some(hash) = hash.filter(|hash| self.hashes.contains(hash)) else {
                return;
            };
            let gap = self
                .removed
                .get(self.removed.partition_point(|gap| gap.end <= offset));
            if has_value && gap.is_some_and(|gap| gap.contains(&offset)) {
                self.suspects.insert(hash, offset);
            } else {
                self.suspects.remove(&hash);
            }
            if self.suspects.len() > self.max_keys
                && let Some((highest, _)) = self.suspects.pop_last()
            {
                self.hashes = RangeInclusive::new(*self.hashes.start(), highest - 1);
            }
        })
    }

    /// Ends a pass. Returns whether a deleted key has a value at or after `source_start`, or `None` if another pass is needed.
    pub fn end_pass(&mut self, source_start: Offset) -> Option<bool> {
        let is_found = std::mem::take(&mut self.suspects)
            .into_values()
            .any(|offset| offset >= source_start);
        let Some(next) = self.hashes.end().checked_add(1).filter(|_| !is_found) else {
            return Some(is_found);
        };
        self.hashes = next..=u64::MAX;
        None
    }
}

/// Calls `visit` with each record's offset, its key, and whether it has a value.
fn for_each_record(
    header: &BatchHeader,
    bytes: &[u8],
    mut visit: impl FnMut(Offset, Option<&[u8]>, bool),
) -> Result<(), String> {
    if header.record_count == 0 {
        return Ok(());
    }
    let compression = header.compression().map_err(|error| error.to_string())?;
    let input = records::open(compression, &bytes[HEADER_LEN..], DecompressionLimits::STORED)
        .map_err(|error| error.to_string())?;
    let mut records = RecordIterator::keeping(input, header, RequiredOffsetDeltaOrder::Ascending);
    while let Some(record) = records.next_record().map_err(|error| error.to_string())? {
        let offset = Offset(header.base_offset.0.saturating_add(record.offset_delta.into()));
        visit(
            offset,
            record.key.map(|key| key.of(records.record())),
            record.value.is_some(),
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use protocol::batch::BatchBuilder;

    use super::*;

    /// One record per letter. A capital is a tombstone, and a space is a record that compaction has removed.
    fn log(keys: &str) -> Bytes {
        let mut batches = Vec::new();
        for (offset, key) in (0..).zip(keys.bytes()).filter(|&(_, key)| key != b' ') {
            let builder = BatchBuilder {
                base_offset: Offset(offset),
                ..BatchBuilder::default()
            };
            let value = key.is_ascii_lowercase().then_some(&b"v"[..]);
            batches
                .extend_from_slice(&builder.build_records(&[(Some(&[key.to_ascii_lowercase()][..]), value)]));
        }
        batches.into()
    }

    #[test]
    fn only_a_removed_value_without_a_successor_is_a_deleted_key() {
        for (mirror, start, expected) in [
            ("abc ab", 0, true),
            ("abc ab", 3, false),
            ("abcCab", 0, false),
            ("aba ab", 0, false),
        ] {
            for max_keys in [1, 10] {
                let mut search = DeletedKeySearch::new(max_keys);
                let found = (0..10).find_map(|_| {
                    assert_eq!(search.on_source(Offset::ZERO, log("    ab")), Ok(Offset(6)));
                    for (header, bytes) in BatchIterator::new(log(mirror)).flatten() {
                        search.on_mirror(&header, &bytes).unwrap();
                    }
                    search.end_pass(Offset(start))
                });
                assert_eq!(found, Some(expected), "{mirror} from {start}");
            }
        }
    }
}
