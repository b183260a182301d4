//! Checks of a key store: whether peers would accept it at a given time, and whether it may replace the current one.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use protocol::BrokerId;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use security::tls::CertificateRenewalPolicy;
use x509_parser::prelude::{FromDer, X509Certificate, X509Error};

use crate::material::TlsError;
use crate::source::TlsMaterialSource;
use crate::trust::{TrustAnchors, host_name};
use crate::{Certificate, CertificateProblem, NODE_URI, distinguished_name};

/// The identity that a node's own certificate must contain.
#[derive(Clone, Debug)]
pub(crate) struct ExpectedNodeIdentity {
    pub(crate) id: BrokerId,
    pub(crate) hosts: Vec<String>,
}

/// The certificates of a key store and a trust store.
pub(crate) struct StoreCertificates {
    /// The certificate chain, starting with the certificate that belongs to the private key.
    pub(crate) chain: Vec<CertificateDer<'static>>,
    /// The parsed leaf certificate.
    pub(crate) certificate: Certificate,
    pub(crate) trust: Option<Arc<TrustAnchors>>,
}

impl StoreCertificates {
    /// Checks that peers would accept the key store's certificate at `now`, in seconds since 1970. The chain is
    /// verified against the trust store only for a node certificate, because a client listener's trust store holds the
    /// CAs of its clients.
    pub(crate) fn validate(
        &self,
        source: &TlsMaterialSource,
        node: Option<&ExpectedNodeIdentity>,
        now: i64,
    ) -> Result<(), TlsError> {
        let place = source.keys_place();
        if let Some(node) = node {
            self.check_node(source, node.id)?;
        }
        let leaf = &self.chain[0];
        let in_leaf = |problem| invalid(&place, leaf, problem);
        check_dates(leaf, now).map_err(in_leaf)?;
        check_usage(leaf, ServerOrClientUsage::Server).map_err(in_leaf)?;
        // Only the direct issuer: further up, clients may know another path than an expired cross-signature.
        let issuers = self.chain[1..].iter().filter(|other| is_issuer(other, leaf));
        check_any_current(&place, issuers, now)?;
        if node.is_some() {
            check_usage(leaf, ServerOrClientUsage::Client).map_err(in_leaf)?;
            self.verify_chain(source, now).map_err(in_leaf)?;
        }
        Ok(())
    }

    /// Whether the certificate identifies this node.
    pub(crate) fn check_node(&self, source: &TlsMaterialSource, expected: BrokerId) -> Result<(), TlsError> {
        if self.certificate.node() == Some(expected) {
            return Ok(());
        }
        let names = self.certificate.alternative_names.iter();
        let uris: Vec<&str> = names
            .map(String::as_str)
            .filter(|name| name.starts_with(NODE_URI))
            .collect();
        let found = if uris.is_empty() {
            "none".to_owned()
        } else {
            uris.join(", ")
        };
        let problem = CertificateProblem::WrongNode { expected, found };
        Err(invalid(&source.keys_place(), &self.chain[0], problem))
    }

    /// Fails if nodes with these stores would reject each other because their trusted issuer is not a CA. The other reasons for a
    /// rejected chain prove nothing here, because the peers may have another trust store.
    pub(crate) fn check_issuer(&self, source: &TlsMaterialSource, now: i64) -> Result<(), TlsError> {
        match self.verify_chain(source, now) {
            Err(problem @ CertificateProblem::IssuerIsNoAuthority { .. }) => {
                Err(invalid(&source.keys_place(), &self.chain[0], problem))
            }
            _ => Ok(()),
        }
    }

    /// Checks that the reloaded key store and trust store may replace the `old` ones at `now`.
    pub(crate) fn validate_renewal(
        &self,
        old: &Self,
        source: &TlsMaterialSource,
        node: Option<&ExpectedNodeIdentity>,
        allowed: CertificateRenewalPolicy,
        now: i64,
    ) -> Result<(), TlsError> {
        if self.trusted() != old.trusted() {
            check_any_current(&source.trust_place(), self.trusted().iter(), now)?;
        }
        if node.is_none() && self.chain == old.chain {
            // An expired certificate must not block a change of the clients' CAs.
            return Ok(());
        }
        self.validate(source, node, now)?;
        let in_leaf = |problem| invalid(&source.keys_place(), &self.chain[0], problem);
        self.check_names(old, node, allowed).map_err(in_leaf)?;
        if node.is_none() {
            self.check_client_listener_chain(old, source, now)
                .map_err(in_leaf)?;
        }
        Ok(())
    }

    /// Checks that nodes with these stores accept each other and nodes with the old ones, and the reverse.
    pub(crate) fn check_mutual_trust(
        &self,
        source: &TlsMaterialSource,
        old: (&Self, &TlsMaterialSource),
        now: i64,
    ) -> Result<(), TlsError> {
        let check = |(keys, keys_source): (&Self, &TlsMaterialSource),
                     (trust, trust_source): (&Self, &TlsMaterialSource)| {
            let mixed = Self {
                chain: keys.chain.clone(),
                certificate: keys.certificate.clone(),
                trust: trust.trust.clone(),
            };
            let verified = mixed.verify_chain(trust_source, now);
            verified.map_err(|problem| invalid(&keys_source.keys_place(), &keys.chain[0], problem))
        };
        // A node that did not trust its own certificate is no model of its peers.
        if check(old, old).is_err() {
            return Ok(());
        }
        let new = (self, source);
        check(new, new)?;
        check(new, old)?;
        check(old, new)
    }

    fn check_names(
        &self,
        old: &Self,
        node: Option<&ExpectedNodeIdentity>,
        allowed: CertificateRenewalPolicy,
    ) -> Result<(), CertificateProblem> {
        let (before, after) = (&old.certificate, &self.certificate);
        if !allowed.may_change_name && before.subject != after.subject {
            return Err(CertificateProblem::OtherSubject(before.subject.clone()));
        }
        let missing = before.alternative_names.difference(&after.alternative_names);
        // A node's URI has been checked, and the old one may have been wrong.
        let missing = missing.filter(|name| node.is_none() || !name.starts_with(NODE_URI));
        let missing: Vec<&str> = missing.map(String::as_str).collect();
        if !allowed.may_drop_names && !missing.is_empty() {
            return Err(CertificateProblem::MissingNames(missing.join(", ")));
        }
        let mut hosts = node.iter().flat_map(|node| &node.hosts);
        match hosts.find(|host| old.is_for(host) && !self.is_for(host)) {
            Some(host) => Err(CertificateProblem::MissingHost(host.clone())),
            None => Ok(()),
        }
    }

    /// Checks that a client listener's renewed chain is as complete and as trusted as the old one. The CAs that clients
    /// trust are unknown, so the old stores serve as the reference.
    fn check_client_listener_chain(
        &self,
        old: &Self,
        source: &TlsMaterialSource,
        now: i64,
    ) -> Result<(), CertificateProblem> {
        let leaf = &self.chain[0];
        let had_issuer = old.chain[1..].iter().any(|other| is_issuer(other, &old.chain[0]));
        // Clients have the root themselves, so a key store may leave it out.
        let known = self.trusted().iter().chain(&old.chain[1..]);
        let roots = known.filter(|other| is_issuer(other, other));
        if had_issuer
            && !self.chain[1..]
                .iter()
                .chain(roots)
                .any(|other| has_signed(other, leaf))
        {
            return Err(CertificateProblem::MissingIntermediate(issuer(leaf)));
        }
        let while_valid = now.min(old.certificate.not_after);
        if old.trust.is_some() && old.verify_chain(source, while_valid).is_ok() {
            self.verify_chain(source, now).map_err(|problem| match problem {
                CertificateProblem::Untrusted { issuer, trust_store } => {
                    CertificateProblem::OtherAuthority { issuer, trust_store }
                }
                other => other,
            })?;
        }
        Ok(())
    }

    fn verify_chain(&self, source: &TlsMaterialSource, now: i64) -> Result<(), CertificateProblem> {
        let Some(trust) = &self.trust else {
            return Ok(());
        };
        let (leaf, intermediates) = (&self.chain[0], &self.chain[1..]);
        let now = UnixTime::since_unix_epoch(Duration::from_secs(now.max(0) as u64));
        trust
            .verify(leaf, intermediates, ServerOrClientUsage::Server, now)
            .map_err(|error| trust.problem_of(&error, leaf, intermediates, source.trust_place()))
    }

    fn trusted(&self) -> &[CertificateDer<'static>] {
        self.trust.as_ref().map_or(&[], |trust| &trust.certificates)
    }

    fn is_for(&self, host: &str) -> bool {
        ServerName::try_from(host).is_ok_and(|name| host_name::verify(&self.chain[0], &name, true).is_ok())
    }
}

/// Whether a certificate is used to authenticate a TLS server or a TLS client.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ServerOrClientUsage {
    Server,
    Client,
}

/// The error for a certificate in the file or configuration key `place`.
pub(crate) fn invalid(place: &str, der: &[u8], problem: CertificateProblem) -> TlsError {
    TlsError::Invalid {
        place: place.into(),
        certificate: describe(der).into(),
        problem,
    }
}

/// Describes a certificate by its subject and serial number. The subject alone would not distinguish a renewed
/// certificate from the old one.
pub(crate) fn describe(der: &[u8]) -> String {
    parse(der).map_or_else(
        || "that cannot be parsed".to_owned(),
        |parsed| {
            let subject = distinguished_name::as_java(parsed.subject());
            format!("{subject:?} (serial {:X})", parsed.serial)
        },
    )
}

pub(crate) fn issuer(der: &[u8]) -> String {
    parse(der).map_or_else(String::new, |parsed| distinguished_name::as_java(parsed.issuer()))
}

pub(crate) fn parse(der: &[u8]) -> Option<X509Certificate<'_>> {
    X509Certificate::from_der(der).ok().map(|(_, parsed)| parsed)
}

/// Whether `certificate` names the subject of `candidate` as its issuer.
pub(crate) fn is_issuer(candidate: &[u8], certificate: &[u8]) -> bool {
    let both = parse(candidate).zip(parse(certificate));
    both.is_some_and(|(candidate, certificate)| candidate.subject().as_raw() == certificate.issuer().as_raw())
}

/// Whether `candidate` is the issuer by name and by key. The name alone counts if the signature algorithm is not supported here,
/// because clients may support it.
pub(crate) fn has_signed(candidate: &[u8], certificate: &[u8]) -> bool {
    let both = parse(candidate).zip(parse(certificate));
    is_issuer(candidate, certificate)
        && both.is_some_and(|(candidate, certificate)| {
            let verified = certificate.verify_signature(Some(candidate.public_key()));
            matches!(verified, Ok(()) | Err(X509Error::SignatureUnsupportedAlgorithm))
        })
}

pub(crate) fn check_dates(der: &[u8], now: i64) -> Result<(), CertificateProblem> {
    match parse(der).as_ref().map(|parsed| parsed.validity()) {
        Some(valid) if now < valid.not_before.timestamp() => {
            Err(CertificateProblem::NotValidYet(valid.not_before.to_string()))
        }
        Some(valid) if now > valid.not_after.timestamp() => {
            Err(CertificateProblem::Expired(valid.not_after.to_string()))
        }
        _ => Ok(()),
    }
}

/// Checks that the certificate's extended key usage allows this use. A certificate without that extension may be used
/// for everything.
pub(crate) fn check_usage(der: &[u8], usage: ServerOrClientUsage) -> Result<(), CertificateProblem> {
    let parsed = parse(der);
    let extension = parsed
        .as_ref()
        .and_then(|parsed| parsed.extended_key_usage().ok().flatten());
    match (extension.map(|extension| extension.value), usage) {
        (Some(has), _) if has.any => Ok(()),
        (Some(has), ServerOrClientUsage::Server) if !has.server_auth => {
            Err(CertificateProblem::MissingUsage("serverAuth"))
        }
        (Some(has), ServerOrClientUsage::Client) if !has.client_auth => {
            Err(CertificateProblem::MissingUsage("clientAuth"))
        }
        _ => Ok(()),
    }
}

/// Checks that the certificate's key usage allows signing a handshake.
pub(crate) fn check_signing(der: &[u8]) -> Result<(), CertificateProblem> {
    let parsed = parse(der);
    let usage = parsed
        .as_ref()
        .and_then(|parsed| parsed.key_usage().ok().flatten());
    if usage.is_some_and(|usage| !usage.value.digital_signature()) {
        return Err(CertificateProblem::CannotSign);
    }
    Ok(())
}

/// Fails if there are certificates, and none of them is valid at `now`.
fn check_any_current<'a>(
    place: &str,
    certificates: impl Iterator<Item = &'a CertificateDer<'static>>,
    now: i64,
) -> Result<(), TlsError> {
    let mut result = Ok(());
    for der in certificates {
        match check_dates(der, now) {
            Ok(()) => return Ok(()),
            Err(problem) => result = Err(invalid(place, der, problem)),
        }
    }
    result
}

pub(crate) fn unix_seconds(time: SystemTime) -> i64 {
    time.duration_since(UNIX_EPOCH)
        .map_or(0, |since| since.as_secs() as i64)
}
