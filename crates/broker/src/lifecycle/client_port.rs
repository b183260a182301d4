//! Serves the Kafka protocol on the client port, once the broker is ready.

use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tracing::debug;

use crate::api::auth::CredentialVerifier;
use crate::api::kafka::connection;
use crate::api::kafka::connection::ConnectionInfo;
use crate::context::BrokerContext;
use server::listener::{KafkaService, Peer, SniffedStream};
use server::log_limiter::LogRateLimiter;

/// Serves the Kafka connections of one listener.
pub(super) struct KafkaConnectionHandler {
    pub(super) listener: Arc<str>,
    pub(super) context: Arc<BrokerContext>,
    /// The verifier of SASL credentials. `None` if the listener does not use SASL.
    pub(super) verifier: Option<Arc<CredentialVerifier>>,
    /// Limits log lines about connections that the broker closes.
    pub(super) log_limiter: LogRateLimiter,
    /// Whether the broker has become ready since it started. Until then connections are closed immediately, so that
    /// clients try another broker.
    pub(super) open: watch::Receiver<bool>,
}

impl KafkaService for KafkaConnectionHandler {
    fn serve(&self, stream: SniffedStream, peer: Peer, stop: CancellationToken) -> BoxFuture<'static, ()> {
        if !*self.open.borrow() {
            debug!(peer = %peer.address, "connection closed: the broker is still starting");
            return futures::future::ready(()).boxed();
        }
        let info = ConnectionInfo {
            listener: Arc::clone(&self.listener),
            peer: peer.address,
            principal: peer.principal,
            verifier: self.verifier.clone(),
            log_limiter: self.log_limiter.clone(),
        };
        connection::serve(stream, Arc::clone(&self.context), info, stop).boxed()
    }
}
