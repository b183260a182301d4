//! The API's media types, which name the format of keys and values.

use schemas::SchemaType;

use crate::error::{RestErrorCode, RestResult};

pub(crate) const JSON: &str = "application/json";
pub(crate) const V2: &str = "application/vnd.kafka.v2+json";
const V1: &str = "application/vnd.kafka.v1+json";

/// How a key or a value is embedded in the API's JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EmbeddedFormat {
    /// A string in Base64.
    Binary,
    Json,
    Schema(SchemaType),
}

impl EmbeddedFormat {
    pub(crate) fn by_name(name: &str) -> Option<Self> {
        let with_schema = [SchemaType::Avro, SchemaType::Protobuf, SchemaType::Json].map(Self::Schema);
        [Self::Binary, Self::Json]
            .into_iter()
            .chain(with_schema)
            .find(|format| format.name().eq_ignore_ascii_case(name))
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Binary => "binary",
            Self::Json => "json",
            Self::Schema(SchemaType::Avro) => "avro",
            Self::Schema(SchemaType::Protobuf) => "protobuf",
            Self::Schema(SchemaType::Json) => "jsonschema",
        }
    }

    pub(crate) fn schema_type(self) -> Option<SchemaType> {
        match self {
            Self::Schema(schema_type) => Some(schema_type),
            Self::Binary | Self::Json => None,
        }
    }

    pub(crate) fn media_type(self) -> String {
        format!("application/vnd.kafka.{}.v2+json", self.name())
    }

    /// The format of a request's body.
    pub(crate) fn of_content_type(content_type: &str) -> RestResult<Self> {
        let essence = essence(content_type);
        let format = match format_name(&essence) {
            Some("") => Some(Self::Binary),
            Some(name) => Self::by_name(name),
            None => ["", JSON, "application/octet-stream"]
                .contains(&essence.as_str())
                .then_some(Self::Binary),
        };
        format.ok_or_else(|| {
            RestErrorCode::UnsupportedMediaType.error(format!(
                "The Content-Type {content_type:?} is not supported. Send {JSON}, or application/vnd.kafka.FORMAT.v2+json \
                 with the format binary, json, avro, protobuf or jsonschema."
            ))
        })
    }

    /// Whether an `Accept` header allows records in this format.
    pub(crate) fn is_accepted(self, accept: &str) -> bool {
        accept.split(',').map(essence).any(|range| {
            allows_json(&range)
                || format_name(&range).is_some_and(|name| name.is_empty() || name == self.name())
        })
    }
}

/// A media type in lower case and without its parameters.
fn essence(media_type: &str) -> String {
    media_type
        .split(';')
        .next()
        .unwrap_or_default()
        .trim()
        .to_ascii_lowercase()
}

/// The format in `application/vnd.kafka[.FORMAT][.VERSION]+json`, which may be empty.
fn format_name(essence: &str) -> Option<&str> {
    let middle = essence
        .strip_prefix("application/vnd.kafka")?
        .strip_suffix("+json")?;
    Some(
        middle
            .trim_end_matches(".v1")
            .trim_end_matches(".v2")
            .trim_start_matches('.'),
    )
}

fn allows_json(range: &str) -> bool {
    ["", "*/*", "*/json", "application/*", JSON].contains(&range)
}

/// The media type of a v2 response without records.
pub(crate) fn negotiate(accept: &str) -> RestResult<&'static str> {
    let chosen = accept
        .split(',')
        .map(essence)
        .find_map(|range| match range.as_str() {
            JSON => Some(JSON),
            V1 => Some(V1),
            other => (allows_json(other) || format_name(other).is_some()).then_some(V2),
        });
    chosen.ok_or_else(|| {
        RestErrorCode::NotAcceptable.error(format!("The Accept header {accept:?} allows no JSON. Send {V2}."))
    })
}
