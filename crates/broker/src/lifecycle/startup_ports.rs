//! Serves the ports while the logs are still being opened, which can take minutes after a crash. The broker reports
//! that it is alive, that it is not ready, and its incarnation. The controller's crash probe therefore learns
//! immediately that the previous process is dead.

use std::sync::Arc;

use axum::Router;
use futures::FutureExt;
use futures::future::BoxFuture;
use metrics_exporter_prometheus::PrometheusHandle;
use tokio::net::TcpListener;
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::service::Routes;

use crate::api::auth;
use crate::config::ConnectionLimits;
use crate::control_plane::controller_client::ControllerLocator;
use crate::control_plane::identity::NodeIdentity;
use crate::control_plane::node_service::NodeService;
use server::http;
use server::http::Readiness;
use server::listener;
use server::listener::{
    ConnectionGate, Http2Windows, KafkaService, Peer, PeerPolicy, Services, SniffedStream, Tls,
};

/// Serves the ports until it is dropped. They stay bound for the real servers.
#[derive(Debug)]
pub(super) struct EarlyPorts {
    metrics: PrometheusHandle,
    identity: Arc<NodeIdentity>,
    stop: CancellationToken,
    _ends: DropGuard,
}

impl EarlyPorts {
    /// Creates the servers for the process that `identity` names. Its directory id may not be known yet.
    pub(super) fn new(metrics: PrometheusHandle, identity: NodeIdentity) -> Self {
        let stop = CancellationToken::new();
        Self {
            metrics,
            identity: Arc::new(identity),
            _ends: stop.clone().drop_guard(),
            stop,
        }
    }

    /// This process's identity.
    pub(super) fn identity(&self) -> Arc<NodeIdentity> {
        Arc::clone(&self.identity)
    }

    /// Temporarily serves the HTTP endpoints and `console` on a client port, and returns the port.
    pub(super) fn serve_client(
        &self,
        port: TcpListener,
        tls: Tls,
        console: Router,
        has_sasl: bool,
    ) -> std::io::Result<TcpListener> {
        let web = self.pages(Routes::default()).merge(console);
        let web = if has_sasl {
            auth::before_logins_work(web)
        } else {
            web
        };
        self.serve(port, tls, PeerPolicy::Clients, web)
    }

    /// Temporarily serves the HTTP endpoints and this node's identity on the internal port, and returns the port.
    pub(super) fn serve_internal(
        &self,
        port: TcpListener,
        tls: Tls,
        audience: PeerPolicy,
    ) -> std::io::Result<TcpListener> {
        let nobody = ControllerLocator::new(Arc::clone(&self.identity), Vec::new());
        let node = NodeService::server(Arc::clone(&self.identity), nobody, None);
        self.serve(port, tls, audience, self.pages(Routes::new(node)))
    }

    fn pages(&self, grpc: Routes) -> Router {
        let opening = || Readiness {
            ready: false,
            detail: String::from("opening the log directories"),
        };
        http::router(self.metrics.clone(), Arc::new(opening), grpc)
    }

    /// Accepts on a duplicate of the socket, so that the port stays bound when this server stops.
    fn serve(
        &self,
        port: TcpListener,
        tls: Tls,
        audience: PeerPolicy,
        web: Router,
    ) -> std::io::Result<TcpListener> {
        let socket = port.into_std()?;
        let second = TcpListener::from_std(socket.try_clone()?)?;
        let services = Services {
            tls,
            audience,
            web,
            windows: Http2Windows::CLIENTS,
            kafka: Some(Arc::new(ClosedKafkaPort)),
        };
        let gate = ConnectionGate::new(ConnectionLimits::default());
        tokio::spawn(listener::serve(second, services, gate, self.stop.clone()));
        TcpListener::from_std(socket)
    }
}

/// Closes Kafka connections immediately, as if the port were not open yet.
struct ClosedKafkaPort;

impl KafkaService for ClosedKafkaPort {
    fn serve(&self, _: SniffedStream, _: Peer, _: CancellationToken) -> BoxFuture<'static, ()> {
        futures::future::ready(()).boxed()
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use protocol::grpc::v1::ProbeRequest;
    use protocol::grpc::v1::node_client::NodeClient;
    use protocol::{BrokerId, ClusterId, DirectoryId, IncarnationId};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tonic::Code;
    use tonic::transport::Endpoint;

    use super::*;
    use crate::config::HostPort;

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
    async fn a_broker_that_recovers_says_which_run_it_is_and_keeps_its_ports() {
        let incarnation = IncarnationId::random();
        let cluster = ClusterId::new("test").unwrap();
        let identity = NodeIdentity::new(BrokerId(1), DirectoryId::ZERO, incarnation, Some(cluster));
        let early = EarlyPorts::new(http::recorder().handle(), identity);
        let any = HostPort::new("127.0.0.1", 0);
        let port = || listener::bind(&any);
        let internal = early
            .serve_internal(port().await.unwrap(), Tls::Never, PeerPolicy::Nodes)
            .unwrap();
        let client = early
            .serve_client(port().await.unwrap(), Tls::Never, Router::new(), true)
            .unwrap();
        let (internal_at, client_at) = (internal.local_addr().unwrap(), client.local_addr().unwrap());
        assert_eq!(probe(internal_at).await, Ok(incarnation));
        assert_eq!(probe(client_at).await, Err(Code::Unimplemented));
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
