//! Shuts down this broker on request, or forwards the request to another broker.

use std::time::Duration;

use protocol::BrokerId;
use protocol::grpc::v1::ShutdownBrokerRequest;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use crate::peers::PeerConnections;

/// The timeout for another broker to acknowledge a shutdown request. It allows for a node that is also a controller,
/// which first asks the active controller whether the quorum can spare it.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);

/// Shuts down this broker, or asks another one to shut down.
#[derive(Clone, Debug)]
pub struct BrokerShutdownRequester {
    me: BrokerId,
    peers: PeerConnections,
    /// Cancelled once this broker has been asked to shut down.
    requested: CancellationToken,
}

impl BrokerShutdownRequester {
    /// Creates the handle for broker `me`, which shuts down when `requested` is cancelled.
    pub fn new(me: BrokerId, peers: PeerConnections, requested: CancellationToken) -> Self {
        Self { me, peers, requested }
    }

    /// Begins the controlled shutdown of broker `id`.
    pub async fn end(&self, id: BrokerId) -> Result<(), Status> {
        if id == self.me {
            tracing::info!("controlled shutdown was requested through the admin API");
            self.requested.cancel();
            return Ok(());
        }
        let mut admin = self.peers.admin(id, SHUTDOWN_TIMEOUT).await?;
        admin
            .shutdown_broker(ShutdownBrokerRequest { broker_id: id.get() })
            .await
            .map(|_| ())
            .map_err(|status| Status::new(status.code(), format!("broker {id}: {}", status.message())))
    }
}
