//! Values that do not name their schema.

use super::*;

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
