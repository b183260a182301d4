//! Collects the connected clients from all brokers.

use std::time::Duration;

use protocol::grpc::v1::{ConnectedClient, ListClientsRequest, ListClientsResponse};
use security::acl::Operation;
use tokio::time::Instant;

use super::{CallerScopedBrokerService, ForwardingPolicy, ServiceError, ServiceResult, fan_out};
use crate::clients::connections::MAX_LISTED_CLIENTS;
use crate::context::BrokerContext;

/// The timeout for another broker's list.
const TIMEOUT: Duration = Duration::from_secs(2);

impl CallerScopedBrokerService {
    /// Lists the clients that are connected with the Kafka protocol.
    pub async fn list_clients(
        &self,
        request: ListClientsRequest,
        forwarding: ForwardingPolicy,
    ) -> ServiceResult<ListClientsResponse> {
        let allowed = self.authorize_cluster(Operation::Describe);
        let grant = allowed.map_err(|_| ServiceError::NotAuthorizedTo("describe the cluster"))?;
        Ok(collect(self.broker(grant), request, forwarding).await)
    }
}

/// The clients whose fetches any broker throttles. A group's coordinator is rarely the broker that does so.
pub async fn throttled_consumers(broker: &BrokerContext) -> Vec<ConnectedClient> {
    if !broker.quotas.are_set() {
        return Vec::new();
    }
    let request = ListClientsRequest {
        only_fetch_throttled: true,
        turned_away: false,
    };
    collect(broker, request, ForwardingPolicy::Cluster).await.clients
}

async fn collect(
    broker: &BrokerContext,
    request: ListClientsRequest,
    forwarding: ForwardingPolicy,
) -> ListClientsResponse {
    let (me, now) = (broker.config.node_id, Instant::now());
    let mut clients = if request.turned_away {
        broker.connections.turned_away().clients(me, now)
    } else {
        broker.connections.clients(me, request.only_fetch_throttled, now)
    };
    let mut unavailable = Vec::new();
    if clients.len() == MAX_LISTED_CLIENTS {
        unavailable.push(format!(
            "broker {me}: only its first {MAX_LISTED_CLIENTS} clients are listed"
        ));
    }
    let mut others: Vec<_> = broker
        .images
        .current()
        .live_brokers()
        .map(|other| other.id)
        .collect();
    others.retain(|id| forwarding == ForwardingPolicy::Cluster && *id != me);
    let replies = fan_out(others, Some(now + TIMEOUT), |id| async move {
        let mut peer = broker.peers.admin(id, TIMEOUT).await?;
        Ok(peer.list_clients(request).await?.into_inner())
    });
    for (id, reply) in replies.await {
        match reply {
            Ok(reply) => {
                clients.extend(reply.clients);
                unavailable.extend(reply.unavailable);
            }
            Err(error) => unavailable.push(fan_out::why_unavailable(id, &error)),
        }
    }
    ListClientsResponse { clients, unavailable }
}
