//! The properties file of `--command-config`.

use std::collections::HashMap;
use std::path::Path;

use anyhow::Context;

use super::providers::resolve_placeholders;

/// Reads the file, and resolves its placeholders.
pub fn read_client_properties(file: &Path) -> anyhow::Result<HashMap<String, String>> {
    let text = std::fs::read(file).with_context(|| format!("cannot read {}", file.display()))?;
    let properties = java_properties::read(&*text)
        .with_context(|| format!("{} is not a properties file", file.display()))?;
    let mut properties = properties.into_iter().collect();
    resolve_placeholders(&mut properties).with_context(|| file.display().to_string())?;
    Ok(properties.into_iter().collect())
}
