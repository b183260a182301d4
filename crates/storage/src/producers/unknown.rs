//! Keeps the first batches of a producer in order, although the partition has no state for it.
//!
//! An unknown producer's batch with a sequence other than 0 has two possible causes. The batch before it went to an
//! earlier leader and will be sent again. Or the producer continues after its state was lost: it expired, its batches were
//! deleted, or the topic was created again or restored. A partition cannot always tell which, and librdkafka stops for good
//! if a continuing producer gets `OUT_OF_ORDER_SEQUENCE_NUMBER`.
//!
//! So the leader asks the producer. It rejects the batch with a retriable error, and clients retry their oldest
//! unacknowledged batch first. If the same batch returns before an earlier one has, it is the oldest, and is accepted.

use std::collections::BTreeMap;

use protocol::{ProducerEpoch, ProducerId, batch::BatchHeader};

use super::SequenceError;

/// The number of producers that may owe a retry. Beyond it all are forgotten, which costs each of them another retry.
const MAX_PRODUCERS: usize = 10_000;

/// The earliest batch that each unknown producer was asked to send again, by its epoch and base sequence.
#[derive(Clone, Debug, Default)]
pub(super) struct UnknownProducers(BTreeMap<ProducerId, (ProducerEpoch, i32)>);

impl UnknownProducers {
    /// Decides whether this batch may be the first that the partition has of its producer.
    pub(super) fn admit(
        &mut self,
        producer_id: ProducerId,
        header: &BatchHeader,
    ) -> Result<(), SequenceError> {
        let (epoch, found) = (header.producer_epoch, header.base_sequence);
        if found == 0 {
            return Ok(());
        }
        match self.0.get(&producer_id) {
            Some(&asked) if asked == (epoch, found) => return Ok(()),
            Some(&(asked_epoch, expected)) if asked_epoch == epoch && is_later(found, expected) => {
                return Err(SequenceError::OutOfOrder {
                    producer_id,
                    expected,
                    found,
                });
            }
            None if self.0.len() == MAX_PRODUCERS => self.0.clear(),
            _ => {}
        }
        self.0.insert(producer_id, (epoch, found));
        Err(SequenceError::Unconfirmed { producer_id, found })
    }

    /// Forgets a producer that has become known.
    pub(super) fn remove(&mut self, producer_id: ProducerId) {
        self.0.remove(&producer_id);
    }
}

/// Compares two different sequences, which wrap from `i32::MAX` to 0.
fn is_later(sequence: i32, other: i32) -> bool {
    sequence.wrapping_sub(other) & i32::MAX < 1 << 30
}
