//! The format string of `ottla consume --format`. Its placeholders are kcat's.

use std::str::FromStr;

use rdkafka::Message;

use super::decoding::DecodedRecord;
use super::record_headers::readable_headers;

const PLACEHOLDERS: &str = "%t topic, %p partition, %o offset, %T timestamp, %k key, %K key size, %h headers, %s value, \
                            %S value size, %% percent sign";

/// A parsed format string.
#[derive(Clone, Debug)]
pub(crate) struct RecordTemplate(Vec<TemplatePart>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TemplatePart {
    Literal(char),
    Topic,
    Partition,
    Offset,
    Timestamp,
    Key,
    KeySize,
    Headers,
    Value,
    ValueSize,
}

impl FromStr for RecordTemplate {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut parts = Vec::new();
        let mut characters = text.chars();
        while let Some(character) = characters.next() {
            parts.push(match character {
                '%' => placeholder(characters.next())?,
                '\\' => TemplatePart::Literal(escaped(characters.next())?),
                other => TemplatePart::Literal(other),
            });
        }
        // Every record ends with a line break. Format strings for kcat include it, and must not print two.
        if parts.last() == Some(&TemplatePart::Literal('\n')) {
            parts.pop();
        }
        Ok(Self(parts))
    }
}

fn placeholder(letter: Option<char>) -> Result<TemplatePart, String> {
    Ok(match letter {
        Some('t') => TemplatePart::Topic,
        Some('p') => TemplatePart::Partition,
        Some('o') => TemplatePart::Offset,
        Some('T') => TemplatePart::Timestamp,
        Some('k') => TemplatePart::Key,
        Some('K') => TemplatePart::KeySize,
        Some('h') => TemplatePart::Headers,
        Some('s') => TemplatePart::Value,
        Some('S') => TemplatePart::ValueSize,
        Some('%') => TemplatePart::Literal('%'),
        other => {
            let letter = String::from_iter(other);
            return Err(format!("%{letter} is not a placeholder: use {PLACEHOLDERS}"));
        }
    })
}

fn escaped(letter: Option<char>) -> Result<char, String> {
    match letter {
        Some('n') => Ok('\n'),
        Some('r') => Ok('\r'),
        Some('t') => Ok('\t'),
        Some('\\') => Ok('\\'),
        other => {
            let letter = String::from_iter(other);
            Err(format!(
                r"\{letter} is not an escape sequence: use \n, \r, \t or \\"
            ))
        }
    }
}

impl RecordTemplate {
    /// Writes a record without the line's end. A null key or value is printed as `NULL`, and its size is -1.
    pub(super) fn write(&self, out: &mut Vec<u8>, record: &impl Message, decoded: &DecodedRecord) {
        let size = |bytes: Option<&[u8]>| bytes.map_or(-1, |bytes| bytes.len() as i64);
        for part in &self.0 {
            match *part {
                TemplatePart::Literal(character) => {
                    out.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
                }
                TemplatePart::Topic => out.extend_from_slice(record.topic().as_bytes()),
                TemplatePart::Partition => write_number(out, record.partition().into()),
                TemplatePart::Offset => write_number(out, record.offset()),
                TemplatePart::Timestamp => write_number(out, record.timestamp().to_millis().unwrap_or(-1)),
                TemplatePart::Key => write_nullable(out, decoded.key_of(record)),
                TemplatePart::KeySize => write_number(out, size(decoded.key_of(record))),
                TemplatePart::Headers => write_headers(out, record),
                TemplatePart::Value => write_nullable(out, decoded.value_of(record)),
                TemplatePart::ValueSize => write_number(out, size(decoded.value_of(record))),
            }
        }
    }
}

fn write_number(out: &mut Vec<u8>, number: i64) {
    out.extend_from_slice(number.to_string().as_bytes());
}

fn write_nullable(out: &mut Vec<u8>, bytes: Option<&[u8]>) {
    out.extend_from_slice(bytes.unwrap_or(b"NULL"));
}

fn write_headers(out: &mut Vec<u8>, record: &impl Message) {
    for (index, header) in readable_headers(record.headers()).enumerate() {
        if index > 0 {
            out.push(b',');
        }
        out.extend_from_slice(header.key.as_bytes());
        out.push(b'=');
        write_nullable(out, header.value);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use rdkafka::Timestamp;
    use rdkafka::message::{Header, OwnedHeaders, OwnedMessage};

    use super::*;

    fn render(template: &str) -> Result<String, String> {
        let header = |key, value| Header::<&str> { key, value };
        let headers = OwnedHeaders::new()
            .insert(header("a", Some("1")))
            .insert(header("b", None));
        let (key, timestamp) = (Some(b"id".to_vec()), Timestamp::CreateTime(1000));
        let tombstone = OwnedMessage::new(None, key, "orders".to_owned(), timestamp, 2, 7, Some(headers));
        let mut out = Vec::new();
        template
            .parse::<RecordTemplate>()?
            .write(&mut out, &tombstone, &DecodedRecord::default());
        Ok(String::from_utf8(out).expect("text"))
    }

    #[test]
    fn every_placeholder_is_replaced() {
        let line = render(r"%t[%p]@%o\t%T %k(%K) %h %s(%S) 100%% ü\n").expect("valid");
        assert_eq!(line, "orders[2]@7\t1000 id(2) a=1,b=NULL NULL(-1) 100% ü");
    }

    #[test]
    fn an_unknown_placeholder_is_named() {
        for (template, start) in [("%v", "%v is not"), ("50%", "% is not"), (r"\x", r"\x is not")] {
            assert!(render(template).expect_err(template).starts_with(start));
        }
    }

    proptest! {
        #[test]
        fn escaped_text_is_printed_unchanged(text in "[a%\\\\tnü ]{0,12}") {
            prop_assert_eq!(render(&text.replace('%', "%%").replace('\\', r"\\")), Ok(text));
        }
    }
}
