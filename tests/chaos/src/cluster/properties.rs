//! A node's properties file.

use std::{collections::BTreeMap, fs, path::Path};

use anyhow::Context;

/// Keys and their values.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Properties(BTreeMap<String, String>);

impl Properties {
    /// Sets a value, replacing any previous one.
    pub(crate) fn with(mut self, key: &str, value: impl ToString) -> Self {
        self.0.insert(key.to_owned(), value.to_string());
        self
    }

    pub(crate) fn write(&self, path: &Path) -> anyhow::Result<()> {
        let lines = self.0.iter().map(|(key, value)| format!("{key}={value}\n"));
        fs::write(path, lines.collect::<String>()).with_context(|| format!("cannot write {}", path.display()))
    }
}
