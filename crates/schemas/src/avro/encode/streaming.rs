//! Encodes JSON while it is parsed, without building a tree of its records, arrays and strings.
//!
//! Every other value goes to [`AvroEncoder`], which has the rules. This module gives up on any text that does not fit by the
//! strict ones. The encoder then gets the whole tree, and either fits it otherwise or explains why it cannot.

use std::fmt;
use std::ops::Range;

use serde::Deserialize;
use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde_json::Value;

use super::AvroEncoder;
use crate::JsonStyle;
use crate::avro::{AvroField, AvroSchema, AvroType, TypeIndex};
use crate::compatibility::StepBudget;
use crate::json::{Outline, count_members};
use crate::json_schema::numbers::RoundedNumbers;
use crate::limits::{DECODED_BYTES, JSON_DEPTH};
use crate::payload::write_zigzag;
use crate::streaming::{NextKey, give_up, put_in_order};

impl AvroSchema {
    /// Appends what [`Self::encode`] would, and returns true, or else leaves `out` unchanged.
    pub(crate) fn encode_while_parsing(&self, text: &str, style: JsonStyle, out: &mut Vec<u8>) -> bool {
        let is_decimal = |declared: &AvroType| {
            matches!(
                declared,
                AvroType::Bytes {
                    decimal_scale: Some(_)
                } | AvroType::Fixed {
                    decimal_scale: Some(_),
                    ..
                }
            )
        };
        if !matches!(self.types[self.root], AvroType::Record { .. }) {
            return false;
        }
        let start = out.len();
        let mut stream = StreamingEncoder {
            encoder: AvroEncoder {
                schema: self,
                style,
                out,
                budget: &mut StepBudget::default(),
                rounded: RoundedNumbers::new(),
                is_lenient: false,
                is_default: false,
                reads_times: false,
            },
            members: 0,
            has_tree: false,
        };
        let mut parser = serde_json::Deserializer::from_str(text);
        let is_parsed =
            stream.next_value(self.root, 0).deserialize(&mut parser).is_ok() && parser.end().is_ok();
        // Only a decimal needs more digits than a parsed number has.
        let has_decimal = self.types.iter().any(is_decimal);
        let is_faithful = || {
            let outline = Outline::of(text);
            // Fewer members mean that a key was repeated.
            stream.members == outline.members
                && outline.check_depth().is_ok()
                && !(has_decimal && outline.may_round)
        };
        let fits =
            is_parsed && (!(stream.has_tree || has_decimal) || is_faithful()) && out.len() <= DECODED_BYTES;
        if !fits {
            out.truncate(start);
        }
        fits
    }
}

struct StreamingEncoder<'a> {
    encoder: AvroEncoder<'a>,
    /// The number of different members of the objects so far.
    members: usize,
    /// Whether an object or an array was parsed as a whole. Only a second look at the text then shows a repeated key, or too
    /// deep a nesting.
    has_tree: bool,
}

impl<'a> StreamingEncoder<'a> {
    fn next_value(&mut self, index: TypeIndex, depth: usize) -> NextValue<'_, 'a> {
        NextValue {
            stream: self,
            index,
            depth,
        }
    }
}

/// The next value of the text, which should be of the type at `index`.
struct NextValue<'s, 'a> {
    stream: &'s mut StreamingEncoder<'a>,
    index: TypeIndex,
    depth: usize,
}

impl<'de> DeserializeSeed<'de> for NextValue<'_, '_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<(), D::Error> {
        let encoder = &mut self.stream.encoder;
        if !matches!(
            encoder.schema.types[self.index],
            AvroType::String | AvroType::Array(_) | AvroType::Record { .. }
        ) {
            let value = Value::deserialize(parser)?;
            self.stream.members += count_members(&value);
            self.stream.has_tree |= value.is_object() || value.is_array();
            return encoder
                .value(self.index, &value, self.depth)
                .map_err(|_| give_up());
        }
        if encoder.budget.spend(1).is_err() || self.depth >= JSON_DEPTH {
            return Err(give_up());
        }
        parser.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for NextValue<'_, '_> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a string, an array or a record")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<(), E> {
        let encoder = &mut self.stream.encoder;
        let AvroType::String = encoder.schema.types[self.index] else {
            return Err(give_up());
        };
        encoder.with_length(text.as_bytes());
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        let Self { stream, index, depth } = self;
        let AvroType::Array(element) = stream.encoder.schema.types[index] else {
            return Err(give_up());
        };
        let (start, mut count) = (stream.encoder.out.len(), 0);
        while items
            .next_element_seed(stream.next_value(element, depth + 1))?
            .is_some()
        {
            count += 1;
        }
        // The count is known last, but goes first.
        let out = &mut *stream.encoder.out;
        let end = out.len();
        write_zigzag(out, count);
        let count_bytes = out.len() - end;
        out[start..].rotate_right(count_bytes);
        out.extend((count > 0).then_some(0));
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<(), A::Error> {
        let Self { stream, index, depth } = self;
        let schema = stream.encoder.schema;
        let AvroType::Record { fields, .. } = &schema.types[index] else {
            return Err(give_up());
        };
        // Each field is appended when it comes, and moved to its place at the end.
        let mut written: Vec<Option<Range<usize>>> = vec![None; fields.len()];
        let (start, mut expected) = (stream.encoder.out.len(), 0);
        let is_named = |field: &AvroField, key: &str| field.name == key;
        while let Some(position) = members.next_key_seed(NextKey {
            fields,
            expected,
            is_named,
        })? {
            let from = stream.encoder.out.len();
            members.next_value_seed(stream.next_value(fields[position].type_index, depth + 1))?;
            if written[position]
                .replace(from..stream.encoder.out.len())
                .is_some()
            {
                return Err(give_up());
            }
            (stream.members, expected) = (stream.members + 1, position + 1);
        }
        let encoder = &mut stream.encoder;
        for (field, range) in fields
            .iter()
            .zip(&mut written)
            .filter(|(_, range)| range.is_none())
        {
            let from = encoder.out.len();
            encoder
                .field(field, None, depth + 1)
                .map_err(|_| give_up::<A::Error>())?;
            *range = Some(from..encoder.out.len());
        }
        put_in_order(encoder.out, start, &written);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::sample::select;

    use crate::json::{Outline, parse_unambiguous};
    use crate::limits::JSON_DEPTH;
    use crate::{JsonStyle, ParsedSchema, SchemaOrigin, SchemaSource, SchemaType};

    const SCHEMA: &str = r#"{"type":"record","name":"R","fields":[
        {"name":"s","type":"string","default":"x"},
        {"name":"none","type":"null","default":null},
        {"name":"n","type":"long","default":7},
        {"name":"u","type":["null","double","string"],"default":null},
        {"name":"m","type":{"type":"map","values":"int"},"default":{}},
        {"name":"d","type":{"type":"bytes","logicalType":"decimal","precision":30,"scale":2},"default":"\u0001"},
        {"name":"r","type":{"type":"array","items":"R"},"default":[]}]}"#;

    /// The result of each encoder, if it has one.
    fn both(text: &str, style: JsonStyle) -> (Option<Vec<u8>>, Option<Vec<u8>>) {
        let source = SchemaSource::new(
            SchemaType::Avro,
            SCHEMA.to_owned(),
            Vec::new(),
            SchemaOrigin::Stored,
        );
        let parsed = ParsedSchema::from_source(&source).unwrap();
        let (schema, outline) = (parsed.avro().unwrap(), Outline::of(text));
        let (mut streamed, mut whole) = (vec![9], vec![9]);
        let fits = schema.encode_while_parsing(text, style, &mut streamed);
        assert!(fits || streamed == [9]);
        let encoded =
            parse_unambiguous(text, outline).and_then(|value| schema.encode(&value, text, style, &mut whole));
        (fits.then_some(streamed), encoded.is_ok().then_some(whole))
    }

    #[test]
    fn ordinary_records_need_no_tree() {
        let long = format!(r#"{{"r":[{}]}}"#, ["{}"; 70].join(","));
        for text in [
            "{}",
            r#" {"s":"é\n", "none":null, "n":-5, "u":1.5, "m":{"b":1,"a":2}, "d":1.25, "r":[]} "#,
            r#"{"r":[{"n":1,"\u0073":""},{"u":{"string":"a"}}],"none":null,"s":"last"}"#,
            &long,
        ] {
            let (streamed, whole) = both(text, JsonStyle::Readable);
            assert!(streamed.is_some() && streamed == whole, "{text}");
        }
    }

    #[test]
    fn both_encoders_have_the_same_limit_on_nesting() {
        for records in JSON_DEPTH / 2 - 2..JSON_DEPTH / 2 + 2 {
            for innermost in ["", "{}", r#"{"m":{}}"#] {
                let text = format!(
                    "{}{innermost}{}",
                    r#"{"r":["#.repeat(records),
                    "]}".repeat(records)
                );
                let (streamed, whole) = both(&text, JsonStyle::Readable);
                assert!(streamed.is_none() || streamed == whole, "{text}");
            }
        }
    }

    fn record() -> impl Strategy<Value = String> {
        let plain = select(vec![
            r#""s":"a\"b""#,
            r#""s":1"#,
            r#""none":null"#,
            r#""n":3"#,
            r#""n":1.0"#,
            r#""n":9223372036854775808"#,
            r#""u":2"#,
            r#""u":"t""#,
            r#""u":null"#,
            r#""m":{"k":1}"#,
            r#""m":{"k":1,"k":2}"#,
            r#""d":0.5"#,
            r#""d":12345678901234567.89"#,
            r#""other":1"#,
            r#""r":{}"#,
            r#""r":[]"#,
        ]);
        let plain = plain.prop_map(str::to_owned);
        let object = |members: Vec<String>| format!("{{{}}}", members.join(","));
        let flat = proptest::collection::vec(plain.clone(), 0..3).prop_map(object);
        let nested =
            proptest::collection::vec(flat, 0..3).prop_map(|items| format!(r#""r":[{}]"#, items.join(",")));
        proptest::collection::vec(prop_oneof![4 => plain, 1 => nested], 0..4).prop_map(object)
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]
        #[test]
        fn a_streamed_record_has_the_bytes_of_its_tree(text in record(), end in select(vec!["", "", " ", "1"])) {
            for style in [JsonStyle::Readable, JsonStyle::Standard] {
                let (streamed, whole) = both(&format!("{text}{end}"), style);
                prop_assert!(streamed.is_none() || streamed == whole, "{text}");
            }
        }
    }
}
