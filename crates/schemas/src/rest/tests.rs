use std::collections::HashSet;

use proptest::prelude::*;
use serde_json::{Value, json};

use super::{RequiredPermission, RestRequest, plan, plan_with};
use crate::limits::{REFERENCE_DEPTH, SCHEMA_BYTES, SUBJECT_VERSIONS};
use crate::tasks::{InProcessRunner, TaskRunner, without_tasks};
use crate::{Registry, RegistryError, RegistryRecord};

/// A registry with its log. Subjects that start with `secret` are hidden from listings.
#[derive(Default)]
struct TestRegistry {
    registry: Registry,
    log: Vec<RegistryRecord>,
}

impl TestRegistry {
    fn append(&mut self, record: RegistryRecord) {
        self.registry
            .apply(self.log.len() as i64, &record.key, record.value.as_deref())
            .unwrap();
        self.log.push(record);
    }

    fn call(&mut self, line: &str, body: Value) -> Result<Value, RegistryError> {
        let (method, target) = line.split_once(' ').unwrap();
        let request = RestRequest::parse(method, target, body.to_string().as_bytes())?;
        let planned = plan(&self.registry, &request, &|subject| {
            !subject.starts_with("secret")
        })?;
        assert!(planned.records.is_empty() || request.change().is_some());
        planned.records.into_iter().for_each(|record| self.append(record));
        Ok(planned.body)
    }

    fn ok(&mut self, line: &str) -> Value {
        self.call(line, Value::Null)
            .unwrap_or_else(|error| panic!("{line}: {error}"))
    }

    fn code(&mut self, line: &str, body: Value) -> u32 {
        self.call(line, body).expect_err(line).error_code
    }

    fn register(&mut self, subject: &str, body: Value) -> Result<i64, RegistryError> {
        Ok(
            self.call(&format!("POST /subjects/{subject}/versions"), body)?["id"]
                .as_i64()
                .unwrap(),
        )
    }

    fn set(&mut self, target: &str, body: Value) {
        self.call(&format!("PUT {target}"), body).unwrap();
    }

    /// The registry that a broker loads after compaction has removed old records and tombstones.
    fn compacted(&self) -> Self {
        let mut seen = HashSet::new();
        let kept: Vec<_> = self
            .log
            .iter()
            .rev()
            .filter(|record| seen.insert(&record.key) && record.value.is_some())
            .collect();
        let mut loaded = Self::default();
        kept.into_iter()
            .rev()
            .for_each(|record| loaded.append(record.clone()));
        loaded
    }
}

fn avro(fields: Value) -> Value {
    json!({"schema": json!({"type": "record", "name": "R", "fields": fields}).to_string()})
}

/// Schemas that differ only in a default, and so are compatible with each other.
fn numbered(number: usize) -> Value {
    avro(json!([{"name": "a", "type": "int", "default": number}]))
}

#[test]
fn a_schema_has_one_id_in_each_context() {
    let mut test = TestRegistry::default();
    assert_eq!(test.register("a", numbered(1)), Ok(1));
    assert_eq!(test.register("a", numbered(2)), Ok(2));
    assert_eq!(test.register("b", numbered(2)), Ok(2));
    let reordered = r#"{ "type": "record", "name": "R", "fields": [{"type": {"type": "int"}, "name": "a", "default": 1}] }"#;
    assert_eq!(test.register("a", json!({"schema": reordered})), Ok(1));
    assert_eq!(test.log.len(), 3);
    assert_eq!(test.register(":.eu:c", numbered(2)), Ok(1));
    assert_eq!(test.ok("GET /schemas/ids/1")["schema"], numbered(1)["schema"]);
    for target in [
        "/schemas/ids/1?subject=:.eu:",
        "/schemas/ids/1?subject=c",
        "/contexts/.eu/schemas/ids/1",
    ] {
        assert_eq!(
            test.ok(&format!("GET {target}"))["schema"],
            numbered(2)["schema"],
            "{target}"
        );
    }
    let guid = test.ok("GET /contexts/eu/subjects/c/versions/latest")["guid"].take();
    assert_eq!(
        test.ok(&format!("GET /schemas/guids/{}/subjects", guid.as_str().unwrap())),
        json!([":.eu:c", "a", "b"])
    );
    assert_eq!(test.ok("GET /contexts"), json!([".", ".eu"]));
    assert_eq!(
        test.ok("GET /subjects?subjectPrefix=&offset=1&limit=5"),
        json!(["b"])
    );
    assert_eq!(
        test.ok("GET /schemas/ids/2/versions"),
        json!([{"subject": "a", "version": 2}, {"subject": "b", "version": 1}])
    );
    assert_eq!(
        test.ok("GET /schemas?latestOnly=true").as_array().unwrap().len(),
        2
    );
    assert_eq!(test.call("POST /subjects/a", numbered(1)).unwrap()["version"], 1);
    assert_eq!(test.code("POST /subjects/a", numbered(3)), 40403);
    for (line, code) in [
        ("GET /subjects/c/versions", 40401),
        ("GET /subjects/a/versions/3", 40402),
        ("GET /subjects/a/versions/0", 42202),
        ("GET /schemas/ids/3", 40403),
        ("GET /associations/resources/-/orders", 404),
        ("PUT /subjects/a", 405),
        ("GET /config/:.::.:a", 42208),
        ("DELETE /subjects/:.::.eu:c", 0),
        ("DELETE /config//", 0),
    ] {
        assert_eq!(
            test.call(line, Value::Null)
                .map_or_else(|error| error.error_code, |_| 0),
            code,
            "{line}"
        );
    }
}

#[test]
fn only_an_inherited_violation_of_a_stricter_rule_passes_a_transitive_level() {
    // There are more changed fields than one comparison reports.
    let proto = |kind: &str, more: &str| {
        let fields: Vec<_> = (1..30)
            .map(|number| format!("{kind} f{number} = {number};"))
            .collect();
        let text = format!("syntax = 'proto3'; message M {{ {} {more} }}", fields.concat());
        json!({"schemaType": "PROTOBUF", "schema": text})
    };
    let time = |unit: &str, name: &str| {
        avro(json!([
            {"name": "t", "type": {"type": "long", "logicalType": unit}},
            {"name": name, "type": "int", "default": 0},
        ]))
    };
    let choice = |names: &[&str], most: u8| {
        let branch = |&name: &&str| json!({"type": "object", "properties": {name: {"type": "string"}}});
        let branches: Vec<_> = names.iter().map(branch).collect();
        let schema = json!({"properties": {"e": {"oneOf": branches}, "n": {"maximum": most}}});
        json!({"schemaType": "JSON", "schema": schema.to_string()})
    };
    let widened = [proto("int32", "int32 gone = 40;"), proto("int64", "")];
    let broken = [proto("string", ""), proto("int64", "")];
    let rescaled = [time("timestamp-millis", "a"), time("timestamp-micros", "a")];
    let overlapping = [choice(&["a", "b"], 1), choice(&["a", "b", "c"], 1)];
    for (level, history, new, expected) in [
        ("FULL", &widened, proto("int64", "string added = 41;"), true),
        ("FORWARD", &widened, proto("int64", "string added = 41;"), true),
        ("FORWARD", &widened, proto("int64", "string gone = 40;"), false),
        ("FULL", &widened, proto("int64", "int64 gone = 40;"), false),
        ("FULL", &widened, proto("int32", ""), false),
        ("FULL", &broken, proto("int64", "string added = 41;"), false),
        ("FULL", &rescaled, time("timestamp-micros", "b"), true),
        ("BACKWARD", &overlapping, choice(&["a", "b", "c"], 2), true),
    ] {
        let mut test = TestRegistry::default();
        test.set("/config", json!({"compatibility": "NONE"}));
        for version in history {
            test.register("s", version.clone()).unwrap();
        }
        test.set("/config", json!({"compatibility": format!("{level}_TRANSITIVE")}));
        let tested = test.call("POST /compatibility/subjects/s/versions", new.clone());
        assert_eq!(tested.unwrap()["is_compatible"], expected, "{level} {new}");
        if expected {
            let with_first = test.call("POST /compatibility/subjects/s/versions/1", new.clone());
            assert_eq!(with_first.unwrap()["is_compatible"], false, "{level} {new}");
        }
        assert_eq!(test.register("s", new).is_ok(), expected);
    }
}

/// Registers two versions unchecked. The third is compatible with the second, and must break `rule` against the first.
fn assert_not_inherited([first, second, third]: [Value; 3], rule: &str) {
    let mut test = TestRegistry::default();
    test.set("/config", json!({"compatibility": "NONE"}));
    test.register("s", first).unwrap();
    test.register("s", second).unwrap();
    test.set("/config", json!({"compatibility": "BACKWARD_TRANSITIVE"}));
    let tested = test.call(
        "POST /compatibility/subjects/s/versions?verbose=true",
        third.clone(),
    );
    let tested = tested.unwrap().to_string();
    assert!(
        tested.contains(rule) && tested.contains("version 1"),
        "{third}: {tested}"
    );
    assert!(test.register("s", third).is_err());
}

#[test]
fn an_inherited_json_violation_hides_no_other() {
    let (draft_4, draft_7) = (
        "http://json-schema.org/draft-04/schema#",
        "http://json-schema.org/draft-07/schema#",
    );
    // The first ends the comparison at once, and the second fills its list.
    for (later, property) in [
        (
            "https://json-schema.org/draft/2020-12/schema",
            json!({"dependentRequired": {"a": ["b"]}}),
        ),
        (draft_4, json!({"type": "integer"})),
    ] {
        let version = |draft: &str, required: &[&str], last: Value| {
            let mut schema = json!({"$schema": draft, "required": required, "properties": {"z": last}});
            for number in 0..25 {
                schema["properties"][format!("p{number}")] = property.clone();
            }
            json!({"schemaType": "JSON", "schema": schema.to_string()})
        };
        let versions = [
            version(draft_7, &["p0"], json!({})),
            version(later, &["p0", "z"], json!({"default": 0})),
            version(later, &["p0", "z"], json!({})),
        ];
        assert_not_inherited(versions, "REQUIRED_ATTRIBUTE_ADDED");
    }
}

#[test]
fn an_inherited_avro_or_protobuf_violation_hides_no_other() {
    let decimal = |name: &str, aliases: &[&str], scale: u8| {
        avro(json!([{"name": "d", "type": {
            "type": "fixed", "name": name, "aliases": aliases, "size": 8,
            "logicalType": "decimal", "precision": 9, "scale": scale,
        }}]))
    };
    assert_not_inherited(
        [
            decimal("A", &[], 2),
            decimal("B", &["A"], 3),
            decimal("B", &[], 3),
        ],
        "NAME_MISMATCH",
    );

    let field = |name: &str, aliases: &[&str]| json!({"name": name, "aliases": aliases, "type": "int"});
    let aliased = [
        json!(["a", "b", "c", "d"].map(|name| field(name, &[]))),
        json!([field("a", &["b"]), field("c", &[])]),
        json!([field("a", &["b"]), field("c", &["d"])]),
    ];
    assert_not_inherited(aliased.map(avro), "AMBIGUOUS_FIELD_ALIAS");

    let proto = |fields: &str| json!({"schemaType": "PROTOBUF", "schema": format!("syntax = 'proto3'; message M {{ {fields} }}")});
    let entries = [
        "map<string, int32> m = 1;",
        "E m = 1; message E { string key = 1; }",
        "E m = 1; message E { string key = 1; string value = 2; }",
    ];
    assert_not_inherited(entries.map(proto), "FIELD_SCALAR_KIND_CHANGED");
}

#[test]
fn levels_choose_the_versions_and_the_direction() {
    let (none, optional) = (avro(json!([])), numbered(0));
    let required = avro(json!([{"name": "a", "type": "int"}]));
    for (level, accepts_required, accepts_removal) in [
        ("BACKWARD", true, true),
        ("BACKWARD_TRANSITIVE", false, true),
        ("FORWARD", true, true),
        ("FORWARD_TRANSITIVE", true, false),
        ("FULL", true, true),
        ("FULL_TRANSITIVE", false, false),
        ("NONE", true, true),
    ] {
        let mut test = TestRegistry::default();
        test.set("/config", json!({"compatibility": level}));
        for (subject, first, last, expected) in [
            ("a", &none, &required, accepts_required),
            ("b", &required, &none, accepts_removal),
        ] {
            test.register(subject, first.clone()).unwrap();
            test.register(subject, optional.clone()).unwrap();
            let tested = test.call(
                &format!("POST /compatibility/subjects/{subject}/versions"),
                last.clone(),
            );
            assert_eq!(tested.unwrap()["is_compatible"], expected, "{level} {subject}");
            assert_eq!(
                test.register(subject, last.clone()).is_ok(),
                expected,
                "{level} {subject}"
            );
        }
    }
    let mut test = TestRegistry::default();
    test.register("a", none).unwrap();
    let error = test.register("a", required.clone()).unwrap_err();
    assert!(
        error.status() == 409
            && error
                .message
                .contains("READER_FIELD_MISSING_DEFAULT_VALUE at R.a"),
        "{error}"
    );
    assert_eq!(test.code("GET /config/a", Value::Null), 40408);
    assert_eq!(test.code("PUT /config/a", json!({"alias": "b"})), 422);
    test.set("/config/a", json!({"compatibility": "forward"}));
    test.set("/config/a", json!({"normalize": true}));
    assert_eq!(
        test.ok("GET /config/a"),
        json!({"compatibilityLevel": "FORWARD", "normalize": true})
    );
    assert_eq!(test.register("a", required), Ok(2));
}

#[test]
fn deletion_is_soft_first_and_respects_references() {
    let mut test = TestRegistry::default();
    test.register("base", numbered(1)).unwrap();
    let user =
        json!({"schema": r#"["null","R"]"#, "references": [{"name": "R", "subject": "base", "version": -1}]});
    assert_eq!(test.register("user", user.clone()), Ok(2));
    assert_eq!(test.ok("GET /subjects/base/versions/1/referencedby"), json!([2]));
    assert_eq!(test.code("DELETE /subjects/base", Value::Null), 42206);
    assert_eq!(
        test.code("DELETE /subjects/user?permanent=true", Value::Null),
        40405
    );
    assert_eq!(test.ok("DELETE /subjects/user"), json!([1]));
    assert_eq!(test.code("DELETE /subjects/user", Value::Null), 40404);
    assert_eq!(test.ok("DELETE /subjects/base/versions/latest"), 1);
    assert_eq!(test.register("other", user).unwrap_err().error_code, 42201);
    assert_eq!(
        (test.ok("GET /subjects"), test.ok("GET /subjects?deleted=true")),
        (json!([]), json!(["base", "user"]))
    );
    assert_eq!(test.ok("GET /schemas/ids/2")["references"][0]["version"], 1);
    assert_eq!(
        test.code("DELETE /subjects/base?permanent=true", Value::Null),
        42206
    );
    test.ok("DELETE /subjects/user?permanent=true");
    assert_eq!(test.code("GET /schemas/ids/2", Value::Null), 40403);
    let again = test.call("POST /subjects/base/versions", numbered(1)).unwrap();
    assert_eq!((&again["id"], &again["version"]), (&json!(1), &json!(2)));
    assert_eq!(test.compacted().register("new", numbered(9)), Ok(3));
}

#[test]
fn an_import_keeps_ids_versions_and_text() {
    let mut test = TestRegistry::default();
    let imported = |id: i32, version: i32, text: &str| json!({"schema": text, "id": id, "version": version});
    test.register("a", numbered(1)).unwrap();
    assert_eq!(
        test.register("b", imported(70, 3, "\"int\""))
            .unwrap_err()
            .error_code,
        42205
    );
    assert_eq!(test.code("PUT /mode", json!({"mode": "IMPORT"})), 42205);
    test.set("/mode/b", json!({"mode": "IMPORT"}));
    assert_eq!(test.register("b", imported(70, 3, " \"int\" ")), Ok(70));
    assert_eq!(test.register("b", imported(60, 2, "\"string\"")), Ok(60));
    assert_eq!(
        test.register("b", imported(1, 4, "\"long\""))
            .unwrap_err()
            .error_code,
        42205
    );
    assert_eq!(
        test.register("b", imported(71, 3, "\"long\""))
            .unwrap_err()
            .error_code,
        42207
    );
    assert_eq!(test.ok("GET /subjects/b/versions/latest/schema"), " \"int\" ");
    assert_eq!(test.register("a", numbered(2)), Ok(71));
    let lenient = r#"{"type":"fixed","name":"a-b","size":1}"#;
    assert_eq!(test.register("b", imported(5, 1, lenient)), Ok(5));
    test.ok("DELETE /mode/b");
    assert_eq!(test.register("b", json!({"schema": lenient})), Ok(5));
    test.set("/mode", json!({"mode": "READONLY"}));
    assert_eq!(test.register("a", numbered(2)), Ok(71));
    assert_eq!(test.register("a", numbered(3)).unwrap_err().error_code, 42205);
    assert_eq!(test.code("DELETE /subjects/a", Value::Null), 42205);
}

#[test]
fn another_registrys_records_keep_their_ids_and_can_be_deleted() {
    let mut test = TestRegistry::default();
    let schema = |subject: &str, id: i32, text: &str| json!({"subject": subject, "version": 1, "id": id, "schema": text, "ts": 1});
    for (key, value) in [
        (json!({"keytype": "NOOP", "magic": 0}), Value::Null),
        (
            json!({"keytype": "CONTEXT", "tenant": "default", "context": ".x"}),
            json!({"context": ".x"}),
        ),
        (
            json!({"keytype": "SCHEMA", "subject": "a", "version": 1, "magic": 1, "seq": 2, "node": 0}),
            schema("a", 41, "{\"type\": \"int\"}"),
        ),
        (
            json!({"keytype": "SCHEMA", "subject": "b", "version": 1, "magic": 1, "seq": 2, "node": 1}),
            schema("b", 41, "\"long\""),
        ),
        (
            json!({"keytype": "CONFIG", "subject": "a", "magic": 0}),
            json!({"compatibilityLevel": "FULL", "validateFields": true}),
        ),
    ] {
        let value = (!value.is_null()).then(|| value.to_string().into_bytes());
        test.append(RegistryRecord {
            key: key.to_string().into_bytes(),
            value,
        });
    }
    assert!(test.registry.apply(9, b"junk", None).is_err());
    assert!(
        test.registry
            .apply(9, br#"{"keytype":"SCHEMA"}"#, Some(br#"{"id":50}"#))
            .is_err()
    );
    assert_eq!(
        test.ok("GET /subjects"),
        json!(["a"]),
        "b lost the race for its id"
    );
    assert_eq!(test.ok("GET /config/a"), json!({"compatibilityLevel": "FULL"}));
    assert_eq!(test.register("a", json!({"schema": "\"int\""})), Ok(41));
    assert_eq!(test.register("c", numbered(1)), Ok(51));
    assert_eq!(
        test.log.last().unwrap().key,
        br#"{"keytype":"SCHEMA","subject":"c","version":1,"magic":1}"#
    );
    test.ok("DELETE /subjects/a");
    test.ok("DELETE /subjects/a?permanent=true");
    let mut loaded = test.compacted();
    assert_eq!(
        loaded.code("GET /subjects/a/versions?deleted=true", Value::Null),
        40401
    );
    assert_eq!(loaded.code("GET /config/a", Value::Null), 40408);
}

#[test]
fn limits_are_named_in_their_errors() {
    let mut test = TestRegistry::default();
    let error = test
        .register("a", json!({"schema": " ".repeat(SCHEMA_BYTES + 1)}))
        .unwrap_err();
    assert!(error.message.contains("the limit is 524288"), "{error}");
    let link = |number: usize| {
        let references = number
            .checked_sub(1)
            .map(|before| json!([{"name": "x", "subject": format!("s{before}"), "version": 1}]));
        json!({"schema": "\"int\"", "references": references})
    };
    let failed =
        (0..100).find_map(|number| Some((number, test.register(&format!("s{number}"), link(number)).err()?)));
    let (number, error) = failed.unwrap();
    assert!(
        number == REFERENCE_DEPTH + 1 && error.message.contains("chain"),
        "{number} {error}"
    );
}

#[test]
fn hidden_subjects_stay_hidden() {
    let mut test = TestRegistry::default();
    test.register("secret", numbered(1)).unwrap();
    assert_eq!(
        (test.ok("GET /subjects"), test.ok("GET /schemas")),
        (json!([]), json!([]))
    );
    assert_eq!(test.code("GET /schemas/ids/1?subject=open", Value::Null), 40301);
    test.register("open", numbered(1)).unwrap();
    assert_eq!(
        test.ok("GET /schemas/ids/1/subjects?subject=secret"),
        json!(["open"])
    );
    let permissions = |method, target, body: Value| {
        RestRequest::parse(method, target, body.to_string().as_bytes())
            .unwrap()
            .permissions()
    };
    let referring = json!({"schema": "", "references": [{"name": "R", "subject": "secret", "version": 1}]});
    assert_eq!(
        permissions("POST", "/subjects/:.:a%2Fb/versions", referring),
        [
            RequiredPermission::Register("a/b".to_owned()),
            RequiredPermission::Read("secret".to_owned())
        ]
    );
    for (target, mode) in [
        ("/mode/a", "IMPORT"),
        ("/mode/:.:", "READONLY"),
        ("/contexts/.eu/mode", "READONLY"),
    ] {
        assert_eq!(
            permissions("PUT", target, json!({"mode": mode})),
            [RequiredPermission::ConfigureRegistry]
        );
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]
    #[test]
    fn compaction_changes_nothing_and_no_id_gets_a_second_schema(
        steps in proptest::collection::vec((0..8, 0..2_usize, 1..4_usize), 1..40),
    ) {
        let mut test = TestRegistry::default();
        let mut meanings = std::collections::HashMap::new();
        for (action, subject, number) in steps {
            let target = match action {
                0 => format!("s{subject}"),
                1 => format!("s{subject}?permanent=true"),
                2 => format!("s{subject}/versions/{number}"),
                3 => format!("s{subject}/versions/{number}?permanent=true"),
                4 => {
                    let (mut loaded, all) = (test.compacted(), "GET /schemas?deleted=true");
                    prop_assert_eq!(loaded.ok(all), test.ok(all));
                    test = loaded;
                    continue;
                }
                _ => {
                    let id = test.register(&format!("s{subject}"), numbered(number)).unwrap();
                    prop_assert_eq!(*meanings.entry(id).or_insert(number), number);
                    continue;
                }
            };
            if let Err(error) = test.call(&format!("DELETE /subjects/{target}"), Value::Null) {
                prop_assert_eq!(error.status(), 404);
            }
        }
    }
}

fn protobuf(text: &str) -> Value {
    json!({"schemaType": "PROTOBUF", "schema": text})
}

#[test]
fn a_registration_returns_the_inherited_rules() {
    let (mut test, mut first) = (TestRegistry::default(), numbered(1));
    first["ruleSet"] = json!({"domainRules": [{"type": "ENCRYPT"}]});
    test.register("a", first.clone()).unwrap();
    for number in [1, 2] {
        let response = test.call("POST /subjects/a/versions", numbered(number)).unwrap();
        assert_eq!(response["ruleSet"], first["ruleSet"]);
        assert_eq!(response["schema"], numbered(number)["schema"]);
    }
}

#[test]
fn avro_is_found_as_java_prints_it() {
    let mut test = TestRegistry::default();
    let hash = |size: u8| json!({"type": "fixed", "name": "Hash", "size": size});
    test.register("hash", json!({"schema": hash(4).to_string()}))
        .unwrap();
    let list = json!({"type": "array", "name": "list", "items": "Hash"});
    let mut source = avro(json!([{"name": "a", "type": list, "doc": null, "aliases": []}]));
    source["references"] = json!([{"name": "Hash", "subject": "hash", "version": 1}]);
    assert_eq!(test.register("a", source), Ok(2));
    let inline = |size| avro(json!([{"name": "a", "type": {"type": "array", "items": hash(size)}}]));
    assert_eq!(test.register("a", inline(4)), Ok(2));
    assert_eq!(test.code("POST /subjects/a", inline(5)), 40403);
}

#[test]
fn protobuf_spellings_match_unless_their_message_indexes_differ() {
    let mut test = TestRegistry::default();
    let file = |body: &str| {
        protobuf(&format!(
            "syntax = 'proto3'; message M {{ {body} message N {{}} }}"
        ))
    };
    assert_eq!(test.register("a", file("oneof o { N a = 1; } N b = 2;")), Ok(1));
    assert_eq!(test.register("a", file("N b = 2; oneof o { N a = 1; }")), Ok(1));
    let entry = "message AEntry { option map_entry = true; bool key = 1; N value = 2; }";
    let explicit = file(&format!("repeated AEntry a = 1; {entry}"));
    assert_eq!(test.register("b", explicit.clone()), Ok(2));
    for (route, id) in [("b", 2), ("b/versions", 3), ("b", 3)] {
        let response = test.call(
            &format!("POST /subjects/{route}?normalize=true"),
            explicit.clone(),
        );
        assert_eq!(response.unwrap()["id"], id);
    }
    assert_eq!(test.register("b", file("map<bool, N> a = 1;")), Ok(3));
}

#[test]
fn protobuf_that_confluent_accepts_is_registered_and_found() {
    for text in [
        "message M { optional int32 a = 1 [(confluent.field_meta) = { rules: [{ expr: 'true' }] }]; }",
        "package a.confluent; import 'confluent/meta.proto'; option (.confluent.file_meta).doc = 'x';",
        "\u{feff}import 'confluent/type/variant.proto';",
    ] {
        let mut test = TestRegistry::default();
        assert_eq!(test.register("a", protobuf(text)), Ok(1));
        assert_eq!(test.call("POST /subjects/a", protobuf(text)).unwrap()["id"], 1);
    }
}

#[test]
fn a_guid_names_one_schema() {
    let (mut test, mut guids) = (TestRegistry::default(), HashSet::new());
    let text = |format: &str| json!({"schemaType": format, "schema": r#"{"type":"string"}"#});
    let referrer = json!({"schema": "[\"R\"]", "references": [{"name": "R", "subject": "r", "version": 1}]});
    for (subject, body) in [
        ("a", text("AVRO")),
        ("b", text("JSON")),
        ("r", numbered(1)),
        (":.eu:r", numbered(2)),
        ("c", referrer.clone()),
        (":.eu:c", referrer),
    ] {
        test.register(subject, body).unwrap();
        let stored = test
            .compacted()
            .ok(&format!("GET /subjects/{subject}/versions/1"));
        assert!(guids.insert(stored["guid"].to_string()), "{subject}");
    }
    assert_eq!(test.register("d", text("JSON")), Ok(2));
}

#[test]
fn metadata_counts_with_its_size_in_memory() {
    let (mut test, mut body) = (TestRegistry::default(), numbered(1));
    body["metadata"] = json!({"a": vec![json!({"b": 0}); 100]});
    test.register("a", body).unwrap();
    assert!(test.registry.version("a", 1).unwrap().size() > 100 * 640);
}

#[test]
fn a_stored_text_is_found_without_a_task() {
    let mut test = TestRegistry::default();
    test.register("a", avro(json!([]))).unwrap();
    for path in [
        "/subjects/a",
        "/subjects/a/versions",
        "/compatibility/subjects/a/versions/1",
    ] {
        let succeeds = |body: Value| {
            let request = RestRequest::parse("POST", path, body.to_string().as_bytes()).unwrap();
            without_tasks(|runner| plan_with(&test.registry, &request, &|_| true, runner).is_ok())
        };
        assert_eq!(succeeds(avro(json!([]))), Some(true));
        assert_eq!(succeeds(json!({"schema": "\"int\""})), None);
    }
}

#[test]
fn a_record_name_takes_a_task_only_once_unless_the_data_decides() {
    let mut test = TestRegistry::default();
    let text = "syntax = 'proto3'; message A { map<string, bool> m = 1; message B { bool b = 1; } message C { bool c = 2; } }";
    test.register("a", json!({"schemaType": "PROTOBUF", "schema": text}))
        .unwrap();
    let version = test.registry.version("a", 1).unwrap();
    for (body, expected, is_kept) in [
        (&[0][..], "A", true),
        (&[4, 0, 2, 8, 1], "A.B", false),
        (&[4, 0, 2, 16, 1], "A.C", false),
    ] {
        let name = |runner: &dyn TaskRunner| test.registry.record_name(version, body, runner);
        assert_eq!(without_tasks(name), None);
        assert_eq!(name(&InProcessRunner::default()), Ok(Some(expected.to_owned())));
        assert_eq!(without_tasks(name).is_some(), is_kept);
    }
}

#[test]
fn json_is_encoded_with_a_version() {
    let mut test = TestRegistry::default();
    test.register("a", json!({"schema": "\"long\""})).unwrap();
    let line = "POST /subjects/a/versions/latest/encode";
    assert_eq!(
        test.call(line, json!({"json": "1"})),
        Ok(json!({"id": 1, "payload": "AAAAAAEC"}))
    );
    for body in [
        json!({"json": "1.5"}),
        json!({"json": 1}),
        json!({"json": "1", "message": "A"}),
    ] {
        assert_eq!(test.code(line, body), 422);
    }
}

#[test]
fn soft_deleted_versions_do_not_count_towards_the_limit_of_a_subject() {
    let mut test = TestRegistry::default();
    for version in 1..=SUBJECT_VERSIONS {
        let key = json!({"keytype": "SCHEMA", "subject": "a", "version": version, "magic": 1});
        let value =
            json!({"subject": "a", "version": version, "id": 1, "schema": "\"int\"", "deleted": false});
        test.append(RegistryRecord {
            key: key.to_string().into(),
            value: Some(value.to_string().into()),
        });
    }
    let wider = json!({"schema": "\"long\""});
    let error = test.register("a", wider.clone()).unwrap_err();
    assert!(error.message.contains("limit of 10000 versions"), "{error}");
    test.ok("DELETE /subjects/a/versions/1");
    assert_eq!(test.register("a", wider), Ok(2));
}
