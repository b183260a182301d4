//! Filters stored records, and decodes them with the schema registry, for Search, Find and Fetch.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use protocol::batch::BatchHeader;
use protocol::grpc::v1::{DecodedPayload, DisplayFormat, FetchedRecord, RecordDisplay};
use protocol::records::RecordView;
use protocol::{PartitionIndex, wall_ms};
use record_filter::{FilterInput, Payload, PayloadFormat, RecordFilter};
use schemas::RegistryError;
use schemas::payload::{FramedPayload, RecordPart};
use tokio_util::sync::DropGuard;
use tonic::Status;

use super::fetch::{BatchDecodeError, BatchRecordIterator, fetched, timestamp};
use super::invalid;
use super::tally::RecordCounter;
use broker::service::schemas::{DecodedPart, RecordDecoder};

/// Records are decoded in groups, because each call to a schema worker costs two context switches. These limits keep the JSON
/// of a group, without its last record, within 12 MiB.
const GROUP_RECORDS: usize = 128;
const GROUP_BYTES: usize = 32 << 10;
/// The number of groups that are decoded without testing excerpts first, after one in which that ruled out less than half.
const GROUPS_WITHOUT_EXCERPTS: u8 = 16;

/// A record's fields, and its bytes.
type Record<'a> = (&'a RecordView, &'a [u8]);
/// A record's key and value, if they have schemas.
type DecodedRecord = (Option<DecodedPart>, Option<DecodedPart>);

/// The batch from which records are selected.
#[derive(Clone, Copy)]
pub(super) struct SelectedBatch<'a> {
    pub(super) partition: PartitionIndex,
    pub(super) header: &'a BatchHeader,
    /// The most bytes to return of each key and value.
    pub(super) cut_to: Option<usize>,
}

/// What becomes of a match.
#[derive(Debug)]
pub(super) enum SelectionOutput {
    /// It is returned with what the decoder has made of it, if there is one.
    Shown,
    /// It is returned as it is stored.
    Stored,
    /// It is returned with the JSON of this decoder, which refuses to lose data.
    Exported(Box<RecordDecoder>),
    /// It is only counted, for the topic with this index.
    Count(Arc<RecordCounter>, u32),
}

/// The records that a client wants, and whether it wants them decoded.
#[derive(Debug)]
pub(super) struct RecordSelection {
    filter: Arc<RecordFilter>,
    is_unfiltered: bool,
    decoder: Option<RecordDecoder>,
    /// Whether the decoder is applied to keys, and whether it is applied to values.
    decoded_parts: [bool; 2],
    output: SelectionOutput,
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

/// Decodes the keys and the values of some records, as far as `parts` asks for them.
fn decode_records(
    decoder: &RecordDecoder,
    parts: [bool; 2],
    records: &[Record<'_>],
) -> Result<impl Iterator<Item = DecodedRecord> + use<>, BatchDecodeError> {
    let decode = |part, is_wanted: bool| {
        if !is_wanted || records.is_empty() {
            return Ok(vec![None; records.len()]);
        }
        decode_parts(decoder, part, records).map_err(|error| BatchDecodeError::Unfinished(error.message))
    };
    Ok(decode(RecordPart::Key, parts[0])?
        .into_iter()
        .zip(decode(RecordPart::Value, parts[1])?))
}

/// A record's key and value as filters see them.
fn payloads<'a>(
    (view, bytes): Record<'a>,
    key: Option<&'a DecodedPart>,
    value: Option<&'a DecodedPart>,
) -> [Option<Payload<'a>>; 2] {
    [(view.key, key), (view.value, value)]
        .map(|(range, decoded)| payload(range.map(|range| range.of(bytes)), decoded))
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
        let filter = RecordFilter::parse(filter, wall_ms()).map_err(|error| invalid(error.to_string()))?;
        Ok(Self {
            sufficient_fields: filter.sufficient_fields(),
            groups_without_excerpts: AtomicU8::new(0),
            filter: Arc::new(filter),
            is_unfiltered,
            decoded_parts: [decoder.is_some(); 2],
            decoder,
            output: SelectionOutput::Shown,
            includes_undecoded: false,
        })
    }

    /// The same filter for one of several topics. It decodes only the parts that the filter or the output needs.
    pub(super) fn for_topic(&self, decoder: RecordDecoder, output: SelectionOutput) -> Self {
        let of_output = match &output {
            SelectionOutput::Shown => [true; 2],
            SelectionOutput::Stored | SelectionOutput::Exported(_) => [false; 2],
            SelectionOutput::Count(counter, _) => counter.reads_payloads(),
        };
        let of_filter = self.filter.reads_payloads();
        Self {
            filter: Arc::clone(&self.filter),
            is_unfiltered: self.is_unfiltered,
            decoder: Some(decoder),
            decoded_parts: [0, 1].map(|part| of_filter[part] || of_output[part]),
            output,
            includes_undecoded: false,
            sufficient_fields: self.sufficient_fields.clone(),
            groups_without_excerpts: AtomicU8::new(0),
        }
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
        self.decoded_parts.contains(&true) || matches!(self.output, SelectionOutput::Exported(_))
    }

    /// Guards that stop the decoding when they are dropped.
    pub(super) fn cancel_on_drop(&self) -> [Option<DropGuard>; 2] {
        let of_export = match &self.output {
            SelectionOutput::Exported(decoder) => Some(&**decoder),
            _ => None,
        };
        [self.decoder.as_ref(), of_export].map(|decoder| decoder.map(RecordDecoder::cancel_on_drop))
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
        let Some(decoder) = self.decoder.as_ref().filter(|_| self.decodes()) else {
            matches.extend(records.filter_map(|(view, bytes)| self.select(batch, view, bytes, None, None)));
            return Ok(last?.is_some());
        };
        let mut records: Vec<_> = records.collect();
        self.rule_out_by_excerpts(decoder, batch, &mut records);
        let decoded = decode_records(decoder, self.decoded_parts, &records)?;
        let selected = records.into_iter().zip(decoded);
        if let SelectionOutput::Exported(lossless) = &self.output {
            let is_match = |(record, (key, value)): &(Record<'_>, DecodedRecord)| {
                self.is_match(batch, *record, payloads(*record, key.as_ref(), value.as_ref()))
            };
            let records: Vec<_> = selected.filter(is_match).map(|(record, _)| record).collect();
            for (&record, (key, value)) in records.iter().zip(decode_records(lossless, [true; 2], &records)?)
            {
                matches.push_back(self.returned(batch, record, key, value));
            }
        } else {
            matches.extend(
                selected
                    .filter_map(|((view, bytes), (key, value))| self.select(batch, view, bytes, key, value)),
            );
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
                    self.is_match(batch, (view, bytes), [None, Some(Payload::decoded(json, times))])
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
        record: Record<'_>,
        payloads: [Option<Payload<'_>>; 2],
    ) -> bool {
        self.is_unfiltered || with_input(batch, record, payloads, |input| self.filter.matches(input))
    }

    /// The record that `view` describes in `bytes`, if it matches the filter and is to be returned.
    fn select(
        &self,
        batch: SelectedBatch<'_>,
        view: &RecordView,
        bytes: &[u8],
        key: Option<DecodedPart>,
        value: Option<DecodedPart>,
    ) -> Option<FetchedRecord> {
        let payloads = payloads((view, bytes), key.as_ref(), value.as_ref());
        if let SelectionOutput::Count(counter, topic) = &self.output {
            with_input(batch, (view, bytes), payloads, |input| {
                if self.filter.matches(input) {
                    counter.add(*topic, input);
                }
            });
            return None;
        }
        let is_match = self.is_match(batch, (view, bytes), payloads);
        if !is_match && !self.includes_undecoded {
            return None;
        }
        let record = self.returned(batch, (view, bytes), key, value);
        (is_match || self.decoding_problem(&record).is_some()).then_some(record)
    }

    fn returned(
        &self,
        SelectedBatch { header, cut_to, .. }: SelectedBatch<'_>,
        (view, bytes): Record<'_>,
        decoded_key: Option<DecodedPart>,
        decoded_value: Option<DecodedPart>,
    ) -> FetchedRecord {
        let (mut record, limit) = (fetched(header, view, bytes, cut_to), cut_to.unwrap_or(usize::MAX));
        match self.output {
            SelectionOutput::Stored => return record,
            SelectionOutput::Shown if self.decodes() => {
                let [key, value] = [view.key, view.value].map(|range| range.map(|range| range.of(bytes)));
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
            _ => {}
        }
        record.decoded_key = decoded_key.map(|decoded| truncated(decoded.payload, limit));
        record.decoded_value = decoded_value.map(|decoded| truncated(decoded.payload, limit));
        record
    }
}

fn with_input<T>(
    batch: SelectedBatch<'_>,
    (view, bytes): Record<'_>,
    [key, value]: [Option<Payload<'_>>; 2],
    read: impl FnOnce(&FilterInput<'_>) -> T,
) -> T {
    read(&FilterInput {
        partition: batch.partition.get(),
        offset: batch.header.base_offset.get() + i64::from(view.offset_delta),
        timestamp_ms: timestamp(batch.header, view),
        key,
        value,
        headers: &view.headers(bytes),
    })
}
