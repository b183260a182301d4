use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde_json::{Value, json};

use super::Mapping::{V1, V2};
use super::{Mapping, Primitive, RowBatch, RowOptions, Shape, Unfit, without_envelope};
use crate::tasks::InProcessRunner;
use crate::{ParsedSchema, RegistryError, SchemaOrigin, SchemaSource, SchemaType};

const DECIMAL: &str = "org.apache.kafka.connect.data.Decimal";

/// A column's type, and its value's bytes.
type Cell = (Shape, Result<Vec<u8>, Unfit>);

fn cell(primitive: Primitive, bytes: impl AsRef<[u8]>) -> Cell {
    (Shape::Primitive(primitive), Ok(bytes.as_ref().to_vec()))
}

fn text(primitive: Primitive, text: &str) -> Cell {
    cell(
        primitive,
        [&(text.len() as u32).to_le_bytes()[..], text.as_bytes()].concat(),
    )
}

fn decimal(precision: u8, scale: u8, unscaled: i128) -> Cell {
    cell(Primitive::Decimal { precision, scale }, unscaled.to_le_bytes())
}

fn source(schema_type: SchemaType, text: &str) -> SchemaSource {
    SchemaSource::new(schema_type, text.to_owned(), Vec::new(), SchemaOrigin::Stored)
}

fn options(mapping: Mapping) -> RowOptions {
    RowOptions {
        mapping,
        is_framed: true,
        ..RowOptions::default()
    }
}

fn convert(source: &SchemaSource, body: &[u8], options: &RowOptions) -> Result<RowBatch, RegistryError> {
    source.rows(&InProcessRunner::default(), &[body], options, 0)
}

fn only_cell(source: &SchemaSource, body: &[u8], mapping: Mapping) -> Cell {
    let batch = convert(source, body, &options(mapping)).unwrap();
    let row = batch.row(0).unwrap();
    let reason = row.unfit_fields().pop().map(|(_, reason)| reason);
    (
        row.fields[0].shape,
        reason.map_or_else(|| Ok(row.bytes[2..].to_vec()), Err),
    )
}

fn encoded(schema_type: SchemaType, schema: &str, value: Value, mapping: Mapping) -> Cell {
    let source = source(schema_type, schema);
    let payload = ParsedSchema::from_source(&source)
        .unwrap()
        .encode(1, None, &value.to_string())
        .unwrap();
    only_cell(&source, &payload[5..], mapping)
}

fn avro(schema: &Value, value: Value, mapping: Mapping) -> Cell {
    encoded(SchemaType::Avro, &schema.to_string(), value, mapping)
}

fn envelope(schema: &Value, payload: Value) -> Cell {
    let json = json!({"schema": schema, "payload": payload}).to_string();
    only_cell(&SchemaSource::embedded_json(), json.as_bytes(), V2)
}

#[test]
fn debeziums_times_are_the_same_in_each_format() {
    use Primitive::{Date, Timestamp, TimestampTz};
    let unfit = |primitive| (Shape::Primitive(primitive), Err(Unfit::Time));
    for (name, value, expected) in [
        (
            "MicroTime",
            json!(34_200_000_001_i64),
            text(Primitive::String, "09:30:00.000001"),
        ),
        ("Time", json!(86_400_000), unfit(Primitive::String)),
        (
            "ZonedTimestamp",
            json!("1970-01-01T01:00:00.000005+01:00"),
            cell(TimestampTz, 5_i64.to_le_bytes()),
        ),
        ("ZonedTimestamp", json!("infinity"), unfit(TimestampTz)),
        (
            "ZonedTimestamp",
            json!("0000-12-31T00:00:00Z"),
            unfit(TimestampTz),
        ),
        (
            "IsoTimestamp",
            json!("1970-01-01T00:00:00Z"),
            cell(Timestamp, [0; 8]),
        ),
        (
            "MicroTimestamp",
            json!(9_223_372_036_825_200_000_i64),
            unfit(Timestamp),
        ),
        (
            "IsoDate",
            json!("0001-01-01Z"),
            cell(Date, (-719_162_i32).to_le_bytes()),
        ),
        (
            "IsoDate",
            json!("9999-12-31Z"),
            cell(Date, 2_932_896_i32.to_le_bytes()),
        ),
        ("Date", json!(-719_163), unfit(Date)),
        ("Date", json!(2_932_897), unfit(Date)),
    ] {
        let name = format!("io.debezium.time.{name}");
        let types = if value.is_string() {
            ["string"; 3]
        } else {
            ["long", "integer", "int64"]
        };
        let json_schema = json!({"type": types[1], "title": name}).to_string();
        for found in [
            avro(
                &json!({"type": types[0], "connect.name": name}),
                value.clone(),
                V2,
            ),
            encoded(SchemaType::Json, &json_schema, value.clone(), V2),
            envelope(&json!({"type": types[2], "name": name}), value.clone()),
        ] {
            assert_eq!(found, expected, "{name} {value}");
        }
    }
}

#[test]
fn a_variable_scale_decimal_is_a_number_in_each_format() {
    let name = super::VARIABLE_DECIMAL_NAME;
    let record = json!({"type": "record", "name": name, "fields": [
        {"name": "scale", "type": "int"}, {"name": "value", "type": "bytes"},
    ]});
    let json_schema = json!({"oneOf": [{"type": "null"}, {"type": "object", "title": name}]}).to_string();
    let protobuf = "syntax = 'proto3'; message M { VariableScaleDecimal a = 1; \
                    message VariableScaleDecimal { int32 scale = 1; bytes value = 2; } }";
    for (scale, expected) in [
        (1, decimal(38, 18, 125 * 10_i128.pow(17))),
        (-2, decimal(38, 18, 125 * 10_i128.pow(20))),
        (19, (decimal(38, 18, 0).0, Err(Unfit::Number))),
        (i32::MIN, (decimal(38, 18, 0).0, Err(Unfit::Number))),
    ] {
        let value = json!({"scale": scale, "value": BASE64.encode([125])});
        for found in [
            avro(&record, json!({"scale": scale, "value": "}"}), V2),
            encoded(SchemaType::Protobuf, protobuf, json!({"a": value}), V2),
            encoded(SchemaType::Json, &json_schema, value.clone(), V2),
            envelope(&json!({"type": "struct", "name": name, "fields": []}), value),
        ] {
            assert_eq!(found, expected, "{scale}");
        }
    }
}

#[test]
fn a_wide_decimal_is_text_only_in_the_first_mapping() {
    let wide =
        |scale: u8| json!({"type": "bytes", "logicalType": "decimal", "precision": 65, "scale": scale});
    assert_eq!(avro(&wide(2), json!(3.5), V1), text(Primitive::String, "3.50"));
    assert_eq!(avro(&wide(2), json!(3.5), V2), decimal(38, 2, 350));
    assert_eq!(
        avro(&wide(30), json!(-1e12), V2),
        decimal(38, 18, -(10_i128.pow(30)))
    );
    assert_eq!(avro(&wide(2), json!(1e36), V2).1, Err(Unfit::Number));
    for (parameters, expected) in [
        (json!({"scale": "2"}), decimal(38, 2, 999)),
        (
            json!({"scale": "-2", "connect.decimal.precision": "3"}),
            decimal(5, 0, 99_900),
        ),
        (
            json!({"scale": "5", "connect.decimal.precision": "3"}),
            decimal(5, 5, 999),
        ),
    ] {
        let schema = json!({"type": "bytes", "name": DECIMAL, "parameters": parameters});
        assert_eq!(envelope(&schema, json!("A+c=")), expected);
    }
}

#[test]
fn protobufs_time_of_day_is_text_and_its_decimal_a_number() {
    let field = |file: &str, name: &str, value: Value| {
        let schema = format!("syntax = 'proto3'; import '{file}.proto'; message M {{ {name} a = 1; }}");
        encoded(SchemaType::Protobuf, &schema, json!({"a": value}), V2)
    };
    assert_eq!(
        field(
            "google/type/timeofday",
            "google.type.TimeOfDay",
            json!({"hours": 9})
        ),
        text(Primitive::String, "09:00:00.000000")
    );
    assert_eq!(
        field(
            "confluent/type/decimal",
            "confluent.type.Decimal",
            json!({"value": "A+c=", "scale": 17})
        ),
        decimal(38, 18, 9990)
    );
}

#[test]
fn a_wrong_json_type_nulls_only_its_field_and_the_first_mapping_marks_its_differences() {
    let schema = json!({"properties": {
        "a": {"type": "array", "items": {"type": "integer", "title": "io.debezium.time.Time"}},
        "b": {"type": "boolean"},
    }});
    let source = source(SchemaType::Json, &schema.to_string());
    let rows = |body: &str, mapping| convert(&source, body.as_bytes(), &options(mapping)).unwrap();
    let body = r#"{"a":[1,"x",-1,{}],"b":true}"#;
    let batch = rows(body, V2);
    let row = batch.row(0).unwrap();
    assert_eq!(
        row.unfit_fields(),
        [(vec![0, 0], Unfit::Time), (vec![0, 0], Unfit::Type)]
    );
    assert!(row.bytes.ends_with(&[1, 1]));
    assert!(rows(body, V1).row(0).is_err() && rows("5", V2).row(0).is_err());
    let batch = rows("{}", V1);
    let fields = batch.row(0).unwrap().fields;
    let marks = [&fields[0], &fields[0].children[0], &fields[1]].map(|field| field.differs_in_v2);
    assert_eq!(marks, [false, true, false]);
}

#[test]
fn an_envelope_gives_connects_types() {
    for (name, payload, expected) in [
        ("int16", json!(-1), cell(Primitive::Int, [255; 4])),
        ("float", json!(0.1), cell(Primitive::Float, 0.1_f32.to_le_bytes())),
        (
            "float",
            json!("NaN"),
            cell(Primitive::Float, f32::NAN.to_le_bytes()),
        ),
        (
            "double",
            json!("-Infinity"),
            cell(Primitive::Double, f64::NEG_INFINITY.to_le_bytes()),
        ),
        ("bytes", json!("YWRh"), text(Primitive::Binary, "ada")),
    ] {
        assert_eq!(envelope(&json!({"type": name}), payload), expected);
    }
    let map = json!({"type": "map", "keys": {"type": "int8"}, "values": {"type": "boolean"}});
    let entries = vec![1, 0, 0, 0, 1, 1, 7, 0, 0, 0, 0];
    assert_eq!(envelope(&map, json!([[7, null]])), (Shape::List, Ok(entries)));
    assert_eq!(
        without_envelope(r#"{"schema":{"type":"int32"},"payload":7}"#),
        "7"
    );
}

#[test]
fn json_that_only_resembles_an_envelope_stays_text() {
    for json in [
        r#"{"schema":"v1","payload":1}"#,
        r#"{"schema":{"type":"object"},"payload":{}}"#,
        r#"{"schema":{"type":"int32"},"payload":1,"id":2}"#,
        r#"[{"type":"int32"},1]"#,
    ] {
        let found = only_cell(&SchemaSource::embedded_json(), json.as_bytes(), V2);
        assert_eq!(
            (found, without_envelope(json)),
            (text(Primitive::Json, json), json)
        );
    }
}

#[test]
fn a_protobuf_message_is_not_guessed() {
    let nested = "syntax = 'proto3'; message Address { string street = 1; } \
                  message Customer { string name = 1; Address address = 2; }";
    let unrelated = &format!("{nested} message Order {{ string item = 1; }}")[..];
    let wrapped = &format!("{nested} message Page {{ repeated Customer all = 1; }}")[..];
    for (schema, mapping, message, known, expected) in [
        (nested, V1, None, None, Some(("street", true))),
        (nested, V1, Some("Customer"), None, Some(("name", false))),
        (unrelated, V1, None, None, Some(("street", false))),
        (nested, V2, None, None, Some(("name", false))),
        (nested, V2, Some("Client"), None, None),
        (unrelated, V2, None, None, None),
        (
            unrelated,
            V2,
            Some("Order"),
            Some("Customer"),
            Some(("item", false)),
        ),
        (unrelated, V2, None, Some("Customer"), Some(("name", false))),
        (wrapped, V1, None, None, Some(("street", false))),
        (wrapped, V2, None, None, None),
        (wrapped, V2, None, Some("Customer"), Some(("name", false))),
    ] {
        let options = RowOptions {
            mapping,
            message: message.map(str::to_owned),
            known_message: known.map(str::to_owned),
            ..RowOptions::default()
        };
        let source = source(SchemaType::Protobuf, schema);
        match convert(&source, b"\x0a\x03ada", &options) {
            Ok(batch) => {
                let first = &batch.row(0).unwrap().fields[0];
                assert_eq!(Some((first.name.as_str(), first.differs_in_v2)), expected);
            }
            Err(error) => assert!(error.is_transient() && expected.is_none(), "{error}"),
        }
        assert!(
            convert(&source, &[0, 0, 0, 0, 1, 0], &options)
                .unwrap()
                .row(0)
                .is_err()
        );
    }
}
