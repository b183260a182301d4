//! The registry's state: the result of replaying `_schemas`.

mod changes;
mod derived;
mod merge;
mod records;
mod registration;
mod settings;

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use uuid::Uuid;

use crate::payload::SchemaIdentifier;
use crate::subject::{self, DEFAULT_CONTEXT};
use crate::{RegistryError, SchemaDefinition, SchemaOrigin, SchemaSource};
pub(crate) use changes::VersionSelector;
use derived::DerivedFacts;
pub use records::{RegistryRecord, UnreadableRecordError};
pub(crate) use registration::SubmittedSchema;
pub(crate) use settings::{RegistryMode, SubjectConfig};

/// A subject and a version number.
type VersionKey = (Arc<str>, i32);
/// A context and an id.
type IdKey = (Arc<str>, i32);

/// One version of a subject.
#[derive(Clone, Debug)]
pub struct SchemaVersion {
    /// The subject, with its context unless that is the default one.
    pub subject: Arc<str>,
    /// The version's number within the subject.
    pub version: i32,
    /// The schema's id within the context.
    pub id: i32,
    /// The schema's GUID.
    pub guid: Uuid,
    /// The schema. Versions with the same id share it.
    pub definition: Arc<SchemaDefinition>,
    /// Whether the version is soft-deleted.
    pub deleted: bool,
    derived: DerivedFacts,
}

impl SchemaVersion {
    /// The subject's context.
    pub fn context(&self) -> &str {
        subject::split(&self.subject).0
    }

    fn key(&self) -> VersionKey {
        (Arc::clone(&self.subject), self.version)
    }

    /// The versions that the schema refers to.
    fn referenced(&self) -> impl Iterator<Item = VersionKey> {
        let references = self.definition.references.iter();
        references.map(|reference| {
            (
                subject::of_reference(self.context(), &reference.subject).into(),
                reference.version,
            )
        })
    }

    /// The approximate memory that the version takes, in bytes.
    pub(crate) fn size(&self) -> usize {
        let definition = &self.definition;
        let references = definition.references.iter();
        let contract = [&definition.metadata, &definition.rule_set].into_iter().flatten();
        self.subject.len()
            + definition.schema.len()
            + references
                .map(|reference| 128 + reference.name.len() + 2 * reference.subject.len())
                .sum::<usize>()
            + contract.map(crate::json::heap_bytes).sum::<usize>()
    }
}

/// The schemas and settings at one offset of `_schemas`. Its maps are persistent, so a clone is a cheap snapshot.
#[derive(Clone, Debug, Default)]
pub struct Registry {
    versions: OrdMap<VersionKey, Arc<SchemaVersion>>,
    by_id: OrdMap<(IdKey, VersionKey), Arc<SchemaVersion>>,
    by_guid: OrdMap<(Uuid, VersionKey), Arc<SchemaVersion>>,
    /// Pairs of a referenced version and a version that refers to it.
    referrers: OrdSet<(VersionKey, VersionKey)>,
    /// The highest id that each context has ever used.
    highest_ids: OrdMap<Arc<str>, i32>,
    /// New ids are above this one in every context.
    id_floor: i32,
    /// By subject or context. The global settings have the empty name.
    configs: OrdMap<String, SubjectConfig>,
    modes: OrdMap<String, RegistryMode>,
    /// Pairs of a record key as Ottla writes it and the bytes that another registry wrote for it. Compaction compares
    /// bytes, so a deletion needs a tombstone for each.
    foreign_keys: OrdSet<(Vec<u8>, Vec<u8>)>,
    /// The total [size](SchemaVersion::size) of the versions.
    bytes: usize,
}

fn first_version_key() -> VersionKey {
    (Arc::default(), i32::MIN)
}

impl Registry {
    /// One version, even if it is soft-deleted.
    pub(crate) fn version(&self, subject: &str, version: i32) -> Option<&Arc<SchemaVersion>> {
        self.versions.get(&(Arc::from(subject), version))
    }

    /// A subject's versions in ascending order, with the soft-deleted ones if `deleted` is set.
    pub fn versions_of(
        &self,
        subject: &str,
        deleted: bool,
    ) -> impl DoubleEndedIterator<Item = &Arc<SchemaVersion>> + use<'_> {
        let subject = Arc::<str>::from(subject);
        let versions = self
            .versions
            .range((Arc::clone(&subject), i32::MIN)..=(subject, i32::MAX));
        versions
            .map(|(_, version)| version)
            .filter(move |version| deleted || !version.deleted)
    }

    /// The versions of the subjects that start with `prefix`, by subject and number. The prefix selects one context,
    /// unless it starts with `:*:`.
    pub(crate) fn versions_with_prefix<'a>(
        &'a self,
        prefix: &'a str,
    ) -> impl Iterator<Item = &'a Arc<SchemaVersion>> {
        let (context, name) = match prefix.strip_prefix(":*:") {
            Some(name) => (None, name),
            None => (Some(subject::split(prefix).0), subject::split(prefix).1),
        };
        let start = context.map_or_default(|context| subject::qualify(context, name));
        let versions = self
            .versions
            .range((Arc::from(start.as_str()), i32::MIN)..)
            .map(|(_, version)| version);
        versions
            .take_while(move |version| version.subject.starts_with(&start))
            .filter(move |version| {
                let (own_context, own_name) = subject::split(&version.subject);
                context.is_none_or(|context| context == own_context) && own_name.starts_with(name)
            })
    }

    /// The versions that have an id, including soft-deleted ones.
    pub(crate) fn versions_with_id(
        &self,
        context: &str,
        id: i32,
    ) -> impl Iterator<Item = &Arc<SchemaVersion>> + use<'_> {
        let wanted: IdKey = (context.into(), id);
        let versions = self.by_id.range((wanted.clone(), first_version_key())..);
        versions
            .take_while(move |((key, _), _)| *key == wanted)
            .map(|(_, version)| version)
    }

    fn versions_with_guid(&self, guid: Uuid) -> impl Iterator<Item = &Arc<SchemaVersion>> {
        let versions = self
            .by_guid
            .range((guid, first_version_key())..)
            .map(|(_, version)| version);
        versions.take_while(move |version| version.guid == guid)
    }

    /// The versions that refer to a version, including soft-deleted ones.
    pub(crate) fn referrers_of(
        &self,
        version: &SchemaVersion,
    ) -> impl Iterator<Item = &Arc<SchemaVersion>> + use<'_> {
        let wanted = version.key();
        let pairs = self.referrers.range((wanted.clone(), first_version_key())..);
        pairs
            .take_while(move |(referenced, _)| *referenced == wanted)
            .filter_map(|(_, referrer)| self.versions.get(referrer))
    }

    /// The contexts that have had a schema, and the default one.
    pub(crate) fn contexts(&self) -> impl Iterator<Item = &str> {
        let named = self
            .highest_ids
            .keys()
            .map(|context| &**context)
            .filter(|context| *context != DEFAULT_CONTEXT);
        [DEFAULT_CONTEXT].into_iter().chain(named)
    }

    pub(crate) fn highest_id(&self, context: &str) -> i32 {
        self.highest_ids.get(context).copied().unwrap_or(0)
    }

    /// The highest id that any context has ever used.
    pub fn highest_id_of_all(&self) -> i32 {
        self.highest_ids.values().copied().max().unwrap_or(0)
    }

    /// A snapshot that assigns only ids above `id_floor`, because another cluster may have assigned lower ones.
    #[must_use]
    pub fn with_id_floor(&self, id_floor: i32) -> Self {
        Self {
            id_floor,
            ..self.clone()
        }
    }

    /// The version of `subject` that has this schema, even if it is soft-deleted.
    pub fn find_in_subject(
        &self,
        identifier: SchemaIdentifier,
        subject: &str,
    ) -> Option<&Arc<SchemaVersion>> {
        let first = (Arc::from(subject), i32::MIN);
        let found = match identifier {
            SchemaIdentifier::Id(id) => {
                self.by_id
                    .get_next(&((subject::split(subject).0.into(), id), first))?
                    .1
            }
            SchemaIdentifier::Guid(guid) => self.by_guid.get_next(&(guid, first))?.1,
        };
        let is_same =
            [SchemaIdentifier::Id(found.id), SchemaIdentifier::Guid(found.guid)].contains(&identifier);
        (is_same && *found.subject == *subject).then_some(found)
    }

    /// The versions that have the schema which a record or a client names, best match first.
    ///
    /// Each context has its own ids. `subject` is where the schema is expected, or empty. If it names no context, the
    /// first context in which that subject has the id applies, and otherwise the default one.
    pub fn find(
        &self,
        identifier: SchemaIdentifier,
        subject: &str,
    ) -> impl Iterator<Item = &Arc<SchemaVersion>> + use<'_> {
        let (named_context, name) = subject::split(subject);
        let in_context = |context| self.find_in_subject(identifier, &subject::qualify(context, name));
        let expected = match name {
            "" => None,
            _ if name == subject => self.contexts().find_map(in_context),
            _ => in_context(named_context),
        };
        let (with_id, with_guid) = match identifier {
            SchemaIdentifier::Id(id) => {
                let context = expected.map_or(named_context, |expected| expected.context());
                (Some(self.versions_with_id(context, id)), None)
            }
            SchemaIdentifier::Guid(guid) => (None, Some(self.versions_with_guid(guid))),
        };
        let others = with_id
            .into_iter()
            .flatten()
            .chain(with_guid.into_iter().flatten());
        expected
            .into_iter()
            .chain(others.filter(move |other| expected.is_none_or(|expected| !Arc::ptr_eq(expected, other))))
    }

    /// The texts of a registered schema.
    pub fn source(&self, version: &SchemaVersion) -> Result<SchemaSource, RegistryError> {
        self.source_of_definition(&version.definition, version.context(), SchemaOrigin::Stored)
    }

    fn source_of_definition(
        &self,
        definition: &SchemaDefinition,
        context: &str,
        origin: SchemaOrigin,
    ) -> Result<SchemaSource, RegistryError> {
        SchemaSource::collect(definition, context, origin, |subject, version| {
            let found = self
                .version(subject, version)
                .map(|found| Arc::clone(&found.definition));
            found.ok_or_else(|| missing_reference(subject, version))
        })
    }

    fn note_id(&mut self, context: &str, id: i32) {
        if id > self.highest_id(context) {
            self.highest_ids.insert(context.into(), id);
        }
    }

    fn id_key(&self, version: &SchemaVersion) -> (IdKey, VersionKey) {
        let shared = self
            .highest_ids
            .get_key_value(version.context())
            .map(|(context, _)| Arc::clone(context));
        (
            (shared.unwrap_or_else(|| version.context().into()), version.id),
            version.key(),
        )
    }

    fn insert(&mut self, version: SchemaVersion) {
        self.remove(&version.key());
        self.note_id(version.context(), version.id);
        self.bytes += version.size();
        self.referrers
            .extend(version.referenced().map(|referenced| (referenced, version.key())));
        let version = Arc::new(version);
        self.by_id.insert(self.id_key(&version), Arc::clone(&version));
        self.by_guid
            .insert((version.guid, version.key()), Arc::clone(&version));
        self.versions.insert(version.key(), version);
    }

    fn remove(&mut self, key: &VersionKey) {
        let Some(version) = self.versions.remove(key) else {
            return;
        };
        self.bytes -= version.size();
        self.by_id.remove(&self.id_key(&version));
        self.by_guid.remove(&(version.guid, version.key()));
        for referenced in version.referenced() {
            self.referrers.remove(&(referenced, version.key()));
        }
    }
}

fn missing_reference(subject: &str, version: i32) -> RegistryError {
    RegistryError::invalid_schema(format!(
        "it refers to version {version} of the subject '{subject}', which does not exist; register that first"
    ))
}
