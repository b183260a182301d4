//! Collects topic sizes and rates from partition leaders.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use protocol::BrokerId;
use protocol::grpc::v1::{DescribeHealthResponse, ListTopicsRequest, ListTopicsResponse};
use tokio::time::timeout;
use tonic::Status;

use crate::context::BrokerContext;
use crate::monitoring::stats::TopicStatsByName;
use crate::service::access::Grant;
use crate::service::{ForwardingPolicy, Service};

/// The timeout for another broker's statistics.
const PATIENCE: Duration = Duration::from_secs(3);

impl Service {
    /// Statistics for all topics, or only for partitions that this broker leads. The result is unfiltered, so remove
    /// topics that the client may not describe before returning it.
    pub(crate) async fn figures(&self, reach: ForwardingPolicy) -> Arc<TopicStatsByName> {
        let broker = self.broker(Grant::FREE);
        match reach {
            ForwardingPolicy::Here => broker.figures.here.get(async { measure_here(broker) }).await,
            ForwardingPolicy::Cluster => broker.figures.everywhere.get(gather(broker)).await,
        }
    }

    /// The cluster's health, computed by `look`. All callers that may describe the cluster share the result.
    pub(crate) async fn health(
        &self,
        _: Grant,
        look: impl Future<Output = Result<DescribeHealthResponse, Status>>,
    ) -> Result<DescribeHealthResponse, Status> {
        let broker = self.broker(Grant::FREE);
        (*broker.figures.health.get(look).await).clone()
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
    broker.figures.measure(&led)
}

async fn gather(broker: &BrokerContext) -> TopicStatsByName {
    let image = broker.images.current();
    let others = image.live_brokers().map(|other| other.id);
    let others = others.filter(|id| *id != broker.config.node_id);
    let asked = others.map(|id| async move { (id, ask(broker, id).await) });
    let answers = join_all(asked).await;
    let mut known = measure_here(broker);
    for (id, answer) in answers {
        match answer {
            Ok(answer) => {
                for topic in answer.topics {
                    if let Some(figures) = topic.figures {
                        known.add(topic.name, &figures);
                    }
                }
            }
            Err(status) => known
                .unavailable
                .push(format!("broker {id}: {}", status.message())),
        }
    }
    known
}

async fn ask(broker: &BrokerContext, id: BrokerId) -> Result<ListTopicsResponse, Status> {
    let request = ListTopicsRequest {
        include_internal: true,
        include_figures: true,
    };
    let asking = async {
        let mut peer = broker.peers.admin(id, PATIENCE).await?;
        peer.list_topics(request).await
    };
    let answer = timeout(PATIENCE, asking).await;
    let answer = answer.unwrap_or_else(|_| Err(Status::deadline_exceeded("it does not answer")))?;
    let answer = answer.into_inner();
    // A broker that supports statistics returns only the topics that it leads, each with statistics.
    if answer.topics.iter().any(|topic| topic.figures.is_none()) {
        return Err(Status::unimplemented(
            "it is of an earlier release, which has no figures",
        ));
    }
    Ok(answer)
}
