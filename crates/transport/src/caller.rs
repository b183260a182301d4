//! The authenticated identity of a caller on an inter-broker or controller listener, and validation of the node id that
//! it claims.

use std::future::Future;

use protocol::BrokerId;
use tonic::Status;

use crate::Certificate;

/// What a peer's TLS certificate proves about it being a cluster node. It is meaningful only on inter-broker and
/// controller listeners, which trust the cluster's own CA.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerCertificateIdentity {
    /// Unauthenticated: the connection has no TLS.
    Plain,
    /// Unauthenticated: the connection has TLS, but the peer presented no certificate.
    NoCertificate,
    /// The peer has a certificate without a node id, for example a monitoring tool.
    Guest,
    /// The peer has presented the certificate of this node id.
    Node(BrokerId),
}

/// The caller claims a node id that differs from the one in its certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the caller claims to be node {claimed}, but its certificate belongs to node {shown}")]
pub struct NodeIdMismatch {
    /// The node id that the caller claims.
    pub claimed: BrokerId,
    /// The node id in its certificate.
    pub shown: BrokerId,
}

tokio::task_local! {
    /// The certificate identity of the peer whose request the current task is handling.
    static CALLER: PeerCertificateIdentity;
}

impl PeerCertificateIdentity {
    /// Determines from a TLS peer's certificate, if it has one, whether the peer is a cluster node and which.
    pub fn of(certificate: Option<&Certificate>) -> Self {
        match certificate {
            None => Self::NoCertificate,
            Some(certificate) => certificate.node().map_or(Self::Guest, Self::Node),
        }
    }

    /// Returns the certificate identity of the peer whose request the current task is handling. In-process calls have
    /// no peer and need no proof.
    pub fn of_caller() -> Self {
        CALLER.try_with(|caller| *caller).unwrap_or(Self::Plain)
    }

    /// Runs a request handler with this peer as the caller. Tasks that the handler spawns do not inherit the caller.
    pub async fn scope<F: Future>(self, responding: F) -> F::Output {
        CALLER.scope(self, responding).await
    }
}

/// Checks that the current caller, which claims to be `node`, did not present another node's certificate. A caller
/// without a node certificate passes, because the port has already admitted it.
pub fn check_caller(node: BrokerId) -> Result<(), NodeIdMismatch> {
    match PeerCertificateIdentity::of_caller() {
        PeerCertificateIdentity::Node(shown) if shown != node => Err(NodeIdMismatch { claimed: node, shown }),
        _ => Ok(()),
    }
}

/// Converts the error to a gRPC status other than FAILED_PRECONDITION, because a controller that receives that status
/// considers the target node dead.
impl From<NodeIdMismatch> for Status {
    fn from(mismatch: NodeIdMismatch) -> Self {
        Self::unauthenticated(mismatch.to_string())
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn the_claimed_node_id_must_match_the_certificate() {
        let says = |caller: PeerCertificateIdentity, node: i32| {
            let checked = caller.scope(async move { check_caller(BrokerId(node)) });
            checked.now_or_never().expect("nothing to wait for")
        };
        let two = PeerCertificateIdentity::Node(BrokerId(2));
        assert_eq!(says(two, 2), Ok(()));
        let (claimed, shown) = (BrokerId(1), BrokerId(2));
        assert_eq!(says(two, 1), Err(NodeIdMismatch { claimed, shown }));
        assert_eq!(
            says(PeerCertificateIdentity::Plain, 1),
            Ok(()),
            "while the port lets it in"
        );
        assert_eq!(check_caller(BrokerId(1)), Ok(()), "within one process");
    }
}
