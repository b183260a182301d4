//! Converts keys and values between JSON and their schemas' encodings, with schemas from the cluster's registry.

use std::collections::HashMap;
use std::sync::Arc;

use anyhow::{Context, anyhow, ensure};
use schemas::payload::{FramedPayload, RecordPart, SchemaIdentifier};
use schemas::{ParsedSchema, RegistryError, RegistryErrorCode, SchemaOrigin, subject};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::runtime::Runtime;

use crate::admin::{ConnectionArgs, RegisteredSchema, RegistryClient, encoded, subject_and_version};

/// The most schemas that are remembered. Binary data that only looks framed can name any number of ids.
const MAX_CACHED_SCHEMAS: usize = 10_000;

/// A schema and its id.
#[derive(Debug)]
pub(super) struct CodecSchema {
    pub(super) id: i32,
    pub(super) parsed: ParsedSchema,
}

/// A key or a value as JSON.
#[derive(Debug)]
pub(super) struct DecodedPart {
    pub(super) schema_id: i32,
    /// The name of a Protobuf message.
    pub(super) message: Option<String>,
    pub(super) json: String,
}

#[derive(Deserialize)]
struct SubjectVersion {
    subject: String,
    version: i32,
}

/// Fetches and caches schemas. It connects when it first needs one.
#[derive(Debug)]
pub(super) struct SchemaCodec {
    target: ConnectionArgs,
    connection: Option<(Runtime, RegistryClient)>,
    /// By the subject in which the schema was expected. `None` if the registry lacks it or denies access.
    schemas: HashMap<(String, SchemaIdentifier), Option<Arc<CodecSchema>>>,
}

impl SchemaCodec {
    pub(super) fn new(target: ConnectionArgs) -> Self {
        Self {
            target,
            connection: None,
            schemas: HashMap::new(),
        }
    }

    /// Sends a request. If an open connection fails, another broker gets one try.
    fn get<T: DeserializeOwned>(&mut self, path: &str) -> anyhow::Result<T> {
        if let Some((runtime, client)) = &self.connection {
            match runtime.block_on(client.get(path)) {
                Err(error) if !error.is::<RegistryError>() => {}
                result => return result,
            }
        }
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let client = runtime.block_on(RegistryClient::connect(&self.target))?;
        let (runtime, client) = self.connection.insert((runtime, client));
        runtime.block_on(client.get(path))
    }

    fn version(&mut self, subject: &str, version: i32, deleted: bool) -> anyhow::Result<RegisteredSchema> {
        self.get(&format!(
            "/subjects/{}/versions/{version}?deleted={deleted}",
            encoded(subject)
        ))
    }

    fn parse(&mut self, found: &RegisteredSchema) -> anyhow::Result<Arc<CodecSchema>> {
        let context = subject::split(&found.subject).0;
        let parsed = ParsedSchema::parse(
            &found.definition,
            context,
            SchemaOrigin::Stored,
            |subject, version| {
                let referenced = self.version(subject, version, true);
                let failed = |error| {
                    RegistryErrorCode::StoreFailure
                        .error(format!("the referenced subject {subject}: {error:#}"))
                };
                Ok(Arc::new(referenced.map_err(failed)?.definition))
            },
        );
        let parsed = parsed.with_context(|| format!("schema {} cannot be used", found.id))?;
        Ok(Arc::new(CodecSchema { id: found.id, parsed }))
    }

    /// The schema with an id or a GUID, or `None` if the registry lacks it or denies access.
    fn find(
        &mut self,
        identifier: SchemaIdentifier,
        expected_subject: String,
    ) -> anyhow::Result<Option<Arc<CodecSchema>>> {
        let key = (expected_subject, identifier);
        if let Some(known) = self.schemas.get(&key) {
            return Ok(known.clone());
        }
        let kind = if matches!(identifier, SchemaIdentifier::Id(_)) {
            "ids"
        } else {
            "guids"
        };
        let path = format!(
            "/schemas/{kind}/{identifier}/versions?deleted=true&subject={}",
            encoded(&key.0)
        );
        let users: Vec<SubjectVersion> = match self.get(&path) {
            // A plain number can look like the id of a schema that belongs to another topic.
            Err(error)
                if error.downcast_ref().is_some_and(|error: &RegistryError| {
                    error.is(RegistryErrorCode::SchemaNotFound) || error.is(RegistryErrorCode::Forbidden)
                }) =>
            {
                Vec::new()
            }
            users => users.with_context(|| format!("cannot fetch schema {identifier}"))?,
        };
        let user = users
            .iter()
            .find(|user| subject::split(&user.subject).1 == key.0)
            .or_else(|| users.first());
        let found = user
            .map(|user| self.version(&user.subject, user.version, true))
            .transpose()?;
        let schema = found.map(|found| self.parse(&found)).transpose()?;
        if self.schemas.len() >= MAX_CACHED_SCHEMAS {
            self.schemas.clear();
        }
        self.schemas.insert(key, schema.clone());
        Ok(schema)
    }

    /// The schema with an id, for a part of a topic's records.
    pub(super) fn by_id(
        &mut self,
        id: i32,
        topic: &str,
        part: RecordPart,
    ) -> anyhow::Result<Arc<CodecSchema>> {
        let found = self.find(SchemaIdentifier::Id(id), part.subject(topic))?;
        found.with_context(|| {
            format!("the registry has no schema {id} that you may read; choose one with --{part}-schema")
        })
    }

    /// The schema that an option names: `latest`, an id, or `SUBJECT[@VERSION]`.
    pub(super) fn named(
        &mut self,
        name: &str,
        topic: &str,
        part: RecordPart,
    ) -> anyhow::Result<Arc<CodecSchema>> {
        if let Ok(id) = name.parse() {
            return self.by_id(id, topic, part);
        }
        let own_subject = part.subject(topic);
        let (subject, version) = subject_and_version(if name == "latest" { &own_subject } else { name });
        ensure!(!subject.is_empty(), "the subject is empty");
        let found = self.version(subject, version, false)?;
        self.parse(&found)
    }

    /// Decodes a key or a value. The result is `None` if it names no schema, and an inner error if its schema is unknown or
    /// does not fit. The outer error means that the registry cannot be used.
    pub(super) fn decode(
        &mut self,
        topic: &str,
        part: RecordPart,
        payload: &[u8],
        headers: &[(&[u8], Option<&[u8]>)],
        is_lossless: bool,
    ) -> anyhow::Result<Option<anyhow::Result<DecodedPart>>> {
        let framed = FramedPayload::parse(part, payload, headers);
        // Small binary numbers start with zero bytes too.
        let Some(framed) = framed.filter(|framed| !matches!(framed.identifier, SchemaIdentifier::Id(..=0)))
        else {
            return Ok(None);
        };
        let Some(schema) = self.find(framed.identifier, part.subject(topic))? else {
            return Ok(Some(Err(anyhow!(
                "the registry has no schema {} that you may read",
                framed.identifier
            ))));
        };
        let json = if is_lossless {
            schema.parsed.decode_losslessly(&framed.body)
        } else {
            schema.parsed.decode(&framed.body)
        };
        let decoded = json.map(|json| DecodedPart {
            schema_id: schema.id,
            message: schema.parsed.message_name(&framed.body),
            json,
        });
        Ok(Some(decoded.map_err(|reason| {
            anyhow!("it does not fit schema {}: {reason}", schema.id)
        })))
    }
}
