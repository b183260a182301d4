//! Batches of idempotent producers that one connection was told to send again.
//!
//! A producer has up to five batches on their way. Where one is refused for a reason that passes, and the reason has
//! passed when the next one arrives, the log finds a gap in the sequence. That must not be the answer:
//!
//! - librdkafka answers `OUT_OF_ORDER_SEQUENCE_NUMBER` with a new epoch, on all its partitions. A batch whose
//!   acknowledgement it still lacks is then written a second time.
//! - A log that does not know the producer yet sees no gap and takes the second batch, and refuses the first for ever.
//!
//! So the batch that follows a refused one gets the same refusal. Each refusal is passed on once: whatever the client
//! sends again is judged by the log.

use std::{
    collections::HashMap,
    hash::{DefaultHasher, Hash, Hasher},
    time::Duration,
};

use protocol::{ErrorCode, PartitionIndex, batch::BatchHeader};
use tokio::time::Instant;

use super::topic_ref::TopicRef;

/// What was on its way at the last refusal has arrived by then: clients' default `request.timeout.ms`.
const KEPT_FOR: Duration = Duration::from_secs(30);

/// One for each partition that a producer writes to at this broker is enough. Beyond them, the log's answer stands.
const MOST: usize = 4096;

/// A sequence number of one producer epoch in one partition, hashed, since topics' names may be long. A collision costs
/// a retry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Position(u64);

/// Where a batch of an idempotent producer begins, and where the next one does.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sequences {
    first: Position,
    next: Position,
}

impl Sequences {
    /// `None` where the producer is not idempotent, or the bytes are no batch.
    pub(crate) fn of(topic: &TopicRef, partition: PartitionIndex, batch: &[u8]) -> Option<Self> {
        let header = BatchHeader::parse_header(batch).ok()?;
        let mut producer = DefaultHasher::new();
        (header.producer_id?, header.producer_epoch, topic, partition).hash(&mut producer);
        let position = |sequence: i32| {
            let mut hasher = producer.clone();
            // Sequences wrap from `i32::MAX` to 0.
            (sequence & i32::MAX).hash(&mut hasher);
            Position(hasher.finish())
        };
        let last = header.base_sequence.wrapping_add(header.last_offset_delta);
        Some(Self {
            first: position(header.base_sequence),
            next: position(last.wrapping_add(1)),
        })
    }
}

/// The refusals of one connection whose next batch may still be on its way. Pure.
#[derive(Debug, Default)]
pub(crate) struct RefusedBatches {
    /// By where that next batch begins.
    errors: HashMap<Position, ErrorCode>,
    last_refusal: Option<Instant>,
}

impl RefusedBatches {
    /// A batch has arrived. It must not be appended where this returns an error.
    pub(crate) fn arrive(&mut self, batch: Sequences, now: Instant) -> Option<ErrorCode> {
        if now > self.last_refusal? + KEPT_FOR {
            *self = Self::default();
            return None;
        }
        // It may be a refused one that is sent again.
        self.errors.remove(&batch.next);
        self.pass_on(batch, now)
    }

    /// A batch was not appended, or not acknowledged: what its producer is told. To be called in the order of the batches.
    pub(crate) fn refuse(&mut self, batch: Sequences, error: ErrorCode, now: Instant) -> ErrorCode {
        match error {
            // It was queued before the refusal of the one before it was known.
            ErrorCode::OutOfOrderSequenceNumber => return self.pass_on(batch, now).unwrap_or(error),
            // Retriable by the protocol, but librdkafka gives such a batch up.
            ErrorCode::CorruptMessage => {}
            _ if error.is_retriable() => self.keep(batch, error, now),
            _ => {}
        }
        error
    }

    fn pass_on(&mut self, batch: Sequences, now: Instant) -> Option<ErrorCode> {
        let error = self.errors.remove(&batch.first)?;
        self.keep(batch, error, now);
        Some(error)
    }

    fn keep(&mut self, batch: Sequences, error: ErrorCode, now: Instant) {
        if self.errors.len() == MOST {
            self.errors.clear();
        }
        self.errors.insert(batch.next, error);
        self.last_refusal = Some(now);
    }
}

#[cfg(test)]
mod tests;
