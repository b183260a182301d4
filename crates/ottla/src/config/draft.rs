//! A node's configuration keys after all sources are merged and before they are validated.

use std::collections::BTreeMap;

use metadata::configs::{list_items, node_keys};

use super::properties::ConfigKeySources;

/// A node's configuration before validation, while keys can still be translated and defaults added.
#[derive(Default)]
pub(super) struct UnvalidatedNodeConfig {
    pub(super) values: BTreeMap<String, String>,
    pub(super) sources: ConfigKeySources,
    /// Messages that tell the operator how configuration keys were translated or defaulted.
    pub(super) notices: Vec<String>,
    /// Unsafe settings with which no new cluster starts. Nodes of an existing cluster only warn.
    pub(super) bootstrap_blockers: Vec<String>,
}

impl UnvalidatedNodeConfig {
    /// The value of a configuration key, or `None` if it is missing or empty.
    pub(super) fn get(&self, key: &str) -> Option<&str> {
        self.values
            .get(key)
            .map(String::as_str)
            .filter(|value| !value.is_empty())
    }

    pub(super) fn has(&self, key: &str) -> bool {
        self.get(key).is_some()
    }

    pub(super) fn set(&mut self, key: &str, value: &str, source: &str) {
        self.values.insert(key.to_owned(), value.to_owned());
        self.sources.insert(key, source);
    }

    /// Sets a configuration key unless it is already set. `source` says where the default came from.
    pub(super) fn set_default(&mut self, key: &str, value: &str, source: &str) {
        if !self.values.contains_key(key) {
            self.set(key, value, source);
        }
    }

    pub(super) fn list(&self, key: &str) -> Vec<&str> {
        list_items(self.get(key).unwrap_or_default())
    }

    /// The upper-case names in `listeners`.
    pub(super) fn listener_names(&self) -> Vec<String> {
        let names = self
            .list(node_keys::LISTENERS.name)
            .into_iter()
            .filter_map(|entry| entry.split(':').next());
        names.map(str::to_ascii_uppercase).collect()
    }

    pub(super) fn controller_listener_names(&self) -> Vec<String> {
        let names = list_items(
            self.get(node_keys::CONTROLLER_LISTENER_NAMES.name)
                .unwrap_or("CONTROLLER"),
        );
        names.into_iter().map(str::to_ascii_uppercase).collect()
    }

    /// The name of the listener on which brokers reach each other.
    pub(super) fn inter_broker_listener(&self) -> String {
        let named = self.get(node_keys::INTER_BROKER_LISTENER_NAME.name);
        let named = named.or_else(|| self.get(node_keys::SECURITY_INTER_BROKER_PROTOCOL.name));
        named.unwrap_or("INTERNAL").to_ascii_uppercase()
    }

    /// The names of the listeners that this node serves or connects to and whose security protocol, in upper case,
    /// satisfies `matches`.
    pub(super) fn listeners_with(&self, matches: impl Fn(&str) -> bool) -> Vec<String> {
        let map = self.list(node_keys::LISTENER_SECURITY_PROTOCOL_MAP.name);
        let map: BTreeMap<String, String> = map
            .into_iter()
            .filter_map(|entry| entry.split_once(':'))
            .map(|(name, protocol)| {
                (
                    name.trim().to_ascii_uppercase(),
                    protocol.trim().to_ascii_uppercase(),
                )
            })
            .collect();
        let mut names = [self.listener_names(), self.controller_listener_names()].concat();
        names.sort();
        names.dedup();
        names.retain(|name| matches(map.get(name).unwrap_or(name)));
        names
    }
}
