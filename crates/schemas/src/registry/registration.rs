//! Looks up, checks and registers the schema in a request.

use std::collections::HashSet;
use std::sync::Arc;

use serde::Deserialize;
use serde_json::Value;
use uuid::Uuid;

use super::{Registry, RegistryMode, RegistryRecord, SchemaVersion, VersionSelector, missing_reference};
use crate::compatibility::{CompatibilityLevel, MAX_INCOMPATIBILITIES, StepBudget, TooComplexError};
use crate::limits::{CONTEXTS, RECORD_BYTES, REFERENCES, REGISTRY_BYTES, SUBJECT_VERSIONS, VERSIONS};
use crate::parsed::{Fingerprint, check_size};
use crate::protobuf::{PrintStyle, ProtobufSchema};
use crate::{
    ParsedSchema, RegistryError, RegistryErrorCode, SchemaDefinition, SchemaOrigin, SchemaType, subject,
};

/// The bytes of a schema that count as one step when it is parsed for a comparison.
const PARSED_BYTES_PER_STEP: usize = 8;

/// The body of a request that registers, looks up or checks a schema.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct SubmittedSchema {
    #[serde(flatten)]
    pub(crate) definition: SchemaDefinition,
    /// The id to import. Clients send 0 or -1 for none.
    id: Option<i32>,
    /// The version to import, or the version that the schema is expected to become.
    version: Option<i32>,
}

/// A valid submitted schema, in the form in which it would be stored.
struct CandidateSchema {
    definition: SchemaDefinition,
    parsed: ParsedSchema,
    normalize: bool,
    fingerprint: Fingerprint,
    /// The fingerprint before normalization folded the entries of Protobuf maps.
    unfolded: Fingerprint,
}

/// The part of a [`Fingerprint`] that is compared.
#[derive(Clone, Copy, PartialEq, Eq)]
enum MatchBy {
    Text,
    Structure,
}

fn not_permitted(message: String) -> RegistryError {
    RegistryErrorCode::NotPermitted.error(message)
}

impl Registry {
    fn candidate(
        &self,
        subject: &str,
        submitted: &SubmittedSchema,
        normalize: bool,
    ) -> Result<CandidateSchema, RegistryError> {
        let context = subject::split(subject).0;
        let is_import = self.mode(subject) == RegistryMode::Import;
        let normalize = normalize || self.config(subject).normalize == Some(true);
        let mut definition = submitted.definition.clone();
        // Avro's Java parser allows comments. They are not stored, because other parsers and earlier releases reject them.
        if definition.schema_type == SchemaType::Avro {
            definition.schema = crate::json::without_comments(&definition.schema);
        }
        // Another registry may have accepted a text that breaks this one's rules. Its producers must keep working.
        let minified = crate::json::minify(&definition.schema);
        let is_stored = self.versions_of(subject, false).any(|known| {
            known.definition.schema_type == definition.schema_type
                && [&definition.schema, &minified].contains(&&known.definition.schema)
        });
        if !is_stored {
            check_size(&definition.schema)?;
        }
        if definition.references.len() > REFERENCES {
            let count = definition.references.len();
            return Err(RegistryError::invalid_schema(format!(
                "it has {count} references, and the limit is {REFERENCES}"
            )));
        }
        let mut names = HashSet::new();
        for reference in &mut definition.references {
            if !names.insert(reference.name.clone()) {
                return Err(RegistryError::invalid_schema(format!(
                    "two references are named {:?}",
                    reference.name
                )));
            }
            let referenced = subject::of_reference(context, &reference.subject);
            let selector = match reference.version {
                -1 => VersionSelector::Latest,
                number => VersionSelector::Number(number),
            };
            let found = self.select(&referenced, selector, is_import);
            reference.version = found
                .map_err(|_| missing_reference(&referenced, reference.version))?
                .version;
        }
        if normalize && !is_import {
            definition.references.sort();
        }
        for (name, part) in [
            ("metadata", &mut definition.metadata),
            ("ruleSet", &mut definition.rule_set),
        ] {
            match part {
                None | Some(Value::Object(_)) => {}
                Some(_) => {
                    return Err(RegistryError::invalid_schema(format!(
                        "{name:?} must be an object"
                    )));
                }
            }
        }
        let origin = if is_import || is_stored {
            SchemaOrigin::Stored
        } else {
            SchemaOrigin::Submitted
        };
        let mut parsed = self.parse_definition(&definition, context, origin)?;
        let unfolded = parsed.fingerprint(&definition.schema, normalize);
        let is_folded =
            normalize && !is_import && parsed.printable_protobuf().is_some_and(ProtobufSchema::fold_maps);
        let fingerprint = if is_folded {
            parsed.fingerprint(&definition.schema, normalize)
        } else {
            unfolded
        };
        // An import keeps its text, and with it its GUID. A descriptor is not text.
        if !is_import
            || (definition.schema_type == SchemaType::Protobuf && !definition.schema.contains([';', '{']))
        {
            definition.schema = parsed.stored_text(&definition.schema, normalize);
            if definition.schema.len() > RECORD_BYTES {
                return Err(RegistryError::invalid_schema(format!(
                    "its stored text would exceed {RECORD_BYTES} bytes"
                )));
            }
        }
        Ok(CandidateSchema {
            definition,
            parsed,
            normalize,
            fingerprint,
            unfolded,
        })
    }

    /// Whether a version has the candidate's schema. A candidate without metadata or rules matches any, because
    /// serializers know only the text.
    fn is_same(&self, version: &SchemaVersion, candidate: &CandidateSchema, by: MatchBy) -> bool {
        let (known, wanted) = (&*version.definition, &candidate.definition);
        let fingerprint = || {
            Some(
                self.parse(version)
                    .ok()?
                    .fingerprint(&known.schema, candidate.normalize),
            )
        };
        let has_fingerprint = || {
            let known = version.fingerprints[usize::from(candidate.normalize)].get_or_init(fingerprint);
            known.is_some_and(|known| match by {
                MatchBy::Text => known.text == candidate.fingerprint.text,
                MatchBy::Structure => known.structure == candidate.fingerprint.structure,
            })
        };
        // Generated Avro classes have the referenced types inline.
        let is_inline = by == MatchBy::Structure
            && wanted.schema_type == SchemaType::Avro
            && wanted.references.is_empty();
        known.schema_type == wanted.schema_type
            && (wanted.metadata.is_none() || wanted.metadata == known.metadata)
            && (wanted.rule_set.is_none() || wanted.rule_set == known.rule_set)
            && (is_inline || known.references.len() == wanted.references.len())
            && wanted
                .references
                .iter()
                .all(|reference| known.references.contains(reference))
            && (known.schema == wanted.schema || has_fingerprint())
    }

    /// The last of `versions` with the candidate's text, or else the last with its structure. A subject can hold several
    /// spellings of one schema, and each keeps its id.
    fn best_match<'a, I: DoubleEndedIterator<Item = &'a Arc<SchemaVersion>>>(
        &self,
        versions: impl Fn() -> I,
        candidate: &CandidateSchema,
    ) -> Option<&'a Arc<SchemaVersion>> {
        [MatchBy::Text, MatchBy::Structure]
            .into_iter()
            .find_map(|by| versions().rfind(|version| self.is_same(version, candidate, by)))
    }

    /// The GUID for a new id. The usual hash covers neither the format nor the contents of references, which differ between
    /// contexts. If it already names another schema, a further one is derived from it.
    fn free_guid(&self, definition: &SchemaDefinition, context: &str) -> Uuid {
        let referenced = |context: &str| -> Vec<Option<Uuid>> {
            let versions = definition.references.iter().map(|reference| {
                self.version(
                    &subject::of_reference(context, &reference.subject),
                    reference.version,
                )
            });
            versions.map(|version| Some(version?.guid)).collect()
        };
        let (mut guid, own) = (definition.guid(), referenced(context));
        let is_other = |known: &Arc<SchemaVersion>| {
            *known.definition != *definition || referenced(known.context()) != own
        };
        while self.versions_with_guid(guid).next().is_some_and(is_other) {
            let seed = format!("{guid} {} {context}", definition.schema_type);
            guid = SchemaDefinition::new(definition.schema_type, seed).guid();
        }
        guid
    }

    /// The latest version of a subject that has the candidate's schema.
    fn latest_same(
        &self,
        subject: &str,
        candidate: &CandidateSchema,
        deleted: bool,
    ) -> Option<&Arc<SchemaVersion>> {
        let find = |deleted| self.best_match(|| self.versions_of(subject, deleted), candidate);
        find(false).or_else(|| deleted.then(|| find(true))?)
    }

    /// The version of a subject that has the submitted schema.
    pub(crate) fn look_up(
        &self,
        subject: &str,
        submitted: &SubmittedSchema,
        normalize: bool,
        deleted: bool,
    ) -> Result<&Arc<SchemaVersion>, RegistryError> {
        self.select(subject, VersionSelector::Latest, deleted)?;
        let mut candidate = self.candidate(subject, submitted, normalize)?;
        let found = self.latest_same(subject, &candidate, deleted).or_else(|| {
            // A version that was stored with explicit map entries is still found by that text.
            candidate.fingerprint = candidate.unfolded;
            self.latest_same(subject, &candidate, deleted)
        });
        found.ok_or_else(|| RegistryErrorCode::SchemaNotFound.error("Schema not found"))
    }

    /// The reasons why the submitted schema is incompatible with one version, or with those that the subject's level names.
    pub(crate) fn test_compatibility(
        &self,
        subject: &str,
        selector: Option<VersionSelector>,
        submitted: &SubmittedSchema,
        normalize: bool,
    ) -> Result<Vec<String>, RegistryError> {
        let selected = match selector {
            Some(VersionSelector::Number(number)) => {
                let found = self.version(subject, number).filter(|found| !found.deleted);
                Some(found.ok_or_else(|| RegistryError::version_not_found(number))?)
            }
            Some(VersionSelector::Latest) => self.versions_of(subject, false).next_back(),
            None => None,
        };
        let candidate = self.candidate(subject, submitted, normalize)?;
        if selected.is_none() && self.latest_same(subject, &candidate, false).is_some() {
            // Registering it would succeed.
            return Ok(Vec::new());
        }
        self.incompatibilities(subject, &candidate, selected)
    }

    fn incompatibilities(
        &self,
        subject: &str,
        candidate: &CandidateSchema,
        only: Option<&Arc<SchemaVersion>>,
    ) -> Result<Vec<String>, RegistryError> {
        let config = self.config(subject);
        let level = config.compatibility_level.unwrap_or_default();
        let group = config.compatibility_group.as_deref();
        let is_in_group = |version: &&Arc<SchemaVersion>| {
            let own = group.and_then(|group| Some((group, candidate.definition.property(group)?)));
            own.is_none_or(|(group, own)| version.definition.property(group) == Some(own))
        };
        let earlier = self.versions_of(subject, false).rev().filter(is_in_group);
        let earlier = earlier.filter(|version| only.is_none_or(|only| only.version == version.version));
        let too_complex = |error: TooComplexError| {
            RegistryError::invalid_schema(format!(
                "the {level} check gave up, because {error}; choose a less strict level"
            ))
        };
        let (mut budget, mut messages) = (StepBudget::default(), Vec::new());
        for version in earlier.take(level.versions()) {
            let number = version.version;
            let old = self.parse(version).map_err(|error| {
                let none = CompatibilityLevel::None;
                RegistryError::invalid_schema(format!(
                    "version {number} cannot be compared; delete it, or set the level to {none}. {error}"
                ))
            })?;
            budget
                .spend(old.source_bytes() / PARSED_BYTES_PER_STEP)
                .map_err(too_complex)?;
            if level.is_backward() {
                let found = candidate
                    .parsed
                    .check_reads(&old, &mut budget)
                    .map_err(too_complex)?
                    .0;
                messages.extend(
                    found
                        .iter()
                        .map(|found| format!("{found} (reader: the new schema, writer: version {number})")),
                );
            }
            if level.is_forward() {
                let found = old
                    .check_reads(&candidate.parsed, &mut budget)
                    .map_err(too_complex)?
                    .0;
                messages.extend(
                    found
                        .iter()
                        .map(|found| format!("{found} (reader: version {number}, writer: the new schema)")),
                );
            }
            if !messages.is_empty() {
                break;
            }
        }
        messages.truncate(MAX_INCOMPATIBILITIES);
        Ok(messages)
    }

    /// Registers a schema. There is no record if the subject already has it.
    pub(crate) fn register(
        &self,
        subject: &str,
        submitted: &SubmittedSchema,
        normalize: bool,
    ) -> Result<(Arc<SchemaVersion>, Option<RegistryRecord>), RegistryError> {
        subject::validate(subject)?;
        let (context, name) = subject::split(subject);
        if name.is_empty() {
            let message = format!("The specified subject {subject:?} is not valid: its name is empty.");
            return Err(RegistryErrorCode::InvalidSubject.error(message));
        }
        let mut candidate = self.candidate(subject, submitted, normalize)?;
        let [wanted_id, wanted_version] =
            [submitted.id, submitted.version].map(|number| number.filter(|&number| number > 0));
        let existing = || {
            self.versions_of(subject, false).filter(|version| {
                wanted_id.is_none_or(|id| id == version.id)
                    && wanted_version.is_none_or(|number| number == version.version)
            })
        };
        if let Some(existing) = self.best_match(existing, &candidate) {
            return Ok((Arc::clone(existing), None));
        }
        self.check_writable(subject)?;
        let last = self
            .versions_of(subject, true)
            .next_back()
            .map_or(0, |last| last.version);
        let next = last
            .checked_add(1)
            .ok_or_else(|| not_permitted(format!("Subject {subject} has no version number left.")));
        let (id, version) = match (self.mode(subject) == RegistryMode::Import, wanted_id) {
            (true, Some(id)) => {
                let version = wanted_version.map_or(next, Ok)?;
                self.check_import(subject, id, version, &mut candidate)?;
                (id, version)
            }
            (true, None) => {
                return Err(not_permitted(format!(
                    "Subject {subject} is in import mode, so the request needs an id."
                )));
            }
            (false, Some(_)) => {
                return Err(not_permitted(format!(
                    "Subject {subject} is not in import mode, so it takes no id."
                )));
            }
            (false, None) => {
                let next = next?;
                if wanted_version.is_some_and(|wanted| wanted != next) {
                    return Err(RegistryError::invalid_schema(format!(
                        "the subject's next version is {next}"
                    )));
                }
                (self.accept(subject, &mut candidate)?, next)
            }
        };
        let guid = self.versions_with_id(context, id).next().map(|known| known.guid);
        let version = SchemaVersion {
            subject: subject.into(),
            version,
            id,
            guid: guid.unwrap_or_else(|| self.free_guid(&candidate.definition, context)),
            definition: Arc::new(candidate.definition),
            deleted: false,
            fingerprints: Default::default(),
        };
        let record = RegistryRecord::of_version(&version, false);
        self.check_room(&version, &record)?;
        Ok((Arc::new(version), Some(record)))
    }

    /// Checks that an imported schema replaces no other one.
    fn check_import(
        &self,
        subject: &str,
        id: i32,
        version: i32,
        candidate: &mut CandidateSchema,
    ) -> Result<(), RegistryError> {
        if let Some(known) = self.versions_with_id(subject::split(subject).0, id).next() {
            if !self.is_same(known, candidate, MatchBy::Text) {
                return Err(not_permitted(format!(
                    "Overwrite new schema with id {id} is not permitted."
                )));
            }
            candidate.definition = SchemaDefinition::clone(&known.definition);
        }
        match self.version(subject, version).filter(|known| known.id != id) {
            Some(known) => Err(RegistryErrorCode::IdMismatch.error(format!(
                "Version {version} of subject '{subject}' has the id {}, not {id}.",
                known.id
            ))),
            None => Ok(()),
        }
    }

    /// Checks a new version's compatibility, and returns its id. It inherits the latest version's metadata and rules
    /// unless it has its own.
    fn accept(&self, subject: &str, candidate: &mut CandidateSchema) -> Result<i32, RegistryError> {
        if let Some(latest) = self.versions_of(subject, false).next_back() {
            let (new, old) = (&mut candidate.definition, &latest.definition);
            new.metadata = new.metadata.take().or_else(|| old.metadata.clone());
            new.rule_set = new.rule_set.take().or_else(|| old.rule_set.clone());
        }
        let messages = self.incompatibilities(subject, candidate, None)?;
        if !messages.is_empty() {
            let level = self.config(subject).compatibility_level.unwrap_or_default();
            return Err(RegistryErrorCode::Incompatible.error(format!(
                "Schema being registered is incompatible with an earlier schema for subject \"{subject}\" at the level {level}: {}",
                messages.join("; ")
            )));
        }
        let context = subject::split(subject).0;
        if let Some(schema) = candidate.parsed.printable_protobuf() {
            // Clients get the printed text, and a hand-made descriptor may have no valid one.
            let printed = self.parse_definition(&candidate.definition, context, SchemaOrigin::Stored);
            if !printed.is_ok_and(|mut printed| printed.printable_protobuf().is_some()) {
                candidate.definition.schema =
                    schema.print_as(PrintStyle::AbsoluteOptions, candidate.normalize);
                self.parse_definition(&candidate.definition, context, SchemaOrigin::Submitted)?;
            }
        }
        let definition = &candidate.definition;
        let mut same = self
            .versions_with_guid(definition.guid())
            .chain(self.versions_with_guid(self.free_guid(definition, context)))
            .filter(|known| known.context() == context);
        let has_same_contract = |known: &&Arc<SchemaVersion>| {
            (&known.definition.metadata, &known.definition.rule_set)
                == (&definition.metadata, &definition.rule_set)
        };
        let known = same.find(|known| *known.definition == *definition);
        match known.or_else(|| {
            self.latest_same(subject, candidate, true)
                .filter(has_same_contract)
        }) {
            Some(known) => {
                candidate.definition = SchemaDefinition::clone(&known.definition);
                Ok(known.id)
            }
            None => {
                let next = self.highest_id(context).max(self.id_floor).checked_add(1);
                next.ok_or_else(|| {
                    not_permitted(format!(
                        "The context {context} has no id left; use another context."
                    ))
                })
            }
        }
    }

    fn check_room(&self, version: &SchemaVersion, record: &RegistryRecord) -> Result<(), RegistryError> {
        let record_bytes = record.key.len() + record.value.as_ref().map_or(0, Vec::len);
        if record_bytes > RECORD_BYTES {
            return Err(RegistryError::invalid_schema(format!(
                "with its references, metadata and rules it takes {record_bytes} bytes, and the limit is {RECORD_BYTES}"
            )));
        }
        let full = if self.versions_of(&version.subject, true).count() >= SUBJECT_VERSIONS {
            format!("The subject has reached its limit of {SUBJECT_VERSIONS} versions")
        } else if self.versions.len() >= VERSIONS || self.bytes + version.size() > REGISTRY_BYTES {
            format!("The registry has reached its limit of {VERSIONS} versions or {REGISTRY_BYTES} bytes")
        } else if self.highest_ids.len() >= CONTEXTS
            && self.contexts().all(|context| context != version.context())
        {
            return Err(not_permitted(format!(
                "The registry has reached its limit of {CONTEXTS} contexts; use an existing one."
            )));
        } else {
            return Ok(());
        };
        Err(not_permitted(format!("{full}; delete old versions permanently.")))
    }
}
