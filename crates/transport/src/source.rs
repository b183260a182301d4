//! The current bytes of a key store and a trust store, from files or from the configuration.

use std::fmt;
use std::path::Path;

use security::tls::{ClientTlsSettings, KeyStore, StorePasswords, TlsSettings, TrustStore};

use crate::TlsError;

/// The locations of a node's private key, its certificates and its trusted CAs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TlsMaterialSource {
    pub(crate) keys: Option<KeyStore>,
    pub(crate) trust: Option<TrustStore>,
    pub(crate) passwords: StorePasswords,
}

impl From<&TlsSettings> for TlsMaterialSource {
    fn from(settings: &TlsSettings) -> Self {
        Self {
            keys: Some(settings.keys.clone()),
            trust: settings.trust.clone(),
            passwords: settings.passwords.clone(),
        }
    }
}

impl From<&ClientTlsSettings> for TlsMaterialSource {
    fn from(settings: &ClientTlsSettings) -> Self {
        Self {
            keys: settings.keys.clone(),
            trust: Some(settings.trust.clone()),
            passwords: settings.passwords.clone(),
        }
    }
}

/// The contents of the key store and the trust store as last read. Unchanged contents need not be validated again.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct TlsFileContents {
    /// Private key and certificates.
    pub(crate) keys: Option<Vec<u8>>,
    /// Certificates of CAs.
    pub(crate) trust: Option<Vec<u8>>,
}

impl fmt::Debug for TlsFileContents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TlsFileContents").finish_non_exhaustive()
    }
}

impl TlsMaterialSource {
    /// Reads the key store and the trust store again.
    pub(crate) fn read(&self) -> Result<TlsFileContents, TlsError> {
        let keys = match &self.keys {
            None => None,
            Some(KeyStore::File(path)) => Some(file(path)?),
            Some(KeyStore::SeparateFiles { key, chain }) => {
                let both = [file(key)?, file(chain)?].concat();
                Some(in_lines(&String::from_utf8_lossy(&both)).into_bytes())
            }
            Some(KeyStore::Inline { key, chain }) => {
                let mut both = in_lines(key.expose());
                both.push_str(&in_lines(chain.expose()));
                Some(both.into_bytes())
            }
        };
        let trust = match &self.trust {
            None | Some(TrustStore::System) => None,
            Some(TrustStore::File(path)) => Some(file(path)?),
            Some(TrustStore::Inline(text)) => Some(in_lines(text.expose()).into_bytes()),
        };
        Ok(TlsFileContents { keys, trust })
    }

    /// The key store's name in error messages.
    pub(crate) fn keys_place(&self) -> String {
        match &self.keys {
            Some(KeyStore::File(path)) => path.display().to_string(),
            Some(KeyStore::SeparateFiles { key, chain }) => {
                format!("{} with {}", chain.display(), key.display())
            }
            _ => "ssl.keystore.key".to_owned(),
        }
    }

    /// The trust store's name in error messages.
    pub(crate) fn trust_place(&self) -> String {
        match &self.trust {
            Some(TrustStore::File(path)) => path.display().to_string(),
            Some(TrustStore::System) => "the system's trust store".to_owned(),
            _ => "ssl.truststore.certificates".to_owned(),
        }
    }
}

fn file(path: &Path) -> Result<Vec<u8>, TlsError> {
    std::fs::read(path).map_err(|source| TlsError::File {
        path: path.to_owned(),
        source,
    })
}

/// Restores line breaks: a properties file may hold a whole PEM text on one line, with spaces in their place.
fn in_lines(text: &str) -> String {
    const DASHES: &str = "-----";
    let mut lines = String::with_capacity(text.len() + 2);
    for (at, part) in text.split(DASHES).enumerate() {
        if at % 2 == 1 {
            // The text between dashes is BEGIN or END, followed by the block's label.
            lines.extend([DASHES, part, DASHES, "\n"]);
        } else {
            for line in part.split_whitespace() {
                lines.push_str(line);
                lines.push('\n');
            }
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn single_line_pem_regains_its_line_breaks() {
        let line = "-----BEGIN PRIVATE KEY----- MIGH AgEA -----END PRIVATE KEY-----";
        let lines = "-----BEGIN PRIVATE KEY-----\nMIGH\nAgEA\n-----END PRIVATE KEY-----\n";
        assert_eq!(in_lines(line), lines);
        assert_eq!(in_lines(lines), lines);
    }
}
