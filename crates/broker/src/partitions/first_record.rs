//! Finds the next record that a consumer would receive, so that lag does not count offsets without one.

use std::collections::BTreeSet;

use bytes::Bytes;
use protocol::Offset;
use protocol::batch::BatchIterator;
use protocol::records::first_at_or_after;
use replication::{ClientReadRequest, FetchIsolation, Partition, PartitionReadError};
use storage::AbortedTransaction;

/// The sizes of the successive log reads when searching for the next record that a consumer would receive. The first
/// read is small, because the first batch usually has such a record.
const READ_BYTES: [usize; 5] = [1 << 10, 64 << 10, 1 << 20, 1 << 20, 1 << 20];

/// The first offset at or after `from` with a record that is not a marker, aborted or deleted; the high watermark if
/// there is none. If the search reaches its limit, the result is the offset at which it stopped.
///
/// The second value is the record's timestamp. Measuring lag must not download records, so the first local record
/// supplies it for one that is only in tiered storage.
pub(crate) async fn first_record(
    leader: &Partition,
    from: Offset,
) -> Result<(Offset, Option<i64>), PartitionReadError> {
    first_record_for(leader, from, FetchIsolation::ReadCommitted).await
}

/// Like [`first_record`], but an aborted record counts if a consumer with this isolation level receives it.
pub(crate) async fn first_record_for(
    leader: &Partition,
    from: Offset,
    consumer: FetchIsolation,
) -> Result<(Offset, Option<i64>), PartitionReadError> {
    let from = from.max(leader.earliest(None)?.0);
    if leader.is_only_remote(from) {
        let local_start = leader.log().log_start_offset();
        let (_, timestamp) = first_local_record(leader, local_start, consumer).await?;
        return Ok((from, timestamp));
    }
    first_local_record(leader, from, consumer).await
}

async fn first_local_record(
    leader: &Partition,
    mut next: Offset,
    consumer: FetchIsolation,
) -> Result<(Offset, Option<i64>), PartitionReadError> {
    let (end, _) = leader.latest(None, FetchIsolation::ReadUncommitted)?;
    let (stable, _) = leader.latest(None, FetchIsolation::ReadCommitted)?;
    for max_bytes in READ_BYTES {
        if next >= end || leader.is_only_remote(next) {
            break;
        }
        let read = ClientReadRequest {
            from: next,
            max_bytes,
            min_one_batch: true,
            isolation: if next < stable {
                consumer
            } else {
                FetchIsolation::ReadUncommitted
            },
            current_leader_epoch: None,
            last_fetched_epoch: None,
            from_follower_ok: false,
        };
        let fetched = leader.read(read).await?;
        if fetched.records.is_empty() {
            // Compaction removed everything up to the end of the range visible to this read.
            next = if next < stable { stable } else { end };
            continue;
        }
        match scan(fetched.records.clone(), &fetched.aborted, next) {
            FirstRecordScanResult::Record(offset) => {
                return Ok((offset, timestamp_at(fetched.records, offset).await));
            }
            FirstRecordScanResult::NoneBefore(offset) => next = offset,
        }
    }
    Ok((next.min(end), None))
}

/// The timestamp of the first record at or after `offset`, if it has one.
async fn timestamp_at(batches: Bytes, offset: Offset) -> Option<i64> {
    /// A batch whose timestamps are this close together is not worth decompressing.
    const PRECISION_MS: u64 = 1000;
    let (header, batch) = BatchIterator::new(batches)
        .flatten()
        .find(|(header, _)| header.last_offset() >= offset)?;
    let timestamp = if header.max_timestamp.abs_diff(header.base_timestamp) <= PRECISION_MS {
        header.max_timestamp
    } else {
        let search = tokio::task::spawn_blocking(move || first_at_or_after(&batch, i64::MIN, offset));
        search.await.ok()?.ok()??.0
    };
    (timestamp > 0).then_some(timestamp)
}

#[derive(Debug, PartialEq, Eq)]
enum FirstRecordScanResult {
    Record(Offset),
    NoneBefore(Offset),
}

/// Scans batches for the first record that is not a marker, aborted or deleted, using only their headers. `aborted` is
/// ordered by first offset.
fn scan(batches: Bytes, aborted: &[AbortedTransaction], mut next: Offset) -> FirstRecordScanResult {
    let mut aborted = aborted.iter().peekable();
    let mut aborting = BTreeSet::new();
    for batch in BatchIterator::new(batches) {
        let Ok((header, _)) = batch else {
            return FirstRecordScanResult::Record(next);
        };
        while let Some(begun) = aborted.next_if(|begun| begun.first_offset <= header.last_offset()) {
            aborting.insert(Some(begun.producer_id));
        }
        let is_aborted = header.is_transactional() && aborting.contains(&header.producer_id);
        if header.is_control() {
            aborting.remove(&header.producer_id);
        } else if header.record_count > 0 && !is_aborted {
            return FirstRecordScanResult::Record(next.max(header.base_offset));
        }
        next = header.next_offset();
    }
    FirstRecordScanResult::NoneBefore(next)
}

#[cfg(test)]
mod tests {
    use protocol::ProducerId;
    use protocol::batch::{BatchBuilder, emptied};

    use super::*;

    const TRANSACTIONAL: i16 = 0x10;
    const MARKER: i16 = 0x30;

    fn batch(offset: i64, attributes: i16) -> Vec<u8> {
        let builder = BatchBuilder {
            base_offset: Offset(offset),
            attributes,
            producer_id: 7,
            producer_epoch: 0,
            ..BatchBuilder::default()
        };
        builder.build_records(&[(None, Some(b"v"))])
    }

    #[test]
    fn markers_aborted_records_and_compacted_batches_are_skipped() {
        let aborted = [AbortedTransaction {
            producer_id: ProducerId(7),
            first_offset: Offset(1),
        }];
        let mut log = vec![
            batch(0, MARKER),
            batch(1, TRANSACTIONAL),
            batch(2, MARKER),
            emptied(&batch(5, 0)).to_vec(),
        ];
        let first = |log: &[Vec<u8>], aborted| scan(log.concat().into(), aborted, Offset(0));
        assert_eq!(
            first(&log, &aborted),
            FirstRecordScanResult::NoneBefore(Offset(6))
        );
        assert_eq!(first(&log, &[]), FirstRecordScanResult::Record(Offset(1)));
        log.push(batch(9, TRANSACTIONAL));
        assert_eq!(
            first(&log, &aborted),
            FirstRecordScanResult::Record(Offset(9)),
            "its next transaction"
        );
    }
}
