//! The server side of TLS. Changed files are reloaded without closing open connections.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};
use std::{fmt, io};

use rustls::server::WebPkiClientVerifier;
use rustls::{ClientConfig, ServerConfig};
use security::tls::{ClientAuth, TlsSettings};
use security::{Principal, PrincipalMapping};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use crate::certificate::Certificate;
use crate::client;
use crate::material::{Keys, TlsError, certificates, provider, roots, versions};
use crate::rejected_client::{Explaining, explained};
use crate::renewable::{Renewable, Renewed};
use crate::source::{Source, Texts};
use crate::validation::{ExpectedNode, Stores};

/// The ALPN protocols offered to HTTP clients. Kafka clients do not use ALPN.
const PROTOCOLS: [&[u8]; 2] = [b"h2", b"http/1.1"];

/// A listener's current keys and certificates.
pub struct ServerTls {
    settings: TlsSettings,
    mapping: PrincipalMapping,
    /// Set for the internal port.
    node: Option<ExpectedNode>,
    material: Renewable<Current>,
}

struct Current {
    config: Arc<ServerConfig>,
    /// For a node's outgoing connections.
    client: Option<Arc<ClientConfig>>,
    stores: Stores,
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
        Self::for_node(settings, None)
    }

    pub(crate) fn for_node(settings: TlsSettings, node: Option<ExpectedNode>) -> Result<Self, TlsError> {
        let source = Source {
            keys: Some(settings.keys.clone()),
            trust: settings.trust.clone(),
        };
        let material = Renewable::new(source, |source, texts| {
            Current::new(&settings, node.as_ref(), source, texts)
        })?;
        Ok(Self {
            mapping: PrincipalMapping::parse(&settings.principal_rules)?,
            settings,
            node,
            material,
        })
    }

    /// The user that a client's certificate stands for. `None`: `ssl.principal.mapping.rules` have none for it.
    pub fn principal(&self, certificate: &Certificate) -> Option<Principal> {
        self.mapping.principal(&certificate.subject)
    }

    /// Performs a handshake. If the peer's certificate is rejected, the error names it and the remedy.
    pub async fn accept<S: AsyncRead + AsyncWrite + Unpin>(&self, stream: S) -> io::Result<TlsStream<S>> {
        let acceptor = TlsAcceptor::from(Arc::clone(&self.material.current().config));
        explained(acceptor.accept(stream)).await
    }

    /// What the listener's own certificate says.
    pub fn certificate(&self) -> Certificate {
        self.material.current().stores.certificate.clone()
    }

    /// The file or configuration key of the key store.
    pub fn key_store(&self) -> String {
        self.material.source().keys_place()
    }

    /// Whether peers can accept the certificate in use.
    pub fn validate(&self) -> Result<(), TlsError> {
        let stores = &self.material.current().stores;
        stores.validate(
            self.material.source(),
            self.node.as_ref(),
            unix_seconds(SystemTime::now()),
        )
    }

    /// Whether the certificate in use identifies the node.
    pub(crate) fn check_node(&self) -> Result<(), TlsError> {
        let stores = &self.material.current().stores;
        let source = self.material.source();
        self.node
            .as_ref()
            .map_or(Ok(()), |node| stores.check_node(source, node.id))
    }

    pub(crate) fn client_config(&self) -> Option<Arc<ClientConfig>> {
        self.material.current().client.clone()
    }

    /// Reads the files again, and uses them if they have changed and are valid.
    pub fn renew(&self) -> Renewed {
        self.renew_at(SystemTime::now())
    }

    /// As [`Self::renew`], with the dates checked against `now`.
    pub fn renew_at(&self, now: SystemTime) -> Renewed {
        let (node, allowed) = (self.node.as_ref(), self.settings.renewal);
        self.material.renew(|source, texts, old| {
            let new = Current::new(&self.settings, node, source, texts)?;
            new.stores
                .validate_renewal(&old.stores, source, node, allowed, unix_seconds(now))?;
            Ok(new)
        })
    }
}

impl Current {
    fn new(
        settings: &TlsSettings,
        node: Option<&ExpectedNode>,
        source: &Source,
        texts: &Texts,
    ) -> Result<Self, TlsError> {
        let Keys {
            key,
            chain,
            certificate,
        } = Keys::read(source, texts)?.ok_or_else(|| TlsError::NoKey(source.keys_place()))?;
        let refused = |error| TlsError::Refused {
            place: source.keys_place(),
            source: error,
        };
        let provider = provider(&settings.cipher_suites)?;
        let config = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&versions(&settings.versions))
            .map_err(refused)?;
        let roots = roots(source, texts)?;
        let config = match (settings.client_auth, roots.clone()) {
            (ClientAuth::None, _) => config.with_no_client_auth(),
            (_, None) => return Err(TlsError::NoCertificate(source.trust_place())),
            (asked, Some(roots)) => {
                let mut verifier = WebPkiClientVerifier::builder_with_provider(roots, provider);
                if asked == ClientAuth::Requested {
                    verifier = verifier.allow_unauthenticated();
                }
                let verifier = verifier.build().map_err(|error| TlsError::Trust {
                    place: source.trust_place(),
                    why: error.to_string(),
                })?;
                config.with_client_cert_verifier(Arc::new(Explaining {
                    inner: verifier,
                    trust_store: source.trust_place(),
                }))
            }
        };
        let mut config = config.with_single_cert(chain.clone(), key).map_err(refused)?;
        config.alpn_protocols = PROTOCOLS.map(<[u8]>::to_vec).to_vec();
        let trusted = certificates(texts.trust.as_deref().unwrap_or_default(), &source.trust_place())?;
        Ok(Self {
            config: Arc::new(config),
            client: node.map(|_| client::config(source, texts)).transpose()?,
            stores: Stores {
                chain,
                certificate,
                trusted,
                roots,
            },
        })
    }
}

fn unix_seconds(time: SystemTime) -> i64 {
    time.duration_since(UNIX_EPOCH)
        .map_or(0, |since| since.as_secs() as i64)
}
