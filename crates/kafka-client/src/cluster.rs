//! Reads the brokers, topics, feature levels and log sizes of a cluster.

use std::{collections::BTreeMap, fmt};

use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::{self, ApiKey, DescribeLogDirsRequest, MetadataRequest, MetadataResponse};
use protocol::{BrokerId, ClusterId, ErrorCode, LeaderEpoch, PartitionIndex, TopicId, TopicName};
use transport::HostPort;

use super::{BrokerError, ClientError, KafkaClient, MalformedResponse, ResultsByKey, wire};
use super::{connection::api_versions_request, pool::CallOptions};

/// A partition identified by its topic's name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NamedPartition {
    /// The topic's name.
    pub topic: TopicName,
    /// The partition's index.
    pub partition: PartitionIndex,
}

impl NamedPartition {
    /// Names one partition of a topic.
    pub fn new(topic: &TopicName, partition: i32) -> Self {
        Self {
            topic: topic.clone(),
            partition: PartitionIndex(partition),
        }
    }
}

impl fmt::Display for NamedPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

/// A cluster's live brokers and its topics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterMetadata {
    /// The cluster id.
    pub cluster_id: ClusterId,
    /// The advertised address of each live broker.
    pub brokers: BTreeMap<BrokerId, HostPort>,
    /// The topics. A listing of all topics silently omits those that the principal may not describe.
    pub topics: ResultsByKey<TopicName, TopicMetadata>,
}

/// A topic's id and partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicMetadata {
    /// The topic id. It is zero on a ZooKeeper cluster whose inter-broker protocol is older than 2.8.
    pub id: TopicId,
    /// Whether the cluster stores its own state in this topic.
    pub is_internal: bool,
    /// The partitions, by index.
    pub partitions: Vec<PartitionMetadata>,
}

/// A partition's leader and replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionMetadata {
    /// The leader, unless the partition is offline.
    pub leader: Option<BrokerId>,
    /// The leader epoch.
    pub leader_epoch: Option<LeaderEpoch>,
    /// The assigned replicas.
    pub replicas: Vec<BrokerId>,
    /// The in-sync replicas.
    pub isr: Vec<BrokerId>,
}

/// The contents and free space of a broker's log directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogDirUsage {
    /// The directory's path on the broker.
    pub path: String,
    /// The free space of its file system. Kafka reports it from version 3.3.
    pub usable_bytes: Option<u64>,
    /// The size of each replica in bytes.
    pub replicas: Vec<(NamedPartition, u64)>,
}

pub(super) fn metadata_request(topics: Option<&[TopicName]>) -> MetadataRequest {
    let topic = |name: &TopicName| MetadataRequestTopic::default().with_name(Some(wire(name.as_str())));
    MetadataRequest::default()
        .with_allow_auto_topic_creation(false)
        .with_topics(topics.map(|topics| topics.iter().map(topic).collect()))
}

/// Validates a topic name from a response.
pub(super) fn topic_name(name: &str) -> Result<TopicName, MalformedResponse> {
    TopicName::new(name).map_err(MalformedResponse::content)
}

/// Groups sorted partitions by topic, as requests list them.
pub(super) fn by_topic(
    partitions: &[NamedPartition],
) -> impl Iterator<Item = (messages::TopicName, impl Iterator<Item = i32>)> {
    let topics = partitions.chunk_by(|a, b| a.topic == b.topic);
    topics.map(|same| {
        (
            wire(same[0].topic.as_str()),
            same.iter().map(|each| each.partition.0),
        )
    })
}

impl ClusterMetadata {
    pub(super) fn parse(response: MetadataResponse) -> Result<Self, MalformedResponse> {
        let cluster_id = response
            .cluster_id
            .ok_or_else(|| MalformedResponse::content("it has no cluster id"))?;
        let mut metadata = Self {
            cluster_id: ClusterId::new(cluster_id.as_str()).map_err(MalformedResponse::content)?,
            brokers: BTreeMap::new(),
            topics: BTreeMap::new(),
        };
        for broker in response.brokers {
            let (id, host) = (BrokerId(broker.node_id.0), broker.host.as_str());
            let is_host = (1..=255).contains(&host.len()) && host.bytes().all(|byte| byte.is_ascii_graphic());
            let port = u16::try_from(broker.port)
                .ok()
                .filter(|_| is_host)
                .ok_or_else(|| {
                    MalformedResponse::content(format_args!(
                        "broker {id} has the invalid address {host}:{}",
                        broker.port
                    ))
                })?;
            metadata.brokers.insert(id, HostPort::new(host, port));
        }
        for topic in response.topics {
            let name = topic_name(topic.name.as_ref().map_or("", |name| name.as_str()))?;
            let parsed = match BrokerError::check(topic.error_code, None) {
                Ok(()) => Ok(TopicMetadata::parse(&name, topic)?),
                Err(error) => Err(error),
            };
            metadata.topics.insert(name, parsed);
        }
        Ok(metadata)
    }

    /// The leader of a partition, or the reason why it has none.
    pub fn leader(&self, partition: &NamedPartition) -> Result<BrokerId, BrokerError> {
        let unknown = || BrokerError::new(ErrorCode::UnknownTopicOrPartition, "the partition does not exist");
        let topic = self.topics.get(&partition.topic).ok_or_else(unknown)?;
        let topic = topic.as_ref().map_err(Clone::clone)?;
        let index = usize::try_from(partition.partition.0).ok();
        let found = index
            .and_then(|index| topic.partitions.get(index))
            .ok_or_else(unknown)?;
        found
            .leader
            .ok_or_else(|| BrokerError::new(ErrorCode::LeaderNotAvailable, "the partition has no leader"))
    }
}

impl TopicMetadata {
    fn parse(name: &TopicName, mut topic: MetadataResponseTopic) -> Result<Self, MalformedResponse> {
        topic
            .partitions
            .sort_unstable_by_key(|partition| partition.partition_index);
        if (0..)
            .zip(&topic.partitions)
            .any(|(index, partition)| partition.partition_index != index)
        {
            return Err(MalformedResponse::content(format_args!(
                "the partitions of topic {name} are not numbered consecutively from 0"
            )));
        }
        let ids = |nodes: &[messages::BrokerId]| nodes.iter().map(|node| BrokerId(node.0)).collect();
        let partitions = topic.partitions.iter().map(|partition| PartitionMetadata {
            leader: (partition.leader_id.0 >= 0).then_some(BrokerId(partition.leader_id.0)),
            leader_epoch: LeaderEpoch::from_wire(partition.leader_epoch),
            replicas: ids(&partition.replica_nodes),
            isr: ids(&partition.isr_nodes),
        });
        Ok(Self {
            id: TopicId(topic.topic_id),
            is_internal: topic.is_internal,
            partitions: partitions.collect(),
        })
    }
}

impl KafkaClient {
    /// Reads the brokers and the given topics, or all topics for `None`. It never creates a topic. It also updates the
    /// addresses that the client uses for the brokers.
    pub async fn metadata(&self, topics: Option<&[TopicName]>) -> Result<ClusterMetadata, ClientError> {
        self.retrying(|| self.metadata_once(topics)).await
    }

    /// Lists all topics. A partition that is being reassigned has only its target replicas, if the cluster tells them.
    pub async fn metadata_with_targets(&self) -> Result<ClusterMetadata, ClientError> {
        let mut metadata = self.metadata(None).await?;
        let request = messages::ListPartitionReassignmentsRequest::default().with_topics(None);
        // The principal may lack Describe on the cluster, and Kafka with ZooKeeper responds only on its controller.
        let moving = self
            .call_any(&request)
            .await
            .map_or_default(|response| response.body.topics);
        for topic in moving {
            let known = topic_name(&topic.name)
                .ok()
                .and_then(|name| metadata.topics.get_mut(&name));
            let Some(Ok(known)) = known else { continue };
            for moved in topic.partitions {
                let index = usize::try_from(moved.partition_index).ok();
                let target = moved
                    .replicas
                    .iter()
                    .filter(|id| !moved.removing_replicas.contains(id));
                let target: Vec<_> = target.map(|id| BrokerId(id.0)).collect();
                if let Some(partition) = index.and_then(|index| known.partitions.get_mut(index))
                    && !target.is_empty()
                {
                    partition.replicas = target;
                }
            }
        }
        Ok(metadata)
    }

    /// Adds the topics that the principal may not describe to a listing of all topics, each with its error. They are
    /// found in the brokers' log directories. After an error, those of the other brokers are still added.
    pub async fn add_hidden_topics(&self, metadata: &mut ClusterMetadata) -> Result<(), ClientError> {
        let (mut unlisted, mut outcome) = (std::collections::BTreeSet::new(), Ok(()));
        for &broker in metadata.brokers.keys() {
            match self.log_sizes(broker).await {
                Ok(directories) => {
                    let replicas = directories.into_iter().flat_map(|directory| directory.replicas);
                    unlisted.extend(
                        replicas
                            .map(|(partition, _)| partition.topic)
                            .filter(|name| !metadata.topics.contains_key(name)),
                    );
                }
                Err(error) => outcome = Err(error),
            }
        }
        if !unlisted.is_empty() {
            // The others were just created or deleted.
            let mut named = self.metadata(Some(&Vec::from_iter(unlisted))).await?.topics;
            named.retain(|_, topic| topic.as_ref().is_err_and(BrokerError::is_authorization_failure));
            metadata.topics.extend(named);
        }
        outcome
    }

    pub(super) async fn metadata_once(
        &self,
        topics: Option<&[TopicName]>,
    ) -> Result<ClusterMetadata, ClientError> {
        let metadata = self
            .call_any(&metadata_request(topics))
            .await?
            .parse(ClusterMetadata::parse)?;
        self.set_brokers(&metadata.brokers);
        Ok(metadata)
    }

    /// Reads the finalized feature levels from one broker. It makes a single attempt, so it also tests whether the broker
    /// is reachable.
    pub async fn features(&self, broker: BrokerId) -> Result<BTreeMap<String, i16>, ClientError> {
        let response = self
            .call_broker(broker, &api_versions_request(), CallOptions::default())
            .await?
            .body;
        ClientError::check(ApiKey::ApiVersions, response.error_code, None)?;
        let features = response.finalized_features.iter();
        Ok(features
            .map(|feature| (feature.name.to_string(), feature.max_version_level))
            .collect())
    }

    /// Reads the sizes of a broker's replicas. Offline directories and the temporary copies of moving replicas are omitted.
    pub async fn log_sizes(&self, broker: BrokerId) -> Result<Vec<LogDirUsage>, ClientError> {
        let request = DescribeLogDirsRequest::default().with_topics(None);
        let response = self
            .retrying(|| self.call_broker(broker, &request, CallOptions::default()))
            .await?;
        // Version 2 has no error code, and reports a missing ACL as an empty list.
        let code = match response.body.error_code {
            0 if response.body.results.is_empty() => ErrorCode::ClusterAuthorizationFailed.code(),
            code => code,
        };
        ClientError::check(ApiKey::DescribeLogDirs, code, None)?;
        response.parse(|response| {
            let mut directories = Vec::new();
            for directory in response
                .results
                .iter()
                .filter(|directory| directory.error_code == 0)
            {
                let mut replicas = Vec::new();
                for topic in &directory.topics {
                    let name = topic_name(&topic.name)?;
                    for replica in topic.partitions.iter().filter(|replica| !replica.is_future_key) {
                        let size = u64::try_from(replica.partition_size).unwrap_or(0);
                        replicas.push((NamedPartition::new(&name, replica.partition_index), size));
                    }
                }
                directories.push(LogDirUsage {
                    path: directory.log_dir.to_string(),
                    usable_bytes: u64::try_from(directory.usable_bytes).ok(),
                    replicas,
                });
            }
            Ok(directories)
        })
    }
}
