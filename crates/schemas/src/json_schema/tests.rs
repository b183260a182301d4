use proptest::prelude::*;
use serde_json::{Value, json};

use super::JsonSchema;
use crate::SchemaOrigin;
use crate::compatibility::{Incompatibilities, StepBudget, TooComplexError};
use crate::source::ReferencedSchema;

const DRAFT_2020: &str = "https://json-schema.org/draft/2020-12/schema";

fn parse(schema: &Value) -> Result<JsonSchema, String> {
    JsonSchema::parse(&schema.to_string(), &[], SchemaOrigin::Submitted)
}

fn compare(reader: &Value, writer: &Value) -> String {
    let found = parse(reader)
        .unwrap()
        .check_reads(&parse(writer).unwrap(), &mut StepBudget::default());
    found.unwrap().summary()
}

#[test]
fn invalid_schemas_are_rejected_with_the_place() {
    for (schema, expected) in [
        (
            json!({"properties": {"a": {"type": "text"}}}),
            "#/properties/a: \"type\" must be",
        ),
        (json!({"items": [3]}), "#/items/0: a schema is an object"),
        (json!({"minLength": -1}), "a count"),
        (json!({"$ref": "#/missing"}), "neither in the schema"),
        (json!({"$ref": "file:///etc/hostname"}), "never read"),
        (json!({"$ref": "http://127.0.0.1:1/a.json"}), "never read"),
        (json!({"$ref": "#/x", "x": {"$ref": "Cargo.toml"}}), "never read"),
    ] {
        let reason = parse(&schema).unwrap_err();
        assert!(reason.contains(expected), "{reason}");
    }
}

/// Writes 10^20 for `LOW`, and for `HIGH` the next integer, which has the same double.
fn with_long_numbers(text: &str) -> String {
    text.replace("LOW", "100000000000000000000")
        .replace("HIGH", "100000000000000000001")
}

fn parse_text(text: &str) -> JsonSchema {
    JsonSchema::parse(&with_long_numbers(text), &[], SchemaOrigin::Submitted).unwrap()
}

#[test]
fn a_value_is_refused_if_rounding_could_decide() {
    for (schema, text, is_exact) in [
        (r#"{"maximum":LOW}"#, "HIGH", false),
        (r#"{"items":{"minimum":HIGH}}"#, "[LOW]", false),
        (r#"{"minimum":0}"#, "-1e-999", false),
        (r#"{"multipleOf":2}"#, "HIGH", false),
        (r#"{"type":"integer"}"#, "1.00000000000000000001", false),
        (r#"{"type":"integer","maximum":HIGH,"default":LOW}"#, "HIGH", true),
        (r#"{"maximum":LOW}"#, r#"["é HIGH", 1.0E+20, true]"#, true),
        (r#"{"maximum":1}"#, "0.10000000000000001", true),
    ] {
        let text = with_long_numbers(text);
        let result = parse_text(schema).check_precision(&crate::json::parse(&text).unwrap(), &text);
        assert_eq!(result.is_ok(), is_exact, "{schema} {text}");
    }
}

#[test]
fn normalization_keeps_all_digits() {
    let schema = parse_text(r#"{"title": "a", "enum": [HIGH, 1.50]}"#);
    assert_eq!(
        schema.normalized(),
        with_long_numbers(r#"{"enum":[HIGH,1.5],"title":"a"}"#)
    );
}

#[test]
fn numbers_are_compared_exactly_or_refused() {
    for (reader, writer, is_compatible) in [
        (r#"{"maximum":LOW}"#, r#"{"maximum":HIGH}"#, false),
        (r#"{"multipleOf":3}"#, r#"{"multipleOf":LOW}"#, false),
        (
            r#"{"multipleOf":0.3333333333333333}"#,
            r#"{"multipleOf":1}"#,
            false,
        ),
        (r#"{"type":"string"}"#, r#"{"const":[1],"enum":[[1.0]]}"#, false),
        (r#"{"multipleOf":0.025}"#, r#"{"multipleOf":0.3}"#, true),
        (r#"{"maximum":HIGH}"#, r#"{"maximum":HIGH,"minimum":0}"#, true),
        (
            r#"{"enum":[LOW,HIGH],"default":LOW}"#,
            r#"{"enum":[LOW,HIGH]}"#,
            true,
        ),
    ] {
        let found = parse_text(reader).check_reads(&parse_text(writer), &mut StepBudget::default());
        assert_eq!(found.unwrap().is_empty(), is_compatible, "{reader} {writer}");
    }
}

#[test]
fn no_default_applies_inside_contains() {
    let writer = json!({"contains": {"properties": {"a": {"default": 1}}}});
    let mut reader = writer.clone();
    reader["contains"]["required"] = json!(["a"]);
    assert!(compare(&reader, &writer).contains("REQUIRED"));
}

#[test]
fn a_ref_reaches_into_a_referenced_schema() {
    let money = json!({"$defs": {"a/b": {"$ref": "#cents"}, "c": {"$anchor": "cents", "type": "integer"}}});
    for name in ["money.json", "https://shop.example/v1/money.json"] {
        let references = [ReferencedSchema {
            name: name.to_owned(),
            text: money.to_string(),
        }];
        let order =
            json!({"$id": "https://shop.example/v1/order.json", "items": {"$ref": "money.json#/$defs/a~1b"}});
        let order = JsonSchema::parse(&order.to_string(), &references, SchemaOrigin::Submitted).unwrap();
        assert_eq!(order.validate(&json!([1])), Ok(()));
        assert_eq!(
            order.validate(&json!([1, "x"])).unwrap_err(),
            "/1: \"x\" is not of type \"integer\""
        );
    }
}

#[test]
fn compatibility_rules_name_the_property() {
    let text = json!({"type": "string"});
    let open = |properties: Value| json!({"type": "object", "properties": properties});
    let closed = |properties: Value| json!({"type": "object", "properties": properties, "additionalProperties": false});
    let list =
        |leaf: &str| open(json!({"next": {"oneOf": [{"type": "null"}, {"$ref": "#"}]}, "a": {"type": leaf}}));
    for (reader, writer, expected) in [
        (
            json!({"type": "number"}),
            json!({"type": "integer", "maximum": 3}),
            "",
        ),
        (
            json!({"type": "integer"}),
            json!({"type": "number"}),
            "TYPE_NARROWED #",
        ),
        (
            json!({"maximum": 3, "exclusiveMaximum": true}),
            json!({"maximum": 3}),
            "MAXIMUM_DECREASED #",
        ),
        (json!({"maxLength": 3}), text.clone(), "MAX_LENGTH_DECREASED #"),
        (json!({"enum": [1, 2]}), json!({"const": 2}), ""),
        (
            json!({"enum": [1]}),
            json!({"enum": [1, 2]}),
            "ENUM_ARRAY_NARROWED #",
        ),
        (closed(json!({"a": text})), closed(json!({})), ""),
        (open(json!({})), open(json!({"a": text})), ""),
        (
            open(json!({"a": text})),
            open(json!({})),
            "PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL #/properties/a",
        ),
        (
            closed(json!({})),
            closed(json!({"a": text})),
            "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL #/properties/a",
        ),
        (
            closed(json!({})),
            open(json!({})),
            "ADDITIONAL_PROPERTIES_REMOVED #/additionalProperties",
        ),
        (
            json!({"required": ["a"]}),
            json!({}),
            "REQUIRED_ATTRIBUTE_ADDED #/properties/a",
        ),
        (
            json!({"required": ["a"], "properties": {"a": {"default": 1}}}),
            json!({}),
            "",
        ),
        (
            json!({"anyOf": [text, {"type": "null"}]}),
            json!({"type": ["null", "string"]}),
            "",
        ),
        (
            json!({"oneOf": [text]}),
            json!({"oneOf": [text, {"type": "null"}]}),
            "SUM_TYPE_NARROWED #",
        ),
        (
            json!({"items": text}),
            json!({"prefixItems": [text], "items": false}),
            "",
        ),
        (list("number"), list("integer"), ""),
        (list("string"), list("integer"), "TYPE_CHANGED #/properties/a"),
    ] {
        assert_eq!(compare(&reader, &writer), expected, "{reader} reads {writer}");
    }
}

#[test]
fn endless_schemas_end_the_check() {
    let cycle = json!({"$ref": "#"});
    assert_eq!(compare(&cycle, &cycle), "");
    assert_eq!(parse(&cycle).unwrap().validate(&json!(1)), Ok(()));
    let choice = parse(&json!({"anyOf": [{"$ref": "#"}, {"$ref": "#"}]})).unwrap();
    assert!(check_changed(&choice).is_err());
}

#[test]
fn types_may_refer_to_each_other_freely() {
    let linked = |types: usize, links: usize| {
        let link =
            |to: usize| json!({"anyOf": [{"type": "null"}, {"$ref": format!("#/$defs/{}", to % types)}]});
        let properties = |from: usize| {
            (1..=links)
                .map(|step| (step.to_string(), link(from + step)))
                .collect::<Value>()
        };
        let definitions: Value = (0..types)
            .map(|at| {
                (
                    at.to_string(),
                    json!({"type": "object", "properties": properties(at)}),
                )
            })
            .collect();
        parse(&json!({"$ref": "#/$defs/0", "$defs": definitions})).unwrap()
    };
    let check = |types, links| check_changed(&linked(types, links));
    assert!(check(1, 60).unwrap().is_empty() && check(30, 5).unwrap().is_empty());
    assert!(check(1000, 1).is_err(), "the stack is bounded");
    // A plain chain has the largest stack frames.
    let link = |at: usize| json!({"properties": {"p": {"$ref": format!("#/$defs/{}", (at + 1) % 400)}}});
    let definitions: Value = (0..400).map(|at| (at.to_string(), link(at))).collect();
    let chain = || parse(&json!({"$ref": "#/$defs/0", "$defs": definitions})).unwrap();
    assert!(check_changed(&chain()).is_err());
    let mut annotated = chain().root().clone();
    annotated["$defs"]["7"]["description"] = "new".into();
    assert_eq!(compare(&annotated, chain().root()), "");
    let closed = |properties: Value| json!({"$schema": DRAFT_2020, "properties": properties, "unevaluatedProperties": false});
    let (small, large) = (closed(json!({})), closed(json!({"a": {"type": "string"}})));
    assert_eq!(compare(&large, &small), "");
    assert!(compare(&small, &large).starts_with("PROPERTY_REMOVED"));
}

/// Compares a schema with a copy that has a further definition, so that the two are not simply equal.
fn check_changed(schema: &JsonSchema) -> Result<Incompatibilities, TooComplexError> {
    let mut changed = schema.root().clone();
    changed["$defs"]["unused"] = true.into();
    parse(&changed)
        .unwrap()
        .check_reads(schema, &mut StepBudget::default())
}

#[test]
fn a_reader_that_refuses_a_written_value_is_incompatible() {
    let text = json!({"type": "string"});
    let recursive = |leaf: &str| {
        let (a, b) = (json!({"$ref": "#/$defs/a"}), json!({"$ref": "#/$defs/b"}));
        json!({
            "properties": {"a": {"anyOf": [a, true]}, "b": b},
            "$defs": {"a": {"properties": {"b": b, "c": {"type": leaf}}}, "b": {"properties": {"a": a}}},
        })
    };
    let closed = |listed: Value| json!({"allOf": [{"properties": listed}], "unevaluatedProperties": false});
    let tuple = |items: Value| json!({"prefixItems": items, "unevaluatedItems": false});
    let patterns = |all: Value| json!({"patternProperties": all, "additionalProperties": false});
    let words = patterns(json!({r"^\w{1,40}$": true}));
    let defaulted = json!({"required": ["a"], "properties": {"a": {"default": 1}}});
    let mut listed = words.clone();
    listed["properties"] = json!({"a": text});
    for (reader, writer, value) in [
        (
            recursive("null"),
            recursive("integer"),
            json!({"b": {"a": {"c": 1}}}),
        ),
        (closed(json!({})), closed(json!({"a": true})), json!({"a": 1})),
        (tuple(json!([true])), tuple(json!([true, true])), json!([1, 2])),
        (json!({"if": true, "then": text}), json!({"then": text}), json!(1)),
        (json!({"not": {}}), json!({"not": defaulted}), json!({})),
        (
            json!({"if": defaulted, "else": false}),
            json!({"if": {}, "else": false}),
            json!({}),
        ),
        (listed, words, json!({"a": 1})),
        (
            patterns(json!({"^a": true, "b": text})),
            patterns(json!({"^a": true})),
            json!({"ab": 1}),
        ),
        (
            json!({"contains": true}),
            json!({"contains": true, "minContains": 0}),
            json!([]),
        ),
        (
            json!({"contains": true, "maxContains": 1}),
            json!({"contains": text, "maxContains": 1}),
            json!(["a", 1]),
        ),
        (
            json!({"maximum": i64::MAX - 1}),
            json!({"maximum": i64::MAX}),
            json!(i64::MAX),
        ),
        (json!({"$dynamicRef": "#a"}), json!({}), json!(1)),
        (json!({"pattern": "(?=a)"}), json!({}), json!("b")),
    ] {
        assert_eq!(parse(&writer).unwrap().validate(&value), Ok(()), "{writer}");
        assert!(parse(&reader).unwrap().validate(&value).is_err(), "{reader}");
        assert_ne!(compare(&reader, &writer), "", "{reader} reads {writer}");
    }
    let old = tuple(json!([text]));
    let mut new = old.clone();
    new["$schema"] = "https://json-schema.org/draft/2020-12/schema".into();
    assert_eq!(compare(&new, &old), "DRAFT_CHANGED #");
}

#[test]
fn a_keyword_that_the_writers_draft_ignores_promises_nothing() {
    let text = json!({"type": "string"});
    for (draft, reader, mut writer, value) in [
        (
            "07",
            text.clone(),
            json!({"$ref": "#/definitions/a", "type": "string", "definitions": {"a": {}}}),
            json!(1),
        ),
        (
            "07",
            json!({"maxLength": 1}),
            json!({"$ref": "#/allOf/0", "allOf": [text, {"maxLength": 1}]}),
            json!("ab"),
        ),
        (
            "07",
            json!({"additionalProperties": false}),
            json!({"unevaluatedProperties": false}),
            json!({"a": 1}),
        ),
        (
            "06",
            json!({"if": true, "then": text}),
            json!({"if": true, "then": text}),
            json!(1),
        ),
        ("04", json!({"const": 1}), json!({"const": 1}), json!(2)),
    ] {
        writer["$schema"] = format!("http://json-schema.org/draft-{draft}/schema#").into();
        assert!(
            jsonschema::is_valid(&writer, &value) && !jsonschema::is_valid(&reader, &value),
            "{writer}"
        );
        assert!(compare(&reader, &writer).contains("KEYWORD_IGNORED"), "{writer}");
        assert!(
            check_changed(&parse(&writer).unwrap()).unwrap().is_empty(),
            "{writer}"
        );
        writer["$schema"] = DRAFT_2020.into();
        assert_eq!(compare(&reader, &writer), "", "{writer}");
    }
    let into_ignored = json!({"$ref": "#/properties/a~1b", "properties": {"a/b": text}});
    assert_eq!(compare(&text, &into_ignored), "");
}

#[test]
fn a_reader_may_keep_but_not_add_a_reference_to_a_meta_schema() {
    let schemas = json!({"$ref": "http://json-schema.org/draft-07/schema#"});
    assert_eq!(
        compare(&schemas, &json!({"type": "string"})),
        "UNKNOWN_REFERENCE #"
    );
    assert!(check_changed(&parse(&schemas).unwrap()).unwrap().is_empty());
}

#[test]
fn a_one_of_may_change_only_if_no_written_value_can_match_two_branches() {
    let [text, integer, number] = ["string", "integer", "number"].map(|name| json!({"type": name}));
    let open = |name: &str| json!({"type": "object", "required": [name]});
    let closed = |name: &str| json!({"type": "object", "required": [name], "properties": {name: true}, "additionalProperties": false});
    let tagged =
        |kind: &str| json!({"type": "object", "required": ["kind"], "properties": {"kind": {"const": kind}}});
    let range = |least: i32, most: i32| json!({"type": "integer", "minimum": least, "maximum": most});
    for (read, written, counterexample) in [
        (json!([integer, number]), json!([integer]), Some(json!(1))),
        (
            json!([open("a"), open("b")]),
            json!([open("a")]),
            Some(json!({"a": 1, "b": 1})),
        ),
        (
            json!([range(0, 5), range(5, 9)]),
            json!([range(0, 4), range(5, 9)]),
            Some(json!(5)),
        ),
        (
            json!([range(0, 4), range(5, 9)]),
            json!([range(0, 3), range(5, 9)]),
            None,
        ),
        (json!([closed("a"), open("b")]), json!([closed("a")]), None),
        (json!([tagged("a"), tagged("b")]), json!([tagged("a")]), None),
        (
            json!([text, open("b"), open("a")]),
            json!([open("a"), open("b")]),
            None,
        ),
        (json!([text, integer, number]), json!([text]), None),
    ] {
        let [reader, writer] = [read, written].map(|branches| json!({"oneOf": branches}));
        let expected = counterexample.map_or("", |value| {
            assert_eq!(parse(&writer).unwrap().validate(&value), Ok(()));
            assert!(parse(&reader).unwrap().validate(&value).is_err());
            "ONE_OF_BRANCHES_OVERLAP #"
        });
        assert_eq!(compare(&reader, &writer), expected, "{reader} reads {writer}");
        let nested = parse(&json!({"anyOf": [{"type": "null"}, reader]})).unwrap();
        assert!(check_changed(&nested).unwrap().is_empty(), "{reader}");
    }
}

#[test]
fn values_are_validated_under_the_schemas_draft() {
    let draft = "https://json-schema.org/draft/2020-12/schema";
    let crate_of_counts = json!({
        "$schema": draft, "$id": "https://shop.example/counts", "$ref": "crate",
        "$defs": {
            "count": {"$dynamicAnchor": "content", "type": "integer"},
            "crate": {"$id": "crate", "items": {"$dynamicRef": "#content"}, "$defs": {"any": {"$dynamicAnchor": "content"}}},
        },
    });
    let mut wrong = Vec::new();
    for (schema, valid, invalid) in [
        (
            json!({"pattern": r"^(?=.*\d)(?!x)\w+$"}),
            json!("a1"),
            json!("ab"),
        ),
        (json!({"pattern": r"^(.)\1$"}), json!("aa"), json!("ab")),
        (json!({"pattern": r"^\d$"}), json!("3"), json!("٣")),
        (json!({"pattern": r"^[\w\-\_]+\@a$"}), json!("x-@a"), json!("x")),
        (crate_of_counts, json!([1]), json!(["a"])),
        (
            json!({"$dynamicAnchor": "a", "type": "array", "items": {"$dynamicRef": "#a"}}),
            json!([[]]),
            json!([1]),
        ),
        (
            json!({"$recursiveAnchor": true, "type": "array", "items": {"$recursiveRef": "#"}}),
            json!([[]]),
            json!([1]),
        ),
        (json!({"multipleOf": 0.01}), json!(19.99), json!(19.991)),
        (json!({"multipleOf": 2}), json!(i64::MAX - 1), json!(i64::MAX)),
        (json!({"uniqueItems": true}), json!([1, 2]), json!([1, 1.0])),
        (
            json!({"maximum": 3, "exclusiveMaximum": true}),
            json!(2),
            json!(3),
        ),
        (
            json!({"items": [{"const": 1}], "additionalItems": false, "dependentRequired": {}}),
            json!([1]),
            json!([1, 1]),
        ),
        (
            json!({"dependencies": {"a": ["b"]}, "minContains": 1}),
            json!({}),
            json!({"a": 1}),
        ),
        (
            json!({"$schema": "http://json-schema.org/schema#", "items": [{"const": 1}]}),
            json!([1]),
            json!([2]),
        ),
        (
            json!({"$schema": "http://127.0.0.1:1/own", "$id": "a b", "title": 1, "type": "null"}),
            json!(null),
            json!(1),
        ),
        (
            json!({"$ref": "#/x/List«a b»", "x": {"List«a b»": {"const": {"id": "a"}}}}),
            json!({"id": "a"}),
            json!({}),
        ),
        (
            json!({"$ref": "http://json-schema.org/draft-07/schema#"}),
            json!({}),
            json!({"type": 1}),
        ),
        (
            json!({"type": "string", "format": "email", "contentEncoding": "base64"}),
            json!("?"),
            json!(1),
        ),
    ] {
        let parsed = parse(&schema).unwrap();
        let results = [&valid, &invalid].map(|value| parsed.validate(value));
        if !matches!(results, [Ok(()), Err(_)]) {
            wrong.push(format!("{schema}: {results:?}"));
        }
    }
    assert_eq!(wrong, Vec::<String>::new());
}

#[test]
fn validation_never_reads_the_target_of_a_stored_ref() {
    let text = json!({"$ref": concat!("file://", env!("CARGO_MANIFEST_DIR"), "/../../console/package.json")});
    let schema = JsonSchema::parse(&text.to_string(), &[], SchemaOrigin::Stored).unwrap();
    assert!(
        schema
            .validate(&json!(1))
            .unwrap_err()
            .contains("cannot check values")
    );
}

fn any_schema() -> impl Strategy<Value = Value> {
    let leaves = json!([
        true, false, {"type": "integer"}, {"type": "number", "minimum": 1}, {"exclusiveMinimum": 1}, {"multipleOf": 2},
        {"type": ["string", "null"]}, {"maxLength": 1}, {"enum": [1, "ab"]}, {"required": ["a"]}, {"minItems": 1},
    ]);
    proptest::sample::select(leaves.as_array().unwrap().clone()).prop_recursive(2, 6, 2, |inner| {
        (0..9, inner.clone(), inner).prop_map(|(form, one, other)| match form {
            0 => json!({"anyOf": [one, other]}),
            1 => json!({"allOf": [one, other]}),
            2 => json!({"not": one}),
            3 => json!({"properties": {"a": one}, "additionalProperties": other}),
            4 => json!({"items": [one], "additionalItems": other}),
            5 => json!({"if": one, "then": other}),
            6 => json!({"type": "object", "required": ["a"], "properties": {"a": one}}),
            _ => json!({"oneOf": [one, other]}),
        })
    })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2000, rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]
    #[test]
    fn a_compatible_reader_accepts_the_writers_values(reader in any_schema(), writer in any_schema()) {
        prop_assert_eq!(compare(&writer, &writer), "");
        if compare(&reader, &writer).is_empty() {
            let values = json!([null, 0, 1, 2, 1.5, "a", "ab", [], [1], ["a", 0], {}, {"a": 1}, {"a": "ab", "b": 0}]);
            let (reader, writer) = (parse(&reader).unwrap(), parse(&writer).unwrap());
            for value in values.as_array().unwrap().iter().filter(|value| writer.validate(value).is_ok()) {
                prop_assert_eq!(reader.validate(value), Ok(()), "{}", value);
            }
        }
    }
}

#[test]
fn an_integer_of_draft_4_does_not_read_one_of_a_later_draft() {
    let integer = json!({"type": "integer"});
    // Each value is valid only in the first of the two drafts.
    for (schema, value, drafts) in [
        (integer.clone(), json!(1.0), [7, 4]),
        (
            json!({"properties": {"a": {"type": ["integer", "null"]}}}),
            json!({"a": 1.0}),
            [6, 4],
        ),
        (
            json!({"items": {"$ref": "#/definitions/a"}, "definitions": {"a": integer}}),
            json!([1.0]),
            [7, 4],
        ),
        (
            json!({"oneOf": [integer, {"type": "string"}]}),
            json!(1.0),
            [7, 4],
        ),
        (json!({"not": integer}), json!(1.0), [4, 7]),
    ] {
        let [wider, narrower] = drafts.map(|draft| {
            let mut schema = schema.clone();
            schema["$schema"] = format!("http://json-schema.org/draft-0{draft}/schema#").into();
            schema
        });
        let accepts = |schema: &Value| parse(schema).unwrap().validate(&value).is_ok();
        assert!(accepts(&wider) && !accepts(&narrower), "{schema}");
        assert_ne!(compare(&narrower, &wider), "", "{schema}");
        assert_eq!(compare(&wider, &narrower), "", "{schema}");
        assert_eq!(compare(&narrower, &narrower), "", "{schema}");
    }
}

#[test]
fn a_draft_that_gives_a_keyword_more_effect_is_incompatible_also_in_an_embedded_schema() {
    let seven = "http://json-schema.org/draft-07/schema#";
    let [earlier, latest] = [
        "https://json-schema.org/draft/2019-09/schema",
        "https://json-schema.org/draft/2020-12/schema",
    ];
    for (schema, drafts) in [
        (json!({"dependentRequired": {"a": ["b"]}}), [seven, latest]),
        (
            json!({"type": "array", "items": {"$recursiveRef": "#"}}),
            [seven, earlier],
        ),
        (
            json!({"$dynamicAnchor": "a", "type": "array", "items": {"$dynamicRef": "#a"}}),
            [earlier, latest],
        ),
        (
            json!({"contains": {"type": "string"}, "unevaluatedItems": false}),
            [latest, earlier],
        ),
    ] {
        let roots = drafts.map(|draft| {
            let mut root = schema.clone();
            root["$schema"] = draft.into();
            root["$id"] = "https://example.com/a".into();
            root
        });
        let embedded = roots
            .clone()
            .map(|inner| json!({"$schema": latest, "properties": {"a": inner}}));
        for [wider, narrower] in [roots, embedded] {
            assert_ne!(compare(&narrower, &wider), "", "{narrower}");
            assert_eq!(compare(&narrower, &narrower), "", "{narrower}");
            assert_eq!(compare(&wider, &wider), "", "{wider}");
        }
    }
}
