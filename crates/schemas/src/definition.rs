//! A schema as clients send it and as `_schemas` stores it.

use std::fmt;

use md5::{Digest, Md5};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use uuid::Uuid;

/// The language of a schema.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum SchemaType {
    /// Apache Avro.
    #[default]
    Avro,
    /// Protocol Buffers, with the syntax `proto2` or `proto3`.
    Protobuf,
    /// JSON Schema.
    Json,
}

impl SchemaType {
    #[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
    fn is_avro(&self) -> bool {
        *self == Self::Avro
    }
}

impl fmt::Display for SchemaType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Avro => "AVRO",
            Self::Protobuf => "PROTOBUF",
            Self::Json => "JSON",
        })
    }
}

/// A schema's reference to a version of another subject.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SchemaReference {
    /// An Avro type, a Protobuf import path or the URL in a `$ref`.
    pub name: String,
    /// The referenced subject.
    pub subject: String,
    /// The referenced version. In a request, -1 means the latest one.
    pub version: i32,
}

/// Everything that an id stands for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SchemaDefinition {
    /// The language.
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "SchemaType::is_avro"
    )]
    pub schema_type: SchemaType,
    /// The schemas that the text refers to.
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "Vec::is_empty"
    )]
    pub references: Vec<SchemaReference>,
    /// The tags and properties of a data contract.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metadata: Option<Value>,
    /// The rules of a data contract, which clients run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rule_set: Option<Value>,
    /// The text.
    pub schema: String,
}

/// Deserializes `null` as the default value.
pub(crate) fn or_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    deserializer: D,
) -> Result<T, D::Error> {
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}

impl SchemaDefinition {
    /// A schema without references, metadata or rules.
    pub fn new(schema_type: SchemaType, schema: impl Into<String>) -> Self {
        Self {
            schema_type,
            schema: schema.into(),
            ..Self::default()
        }
    }

    /// The identifier that is the same in every registry: an MD5 hash of the text, references, metadata and rules.
    pub(crate) fn guid(&self) -> Uuid {
        let mut hash = Md5::new();
        hash.update(&self.schema);
        for reference in &self.references {
            hash.update(&reference.name);
            hash.update(&reference.subject);
            hash.update(reference.version.to_be_bytes());
        }
        for part in [&self.metadata, &self.rule_set].into_iter().flatten() {
            hash.update(part.to_string());
        }
        Uuid::from_bytes(hash.finalize().into())
    }

    /// The value of a property in the metadata.
    pub(crate) fn property(&self, name: &str) -> Option<&str> {
        self.metadata.as_ref()?["properties"][name].as_str()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_guid_of_a_plain_schema_is_the_md5_of_its_text() {
        let guid = SchemaDefinition::new(SchemaType::Avro, "abc").guid();
        assert_eq!(guid.to_string(), "90015098-3cd2-4fb0-d696-3f7d28e17f72");
    }
}
