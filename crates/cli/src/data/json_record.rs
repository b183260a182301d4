//! The JSON form of a record, which `ottla consume --output json` prints and `ottla produce --input json` reads. It is
//! described in [`record_filter::export`].

use anyhow::{Context, bail, ensure};
use base64::{Engine, engine::general_purpose::STANDARD};
use rdkafka::Message;
use record_filter::export::{ExportedPart, ExportedRecord};
use serde::{Deserialize, Deserializer, de::IgnoredAny};
use serde_json::{Value, value::RawValue};

use super::decoding::DecodedRecord;
use super::encoding::InputSchemaFields;
use super::lines::InputRecord;
use super::record_headers::readable_headers;
use super::schema_codec::DecodedPart;
use crate::admin::timestamp;

/// Writes a record as one line of JSON, without the line's end.
pub(super) fn write(out: &mut Vec<u8>, record: &impl Message, decoded: &DecodedRecord) {
    let exported = ExportedRecord {
        topic: record.topic(),
        partition: record.partition(),
        offset: record.offset(),
        timestamp_ms: record.timestamp().to_millis(),
        key: part(record.key(), decoded.key.as_ref()),
        value: part(record.payload(), decoded.value.as_ref()),
        headers: readable_headers(record.headers())
            .map(|header| (header.key, header.value))
            .collect(),
        outcome: None,
    };
    exported.write_json(out);
}

fn part<'a>(bytes: Option<&'a [u8]>, decoded: Option<&'a DecodedPart>) -> ExportedPart<'a> {
    decoded.map_or(ExportedPart::Stored(bytes), |decoded| ExportedPart::Decoded {
        json: &decoded.json,
        schema_id: decoded.schema_id,
        message: decoded.message.as_deref(),
        unframed: decoded.unframed,
    })
}

/// An input line. Unknown fields are rejected, because a misspelt `key` would silently write a record without one.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct JsonRecord<'a> {
    #[serde(rename = "topic")]
    _topic: Option<IgnoredAny>,
    offset: Option<IgnoredAny>,
    outcome: Option<String>,
    partition: Option<i32>,
    timestamp: Option<Value>,
    #[serde(borrow, default, deserialize_with = "present")]
    key: Option<&'a RawValue>,
    key_base64: Option<String>,
    key_schema_id: Option<i32>,
    key_message: Option<String>,
    #[serde(default)]
    key_unframed: bool,
    value_schema_id: Option<i32>,
    value_message: Option<String>,
    #[serde(default)]
    value_unframed: bool,
    #[serde(borrow, default)]
    headers: Vec<JsonHeader<'a>>,
    #[serde(borrow, default, deserialize_with = "present")]
    value: Option<&'a RawValue>,
    value_base64: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct JsonHeader<'a> {
    key: String,
    #[serde(borrow, default, deserialize_with = "present")]
    value: Option<&'a RawValue>,
    value_base64: Option<String>,
}

/// Keeps `null` apart from a missing field.
fn present<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<&'de RawValue>, D::Error> {
    <&RawValue>::deserialize(deserializer).map(Some)
}

/// Parses a line of JSON into the record, and the fields with which its key and its value can be encoded.
pub(super) fn parse_with_schemas(line: &str) -> anyhow::Result<(InputRecord, [InputSchemaFields; 2])> {
    // serde would also accept the fields as an array.
    ensure!(
        line.trim_start().starts_with('{'),
        r#"expected one JSON object per line, such as {{"key":"a","value":"b"}}"#
    );
    let record: JsonRecord<'_> = serde_json::from_str(line).map_err(|error| {
        let text = error.to_string().replace(" at line 1 column ", " at column ");
        anyhow::anyhow!("not a record in JSON: {text}")
    })?;
    if let Some(outcome) = &record.outcome {
        bail!(
            r#"the outcome of this record's transaction is {outcome:.20?}: remove the line, or remove "outcome" to commit it"#
        );
    }
    ensure!(
        record.value.is_some() || record.value_base64.is_some(),
        r#"the record has no "value": write "value":null for a tombstone"#
    );
    let timestamp = record
        .timestamp
        .map(|value| match (value.as_i64(), value.as_str()) {
            // A line with an offset is the copy of a record, which keeps any timestamp.
            (Some(millis), _) if record.offset.is_some() => Ok(millis),
            (Some(number), _) => timestamp::plausible_millis(number),
            (_, Some(text)) => timestamp::time(text),
            _ => bail!("{value} is neither whole milliseconds since 1970 nor a time in quotes"),
        });
    let timestamp = timestamp.transpose().context(r#""timestamp""#)?;
    for (name, number) in [
        ("partition", record.partition.map(i64::from)),
        ("timestamp", timestamp),
    ] {
        if let Some(number @ ..0) = number {
            bail!(r#""{name}" is {number}: it must not be negative"#);
        }
    }
    let header = |header: JsonHeader<'_>| {
        let value = bytes("value", header.value, header.value_base64);
        let value = value.with_context(|| format!("header {:?}", header.key))?;
        anyhow::Ok((header.key, value))
    };
    let headers = record.headers.into_iter().map(header);
    let fields = |schema_id, message, unframed, json: Option<&RawValue>| InputSchemaFields {
        schema_id,
        message,
        unframed,
        json: json.map(|json| json.get().to_owned()),
    };
    let schemas = [
        fields(
            record.key_schema_id,
            record.key_message,
            record.key_unframed,
            record.key,
        ),
        fields(
            record.value_schema_id,
            record.value_message,
            record.value_unframed,
            record.value,
        ),
    ];
    let record = InputRecord {
        partition: record.partition,
        timestamp,
        key: bytes("key", record.key, record.key_base64)?,
        headers: headers.collect::<anyhow::Result<_>>()?,
        value: bytes("value", record.value, record.value_base64)?,
    };
    Ok((record, schemas))
}

/// The bytes of a key or a value. JSON other than a string or `null` stands for its own text.
fn bytes(name: &str, json: Option<&RawValue>, base64: Option<String>) -> anyhow::Result<Option<Vec<u8>>> {
    Ok(match (json.map(RawValue::get), base64) {
        (Some(_), Some(_)) => bail!(r#"both "{name}" and "{name}_base64" are set: remove one of them"#),
        (None | Some("null"), None) => None,
        (None, Some(text)) => {
            let decoded = STANDARD.decode(text);
            Some(decoded.with_context(|| format!(r#""{name}_base64" is not Base64"#))?)
        }
        (Some(string), None) if string.starts_with('"') => {
            let text = serde_json::from_str::<String>(string);
            Some(
                text.with_context(|| format!(r#""{name}" is not valid text"#))?
                    .into_bytes(),
            )
        }
        (Some(other), None) => Some(other.into()),
    })
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, option, prelude::*};

    use super::*;

    fn parse(line: &str) -> anyhow::Result<InputRecord> {
        parse_with_schemas(line).map(|(record, _)| record)
    }

    fn line_of(record: &InputRecord) -> String {
        let mut out = Vec::new();
        write(&mut out, &record.to_message(), &DecodedRecord::default());
        String::from_utf8(out).expect("JSON is UTF-8")
    }

    #[test]
    fn a_record_is_one_line_with_binary_fields_in_base64() {
        let record = InputRecord {
            partition: Some(2),
            timestamp: Some(1000),
            key: Some(vec![0xff]),
            headers: vec![("a".to_owned(), Some(Vec::new())), ("b".to_owned(), None)],
            value: Some("x\n\u{202e}".into()),
        };
        assert_eq!(
            line_of(&record),
            r#"{"topic":"orders","partition":2,"offset":7,"timestamp":1000,"key_base64":"/w==","headers":[{"key":"a","value":""},{"key":"b","value":null}],"value":"x\n\u202e"}"#
        );
    }

    #[test]
    fn other_json_is_stored_as_it_was_written() {
        let record = parse(r#"{"key":12345678901234567890123,"value":{"b":1.50, "a":null}}"#).expect("valid");
        assert_eq!(record.key.expect("a key"), b"12345678901234567890123");
        assert_eq!(record.value.expect("a value"), br#"{"b":1.50, "a":null}"#);
    }

    #[test]
    fn a_malformed_record_is_rejected_with_its_reason() {
        for (line, reason) in [
            (r#"{"key":"a"}"#, "for a tombstone"),
            (r#"{"kye":"a","value":"b"}"#, "unknown field `kye`"),
            (r#"{"value":null,"value_base64":""}"#, "remove one"),
            (r#"{"value_base64":"*"}"#, "not Base64"),
            (r#"{"value":"","partition":-1}"#, "must not be negative"),
            (r#"{"value":""} x"#, "at column 14"),
            ("hello", "one JSON object per line"),
        ] {
            let error = parse(line).expect_err(line).to_string();
            assert!(error.contains(reason), "{line}: {error}");
        }
    }

    #[test]
    fn a_timestamp_in_seconds_is_kept_only_in_a_copy() {
        let timestamp =
            |fields: &str| parse(&format!(r#"{{"value":"",{fields}}}"#)).map(|record| record.timestamp);
        let error = timestamp(r#""timestamp":1700000000"#).expect_err("seconds");
        assert!(format!("{error:#}").contains("write 1700000000000"), "{error:#}");
        assert_eq!(
            timestamp(r#""timestamp":1700000000,"offset":0"#).expect("a copy"),
            Some(1_700_000_000)
        );
        assert_eq!(
            timestamp(r#""timestamp":"1970-01-02""#).expect("a date"),
            Some(86_400_000)
        );
    }

    fn any_bytes() -> impl Strategy<Value = Option<Vec<u8>>> {
        option::of(prop_oneof![
            vec(any::<u8>(), 0..6),
            "(?s).{0,6}".prop_map(String::into_bytes)
        ])
    }

    proptest! {
        #[test]
        fn records_round_trip(
            partition in 0..100_i32,
            timestamp in option::of(0..i64::MAX),
            key in any_bytes(),
            headers in vec(("[^\\x00]{0,4}", any_bytes()), 0..3),
            value in any_bytes(),
        ) {
            let record = InputRecord { partition: Some(partition), timestamp, key, headers, value };
            let line = line_of(&record);
            prop_assert!(!line.contains('\n'));
            prop_assert_eq!(parse(&line).expect("its own output"), record);
        }
    }
}
