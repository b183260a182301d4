//! Filters stored records, and decodes them with the schema registry, for Search and Fetch.

use std::borrow::Cow;
use std::collections::VecDeque;

use protocol::batch::BatchHeader;
use protocol::grpc::v1::{DecodedPayload, FetchedRecord};
use protocol::records::RecordView;
use protocol::{ErrorCode, PartitionIndex};
use record_filter::{FilterInput, RecordFilter, decoded_bytes};
use schemas::payload::{FramedPayload, RecordPart};
use tokio_util::sync::DropGuard;
use tonic::Status;

use super::fetch::{BatchDecodeError, BatchRecordIterator, fetched, timestamp};
use super::status;
use broker::service::schemas::RecordDecoder;

/// Records are decoded in groups, because each call to a schema worker costs two context switches. These limits keep the JSON
/// of a group, without its last record, within 12 MiB.
const GROUP_RECORDS: usize = 64;
const GROUP_BYTES: usize = 32 << 10;

/// The batch from which records are selected.
#[derive(Clone, Copy)]
pub(super) struct SelectedBatch<'a> {
    pub(super) partition: PartitionIndex,
    pub(super) header: &'a BatchHeader,
    /// The most bytes to return of each key and value.
    pub(super) cut_to: Option<usize>,
}

/// The records that a client wants, and whether it wants them decoded.
#[derive(Debug)]
pub(super) struct RecordSelection {
    filter: RecordFilter,
    decoder: Option<RecordDecoder>,
}

/// The bytes that a filter sees: those of the decoded payload, or else the raw bytes.
fn filter_bytes<'a>(raw: Option<&'a [u8]>, decoded: Option<&'a DecodedPayload>) -> Option<Cow<'a, [u8]>> {
    let Some(json) = decoded
        .map(|decoded| &decoded.json)
        .filter(|json| !json.is_empty())
    else {
        return raw.map(Cow::Borrowed);
    };
    Some(decoded_bytes(json))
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

    pub(super) fn decodes(&self) -> bool {
        self.decoder.is_some()
    }

    /// A guard that stops the decoding when it is dropped.
    pub(super) fn cancel_on_drop(&self) -> Option<DropGuard> {
        self.decoder.as_ref().map(RecordDecoder::cancel_on_drop)
    }

    /// Reads the next records of a batch that `is_wanted` accepts, and appends those that match the filter to `matches`. Returns
    /// whether the batch may have more. The records before a damaged one are appended too.
    pub(super) fn select_next(
        &self,
        batch: SelectedBatch<'_>,
        walk: &mut BatchRecordIterator,
        mut is_wanted: impl FnMut(&RecordView, &[u8]) -> Result<bool, BatchDecodeError>,
        matches: &mut VecDeque<FetchedRecord>,
    ) -> Result<bool, BatchDecodeError> {
        let (mut copies, mut bytes) = (Vec::new(), 0);
        // The last record stays in the iterator, so a large one is never copied.
        let mut read = || -> Result<Option<RecordView>, BatchDecodeError> {
            while let Some(view) = walk.next_record()? {
                if !is_wanted(&view, walk.record())? {
                    continue;
                }
                bytes += walk.record().len();
                if !self.decodes() || bytes > GROUP_BYTES || copies.len() == GROUP_RECORDS {
                    return Ok(Some(view));
                }
                copies.push((view, walk.record().to_vec()));
            }
            Ok(None)
        };
        let last = read();
        let records = copies.iter().map(|(view, bytes)| (view, &bytes[..]));
        let records = records.chain(last.iter().flatten().map(|view| (view, walk.record())));
        let decode = |part| {
            let Some(decoder) = &self.decoder else {
                return Ok(Vec::new());
            };
            let payloads = records.clone().map(|(view, bytes)| {
                let range = if part == RecordPart::Key {
                    view.key
                } else {
                    view.value
                };
                FramedPayload::parse(part, range?.of(bytes), &view.headers(bytes))
            });
            let decoded = decoder.decode(part, &payloads.collect::<Vec<_>>());
            decoded.map_err(|error| BatchDecodeError::Unfinished(error.message))
        };
        let (mut keys, mut values) = (
            decode(RecordPart::Key)?.into_iter(),
            decode(RecordPart::Value)?.into_iter(),
        );
        for (view, bytes) in records {
            matches.extend(self.select(batch, view, bytes, keys.next().flatten(), values.next().flatten()));
        }
        Ok(last?.is_some())
    }

    /// The record that `view` describes in `bytes`, if it matches the filter.
    fn select(
        &self,
        batch: SelectedBatch<'_>,
        view: &RecordView,
        bytes: &[u8],
        decoded_key: Option<DecodedPayload>,
        decoded_value: Option<DecodedPayload>,
    ) -> Option<FetchedRecord> {
        let SelectedBatch {
            partition,
            header,
            cut_to,
        } = batch;
        let [key, value] = [view.key, view.value].map(|range| range.map(|range| range.of(bytes)));
        let headers = view.headers(bytes);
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
