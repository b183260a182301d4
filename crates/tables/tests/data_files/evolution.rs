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

/// Versions of a message whose fields are numbered by position, and a value of each, in which every field has its own name.
fn numbered(message: &str, versions: &[&str]) -> (Schemas, Vec<Vec<u8>>) {
    let texts = versions.iter().map(|names| {
        let fields = names
            .split(' ')
            .zip(1..)
            .map(|(name, number)| format!("string {name} = {number};"));
        format!("message {message} {{ {} }}", fields.collect::<Vec<_>>().concat())
    });
    let texts: Vec<_> = texts.collect();
    let schemas = Schemas::protobuf(&texts.iter().map(String::as_str).collect::<Vec<_>>());
    let values = versions
        .iter()
        .zip(1..)
        .map(|(names, id)| schemas.encode(id, own_names(names)))
        .collect();
    (schemas, values)
}

fn own_names(names: &str) -> Value {
    names.split(' ').map(|name| (name, name)).collect()
}

#[test]
fn a_reused_protobuf_number_never_relabels_a_column() {
    for (message, versions, columns) in [
        (
            "M",
            &["id tax email city", "id email city"][..],
            "id tax email city",
        ),
        ("M", &["id email city", "id tax email city"], "id email city tax"),
        ("M", &["a b", "b a"], "a b"),
        ("M", &["id a b c", "id b d e"], "id a b c d e"),
        ("M", &["id tax", "id", "id phone"], "id tax phone"),
        ("Value", &["id tax", "id phone"], "id tax phone"),
    ] {
        let (schemas, values) = numbered(message, versions);
        let twice = [values.clone(), values].concat();
        for table in [schemas.convert(&twice), schemas.convert_v2(&twice)] {
            assert_eq!(table.columns().replace(" string", "").replace(',', ""), columns);
            assert_eq!(
                table.values(),
                versions.repeat(2).into_iter().map(own_names).collect::<Vec<_>>()
            );
            assert!(table.schema.notices().is_empty());
        }
    }
}

#[test]
fn a_table_that_was_relabelled_keeps_its_columns_and_reports_them() {
    // What Ottla 0.4.0 stored after both versions.
    let (mut schema, mut origins) = (TableSchema::default().to_iceberg(), json!({}));
    let columns = [
        ("email", json!(["tax", "email"]), 2),
        ("city_2", json!(["email", "city"]), 2),
        ("city", json!(["city"]), 1),
    ];
    for ((name, names, named_by), id) in columns.into_iter().zip(11_i32..) {
        schema["fields"]
            .as_array_mut()
            .unwrap()
            .push(json!({"id": id, "name": name, "type": "string"}));
        origins[id.to_string()] =
            json!({"names": names, "tags": [{"message": "M", "number": id - 10}], "named_by": named_by});
    }
    let schema = TableSchema::from_iceberg(&schema, 13, &json!({"fields": origins}).to_string()).unwrap();
    let reported: Vec<_> = schema.notices().into_iter().map(|notice| notice.column).collect();
    assert_eq!(reported, ["city_2", "email"]);
    let (schemas, values) = numbered("M", &["tax email city", "email city"]);
    let table = Table::write(schema, &records(&values), ValueFormat::SchemaId, &schemas);
    assert_eq!(
        table.values(),
        [
            own_names("tax email city"),
            json!({"email": "email", "city_2": "city"})
        ]
    );
}
