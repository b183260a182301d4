//! This process's identity in the handshake between nodes, and the validation of a peer's handshake.

use std::sync::OnceLock;

use protocol::grpc::v1::InternalHello;
use protocol::hello::{HandshakeMismatch, LocalNodeIdentity};
use protocol::{BrokerId, ClusterId, DirectoryId, IncarnationId};
use tokio::sync::watch;
use tonic::Status;
use transport::{Dialer, NodeIdMismatch, check_caller};

/// The identity of one node process: its node id, directory id, incarnation id and cluster id.
#[derive(Debug)]
pub struct NodeIdentity {
    node_id: BrokerId,
    directory_id: DirectoryId,
    incarnation: IncarnationId,
    cluster_id: OnceLock<ClusterId>,
    dialer: Dialer,
    controller: watch::Sender<Option<IncarnationId>>,
}

/// Why a peer's handshake was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum HandshakeError {
    /// The peer's handshake is incompatible with this node, for example because it names another cluster.
    #[error(transparent)]
    Mismatch(#[from] HandshakeMismatch),
    /// The handshake's node id differs from that in the peer's certificate.
    #[error(transparent)]
    NodeIdMismatch(#[from] NodeIdMismatch),
}

impl From<HandshakeError> for Status {
    fn from(why: HandshakeError) -> Self {
        match why {
            HandshakeError::Mismatch(mismatch) => mismatch.into(),
            HandshakeError::NodeIdMismatch(impostor) => impostor.into(),
        }
    }
}

impl NodeIdentity {
    /// Creates this process's identity. A broker that has never reached its quorum has no cluster id yet.
    pub fn new(
        node_id: BrokerId,
        directory_id: DirectoryId,
        incarnation: IncarnationId,
        cluster_id: Option<ClusterId>,
    ) -> Self {
        Self {
            node_id,
            directory_id,
            incarnation,
            cluster_id: cluster_id.map_or_else(OnceLock::new, OnceLock::from),
            dialer: Dialer::plain(),
            controller: watch::Sender::new(None),
        }
    }

    /// Sets the connector (`Dialer`) that opens and secures this node's connections to other nodes.
    #[must_use]
    pub fn dialing(self, dialer: Dialer) -> Self {
        Self { dialer, ..self }
    }

    /// The connector that opens and secures connections to other nodes.
    pub fn dialer(&self) -> &Dialer {
        &self.dialer
    }

    /// The node id.
    pub fn node_id(&self) -> BrokerId {
        self.node_id
    }

    /// The incarnation id of this process.
    pub fn incarnation(&self) -> IncarnationId {
        self.incarnation
    }

    /// The cluster id, once it is known.
    pub fn cluster_id(&self) -> Option<&ClusterId> {
        self.cluster_id.get()
    }

    /// Adopts the quorum's cluster id. Returns `false` if this node belongs to another cluster.
    pub fn join_cluster(&self, cluster_id: ClusterId) -> bool {
        *self.cluster_id.get_or_init(|| cluster_id.clone()) == cluster_id
    }

    /// The process of the controller with which this broker registered last. The metadata lists only those of brokers.
    pub fn controller(&self) -> watch::Receiver<Option<IncarnationId>> {
        self.controller.subscribe()
    }

    pub(crate) fn set_controller(&self, incarnation: IncarnationId) {
        self.controller.send_replace(Some(incarnation));
    }

    /// Builds the handshake for a peer. `expected` is the node id that the peer should have.
    pub fn hello(&self, expected: Option<BrokerId>) -> InternalHello {
        self.local().hello(expected)
    }

    /// Validates a peer's handshake. An unknown cluster id, on either side, matches any cluster. If the peer presented
    /// a node certificate, the handshake must name that node.
    pub fn check(&self, hello: &InternalHello) -> Result<(), HandshakeError> {
        check_caller(BrokerId(hello.node_id))?;
        Ok(self.local().check(hello)?)
    }

    fn local(&self) -> LocalNodeIdentity<'_> {
        LocalNodeIdentity {
            cluster_id: self.cluster_id(),
            node_id: self.node_id,
            directory_id: self.directory_id,
            incarnation: self.incarnation,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(id: i32) -> NodeIdentity {
        NodeIdentity::new(BrokerId(id), DirectoryId::random(), IncarnationId::random(), None)
    }

    #[test]
    fn the_cluster_id_is_set_once_and_other_clusters_are_rejected() {
        let (me, stranger) = (node(1), node(2));
        assert!(stranger.join_cluster(ClusterId::new("b").unwrap()));
        assert_eq!(me.check(&stranger.hello(None)), Ok(()));
        assert!(me.join_cluster(ClusterId::new("a").unwrap()));
        assert!(me.join_cluster(ClusterId::new("a").unwrap()));
        assert!(!me.join_cluster(ClusterId::new("b").unwrap()));
        assert_eq!(me.hello(None).cluster_id, "a");
        assert!(matches!(
            me.check(&stranger.hello(None)),
            Err(HandshakeError::Mismatch(HandshakeMismatch::Cluster { .. }))
        ));
    }
}
