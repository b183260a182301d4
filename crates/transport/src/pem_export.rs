//! A client's stores as unencrypted PEM texts, for a TLS library that reads no other format.

use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use security::Secret;
use security::tls::{KeyStore, StorePasswords, TrustStore};

use crate::TlsError;
use crate::keys::KeyEntry;
use crate::source::TlsMaterialSource;
use crate::store::encode_pem;
use crate::trust::TrustAnchors;
use crate::validation::ServerOrClientUsage;

/// Exports as PEM the private key and certificate chain of the key store entry that is best suited for client
/// authentication.
pub fn key_store_as_pem(store: &KeyStore, passwords: &StorePasswords) -> Result<(Secret, String), TlsError> {
    let source = TlsMaterialSource {
        keys: Some(store.clone()),
        trust: None,
        passwords: passwords.clone(),
    };
    let entries = KeyEntry::read(&source, &source.read()?, ServerOrClientUsage::Client)?;
    let entry = entries
        .first()
        .ok_or_else(|| TlsError::NoKey(source.keys_place()))?;
    let label = match entry.key {
        PrivateKeyDer::Pkcs1(_) => "RSA PRIVATE KEY",
        PrivateKeyDer::Sec1(_) => "EC PRIVATE KEY",
        _ => "PRIVATE KEY",
    };
    let key = Secret::new(encode_pem(label, entry.key.secret_der()));
    Ok((key, encode(&entry.certified.cert)))
}

/// Exports the trust store's certificates as PEM.
pub fn trust_store_as_pem(store: &TrustStore, passwords: &StorePasswords) -> Result<String, TlsError> {
    let source = TlsMaterialSource {
        keys: None,
        trust: Some(store.clone()),
        passwords: passwords.clone(),
    };
    let trust = TrustAnchors::read(&source, &source.read()?)?;
    Ok(trust.map_or_else(String::new, |trust| encode(&trust.certificates)))
}

fn encode(certificates: &[CertificateDer<'_>]) -> String {
    certificates
        .iter()
        .map(|der| encode_pem("CERTIFICATE", der))
        .collect()
}
