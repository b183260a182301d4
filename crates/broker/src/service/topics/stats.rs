//! Collects topic sizes and rates from partition leaders.

use std::sync::Arc;
use std::time::Duration;

use protocol::BrokerId;
use protocol::grpc::v1::{DescribeHealthResponse, ListTopicsRequest, ListTopicsResponse};
use tokio::time::Instant;
use tonic::Status;

use crate::context::BrokerContext;
use crate::monitoring::stats::{CachedHealth, TopicStatsByName};
use crate::service::access::AuthorizationGrant;
use crate::service::{CallerScopedBrokerService, ForwardingPolicy, ServiceResult, fan_out};

/// The timeout for another broker's statistics.
const TIMEOUT: Duration = Duration::from_secs(3);

impl CallerScopedBrokerService {
    /// Statistics for all topics, or only for partitions that this broker leads. The result is unfiltered, so remove
    /// topics that the client may not describe before returning it.
    pub async fn figures(&self, forwarding: ForwardingPolicy) -> Arc<TopicStatsByName> {
        let broker = self.broker(AuthorizationGrant::FREE);
        match forwarding {
            ForwardingPolicy::LocalOnly => broker.figures.here.get(async { measure_here(broker) }).await,
            ForwardingPolicy::Cluster => broker.figures.everywhere.get(gather(broker)).await,
        }
    }

    /// The cluster's health, computed by `look`. All callers that may describe the cluster share the result.
    pub async fn health(
        &self,
        _: AuthorizationGrant,
        look: impl Future<Output = Result<DescribeHealthResponse, Status>>,
    ) -> Result<DescribeHealthResponse, Status> {
        let broker = self.broker(AuthorizationGrant::FREE);
        let image = broker.images.current();
        let live_brokers: Vec<_> = image.live_brokers().map(|live| (live.id, live.epoch)).collect();
        let make = async {
            CachedHealth {
                live_brokers: live_brokers.clone(),
                report: look.await,
            }
        };
        // A broker can restart within the second, and the report of its previous process lacks what its startup found.
        let is_current = |cached: &CachedHealth| cached.live_brokers == live_brokers;
        broker
            .figures
            .health
            .get_if(is_current, make)
            .await
            .report
            .clone()
    }
}

fn measure_here(broker: &BrokerContext) -> TopicStatsByName {
    let image = broker.images.current();
    let mut led = broker.replicas.partitions();
    let me = Some(broker.config.node_id);
    led.retain(|replica| {
        image
            .partition(replica.tp())
            .is_some_and(|partition| partition.leader == me)
    });
    let mut measured = broker.figures.measure(&led);
    for tiered in broker.tiering.describe(None).topics {
        if let (Some(figures), Some(usage)) = (measured.topics.get_mut(&tiered.name), tiered.usage) {
            figures.remote_bytes = usage.remote_bytes;
        }
    }
    measured
}

async fn gather(broker: &BrokerContext) -> TopicStatsByName {
    let image = broker.images.current();
    let others = image.live_brokers().map(|other| other.id);
    let others = others.filter(|id| *id != broker.config.node_id);
    let deadline = Some(Instant::now() + TIMEOUT);
    let responses = fan_out(others, deadline, |id| query_broker(broker, id)).await;
    let mut known = measure_here(broker);
    for (id, response) in responses {
        match response {
            Ok(response) => {
                for topic in response.topics {
                    if let Some(figures) = topic.figures {
                        known.add(topic.name, &figures);
                    }
                }
            }
            Err(error) => known.unavailable.push(format!("broker {id}: {error}")),
        }
    }
    known
}

async fn query_broker(broker: &BrokerContext, id: BrokerId) -> ServiceResult<ListTopicsResponse> {
    let request = ListTopicsRequest {
        include_internal: true,
        include_figures: true,
    };
    let mut peer = broker.peers.admin(id, TIMEOUT).await?;
    Ok(peer.list_topics(request).await?.into_inner())
}
