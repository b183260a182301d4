//! Converts keys and values between JSON and their schemas' encodings, with schemas from the cluster's registry.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, anyhow, bail, ensure};
use protocol::ErrorCode;
use protocol::grpc::v1::{DescribeTopicsRequest, TopicSchema};
use schemas::payload::{FramedPayload, RecordPart, SchemaIdentifier};
use schemas::tasks::DecodedBody;
use schemas::{JsonStyle, ParsedSchema, RegistryError, RegistryErrorCode, SchemaOrigin, TimeField, subject};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::runtime::Runtime;

use crate::admin::{
    ConnectionArgs, RegisteredSchema, RegistryClient, block_on, encoded, response_of, subject_and_version,
};
use crate::printable::eprint_line;

/// The most schemas that are remembered. Binary data that only looks framed can name any number of ids.
const MAX_CACHED_SCHEMAS: usize = 10_000;
/// The timeout for asking which schemas a topic names. It includes the timeouts of bootstrap servers that are down.
const TOPIC_TIMEOUT: Duration = Duration::from_secs(15);

/// A schema and its id.
#[derive(Debug)]
pub(super) struct CodecSchema {
    pub(super) id: i32,
    subject: String,
    pub(super) parsed: ParsedSchema,
}

/// A schema, and the way in which records use it.
#[derive(Clone, Debug)]
pub(super) struct ChosenSchema {
    pub(super) schema: Arc<CodecSchema>,
    /// A Protobuf message other than the first.
    pub(super) message: Option<String>,
    /// Whether the records have no schema id.
    pub(super) unframed: bool,
}

/// The schema that a topic names for its keys or its values.
#[derive(Debug)]
enum NamedSchema {
    None,
    Found(ChosenSchema),
    Unusable(String),
    /// The topic could not be described. The cluster may be Kafka, or the login may be known only to librdkafka.
    Unknown(String),
}

/// A key or a value as JSON.
#[derive(Debug)]
pub(super) struct DecodedPart {
    pub(super) schema_id: i32,
    /// The name of a Protobuf message.
    pub(super) message: Option<String>,
    pub(super) json: String,
    pub(super) times: Vec<TimeField>,
    /// Whether the topic names the schema, and the record has no schema id.
    pub(super) unframed: bool,
}

impl DecodedPart {
    fn new(schema_id: i32, body: DecodedBody, unframed: bool) -> anyhow::Result<Self> {
        Ok(Self {
            schema_id,
            message: body.message_name,
            json: body
                .json
                .map_err(|reason| anyhow!("it does not fit schema {schema_id}: {reason}"))?,
            times: body.times,
            unframed,
        })
    }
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
    /// By topic, for its keys and its values.
    topics: HashMap<String, [NamedSchema; 2]>,
}

impl SchemaCodec {
    pub(super) fn new(target: ConnectionArgs) -> Self {
        Self {
            target,
            connection: None,
            schemas: HashMap::new(),
            topics: HashMap::new(),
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
        Ok(Arc::new(CodecSchema {
            id: found.id,
            subject: found.subject.clone(),
            parsed,
        }))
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

    fn describe(&self, topic: &str) -> anyhow::Result<[Option<TopicSchema>; 2]> {
        let request = DescribeTopicsRequest {
            names: vec![topic.to_owned()],
        };
        let call = async { response_of(self.target.connect().await?.describe_topics(request).await) };
        let response = block_on(async { tokio::time::timeout(TOPIC_TIMEOUT, call).await })?;
        let found = response
            .context("the broker does not respond")??
            .topics
            .pop()
            .unwrap_or_default();
        // A producer may be about to create the topic.
        if let Some(error) = found
            .error
            .filter(|error| error.code != i32::from(ErrorCode::UnknownTopicOrPartition.code()))
        {
            bail!("{}", error.message);
        }
        Ok([found.key_schema, found.value_schema])
    }

    /// Fails only if the registry cannot be used.
    fn load(&mut self, named: Option<TopicSchema>) -> anyhow::Result<NamedSchema> {
        let Some(TopicSchema {
            subject,
            message_name,
        }) = named
        else {
            return Ok(NamedSchema::None);
        };
        match self
            .version(&subject, -1, false)
            .and_then(|found| self.parse(&found))
        {
            Ok(schema) => Ok(NamedSchema::Found(ChosenSchema {
                schema,
                message: message_name,
                unframed: true,
            })),
            Err(error)
                if error
                    .downcast_ref()
                    .is_some_and(|error: &RegistryError| !error.is_transient()) =>
            {
                Ok(NamedSchema::Unusable(format!(
                    "the topic names the subject {subject}: {error:#}"
                )))
            }
            Err(error) => Err(error),
        }
    }

    fn named_by_topic(&mut self, topic: &str, part: RecordPart) -> anyhow::Result<&NamedSchema> {
        if !self.topics.contains_key(topic) {
            // If a broker stops during the call, another gets one try.
            let named = match self.describe(topic).or_else(|_| self.describe(topic)) {
                Ok([key, value]) => [self.load(key)?, self.load(value)?],
                Err(error) => std::array::from_fn(|_| {
                    NamedSchema::Unknown(format!("cannot ask whether the topic names a schema: {error:#}"))
                }),
            };
            self.topics.insert(topic.to_owned(), named);
        }
        Ok(&self.topics[topic][usize::from(part == RecordPart::Value)])
    }

    /// The schema that an option chooses. If the topic names a subject, `latest` means that one, and its versions
    /// are written as the topic's consumers expect. An id is always written, because validation and tables need it.
    pub(super) fn choose(
        &mut self,
        name: &str,
        topic: &str,
        part: RecordPart,
    ) -> anyhow::Result<ChosenSchema> {
        let of_topic = match (self.named_by_topic(topic, part)?, name) {
            (NamedSchema::Found(chosen), "latest") => return Ok(chosen.clone()),
            (NamedSchema::Unusable(reason) | NamedSchema::Unknown(reason), "latest") => bail!("{reason}"),
            (NamedSchema::Found(chosen), _) => Some(chosen.clone()),
            _ => None,
        };
        let schema = self.named(name, topic, part)?;
        let subject = of_topic.as_ref().map(|chosen| &chosen.schema.subject);
        let has_subject = subject == Some(&schema.subject);
        let unframed = has_subject && name.parse::<i32>().is_err();
        if let Some(subject) = subject.filter(|_| !unframed) {
            eprint_line!(
                "ottla: warning: each {part} gets a schema id, although the topic names {subject} for records without one; for that, use --{part}-schema latest"
            );
        }
        let same_schema = of_topic.filter(|chosen| has_subject || chosen.schema.id == schema.id);
        Ok(ChosenSchema {
            schema,
            message: same_schema.and_then(|chosen| chosen.message),
            unframed,
        })
    }

    /// The schema that an option names: `latest`, an id, or `SUBJECT[@VERSION]`.
    fn named(&mut self, name: &str, topic: &str, part: RecordPart) -> anyhow::Result<Arc<CodecSchema>> {
        if let Ok(id) = name.parse() {
            return self.by_id(id, topic, part);
        }
        let own_subject = part.subject(topic);
        let (subject, version) = subject_and_version(if name == "latest" { &own_subject } else { name });
        ensure!(!subject.is_empty(), "the subject is empty");
        let found = self.version(subject, version, false)?;
        self.parse(&found)
    }

    /// Decodes a key or a value. The result is `None` if it has no schema, and an inner error if its schema is unknown or
    /// does not fit. The outer error means that the registry cannot be used.
    pub(super) fn decode(
        &mut self,
        topic: &str,
        part: RecordPart,
        payload: &[u8],
        headers: &[(&[u8], Option<&[u8]>)],
        is_lossless: bool,
    ) -> anyhow::Result<Option<anyhow::Result<DecodedPart>>> {
        let Some(framed) = FramedPayload::parse(part, payload, headers) else {
            return Ok(match self.named_by_topic(topic, part)? {
                NamedSchema::Found(ChosenSchema { schema, message, .. }) => {
                    let body = schema
                        .parsed
                        .decode_unframed(message.as_deref(), payload, is_lossless);
                    Some(DecodedPart::new(schema.id, body, true))
                }
                NamedSchema::None => None,
                // Nearly every Protobuf message has a tag or a length that is a control character. No tag is below 8.
                NamedSchema::Unknown(_)
                    if matches!(payload, [0..8 | b'{', ..]) || !payload.iter().any(u8::is_ascii_control) =>
                {
                    None
                }
                NamedSchema::Unusable(reason) | NamedSchema::Unknown(reason) => {
                    Some(Err(anyhow!("{reason}")))
                }
            });
        };
        // Small binary numbers start with zero bytes too.
        if matches!(framed.identifier, SchemaIdentifier::Id(..=0)) {
            return Ok(None);
        }
        let Some(schema) = self.find(framed.identifier, part.subject(topic))? else {
            return Ok(Some(Err(anyhow!(
                "the registry has no schema {} that you may read",
                framed.identifier
            ))));
        };
        let body = schema
            .parsed
            .decode_body(&framed.body, JsonStyle::Readable, is_lossless);
        Ok(Some(DecodedPart::new(schema.id, body, false)))
    }
}
