//! Path validation for certificates that Java accepts and webpki does not: X.509 version 1, a peer with `CA:TRUE`,
//! `anyExtendedKeyUsage`, and critical certificate policies.
//!
//! The rules and the signature algorithms are webpki's. Every intermediate must be a version 3 CA, so the holder of a version 1
//! certificate cannot issue others. Name constraints are not evaluated: a path that has any is rejected.

use der::{AnyRef, Decode};
use rustls::CertificateError;
use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm, UnixTime};
use x509_parser::extensions::ParsedExtension;
use x509_parser::prelude::{X509Certificate, X509Version};

use super::{TrustAnchors, check_validity, has_name_constraints, is_authority};
use crate::validation::{ServerOrClientUsage, check_usage, parse};

/// The maximum number of intermediate certificates in a chain. This limit and the following one on signature checks are
/// webpki's, and bound the work that a peer can cause.
pub(super) const MAX_INTERMEDIATES: u32 = 6;
const MAX_SIGNATURES: u32 = 100;
/// The number of fields in an X.509 version 1 certificate: serial number, signature algorithm, issuer, validity,
/// subject and public key.
const VERSION_1_FIELDS: usize = 6;

/// Whether the chain has a property for which webpki rejects it and Java does not.
pub(super) fn is_needed(leaf: &X509Certificate<'_>, intermediates: &[CertificateDer<'_>]) -> bool {
    let is_unusual = |certificate: &X509Certificate<'_>| {
        certificate
            .extensions()
            .iter()
            .any(|extension| match extension.parsed_extension() {
                ParsedExtension::ExtendedKeyUsage(usage) => usage.any,
                ParsedExtension::CertificatePolicies(_) => extension.critical,
                _ => false,
            })
    };
    leaf.version() == X509Version::V1
        || leaf.is_ca()
        || is_unusual(leaf)
        || intermediates
            .iter()
            .filter_map(|der| parse(der))
            .any(|other| is_unusual(&other))
}

pub(super) fn verify(
    trust: &TrustAnchors,
    leaf: &[u8],
    intermediates: &[CertificateDer<'_>],
    usage: ServerOrClientUsage,
    now: UnixTime,
) -> Result<(), CertificateError> {
    check_usage(leaf, usage).map_err(|_| CertificateError::InvalidPurpose)?;
    let leaf = SignedCertificate::parse(leaf)
        .filter(|leaf| leaf.parsed.version() == X509Version::V3 || leaf.field_count == VERSION_1_FIELDS);
    let leaf = leaf.ok_or(CertificateError::BadEncoding)?;
    if !is_understood(&leaf.parsed) {
        return Err(CertificateError::UnhandledCriticalExtension);
    }
    check_validity(&leaf.parsed, now)?;
    let supported_algorithms: Vec<_> = trust
        .algorithms
        .all
        .iter()
        .map(|known| known.signature_alg_id())
        .collect();
    if !supported_algorithms
        .iter()
        .any(|id| id.as_ref() == leaf.algorithm)
    {
        return Err(CertificateError::UnsupportedSignatureAlgorithmContext {
            signature_algorithm_id: leaf.algorithm.to_vec(),
            supported_algorithms,
        });
    }
    let usable = intermediates.iter().filter(|der| check_usage(der, usage).is_ok());
    let usable = usable.filter_map(|der| SignedCertificate::parse(der));
    let anchors = trust.authorities.iter().filter_map(|der| parse(der));
    let search = CertificatePathSearch {
        anchors: anchors.filter(|anchor| !has_name_constraints(anchor)).collect(),
        intermediates: usable
            .filter(|other| may_be_intermediate(&other.parsed, now))
            .collect(),
        algorithms: trust.algorithms.all,
    };
    let mut budget = MAX_SIGNATURES;
    if search.reaches_anchor(&leaf, 0, &mut budget) {
        Ok(())
    } else {
        Err(CertificateError::UnknownIssuer)
    }
}

/// Whether the extensions are well formed, and each critical one is known. As in Java, any policy is acceptable.
fn is_understood(certificate: &X509Certificate<'_>) -> bool {
    let are_known = certificate
        .extensions()
        .iter()
        .all(|extension| match extension.parsed_extension() {
            ParsedExtension::BasicConstraints(_)
            | ParsedExtension::CertificatePolicies(_)
            | ParsedExtension::KeyUsage(_)
            | ParsedExtension::ExtendedKeyUsage(_)
            | ParsedExtension::SubjectAlternativeName(_) => true,
            _ => !extension.critical,
        });
    are_known && certificate.extensions_map().is_ok() && certificate.extended_key_usage().is_ok()
}

fn may_be_intermediate(certificate: &X509Certificate<'_>, now: UnixTime) -> bool {
    is_understood(certificate)
        && is_authority(certificate)
        && !has_name_constraints(certificate)
        && check_validity(certificate, now).is_ok()
}

struct CertificatePathSearch<'a> {
    anchors: Vec<X509Certificate<'a>>,
    intermediates: Vec<SignedCertificate<'a>>,
    algorithms: &'static [&'static dyn SignatureVerificationAlgorithm],
}

impl CertificatePathSearch<'_> {
    /// Whether `certificate` chains to a trust anchor. `depth` is the number of intermediates from the leaf up to and
    /// including `certificate`.
    fn reaches_anchor(&self, certificate: &SignedCertificate<'_>, depth: u32, budget: &mut u32) -> bool {
        if self
            .anchors
            .iter()
            .any(|anchor| self.is_signed(certificate, anchor, budget))
        {
            return true;
        }
        depth < MAX_INTERMEDIATES
            && self.intermediates.iter().any(|issuer| {
                let constraints = issuer.parsed.basic_constraints().ok().flatten();
                let limit = constraints.and_then(|constraints| constraints.value.path_len_constraint);
                limit.is_none_or(|limit| depth <= limit)
                    && issuer.parsed.public_key().raw != certificate.parsed.public_key().raw
                    && self.is_signed(certificate, &issuer.parsed, budget)
                    && self.reaches_anchor(issuer, depth + 1, budget)
            })
    }

    fn is_signed(
        &self,
        certificate: &SignedCertificate<'_>,
        issuer: &X509Certificate<'_>,
        budget: &mut u32,
    ) -> bool {
        if *budget == 0 || issuer.subject().as_raw() != certificate.parsed.issuer().as_raw() {
            return false;
        }
        *budget -= 1;
        let algorithms = self.algorithms.iter().copied();
        verify_signature(
            algorithms.filter(|algorithm| algorithm.signature_alg_id().as_ref() == certificate.algorithm),
            issuer,
            certificate.parsed.tbs_certificate.as_ref(),
            &certificate.parsed.signature_value.data,
        )
    }
}

/// A certificate whose inner and outer signature algorithms agree.
struct SignedCertificate<'a> {
    parsed: X509Certificate<'a>,
    /// The content of the signature's `AlgorithmIdentifier`.
    algorithm: &'a [u8],
    field_count: usize,
}

impl<'a> SignedCertificate<'a> {
    fn parse(der: &'a [u8]) -> Option<Self> {
        let parsed = parse(der).filter(|parsed| parsed.signature_value.unused_bits == 0)?;
        let [body, algorithm, _] = fields(der)?[..] else {
            return None;
        };
        let body: Vec<AnyRef<'_>> = body.decode_as().ok()?;
        // The version precedes the serial number, except in version 1.
        let inner = body.get(if body.len() == VERSION_1_FIELDS { 1 } else { 2 })?;
        (*inner == algorithm).then_some(Self {
            parsed,
            algorithm: algorithm.value(),
            field_count: body.len(),
        })
    }
}

fn fields(sequence: &[u8]) -> Option<Vec<AnyRef<'_>>> {
    Vec::from_der(sequence).ok()
}

/// Whether one of the `algorithms` that fit the key of `signer` accepts the signature.
pub(super) fn verify_signature(
    algorithms: impl Iterator<Item = &'static dyn SignatureVerificationAlgorithm>,
    signer: &X509Certificate<'_>,
    message: &[u8],
    signature: &[u8],
) -> bool {
    let key = signer.public_key();
    let key_algorithm = fields(key.raw).and_then(|fields| Some(fields.first()?.value()));
    algorithms
        .filter(|algorithm| Some(algorithm.public_key_alg_id().as_ref()) == key_algorithm)
        .any(|algorithm| {
            algorithm
                .verify_signature(&key.subject_public_key.data, message, signature)
                .is_ok()
        })
}
