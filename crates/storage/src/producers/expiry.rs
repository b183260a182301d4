//! Decides which producers have expired, by the offsets of their last batches.

use protocol::{LeaderEpoch, Offset, ProducerId, batch::BatchHeader};

use super::ProducerState;

/// The number of producers that one call of [`ProducerState::remove_expired`] visits.
const STEP: usize = 1024;

/// The start of a log that is older than `producer.id.expiration.ms`. A producer that has written nothing since, and has
/// no open transaction, has expired.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ExpiredPrefix {
    pub(crate) end: Offset,
    /// The log's latest leader epoch when `end` was determined. No batch of a later epoch belongs to the prefix.
    pub(crate) epoch: Option<LeaderEpoch>,
}

impl ExpiredPrefix {
    /// For a replay that needs only the transactions.
    pub(crate) const EVERYTHING: Self = Self {
        end: Offset(i64::MAX),
        epoch: Some(LeaderEpoch(i32::MAX)),
    };
}

impl ProducerState {
    /// From now on, batches in `expired` leave state only while their transaction is open. This bounds the memory of a replay.
    pub(crate) fn set_expired(&mut self, expired: ExpiredPrefix) {
        self.expired = expired;
    }

    /// Handles a batch that was just applied, and that lies below the end of the expired prefix.
    #[cold]
    pub(super) fn expire_batch(&mut self, header: &BatchHeader) {
        if Some(header.leader_epoch) > self.expired.epoch {
            self.expired.end = header.base_offset;
        } else if let Some(id) = header.producer_id {
            self.remove_unless_open(id);
            self.undecided.settle_below(self.end);
        }
    }

    /// Removes some expired producers with ids of at least `from`, and returns the id at which to continue.
    ///
    /// A snapshot has no offset for a producer whose epoch has only a marker. Such a producer also expires if the
    /// marker's timestamp, which a broker has set, is at most `idle_since_ms`.
    pub(crate) fn remove_expired(
        &mut self,
        from: ProducerId,
        log_end: Offset,
        idle_since_ms: i64,
    ) -> Option<ProducerId> {
        let loaded_below = *self.loaded_below.get_or_insert(log_end);
        let mut rest = self.producers.range(from..);
        let expired = rest.by_ref().take(STEP).filter(|(_, producer)| {
            let last_data = producer.entry.batches.last().map(|batch| batch.last_offset);
            match last_data.max(producer.last_marker) {
                Some(last) => last < self.expired.end,
                None => {
                    loaded_below <= self.expired.end
                        || (0..=idle_since_ms).contains(&producer.entry.marker_timestamp)
                }
            }
        });
        let expired: Vec<_> = expired.map(|(&id, _)| id).collect();
        let next = rest.next().map(|(&id, _)| id);
        for id in expired {
            self.remove_unless_open(id);
        }
        next
    }

    fn remove_unless_open(&mut self, id: ProducerId) {
        if self
            .get(id)
            .is_some_and(|entry| entry.transaction_start.is_none())
            && let Some(producer) = self.producers.remove(&id)
        {
            self.expired_marker = self.expired_marker.max(producer.last_marker);
        }
    }
}
