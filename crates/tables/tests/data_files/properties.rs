//! Random values and random histories of a schema.

use super::*;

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

fn assert_concatenation_equals_merge(files: &[DataFile]) {
    let (contents, stats): (Vec<_>, Vec<_>) = files
        .iter()
        .map(|file| (file.bytes.clone(), file.columns.clone()))
        .unzip();
    let (joined, merged) = (
        tables::data::concatenate(contents, &stats, 0).expect("equal schemas"),
        merged(files),
    );
    assert_eq!((joined.rows, read(&joined)), (merged.rows, read(&merged)));
    assert_eq!(joined.columns.len(), merged.columns.len());
    for (mut joined, merged) in joined.columns.into_iter().zip(merged.columns) {
        joined.bytes = merged.bytes;
        assert_eq!(joined, merged);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, rng_seed: proptest::test_runner::RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn nested_rows_survive_shredding_and_merging(parts in vec(vec(nested_value(), 1..5), 1..4), removed in vec(any::<bool>(), 12)) {
        let optional = |kind| json!(["null", kind]);
        let numbers = optional(array(optional(json!("long"))));
        let map = optional(json!({"type": "map", "values": numbers}));
        let item = avro_record("I", &[("s", optional(json!("string"))), ("m", map), ("b", json!("boolean"))]);
        let fields = [("items", optional(array(optional(item)))), ("grid", optional(array(numbers)))];
        let schemas = Schemas::avro(&[avro_record("R", &fields)]);
        let encode = |values: &[Value]| values.iter().map(|value| schemas.encode(1, value.clone())).collect::<Vec<_>>();
        let files: Vec<_> = parts.iter().flat_map(|values| schemas.convert(&encode(values)).files).collect();
        assert_concatenation_equals_merge(&files);
        let file = merged(&files);
        let rows = read(&file);
        prop_assert_eq!(&rows, &files.iter().flat_map(read).collect::<Vec<_>>());
        prop_assert_eq!(reader(&file).num_row_groups(), 1);
        let values: Vec<_> = rows.iter().map(|row| json!({"items": row["items"], "grid": row["grid"]})).collect();
        prop_assert_eq!(values, parts.concat());

        let (contents, stats): (Vec<_>, Vec<_>) = files.into_iter().map(|file| (file.bytes, file.columns)).unzip();
        let row_groups = tables::data::concatenate(contents, &stats, 0).unwrap();
        let reduced = tables::data::merge_without(&[row_groups.bytes], &[removed[..rows.len()].to_vec()], 0).unwrap();
        let kept: Vec<_> = rows.into_iter().zip(removed).filter_map(|(row, is_removed)| (!is_removed).then_some(row)).collect();
        prop_assert_eq!((reduced.rows as usize, read(&reduced)), (kept.len(), kept));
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
        let (schemas, values) = (Schemas::avro(&[avro_record("R", &fields)]), values.collect::<Vec<_>>());
        let table = schemas.convert(&values);
        assert_concatenation_equals_merge(&values.chunks(1).flat_map(|value| schemas.convert(value).files).collect::<Vec<_>>());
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
