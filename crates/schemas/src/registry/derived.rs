//! The facts about a stored version that take a task to find, and are therefore remembered with it.

use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use super::{Registry, SchemaVersion};
use crate::limits::{PAYLOAD_BYTES, PROTOBUF_DEPTH};
use crate::parsed::Fingerprint;
use crate::payload::read_zigzag;
use crate::tasks::{TaskKind, TaskRunner};
use crate::{RegistryError, SchemaOrigin, SchemaSource, SchemaType};

/// The most messages of one schema whose names are remembered.
const RECORD_NAMES: usize = 64;

/// Pairs of message indexes and the name of their message.
type RecordNames = Vec<(Vec<u8>, String)>;

#[derive(Clone, Debug, Default)]
pub(super) struct DerivedFacts {
    /// Without and with normalization. `None` if the schema is invalid or exceeds a limit.
    fingerprints: [OnceLock<Option<Fingerprint>>; 2],
    record_names: OnceLock<Arc<Mutex<RecordNames>>>,
}

/// Turns an error that the input has caused into `None`.
fn unless_unusable<T>(result: Result<T, RegistryError>) -> Result<Option<T>, RegistryError> {
    match result {
        Err(error) if error.is_transient() => Err(error),
        other => Ok(other.ok()),
    }
}

/// The start of a Protobuf payload that selects its message.
fn message_indexes(body: &[u8]) -> Option<&[u8]> {
    let mut rest = body;
    let count = usize::try_from(read_zigzag(&mut rest)?)
        .ok()
        .filter(|&count| count <= PROTOBUF_DEPTH)?;
    for _ in 0..count {
        read_zigzag(&mut rest)?;
    }
    Some(&body[..body.len() - rest.len()])
}

impl Registry {
    pub(super) fn fingerprint(
        &self,
        version: &SchemaVersion,
        normalize: bool,
        runner: &dyn TaskRunner,
    ) -> Result<Option<Fingerprint>, RegistryError> {
        let cached = &version.derived.fingerprints[usize::from(normalize)];
        if let Some(known) = cached.get() {
            return Ok(*known);
        }
        let task = TaskKind::Fingerprint { normalize };
        let found = unless_unusable(
            self.source(version)
                .and_then(|source| source.run(runner, task, &[])),
        )?;
        Ok(*cached.get_or_init(|| found))
    }

    /// The texts that naming and decoding a version's records need. JSON needs no references for that.
    pub fn source_for_reading(&self, version: &SchemaVersion) -> Result<SchemaSource, RegistryError> {
        if version.definition.schema_type != SchemaType::Json {
            return self.source(version);
        }
        Ok(SchemaSource::new(
            SchemaType::Json,
            version.definition.schema.clone(),
            Vec::new(),
            SchemaOrigin::Stored,
        ))
    }

    /// The [name](crate::ParsedSchema::record_name) of the record in `body`, or `None` if it has none or its schema is unusable.
    pub fn record_name(
        &self,
        version: &SchemaVersion,
        body: &[u8],
        runner: &dyn TaskRunner,
    ) -> Result<Option<String>, RegistryError> {
        let (indexes, body) = match (version.definition.schema_type, message_indexes(body)) {
            (SchemaType::Protobuf, None) => return Ok(None),
            (SchemaType::Protobuf, Some(indexes)) => (indexes, &body[..body.len().min(PAYLOAD_BYTES)]),
            _ => (&[][..], &[][..]),
        };
        let names = version.derived.record_names.get_or_init(Arc::default);
        if let Some((_, name)) = names.lock().iter().find(|(known, _)| known == indexes) {
            return Ok(Some(name.clone()));
        }
        let found = self
            .source_for_reading(version)
            .and_then(|source| source.run(runner, TaskKind::RecordName, body));
        let (name, is_ambiguous): (Option<String>, bool) = unless_unusable(found)?.unwrap_or_default();
        if let Some(name) = name.as_ref().filter(|_| !is_ambiguous) {
            let mut names = names.lock();
            names.truncate(RECORD_NAMES - 1);
            names.insert(0, (indexes.to_vec(), name.clone()));
        }
        Ok(name)
    }
}
