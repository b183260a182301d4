//! Writes the matches of a Find call as text.

use bytes::Bytes;
use protocol::grpc::v1::{DecodedPayload, ExportFormat, FoundRecord, RecordOutcome};
use record_filter::export::{ExportedPart, ExportedRecord};

pub(super) fn lines(format: ExportFormat, records: &[FoundRecord]) -> String {
    let mut text = Vec::new();
    for found in records {
        let Some(record) = &found.record else { continue };
        let headers = record.headers.iter();
        let exported = ExportedRecord {
            topic: &found.topic,
            partition: found.partition,
            offset: record.offset,
            timestamp_ms: Some(record.timestamp_ms).filter(|&time| time != -1),
            key: part(record.key.as_ref(), record.decoded_key.as_deref()),
            value: part(record.value.as_ref(), record.decoded_value.as_deref()),
            headers: headers
                .map(|header| (header.key.as_str(), header.value.as_deref()))
                .collect(),
            outcome: match record.outcome() {
                RecordOutcome::Committed => None,
                RecordOutcome::Aborted => Some("aborted"),
                RecordOutcome::Unknown => Some("unknown"),
            },
        };
        if format == ExportFormat::Csv {
            exported.write_csv(&mut text);
        } else {
            exported.write_json(&mut text);
            text.push(b'\n');
        }
    }
    String::from_utf8(text).expect("only text was written")
}

fn part<'a>(stored: Option<&'a Bytes>, decoded: Option<&'a DecodedPayload>) -> ExportedPart<'a> {
    match decoded.filter(|decoded| !decoded.json.is_empty()) {
        Some(decoded) => ExportedPart::Decoded {
            json: &decoded.json,
            schema_id: decoded.schema_id,
            message: Some(decoded.message_name.as_str()).filter(|name| !name.is_empty()),
            unframed: decoded.unframed(),
        },
        None => ExportedPart::Stored(stored.map(|bytes| &bytes[..])),
    }
}
