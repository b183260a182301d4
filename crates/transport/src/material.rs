//! Parsing and validation of keys and certificates.

use std::path::PathBuf;
use std::sync::Arc;

use rustls::RootCertStore;
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use security::tls::TlsVersion;

use crate::source::{Source, Texts};
use crate::validation::{check_version, invalid, is_issuer, parse};
use crate::{Certificate, CertificateProblem};

/// Why TLS cannot be set up, or a renewed certificate is rejected.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file cannot be read.
    #[error("cannot read {}: {source}; check the path, and that this user may read the file", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        #[source]
        source: std::io::Error,
    },
    /// There is no private key where one should be.
    #[error(
        "{0} has no private key: it must be a PEM text with `-----BEGIN PRIVATE KEY-----` beside the certificates"
    )]
    NoKey(String),
    /// The private key is encrypted.
    #[error(
        "the private key in {0} is encrypted: decrypt it with `openssl pkcs8 -in KEY.pem -out PLAIN.pem`, and \
         protect the file by its permissions"
    )]
    EncryptedKey(String),
    /// There is no certificate where one should be.
    #[error("{0} has no certificate: it must be a PEM text with `-----BEGIN CERTIFICATE-----`")]
    NoCertificate(String),
    /// A PEM text that is damaged.
    #[error("{place} is damaged ({why}): replace it with a complete PEM text")]
    Damaged {
        /// The file, or the configuration key.
        place: String,
        /// What is wrong with it.
        why: String,
    },
    /// A certificate that cannot be used.
    #[error("{place}: the certificate {certificate} {problem}")]
    Invalid {
        /// The file, or the configuration key.
        place: Box<str>,
        /// Its subject and serial number.
        certificate: Box<str>,
        /// What is wrong, and the remedy.
        problem: CertificateProblem,
    },
    /// `ssl.principal.mapping.rules` cannot be read.
    #[error("ssl.principal.mapping.rules: {0}")]
    Mapping(#[from] security::InvalidMapping),
    /// The cipher suite is not supported.
    #[error("ssl.cipher.suites: {name} is not among {known}")]
    CipherSuite {
        /// The one that was asked for.
        name: String,
        /// The supported cipher suites.
        known: String,
    },
    /// Settings that rustls rejects, such as cipher suites that fit no enabled version.
    #[error("{place}: {source}")]
    Refused {
        /// The file, or the configuration key.
        place: String,
        /// What rustls said.
        #[source]
        source: rustls::Error,
    },
    /// The CAs cannot be used.
    #[error("{place}: {why}")]
    Trust {
        /// The file, or the configuration key.
        place: String,
        /// What is wrong with them.
        why: String,
    },
    /// The internal port has no trust store, so nodes could not authenticate each other.
    #[error(
        "nodes know each other by certificates of the cluster's own CA: set ssl.truststore.location for the internal \
         listener"
    )]
    NoAuthority,
}

/// A private key with its certificates.
pub(crate) struct Keys {
    pub(crate) key: PrivateKeyDer<'static>,
    pub(crate) chain: Vec<CertificateDer<'static>>,
    /// What the first certificate says.
    pub(crate) certificate: Certificate,
}

impl Keys {
    pub(crate) fn read(source: &Source, texts: &Texts) -> Result<Option<Self>, TlsError> {
        let Some(pem) = &texts.keys else {
            return Ok(None);
        };
        let place = source.keys_place();
        let mut all = certificates(pem, &place)?;
        let Some(first) = all.first() else {
            return Err(TlsError::NoCertificate(place));
        };
        let key = private_key(pem, place.clone())?;
        let signer = provider(&[])?.key_provider.load_private_key(key.clone_key());
        let signer = signer.map_err(|_| invalid(&place, first, CertificateProblem::UnsupportedKey))?;
        let read = |der: &[u8]| {
            Certificate::read(der).map_err(|error| TlsError::Damaged {
                place: place.clone(),
                why: error.to_string(),
            })
        };
        read(first)?;
        let public_key = signer.public_key();
        let has_key = |der: &CertificateDer<'_>| {
            let both = parse(der).zip(public_key.as_ref());
            both.is_some_and(|(parsed, key)| parsed.public_key().raw == key.as_ref())
        };
        let Some(own) = all.iter().position(has_key) else {
            return Err(invalid(&place, first, CertificateProblem::KeyMismatch));
        };
        // A converted Java key store may begin with its CA.
        let chain = if own == 0 {
            all
        } else {
            chain_of(all.remove(own), all)
        };
        check_version(&chain[0]).map_err(|problem| invalid(&place, &chain[0], problem))?;
        Ok(Some(Self {
            certificate: read(&chain[0])?,
            key,
            chain,
        }))
    }
}

/// `leaf`, followed by its issuers among `others` in the order that TLS requires.
fn chain_of(
    leaf: CertificateDer<'static>,
    mut others: Vec<CertificateDer<'static>>,
) -> Vec<CertificateDer<'static>> {
    let mut chain = vec![leaf];
    while let Some(at) = others
        .iter()
        .position(|other| is_issuer(other, &chain[chain.len() - 1]))
    {
        let issuer = others.remove(at);
        others.retain(|other| *other != issuer);
        chain.push(issuer);
    }
    chain
}

fn private_key(pem: &[u8], place: String) -> Result<PrivateKeyDer<'static>, TlsError> {
    // OpenSSL's old format has an encrypted key under the same label as a plain one.
    let has = |needle: &[u8]| pem.windows(needle.len()).any(|window| window == needle);
    if has(b"BEGIN ENCRYPTED PRIVATE KEY") || has(b"Proc-Type: 4,ENCRYPTED") {
        return Err(TlsError::EncryptedKey(place));
    }
    PrivateKeyDer::from_pem_slice(pem).map_err(|error| match error {
        rustls::pki_types::pem::Error::NoItemsFound => TlsError::NoKey(place),
        other => TlsError::Damaged {
            place,
            why: other.to_string(),
        },
    })
}

pub(crate) fn certificates(pem: &[u8], place: &str) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let read: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    read.map_err(|error| TlsError::Damaged {
        place: place.to_owned(),
        why: error.to_string(),
    })
}

/// The trusted CAs, if a trust store is configured.
pub(crate) fn roots(source: &Source, texts: &Texts) -> Result<Option<Arc<RootCertStore>>, TlsError> {
    let Some(pem) = &texts.trust else {
        return Ok(None);
    };
    let place = source.trust_place();
    let mut roots = RootCertStore::empty();
    for certificate in certificates(pem, &place)? {
        roots.add(certificate).map_err(|error| TlsError::Damaged {
            place: place.clone(),
            why: format!("certificate {}: {error}", roots.len() + 1),
        })?;
    }
    if roots.is_empty() {
        return Err(TlsError::NoCertificate(place));
    }
    Ok(Some(Arc::new(roots)))
}

/// The ring crypto provider, limited to the named cipher suites if any are given.
#[expect(
    deprecated,
    reason = "what is missed is key exchange that withstands quantum computers, which ring does not have"
)]
pub(crate) fn provider(suites: &[String]) -> Result<Arc<CryptoProvider>, TlsError> {
    let mut provider = ring::default_provider();
    if suites.is_empty() {
        return Ok(Arc::new(provider));
    }
    // Java writes those of TLS 1.3 without the version.
    let java = |suite: &rustls::SupportedCipherSuite| {
        let name = format!("{:?}", suite.suite());
        name.replacen("TLS13_", "TLS_", 1)
    };
    let known = provider.cipher_suites.clone();
    let chosen = suites.iter().map(|name| {
        let found = known.iter().find(|suite| java(suite) == *name).copied();
        found.ok_or_else(|| TlsError::CipherSuite {
            name: name.clone(),
            known: known.iter().map(java).collect::<Vec<_>>().join(", "),
        })
    });
    provider.cipher_suites = chosen.collect::<Result<_, _>>()?;
    Ok(Arc::new(provider))
}

/// rustls' names of versions.
pub(crate) fn versions(versions: &[TlsVersion]) -> Vec<&'static rustls::SupportedProtocolVersion> {
    let versions = versions.iter().map(|version| match version {
        TlsVersion::V1_2 => &rustls::version::TLS12,
        TlsVersion::V1_3 => &rustls::version::TLS13,
    });
    versions.collect()
}
