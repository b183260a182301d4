//! Replica counts per broker and log directory. Placement needs them for every new topic, so they are maintained
//! incrementally.

use imbl::OrdMap;
use protocol::{BrokerId, DirectoryId};

use crate::PartitionRegistration;

/// The number of replicas in each log directory, and the number of partitions for which each broker is the preferred
/// leader. A broker's total replica count is the size of its entry in
/// [`ClusterImage::partitions_by_broker`](crate::ClusterImage::partitions_by_broker).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicaCounts {
    preferred: OrdMap<BrokerId, usize>,
    directories: OrdMap<DirectoryId, usize>,
}

impl ReplicaCounts {
    /// The number of partitions whose preferred leader is `broker`.
    pub fn preferred_leader_of(&self, broker: BrokerId) -> usize {
        self.preferred.get(&broker).copied().unwrap_or(0)
    }

    /// The number of replicas in `directory`.
    pub fn in_directory(&self, directory: DirectoryId) -> usize {
        self.directories.get(&directory).copied().unwrap_or(0)
    }

    pub(crate) fn add(&mut self, partition: &PartitionRegistration) {
        if let Some(preferred) = partition.preferred_leader() {
            *self.preferred.entry(preferred).or_default() += 1;
        }
        for &directory in &partition.directories {
            *self.directories.entry(directory).or_default() += 1;
        }
    }

    /// Subtracts a partition's replicas from the counts, reversing [`Self::add`].
    pub(crate) fn remove(&mut self, partition: &PartitionRegistration) {
        if let Some(preferred) = partition.preferred_leader() {
            decrement_or_remove(&mut self.preferred, preferred);
        }
        for &directory in &partition.directories {
            decrement_or_remove(&mut self.directories, directory);
        }
    }
}

/// Decrements a count and removes it at zero, so that equal images have equal counts.
fn decrement_or_remove<K: Ord + Copy>(counts: &mut OrdMap<K, usize>, key: K) {
    match counts.get_mut(&key) {
        Some(count) if *count > 1 => *count -= 1,
        _ => drop(counts.remove(&key)),
    }
}
