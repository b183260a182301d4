//! Combines the brokers' reports about one link.

use std::collections::{BTreeSet, HashMap};

use metadata::ClusterImage;
use protocol::grpc::v1::{
    MirrorOpenTransaction, MirrorPartitionReport, MirrorSyncReport, RelayInspectMirrorReply,
};
use protocol::{PartitionIndex, ProducerId, TopicId, TopicPartition};

/// What the brokers know about a link.
#[derive(Clone, Debug, Default)]
pub struct LinkReports {
    /// The report of each partition's current leader. A partition whose leader did not report has no entry.
    pub partitions: HashMap<TopicPartition, MirrorPartitionReport>,
    /// The bytes that the brokers have copied since they started.
    pub copied_bytes: u64,
    /// The result of the last metadata sync, if there has been one.
    pub sync: Option<MirrorSyncReport>,
    /// The producers in the requested topics.
    pub producer_ids: BTreeSet<ProducerId>,
    /// Those of them that use transactions.
    pub transactional_producer_ids: BTreeSet<ProducerId>,
    /// The producers in topics that are not the link's, except for ids from this cluster's own range.
    pub other_producer_ids: BTreeSet<ProducerId>,
    /// The highest coordinator epoch in the requested topics' markers.
    pub coordinator_epoch: i32,
    /// The source's transactions that are open in the requested topics.
    pub open_transactions: Vec<MirrorOpenTransaction>,
}

impl LinkReports {
    /// Adds one broker's report. It ignores partitions for which the broker has an older leader epoch than `image`.
    pub fn add(&mut self, image: &ClusterImage, reply: RelayInspectMirrorReply) {
        for report in reply.partitions {
            let topic_id = TopicId::from_slice(&report.topic_id).unwrap_or_default();
            let tp = TopicPartition::new(topic_id, PartitionIndex(report.partition));
            let current = image.partition(tp).map(|partition| partition.leader_epoch.get());
            let known = self.partitions.get(&tp).map(|known| known.leader_epoch);
            if current.is_some() && Some(report.leader_epoch) >= current.max(known) {
                self.partitions.insert(tp, report);
            }
        }
        self.copied_bytes += reply.copied_bytes;
        self.sync = self.sync.take().or(reply.sync);
        let producers = reply.producers.unwrap_or_default();
        let ids = |ids: Vec<i64>| ids.into_iter().map(ProducerId);
        self.producer_ids.extend(ids(producers.producer_ids));
        self.transactional_producer_ids
            .extend(ids(producers.transactional_producer_ids));
        self.other_producer_ids.extend(ids(producers.other_producer_ids));
        self.coordinator_epoch = self.coordinator_epoch.max(producers.coordinator_epoch);
        self.open_transactions.extend(producers.open_transactions);
    }
}
