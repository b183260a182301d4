//! `ottla consume --filter`: evaluates the console's filter language in the client.

use std::borrow::Cow;

use rdkafka::Message;
use record_filter::{FilterInput, RecordFilter, decoded_bytes};

use super::decoding::DecodedRecord;
use super::record_headers::readable_headers;
use super::schema_codec::DecodedPart;

pub(super) fn matches(filter: &RecordFilter, record: &impl Message, decoded: &DecodedRecord) -> bool {
    let headers: Vec<_> = readable_headers(record.headers())
        .map(|header| (header.key.as_bytes(), header.value))
        .collect();
    filter.matches(&FilterInput {
        partition: record.partition(),
        offset: record.offset(),
        timestamp_ms: record.timestamp().to_millis().unwrap_or(-1),
        key: bytes(record.key(), decoded.key.as_ref()).as_deref(),
        value: bytes(record.payload(), decoded.value.as_ref()).as_deref(),
        headers: &headers,
    })
}

fn bytes<'a>(raw: Option<&'a [u8]>, decoded: Option<&'a DecodedPart>) -> Option<Cow<'a, [u8]>> {
    decoded
        .map(|part| decoded_bytes(&part.json))
        .or_else(|| raw.map(Cow::Borrowed))
}
