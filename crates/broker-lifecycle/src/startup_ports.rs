//! Serves the ports while the logs are still being opened, which can take minutes after a crash. The broker reports
//! that it is alive, that it is not ready, and its incarnation. The controller's crash probe therefore learns
//! immediately that the previous process is dead.

use std::os::fd::AsFd;
use std::sync::Arc;

use axum::Router;
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;
use tonic::service::Routes;

use super::ports::{BoundPort, requires_certificate};
use broker::config::{ConnectionLimits, ListenerConfig};
use broker::control_plane::controller_client::ControllerLocator;
use broker::control_plane::identity::NodeIdentity;
use broker::control_plane::node_service::NodeProbeService;
use broker_api::auth;
use server::http;
use server::http::{HaltNotice, MetricsPage, Readiness};
use server::listener;
use server::listener::{
    ClientServices, ConnectionLimiter, InterNodeAccessPolicy, InterNodeServices, KafkaService,
    ListenerServices, Peer, SniffedStream,
};

/// What the readiness check says while the logs are being opened.
pub(super) const OPENING: &str = "opening the log directories";

/// A temporary server that responds to health checks while the broker opens its logs. It stops when dropped, and the
/// ports stay bound for the real servers.
#[derive(Debug)]
pub(super) struct StartupHealthServer {
    metrics: MetricsPage,
    identity: Arc<NodeIdentity>,
    stop: CancellationToken,
    _ends: DropGuard,
    /// Set if the broker will never open its logs.
    halt: Option<HaltNotice>,
    /// Why the broker is not ready.
    detail: watch::Sender<&'static str>,
}

impl StartupHealthServer {
    /// Creates the servers for the process that `identity` names. Its directory id may not be known yet.
    pub(super) fn new(metrics: MetricsPage, identity: NodeIdentity) -> Self {
        let stop = CancellationToken::new();
        Self {
            metrics,
            identity: Arc::new(identity),
            _ends: stop.clone().drop_guard(),
            halt: None,
            detail: watch::Sender::new(OPENING),
            stop,
        }
    }

    /// Makes the servers say that the broker has halted, instead of that it is starting.
    pub(super) fn halted(mut self, notice: HaltNotice) -> Self {
        self.halt = Some(notice);
        self
    }

    /// Changes the reason that the readiness check gives.
    pub(super) fn report(&self, detail: &'static str) {
        self.detail.send_replace(detail);
    }

    fn reject_if_halted(&self, web: Router) -> Router {
        match &self.halt {
            Some(notice) => notice.reject_requests(web),
            None => web,
        }
    }

    /// This process's identity.
    pub(super) fn identity(&self) -> Arc<NodeIdentity> {
        Arc::clone(&self.identity)
    }

    /// The services of a client port during startup: the HTTP endpoints and `console`.
    pub(super) fn client_services(&self, console: Router, listener: &ListenerConfig) -> ClientServices {
        let web = self.pages(Routes::default()).merge(console);
        ClientServices {
            web: self.reject_if_halted(auth::protect_during_startup(web, listener.sasl.is_some())),
            is_change: broker_api::changes::is_change,
            kafka: Arc::new(RejectAllKafkaConnections),
            gate: ConnectionLimiter::new(ConnectionLimits::default()),
            requires_certificate: requires_certificate(listener),
            stop: self.stop.clone(),
            connections: TaskTracker::new(),
        }
    }

    /// The services of the inter-broker listener during startup: the HTTP endpoints and the `Node` service, which
    /// reports this node's identity.
    pub(super) fn node_services(&self, policy: InterNodeAccessPolicy) -> InterNodeServices {
        let nobody = ControllerLocator::new(Arc::clone(&self.identity), Vec::new());
        let node = NodeProbeService::server(Arc::clone(&self.identity), nobody, None);
        InterNodeServices {
            web: self.reject_if_halted(self.pages(Routes::new(node))),
            policy,
        }
    }

    fn pages(&self, grpc: Routes) -> Router {
        let (halted, detail) = (
            self.halt.as_ref().map(HaltNotice::readiness),
            self.detail.subscribe(),
        );
        let readiness = move || {
            halted.clone().unwrap_or_else(|| Readiness {
                ready: false,
                detail: detail.borrow().to_string(),
            })
        };
        http::router(self.metrics.clone(), Arc::new(readiness), grpc)
    }

    /// Accepts on a duplicate of the socket, so that the port stays bound when this server stops.
    pub(super) fn serve(
        &self,
        port: &BoundPort,
        clients: Option<ClientServices>,
        nodes: Option<InterNodeServices>,
    ) -> std::io::Result<()> {
        let duplicate = TcpListener::from_std(port.socket.as_fd().try_clone_to_owned()?.into())?;
        let tls = port.tls.clone();
        supervision::spawn_essential(
            "listener",
            listener::serve(
                duplicate,
                ListenerServices { tls, clients, nodes },
                self.stop.clone(),
            ),
        );
        Ok(())
    }
}

/// The Kafka protocol handler during startup, which closes each connection immediately, as if the port were not open
/// yet.
struct RejectAllKafkaConnections;

impl KafkaService for RejectAllKafkaConnections {
    fn serve(&self, _: SniffedStream, _: Peer, _: CancellationToken) -> BoxFuture<'static, ()> {
        futures::future::ready(()).boxed()
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;
    use std::time::Duration;

    use protocol::grpc::v1::ProbeRequest;
    use protocol::grpc::v1::node_client::NodeClient;
    use protocol::{BrokerId, ClusterId, DirectoryId, IncarnationId};
    use security::node::listener_settings;
    use server::listener::TlsMode;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tonic::Code;
    use tonic::transport::Endpoint;
    use transport::InterNodeListenerSecurity;

    use super::*;
    use broker::config::{HostPort, SecurityProtocol};

    async fn probe(address: SocketAddr) -> Result<IncarnationId, Code> {
        let endpoint = Endpoint::from_shared(format!("http://{address}")).expect("an address");
        let mut node = NodeClient::new(endpoint.connect_lazy());
        let reply = node
            .probe(ProbeRequest::default())
            .await
            .map_err(|status| status.code())?;
        let hello = reply.into_inner().hello.expect("a hello");
        Ok(IncarnationId::from_slice(&hello.incarnation_id).expect("an id"))
    }

    #[tokio::test]
    async fn a_recovering_broker_reports_its_incarnation_and_keeps_its_ports_bound() {
        let incarnation = IncarnationId::random();
        let cluster = ClusterId::new("test").unwrap();
        let identity = NodeIdentity::new(BrokerId(1), DirectoryId::ZERO, incarnation, Some(cluster));
        let early = StartupHealthServer::new(http::recorder().handle().into(), identity);
        let any = HostPort::new("127.0.0.1", 0);
        let node = metadata::configs::NodeDefaults::default();
        let port = || BoundPort::bind(&any, TlsMode::Never, &node);
        let (internal, client) = (port().await.unwrap(), port().await.unwrap());
        let nodes = early.node_services(InterNodeAccessPolicy::new(
            InterNodeListenerSecurity::default(),
            None,
        ));
        early.serve(&internal, None, Some(nodes)).unwrap();
        let with_sasl = ListenerConfig {
            name: "CLIENTS".to_owned(),
            bind: any.clone(),
            security_protocol: SecurityProtocol::SaslPlaintext,
            tls: None,
            sasl: Some(listener_settings(Vec::new(), None, Duration::ZERO)),
        };
        let clients = early.client_services(Router::new(), &with_sasl);
        early.serve(&client, Some(clients), None).unwrap();
        let (internal_at, client_at) = (internal.address, client.address);
        assert_eq!(probe(internal_at).await, Ok(incarnation));
        assert_eq!(probe(client_at).await, Err(Code::Unavailable));
        let mut scraper = tokio::net::TcpStream::connect(client_at).await.unwrap();
        scraper.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").await.unwrap();
        let mut response = String::new();
        scraper.read_to_string(&mut response).await.unwrap();
        assert!(
            response.starts_with("HTTP/1.0 503"),
            "no login can be checked yet: {response}"
        );
        drop(early);
        // The port is still bound, so a connection at least enters the backlog.
        assert!(tokio::net::TcpStream::connect(internal_at).await.is_ok());
    }
}
