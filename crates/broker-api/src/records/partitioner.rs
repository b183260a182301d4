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
        let turn = self.turn.fetch_add(1, Ordering::Relaxed);
        let led: Vec<PartitionIndex> = topic
            .partitions
            .iter()
            .filter(|(_, partition)| partition.leader.is_some())
            .map(|(index, _)| *index)
            .collect();
        if led.is_empty() {
            return PartitionIndex((turn % topic.partitions.len().max(1) as u32) as i32);
        }
        led[turn as usize % led.len()]
    }
}
