//! Assigns records to partitions the way Kafka's clients do.

use std::sync::atomic::{AtomicU32, Ordering};

use metadata::Topic;
use protocol::grpc::v1::KeyHash;
use protocol::{PartitionIndex, key_hash};

/// Chooses partitions for records that do not specify one.
#[derive(Debug, Default)]
pub(super) struct Partitioner {
    /// The round-robin counter for keyless records.
    turn: AtomicU32,
}

impl Partitioner {
    /// The partition of every record with this key.
    pub(super) fn of_key(topic: &Topic, key: &[u8]) -> PartitionIndex {
        key_hash::partition(KeyHash::Murmur2, key, topic.partitions.len())
    }

    /// The partition for all keyless records of one request. It rotates over the partitions that have a leader, or over
    /// all partitions if none has one.
    pub(super) fn next(&self, topic: &Topic) -> PartitionIndex {
        let count = topic.partitions.len().max(1) as u32;
        let take_turn = || PartitionIndex((self.turn.fetch_add(1, Ordering::Relaxed) % count) as i32);
        let is_led = |index: &PartitionIndex| {
            topic
                .partitions
                .get(index)
                .is_some_and(|state| state.leader.is_some())
        };
        // Other requests take turns meanwhile, so the turns may miss the only partition with a leader.
        let mut candidates = (0..count)
            .map(|_| take_turn())
            .chain(topic.partitions.keys().copied());
        candidates.find(is_led).unwrap_or_else(take_turn)
    }
}
