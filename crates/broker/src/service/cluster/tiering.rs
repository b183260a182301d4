//! Collects the state of tiered storage from all brokers.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::grpc::v1::{DescribeTieringRequest, DescribeTieringResponse, TierConflict};
use tokio::time::Instant;

use crate::service::{AuthorizationGrant, CallerScopedBrokerService, ForwardingPolicy, fan_out};

/// The timeout for another broker's part.
const TIMEOUT: Duration = Duration::from_secs(3);

impl CallerScopedBrokerService {
    /// Whether this broker has an object store, or the cluster has registered one.
    pub fn uses_tiering(&self, grant: AuthorizationGrant) -> bool {
        let (broker, image) = (self.broker(grant), self.image());
        broker.tiering.has_store() || image.tiering.store.is_some()
    }

    /// Describes the tiered topics and the brokers' access to the store. `grant` is for describing the cluster.
    pub async fn describe_tiering(
        &self,
        grant: AuthorizationGrant,
        request: DescribeTieringRequest,
        forwarding: ForwardingPolicy,
    ) -> DescribeTieringResponse {
        let (broker, image) = (self.broker(grant), self.image());
        let mut described = broker
            .tiering
            .describe(Some(request.topic.as_str()).filter(|name| !name.is_empty()));
        if forwarding == ForwardingPolicy::LocalOnly {
            return described;
        }
        let others = image
            .live_brokers()
            .map(|other| other.id)
            .filter(|&id| id != self.broker_id());
        let request = &request;
        let responses = fan_out(others, Some(Instant::now() + TIMEOUT), |id| async move {
            let mut peer = broker.peers.admin(id, TIMEOUT).await?;
            Ok(peer.describe_tiering(request.clone()).await?.into_inner())
        });
        let mut topics: BTreeMap<_, _> = described
            .topics
            .drain(..)
            .map(|topic| (topic.name.clone(), topic))
            .collect();
        for (id, response) in responses.await {
            let part = match response {
                Ok(part) => part,
                Err(error) => {
                    described.unavailable.push(format!("broker {id}: {error}"));
                    continue;
                }
            };
            described.brokers.extend(part.brokers);
            described.conflicts.extend(part.conflicts);
            for more in part.topics {
                if let Some(topic) = topics.get_mut(&more.name) {
                    tiering::add_usage(
                        topic.usage.get_or_insert_default(),
                        &more.usage.unwrap_or_default(),
                    );
                    topic.partitions.extend(more.partitions);
                }
            }
        }
        described.brokers.sort_by_key(|broker| broker.broker_id);
        // Every broker reports the partitions without a leader.
        let conflicts = &mut described.conflicts;
        conflicts.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
        conflicts.dedup_by(|a, b| (&a.topic, a.partition) == (&b.topic, b.partition));
        described.topics.extend(topics.into_values());
        for topic in &mut described.topics {
            topic.partitions.sort_by_key(|partition| partition.partition);
        }
        described
    }

    /// Collects the leaders' comparisons of their logs with another owner's uploads.
    pub(super) async fn tier_conflicts(&self, grant: AuthorizationGrant) -> Vec<TierConflict> {
        let request = DescribeTieringRequest::default();
        let described = self.describe_tiering(grant, request, ForwardingPolicy::Cluster);
        described.await.conflicts
    }
}
