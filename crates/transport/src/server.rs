//! The server side of TLS. Changed files are reloaded without closing open connections.

use std::sync::Arc;
use std::time::SystemTime;
use std::{fmt, io};

use protocol::wall_ms;
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, ServerConfig};
use security::tls::{ClientAuth, TlsSettings};
use security::{Principal, PrincipalMapping};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use crate::certificate::Certificate;
use crate::client;
use crate::keys::KeyEntry;
use crate::material::{TlsError, provider, versions};
use crate::problem::CertificateProblem;
use crate::read_ahead::ReadAheadStream;
use crate::rejected_client::explained;
use crate::renewable::{ReloadOutcome, Reloadable};
use crate::source::{TlsFileContents, TlsMaterialSource};
use crate::trust::{ClientVerifier, HostCheck, TrustAnchors};
use crate::validation::{ExpectedNodeIdentity, ServerOrClientUsage, StoreCertificates, unix_seconds};

/// The ALPN protocols offered to HTTP clients. Kafka clients do not use ALPN.
const PROTOCOLS: [&[u8]; 2] = [b"h2", b"http/1.1"];

/// A listener's current keys and certificates.
pub struct ServerTls {
    settings: TlsSettings,
    mapping: PrincipalMapping,
    /// The node that the certificate must identify. Set only for an inter-broker or controller listener.
    node: Option<ExpectedNodeIdentity>,
    outgoing: OutgoingConnections,
    material: Reloadable<CurrentServerTls>,
}

/// The outgoing connections that use a listener's stores.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OutgoingConnections {
    None,
    /// To nodes with ordinary certificates.
    Ordinary,
    /// To the nodes of a cluster with node certificates.
    NodeCertificates,
}

struct CurrentServerTls {
    config: Arc<ServerConfig>,
    /// The TLS configuration for a node's outgoing connections.
    client: Option<Arc<ClientConfig>>,
    stores: StoreCertificates,
}

/// A key store and a trust store that are ready for use.
pub(crate) struct LoadedStores {
    source: TlsMaterialSource,
    texts: TlsFileContents,
    tls: CurrentServerTls,
}

impl fmt::Debug for ServerTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServerTls")
            .field("certificate", &self.certificate())
            .finish_non_exhaustive()
    }
}

impl ServerTls {
    /// Reads keys and certificates.
    pub fn new(settings: TlsSettings) -> Result<Self, TlsError> {
        Self::build(settings, None, OutgoingConnections::None)
    }

    /// As [`Self::new`], for a listener whose stores also serve the node's outgoing connections.
    pub(crate) fn with_client(settings: TlsSettings) -> Result<Self, TlsError> {
        Self::build(settings, None, OutgoingConnections::Ordinary)
    }

    pub(crate) fn for_node(
        settings: TlsSettings,
        node: Option<ExpectedNodeIdentity>,
    ) -> Result<Self, TlsError> {
        Self::build(settings, node, OutgoingConnections::NodeCertificates)
    }

    fn build(
        settings: TlsSettings,
        node: Option<ExpectedNodeIdentity>,
        outgoing: OutgoingConnections,
    ) -> Result<Self, TlsError> {
        let source = TlsMaterialSource::from(&settings);
        let material = Reloadable::new(source, |source, texts| {
            CurrentServerTls::new(&settings, outgoing, source, texts)
        })?;
        Ok(Self {
            mapping: PrincipalMapping::parse(&settings.principal_rules)?,
            settings,
            node,
            outgoing,
            material,
        })
    }

    /// The principal of a client's certificate, or `None` if no rule in `ssl.principal.mapping.rules` matches.
    pub fn principal(&self, certificate: &Certificate) -> Option<Principal> {
        self.mapping.principal(&certificate.subject)
    }

    /// Performs a handshake. If the peer's certificate is rejected, the error names it and the remedy.
    pub async fn accept<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: S,
    ) -> io::Result<TlsStream<ReadAheadStream<S>>> {
        let acceptor = TlsAcceptor::from(Arc::clone(&self.material.current().config));
        explained(acceptor.accept(ReadAheadStream::new(stream))).await
    }

    /// The listener's own parsed certificate.
    pub fn certificate(&self) -> Certificate {
        self.material.current().stores.certificate.clone()
    }

    /// The file or configuration key of the key store.
    pub fn key_store(&self) -> String {
        self.material.source().keys_place()
    }

    /// Checks that peers would accept the listener's current certificate.
    pub fn validate(&self) -> Result<(), TlsError> {
        let stores = &self.material.current().stores;
        stores.validate(&self.material.source(), self.node.as_ref(), wall_ms() / 1000)
    }

    /// Checks that the listener's current certificate contains this node's id.
    pub(crate) fn check_node(&self) -> Result<(), TlsError> {
        let stores = &self.material.current().stores;
        let source = self.material.source();
        self.node
            .as_ref()
            .map_or(Ok(()), |node| stores.check_node(&source, node.id))
    }

    /// Checks that the issuer of the listener's certificate is not in the trust store as a mere pinned certificate.
    pub(crate) fn check_issuer(&self) -> Result<(), TlsError> {
        let stores = &self.material.current().stores;
        stores.check_issuer(&self.material.source(), wall_ms() / 1000)
    }

    pub(crate) fn client_config(&self) -> Option<Arc<ClientConfig>> {
        self.material.current().client.clone()
    }

    /// The stores of the node's static configuration.
    pub(crate) fn configured_stores(&self) -> TlsMaterialSource {
        TlsMaterialSource::from(&self.settings)
    }

    pub(crate) fn has_node_certificates(&self) -> bool {
        self.outgoing == OutgoingConnections::NodeCertificates
    }

    /// Reads stores for this listener, without using them yet.
    pub(crate) fn load(&self, source: TlsMaterialSource) -> Result<LoadedStores, TlsError> {
        let texts = source.read()?;
        let tls = CurrentServerTls::new(&self.settings, self.outgoing, &source, &texts)?;
        Ok(LoadedStores { source, texts, tls })
    }

    /// Checks that an administrator's request may replace the stores in use with `new`.
    pub(crate) fn check_replacement(&self, new: &LoadedStores) -> Result<(), TlsError> {
        let (old, now) = (self.material.current(), wall_ms() / 1000);
        let (stores, node) = (&new.tls.stores, self.node.as_ref());
        let renewal = stores.validate_renewal(&old.stores, &new.source, node, self.settings.renewal, now);
        match (self.outgoing, renewal) {
            // Unlike a changed file, a request says that the clients are ready for another CA.
            (
                OutgoingConnections::None,
                Err(TlsError::Invalid {
                    problem: CertificateProblem::OtherAuthority { .. },
                    ..
                }),
            ) => Ok(()),
            (OutgoingConnections::Ordinary, Ok(())) => {
                stores.check_mutual_trust(&new.source, (&old.stores, &self.material.source()), now)
            }
            (_, renewal) => renewal,
        }
    }

    /// Uses `new` for new connections, and watches its files from now on.
    pub(crate) fn install(&self, new: LoadedStores) {
        self.material.replace(new.source, new.texts, new.tls);
    }

    /// Reads the files again, and uses them if they have changed and are valid.
    pub fn renew(&self) -> ReloadOutcome {
        self.renew_at(SystemTime::now())
    }

    /// Why the last [`Self::renew`] has left the files unused, if it has.
    pub fn rejection(&self) -> Option<String> {
        self.material.rejection()
    }

    /// As [`Self::renew`], with the dates checked against `now`.
    pub fn renew_at(&self, now: SystemTime) -> ReloadOutcome {
        let (node, allowed) = (self.node.as_ref(), self.settings.renewal);
        self.material.renew(|source, texts, old| {
            let new = CurrentServerTls::new(&self.settings, self.outgoing, source, texts)?;
            new.stores
                .validate_renewal(&old.stores, source, node, allowed, unix_seconds(now))?;
            Ok(new)
        })
    }
}

impl CurrentServerTls {
    fn new(
        settings: &TlsSettings,
        outgoing: OutgoingConnections,
        source: &TlsMaterialSource,
        texts: &TlsFileContents,
    ) -> Result<Self, TlsError> {
        let entries = KeyEntry::read(source, texts, ServerOrClientUsage::Server)?;
        let keys = entries
            .first()
            .ok_or_else(|| TlsError::NoKey(source.keys_place()))?;
        let config = ServerConfig::builder_with_provider(provider(&settings.cipher_suites)?)
            .with_protocol_versions(&versions(&settings.versions))
            .map_err(|error| TlsError::Refused {
                place: source.keys_place(),
                source: error,
            })?;
        let trust = TrustAnchors::read(source, texts)?;
        let required_trust = || {
            trust
                .clone()
                .ok_or_else(|| TlsError::NoCertificate(source.trust_place()))
        };
        let config = match settings.client_auth {
            ClientAuth::None => config.with_no_client_auth(),
            requested => {
                let verifier = ClientVerifier::new(
                    required_trust()?,
                    requested == ClientAuth::Required,
                    source.trust_place(),
                );
                config.with_client_cert_verifier(Arc::new(verifier))
            }
        };
        let mut config =
            config.with_cert_resolver(Arc::new(SingleCertAndKey::from(Arc::clone(&keys.certified))));
        config.alpn_protocols = PROTOCOLS.map(<[u8]>::to_vec).to_vec();
        let host_check = HostCheck {
            enabled: settings.verify_host_name,
            expects_node: outgoing == OutgoingConnections::NodeCertificates
                || keys.certificate.node().is_some(),
        };
        let client = (outgoing != OutgoingConnections::None)
            .then(|| client::grpc_config(required_trust()?, host_check, &entries[..1]));
        Ok(Self {
            config: Arc::new(config),
            client: client.transpose()?,
            stores: StoreCertificates {
                chain: keys.certified.cert.clone(),
                certificate: keys.certificate.clone(),
                trust,
            },
        })
    }
}
