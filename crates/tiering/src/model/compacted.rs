//! The model's invariants for a compacted topic.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use protocol::Offset;
use protocol::batch::{BatchHeader, HEADER_LEN};
use protocol::records::{RecordIterator, RequiredOffsetDeltaOrder};

use super::log::ProducedRecords;

pub(super) const DELETE_RETENTION_MS: i64 = 20_000;
pub(super) const MIN_LAG_MS: i64 = 8_000;

/// A record of a data batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct KeyedRecord {
    key: Vec<u8>,
    is_tombstone: bool,
    timestamp: i64,
}

pub(super) fn split_batches(mut bytes: &[u8]) -> Vec<(BatchHeader, &[u8])> {
    let mut batches = Vec::new();
    while !bytes.is_empty() {
        let (header, batch);
        header = BatchHeader::parse(bytes).unwrap();
        (batch, bytes) = bytes.split_at(header.size);
        batches.push((header, batch));
    }
    batches
}

/// The records of data batches by their offsets.
pub(super) fn keyed_records<'a>(
    batches: impl Iterator<Item = (BatchHeader, &'a [u8])>,
) -> BTreeMap<Offset, KeyedRecord> {
    let mut found = BTreeMap::new();
    for (header, batch) in batches.filter(|(header, _)| !header.is_control()) {
        let mut records =
            RecordIterator::new(&batch[HEADER_LEN..], &header, RequiredOffsetDeltaOrder::Ascending);
        while let Some((record, bytes)) = records.next_in_place().unwrap() {
            let keyed = KeyedRecord {
                key: record.key.unwrap().of(bytes).to_vec(),
                is_tombstone: record.value.is_none(),
                timestamp: record.timestamp,
            };
            found.insert(
                Offset(header.base_offset.get() + i64::from(record.offset_delta)),
                keyed,
            );
        }
    }
    found
}

/// Checks the stored batches of the offsets in `range`. With `is_settled`, nothing that may be removed must remain.
pub(super) fn check_compacted(
    produced: &ProducedRecords,
    stored: &[u8],
    range: Range<Offset>,
    now_ms: i64,
    is_settled: bool,
) -> Result<(), String> {
    let batches = split_batches(stored);
    let present = keyed_records(batches.iter().copied());
    let committed = produced.within(range.clone()).iter();
    let committed = committed.filter(|(header, _)| !produced.is_aborted(header));
    let committed = keyed_records(committed.map(|(header, bytes)| (*header, &bytes[..])));
    // For each key that has been seen, whether a newer record is stored.
    let (mut has_newer, mut expected) = (BTreeMap::new(), BTreeSet::new());
    for (offset, record) in committed.range(range.start..).rev() {
        let age = now_ms - record.timestamp;
        let is_newest = !has_newer.contains_key(&record.key);
        let is_shadowed = *has_newer
            .entry(&record.key)
            .or_insert_with(|| present.contains_key(offset));
        match present.get(offset) {
            Some(stored) if stored != record => return Err(format!("offset {offset} has changed")),
            Some(_) if !is_shadowed => return Err(format!("offset {offset} has outlived its tombstone")),
            None if age < MIN_LAG_MS => return Err(format!("offset {offset} was compacted too early")),
            None if is_newest && !(record.is_tombstone && age >= DELETE_RETENTION_MS) => {
                return Err(format!("offset {offset}, the newest of its key, is lost"));
            }
            _ => {}
        }
        if is_newest && !record.is_tombstone {
            expected.insert(offset);
        }
    }
    if is_settled
        && !present
            .range(range.start..)
            .map(|(offset, _)| offset)
            .eq(expected.iter().copied())
    {
        return Err(format!("{present:?} remain instead of {expected:?}"));
    }
    let is_stored = |marker: &BatchHeader| {
        let is_same =
            |header: &BatchHeader| header.base_offset == marker.base_offset && header.record_count > 0;
        batches.iter().any(|(header, _)| is_same(header))
    };
    for (data, _) in batches
        .iter()
        .filter(|(header, _)| header.is_transactional() && !header.is_control())
    {
        let mut later = produced
            .within(data.next_offset()..range.end)
            .iter()
            .map(|(header, _)| header);
        let marker = later.find(|header| header.is_control() && header.producer_id == data.producer_id);
        if marker.is_some_and(|marker| !is_stored(marker)) {
            return Err(format!(
                "the batch at offset {} has lost its marker",
                data.base_offset
            ));
        }
    }
    Ok(())
}
