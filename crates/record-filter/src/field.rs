//! A field by which records are counted. It is written as in a filter.

use std::fmt::Write;

use super::json::JsonPath;
use super::term::BytesField;
use super::{FilterInput, PayloadFormat, parse};

/// The key, the value, a header, or a field of a key or a value that is JSON.
#[derive(Debug)]
pub struct RecordField {
    part: BytesField,
    path: Option<JsonPath>,
    /// The field as it was written.
    name: String,
}

impl RecordField {
    /// Returns `None` if the text is no such field, or if it can have several values in one record.
    pub fn parse(text: &str) -> Option<Self> {
        let name = text.trim().to_owned();
        let (part, path) = parse::payload_field(&name)?;
        path.as_ref()
            .is_none_or(JsonPath::is_single)
            .then_some(Self { part, path, name })
    }

    /// Whether the field is in the key, and whether it is in the value.
    pub fn reads_payloads(&self) -> [bool; 2] {
        [
            matches!(self.part, BytesField::Key),
            matches!(self.part, BytesField::Value),
        ]
    }

    /// The field's bytes or JSON text, unless it is missing or null. Of repeated headers, the last one counts.
    pub fn value<'a>(&self, record: &'a FilterInput<'_>) -> Option<&'a [u8]> {
        let bytes = match &self.part {
            BytesField::Key => &*record.key.as_ref()?.bytes,
            BytesField::Value => &*record.value.as_ref()?.bytes,
            BytesField::Header(wanted) => record.headers.iter().rfind(|(name, _)| name == wanted)?.1?,
        };
        match &self.path {
            Some(path) => path.find(bytes).filter(|&json| json != b"null"),
            None => Some(bytes),
        }
    }

    /// A [value](Self::value) as text.
    pub fn shown(&self, value: &[u8]) -> String {
        if self.path.is_some() {
            return serde_json::from_slice(value).unwrap_or_else(|_| String::from_utf8_lossy(value).into());
        }
        PayloadFormat::shown(value)
    }

    /// A filter that matches the records with this [value](Self::value), if the language has one.
    pub fn filter_for(&self, value: Option<&[u8]>) -> Option<String> {
        let literal = match (value, &self.path) {
            (None, None) if !matches!(self.part, BytesField::Header(_)) => "null".to_owned(),
            (None, _) | (Some([b'{' | b'[', ..]), Some(_)) => return None,
            (Some(json @ [b'"', ..]), Some(_)) => quoted(self.shown(json).as_bytes()),
            (Some(json), Some(_)) => self.shown(json),
            (Some(bytes), None) => match PayloadFormat::of(bytes) {
                PayloadFormat::Integer(number) => number.to_string(),
                _ => quoted(bytes),
            },
        };
        Some(format!("{} = {literal}", self.name))
    }
}

/// A literal for these bytes. It has no single quote, so that a shell takes the filter between two of them.
fn quoted(bytes: &[u8]) -> String {
    let mut literal = String::from('"');
    for &byte in bytes {
        match byte {
            b'"' | b'\\' => literal.extend(['\\', char::from(byte)]),
            b' '..=b'~' if byte != b'\'' => literal.push(char::from(byte)),
            _ => write!(literal, "\\x{byte:02X}").expect("a string takes any text"),
        }
    }
    literal + "\""
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Payload, RecordFilter};

    fn record<'a>(key: Option<&'a [u8]>, value: &'a str) -> FilterInput<'a> {
        FilterInput {
            partition: 0,
            offset: 0,
            timestamp_ms: 0,
            key: key.map(Payload::raw),
            value: Some(Payload::raw(value.as_bytes())),
            headers: &[(b"app", Some(b"v1")), (b"app", Some(b"v2"))],
        }
    }

    #[test]
    fn the_filter_for_a_value_finds_its_record_and_no_other() {
        let json = r#"{"id": 17, "who": {"name": "it's \"ü\""}, "paid": true}"#;
        let other = FilterInput {
            headers: &[],
            ..record(
                Some(b"other"),
                r#"{"id": 1, "who": {"name": "x"}, "paid": false}"#,
            )
        };
        for (field, key, shown) in [
            ("key", Some(&b"a \\ 'b'"[..]), Some("a \\ 'b'")),
            ("key", Some(&[0, 0, 0, 9]), Some("9")),
            ("key", Some(&[0xFF, 0]), Some("ff 00")),
            ("key", None, None),
            ("key.n", Some(br#"{"n":-1.5}"#), Some("-1.5")),
            ("header.app", None, Some("v2")),
            ("json.id", None, Some("17")),
            ("json.paid", None, Some("true")),
            ("json.who.name", None, Some("it's \"ü\"")),
        ] {
            let (field, record) = (RecordField::parse(field).unwrap(), record(key, json));
            let value = field.value(&record);
            assert_eq!(value.map(|value| field.shown(value)).as_deref(), shown);
            let text = field.filter_for(value).unwrap();
            let filter = RecordFilter::parse(&text, 0).unwrap();
            assert!(filter.matches(&record) && !filter.matches(&other), "{text}");
        }
    }

    #[test]
    fn other_text_is_no_field() {
        for text in [
            "",
            "order",
            "offset",
            "json.items[*].id",
            "key = 1",
            "json.a or key",
            "header",
        ] {
            assert!(RecordField::parse(text).is_none(), "{text}");
        }
    }
}
