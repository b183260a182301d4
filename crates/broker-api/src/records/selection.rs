//! Filters stored records, and decodes them with the schema registry, for Search and Fetch.

use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicU8, Ordering};

use protocol::batch::BatchHeader;
use protocol::grpc::v1::{DecodedPayload, DisplayFormat, FetchedRecord, RecordDisplay};
use protocol::records::RecordView;
use protocol::{ErrorCode, PartitionIndex, wall_ms};
use record_filter::{FilterInput, Payload, PayloadFormat, RecordFilter};
use schemas::RegistryError;
use schemas::payload::{FramedPayload, RecordPart};
use tokio_util::sync::DropGuard;
use tonic::Status;

use super::fetch::{BatchDecodeError, BatchRecordIterator, fetched, timestamp};
use super::status;
use broker::service::schemas::{DecodedPart, RecordDecoder};

/// Records are decoded in groups, because each call to a schema worker costs two context switches. These limits keep the JSON
/// of a group, without its last record, within 12 MiB.
const GROUP_RECORDS: usize = 128;
const GROUP_BYTES: usize = 32 << 10;
/// The number of groups that are decoded without testing excerpts first, after one in which that ruled out less than half.
const GROUPS_WITHOUT_EXCERPTS: u8 = 16;

/// A record's fields, and its bytes.
type Record<'a> = (&'a RecordView, &'a [u8]);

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
    is_unfiltered: bool,
    decoder: Option<RecordDecoder>,
    includes_undecoded: bool,
    /// See [`RecordFilter::sufficient_fields`].
    sufficient_fields: Option<Vec<String>>,
    groups_without_excerpts: AtomicU8,
}

/// A key or a value as filters and the display see it: decoded if possible, or else the raw bytes.
fn payload<'a>(raw: Option<&'a [u8]>, decoded: Option<&'a DecodedPart>) -> Option<Payload<'a>> {
    match decoded.filter(|decoded| has_json(decoded)) {
        Some(decoded) => Some(Payload::decoded(&decoded.payload.json, &decoded.times)),
        None => raw.map(Payload::raw),
    }
}

fn has_json(decoded: &DecodedPart) -> bool {
    !decoded.payload.json.is_empty()
}

fn format_of(raw: Option<&[u8]>) -> DisplayFormat {
    match raw.map(PayloadFormat::of) {
        Some(PayloadFormat::Text) => DisplayFormat::Text,
        Some(PayloadFormat::Json) => DisplayFormat::Json,
        Some(PayloadFormat::Integer(_)) => DisplayFormat::Integer,
        Some(PayloadFormat::Bytes) | None => DisplayFormat::Bytes,
    }
}

/// The format of a key or a value, and the times in its first `limit` bytes.
fn display(raw: Option<&[u8]>, decoded: Option<&DecodedPart>, limit: usize) -> (i32, HashMap<u32, String>) {
    let format = if decoded.is_some_and(has_json) {
        DisplayFormat::Json
    } else {
        format_of(raw)
    };
    let json = payload(raw, decoded).filter(|_| format == DisplayFormat::Json);
    (
        format.into(),
        json.iter().flat_map(|json| json.shown_times(limit)).collect(),
    )
}

/// Decodes the keys or the values of some records, with the schemas that they or their topic name.
fn decode_parts(
    decoder: &RecordDecoder,
    part: RecordPart,
    records: &[Record<'_>],
) -> Result<Vec<Option<DecodedPart>>, RegistryError> {
    let (mut framed, mut unframed, mut positions) = (Vec::new(), Vec::new(), Vec::new());
    for (position, (view, bytes)) in records.iter().enumerate() {
        let range = if part == RecordPart::Key {
            view.key
        } else {
            view.value
        };
        let raw = range.map(|range| range.of(bytes));
        let payload = raw.and_then(|raw| FramedPayload::parse(part, raw, &view.headers(bytes)));
        if let (Some(raw), None) = (raw, &payload) {
            unframed.push(raw);
            positions.push(position);
        }
        framed.push(payload);
    }
    let mut parts = decoder.decode(part, &framed)?;
    for (position, decoded) in positions
        .into_iter()
        .zip(decoder.decode_unframed(part, &unframed)?)
    {
        parts[position] = Some(decoded);
    }
    Ok(parts)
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
        let is_unfiltered = filter.trim().is_empty();
        let filter = RecordFilter::parse(filter, wall_ms())
            .map_err(|error| status::refused(ErrorCode::InvalidRequest, error.to_string()))?;
        Ok(Self {
            sufficient_fields: filter.sufficient_fields(),
            groups_without_excerpts: AtomicU8::new(0),
            filter,
            is_unfiltered,
            decoder,
            includes_undecoded: false,
        })
    }

    /// Also selects the records that have a [`Self::decoding_problem`].
    pub(super) fn including_undecoded(self) -> Self {
        Self {
            includes_undecoded: true,
            sufficient_fields: None,
            ..self
        }
    }

    /// Why a key or a value whose fields the filter tests is still binary, if it is.
    pub(super) fn decoding_problem<'a>(&self, record: &'a FetchedRecord) -> Option<&'a str> {
        let display = record.display.as_ref()?;
        let [tests_key, tests_value] = self.filter.tests_fields();
        let parts = [
            (
                tests_key && record.key.is_some(),
                display.key(),
                &record.decoded_key,
            ),
            (
                tests_value && record.value.is_some(),
                display.value(),
                &record.decoded_value,
            ),
        ];
        let (.., decoded) = parts.into_iter().find(|(is_tested, format, _)| {
            *is_tested && matches!(format, DisplayFormat::Bytes | DisplayFormat::Integer)
        })?;
        Some(
            decoded
                .as_ref()
                .map_or("it is binary, and this cluster has no schema for it", |decoded| {
                    decoded.error.as_str()
                }),
        )
    }

    /// Learns the schemas of the records that have been produced so far.
    pub(super) async fn refresh(&self) {
        if let Some(decoder) = &self.decoder {
            decoder.refresh().await;
        }
    }

    /// Guesses that the filter does not say what was meant.
    pub(super) fn hints(&self) -> &[String] {
        self.filter.hints()
    }

    pub(super) fn is_unfiltered(&self) -> bool {
        self.is_unfiltered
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
        let (mut copies, mut copied) = (Vec::new(), Vec::new());
        // The last record stays in the iterator, so a large one is never copied.
        let mut read = || -> Result<Option<RecordView>, BatchDecodeError> {
            while let Some(view) = walk.next_record()? {
                if !is_wanted(&view, walk.record())? {
                    continue;
                }
                let range = copied.len()..copied.len() + walk.record().len();
                if !self.decodes() || range.end > GROUP_BYTES || copies.len() == GROUP_RECORDS {
                    return Ok(Some(view));
                }
                copied.extend_from_slice(walk.record());
                copies.push((view, range));
            }
            Ok(None)
        };
        let last = read();
        let records = copies.iter().map(|(view, range)| (view, &copied[range.clone()]));
        let records = records.chain(last.iter().flatten().map(|view| (view, walk.record())));
        let Some(decoder) = &self.decoder else {
            matches.extend(records.filter_map(|(view, bytes)| self.select(batch, view, bytes, None, None)));
            return Ok(last?.is_some());
        };
        let mut records: Vec<_> = records.collect();
        self.rule_out_by_excerpts(decoder, batch, &mut records);
        let decode = |part| {
            let decoded = decode_parts(decoder, part, &records);
            decoded.map_err(|error| BatchDecodeError::Unfinished(error.message))
        };
        let decoded = decode(RecordPart::Key)?
            .into_iter()
            .zip(decode(RecordPart::Value)?);
        for (&(view, bytes), (key, value)) in records.iter().zip(decoded) {
            matches.extend(self.select(batch, view, bytes, key, value));
        }
        Ok(last?.is_some())
    }

    /// Removes records that do not match, by decoding only the fields that the filter tests. A batch comes from one producer,
    /// so only the first schema is tried.
    fn rule_out_by_excerpts(
        &self,
        decoder: &RecordDecoder,
        batch: SelectedBatch<'_>,
        records: &mut Vec<Record<'_>>,
    ) {
        let Some(names) = &self.sufficient_fields else {
            return;
        };
        let pause = &self.groups_without_excerpts;
        if pause
            .try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1))
            .is_ok()
        {
            return;
        }
        let (mut identifier, all) = (None, records.len());
        let framed = records.iter().map(|&(view, bytes)| {
            let framed =
                FramedPayload::parse(RecordPart::Value, view.value?.of(bytes), &view.headers(bytes))?;
            (*identifier.get_or_insert(framed.identifier) == framed.identifier).then_some(framed.body)
        });
        let framed: Vec<_> = framed.collect();
        let bodies: Vec<&[u8]> = framed.iter().flatten().map(|body| &**body).collect();
        if let Some(excerpts) = identifier.and_then(|identifier| decoder.excerpts(identifier, &bodies, names))
        {
            let mut indexes = 0..;
            let mut excerpts = framed
                .iter()
                .map(|body| excerpts.get(body.as_ref().and_then(|_| indexes.next())?));
            records.retain(|&(view, bytes)| {
                excerpts.next().flatten().is_none_or(|(json, times)| {
                    self.is_match(batch, (view, bytes), None, Some(Payload::decoded(json, times)))
                })
            });
        }
        if 2 * records.len() > all {
            pause.store(GROUPS_WITHOUT_EXCERPTS, Ordering::Relaxed);
        }
    }

    fn is_match(
        &self,
        batch: SelectedBatch<'_>,
        (view, bytes): Record<'_>,
        key: Option<Payload<'_>>,
        value: Option<Payload<'_>>,
    ) -> bool {
        self.filter.matches(&FilterInput {
            partition: batch.partition.get(),
            offset: batch.header.base_offset.get() + i64::from(view.offset_delta),
            timestamp_ms: timestamp(batch.header, view),
            key,
            value,
            headers: &view.headers(bytes),
        })
    }

    /// The record that `view` describes in `bytes`, if it matches the filter.
    fn select(
        &self,
        batch: SelectedBatch<'_>,
        view: &RecordView,
        bytes: &[u8],
        decoded_key: Option<DecodedPart>,
        decoded_value: Option<DecodedPart>,
    ) -> Option<FetchedRecord> {
        let SelectedBatch { header, cut_to, .. } = batch;
        let [key, value] = [view.key, view.value].map(|range| range.map(|range| range.of(bytes)));
        let is_match = self.is_match(
            batch,
            (view, bytes),
            payload(key, decoded_key.as_ref()),
            payload(value, decoded_value.as_ref()),
        );
        let limit = cut_to.unwrap_or(usize::MAX);
        if !is_match && !self.includes_undecoded {
            return None;
        }
        let mut record = fetched(header, view, bytes, cut_to);
        if self.decodes() {
            let (key, key_times) = display(key, decoded_key.as_ref(), limit);
            let (value, value_times) = display(value, decoded_value.as_ref(), limit);
            let headers = record
                .headers
                .iter()
                .map(|header| format_of(header.value.as_deref()).into())
                .collect();
            record.display = Some(Box::new(RecordDisplay {
                key,
                value,
                headers,
                key_times,
                value_times,
            }));
        }
        record.decoded_key = decoded_key.map(|decoded| truncated(decoded.payload, limit));
        record.decoded_value = decoded_value.map(|decoded| truncated(decoded.payload, limit));
        (is_match || self.decoding_problem(&record).is_some()).then_some(record)
    }
}
