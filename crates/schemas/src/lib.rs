//! The schema registry's logic: Avro, Protobuf and JSON Schema, their compatibility rules, the records of `_schemas`,
//! Confluent's REST API, and the payloads that serializers write.
//!
//! **Owns** every decision of the registry. A [`Registry`] is the result of replaying `_schemas`. A request either reads
//! it, or [plans](rest::plan) the records that the leader of that topic then appends.
//!
//! **Never** does I/O. Imports and `$ref` resolve only to registered schemas and to built-in files. The size of any input
//! is bounded by [`limits`]. Work that can grow faster than its input is one of the [`tasks`], which the caller can run in
//! another process.

mod avro;
mod compatibility;
mod definition;
mod error;
mod field_type;
mod json;
mod json_schema;
pub mod limits;
mod parsed;
pub mod payload;
mod protobuf;
mod registry;
pub mod rest;
pub mod rows;
mod source;
mod streaming;
pub mod subject;
pub mod tasks;

pub use definition::{SchemaDefinition, SchemaReference, SchemaType};
pub use error::{RegistryError, RegistryErrorCode};
pub use field_type::{FieldKind, FieldType};
pub use human_units::stored_time::TimeField;
pub use json::minify;
pub use parsed::{JsonStyle, ParsedSchema};
pub use registry::{Registry, RegistryRecord, SchemaVersion, UnreadableRecordError};
pub use source::{SchemaOrigin, SchemaSource};
