//! The identity of a connection's peer, from its address and TLS certificate.

use std::net::SocketAddr;

use security::Principal;
use transport::{Certificate, PeerCertificateIdentity};

/// The remote end of a connection. A SASL login has its own principal, which is not stored here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// The peer's socket address.
    pub address: SocketAddr,
    /// The certificate's principal, or `User:ANONYMOUS` if the peer presented none.
    pub principal: Principal,
    /// What the peer's TLS certificate proves about it being a cluster node.
    pub membership: PeerCertificateIdentity,
}

impl Peer {
    /// Whether the peer presented a certificate.
    pub(super) fn has_certificate(&self) -> bool {
        matches!(
            self.membership,
            PeerCertificateIdentity::Guest | PeerCertificateIdentity::Node(_)
        )
    }

    /// A plaintext peer.
    pub(super) fn plain(address: SocketAddr) -> Self {
        Self {
            address,
            principal: Principal::anonymous(),
            membership: PeerCertificateIdentity::Plain,
        }
    }

    /// Creates a peer for a TLS connection, from the certificate that it presented.
    pub(super) fn with_tls(
        address: SocketAddr,
        certificate: Option<&Certificate>,
        principal: Principal,
    ) -> Self {
        Self {
            address,
            principal,
            membership: PeerCertificateIdentity::of(certificate),
        }
    }
}
