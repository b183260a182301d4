//! A node's validated keys, with the warnings and sources collected while reading them.

use std::collections::{BTreeMap, BTreeSet};

use security::Secret;

/// A node's validated configuration keys and values.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Properties {
    /// The trimmed values, with secrets redacted.
    pub(crate) values: BTreeMap<String, String>,
    /// Passwords and keys, which are passed only to the code that needs them.
    pub(crate) secrets: BTreeMap<String, Secret>,
    pub(crate) sources: ConfigKeySources,
    /// The keys whose values came from a config provider, and so may be secret.
    pub(crate) provided: BTreeSet<String>,
    /// The file of each key whose value a config provider read from a whole file.
    pub(crate) provided_files: ConfigKeySources,
    /// Kafka configuration keys that are set but have no effect in Ottla.
    pub(crate) without_effect: Vec<String>,
    /// `OTTLA_` environment variables that match no configuration key.
    pub(crate) strange_variables: Vec<String>,
    /// Keys of other software, and `KAFKA_` variables that match no key.
    pub(crate) ignored: Vec<IgnoredConfigEntry>,
    /// Messages that tell the operator how configuration keys were translated or defaulted.
    pub(crate) notices: Vec<String>,
    /// Unsafe settings with which no new cluster starts. Nodes of an existing cluster only warn.
    pub(crate) bootstrap_blockers: Vec<String>,
    /// The settings with which the node formats an empty directory at startup. `None` if it must be formatted with
    /// `ottla format`.
    pub(crate) auto_format: Option<AutoFormatSettings>,
}

impl Properties {
    /// The keys that are no passwords, but whose values may contain one: those from a config provider, and URLs with
    /// user information or a query.
    pub(crate) fn sensitive_keys(&self) -> BTreeSet<String> {
        let is_url = |key: &str| matches!(key.rsplit('.').next(), Some("url" | "urls" | "endpoint"));
        let urls = self
            .values
            .iter()
            .filter(|(key, value)| is_url(key) && value.contains(['@', '?']));
        urls.map(|(key, _)| key).chain(&self.provided).cloned().collect()
    }

    /// Whether `key` is listed in `without_effect`, where each entry may be followed by a reason.
    pub(crate) fn has_no_effect(&self, key: &str) -> bool {
        self.without_effect
            .iter()
            .any(|entry| entry.split(' ').next() == Some(key))
    }
}

/// A key or variable that is ignored.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub(crate) struct IgnoredConfigEntry {
    pub(crate) name: String,
    pub(crate) reason: String,
}

impl IgnoredConfigEntry {
    pub(crate) fn new(name: &str, reason: impl Into<String>) -> Self {
        Self {
            name: name.to_owned(),
            reason: reason.into(),
        }
    }
}

/// The arguments with which a node formats its empty directory at startup, instead of `ottla format`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct AutoFormatSettings {
    pub(crate) cluster_id: Option<String>,
    /// Whether the node is the whole cluster, so that no other node needs to know its cluster id.
    pub(crate) is_single_node: bool,
    pub(crate) initial_controllers: Option<String>,
    pub(crate) no_initial_controllers: bool,
    pub(crate) users: Vec<InitialUser>,
}

/// A SCRAM user of a new cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct InitialUser {
    pub(crate) mechanism: String,
    pub(crate) name: String,
    pub(crate) password: Secret,
}

/// The source (file, variable or argument) of each configuration key. Lookups ignore case and separators, because the
/// spelling of per-listener keys is normalized.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ConfigKeySources(BTreeMap<String, String>);

impl ConfigKeySources {
    fn normalized(key: &str) -> String {
        key.replace(['_', '-'], ".").to_ascii_lowercase()
    }

    pub(super) fn insert(&mut self, key: &str, source: &str) {
        self.0.insert(Self::normalized(key), source.to_owned());
    }

    pub(crate) fn get(&self, key: &str) -> Option<&str> {
        self.0.get(&Self::normalized(key)).map(String::as_str)
    }
}
