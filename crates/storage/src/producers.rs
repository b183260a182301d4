//! The state of idempotent producers: their last batches, sequence validation and open transactions (KIP-98).
//!
//! [`ProducerState`] is pure. It takes batch headers in log order, and keeps each producer's epoch and its last five
//! batches with their offsets. A client may have five batches in flight, so every possible retry is recognised as a
//! duplicate and gets its original offset. Leaders validate before they append ([`ProducerState::admit`]). Leaders,
//! followers and replay update the state afterwards.

mod admission;
mod expiry;
mod undecided;
mod unknown;

use std::{
    collections::{BTreeMap, HashMap},
    time::Duration,
};

use protocol::{
    CoordinatorEpoch, Offset, ProducerEpoch, ProducerId,
    batch::{BatchHeader, EndMarker, TransactionOutcome},
};

pub use admission::{
    AppendOrigin, ProducerError, TransactionError, TransactionVerification, TransactionVerificationStatus,
    VerificationGuard,
};

pub(crate) use self::expiry::ExpiredPrefix;
use self::undecided::UnstableTransactions;
use self::unknown::UnknownProducers;
use crate::format::TransactionIndexEntry;

/// Batches remembered per producer: Kafka's bound on `max.in.flight.requests.per.connection` for
/// idempotent producers.
pub const BATCHES_KEPT: usize = 5;

/// The result of validating a batch's sequence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SequenceCheck {
    /// The batch has the next sequence number, or its producer is not idempotent, so it is appended.
    New,
    /// The batch is a duplicate. Respond with its original offsets.
    Duplicate {
        /// Offset of its first record.
        first_offset: Offset,
        /// The offset of its last record. The response waits until the high watermark has passed it.
        last_offset: Offset,
        /// The batch's max timestamp, ms since 1970; the append time under LogAppendTime.
        timestamp: i64,
    },
}

/// The reason why a leader rejects an idempotent producer's batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SequenceError {
    /// A batch before this one is missing. On the wire: `OUT_OF_ORDER_SEQUENCE_NUMBER`.
    #[error("producer {producer_id}: sequence {found} is out of order; expected {expected}")]
    OutOfOrder {
        /// The producer id.
        producer_id: ProducerId,
        /// The expected sequence.
        expected: i32,
        /// The batch's base sequence.
        found: i32,
    },
    /// The producer is unknown and does not begin at sequence 0, so an earlier batch may still be on its way. On the
    /// wire it is a retriable error.
    #[error("producer {producer_id} is unknown, and must send its batch with sequence {found} again")]
    Unconfirmed {
        /// The producer id.
        producer_id: ProducerId,
        /// The batch's base sequence.
        found: i32,
    },
    /// A newer instance of the producer has written. On the wire: `INVALID_PRODUCER_EPOCH`.
    #[error("producer {producer_id}: epoch {found} is fenced by epoch {current}")]
    InvalidEpoch {
        /// The producer id.
        producer_id: ProducerId,
        /// The newest epoch seen.
        current: ProducerEpoch,
        /// The batch's epoch.
        found: ProducerEpoch,
    },
}

/// One appended batch of a producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerBatch {
    /// Sequence of the batch's last record.
    pub last_sequence: i32,
    /// Offset of the batch's last record.
    pub last_offset: Offset,
    /// The batch's last offset minus its first offset.
    pub offset_delta: i32,
    /// Its max timestamp, ms since 1970, −1 for none.
    pub timestamp: i64,
}

impl ProducerBatch {
    /// Sequence of the batch's first record; sequences wrap from `i32::MAX` to 0.
    pub fn first_sequence(&self) -> i32 {
        let first = i64::from(self.last_sequence) - i64::from(self.offset_delta);
        first.rem_euclid(1 << 31) as i32
    }

    /// Offset of the batch's first record.
    pub fn first_offset(&self) -> Offset {
        Offset(self.last_offset.0 - i64::from(self.offset_delta))
    }
}

/// The state of one producer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProducerEntry {
    epoch: ProducerEpoch,
    batches: Vec<ProducerBatch>,
    coordinator_epoch: Option<CoordinatorEpoch>,
    transaction_start: Option<Offset>,
    /// The timestamp of the marker that began this epoch, in ms since 1970, or −1. It is used while the epoch has no
    /// data.
    marker_timestamp: i64,
}

impl ProducerEntry {
    pub(crate) fn new(epoch: ProducerEpoch) -> Self {
        Self {
            epoch,
            batches: Vec::with_capacity(1),
            coordinator_epoch: None,
            transaction_start: None,
            marker_timestamp: -1,
        }
    }

    /// The newest producer epoch that has written to the partition.
    pub fn epoch(&self) -> ProducerEpoch {
        self.epoch
    }

    /// The producer's last batches in its current epoch, oldest first, at most [`BATCHES_KEPT`].
    pub fn batches(&self) -> &[ProducerBatch] {
        &self.batches
    }

    /// The sequence of the producer's last record in its current epoch, or `None` if the epoch has no data yet.
    pub fn last_sequence(&self) -> Option<i32> {
        self.batches.last().map(|batch| batch.last_sequence)
    }

    /// The timestamp of the producer's last batch or, if there is none, of its last marker. In ms since 1970, or −1 if
    /// there is neither.
    pub fn last_timestamp(&self) -> i64 {
        self.batches
            .last()
            .map_or(self.marker_timestamp, |batch| batch.timestamp)
    }

    /// Epoch of the transaction coordinator that last ended a transaction here.
    pub fn coordinator_epoch(&self) -> Option<CoordinatorEpoch> {
        self.coordinator_epoch
    }

    /// First offset of the producer's open transaction.
    pub fn transaction_start(&self) -> Option<Offset> {
        self.transaction_start
    }

    pub(crate) fn set_coordinator_epoch(&mut self, epoch: Option<CoordinatorEpoch>) {
        self.coordinator_epoch = epoch;
    }

    pub(crate) fn set_transaction_start(&mut self, start: Option<Offset>) {
        self.transaction_start = start;
    }

    /// Records a marker's timestamp, unless the producer has written data in the same epoch.
    pub(crate) fn note_marker(&mut self, timestamp: i64) {
        if self.batches.is_empty() {
            self.marker_timestamp = timestamp;
        }
    }

    pub(crate) fn push(&mut self, batch: ProducerBatch) {
        self.marker_timestamp = -1;
        if self.batches.len() == BATCHES_KEPT {
            self.batches.remove(0);
        }
        self.batches.push(batch);
    }

    fn next_sequence(&self) -> i32 {
        match self.last_sequence() {
            None | Some(i32::MAX) => 0,
            Some(last) => last + 1,
        }
    }

    fn duplicate_of(&self, header: &BatchHeader) -> Option<&ProducerBatch> {
        if header.producer_epoch != self.epoch {
            return None;
        }
        self.batches.iter().find(|batch| {
            batch.first_sequence() == header.base_sequence && batch.last_sequence == header.last_sequence()
        })
    }
}

#[derive(Clone, Debug)]
struct TrackedProducer {
    entry: ProducerEntry,
    /// The offset of the marker that last ended a transaction in this producer epoch. A transaction verification with
    /// the coordinator that began at or below this offset is invalid, because it may have confirmed the transaction
    /// that has now ended.
    guards_void_at: Option<Offset>,
    /// The offset of the producer's last marker, if one was applied since the state was loaded.
    last_marker: Option<Offset>,
}

impl TrackedProducer {
    fn new(epoch: ProducerEpoch) -> Self {
        Self {
            entry: ProducerEntry::new(epoch),
            guards_void_at: None,
            last_marker: None,
        }
    }
}

/// A transaction that has records in a partition and no marker yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenTransaction {
    /// The producer id.
    pub producer_id: ProducerId,
    /// The producer epoch of the transaction's latest write.
    pub epoch: ProducerEpoch,
    /// The offset of the transaction's first record, which may already have been deleted.
    pub first_offset: Offset,
    /// The timestamp of the transaction's last batch by the client's clock, in ms since 1970, or −1 if it has none.
    pub last_timestamp: i64,
    /// A lower bound on how long the transaction has been open. Only [`crate::Log::open_transactions`] knows it.
    /// Otherwise it is zero.
    pub open_for: Duration,
}

/// The producers of one partition, as of some offset of its log.
#[derive(Clone, Debug, Default)]
pub struct ProducerState {
    /// Unlike a hash table, a tree frees memory as producers expire, and can be visited in steps.
    producers: BTreeMap<ProducerId, TrackedProducer>,
    unknown: UnknownProducers,
    undecided: UnstableTransactions,
    /// The offset after the last batch that was applied.
    end: Offset,
    expired: ExpiredPrefix,
    /// The log end offset at the first check for expired producers. All entries from a snapshot are older.
    loaded_below: Option<Offset>,
    /// The offset of the latest transaction marker of any expired producer. For an unknown producer, a transaction
    /// verification with the coordinator that began at or below this offset is invalid, because that marker may have
    /// ended the verified transaction.
    expired_marker: Option<Offset>,
}

impl PartialEq for ProducerState {
    /// Two states are equal if they validate every batch the same way.
    fn eq(&self, other: &Self) -> bool {
        self.producers.len() == other.producers.len()
            && self.entries().all(|(id, entry)| other.get(id) == Some(entry))
    }
}

impl ProducerState {
    /// Creates an empty state.
    pub fn new() -> Self {
        Self::default()
    }

    /// Validates a batch's sequence by Kafka's rules. A duplicate of one of the last five batches returns its offsets,
    /// an older epoch is fenced, a new epoch begins at sequence 0, and within an epoch the sequence must continue. An
    /// unknown producer (its batches were deleted, or it expired) may continue at any sequence, once it has
    /// passed [`ProducerState::admit_first_batch`].
    pub fn check(&self, header: &BatchHeader) -> Result<SequenceCheck, SequenceError> {
        let Some(producer_id) = header.producer_id else {
            return Ok(SequenceCheck::New);
        };
        if header.is_control() {
            return Ok(SequenceCheck::New);
        }
        let known = self.get(producer_id);
        let out_of_order = |expected| SequenceError::OutOfOrder {
            producer_id,
            expected,
            found: header.base_sequence,
        };
        if header.base_sequence < 0 {
            return Err(out_of_order(known.map_or(0, ProducerEntry::next_sequence)));
        }
        let Some(entry) = known else {
            return Ok(SequenceCheck::New);
        };
        if let Some(batch) = entry.duplicate_of(header) {
            return Ok(SequenceCheck::Duplicate {
                first_offset: batch.first_offset(),
                last_offset: batch.last_offset,
                timestamp: batch.timestamp,
            });
        }
        if header.producer_epoch < entry.epoch {
            return Err(SequenceError::InvalidEpoch {
                producer_id,
                current: entry.epoch,
                found: header.producer_epoch,
            });
        }
        let expected = if header.producer_epoch == entry.epoch {
            entry.next_sequence()
        } else {
            0
        };
        if header.base_sequence == expected {
            Ok(SequenceCheck::New)
        } else {
            Err(out_of_order(expected))
        }
    }

    /// Rejects an unknown producer's batch until it is certain that no earlier batch will follow it. A leader calls this
    /// for a client's batch that has passed all other checks.
    pub fn admit_first_batch(&mut self, header: &BatchHeader) -> Result<(), SequenceError> {
        match header.producer_id {
            Some(id) if !self.producers.contains_key(&id) => self.unknown.admit(id, header),
            _ => Ok(()),
        }
    }

    /// Applies a batch that is in the log, after a leader or follower append or during replay. Batches must come in log
    /// order, and none is rejected. `marker` is a control batch's content ([`EndMarker::of`]). A control batch that
    /// compaction has emptied still ends a transaction.
    ///
    /// Returns the transaction index entry if the batch aborts a transaction that had data here.
    pub fn apply_batch(
        &mut self,
        header: &BatchHeader,
        marker: Option<EndMarker>,
    ) -> Option<TransactionIndexEntry> {
        let aborted = self.update_producer(header, marker);
        if self.end <= self.expired.end {
            self.expire_batch(header);
        }
        aborted
    }

    fn update_producer(
        &mut self,
        header: &BatchHeader,
        marker: Option<EndMarker>,
    ) -> Option<TransactionIndexEntry> {
        self.end = header.next_offset();
        let producer_id = header.producer_id?;
        self.unknown.remove(producer_id);
        let producer = self
            .producers
            .entry(producer_id)
            .or_insert_with(|| TrackedProducer::new(header.producer_epoch));
        let entry = &mut producer.entry;
        if entry.epoch != header.producer_epoch {
            entry.epoch = header.producer_epoch;
            entry.batches.clear();
            entry.marker_timestamp = -1;
        }
        if header.is_control() {
            producer.last_marker = Some(header.base_offset);
            entry.note_marker(header.max_timestamp);
            entry.coordinator_epoch = marker.map_or(entry.coordinator_epoch, |m| Some(m.coordinator_epoch));
            let first_offset = entry.transaction_start.take()?;
            self.undecided.end(first_offset, header.last_offset());
            let is_aborted = marker.is_some_and(|marker| marker.end == TransactionOutcome::Abort);
            return is_aborted.then(|| TransactionIndexEntry {
                producer_id,
                first_offset,
                last_offset: header.last_offset(),
                last_stable_offset: self.undecided.first_open().unwrap_or(self.end),
            });
        }
        if header.is_transactional() && entry.transaction_start.is_none() {
            entry.transaction_start = Some(header.base_offset);
            self.undecided.begin(header.base_offset);
        }
        if header.base_sequence >= 0 {
            entry.push(ProducerBatch {
                last_sequence: header.last_sequence(),
                last_offset: header.last_offset(),
                offset_delta: header.last_offset_delta,
                timestamp: header.max_timestamp,
            });
        }
        None
    }

    /// The transactions that have not ended, in no order.
    pub fn open_transactions(&self) -> impl Iterator<Item = OpenTransaction> {
        let candidates = self.undecided.first_open().map(|_| &self.producers);
        candidates
            .into_iter()
            .flatten()
            .filter_map(|(&producer_id, producer)| {
                Some(OpenTransaction {
                    producer_id,
                    epoch: producer.entry.epoch,
                    first_offset: producer.entry.transaction_start?,
                    last_timestamp: producer.entry.last_timestamp(),
                    open_for: Duration::ZERO,
                })
            })
    }

    /// An offset, at most `limit`, from which on there is no transaction marker below `limit`. It is 0 if no producer has had one.
    pub fn markers_end(&self, limit: Offset) -> Offset {
        let producers = self.producers.values();
        let ended = producers.filter(|producer| producer.entry.coordinator_epoch.is_some());
        // A snapshot does not have the markers' offsets.
        let ends = ended.map(|producer| producer.last_marker.map_or(limit, Offset::next));
        let end = ends.chain(self.expired_marker.map(Offset::next)).max();
        end.map_or(Offset::ZERO, |end| end.min(limit))
    }

    /// Keeps the producers that have an open transaction, and the `count` that have written last.
    pub fn retain_recent(&mut self, count: usize) {
        let last = |producer: &TrackedProducer| producer.entry.batches.last().map(|batch| batch.last_offset);
        let mut offsets: Vec<_> = self.producers.values().map(last).collect();
        offsets.sort_unstable();
        if let Some(&newest_dropped) = offsets.iter().rev().nth(count) {
            self.producers.retain(|_, producer| {
                producer.entry.transaction_start.is_some() || last(producer) > newest_dropped
            });
        }
    }

    /// Removes the producers that have no open transaction.
    pub fn retain_open_transactions(&mut self) {
        self.producers
            .retain(|_, producer| producer.entry.transaction_start.is_some());
    }

    /// The state of one producer.
    pub fn get(&self, producer_id: ProducerId) -> Option<&ProducerEntry> {
        self.producers.get(&producer_id).map(|producer| &producer.entry)
    }

    /// Every producer, ordered by id.
    pub fn entries(&self) -> impl Iterator<Item = (ProducerId, &ProducerEntry)> {
        self.producers.iter().map(|(&id, producer)| (id, &producer.entry))
    }

    /// Each producer's epoch and the last offset of its data in that epoch, if any. Compaction must retain that batch.
    pub fn last_batches(&self) -> HashMap<ProducerId, (ProducerEpoch, Option<Offset>)> {
        let last = |(id, entry): (ProducerId, &ProducerEntry)| {
            let offset = entry.batches.last().map(|batch| batch.last_offset);
            (id, (entry.epoch, offset))
        };
        self.entries().map(last).collect()
    }

    /// The last stable offset for `high_watermark`. No transaction below it is open or has a marker that could still be
    /// truncated. It may be below the log start offset.
    ///
    /// Markers below the high watermark are final, because it decreases only with a truncation, which rebuilds the
    /// producer state. Transactions that ended before a restart are final too, because the coordinator repeats the same
    /// decision if it must resend a marker.
    pub fn last_stable_offset(&mut self, high_watermark: Offset) -> Offset {
        self.undecided.settle_below(high_watermark);
        let first = self.undecided.first();
        first.map_or(high_watermark, |first| first.min(high_watermark))
    }

    /// How many producers are known.
    pub fn len(&self) -> usize {
        self.producers.len()
    }

    /// Whether no producer is known.
    pub fn is_empty(&self) -> bool {
        self.producers.is_empty()
    }

    pub(crate) fn entry_mut(&mut self, producer_id: ProducerId, epoch: ProducerEpoch) -> &mut ProducerEntry {
        let producer = self
            .producers
            .entry(producer_id)
            .or_insert_with(|| TrackedProducer::new(epoch));
        if producer.entry.epoch != epoch {
            producer.entry = ProducerEntry::new(epoch);
        }
        &mut producer.entry
    }

    /// Ends the open transactions of these producers in a snapshot that was just loaded.
    pub(crate) fn close_transactions(&mut self, producer_ids: impl Iterator<Item = ProducerId>) {
        for id in producer_ids {
            if let Some(producer) = self.producers.get_mut(&id) {
                producer.entry.transaction_start = None;
            }
        }
        self.find_open_transactions();
    }

    /// Finds the open transactions in the entries of a snapshot that was loaded.
    pub(crate) fn find_open_transactions(&mut self) {
        let starts = self.producers.values();
        let starts = starts.filter_map(|producer| producer.entry.transaction_start);
        self.undecided = UnstableTransactions::of(starts);
    }
}

#[cfg(test)]
mod tests;
