//! Looks up, checks and registers the schema in a request.

use std::collections::HashSet;
use std::sync::Arc;

use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;
use uuid::Uuid;

use super::{
    DerivedFacts, Registry, RegistryMode, RegistryRecord, SchemaVersion, VersionSelector, missing_reference,
};
use crate::compatibility::StepBudget;
use crate::limits::{CONTEXTS, RECORD_BYTES, REFERENCES, REGISTRY_BYTES, SUBJECT_VERSIONS, VERSIONS};
use crate::parsed::Fingerprint;
use crate::source::check_size;
use crate::tasks::{SchemaAnalysis, TaskKind, TaskRunner};
use crate::{
    RegistryError, RegistryErrorCode, SchemaDefinition, SchemaOrigin, SchemaSource, SchemaType, subject,
};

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
struct CandidateSchema<'a> {
    definition: SchemaDefinition,
    source: SchemaSource,
    runner: &'a dyn TaskRunner,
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

/// A request without metadata or rules matches any, because serializers know only the text.
fn has_type_and_contract(known: &SchemaDefinition, wanted: &SchemaDefinition) -> bool {
    known.schema_type == wanted.schema_type
        && (wanted.metadata.is_none() || wanted.metadata == known.metadata)
        && (wanted.rule_set.is_none() || wanted.rule_set == known.rule_set)
}

impl Registry {
    fn candidate<'a>(
        &self,
        subject: &str,
        submitted: &SubmittedSchema,
        normalize: bool,
        runner: &'a dyn TaskRunner,
    ) -> Result<CandidateSchema<'a>, RegistryError> {
        let context = subject::split(subject).0;
        let is_import = self.mode(subject) == RegistryMode::Import;
        let normalize = normalize || self.config(subject).normalize == Some(true);
        let mut definition = submitted.definition.clone();
        // Avro's Java parser allows comments. They are not stored, because other parsers and earlier releases reject them.
        if definition.schema_type == SchemaType::Avro {
            definition.schema = crate::json::without_comments(&definition.schema);
        }
        // Another registry may have accepted a text that breaks this one's rules. Its producers must keep working.
        let minified = crate::json::minify(&definition.schema).into_owned();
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
        let source = self.source_of_definition(&definition, context, origin)?;
        let analysis: SchemaAnalysis = source.run(runner, TaskKind::Analyze { normalize, is_import }, &[])?;
        definition.schema = analysis.stored_text;
        Ok(CandidateSchema {
            definition,
            source,
            runner,
            normalize,
            fingerprint: analysis.fingerprint,
            unfolded: analysis.unfolded,
        })
    }

    /// The versions whose stored text is the submitted one, latest first. Finding them needs no task, so their producers
    /// never wait for a worker, and keep working if the schema exceeds a worker's limits.
    fn identical<'a>(
        &'a self,
        subject: &str,
        submitted: &SubmittedSchema,
        normalize: bool,
    ) -> Vec<&'a Arc<SchemaVersion>> {
        let wanted = &submitted.definition;
        // Normalization folds explicit map entries, which changes the message indexes.
        if (normalize || self.config(subject).normalize == Some(true)) && wanted.schema.contains("map_entry")
        {
            return Vec::new();
        }
        let is_json = wanted.schema_type != SchemaType::Protobuf
            && serde_json::from_str::<IgnoredAny>(&wanted.schema).is_ok();
        let minified = is_json.then(|| crate::json::minify(&wanted.schema).into_owned());
        let versions = self.versions_of(subject, false).rev().filter(|version| {
            let known = &*version.definition;
            (known.schema == wanted.schema || Some(&known.schema) == minified.as_ref())
                && known.references == wanted.references
                && has_type_and_contract(known, wanted)
        });
        versions.collect()
    }

    /// Whether a version has the candidate's schema.
    fn is_same(
        &self,
        version: &SchemaVersion,
        candidate: &CandidateSchema<'_>,
        by: MatchBy,
    ) -> Result<bool, RegistryError> {
        let (known, wanted) = (&*version.definition, &candidate.definition);
        let matches = |known: Fingerprint| match by {
            MatchBy::Text => known.text == candidate.fingerprint.text,
            MatchBy::Structure => known.structure == candidate.fingerprint.structure,
        };
        // Generated Avro classes have the referenced types inline.
        let is_inline = by == MatchBy::Structure
            && wanted.schema_type == SchemaType::Avro
            && wanted.references.is_empty();
        Ok(has_type_and_contract(known, wanted)
            && (is_inline || known.references.len() == wanted.references.len())
            && wanted
                .references
                .iter()
                .all(|reference| known.references.contains(reference))
            && (known.schema == wanted.schema
                || self
                    .fingerprint(version, candidate.normalize, candidate.runner)?
                    .is_some_and(matches)))
    }

    /// The last of `versions` with the candidate's text, or else the last with its structure. A subject can hold several
    /// spellings of one schema, and each keeps its id.
    fn best_match<'a, I: DoubleEndedIterator<Item = &'a Arc<SchemaVersion>>>(
        &self,
        versions: impl Fn() -> I,
        candidate: &CandidateSchema<'_>,
    ) -> Result<Option<&'a Arc<SchemaVersion>>, RegistryError> {
        for by in [MatchBy::Text, MatchBy::Structure] {
            for version in versions().rev() {
                if self.is_same(version, candidate, by)? {
                    return Ok(Some(version));
                }
            }
        }
        Ok(None)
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
        candidate: &CandidateSchema<'_>,
        deleted: bool,
    ) -> Result<Option<&Arc<SchemaVersion>>, RegistryError> {
        let find = |deleted| self.best_match(|| self.versions_of(subject, deleted), candidate);
        match find(false)? {
            None if deleted => find(true),
            found => Ok(found),
        }
    }

    /// The version of a subject that has the submitted schema.
    pub(crate) fn look_up(
        &self,
        subject: &str,
        submitted: &SubmittedSchema,
        normalize: bool,
        deleted: bool,
        runner: &dyn TaskRunner,
    ) -> Result<&Arc<SchemaVersion>, RegistryError> {
        self.select(subject, VersionSelector::Latest, deleted)?;
        if let Some(identical) = self.identical(subject, submitted, normalize).first() {
            return Ok(identical);
        }
        let mut candidate = self.candidate(subject, submitted, normalize, runner)?;
        let mut found = self.latest_same(subject, &candidate, deleted)?;
        if found.is_none() {
            // A version that was stored with explicit map entries is still found by that text.
            candidate.fingerprint = candidate.unfolded;
            found = self.latest_same(subject, &candidate, deleted)?;
        }
        found.ok_or_else(|| RegistryErrorCode::SchemaNotFound.error("Schema not found"))
    }

    /// The reasons why the submitted schema is incompatible with one version, or with those that the subject's level names.
    pub(crate) fn test_compatibility(
        &self,
        subject: &str,
        selector: Option<VersionSelector>,
        submitted: &SubmittedSchema,
        normalize: bool,
        runner: &dyn TaskRunner,
    ) -> Result<Vec<String>, RegistryError> {
        let selected = match selector {
            Some(VersionSelector::Number(number)) => {
                let found = self.version(subject, number).filter(|found| !found.deleted);
                Some(found.ok_or_else(|| RegistryError::version_not_found(number))?)
            }
            Some(VersionSelector::Latest) => self.versions_of(subject, false).next_back(),
            None => None,
        };
        let is_selected = |version: &&Arc<SchemaVersion>| {
            selected.is_none_or(|selected| selected.version == version.version)
        };
        if self
            .identical(subject, submitted, normalize)
            .iter()
            .any(is_selected)
        {
            return Ok(Vec::new());
        }
        let candidate = self.candidate(subject, submitted, normalize, runner)?;
        if selected.is_none() && self.latest_same(subject, &candidate, false)?.is_some() {
            // Registering it would succeed.
            return Ok(Vec::new());
        }
        self.incompatibilities(subject, &candidate, selected)
    }

    fn incompatibilities(
        &self,
        subject: &str,
        candidate: &CandidateSchema<'_>,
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
        let (mut budget, mut messages) = (StepBudget::default(), Vec::new());
        let mut latest = None;
        for earlier in earlier.take(level.versions()) {
            let version = earlier.version;
            let earlier = self
                .source(earlier)
                .map_err(|error| error.in_earlier_version(version))?;
            let compare = |latest| -> Result<(Vec<String>, StepBudget), RegistryError> {
                let task = TaskKind::Compare {
                    earlier: earlier.clone(),
                    latest,
                    version,
                    level,
                    budget: budget.clone(),
                };
                candidate.source.run(candidate.runner, task, &[])
            };
            // Few histories need the latest version, so it is sent and parsed only after a failure.
            let mut result = compare(None)?;
            if !result.0.is_empty() && latest.is_some() {
                result = compare(latest.clone())?;
            }
            (messages, budget) = result;
            if !messages.is_empty() {
                break;
            }
            latest.get_or_insert_with(|| Box::new(earlier));
        }
        Ok(messages)
    }

    /// Registers a schema. There is no record if the subject already has it.
    pub(crate) fn register(
        &self,
        subject: &str,
        submitted: &SubmittedSchema,
        normalize: bool,
        runner: &dyn TaskRunner,
    ) -> Result<(Arc<SchemaVersion>, Option<RegistryRecord>), RegistryError> {
        subject::validate(subject)?;
        let (context, name) = subject::split(subject);
        if name.is_empty() {
            let message = format!("The specified subject {subject:?} is not valid: its name is empty.");
            return Err(RegistryErrorCode::InvalidSubject.error(message));
        }
        let [wanted_id, wanted_version] =
            [submitted.id, submitted.version].map(|number| number.filter(|&number| number > 0));
        let is_wanted = |version: &&Arc<SchemaVersion>| {
            wanted_id.is_none_or(|id| id == version.id)
                && wanted_version.is_none_or(|number| number == version.version)
        };
        if let Some(identical) = self
            .identical(subject, submitted, normalize)
            .into_iter()
            .find(is_wanted)
        {
            return Ok((Arc::clone(identical), None));
        }
        let mut candidate = self.candidate(subject, submitted, normalize, runner)?;
        if let Some(existing) =
            self.best_match(|| self.versions_of(subject, false).filter(is_wanted), &candidate)?
        {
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
            derived: DerivedFacts::default(),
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
        candidate: &mut CandidateSchema<'_>,
    ) -> Result<(), RegistryError> {
        if let Some(known) = self.versions_with_id(subject::split(subject).0, id).next() {
            if !self.is_same(known, candidate, MatchBy::Text)? {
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
    fn accept(&self, subject: &str, candidate: &mut CandidateSchema<'_>) -> Result<i32, RegistryError> {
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
        let reprint = TaskKind::Reprint {
            normalize: candidate.normalize,
        };
        if let Some(text) = candidate.source.run(candidate.runner, reprint, &[])? {
            candidate.definition.schema = text;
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
        let known = match same.find(|known| *known.definition == *definition) {
            None => self
                .latest_same(subject, candidate, true)?
                .filter(has_same_contract),
            known => known,
        };
        match known {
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
        let full = if self.versions_of(&version.subject, false).count() >= SUBJECT_VERSIONS {
            format!("The subject has reached its limit of {SUBJECT_VERSIONS} versions; delete old versions.")
        } else if self.versions.len() >= VERSIONS || self.bytes + version.size() > REGISTRY_BYTES {
            format!(
                "The registry has reached its limit of {VERSIONS} versions or {REGISTRY_BYTES} bytes; delete old \
                 versions permanently."
            )
        } else if self.highest_ids.len() >= CONTEXTS
            && self.contexts().all(|context| context != version.context())
        {
            return Err(not_permitted(format!(
                "The registry has reached its limit of {CONTEXTS} contexts; use an existing one."
            )));
        } else {
            return Ok(());
        };
        Err(not_permitted(full))
    }
}
