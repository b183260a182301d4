use super::ProtobufSchema;
use crate::JsonStyle::Readable;
use crate::compatibility::StepBudget;

fn parse(text: &str) -> ProtobufSchema {
    ProtobufSchema::parse(text, &[]).unwrap_or_else(|reason| panic!("{reason}\n{text}"))
}

const PROTO3: &str = r#"syntax = "proto3";
package shop.v1;

import "confluent/meta.proto";
import "google/protobuf/timestamp.proto";

option java_package = "com.shop";

message Order {
  reserved 20 to 29;
  reserved "old";
  int64 id = 1 [json_name = "ID", (confluent.field_meta) = { params: { key: "a", value: "\"" }, tags: "PII" }];
  optional string note = 2;

  message Line {
    shop.v1.Order Order = 1;
  }

  map<string, Line> lines = 3;
  oneof payment {
    State state = 4;
    google.protobuf.Timestamp paid_at = 5;
  }
}

enum State {
  NEW = 0;
  PAID = 1 [deprecated = true];
}

service Shop {
  rpc Watch(.shop.v1.Order) returns (stream .shop.v1.Order);
}
"#;

const PROTO2: &str = r#"syntax = "proto2";

message A {
  required string name = 1 [default = "a\"b"];
  optional bytes raw = 2 [default = "\001"];
  repeated group Item = 3 {
    optional double weight = 1 [default = -inf];
  }
  extensions 100 to max;
}

extend A {
  repeated int32 more = 100 [packed = true];
}
"#;

#[test]
fn text_and_descriptor_print_the_same() {
    for text in [PROTO3, PROTO2] {
        let schema = parse(&format!("// A comment.\n{}", text.replace("\n  ", "\n\t")));
        assert_eq!(schema.print(false), text);
        assert_eq!(parse(&schema.serialized()).print(false), text);
    }
}

#[test]
fn normalization_sorts_fields() {
    let [one, other] = ["int32 a = 1; int32 b = 2;", "int32 b = 2; int32 a = 1;"]
        .map(|fields| parse(&format!("syntax = 'proto3'; message M {{ {fields} }}")));
    assert_ne!(one.print(false), other.print(false));
    assert_eq!(one.print(true), other.print(true));
}

#[test]
fn message_indexes_survive_printing() {
    let text =
        "syntax = 'proto3'; message A {} message B { map<int32, int32> m = 1; message C { sint64 n = 1; } }";
    for (schema, index) in [(parse(text), 0), (parse(&parse(text).serialized()), 2)] {
        let stored = parse(&schema.print(false));
        let mut payload = Vec::new();
        stored.encode(Some("B.C"), r#"{"n":-1}"#, &mut payload).unwrap();
        assert_eq!(payload, [4, 2, index, 8, 1]);
        assert_eq!(stored.decode(&payload, Readable).unwrap(), r#"{"n":-1}"#);
        assert_eq!(
            stored.message_name(&[4, 2, 0]).as_deref(),
            Some("B.C"),
            "without the map's entry"
        );
        assert_eq!(stored.message_name(&[0]).as_deref(), Some("A"));
        assert!(stored.decode(&[2, 40], Readable).is_err());
    }
}

#[test]
fn bad_schemas_are_rejected_with_the_line() {
    let deep_option = format!("option (a) = {}{};", "{ a ".repeat(10_000), "}".repeat(10_000));
    for (text, expected) in [
        ("syntax = 'proto3';\nmessage M { Missing a = 1; }", "line 2:13"),
        ("import '/etc/hostname';", "line 1:8"),
        ("import 'Cargo.toml';", "add a reference"),
        ("abcd", "neither"),
        ("edition = '2023';", "editions are not supported"),
        (
            "message M { reserved 1 to max; reserved 5; }",
            "reserves the number 5 twice",
        ),
        (
            &format!("message M {{ {} }}", "optional X a = 1;".repeat(2000)),
            "'M.a'",
        ),
        (
            "message E { option map_entry = true; optional double key = 1; optional E value = 2; }",
            "map entry",
        ),
        (&format!("package {};", "a".repeat(501)), "the limit is 500"),
        (&deep_option, "at most 32 levels"),
        (
            &format!("option (a){} = 1;", ".a".repeat(10_000)),
            "at most 32 levels",
        ),
    ] {
        let reason = ProtobufSchema::parse(text, &[]).unwrap_err();
        assert!(reason.contains(expected), "{reason}");
    }
}

#[test]
fn nested_any_values_are_bounded() {
    let schema = parse(
        "syntax = 'proto3'; import 'google/protobuf/any.proto'; message M { google.protobuf.Any a = 1; }",
    );
    let field = |tag: u8, bytes: &[u8]| {
        let mut out = vec![tag];
        prost::encoding::encode_varint(bytes.len() as u64, &mut out);
        [&out, bytes].concat()
    };
    let nested = (0..2000).fold(Vec::new(), |inner, _| {
        field(10, &[field(10, b"x/M"), field(18, &inner)].concat())
    });
    let reason = schema
        .decode(&[&[0], &nested[..]].concat(), Readable)
        .unwrap_err();
    assert!(reason.contains("nested"), "{reason}");
}

#[test]
fn compatibility_rules_name_the_field() {
    let file = |body: &str| parse(&format!("message N {{}} message M {{ {body} }}"));
    for (reader, writer, expected) in [
        (
            "optional int64 b = 1; optional bool c = 2;",
            "optional int32 a = 1; optional N d = 3;",
            "",
        ),
        (
            "optional string a = 1;",
            "optional int32 a = 1;",
            "FIELD_SCALAR_KIND_CHANGED M.a",
        ),
        (
            "optional N a = 1;",
            "optional int32 a = 1;",
            "FIELD_KIND_CHANGED M.a",
        ),
        (
            "optional N a = 1;",
            "optional M a = 1;",
            "FIELD_NAMED_TYPE_CHANGED M.a",
        ),
        (
            "optional int32 a = 1;",
            "repeated int32 a = 1;",
            "FIELD_NUMERIC_LABEL_CHANGED M.a",
        ),
        (
            "optional int32 a = 1;",
            "optional int64 a = 1;",
            "FIELD_TYPE_NARROWED M.a",
        ),
        (
            "optional string a = 1;",
            "optional bytes a = 1;",
            "FIELD_TYPE_NARROWED M.a",
        ),
        ("required int32 a = 1;", "", "REQUIRED_FIELD_ADDED M.a"),
        ("", "required int32 a = 1;", "REQUIRED_FIELD_REMOVED M.a"),
        (
            "oneof p { N a = 1; }",
            "oneof o { N a = 1; N b = 2; }",
            "ONEOF_FIELD_REMOVED M.b",
        ),
        ("", "message Inner {}", "MESSAGE_REMOVED M.Inner"),
        ("map<int32, N> b = 1;", "map<int32, N> a = 1;", ""),
        (
            "map<string, N> a = 1;",
            "map<int32, N> a = 1;",
            "FIELD_SCALAR_KIND_CHANGED M.AEntry.key",
        ),
        (
            "oneof o { N a = 1; }",
            "oneof o { N a = 1; N b = 2; }",
            "ONEOF_FIELD_REMOVED M.b",
        ),
        ("oneof o { N a = 1; N b = 2; }", "optional N a = 1;", ""),
        (
            "oneof p { N a = 1; N b = 2; }",
            "oneof o { N a = 1; N b = 2; }",
            "",
        ),
        (
            "oneof o { N a = 1; N b = 2; }",
            "optional N a = 1; optional N b = 2;",
            "MULTIPLE_FIELDS_MOVED_TO_ONEOF M.b",
        ),
        (
            "oneof o { N a = 1; N b = 2; }",
            "oneof o { N a = 1; } optional N b = 2;",
            "FIELD_MOVED_TO_EXISTING_ONEOF M.b",
        ),
    ] {
        let found = file(reader).check_reads(&file(writer), &mut StepBudget::default());
        assert_eq!(found.unwrap().summary(), expected, "{reader} reads {writer}");
    }
    let found =
        parse("package a; message M {}").check_reads(&parse("message M {}"), &mut StepBudget::default());
    assert_eq!(found.unwrap().summary(), "PACKAGE_CHANGED the package");
}

#[test]
fn a_reader_that_drops_items_or_values_is_incompatible() {
    let file = |body: &str| {
        parse(&format!(
            "enum One {{ A = 0; }} enum Two {{ B = 0; C = 1; }} message M {{ {body} }}"
        ))
    };
    let compare = |reader: &str, writer: &str| {
        file(reader)
            .check_reads(&file(writer), &mut StepBudget::default())
            .unwrap()
            .summary()
    };
    for (narrower, wider, rule) in [
        (
            "optional string a = 1;",
            "repeated string a = 1;",
            "FIELD_LABEL_NARROWED",
        ),
        ("optional M a = 1;", "repeated M a = 1;", "FIELD_LABEL_NARROWED"),
        (
            "optional M a = 3;",
            "map<int32, int32> a = 3;",
            "FIELD_LABEL_NARROWED",
        ),
        (
            "required One a = 1;",
            "required Two a = 1;",
            "REQUIRED_ENUM_NARROWED",
        ),
        (
            "optional One a = 1;",
            "optional int32 a = 1;",
            "FIELD_TYPE_NARROWED",
        ),
        (
            "extensions 1; extend M { optional int32 a = 1; }",
            "optional int64 a = 1;",
            "FIELD_TYPE_NARROWED",
        ),
    ] {
        assert_eq!(compare(narrower, wider), format!("{rule} M.a"));
        assert_eq!(compare(wider, narrower), "", "{wider}");
    }
    assert_eq!(compare("optional One a = 1;", "optional Two a = 1;"), "");
}

#[test]
fn indexes_skip_the_entries_that_the_text_does_not_spell_out() {
    let schema = parse("package p; message M { map<int32, int32> map_entry = 1; message A {} message B {} }");
    assert_eq!(schema.message_name(&[4, 0, 0]).unwrap(), "p.M.A");
    assert_eq!(schema.message_name(&[4, 0, 2]).unwrap(), "p.M.B");
}

#[test]
fn missing_required_fields_and_unknown_fields_are_reported() {
    let schema = parse("message M { repeated N n = 1; } message N { required int32 a = 1; }");
    let reason = schema.encode(None, r#"{"n":[{}]}"#, &mut Vec::new()).unwrap_err();
    assert!(reason.contains("N.a is missing"), "{reason}");
    let check =
        |body: &[u8]| schema.check_copy(body, schema.decode(body, Readable).unwrap().parse().unwrap());
    assert_eq!(check(&[0, 10, 2, 8, 0]), Ok(()));
    assert!(check(&[0, 10, 4, 8, 0, 16, 1]).is_err());
}

#[test]
fn only_a_stored_schema_may_have_undeclared_options() {
    let text = "message M { optional int32 a = 1 [(other.rule) = 1, (confluent.field_meta).tags = 'PII']; }";
    assert!(ProtobufSchema::parse(text, &[]).is_err());
    let schema = ProtobufSchema::parse_stored(text, &[]).unwrap();
    assert_eq!(schema.decode(&[0, 8, 1], Readable).unwrap(), r#"{"a":1}"#);
    assert!(schema.print(false).contains("PII"));
}

#[test]
fn the_data_decides_whether_an_index_counts_map_entries() {
    let schema = parse(
        "syntax = 'proto3'; message M { map<int32, int32> m = 1; \
         message A { string a = 1; int32 n = 2; message C {} } message B { int32 b = 1; } }",
    );
    assert_eq!(schema.message_name(&[4, 0, 2, 8, 1]).unwrap(), "M.B");
    assert_eq!(schema.message_name(&[4, 0, 2, 10, 1, b'x']).unwrap(), "M.A");
    assert_eq!(schema.message_name(&[4, 0, 2, 16, 1]).unwrap(), "M.A");
    assert_eq!(schema.message_name(&[6, 0, 2, 0]).unwrap(), "M.A.C");
}

#[test]
fn field_names_may_differ_only_in_case_and_underscores() {
    for (syntax, fields, json) in [
        (
            "proto3",
            "int64 userid = 1;\n  int64 user_id = 2;",
            r#"{"userid":1,"user_id":2}"#,
        ),
        (
            "proto3",
            "optional int64 id = 1 [json_name = \"é\"];\n  map<string, bool> ID = 2;",
            r#"{"id":1,"ID":{"a":true}}"#,
        ),
        (
            "proto2",
            "optional int64 user_id = 1;\n  required int64 userId = 2;",
            r#"{"user_id":1,"userId":2}"#,
        ),
    ] {
        let text = format!("syntax = \"{syntax}\";\n\nmessage A {{\n  {fields}\n}}\n");
        let schema = parse(&text);
        let mut from_descriptor = parse(&schema.serialized());
        from_descriptor.counts_map_entries = false;
        for schema in [schema, from_descriptor] {
            assert_eq!(schema.print(false), text);
            let mut body = Vec::new();
            schema.encode(None, json, &mut body).unwrap();
            assert_eq!(
                (&body[..3], schema.decode(&body, Readable).unwrap().as_str()),
                (&[0, 8, 1][..], json)
            );
        }
    }
    for fields in [
        "bool a_b = 1; bool aB = 2;",
        "bool a = 1; bool a = 2;",
        "reserved 'a'; bool a = 1; bool A = 2;",
    ] {
        let text = format!("syntax = 'proto3'; message A {{ {fields} }}");
        assert!(ProtobufSchema::parse(&text, &[]).is_err(), "{fields}");
    }
}

#[test]
fn a_descriptor_with_a_leading_dot_in_a_name_is_rejected() {
    // The package ".a" with the service "S", and the message ".M".
    for descriptor in ["EgIuYTIDCgFT", "IgQKAi5N"] {
        let reason = ProtobufSchema::parse(descriptor, &[]).expect_err(descriptor);
        assert!(reason.contains("is not a valid name"), "{reason}");
    }
}
