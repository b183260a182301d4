//! Manifests, which list data files, and manifest lists, which list a snapshot's manifests.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::avro::{AvroReader, AvroWriter, read_file, write_file};
use crate::data::{ColumnStats, TIMESTAMP_COLUMN};

/// What the snapshot that wrote a manifest did with a file. The values are Iceberg's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryStatus {
    /// It kept the file.
    Existing = 0,
    /// It added the file.
    Added = 1,
    /// It removed the file.
    Deleted = 2,
}

/// The order of the counts in a manifest list.
const COUNTED: [EntryStatus; 3] = [EntryStatus::Added, EntryStatus::Existing, EntryStatus::Deleted];

/// A Parquet file.
#[derive(Clone, Debug, PartialEq)]
pub struct DataFileInfo {
    /// The file's URL.
    pub path: String,
    /// The number of rows.
    pub rows: i64,
    /// The file's size.
    pub bytes: i64,
    /// The counts and bounds of its columns, in the order of their ids.
    pub columns: Vec<ColumnStats>,
}

impl DataFileInfo {
    /// The largest `kafka_timestamp` in milliseconds, unless no row has one.
    pub(crate) fn newest_ms(&self) -> Option<i64> {
        let column = self.columns.iter().find(|column| column.id == TIMESTAMP_COLUMN)?;
        Some(i64::from_le_bytes(column.upper.as_deref()?.try_into().ok()?) / 1000)
    }
}

/// A data file in a manifest.
#[derive(Clone, Debug, PartialEq)]
pub struct ManifestEntry {
    /// Whether the file is still part of the table.
    pub status: EntryStatus,
    /// The snapshot that added the file, or removed it.
    pub snapshot_id: i64,
    /// The sequence number of the snapshot that added the file.
    pub sequence: i64,
    /// The file.
    pub file: DataFileInfo,
}

/// A manifest in a manifest list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ManifestFile {
    /// The manifest's URL.
    pub path: String,
    bytes: i64,
    sequence: i64,
    min_sequence: i64,
    snapshot_id: i64,
    files: [i64; 3],
    rows: [i64; 3],
}

impl ManifestFile {
    /// Describes a manifest that the snapshot with this id and sequence number has written.
    pub(crate) fn new(
        path: String,
        bytes: usize,
        (snapshot_id, sequence): (i64, i64),
        entries: &[ManifestEntry],
    ) -> Self {
        let with = |status| entries.iter().filter(move |entry| entry.status == status);
        let live = entries
            .iter()
            .filter(|entry| entry.status != EntryStatus::Deleted);
        Self {
            path,
            bytes: bytes as i64,
            sequence,
            min_sequence: live.map(|entry| entry.sequence).min().unwrap_or(sequence),
            snapshot_id,
            files: COUNTED.map(|status| with(status).count() as i64),
            rows: COUNTED.map(|status| with(status).map(|entry| entry.file.rows).sum()),
        }
    }

    /// Whether it names a file that is part of the table.
    pub(crate) fn has_files(&self) -> bool {
        self.files[0] > 0 || self.files[1] > 0
    }
}

/// An Avro record whose fields have Iceberg's ids.
fn record(name: &str, fields: &[(i32, &str, Value)]) -> Value {
    let field = |(id, name, kind): &(i32, &str, Value)| match kind {
        Value::Array(_) => json!({"field-id": id, "name": name, "type": kind, "default": null}),
        _ => json!({"field-id": id, "name": name, "type": kind}),
    };
    json!({"type": "record", "name": name, "fields": fields.iter().map(field).collect::<Vec<_>>()})
}

/// An optional map from column ids. Its value's field id follows its key's.
fn by_column(key: i32, value: &str) -> Value {
    let fields = [(key, "key", json!("int")), (key + 1, "value", json!(value))];
    let items = record(&format!("k{key}_v{}", key + 1), &fields);
    json!(["null", {"type": "array", "logicalType": "map", "items": items}])
}

fn entry_schema() -> Value {
    let file = [
        (134, "content", json!("int")),
        (100, "file_path", json!("string")),
        (101, "file_format", json!("string")),
        (102, "partition", record("r102", &[])),
        (103, "record_count", json!("long")),
        (104, "file_size_in_bytes", json!("long")),
        (109, "value_counts", by_column(119, "long")),
        (110, "null_value_counts", by_column(121, "long")),
        (137, "nan_value_counts", by_column(138, "long")),
        (125, "lower_bounds", by_column(126, "bytes")),
        (128, "upper_bounds", by_column(129, "bytes")),
    ];
    let entry = [
        (0, "status", json!("int")),
        (1, "snapshot_id", json!(["null", "long"])),
        (3, "sequence_number", json!(["null", "long"])),
        (4, "file_sequence_number", json!(["null", "long"])),
        (2, "data_file", record("r2", &file)),
    ];
    record("manifest_entry", &entry)
}

fn write_by_column<'a, T>(
    out: &mut AvroWriter,
    columns: &'a [ColumnStats],
    value: impl Fn(&'a ColumnStats) -> Option<T>,
    write: impl Fn(&mut AvroWriter, &T),
) {
    let pairs: Vec<_> = columns
        .iter()
        .filter_map(|column| Some((column.id, value(column)?)))
        .collect();
    out.present()
        .items(&pairs, |out, (id, value)| write(out.long((*id).into()), value));
}

/// Returns a manifest of a table whose current schema is `schema`.
pub(crate) fn write_manifest(schema: &Value, entries: &[ManifestEntry]) -> Vec<u8> {
    let texts = [&entry_schema(), schema, &schema["schema-id"]].map(Value::to_string);
    let header = [
        ("avro.schema", texts[0].as_str()),
        ("schema", &texts[1]),
        ("schema-id", &texts[2]),
        ("partition-spec", "[]"),
        ("partition-spec-id", "0"),
        ("format-version", "2"),
        ("content", "data"),
    ];
    write_file(&header, entries, |out, entry| {
        let (file, columns) = (&entry.file, &entry.file.columns);
        out.long(entry.status as i64).present().long(entry.snapshot_id);
        out.present().long(entry.sequence).present().long(entry.sequence);
        out.long(0)
            .bytes(&file.path)
            .bytes("PARQUET")
            .long(file.rows)
            .long(file.bytes);
        let count = |out: &mut AvroWriter, count: &i64| _ = out.long(*count);
        let bound = |out: &mut AvroWriter, bound: &&[u8]| _ = out.bytes(bound);
        write_by_column(out, columns, |column| Some(column.values), count);
        write_by_column(out, columns, |column| Some(column.nulls), count);
        write_by_column(out, columns, |column| column.nans, count);
        write_by_column(out, columns, |column| column.lower.as_deref(), bound);
        write_by_column(out, columns, |column| column.upper.as_deref(), bound);
    })
}

fn read_by_column<'a, T>(
    input: &mut AvroReader<'a>,
    read: impl Fn(&mut AvroReader<'a>) -> Option<T>,
) -> Option<BTreeMap<i32, T>> {
    let pairs = input
        .present()?
        .items(|input| Some((input.long()?.try_into().ok()?, read(input)?)))?;
    Some(pairs.into_iter().collect())
}

fn read_columns(input: &mut AvroReader<'_>) -> Option<Vec<ColumnStats>> {
    let values = read_by_column(input, AvroReader::long)?;
    let nulls = read_by_column(input, AvroReader::long)?;
    let nans = read_by_column(input, AvroReader::long)?;
    let lower = read_by_column(input, AvroReader::bytes)?;
    let upper = read_by_column(input, AvroReader::bytes)?;
    let columns = values.into_iter().map(|(id, values)| {
        Some(ColumnStats {
            id,
            values,
            nulls: *nulls.get(&id)?,
            nans: nans.get(&id).copied(),
            lower: lower.get(&id).map(|bound| bound.to_vec()),
            upper: upper.get(&id).map(|bound| bound.to_vec()),
        })
    });
    columns.collect()
}

/// Reads a manifest. Returns `None` if it is damaged.
pub fn read_manifest(bytes: &[u8]) -> Option<Vec<ManifestEntry>> {
    read_file(bytes, |input| {
        let status = input.long()?;
        let status = COUNTED.into_iter().find(|known| *known as i64 == status)?;
        let (snapshot_id, sequence) = (input.present()?.long()?, input.present()?.long()?);
        let (_file_sequence, _content) = (input.present()?.long()?, input.long()?);
        let (path, _format) = (input.string()?, input.bytes()?);
        let file = DataFileInfo {
            path,
            rows: input.long()?,
            bytes: input.long()?,
            columns: read_columns(input)?,
        };
        Some(ManifestEntry {
            status,
            snapshot_id,
            sequence,
            file,
        })
    })
}

pub(crate) fn write_manifest_list(manifests: &[ManifestFile]) -> Vec<u8> {
    let fields = [
        (500, "manifest_path", "string"),
        (501, "manifest_length", "long"),
        (502, "partition_spec_id", "int"),
        (517, "content", "int"),
        (515, "sequence_number", "long"),
        (516, "min_sequence_number", "long"),
        (503, "added_snapshot_id", "long"),
        (504, "added_files_count", "int"),
        (505, "existing_files_count", "int"),
        (506, "deleted_files_count", "int"),
        (512, "added_rows_count", "long"),
        (513, "existing_rows_count", "long"),
        (514, "deleted_rows_count", "long"),
    ];
    let schema = record(
        "manifest_file",
        &fields.map(|(id, name, kind)| (id, name, json!(kind))),
    )
    .to_string();
    let header = [("avro.schema", schema.as_str()), ("format-version", "2")];
    write_file(&header, manifests, |out, manifest| {
        out.bytes(&manifest.path).long(manifest.bytes).long(0).long(0);
        out.long(manifest.sequence)
            .long(manifest.min_sequence)
            .long(manifest.snapshot_id);
        for count in manifest.files.into_iter().chain(manifest.rows) {
            out.long(count);
        }
    })
}

/// Reads a manifest list. Returns `None` if it is damaged.
pub fn read_manifest_list(bytes: &[u8]) -> Option<Vec<ManifestFile>> {
    read_file(bytes, |input| {
        let (path, bytes) = (input.string()?, input.long()?);
        let (_partition_spec, _content) = (input.long()?, input.long()?);
        Some(ManifestFile {
            path,
            bytes,
            sequence: input.long()?,
            min_sequence: input.long()?,
            snapshot_id: input.long()?,
            files: [input.long()?, input.long()?, input.long()?],
            rows: [input.long()?, input.long()?, input.long()?],
        })
    })
}
