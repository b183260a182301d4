//! Fetches records from partitions that this broker leads, or follows if follower fetching is enabled.

use metadata::configs::{TopicCompression, TopicSettings};
use protocol::{
    BrokerId, ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicPartition, batch::Compression,
};
use replication::FetchedRecords;
use security::acl::Operation;
use storage::{Records, TransferMode};

use crate::partitions::read::{self, ConsumerReadReplicaPolicy, FetchLimits, PartitionFetchParams};
use crate::service::access::AuthorizationGrant;
use crate::service::{AuthorizedMetadataView, AuthorizedTopic, CallerScopedBrokerService, TopicRef};

/// The partitions to fetch from one topic.
#[derive(Debug)]
pub(crate) struct FetchTopic {
    pub(crate) topic: TopicRef,
    pub(crate) partitions: Vec<FetchPartition>,
}

/// The fetch parameters for one partition.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FetchPartition {
    pub(crate) partition: PartitionIndex,
    pub(crate) from: Offset,
    pub(crate) max_bytes: usize,
    /// The leader epoch that the client believes is current (KIP-320).
    pub(crate) current_leader_epoch: Option<LeaderEpoch>,
    /// The leader epoch of the last record that the client has fetched.
    pub(crate) last_fetched_epoch: Option<LeaderEpoch>,
}

/// Options that apply to all partitions of a request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FetchOptions<'a> {
    pub(crate) limits: FetchLimits,
    pub(crate) transfer: TransferMode,
    /// Whether the client supports Zstandard (KIP-110).
    pub(crate) zstd: bool,
    /// The client's `client.rack`, which may be empty. `None` if the client does not support follower fetching.
    pub(crate) rack: Option<&'a str>,
}

/// The fetch result for one partition.
#[derive(Debug)]
pub(crate) struct PartitionReadResult {
    pub(crate) found: Result<FetchedRecords<Records>, ErrorCode>,
    /// The replica that the client should fetch from instead.
    pub(crate) preferred_replica: Option<BrokerId>,
}

impl CallerScopedBrokerService {
    /// Reads each partition, and waits if too little data is available. Returns one result per partition, in request
    /// order. The total size is capped at what the caller's quota allows in one response.
    pub(crate) async fn fetch(
        &self,
        topics: &[FetchTopic],
        mut options: FetchOptions<'_>,
    ) -> Vec<PartitionReadResult> {
        let broker = self.broker(AuthorizationGrant::FREE);
        let limit = broker.quotas.max_fetched(self.caller());
        options.limits.max_bytes = options.limits.max_bytes.min(limit);
        let wanted = self.wanted(topics, options);
        let found = read::read(&wanted, options.limits, &broker.memory).await;
        let answers = found
            .into_iter()
            .zip(&wanted)
            .map(|(found, wanted)| PartitionReadResult {
                found,
                preferred_replica: match wanted.replicas {
                    ConsumerReadReplicaPolicy::Elsewhere(id) => Some(id),
                    ConsumerReadReplicaPolicy::Leader | ConsumerReadReplicaPolicy::AnyReplica => None,
                },
            });
        answers.collect()
    }

    fn wanted(&self, topics: &[FetchTopic], options: FetchOptions<'_>) -> Vec<PartitionFetchParams> {
        let view = self.view();
        let mut wanted = Vec::with_capacity(topics.iter().map(|topic| topic.partitions.len()).sum());
        for topic in topics {
            let found = view.topic(&topic.topic, Operation::Read);
            let found = found.and_then(|topic| self.readable(&view, topic, options));
            wanted.extend(topic.partitions.iter().map(|read| {
                let replica = found.and_then(|topic| {
                    let tp = TopicPartition::new(topic.id, read.partition);
                    self.broker(topic.grant).replicas.partition(tp)
                });
                let replicas = match (found, &replica) {
                    (Ok(topic), Ok(replica)) => {
                        let image = view.whole(topic.grant);
                        let reader = options.rack.map(|rack| (rack, read.from));
                        self.read_from(topic.grant, image, &topic, read.partition, replica, reader)
                    }
                    _ => ConsumerReadReplicaPolicy::Leader,
                };
                PartitionFetchParams {
                    from: read.from,
                    max_bytes: read.max_bytes,
                    current_leader_epoch: read.current_leader_epoch,
                    last_fetched_epoch: read.last_fetched_epoch,
                    replica,
                    replicas,
                    transfer: options.transfer,
                }
            }));
        }
        wanted
    }

    /// Rejects a topic that is configured for Zstandard if the client does not support it.
    fn readable<'a>(
        &self,
        view: &AuthorizedMetadataView,
        topic: AuthorizedTopic<'a>,
        options: FetchOptions<'_>,
    ) -> Result<AuthorizedTopic<'a>, ErrorCode> {
        let always_zstd = || {
            let defaults = &self.broker(topic.grant).config.node_defaults;
            let settings = TopicSettings::resolve(view.whole(topic.grant), &topic.name, defaults);
            settings.compression == TopicCompression::Fixed(Compression::Zstd)
        };
        if !options.zstd && always_zstd() {
            Err(ErrorCode::UnsupportedCompressionType)
        } else {
            Ok(topic)
        }
    }
}
