//! The client side of TLS.

use std::fmt;
use std::io;
use std::sync::Arc;

use rustls::client::ResolvesClientCert;
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::ServerName;
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, SignatureScheme};
use security::tls::{ClientTlsSettings, KeyStore, StorePasswords, TlsVersion, TrustStore};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::ServerTls;
use crate::keys::KeyEntry;
use crate::material::{TlsError, provider, versions};
use crate::read_ahead::ReadAheadStream;
use crate::renewable::{ReloadOutcome, Reloadable};
use crate::source::{TlsFileContents, TlsMaterialSource};
use crate::trust::{AcceptAnyServerVerifier, HostCheck, ServerVerifier, TrustAnchors};
use crate::validation::{ServerOrClientUsage, parse};

/// A TLS client's current trust store and key store.
pub struct ClientTls(ClientTlsSource);

enum ClientTlsSource {
    Files(Box<Reloadable<Arc<ClientConfig>>>, HostCheck),
    /// The key store and trust store of the node's own listener. A node presents the same certificate as a server and
    /// as a client, so it is validated only once.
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
        Self::with_settings(&ClientTlsSettings {
            keys,
            trust,
            passwords: StorePasswords::default(),
            verify_host_name: true,
        })
    }

    /// Reads the stores of a client's configuration.
    pub fn with_settings(settings: &ClientTlsSettings) -> Result<Self, TlsError> {
        let host_check = HostCheck {
            enabled: settings.verify_host_name,
            expects_node: false,
        };
        let files = Reloadable::new(settings.into(), |source, texts| read(source, texts, host_check))?;
        Ok(Self(ClientTlsSource::Files(Box::new(files), host_check)))
    }

    /// Creates a TLS client that uses the key store and trust store of the node's inter-broker or controller listener.
    pub(crate) fn of_node(server: Arc<ServerTls>) -> Self {
        Self(ClientTlsSource::Node(server))
    }

    /// Performs the TLS handshake. The server's certificate must be valid for `host`.
    pub async fn connect(
        &self,
        host: &str,
        stream: TcpStream,
    ) -> io::Result<TlsStream<ReadAheadStream<TcpStream>>> {
        TlsConnector::from(self.config())
            .connect(server_name(host)?, ReadAheadStream::new(stream))
            .await
    }

    /// Like [`ClientTls::connect`], but does not ask for HTTP/2, so the connection can carry the Kafka protocol.
    pub async fn connect_without_alpn(
        &self,
        host: &str,
        stream: TcpStream,
    ) -> io::Result<TlsStream<ReadAheadStream<TcpStream>>> {
        let mut config = ClientConfig::clone(&self.config());
        config.alpn_protocols.clear();
        TlsConnector::from(Arc::new(config))
            .connect(server_name(host)?, ReadAheadStream::new(stream))
            .await
    }

    fn config(&self) -> Arc<ClientConfig> {
        match &self.0 {
            ClientTlsSource::Files(files, _) => Arc::clone(&*files.current()),
            ClientTlsSource::Node(server) => server.client_config().expect("a node has both configurations"),
        }
    }

    /// Reloads the files, and uses them if they have changed and are valid.
    pub fn renew(&self) -> ReloadOutcome {
        match &self.0 {
            ClientTlsSource::Files(files, host_check) => {
                files.renew(|source, texts, _| read(source, texts, *host_check))
            }
            ClientTlsSource::Node(server) => server.renew(),
        }
    }
}

/// A TLS client for health checks only: it does not authenticate the server.
///
/// A check sends no secret, and connects to an address that the certificate rarely names. It must also pass while the node
/// serves an older certificate than the one on disk.
#[derive(Debug)]
pub struct HealthCheckTls(Arc<ClientConfig>);

impl HealthCheckTls {
    /// Creates a TLS client for health checks, which presents a certificate from `keys` if the server asks for one.
    pub fn new(keys: Option<KeyStore>, passwords: StorePasswords) -> Result<Self, TlsError> {
        let source = TlsMaterialSource {
            keys,
            trust: None,
            passwords,
        };
        let entries = KeyEntry::read(&source, &source.read()?, ServerOrClientUsage::Client)?;
        let verifier = AcceptAnyServerVerifier(provider(&[])?.signature_verification_algorithms);
        Ok(Self(Arc::new(config(Arc::new(verifier), &entries)?)))
    }

    /// Wraps a blocking stream. The handshake happens on the first read or write.
    pub fn connect<S: io::Read + io::Write>(
        &self,
        host: &str,
        stream: S,
    ) -> io::Result<impl io::Read + io::Write + use<S>> {
        let connection = rustls::ClientConnection::new(Arc::clone(&self.0), server_name(host)?);
        Ok(rustls::StreamOwned::new(
            connection.map_err(io::Error::other)?,
            stream,
        ))
    }
}

fn server_name(host: &str) -> io::Result<ServerName<'static>> {
    ServerName::try_from(host.to_owned())
        .map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, format!("{host}: {error}")))
}

fn read(
    source: &TlsMaterialSource,
    texts: &TlsFileContents,
    host_check: HostCheck,
) -> Result<Arc<ClientConfig>, TlsError> {
    let trust =
        TrustAnchors::read(source, texts)?.ok_or_else(|| TlsError::NoCertificate(source.trust_place()))?;
    grpc_config(
        trust,
        host_check,
        &KeyEntry::read(source, texts, ServerOrClientUsage::Client)?,
    )
}

pub(crate) fn grpc_config(
    trust: Arc<TrustAnchors>,
    host_check: HostCheck,
    entries: &[KeyEntry],
) -> Result<Arc<ClientConfig>, TlsError> {
    let mut config = config(Arc::new(ServerVerifier { trust, host_check }), entries)?;
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(Arc::new(config))
}

pub(crate) fn config(
    verifier: Arc<dyn ServerCertVerifier>,
    entries: &[KeyEntry],
) -> Result<ClientConfig, TlsError> {
    let entries = entries.iter().map(|entry| Arc::clone(&entry.certified)).collect();
    Ok(ClientConfig::builder_with_provider(provider(&[])?)
        .with_protocol_versions(&versions(&TlsVersion::ALL))
        .expect("ring has cipher suites for every version")
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_client_cert_resolver(Arc::new(ClientCertificateByIssuerResolver(entries))))
}

/// Selects the client certificate to present: the first key store entry that was issued by a CA that the server names,
/// as in Java. If there is none, it presents the first entry, so that the server can log why it is rejected.
#[derive(Debug)]
struct ClientCertificateByIssuerResolver(Vec<Arc<CertifiedKey>>);

impl ResolvesClientCert for ClientCertificateByIssuerResolver {
    fn resolve(&self, issuers: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        let is_named = |entry: &&Arc<CertifiedKey>| {
            let mut chain = entry.cert.iter().filter_map(|der| parse(der));
            chain.any(|certificate| issuers.contains(&certificate.issuer().as_raw()))
        };
        self.0.iter().find(is_named).or_else(|| self.0.first()).cloned()
    }

    fn has_certs(&self) -> bool {
        !self.0.is_empty()
    }
}
