//! Serves HTTP/1 and HTTP/2 connections. One router handles pages, health checks and gRPC.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::extract::ConnectInfo;
use hyper::body::Incoming;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::debug;

use super::Services;
use super::peer::Peer;
use super::peer_policy::PeerFilter;
use super::stall::StallLimit;

/// The timeout for an HTTP/1 request's headers, including the wait between requests, and for any connection's first
/// request. `connections.max.idle.ms` applies instead if it is shorter.
const HEADER_TIMEOUT: Duration = Duration::from_secs(30);
/// The interval and the timeout of HTTP/2 pings.
const KEEP_ALIVE: Duration = Duration::from_secs(10);
/// Largest HTTP/2 frame: whole batches in few frames.
const MAX_FRAME_BYTES: u32 = 1 << 20;

/// HTTP/2 flow-control windows, in bytes, and the limit on concurrent streams.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Http2Windows {
    /// On one stream.
    pub stream: u32,
    /// On all streams of a connection.
    pub connection: u32,
    /// Streams that a connection may have open: requests at a time.
    pub streams: u32,
}

impl Http2Windows {
    /// For clients: they send requests, not logs.
    pub const CLIENTS: Self = Self {
        stream: 1 << 20,
        connection: 4 << 20,
        streams: 128,
    };
    /// For nodes of the cluster: a stream carries whole logs, over real round-trip times.
    pub const NODES: Self = Self {
        stream: 8 << 20,
        connection: 16 << 20,
        streams: 1024,
    };
}

/// Serves one connection until the peer disconnects. Each request carries the peer's address ([`ConnectInfo`]) and
/// [`Principal`](security::Principal). No new request is accepted after `stop`.
///
/// A connection is closed if it sends no request within `idle` at most, or does not read its responses for `idle`. An
/// HTTP/2 connection that has sent a request stays open while it responds to pings.
pub(super) async fn serve_connection<S>(
    stream: S,
    peer: Peer,
    services: &Services,
    idle: Duration,
    stop: CancellationToken,
) where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let windows = services.windows;
    let patience = HEADER_TIMEOUT.min(idle);
    let mut builder = Builder::new(TokioExecutor::new());
    builder
        .http1()
        .timer(TokioTimer::new())
        .header_read_timeout(patience);
    builder
        .http2()
        .timer(TokioTimer::new())
        .initial_stream_window_size(windows.stream)
        .initial_connection_window_size(windows.connection)
        .max_frame_size(MAX_FRAME_BYTES)
        .max_concurrent_streams(windows.streams)
        .keep_alive_interval(KEEP_ALIVE)
        .keep_alive_timeout(KEEP_ALIVE);
    let asked = Arc::new(AtomicBool::new(false));
    let asks = Arc::clone(&asked);
    let router = TowerToHyperService::new(services.web.clone());
    let door = PeerFilter::new(services.audience, peer.membership);
    let service = service_fn(move |mut request: hyper::Request<Incoming>| {
        let extensions = request.extensions_mut();
        extensions.insert(ConnectInfo(peer.address));
        extensions.insert(peer.principal.clone());
        asks.store(true, Ordering::Relaxed);
        let refusal = door.refuse(request.uri().path());
        let answering = refusal
            .is_none()
            .then(|| peer.membership.answer(router.call(request)));
        async move {
            match (answering, refusal) {
                (Some(answering), _) => answering.await,
                (None, refusal) => Ok(refusal.unwrap_or_default()),
            }
        }
    });
    let connection = builder.serve_connection(TokioIo::new(StallLimit::new(stream, move || idle)), service);
    tokio::pin!(connection);
    let first_request = sleep(patience);
    tokio::pin!(first_request);
    let (mut stopping, mut waiting) = (false, true);
    loop {
        tokio::select! {
            result = connection.as_mut() => {
                if let Err(error) = result {
                    debug!(%error, "HTTP connection broke");
                }
                return;
            }
            () = first_request.as_mut(), if waiting => {
                waiting = false;
                if !asked.load(Ordering::Relaxed) {
                    debug!("HTTP connection without a request closed");
                    return;
                }
            }
            () = stop.cancelled(), if !stopping => {
                stopping = true;
                connection.as_mut().graceful_shutdown();
            }
        }
    }
}
