//! Client telemetry operations (KIP-714). As in Kafka, a client needs no ACL to push its own metrics.

use std::time::Duration;

use protocol::ErrorCode;
use protocol::grpc::v1::{
    ClientMetricsSubscription, DescribeClientMetricsRequest, DescribeClientMetricsResponse,
};
use security::acl::Operation;
use uuid::Uuid;

use super::{
    AuthorizationGrant, CallerScopedBrokerService, ForwardingPolicy, ServiceError, ServiceResult, fan_out,
};
use crate::clients::caller::ClientSoftware;
use crate::clients::telemetry::{ClientSubscription, TelemetryPush};

/// The timeout for another broker's list of clients.
const PEER_TIMEOUT: Duration = Duration::from_secs(5);

impl CallerScopedBrokerService {
    /// Records the software that the connection's first ApiVersions request names (KIP-511).
    pub fn set_client_software(&self, name: &str, version: &str) {
        self.caller()
            .connection
            .software
            .get_or_init(|| ClientSoftware::new(name, version));
    }

    /// Returns the caller's instance id, which is new if `instance_id` is nil, its subscription and `telemetry.max.bytes`.
    pub fn telemetry_subscription(
        &self,
        instance_id: Uuid,
    ) -> Result<(Uuid, ClientSubscription, usize), ErrorCode> {
        let broker = self.broker(AuthorizationGrant::FREE);
        let instance_id = if instance_id.is_nil() {
            Uuid::new_v4()
        } else {
            instance_id
        };
        let subscription = broker.telemetry.subscribe(instance_id, self.caller())?;
        Ok((instance_id, subscription, broker.config.telemetry_max_bytes))
    }

    /// Stores the caller's metrics in place of its previous ones.
    pub async fn push_telemetry(&self, push: TelemetryPush) -> Result<(), ErrorCode> {
        self.broker(AuthorizationGrant::FREE)
            .telemetry
            .push(push, self.caller())
            .await
    }

    /// Lists the subscriptions and the clients that push metrics, on this broker or on all.
    pub async fn describe_client_metrics(
        &self,
        request: DescribeClientMetricsRequest,
        forwarding: ForwardingPolicy,
    ) -> ServiceResult<DescribeClientMetricsResponse> {
        let allowed = self.authorize_cluster(Operation::Describe);
        let grant = allowed.map_err(|_| ServiceError::NotAuthorizedTo("describe the cluster"))?;
        let (telemetry, me) = (&self.broker(grant).telemetry, self.broker_id());
        let mut response = DescribeClientMetricsResponse {
            clients: telemetry.describe(me, &request.client_instance_id),
            ..DescribeClientMetricsResponse::default()
        };
        if forwarding == ForwardingPolicy::LocalOnly {
            return Ok(response);
        }
        let image = self.image();
        let others = image
            .live_brokers()
            .map(|broker| broker.id)
            .filter(|&id| id != me);
        let request = &request;
        let replies = fan_out(others, None, |id| async move {
            let mut peer = self.peer(id, PEER_TIMEOUT).await?;
            Ok(peer.describe_client_metrics(request.clone()).await?.into_inner())
        });
        for (id, reply) in replies.await {
            match reply {
                Ok(reply) => response.clients.extend(reply.clients),
                Err(_) => response.unavailable_brokers.push(id.get()),
            }
        }
        response.clients.sort_by(|a, b| {
            (&a.client_id, &a.client_instance_id, a.broker_id).cmp(&(
                &b.client_id,
                &b.client_instance_id,
                b.broker_id,
            ))
        });
        response.subscriptions_hidden = !self.view().may_with_cluster(Operation::DescribeConfigs);
        if !response.subscriptions_hidden {
            let subscriptions = telemetry.subscriptions();
            let described = subscriptions
                .iter()
                .map(|subscription| ClientMetricsSubscription {
                    name: subscription.name.clone(),
                    metrics: subscription.metrics.clone(),
                    interval_ms: subscription.interval_ms,
                    patterns: subscription.patterns.clone(),
                });
            response.subscriptions = described.collect();
        }
        Ok(response)
    }
}
