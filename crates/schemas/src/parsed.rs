//! A parsed schema of any format, together with the schemas that it refers to.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use parking_lot::Mutex;
use uuid::Uuid;

use crate::avro::AvroSchema;
use crate::compatibility::{Incompatibilities, StepBudget, TooComplexError};
use crate::json_schema::JsonSchema;
use crate::limits::{PAYLOAD_BYTES, REFERENCE_DEPTH, REFERENCED_BYTES, REFERENCES, SCHEMA_BYTES};
use crate::protobuf::{PrintStyle, ProtobufSchema};
use crate::{Registry, RegistryError, SchemaDefinition, SchemaType, SchemaVersion, json, subject};

/// Where a schema comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SchemaOrigin {
    /// A request. Every rule and limit applies.
    Submitted,
    /// A registry, perhaps another product with other rules. The schema only needs to be usable.
    Stored,
}

/// The text of a referenced schema, under the name by which it is referred to.
#[derive(Debug)]
pub(crate) struct ReferencedSchema {
    pub(crate) name: String,
    pub(crate) definition: Arc<SchemaDefinition>,
}

#[derive(Debug)]
enum Format {
    Avro(AvroSchema),
    Protobuf(ProtobufSchema),
    Json(JsonSchema),
}

/// Hashes that are equal for schemas that count as the same version.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Fingerprint {
    /// Of the text. Avro libraries reorder attributes and shorten names, so Avro's is always normalized.
    pub(crate) text: Uuid,
    /// Of a form that also ignores what Java's parsers ignore. For Avro, it includes the referenced types.
    pub(crate) structure: Uuid,
}

/// A valid schema.
#[derive(Debug)]
pub struct ParsedSchema {
    format: Format,
    /// The size of its text and of the texts that it refers to, in bytes.
    source_bytes: usize,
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
            self.bytes += referenced.schema.len();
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
                    definition: referenced,
                });
                continue;
            };
            return Err(RegistryError::invalid_schema(problem));
        }
        Ok(())
    }
}

impl ParsedSchema {
    /// Parses a schema of a subject in `context`. `fetch` returns a version of a subject that it refers to.
    pub fn parse(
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
        let referenced = &references.collected;
        let format = match definition.schema_type {
            SchemaType::Avro => AvroSchema::parse(text, referenced, origin).map(Format::Avro),
            SchemaType::Protobuf if origin == SchemaOrigin::Stored => {
                ProtobufSchema::parse_stored(text, referenced).map(Format::Protobuf)
            }
            SchemaType::Protobuf => ProtobufSchema::parse(text, referenced).map(Format::Protobuf),
            SchemaType::Json => JsonSchema::parse(text, referenced, origin).map(Format::Json),
        };
        let invalid = |reason| {
            RegistryError::invalid_schema(format!("{reason} (parsed as {})", definition.schema_type))
        };
        Ok(Self {
            format: format.map_err(invalid)?,
            source_bytes: text.len() + references.bytes,
        })
    }

    /// The schema's language.
    pub fn schema_type(&self) -> SchemaType {
        match self.format {
            Format::Avro(_) => SchemaType::Avro,
            Format::Protobuf(_) => SchemaType::Protobuf,
            Format::Json(_) => SchemaType::Json,
        }
    }

    pub(crate) fn source_bytes(&self) -> usize {
        self.source_bytes
    }

    /// The text to store for the schema that was parsed from `source`.
    pub(crate) fn stored_text(&self, source: &str, normalize: bool) -> String {
        match &self.format {
            Format::Protobuf(schema) if schema.lacks_options => source.to_owned(),
            Format::Protobuf(schema) => schema.print(normalize),
            Format::Avro(schema) if normalize => schema.normalized().to_owned(),
            Format::Json(schema) if normalize => schema.normalized(),
            Format::Avro(_) | Format::Json(_) => json::minify(source),
        }
    }

    pub(crate) fn fingerprint(&self, source: &str, normalize: bool) -> Fingerprint {
        let hash = |text: String| SchemaDefinition::new(self.schema_type(), text).guid();
        let text = hash(self.stored_text(source, normalize || self.schema_type() == SchemaType::Avro));
        let structure = match &self.format {
            Format::Avro(schema) => hash(schema.comparable()),
            Format::Protobuf(schema) if !schema.lacks_options => {
                hash(schema.print_as(PrintStyle::Comparable, normalize))
            }
            Format::Protobuf(_) | Format::Json(_) => text,
        };
        Fingerprint { text, structure }
    }

    /// The Protobuf schema, if it can be printed without loss.
    pub(crate) fn printable_protobuf(&mut self) -> Option<&mut ProtobufSchema> {
        match &mut self.format {
            Format::Protobuf(schema) if !schema.lacks_options => Some(schema),
            _ => None,
        }
    }

    /// A Protobuf schema as a `FileDescriptorProto` in Base64.
    pub(crate) fn serialized(&self) -> Option<String> {
        match &self.format {
            Format::Protobuf(schema) => Some(schema.serialized()),
            Format::Avro(_) | Format::Json(_) => None,
        }
    }

    /// The reasons why this schema cannot read data that was written with `writer`.
    pub(crate) fn check_reads(
        &self,
        writer: &Self,
        budget: &mut StepBudget,
    ) -> Result<Incompatibilities, TooComplexError> {
        match (&self.format, &writer.format) {
            (Format::Avro(reader), Format::Avro(writer)) => reader.check_reads(writer, budget),
            (Format::Protobuf(reader), Format::Protobuf(writer)) => reader.check_reads(writer, budget),
            (Format::Json(reader), Format::Json(writer)) => reader.check_reads(writer, budget),
            _ => {
                let mut found = Incompatibilities::default();
                let (reader, writer) = (self.schema_type(), writer.schema_type());
                let detail = format!("the reader is {reader}, and the writer is {writer}");
                found.add("SCHEMA_TYPE_CHANGED", "the root", detail);
                Ok(found)
            }
        }
    }

    /// The full name of the record or message in `body`, or the title of a JSON schema. `body` is a payload without its
    /// schema id.
    pub fn record_name(&self, body: &[u8]) -> Option<String> {
        match &self.format {
            Format::Avro(schema) => Some(schema.root_name().to_owned()),
            Format::Protobuf(schema) => schema.message_name(body),
            Format::Json(schema) => schema.title().map(str::to_owned),
        }
    }

    /// Like [`Self::record_name`], but only for Protobuf, where a schema has several messages to choose from.
    pub fn message_name(&self, body: &[u8]) -> Option<String> {
        self.record_name(body)
            .filter(|_| self.schema_type() == SchemaType::Protobuf)
    }

    /// Converts a payload without its schema id to JSON on one line.
    pub fn decode(&self, body: &[u8]) -> Result<String, String> {
        if body.len() > PAYLOAD_BYTES {
            return Err(format!(
                "it has {} bytes, and at most {PAYLOAD_BYTES} are decoded",
                body.len()
            ));
        }
        match &self.format {
            Format::Avro(schema) => schema.decode(body),
            Format::Protobuf(schema) => schema.decode(body),
            Format::Json(_) => {
                let text: &serde_json::value::RawValue =
                    serde_json::from_slice(body).map_err(json::not_json)?;
                json::check_depth(text.get())?;
                Ok(json::minify(text.get()))
            }
        }
    }

    /// Like [`Self::decode`], but fails if the JSON would lack some of the data, such as unknown Protobuf fields.
    pub fn decode_losslessly(&self, body: &[u8]) -> Result<String, String> {
        let text = self.decode(body)?;
        if let Format::Protobuf(schema) = &self.format {
            schema.check_copy(body, json::parse(&text)?)?;
        }
        Ok(text)
    }

    /// Converts JSON to a payload with this schema's `id`. `message` names a Protobuf message other than the first.
    pub fn encode(&self, id: i32, message: Option<&str>, text: &str) -> Result<Vec<u8>, String> {
        let value = json::parse(text)?;
        let mut payload = vec![0];
        payload.extend(id.to_be_bytes());
        match &self.format {
            Format::Protobuf(schema) => schema.encode(message, value, &mut payload)?,
            _ if message.is_some() => {
                return Err(format!(
                    "only Protobuf has messages, and this schema is {}",
                    self.schema_type()
                ));
            }
            Format::Avro(schema) => schema.encode(&value, text, &mut payload)?,
            Format::Json(schema) => {
                schema.validate(&value)?;
                payload.extend(json::minify(text).as_bytes());
            }
        }
        Ok(payload)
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

/// The parsed forms of recently used schemas, and the errors of those that cannot be parsed.
#[derive(Debug, Default)]
pub struct ParsedSchemaCache(Mutex<CachedSchemas>);

/// A subject, an id and a GUID.
type CacheKey = (Arc<str>, i32, Uuid);

#[derive(Debug, Default)]
struct CachedSchemas {
    schemas: HashMap<CacheKey, Result<Arc<ParsedSchema>, RegistryError>>,
    source_bytes: usize,
}

impl ParsedSchemaCache {
    /// The cache is emptied when its schemas' texts exceed this size. A parsed schema is some tens of times larger.
    const SOURCE_BYTES: usize = 8 << 20;
    /// The size that an entry counts as, at least.
    const ENTRY_BYTES: usize = 8 << 10;

    /// Parses a registered schema, unless it is cached.
    pub fn get(
        &self,
        registry: &Registry,
        version: &SchemaVersion,
    ) -> Result<Arc<ParsedSchema>, RegistryError> {
        let key = (Arc::clone(&version.subject), version.id, version.guid);
        if let Some(known) = self.0.lock().schemas.get(&key) {
            return known.clone();
        }
        let parsed = registry.parse(version).map(Arc::new);
        let mut cached = self.0.lock();
        if cached.source_bytes > Self::SOURCE_BYTES {
            *cached = CachedSchemas::default();
        }
        cached.source_bytes += parsed
            .as_ref()
            .map_or(0, |parsed| parsed.source_bytes)
            .max(Self::ENTRY_BYTES);
        cached.schemas.insert(key, parsed.clone());
        parsed
    }
}
