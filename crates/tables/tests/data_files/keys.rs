//! Readable keys, and JSON without a registry.

use super::*;

fn envelope(payload: Value) -> Vec<u8> {
    let price = json!({"field": "price", "type": "bytes", "optional": true,
        "name": "org.apache.kafka.connect.data.Decimal", "parameters": {"scale": "2"}});
    let schema = json!({"type": "struct", "fields": [{"field": "id", "type": "int32"}, price]});
    format!(r#"{{"schema":{schema},"payload":{payload}}}"#).into_bytes()
}

#[test]
fn a_key_is_readable_in_every_mode() {
    let schemas = Schemas::avro(&[avro_record("Key", &[("id", json!("int"))])]);
    let keys = [
        vec![2],
        framed(1, &[4]),
        envelope(json!({"id": 3})),
        "é".into(),
        vec![0xFF],
        5_i64.to_be_bytes().to_vec(),
        framed(1, &[]),
    ];
    let mut all = keys.map(|key| SourceRecord {
        key: Some(key.into()),
        ..SourceRecord::default()
    });
    all[0].headers = vec![("__key_schema_id".into(), Some(framed(1, &[]).into()))];
    for format in [
        ValueFormat::Raw,
        ValueFormat::SchemaId,
        ValueFormat::LatestSchema,
        ValueFormat::Json,
    ] {
        let write = |all: &[SourceRecord]| Table::write(TableSchema::new(Mapping::V2), all, format, &schemas);
        let table = write(&all);
        let texts: Value = table
            .rows()
            .iter()
            .map(|row| row["kafka_key_text"].clone())
            .collect();
        assert_eq!(
            texts,
            json!([r#"{"id":1}"#, r#"{"id":2}"#, r#"{"id":3}"#, "é", null, null, null])
        );
        table.assert_errors(&[None; 7]);
        table.assert_notices(&["kafka_key_text: "]);
        write(&all[..6]).assert_notices(&[]);
    }
}

#[test]
fn json_becomes_text_and_an_envelope_becomes_columns() {
    let values = [
        envelope(json!({"id": 1, "price": "A+c="})),
        br#"{"a":1}"#.to_vec(),
        b"{".to_vec(),
        framed(1, &[2]),
    ];
    let table = Table::write(
        TableSchema::new(Mapping::V2),
        &records(&values),
        ValueFormat::Json,
        &Schemas::avro(&[json!("int")]),
    );
    assert_eq!(table.columns(), "id int, price decimal(38, 2), value string");
    assert_eq!(
        table.values()[..2],
        [json!({"id": 1, "price": "999"}), json!({"value": r#"{"a":1}"#})]
    );
    table.assert_errors(&[None, None, Some("as JSON"), Some("as JSON")]);
}
