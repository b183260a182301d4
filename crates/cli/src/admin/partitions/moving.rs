//! What a partition's description means while its replica list holds both the old and the new brokers of a reassignment.

use protocol::grpc::v1::PartitionDescription;

/// The replicas that the partition has once its reassignment is complete. Their number is its replication factor.
pub(crate) fn target(partition: &PartitionDescription) -> Vec<i32> {
    let replicas = partition.replicas.iter().copied();
    replicas
        .filter(|id| !partition.removing_replicas.contains(id))
        .collect()
}

/// Whether a replica is out of sync, other than one that is being added.
pub(crate) fn is_under_replicated(partition: &PartitionDescription) -> bool {
    let mut replicas = partition.replicas.iter();
    replicas.any(|id| !partition.isr.contains(id) && !partition.adding_replicas.contains(id))
}
