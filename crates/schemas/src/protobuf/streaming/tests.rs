use std::sync::LazyLock;

use proptest::prelude::*;
use proptest::sample::{Index, select};
use prost_reflect::{DynamicMessage, MessageDescriptor};

use crate::JsonStyle::{self, Readable, Standard};
use crate::json::{Outline, parse_unambiguous};
use crate::protobuf::ProtobufSchema;
use crate::protobuf::payload::{encode_message, to_json};

const FIELDS: &str = "
    _ int32 i32 = 1; _ int64 i64 = 2; _ uint32 u32 = 3; _ uint64 u64 = 4; _ sint32 s32 = 5; _ sint64 s64 = 6;
    _ fixed32 f32 = 7; _ fixed64 f64 = 8; _ sfixed32 sf32 = 9; _ sfixed64 sf64 = 10; _ float f = 12; _ double d = 11;
    _ bool b = 13; _ string long_name = 14; _ bytes raw = 15; _ E e = 16; _ M m = 17; optional int32 maybe = 18;
    repeated sint64 numbers = 19; repeated string texts = 20; repeated M ms = 21; repeated E es = 22; map<string, int32> map = 23;
    oneof choice { string one = 24; double other = 2500; }
    _ google.protobuf.Timestamp at = 26; _ google.protobuf.Int64Value wrapped = 27; _ google.protobuf.Value any = 28; _ N n = 29;";

/// The same message in proto3 and in proto2.
static SCHEMAS: LazyLock<[ProtobufSchema; 2]> = LazyLock::new(|| {
    [("proto3", "", ""), ("proto2", "optional", "required")].map(|(syntax, label, strict)| {
        let imports =
            ["timestamp", "wrappers", "struct"].map(|name| format!("import 'google/protobuf/{name}.proto';"));
        let (imports, fields) = (imports.concat(), FIELDS.replace(" _ ", &format!(" {label} ")));
        let others = format!("message N {{ {strict} int32 i32 = 1; }} enum E {{ A = 0; B = -2; }}");
        ProtobufSchema::parse(
            &format!("syntax = '{syntax}'; {imports} message M {{ {fields} }} {others}"),
            &[],
        )
        .unwrap()
    })
});

fn root(schema: &ProtobufSchema) -> MessageDescriptor {
    schema.message_named(None).unwrap()
}

/// The result of the stream and of the tree, if they have one.
fn encoded(schema: &ProtobufSchema, text: &str) -> [Option<Vec<u8>>; 2] {
    let mut streamed = vec![9];
    let fits = schema.plans().encode(&root(schema), text, &mut streamed);
    assert!(fits || streamed == [9]);
    let whole = parse_unambiguous(text, Outline::of(text))
        .and_then(|value| encode_message(root(schema), value, text));
    [fits.then(|| streamed.split_off(1)), whole.ok()]
}

fn decoded(schema: &ProtobufSchema, body: &[u8], style: JsonStyle) -> [Option<String>; 2] {
    let whole = DynamicMessage::decode(root(schema), body).ok();
    [
        schema.plans().decode(&root(schema), body, style, None),
        whole.and_then(|message| to_json(&message, style, usize::MAX).ok()),
    ]
}

const ORDINARY: &str = r#"{"other":0,"i32":-1,"i64":"-9007199254740993","u32":4294967295,"u64":18446744073709551615,"s32":-3,
    "s64":4,"f32":5,"f64":6,"sf32":-7,"sf64":-8,"f":0.1,"d":2,"b":true,"longName":"é\n","raw":"AP8=","e":"B","maybe":0,
    "m":{"m":{},"long_name":null},"numbers":[0,-1],"texts":["","a"],"ms":[{},{"i32":0}],"es":["A"],
    "at":"2026-01-02T03:04:05.600Z","wrapped":0,"n":{"i32":0}}"#;

#[test]
fn ordinary_messages_need_no_tree() {
    let long = format!(r#"{{"m":{{"numbers":[{}]}}}}"#, ["1"; 200].join(","));
    for schema in &*SCHEMAS {
        for text in ["{}", ORDINARY, &long] {
            let [streamed, whole] = encoded(schema, text);
            assert!(streamed.is_some() && streamed == whole, "{text}");
            for style in [Readable, Standard] {
                let [streamed, whole] = decoded(schema, whole.as_ref().unwrap(), style);
                assert!(streamed.is_some(), "{text}");
                assert_eq!(streamed, whole);
            }
        }
    }
}

#[test]
fn an_excerpt_has_only_the_named_fields_of_a_valid_message() {
    let (schema, names) = (&SCHEMAS[0], ["d", "n", "one"].map(str::to_owned));
    let excerpt = |body: &[u8]| schema.plans().decode(&root(schema), body, Readable, Some(&names));
    let [_, body] = encoded(schema, ORDINARY);
    assert_eq!(excerpt(&body.unwrap()).unwrap(), r#"{"d":2.0,"n":{"i32":0}}"#);
    assert_eq!(excerpt(&[14 << 3 | 2, 1, 0xff]), None);
}

#[test]
fn deep_and_expanding_messages_are_left_to_the_limits_of_the_tree() {
    let deep = format!("{}{{}}{}", r#"{"m":"#.repeat(20), "}".repeat(20));
    let [streamed, whole] = encoded(&SCHEMAS[0], &deep);
    assert_eq!(streamed, None);
    assert_eq!(decoded(&SCHEMAS[0], &whole.unwrap(), Readable)[0], None);

    let fields: Vec<_> = (2..200)
        .map(|number| format!("int32 field{number} = {number};"))
        .collect();
    let text = format!(
        "syntax = 'proto3'; message M {{ repeated M ms = 1; {} }}",
        fields.concat()
    );
    let wide = ProtobufSchema::parse(&text, &[]).unwrap();
    assert_eq!(decoded(&wide, &[10, 0].repeat(100), Readable)[0], None);
}

fn message() -> impl Strategy<Value = String> {
    let keys = "i32 i64 u32 u64 s32 s64 f32 f64 sf32 sf64 f d b long_name longName raw e m maybe numbers texts ms es map one other \
                at wrapped any n unknown";
    let values = r#"0 1 -1 -0.0 0.5 1.0 1e-50 1e39 2147483648 4294967296 -9223372036854775808 18446744073709551615 9007199254740993.0
        true false null "" "A" "B" "7" "-0" "AA==" "AA" "NaN" "1970-01-01T00:00:00Z" "1970-01-01T00:00:00.0000000001Z"
        [] [0] [null] [[]] ["A",""] [{}] {} {"i32":1} {"i32":null} {"i32":1,"i32":2} {"one":"","other":0}"#;
    let words = |text: &'static str| select(text.split_whitespace().collect::<Vec<_>>());
    let member = (words(keys), words(values)).prop_map(|(key, value)| format!(r#""{key}":{value}"#));
    proptest::collection::vec(member, 1..3).prop_map(|members| format!("{{{}}}", members.join(",")))
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]
    #[test]
    fn a_streamed_message_has_the_bytes_and_the_json_of_its_tree(texts in proptest::collection::vec(message(), 100)) {
        for (schema, text) in SCHEMAS.iter().flat_map(|schema| texts.iter().map(move |text| (schema, text))) {
            let [streamed, whole] = encoded(schema, text);
            prop_assert!(streamed.is_none() || streamed == whole, "{text}");
            if let Some(body) = whole {
                let [streamed, whole] = decoded(schema, &body, Standard);
                prop_assert!(streamed.is_none() || streamed == whole, "{text}");
            }
        }
    }

    #[test]
    fn changed_bytes_are_streamed_only_as_the_tree_reads_them(changes in proptest::collection::vec(any::<(Index, u8)>(), 20)) {
        for schema in &*SCHEMAS {
            let [_, body] = encoded(schema, ORDINARY);
            for (at, byte) in &changes {
                let mut changed = body.clone().unwrap();
                *at.get_mut(&mut changed) = *byte;
                let [streamed, whole] = decoded(schema, &changed, Readable);
                prop_assert!(streamed.is_none() || streamed == whole, "{changed:?}");
            }
        }
    }
}
