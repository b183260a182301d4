//! Counts a connection against its listener's client connection limits, from when it is accepted until it closes or
//! turns out to come from a cluster node.

use std::future::pending;
use std::net::IpAddr;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::time::sleep;
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::gate::{ConnectionPermit, ConnectionRejection};
use super::overflow::OverLimitConnections;
use super::peer_policy::InterNodeAccessError;
use super::{ClientServices, DRAIN, ListenerServices, Peer};

/// Why a connection may not send client requests on this listener.
#[derive(Clone, Debug, thiserror::Error)]
pub(super) enum ClientAdmissionError {
    #[error(
        "this port serves only the cluster's nodes. Connect to a client listener, or, for the inter-broker listener, set \
         ottla.inter.broker.listener.clients=true"
    )]
    NodesOnly,
    #[error(transparent)]
    Limit(ConnectionRejection),
    #[error("the broker is shutting down")]
    Stopping,
    #[error(transparent)]
    Denied(InterNodeAccessError),
}

/// The slot that a connection occupies: a normal one under the client connection limits, or one of the few spare slots
/// in which a connection above the limits may wait to be identified as a cluster node's. It is released when the
/// connection closes or is so identified.
#[derive(Debug)]
enum ConnectionLimitSlot {
    Client {
        _place: ConnectionPermit,
        _open: TaskTrackerToken,
    },
    Overflow {
        _waiting: DropGuard,
    },
}

/// The admission state of one connection: whether it counts against the client connection limits or belongs to a
/// cluster node.
#[derive(Debug)]
pub(super) struct ConnectionAdmission {
    slot: Mutex<Option<ConnectionLimitSlot>>,
    rejection: Option<ClientAdmissionError>,
    is_node: CancellationToken,
    paced: OnceCell<()>,
}

impl ConnectionAdmission {
    /// Counts a new connection against the client connection limits, and returns a future that completes when the
    /// connection must be closed. It can fail only on a listener that does not also serve cluster nodes.
    pub(super) fn new(
        services: &ListenerServices,
        overflow: &OverLimitConnections,
        address: IpAddr,
    ) -> Result<(Arc<Self>, impl Future<Output = ()> + use<>), ClientAdmissionError> {
        let (slot, rejection, expiry): (_, _, BoxFuture<'static, ()>) = match &services.clients {
            None => (None, Some(ClientAdmissionError::NodesOnly), pending().boxed()),
            Some(clients) => match client_slot(clients, address) {
                Ok(slot) => {
                    let stopped = clients.stop.clone().cancelled_owned();
                    (Some(slot), None, stopped.then(|()| sleep(DRAIN)).boxed())
                }
                Err(rejection) if services.nodes.is_none() => return Err(rejection),
                Err(rejection) => {
                    let (waiting, evicted) = overflow.enter(address);
                    (
                        Some(ConnectionLimitSlot::Overflow { _waiting: waiting }),
                        Some(rejection),
                        evicted.boxed(),
                    )
                }
            },
        };
        let is_node = CancellationToken::new();
        let admission = Arc::new(Self {
            slot: Mutex::new(slot),
            rejection,
            is_node: is_node.clone(),
            paced: OnceCell::new(),
        });
        Ok((admission, async move {
            expiry.await;
            if is_node.is_cancelled() {
                pending::<()>().await;
            }
        }))
    }

    /// Returns the listener's services for clients, if `peer` is allowed to use them.
    pub(super) fn client<'a>(
        &self,
        services: &'a ListenerServices,
        peer: &Peer,
    ) -> Result<&'a ClientServices, ClientAdmissionError> {
        if let Some(rejection) = &self.rejection {
            return Err(rejection.clone());
        }
        let clients = services.clients.as_ref().ok_or(ClientAdmissionError::NodesOnly)?;
        if services
            .nodes
            .as_ref()
            .is_some_and(|nodes| nodes.policy.lacks_tls(peer))
        {
            return Err(ClientAdmissionError::Denied(InterNodeAccessError::NoTls));
        }
        // With node certificates, the handshake accepts a missing certificate, and one that maps to no principal.
        let is_anonymous = peer.principal == security::Principal::anonymous();
        let has_node_certificate = services
            .nodes
            .as_ref()
            .is_some_and(|nodes| nodes.policy.listener.has_node_certificate());
        if has_node_certificate && clients.requires_certificate && is_anonymous {
            return Err(ClientAdmissionError::Denied(InterNodeAccessError::NoCertificate));
        }
        Ok(clients)
    }

    /// Delays a client to enforce `max.connection.creation.rate` on a port that also serves cluster nodes. Slowing down
    /// the accept loop there would delay the nodes too.
    pub(super) async fn pace(&self, services: &ListenerServices) {
        if let (Some(clients), Some(_)) = (&services.clients, &services.nodes) {
            let wait = async || match clients.gate.pace() {
                delay if delay.is_zero() => {}
                delay => sleep(delay).await,
            };
            self.paced.get_or_init(wait).await;
        }
    }

    /// Marks the connection as belonging to a cluster node, which exempts it from all client limits.
    pub(super) fn become_node(&self) {
        if !self.is_node() {
            self.is_node.cancel();
            self.slot.lock().take();
        }
    }

    pub(super) fn is_node(&self) -> bool {
        self.is_node.is_cancelled()
    }

    /// Completes once the connection is identified as coming from a cluster node.
    pub(super) async fn recognized_as_node(&self) {
        self.is_node.cancelled().await;
    }

    /// Completes when the listener starts disconnecting its clients for shutdown. It never completes for a cluster
    /// node's connection.
    pub(super) async fn clients_stopped(&self, services: &ListenerServices) {
        if let (Some(clients), None) = (&services.clients, &self.rejection) {
            clients.stop.cancelled().await;
            if !self.is_node() {
                return;
            }
        }
        pending::<()>().await;
    }
}

fn client_slot(
    clients: &ClientServices,
    address: IpAddr,
) -> Result<ConnectionLimitSlot, ClientAdmissionError> {
    // Taken first, so that a shutdown that finds no open connection admits none later.
    let open = clients.connections.token();
    if clients.stop.is_cancelled() {
        return Err(ClientAdmissionError::Stopping);
    }
    let place = clients.gate.admit(address).map_err(ClientAdmissionError::Limit)?;
    Ok(ConnectionLimitSlot::Client {
        _place: place,
        _open: open,
    })
}
