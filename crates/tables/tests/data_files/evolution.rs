//! How the columns follow the versions of a schema.

use super::*;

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
