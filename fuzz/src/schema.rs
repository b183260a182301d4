//! The schema registry's parsers, checkers and codecs. The parts of an input are separated by 0xFF, which no text contains.

use std::sync::LazyLock;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use schemas::payload::{FramedPayload, RecordPart};
use schemas::rest::{RestRequest, plan};
use schemas::rows::{Mapping, RowOptions};
use schemas::tasks::InProcessRunner;
use schemas::{
    ParsedSchema, Registry, RegistryError, RegistryErrorCode, SchemaDefinition, SchemaOrigin, SchemaSource,
    SchemaType,
};
use serde_json::{Value, json};

fn parts(data: &[u8]) -> [&[u8]; 3] {
    let mut parts = data.splitn(3, |&byte| byte == 0xFF);
    [(); 3].map(|()| parts.next().unwrap_or_default())
}

fn call(registry: &mut Registry, method: &str, target: &str, body: &[u8]) -> Result<Value, RegistryError> {
    let planned = plan(registry, &RestRequest::parse(method, target, body)?, &|_| true)?;
    for record in planned.records {
        registry
            .apply(0, &record.key, record.value.as_deref())
            .expect("the registry reads its own record");
    }
    Ok(planned.body)
}

fn parse(format: SchemaType, text: &str) -> ParsedSchema {
    let no_references = |_: &str, _| Err(RegistryErrorCode::SchemaNotFound.error("there are no references"));
    ParsedSchema::parse(
        &SchemaDefinition::new(format, text),
        ".",
        SchemaOrigin::Stored,
        no_references,
    )
    .expect("a stored schema parses")
}

/// Reads `payload` both as a record and as JSON to encode.
fn convert(schema: &ParsedSchema, payload: &[u8]) {
    if let Ok(json) = schema.decode(payload) {
        serde_json::from_str::<&serde_json::value::RawValue>(&json).expect("decoding gives JSON");
        let copy = schema.encode(1, schema.message_name(payload).as_deref(), &json);
        // Protobuf's maps have no order, and a shorter payload has a lower limit on its JSON.
        if schema.schema_type() != SchemaType::Protobuf
            && json.len() < 32 << 10
            && let Ok(copy) = copy
        {
            let copied = schema.decode(&copy[5..]).expect("an encoded payload decodes");
            assert_eq!(copied.parse::<Value>().ok(), json.parse().ok());
        }
    }
    if let Ok(encoded) = schema.encode(1, None, &String::from_utf8_lossy(payload)) {
        assert!(FramedPayload::parse(RecordPart::Value, &encoded, &[]).is_some());
    }
}

/// Converts `payload` to a row of a table, with and without Protobuf's message indexes.
fn convert_to_row(format: SchemaType, text: &str, payload: &[u8]) {
    thread_local!(static RUNNER: InProcessRunner = InProcessRunner::default());
    let no_references = |_: &str, _| Err(RegistryErrorCode::SchemaNotFound.error("there are no references"));
    let source = SchemaSource::collect(
        &SchemaDefinition::new(format, text),
        ".",
        SchemaOrigin::Stored,
        no_references,
    )
    .expect("a stored schema has a source");
    for (mapping, is_framed) in [(Mapping::V1, false), (Mapping::V2, true)] {
        let options = RowOptions {
            mapping,
            is_framed,
            ..RowOptions::default()
        };
        if let Err(error) = RUNNER.with(|runner| source.rows(runner, &[payload], &options, 0)) {
            assert!(error.is(RegistryErrorCode::TooLarge), "{error}");
        }
    }
}

fn register(registry: &mut Registry, format: SchemaType, text: &str, payload: &[u8]) {
    let body = json!({"schemaType": format, "schema": text}).to_string();
    if let Ok(stored) = call(registry, "POST", "/subjects/s/versions", body.as_bytes()) {
        let stored = stored["schema"].as_str().expect("the response has the text");
        convert(&parse(format, stored), payload);
        convert_to_row(format, stored, payload);
    }
}

/// Registers two versions of a subject, and converts a payload with each.
fn versions(format: SchemaType, data: &[u8]) {
    let (mut registry, [first, second, payload]) = (Registry::default(), parts(data));
    for text in [first, second] {
        register(&mut registry, format, &String::from_utf8_lossy(text), payload);
    }
}

/// Two Avro schemas and a payload.
pub fn avro_schema(data: &[u8]) {
    versions(SchemaType::Avro, data);
}

/// Two JSON schemas and a payload.
pub fn json_schema(data: &[u8]) {
    versions(SchemaType::Json, data);
}

/// Two `.proto` texts and a payload.
pub fn protobuf_schema(data: &[u8]) {
    versions(SchemaType::Protobuf, data);
}

/// A `FileDescriptorProto`.
pub fn protobuf_descriptor(data: &[u8]) {
    register(
        &mut Registry::default(),
        SchemaType::Protobuf,
        &BASE64.encode(data),
        &[0, 8, 1],
    );
}

/// A payload for an Avro schema with every type.
pub fn avro_record(data: &[u8]) {
    const TEXT: &str = include_str!("../corpus/avro_schema/every-type");
    static SCHEMA: LazyLock<ParsedSchema> = LazyLock::new(|| parse(SchemaType::Avro, TEXT));
    convert(&SCHEMA, data);
    convert_to_row(SchemaType::Avro, TEXT, data);
}

/// A payload for a Protobuf schema with every kind of field.
pub fn protobuf_record(data: &[u8]) {
    const TEXT: &str = include_str!("../corpus/protobuf_schema/every-type");
    static SCHEMA: LazyLock<ParsedSchema> = LazyLock::new(|| parse(SchemaType::Protobuf, TEXT));
    convert(&SCHEMA, data);
    convert_to_row(SchemaType::Protobuf, TEXT, data);
}

/// The key and the value of a record of `_schemas`, and a request: its method, target and body, separated by spaces.
pub fn registry_request(data: &[u8]) {
    let (mut registry, [key, value, request]) = (Registry::default(), parts(data));
    let _ = registry.apply(0, key, Some(value));
    let _ = FramedPayload::parse(
        RecordPart::Key,
        value,
        &[(RecordPart::Key.header().as_bytes(), Some(key))],
    );
    if let [method, target, body] = String::from_utf8_lossy(request)
        .splitn(3, ' ')
        .collect::<Vec<_>>()[..]
        && let Err(error) = call(&mut registry, method, target, body.as_bytes())
    {
        assert!(!error.is_transient(), "{error}");
    }
}
