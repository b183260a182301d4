//! Schemas, records and files that are too large or too expensive.

use super::*;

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
fn too_many_fields_leave_the_table_unchanged() {
    let wide =
        [("a", 999), ("b", 2), ("c", 1001)].map(|(prefix, count)| wide_record(prefix, count, json!("null")));
    let table = Schemas::avro(&wide).convert(&[1, 2, 3].map(|id| framed(id, &[])));
    table.assert_errors(&[
        None,
        Some("the table would have more than 1000 columns"),
        Some("needs more than 1000 columns"),
    ]);
    table.assert_notices(&[": records become error rows"]);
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
