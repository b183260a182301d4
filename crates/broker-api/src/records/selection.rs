//! Filters stored records, and decodes them with the schema registry, for Search and Fetch.

use std::borrow::Cow;

use protocol::batch::BatchHeader;
use protocol::grpc::v1::{DecodedPayload, FetchedRecord};
use protocol::records::RecordView;
use protocol::{ErrorCode, PartitionIndex};
use schemas::payload::RecordPart;
use tonic::Status;

use super::fetch::{fetched, timestamp};
use super::filter::{FilterInput, RecordFilter};
use super::status;
use broker::service::schemas::RecordDecoder;

/// The records that a client wants, and whether it wants them decoded.
#[derive(Debug)]
pub(super) struct RecordSelection {
    filter: RecordFilter,
    decoder: Option<RecordDecoder>,
}

/// The bytes that a filter sees: the JSON of a decoded payload, a JSON string's own text, or else the raw bytes.
fn filter_bytes<'a>(raw: Option<&'a [u8]>, decoded: Option<&'a DecodedPayload>) -> Option<Cow<'a, [u8]>> {
    let Some(json) = decoded
        .map(|decoded| &decoded.json)
        .filter(|json| !json.is_empty())
    else {
        return raw.map(Cow::Borrowed);
    };
    let text = json
        .starts_with('"')
        .then(|| serde_json::from_str::<String>(json).ok())
        .flatten();
    Some(text.map_or_else(|| json.as_bytes().into(), |text| text.into_bytes().into()))
}

fn truncated(mut decoded: DecodedPayload, limit: usize) -> Box<DecodedPayload> {
    if decoded.json.len() > limit {
        decoded.json_bytes = Some(decoded.json.len() as u32);
        let end = (0..=limit).rfind(|&end| decoded.json.is_char_boundary(end));
        decoded.json.truncate(end.unwrap_or(0));
        decoded.json.shrink_to_fit();
    }
    Box::new(decoded)
}

impl RecordSelection {
    pub(super) fn new(filter: &str, decoder: Option<RecordDecoder>) -> Result<Self, Status> {
        let filter = RecordFilter::parse(filter)
            .map_err(|error| status::refused(ErrorCode::InvalidRequest, error.to_string()))?;
        Ok(Self { filter, decoder })
    }

    /// Learns the schemas of the records that have been produced so far.
    pub(super) async fn refresh(&self) {
        if let Some(decoder) = &self.decoder {
            decoder.refresh().await;
        }
    }

    /// The record that `view` describes in `bytes`, if it matches the filter.
    pub(super) fn select(
        &self,
        partition: PartitionIndex,
        header: &BatchHeader,
        view: &RecordView,
        bytes: &[u8],
        cut_to: Option<usize>,
    ) -> Option<FetchedRecord> {
        let (key, value) = (
            view.key.map(|key| key.of(bytes)),
            view.value.map(|value| value.of(bytes)),
        );
        let headers = view.headers(bytes);
        let decode = |part, payload: Option<&[u8]>| self.decoder.as_ref()?.decode(part, payload?, &headers);
        let (decoded_key, decoded_value) = (decode(RecordPart::Key, key), decode(RecordPart::Value, value));
        let is_match = self.filter.matches(&FilterInput {
            partition: partition.get(),
            offset: header.base_offset.get() + i64::from(view.offset_delta),
            timestamp_ms: timestamp(header, view),
            key: filter_bytes(key, decoded_key.as_ref()).as_deref(),
            value: filter_bytes(value, decoded_value.as_ref()).as_deref(),
            headers: &headers,
        });
        let limit = cut_to.unwrap_or(usize::MAX);
        is_match.then(|| FetchedRecord {
            decoded_key: decoded_key.map(|decoded| truncated(decoded, limit)),
            decoded_value: decoded_value.map(|decoded| truncated(decoded, limit)),
            ..fetched(header, view, bytes, cut_to)
        })
    }
}
