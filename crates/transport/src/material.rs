//! The errors of setting up TLS, and the choice of cipher suites and versions.

use std::path::PathBuf;
use std::sync::Arc;

use rustls::crypto::{CryptoProvider, ring};
use security::tls::TlsVersion;

use crate::{CertificateProblem, CertificateStoreError};

/// Why TLS cannot be set up, or a renewed certificate is rejected.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// The listener requires node certificates, and its own certificate is an ordinary one.
    #[error(
        "{0}. To use ordinary certificates and ssl.client.auth as Kafka does, set \
         ottla.inter.broker.listener.clients=true on every node"
    )]
    OrdinaryCertificate(Box<Self>),
    /// A file cannot be read.
    #[error("cannot read {}: {source}; check the path, and that this user may read the file", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        #[source]
        source: std::io::Error,
    },
    /// The key store has no private key.
    #[error(
        "{0} has no private key: use a JKS or PKCS12 key store, or PEM with the key beside the certificates"
    )]
    NoKey(String),
    /// The store has no certificate.
    #[error(
        "{0} has no certificate: use a JKS or PKCS12 store with one, or PEM with `-----BEGIN CERTIFICATE-----`"
    )]
    NoCertificate(String),
    /// No trust store is configured, and the operating system has no trusted CA certificates.
    #[error(
        "this machine has no trusted CA certificates: set ssl.truststore.location, or install ca-certificates"
    )]
    NoSystemCertificates,
    /// A store cannot be opened.
    #[error("{place} {problem}")]
    Store {
        /// The store's file path, or the configuration key that holds it inline.
        place: String,
        /// What is wrong with the store, including how to fix it.
        problem: CertificateStoreError,
    },
    /// A certificate in a store is damaged.
    #[error("{place} is damaged ({why}): replace it with a complete store")]
    Damaged {
        /// The store's file path, or the configuration key that holds it inline.
        place: String,
        /// A description of the damage.
        why: String,
    },
    /// A certificate that cannot be used.
    #[error("{place}: the certificate {certificate} {problem}")]
    Invalid {
        /// The store's file path, or the configuration key that holds it inline.
        place: Box<str>,
        /// The certificate's subject and serial number.
        certificate: Box<str>,
        /// What is wrong with the certificate, including how to fix it.
        problem: CertificateProblem,
    },
    /// `ssl.principal.mapping.rules` cannot be read.
    #[error("ssl.principal.mapping.rules: {0}")]
    Mapping(#[from] security::InvalidMapping),
    /// The cipher suite is not supported.
    #[error("ssl.cipher.suites: {name} is not among {known}")]
    CipherSuite {
        /// The name of the requested cipher suite.
        name: String,
        /// The supported cipher suites.
        known: String,
    },
    /// Settings that rustls rejects, such as cipher suites that fit no enabled version.
    #[error("{place}: {source}")]
    Refused {
        /// The store's file path, or the configuration key that holds it inline.
        place: String,
        /// The error from rustls.
        #[source]
        source: rustls::Error,
    },
    /// The inter-broker or controller listener has no trust store, so nodes could not authenticate each other.
    #[error(
        "nodes authenticate each other with certificates from the cluster's CA: set ssl.truststore.location for \
         the internal listener"
    )]
    NoAuthority,
}

/// The ring crypto provider, limited to the named cipher suites if any are given.
#[expect(
    deprecated,
    reason = "what is missed is key exchange that withstands quantum computers, which ring does not have"
)]
pub(crate) fn provider(suites: &[String]) -> Result<Arc<CryptoProvider>, TlsError> {
    let mut provider = ring::default_provider();
    if suites.is_empty() {
        // AES-128 has 10 rounds instead of 14, and is as strong as the key exchange. A listener follows its client's order.
        provider
            .cipher_suites
            .sort_by_key(|suite| suite.suite() != rustls::CipherSuite::TLS13_AES_128_GCM_SHA256);
        return Ok(Arc::new(provider));
    }
    let known = provider.cipher_suites.clone();
    let chosen = suites.iter().map(|name| {
        let found = known.iter().find(|suite| java_name(suite) == *name).copied();
        found.ok_or_else(|| TlsError::CipherSuite {
            name: name.clone(),
            known: known.iter().map(java_name).collect::<Vec<_>>().join(", "),
        })
    });
    provider.cipher_suites = chosen.collect::<Result<_, _>>()?;
    Ok(Arc::new(provider))
}

/// The names of the supported cipher suites of one TLS version.
pub fn cipher_suite_names(version: TlsVersion) -> Vec<String> {
    let wanted = versions(&[version]);
    let suites = ring::DEFAULT_CIPHER_SUITES.iter();
    suites
        .filter(|suite| wanted.contains(&suite.version()))
        .map(java_name)
        .collect()
}

/// Returns a cipher suite's name as Java spells it. Unlike rustls, Java omits the version from the names of TLS 1.3
/// suites.
fn java_name(suite: &rustls::SupportedCipherSuite) -> String {
    format!("{:?}", suite.suite()).replacen("TLS13_", "TLS_", 1)
}

/// Converts TLS versions to rustls' protocol versions.
pub(crate) fn versions(versions: &[TlsVersion]) -> Vec<&'static rustls::SupportedProtocolVersion> {
    let versions = versions.iter().map(|version| match version {
        TlsVersion::V1_2 => &rustls::version::TLS12,
        TlsVersion::V1_3 => &rustls::version::TLS13,
    });
    versions.collect()
}
