//! Raises the replication factor of internal topics that were created while too few brokers were registered.
//!
//! A topic is raised only once its full factor can be placed. A step in between would cost availability: with two replicas,
//! `__transaction_state` needs both of them for every write. While replicas are being added, `min.insync.replicas` is still
//! capped at the old factor, so writes continue.

use std::collections::BTreeMap;

use metadata::{ClusterImage, InternalTopicFactors};
use protocol::grpc::v1::FactorOrigin;
use protocol::{BrokerId, TopicPartition};

use super::{BalancingRound, ReplicaMoveReason, destinations};

/// The replication factors that the brokers reported when they opened their sessions. A dedicated controller's own file need
/// not have these keys.
#[derive(Debug, Default)]
pub(super) struct ConfiguredFactors(BTreeMap<BrokerId, InternalTopicFactors>);

impl ConfiguredFactors {
    pub(super) fn note(&mut self, broker: BrokerId, factors: InternalTopicFactors) {
        self.0.insert(broker, factors);
    }

    /// Whether the broker has opened a session with this controller.
    pub(super) fn has_reported(&self, broker: BrokerId) -> bool {
        self.0.contains_key(&broker)
    }

    /// If the brokers disagree, the highest value applies, so that the result does not depend on which of them started first.
    fn highest(&self, image: &ClusterImage) -> InternalTopicFactors {
        let registered = self.0.iter().filter(|(id, _)| image.brokers.contains_key(*id));
        registered.fold(InternalTopicFactors::default(), |highest, (_, own)| {
            InternalTopicFactors {
                offsets: highest.offsets.max(own.offsets),
                transactions: highest.transactions.max(own.transactions),
            }
        })
    }
}

/// Starts as many reassignments that add the missing replicas as the destination brokers have capacity for.
pub(super) fn raise(round: &mut BalancingRound<'_>, configured: &ConfiguredFactors) {
    let image = round.view.image;
    let is_usable = |id: &&BrokerId| !round.leaving.contains(id) && image.takes_replicas(**id);
    let brokers = image.brokers.keys().filter(is_usable).count();
    for (topic, factor) in image.internal_topic_factors(configured.highest(image)) {
        let partitions = topic.partitions.iter();
        let mut short = partitions
            .filter(|(_, partition)| partition.replicas.len() < factor)
            .peekable();
        if factor > brokers || short.peek().is_none() || image.factor_origin(topic) != FactorOrigin::Cluster {
            continue;
        }
        for (&index, partition) in short {
            let tp = TopicPartition::new(topic.id, index);
            let target = destinations::with_more_replicas(round, tp, partition, factor);
            if let Some(target) = target.filter(|target| target.len() == factor) {
                round.reassign(tp, &target, ReplicaMoveReason::ReplicationFactor);
            }
        }
    }
}
