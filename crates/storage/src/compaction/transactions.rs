//! Transaction tracking during compaction. Aborted records are dropped, and a marker is kept as long as any batch of
//! its transaction is.
//!
//! These are the rules of Kafka's `CleanedTransactionMetadata`. The aborted transactions come from the segments'
//! `.txnindex` files.

use std::collections::{BTreeMap, HashMap, HashSet};

use protocol::{Offset, ProducerId, batch::BatchHeader};

use crate::format::TransactionIndexEntry;

/// How a transaction ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MarkerType {
    Abort,
    Commit,
    /// A control record that ends no transaction.
    Other,
}

impl MarkerType {
    /// Parses a control record's key, which is a version (i16) and a type (i16).
    pub(crate) fn of_key(key: Option<&[u8]>) -> Self {
        match key.and_then(|key| key.get(2..4)) {
            Some([0, 0]) => Self::Abort,
            Some([0, 1]) => Self::Commit,
            _ => Self::Other,
        }
    }
}

#[derive(Clone, Copy, Debug)]
struct TrackedAbortedTransaction {
    entry: TransactionIndexEntry,
    /// Whether a batch of this transaction has been seen.
    seen: bool,
}

/// Tracks transactions while compaction processes batches in offset order.
#[derive(Debug, Default)]
pub(crate) struct CleanedTransactionTracker {
    /// The aborted transactions that begin after the current batch, by first offset.
    ahead: BTreeMap<(Offset, ProducerId), TransactionIndexEntry>,
    aborted: HashMap<ProducerId, TrackedAbortedTransaction>,
    /// Producers that have unaborted batches whose marker has not been reached yet.
    committed: HashSet<ProducerId>,
    kept: Vec<TransactionIndexEntry>,
}

impl CleanedTransactionTracker {
    /// Creates a tracker from the aborted transactions in the segments' transaction indexes.
    pub(crate) fn new(aborted: &[TransactionIndexEntry]) -> Self {
        let keyed = |&entry: &TransactionIndexEntry| ((entry.first_offset, entry.producer_id), entry);
        Self {
            ahead: aborted.iter().map(keyed).collect(),
            ..Self::default()
        }
    }

    /// Processes the next data batch and returns whether it was aborted.
    pub(crate) fn on_data(&mut self, header: &BatchHeader) -> bool {
        self.advance(header.last_offset());
        let Some(producer_id) = header.producer_id.filter(|_| header.is_transactional()) else {
            return false;
        };
        if let Some(aborted) = self.aborted.get_mut(&producer_id) {
            aborted.seen = true;
            return true;
        }
        self.committed.insert(producer_id);
        false
    }

    /// Processes the next control batch; `marker` is `None` if compaction has emptied it. Returns whether no data batch
    /// of its transaction remains in the log.
    pub(crate) fn on_marker(&mut self, header: &BatchHeader, marker: Option<MarkerType>) -> bool {
        self.advance(header.last_offset());
        let Some(producer_id) = header.producer_id else {
            return marker.is_none();
        };
        match marker {
            None => true,
            Some(MarkerType::Abort) => match self.aborted.remove(&producer_id) {
                Some(aborted) if aborted.seen => {
                    self.kept.push(aborted.entry);
                    false
                }
                _ => true,
            },
            Some(MarkerType::Commit) => !self.committed.remove(&producer_id),
            Some(MarkerType::Other) => false,
        }
    }

    /// Returns the aborted transactions since the last call whose markers are retained. They form the new segment's
    /// transaction index.
    pub(crate) fn take_kept(&mut self) -> Vec<TransactionIndexEntry> {
        std::mem::take(&mut self.kept)
    }

    fn advance(&mut self, offset: Offset) {
        while let Some(next) = self.ahead.first_entry().filter(|next| next.key().0 <= offset) {
            let entry = next.remove();
            self.aborted
                .entry(entry.producer_id)
                .or_insert(TrackedAbortedTransaction { entry, seen: false });
        }
    }
}

#[cfg(test)]
mod tests {
    use protocol::batch::BatchBuilder;

    use super::*;

    fn header(offset: i64, producer_id: i64, attributes: i16) -> BatchHeader {
        let builder = BatchBuilder {
            base_offset: Offset(offset),
            producer_id,
            producer_epoch: 0,
            attributes,
            ..BatchBuilder::default()
        };
        BatchHeader::parse(&builder.build_records(&[(None, None)])).expect("whole")
    }

    fn data(offset: i64, producer_id: i64) -> BatchHeader {
        header(offset, producer_id, 0x10)
    }

    fn marker(offset: i64, producer_id: i64) -> BatchHeader {
        header(offset, producer_id, 0x30)
    }

    fn aborted(producer_id: i64, first: i64, last: i64) -> TransactionIndexEntry {
        TransactionIndexEntry {
            producer_id: ProducerId(producer_id),
            first_offset: Offset(first),
            last_offset: Offset(last),
            last_stable_offset: Offset(last),
        }
    }

    #[test]
    fn a_marker_outlives_the_batches_of_its_transaction() {
        let mut walk = CleanedTransactionTracker::new(&[aborted(1, 0, 4), aborted(1, 10, 12)]);
        assert!(walk.on_data(&data(0, 1)));
        assert!(!walk.on_data(&data(1, 2)));
        assert!(!walk.on_data(&header(2, 1, 0)), "not part of a transaction");
        assert!(
            !walk.on_marker(&marker(4, 1), Some(MarkerType::Abort)),
            "a batch was there"
        );
        assert!(!walk.on_marker(&marker(5, 2), Some(MarkerType::Commit)));
        assert_eq!(walk.take_kept(), [aborted(1, 0, 4)]);
        // No batches of these transactions remain.
        assert!(walk.on_marker(&marker(6, 2), Some(MarkerType::Commit)));
        assert!(walk.on_marker(&marker(12, 1), Some(MarkerType::Abort)));
        assert!(walk.on_marker(&marker(13, 1), None));
        assert!(!walk.on_marker(&marker(14, 1), Some(MarkerType::Other)));
        assert!(walk.take_kept().is_empty());
    }

    #[test]
    fn marker_types_are_parsed_from_their_keys() {
        assert_eq!(MarkerType::of_key(Some(&[0, 0, 0, 0])), MarkerType::Abort);
        assert_eq!(MarkerType::of_key(Some(&[0, 0, 0, 1])), MarkerType::Commit);
        assert_eq!(MarkerType::of_key(Some(&[0, 0, 0, 2])), MarkerType::Other);
        assert_eq!(MarkerType::of_key(Some(&[0])), MarkerType::Other);
        assert_eq!(MarkerType::of_key(None), MarkerType::Other);
    }
}
