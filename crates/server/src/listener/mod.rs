//! Serves Kafka, gRPC and HTTP on one port. The protocol is detected from a connection's first bytes, after the
//! handshake if it uses TLS.
//!
//! The same server runs a broker's client port, a broker's internal port and a controller's port. They differ only in
//! the services that are mounted.

mod bind;
mod gate;
mod peer;
pub mod peer_policy;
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
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{debug, warn};

pub use bind::{BindError, bind};
pub use gate::{ConnectionGate, ConnectionLimits, ImageSource};
pub use peer::Peer;
pub use peer_policy::PeerPolicy;
pub use sniffed::{Connection, Rewound, SniffedStream};
pub use tls::{Tls, keep_certificate};
pub use web::Http2Windows;

use sniff::Protocol;

use crate::log_limiter::LogRateLimiter;
use crate::metric_names;

/// The delay after a failed accept, for example when file descriptors have run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// How long connections may take to close after shutdown begins.
const DRAIN: Duration = Duration::from_secs(2);

/// Serves connections that speak Kafka's protocol.
pub trait KafkaService: Send + Sync + 'static {
    /// Serves one connection to its end; after `stop` it takes no further request.
    fn serve(&self, stream: SniffedStream, peer: Peer, stop: CancellationToken) -> BoxFuture<'static, ()>;
}

/// What a port serves.
#[derive(Clone)]
pub struct Services {
    /// Whether it has TLS.
    pub tls: Tls,
    /// The peers that the port serves.
    pub audience: PeerPolicy,
    /// HTTP/1, HTTP/2 and gRPC.
    pub web: Router,
    /// Flow control for HTTP/2.
    pub windows: Http2Windows,
    /// Kafka, where the port has it.
    pub kafka: Option<Arc<dyn KafkaService>>,
}

impl std::fmt::Debug for Services {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Services")
            .field("tls", &self.tls)
            .field("audience", &self.audience)
            .field("windows", &self.windows)
            .field("kafka", &self.kafka.is_some())
            .finish_non_exhaustive()
    }
}

/// Accepts and serves connections until `stop`, then waits a limited time for open ones to close.
pub async fn serve(listener: TcpListener, services: Services, gate: ConnectionGate, stop: CancellationToken) {
    let port = Arc::new(Port {
        services,
        gate,
        stop: stop.clone(),
        cut: CancellationToken::new(),
        refusals: LogRateLimiter::new(),
        strangers: LogRateLimiter::new(),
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
                let pace = port.gate.pace();
                connections.spawn(cut.run_until_cancelled_owned(port.connection(stream, peer)));
                if !pace.is_zero() {
                    // New connections wait in the kernel's backlog until the rate limit allows them.
                    tokio::select! {
                        () = stop.cancelled() => break,
                        () = tokio::time::sleep(pace) => {}
                    }
                }
            }
            Err(error) => {
                if let Some(turn) = port.refusals.may_log() {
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
            "connections were still open after the drain timeout"
        );
        port.cut.cancel();
        connections.wait().await;
    }
}

struct Port {
    services: Services,
    gate: ConnectionGate,
    stop: CancellationToken,
    /// Cancelled when the drain timeout has expired.
    cut: CancellationToken,
    /// Limits log lines about connections that could not be accepted.
    refusals: LogRateLimiter,
    /// Limits log lines about clients that use the wrong protocol.
    strangers: LogRateLimiter,
}

impl Port {
    async fn connection(self: Arc<Self>, stream: TcpStream, peer: SocketAddr) {
        let place = match self.gate.admit(peer.ip()) {
            Ok(place) => place,
            Err(refused) => {
                if let Some(turn) = self.refusals.may_log() {
                    warn!(%peer, %refused, "connection refused{turn}");
                }
                return;
            }
        };
        if let Err(error) = stream.set_nodelay(true) {
            debug!(%peer, %error, "connection broke");
            return;
        }
        let opened = tokio::select! {
            () = self.stop.cancelled() => return,
            opened = self.open(stream, peer) => opened,
        };
        // A peer that sends nothing, or an unsupported protocol, gets no response.
        let Some((protocol, stream, peer)) = opened else {
            return;
        };
        match (protocol, &self.services.kafka) {
            (Protocol::Http, _) => {
                let idle = self.gate.limits().idle;
                web::serve_connection(stream, peer, &self.services, idle, self.stop.clone()).await;
            }
            (Protocol::Kafka, Some(kafka)) => {
                let _counted = Counted::new();
                kafka.serve(stream, peer, self.stop.clone()).await;
            }
            (Protocol::Kafka, None) => self.complain(
                peer.address,
                "this port serves nodes of the cluster; closed a connection that speaks neither gRPC nor HTTP",
            ),
            (Protocol::Tls, _) => self.complain(peer.address, "closed a connection that has TLS within TLS"),
        }
        drop(place);
    }
}

impl Port {
    /// Detects a connection's protocol, after the TLS handshake if there is one. Returns `None` if the connection
    /// closed, timed out, or does not match the port's TLS setting.
    async fn open(&self, stream: TcpStream, address: SocketAddr) -> Option<(Protocol, SniffedStream, Peer)> {
        let idle = self.gate.limits().idle;
        let (tls, patience) = match &self.services.tls {
            Tls::Never => (None, idle),
            Tls::Always(tls) => (Some(tls), idle.min(tls::HANDSHAKE)),
            Tls::Either(tls) => (Some(tls), idle),
        };
        let (protocol, stream) = timeout(patience, read_first(stream)).await.ok()??;
        let tls = match (protocol, tls) {
            (Protocol::Tls, Some(tls)) => tls,
            (Protocol::Tls, None) => {
                self.complain(
                    address,
                    "a TLS client on a PLAINTEXT port; closed: its security.protocol must be PLAINTEXT or SASL_PLAINTEXT",
                );
                return None;
            }
            (_, Some(_)) if matches!(self.services.tls, Tls::Always(_)) => {
                self.complain(
                    address,
                    "a PLAINTEXT client on a TLS port; closed: its security.protocol must be SSL or SASL_SSL",
                );
                return None;
            }
            _ => return Some((protocol, stream.into_plain(), Peer::plain(address))),
        };
        let shaken = timeout(
            idle.min(tls::HANDSHAKE),
            tls::accept(tls, self.services.audience, stream, address),
        )
        .await;
        let (stream, peer) = match shaken {
            Ok(Ok(accepted)) => accepted,
            Ok(Err(error)) => {
                if let Some(turn) = self.strangers.may_log() {
                    warn!(peer = %address, %error, "a TLS handshake failed{turn}");
                }
                return None;
            }
            Err(_) => {
                debug!(peer = %address, "a TLS handshake took too long");
                return None;
            }
        };
        let (protocol, stream) = timeout(idle, read_first(stream)).await.ok()??;
        Some((protocol, stream, peer))
    }

    /// Logs a rate-limited warning about a client that uses the wrong protocol.
    fn complain(&self, peer: SocketAddr, what: &str) {
        if let Some(turn) = self.strangers.may_log() {
            warn!(%peer, "{what}{turn}");
        }
    }
}

/// Counts a Kafka connection while it lives.
struct Counted;

impl Counted {
    fn new() -> Self {
        metrics::gauge!(metric_names::CONNECTIONS).increment(1);
        Self
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        metrics::gauge!(metric_names::CONNECTIONS).decrement(1);
    }
}

/// Reads until the protocol is known. `None` where the connection ended before.
async fn read_first<S: AsyncRead + Unpin>(mut stream: S) -> Option<(Protocol, Rewound<S>)> {
    let mut first = BytesMut::with_capacity(sniff::ENOUGH);
    loop {
        let room = sniff::ENOUGH.saturating_sub(first.len()) as u64;
        let read = (&mut stream).take(room).read_buf(&mut first).await;
        if !matches!(read, Ok(count) if count > 0) {
            return None;
        }
        if let Some(protocol) = sniff::classify(&first) {
            return Some((protocol, Rewound::new(Bytes::from(first), stream)));
        }
    }
}
