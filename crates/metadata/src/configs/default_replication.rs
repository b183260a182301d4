//! The replication factor of topics for which nobody has chosen one.
//!
//! Such a topic gets three replicas, or one on each broker if there are fewer. A factor is passed over if the topic would
//! need all of its replicas for `min.insync.replicas`, because every restart would then stop its writes. The partitions
//! record that the cluster chose the factor, so that it can follow the number of brokers later.

use protocol::grpc::v1::{FactorOrigin, MoveReason};
use protocol::{TopicName, TopicPartition};

use super::policies::{PolicyCheck, TopicShape, TopicState};
use super::resolve::{NodeDefaults, is_node_key_set, node_setting};
use super::topic_settings::default_min_insync_replicas;
use super::{SCHEMAS_TOPIC, audit_topic, node_keys};
use crate::internal_replication::is_operators_choice;
use crate::{ClusterImage, Topic};

/// The number of replicas that the default aims for.
pub const DEFAULT_REPLICAS: usize = 3;

/// `default.replication.factor`, if somebody has set it.
pub fn configured_factor(image: &ClusterImage, node: &NodeDefaults) -> Option<usize> {
    let key = node_keys::DEFAULT_REPLICATION_FACTOR;
    is_node_key_set(image, node, key.name).then(|| node_setting(image, node, key).unsigned_abs() as usize)
}

/// The factor that the cluster chooses for a topic if `brokers` can hold its replicas, of which `live` are up. `image`
/// must have the topic's settings. It never exceeds a `default.replication.factor` that was set after the topic's creation.
pub fn default_factor(
    image: &ClusterImage,
    node: &NodeDefaults,
    topic: &TopicName,
    brokers: usize,
    live: usize,
) -> usize {
    let min_isr = |factor| default_min_insync_replicas(image, topic, factor);
    let wanted = DEFAULT_REPLICAS.max(min_isr(brokers) + 1);
    let highest = configured_factor(image, node)
        .unwrap_or(wanted)
        .min(wanted)
        .min(brokers);
    let is_suitable = |&factor: &usize| {
        min_isr(factor) < factor && min_isr(factor) <= live && policies_allow(image, node, topic, 1, factor)
    };
    (2..=highest).rev().find(is_suitable).unwrap_or(1)
}

/// Whether the topic policies accept this change of a topic's replication factor.
pub fn policies_allow(
    image: &ClusterImage,
    node: &NodeDefaults,
    topic: &TopicName,
    from: usize,
    to: usize,
) -> bool {
    let [before, after] = [from, to].map(|factor| TopicState {
        image,
        shape: Some(TopicShape::uniform(1, factor)),
    });
    PolicyCheck::new(node).check(topic, &before, &after).is_ok()
}

/// Whether the default applies to a topic of this name. The cluster's own topics have factors of their own.
pub fn is_user_topic(name: &TopicName) -> bool {
    !name.is_internal() && ![SCHEMAS_TOPIC, audit_topic::NAME].contains(&name.as_str())
}

impl ClusterImage {
    /// The number of brokers that can get replicas, whether they are up or down.
    pub fn brokers_for_replicas(&self) -> usize {
        self.brokers.keys().filter(|&&id| self.takes_replicas(id)).count()
    }

    /// Who chose the partition's replication factor. It is unspecified if the release that created the topic did not record it.
    pub fn partition_factor_origin(&self, tp: TopicPartition) -> FactorOrigin {
        match (self.topics.get(&tp.topic_id), self.assignment_origins.get(&tp)) {
            (Some(topic), _) if !is_user_topic(&topic.name) => self.factor_origin(topic),
            (_, Some(origin)) if is_operators_choice(origin) => FactorOrigin::Operator,
            (_, origin) => origin.map_or(FactorOrigin::Unspecified, |origin| origin.factor),
        }
    }

    /// Whether the partition belongs to a user's topic, and nobody has chosen its factor or its replicas.
    pub fn has_default_factor(&self, tp: TopicPartition) -> bool {
        let topic = self.topics.get(&tp.topic_id);
        topic.is_some_and(|topic| is_user_topic(&topic.name))
            && self.partition_factor_origin(tp) == FactorOrigin::Cluster
    }

    /// Whether [`ClusterImage::has_default_factor`] holds for all partitions. Only such a topic grows.
    pub fn follows_default_factor(&self, topic: &Topic) -> bool {
        let mut indexes = topic.partitions.keys();
        indexes.all(|&index| self.has_default_factor(TopicPartition::new(topic.id, index)))
    }

    /// Whether the cluster is adding replicas to the partition to reach the default factor. No restart waits for that.
    pub fn is_growing_to_default(&self, tp: TopicPartition) -> bool {
        let origin = self.assignment_origins.get(&tp);
        self.reassigned.contains(&tp)
            && origin.is_some_and(|origin| origin.reason == MoveReason::ReplicationFactor)
            && self.has_default_factor(tp)
    }
}
