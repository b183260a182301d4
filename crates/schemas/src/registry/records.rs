//! The records of `_schemas`, in the format that Confluent's registry, Karapace and Redpanda share.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use uuid::Uuid;

use super::{Registry, RegistryMode, SchemaVersion, SubjectConfig};
use crate::SchemaDefinition;
use crate::definition::or_default;
use crate::subject;

/// The subject of the `NOOP` record that holds a context's highest id. Other registries skip such records.
const HIGHEST_ID_SUBJECT: &str = "__highest_id";

/// A record to append to `_schemas`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegistryRecord {
    /// The key, as JSON.
    pub key: Vec<u8>,
    /// The value, as JSON. `None` is a tombstone.
    pub value: Option<Vec<u8>>,
}

/// A record of `_schemas` that does not have the registry's format.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct UnreadableRecordError(#[from] serde_json::Error);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(super) enum KeyType {
    Schema,
    Config,
    Mode,
    DeleteSubject,
    ClearSubject,
    Noop,
    /// A type that holds no state for Ottla, such as `CONTEXT`.
    #[serde(other)]
    Other,
}

/// A record's key. The order of the fields is Confluent's, because compaction compares bytes.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct RecordKey {
    pub(super) keytype: KeyType,
    pub(super) subject: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) version: Option<i32>,
    #[serde(skip_deserializing)]
    magic: u8,
    /// The offset that Redpanda expected the record to get.
    #[serde(skip_serializing)]
    seq: Option<i64>,
}

impl RecordKey {
    /// The key of a record about a subject or a context. The empty name stands for the whole registry.
    pub(super) fn new(keytype: KeyType, subject: &str, version: Option<i32>) -> Self {
        Self {
            keytype,
            subject: (!subject.is_empty()).then(|| subject.to_owned()),
            version,
            magic: u8::from(keytype == KeyType::Schema),
            seq: None,
        }
    }

    pub(super) fn of_version(version: &SchemaVersion) -> Self {
        Self::new(KeyType::Schema, &version.subject, Some(version.version))
    }

    pub(super) fn to_bytes(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("all JSON keys are strings")
    }

    pub(super) fn with_value(&self, value: impl Serialize) -> RegistryRecord {
        RegistryRecord {
            key: self.to_bytes(),
            value: Some(serde_json::to_vec(&value).expect("all JSON keys are strings")),
        }
    }
}

#[derive(Serialize, Deserialize)]
struct SchemaValue {
    subject: String,
    version: i32,
    id: i32,
    guid: Option<Uuid>,
    #[serde(flatten)]
    definition: SchemaDefinition,
    #[serde(default, deserialize_with = "or_default")]
    deleted: bool,
}

#[derive(Deserialize)]
struct ModeValue {
    mode: RegistryMode,
}

#[derive(Deserialize)]
struct DeleteSubjectValue {
    /// The highest version that is soft-deleted.
    version: i32,
}

impl RegistryRecord {
    pub(super) fn of_version(version: &SchemaVersion, deleted: bool) -> Self {
        RecordKey::of_version(version).with_value(SchemaValue {
            subject: version.subject.to_string(),
            version: version.version,
            id: version.id,
            guid: Some(version.guid),
            definition: SchemaDefinition::clone(&version.definition),
            deleted,
        })
    }
}

impl Registry {
    /// Applies the record at `offset`. After an error, only the highest id may have changed.
    pub fn apply(
        &mut self,
        offset: i64,
        key_bytes: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), UnreadableRecordError> {
        let key: RecordKey = serde_json::from_slice(key_bytes)?;
        let name = subject::canonical(key.subject.as_deref().unwrap_or_default());
        let context = subject::split(&name).0;
        match (key.keytype, value) {
            (KeyType::Schema, Some(value)) => {
                let parsed =
                    serde_json::from_slice(value).inspect_err(|_| self.note_id_in(context, value, "id"))?;
                self.apply_schema(parsed, key.seq.is_some_and(|expected| expected != offset));
            }
            (KeyType::Schema, None) => self.remove(&(name.as_str().into(), key.version.unwrap_or_default())),
            (KeyType::Config, Some(value)) => drop(
                self.configs
                    .insert(name.clone(), serde_json::from_slice::<SubjectConfig>(value)?),
            ),
            (KeyType::Config, None) => drop(self.configs.remove(&name)),
            (KeyType::Mode, Some(value)) => {
                self.modes
                    .insert(name.clone(), serde_json::from_slice::<ModeValue>(value)?.mode);
            }
            (KeyType::Mode, None) => {
                self.modes.remove(&name);
            }
            (KeyType::DeleteSubject, Some(value)) => {
                let last = serde_json::from_slice::<DeleteSubjectValue>(value)?.version;
                let deleted = self
                    .versions_of(&name, false)
                    .filter(|version| version.version <= last);
                for version in deleted.cloned().collect::<Vec<_>>() {
                    self.insert(SchemaVersion {
                        deleted: true,
                        ..SchemaVersion::clone(&version)
                    });
                }
            }
            (KeyType::ClearSubject, Some(_)) => {
                let cleared = self.versions_in_scope(&name).filter(|version| version.deleted);
                for key in cleared.map(|version| version.key()).collect::<Vec<_>>() {
                    self.remove(&key);
                }
            }
            (KeyType::Noop, Some(value)) => self.note_id_in(context, value, "highestId"),
            (KeyType::DeleteSubject | KeyType::ClearSubject | KeyType::Noop | KeyType::Other, _) => {}
        }
        let usual = RecordKey::new(key.keytype, &name, key.version).to_bytes();
        if usual != key_bytes && !matches!(key.keytype, KeyType::Noop | KeyType::Other) {
            let pair = (usual, key_bytes.to_vec());
            if value.is_some() {
                self.foreign_keys.insert(pair);
            } else {
                self.foreign_keys.remove(&pair);
            }
        }
        Ok(())
    }

    /// Counts the id in a field of a record's value as used.
    fn note_id_in(&mut self, context: &str, value: &[u8], field: &str) {
        let id = serde_json::from_slice::<Value>(value)
            .ok()
            .and_then(|value| value[field].as_i64());
        self.note_id(context, id.and_then(|id| i32::try_from(id).ok()).unwrap_or(0));
    }

    /// `is_displaced` marks a Redpanda record that is not at its expected offset. It has lost a race for its id, unless
    /// the topic was copied without its offsets.
    fn apply_schema(&mut self, value: SchemaValue, is_displaced: bool) {
        let subject = subject::canonical(&value.subject);
        let known = self.versions_with_id(subject::split(&subject).0, value.id).next();
        let definition = match known {
            Some(known) if *known.definition == value.definition => Arc::clone(&known.definition),
            Some(_) if is_displaced => return,
            _ => Arc::new(value.definition),
        };
        self.insert(SchemaVersion {
            subject: subject.into(),
            version: value.version,
            id: value.id,
            guid: value.guid.unwrap_or_else(|| definition.guid()),
            definition,
            deleted: value.deleted,
            derived: super::DerivedFacts::default(),
        });
    }

    /// The tombstones that remove every record with this key.
    pub(super) fn tombstones(&self, key: &RecordKey) -> impl Iterator<Item = RegistryRecord> + use<'_> {
        let usual = key.to_bytes();
        let wanted = usual.clone();
        let foreign = self.foreign_keys.range((usual.clone(), Vec::new())..);
        let foreign = foreign
            .take_while(move |(usual, _)| *usual == wanted)
            .map(|(_, foreign)| foreign.clone());
        foreign
            .chain([usual])
            .map(|key| RegistryRecord { key, value: None })
    }

    /// The record that keeps a context's ids from being reused after compaction has removed their versions.
    pub(super) fn highest_id_record(&self, context: &str) -> RegistryRecord {
        let key = RecordKey::new(
            KeyType::Noop,
            &subject::qualify(context, HIGHEST_ID_SUBJECT),
            None,
        );
        key.with_value(json!({ "highestId": self.highest_id(context) }))
    }
}
