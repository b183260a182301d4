//! Records become Parquet files, which are read back with the `parquet` crate's own assembly of rows.

mod days;
mod evolution;
mod keys;
mod limits;
mod notices;
mod properties;
mod types;
mod without_ids;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use parquet::file::metadata::RowGroupMetaData;
use parquet::file::reader::{FileReader, SerializedFileReader};
use parquet::record::Field;
use parquet::record::reader::RowIter;
use proptest::collection::{btree_map, vec};
use proptest::option;
use proptest::prelude::*;
use rand::{RngExt, SeedableRng};
use schemas::payload::{RecordPart, SchemaIdentifier};
use schemas::rows::Mapping;
use schemas::tasks::{InProcessRunner, SchemaTask, TaskRunner};
use schemas::{
    ParsedSchema, RegistryError, RegistryErrorCode, SchemaDefinition, SchemaOrigin, SchemaReference,
    SchemaSource, SchemaType,
};
use serde_json::{Value, json};
use tables::data::{
    ColumnStats, DataError, DataFile, FileBuilder, FileSplit, SchemaLookup, SourceRecord, TIMESTAMP_COLUMN,
    TableSchema, ValueFormat, merge,
};

/// Schemas with the ids 1, 2 and so on.
#[derive(Default)]
struct Schemas(Vec<SchemaDefinition>);

fn no_references<T>(_: &str, _: i32) -> Result<T, RegistryError> {
    Err(RegistryErrorCode::SchemaNotFound.error("there are no references"))
}

impl Schemas {
    fn avro(schemas: &[Value]) -> Self {
        Self(
            schemas
                .iter()
                .map(|schema| SchemaDefinition::new(SchemaType::Avro, schema.to_string()))
                .collect(),
        )
    }

    fn protobuf(texts: &[&str]) -> Self {
        let definition =
            |text| SchemaDefinition::new(SchemaType::Protobuf, format!("syntax = 'proto3'; {text}"));
        Self(texts.iter().map(definition).collect())
    }

    fn json(schema: Value) -> Self {
        Self(vec![SchemaDefinition::new(SchemaType::Json, schema.to_string())])
    }

    fn encode_message(&self, id: i32, message: Option<&str>, value: Value) -> Vec<u8> {
        let schema = ParsedSchema::parse(&self.0[id as usize - 1], ".", SchemaOrigin::Stored, no_references);
        let payload = schema
            .expect("the schema is valid")
            .encode(id, message, &value.to_string());
        payload.expect("the value fits")
    }

    fn encode(&self, id: i32, value: Value) -> Vec<u8> {
        self.encode_message(id, None, value)
    }

    fn convert_v2(&self, values: &[Vec<u8>]) -> Table {
        Table::write(
            TableSchema::new(Mapping::V2),
            &records(values),
            ValueFormat::SchemaId,
            self,
        )
    }

    fn convert(&self, values: &[Vec<u8>]) -> Table {
        Table::write(
            TableSchema::default(),
            &records(values),
            ValueFormat::SchemaId,
            self,
        )
    }
}

/// A GUID and the version of a reference have the number of the id.
impl SchemaLookup for Schemas {
    fn source(&self, _: RecordPart, id: Option<SchemaIdentifier>) -> Result<(i32, SchemaSource), String> {
        let id = match id {
            None => self.0.len() as i32,
            Some(SchemaIdentifier::Id(id)) => id,
            Some(SchemaIdentifier::Guid(guid)) => guid.as_u128() as i32,
        };
        let definition = self
            .0
            .get((id as usize).wrapping_sub(1))
            .ok_or("the registry has no such schema")?;
        let source = SchemaSource::collect(definition, ".", SchemaOrigin::Stored, |_, version| {
            Ok(Arc::new(self.0[version as usize - 1].clone()))
        });
        Ok((id, source.map_err(|error| error.message)?))
    }

    fn is_key_schema(&self, id: SchemaIdentifier) -> Result<bool, DataError> {
        Ok(self.source(RecordPart::Key, Some(id)).is_ok())
    }

    fn other_avro_ids(&self) -> Vec<i32> {
        let earlier = (1..self.0.len())
            .rev()
            .filter(|id| self.0[id - 1].schema_type == SchemaType::Avro);
        earlier.map(|id| id as i32).collect()
    }
}

fn framed(id: i32, body: &[u8]) -> Vec<u8> {
    [&[0][..], &id.to_be_bytes(), body].concat()
}

fn zigzag(number: i64) -> Vec<u8> {
    let mut bytes = Vec::new();
    prost::encoding::encode_varint(((number << 1) ^ (number >> 63)) as u64, &mut bytes);
    bytes
}

fn avro_bytes(bytes: &[u8]) -> Vec<u8> {
    [&zigzag(bytes.len() as i64), bytes].concat()
}

fn avro_record(name: &str, fields: &[(&str, Value)]) -> Value {
    let fields: Vec<_> = fields
        .iter()
        .map(|(name, kind)| json!({"name": name, "type": kind}))
        .collect();
    json!({"type": "record", "name": name, "fields": fields})
}

fn logical(kind: &str, name: &str) -> Value {
    json!({"type": kind, "logicalType": name})
}

fn decimal(precision: u32, scale: u32) -> Value {
    json!({"type": "bytes", "logicalType": "decimal", "precision": precision, "scale": scale})
}

fn array(items: Value) -> Value {
    json!({"type": "array", "items": items})
}

fn records(values: &[Vec<u8>]) -> Vec<SourceRecord> {
    let records = values.iter().zip(0..).map(|(value, offset)| SourceRecord {
        offset,
        value: Some(value.clone().into()),
        ..SourceRecord::default()
    });
    records.collect()
}

fn signed(big_endian: &[u8]) -> i128 {
    let sign = i128::from(big_endian[0] as i8 >> 7);
    big_endian
        .iter()
        .fold(sign, |number, &byte| number << 8 | i128::from(byte))
}

/// Bytes become Latin-1, a decimal the text of its unscaled value, and a time its number.
fn to_json(field: &Field) -> Value {
    match field {
        Field::Null => Value::Null,
        Field::Bool(value) => json!(value),
        Field::Int(number) | Field::Date(number) => json!(number),
        Field::Long(number) | Field::TimeMicros(number) | Field::TimestampMicros(number) => json!(number),
        Field::Float(number) => json!(number),
        Field::Double(number) => json!(number),
        Field::Decimal(number) => json!(signed(number.data()).to_string()),
        Field::Str(text) => json!(text),
        Field::Bytes(bytes) => json!(latin1(bytes.data())),
        Field::Group(row) => row
            .get_column_iter()
            .map(|(name, field)| (name.clone(), to_json(field)))
            .collect(),
        Field::ListInternal(list) => list.elements().iter().map(to_json).collect(),
        Field::MapInternal(map) => {
            let text = |key: Value| key.as_str().map_or_else(|| key.to_string(), str::to_owned);
            map.entries()
                .iter()
                .map(|(key, value)| (text(to_json(key)), to_json(value)))
                .collect()
        }
        other => panic!("no column has the type of {other:?}"),
    }
}

fn latin1(bytes: &[u8]) -> String {
    bytes.iter().copied().map(char::from).collect()
}

fn reader(file: &DataFile) -> SerializedFileReader<Bytes> {
    SerializedFileReader::new(file.bytes.clone()).expect("the file is Parquet")
}

fn read(file: &DataFile) -> Vec<Value> {
    let rows = RowIter::from_file_into(Box::new(reader(file)))
        .map(|row| to_json(&Field::Group(row.expect("the row is valid"))));
    let rows: Vec<_> = rows.collect();
    assert_eq!(rows.len() as i64, file.rows);
    rows
}

/// A short form of an Iceberg type.
fn describe(kind: &Value) -> String {
    match kind["type"].as_str() {
        Some("list") => format!("[{}]", describe(&kind["element"])),
        Some("map") => format!("<{}, {}>", describe(&kind["key"]), describe(&kind["value"])),
        Some(_) => format!("{{{}}}", describe_fields(kind, 0)),
        None => kind.as_str().expect("a primitive type is a string").to_owned(),
    }
}

fn describe_fields(parent: &Value, skipped: usize) -> String {
    let fields = parent["fields"].as_array().expect("a struct has fields");
    let fields = fields.iter().skip(skipped).map(|field| {
        format!(
            "{} {}",
            field["name"].as_str().expect("a field has a name"),
            describe(&field["type"])
        )
    });
    fields.collect::<Vec<_>>().join(", ")
}

struct Table {
    schema: TableSchema,
    files: Vec<DataFile>,
    /// Each as `COLUMN: REASON`.
    notices: Vec<String>,
}

impl Table {
    fn write(schema: TableSchema, records: &[SourceRecord], format: ValueFormat, schemas: &Schemas) -> Self {
        Self::write_with(schema, records, format, schemas, &InProcessRunner::default())
    }

    fn write_with(
        schema: TableSchema,
        records: &[SourceRecord],
        format: ValueFormat,
        schemas: &Schemas,
        runner: &dyn TaskRunner,
    ) -> Self {
        let mut builder = FileBuilder::new(schema);
        let mut files = builder
            .append(records, format, schemas, runner)
            .expect("nothing is transient");
        let notices = builder
            .notices()
            .iter()
            .map(|notice| format!("{}: {}", notice.column, notice.reason))
            .collect();
        let (schema, last) = builder.finish().expect("the file is finished");
        files.extend(last);
        assert_eq!(
            files.iter().map(|file| file.rows).sum::<i64>(),
            records.len() as i64
        );
        let restored =
            TableSchema::from_iceberg(&schema.to_iceberg(), schema.last_column_id(), &schema.origins());
        assert_eq!(restored.as_ref(), Ok(&schema));
        Self {
            schema,
            files,
            notices,
        }
    }

    /// The columns after the `kafka_*` columns.
    fn columns(&self) -> String {
        describe_fields(
            &self.schema.to_iceberg(),
            7 + usize::from(self.schema.mapping() == Mapping::V2),
        )
    }

    fn rows(&self) -> Vec<Value> {
        self.files.iter().flat_map(read).collect()
    }

    /// The rows without null columns, and without the `kafka_*` columns other than the value and the error.
    fn values(&self) -> Vec<Value> {
        let mut rows = self.rows();
        for row in rows.iter_mut().filter_map(Value::as_object_mut) {
            let skipped = ["kafka_partition", "kafka_offset", "kafka_headers"];
            row.retain(|name, value| !value.is_null() && !skipped.contains(&name.as_str()));
        }
        rows
    }

    /// Checks that the notices begin with these texts.
    #[track_caller]
    fn assert_notices(&self, expected: &[&str]) {
        let mut pairs = self.notices.iter().zip(expected);
        assert!(
            self.notices.len() == expected.len() && pairs.all(|(notice, start)| notice.starts_with(start)),
            "{:?}",
            self.notices
        );
    }

    /// Checks that each row is converted, or has an error with this text.
    #[track_caller]
    fn assert_errors(&self, expected: &[Option<&str>]) {
        let rows = self.rows();
        assert_eq!(rows.len(), expected.len());
        for (row, expected) in rows.iter().zip(expected) {
            match (row["kafka_error"].as_str(), expected) {
                (Some(error), Some(text)) if error.contains(text) => assert!(row["kafka_value"].is_string()),
                (None, None) => {}
                (error, _) => panic!(
                    "row {} has {error:?} instead of {expected:?}",
                    row["kafka_offset"]
                ),
            }
        }
    }
}

fn merged(files: &[DataFile]) -> DataFile {
    let inputs: Vec<_> = files.iter().map(|file| file.bytes.clone()).collect();
    merge(&inputs, files[0].schema_id).expect("the files are intact")
}

/// An Avro record of strings. `new<old` is a field with an alias.
fn avro_strings(name: &str, fields: &[&str]) -> Value {
    let fields = fields.iter().map(|field| {
        let names: Vec<_> = field.split('<').collect();
        json!({"name": names[0], "aliases": names[1..], "type": "string"})
    });
    json!({"type": "record", "name": name, "fields": fields.collect::<Value>()})
}

fn wide_record(prefix: &str, count: usize, kind: Value) -> Value {
    let fields: Vec<_> = (0..count)
        .map(|number| json!({"name": format!("{prefix}{number}"), "type": kind}))
        .collect();
    json!({"type": "record", "name": "Wide", "fields": fields})
}
