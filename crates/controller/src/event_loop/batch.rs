//! Packs metadata records into log entries. Small requests share an entry. The records of a large one span several
//! entries between a begin and an end record, so every request is applied atomically.

use metadata::records::record;
use prost::Message;
use protocol::grpc::v1::metadata_record::Record;
use protocol::grpc::v1::{BeginTransactionRecord, EndTransactionRecord, MetadataRecord};

/// The maximum bytes of records in one entry. It leaves room for framing below the metadata log's limit of 1 MiB.
pub(crate) const ENTRY_BYTES: usize = 768 << 10;
/// The encoding overhead of one metadata record in a log entry (its protobuf field tag and length), in bytes.
const RECORD_OVERHEAD: usize = 6;

/// The metadata records that one request or event produced, and the waiter to notify when they are committed.
#[derive(Debug)]
pub(crate) struct UnproposedMetadataRecords<T> {
    /// The records, which must become visible together.
    pub(crate) records: Vec<MetadataRecord>,
    /// The waiter to notify once the log entry with the last of these records is committed.
    pub(crate) waiting: T,
}

/// A batch of metadata records that is proposed to Raft as one log entry, with the waiters to notify of its outcome.
#[derive(Debug)]
pub(crate) struct BatchedProposal<T> {
    /// The entry's records.
    pub(crate) records: Vec<MetadataRecord>,
    /// The waiters to notify of this entry's outcome.
    pub(crate) waiting: Vec<T>,
}

/// Packs groups of metadata records, in order, into log entries of at most `limit` bytes. A single larger record gets
/// an entry of its own.
pub(crate) fn pack<T>(groups: Vec<UnproposedMetadataRecords<T>>, limit: usize) -> Vec<BatchedProposal<T>> {
    let mut entries = Vec::new();
    let mut open = BatchedProposal {
        records: Vec::new(),
        waiting: Vec::new(),
    };
    let mut open_bytes = 0;
    for group in groups {
        let bytes: usize = group.records.iter().map(size).sum();
        if open_bytes + bytes > limit && !open.waiting.is_empty() {
            close(&mut open, &mut entries);
            open_bytes = 0;
        }
        if bytes > limit && group.records.len() > 1 {
            entries.extend(transaction(group, limit));
        } else {
            open_bytes += bytes;
            open.records.extend(group.records);
            open.waiting.push(group.waiting);
        }
    }
    if !open.waiting.is_empty() {
        close(&mut open, &mut entries);
    }
    entries
}

fn close<T>(open: &mut BatchedProposal<T>, entries: &mut Vec<BatchedProposal<T>>) {
    entries.push(BatchedProposal {
        records: std::mem::take(&mut open.records),
        waiting: std::mem::take(&mut open.waiting),
    });
}

/// Splits a request's metadata records that do not fit one log entry across several, and wraps them in a metadata
/// transaction so that no image shows only some of them.
fn transaction<T>(group: UnproposedMetadataRecords<T>, limit: usize) -> Vec<BatchedProposal<T>> {
    let begin = record(Record::BeginTransaction(BeginTransactionRecord {
        reason: format!("{} records", group.records.len()),
    }));
    let mut entries: Vec<BatchedProposal<T>> = Vec::new();
    let mut open = vec![begin];
    let mut bytes = 0;
    for next in group.records {
        let cost = size(&next);
        if bytes + cost > limit && bytes > 0 {
            entries.push(BatchedProposal {
                records: std::mem::take(&mut open),
                waiting: Vec::new(),
            });
            bytes = 0;
        }
        bytes += cost;
        open.push(next);
    }
    open.push(record(Record::EndTransaction(EndTransactionRecord {})));
    entries.push(BatchedProposal {
        records: open,
        waiting: vec![group.waiting],
    });
    entries
}

fn size(record: &MetadataRecord) -> usize {
    record.encoded_len() + RECORD_OVERHEAD
}

#[cfg(test)]
mod tests {
    use metadata::{ClusterImage, ConfigResource, records};
    use proptest::prelude::*;
    use protocol::{ClaimId, LeaderEpoch, Offset};

    use super::*;

    fn setting(key: &str) -> MetadataRecord {
        records::config_record(&ConfigResource::ClusterDefault, key, Some(""))
    }

    proptest! {
        #[test]
        fn packed_entries_are_size_limited_and_keep_all_records(
            groups in proptest::collection::vec(proptest::collection::vec(1usize..40, 0..12), 0..12)
        ) {
            const LIMIT: usize = 150;
            let groups: Vec<UnproposedMetadataRecords<usize>> = groups
                .into_iter()
                .enumerate()
                .map(|(i, sizes)| UnproposedMetadataRecords {
                    records: sizes
                        .into_iter()
                        .enumerate()
                        .map(|(j, size)| setting(&format!("{i:03}.{j:03}.{}", "x".repeat(size))))
                        .collect(),
                    waiting: i,
                })
                .collect();
            let expected: Vec<MetadataRecord> =
                groups.iter().flat_map(|group| group.records.clone()).collect();
            let count = groups.len();
            let entries = pack(groups, LIMIT);
            let settled: Vec<usize> = entries.iter().flat_map(|entry| entry.waiting.clone()).collect();
            prop_assert_eq!(settled, (0..count).collect::<Vec<_>>());
            let claim = ClaimId::random();
            let mut image = ClusterImage::default()
                .apply(Offset(0), LeaderEpoch(1), Some(&records::claim_entry(claim)))
                .expect("claims");
            let whole = image.speculate(&expected).expect("fits");
            for (i, packed) in entries.into_iter().enumerate() {
                prop_assert!(packed.records.iter().map(size).sum::<usize>() <= LIMIT + 60);
                let entry = records::entry(claim, packed.records);
                image = image.apply(Offset(i as i64 + 1), LeaderEpoch(1), Some(&entry)).expect("fits");
            }
            prop_assert_eq!(image.configs, whole.configs);
        }
    }
}
