//! Counts of all partitions, offline partitions and partitions not led by their preferred leader. The controller reads
//! them every second, so they are maintained incrementally: counting a million partitions would stall its event loop.

use crate::PartitionRegistration;

/// The numbers of partitions in a metadata image: in total, without a leader, and not led by their preferred leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaderCounts {
    /// The number of partitions.
    pub partitions: usize,
    /// The number of partitions without a leader.
    pub offline: usize,
    /// The number of partitions whose leader is not the preferred leader, including offline ones.
    pub not_preferred: usize,
}

impl LeaderCounts {
    fn of(partition: &PartitionRegistration) -> Self {
        Self {
            partitions: 1,
            offline: usize::from(partition.leader.is_none()),
            not_preferred: usize::from(partition.leader != partition.preferred_leader()),
        }
    }

    pub(crate) fn add(&mut self, partition: &PartitionRegistration) {
        let one = Self::of(partition);
        self.partitions += one.partitions;
        self.offline += one.offline;
        self.not_preferred += one.not_preferred;
    }

    /// Subtracts a partition from the counts, reversing [`Self::add`].
    pub(crate) fn remove(&mut self, partition: &PartitionRegistration) {
        let one = Self::of(partition);
        self.partitions = self.partitions.saturating_sub(one.partitions);
        self.offline = self.offline.saturating_sub(one.offline);
        self.not_preferred = self.not_preferred.saturating_sub(one.not_preferred);
    }
}
