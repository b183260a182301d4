//! Serves Kafka, gRPC and HTTP on one port. The protocol is detected from a connection's first bytes, after the
//! handshake if it uses TLS.
//!
//! A port has services for clients, for nodes, or both. The inter-broker listener usually has both. Its connections are
//! then told apart by `routing`, and `admission` keeps the clients' limits away from nodes.

mod abandoned;
mod admission;
mod anonymous_nodes;
mod bind;
mod gate;
mod gathered_body;
mod node_calls;
mod node_login;
mod overflow;
mod oversized;
mod peer;
mod peer_policy;
mod routing;
mod sniff;
mod sniffed;
pub mod stall;
mod tls;
mod web;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use bytes::{Bytes, BytesMut};
use futures::future::BoxFuture;
use protocol::log_limiter::LogRateLimiter;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{debug, warn};

pub use anonymous_nodes::ControllerListenerAccess;
pub use bind::{BindError, bind, bind_for_node};
pub use gate::{ConnectionLimiter, ConnectionLimits, MetadataImageSource};
pub use node_calls::NodeCallRights;
pub use peer::Peer;
pub use peer_policy::{BrokerListenerAccess, InterNodeAccessPolicy, warn_of_exposure};
pub use routing::HELLO_HEADER;
pub use sniffed::{MaybeTlsStream, RewoundStream, SniffedStream};
pub use tls::{TlsMode, watch_certificate};
pub use web::Http2Windows;

use abandoned::AbandonedChanges;
use admission::{ClientAdmissionError, ConnectionAdmission};
use node_login::LoginError;
use overflow::OverLimitConnections;
use peer_policy::InterNodeAccessError;
use routing::ConnectionRouter;
use sniff::DetectedProtocol;

use crate::metric_names;

/// The delay after a failed accept, for example when file descriptors have run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// How long connections may take to close after shutdown begins.
const DRAIN: Duration = Duration::from_secs(2);
/// How long the requests of a client that has gone away may take to finish. It is the longest timeout of an admin request.
pub const FINISH_TIMEOUT: Duration = Duration::from_secs(300);
const PLAINTEXT_ON_TLS: &str = "closed the connection of a PLAINTEXT client on a TLS port; its security.protocol \
 must be SSL or SASL_SSL";

/// Serves connections that speak Kafka's protocol.
pub trait KafkaService: Send + Sync + 'static {
    /// Serves one connection until it closes. After `stop`, no further request is accepted.
    fn serve(&self, stream: SniffedStream, peer: Peer, stop: CancellationToken) -> BoxFuture<'static, ()>;
}

/// The services that a listener provides to clients and to other cluster nodes.
#[derive(Debug)]
pub struct ListenerServices {
    /// Whether the listener uses TLS.
    pub tls: TlsMode,
    /// The services for clients, if the port has any.
    pub clients: Option<ClientServices>,
    /// The services for the cluster's nodes, if the port has any.
    pub nodes: Option<InterNodeServices>,
}

/// A port's services for clients.
pub struct ClientServices {
    /// The router for HTTP/1, HTTP/2 and gRPC requests.
    pub web: Router,
    /// Whether a request with this method and path is a change, which is finished even if its client goes away.
    pub is_change: fn(&http::Method, &str) -> bool,
    /// The service for Kafka protocol connections.
    pub kafka: Arc<dyn KafkaService>,
    /// The connection limits.
    pub gate: ConnectionLimiter,
    /// Whether clients need a certificate (`ssl.client.auth=required`).
    pub requires_certificate: bool,
    /// The token that disconnects the clients when it is cancelled. Cluster nodes stay connected until the whole
    /// listener stops.
    pub stop: CancellationToken,
    /// Tracks the open client connections, and the unfinished changes of closed ones.
    pub connections: TaskTracker,
}

/// A port's services for the cluster's nodes.
#[derive(Debug)]
pub struct InterNodeServices {
    /// The router for gRPC, health check and metrics requests.
    pub web: Router,
    /// The policy that decides which peers count as cluster nodes and may call these services.
    pub policy: InterNodeAccessPolicy,
}

impl ListenerServices {
    /// A port that serves only nodes.
    pub fn for_nodes(nodes: InterNodeServices) -> Self {
        Self {
            tls: TlsMode::of_nodes(&nodes.policy.listener),
            clients: None,
            nodes: Some(nodes),
        }
    }
}

impl std::fmt::Debug for ClientServices {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ClientServices").finish_non_exhaustive()
    }
}

/// Accepts and serves connections until `stop`, then waits a limited time for open ones to close.
pub fn serve(
    listener: TcpListener,
    services: ListenerServices,
    stop: CancellationToken,
) -> BoxFuture<'static, ()> {
    serve_with_admin(listener, services, None, stop)
}

/// Like [`serve`]. On a port that serves only nodes, `admin` gets the Kafka connections (KIP-919). It must perform the
/// listener's SASL login, and authorize each request.
pub fn serve_with_admin(
    listener: TcpListener,
    services: ListenerServices,
    admin: Option<Arc<dyn KafkaService>>,
    stop: CancellationToken,
) -> BoxFuture<'static, ()> {
    // Without the box, each calling crate would compile the HTTP/2 server again, at its own optimisation level.
    Box::pin(accept_connections(listener, services, admin, stop))
}

async fn accept_connections(
    listener: TcpListener,
    services: ListenerServices,
    admin: Option<Arc<dyn KafkaService>>,
    stop: CancellationToken,
) {
    let clients_stop = services.clients.as_ref().map_or(&stop, |clients| &clients.stop);
    // On a shared port, the broker waits for this tracker itself, because its clients are stopped before the nodes.
    let clients = services.clients.as_ref();
    let client_work = clients.map_or_default(|clients| clients.connections.clone());
    let port = Arc::new(ListenerState {
        abandoned: AbandonedChanges::new(clients_stop.clone(), client_work.clone()),
        services,
        admin,
        overflow: OverLimitConnections::default(),
        stop: stop.clone(),
        cut: CancellationToken::new(),
        rejections: LogRateLimiter::new(),
        connection_log_limiter: LogRateLimiter::new(),
        denials: LogRateLimiter::new(),
        oversized: LogRateLimiter::new(),
    });
    let connections = TaskTracker::new();
    loop {
        let accepted = tokio::select! {
            // A stopping server would close what it accepts, and its successor may share the socket.
            biased;
            () = stop.cancelled() => break,
            accepted = listener.accept() => accepted,
        };
        match accepted {
            Ok((stream, peer)) => {
                // Report an IPv4 client of a dual-stack socket by its IPv4 address.
                let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
                let (port, cut) = (Arc::clone(&port), port.cut.clone());
                let pace = match (&port.services.clients, &port.services.nodes) {
                    (Some(clients), None) => clients.gate.pace(),
                    _ => Duration::ZERO,
                };
                let connection = cut.run_until_cancelled_owned(port.connection(stream, peer));
                supervision::spawn_contained("connection", connections.track_future(connection));
                // The new task checks the limits. A burst that was accepted ahead of it would take the logs' file descriptors.
                tokio::task::yield_now().await;
                if !pace.is_zero() {
                    // New connections wait in the kernel's backlog until the rate limit allows them.
                    tokio::select! {
                        () = stop.cancelled() => break,
                        () = tokio::time::sleep(pace) => {}
                    }
                }
            }
            Err(error) => {
                if let Some(turn) = port.rejections.may_log() {
                    warn!(%error, "a connection could not be accepted{turn}");
                }
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
    // Refuse new connections from now on, instead of leaving them in the backlog.
    drop(listener);
    connections.close();
    if timeout(DRAIN, connections.wait()).await.is_err() {
        debug!(
            open = connections.len(),
            "connections were still open after the timeout for closing them at shutdown"
        );
        port.cut.cancel();
        connections.wait().await;
    }
    // Only abandoned changes can be left. Those of connections that were cut have had their time.
    if !port.cut.is_cancelled() {
        client_work.close();
        client_work.wait().await;
    }
}

struct ListenerState {
    services: ListenerServices,
    admin: Option<Arc<dyn KafkaService>>,
    overflow: OverLimitConnections,
    abandoned: AbandonedChanges,
    stop: CancellationToken,
    /// The token that force-closes the remaining connections, once the time for a graceful close at shutdown has
    /// expired.
    cut: CancellationToken,
    /// Limits log lines about connections that could not be accepted.
    rejections: LogRateLimiter,
    /// Limits log lines about clients that use the wrong protocol.
    connection_log_limiter: LogRateLimiter,
    /// Limits log lines about peers that call inter-node services without being authorized as cluster nodes.
    denials: LogRateLimiter,
    /// Limits log lines about HTTP and gRPC requests that are too large.
    oversized: LogRateLimiter,
}

impl ListenerState {
    async fn connection(self: Arc<Self>, stream: TcpStream, address: SocketAddr) {
        match ConnectionAdmission::new(&self.services, &self.overflow, address.ip()) {
            Ok((admission, expired)) => tokio::select! {
                () = self.serve_admitted(stream, address, admission) => {}
                () = expired => {}
            },
            Err(reason) => self.log_rejected_client(address, &reason),
        }
    }

    async fn serve_admitted(
        self: &Arc<Self>,
        stream: TcpStream,
        address: SocketAddr,
        admission: Arc<ConnectionAdmission>,
    ) {
        if let Err(error) = stream.set_nodelay(true) {
            debug!(peer = %address, %error, "connection broke");
            return;
        }
        let opened = tokio::select! {
            () = self.stop.cancelled() => return,
            () = admission.clients_stopped(&self.services) => return,
            opened = self.open(stream, address) => opened,
        };
        // A peer that sends nothing, or an unsupported protocol, gets no response.
        let Some((protocol, mut stream, peer)) = opened else {
            return;
        };
        let login = match (protocol, &self.services.nodes) {
            (DetectedProtocol::Http, _) => None,
            (DetectedProtocol::NodeLogin, Some(nodes)) => {
                let login = node_login::accept(&mut stream, &nodes.policy, &peer);
                match timeout(tls::HANDSHAKE, login).await {
                    Ok(Ok(login)) => login,
                    Ok(Err(LoginError::Io(_))) | Err(_) => {
                        return debug!(peer = %address, "another node's SASL login timed out, or its connection closed during the login");
                    }
                    Ok(Err(error)) => {
                        return self
                            .should_log(address, &format!("another node's SASL login failed: {error}"));
                    }
                }
            }
            (DetectedProtocol::NodeLogin, None) => {
                return self.should_log(
                    address,
                    "another broker or controller connected to a client listener; check inter.broker.listener.name",
                );
            }
            (DetectedProtocol::Kafka, _) => return self.serve_kafka(stream, peer, &admission).await,
            (DetectedProtocol::Tls, _) => {
                return self.should_log(
                    address,
                    "closed a connection that began a second TLS handshake inside its TLS session",
                );
            }
        };
        let router = ConnectionRouter::new(Arc::clone(self), peer, login, admission);
        web::serve_connection(stream, router, self).await;
    }

    async fn serve_kafka(&self, stream: SniffedStream, peer: Peer, admission: &ConnectionAdmission) {
        if let (Some(admin), Some(nodes)) = (&self.admin, &self.services.nodes) {
            match nodes.policy.check_admin_client(&peer) {
                Ok(()) => admin.serve(stream, peer, self.stop.clone()).await,
                Err(denial) => self.log_rejected_client(peer.address, &ClientAdmissionError::Denied(denial)),
            }
            return;
        }
        match admission.client(&self.services, &peer) {
            Ok(clients) => {
                admission.pace(&self.services).await;
                let _counted = ConnectionGaugeGuard::new();
                clients.kafka.serve(stream, peer, clients.stop.clone()).await;
            }
            Err(reason) => self.log_rejected_client(peer.address, &reason),
        }
    }

    fn log_rejected_client(&self, peer: SocketAddr, reason: &ClientAdmissionError) {
        match reason {
            ClientAdmissionError::Stopping => {}
            ClientAdmissionError::Denied(InterNodeAccessError::NoTls) => {
                self.should_log(peer, PLAINTEXT_ON_TLS);
            }
            refused => {
                if let Some(turn) = self.rejections.may_log() {
                    warn!(%peer, %refused, "connection refused{turn}");
                }
            }
        }
    }

    /// `connections.max.idle.ms`.
    fn idle(&self) -> Duration {
        let clients = self.services.clients.as_ref();
        clients.map_or_else(
            || ConnectionLimits::default().idle,
            |clients| clients.gate.limits().idle,
        )
    }

    /// Detects a connection's protocol, after the TLS handshake if there is one. Returns `None` if the connection
    /// closed, timed out, or does not match the port's TLS setting.
    async fn open(
        &self,
        stream: TcpStream,
        address: SocketAddr,
    ) -> Option<(DetectedProtocol, SniffedStream, Peer)> {
        let idle = self.idle();
        let (tls, read_timeout) = match &self.services.tls {
            TlsMode::Never => (None, idle),
            TlsMode::Always(tls) | TlsMode::Either(tls) => (Some(tls), idle.min(tls::HANDSHAKE)),
        };
        let (protocol, stream) = timeout(read_timeout, read_first(stream)).await.ok()??;
        let tls = match (protocol, tls) {
            (DetectedProtocol::Tls, Some(tls)) => tls,
            (DetectedProtocol::Tls, None) => {
                self.should_log(
                    address,
                    "closed the connection of a TLS client on a PLAINTEXT port; its security.protocol must be \
                     PLAINTEXT or SASL_PLAINTEXT",
                );
                return None;
            }
            (_, Some(_)) if matches!(self.services.tls, TlsMode::Always(_)) => {
                // A health check finds out that a port has TLS by trying HTTP first.
                if matches!(protocol, DetectedProtocol::Http) {
                    debug!(peer = %address, "closed an HTTP connection on a TLS port; it must use HTTPS");
                } else {
                    self.should_log(address, PLAINTEXT_ON_TLS);
                }
                return None;
            }
            _ => return Some((protocol, stream.into_plain(), Peer::plain(address))),
        };
        let nodes = self.services.nodes.as_ref();
        let has_node_certificates = nodes.is_some_and(|nodes| nodes.policy.listener.has_node_certificate());
        let handshake_result = timeout(
            idle.min(tls::HANDSHAKE),
            tls::accept(tls, has_node_certificates, stream, address),
        )
        .await;
        let (stream, peer) = match handshake_result {
            Ok(Ok(accepted)) => accepted,
            Ok(Err(error)) => {
                if let Some(turn) = self.connection_log_limiter.may_log() {
                    warn!(peer = %address, %error, "a TLS handshake failed{turn}");
                }
                return None;
            }
            Err(_) => {
                debug!(peer = %address, "a TLS handshake timed out");
                return None;
            }
        };
        let (protocol, stream) = timeout(idle, read_first(stream)).await.ok()??;
        Some((protocol, stream, peer))
    }

    /// Logs a rate-limited warning about a client that uses the wrong protocol.
    fn should_log(&self, peer: SocketAddr, what: &str) {
        if let Some(turn) = self.connection_log_limiter.may_log() {
            warn!(%peer, "{what}{turn}");
        }
    }
}

/// Counts a Kafka connection while it lives.
struct ConnectionGaugeGuard;

impl ConnectionGaugeGuard {
    fn new() -> Self {
        metrics::gauge!(metric_names::CONNECTIONS).increment(1);
        Self
    }
}

impl Drop for ConnectionGaugeGuard {
    fn drop(&mut self) {
        metrics::gauge!(metric_names::CONNECTIONS).decrement(1);
    }
}

/// Reads the connection's first bytes until its protocol is known. Returns `None` if the connection closes first.
async fn read_first<S: AsyncRead + Unpin>(mut stream: S) -> Option<(DetectedProtocol, RewoundStream<S>)> {
    let mut first = BytesMut::with_capacity(sniff::ENOUGH);
    loop {
        let room = sniff::ENOUGH.saturating_sub(first.len()) as u64;
        let read = (&mut stream).take(room).read_buf(&mut first).await;
        if !matches!(read, Ok(count) if count > 0) {
            return None;
        }
        if let Some(protocol) = sniff::classify(&first) {
            return Some((protocol, RewoundStream::new(Bytes::from(first), stream)));
        }
    }
}
