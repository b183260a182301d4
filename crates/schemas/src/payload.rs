//! The framing with which serializers mark a key or a value with its schema.
//!
//! A payload starts with a zero byte and a big-endian id. Alternatively a record header holds the identifier, as the same
//! five bytes or as a one and a GUID. In both cases, Protobuf's message indexes follow the identifier.

use std::borrow::Cow;
use std::fmt;

use uuid::Uuid;

/// The key or the value of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RecordPart {
    /// The key.
    Key,
    /// The value.
    Value,
}

impl RecordPart {
    /// The record header that may hold the part's schema identifier.
    pub fn header(self) -> &'static str {
        match self {
            Self::Key => "__key_schema_id",
            Self::Value => "__value_schema_id",
        }
    }

    /// The part's subject under the default naming strategy.
    pub fn subject(self, topic: &str) -> String {
        [topic, "-", self.name()].concat()
    }

    fn name(self) -> &'static str {
        match self {
            Self::Key => "key",
            Self::Value => "value",
        }
    }
}

impl fmt::Display for RecordPart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The way in which a record names its schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SchemaIdentifier {
    /// An id within a context.
    Id(i32),
    /// A GUID.
    Guid(Uuid),
}

impl fmt::Display for SchemaIdentifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id(id) => id.fmt(f),
            Self::Guid(guid) => guid.fmt(f),
        }
    }
}

/// A key or a value that names its schema.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FramedPayload<'a> {
    /// The schema.
    pub identifier: SchemaIdentifier,
    /// Protobuf's message indexes, if any, and the data.
    pub body: Cow<'a, [u8]>,
}

impl<'a> FramedPayload<'a> {
    /// Reads the framing of one part of a record. Returns `None` if the part names no schema.
    pub fn parse(part: RecordPart, payload: &'a [u8], headers: &[(&[u8], Option<&[u8]>)]) -> Option<Self> {
        let header = headers
            .iter()
            .rfind(|(name, _)| *name == part.header().as_bytes());
        let (identifier, body) = match header.and_then(|(_, value)| *value) {
            Some(header) => match split_identifier(header)? {
                (identifier, []) => (identifier, payload.into()),
                (identifier, indexes) => (identifier, [indexes, payload].concat().into()),
            },
            None => {
                let (identifier, body) = split_identifier(payload).filter(|_| payload[0] == 0)?;
                (identifier, body.into())
            }
        };
        Some(Self { identifier, body })
    }
}

fn split_identifier(bytes: &[u8]) -> Option<(SchemaIdentifier, &[u8])> {
    match bytes.split_first()? {
        (0, rest) => {
            let (id, rest) = rest.split_first_chunk()?;
            Some((SchemaIdentifier::Id(i32::from_be_bytes(*id)), rest))
        }
        (1, rest) => {
            let (guid, rest) = rest.split_first_chunk()?;
            Some((SchemaIdentifier::Guid(Uuid::from_bytes(*guid)), rest))
        }
        _ => None,
    }
}

/// Reads a zigzag varint, which Avro's numbers and Protobuf's message indexes use.
pub(crate) fn read_zigzag(input: &mut &[u8]) -> Option<i64> {
    let encoded = prost::encoding::decode_varint(input).ok()?;
    Some((encoded >> 1) as i64 ^ -((encoded & 1) as i64))
}

/// Writes a zigzag varint.
pub(crate) fn write_zigzag(out: &mut Vec<u8>, number: i64) {
    prost::encoding::encode_varint(((number << 1) ^ (number >> 63)) as u64, out);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_takes_precedence_over_the_prefix() {
        let payload = [0, 0, 0, 1, 2, 9];
        let framed = FramedPayload::parse(RecordPart::Value, &payload, &[]).unwrap();
        assert_eq!(
            (framed.identifier, &*framed.body),
            (SchemaIdentifier::Id(258), &[9][..])
        );
        let header = [&[1][..], &[7; 16], &[0]].concat();
        let headers = [(&b"__value_schema_id"[..], Some(&header[..]))];
        let framed = FramedPayload::parse(RecordPart::Value, &[5], &headers).unwrap();
        assert_eq!(
            framed.identifier,
            SchemaIdentifier::Guid(Uuid::from_bytes([7; 16]))
        );
        assert_eq!(*framed.body, [0, 5]);
        for plain in [&b""[..], b"text!", &[0, 0, 0, 1], &header] {
            assert_eq!(FramedPayload::parse(RecordPart::Key, plain, &headers), None);
        }
    }
}
