//! What the metadata knows about the completeness of a partition's leaders.

use std::sync::Arc;

use protocol::grpc::v1;
use protocol::{BrokerId, LeaderEpoch, Offset, TopicPartition};

use crate::ClusterImage;

/// The state from which followers decide whether they may truncate, and the controller whether it may elect.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ElectionState {
    /// The leader epoch of the last election that accepted a loss. Records of earlier epochs may be truncated.
    pub unclean_epoch: Option<LeaderEpoch>,
    /// The replicas whose logs were compared for the current leader's election. They do not refuse that leader.
    pub compared: Vec<BrokerId>,
    /// Whether the partition has no leader until the controller has compared the replicas' logs.
    pub is_comparing: bool,
    /// Whether each compared replica lacks committed records that another has.
    pub has_conflict: bool,
    /// The last leader of a partition that has none.
    pub last_leader: Option<BrokerId>,
    /// The replicas that have lost records. One that is elected for lack of a better copy stays until it restarts.
    pub incomplete: Vec<BrokerId>,
    /// The leader epoch and the offset of a DeleteRecords request that some replica may have missed.
    pub deletion: Option<(LeaderEpoch, Offset)>,
}

impl ElectionState {
    /// Converts the state for a partition's record.
    pub fn to_record(&self) -> v1::ElectionState {
        v1::ElectionState {
            unclean_epoch: self.unclean_epoch.map(LeaderEpoch::get),
            compared: self.compared.iter().map(|id| id.get()).collect(),
            is_comparing: self.is_comparing,
            has_conflict: self.has_conflict,
            last_leader: self.last_leader.map(BrokerId::get),
            incomplete: self.incomplete.iter().map(|id| id.get()).collect(),
            deletion: self.deletion.map(|(epoch, offset)| v1::RecordDeletion {
                leader_epoch: epoch.get(),
                offset: offset.get(),
            }),
            ..v1::ElectionState::default()
        }
    }

    fn from_record(record: &v1::ElectionState) -> Self {
        Self {
            unclean_epoch: record.unclean_epoch.map(LeaderEpoch),
            compared: record.compared.iter().copied().map(BrokerId).collect(),
            is_comparing: record.is_comparing,
            has_conflict: record.has_conflict,
            last_leader: record.last_leader.map(BrokerId),
            incomplete: record.incomplete.iter().copied().map(BrokerId).collect(),
            deletion: record
                .deletion
                .map(|deletion| (LeaderEpoch(deletion.leader_epoch), Offset(deletion.offset))),
        }
    }
}

impl ClusterImage {
    /// Returns the partition's election state, which is empty for most partitions.
    pub fn election(&self, tp: TopicPartition) -> ElectionState {
        self.elections
            .get(&tp)
            .map_or_default(|state| ElectionState::clone(state))
    }

    pub(crate) fn set_election(&mut self, tp: TopicPartition, record: &v1::ElectionState) {
        let state = ElectionState::from_record(record);
        if state == ElectionState::default() {
            self.elections.remove(&tp);
        } else {
            self.elections.insert(tp, Arc::new(state));
        }
    }

    /// Assumes an unclean election in the current leader epoch of the partitions whose earlier elections are unknown.
    pub(crate) fn assume_unclean_elections(
        &mut self,
        is_unknown: impl Fn(&crate::PartitionRegistration) -> bool,
    ) {
        for topic in self.topics.values() {
            for (&index, partition) in topic
                .partitions
                .iter()
                .filter(|(_, partition)| is_unknown(partition))
            {
                let state = self
                    .elections
                    .entry(TopicPartition::new(topic.id, index))
                    .or_default();
                Arc::make_mut(state).unclean_epoch = Some(partition.leader_epoch);
            }
        }
    }
}
