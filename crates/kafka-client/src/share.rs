//! A member of a share group (KIP-932).
//!
//! A share session is replaced after a failed request, and when its partitions change. It ends with its connection.

use std::{collections::BTreeMap, ops::RangeInclusive, time::Duration};

use bytes::Bytes;
use kafka_protocol::messages::share_acknowledge_request::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
};
use kafka_protocol::messages::share_fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{
    ApiKey, ShareAcknowledgeRequest, ShareFetchRequest, ShareGroupHeartbeatRequest,
    ShareGroupHeartbeatResponse,
};
use protocol::{BrokerId, ErrorCode, PartitionIndex, TopicId, TopicName, TopicPartition};
use tokio::time::Instant;

use super::pool::CallOptions;
use super::routing::CoordinatorType;
use super::{BrokerError, ClientError, KafkaClient, NamedPartition, wire};

/// The epoch that joins a group or opens a session.
const INITIAL_EPOCH: i32 = 0;
/// The epoch that leaves a group.
const FINAL_EPOCH: i32 = -1;
/// The acquire mode that locks no more records than requested. A surplus record would use up one of its deliveries.
const RECORD_LIMIT: i8 = 1;
const ACCEPT: i8 = 1;
const MAX_FETCH_BYTES: i32 = 4 << 20;

/// The assigned partitions that one broker leads.
pub type LedPartitions = BTreeMap<TopicPartition, NamedPartition>;

/// The records that a fetch has locked in one partition.
#[derive(Debug)]
pub struct AcquiredBatches {
    id: TopicPartition,
    /// The partition.
    pub partition: NamedPartition,
    /// Whole batches, which may include records that were not acquired.
    pub batches: Bytes,
    /// The acquired offsets.
    pub offsets: Vec<RangeInclusive<i64>>,
}

/// A share session with one leader.
#[derive(Debug)]
struct ShareSession {
    /// The epoch of the last request.
    epoch: i32,
    partitions: LedPartitions,
}

impl ShareSession {
    fn advance(mut self) -> Self {
        self.epoch = self.epoch.checked_add(1).unwrap_or(1);
        self
    }
}

/// A member of a share group. It sends heartbeats only within [`ShareConsumer::assignment`].
#[derive(Debug)]
pub struct ShareConsumer {
    client: KafkaClient,
    group: String,
    topics: Vec<TopicName>,
    member: String,
    epoch: i32,
    next_heartbeat: Instant,
    assigned: Vec<TopicPartition>,
    sessions: BTreeMap<BrokerId, ShareSession>,
}

impl ShareConsumer {
    /// Creates a member that has not joined yet.
    pub fn new(client: KafkaClient, group: &str, topics: Vec<TopicName>) -> Self {
        Self {
            client,
            group: group.to_owned(),
            topics,
            // Member ids have the format of topic ids.
            member: TopicId::random().to_string(),
            epoch: INITIAL_EPOCH,
            next_heartbeat: Instant::now(),
            assigned: Vec::new(),
            sessions: BTreeMap::new(),
        }
    }

    /// Sends a heartbeat if one is due, and returns the assigned partitions by leader. Offline ones are under `None`.
    pub async fn assignment(&mut self) -> Result<BTreeMap<Option<BrokerId>, LedPartitions>, ClientError> {
        if self.assigned.is_empty() || self.next_heartbeat <= Instant::now() {
            self.renew_membership().await?;
        }
        let metadata = self.client.metadata(Some(&self.topics)).await?;
        let mut by_leader = BTreeMap::<_, LedPartitions>::new();
        for (name, topic) in &metadata.topics {
            let Ok(topic) = topic else { continue };
            for id in self.assigned.iter().filter(|id| id.topic_id == topic.id) {
                let named = NamedPartition::new(name, id.partition.0);
                let leader = metadata.leader(&named).ok();
                by_leader.entry(leader).or_default().insert(*id, named);
            }
        }
        Ok(by_leader)
    }

    async fn renew_membership(&mut self) -> Result<(), ClientError> {
        // After a failure the member joins again, because a lost response may have held a new assignment.
        let epoch = std::mem::replace(&mut self.epoch, INITIAL_EPOCH);
        let response = match self.heartbeat(epoch).await {
            Err(ClientError::Rejected { error, .. })
                if error.is(ErrorCode::UnknownMemberId) || error.is(ErrorCode::FencedMemberEpoch) =>
            {
                self.heartbeat(INITIAL_EPOCH).await?
            }
            other => other?,
        };
        self.epoch = response.member_epoch;
        self.next_heartbeat =
            Instant::now() + Duration::from_millis(response.heartbeat_interval_ms.max(0) as u64);
        if let Some(assignment) = response.assignment {
            self.assigned.clear();
            for topic in assignment.topic_partitions {
                for index in topic.partitions {
                    self.assigned.push(TopicPartition::new(
                        TopicId(topic.topic_id),
                        PartitionIndex(index),
                    ));
                }
            }
        }
        Ok(())
    }

    async fn heartbeat(&self, epoch: i32) -> Result<ShareGroupHeartbeatResponse, ClientError> {
        let mut found = self
            .client
            .coordinators(CoordinatorType::Group, vec![self.group.clone()])
            .await?;
        let coordinator = found
            .remove(&self.group)
            .unwrap_or_else(|| Err(BrokerError::omitted()));
        let coordinator = coordinator.map_err(|error| ClientError::Rejected {
            api: ApiKey::FindCoordinator,
            error,
        })?;
        let topics = self.topics.iter().map(|topic| wire(topic.as_str()));
        let request = ShareGroupHeartbeatRequest::default()
            .with_group_id(wire(&self.group))
            .with_member_id(wire(&self.member))
            .with_member_epoch(epoch)
            .with_subscribed_topic_names((epoch == INITIAL_EPOCH).then(|| topics.collect()));
        let response = self
            .client
            .call_broker(coordinator, &request, CallOptions::default())
            .await?
            .body;
        ClientError::check(
            ApiKey::ShareGroupHeartbeat,
            response.error_code,
            response.error_message.as_ref(),
        )?;
        Ok(response)
    }

    /// Acquires up to `max_records` records. A partition's error is returned only if no other partition has records.
    pub async fn fetch(
        &mut self,
        leader: BrokerId,
        partitions: &LedPartitions,
        max_records: i32,
        max_wait: Duration,
    ) -> Result<Vec<AcquiredBatches>, ClientError> {
        let session = match self.sessions.remove(&leader) {
            Some(session) if session.partitions == *partitions => session.advance(),
            _ => ShareSession {
                epoch: INITIAL_EPOCH,
                partitions: partitions.clone(),
            },
        };
        let ids: Vec<&TopicPartition> = partitions.keys().collect();
        let topics = ids.chunk_by(|a, b| a.topic_id == b.topic_id).map(|same| {
            FetchTopic::default()
                .with_topic_id(same[0].topic_id.0)
                .with_partitions(
                    same.iter()
                        .map(|id| FetchPartition::default().with_partition_index(id.partition.0))
                        .collect(),
                )
        });
        let request = ShareFetchRequest::default()
            .with_group_id(Some(wire(&self.group)))
            .with_member_id(Some(wire(&self.member)))
            .with_share_session_epoch(session.epoch)
            .with_max_wait_ms(i32::try_from(max_wait.as_millis()).unwrap_or(i32::MAX))
            .with_min_bytes(1)
            .with_max_bytes(MAX_FETCH_BYTES)
            .with_max_records(max_records)
            .with_batch_size(max_records)
            .with_share_acquire_mode(RECORD_LIMIT)
            .with_topics(topics.collect());
        let options = CallOptions {
            max_wait,
            ..CallOptions::default()
        };
        let response = self.client.call_broker(leader, &request, options).await?.body;
        let api = ApiKey::ShareFetch;
        ClientError::check(api, response.error_code, response.error_message.as_ref())?;
        self.sessions.insert(leader, session);
        let (mut acquired, mut outcome) = (Vec::new(), Ok(()));
        for topic in response.responses {
            for data in topic.partitions {
                let result = ClientError::check(api, data.error_code, data.error_message.as_ref());
                outcome = outcome.and(result);
                let id = TopicPartition::new(TopicId(topic.topic_id), PartitionIndex(data.partition_index));
                if let Some(partition) = partitions.get(&id)
                    && !data.acquired_records.is_empty()
                {
                    let ranges = data.acquired_records.iter();
                    acquired.push(AcquiredBatches {
                        id,
                        partition: partition.clone(),
                        offsets: ranges
                            .map(|range| range.first_offset..=range.last_offset)
                            .collect(),
                        batches: data.records.unwrap_or_default(),
                    });
                }
            }
        }
        if acquired.is_empty() {
            outcome?;
        }
        Ok(acquired)
    }

    /// Accepts the records of the last fetch from `leader`. After an error they may be delivered again.
    pub async fn accept(
        &mut self,
        leader: BrokerId,
        acquired: &[AcquiredBatches],
    ) -> Result<(), ClientError> {
        let api = ApiKey::ShareAcknowledge;
        let Some(session) = self.sessions.remove(&leader).map(ShareSession::advance) else {
            return ClientError::check(api, ErrorCode::ShareSessionNotFound.code(), None);
        };
        let batch = |range: &RangeInclusive<i64>| {
            AcknowledgementBatch::default()
                .with_first_offset(*range.start())
                .with_last_offset(*range.end())
                .with_acknowledge_types(vec![ACCEPT])
        };
        let partition = |acquired: &AcquiredBatches| {
            AcknowledgePartition::default()
                .with_partition_index(acquired.id.partition.0)
                .with_acknowledgement_batches(acquired.offsets.iter().map(batch).collect())
        };
        let topics = acquired
            .chunk_by(|a, b| a.id.topic_id == b.id.topic_id)
            .map(|same| {
                AcknowledgeTopic::default()
                    .with_topic_id(same[0].id.topic_id.0)
                    .with_partitions(same.iter().map(partition).collect())
            });
        let request = ShareAcknowledgeRequest::default()
            .with_group_id(Some(wire(&self.group)))
            .with_member_id(Some(wire(&self.member)))
            .with_share_session_epoch(session.epoch)
            .with_topics(topics.collect());
        let response = self
            .client
            .call_broker(leader, &request, CallOptions::default())
            .await?
            .body;
        ClientError::check(api, response.error_code, response.error_message.as_ref())?;
        self.sessions.insert(leader, session);
        for result in response.responses.iter().flat_map(|topic| &topic.partitions) {
            ClientError::check(api, result.error_code, result.error_message.as_ref())?;
        }
        Ok(())
    }

    /// Leaves the group.
    pub async fn leave(self) -> Result<(), ClientError> {
        self.heartbeat(FINAL_EPOCH).await.map(drop)
    }
}
