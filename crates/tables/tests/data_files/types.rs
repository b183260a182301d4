//! Each kind of schema, and the columns and values that it gives.

use super::*;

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
        bytes: Some(
            reader(&table.files[0])
                .metadata()
                .row_group(0)
                .column(2)
                .compressed_size(),
        ),
        values: 2,
        nulls: 1,
        nans: None,
        lower: bound.clone(),
        upper: bound,
    };
    assert_eq!(table.files[0].columns[2], timestamps);
    assert!(FileBuilder::new(table.schema).finish().unwrap().1.is_empty());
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
    assert_eq!(builder.error_rows(), (2, Some((0, 2))));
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

#[test]
fn floats_have_the_column_order_of_older_readers_and_their_exact_minimum() {
    let schemas = Schemas::avro(&[avro_record("R", &[("f", json!("float")), ("d", json!("double"))])]);
    let files = schemas.convert(&[framed(1, &[0; 12])]).files;
    for file in [&files[0], &merged(&files)] {
        let reader = reader(file);
        let orders = reader.metadata().file_metadata().column_orders().unwrap();
        assert!(
            orders
                .iter()
                .all(|order| matches!(order, parquet::basic::ColumnOrder::TYPE_DEFINED_ORDER(_)))
        );
        assert_eq!(file.columns.last().unwrap().lower, Some(vec![0; 8]));
    }
}
