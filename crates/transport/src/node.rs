//! Server and client TLS for connections between nodes that have node certificates.

use std::sync::Arc;

use protocol::BrokerId;
use security::tls::{ClientAuth, NodeTlsSettings, PlaintextToTlsMigrationStage};

use crate::validation::ExpectedNodeIdentity;
use crate::{ClientTls, Dialer, ServerTls, TlsError};

/// A node's TLS configuration for incoming and outgoing internal connections.
#[derive(Clone, Debug, Default)]
pub struct NodeTls(Option<NodeTlsConfigs>);

#[derive(Clone, Debug)]
struct NodeTlsConfigs {
    step: PlaintextToTlsMigrationStage,
    server: Arc<ServerTls>,
    client: Arc<ClientTls>,
}

impl NodeTls {
    /// Disables TLS in both directions.
    pub const fn none() -> Self {
        Self(None)
    }

    /// Reads the node's certificate and the cluster's CA certificates. Fails if other nodes require a node certificate
    /// and this certificate does not identify this node.
    pub fn new(settings: &NodeTlsSettings) -> Result<Self, TlsError> {
        let node = ExpectedNodeIdentity {
            id: BrokerId(settings.node_id),
            hosts: settings.hosts.clone(),
        };
        Self::build(settings, Some(node))
    }

    /// As [`Self::new`], for a node whose own certificate does not identify it. Other nodes can call it, and reject its
    /// calls.
    pub(crate) fn without_identity(settings: &NodeTlsSettings) -> Result<Self, TlsError> {
        Self::build(settings, None)
    }

    fn build(settings: &NodeTlsSettings, node: Option<ExpectedNodeIdentity>) -> Result<Self, TlsError> {
        let mut tls = settings.tls.clone();
        // Health checks need no certificate. Other calls are authorized per request.
        tls.client_auth = ClientAuth::Requested;
        if tls.trust.is_none() {
            return Err(TlsError::NoAuthority);
        }
        let server = Arc::new(ServerTls::for_node(tls, node)?);
        if settings.step == PlaintextToTlsMigrationStage::Require {
            server.check_node()?;
        }
        Ok(Self(Some(NodeTlsConfigs {
            step: settings.step,
            client: Arc::new(ClientTls::of_node(Arc::clone(&server))),
            server,
        })))
    }

    /// The server-side TLS configuration of the inter-broker or controller listener, which also accepts plaintext
    /// connections.
    pub fn server(&self) -> Option<&Arc<ServerTls>> {
        self.0.as_ref().map(|both| &both.server)
    }

    /// The connector that opens connections to other nodes with this TLS configuration.
    pub fn dialer(&self) -> Dialer {
        match &self.0 {
            Some(both) if both.step != PlaintextToTlsMigrationStage::Accept => {
                Dialer::tls(Arc::clone(&both.client))
            }
            _ => Dialer::plain(),
        }
    }

    /// Whether other nodes must use TLS and present a certificate, so that plaintext connections from them are
    /// rejected.
    pub fn is_required(&self) -> bool {
        self.0
            .as_ref()
            .is_some_and(|both| both.step == PlaintextToTlsMigrationStage::Require)
    }

    /// The key store and trust store that serve both incoming and outgoing connections, so that the caller can reload
    /// them. `None` without TLS.
    pub fn credentials(&self) -> Option<Arc<ServerTls>> {
        self.server().cloned()
    }
}
