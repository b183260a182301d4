//! Broker operations for `ottla doctor`.

use metadata::configs::node_keys;
use protocol::grpc::v1::{AdvertisedBroker, DescribeListenerResponse, DiagnoseBrokerResponse};
use protocol::wall_ms;

use crate::config::HostPort;
use crate::service::access::AuthorizationGrant;
use crate::service::{CallerScopedBrokerService, ServiceError, ServiceResult};

impl CallerScopedBrokerService {
    /// Describes the caller's listener. No permission is needed, because Metadata and SaslHandshake give every Kafka
    /// client this information.
    pub fn describe_listener(&self) -> ServiceResult<DescribeListenerResponse> {
        let mut listeners = self.broker(AuthorizationGrant::FREE).config.listeners.iter();
        let listener = listeners.find(|listener| listener.name == self.listener());
        let listener = listener.ok_or_else(|| {
            ServiceError::InvalidArgument(
                "this is not a client port: the request did not arrive on one \
         of this broker's client listeners"
                    .to_owned(),
            )
        })?;
        let image = self.image();
        let brokers = image.live_brokers().map(|broker| {
            let mut endpoints = broker.endpoints.iter();
            let endpoint = endpoints.find(|endpoint| endpoint.listener == listener.name);
            AdvertisedBroker {
                broker_id: broker.id.get(),
                address: endpoint.map(|at| HostPort::new(at.host.as_str(), at.port).to_string()),
            }
        });
        let mechanisms = listener.sasl.iter().flat_map(|sasl| &sasl.mechanisms);
        Ok(DescribeListenerResponse {
            principal: self.caller().connection.identity.to_string(),
            stale_metadata: self.broker(AuthorizationGrant::FREE).images.is_stale(),
            broker_id: self.broker_id().get(),
            cluster_id: image
                .cluster_id
                .as_ref()
                .map_or_else(String::new, ToString::to_string),
            listener: listener.name.clone(),
            security_protocol: listener.security_protocol.name().to_owned(),
            sasl_mechanisms: mechanisms.map(|mechanism| mechanism.name().to_owned()).collect(),
            brokers: brokers.collect(),
            clock_ms: wall_ms(),
        })
    }

    /// How many voters this broker's `controller.quorum.voters` lists.
    pub fn configured_voters(&self) -> usize {
        let listed = self
            .broker(AuthorizationGrant::FREE)
            .config
            .node_defaults
            .value(node_keys::CONTROLLER_QUORUM_VOTERS.name);
        listed.map_or(0, |listed| metadata::configs::list_items(listed).len())
    }

    /// Returns the facts about this broker that `ottla doctor` checks. The result is identical for all callers that may
    /// describe the cluster, so pass it through [`Self::hide_share_windows`].
    pub async fn diagnose(&self, grant: AuthorizationGrant) -> ServiceResult<DiagnoseBrokerResponse> {
        Ok(DiagnoseBrokerResponse {
            stalled_share_windows: self.stalled_share_windows(grant),
            ..self.broker(grant).diagnostics.diagnose().await?
        })
    }
}
