use human_units::stored_time::TimeUnit;
use proptest::prelude::*;
use serde_json::{Value, json};

use super::AvroSchema;
use crate::JsonStyle::{Readable, Standard};
use crate::compatibility::StepBudget;
use crate::{SchemaOrigin, json};

fn parse(schema: &Value) -> Result<AvroSchema, String> {
    AvroSchema::parse(&schema.to_string(), &[], SchemaOrigin::Submitted)
}

fn record(fields: Value) -> Value {
    json!({"type": "record", "name": "R", "fields": fields})
}

fn encode(schema: &AvroSchema, text: &str) -> Result<Vec<u8>, String> {
    let mut out = Vec::new();
    schema
        .encode(&json::parse(text)?, text, Readable, &mut out)
        .map(|()| out)
}

fn everything() -> AvroSchema {
    let decimal = json!({"type": "bytes", "logicalType": "decimal", "precision": 30, "scale": 2});
    let schema = record(json!([
        {"name": "id", "type": "long"},
        {"name": "price", "type": decimal, "default": "\u{1}"},
        {"name": "ratio", "type": "double", "default": 0},
        {"name": "tags", "type": {"type": "map", "values": {"type": "array", "items": "bytes"}}, "default": {}},
        {"name": "kind", "type": {"type": "enum", "name": "K", "symbols": ["A", "B"]}, "default": "A"},
        {"name": "either", "type": ["null", "int", "long"], "default": null},
        {"name": "next", "type": ["null", "R"], "default": null},
    ]));
    parse(&schema).unwrap()
}

#[test]
fn invalid_schemas_are_rejected_with_the_place() {
    for (schema, expected) in [
        (
            record(json!([{"name": "a", "type": "strng"}])),
            "record R: field a: the type \"strng\" is not defined",
        ),
        (
            record(json!([{"name": "a-b", "type": "int"}])),
            "not a valid name",
        ),
        (
            record(json!([{"name": "a", "type": "int"}, {"name": "a", "type": "int"}])),
            "defined twice",
        ),
        (
            record(json!([{"name": "a", "type": record(json!([]))}])),
            "already defined",
        ),
        (json!(["int", "int"]), "int twice"),
        (json!([["int"]]), "cannot contain a union"),
        (
            json!({"type": "enum", "name": "E", "symbols": ["A"], "default": "B"}),
            "not one of the symbols",
        ),
        (json!({"type": "fixed", "name": "F", "size": -1}), "size"),
        (json!({"type": "array"}), "\"items\" is missing"),
    ] {
        let reason = parse(&schema).unwrap_err();
        assert!(reason.contains(expected), "{reason}");
    }
}

#[test]
fn normalization_qualifies_names_and_keeps_defaults() {
    let schema = json!({"type": "record", "name": "R", "namespace": "n", "fields": [
        {"name": "a", "type": {"type": "int"}, "default": 1}, {"name": "b", "type": ["null", "R"]},
    ]});
    let normalized = parse(&schema).unwrap().normalized;
    let expected = r#"{"fields":[{"default":1,"name":"a","type":"int"},{"name":"b","type":["null","n.R"]}],"name":"n.R","type":"record"}"#;
    assert_eq!(normalized, expected);
    assert_eq!(
        parse(&json::parse(expected).unwrap()).unwrap().normalized,
        expected
    );
}

#[test]
fn resolution_rules_name_the_field() {
    let field = |schema: Value| record(json!([{"name": "a", "type": schema}]));
    let symbols = |symbols: Value| json!({"type": "enum", "name": "E", "symbols": symbols});
    let fixed = |name: &str, size: u8| json!({"type": "fixed", "name": name, "size": size});
    for (reader, writer, expected) in [
        (record(json!([])), field(json!("int")), ""),
        (
            field(json!("int")),
            record(json!([])),
            "READER_FIELD_MISSING_DEFAULT_VALUE R.a",
        ),
        (
            record(json!([{"name": "a", "type": "int", "default": 0}])),
            record(json!([])),
            "",
        ),
        (
            record(json!([{"name": "b", "type": "long", "aliases": ["a"]}])),
            field(json!("int")),
            "",
        ),
        (field(json!("int")), field(json!("long")), "TYPE_MISMATCH R.a"),
        (field(json!(["null", "double"])), field(json!("int")), ""),
        (
            field(json!("int")),
            field(json!(["null", "int"])),
            "TYPE_MISMATCH R.a",
        ),
        (
            field(json!(["null", "int"])),
            field(json!(["int", "string"])),
            "MISSING_UNION_BRANCH R.a",
        ),
        (
            field(symbols(json!(["A"]))),
            field(symbols(json!(["A", "B"]))),
            "MISSING_ENUM_SYMBOLS R.a",
        ),
        (
            json!({"type": "enum", "name": "E", "symbols": ["A"], "default": "A"}),
            symbols(json!(["B"])),
            "",
        ),
        (fixed("F", 1), fixed("F", 2), "FIXED_SIZE_MISMATCH the root"),
        (decimal(9, 3), decimal(9, 2), "LOGICAL_TYPE_MISMATCH the root"),
        (decimal(8, 2), decimal(9, 2), "LOGICAL_TYPE_MISMATCH the root"),
        (decimal(10, 2), decimal(9, 2), ""),
        (
            json!({"type": "long", "logicalType": "time-micros"}),
            json!({"type": "int", "logicalType": "time-millis"}),
            "LOGICAL_TYPE_MISMATCH the root",
        ),
        (
            record(json!([{"name": "a", "type": "int", "aliases": ["b"]}])),
            record(json!([{"name": "a", "type": "int"}, {"name": "b", "type": "int"}])),
            "AMBIGUOUS_FIELD_ALIAS R.a",
        ),
        (
            record(json!([{"name": "a", "type": "int", "default": null}])),
            record(json!([])),
            "READER_FIELD_MISSING_DEFAULT_VALUE R.a",
        ),
        (
            json!([fixed("a.F", 1)]),
            fixed("b.F", 1),
            "MISSING_UNION_BRANCH the root",
        ),
        (fixed("G", 1), fixed("F", 1), "NAME_MISMATCH the root"),
        (
            json!({"type": "fixed", "name": "G", "size": 1, "aliases": ["F"]}),
            fixed("F", 1),
            "",
        ),
        (field(json!(["null", "R"])), field(json!(["R", "null"])), ""),
    ] {
        let found = parse(&reader)
            .unwrap()
            .check_reads(&parse(&writer).unwrap(), &mut StepBudget::default());
        assert_eq!(found.unwrap().summary(), expected, "{reader} reads {writer}");
    }
}

#[test]
fn the_encoding_is_that_of_the_specification() {
    let schema = parse(&record(
        json!([{"name": "a", "type": "long"}, {"name": "b", "type": "string"}]),
    ))
    .unwrap();
    assert_eq!(encode(&schema, r#"{"b":"foo","a":27}"#).unwrap(), b"\x36\x06foo");
    let array = parse(&json!({"type": "array", "items": "long"})).unwrap();
    assert_eq!(encode(&array, "[3,27]").unwrap(), [4, 6, 0x36, 0]);
    assert_eq!(
        array.decode(&[3, 4, 6, 0x36, 0], Readable).unwrap(),
        "[3,27]",
        "a block with its size"
    );
}

#[test]
fn values_survive_a_round_trip() {
    let schema = everything();
    let inner = r#"{"id":2,"price":"-12345678901234567.89","ratio":"NaN","tags":{},"kind":"A","either":null,"next":null}"#;
    let text = format!(
        r#"{{"id":-9007199254740993,"price":-1.28,"ratio":0.1,"tags":{{"k":["ÿ"]}},"kind":"B","either":{{"long":1}},"next":{inner}}}"#
    );
    assert_eq!(
        schema.decode(&encode(&schema, &text).unwrap(), Readable).unwrap(),
        text
    );
    let defaults = schema
        .decode(&encode(&schema, r#"{"id":1,"either":5}"#).unwrap(), Readable)
        .unwrap();
    assert!(
        defaults.contains(r#""price":0.01"#) && defaults.contains(r#"{"int":5}"#),
        "{defaults}"
    );
    for (text, expected) in [
        ("{}", "field id: it is missing"),
        (r#"{"id":1,"knd":"A"}"#, "R has no field \"knd\""),
        (r#"{"id":1,"price":0.001}"#, "at most 2 places"),
        (
            r#"{"id":1,"next":{"id":"x"}}"#,
            "field next: field id: expected long, found \"x\"",
        ),
    ] {
        let reason = encode(&schema, text).unwrap_err();
        assert!(reason.contains(expected), "{reason}");
    }
}

#[test]
fn small_payloads_cannot_expand_without_bound() {
    let nulls = parse(&json!({"type": "array", "items": "null"})).unwrap();
    assert!(
        nulls
            .decode(&[0xFE, 0xFF, 0xFF, 0xFF, 0xFF, 0x7F], Readable)
            .unwrap_err()
            .contains("exceeds")
    );
    let endless = parse(&record(json!([{"name": "a", "type": "R", "default": {}}]))).unwrap();
    assert!(endless.decode(&[], Readable).unwrap_err().contains("nested"));
    assert!(encode(&endless, "{}").unwrap_err().contains("nested"));
}

fn decimal(precision: usize, scale: usize) -> Value {
    json!({"type": "bytes", "logicalType": "decimal", "precision": precision, "scale": scale})
}

#[test]
fn decimals_are_exact_or_refused() {
    let schema = parse(&decimal(99, 45)).unwrap();
    for (number, text) in [
        ("2.00000000000000000001", "2.00000000000000000001"),
        ("-3.00000000000000000001e20", "-300000000000000000001"),
        ("1.2345678901234567e18", "1234567890123456700"),
    ] {
        assert_eq!(
            encode(&schema, number).unwrap(),
            encode(&schema, &format!("{text:?}")).unwrap()
        );
    }
    assert!(encode(&schema, "1e-999").unwrap_err().contains("45 places"));
    let long = format!("\"-{0}.{0}\"", "123456789".repeat(5));
    assert_eq!(
        schema.decode(&encode(&schema, &long).unwrap(), Readable).unwrap(),
        long
    );
    assert!(encode(&parse(&decimal(9, usize::MAX)).unwrap(), "\"1\"").is_err());
    let cents = parse(&decimal(9, 2)).unwrap();
    assert_eq!(encode(&cents, "1.280").unwrap(), [4, 0, 128]);
    assert_eq!(encode(&cents, "-128e-2").unwrap(), [2, 128]);
}

fn encode_standard(schema: &Value, text: &str) -> Result<Vec<u8>, String> {
    let mut out = Vec::new();
    parse(schema)?.encode(&json::parse(text)?, text, Standard, &mut out)?;
    Ok(out)
}

#[test]
fn standard_json_refuses_an_amount_in_quotes() {
    let nullable = json!(["null", decimal(18, 2)]);
    assert_eq!(encode_standard(&nullable, r#""12""#).unwrap(), b"\x02\x0412");
    assert_eq!(
        encode_standard(&json!(["bytes"]), r#""1.5""#).unwrap(),
        b"\x00\x061.5"
    );
    for text in [
        r#""12.34""#,
        r#""-1,5""#,
        r#"{"bytes":"12.34"}"#,
        r#""$1,200""#,
        r#""123456789""#,
    ] {
        assert!(
            encode_standard(&nullable, text)
                .unwrap_err()
                .contains("without quotes")
        );
    }
    for text in ["12.34", r#"{"bytes":12.34}"#, r#""\u0004\u00d2""#] {
        assert_eq!(encode_standard(&nullable, text).unwrap(), [2, 4, 4, 0xD2]);
    }
    for text in ["12.34", r#""\u0004\u00d2""#] {
        assert_eq!(encode_standard(&decimal(3, 2), text).unwrap(), [4, 4, 0xD2]);
    }
}

#[test]
fn standard_json_takes_whole_numbers_and_complete_records_with_further_members() {
    let record = record(json!([{"name": "a", "type": "long", "default": 0}]));
    let (nullable, choice) = (json!(["null", record]), json!(["int", record]));
    for text in [r#"{"a":1.0}"#, r#"{"a":1,"b":2}"#, r#"{"R":{"a":1e0,"b":2}}"#] {
        assert_eq!(encode_standard(&nullable, text).unwrap(), [2, 2]);
    }
    for text in [
        r#"{"A":1}"#,
        r#"{"R":{"a":1.5}}"#,
        r#"{"a":1.00000000000000000001}"#,
    ] {
        assert!(encode_standard(&nullable, text).is_err(), "{text}");
    }
    assert!(encode_standard(&choice, r#"{"a":1,"b":2}"#).is_err());
    assert_eq!(encode_standard(&json!(["long", "double"]), "1.0").unwrap()[0], 2);
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]
    #[test]
    fn decimals_survive_a_round_trip(unscaled: i128, shift in 0..128_u32) {
        let schema = parse(&json!({"type": "fixed", "name": "D", "size": 16, "logicalType": "decimal", "scale": 9})).unwrap();
        let bytes = (unscaled >> shift).to_be_bytes();
        prop_assert_eq!(encode(&schema, &schema.decode(&bytes, Readable).unwrap()).unwrap(), bytes);
    }

    #[test]
    fn arbitrary_bytes_give_json_or_an_error(bytes in proptest::collection::vec(0..6_u8, 0..30)) {
        if let Ok(text) = everything().decode(&bytes, Readable) {
            prop_assert!(json::parse(&text).is_ok(), "{text}");
        }
    }
}

#[test]
fn times_are_located_and_can_be_given_as_text() {
    let date = json!({"type": "int", "logicalType": "date"});
    let schema = parse(&record(json!([
        {"name": "at", "type": ["null", {"type": "long", "logicalType": "timestamp-micros"}]},
        {"name": "days", "type": {"type": "array", "items": [date, "string"]}},
    ])))
    .unwrap();
    let typed = r#"{"at":"1970-01-01 01:00:01 UTC+01:00","days":["1970-01-02",{"int":"1970-01-03"}]}"#;
    let (text, times) = schema
        .decode_with_times(&encode(&schema, typed).unwrap(), Readable)
        .unwrap();
    assert_eq!(
        text,
        r#"{"at":1000000,"days":[{"string":"1970-01-02"},{"int":2}]}"#
    );
    assert_eq!(
        times,
        [(6, TimeUnit::Timestamp(6)), (text.len() - 4, TimeUnit::Date)]
    );
    let error = encode(&schema, r#"{"at":"24.12.2026","days":[]}"#).unwrap_err();
    assert!(error.contains("1970-01-01T00:00:00.000001Z"), "{error}");
}
