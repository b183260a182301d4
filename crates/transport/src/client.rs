//! The client side of TLS.

use std::fmt;
use std::io;
use std::sync::Arc;

use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use security::tls::{KeyStore, TlsVersion, TrustStore};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::ServerTls;
use crate::material::{Keys, TlsError, provider, roots, versions};
use crate::renewable::{Renewable, Renewed};
use crate::source::{Source, Texts};

/// A TLS client's current trust store and key store.
pub struct ClientTls(Origin);

enum Origin {
    Files(Box<Renewable<Arc<ClientConfig>>>),
    /// A node presents the same certificate at both ends, so one validation decides for both.
    Node(Arc<ServerTls>),
}

impl fmt::Debug for ClientTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientTls").finish_non_exhaustive()
    }
}

impl ClientTls {
    /// Trusts servers whose certificates chain to `trust`, and presents the certificate in `keys` on request.
    pub fn new(keys: Option<KeyStore>, trust: TrustStore) -> Result<Self, TlsError> {
        let source = Source {
            keys,
            trust: Some(trust),
        };
        Renewable::new(source, config).map(|files| Self(Origin::Files(Box::new(files))))
    }

    /// Uses the stores of a node's internal port.
    pub(crate) fn of_node(server: Arc<ServerTls>) -> Self {
        Self(Origin::Node(server))
    }

    /// Performs the TLS handshake. The server's certificate must be valid for `host`.
    pub async fn connect(&self, host: &str, stream: TcpStream) -> io::Result<TlsStream<TcpStream>> {
        let name = ServerName::try_from(host.to_owned())
            .map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, format!("{host}: {error}")))?;
        let config = match &self.0 {
            Origin::Files(files) => Arc::clone(&*files.current()),
            Origin::Node(server) => server.client_config().expect("a node has both configurations"),
        };
        TlsConnector::from(config).connect(name, stream).await
    }

    /// Reloads the files, and uses them if they have changed and are valid.
    pub fn renew(&self) -> Renewed {
        match &self.0 {
            Origin::Files(files) => files.renew(|source, texts, _| config(source, texts)),
            Origin::Node(server) => server.renew(),
        }
    }
}

pub(crate) fn config(source: &Source, texts: &Texts) -> Result<Arc<ClientConfig>, TlsError> {
    let refused = |error| TlsError::Refused {
        place: source.keys_place(),
        source: error,
    };
    let roots = roots(source, texts)?.ok_or_else(|| TlsError::NoCertificate(source.trust_place()))?;
    let config = ClientConfig::builder_with_provider(provider(&[])?)
        .with_protocol_versions(&versions(&TlsVersion::ALL))
        .map_err(refused)?
        .with_root_certificates(roots);
    let mut config = match Keys::read(source, texts)? {
        Some(Keys { key, chain, .. }) => config.with_client_auth_cert(chain, key).map_err(refused)?,
        None => config.with_no_client_auth(),
    };
    // These connections carry only gRPC.
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(Arc::new(config))
}
