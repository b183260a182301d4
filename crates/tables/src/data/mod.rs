//! The path from Kafka records to Parquet files.
//!
//! A schema worker turns values into [rows](schemas::rows). This module finds the table's column for each of their fields,
//! adds or widens columns where needed, and writes the files. It does no I/O.

mod bounds;
mod builder;
mod checksum;
mod conversion;
mod evolution;
mod file;
mod leaf;
mod merge;
mod parquet_schema;
mod schema;
mod shred;

use bytes::Bytes;
use parquet::errors::ParquetError;
use schemas::SchemaSource;
use schemas::payload::SchemaIdentifier;

pub use builder::FileBuilder;
pub use merge::merge;
pub use schema::{TIMESTAMP_COLUMN, TableSchema};

/// A record of the topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SourceRecord {
    /// Its partition.
    pub partition: i32,
    /// Its offset.
    pub offset: i64,
    /// Its timestamp, if it has one.
    pub timestamp_ms: Option<i64>,
    /// Its key.
    pub key: Option<Bytes>,
    /// Its value, unless it is a tombstone.
    pub value: Option<Bytes>,
    /// The keys and values of its headers.
    pub headers: Vec<(Bytes, Option<Bytes>)>,
}

/// How values become columns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValueFormat {
    /// They stay bytes.
    Raw,
    /// Each names its schema, in a prefix or a header.
    SchemaId,
    /// They follow the subject's latest schema. A header that names another one takes precedence. So does a prefix, but only
    /// if the whole value does not fit the latest schema, because Avro data can look like a prefix.
    LatestSchema,
}

/// Finds the schemas of a topic's values.
pub trait SchemaLookup {
    /// The schema with this identifier, or else the subject's latest. An error is the text for `kafka_error`.
    fn source(&self, id: Option<SchemaIdentifier>) -> Result<SchemaSource, String>;
}

/// What a manifest says about one column of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ColumnStats {
    /// The field id.
    pub id: i32,
    /// The number of values, including nulls and NaNs.
    pub values: i64,
    /// The number of nulls.
    pub nulls: i64,
    /// The number of NaNs, for a float or a double.
    pub nans: Option<i64>,
    /// A value that is at most the smallest, in Iceberg's single-value encoding.
    pub lower: Option<Vec<u8>>,
    /// A value that is at least the largest.
    pub upper: Option<Vec<u8>>,
}

/// A finished Parquet file.
#[derive(Clone, Debug)]
pub struct DataFile {
    /// Its contents.
    pub bytes: Bytes,
    /// The [id of the table's schema](TableSchema::id) that it has.
    pub schema_id: i32,
    /// The number of rows.
    pub rows: i64,
    /// The first 100 primitive columns outside lists and maps.
    pub columns: Vec<ColumnStats>,
}

/// A failure that is not the fault of a record.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct DataError(pub String);

impl From<ParquetError> for DataError {
    fn from(error: ParquetError) -> Self {
        Self(error.to_string())
    }
}
