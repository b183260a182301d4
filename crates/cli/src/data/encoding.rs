//! Encodes the keys and values that `ottla produce` reads with schemas of the registry, or as integers.

use std::num::ParseIntError;
use std::sync::Arc;

use anyhow::{Context, anyhow};
use schemas::ParsedSchema;
use schemas::payload::RecordPart;

use super::lines::InputRecord;
use super::schema_codec::{ChosenSchema, SchemaCodec};

/// The options that choose schemas for all records.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct SchemaOptions {
    /// Read each value as JSON, and encode it with this schema: latest (of ottla.protobuf.value.schema, or else of
    /// the subject TOPIC-value), an id, or SUBJECT[@VERSION].
    #[arg(long, value_name = "SCHEMA")]
    value_schema: Option<String>,
    /// The message of a Protobuf value schema. Default: the first one.
    #[arg(long, value_name = "NAME", requires = "value_schema")]
    value_message: Option<String>,
    /// Like --value-schema, for keys.
    #[arg(long, value_name = "SCHEMA")]
    key_schema: Option<String>,
    /// The message of a Protobuf key schema. Default: the first one.
    #[arg(long, value_name = "NAME", requires = "key_schema")]
    key_message: Option<String>,
    /// Store each value as a binary integer, like Java's IntegerSerializer or LongSerializer.
    #[arg(long, value_enum, value_name = "TYPE", conflicts_with = "value_schema")]
    value_type: Option<IntegerType>,
    /// Like --value-type, for keys.
    #[arg(long, value_enum, value_name = "TYPE", conflicts_with = "key_schema")]
    key_type: Option<IntegerType>,
}

/// What a JSON input line says about the schema of its key or its value.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct InputSchemaFields {
    pub(super) schema_id: Option<i32>,
    pub(super) message: Option<String>,
    /// Whether to omit the schema id.
    pub(super) unframed: bool,
    /// The part as it was written, unless it is missing or in Base64.
    pub(super) json: Option<String>,
}

/// A binary integer, as Kafka's serializers write it and the console shows it.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum IntegerType {
    Int32,
    Int64,
}

impl IntegerType {
    fn encode(self, text: &str) -> Result<Vec<u8>, ParseIntError> {
        Ok(match self {
            Self::Int32 => text.parse::<i32>()?.to_be_bytes().into(),
            Self::Int64 => text.parse::<i64>()?.to_be_bytes().into(),
        })
    }
}

/// Encodes the records for one topic.
pub(super) struct InputRecordEncoder {
    codec: SchemaCodec,
    topic: String,
    /// For keys and for values.
    chosen: [Option<ChosenSchema>; 2],
    integers: [Option<IntegerType>; 2],
}

impl InputRecordEncoder {
    /// Fetches the schemas that the options name.
    pub(super) fn new(mut codec: SchemaCodec, topic: &str, options: &SchemaOptions) -> anyhow::Result<Self> {
        let mut choose = |part, name: Option<&str>, message: Option<&str>| {
            let schema = name.map(|name| {
                codec
                    .choose(name, topic, part)
                    .with_context(|| format!("--{part}-schema {name}"))
            });
            anyhow::Ok(schema.transpose()?.map(|chosen| ChosenSchema {
                message: message.map(str::to_owned).or(chosen.message),
                ..chosen
            }))
        };
        let chosen = [
            choose(
                RecordPart::Key,
                options.key_schema.as_deref(),
                options.key_message.as_deref(),
            )?,
            choose(
                RecordPart::Value,
                options.value_schema.as_deref(),
                options.value_message.as_deref(),
            )?,
        ];
        Ok(Self {
            codec,
            topic: topic.to_owned(),
            chosen,
            integers: [options.key_type, options.value_type],
        })
    }

    /// The schema and the Protobuf message that the options choose for a part.
    pub(super) fn schema(&self, part: RecordPart) -> Option<(&ParsedSchema, Option<&str>)> {
        let chosen = self.chosen[usize::from(part == RecordPart::Value)].as_ref()?;
        Some((&chosen.schema.parsed, chosen.message.as_deref()))
    }

    /// Whether every value must be JSON, which a blank line is not.
    pub(super) fn encodes_values(&self) -> bool {
        self.chosen[1].is_some() || self.integers[1].is_some()
    }

    /// Encodes the parts that have a schema. `fields` are those of a JSON line. An option overrides a line's schema id, which
    /// may come from another registry.
    pub(super) fn encode(
        &mut self,
        record: &mut InputRecord,
        fields: Option<[InputSchemaFields; 2]>,
    ) -> anyhow::Result<()> {
        let is_text = fields.is_none();
        let parts = [
            (RecordPart::Key, &mut record.key),
            (RecordPart::Value, &mut record.value),
        ];
        for (index, ((part, bytes), fields)) in parts.into_iter().zip(fields.unwrap_or_default()).enumerate()
        {
            if let Some(integer) = self.integers[index] {
                if let Some(bytes) = bytes.as_mut().filter(|_| is_text || fields.json.is_some()) {
                    let text = String::from_utf8_lossy(bytes).into_owned();
                    *bytes = integer
                        .encode(text.trim())
                        .with_context(|| format!("the {part} `{text:.40}` does not fit --{part}-type"))?;
                    record.headers.retain(|(name, _)| name != part.header());
                }
                continue;
            }
            let (schema, message, unframed) = match (&self.chosen[index], fields.schema_id) {
                (Some(chosen), _) => (
                    Arc::clone(&chosen.schema),
                    chosen.message.clone().or(fields.message),
                    chosen.unframed,
                ),
                (None, Some(id)) => (
                    self.codec.by_id(id, &self.topic, part)?,
                    fields.message,
                    fields.unframed,
                ),
                (None, None) => continue,
            };
            // Without a schema id, null is a tombstone or a missing key. Base64 is already encoded.
            let json = match bytes {
                Some(text) if is_text => Some(String::from_utf8(std::mem::take(text))?),
                None if fields.schema_id.is_none() => None,
                _ => fields.json,
            };
            let Some(json) = json else { continue };
            let encoded = if unframed {
                schema.parsed.encode_unframed(message.as_deref(), &json)
            } else {
                schema.parsed.encode(schema.id, message.as_deref(), &json)
            };
            *bytes = Some(
                encoded
                    .map_err(|reason| anyhow!("the {part} does not fit schema {}: {reason}", schema.id))?,
            );
            // A header that names another schema would take precedence.
            record.headers.retain(|(name, _)| name != part.header());
        }
        Ok(())
    }
}
