//! Transaction markers: the control records with which a coordinator ends a transaction in each of its partitions.
//!
//! ```text
//! attributes 0x30 (transactional, control), sequence −1, one record:
//!   key   version i16 (0) | type i16 (0 abort, 1 commit)
//!   value version i16 (0) | coordinator epoch i32
//! ```

use super::{BatchBuilder, BatchHeader, Compression, HEADER_LEN};
use crate::wire::get_varint;
use crate::{CoordinatorEpoch, ProducerEpoch, ProducerId};

/// The attribute bits of a transaction marker's batch: transactional and control.
const ATTRIBUTES: i16 = 0x30;
const ABORT: i16 = 0;
const COMMIT: i16 = 1;

/// How a transaction ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum TransactionOutcome {
    /// The transaction is aborted.
    Abort,
    /// The transaction is committed.
    Commit,
}

/// The transaction protocol that a producer and its coordinator use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum TransactionVersion {
    /// `transaction.version` 0 and 1: a producer keeps its epoch from one transaction to the next.
    V1,
    /// `transaction.version` 2 (KIP-890): the epoch is bumped at the end of every transaction.
    V2,
}

/// The contents of a transaction marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EndMarker {
    /// How the transaction ended.
    pub end: TransactionOutcome,
    /// The epoch of the coordinator that ended it.
    pub coordinator_epoch: CoordinatorEpoch,
}

impl EndMarker {
    /// The marker as a batch of 78 bytes, for the producer's partitions. `timestamp` is in ms since 1970.
    pub fn batch(self, producer_id: ProducerId, producer_epoch: ProducerEpoch, timestamp: i64) -> Vec<u8> {
        let kind = match self.end {
            TransactionOutcome::Abort => ABORT,
            TransactionOutcome::Commit => COMMIT,
        };
        let (mut key, mut value) = ([0; 4], [0; 6]);
        key[2..].copy_from_slice(&kind.to_be_bytes());
        value[2..].copy_from_slice(&self.coordinator_epoch.0.to_be_bytes());
        let builder = BatchBuilder {
            attributes: ATTRIBUTES,
            base_timestamp: timestamp,
            max_timestamp: timestamp,
            producer_id: producer_id.0,
            producer_epoch: producer_epoch.0,
            ..BatchBuilder::default()
        };
        builder.build_records(&[(Some(&key), Some(&value))])
    }

    /// Parses the marker in a batch. Returns `None` if the batch holds data or another kind of control record, or if
    /// compaction has emptied it.
    pub fn of(header: &BatchHeader, batch: &[u8]) -> Option<Self> {
        let ends = header.is_control() && header.is_transactional() && header.record_count > 0;
        if !ends || header.compression() != Ok(Compression::None) {
            return None;
        }
        let (key, value) = key_and_value(batch.get(HEADER_LEN..)?)?;
        let kind = i16::from_be_bytes(key.get(2..4)?.try_into().ok()?);
        let coordinator_epoch = i32::from_be_bytes(value.get(2..6)?.try_into().ok()?);
        Some(Self {
            end: match kind {
                ABORT => TransactionOutcome::Abort,
                COMMIT => TransactionOutcome::Commit,
                _ => return None,
            },
            coordinator_epoch: CoordinatorEpoch(coordinator_epoch),
        })
    }
}

/// Key and value of the first framed record.
fn key_and_value(mut record: &[u8]) -> Option<(&[u8], &[u8])> {
    let mut number = |skipped: usize| {
        let (value, len) = get_varint(record.get(skipped..)?)?;
        record = &record[skipped + len..];
        Some((value, record))
    };
    let _length = number(0)?;
    // Skip the record's attributes byte.
    let _timestamp_delta = number(1)?;
    let _offset_delta = number(0)?;
    let (key_len, rest) = number(0)?;
    let key_len = usize::try_from(key_len).ok()?;
    let key = rest.get(..key_len)?;
    let (value_len, rest) = number(key_len)?;
    let value = rest.get(..usize::try_from(value_len).ok()?)?;
    Some((key, value))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn marker(end: TransactionOutcome) -> EndMarker {
        EndMarker {
            end,
            coordinator_epoch: CoordinatorEpoch(0x0102_0304),
        }
    }

    #[test]
    fn a_marker_is_written_as_kafka_writes_it() {
        for (end, kind) in [(TransactionOutcome::Abort, 0), (TransactionOutcome::Commit, 1)] {
            let batch = marker(end).batch(ProducerId(7), ProducerEpoch(3), 99);
            let header = BatchHeader::parse(&batch).expect("whole");
            assert_eq!((batch.len(), header.attributes), (78, 0x30));
            assert_eq!((header.base_sequence, header.max_timestamp), (-1, 99));
            assert_eq!(
                (header.producer_id, header.producer_epoch),
                (Some(ProducerId(7)), ProducerEpoch(3))
            );
            // length 16, attributes, timestamp, offset, key of 4, value of 6, no headers
            let record = [32, 0, 0, 0, 8, 0, 0, 0, kind, 12, 0, 0, 1, 2, 3, 4, 0];
            assert_eq!(batch[HEADER_LEN..], record);
            assert_eq!(EndMarker::of(&header, &batch), Some(marker(end)));
        }
    }

    #[test]
    fn other_batches_are_not_parsed_as_markers() {
        let whole = marker(TransactionOutcome::Commit).batch(ProducerId(7), ProducerEpoch(3), 99);
        let emptied = super::super::emptied(&whole);
        let builder = |attributes| BatchBuilder {
            attributes,
            producer_id: 7,
            producer_epoch: 3,
            ..BatchBuilder::default()
        };
        let (commit, value) = ([0, 0, 0, 1], [0; 6]);
        for batch in [
            emptied.to_vec(),
            builder(0x10).build_records(&[(Some(&commit), Some(&value))]),
            builder(0x20).build_records(&[(Some(&commit), Some(&value))]),
            builder(0x30).build_records(&[(Some(&[0, 0, 0, 2]), Some(&value))]),
            builder(0x30).build_records(&[(None, None)]),
            builder(0x30).build_records(&[(Some(&commit), Some(&value[1..]))]),
        ] {
            let header = BatchHeader::parse(&batch).expect("whole");
            assert_eq!(EndMarker::of(&header, &batch), None, "{header:?}");
        }
    }

    proptest! {
        #[test]
        fn arbitrary_records_never_panic(records in proptest::collection::vec(any::<u8>(), 0..40)) {
            let builder = BatchBuilder { attributes: 0x30, producer_id: 1, producer_epoch: 0, ..BatchBuilder::default() };
            let batch = builder.build(&records, 1);
            let header = BatchHeader::parse(&batch).expect("whole");
            let _ = EndMarker::of(&header, &batch);
        }
    }
}
