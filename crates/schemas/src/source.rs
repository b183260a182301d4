//! The texts from which a schema is parsed: its own, and those of the schemas that it refers to.

use std::collections::HashSet;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, LazyLock};

use serde::{Deserialize, Serialize};

use crate::limits::{REFERENCE_DEPTH, REFERENCED_BYTES, REFERENCES, SCHEMA_BYTES};
use crate::{RegistryError, SchemaDefinition, SchemaType, subject};

/// Where a schema comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum SchemaOrigin {
    /// A request. Every rule and limit applies.
    Submitted,
    /// A registry, perhaps another product with other rules. The schema only needs to be usable.
    Stored,
    /// The payloads themselves. See [`SchemaSource::embedded_json`].
    Embedded,
}

/// The text of a referenced schema, under the name by which it is referred to.
#[derive(Clone, Debug, Hash, Serialize, Deserialize)]
pub(crate) struct ReferencedSchema {
    pub(crate) name: String,
    pub(crate) text: String,
}

/// Everything that parsing a schema needs.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SchemaSource {
    pub(crate) schema_type: SchemaType,
    pub(crate) text: String,
    pub(crate) references: Vec<ReferencedSchema>,
    pub(crate) origin: SchemaOrigin,
    key: u64,
}

impl SchemaSource {
    pub(crate) fn new(
        schema_type: SchemaType,
        text: String,
        references: Vec<ReferencedSchema>,
        origin: SchemaOrigin,
    ) -> Self {
        static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);
        let key = HASHER.hash_one((schema_type, &text, &references, origin));
        Self {
            schema_type,
            text,
            references,
            origin,
            key,
        }
    }

    /// The source for the rows of JSON without a registry. Kafka Connect's envelope gives typed fields, and other JSON its text.
    pub fn embedded_json() -> Self {
        Self::new(
            SchemaType::Json,
            "{}".to_owned(),
            Vec::new(),
            SchemaOrigin::Embedded,
        )
    }

    /// Gathers the texts for a schema of a subject in `context`. `fetch` returns a version of a subject that it refers to.
    pub fn collect(
        definition: &SchemaDefinition,
        context: &str,
        origin: SchemaOrigin,
        fetch: impl FnMut(&str, i32) -> Result<Arc<SchemaDefinition>, RegistryError>,
    ) -> Result<Self, RegistryError> {
        let text = &definition.schema;
        if origin == SchemaOrigin::Submitted {
            check_size(text)?;
        }
        if text.trim().is_empty() {
            return Err(RegistryError::invalid_schema("it is empty"));
        }
        let mut references = ReferenceCollector {
            fetch,
            seen: HashSet::new(),
            collected: Vec::new(),
            bytes: 0,
        };
        references.collect(definition, context, 0)?;
        Ok(Self::new(
            definition.schema_type,
            text.clone(),
            references.collected,
            origin,
        ))
    }

    /// A hash of the whole source, for caches. Its seed is secret, so a client cannot make two sources collide.
    pub fn key(&self) -> u64 {
        self.key
    }

    /// The size of all texts, in bytes.
    pub fn bytes(&self) -> usize {
        self.text.len()
            + self
                .references
                .iter()
                .map(|reference| reference.name.len() + reference.text.len())
                .sum::<usize>()
    }
}

/// Collects the transitive references of a schema, each after those that it refers to.
struct ReferenceCollector<F> {
    fetch: F,
    seen: HashSet<(String, String, i32)>,
    collected: Vec<ReferencedSchema>,
    bytes: usize,
}

impl<F: FnMut(&str, i32) -> Result<Arc<SchemaDefinition>, RegistryError>> ReferenceCollector<F> {
    fn collect(
        &mut self,
        definition: &SchemaDefinition,
        context: &str,
        depth: usize,
    ) -> Result<(), RegistryError> {
        for reference in &definition.references {
            let subject = subject::of_reference(context, &reference.subject);
            if !self
                .seen
                .insert((reference.name.clone(), subject.clone(), reference.version))
            {
                continue;
            }
            let referenced = (self.fetch)(&subject, reference.version)?;
            self.bytes += reference.name.len() + referenced.schema.len();
            let problem = if referenced.schema_type != definition.schema_type {
                format!(
                    "it refers to {subject}, which is of type {}",
                    referenced.schema_type
                )
            } else if depth >= REFERENCE_DEPTH {
                format!("its references form a chain of more than {REFERENCE_DEPTH} schemas")
            } else if self.seen.len() > REFERENCES {
                format!("it refers to more than {REFERENCES} schemas, directly or indirectly")
            } else if self.bytes > REFERENCED_BYTES {
                format!("the schemas that it refers to exceed {REFERENCED_BYTES} bytes in total")
            } else {
                self.collect(&referenced, subject::split(&subject).0, depth + 1)?;
                self.collected.push(ReferencedSchema {
                    name: reference.name.clone(),
                    text: referenced.schema.clone(),
                });
                continue;
            };
            return Err(RegistryError::invalid_schema(problem));
        }
        Ok(())
    }
}

/// Fails if a schema's text is too long.
pub(crate) fn check_size(text: &str) -> Result<(), RegistryError> {
    if text.len() > SCHEMA_BYTES {
        let reason = format!(
            "it has {} bytes, and the limit is {SCHEMA_BYTES}; move some of its types into referenced schemas",
            text.len()
        );
        return Err(RegistryError::invalid_schema(reason));
    }
    Ok(())
}
