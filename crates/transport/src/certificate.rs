//! The identity in an X.509 certificate.

use std::collections::BTreeSet;
use std::net::IpAddr;

use protocol::BrokerId;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::{StoreContents, distinguished_name};

/// The prefix of the URI alternative name in a node's certificate. The `node.id` follows it.
pub const NODE_URI: &str = "ottla://node/";

/// The names and expiry time of a parsed X.509 certificate. Parsing does not verify that it is trusted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    /// The subject's distinguished name in Java's notation: the last component first, without spaces.
    pub subject: String,
    /// The distinguished name of its issuer.
    pub issuer: String,
    /// The certificate's subject alternative names: DNS names, addresses and URIs.
    pub alternative_names: BTreeSet<String>,
    /// When it expires, in seconds since 1970.
    pub not_after: i64,
}

/// The error for bytes that are not a valid certificate.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the certificate cannot be read: {0}")]
pub struct UnreadableCertificate(String);

impl Certificate {
    /// Reads the DER form.
    pub fn read(der: &[u8]) -> Result<Self, UnreadableCertificate> {
        let unreadable = |error: &dyn std::fmt::Display| UnreadableCertificate(error.to_string());
        let (_, certificate) = X509Certificate::from_der(der).map_err(|error| unreadable(&error))?;
        let names = certificate
            .subject_alternative_name()
            .map_err(|error| unreadable(&error))?;
        let names = names.iter().flat_map(|names| &names.value.general_names);
        Ok(Self {
            subject: distinguished_name::as_java(certificate.subject()),
            issuer: distinguished_name::as_java(certificate.issuer()),
            alternative_names: names.filter_map(text).collect(),
            not_after: certificate.validity().not_after.timestamp(),
        })
    }

    /// Reads the first certificate of a PEM or JKS store. These formats need no password to read certificates.
    pub fn first_of(store: &[u8]) -> Result<Self, UnreadableCertificate> {
        let contents = StoreContents::of_trust_store(store, None)
            .map_err(|error| UnreadableCertificate(format!("its store {error}")))?;
        let first = contents.certificates.first();
        Self::read(first.ok_or_else(|| UnreadableCertificate("there is none".to_owned()))?)
    }

    /// The node id in the certificate, or `None` if it is not a node certificate.
    pub fn node(&self) -> Option<BrokerId> {
        let mut ids = self
            .alternative_names
            .iter()
            .filter_map(|name| name.strip_prefix(NODE_URI)?.parse().ok());
        // A certificate that names two nodes identifies neither.
        ids.next().filter(|_| ids.next().is_none()).map(BrokerId)
    }
}

fn text(name: &GeneralName<'_>) -> Option<String> {
    match name {
        GeneralName::DNSName(name) => Some((*name).to_owned()),
        GeneralName::URI(uri) => Some((*uri).to_owned()),
        GeneralName::RFC822Name(name) => Some((*name).to_owned()),
        GeneralName::IPAddress(bytes) => address(bytes).map(|address| address.to_string()),
        _ => None,
    }
}

pub(crate) fn address(bytes: &[u8]) -> Option<IpAddr> {
    match bytes.len() {
        4 => <[u8; 4]>::try_from(bytes).ok().map(IpAddr::from),
        _ => <[u8; 16]>::try_from(bytes).ok().map(IpAddr::from),
    }
}
