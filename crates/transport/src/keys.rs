//! The usable entries of a key store: each private key with its certificate and that certificate's issuers.

use std::sync::Arc;

use der::asn1::{AnyRef, BitStringRef};
use der::{Decode, Encode, Tag, TagNumber};
use protocol::wall_ms;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SigningKey};
use x509_parser::oid_registry::OID_KEY_TYPE_EC_PUBLIC_KEY;

use crate::material::{TlsError, provider};
use crate::source::{TlsFileContents, TlsMaterialSource};
use crate::validation::{
    ServerOrClientUsage, check_dates, check_usage, has_signed, invalid, is_issuer, parse,
};
use crate::{Certificate, CertificateProblem, StoreContents};

/// A private key with its certificates.
pub(crate) struct KeyEntry {
    /// The private key in the encoding that the store uses, which OpenSSL can also read.
    pub(crate) key: PrivateKeyDer<'static>,
    /// The signing key and its certificate chain, in the order that TLS requires.
    pub(crate) certified: Arc<CertifiedKey>,
    /// The names and expiry time in the leaf certificate.
    pub(crate) certificate: Certificate,
}

impl KeyEntry {
    /// Reads the usable private keys of a key store with their certificate chains, the best one for `usage` first.
    /// Empty only if no key store is configured.
    pub(crate) fn read(
        source: &TlsMaterialSource,
        texts: &TlsFileContents,
        usage: ServerOrClientUsage,
    ) -> Result<Vec<Self>, TlsError> {
        let Some(bytes) = &texts.keys else {
            return Ok(Vec::new());
        };
        let place = source.keys_place();
        let unreadable = |problem| TlsError::Store {
            place: place.clone(),
            problem,
        };
        let [store_password, key_password] = [&source.passwords.key_store, &source.passwords.key]
            .map(|password| password.as_ref().map(security::Secret::expose));
        let contents =
            StoreContents::of_key_store(bytes, store_password, key_password).map_err(unreadable)?;
        if contents.certificates.is_empty() {
            return Err(TlsError::NoCertificate(place));
        }
        let (mut entries, mut first_error) = (Vec::new(), None);
        for key in contents.keys {
            let entry = key.map_err(unreadable);
            match entry.and_then(|key| Self::new(&key, &contents.certificates, &place)) {
                Ok(entry) => entries.push(entry),
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }
        if entries.is_empty() {
            return Err(first_error.unwrap_or(TlsError::NoKey(place)));
        }
        let now = wall_ms() / 1000;
        entries.sort_by_cached_key(|entry| entry.drawbacks(usage, now));
        Ok(entries)
    }

    fn new(key: &PrivateKeyDer<'_>, all: &[CertificateDer<'static>], place: &str) -> Result<Self, TlsError> {
        let read = |der: &[u8]| {
            Certificate::read(der).map_err(|error| TlsError::Damaged {
                place: place.to_owned(),
                why: error.to_string(),
            })
        };
        let loader = provider(&[])?.key_provider;
        let completed = all
            .iter()
            .filter_map(|certificate| with_public_key(key, certificate));
        let mut forms = [key.clone_key()].into_iter().chain(completed);
        let signer = forms.find_map(|form| loader.load_private_key(form).ok());
        let signer = signer.ok_or_else(|| invalid(place, &all[0], CertificateProblem::UnsupportedKey))?;
        let Some(own) = all.iter().position(|der| has_key(der, &*signer)) else {
            read(&all[0])?;
            return Err(invalid(place, &all[0], CertificateProblem::KeyMismatch));
        };
        Ok(Self {
            key: key.clone_key(),
            certificate: read(&all[own])?,
            certified: Arc::new(CertifiedKey::new(chain_of(&all[own], all), signer)),
        })
    }

    /// The sort key for choosing among key store entries: one flag for each defect, such as a wrong key usage or an
    /// expired certificate, with the most serious first.
    fn drawbacks(&self, usage: ServerOrClientUsage, now: i64) -> [bool; 5] {
        let leaf = &self.certified.cert[0];
        [
            check_usage(leaf, usage).is_err(),
            check_dates(leaf, now).is_err(),
            parse(leaf).is_some_and(|parsed| parsed.is_ca()),
            self.certificate.node().is_none(),
            is_issuer(leaf, leaf),
        ]
    }
}

fn has_key(certificate: &[u8], signer: &dyn SigningKey) -> bool {
    let both = parse(certificate).zip(signer.public_key());
    both.is_some_and(|(parsed, key)| parsed.public_key().raw == key.as_ref())
}

/// `leaf`, followed by its issuers among `all`. Cross-signed versions of the issuers come last, because some peers need them.
fn chain_of(leaf: &CertificateDer<'static>, all: &[CertificateDer<'static>]) -> Vec<CertificateDer<'static>> {
    let mut chain = vec![leaf.clone()];
    while let Some(last) = chain
        .last()
        .filter(|last| !is_issuer(last, last) || !has_signed(last, last))
    {
        let candidates = all
            .iter()
            .filter(|other| !chain.contains(other) && is_issuer(other, last));
        match candidates.min_by_key(|other| !has_signed(other, last)) {
            Some(issuer) => chain.push(issuer.clone()),
            None => break,
        }
    }
    let mut next = 0;
    while let Some(issued) = chain.get(next).cloned() {
        for other in all.iter().filter(|other| is_issuer(other, &issued)) {
            if !chain.contains(other) && has_signed(other, &issued) {
                chain.push(other.clone());
            }
        }
        next += 1;
    }
    chain
}

/// Java writes an EC key without its public key, which ring requires. This adds the public key of `certificate`; ring
/// rejects the result unless the two belong together.
fn with_public_key(key: &PrivateKeyDer<'_>, certificate: &[u8]) -> Option<PrivateKeyDer<'static>> {
    let certificate = parse(certificate)?;
    let public = certificate.public_key();
    if public.algorithm.algorithm != OID_KEY_TYPE_EC_PUBLIC_KEY {
        return None;
    }
    let field = |der, at: usize| Some(Vec::<AnyRef<'_>>::from_der(der).ok()?.get(at)?.value());
    let sec1 = match key {
        PrivateKeyDer::Pkcs8(key) => field(key.secret_pkcs8_der(), 2)?,
        other => other.secret_der(),
    };
    let point: &[u8] = &public.subject_public_key.data;
    // Older versions of Java write the scalar as a signed integer, which can be shorter or longer than a coordinate.
    let mut scalar = vec![0; point.len() / 2];
    let digits = field(sec1, 1)?.iter().rev();
    for (to, from) in scalar.iter_mut().rev().zip(digits) {
        *to = *from;
    }
    let point = BitStringRef::from_bytes(point).ok()?.to_der().ok()?;
    let public_key = Tag::ContextSpecific {
        constructed: true,
        number: TagNumber(1),
    };
    let fields = [
        (Tag::Integer, &[1][..]),
        (Tag::OctetString, &scalar),
        (public_key, &point),
    ];
    let fields: Vec<_> = fields
        .into_iter()
        .map(|(tag, value)| AnyRef::new(tag, value).ok())
        .collect::<Option<_>>()?;
    Some(PrivateKeyDer::Sec1(fields.to_der().ok()?.into()))
}
