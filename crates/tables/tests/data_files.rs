//! Records become Parquet files, which are read back with the `parquet` crate's own assembly of rows.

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
use schemas::payload::SchemaIdentifier;
use schemas::tasks::{InProcessRunner, SchemaTask, TaskRunner};
use schemas::{
    ParsedSchema, RegistryError, RegistryErrorCode, SchemaDefinition, SchemaOrigin, SchemaReference,
    SchemaSource, SchemaType,
};
use serde_json::{Value, json};
use tables::data::{
    ColumnStats, DataFile, FileBuilder, SchemaLookup, SourceRecord, TIMESTAMP_COLUMN, TableSchema,
    ValueFormat, merge,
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
    fn source(&self, id: Option<SchemaIdentifier>) -> Result<(i32, SchemaSource), String> {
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
        let (schema, last) = builder.finish().expect("the file is finished");
        files.extend(last);
        assert_eq!(
            files.iter().map(|file| file.rows).sum::<i64>(),
            records.len() as i64
        );
        let restored =
            TableSchema::from_iceberg(&schema.to_iceberg(), schema.last_column_id(), &schema.origins());
        assert_eq!(restored.as_ref(), Ok(&schema));
        Self { schema, files }
    }

    /// The columns after the `kafka_*` columns.
    fn columns(&self) -> String {
        describe_fields(&self.schema.to_iceberg(), 7)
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

#[test]
fn every_row_has_the_kafka_columns() {
    let full = SourceRecord {
        partition: 3,
        offset: 7,
        timestamp_ms: Some(1500),
        key: Some("k".into()),
        value: Some(Bytes::new()),
        headers: vec![
            ("a".into(), Some("1".into())),
            (Bytes::from_static(b"b\xFF"), None),
        ],
        has_too_many_headers: false,
    };
    let records = [full, SourceRecord::default()];
    let table = Table::write(
        TableSchema::default(),
        &records,
        ValueFormat::Raw,
        &Schemas::default(),
    );
    assert_eq!(table.schema, TableSchema::default());
    assert_eq!(
        describe(&table.schema.to_iceberg()),
        "{kafka_partition int, kafka_offset long, kafka_timestamp timestamptz, kafka_key binary, \
         kafka_headers [{key string, value binary}], kafka_value binary, kafka_error string}"
    );
    assert_eq!(
        table.rows(),
        [
            json!({"kafka_partition": 3, "kafka_offset": 7, "kafka_timestamp": 1_500_000, "kafka_key": "k",
                "kafka_headers": [{"key": "a", "value": "1"}, {"key": "b\u{FFFD}", "value": null}],
                "kafka_value": "", "kafka_error": null}),
            json!({"kafka_partition": 0, "kafka_offset": 0, "kafka_timestamp": null, "kafka_key": null,
                "kafka_headers": [], "kafka_value": null, "kafka_error": null}),
        ]
    );
    let bound = Some(1_500_000_i64.to_le_bytes().to_vec());
    let timestamps = ColumnStats {
        id: TIMESTAMP_COLUMN,
        values: 2,
        nulls: 1,
        nans: None,
        lower: bound.clone(),
        upper: bound,
    };
    assert_eq!(table.files[0].columns[2], timestamps);
    assert!(FileBuilder::new(table.schema).finish().unwrap().1.is_none());
}

#[test]
fn a_record_that_cannot_be_converted_keeps_its_bytes() {
    let schemas = Schemas::avro(&[avro_record("R", &[("a", json!("int"))]), json!("no such type")]);
    let values = [
        framed(1, &[2]),
        b"text".to_vec(),
        framed(9, &[2]),
        framed(1, &[]),
        framed(1, &[2, 2]),
        framed(2, &[]),
    ];
    let mut records = records(&values);
    records.push(SourceRecord::default());
    records.push(SourceRecord {
        timestamp_ms: Some(i64::MAX),
        ..records[0].clone()
    });
    let table = Table::write(TableSchema::default(), &records, ValueFormat::SchemaId, &schemas);
    table.assert_errors(&[
        None,
        Some("names no schema"),
        Some("no such schema"),
        Some("with schema 1: a: the data ends"),
        Some("1 bytes follow"),
        Some("Invalid schema"),
        None,
        Some("timestamp 9223372036854775807 is out of range"),
    ]);
    let rows = table.values();
    assert_eq!(
        [&rows[0], &rows[1]["kafka_value"], &rows[6]],
        [&json!({"a": 1}), &json!("text"), &json!({})]
    );
    let mut builder = FileBuilder::new(table.schema);
    builder
        .append(
            &records[..3],
            ValueFormat::SchemaId,
            &schemas,
            &InProcessRunner::default(),
        )
        .unwrap();
    assert_eq!(builder.error_rows(), (2, Some("the registry has no such schema")));
}

#[test]
fn avro_types_become_columns() {
    let uuid = json!({"type": "fixed", "name": "Id", "size": 16, "logicalType": "uuid"});
    let fields = [
        ("flag", json!("boolean"), json!(true), "boolean", json!(true)),
        ("ratio", json!("float"), json!(0.5), "float", json!(0.5)),
        (
            "color",
            json!({"type": "enum", "name": "C", "symbols": ["R", "G"]}),
            json!("G"),
            "string",
            json!("G"),
        ),
        (
            "hash",
            json!({"type": "fixed", "name": "H", "size": 2}),
            json!("ab"),
            "binary",
            json!("ab"),
        ),
        (
            "id",
            uuid,
            json!("0123456789abcdef"),
            "string",
            json!("30313233-3435-3637-3839-616263646566"),
        ),
        (
            "d9",
            decimal(9, 2),
            json!("-1.25"),
            "decimal(9, 2)",
            json!("-125"),
        ),
        (
            "d18",
            decimal(18, 0),
            json!("-999999999999999999"),
            "decimal(18, 0)",
            json!("-999999999999999999"),
        ),
        (
            "d38",
            decimal(38, 0),
            json!("9".repeat(38)),
            "decimal(38, 0)",
            json!("9".repeat(38)),
        ),
        ("d50", decimal(50, 1), json!("-2.5"), "string", json!("-2.5")),
        ("day", logical("int", "date"), json!(-1), "date", json!(-1)),
        (
            "noon",
            logical("int", "time-millis"),
            json!(5),
            "time",
            json!(5000),
        ),
        (
            "at",
            logical("long", "timestamp-nanos"),
            json!(-1),
            "timestamptz",
            json!(-1),
        ),
        (
            "local",
            logical("long", "local-timestamp-millis"),
            json!(2),
            "timestamp",
            json!(2000),
        ),
        ("invalid", logical("long", "date"), json!(2), "long", json!(2)),
        (
            "maybe",
            json!(["string", "null"]),
            json!("x"),
            "string",
            json!("x"),
        ),
        (
            "either",
            json!(["null", "int", "C"]),
            json!({"C": "R"}),
            "{int int, C string}",
            json!({"int": null, "C": "R"}),
        ),
        (
            "counts",
            json!({"type": "map", "values": "long"}),
            json!({"a": 1}),
            "<string, long>",
            json!({"a": 1}),
        ),
        ("empty", avro_record("E", &[]), json!({}), "string", json!("{}")),
        (
            "nothing",
            array(json!("null")),
            json!([null]),
            "[string]",
            json!([null]),
        ),
        (
            "chain",
            avro_record("N", &[("next", json!(["null", "N"]))]),
            json!({"next": {"next": null}}),
            "string",
            json!(r#"{"next":{"next":null}}"#),
        ),
        (
            "debezium",
            json!({"type": "long", "connect.name": "io.debezium.time.MicroTimestamp"}),
            json!(7),
            "timestamp",
            json!(7),
        ),
    ];
    let schemas = Schemas::avro(&[avro_record("R", &fields.clone().map(|field| (field.0, field.1)))]);
    let table = schemas
        .convert(&[schemas.encode(1, fields.iter().map(|field| (field.0, field.2.clone())).collect())]);
    assert_eq!(
        table.columns(),
        fields
            .clone()
            .map(|field| format!("{} {}", field.0, field.3))
            .join(", ")
    );
    assert_eq!(
        table.values(),
        [fields
            .into_iter()
            .map(|field| (field.0, field.4))
            .collect::<Value>()]
    );
    assert_eq!(read(&merged(&table.files)), table.rows());
}

#[test]
fn a_root_that_is_no_record_becomes_the_column_value() {
    let optional = json!(["null", avro_record("R", &[("a", json!("int"))])]);
    let schemas = Schemas::avro(&[json!("string"), json!("bytes"), avro_record("E", &[]), optional]);
    let table = schemas.convert(&[
        framed(3, &[]),
        framed(1, b"\x02x"),
        framed(2, b"raw"),
        framed(4, &[2, 2]),
        framed(4, &[0]),
    ]);
    assert_eq!(table.columns(), "value string, value_2 binary, a int");
    assert_eq!(
        table.values(),
        [
            json!({}),
            json!({"value": "x"}),
            json!({"value_2": "raw"}),
            json!({"a": 1}),
            json!({})
        ]
    );
}

#[test]
fn a_value_outside_its_column_is_null_and_keeps_its_bytes() {
    let cases = [
        (logical("long", "timestamp-millis"), zigzag(i64::MAX)),
        (logical("int", "time-millis"), zigzag(86_400_000)),
        (decimal(2, 0), avro_bytes(&[100])),
        (decimal(38, 0), avro_bytes(&[1; 17])),
        (
            json!({"type": "map", "values": "null"}),
            b"\x04\x02a\x02a\x00".to_vec(),
        ),
    ];
    for (kind, body) in cases {
        let value = framed(1, &[body, zigzag(1)].concat());
        let expected = json!({"kafka_value": latin1(&value), "next": 1});
        let schemas = Schemas::avro(&[avro_record("R", &[("odd", kind), ("next", json!("int"))])]);
        assert_eq!(schemas.convert(&[value]).values(), [expected]);
    }
}

#[test]
fn a_malformed_or_huge_value_is_an_error() {
    let cases = [
        (json!("int"), zigzag(1 << 31), "out of range"),
        (json!("string"), avro_bytes(&[0xFF]), "not UTF-8"),
        (array(json!("null")), zigzag(1_000_000_000), "its row exceeds"),
        (json!("bytes"), vec![0; 5 << 20], "the limit is 4194304"),
    ];
    for (schema, body, reason) in cases {
        let table = Schemas::avro(&[schema]).convert(&[framed(1, &body)]);
        table.assert_errors(&[Some(reason)]);
        assert_eq!(table.schema, TableSchema::default());
    }
}

#[test]
fn protobuf_types_become_columns() {
    let schemas = Schemas::protobuf(&[
        "import 'google/protobuf/timestamp.proto'; import 'google/protobuf/wrappers.proto'; \
        import 'google/protobuf/struct.proto'; import 'google/protobuf/any.proto'; \
        message M { uint32 small = 1; uint64 big = 2; optional string note = 3; E e = 4; google.protobuf.Timestamp at = 5; \
        google.protobuf.Int32Value boxed = 6; oneof pick { bool yes = 7; Empty none = 8; } map<int32, double> m = 9; \
        repeated M more = 10; google.protobuf.Struct doc = 11; google.protobuf.Any any = 12; } \
        message Empty {} enum E { A = 0; B = 1; }",
    ]);
    let full = json!({"small": u32::MAX, "big": u64::MAX, "note": "", "e": 7, "at": "1969-12-31T23:59:59.999999999Z",
        "boxed": 0, "none": {}, "m": {"-1": 0.5}, "doc": {"a": true}});
    let unknown_field = framed(1, &[0, 0xF8, 0x01, 1]);
    let nested_unknown_field = framed(1, &[0, 0x52, 3, 0xF8, 0x01, 1]);
    let foreign_any = framed(1, b"\x00\x62\x08\x0a\x03x/Y\x12\x01\x01");
    let table = schemas.convert(&[
        schemas.encode(1, full),
        framed(1, &[0]),
        unknown_field,
        nested_unknown_field,
        foreign_any,
    ]);
    assert_eq!(
        table.columns(),
        "small long, big decimal(20, 0), note string, e string, at timestamptz, boxed int, yes boolean, none string, \
         m <int, double>, more [string], doc string, any string"
    );
    table.assert_errors(&[None; 5]);
    let rows = table.values();
    assert_eq!(
        rows[0],
        json!({"small": u32::MAX, "big": u64::MAX.to_string(), "note": "", "e": "7", "at": -1, "boxed": 0, "none": "{}",
            "m": {"-1": 0.5}, "more": [], "doc": r#"{"a":true}"#})
    );
    assert_eq!(
        rows[1],
        json!({"small": 0, "big": "0", "e": "A", "m": {}, "more": []})
    );
    assert!(
        rows[2..4]
            .iter()
            .all(|row| row["kafka_value"].is_string() && row["small"] == 0)
    );
    assert_eq!(rows[4]["any"], r#"{"@type":"x/Y","value":"AQ=="}"#);
}

#[test]
fn json_types_become_columns() {
    let schemas = Schemas::json(json!({
        "allOf": [{"$ref": "#/definitions/base"}],
        "definitions": {"base": {"type": "object", "properties": {"id": {"type": "integer"}}}},
        "properties": {
            "at": {"type": "string", "format": "date-time"},
            "day": {"type": "string", "format": "date"},
            "free": {"type": ["string", "integer"]},
            "kind": {"enum": ["a", "b"]},
            "labels": {"type": "object", "additionalProperties": {"type": "boolean"}},
            "parent": {"$ref": "#"},
            "price": {"oneOf": [{"type": "null"}, {"type": "number"}]},
            "tags": {"type": ["array", "null"], "items": {"$ref": "#/definitions/base"}},
        },
    }));
    let texts = [
        r#" {"id": 1.0e2, "at": "1970-01-01t01:00:01.5+01:00", "day": "1969-12-31", "free": 123456789012345678901234567890,
            "kind": "a", "labels": {"x": true}, "parent": {"id": 2}, "price": 0.1, "tags": [{"id": 3}, null]}"#,
        r#"{"tags": [{"undeclared": 1}]}"#,
        r#"{"id": 1, "id": 2}"#,
        r#"{"price": 9007199254740993}"#,
        r#"{"id": 9223372036854775808}"#,
        r#"{"at": ""}"#,
        r#"{"day": "1970-02-30"}"#,
        r#"{"price": 1e999}"#,
        r#"{"at": "1970-01-01T00:00:01"}"#,
        r#"{"at": "1970-01-01T00:01Z"}"#,
        r#"{"id": 1.5}"#,
        r#"{"id": "1"}"#,
        r#"{"at": 1}"#,
        "[",
    ];
    let table = schemas.convert(&texts.map(|text| framed(1, text.as_bytes())));
    assert_eq!(
        table.columns(),
        "at timestamptz, day date, free string, id long, kind string, labels <string, boolean>, parent string, price double, \
         tags [{id long}]"
    );
    let integer = Some("is not an integer");
    let errors = [integer, integer, Some("is not a string"), Some("not JSON")];
    table.assert_errors(&[&[None; 10][..], &errors].concat());
    let rows = table.values();
    assert_eq!(
        rows[0],
        json!({"id": 100, "at": 1_500_000, "day": -1, "free": "123456789012345678901234567890", "kind": "a",
            "labels": {"x": true}, "parent": r#"{"id":2}"#, "price": 0.1, "tags": [{"id": 3}, null]})
    );
    assert!(rows[1..8].iter().all(|row| row["kafka_value"].is_string()));
    assert!(rows[4..8].iter().all(|row| row.as_object().unwrap().len() == 1));
    assert_eq!(rows[8..10], [json!({"at": 1_000_000}), json!({"at": 60_000_000})]);
}

#[test]
fn json_references_lead_to_other_subjects() {
    let mut schemas = Schemas::json(json!({"properties": {"city": {"type": "string"}}}));
    let root = json!({"allOf": [{"$ref": "address.json"}], "properties": {"home": {"$ref": "address.json"}}});
    schemas.0.extend(Schemas::json(root).0);
    schemas.0[1].references.push(SchemaReference {
        name: "address.json".into(),
        subject: "address".into(),
        version: 1,
    });
    let value = json!({"city": "Oslo", "home": {"city": "Bergen"}});
    assert_eq!(
        schemas
            .convert(&[framed(2, value.to_string().as_bytes())])
            .values(),
        [value]
    );
}

#[test]
fn json_unions_become_one_column() {
    let any_of =
        |names: &[&str]| json!({"anyOf": names.iter().map(|name| json!({"type": name})).collect::<Value>()});
    let schemas = Schemas::json(json!({
        "properties": {"id": {"type": "integer"}},
        "oneOf": [
            {"properties": {"kind": {"const": "a"}, "id": {"minimum": 1}, "size": {"type": "integer"},
                "total": any_of(&["number", "string", "null"]), "tags": array(json!({"type": "string"}))}},
            {"properties": {"kind": {"const": "b"}, "size": {"type": "number"}, "rest": any_of(&["string", "array"]),
                "tags": array(json!({"type": "string"}))}},
        ],
    }));
    let texts = [
        r#"{"kind": "a", "id": 1, "size": 1, "total": "12.50"}"#,
        r#"{"total": 1.50, "rest": "x"}"#,
        r#"{"total": []}"#,
    ];
    let table = schemas.convert(&texts.map(|text| framed(1, text.as_bytes())));
    assert_eq!(
        table.columns(),
        "id long, kind string, rest string, size double, tags [string], total string"
    );
    table.assert_errors(&[None, None, Some("is not a string")]);
    assert_eq!(
        table.values()[..2],
        [
            json!({"kind": "a", "id": 1, "size": 1.0, "total": "12.50"}),
            json!({"total": "1.50", "rest": "\"x\""})
        ]
    );
}

#[test]
fn connect_types_in_json_become_columns() {
    let connect = |name| format!("org.apache.kafka.connect.data.{name}");
    let amount =
        |parameters| json!({"type": "number", "title": connect("Decimal"), "connect.parameters": parameters});
    let schemas = Schemas::json(json!({"properties": {
        "amount": amount(json!({"scale": "2"})),
        "at": {"type": "integer", "title": connect("Timestamp")},
        "day": {"oneOf": [{"type": "null"}, {"type": "integer", "title": connect("Date")}]},
        "huge": amount(json!({"scale": "2", "connect.decimal.precision": "50"})),
        "noon": {"type": "integer", "title": "io.debezium.time.NanoTime"},
    }}));
    let texts = [
        r#"{"amount": -1234567890123456.7, "at": 2, "day": 20454, "huge": 1.25, "noon": 5000}"#,
        r#"{"amount": "BOI=", "huge": "BOI="}"#,
    ];
    let table = schemas.convert(&texts.map(|text| framed(1, text.as_bytes())));
    assert_eq!(
        table.columns(),
        "amount decimal(38, 2), at timestamptz, day date, huge string, noon time"
    );
    assert_eq!(
        table.values(),
        [
            json!({"amount": "-123456789012345670", "at": 2000, "day": 20454, "huge": "1.25", "noon": 5}),
            json!({"amount": "1250", "huge": "12.50"}),
        ]
    );
}

#[test]
fn protobuf_decimals_dates_and_times_become_columns() {
    let schemas = Schemas::protobuf(&[
        "import 'confluent/type/decimal.proto'; import 'confluent/meta.proto'; import 'google/type/date.proto'; \
        import 'google/type/timeofday.proto'; import 'google/protobuf/struct.proto'; import 'google/protobuf/any.proto'; \
        message M { confluent.type.Decimal price = 1 [(confluent.field_meta) = \
        {params: [{key: 'precision', value: '10'}, {key: 'scale', value: '2'}]}]; confluent.type.Decimal free = 2; \
        google.type.Date day = 3; google.type.TimeOfDay at = 4; google.protobuf.Struct doc = 5; M next = 6; \
        google.protobuf.Any any = 7; }",
    ]);
    let number = |scale| json!({"value": "BOI=", "scale": scale});
    let valid = json!({"price": number(1), "free": number(2), "day": {"year": 1970, "month": 1, "day": 3},
        "at": {"minutes": 1, "nanos": 1000}});
    let odd = [
        schemas.encode(
            1,
            json!({"price": number(4), "day": {"month": 1, "day": 3}, "at": {"hours": 24}}),
        ),
        framed(
            1,
            &[
                &b"\x00\x2a\x10\x0a\x0e\x0a\x01k\x12\x09\x11"[..],
                &f64::NAN.to_le_bytes(),
            ]
            .concat(),
        ),
        framed(1, b"\x00\x32\x0a\x3a\x08\x0a\x03x/Y\x12\x01\x01"),
    ];
    let table = schemas.convert(&[schemas.encode(1, valid)]);
    assert_eq!(
        table.columns(),
        "price decimal(10, 2), free string, day date, at time, doc string, next string, any string"
    );
    assert_eq!(
        table.values(),
        [json!({"price": "12500", "free": "12.50", "day": 2, "at": 60_000_001})]
    );
    assert_eq!(
        schemas.convert(&odd).values(),
        odd.map(|value| json!({"kafka_value": latin1(&value)}))
    );
}

/// An Avro record of strings. `new<old` is a field with an alias.
fn avro_strings(name: &str, fields: &[&str]) -> Value {
    let fields = fields.iter().map(|field| {
        let names: Vec<_> = field.split('<').collect();
        json!({"name": names[0], "aliases": names[1..], "type": "string"})
    });
    json!({"type": "record", "name": name, "fields": fields.collect::<Value>()})
}

#[test]
fn a_column_of_several_types_is_not_renamed() {
    let avro = Schemas::avro(&[
        avro_strings("Order", &["id"]),
        avro_strings("Customer", &["id"]),
        avro_strings("shop.Order", &["order_id<id"]),
    ]);
    let protobuf = Schemas::protobuf(&[
        "message Order { string id = 1; }",
        "message Customer { string id = 1; }",
        "message Order { string order_id = 1; }",
    ]);
    for schemas in [avro, protobuf] {
        let rows = [
            json!({"id": "old"}),
            json!({"id": "customer"}),
            json!({"order_id": "new"}),
        ];
        let convert =
            |ids: [i32; 5]| schemas.convert(&ids.map(|id| schemas.encode(id, rows[id as usize - 1].clone())));
        assert_eq!(
            convert([1, 2, 3, 2, 1]).values()[2..],
            [2, 1, 0].map(|index| rows[index].clone())
        );
        assert_eq!(
            convert([1, 3, 2, 3, 1]).values()[2..],
            [rows[1].clone(), rows[2].clone(), json!({"order_id": "old"})]
        );
    }
}

#[test]
fn a_name_that_is_used_again_gets_its_own_column() {
    let schemas = Schemas::avro(&[
        avro_strings("R", &["name"]),
        avro_strings("R", &["full_name<name"]),
        avro_strings("R", &["full_name", "name"]),
        avro_strings("Renamed", &["name"]),
        avro_strings("R", &["name"]),
    ]);
    let values =
        [1, 2, 3, 5, 4, 1].map(|id| framed(id, &avro_bytes(b"x").repeat(if id == 3 { 2 } else { 1 })));
    let table = schemas.convert(&values);
    assert_eq!(table.columns(), "full_name string, name string");
    assert_eq!(
        table.values()[3..],
        [
            json!({"name": "x"}),
            json!({"name": "x"}),
            json!({"full_name": "x"})
        ]
    );
}

#[test]
fn the_highest_schema_id_names_a_column() {
    let avro = Schemas::avro(&["name", "title<name", "name<title"].map(|field| avro_strings("R", &[field])));
    let protobuf = Schemas::protobuf(&[
        "message M { string name = 1; }",
        "message M { string title = 1; }",
        "message M { string name = 1; }",
    ]);
    for schemas in [avro, protobuf] {
        for (ids, expected) in [
            ([1, 2, 3], "name string"),
            ([1, 3, 2], "name string"),
            ([2, 1, 2], "title string"),
        ] {
            let all = ids.map(|id: u128| {
                // The zero is an empty Avro string, and Protobuf's index of the first message.
                let (guid, value) = ([&[1][..], &id.to_be_bytes()].concat(), vec![0]);
                SourceRecord {
                    value: Some(value.into()),
                    headers: vec![("__value_schema_id".into(), Some(guid.into()))],
                    ..SourceRecord::default()
                }
            });
            let table = Table::write(TableSchema::default(), &all, ValueFormat::SchemaId, &schemas);
            table.assert_errors(&[None; 3]);
            assert_eq!(table.columns(), expected, "{ids:?}");
        }
    }
}

#[test]
fn a_record_with_too_many_headers_keeps_its_key_and_value() {
    let record = SourceRecord {
        key: Some("k".into()),
        value: Some("v".into()),
        has_too_many_headers: true,
        ..SourceRecord::default()
    };
    let table = Table::write(
        TableSchema::default(),
        &[record],
        ValueFormat::Raw,
        &Schemas::default(),
    );
    assert_eq!(
        table.values(),
        [
            json!({"kafka_key": "k", "kafka_value": "v", "kafka_error": "the record has more than 10000 headers"})
        ]
    );
    assert!(table.rows()[0]["kafka_headers"].is_null());
}

#[test]
fn appended_fields_need_no_comparison_and_32_versions_are_tried() {
    struct CountingRunner(InProcessRunner, Cell<usize>);
    impl TaskRunner for CountingRunner {
        fn run(
            &self,
            source: &SchemaSource,
            task: &SchemaTask,
            data: &[u8],
        ) -> Result<Vec<u8>, RegistryError> {
            self.1.set(self.1.get() + data.len());
            self.0.run(source, task, data)
        }
    }
    let versions: Vec<_> = (1..=33)
        .map(|count| wide_record("a", count, json!("int")))
        .collect();
    let table = without_ids(&versions, &[32, 33, 2, 1, 32].map(|count| vec![2; count]));
    table.assert_errors(&[None, None, None, Some("latest schema"), None]);
    assert_eq!(table.values()[2], json!({"a0": 1, "a1": 1}));

    let (runner, schemas) = (
        CountingRunner(InProcessRunner::default(), Cell::new(0)),
        Schemas::avro(&versions),
    );
    let all = records(&[vec![2; 33], vec![4; 33]]);
    Table::write_with(
        TableSchema::default(),
        &all,
        ValueFormat::LatestSchema,
        &schemas,
        &runner,
    )
    .assert_errors(&[None, None]);
    assert_eq!(runner.1.get(), 2 * 33);
}

fn without_ids(versions: &[Value], values: &[Vec<u8>]) -> Table {
    Table::write(
        TableSchema::default(),
        &records(values),
        ValueFormat::LatestSchema,
        &Schemas::avro(versions),
    )
}

fn one_field(kind: Value) -> Value {
    avro_record("R", &[("a", kind)])
}

fn avro_enum(symbols: &[&str]) -> Value {
    json!({"type": "enum", "name": "E", "symbols": symbols})
}

#[test]
fn a_value_that_versions_read_differently_keeps_its_bytes() {
    let ints = |record, names: &[&str]| {
        avro_record(
            record,
            &names.iter().map(|name| (*name, json!("int"))).collect::<Vec<_>>(),
        )
    };
    let swapped_union = avro_record("R", &[("a", json!(["int", "null"])), ("b", json!("int"))]);
    for (old, new, value) in [
        (ints("R", &["a", "b"]), ints("R", &["b", "a"]), vec![2, 4]),
        (ints("R", &["a", "b"]), ints("R", &["b", "c"]), vec![2, 2]),
        (
            one_field(ints("N", &["x"])),
            one_field(ints("N", &["y"])),
            vec![2],
        ),
        (
            one_field(avro_enum(&["X", "Y"])),
            one_field(avro_enum(&["Y", "X"])),
            vec![0],
        ),
        (one_field(json!(["null", "int"])), swapped_union, vec![2, 6]),
        (
            one_field(decimal(5, 1)),
            one_field(decimal(5, 2)),
            avro_bytes(&[7]),
        ),
        (
            one_field(array(json!("int"))),
            one_field(array(json!("boolean"))),
            vec![2, 1, 0],
        ),
        (
            one_field(logical("long", "timestamp-millis")),
            one_field(logical("long", "timestamp-micros")),
            vec![2],
        ),
    ] {
        let table = without_ids(&[old, new], &[value]);
        table.assert_errors(&[Some("the schemas 2 and 1, which read it differently")]);
        assert_eq!(table.columns(), "");
    }

    // The latest version does not fit, and two earlier ones disagree.
    without_ids(
        &[ints("R", &["a"]), ints("R", &["b"]), ints("R", &["b", "c"])],
        &[vec![2]],
    )
    .assert_errors(&[Some("the schemas 2 and 1")]);
    // The prefix and the body of the first version are also a value of the second.
    without_ids(
        &[1, 6].map(|count| wide_record("a", count, json!("int"))),
        &[framed(1, &[2]), vec![0; 6]],
    )
    .assert_errors(&[Some("the schemas 2 and 1"), None]);
    without_ids(&[json!("undefined"), ints("R", &["a"])], &[vec![2]])
        .assert_errors(&[Some("may have schema 1")]);
}

#[test]
fn a_long_history_and_the_schemas_of_other_subjects_do_not_stop_the_conversion() {
    let symbols: Vec<_> = (0..40).map(|number| format!("S{number}")).collect();
    let symbols: Vec<_> = symbols.iter().map(String::as_str).collect();
    let versions: Vec<_> = (1..=40)
        .map(|count| one_field(avro_enum(&symbols[..count])))
        .collect();
    assert_eq!(without_ids(&versions, &[vec![0]]).values(), [json!({"a": "S0"})]);

    // The value is also an empty message with the prefix of schema 1.
    let mut schemas = Schemas::protobuf(&["message M { int32 a = 1; }"]);
    let own = Schemas::avro(&[wide_record("a", 6, json!("int"))]);
    schemas.0.extend(own.0);
    let all = records(&[framed(1, &[0])]);
    let table = Table::write(TableSchema::default(), &all, ValueFormat::LatestSchema, &schemas);
    table.assert_errors(&[None]);
    assert_eq!(table.values()[0]["a4"], json!(-1));
}

#[test]
fn a_value_is_converted_if_all_versions_that_it_fits_agree() {
    let optional = |name| avro_record("R", &[("a", json!("int")), (name, json!(["null", "int"]))]);
    let map = |values| json!({"type": "map", "values": array(values)});
    let removed = avro_record("R", &[("gone", json!("int")), ("a", json!("int"))]);
    for (old, new, value, expected) in [
        (
            one_field(json!("int")),
            one_field(json!("long")),
            vec![3],
            json!({"a": -2}),
        ),
        (
            avro_strings("R", &["a"]),
            avro_strings("R", &["b<a"]),
            avro_bytes(b"x"),
            json!({"b": "x"}),
        ),
        (
            one_field(avro_enum(&["X"])),
            one_field(avro_enum(&["X", "Y"])),
            vec![0],
            json!({"a": "X"}),
        ),
        (
            one_field(decimal(5, 1)),
            one_field(decimal(7, 1)),
            avro_bytes(&[7]),
            json!({"a": "7"}),
        ),
        (optional("b"), optional("c"), vec![2, 0], json!({"a": 1})),
        (
            removed,
            one_field(json!("int")),
            vec![2, 4],
            json!({"gone": 1, "a": 2}),
        ),
        (
            one_field(map(json!("int"))),
            one_field(map(json!("long"))),
            vec![2, 2, b'k', 4, 2, 4, 0, 0],
            json!({"a": {"k": [1, 2]}}),
        ),
    ] {
        assert_eq!(without_ids(&[old, new], &[value]).values(), [expected]);
    }
}

#[test]
fn names_that_collide_get_a_suffix() {
    let names = ["KAFKA_KEY", "_deleted", "a", "A", "a.b", "a_b", ""];
    let schemas = Schemas::avro(&[avro_record("R", &names.map(|name| (name, json!("int"))))]);
    let table = schemas.convert(&[framed(1, &[2, 4, 6, 8, 10, 12, 14])]);
    assert_eq!(
        table.values(),
        [json!({"KAFKA_KEY_2": 1, "_deleted_2": 2, "a": 3, "A_2": 4, "a_b": 5, "a_b_2": 6, "_": 7})]
    );
}

#[test]
fn avro_columns_are_widened_renamed_and_added() {
    let inner = |fields: &[(&str, Value)]| array(avro_record("I", fields));
    let old = [
        ("n", json!("int")),
        ("f", json!("float")),
        ("d", decimal(4, 1)),
        ("t", json!("int")),
        ("l", inner(&[("x", json!("int"))])),
    ];
    let new = [
        ("count", json!("long")),
        ("f", json!("double")),
        ("d", decimal(30, 1)),
        ("t", json!("string")),
        ("l", inner(&[("y", json!("int"))])),
    ];
    let mut new = avro_record("R", &new);
    new["fields"][0]["aliases"] = json!(["n"]);
    let schemas = Schemas::avro(&[avro_record("R", &old), new]);
    let old = schemas.encode(
        1,
        json!({"n": -1, "f": 0.5, "d": "-1.5", "t": 1, "l": [{"x": 1}]}),
    );
    let new = schemas.encode(
        2,
        json!({"count": 1_i64 << 40, "f": 0.1, "d": "2.5", "t": "a", "l": [{"y": 2}]}),
    );
    let table = schemas.convert(&[old.clone(), new.clone(), old.clone(), new.clone()]);
    assert_eq!(
        table.columns(),
        "count long, f double, d decimal(30, 1), t int, l [{x int, y int}], t_2 string"
    );
    assert_eq!(table.schema.to_iceberg()["fields"][7]["id"], 11);
    assert_eq!(
        table
            .files
            .iter()
            .map(|file| (file.schema_id, file.rows))
            .collect::<Vec<_>>(),
        [(1, 1), (2, 3)]
    );
    assert_eq!(
        table.values()[2..],
        [
            json!({"count": -1, "f": 0.5, "d": "-15", "t": 1, "l": [{"x": 1, "y": null}]}),
            json!({"count": 1_i64 << 40, "f": 0.1, "d": "25", "t_2": "a", "l": [{"x": null, "y": 2}]}),
        ]
    );
    let reversed = schemas.convert(&[new, old]);
    assert_eq!(
        reversed.columns(),
        "count long, f double, d decimal(30, 1), t string, l [{y int, x int}], t_2 int"
    );
}

#[test]
fn protobuf_fields_are_matched_by_number_within_a_message() {
    let schemas = Schemas::protobuf(&[
        "message M { string a = 1; string b = 2; string c = 3; }",
        "message M { string b = 1; string a = 2; string c = 4; } message Other { string z = 1; string a = 7; }",
    ]);
    let old = schemas.encode(1, json!({"a": "1", "b": "2", "c": "3"}));
    let new = schemas.encode(2, json!({"b": "1", "a": "2", "c": "4"}));
    let table = schemas.convert(&[old.clone(), new.clone(), old.clone()]);
    assert_eq!(table.columns(), "b string, a string, c string, c_2 string");
    assert_eq!(
        table.values()[1..],
        [
            json!({"b": "1", "a": "2", "c_2": "4"}),
            json!({"b": "1", "a": "2", "c": "3"})
        ]
    );
    assert_eq!(
        schemas.convert(&[new.clone(), old.clone()]).columns(),
        table.columns()
    );
    let other = schemas.encode_message(2, Some("Other"), json!({"z": "z", "a": "a"}));
    assert_eq!(
        schemas.convert(&[old, new, other]).values()[2],
        json!({"z": "z", "a": "a"})
    );
}

#[test]
fn values_without_an_id_follow_the_latest_schema() {
    let schemas = Schemas::avro(&[
        avro_record("R", &[("old", json!("int"))]),
        avro_strings("R", &["new"]),
    ]);
    let mut all = records(&[
        avro_bytes(b"x"),
        framed(1, &[2]),
        vec![4],
        vec![2, 2, 2],
        framed(9, &[2]),
    ]);
    all[2].headers = vec![("__value_schema_id".into(), Some(framed(1, &[]).into()))];
    let table = Table::write(TableSchema::default(), &all, ValueFormat::LatestSchema, &schemas);
    table.assert_errors(&[None, None, None, Some("latest schema"), Some("latest schema")]);
    assert_eq!(
        table.values()[..3],
        [json!({"new": "x"}), json!({"old": 1}), json!({"old": 2})]
    );

    let schemas = Schemas::protobuf(&["message M { int32 a = 1; }"]);
    let all = records(&[vec![8, 1], framed(1, &[0, 8, 2]), vec![]]);
    let table = Table::write(TableSchema::default(), &all, ValueFormat::LatestSchema, &schemas);
    assert_eq!(
        table.values(),
        [json!({"a": 1}), json!({"a": 2}), json!({"a": 0})]
    );
}

fn wide_record(prefix: &str, count: usize, kind: Value) -> Value {
    let fields: Vec<_> = (0..count)
        .map(|number| json!({"name": format!("{prefix}{number}"), "type": kind}))
        .collect();
    json!({"type": "record", "name": "Wide", "fields": fields})
}

#[test]
fn too_many_fields_leave_the_table_unchanged() {
    let wide =
        [("a", 999), ("b", 2), ("c", 1001)].map(|(prefix, count)| wide_record(prefix, count, json!("null")));
    let table = Schemas::avro(&wide).convert(&[1, 2, 3].map(|id| framed(id, &[])));
    table.assert_errors(&[
        None,
        Some("the table would have more than 1000 columns"),
        Some("needs more than 1000 columns"),
    ]);
    assert_eq!((table.schema.id(), table.files[0].columns.len()), (1, 100));
}

#[test]
fn the_deep_types_of_a_schema_beyond_a_limit_become_json() {
    let fields = [
        ("before", json!(["null", wide_record("c", 500, json!("int"))])),
        ("after", json!(["null", "Wide"])),
        ("either", json!(["null", "int", "string"])),
        ("list", array(json!("int"))),
    ];
    let body = [vec![0, 2], vec![0; 500], vec![0, 2, 2, 0]].concat();
    let table = Schemas::avro(&[avro_record("Envelope", &fields)]).convert(&[framed(1, &body)]);
    assert_eq!(
        table.columns(),
        "before string, after string, either string, list string"
    );
    let mut row = table.values().remove(0);
    let after = row.as_object_mut().unwrap().remove("after").unwrap();
    assert!(after.as_str().unwrap().starts_with(r#"{"c0":0,"c1":0,"#));
    assert_eq!(row, json!({"list": "[1]"}));

    let nested = (0..33).fold(json!("int"), |inner, _| array(inner));
    let table = Schemas::avro(&[nested]).convert(&[framed(1, &[0])]);
    assert_eq!(
        table.columns(),
        format!("value {}string{}", "[".repeat(32), "]".repeat(32))
    );

    let fields: Vec<_> = (1..=600)
        .map(|number| format!("optional bool c{number} = {number};"))
        .collect();
    let text = format!(
        "message M {{ repeated W list = 1; map<int32, W> by_id = 2; W a = 3; W b = 4; }} message W {{ {} }}",
        fields.concat()
    );
    let schemas = Schemas::protobuf(&[&text]);
    let table = schemas.convert(&[schemas.encode(1, json!({"list": [{"c1": true}]}))]);
    assert_eq!(
        table.values(),
        [json!({"list": r#"[{"c1":true}]"#, "by_id": "{}"})]
    );
}

#[test]
fn types_that_refer_to_each_other_become_json() {
    let fields: Vec<_> = (1..=6)
        .map(|number| format!("T{number} t{number} = {number};"))
        .collect();
    let messages: Vec<_> = (1..=6)
        .map(|number| format!("message T{number} {{ {} Plain plain = 7; }}", fields.concat()))
        .collect();
    let schemas = Schemas::protobuf(&[&format!("{} message Plain {{ int32 a = 1; }}", messages.concat())]);
    assert_eq!(
        schemas.convert(&[framed(1, &[0])]).columns(),
        "t1 string, t2 string, t3 string, t4 string, t5 string, t6 string, plain {a int}"
    );
}

#[test]
fn nulls_in_a_list_of_wide_records_are_limited() {
    let schemas = Schemas::avro(&[array(json!(["null", wide_record("a", 200, json!("int"))]))]);
    let nulls = |count: usize| framed(1, &[zigzag(count as i64), vec![0; count + 1]].concat());
    let table = schemas.convert(&[nulls(1), nulls(1000), nulls(2)]);
    table.assert_errors(&[None, Some("values and nulls"), None]);
    assert_eq!(table.values()[2], json!({"value": [null, null]}));
}

/// Fails the tasks whose data contains `poison`, and measures the others.
#[derive(Default)]
struct LimitedRunner {
    inner: InProcessRunner,
    is_transient: bool,
    failures: Cell<usize>,
    largest_result: Cell<usize>,
}

impl TaskRunner for LimitedRunner {
    fn run(&self, source: &SchemaSource, task: &SchemaTask, data: &[u8]) -> Result<Vec<u8>, RegistryError> {
        if data.windows(6).any(|window| window == b"poison") {
            self.failures.set(self.failures.get() + 1);
            let code = if self.is_transient {
                RegistryErrorCode::StoreFailure
            } else {
                RegistryErrorCode::InvalidSchema
            };
            return Err(code.error("Too expensive"));
        }
        let result = self.inner.run(source, task, data)?;
        self.largest_result
            .set(self.largest_result.get().max(result.len()));
        Ok(result)
    }
}

#[test]
fn expensive_records_are_isolated_at_a_bounded_cost() {
    let schemas = Schemas::avro(&[json!("bytes")]);
    let all = records(
        &(0..20)
            .flat_map(|_| [framed(1, b"ok"), framed(1, b"poison pill")])
            .collect::<Vec<_>>(),
    );
    let runner = LimitedRunner::default();
    let table = Table::write_with(
        TableSchema::default(),
        &all,
        ValueFormat::SchemaId,
        &schemas,
        &runner,
    );
    let reason = |number| Some(if number < 8 { "Too expensive" } else { "skipped" });
    table.assert_errors(
        &(0..20)
            .flat_map(|number| [None, reason(number)])
            .collect::<Vec<_>>(),
    );
    assert_eq!(runner.failures.get(), 9);

    let unavailable = LimitedRunner {
        is_transient: true,
        ..runner
    };
    assert!(
        FileBuilder::new(table.schema)
            .append(&all, ValueFormat::SchemaId, &schemas, &unavailable)
            .is_err()
    );
}

#[test]
fn tiny_values_with_large_rows_take_bounded_memory() {
    let schemas = Schemas::avro(&[json!({"type": "enum", "name": "E", "symbols": ["A".repeat(30_000)]})]);
    let (all, runner) = (records(&vec![framed(1, &[0]); 700]), LimitedRunner::default());
    let table = Table::write_with(
        TableSchema::default(),
        &all,
        ValueFormat::SchemaId,
        &schemas,
        &runner,
    );
    assert!(runner.largest_result.get() <= 8 << 20);
    let file = merged(&[table.files[0].clone(), table.files[0].clone()]);
    assert!(file.bytes.len() < 42_000);
    let rows: Vec<_> = reader(&file)
        .metadata()
        .row_groups()
        .iter()
        .map(RowGroupMetaData::num_rows)
        .collect();
    assert!(rows.iter().all(|rows| rows * 30_000 < 17 << 20), "{rows:?}");
    assert_eq!((rows.iter().sum::<i64>(), file.columns[6].nulls), (1400, 0));
}

#[test]
fn a_file_ends_at_about_32_mib() {
    // A block that repeats beyond zstd's window does not compress.
    let mut block = vec![0; 3 << 20];
    rand::rngs::StdRng::seed_from_u64(1).fill(&mut block[..]);
    let table = Table::write(
        TableSchema::default(),
        &records(&vec![block; 12]),
        ValueFormat::Raw,
        &Schemas::default(),
    );
    assert_eq!(table.files.len(), 2);
    assert!((28 << 20..36 << 20).contains(&table.files[0].bytes.len()));
}

#[test]
fn a_merge_refuses_truncated_and_different_files() {
    let schemas = Schemas::avro(&[json!("int"), json!("long")]);
    let table = schemas.convert(&[framed(1, &[2]), framed(2, &[2])]);
    let [first, second] = [0, 1].map(|index| table.files[index].bytes.clone());
    assert!(
        merge(&[first.clone(), second], 1)
            .unwrap_err()
            .0
            .contains("columns differ")
    );
    assert!(merge(&[], 1).is_err());
    assert!(merge(&[first.slice(..first.len() - 1)], 1).is_err());
}

fn nullable<T: Into<Value> + std::fmt::Debug>(
    values: impl Strategy<Value = T>,
) -> impl Strategy<Value = Value> {
    option::weighted(0.8, values).prop_map(Value::from)
}

/// Values of the schema in `nested_rows_survive_shredding_and_merging`.
fn nested_value() -> impl Strategy<Value = Value> {
    let numbers = || nullable(vec(nullable(any::<i64>()), 0..3));
    let map = btree_map("[a-c]{0,2}", numbers(), 0..3).prop_map(Value::from_iter);
    let item = (nullable(".{0,3}"), nullable(map), any::<bool>())
        .prop_map(|(s, m, b)| json!({"s": s, "m": m, "b": b}));
    (
        nullable(vec(nullable(item), 0..3)),
        nullable(vec(numbers(), 0..3)),
    )
        .prop_map(|(items, grid)| json!({"items": items, "grid": grid}))
}

/// The fields of an Avro record, each with a name, an alias, and one of three types.
fn avro_version() -> impl Strategy<Value = Vec<(String, (Option<String>, usize))>> {
    btree_map("[abcA]", (option::of("[abcA]"), 0..3_usize), 1..4)
        .prop_map(|fields| fields.into_iter().collect::<Vec<_>>())
        .prop_shuffle()
}

/// Checks that alternating values stop changing the table, and that each row has all of its value's fields.
fn assert_stable(schemas: &Schemas, values: &[Vec<u8>], field_counts: &[usize]) {
    let round = |schema| Table::write(schema, &records(values), ValueFormat::SchemaId, schemas);
    // A later version's alias or number can move a field to another column once, and its old one may have been wider.
    let settled = round(round(TableSchema::default()).schema).schema;
    let table = round(settled.clone());
    assert_eq!((&table.schema, table.files.len()), (&settled, 1));
    for (row, &count) in table.values().iter().zip(field_counts) {
        assert_eq!(row.as_object().map(serde_json::Map::len), Some(count), "{row}");
        assert!(row.get("kafka_error").is_none());
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, rng_seed: proptest::test_runner::RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn nested_rows_survive_shredding_and_merging(parts in vec(vec(nested_value(), 1..5), 1..4)) {
        let optional = |kind| json!(["null", kind]);
        let numbers = optional(array(optional(json!("long"))));
        let map = optional(json!({"type": "map", "values": numbers}));
        let item = avro_record("I", &[("s", optional(json!("string"))), ("m", map), ("b", json!("boolean"))]);
        let fields = [("items", optional(array(optional(item)))), ("grid", optional(array(numbers)))];
        let schemas = Schemas::avro(&[avro_record("R", &fields)]);
        let encode = |values: &[Value]| values.iter().map(|value| schemas.encode(1, value.clone())).collect::<Vec<_>>();
        let files: Vec<_> = parts.iter().flat_map(|values| schemas.convert(&encode(values)).files).collect();
        let file = merged(&files);
        let rows = read(&file);
        prop_assert_eq!(&rows, &files.iter().flat_map(read).collect::<Vec<_>>());
        prop_assert_eq!(reader(&file).num_row_groups(), 1);
        let values: Vec<_> = rows.iter().map(|row| json!({"items": row["items"], "grid": row["grid"]})).collect();
        prop_assert_eq!(values, parts.concat());
    }

    #[test]
    fn bounds_hold(rows in vec((
        "[a\u{7F}é\u{D7FF}\u{10FFFF}]{0,20}|\u{10FFFF}{9}",
        vec(prop_oneof![1 => Just(0_u8), 30 => Just(0xFF)], 28..40),
        prop_oneof![Just(0.0), Just(-0.0), Just(f64::NAN), Just(f64::INFINITY), -9.0..9.0],
        prop_oneof![-130..130_i128, -10_i128.pow(30)..10_i128.pow(30)],
    ), 1..5)) {
        let fields = [("s", json!("string")), ("b", json!("bytes")), ("f", json!("double")), ("d", decimal(31, 0))];
        let values = rows.iter().map(|(s, b, f, d)| {
            let parts = [avro_bytes(s.as_bytes()), avro_bytes(b), f.to_le_bytes().to_vec(), avro_bytes(&d.to_be_bytes())];
            framed(1, &parts.concat())
        });
        let table = Schemas::avro(&[avro_record("R", &fields)]).convert(&values.collect::<Vec<_>>());
        prop_assert_eq!(&merged(&table.files).columns, &table.files[0].columns);
        let [.., text, binary, float, number] = &table.files[0].columns[..] else { unreachable!() };
        let double = |bound: &[u8]| f64::from_le_bytes(bound.try_into().unwrap());
        let nans = rows.iter().filter(|row| row.2.is_nan()).count() as i64;
        prop_assert_eq!((float.nans, float.lower.is_some(), float.upper.is_some()), (Some(nans), nans == 0, nans == 0));
        prop_assert!(text.lower.iter().chain(&text.upper).all(|bound| bound.len() <= 33 && str::from_utf8(bound).is_ok()));
        for (s, b, f, _) in &rows {
            for (stats, value) in [(text, s.as_bytes()), (binary, &b[..])] {
                prop_assert!(stats.lower.as_deref().unwrap() <= value);
                prop_assert!(stats.upper.as_deref().is_none_or(|upper| upper >= value));
            }
            prop_assert!(float.lower.as_deref().is_none_or(|lower| double(lower).total_cmp(f).is_le()));
            prop_assert!(float.upper.as_deref().is_none_or(|upper| double(upper).total_cmp(f).is_ge()));
        }
        let numbers = || rows.iter().map(|row| row.3);
        for (bound, expected) in [(&number.lower, numbers().min()), (&number.upper, numbers().max())] {
            let bound = bound.as_deref().unwrap();
            prop_assert_eq!(Some(signed(bound)), expected);
            prop_assert!(bound.len() == 1 || signed(&bound[1..]) != signed(bound));
        }
    }

    #[test]
    fn alternating_avro_schemas_are_stable(versions in vec(avro_version(), 2..5)) {
        let schema = |fields: &Vec<(String, (Option<String>, usize))>| {
            let fields = fields.iter().map(|(name, (alias, kind))| {
                let kind = ["int", "long", "string"][*kind];
                json!({"name": name, "aliases": alias.as_slice(), "type": kind})
            });
            json!({"type": "record", "name": "R", "fields": fields.collect::<Value>()})
        };
        let counts: Vec<_> = versions.iter().map(Vec::len).collect();
        let values: Vec<_> = counts.iter().zip(1..).map(|(&count, id)| framed(id, &vec![0; count])).collect();
        assert_stable(&Schemas::avro(&versions.iter().map(schema).collect::<Vec<_>>()), &values, &counts);
    }

    #[test]
    fn alternating_protobuf_schemas_are_stable(versions in vec(("[MN]", avro_version()), 2..5)) {
        let texts = versions.iter().map(|(message, fields)| {
            let fields: BTreeMap<_, _> = fields.iter().zip(1..).map(|((name, (_, kind)), number)| {
                (name.to_lowercase(), (["int32", "int64", "string"][*kind], number))
            }).collect();
            let lines: Vec<_> = fields.iter().map(|(name, (kind, number))| format!("{kind} {name} = {number};")).collect();
            (format!("message {message} {{ {} }}", lines.concat()), lines.len())
        });
        let (texts, counts): (Vec<_>, Vec<_>) = texts.unzip();
        let values: Vec<_> = (1..=texts.len()).map(|id| framed(id as i32, &[0])).collect();
        assert_stable(&Schemas::protobuf(&texts.iter().map(String::as_str).collect::<Vec<_>>()), &values, &counts);
    }
}
