//! The key stores and trust stores that an administrator sets while a node runs (KIP-226).
//!
//! The settings stay on the node, and not in the metadata: a node needs its stores before it can fetch metadata, and no
//! other node needs their passwords.

mod file;
mod overlay;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;
use security::Secret;

use crate::{ServerTls, TlsError};
use file::SavedOverrides;
pub use overlay::{STORE_KEYS, listener_of_store_key};

/// A node's TLS listeners, and the settings that override their configured stores.
#[derive(Debug, Default)]
pub struct ListenerStores {
    directories: Vec<PathBuf>,
    /// The listeners by lower-case name. The lock is held during a change.
    listeners: Mutex<BTreeMap<String, Arc<ServerTls>>>,
    saved: Mutex<SavedOverrides>,
}

/// One request's changes to a node's stores.
#[derive(Clone, Debug, Default)]
pub struct StoreChanges {
    /// The new values by `listener.name.NAME.ssl.*` key. `None` returns to the configured value.
    pub values: BTreeMap<String, Option<Secret>>,
    /// Whether all other keys return to their configured values.
    pub replace_all: bool,
}

/// Why stores cannot be changed or restored.
#[derive(Debug, thiserror::Error)]
pub enum StoreChangeError {
    /// A key or a value is not acceptable.
    #[error("{0}")]
    Invalid(String),
    /// The stores cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The settings cannot be saved.
    #[error("cannot write {name} in the node's directories: {0}", name = file::NAME)]
    Save(std::io::Error),
    /// The saved settings cannot be applied at the start.
    #[error(
        "the TLS stores that were set at runtime cannot be used: {0}. To return to the configured stores, remove \
         {name} from each of the node's directories", name = file::NAME
    )]
    Restore(String),
}

impl ListenerStores {
    /// Reads the settings that are saved in a node's log and metadata directories.
    pub fn open(directories: Vec<PathBuf>) -> Result<Self, StoreChangeError> {
        Ok(Self {
            saved: Mutex::new(SavedOverrides::read(&directories).map_err(StoreChangeError::Restore)?),
            listeners: Mutex::default(),
            directories,
        })
    }

    /// Adds a listener before it accepts connections, and gives it the stores that were set for it.
    pub fn register(&self, name: &str, tls: &Arc<ServerTls>) -> Result<(), StoreChangeError> {
        let name = name.to_ascii_lowercase();
        let restore = || -> Result<(), StoreChangeError> {
            let source = overlay::apply(tls.configured_stores(), &name, &self.saved.lock().values)?;
            if source != tls.configured_stores() {
                tracing::info!(
                    listener = name,
                    key_store = source.keys_place(),
                    trust_store = source.trust_place(),
                    "TLS stores that were set at runtime override the configured ones"
                );
                tls.install(tls.load(source)?);
            }
            Ok(())
        };
        if !tls.has_node_certificates() {
            restore().map_err(|error| StoreChangeError::Restore(error.to_string()))?;
        }
        self.listeners.lock().insert(name, Arc::clone(tls));
        Ok(())
    }

    /// The keys that are set at runtime. Those that hold a secret have an empty value.
    pub fn overrides(&self) -> BTreeMap<String, String> {
        let shown = |(key, value): (&String, &Secret)| {
            let is_public = matches!(key.rsplit('.').next(), Some("location" | "type"));
            (
                key.clone(),
                if is_public { value.expose() } else { "" }.to_owned(),
            )
        };
        self.saved.lock().values.iter().map(shown).collect()
    }

    /// Applies all of `changes` or none, and reloads the files of each listener that they name. This blocks on I/O.
    pub fn alter(&self, changes: &StoreChanges, validate_only: bool) -> Result<(), StoreChangeError> {
        let listeners = self.listeners.lock();
        let old = self.saved.lock().clone();
        let mut values = old.values.clone();
        values.retain(|key, _| !changes.replace_all && !changes.values.contains_key(key));
        for (key, value) in &changes.values {
            let Some(value) = value else { continue };
            if !listener_of_store_key(key).is_some_and(|name| listeners.contains_key(name)) {
                let names: Vec<_> = listeners.keys().collect();
                return Err(StoreChangeError::Invalid(format!(
                    "{key} names no TLS listener of this node, which has {names:?}"
                )));
            }
            values.insert(key.clone(), value.clone());
        }
        let named = changes
            .values
            .keys()
            .chain(old.values.keys().filter(|_| changes.replace_all));
        let named: BTreeSet<_> = named.filter_map(|key| listener_of_store_key(key)).collect();
        let mut loaded = Vec::new();
        for (name, tls) in listeners.iter().filter(|(name, _)| named.contains(name.as_str())) {
            let source = overlay::apply(tls.configured_stores(), name, &values)?;
            // The trust store decides who is a node, and without an authorizer any client may send this request.
            if tls.has_node_certificates() {
                if source != tls.configured_stores() {
                    return Err(StoreChangeError::Invalid(format!(
                        "listener {name} uses node certificates, so a request can only reload its stores: replace \
                         the files under their current paths and passwords"
                    )));
                }
                values.retain(|key, _| listener_of_store_key(key) != Some(name.as_str()));
            }
            let stores = tls.load(source)?;
            tls.check_replacement(&stores)?;
            loaded.push((tls, stores));
        }
        if validate_only {
            return Ok(());
        }
        if values != old.values {
            let new = old.followed_by(values);
            new.write(&self.directories).map_err(StoreChangeError::Save)?;
            *self.saved.lock() = new;
        }
        for (tls, stores) in loaded {
            tls.install(stores);
        }
        Ok(())
    }
}
