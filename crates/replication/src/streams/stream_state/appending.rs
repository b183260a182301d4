//! The log operations that a follower's stream has started, and the credit that they hold.

use std::time::Duration;

use protocol::TopicPartition;

use super::PartitionMap;
use crate::MonotonicTime;

/// After this long without a finished operation, a partition's appends give their credit back, so that a disk that hangs
/// does not stop the stream's other partitions. The bound of the log directory then limits their memory.
const STALL_TIME: Duration = Duration::from_millis(250);

#[derive(Clone, Copy, Debug, Default)]
struct PartitionOperations {
    count: u32,
    bytes: u64,
    /// The part of `bytes` that holds no credit.
    stalled_bytes: u64,
    /// Whether none has finished since the last check for stalls.
    is_old: bool,
}

/// The operations in flight. One can outlive a restart of its partition's replication, and the partition's assignment to
/// the stream.
#[derive(Debug, Default)]
pub(super) struct OperationsInFlight {
    partitions: PartitionMap<PartitionOperations>,
    held_credit: u64,
    checked_at: Option<MonotonicTime>,
}

impl OperationsInFlight {
    pub(super) fn contains(&self, partition: TopicPartition) -> bool {
        self.partitions.contains_key(&partition)
    }

    /// The size of the appends that count against the stream's window.
    pub(super) fn held_credit(&self) -> u64 {
        self.held_credit
    }

    pub(super) fn begin(&mut self, partition: TopicPartition, bytes: u64) {
        let operations = self.partitions.entry(partition).or_default();
        operations.count += 1;
        operations.bytes += bytes;
        self.held_credit += bytes;
    }

    /// Counts an operation as finished, and returns whether it was the partition's last one.
    pub(super) fn end(&mut self, partition: TopicPartition, bytes: u64) -> bool {
        let Some(operations) = self.partitions.get_mut(&partition) else {
            return false;
        };
        let stalled = operations.stalled_bytes.min(bytes);
        self.held_credit -= bytes - stalled;
        *operations = PartitionOperations {
            count: operations.count - 1,
            bytes: operations.bytes - bytes,
            stalled_bytes: operations.stalled_bytes - stalled,
            is_old: false,
        };
        operations.count == 0 && self.partitions.remove(&partition).is_some()
    }

    /// When [`Self::release_stalled`] is due.
    pub(super) fn next_check(&self) -> Option<MonotonicTime> {
        let checked_at = self.checked_at.filter(|_| self.held_credit > 0);
        checked_at.map(|at| at.after(STALL_TIME))
    }

    pub(super) fn release_stalled(&mut self, now: MonotonicTime) {
        if self.checked_at.is_some_and(|at| now < at.after(STALL_TIME)) {
            return;
        }
        self.checked_at = Some(now);
        for operations in self.partitions.values_mut() {
            if std::mem::replace(&mut operations.is_old, true) {
                self.held_credit -= operations.bytes - operations.stalled_bytes;
                operations.stalled_bytes = operations.bytes;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use protocol::{PartitionIndex, TopicId};

    use super::*;

    #[test]
    fn only_a_partition_whose_appends_do_not_finish_gives_its_credit_back() {
        let [hung, busy] = [0, 1].map(|index| TopicPartition::new(TopicId::random(), PartitionIndex(index)));
        let mut operations = OperationsInFlight::default();
        for (partition, bytes) in [(hung, 1000), (busy, 20), (busy, 3)] {
            operations.begin(partition, bytes);
        }
        operations.release_stalled(MonotonicTime(0));
        assert!(!operations.end(busy, 20));
        assert_eq!(operations.held_credit(), 1003);
        operations.release_stalled(operations.next_check().expect("appends are in flight"));
        assert_eq!(operations.held_credit(), 3);
        assert!(operations.end(hung, 1000) && operations.end(busy, 3));
        assert_eq!((operations.held_credit(), operations.next_check()), (0, None));
    }
}
