//! Compatibility settings and modes. Each applies to a subject, to a context (`:.name:`) or to the whole registry (the
//! empty name), and the most specific one wins.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::records::{KeyType, RecordKey};
use super::{Registry, RegistryRecord, SchemaVersion};
use crate::compatibility::CompatibilityLevel;
use crate::limits::SETTINGS;
use crate::{RegistryError, RegistryErrorCode, subject};

/// The settings of a subject, a context or the registry.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct SubjectConfig {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) compatibility_level: Option<CompatibilityLevel>,
    /// Whether schemas are normalized if the request does not say.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) normalize: Option<bool>,
    /// A metadata property. Only versions with the same value of it are compared.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) compatibility_group: Option<String>,
    /// Another registry's settings, which are kept in the record but have no effect.
    #[serde(flatten)]
    pub(crate) foreign: Map<String, Value>,
}

impl SubjectConfig {
    /// These settings, with those of `fallback` in place of missing ones.
    fn or(mut self, fallback: &Self) -> Self {
        self.compatibility_level = self.compatibility_level.or(fallback.compatibility_level);
        self.normalize = self.normalize.or(fallback.normalize);
        self.compatibility_group = self
            .compatibility_group
            .or_else(|| fallback.compatibility_group.clone());
        self
    }
}

/// The changes that a subject accepts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub(crate) enum RegistryMode {
    #[default]
    ReadWrite,
    ReadOnly,
    /// Read-only, whatever the modes of the subjects within say.
    #[serde(rename = "READONLY_OVERRIDE")]
    ReadOnlyOverride,
    /// Schemas bring their own ids and versions, and compatibility is not checked.
    Import,
}

/// The names whose settings apply to `name`, most specific first.
fn scopes(name: &str) -> [String; 3] {
    [
        name.to_owned(),
        subject::qualify(subject::split(name).0, ""),
        String::new(),
    ]
}

fn describe(name: &str) -> String {
    if name.is_empty() {
        "The registry".to_owned()
    } else {
        format!("Subject {name}")
    }
}

fn check_room(name: &str, is_known: bool, count: usize) -> Result<(), RegistryError> {
    if !is_known && count >= SETTINGS {
        let message = format!("{SETTINGS} subjects already have a setting of their own; delete some first.");
        return Err(RegistryErrorCode::NotPermitted.error(message));
    }
    subject::validate(name)
}

impl Registry {
    /// The settings of exactly this name.
    pub(crate) fn own_config(&self, name: &str) -> Option<SubjectConfig> {
        self.configs.get(name).map(|own| SubjectConfig::default().or(own))
    }

    /// The settings that apply to a name. The compatibility level is always set.
    pub(crate) fn config(&self, name: &str) -> SubjectConfig {
        let set = scopes(name)
            .into_iter()
            .filter_map(|scope| self.configs.get(&scope));
        let mut config = set.fold(SubjectConfig::default(), SubjectConfig::or);
        config.compatibility_level.get_or_insert_default();
        config
    }

    pub(crate) fn own_mode(&self, name: &str) -> Option<RegistryMode> {
        self.modes.get(name).copied()
    }

    pub(crate) fn mode(&self, name: &str) -> RegistryMode {
        let modes = scopes(name).map(|scope| self.own_mode(&scope));
        if modes.contains(&Some(RegistryMode::ReadOnlyOverride)) {
            return RegistryMode::ReadOnlyOverride;
        }
        modes.into_iter().flatten().next().unwrap_or_default()
    }

    pub(super) fn check_writable(&self, name: &str) -> Result<(), RegistryError> {
        if matches!(
            self.mode(name),
            RegistryMode::ReadOnly | RegistryMode::ReadOnlyOverride
        ) {
            let message = format!(
                "{} is in read-only mode; set its mode to READWRITE first.",
                describe(name)
            );
            return Err(RegistryErrorCode::NotPermitted.error(message));
        }
        Ok(())
    }

    /// The versions of a subject, of a context or of the whole registry.
    pub(super) fn versions_in_scope<'a>(
        &'a self,
        name: &'a str,
    ) -> impl Iterator<Item = &'a Arc<SchemaVersion>> {
        let is_subject = !subject::split(name).1.is_empty();
        let versions = self.versions_with_prefix(if name.is_empty() { ":*:" } else { name });
        versions.take_while(move |version| !is_subject || *version.subject == *name)
    }

    /// Changes the settings that `update` has, and keeps the others.
    pub(crate) fn set_config(
        &self,
        name: &str,
        update: &SubjectConfig,
    ) -> Result<Vec<RegistryRecord>, RegistryError> {
        self.check_writable(name)?;
        check_room(name, self.configs.contains_key(name), self.configs.len())?;
        let old = self.configs.get(name).cloned().unwrap_or_default();
        let mut new = update.clone().or(&old);
        new.foreign = old.foreign;
        Ok(vec![RecordKey::new(KeyType::Config, name, None).with_value(new)])
    }

    pub(crate) fn delete_config(&self, name: &str) -> Result<Vec<RegistryRecord>, RegistryError> {
        self.check_writable(name)?;
        let tombstones = self.tombstones(&RecordKey::new(KeyType::Config, name, None));
        Ok(tombstones.filter(|_| self.configs.contains_key(name)).collect())
    }

    pub(crate) fn set_mode(
        &self,
        name: &str,
        mode: RegistryMode,
        force: bool,
    ) -> Result<Vec<RegistryRecord>, RegistryError> {
        check_room(name, self.modes.contains_key(name), self.modes.len())?;
        let starts_import = mode == RegistryMode::Import && self.mode(name) != mode;
        if starts_import && !force && self.versions_in_scope(name).any(|version| !version.deleted) {
            let message =
                "Cannot import since found existing subjects; pass force=true to import next to them.";
            return Err(RegistryErrorCode::NotPermitted.error(message));
        }
        Ok(vec![
            RecordKey::new(KeyType::Mode, name, None).with_value(json!({ "mode": mode })),
        ])
    }

    pub(crate) fn delete_mode(&self, name: &str) -> Vec<RegistryRecord> {
        let tombstones = self.tombstones(&RecordKey::new(KeyType::Mode, name, None));
        tombstones.filter(|_| self.modes.contains_key(name)).collect()
    }
}
