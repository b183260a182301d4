//! The facts that the check reads from the two clusters.

use std::collections::{BTreeMap, BTreeSet};

use kafka_client::{
    AclListing, ActiveProducer, BrokerError, ClientError, ClusterMetadata, ConfigEntry, GroupListing,
    LogDirUsage, NamedPartition, PartitionMetadata, QuotaEntry, ResultsByKey, ScramUser, TransactionListing,
};
use protocol::{BrokerId, TopicName};

/// The result of one read.
pub(super) type Observed<T> = Result<T, ClientError>;

/// What a reachable broker reported about itself.
#[derive(Clone, Debug)]
pub(super) struct BrokerObservation {
    pub(super) configs: Observed<Vec<ConfigEntry>>,
    pub(super) directories: Observed<Vec<LogDirUsage>>,
}

/// The configuration of the selected topics.
#[derive(Clone, Debug, Default)]
pub(super) struct TopicConfigObservation {
    /// Topics with equal configuration share an entry, which keeps large clusters cheap.
    pub(super) topics_by_config: BTreeMap<Vec<ConfigEntry>, Vec<TopicName>>,
    pub(super) failures: BTreeMap<TopicName, BrokerError>,
}

/// The state of the cluster that is to be moved.
#[derive(Clone, Debug)]
pub struct SourceObservation {
    /// The time of the observation, in milliseconds since 1970.
    pub(super) now_ms: i64,
    /// The brokers, and the selected topics that are not internal.
    pub(super) metadata: ClusterMetadata,
    /// Selected topics that have replicas on disk but are absent from the metadata.
    pub(super) hidden_topics: BTreeSet<TopicName>,
    /// Partitions of internal topics that have no leader.
    pub(super) offline_internal_partitions: Vec<NamedPartition>,
    pub(super) brokers: BTreeMap<BrokerId, Observed<BrokerObservation>>,
    pub(super) topic_configs: Observed<TopicConfigObservation>,
    /// The format version of the oldest batch of each sampled partition, or `None` if it has no batch.
    pub(super) oldest_formats: Observed<ResultsByKey<NamedPartition, Option<i8>>>,
    /// The producers of each partition whose last stable offset is below its high watermark.
    pub(super) unstable_partitions: Observed<ResultsByKey<NamedPartition, Vec<ActiveProducer>>>,
    pub(super) transactions: Observed<Vec<TransactionListing>>,
    pub(super) groups: Observed<Vec<GroupListing>>,
    /// The number of members of each classic or consumer group.
    pub(super) group_members: Observed<ResultsByKey<String, usize>>,
    /// The groups whose offsets cannot be read.
    pub(super) unreadable_offsets: Observed<BTreeMap<String, BrokerError>>,
    pub(super) acls: Observed<AclListing>,
    pub(super) quotas: Observed<Vec<QuotaEntry>>,
    pub(super) scram_users: Observed<Vec<ScramUser>>,
}

/// The state of the Ottla cluster that is to receive the data.
#[derive(Clone, Debug)]
pub struct TargetObservation {
    pub(super) metadata: ClusterMetadata,
    pub(super) brokers: BTreeMap<BrokerId, Observed<BrokerObservation>>,
    pub(super) groups: Observed<Vec<GroupListing>>,
    pub(super) has_authorizer: Observed<bool>,
    pub(super) scram_users: Observed<Vec<ScramUser>>,
}

/// Iterates over all partitions whose topic could be described.
pub(super) fn partitions_of(
    metadata: &ClusterMetadata,
) -> impl Iterator<Item = (NamedPartition, &PartitionMetadata)> {
    let topics = metadata
        .topics
        .iter()
        .filter_map(|(name, topic)| Some((name, topic.as_ref().ok()?)));
    topics.flat_map(|(name, topic)| {
        (0..)
            .zip(&topic.partitions)
            .map(|(index, each)| (NamedPartition::new(name, index), each))
    })
}

/// Iterates over the configurations that could be read.
pub(super) fn broker_configs(
    brokers: &BTreeMap<BrokerId, Observed<BrokerObservation>>,
) -> impl Iterator<Item = (BrokerId, &[ConfigEntry])> {
    brokers
        .iter()
        .filter_map(|(id, broker)| Some((*id, broker.as_ref().ok()?.configs.as_deref().ok()?)))
}

impl SourceObservation {
    pub(super) fn partitions(&self) -> impl Iterator<Item = (NamedPartition, &PartitionMetadata)> {
        partitions_of(&self.metadata)
    }

    /// Iterates over the distinct topic configurations, each with its topics.
    pub(super) fn configurations(&self) -> impl Iterator<Item = (&Vec<ConfigEntry>, &Vec<TopicName>)> {
        self.topic_configs
            .iter()
            .flat_map(|configs| &configs.topics_by_config)
    }
}
