//! The file formats of key stores and trust stores: JKS, PKCS12 and PEM.
//!
//! The format is detected from the content. Java opens a PKCS12 file as JKS and the reverse, and keytool has written PKCS12
//! by default since Java 9, so `ssl.*.type` and the file's name are often wrong in working configurations.

mod jks;
mod pbe;
mod pem;
mod pkcs12;

use std::fmt;

use rustls::pki_types::{CertificateDer, PrivateKeyDer};

pub(crate) use pem::encode as encode_pem;

/// Why a store cannot be read. It is displayed as a clause that follows the store's name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CertificateStoreError {
    /// The store's integrity check or decryption failed.
    #[error("cannot be opened with {0}: correct the password, or replace the file if it is damaged")]
    WrongPassword(&'static str),
    /// The store or its key is encrypted, and no password is configured.
    #[error("is encrypted: set {0}")]
    MissingPassword(&'static str),
    /// The store is readable, but its private key is not.
    #[error("has a private key that cannot be decrypted: set ssl.key.password to the key's password")]
    WrongKeyPassword,
    /// A format or an algorithm that is not implemented.
    #[error("uses {0}, which is not supported: convert it to PKCS12 with AES encryption, or to PEM")]
    Unsupported(String),
    /// The content is truncated or malformed.
    #[error("is damaged ({0}): replace it with a complete JKS, PKCS12 or PEM store")]
    Damaged(String),
}

impl From<der::Error> for CertificateStoreError {
    fn from(error: der::Error) -> Self {
        Self::Damaged(error.to_string())
    }
}

/// Whether a store is opened as a key store or as a trust store, with the passwords that this needs.
#[derive(Clone, Copy)]
pub(crate) enum KeyStoreOrTrustStore<'a> {
    Keys {
        store_password: Option<&'a str>,
        key_password: Option<&'a str>,
    },
    /// The store is opened as a trust store. Private keys are skipped, so their passwords are not needed.
    Trust { store_password: Option<&'a str> },
}

impl<'a> KeyStoreOrTrustStore<'a> {
    fn store_password(self) -> Option<&'a str> {
        match self {
            Self::Keys { store_password, .. } | Self::Trust { store_password } => store_password,
        }
    }

    /// Returns the error for a key store or trust store whose password is wrong or missing.
    fn password_problem(self) -> CertificateStoreError {
        let key = match self {
            Self::Keys { .. } => "ssl.keystore.password",
            Self::Trust { .. } => "ssl.truststore.password",
        };
        match self.store_password() {
            Some(_) => CertificateStoreError::WrongPassword(key),
            None => CertificateStoreError::MissingPassword(key),
        }
    }
}

/// The entries of a store.
#[derive(Default)]
pub struct StoreContents {
    /// The private keys in file order, each with its own result, so that one unreadable key does not make the others
    /// unusable.
    pub(crate) keys: Vec<Result<PrivateKeyDer<'static>, CertificateStoreError>>,
    /// All certificates. Those of key entries come first.
    pub(crate) certificates: Vec<CertificateDer<'static>>,
    /// The certificates that are trusted if this is used as a trust store. As in Java, a key entry contributes its own
    /// certificate but not its issuers.
    pub(crate) trusted: Vec<CertificateDer<'static>>,
}

impl fmt::Debug for StoreContents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoreContents")
            .field("keys", &self.keys.len())
            .field("certificates", &self.certificates.len())
            .finish_non_exhaustive()
    }
}

impl StoreContents {
    /// Reads a key store. Without `key_password`, keys are decrypted with `store_password`.
    pub fn of_key_store(
        bytes: &[u8],
        store_password: Option<&str>,
        key_password: Option<&str>,
    ) -> Result<Self, CertificateStoreError> {
        let access = KeyStoreOrTrustStore::Keys {
            store_password,
            key_password,
        };
        Self::read(bytes, access)
    }

    /// Reads a trust store. As in Java, its integrity is checked only if there is a password.
    pub fn of_trust_store(bytes: &[u8], store_password: Option<&str>) -> Result<Self, CertificateStoreError> {
        Self::read(bytes, KeyStoreOrTrustStore::Trust { store_password })
    }

    fn read(bytes: &[u8], access: KeyStoreOrTrustStore<'_>) -> Result<Self, CertificateStoreError> {
        match bytes {
            [0xfe, 0xed, 0xfe, 0xed, ..] | [0xce, 0xce, 0xce, 0xce, ..] => jks::read(bytes, access),
            // A DER sequence of more than 127 bytes, which no text begins with.
            [0x30, 0x80..=0x84, ..] => pkcs12::read(bytes, access),
            _ => pem::read(bytes, access),
        }
    }

    /// Adds an encrypted key. `decrypt` returns `None` for a wrong password.
    fn add_encrypted_key(
        &mut self,
        access: KeyStoreOrTrustStore<'_>,
        decrypt: impl Fn(&str) -> Result<Option<PrivateKeyDer<'static>>, CertificateStoreError>,
    ) {
        let KeyStoreOrTrustStore::Keys {
            store_password,
            key_password,
        } = access
        else {
            return;
        };
        // keytool ignores -keypass for PKCS12, so the store's password is tried even if the key has its own.
        let mut passwords: Vec<&str> = key_password.into_iter().chain(store_password).collect();
        passwords.dedup();
        let mut problem = CertificateStoreError::WrongKeyPassword;
        if passwords.is_empty() {
            passwords.push("");
            problem = CertificateStoreError::MissingPassword("ssl.key.password");
        }
        let key = passwords
            .into_iter()
            .find_map(|password| decrypt(password).transpose());
        self.keys.push(key.unwrap_or(Err(problem)));
    }
}
