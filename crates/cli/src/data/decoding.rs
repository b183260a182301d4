//! `ottla consume --decode`: replaces keys and values that name a schema with their JSON.

use rdkafka::Message;
use schemas::payload::RecordPart;

use super::record_headers::readable_headers;
use super::schema_codec::{DecodedPart, SchemaCodec};
use crate::printable::eprint_line;

/// The most records whose failure to decode is reported.
const MAX_WARNINGS: usize = 5;

/// A record's decoded key and value. A part that is `None` keeps its bytes.
#[derive(Debug, Default)]
pub(super) struct DecodedRecord {
    pub(super) key: Option<DecodedPart>,
    pub(super) value: Option<DecodedPart>,
}

impl DecodedRecord {
    /// The key's JSON, or else its bytes.
    pub(super) fn key_of<'a>(&'a self, record: &'a impl Message) -> Option<&'a [u8]> {
        self.key
            .as_ref()
            .map_or_else(|| record.key(), |key| Some(key.json.as_bytes()))
    }

    /// The value's JSON, or else its bytes.
    pub(super) fn value_of<'a>(&'a self, record: &'a impl Message) -> Option<&'a [u8]> {
        self.value
            .as_ref()
            .map_or_else(|| record.payload(), |value| Some(value.json.as_bytes()))
    }
}

/// Decodes consumed records.
#[derive(Debug)]
pub(super) struct ConsumedRecordDecoder {
    codec: SchemaCodec,
    /// Whether a part keeps its bytes if its JSON would lack data, because `ottla produce` may read the output.
    is_lossless: bool,
    warnings: usize,
}

impl ConsumedRecordDecoder {
    pub(super) fn new(codec: SchemaCodec, is_lossless: bool) -> Self {
        Self {
            codec,
            is_lossless,
            warnings: 0,
        }
    }

    /// Decodes a record. Fails only if the registry cannot be used.
    pub(super) fn decode(&mut self, record: &impl Message) -> anyhow::Result<DecodedRecord> {
        let headers = readable_headers(record.headers());
        let headers: Vec<_> = headers
            .map(|header| (header.key.as_bytes(), header.value))
            .collect();
        let mut decode = |part, payload: Option<&[u8]>| {
            let Some(payload) = payload else {
                return anyhow::Ok(None);
            };
            let decoded = self
                .codec
                .decode(record.topic(), part, payload, &headers, self.is_lossless)?;
            if let Some(Err(error)) = &decoded {
                self.warnings += 1;
                if self.warnings <= MAX_WARNINGS {
                    let (topic, partition, offset) = (record.topic(), record.partition(), record.offset());
                    let more = if self.warnings == MAX_WARNINGS {
                        "; further cases are not reported"
                    } else {
                        ""
                    };
                    eprint_line!(
                        "ottla: the {part} of {topic}-{partition} at offset {offset} is printed undecoded: {error}{more}"
                    );
                }
            }
            Ok(decoded.and_then(Result::ok))
        };
        Ok(DecodedRecord {
            key: decode(RecordPart::Key, record.key())?,
            value: decode(RecordPart::Value, record.payload())?,
        })
    }
}
