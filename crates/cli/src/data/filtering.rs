//! `ottla consume --filter`: evaluates the console's filter language in the client.

use rdkafka::Message;
use record_filter::{FilterInput, Payload, RecordFilter};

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
        key: payload(record.key(), decoded.key.as_ref()),
        value: payload(record.payload(), decoded.value.as_ref()),
        headers: &headers,
    })
}

fn payload<'a>(raw: Option<&'a [u8]>, decoded: Option<&'a DecodedPart>) -> Option<Payload<'a>> {
    decoded
        .map(|part| Payload::decoded(&part.json, &part.times))
        .or_else(|| raw.map(Payload::raw))
}
