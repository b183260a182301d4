//! A record as a line of JSON, which `ottla produce --input json` reads back, or as a row of CSV for spreadsheets.
//!
//! In JSON, a key or a value is a string if it is UTF-8. Otherwise it is Base64 in a field whose name ends in `_base64`.
//! `null` is a missing key, a tombstone or a header without a value. A part that is decoded with a schema is that JSON
//! itself, next to a field whose name ends in `_schema_id`.

use std::borrow::Cow;
use std::io::Write;
use std::sync::LazyLock;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use human_units::stored_time::TimeUnit;
use regex::{Captures, Regex};

/// Control characters, format characters (direction marks, zero width) and line separators.
pub static INVISIBLE: LazyLock<Regex> = LazyLock::new(|| pattern(r"[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]"));
/// Text that a spreadsheet would run as a formula, or convert to a number, a date or a boolean.
static CONVERTED: LazyLock<Regex> = LazyLock::new(|| {
    pattern(
        r"(?i)^[\s\p{Cc}\p{Cf}]*([=+\-@＝＋－＠'#0-9.(\p{Sc}]|(true|false)\s*$|(jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)[a-z]*[\s./-]*[0-9])|^[\t\r\n]",
    )
});
/// A number with a sign, and the punctuation that can follow it in JSON.
static SIGNED_NUMBER: LazyLock<Regex> = LazyLock::new(|| pattern(r"^[+-][0-9][0-9.,eE+-]*[ \]},]*$"));

/// The first line of CSV. The byte order mark makes Excel read the file as UTF-8.
pub const CSV_HEADING: &str =
    "\u{FEFF}partition,offset,time,key,key_format,value,value_format,headers,topic,outcome\r\n";

fn pattern(text: &str) -> Regex {
    Regex::new(text).expect("a valid pattern")
}

/// A record to export.
#[derive(Debug)]
pub struct ExportedRecord<'a> {
    /// The topic's name.
    pub topic: &'a str,
    /// The partition.
    pub partition: i32,
    /// The offset.
    pub offset: i64,
    /// Milliseconds since 1970, if the record has a timestamp.
    pub timestamp_ms: Option<i64>,
    /// The key.
    pub key: ExportedPart<'a>,
    /// The value.
    pub value: ExportedPart<'a>,
    /// The headers.
    pub headers: Vec<(&'a str, Option<&'a [u8]>)>,
    /// `aborted` or `unknown`, unless the record is committed. `ottla produce` rejects a line that has it.
    pub outcome: Option<&'static str>,
}

/// A key or a value.
#[derive(Clone, Copy, Debug)]
pub enum ExportedPart<'a> {
    /// The stored bytes, or a null.
    Stored(Option<&'a [u8]>),
    /// What a schema has decoded.
    Decoded {
        /// The data.
        json: &'a str,
        /// The schema's id.
        schema_id: i32,
        /// The full name of a Protobuf message.
        message: Option<&'a str>,
        /// Whether the topic names the schema, and the record does not.
        unframed: bool,
    },
}

impl ExportedRecord<'_> {
    /// Appends one line of JSON, without the line's end.
    pub fn write_json(&self, out: &mut Vec<u8>) {
        let start = out.len();
        out.extend_from_slice(b"{\"topic\":");
        put_string(out, self.topic);
        put(
            out,
            format_args!(
                r#","partition":{},"offset":{},"timestamp":"#,
                self.partition, self.offset
            ),
        );
        match self.timestamp_ms {
            Some(time) => put(out, format_args!("{time},")),
            None => out.extend_from_slice(b"null,"),
        }
        self.key.write_json("key", out);
        out.extend_from_slice(b",\"headers\":");
        self.write_headers(out);
        out.push(b',');
        self.value.write_json("value", out);
        if let Some(outcome) = self.outcome {
            put(out, format_args!(r#","outcome":"{outcome}""#));
        }
        out.push(b'}');
        // Without an early exit, the check is vectorized.
        if out[start..]
            .iter()
            .fold(false, |found, byte| found | !matches!(byte, b' '..=b'~'))
        {
            let line = out.split_off(start);
            out.extend_from_slice(escape_json(&String::from_utf8_lossy(&line)).as_bytes());
        }
    }

    /// Appends one row of CSV, with the line's end.
    pub fn write_csv(&self, out: &mut Vec<u8>) {
        put(out, format_args!("{},{},", self.partition, self.offset));
        let time = self
            .timestamp_ms
            .and_then(|time| TimeUnit::Timestamp(3).format(time));
        put_cell(out, &time.unwrap_or_default());
        self.key.write_csv(out);
        self.value.write_csv(out);
        let mut headers = Vec::new();
        if !self.headers.is_empty() {
            self.write_headers(&mut headers);
        }
        put_json_cell(out, &String::from_utf8_lossy(&headers));
        put_cell(out, self.topic);
        put(out, format_args!("{}\r\n", self.outcome.unwrap_or("committed")));
    }

    fn write_headers(&self, out: &mut Vec<u8>) {
        out.push(b'[');
        for (index, &(key, value)) in self.headers.iter().enumerate() {
            out.extend_from_slice(if index == 0 { b"{\"key\":" } else { b",{\"key\":" });
            put_string(out, key);
            out.push(b',');
            ExportedPart::Stored(value).write_json("value", out);
            out.push(b'}');
        }
        out.push(b']');
    }
}

impl ExportedPart<'_> {
    fn write_json(self, name: &str, out: &mut Vec<u8>) {
        match self {
            Self::Stored(None) => put(out, format_args!(r#""{name}":null"#)),
            Self::Stored(Some(bytes)) => match str::from_utf8(bytes) {
                Ok(text) => {
                    put(out, format_args!(r#""{name}":"#));
                    put_string(out, text);
                }
                Err(_) => put(
                    out,
                    format_args!(r#""{name}_base64":"{}""#, STANDARD.encode(bytes)),
                ),
            },
            Self::Decoded {
                json,
                schema_id,
                message,
                unframed,
            } => {
                put(out, format_args!(r#""{name}_schema_id":{schema_id},"#));
                if let Some(message) = message {
                    put(out, format_args!(r#""{name}_message":"#));
                    put_string(out, message);
                    out.push(b',');
                }
                if unframed {
                    put(out, format_args!(r#""{name}_unframed":true,"#));
                }
                put(out, format_args!(r#""{name}":{json}"#));
            }
        }
    }

    /// Appends the cells for the part and for its format.
    fn write_csv(self, out: &mut Vec<u8>) {
        let format = match self {
            Self::Stored(None) => ",null,",
            Self::Stored(Some(bytes)) => match str::from_utf8(bytes) {
                Ok(text) if !text.contains('\0') && !has_inner_formula(text) => {
                    put_cell(out, text);
                    "text,"
                }
                _ => {
                    put_cell(out, &STANDARD.encode(bytes));
                    "base64,"
                }
            },
            Self::Decoded { json, .. } => {
                put_json_cell(out, json);
                "json,"
            }
        };
        out.extend_from_slice(format.as_bytes());
    }
}

/// Replaces the invisible characters of serialized JSON with `\u` escapes, and keeps its line breaks.
pub fn escape_json(json: &str) -> Cow<'_, str> {
    let escape = |found: &Captures<'_>| match &found[0] {
        "\n" => "\n".to_owned(),
        other => {
            let units: Vec<_> = other
                .encode_utf16()
                .map(|unit| format!("\\u{unit:04x}"))
                .collect();
            units.concat()
        }
    };
    INVISIBLE.replace_all(json, escape)
}

fn put(out: &mut Vec<u8>, text: std::fmt::Arguments<'_>) {
    out.write_fmt(text).expect("a vector takes any bytes");
}

fn put_string(out: &mut Vec<u8>, text: &str) {
    serde_json::to_writer(out, text).expect("a vector takes any bytes");
}

/// Appends a cell and its separator. An apostrophe marks it as text if a spreadsheet would otherwise change it.
fn put_cell(out: &mut Vec<u8>, text: &str) {
    let mark = if CONVERTED.is_match(text) { "'" } else { "" };
    put(out, format_args!("\"{mark}{}\",", text.replace('"', "\"\"")));
}

/// JSON on one line has semicolons only in strings, where an escape means the same.
fn put_json_cell(out: &mut Vec<u8>, json: &str) {
    if has_inner_formula(json) {
        put_cell(out, &json.replace(';', "\\u003b"));
    } else {
        put_cell(out, json);
    }
}

/// Whether a spreadsheet could run a part of the text. In locales that separate cells with a semicolon, Excel ignores our
/// quotes, and begins a cell after each semicolon or line break. The last such cell runs on into our following ones.
fn has_inner_formula(text: &str) -> bool {
    let mut cells = text.split([';', '\t', '\r', '\n']).skip(1).peekable();
    while let Some(cell) = cells.next() {
        let cell = cell.trim_start_matches([' ', '"']);
        let is_formula = match cell.chars().next() {
            Some('=' | '@') => true,
            Some('+' | '-') => {
                !SIGNED_NUMBER.is_match(cell)
                    && (cells.peek().is_none() || cell.contains(['(', '|', '!', '[', '"']))
            }
            _ => false,
        };
        if is_formula {
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(value: &[u8]) -> ExportedRecord<'_> {
        ExportedRecord {
            topic: "orders",
            partition: 1,
            offset: 2,
            timestamp_ms: None,
            key: ExportedPart::Stored(None),
            value: ExportedPart::Stored(Some(value)),
            headers: Vec::new(),
            outcome: None,
        }
    }

    fn csv(record: &ExportedRecord<'_>) -> String {
        let mut row = Vec::new();
        record.write_csv(&mut row);
        String::from_utf8(row).unwrap()
    }

    #[test]
    fn a_cell_is_never_altered_inside_and_never_runs() {
        for (value, cells) in [
            ("ACME;-12.50", r#""ACME;-12.50",text"#),
            ("[\n  -73.98,\n  -1e5\n]", "\"[\n  -73.98,\n  -1e5\n]\",text"),
            ("list\n- a\nend", "\"list\n- a\nend\",text"),
            ("=1+1", r#""'=1+1",text"#),
            ("a \"b\"", r#""a ""b""",text"#),
            ("a;=1", r#""YTs9MQ==",base64"#),
            ("a;-", r#""YTst",base64"#),
            ("a\n-F(1)\n", r#""YQotRigxKQo=",base64"#),
        ] {
            assert_eq!(
                csv(&record(value.as_bytes())),
                format!("1,2,\"\",,null,{cells},\"\",\"orders\",committed\r\n")
            );
        }
        let with_header = ExportedRecord {
            headers: vec![("h", Some(b";=1"))],
            ..record(b"v")
        };
        assert!(csv(&with_header).contains(r#"""value"":""\u003b=1"""#));
    }

    #[test]
    fn json_escapes_invisible_characters_and_marks_an_aborted_record() {
        let mut line = b"before\n".to_vec();
        let aborted = ExportedRecord {
            headers: vec![("a", None), ("b", Some(&[0xFF]))],
            outcome: Some("aborted"),
            ..record("é\u{202e}".as_bytes())
        };
        aborted.write_json(&mut line);
        let expected = r#"before
{"topic":"orders","partition":1,"offset":2,"timestamp":null,"key":null,"headers":[{"key":"a","value":null},{"key":"b","value_base64":"/w=="}],"value":"é\u202e","outcome":"aborted"}"#;
        assert_eq!(String::from_utf8(line).unwrap(), expected);
    }
}
