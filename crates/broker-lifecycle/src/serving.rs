//! Builds the services of a broker's ports once its components have started.

use std::sync::Arc;

use axum::Router;
use protocol::log_limiter::LogRateLimiter;
use replication::RepairService;
use replication::streams::{LeaderService, add_replication};
use security::Principal;
use security::acl::Operation;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::service::Routes;

use super::consoles::{SharedConsoleState, host_names};
use super::ports::{BoundPort, BoundPorts, node_policy, requires_certificate};
use super::readiness::{StartupReplicaCatchUpState, readiness};
use super::start::CoreBrokerComponents;
use super::{RunningListeners, StartError};
use broker::clients::caller::{Caller, INTERNAL_PORT};
use broker::context::BrokerContext;
use broker::control_plane::applied_metadata::MetadataImageExportService;
use broker::control_plane::identity::NodeIdentity;
use broker::control_plane::node_service::NodeProbeService;
use broker::control_plane::session::SessionStatus;
use broker::service::CallerScopedBrokerService;
use broker::serving_node::ServingNode;
use broker_api::admin::AdminService;
use broker_api::auth;
use broker_api::auth::{CredentialVerifier, StaleMetadataGuard};
use broker_api::grpc_routes;
use broker_api::records::RecordsService;
use broker_kafka::listener::KafkaConnectionHandler;
use broker_rest::RestProxy;
use server::http;
use server::http::{MetricsPage, TopicAndGroupMetricsAuthorizer};
use server::listener;
use server::listener::{
    ClientServices, ConnectionLimiter, InterNodeServices, ListenerServices, TlsMode, watch_certificate,
};

/// The broker components and state that all listeners share.
pub(super) struct ListenerContext {
    pub(super) context: Arc<BrokerContext>,
    pub(super) metrics: MetricsPage,
    pub(super) status: watch::Receiver<SessionStatus>,
    /// Whether the broker has become ready since it started.
    pub(super) open: watch::Receiver<bool>,
    pub(super) initial_sync: watch::Receiver<StartupReplicaCatchUpState>,
}

impl ListenerContext {
    /// Starts serving all listeners. On shutdown, the client listeners stop before the inter-broker listener.
    pub(super) fn start(
        &self,
        ports: BoundPorts,
        base: &CoreBrokerComponents,
        leaders: LeaderService,
        repairs: RepairService,
    ) -> Result<RunningListeners, StartError> {
        let stop_clients = base.stop.child_token();
        let clients = ports
            .clients
            .iter()
            .map(|(name, port)| (name.clone(), port.address))
            .collect();
        let records = RecordsService::new(Arc::clone(&self.context), self.open.clone(), stop_clients.clone());
        let rest = Arc::new(RestProxy::new(
            Arc::clone(&self.context),
            records.clone(),
            self.open.clone(),
            stop_clients.clone(),
        ));
        let mut served =
            self.client_services(ports.clients, &base.identity, &records, &rest, &stop_clients)?;
        let mut client_servers = Vec::new();
        let (port, shared) = match ports.internal {
            Some(port) => (port, None),
            None => {
                let (port, shared) = served.pop().expect("the shared listener is the last one");
                let (stop, connections) = (stop_clients.clone(), shared.connections.clone());
                client_servers.push(supervision::spawn_essential("listener", async move {
                    stop.cancelled().await;
                    connections.close();
                    connections.wait().await;
                }));
                (port, Some(shared))
            }
        };
        let serve = |port: BoundPort, clients, nodes, stop| {
            let tls = port.tls;
            supervision::spawn_essential(
                "listener",
                listener::serve(port.socket, ListenerServices { tls, clients, nodes }, stop),
            )
        };
        let nodes = self.node_services(base, leaders, repairs, rest);
        let internal_server = serve(port, shared, Some(nodes), base.stop.child_token());
        for (port, services) in served {
            client_servers.push(serve(port, Some(services), None, stop_clients.clone()));
        }
        Ok(RunningListeners {
            clients,
            internal: ports.internal_address,
            stop_clients,
            client_servers,
            internal_server,
        })
    }

    /// The router for a port's HTTP endpoints and `grpc`.
    fn web(&self, listener: &str, grpc: Routes) -> Router {
        let (status, sync) = (self.status.clone(), self.initial_sync.clone());
        let ready = Arc::new(move || readiness(*status.borrow(), *sync.borrow()));
        http::router(self.metrics.clone(), ready, grpc)
            .layer(axum::Extension(host_names(&self.context.config)))
            .layer(axum::Extension(self.metric_names_policy(listener)))
    }

    fn metric_names_policy(&self, listener: &str) -> TopicAndGroupMetricsAuthorizer {
        let (context, listener) = (Arc::clone(&self.context), Arc::from(listener));
        TopicAndGroupMetricsAuthorizer(Arc::new(move |request| {
            let service =
                CallerScopedBrokerService::new(Arc::clone(&context), Caller::over_grpc(request, &listener));
            let principal = request.extensions().get::<Principal>().cloned();
            let current = StaleMetadataGuard::new(&ServingNode::Broker(Arc::clone(&context)), None)
                .check(&principal.unwrap_or_else(Principal::anonymous));
            context.config.metric_names_public
                || (current.is_ok() && service.view().may_with_cluster(Operation::Describe))
        }))
    }

    fn node_services(
        &self,
        base: &CoreBrokerComponents,
        leaders: LeaderService,
        repairs: RepairService,
        rest: Arc<RestProxy>,
    ) -> InterNodeServices {
        let identity = || Arc::clone(&base.identity);
        let metadata = || Arc::clone(&base.metadata);
        let node = Routes::new(NodeProbeService::server(
            identity(),
            base.locator.clone(),
            Some(metadata()),
        ))
        .add_service(repairs.into_server())
        .add_service(MetadataImageExportService::server(identity(), metadata()));
        let node = add_replication(node, leaders);
        let node = grpc_routes::add_forwarding(node, &self.context, identity());
        let node = broker_rest::add_forwarding(node, rest, identity());
        InterNodeServices {
            web: self.web(INTERNAL_PORT, node),
            policy: node_policy(&base.config, &base.identity).following(base.images.clone()),
        }
    }

    /// The credential verifier for a listener, if it uses SASL.
    fn verifier(&self, listener: &str) -> Result<Option<Arc<CredentialVerifier>>, StartError> {
        let mut listeners = self.context.config.listeners.iter();
        let sasl = listeners
            .find(|config| config.name == listener)
            .and_then(|config| config.sasl.clone());
        let token_key = self.context.config.delegation_token_key.clone();
        let defaults = self.context.config.node_defaults.clone();
        let verifier =
            sasl.map(|sasl| CredentialVerifier::new(sasl, self.context.images.clone(), token_key, defaults));
        let verifier = verifier.transpose().map_err(|missing| StartError::Login {
            listener: listener.to_owned(),
            why: missing.to_string(),
        })?;
        if let Some(status) = verifier.as_ref().and_then(CredentialVerifier::signing_key_status) {
            self.context.diagnostics.follow_signing_keys(listener, status);
        }
        Ok(verifier.map(Arc::new))
    }

    fn client_services(
        &self,
        ports: Vec<(String, BoundPort)>,
        identity: &Arc<NodeIdentity>,
        records: &RecordsService,
        rest: &Arc<RestProxy>,
        stop: &CancellationToken,
    ) -> Result<Vec<(BoundPort, ClientServices)>, StartError> {
        let context = &self.context;
        let consoles = SharedConsoleState::new(&context.config, Arc::clone(identity));
        let gate = ConnectionLimiter::new(context.config.connections.clone())
            .following(context.images.clone(), context.config.node_defaults.clone());
        let gate = match storage::fs::descriptors::raise_limit() {
            Some(limit) => gate.reserving_log_descriptors(context.config.node_id, limit),
            None => gate,
        };
        let mut served = Vec::new();
        for ((name, port), listener) in ports.into_iter().zip(&context.config.listeners) {
            debug_assert_eq!(
                name, listener.name,
                "ports are bound in the order of the listeners"
            );
            let admin = AdminService::new(Arc::clone(context), &name);
            let public = grpc_routes::for_clients(
                admin.clone(),
                records.on(&name),
                self.status.clone(),
                stop.clone(),
            );
            let verifier = self.verifier(&name)?;
            let registry = consoles.schema_registry(Arc::clone(context), &name);
            let console = registry.beside(consoles.router(listener, public.clone()));
            // A read-only console audits the changes that it refuses.
            let console = console.layer(axum::Extension(admin));
            let web = self.web(&name, public).merge(console);
            let web = web.merge(consoles.rest_proxy(Arc::clone(rest), listener));
            let web = StaleMetadataGuard::new(&ServingNode::Broker(Arc::clone(context)), verifier.as_deref())
                .protect(web);
            let kafka = KafkaConnectionHandler {
                listener: Arc::from(name.as_str()),
                node: ServingNode::Broker(Arc::clone(context)),
                verifier: verifier.clone(),
                log_limiter: LogRateLimiter::new(),
                open: self.open.clone(),
            };
            if let TlsMode::Always(tls) = &port.tls {
                let name = Arc::from(name.as_str());
                supervision::spawn_optional(
                    "certificate renewal",
                    watch_certificate(name, Arc::clone(tls), stop.clone()),
                );
            }
            let services = ClientServices {
                web: match verifier {
                    Some(verifier) => auth::authenticated(web, verifier),
                    None => web,
                },
                is_change: broker_api::changes::is_change,
                kafka: Arc::new(kafka),
                gate: gate.of_listener(&name),
                requires_certificate: requires_certificate(listener),
                stop: stop.clone(),
                connections: TaskTracker::new(),
            };
            served.push((port, services));
        }
        Ok(served)
    }
}
