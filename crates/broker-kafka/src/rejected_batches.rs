//! Tracks, per connection, the batches of idempotent producers that failed with a retriable error.
//!
//! A producer has up to five batches in flight. If one is rejected for a transient reason that clears before the next
//! one arrives, the log sees a sequence gap. Leaving that batch to the log is unsafe, because librdkafka handles
//! `OUT_OF_ORDER_SEQUENCE_NUMBER` by bumping its epoch on all partitions. Any batch that is still unacknowledged is then
//! written twice.
//!
//! The batch after a rejected one therefore gets the same error. Each error is propagated once, and retried batches are
//! validated by the log.

use std::{
    collections::HashMap,
    hash::{DefaultHasher, Hash, Hasher},
    time::Duration,
};

use protocol::{ErrorCode, PartitionIndex, ProducerEpoch, ProducerId, batch::BatchHeader};
use tokio::time::Instant;

use super::topic_ref::TopicRef;

/// How long a connection remembers its rejected batches after the last rejection. The producer's other in-flight
/// batches arrive within this time, which is the clients' default `request.timeout.ms`.
const KEPT_FOR: Duration = Duration::from_secs(30);

/// The maximum number of rejected batches that a connection remembers in order to fail the same producer's next batch
/// too. One per partition is enough. Further rejections are not remembered.
const LIMIT: usize = 4096;

/// Stands for a topic, whose name can be long. A collision only causes a retry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct TopicHash(u64);

impl TopicHash {
    pub(crate) fn of(topic: &TopicRef) -> Self {
        let mut hasher = DefaultHasher::new();
        topic.hash(&mut hasher);
        Self(hasher.finish())
    }
}

/// One producer epoch in one partition.
type PartitionProducer = (TopicHash, PartitionIndex, ProducerId, ProducerEpoch);

/// The first sequence of an idempotent producer's batch, and that of its next batch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BatchSequenceRange {
    producer: PartitionProducer,
    first: i32,
    next: i32,
}

impl BatchSequenceRange {
    /// Reads a batch's sequences. Returns `None` if the producer is not idempotent or the header is invalid.
    pub(crate) fn of(topic: TopicHash, partition: PartitionIndex, batch: &[u8]) -> Option<Self> {
        let header = BatchHeader::parse_header(batch).ok()?;
        let last = header.base_sequence.wrapping_add(header.last_offset_delta);
        // Sequences wrap from `i32::MAX` to 0.
        Some(Self {
            producer: (topic, partition, header.producer_id?, header.producer_epoch),
            first: header.base_sequence & i32::MAX,
            next: last.wrapping_add(1) & i32::MAX,
        })
    }
}

/// The batches that were rejected on one connection and whose successors from the same producer may still be in flight.
/// Performs no I/O.
#[derive(Debug, Default)]
pub(crate) struct RejectedProduceBatches {
    /// The error of each rejected batch, keyed by the first sequence number of the batch that follows it.
    errors: HashMap<(PartitionProducer, i32), ErrorCode>,
    last_rejection: Option<Instant>,
}

impl RejectedProduceBatches {
    /// Returns the error of the producer's previous batch if that batch was just rejected. The arriving batch must then
    /// fail with this error instead of being appended.
    pub(crate) fn arrive(&mut self, batch: BatchSequenceRange, now: Instant) -> Option<ErrorCode> {
        if now > self.last_rejection? + KEPT_FOR {
            *self = Self::default();
            return None;
        }
        // This may be a retry of a rejected batch.
        self.errors.remove(&(batch.producer, batch.next));
        self.pass_on(batch, now)
    }

    /// Records that a batch failed and returns the error for its producer. Must be called in batch order.
    pub(crate) fn reject(&mut self, batch: BatchSequenceRange, error: ErrorCode, now: Instant) -> ErrorCode {
        match error {
            // The batch was queued before its predecessor's rejection was known.
            ErrorCode::OutOfOrderSequenceNumber => return self.pass_on(batch, now).unwrap_or(error),
            // This error is retriable in the protocol, but librdkafka does not retry it.
            ErrorCode::CorruptMessage => {}
            _ if error.is_retriable() => self.keep(batch, error, now),
            _ => {}
        }
        error
    }

    fn pass_on(&mut self, batch: BatchSequenceRange, now: Instant) -> Option<ErrorCode> {
        let error = self.errors.remove(&(batch.producer, batch.first))?;
        self.keep(batch, error, now);
        Some(error)
    }

    fn keep(&mut self, batch: BatchSequenceRange, error: ErrorCode, now: Instant) {
        if self.errors.len() == LIMIT {
            self.errors.clear();
        }
        self.errors.insert((batch.producer, batch.next), error);
        self.last_rejection = Some(now);
    }
}

#[cfg(test)]
mod tests;
