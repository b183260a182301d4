//! Applies `listener.name.NAME.ssl.*` values to a listener's configured stores.

use std::collections::BTreeMap;
use std::path::PathBuf;

use security::Secret;
use security::tls::{KeyStore, TrustStore};

use super::StoreChangeError;
use crate::source::TlsMaterialSource;

/// The keys that can be set for a listener at runtime.
pub const STORE_KEYS: [&str; 10] = [
    "ssl.key.password",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.keystore.type",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.truststore.type",
];
const MAX_STORE_BYTES: u64 = 16 << 20;

/// The listener's name, if `key` is one of [`STORE_KEYS`] with a listener's prefix.
pub fn listener_of_store_key(key: &str) -> Option<&str> {
    let rest = key.strip_prefix("listener.name.")?;
    STORE_KEYS
        .iter()
        .find_map(|&setting| rest.strip_suffix(setting)?.strip_suffix('.'))
}

pub(super) fn apply(
    mut source: TlsMaterialSource,
    listener: &str,
    values: &BTreeMap<String, Secret>,
) -> Result<TlsMaterialSource, StoreChangeError> {
    let set = |key: &str| values.get(&format!("listener.name.{listener}.ssl.{key}"));
    let value = |key: &str| set(key).filter(|value| !value.expose().is_empty()).cloned();
    let invalid = |why: &str| Err(StoreChangeError::Invalid(format!("listener {listener}: {why}")));
    // The format itself is detected from a store's content.
    for kind in ["keystore.type", "truststore.type"].into_iter().filter_map(value) {
        if !["JKS", "JCEKS", "PKCS12", "PEM"].contains(&kind.expose().to_ascii_uppercase().as_str()) {
            return invalid(&format!(
                "the store type {:?} is not supported: use JKS, PKCS12 or PEM",
                kind.expose()
            ));
        }
    }
    let inline = (value("keystore.key"), value("keystore.certificate.chain"));
    source.keys = match (value("keystore.location"), inline, source.keys) {
        (None, (None, None), configured) => configured,
        (Some(path), (None, None), _) => Some(KeyStore::File(store_path(&path)?)),
        (None, (Some(key), Some(chain)), _)
        | (None, (None, Some(chain)), Some(KeyStore::Inline { key, .. })) => {
            Some(KeyStore::Inline { key, chain })
        }
        (None, (None, Some(chain)), Some(KeyStore::SeparateFiles { key, .. })) => {
            match std::fs::read_to_string(&key) {
                Ok(text) => Some(KeyStore::Inline {
                    key: Secret::new(text),
                    chain,
                }),
                Err(error) => return invalid(&format!("cannot read {}: {error}", key.display())),
            }
        }
        _ => {
            return invalid(
                "set either ssl.keystore.location, or ssl.keystore.key and ssl.keystore.certificate.chain",
            );
        }
    };
    source.trust = match (value("truststore.location"), value("truststore.certificates")) {
        (None, None) => source.trust,
        (Some(path), None) => Some(TrustStore::File(store_path(&path)?)),
        (None, Some(text)) => Some(TrustStore::Inline(text)),
        _ => return invalid("set either ssl.truststore.location or ssl.truststore.certificates, not both"),
    };
    for (key, password) in [
        ("key.password", &mut source.passwords.key),
        ("keystore.password", &mut source.passwords.key_store),
        ("truststore.password", &mut source.passwords.trust_store),
    ] {
        if set(key).is_some() {
            *password = value(key);
        }
    }
    Ok(source)
}

/// Rejects a path that would block its reader or fill the memory, such as a pipe or a segment.
fn store_path(location: &Secret) -> Result<PathBuf, StoreChangeError> {
    let path = PathBuf::from(location.expose());
    if path
        .metadata()
        .is_ok_and(|file| !file.is_file() || file.len() > MAX_STORE_BYTES)
    {
        return Err(StoreChangeError::Invalid(format!(
            "{} is not a store: name a regular file of at most {MAX_STORE_BYTES} bytes",
            path.display()
        )));
    }
    Ok(path)
}
