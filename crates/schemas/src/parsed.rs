//! A parsed schema of any format, together with the schemas that it refers to.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::avro::AvroSchema;
use crate::compatibility::{Incompatibilities, StepBudget, TooComplexError};
use crate::json_schema::JsonSchema;
use crate::limits::PAYLOAD_BYTES;
use crate::protobuf::{PrintStyle, ProtobufSchema};
use crate::rows::{JsonRows, RowRequest};
use crate::tasks::{DecodedBody, FieldExcerpts};
use crate::{FieldType, RegistryError, SchemaDefinition, SchemaOrigin, SchemaSource, SchemaType, json};

/// The JSON form of Avro and Protobuf values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum JsonStyle {
    /// As in their specifications. Avro wraps each branch of a union except null as `{"type": value}`, and gives a decimal as
    /// bytes. Its input may also have unwrapped branches, and numbers for decimals. Protobuf has names in camel case, and
    /// quotes 64-bit integers.
    Standard,
    /// A form that is easier to filter and to type. Avro wraps a union only if it has several branches other than null. A
    /// decimal is a number, or a string if it has more than 15 digits. Protobuf keeps the schema's names, and quotes no integer.
    Readable,
    /// For decoding in a worker: the readable form, or an error if that would lack some of the data.
    Lossless,
}

impl JsonStyle {
    /// The form of the JSON, and whether it must have all the data.
    pub(crate) fn form(self) -> (Self, bool) {
        match self {
            Self::Lossless => (Self::Readable, true),
            other => (other, false),
        }
    }
}

#[derive(Debug)]
enum Format {
    Avro(AvroSchema),
    Protobuf(ProtobufSchema),
    Json(JsonSchema),
}

/// Hashes that are equal for schemas that count as the same version.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Fingerprint {
    /// Of the text. Avro libraries reorder attributes and shorten names, so Avro's is always normalized.
    pub(crate) text: Uuid,
    /// Of a form that also ignores what Java's parsers ignore. For Avro, it includes the referenced types.
    pub(crate) structure: Uuid,
}

/// A valid schema. Its methods can take much time and memory, so a broker uses them only through [`crate::tasks`].
#[derive(Debug)]
pub struct ParsedSchema {
    format: Format,
}

impl ParsedSchema {
    /// Parses a schema of a subject in `context`. `fetch` returns a version of a subject that it refers to.
    pub fn parse(
        definition: &SchemaDefinition,
        context: &str,
        origin: SchemaOrigin,
        fetch: impl FnMut(&str, i32) -> Result<Arc<SchemaDefinition>, RegistryError>,
    ) -> Result<Self, RegistryError> {
        Self::from_source(&SchemaSource::collect(definition, context, origin, fetch)?)
    }

    pub(crate) fn from_source(source: &SchemaSource) -> Result<Self, RegistryError> {
        let (text, referenced, origin) = (&source.text, &source.references, source.origin);
        let format = match source.schema_type {
            SchemaType::Avro => AvroSchema::parse(text, referenced, origin).map(Format::Avro),
            SchemaType::Protobuf if origin == SchemaOrigin::Stored => {
                ProtobufSchema::parse_stored(text, referenced).map(Format::Protobuf)
            }
            SchemaType::Protobuf => ProtobufSchema::parse(text, referenced).map(Format::Protobuf),
            SchemaType::Json => JsonSchema::parse(text, referenced, origin).map(Format::Json),
        };
        let invalid =
            |reason| RegistryError::invalid_schema(format!("{reason} (parsed as {})", source.schema_type));
        Ok(Self {
            format: format.map_err(invalid)?,
        })
    }

    /// The schema's language.
    pub fn schema_type(&self) -> SchemaType {
        match self.format {
            Format::Avro(_) => SchemaType::Avro,
            Format::Protobuf(_) => SchemaType::Protobuf,
            Format::Json(_) => SchemaType::Json,
        }
    }

    /// The text to store for the schema that was parsed from `source`.
    pub(crate) fn stored_text(&self, source: &str, normalize: bool) -> String {
        match &self.format {
            Format::Protobuf(schema) if schema.lacks_options => source.to_owned(),
            Format::Protobuf(schema) => schema.print(normalize),
            Format::Avro(schema) if normalize => schema.normalized().to_owned(),
            Format::Json(schema) if normalize => schema.normalized(),
            Format::Avro(_) | Format::Json(_) => json::minify(source).into_owned(),
        }
    }

    pub(crate) fn fingerprint(&self, source: &str, normalize: bool) -> Fingerprint {
        let hash = |text: String| SchemaDefinition::new(self.schema_type(), text).guid();
        let text = hash(self.stored_text(source, normalize || self.schema_type() == SchemaType::Avro));
        let structure = match &self.format {
            Format::Avro(schema) => hash(schema.comparable()),
            Format::Protobuf(schema) if !schema.lacks_options => {
                hash(schema.print_as(PrintStyle::Comparable, normalize))
            }
            Format::Json(schema) if normalize => hash(schema.comparable()),
            Format::Protobuf(_) | Format::Json(_) => text,
        };
        Fingerprint { text, structure }
    }

    pub(crate) fn avro(&self) -> Option<&AvroSchema> {
        match &self.format {
            Format::Avro(schema) => Some(schema),
            Format::Protobuf(_) | Format::Json(_) => None,
        }
    }

    pub(crate) fn protobuf(&self) -> Option<&ProtobufSchema> {
        match &self.format {
            Format::Protobuf(schema) => Some(schema),
            Format::Avro(_) | Format::Json(_) => None,
        }
    }

    /// The Protobuf schema, if it can be printed without loss.
    pub(crate) fn printable_protobuf(&self) -> Option<&ProtobufSchema> {
        self.protobuf().filter(|schema| !schema.lacks_options)
    }

    /// The schema with [folded maps](ProtobufSchema::fold_maps), if that changes it.
    pub(crate) fn with_folded_maps(&self) -> Option<Self> {
        let mut schema = self.printable_protobuf()?.clone();
        schema.fold_maps().then_some(Self {
            format: Format::Protobuf(schema),
        })
    }

    /// The reasons why this schema cannot read data that was written with `writer`.
    pub(crate) fn check_reads(
        &self,
        writer: &Self,
        budget: &mut StepBudget,
    ) -> Result<Incompatibilities, TooComplexError> {
        match (&self.format, &writer.format) {
            (Format::Avro(reader), Format::Avro(writer)) => reader.check_reads(writer, budget),
            (Format::Protobuf(reader), Format::Protobuf(writer)) => reader.check_reads(writer, budget),
            (Format::Json(reader), Format::Json(writer)) => reader.check_reads(writer, budget),
            _ => {
                let mut found = Incompatibilities::default();
                let (reader, writer) = (self.schema_type(), writer.schema_type());
                let detail = format!("the reader is {reader}, and the writer is {writer}");
                found.add("SCHEMA_TYPE_CHANGED", "the root", detail);
                Ok(found)
            }
        }
    }

    /// The incompatibilities that [`Self::check_reads`] may have omitted after the violation of a stricter rule.
    pub(crate) fn check_omitted(
        &self,
        writer: &Self,
        budget: &mut StepBudget,
    ) -> Result<Incompatibilities, TooComplexError> {
        match (&self.format, &writer.format) {
            (Format::Json(reader), Format::Json(writer)) => reader.check_basic_rules(writer, budget),
            // The other comparisons continue after such a violation.
            _ => Ok(Incompatibilities::default()),
        }
    }

    /// The full name of the record or message in `body`, or the title of a JSON schema. `body` is a payload without its
    /// schema id.
    pub fn record_name(&self, body: &[u8]) -> Option<String> {
        match &self.format {
            Format::Avro(schema) => Some(schema.root_name().to_owned()),
            Format::Protobuf(schema) => schema.message_name(body),
            Format::Json(schema) => schema.title().map(str::to_owned),
        }
    }

    /// Like [`Self::record_name`], but only for Protobuf, where a schema has several messages to choose from.
    pub fn message_name(&self, body: &[u8]) -> Option<String> {
        self.record_name(body)
            .filter(|_| self.schema_type() == SchemaType::Protobuf)
    }

    /// Converts a payload without its schema id to JSON on one line.
    pub fn decode(&self, body: &[u8]) -> Result<String, String> {
        self.decode_as(body, JsonStyle::Readable)
    }

    pub(crate) fn decode_as(&self, body: &[u8], style: JsonStyle) -> Result<String, String> {
        check_payload_size(body)?;
        match &self.format {
            Format::Avro(schema) => schema.decode(body, style),
            Format::Protobuf(schema) => schema.decode(body, style),
            Format::Json(_) => {
                let text: &serde_json::value::RawValue =
                    serde_json::from_slice(body).map_err(json::not_json)?;
                json::Outline::of(text.get()).check_depth()?;
                Ok(json::minify(text.get()).into_owned())
            }
        }
    }

    /// Decodes a payload without its schema id, for display and filters. `is_lossless` selects [`Self::decode_losslessly`],
    /// and needs the readable style.
    pub fn decode_body(&self, body: &[u8], style: JsonStyle, is_lossless: bool) -> DecodedBody {
        let decoded = match &self.format {
            Format::Avro(schema) => {
                check_payload_size(body).and_then(|()| schema.decode_with_times(body, style))
            }
            _ if is_lossless => self.decode_losslessly(body).map(|json| (json, Vec::new())),
            _ => self.decode_as(body, style).map(|json| (json, Vec::new())),
        };
        let message_name = self.message_name(body);
        match decoded {
            Ok((json, times)) => DecodedBody {
                message_name,
                json: Ok(json),
                times,
            },
            Err(reason) => DecodedBody {
                message_name,
                ..DecodedBody::failed(&reason)
            },
        }
    }

    /// The top-level fields with these names in each of some payloads without their schema ids.
    pub(crate) fn excerpts<'a>(
        &self,
        bodies: impl Iterator<Item = &'a [u8]>,
        names: &[String],
    ) -> FieldExcerpts {
        let mut excerpts = FieldExcerpts::default();
        match &self.format {
            Format::Avro(schema) => schema.add_excerpts(bodies, names, &mut excerpts),
            Format::Protobuf(schema) => {
                for body in bodies {
                    excerpts.push(schema.excerpt(body, names).unwrap_or_default().as_bytes(), &[]);
                }
            }
            Format::Json(_) => {}
        }
        excerpts
    }

    /// Like [`Self::decode_body`], for a Protobuf message that has neither a schema id nor message indexes.
    pub fn decode_unframed(&self, message: Option<&str>, body: &[u8], is_lossless: bool) -> DecodedBody {
        let schema = check_payload_size(body).and_then(|()| self.unframed());
        match schema.and_then(|schema| schema.decode_unframed(message, body, is_lossless)) {
            Ok((name, json)) => DecodedBody {
                message_name: Some(name),
                json: Ok(json),
                times: Vec::new(),
            },
            Err(reason) => DecodedBody::failed(&reason),
        }
    }

    /// Converts JSON to a Protobuf message that has neither a schema id nor message indexes.
    pub fn encode_unframed(&self, message: Option<&str>, text: &str) -> Result<Vec<u8>, String> {
        self.unframed()?.encode_unframed(message, text)
    }

    /// Avro data does not show its version, and another version often reads it into the wrong fields.
    fn unframed(&self) -> Result<&ProtobufSchema, String> {
        self.protobuf().ok_or_else(|| {
            format!(
                "only Protobuf works without a schema id, and this schema is {}",
                self.schema_type()
            )
        })
    }

    /// The result of a task that converts payloads to rows.
    pub(crate) fn rows(&self, request: &RowRequest, data: &[u8]) -> Result<Vec<u8>, RegistryError> {
        Ok(match &self.format {
            _ if request.options.as_json => request.execute(&JsonRows(self), data),
            Format::Avro(schema) => request.execute(schema, data),
            Format::Protobuf(schema) => schema.rows(request, data)?,
            Format::Json(schema) => request.execute(schema, data),
        })
    }

    /// Like [`Self::decode`], but fails if the JSON would lack some of the data, such as unknown Protobuf fields.
    pub fn decode_losslessly(&self, body: &[u8]) -> Result<String, String> {
        let text = self.decode(body)?;
        if let Format::Protobuf(schema) = &self.format {
            schema.check_copy(body, json::parse(&text)?)?;
        }
        Ok(text)
    }

    /// Converts JSON to a payload with this schema's `id`. `message` names a Protobuf message other than the first.
    pub fn encode(&self, id: i32, message: Option<&str>, text: &str) -> Result<Vec<u8>, String> {
        self.encode_as(id, message, text, JsonStyle::Readable)
    }

    /// What [`Self::encode`] expects for a top-level field, or without a name for the whole value. `None` if there is no such field.
    pub fn field_type(&self, message: Option<&str>, name: Option<&str>) -> Result<Option<FieldType>, String> {
        match &self.format {
            Format::Avro(schema) => Ok(schema.field_type(name)),
            Format::Protobuf(schema) => schema.field_type(message, name),
            Format::Json(schema) => Ok(Some(schema.field_type(name))),
        }
    }

    pub(crate) fn encode_as(
        &self,
        id: i32,
        message: Option<&str>,
        text: &str,
        style: JsonStyle,
    ) -> Result<Vec<u8>, String> {
        let mut payload = Vec::with_capacity(5 + text.len());
        payload.push(0);
        payload.extend(id.to_be_bytes());
        match &self.format {
            Format::Protobuf(schema) => schema.encode(message, text, &mut payload)?,
            _ if message.is_some() => {
                return Err(format!(
                    "only Protobuf has messages, and this schema is {}",
                    self.schema_type()
                ));
            }
            Format::Avro(schema) => {
                if !schema.encode_while_parsing(text, style, &mut payload) {
                    schema.encode(
                        &json::parse_unambiguous(text, json::Outline::of(text))?,
                        text,
                        style,
                        &mut payload,
                    )?;
                }
            }
            Format::Json(schema) => {
                let value = json::parse_unambiguous(text, json::Outline::of(text))?;
                schema.check_precision(&value, text)?;
                schema.validate(&value)?;
                payload.extend(json::minify(text).as_bytes());
            }
        }
        Ok(payload)
    }
}

pub(crate) fn check_payload_size(body: &[u8]) -> Result<(), String> {
    if body.len() > PAYLOAD_BYTES {
        return Err(format!(
            "it has {} bytes, and at most {PAYLOAD_BYTES} are decoded",
            body.len()
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const PROTOBUF: &str =
        "syntax = 'proto3'; message M { int32 a = 1; int32 b_c = 2; map<int32, M> m = 3; repeated M r = 4; }";

    fn stored(schema_type: SchemaType, text: &str) -> ParsedSchema {
        let source = SchemaSource::new(schema_type, text.to_owned(), Vec::new(), SchemaOrigin::Stored);
        ParsedSchema::from_source(&source).unwrap()
    }

    #[test]
    fn a_duplicate_key_is_refused_in_a_value_but_not_in_a_stored_schema() {
        for schema in [
            stored(
                SchemaType::Json,
                r#"{"title":"a","title":"b","properties":{"a":{"type":"integer"}}}"#,
            ),
            stored(
                SchemaType::Avro,
                r#"{"type":"map","values":"int","values":"int"}"#,
            ),
            stored(SchemaType::Protobuf, PROTOBUF),
        ] {
            assert!(schema.encode(1, None, r#"{"a":1}"#).is_ok());
            for text in [
                r#"{"a":"x", "a" :1}"#,
                r#"{"a":{"b":["c"]},"\u0061":1}"#,
                r#"{"r":["s",{"a":1,"a":1}]}"#,
            ] {
                let reason = schema.encode(1, None, text).unwrap_err();
                assert!(reason.contains(r#"the key "a" twice"#), "{reason}");
            }
        }
    }

    #[test]
    fn equal_keys_of_different_objects_are_encoded_and_decoding_drops_none() {
        let schema = stored(SchemaType::Json, "{}");
        assert!(
            schema
                .encode(1, None, r#"{"b":[{"a":"a"},{"a":"\"a\":"}],"a":{"a":1}}"#)
                .is_ok()
        );
        assert_eq!(schema.decode(br#"{"a":1, "a":2}"#).unwrap(), r#"{"a":1,"a":2}"#);
    }

    #[test]
    fn a_protobuf_integer_is_never_rounded() {
        let schema = stored(
            SchemaType::Protobuf,
            "syntax = 'proto3'; import 'google/protobuf/wrappers.proto'; message M { int64 a = 1; repeated sint64 r = 2; \
             map<string, int64> m = 3; google.protobuf.Int64Value w = 4; double d = 5; }",
        );
        for shape in [r#"{"a":N}"#, r#"{"r":[N]}"#, r#"{"m":{"k":N}}"#, r#"{"w":N}"#] {
            let encode = |number: &str| schema.encode(1, None, &shape.replace('N', number));
            for number in [
                "9007199254740993.0",
                "1.234567890123457e18",
                "-9223372036854775809",
                "1.00000000000000000001",
            ] {
                assert!(encode(number).is_err(), "{number} in {shape}");
            }
            assert!(encode("9007199254740993").is_ok(), "{shape}");
            assert_eq!(encode("1e18").unwrap(), encode("1000000000000000000").unwrap());
        }
        assert!(schema.encode(1, None, r#"{"d":9007199254740993.0}"#).is_ok());
    }

    #[test]
    fn an_avro_union_takes_the_branch_that_keeps_a_number() {
        let schema = stored(SchemaType::Avro, r#"["float","double","long"]"#);
        for (text, expected) in [
            ("5", r#"{"float":5.0}"#),
            ("0.1", r#"{"float":0.1}"#),
            ("16777217", r#"{"double":16777217.0}"#),
            ("0.1234567890123", r#"{"double":0.1234567890123}"#),
            ("9007199254740993", r#"{"long":9007199254740993}"#),
            (r#"{"float":16777217}"#, r#"{"float":16777216.0}"#),
        ] {
            let payload = schema.encode(1, None, text).unwrap();
            assert_eq!(schema.decode(&payload[5..]).unwrap(), expected);
        }
    }

    #[test]
    fn standard_avro_json_wraps_nullable_values_and_gives_decimals_as_bytes() {
        let schema = stored(
            SchemaType::Avro,
            r#"["null",{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}]"#,
        );
        for text in [r#"{"bytes":"12"}"#, r#""12""#, "125.94"] {
            let payload = schema.encode_as(1, None, text, JsonStyle::Standard).unwrap();
            assert_eq!(payload[5..], [2, 4, b'1', b'2']);
            assert_eq!(
                schema.decode_as(&payload[5..], JsonStyle::Standard).unwrap(),
                r#"{"bytes":"12"}"#
            );
        }
    }

    #[test]
    fn a_quoted_protobuf_number_neither_overflows_nor_loses_places() {
        let schema = stored(
            SchemaType::Protobuf,
            "syntax = 'proto3'; import 'google/protobuf/duration.proto'; \
             message M { float f = 1; repeated double d = 2; google.protobuf.Duration u = 3; }",
        );
        for (fitting, changed) in [
            (r#"{"f":"1e38"}"#, r#"{"f":"1e39"}"#),
            (r#"{"d":["1e39","-Infinity"]}"#, r#"{"d":["-1e999"]}"#),
            (r#"{"u":"1.000000001s"}"#, r#"{"u":"1.0000000019s"}"#),
        ] {
            assert!(schema.encode(1, None, fitting).is_ok(), "{fitting}");
            assert!(schema.encode(1, None, changed).is_err(), "{changed}");
        }
    }

    #[test]
    fn two_spellings_of_a_protobuf_key_are_refused() {
        let schema = stored(SchemaType::Protobuf, PROTOBUF);
        assert!(
            schema
                .encode(1, None, r#"{"bC":1,"m":{"1":{"b_c":2},"2":{}}}"#)
                .is_ok()
        );
        for text in [
            r#"{"b_c":1,"bC":2}"#,
            r#"{"m":{"1":{},"01":{}}}"#,
            r#"{"m":{"1":{"r":[{"b_c":1,"bC":2}]}}}"#,
        ] {
            let reason = schema.encode(1, None, text).unwrap_err();
            assert!(reason.contains("name the same field"), "{reason}");
        }
    }
}
