//! Broker operations for `ottla doctor`.

use std::collections::BTreeMap;

use metadata::InternalTopicFactors;
use metadata::configs::node_keys;
use protocol::grpc::v1::{AdvertisedBroker, ClientState, DescribeListenerResponse, DiagnoseBrokerResponse};
use protocol::{BrokerId, wall_ms};
use tokio::time::Instant;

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
            turns_clients_away: image.turned_away().affects_all_requests(),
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

    /// The racks of the controllers that have reported one, now or earlier.
    pub async fn controller_racks(
        &self,
        grant: AuthorizationGrant,
        deadline: Instant,
    ) -> BTreeMap<BrokerId, String> {
        self.node(grant).controller().locator().racks(deadline).await
    }

    /// The replication factors that this broker's configuration gives the internal topics.
    pub fn internal_topic_factors(&self, grant: AuthorizationGrant) -> InternalTopicFactors {
        InternalTopicFactors::of_broker(&self.broker(grant).config.node_defaults)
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

    async fn client_state(&self, grant: AuthorizationGrant) -> ClientState {
        let broker = self.broker(grant);
        // A coordinator that waits for its log must not prevent the diagnosis.
        let transactions = tokio::time::timeout(
            std::time::Duration::from_millis(500),
            broker.transactions.counts(),
        );
        let (transactions, groups) = (
            transactions.await.unwrap_or_default(),
            broker.lag_history.counts(),
        );
        let mut producers = BTreeMap::new();
        for partition in broker.replicas.partitions() {
            *producers.entry(partition.tp().topic_id).or_insert(0) += partition.log().producer_count() as u64;
        }
        let image = broker.images.current();
        let most = producers
            .iter()
            .filter(|(_, count)| **count > 0)
            .max_by_key(|(_, count)| **count);
        ClientState {
            producers: producers.values().sum(),
            topic_with_most_producers: most.and_then(|(id, _)| Some(image.topics.get(id)?.name.to_string())),
            transactional_ids: transactions
                .iter()
                .flat_map(|shard| shard.ids.values())
                .sum::<usize>() as u64,
            groups: groups.groups as u64,
            offsets: groups.offsets as u64,
            memory_limit_bytes: memory_budget::limit(),
        }
    }

    fn ignored_group_acls(&self) -> u64 {
        if self.group_acls_apply() {
            return 0;
        }
        let image = self.image();
        image.acls.iter().filter(|acl| acl.principal.is_group()).count() as u64
    }

    /// Returns the facts about this broker that `ottla doctor` checks. The result is identical for all callers that may
    /// describe the cluster, so pass it through [`Self::hide_share_windows`].
    pub async fn diagnose(&self, grant: AuthorizationGrant) -> ServiceResult<DiagnoseBrokerResponse> {
        let audit_topic = Some(self.broker(grant).audit_queue.state.lock().status());
        Ok(DiagnoseBrokerResponse {
            audit_topic,
            stalled_share_windows: self.stalled_share_windows(grant),
            client_state: Some(self.client_state(grant).await),
            ignored_group_acls: self.ignored_group_acls(),
            ..self.broker(grant).diagnostics.diagnose().await?
        })
    }
}
