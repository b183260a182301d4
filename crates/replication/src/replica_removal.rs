//! The only place that decides whether a broker may remove its copy of a partition.
//!
//! It depends only on the current image and on the copy, and not on how the broker came to see that image. Absence from
//! the metadata is never enough: the metadata may lag, or may have lost entries in a recovery.

use metadata::ClusterImage;
use protocol::{BrokerId, LeaderEpoch, TopicPartition};

/// A copy of a partition on a broker's disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LocalReplicaCopy {
    /// The partition.
    pub(crate) partition: TopicPartition,
    /// Whether this broker was assigned this copy earlier in the history of the current metadata log. If it was not,
    /// the other replicas may never have seen the copy's records, however well they are in sync with each other.
    pub(crate) was_assigned: bool,
    /// The leader epoch of the copy's last record.
    pub(crate) last_epoch: Option<LeaderEpoch>,
}

/// Whether a broker keeps or deletes a replica that is no longer assigned to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReplicaRemovalDecision {
    /// The metadata assigns the partition to this broker.
    Assigned,
    /// The copy is not used, but is renamed and kept on disk in case it holds the only copy of some records.
    KeepAsStray,
    /// The topic was deleted: remove the copy.
    TopicDeleted,
    /// The partition was reassigned and is fully replicated on other brokers: remove the copy.
    ReplicatedElsewhere,
}

impl ReplicaRemovalDecision {
    /// Whether the copy is removed.
    pub(crate) fn removes(self) -> bool {
        matches!(self, Self::TopicDeleted | Self::ReplicatedElsewhere)
    }
}

/// Whether a copy of a partition, whose last record has `last_epoch`, predates a forced restart of the partition with
/// an empty log in leader epoch `reset` (see [`ClusterImage::log_resets`]). No current replica has the copy's records,
/// so it must not be deleted. It must not be used as a replica either, because that would truncate it.
pub(crate) fn is_superseded(reset: Option<LeaderEpoch>, last_epoch: Option<LeaderEpoch>) -> bool {
    last_epoch.is_some() && last_epoch < reset
}

/// Decides whether `broker` uses its local `copy` of a partition, keeps it as a stray, or removes it.
pub(crate) fn decide_copy(
    image: &ClusterImage,
    broker: BrokerId,
    copy: LocalReplicaCopy,
) -> ReplicaRemovalDecision {
    if image.is_topic_deleted(copy.partition.topic_id) {
        return ReplicaRemovalDecision::TopicDeleted;
    }
    let Some(record) = image.partition(copy.partition) else {
        return ReplicaRemovalDecision::KeepAsStray;
    };
    if is_superseded(image.log_resets.get(&copy.partition).copied(), copy.last_epoch) {
        return ReplicaRemovalDecision::KeepAsStray;
    }
    if record.replicas.contains(&broker) {
        return ReplicaRemovalDecision::Assigned;
    }
    let fully_replicated =
        record.leader.is_some() && record.replicas.iter().all(|id| record.isr.contains(id));
    if copy.was_assigned && fully_replicated && copy.last_epoch <= Some(record.leader_epoch) {
        ReplicaRemovalDecision::ReplicatedElsewhere
    } else {
        ReplicaRemovalDecision::KeepAsStray
    }
}

#[cfg(test)]
mod tests {
    use metadata::{PartitionRegistration, records};
    use protocol::grpc::v1::RemoveTopicRecord;
    use protocol::grpc::v1::metadata_record::Record;
    use protocol::{DirectoryId, PartitionEpoch, PartitionIndex, TopicId};

    use super::*;

    const ME: BrokerId = BrokerId(1);

    fn image(tp: TopicPartition, replicas: &[i32], isr: &[i32]) -> ClusterImage {
        let ids = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect();
        let partition = PartitionRegistration {
            replicas: ids(replicas),
            directories: vec![DirectoryId::ZERO; replicas.len()],
            isr: ids(isr),
            elr: Vec::new(),
            leader: isr.first().copied().map(BrokerId),
            leader_epoch: LeaderEpoch(7),
            partition_epoch: PartitionEpoch(9),
            adding: Vec::new(),
            removing: Vec::new(),
        };
        let made = [
            records::topic_record(tp.topic_id, &"t".parse().expect("a name")),
            records::partition_record(tp, &partition),
        ];
        ClusterImage::default().speculate(&made).expect("fits")
    }

    fn copy() -> LocalReplicaCopy {
        LocalReplicaCopy {
            partition: TopicPartition::new(TopicId::random(), PartitionIndex(0)),
            was_assigned: true,
            last_epoch: Some(LeaderEpoch(7)),
        }
    }

    #[test]
    fn a_missing_topic_is_kept_and_a_deleted_one_is_removed() {
        let copy = copy();
        let decide = |image: &ClusterImage| decide_copy(image, ME, copy);
        assert_eq!(
            decide(&ClusterImage::default()),
            ReplicaRemovalDecision::KeepAsStray
        );
        let known = image(copy.partition, &[1], &[1]);
        assert_eq!(decide(&known), ReplicaRemovalDecision::Assigned);
        let removal = records::record(Record::RemoveTopic(RemoveTopicRecord {
            topic_id: copy.partition.topic_id.to_vec().into(),
        }));
        let deleted = known.speculate(&[removal]).expect("fits");
        assert_eq!(decide(&deleted), ReplicaRemovalDecision::TopicDeleted);
    }

    #[test]
    fn a_moved_copy_is_removed_only_when_its_successors_are_all_in_sync() {
        let copy = copy();
        let removes = |copy: LocalReplicaCopy, replicas, isr| {
            decide_copy(&image(copy.partition, replicas, isr), ME, copy).removes()
        };
        assert!(removes(copy, &[2, 3], &[2, 3]));
        assert!(!removes(copy, &[2, 3], &[2]));
        assert!(!removes(copy, &[2], &[]));
        let forgotten_move = LocalReplicaCopy {
            was_assigned: false,
            ..copy
        };
        assert!(!removes(forgotten_move, &[2, 3], &[2, 3]));
        let newer_than_the_metadata = LocalReplicaCopy {
            last_epoch: Some(LeaderEpoch(8)),
            ..copy
        };
        assert!(!removes(newer_than_the_metadata, &[2, 3], &[2, 3]));
    }
}
