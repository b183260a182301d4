//! Verification of a peer's certificate against a trust store.
//!
//! webpki decides wherever it can. Java accepts three more cases, which existing Kafka deployments depend on:
//!
//! - a certificate that is itself in the trust store (pinned), usually a self-signed one;
//! - an X.509 version 1 certificate, which `openssl x509 -req` issues without extensions, and some unusual
//!   extensions ([`path`]);
//! - a host name in the common name ([`host_name`]).

pub(crate) mod host_name;
mod path;
mod verifiers;

use std::collections::HashSet;
use std::sync::Arc;

use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{CertificateError, Error, RootCertStore};
use security::Secret;
use security::tls::TrustStore;
use x509_parser::prelude::{X509Certificate, X509Version};

use crate::material::{TlsError, provider};
use crate::source::{TlsFileContents, TlsMaterialSource};
use crate::validation::{
    ServerOrClientUsage, check_signing, check_usage, has_signed, is_issuer, issuer, parse,
};
use crate::{CertificateProblem, StoreContents};

pub(crate) use verifiers::{AcceptAnyServerVerifier, ClientVerifier, HostCheck, ServerVerifier};

/// The certificates of a trust store, against which peers' certificates are verified.
#[derive(Debug)]
pub(crate) struct TrustAnchors {
    /// All certificates, in the order in which the store lists them.
    pub(crate) certificates: Vec<CertificateDer<'static>>,
    pinned: HashSet<Vec<u8>>,
    /// The trusted certificates that may act as CAs, as opposed to those that are trusted only as a peer's own
    /// certificate.
    authorities: Vec<CertificateDer<'static>>,
    roots: Arc<RootCertStore>,
    /// The verifier for client certificates, or `None` if the store has no CA certificates.
    client_verifier: Option<Arc<dyn ClientCertVerifier>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl TrustAnchors {
    /// Reads the trust store. Returns `None` if none is configured.
    pub(crate) fn read(
        source: &TlsMaterialSource,
        texts: &TlsFileContents,
    ) -> Result<Option<Arc<Self>>, TlsError> {
        let place = source.trust_place();
        let certificates = match &texts.trust {
            _ if source.trust == Some(TrustStore::System) => {
                let found = machine_certificates();
                if found.is_empty() {
                    return Err(TlsError::NoSystemCertificates);
                }
                found
            }
            None => return Ok(None),
            Some(bytes) => {
                let password = source.passwords.trust_store.as_ref().map(Secret::expose);
                match StoreContents::of_trust_store(bytes, password) {
                    Ok(contents) => contents.trusted,
                    Err(problem) => return Err(TlsError::Store { place, problem }),
                }
            }
        };
        if certificates.is_empty() {
            return Err(TlsError::NoCertificate(place));
        }
        Ok(Some(Arc::new(Self::new(certificates, &place)?)))
    }

    /// Trusts `certificates`, which come from `place`. Without any, no peer is trusted.
    pub(crate) fn new(certificates: Vec<CertificateDer<'static>>, place: &str) -> Result<Self, TlsError> {
        let (mut roots, mut authorities) = (RootCertStore::empty(), Vec::new());
        for (at, der) in certificates.iter().enumerate() {
            let damaged = |why: &dyn std::fmt::Display| TlsError::Damaged {
                place: place.to_owned(),
                why: format!("certificate {}: {why}", at + 1),
            };
            let parsed = parse(der).ok_or_else(|| damaged(&"it is not X.509"))?;
            // A version 1 certificate cannot say that it is a CA, so only a root counts as one.
            if is_authority(&parsed) || (parsed.version() == X509Version::V1 && is_issuer(der, der)) {
                roots.add(der.clone()).map_err(|error| damaged(&error))?;
                authorities.push(der.clone());
            }
        }
        let (roots, provider) = (Arc::new(roots), provider(&[])?);
        Ok(Self {
            pinned: certificates.iter().map(|der| der.to_vec()).collect(),
            algorithms: provider.signature_verification_algorithms,
            client_verifier: WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), provider)
                .build()
                .ok(),
            certificates,
            authorities,
            roots,
        })
    }

    /// Whether `leaf` is trusted for `usage` at `now`. Host names are checked separately.
    pub(crate) fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        usage: ServerOrClientUsage,
        now: UnixTime,
    ) -> Result<(), Error> {
        let parsed = parse(leaf).ok_or(CertificateError::BadEncoding)?;
        if self.pinned.contains(leaf.as_ref()) {
            check_validity(&parsed, now)?;
            return check_usage(leaf, usage).map_err(|_| CertificateError::InvalidPurpose.into());
        }
        if matches!(usage, ServerOrClientUsage::Client) {
            check_signing(leaf).map_err(|_| CertificateError::InvalidPurpose)?;
        }
        match self.verify_with_webpki(leaf, intermediates, usage, now) {
            Err(_) if path::is_needed(&parsed, intermediates) => {
                Ok(path::verify(self, leaf, intermediates, usage, now)?)
            }
            verified => verified,
        }
    }

    /// Explains why [`Self::verify`] has rejected a chain with `error`. `trust_store` is the file or the configuration key.
    pub(crate) fn problem_of(
        &self,
        error: &Error,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        trust_store: String,
    ) -> CertificateProblem {
        let problem = CertificateProblem::of_chain(error, &issuer(leaf), trust_store);
        let CertificateProblem::Untrusted { trust_store, .. } = &problem else {
            return problem;
        };
        // A peer chooses the number of intermediates, and each may cost a signature check.
        let mut chain = std::iter::once(leaf)
            .chain(intermediates)
            .take(path::MAX_INTERMEDIATES as usize + 1);
        let pinned = || {
            self.certificates
                .iter()
                .filter(|der| !self.authorities.contains(der))
        };
        match chain.find(|issued| pinned().any(|der| has_signed(der, issued))) {
            Some(issued) => CertificateProblem::IssuerIsNoAuthority {
                issuer: issuer(issued),
                trust_store: trust_store.clone(),
            },
            None => problem,
        }
    }

    fn verify_with_webpki(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        usage: ServerOrClientUsage,
        now: UnixTime,
    ) -> Result<(), Error> {
        match (usage, &self.client_verifier) {
            (_, None) => Err(CertificateError::UnknownIssuer.into()),
            (ServerOrClientUsage::Client, Some(verifier)) => {
                verifier.verify_client_cert(leaf, intermediates, now).map(drop)
            }
            (ServerOrClientUsage::Server, Some(_)) => {
                let leaf = ParsedCertificate::try_from(leaf)?;
                verify_server_cert_signed_by_trust_anchor(
                    &leaf,
                    &self.roots,
                    intermediates,
                    now,
                    self.algorithms.all,
                )
            }
        }
    }

    /// Whether a CA that may be on the path of `leaf` restricts names. webpki applies such restrictions only to
    /// alternative names.
    fn constrains_names(&self, leaf: &CertificateDer<'_>, intermediates: &[CertificateDer<'_>]) -> bool {
        let constrains = |der: &[u8]| parse(der).is_some_and(|parsed| has_name_constraints(&parsed));
        let is_on_path = |authority: &[u8]| {
            is_issuer(authority, leaf) || intermediates.iter().any(|other| is_issuer(authority, other))
        };
        intermediates.iter().any(|der| constrains(der))
            || self
                .authorities
                .iter()
                .any(|der| constrains(der) && is_on_path(der))
    }
}

/// The usable certificates of the machine, or of `SSL_CERT_FILE` and `SSL_CERT_DIR`. Blocks on the disk.
pub(crate) fn machine_certificates() -> Vec<CertificateDer<'static>> {
    let mut found = rustls_native_certs::load_native_certs().certs;
    found.retain(is_usable);
    found
}

/// Whether [`TrustAnchors::new`] accepts the certificate.
pub(crate) fn is_usable(der: &CertificateDer<'_>) -> bool {
    parse(der).is_some() && RootCertStore::empty().add(der.clone()).is_ok()
}

/// Whether the certificate's extensions allow it to issue certificates.
fn is_authority(certificate: &X509Certificate<'_>) -> bool {
    certificate.version() == X509Version::V3 && certificate.is_ca() && may_sign_certificates(certificate)
}

fn may_sign_certificates(certificate: &X509Certificate<'_>) -> bool {
    let usage = certificate.key_usage();
    usage.is_ok_and(|usage| usage.is_none_or(|usage| usage.value.key_cert_sign()))
}

fn has_name_constraints(certificate: &X509Certificate<'_>) -> bool {
    !matches!(certificate.name_constraints(), Ok(None))
}

fn check_validity(certificate: &X509Certificate<'_>, now: UnixTime) -> Result<(), CertificateError> {
    let (validity, now) = (certificate.validity(), now.as_secs() as i64);
    if now < validity.not_before.timestamp() {
        Err(CertificateError::NotValidYet)
    } else if now > validity.not_after.timestamp() {
        Err(CertificateError::Expired)
    } else {
        Ok(())
    }
}
