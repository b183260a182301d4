//! The reasons for which a connection to a node cannot be made.

use std::io;

use rustls::{AlertDescription, CertificateError};

/// Why a connection to an address failed. It is displayed as a clause that follows the address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConnectFailure {
    /// The host name does not resolve.
    #[error("the name does not resolve")]
    Unresolved,
    /// The first lookup of the host name has not finished.
    #[error("the name server is slow or does not respond")]
    SlowLookup,
    /// The host is reachable, but the port is closed.
    #[error("the connection is refused")]
    Refused,
    /// Packets are dropped, or the process hangs.
    #[error("the node does not respond")]
    TimedOut,
    /// The peer closes the connection, both with and without TLS.
    #[error("the connection is closed at once")]
    Closed,
    /// The port requires TLS, but the connection was plaintext.
    #[error("the port requires TLS")]
    RequiresTls,
    /// The port is plaintext, but the connection used TLS.
    #[error("the port has no TLS")]
    LacksTls,
    /// The server is not Ottla, because it does not speak HTTP/2, which every Ottla port supports.
    #[error("the server at that address is not Ottla")]
    OtherService,
    /// Both sides speak TLS, and the handshake failed.
    #[error(transparent)]
    Tls(#[from] TlsFailure),
    /// Any other failure, with the operating system's message.
    #[error("{0}")]
    Other(String),
}

/// Why a TLS handshake failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TlsFailure {
    /// The server's certificate is for other hosts.
    #[error("the certificate names {}, not {host}", if names.is_empty() { "no host".to_owned() } else { names.join(", ") })]
    WrongName {
        /// The host that was connected to.
        host: String,
        /// The DNS names and addresses in the certificate.
        names: Vec<String>,
    },
    /// The server's certificate does not chain to a CA in the trust store.
    #[error("the certificate is not signed by a trusted CA")]
    UnknownIssuer,
    /// The certificate has expired according to this machine's clock.
    #[error("the certificate has expired")]
    Expired,
    /// The certificate is not valid yet according to this machine's clock.
    #[error("the certificate is not valid yet")]
    NotValidYet,
    /// The server requires a client certificate, and none was presented.
    #[error("the port requires a client certificate")]
    ClientCertificateRequired,
    /// The server rejected the client certificate, with this TLS alert.
    #[error("the port rejects the client certificate ({0})")]
    ClientCertificateRejected(String),
    /// Any other failure, with rustls' message.
    #[error("the TLS handshake fails: {0}")]
    Other(String),
}

impl From<io::Error> for ConnectFailure {
    fn from(error: io::Error) -> Self {
        use io::ErrorKind as Kind;
        let tls = error
            .get_ref()
            .and_then(|cause| cause.downcast_ref::<rustls::Error>());
        match (tls, error.kind()) {
            (Some(rustls::Error::InvalidMessage(_)), _) => Self::OtherService,
            (Some(tls), _) => Self::Tls(TlsFailure::of(tls)),
            (None, Kind::ConnectionRefused) => Self::Refused,
            (None, Kind::TimedOut) => Self::TimedOut,
            (None, Kind::UnexpectedEof | Kind::ConnectionReset | Kind::BrokenPipe) => Self::Closed,
            (None, _) => Self::Other(error.to_string()),
        }
    }
}

impl TlsFailure {
    pub(crate) fn of(error: &rustls::Error) -> Self {
        use AlertDescription as Alert;
        use CertificateError as Invalid;
        use rustls::Error::{AlertReceived, InvalidCertificate};
        match error {
            InvalidCertificate(Invalid::NotValidForNameContext { expected, presented }) => Self::WrongName {
                host: expected.to_str().into_owned(),
                names: presented.iter().filter_map(|name| host_name(name)).collect(),
            },
            // A CA of the same name with another key shows as a bad signature.
            InvalidCertificate(Invalid::UnknownIssuer | Invalid::BadSignature) => Self::UnknownIssuer,
            InvalidCertificate(Invalid::Expired | Invalid::ExpiredContext { .. }) => Self::Expired,
            InvalidCertificate(Invalid::NotValidYet | Invalid::NotValidYetContext { .. }) => {
                Self::NotValidYet
            }
            AlertReceived(Alert::CertificateRequired) => Self::ClientCertificateRequired,
            AlertReceived(
                alert @ (Alert::UnknownCA
                | Alert::BadCertificate
                | Alert::CertificateExpired
                | Alert::DecryptError),
            ) => Self::ClientCertificateRejected(format!("{alert:?}")),
            other => Self::Other(other.to_string()),
        }
    }
}

/// Extracts the host from an alternative name as rustls formats it, such as `DnsName("b2")` or `IpAddress(10.0.0.2)`.
/// Other kinds of name contain no host.
fn host_name(presented: &str) -> Option<String> {
    let (kind, name) = presented.strip_suffix(')')?.split_once('(')?;
    matches!(kind, "DnsName" | "IpAddress").then(|| name.trim_matches('"').to_owned())
}
