//! Manifests, which list data files, and manifest lists, which list a snapshot's manifests.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::avro::{AvroReader, AvroWriter, has_header, read_file, write_file};
use super::metadata::{DAY_FIELD, Layout, partition_fields};
use crate::data::{ColumnStats, TIMESTAMP_COLUMN};

pub(crate) const DAY_MS: i64 = 86_400_000;
/// Iceberg's id for the `file_path` of a position delete.
const FILE_PATH_COLUMN: i32 = 2_147_483_546;
/// In the header of a file that has all the fields that Iceberg's Java library writes. Those of Ottla 0.4.0 have fewer.
const ALL_FIELDS: (&str, &str) = ("ottla.fields", "all");

/// How a snapshot's manifests are written.
pub(crate) struct ManifestFormat {
    /// The table's current schema.
    pub(crate) schema: Value,
    pub(crate) layout: Layout,
}

impl ManifestFormat {
    /// The first and the last day of a manifest. It is partitioned only if each of its files has one day.
    fn days(&self, entries: &[ManifestEntry]) -> Option<[i32; 2]> {
        let days = entries.iter().map(|entry| entry.file.day());
        // `None` is the smallest value.
        (self.layout == Layout::Daily).then_some([days.clone().min()??, days.max()??])
    }
}

fn has_deletes(entries: &[ManifestEntry]) -> bool {
    entries.iter().any(|entry| entry.file.referenced_file().is_some())
}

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
    /// Describes a file of positions in `data_file`. Older readers match the two by these bounds.
    pub(crate) fn of_deletes(path: String, rows: i64, bytes: i64, data_file: &str) -> Self {
        let columns = vec![ColumnStats {
            id: FILE_PATH_COLUMN,
            bytes: None,
            values: rows,
            nulls: 0,
            nans: None,
            lower: Some(data_file.into()),
            upper: Some(data_file.into()),
        }];
        Self {
            path,
            rows,
            bytes,
            columns,
        }
    }

    /// For a delete file, the URL of the data file whose rows it deletes.
    pub fn referenced_file(&self) -> Option<&str> {
        str::from_utf8(self.column(FILE_PATH_COLUMN)?.lower.as_deref()?).ok()
    }

    fn column(&self, id: i32) -> Option<&ColumnStats> {
        self.columns.iter().find(|column| column.id == id)
    }

    /// The largest `kafka_timestamp` in milliseconds, unless no row has one.
    pub(crate) fn newest_ms(&self) -> Option<i64> {
        bound_ms(self.column(TIMESTAMP_COLUMN)?.upper.as_deref()?)
    }

    /// The day since 1970 of all its rows, if they have the same one.
    pub fn day(&self) -> Option<i32> {
        let column = self.column(TIMESTAMP_COLUMN)?;
        let day = bound_ms(column.lower.as_deref()?)?.div_euclid(DAY_MS);
        (column.nulls == 0 && day == self.newest_ms()?.div_euclid(DAY_MS)).then_some(day as i32)
    }
}

fn bound_ms(micros: &[u8]) -> Option<i64> {
    Some(i64::from_le_bytes(micros.try_into().ok()?) / 1000)
}

/// A file in a manifest.
#[derive(Clone, Debug, PartialEq)]
pub struct ManifestEntry {
    /// Whether the file is still part of the table.
    pub status: EntryStatus,
    /// The snapshot that added the file, or removed it.
    pub snapshot_id: i64,
    /// The data sequence number. A position delete file applies to data files whose number is not above its own.
    pub sequence: i64,
    /// The sequence number of the snapshot that added the file.
    pub file_sequence: i64,
    /// The file.
    pub file: DataFileInfo,
}

/// A manifest in a manifest list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ManifestFile {
    /// The manifest's URL.
    pub path: String,
    /// Whether it lists delete files instead of data files.
    pub has_deletes: bool,
    /// The first and the last day of its files, if it is partitioned.
    pub days: Option<[i32; 2]>,
    bytes: i64,
    /// The sequence number of the snapshot that wrote it.
    pub sequence: i64,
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
        format: &ManifestFormat,
        entries: &[ManifestEntry],
    ) -> Self {
        let with = |status| entries.iter().filter(move |entry| entry.status == status);
        let live = entries
            .iter()
            .filter(|entry| entry.status != EntryStatus::Deleted);
        Self {
            path,
            has_deletes: has_deletes(entries),
            days: format.days(entries),
            bytes: bytes as i64,
            sequence,
            min_sequence: live.map(|entry| entry.sequence).min().unwrap_or(sequence),
            snapshot_id,
            files: COUNTED.map(|status| with(status).count() as i64),
            rows: COUNTED.map(|status| with(status).map(|entry| entry.file.rows).sum()),
        }
    }

    /// The number of its files that are part of the table.
    pub(crate) fn live_files(&self) -> usize {
        (self.files[0] + self.files[1]) as usize
    }

    /// Whether it has entries of removed files.
    pub(crate) fn has_removed_files(&self) -> bool {
        self.files[2] > 0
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

fn optional_list(element_id: i32, items: Value) -> Value {
    json!(["null", {"type": "array", "element-id": element_id, "items": items}])
}

fn entry_schema(is_partitioned: bool) -> Value {
    let date = json!(["null", {"type": "int", "logicalType": "date"}]);
    let day = is_partitioned.then_some((DAY_FIELD.0, DAY_FIELD.1, date));
    let file = [
        (134, "content", json!("int")),
        (100, "file_path", json!("string")),
        (101, "file_format", json!("string")),
        (102, "partition", record("r102", day.as_slice())),
        (103, "record_count", json!("long")),
        (104, "file_size_in_bytes", json!("long")),
        (108, "column_sizes", by_column(117, "long")),
        (109, "value_counts", by_column(119, "long")),
        (110, "null_value_counts", by_column(121, "long")),
        (137, "nan_value_counts", by_column(138, "long")),
        (125, "lower_bounds", by_column(126, "bytes")),
        (128, "upper_bounds", by_column(129, "bytes")),
        (131, "key_metadata", json!(["null", "bytes"])),
        (132, "split_offsets", optional_list(133, json!("long"))),
        (135, "equality_ids", optional_list(136, json!("int"))),
        (140, "sort_order_id", json!(["null", "int"])),
        (143, "referenced_data_file", json!(["null", "string"])),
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

/// The ids of the longs and doubles in a struct and in its nested structs.
fn wide_columns(kind: &Value) -> BTreeSet<i64> {
    let fields = kind["fields"].as_array().into_iter().flatten();
    let ids = fields.flat_map(|field| match field["type"].as_str() {
        Some("long" | "double") => field["id"].as_i64().into_iter().collect(),
        _ => wide_columns(&field["type"]),
    });
    ids.collect()
}

/// Returns a manifest of either data files or delete files.
pub(crate) fn write_manifest(format: &ManifestFormat, entries: &[ManifestEntry]) -> Vec<u8> {
    let (schema, is_partitioned) = (&format.schema, format.days(entries).is_some());
    let avro = entry_schema(is_partitioned);
    let spec = partition_fields(is_partitioned.into());
    let texts = [&avro, schema, &schema["schema-id"], &spec].map(Value::to_string);
    let header = [
        ("avro.schema", texts[0].as_str()),
        ("schema", &texts[1]),
        ("schema-id", &texts[2]),
        ("partition-spec", &texts[3]),
        ("partition-spec-id", if is_partitioned { "1" } else { "0" }),
        ("format-version", "2"),
        ("content", if has_deletes(entries) { "deletes" } else { "data" }),
        ALL_FIELDS,
    ];
    // ClickHouse decodes a bound by the column's current type, so one from before a widening is left out.
    let wide = wide_columns(schema);
    let fits = |id: i32, bound: &[u8]| bound.len() == 8 || !wide.contains(&i64::from(id));
    write_file(&header, entries, |out, entry| {
        let (file, columns) = (&entry.file, &entry.file.columns);
        out.long(entry.status as i64).present().long(entry.snapshot_id);
        out.present()
            .long(entry.sequence)
            .present()
            .long(entry.file_sequence);
        out.long(file.referenced_file().is_some().into());
        out.bytes(&file.path).bytes("PARQUET");
        if let Some(day) = file.day().filter(|_| is_partitioned) {
            out.present().long(day.into());
        }
        out.long(file.rows).long(file.bytes);
        let count = |out: &mut AvroWriter, count: &i64| _ = out.long(*count);
        let bound = |out: &mut AvroWriter, bound: &&[u8]| _ = out.bytes(bound);
        write_by_column(out, columns, |column| column.bytes, count);
        write_by_column(out, columns, |column| Some(column.values), count);
        write_by_column(out, columns, |column| Some(column.nulls), count);
        write_by_column(out, columns, |column| column.nans, count);
        write_by_column(
            out,
            columns,
            |column| column.lower.as_deref().filter(|lower| fits(column.id, lower)),
            bound,
        );
        write_by_column(
            out,
            columns,
            |column| column.upper.as_deref().filter(|upper| fits(column.id, upper)),
            bound,
        );
        // The four fields from `key_metadata` on are null.
        out.long(0).long(0).long(0).long(0);
        out.optional(file.referenced_file());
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

fn read_columns(input: &mut AvroReader<'_>, has_sizes: bool) -> Option<Vec<ColumnStats>> {
    let sizes = if has_sizes {
        read_by_column(input, AvroReader::long)?
    } else {
        BTreeMap::new()
    };
    let values = read_by_column(input, AvroReader::long)?;
    let nulls = read_by_column(input, AvroReader::long)?;
    let nans = read_by_column(input, AvroReader::long)?;
    let lower = read_by_column(input, AvroReader::bytes)?;
    let upper = read_by_column(input, AvroReader::bytes)?;
    let columns = values.into_iter().map(|(id, values)| {
        Some(ColumnStats {
            id,
            bytes: sizes.get(&id).copied(),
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
    let has_all_fields = has_header(bytes, ALL_FIELDS);
    let is_partitioned = has_header(bytes, ("partition-spec-id", "1"));
    read_file(bytes, |input| {
        let status = input.long()?;
        let status = COUNTED.into_iter().find(|known| *known as i64 == status)?;
        let (snapshot_id, sequence) = (input.present()?.long()?, input.present()?.long()?);
        let (file_sequence, _content) = (input.present()?.long()?, input.long()?);
        let (path, _format) = (input.string()?, input.bytes()?);
        // The partition and the referenced file follow from the bounds.
        if is_partitioned {
            input.present()?.long()?;
        }
        let file = DataFileInfo {
            path,
            rows: input.long()?,
            bytes: input.long()?,
            columns: read_columns(input, has_all_fields)?,
        };
        if has_all_fields {
            let _nulls = [input.long()?, input.long()?, input.long()?, input.long()?];
            if input.long()? == 1 {
                input.bytes()?;
            }
        }
        Some(ManifestEntry {
            status,
            snapshot_id,
            sequence,
            file_sequence,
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
    let mut fields = Vec::from(fields.map(|(id, name, kind)| (id, name, json!(kind))));
    let summary = [
        (509, "contains_null", json!("boolean")),
        (518, "contains_nan", json!(["null", "boolean"])),
        (510, "lower_bound", json!(["null", "bytes"])),
        (511, "upper_bound", json!(["null", "bytes"])),
    ];
    fields.push((507, "partitions", optional_list(508, record("r508", &summary))));
    fields.push((519, "key_metadata", json!(["null", "bytes"])));
    let schema = record("manifest_file", &fields).to_string();
    let header = [
        ("avro.schema", schema.as_str()),
        ("format-version", "2"),
        ALL_FIELDS,
    ];
    write_file(&header, manifests, |out, manifest| {
        out.bytes(&manifest.path).long(manifest.bytes);
        out.long(manifest.days.is_some().into());
        out.long(manifest.has_deletes.into());
        out.long(manifest.sequence)
            .long(manifest.min_sequence)
            .long(manifest.snapshot_id);
        for count in manifest.files.into_iter().chain(manifest.rows) {
            out.long(count);
        }
        out.present().items(manifest.days.as_slice(), |out, days| {
            // `false` has the same encoding as 0.
            out.long(0).present().long(0);
            for day in days {
                out.present().bytes(day.to_le_bytes());
            }
        });
        out.long(0);
    })
}

/// Reads a manifest list. Returns `None` if it is damaged.
pub fn read_manifest_list(bytes: &[u8]) -> Option<Vec<ManifestFile>> {
    let has_all_fields = has_header(bytes, ALL_FIELDS);
    read_file(bytes, |input| {
        let (path, bytes) = (input.string()?, input.long()?);
        let (_partition_spec, content) = (input.long()?, input.long()?);
        let mut manifest = ManifestFile {
            path,
            has_deletes: content == 1,
            days: None,
            bytes,
            sequence: input.long()?,
            min_sequence: input.long()?,
            snapshot_id: input.long()?,
            files: [input.long()?, input.long()?, input.long()?],
            rows: [input.long()?, input.long()?, input.long()?],
        };
        if has_all_fields {
            let summaries = input.present()?.items(|input| {
                let (_has_null, _has_nan) = (input.long()?, input.present()?.long()?);
                let mut day = || Some(i32::from_le_bytes(input.present()?.bytes()?.try_into().ok()?));
                Some([day()?, day()?])
            });
            manifest.days = summaries?.pop();
            let _key_metadata = input.long()?;
        }
        Some(manifest)
    })
}
