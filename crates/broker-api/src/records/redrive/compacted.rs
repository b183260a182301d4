//! Keeps a redrive from changing the value of a key in a compacted topic.
//!
//! A record goes there only if its key still has that value, or if the key is new to the partition. Compaction also removes
//! tombstones, so a key that is missing from the partition that its record came from counts as deleted. If the letter does
//! not say where it came from, a missing key counts as new only in a partition from which nothing has been removed.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use bytes::Bytes;
use protocol::batch::BatchIterator;
use protocol::grpc::v1::offset_query::At;
use protocol::grpc::v1::{EarliestOffset, LatestOffset};
use replication::{FetchIsolation, FetchedRecords};
use tonic::Status;

use super::{LATEST, Outgoing, Redrive};
use crate::records::fetch::{BatchDecodeError, open_walk};
use crate::records::resend::read_batches;
use broker::partitions::aborted::AbortedTransactionFilter;

const READ_BYTES: usize = 1 << 20;

/// Why a record is not sent.
#[derive(Debug)]
pub(super) enum Conflict {
    /// Its key has changed since it was written.
    Outdated(String),
    /// It is unknown whether the record or the key's value is newer.
    Undecided(String),
}

/// The offset and the value of each key's last record.
type LastRecords = HashMap<Bytes, (i64, Option<Bytes>)>;

/// The last records of some keys, among those that a reader with one isolation level has seen.
#[derive(Debug, Default)]
struct Scan {
    next: i64,
    last: LastRecords,
    /// The number of all records that were read, including aborted ones and markers.
    records: i64,
}

#[derive(Debug)]
struct CompactedPartition {
    keys: Arc<HashSet<Bytes>>,
    /// The offset at which the scans began.
    from: i64,
    committed: Scan,
    /// The records from the last stable offset on.
    unstable: Scan,
    /// The offsets that a delivery delay hides.
    hidden: std::ops::Range<i64>,
    /// The offsets that this call has appended.
    sent: BTreeSet<i64>,
}

/// The compacted partitions to which one call sends records, by topic and partition.
#[derive(Debug, Default)]
pub(super) struct CompactedPartitions(BTreeMap<(String, i32), CompactedPartition>);

fn place_of(outgoing: &Outgoing) -> (String, i32) {
    (outgoing.topic.name.to_string(), outgoing.partition)
}

impl CompactedPartitions {
    /// Includes a record's key in the scan of its partition. That scan starts again if it has not covered the record.
    pub(super) fn watch(&mut self, outgoing: &Outgoing) {
        let Some(key) = &outgoing.record.key else {
            return;
        };
        let from = outgoing.original_offset.unwrap_or(0);
        let partition = self
            .0
            .entry(place_of(outgoing))
            .or_insert_with(|| CompactedPartition {
                keys: Arc::default(),
                from,
                committed: Scan::default(),
                unstable: Scan::default(),
                hidden: 0..0,
                sent: BTreeSet::new(),
            });
        if from < partition.from || !partition.keys.contains(key) {
            Arc::make_mut(&mut partition.keys).insert(key.clone());
            partition.from = partition.from.min(from);
            (partition.committed, partition.unstable) = Default::default();
        }
    }

    /// Reads the watched partitions to their ends. [`Self::conflict`] continues a scan that has failed, and reports its error.
    pub(super) async fn read_all(&mut self, redrive: &Redrive) {
        for (place, partition) in &mut self.0 {
            let _ = partition.catch_up(redrive, place).await;
        }
    }

    /// Reads what has been appended since the last scan, and compares the record with its key's value.
    pub(super) async fn conflict(
        &mut self,
        redrive: &Redrive,
        outgoing: &Outgoing,
    ) -> Result<Option<Conflict>, Status> {
        self.watch(outgoing);
        let place = place_of(outgoing);
        // A compacted topic rejects a record without a key.
        let (Some(key), Some(partition)) = (&outgoing.record.key, self.0.get_mut(&place)) else {
            return Ok(None);
        };
        partition.catch_up(redrive, &place).await?;
        let name = format!("the compacted partition {}-{}", place.0, place.1);
        Ok(partition.conflict(&name, key, outgoing))
    }

    pub(super) fn sent(&mut self, outgoing: &Outgoing, offset: i64) {
        if let Some(partition) = self.0.get_mut(&place_of(outgoing)) {
            partition.sent.insert(offset);
        }
    }
}

impl CompactedPartition {
    async fn catch_up(&mut self, redrive: &Redrive, place: &(String, i32)) -> Result<(), Status> {
        let offset = |at, is_committed| redrive.offset(&place.0, place.1, at, is_committed);
        let deliverable = At::DeliverableEnd(LatestOffset {});
        let start = offset(At::Earliest(EarliestOffset {}), false).await?;
        let end = offset(LATEST, false).await?;
        let stable_end = offset(deliverable, true).await?;
        let readable_end = offset(deliverable, false).await?;
        self.hidden = readable_end.min(end)..end;
        for (scan, isolation, from, until) in [
            (
                &mut self.committed,
                FetchIsolation::ReadCommitted,
                self.from.max(start),
                stable_end,
            ),
            (
                &mut self.unstable,
                FetchIsolation::ReadUncommitted,
                stable_end.max(start),
                readable_end,
            ),
        ] {
            scan.next = scan.next.max(from);
            while scan.next < until {
                let (keys, from) = (Arc::clone(&self.keys), scan.next);
                let decode = move |read| scan_batches(read, &keys);
                let read = read_batches(
                    &redrive.service,
                    &place.0,
                    place.1,
                    from,
                    isolation,
                    READ_BYTES,
                    decode,
                );
                let part = read.await?;
                scan.last.extend(part.last);
                scan.records += part.records;
                // An empty read means that the log ends here.
                scan.next = if part.next > from { part.next } else { until };
            }
        }
        Ok(())
    }

    /// The partition has this `name` in messages.
    fn conflict(&self, name: &str, key: &Bytes, outgoing: &Outgoing) -> Option<Conflict> {
        let (value, is_original) = (outgoing.record.value.as_ref(), outgoing.original_offset.is_some());
        let has_every_offset = self.committed.records == self.committed.next;
        let unstable = self.unstable.last.get(key);
        if unstable.is_some_and(|(offset, _)| *offset >= self.committed.next && !self.sent.contains(offset))
            || self.hidden.clone().any(|offset| !self.sent.contains(&offset))
        {
            return Some(Conflict::Undecided(format!(
                "an open transaction or a delivery delay may hide a newer value of its key in {name}"
            )));
        }
        let why = match self.committed.last.get(key) {
            Some((_, last)) if last.as_ref() == value => return None,
            // An earlier letter of this call has set the value.
            Some((offset, _)) if !is_original && self.sent.contains(offset) => return None,
            None if value.is_none() || outgoing.is_from_other_topic => return None,
            None if is_original => format!("its key no longer exists in {name}"),
            None if has_every_offset => return None,
            None => format!("its key is missing from {name}, where it may have been deleted"),
            Some((offset, None)) => format!("its key was deleted at offset {offset} of {name}"),
            Some((offset, Some(_))) => format!("its key has another value at offset {offset} of {name}"),
        };
        Some(if is_original {
            Conflict::Outdated(why)
        } else {
            Conflict::Undecided(why)
        })
    }
}

/// Finds the last record of each of `keys` in the batches that are not aborted.
fn scan_batches(read: FetchedRecords, keys: &HashSet<Bytes>) -> Result<Scan, BatchDecodeError> {
    let mut scan = Scan::default();
    let mut aborted = AbortedTransactionFilter::new(read.aborted);
    for batch in BatchIterator::new(read.records) {
        let (header, batch) = batch?;
        scan.next = header.next_offset().get();
        scan.records += i64::from(header.record_count);
        if aborted.hides(&header) {
            continue;
        }
        let (_, Some(mut walk)) = open_walk(&batch)? else {
            continue;
        };
        while let Some(view) = walk.next_record()? {
            let bytes = walk.record();
            if let Some(key) = view.key.and_then(|key| keys.get(key.of(bytes))) {
                let offset = header.base_offset.get() + i64::from(view.offset_delta);
                let value = view.value.map(|value| Bytes::copy_from_slice(value.of(bytes)));
                scan.last.insert(key.clone(), (offset, value));
            }
        }
    }
    Ok(scan)
}
