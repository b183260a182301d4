//! Encodes the keys and values that `ottla produce` reads with schemas of the registry.

use std::sync::Arc;

use anyhow::{Context, anyhow};
use schemas::payload::RecordPart;

use super::lines::InputRecord;
use super::schema_codec::{CodecSchema, SchemaCodec};

/// The options that choose schemas for all records.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct SchemaOptions {
    /// Read each value as JSON, and encode it with this schema: latest (of the subject TOPIC-value), an id, or
    /// SUBJECT[@VERSION].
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
}

/// What a JSON input line says about the schema of its key or its value.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct InputSchemaFields {
    pub(super) schema_id: Option<i32>,
    pub(super) message: Option<String>,
    /// The part as it was written, unless it is missing or in Base64.
    pub(super) json: Option<String>,
}

/// The schema and the Protobuf message that the options choose for a part.
type ChosenSchema = Option<(Arc<CodecSchema>, Option<String>)>;

/// Encodes the records for one topic.
pub(super) struct InputRecordEncoder {
    codec: SchemaCodec,
    topic: String,
    /// For keys and for values.
    chosen: [ChosenSchema; 2],
}

impl InputRecordEncoder {
    /// Fetches the schemas that the options name.
    pub(super) fn new(mut codec: SchemaCodec, topic: &str, options: &SchemaOptions) -> anyhow::Result<Self> {
        let mut choose = |part, name: Option<&str>, message: Option<&str>| {
            let schema = name.map(|name| {
                codec
                    .named(name, topic, part)
                    .with_context(|| format!("--{part}-schema {name}"))
            });
            anyhow::Ok(
                schema
                    .transpose()?
                    .map(|schema| (schema, message.map(str::to_owned))),
            )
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
        })
    }

    /// Whether every value must be JSON, which a blank line is not.
    pub(super) fn encodes_values(&self) -> bool {
        self.chosen[1].is_some()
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
        for (((part, bytes), fields), chosen) in parts
            .into_iter()
            .zip(fields.unwrap_or_default())
            .zip(&self.chosen)
        {
            let (schema, message) = match (chosen, fields.schema_id) {
                (Some((schema, message)), _) => (Arc::clone(schema), message.clone().or(fields.message)),
                (None, Some(id)) => (self.codec.by_id(id, &self.topic, part)?, fields.message),
                (None, None) => continue,
            };
            // Without a schema id, null is a tombstone or a missing key. Base64 is already encoded.
            let json = match bytes {
                Some(text) if is_text => Some(String::from_utf8_lossy(text).into_owned()),
                None if fields.schema_id.is_none() => None,
                _ => fields.json,
            };
            let Some(json) = json else { continue };
            let encoded = schema.parsed.encode(schema.id, message.as_deref(), &json);
            *bytes = Some(
                encoded
                    .map_err(|reason| anyhow!("the {part} does not fit schema {}: {reason}", schema.id))?,
            );
            // The id is now in the payload, and a header with another one would take precedence.
            record.headers.retain(|(name, _)| name != part.header());
        }
        Ok(())
    }
}
