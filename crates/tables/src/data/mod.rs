//! The path from Kafka records to Parquet files.
//!
//! A schema worker turns values into [rows](schemas::rows). This module finds the table's column for each of their fields,
//! adds or widens columns where needed, and writes the files. It does no I/O.

mod bounds;
mod builder;
mod concatenate;
mod conversion;
mod evolution;
mod file;
mod leaf;
mod merge;
mod notices;
mod open_files;
mod parquet_schema;
mod positions;
mod readings;
mod schema;
mod shred;

use bytes::Bytes;
use parquet::errors::ParquetError;
use schemas::SchemaSource;
use schemas::payload::{FramedPayload, RecordPart, SchemaIdentifier};

pub use builder::FileBuilder;
pub use concatenate::concatenate;
pub use merge::{merge, merge_without};
pub use notices::ColumnNotice;
pub(crate) use notices::OLD_TYPE;
pub use open_files::FileSplit;
pub(crate) use positions::{map_keys, map_offsets, read_deletes, write_deletes};
pub use schema::{TIMESTAMP_COLUMN, TableSchema};

/// The most headers of a row. A header can take two bytes in a batch, and takes fifty times that in memory.
pub const MAX_HEADERS: usize = 10_000;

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
    /// Whether `headers` is empty because it has more than [`MAX_HEADERS`].
    pub has_too_many_headers: bool,
}

impl SourceRecord {
    /// The schema that the key seems to name. See [`SchemaLookup::is_key_schema`].
    pub fn key_schema(&self) -> Option<SchemaIdentifier> {
        Some(self.framed(RecordPart::Key, self.key.as_deref()?)?.identifier)
    }

    fn framed<'a>(&self, part: RecordPart, bytes: &'a [u8]) -> Option<FramedPayload<'a>> {
        let header = self
            .headers
            .iter()
            .rfind(|(key, _)| key[..] == *part.header().as_bytes());
        let header = header.map(|(key, value)| (&key[..], value.as_deref()));
        FramedPayload::parse(part, bytes, header.as_slice())
    }
}

/// How values become columns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValueFormat {
    /// They stay bytes.
    Raw,
    /// Each names its schema, in a prefix or a header.
    SchemaId,
    /// They follow the subject's latest schema, or else another of its Avro versions, or else the schema in their prefix.
    /// A value gets no columns if two of those read it differently. A header that names a schema takes precedence.
    LatestSchema,
    /// They are JSON. Kafka Connect's envelope gives typed columns, and anything else the text column `value`.
    Json,
}

/// Finds the schemas of a topic's keys and values.
pub trait SchemaLookup {
    /// The id and the texts of the schema with this identifier, or else of the subject's latest. An error is the text for
    /// `kafka_error`.
    fn source(&self, part: RecordPart, id: Option<SchemaIdentifier>) -> Result<(i32, SchemaSource), String>;

    /// Whether the registry has this schema for the topic's keys. A binary number often looks like a key with a schema id.
    /// It fails while the registry is unavailable.
    fn is_key_schema(&self, id: SchemaIdentifier) -> Result<bool, DataError>;

    /// The ids of the subject's Avro versions besides its latest, newest first and including the soft-deleted ones. Unlike the
    /// other formats, Avro can be read only with the version that wrote it.
    fn other_avro_ids(&self) -> Vec<i32>;
}

/// What a manifest says about one column of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ColumnStats {
    /// The field id.
    pub id: i32,
    /// Its compressed size. The manifests of Ottla 0.4.0 lack it.
    pub bytes: Option<i64>,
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
