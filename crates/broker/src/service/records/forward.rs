//! Forwards appends and reads to partition leaders, for clients that do not route requests themselves.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use metadata::ClusterImage;
use metadata::configs::TopicSettings;
use protocol::{BrokerId, ErrorCode, TopicName, TopicPartition};
use replication::{Acks, FetchedRecords};
use security::quota::QuotaKey;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::clients::topic_use::Direction;
use crate::partitions::append::AppendError;
use crate::partitions::read::FetchLimits;
use crate::relay::{AppendedBatch, LeaderAndCoordinatorRouter, PartitionReadRequest};
use crate::service::CallerScopedBrokerService;
use crate::service::access::AuthorizationGrant;
use record_validation::BatchValidator;

impl CallerScopedBrokerService {
    /// Appends one batch on `leader`. The caller must already be authorized for the topic. See `LeaderAndCoordinatorRouter::append`.
    pub async fn append_at(
        &self,
        grant: AuthorizationGrant,
        leader: BrokerId,
        tp: TopicPartition,
        batch: Bytes,
        acks: Acks,
        deadline: Instant,
    ) -> Result<AppendedBatch, AppendError> {
        let relay = LeaderAndCoordinatorRouter::new(Arc::clone(self.broker(grant)));
        let bytes = batch.len();
        let appended = relay.append(leader, tp, batch, acks, deadline).await?;
        let clients = &self.broker(grant).connections;
        clients.count_call(self.caller(), tp.topic_id, Direction::Write, bytes);
        Ok(appended)
    }

    /// Reads from `leader` and returns one result per read, in order. The bytes count against the caller's quota.
    pub async fn read_at(
        &self,
        grant: AuthorizationGrant,
        leader: BrokerId,
        reads: &[PartitionReadRequest],
        limits: FetchLimits,
    ) -> Vec<Result<FetchedRecords, ErrorCode>> {
        let relay = LeaderAndCoordinatorRouter::new(Arc::clone(self.broker(grant)));
        let found = relay.read(leader, reads, limits).await;
        let bytes = found.iter().flatten().map(|found| found.records.len()).sum();
        self.charge_quota(QuotaKey::ConsumerByteRate, bytes);
        let mut by_topic = BTreeMap::<_, usize>::new();
        for (read, found) in reads.iter().zip(&found) {
            if let Ok(found) = found {
                *by_topic.entry(read.tp.topic_id).or_default() += found.records.len();
            }
        }
        for (topic, bytes) in by_topic {
            self.broker(grant)
                .connections
                .count_call(self.caller(), topic, Direction::Read, bytes);
        }
        found
    }

    /// Subscribes to metadata images, for streams that re-evaluate their state on each change.
    pub fn images(&self) -> watch::Receiver<Arc<ClusterImage>> {
        self.broker(AuthorizationGrant::FREE).images.subscribe()
    }

    /// The effective configuration of a topic.
    pub fn topic_settings(&self, topic: &TopicName) -> TopicSettings {
        TopicSettings::resolve(
            &self.image(),
            topic,
            &self.broker(AuthorizationGrant::FREE).config.node_defaults,
        )
    }

    /// The timestamp for records that have none, in milliseconds since the Unix epoch.
    pub fn stamp_ms(&self) -> i64 {
        self.broker(AuthorizationGrant::FREE).clock.stamp_ms()
    }

    /// The record validator, which has a thread pool for expensive work.
    pub fn validator(&self) -> &BatchValidator {
        &self.broker(AuthorizationGrant::FREE).appender.validator
    }
}
