//! Verification of a peer's certificate against a trust store.
//!
//! webpki decides wherever it can. Java accepts three more cases, which existing Kafka deployments depend on:
//!
//! - a certificate that is itself in the trust store (pinned), usually a self-signed one;
//! - an X.509 version 1 certificate, which `openssl x509 -req` issues without extensions, and some unusual
//!   extensions ([`path`]);
//! - a host name in the common name ([`host_name`]).

pub(crate) mod host_name;
pub(crate) mod leniency;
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
use x509_parser::prelude::{GeneralName, X509Certificate, X509Version};

use crate::StoreContents;
use crate::material::{TlsError, provider};
use crate::source::{TlsFileContents, TlsMaterialSource};
use crate::validation::{
    ServerOrClientUsage, check_signing, check_usage, describe, has_signed, is_issuer, parse,
};

pub(crate) use verifiers::{AcceptAnyServerVerifier, ClientVerifier, HostCheck, ServerVerifier};

const PEM_START: &[u8] = b"-----BEGIN ";

/// The certificates of a trust store, against which peers' certificates are verified.
#[derive(Debug)]
pub(crate) struct TrustAnchors {
    /// All certificates, in the order in which the store lists them.
    pub(crate) certificates: Vec<CertificateDer<'static>>,
    pinned: HashSet<Vec<u8>>,
    /// The trusted certificates that may act as CAs, as opposed to those that are trusted only as a peer's own
    /// certificate.
    authorities: Vec<CertificateDer<'static>>,
    /// Descriptions of the authorities that Java would only pin.
    pub(crate) lenient_issuers: Vec<String>,
    /// The anchors that replace these when a listener's leniency ends.
    strict: Option<Box<Self>>,
    roots: Arc<RootCertStore>,
    /// The verifier for client certificates, or `None` if the store has no CA certificates.
    client_verifier: Option<Arc<dyn ClientCertVerifier>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl TrustAnchors {
    /// Reads the trust store. Returns `None` if none is configured. `own_chain` is that of the listener's key store.
    pub(crate) fn read(
        source: &TlsMaterialSource,
        texts: &TlsFileContents,
        own_chain: &[CertificateDer<'_>],
    ) -> Result<Option<Arc<Self>>, TlsError> {
        let place = source.trust_place();
        let certificates = match &texts.trust {
            _ if source.trust == Some(TrustStore::System) => {
                let mut found = rustls_native_certs::load_native_certs().certs;
                found.retain(|der| parse(der).is_some() && RootCertStore::empty().add(der.clone()).is_ok());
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
        let is_pem = |bytes: &[u8]| bytes.windows(PEM_START.len()).any(|window| window == PEM_START);
        let is_pem = texts.trust.as_ref().is_some_and(|bytes| is_pem(bytes));
        let mut trust = Self::new(
            certificates,
            place.clone(),
            is_pem,
            |_| source.lenient_issuers,
            own_chain,
        )?;
        if !trust.lenient_issuers.is_empty() && !own_chain.is_empty() {
            // The nodes must keep trusting each other.
            let is_kept = |der: &[u8]| has_issued(der, own_chain);
            let strict = Self::new(trust.certificates.clone(), place, is_pem, is_kept, own_chain)?;
            trust.strict = Some(Box::new(strict));
        }
        Ok(Some(Arc::new(trust)))
    }

    fn new(
        certificates: Vec<CertificateDer<'static>>,
        place: String,
        is_pem: bool,
        is_lenient: impl Fn(&[u8]) -> bool,
        own_chain: &[CertificateDer<'_>],
    ) -> Result<Self, TlsError> {
        if certificates.is_empty() {
            return Err(TlsError::NoCertificate(place));
        }
        let (mut roots, mut authorities) = (RootCertStore::empty(), Vec::new());
        let mut lenient_issuers = Vec::new();
        for (at, der) in certificates.iter().enumerate() {
            let damaged = |why: &dyn std::fmt::Display| TlsError::Damaged {
                place: place.clone(),
                why: format!("certificate {}: {why}", at + 1),
            };
            let parsed = parse(der).ok_or_else(|| damaged(&"it is not X.509"))?;
            // A version 1 certificate cannot say that it is a CA, so only a root counts as one.
            let may_be_root = parsed.version() == X509Version::V1
                || (is_pem && is_unmarked_authority(&parsed) && has_issued(der, own_chain));
            let is_ca = is_authority(&parsed) || (may_be_root && is_issuer(der, der));
            // Release 0.1.0 let every certificate of the store issue others.
            let is_tolerated =
                !is_ca && is_pem && is_lenient(der.as_ref()) && !denies_being_authority(&parsed);
            if is_tolerated {
                lenient_issuers.push(describe(der));
            }
            if is_ca || is_tolerated {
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
            lenient_issuers,
            strict: None,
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
        if let Some(strict) = &self.strict
            && !leniency::applies(usage)
        {
            return strict.verify(leaf, intermediates, usage, now);
        }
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

/// Whether `der` has issued a certificate in `chain`. This tells an unmarked CA from keytool's self-signed certificates.
fn has_issued(der: &[u8], chain: &[CertificateDer<'_>]) -> bool {
    chain
        .iter()
        .any(|own| !is_issuer(own, own) && has_signed(der, own))
}

/// Whether the certificate's extensions allow it to issue certificates.
fn is_authority(certificate: &X509Certificate<'_>) -> bool {
    certificate.version() == X509Version::V3 && certificate.is_ca() && may_sign_certificates(certificate)
}

/// Whether the certificate looks like a CA certificate that lacks the basic constraints extension. Release 0.1.0, which
/// read only PEM, trusted such certificates. A certificate that names a host does not count: it belongs to a directly
/// trusted peer, which must not be able to issue other identities.
fn is_unmarked_authority(certificate: &X509Certificate<'_>) -> bool {
    let is_host =
        |name: &GeneralName<'_>| matches!(name, GeneralName::DNSName(_) | GeneralName::IPAddress(_));
    let names = certificate.subject_alternative_name();
    matches!(certificate.basic_constraints(), Ok(None))
        && may_sign_certificates(certificate)
        && names.is_ok_and(|names| names.is_none_or(|names| !names.value.general_names.iter().any(is_host)))
}

/// Whether the certificate has `CA:FALSE`, or basic constraints that cannot be read.
fn denies_being_authority(certificate: &X509Certificate<'_>) -> bool {
    !certificate.is_ca() && !matches!(certificate.basic_constraints(), Ok(None))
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
