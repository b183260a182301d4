//! Filters out the batches of aborted transactions for read-committed consumers, using the leader's list of aborted
//! transactions.

use std::collections::{HashSet, VecDeque};

use protocol::{ProducerId, batch::BatchHeader};
use replication::AbortedTransaction;

/// Tracks the aborted transactions of one read while its batches are processed in order.
#[derive(Debug)]
pub struct AbortedTransactionFilter {
    /// The transactions that have not started yet, sorted by first offset.
    ahead: VecDeque<AbortedTransaction>,
    /// The producers whose current transaction is aborted.
    producers: HashSet<ProducerId>,
}

impl AbortedTransactionFilter {
    /// Creates the tracker from the leader's list of aborted transactions, sorted by first offset.
    pub fn new(transactions: Vec<AbortedTransaction>) -> Self {
        Self {
            ahead: transactions.into(),
            producers: HashSet::new(),
        }
    }

    /// Whether the next batch belongs to an aborted transaction.
    pub fn hides(&mut self, header: &BatchHeader) -> bool {
        let has_begun = |transaction: &AbortedTransaction| transaction.first_offset < header.next_offset();
        while self.ahead.front().is_some_and(has_begun) {
            let begun = self.ahead.pop_front();
            self.producers
                .extend(begun.map(|transaction| transaction.producer_id));
        }
        let Some(producer_id) = header.producer_id.filter(|_| header.is_transactional()) else {
            return false;
        };
        if header.is_control() {
            // Any marker ends the producer's transaction.
            self.producers.remove(&producer_id);
            return false;
        }
        self.producers.contains(&producer_id)
    }
}

#[cfg(test)]
mod tests {
    use protocol::batch::{BatchBuilder, EndMarker, TransactionOutcome};
    use protocol::{CoordinatorEpoch, Offset, ProducerEpoch};

    use super::*;

    const TRANSACTIONAL: i16 = 0x10;

    fn data(producer_id: i64, base_offset: i64, attributes: i16) -> BatchHeader {
        let builder = BatchBuilder {
            base_offset: Offset(base_offset),
            producer_id,
            producer_epoch: 0,
            attributes,
            ..BatchBuilder::default()
        };
        let batch = builder.build_records(&[(None, Some(&b"v"[..])); 2]);
        BatchHeader::parse(&batch).expect("whole")
    }

    fn marker(producer_id: i64, base_offset: i64, end: TransactionOutcome) -> BatchHeader {
        let marker = EndMarker {
            end,
            coordinator_epoch: CoordinatorEpoch(0),
        };
        let batch = marker.batch(ProducerId(producer_id), ProducerEpoch(0), 0);
        let mut header = BatchHeader::parse(&batch).expect("whole");
        header.base_offset = Offset(base_offset);
        header
    }

    #[test]
    fn batches_of_aborted_transactions_are_hidden() {
        let aborted = |producer_id, first_offset| AbortedTransaction {
            producer_id: ProducerId(producer_id),
            first_offset: Offset(first_offset),
        };
        let mut read = AbortedTransactionFilter::new(vec![aborted(1, 2), aborted(1, 13)]);
        let log = [
            (data(1, 0, TRANSACTIONAL), false),
            (data(1, 2, TRANSACTIONAL), true),
            (data(2, 4, TRANSACTIONAL), false),
            (data(1, 6, 0), false),
            (data(1, 8, TRANSACTIONAL), true),
            (marker(1, 10, TransactionOutcome::Abort), false),
            // The producer's next transaction was committed, and the one after that was aborted.
            (data(1, 11, TRANSACTIONAL), false),
        ];
        for (header, hidden) in log {
            assert_eq!(read.hides(&header), hidden, "{header:?}");
        }
        assert!(!read.hides(&marker(1, 12, TransactionOutcome::Commit)));
        assert!(read.hides(&data(1, 13, TRANSACTIONAL)));
    }
}
