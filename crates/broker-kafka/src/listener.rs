//! Serves the Kafka protocol on a client port once the broker is ready, and on the controller listener.

use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use protocol::log_limiter::LogRateLimiter;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tracing::debug;

use crate::connection;
use crate::connection::ConnectionInfo;
use broker::serving_node::ServingNode;
use broker_api::auth::CredentialVerifier;
use server::listener::{KafkaService, Peer, SniffedStream};

/// Serves the Kafka connections of one listener.
#[derive(Debug)]
pub struct KafkaConnectionHandler {
    /// The name of the listener.
    pub listener: Arc<str>,
    /// The components that the handlers reach through the service layer.
    pub node: ServingNode,
    /// The verifier of SASL credentials. `None` if the listener does not use SASL.
    pub verifier: Option<Arc<CredentialVerifier>>,
    /// Limits log lines about connections that the broker closes.
    pub log_limiter: LogRateLimiter,
    /// Whether the broker has become ready since it started. Until then connections are closed immediately, so that
    /// clients try another broker.
    pub open: watch::Receiver<bool>,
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
        connection::serve(stream, self.node.clone(), info, stop).boxed()
    }
}
