//! The replication factors of the topics that the cluster creates for itself, and who chose them.
//!
//! Such a topic gets fewer replicas than configured if too few brokers are registered at its first use. The controller raises
//! it later, unless an operator has chosen its factor or replicas.

use protocol::grpc::v1::{FactorOrigin, MoveReason};
use protocol::{CONSUMER_OFFSETS, TRANSACTION_STATE, TopicPartition};

use crate::configs::{
    NodeDefaults, SCHEMAS_TOPIC, audit_topic, is_registry_topic, node_keys, node_setting, topic_keys,
};
use crate::{AssignmentOrigin, ClusterImage, ConfigResource, Topic};

/// The replication factors in a broker's configuration. Zero means unknown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct InternalTopicFactors {
    /// `offsets.topic.replication.factor`, which also applies to `_schemas`.
    pub offsets: u32,
    /// `transaction.state.log.replication.factor`.
    pub transactions: u32,
}

impl InternalTopicFactors {
    /// The values in a broker's static configuration, or their defaults.
    pub fn of_broker(node: &NodeDefaults) -> Self {
        let image = ClusterImage::default();
        Self {
            offsets: node_setting(&image, node, node_keys::OFFSETS_TOPIC_REPLICATION_FACTOR).unsigned_abs(),
            transactions: node_setting(&image, node, node_keys::TRANSACTION_STATE_LOG_REPLICATION_FACTOR)
                .unsigned_abs(),
        }
    }
}

impl ClusterImage {
    /// The existing topics of the kinds that the cluster creates for itself, each with its configured replication factor.
    pub fn internal_topic_factors(&self, factors: InternalTopicFactors) -> Vec<(&Topic, usize)> {
        let named = [
            (CONSUMER_OFFSETS, factors.offsets),
            (TRANSACTION_STATE, factors.transactions),
            (SCHEMAS_TOPIC, factors.offsets),
        ];
        let named = named
            .into_iter()
            .filter_map(|(name, factor)| Some((&**self.topic(name)?, factor as usize)));
        let audit = audit_topic::find(self).map(|topic| (topic, audit_topic::REPLICAS));
        named.chain(audit).collect()
    }

    /// Who chose the replication factor of one of the cluster's own topics. It is unspecified for all other topics, and if the
    /// metadata does not show it.
    ///
    /// A partition that has never moved shows it by its reason. Every automatic move overwrites that reason, and therefore
    /// records this function's result. Releases before 0.6.0 did not. But they changed a factor only at an operator's
    /// request, so one partition that they left alone speaks for all that have as many replicas.
    pub fn factor_origin(&self, topic: &Topic) -> FactorOrigin {
        if topic.name.as_str() == SCHEMAS_TOPIC {
            if !is_registry_topic(self, &topic.name) {
                return FactorOrigin::Operator;
            }
        } else if !self.is_internal(topic) {
            return FactorOrigin::Unspecified;
        }
        let mut is_recorded = false;
        let (mut created_count, mut unknown_counts) = (None, Vec::new());
        for (&index, partition) in &topic.partitions {
            let count = partition.target().len();
            match self.assignment_origins.get(&TopicPartition::new(topic.id, index)) {
                Some(origin) if is_operators_choice(origin) => return FactorOrigin::Operator,
                Some(origin) if origin.factor == FactorOrigin::Cluster => is_recorded = true,
                Some(origin) if origin.reason == MoveReason::Created => created_count = Some(count),
                _ => unknown_counts.push(count),
            }
        }
        let is_as_created = created_count.is_some_and(|created| unknown_counts.iter().all(|&n| n == created));
        if is_recorded || (is_as_created && self.has_settings_of_own_creation(topic)) {
            FactorOrigin::Cluster
        } else {
            FactorOrigin::Unspecified
        }
    }

    /// What the partitions of a new topic record. A topic that the cluster did not create for itself keeps its factor, even if
    /// the schema registry adopts it later.
    pub fn factor_origin_at_creation(&self, topic: &Topic) -> FactorOrigin {
        let is_foreign = if topic.name.as_str() == SCHEMAS_TOPIC {
            !is_registry_topic(self, &topic.name)
        } else {
            topic.name.is_internal() && !self.has_settings_of_own_creation(topic)
        };
        if is_foreign {
            FactorOrigin::Operator
        } else {
            FactorOrigin::Unspecified
        }
    }

    /// Whether the topic has the overrides with which the cluster creates it. A user or another schema registry may have
    /// created it first, with a factor of their choice.
    fn has_settings_of_own_creation(&self, topic: &Topic) -> bool {
        let resource = ConfigResource::Topic(topic.name.clone());
        let has = |key| self.config(&resource, key).is_some();
        if topic.name.is_internal() {
            has(topic_keys::SEGMENT_BYTES.name) && has(topic_keys::COMPRESSION_TYPE.name)
        } else {
            has(topic_keys::UNCLEAN_LEADER_ELECTION_ENABLE.name)
        }
    }
}

pub(crate) fn is_operators_choice(origin: &AssignmentOrigin) -> bool {
    !origin.pinned.is_empty()
        || match origin.factor {
            FactorOrigin::Operator => true,
            FactorOrigin::Cluster => false,
            FactorOrigin::Unspecified => origin.reason == MoveReason::Operator,
        }
}
