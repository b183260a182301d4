//! The reports of columns that do not show what a consumer sees.

use super::*;

#[test]
fn a_field_that_moves_to_another_column_is_reported() {
    let version = |kind| avro_record("E", &[("after", avro_record("R", &[("amount", json!(kind))]))]);
    let schemas = Schemas::avro(&["int", "long", "double"].map(version));
    let values = [1, 2, 3].map(|id| schemas.encode(id, json!({"after": {"amount": 1}})));
    schemas.convert_v2(&values[..2]).assert_notices(&[]);
    schemas.convert_v2(&values).assert_notices(&[
        "after.amount: its field has changed its type or name, so some rows have the value in after.amount_2",
    ]);
}

#[test]
fn a_default_is_reported_only_if_rows_of_its_record_lack_it() {
    let mut new = avro_record(
        "R",
        &[
            ("id", json!("string")),
            ("flag", json!("boolean")),
            ("note", json!(["null", "string"])),
        ],
    );
    new["fields"][1]["default"] = json!(false);
    new["fields"][2]["default"] = Value::Null;
    let schemas = Schemas::avro(&[
        avro_strings("R", &["id"]),
        new,
        avro_strings("Other", &["id"]),
        avro_strings("R", &["id"]),
    ]);
    let convert =
        |ids: [i32; 2]| schemas.convert_v2(&ids.map(|id| framed(id, &vec![0; if id == 2 { 3 } else { 1 }])));
    for ids in [[1, 2], [2, 1]] {
        convert(ids).assert_notices(&["flag: it is null for records whose schema lacks the field"]);
    }
    for ids in [[2, 2], [2, 3], [3, 2], [2, 4]] {
        convert(ids).assert_notices(&[]);
    }
}

#[test]
fn an_unfit_value_is_reported_without_a_quote() {
    let times = array(json!({"type": "string", "format": "date-time"}));
    let schemas = Schemas::json(json!({"type": "object", "properties": {"paid at": times}}));
    let values = [framed(1, br#"{"paid at": ["secret"]}"#)];
    for table in [schemas.convert(&values), schemas.convert_v2(&values)] {
        table.assert_notices(&["paid_at.element: "]);
        assert!(!table.notices[0].contains("secret"));
    }
}

#[test]
fn only_mapping_1_reports_corrected_types() {
    let fields = [
        ("cash", decimal(64, 2)),
        ("id", json!("int")),
        ("opens", logical("int", "time-millis")),
    ];
    let (schemas, values) = (
        Schemas::avro(&[avro_record("R", &fields)]),
        [framed(1, &[2, 1, 0, 0])],
    );
    let old = schemas.convert(&values);
    old.assert_notices(&["cash: mapping 2", "opens: mapping 2"]);
    assert_eq!(old.schema.notices().first().unwrap().column, "opens");
    schemas.convert_v2(&values).assert_notices(&[]);
}

#[test]
fn a_timestamp_in_the_wrong_unit_becomes_null() {
    let mut all = records(&[framed(1, &[2])]);
    all[0].timestamp_ms = Some(1_800_000_000_000_000);
    let table = Table::write(
        TableSchema::new(Mapping::V2),
        &all,
        ValueFormat::SchemaId,
        &Schemas::avro(&[json!("int")]),
    );
    assert_eq!(table.values(), [json!({"value": 1})]);
    table.assert_notices(&["kafka_timestamp: "]);
}

#[test]
fn undeclared_fields_and_rounded_numbers_are_reported() {
    let schemas = Schemas::json(json!({"type": "object", "properties": {"a": {"type": "number"}}}));
    let convert = |json: &str| schemas.convert_v2(&[framed(1, json.as_bytes())]);
    convert(r#"{"a": 0.1}"#).assert_notices(&[]);
    for json in [r#"{"b": 1}"#, r#"{"a": 9007199254740993}"#] {
        convert(json).assert_notices(&["kafka_value: "]);
    }
}
