//! Reads typed values from a node's validated configuration, falling back to each key's default.

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Context, anyhow};
use metadata::configs::{NodeKey, list_items, listener_prefix, node_default};
use security::Secret;

use super::Properties;

/// Reads the configuration keys of a node or of one of its listeners. A listener's own values take precedence over the
/// node's.
pub(super) struct ConfigReader<'a> {
    pub(super) properties: &'a Properties,
    /// The key prefixes to try, most specific first, such as `listener.name.external.` before no prefix.
    prefixes: Vec<String>,
}

impl<'a> ConfigReader<'a> {
    /// Creates a reader for the node-wide configuration keys.
    pub(super) fn new(properties: &'a Properties) -> Self {
        let prefixes = vec![String::new()];
        Self { properties, prefixes }
    }

    /// All configuration keys that were set, with their values. Secrets are redacted.
    pub(super) fn values(&self) -> &'a BTreeMap<String, String> {
        &self.properties.values
    }

    /// Returns a reader for the named listener's configuration, which falls back to the node-wide keys.
    pub(super) fn of_listener(&self, name: &str) -> Self {
        let prefixes = vec![listener_prefix(name), String::new()];
        Self { prefixes, ..*self }
    }

    /// Returns a reader that sees only the keys with this listener's prefix, without falling back to the node-wide
    /// keys.
    pub(super) fn own(&self) -> Self {
        let prefixes = self.prefixes.iter().take(1).cloned().collect();
        Self { prefixes, ..*self }
    }

    /// Returns a reader for one SASL mechanism of the listener, which falls back to the less specific keys.
    pub(super) fn of_mechanism(&self, name: &str) -> Self {
        let name = name.to_ascii_lowercase();
        let both = |prefix: &String| [format!("{prefix}{name}."), prefix.clone()];
        let prefixes = self.prefixes.iter().flat_map(both).collect();
        Self { prefixes, ..*self }
    }

    /// Returns a reader that sees only the keys with the prefix of this SASL mechanism, without falling back to less
    /// specific keys.
    pub(super) fn only_of_mechanism(&self, name: &str) -> Self {
        let name = name.to_ascii_lowercase();
        let prefixes = self.prefixes.iter().map(|prefix| format!("{prefix}{name}."));
        Self {
            prefixes: prefixes.collect(),
            ..*self
        }
    }

    /// Looks up a configuration key under each prefix. Returns the full key that is set, and its value.
    fn found(&self, key: &str) -> Option<(String, &'a String)> {
        self.prefixes.iter().find_map(|prefix| {
            let key = format!("{prefix}{key}");
            let value = self.properties.values.get(&key)?;
            (!value.trim().is_empty()).then_some((key, value))
        })
    }

    /// The name of a configuration key for error messages: with the listener prefix under which it was set, or else
    /// without a prefix.
    pub(super) fn called(&self, key: &str) -> String {
        self.found(key).map_or_else(|| key.to_owned(), |(key, _)| key)
    }

    pub(super) fn text(&self, key: &str) -> Option<&'a String> {
        self.found(key).map(|(_, value)| value)
    }

    /// Whether the most specific setting of the configuration key is an empty value, which the other methods treat as
    /// not set.
    pub(super) fn is_blank(&self, key: &str) -> bool {
        let mut values = self
            .prefixes
            .iter()
            .filter_map(|prefix| self.properties.values.get(&format!("{prefix}{key}")));
        values.next().is_some_and(|value| value.trim().is_empty())
    }

    /// Reads a configuration key that holds a password, private key or other secret.
    pub(super) fn secret(&self, key: &str) -> Option<&'a Secret> {
        let (key, _) = self.found(key)?;
        self.properties.secrets.get(&key)
    }

    /// The file from which a config provider read the whole value of a secret.
    pub(super) fn file_of_secret(&self, key: &str) -> Option<std::path::PathBuf> {
        let path = self.properties.provided_files.get(&self.called(key))?;
        // Another spelling of the key may have overridden the placeholder.
        let text = std::fs::read_to_string(path).ok()?;
        (text.trim() == self.secret(key)?.expose()).then(|| path.into())
    }

    pub(super) fn or_default(&self, key: &str) -> anyhow::Result<String> {
        self.text(key)
            .cloned()
            .or_else(|| node_default(key).map(str::to_owned))
            .with_context(|| format!("required configuration {key} is missing"))
    }

    pub(super) fn number<T: std::str::FromStr>(&self, key: NodeKey<T>) -> anyhow::Result<T> {
        self.parse(key.name)
    }

    /// Reads a configuration key as a `T`. Fails if the key is not set and has no default.
    pub(super) fn parse<T: std::str::FromStr>(&self, key: &str) -> anyhow::Result<T> {
        let text = self.or_default(key)?;
        text.trim()
            .parse()
            .map_err(|_| anyhow!("invalid value {text:?} for configuration {}", self.called(key)))
    }

    pub(super) fn millis(&self, key: NodeKey<u64>) -> anyhow::Result<Duration> {
        Ok(Duration::from_millis(self.number(key)?))
    }

    /// Reads a duration in milliseconds, for which −1 means "never".
    pub(super) fn millis_or_never(&self, key: NodeKey<i64>) -> anyhow::Result<Duration> {
        /// The duration that stands for "never". It is longer than any process runs, but small enough to add to a clock
        /// without overflow.
        const NEVER: Duration = Duration::from_hours(100 * 365 * 24);
        let millis: i64 = self.number(key)?;
        Ok(u64::try_from(millis).map_or(NEVER, |millis| Duration::from_millis(millis).min(NEVER)))
    }

    pub(super) fn flag(&self, key: NodeKey<bool>) -> anyhow::Result<bool> {
        Ok(self.or_default(key.name)?.trim().eq_ignore_ascii_case("true"))
    }

    /// Reads a configuration key as a comma-separated list. Empty if the key is not set.
    pub(super) fn list(&self, key: &str) -> Vec<String> {
        let text = self.text(key).map_or("", String::as_str);
        list_items(text).into_iter().map(str::to_owned).collect()
    }

    /// Reads a configuration key as a comma-separated list, using the key's default if it is not set.
    pub(super) fn list_or_default(&self, key: &str) -> anyhow::Result<Vec<String>> {
        let text = self.or_default(key)?;
        Ok(list_items(&text).into_iter().map(str::to_owned).collect())
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::config::ConfigLayers;

    /// Validated properties with these keys.
    pub(in crate::config) fn properties(settings: &[(&str, &str)]) -> Properties {
        let settings: Vec<_> = settings
            .iter()
            .map(|(key, value)| format!("{key}={value}"))
            .collect();
        let layers = ConfigLayers::default()
            .with_settings(&settings)
            .expect("well formed");
        layers.resolve().expect("valid")
    }

    #[test]
    fn the_most_specific_key_applies() {
        let properties = properties(&[
            ("connections.max.reauth.ms", "1"),
            ("listener.name.out.connections.max.reauth.ms", "2"),
            ("listener.name.out.plain.connections.max.reauth.ms", "3"),
        ]);
        let node = ConfigReader::new(&properties);
        let (out, other) = (node.of_listener("OUT"), node.of_listener("OTHER"));
        let read = |reader: &ConfigReader<'_>| {
            reader
                .number(metadata::configs::node_keys::CONNECTIONS_MAX_REAUTH_MS)
                .expect("a number")
        };
        assert_eq!((read(&node), read(&out), read(&other)), (1, 2, 1));
        let (plain, scram) = (out.of_mechanism("PLAIN"), out.of_mechanism("SCRAM-SHA-256"));
        assert_eq!((read(&plain), read(&scram)), (3, 2));
    }
}
