//! Converts fetched batches to the JSON of a response, on a blocking thread.
//!
//! A partition stops before a record whose value cannot be converted. That is an error once the record would be the response's first.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use broker::clients::memory::{ClientMemoryPool, MemoryReservation};
use broker::partitions::aborted::AbortedTransactionFilter;
use broker::service::schemas::RecordDecoder;
use broker_api::records::{BatchDecodeError, PartiallyReadBatch};
use bytes::Bytes;
use protocol::batch::BatchIterator;
use protocol::grpc::v1::{DecodedPayload, FetchedRecord};
use protocol::{Offset, TopicName, TopicPartition};
use replication::FetchedRecords;
use schemas::payload::{FramedPayload, RecordPart};
use serde::Serialize;
use serde_json::value::{RawValue, to_raw_value};

use super::positions::Cursor;
use crate::body;
use crate::error::{RestError, RestErrorCode, RestResult};
use crate::media::EmbeddedFormat;

/// The size of the records that are converted together. Their JSON can be hundreds of times as large.
const CHUNK_BYTES: usize = 16 << 10;
/// The most memory that is reserved for a response, and its size as a multiple of `max_bytes`.
const JSON_BYTES: usize = 16 << 20;
const JSON_FACTOR: usize = 4;

pub(super) struct FetchedPartition {
    pub(super) tp: TopicPartition,
    pub(super) topic: TopicName,
    pub(super) cursor: Cursor,
    pub(super) found: RestResult<FetchedRecords>,
    /// Present if the format has schemas.
    pub(super) decoder: Option<RecordDecoder>,
}

pub(super) struct RenderedRecords {
    /// `None` if there are no records.
    pub(super) json: Option<Bytes>,
    pub(super) cursors: Vec<(TopicPartition, Cursor)>,
    /// The partitions that have records in `json`. A cursor also moves past markers and aborted records.
    pub(super) with_records: Vec<TopicPartition>,
}

#[derive(Serialize)]
struct JsonRecord<'a> {
    topic: &'a str,
    key: Option<Box<RawValue>>,
    /// Present if the key does not fit the instance's format, and is given in Base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    key_format: Option<&'a str>,
    value: Option<Box<RawValue>>,
    partition: i32,
    offset: i64,
    timestamp: i64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    headers: Vec<JsonHeader<'a>>,
}

#[derive(Serialize)]
struct JsonHeader<'a> {
    key: &'a str,
    value: Option<String>,
}

pub(super) struct RecordRenderer {
    format: EmbeddedFormat,
    /// What is left of `max_bytes`, which counts keys and values.
    room: usize,
    is_full: bool,
    /// Whether the broker's copy of the registry is as new as the records.
    knows_all_schemas: bool,
    json: Vec<u8>,
    /// The size of `json` that `held` covers.
    json_limit: usize,
    held: MemoryReservation,
}

fn unreadable(error: impl Into<BatchDecodeError>) -> RestError {
    let error = error.into();
    RestError::kafka(error.code(), error)
}

fn part_of(record: &FetchedRecord, part: RecordPart) -> Option<&[u8]> {
    match part {
        RecordPart::Key => record.key.as_deref(),
        RecordPart::Value => record.value.as_deref(),
    }
}

fn decode(
    decoder: Option<&RecordDecoder>,
    records: &[FetchedRecord],
    part: RecordPart,
) -> RestResult<Vec<Option<DecodedPayload>>> {
    let Some(decoder) = decoder else {
        return Ok(vec![None; records.len()]);
    };
    let payloads = records.iter().map(|record| {
        let headers: Vec<_> = record
            .headers
            .iter()
            .map(|header| (header.key.as_bytes(), header.value.as_deref()))
            .collect();
        FramedPayload::parse(part, part_of(record, part)?, &headers)
    });
    let decoded = decoder.decode(part, &payloads.collect::<Vec<_>>())?;
    Ok(decoded.into_iter().map(|part| Some(part?.payload)).collect())
}

impl RecordRenderer {
    /// Reserves the response's memory before it is built. The response gets smaller if little is free.
    fn new(
        format: EmbeddedFormat,
        max_bytes: usize,
        memory: &ClientMemoryPool,
        knows_all_schemas: bool,
    ) -> Self {
        let mut json_limit = (JSON_FACTOR * max_bytes).clamp(body::SMALL_BYTES, JSON_BYTES);
        // This ends, because a small body needs no reservation.
        let held = loop {
            match memory.try_to_read(json_limit) {
                Some(held) => break held,
                None => json_limit /= 2,
            }
        };
        Self {
            format,
            room: max_bytes,
            is_full: false,
            knows_all_schemas,
            json: Vec::new(),
            json_limit,
            held,
        }
    }

    pub(super) fn render(
        format: EmbeddedFormat,
        max_bytes: usize,
        memory: &ClientMemoryPool,
        partitions: Vec<FetchedPartition>,
        knows_all_schemas: bool,
    ) -> RestResult<RenderedRecords> {
        let mut renderer = Self::new(format, max_bytes, memory, knows_all_schemas);
        let (mut cursors, mut with_records) = (Vec::new(), Vec::new());
        for mut partition in partitions {
            let length_before = renderer.json.len();
            if let Err(error) = renderer.add_partition(&mut partition)
                && renderer.json.is_empty()
            {
                return Err(error.at(format!(
                    "Topic {}, partition {}, offset {}",
                    partition.topic, partition.tp.partition, partition.cursor.offset
                )));
            }
            cursors.push((partition.tp, partition.cursor));
            if renderer.json.len() > length_before {
                with_records.push(partition.tp);
            }
            if renderer.is_full {
                break;
            }
        }
        let json = renderer.finish(memory)?;
        Ok(RenderedRecords {
            json,
            cursors,
            with_records,
        })
    }

    /// Returns the array, which counts against `memory` until it is dropped.
    fn finish(mut self, memory: &ClientMemoryPool) -> RestResult<Option<Bytes>> {
        if self.json.is_empty() {
            return Ok(None);
        }
        self.json.push(b']');
        let json = Bytes::from(self.json.into_boxed_slice());
        if json.len() <= self.json_limit {
            return Ok(Some(self.held.count(json)));
        }
        // Only the first record may exceed the limit.
        drop(self.held);
        body::counted(memory, json).map(Some)
    }

    /// Adds records, and leaves the partition's cursor at the first one that was not added.
    fn add_partition(&mut self, partition: &mut FetchedPartition) -> RestResult<()> {
        let found = partition.found.clone()?;
        let mut aborted = AbortedTransactionFilter::new(found.aborted);
        for batch in BatchIterator::new(found.records) {
            let (header, batch) = batch.map_err(unreadable)?;
            if !aborted.hides(&header) {
                self.add_batch(partition, &batch)?;
            }
            if self.is_full {
                break;
            }
            partition.cursor = Cursor {
                offset: header.next_offset().max(partition.cursor.offset),
                epoch: Some(header.leader_epoch),
            };
        }
        Ok(())
    }

    fn add_batch(&mut self, partition: &mut FetchedPartition, batch: &Bytes) -> RestResult<()> {
        let mut batch = PartiallyReadBatch::new(batch, partition.cursor.offset, None).map_err(unreadable)?;
        loop {
            let chunk = batch.part(CHUNK_BYTES, true).map_err(unreadable)?;
            let keys = decode(partition.decoder.as_ref(), &chunk.records, RecordPart::Key)?;
            let values = decode(partition.decoder.as_ref(), &chunk.records, RecordPart::Value)?;
            for ((record, key), value) in chunk.records.iter().zip(keys).zip(values) {
                let bytes: usize = record.key.iter().chain(&record.value).map(Bytes::len).sum();
                // The first record is returned however large it is.
                let previous_end = self.json.len();
                self.is_full = previous_end > 0 && bytes > self.room;
                if self.is_full {
                    return Ok(());
                }
                // In a compacted log, the record may lie beyond the cursor, and an error must name its offset.
                partition.cursor = Cursor {
                    offset: Offset(record.offset),
                    epoch: Some(chunk.epoch),
                };
                let headers = record.headers.iter().map(|header| JsonHeader {
                    key: &header.key,
                    value: header.value.as_ref().map(|value| BASE64.encode(value)),
                });
                let may_fit_later = !self.knows_all_schemas && key.is_some();
                let (key, key_format) = match Self::embed(self.format, record, RecordPart::Key, key) {
                    Err(_) if !may_fit_later => (
                        Self::embed(EmbeddedFormat::Binary, record, RecordPart::Key, None)?,
                        Some(EmbeddedFormat::Binary.name()),
                    ),
                    key => (key?, None),
                };
                let json = JsonRecord {
                    topic: partition.topic.as_str(),
                    key,
                    key_format,
                    value: Self::embed(self.format, record, RecordPart::Value, value)?,
                    partition: partition.tp.partition.get(),
                    offset: record.offset,
                    timestamp: record.timestamp_ms,
                    headers: headers.collect(),
                };
                self.json.push(if self.json.is_empty() { b'[' } else { b',' });
                serde_json::to_writer(&mut self.json, &json).expect("writing to memory does not fail");
                self.is_full = previous_end > 0 && self.json.len() >= self.json_limit;
                if self.is_full {
                    self.json.truncate(previous_end);
                    return Ok(());
                }
                self.room = self.room.saturating_sub(bytes);
                partition.cursor.offset = Offset(record.offset + 1);
            }
            if chunk.ends_batch {
                return Ok(());
            }
        }
    }

    fn embed(
        format: EmbeddedFormat,
        record: &FetchedRecord,
        part: RecordPart,
        decoded: Option<DecodedPayload>,
    ) -> RestResult<Option<Box<RawValue>>> {
        let Some(bytes) = part_of(record, part) else {
            return Ok(None);
        };
        let misfit = |reason: &str| {
            RestErrorCode::Conversion.error(format!(
                "the {part} does not fit the format {}: {reason}. Use the format binary, or move the position past this record.",
                format.name()
            ))
        };
        let json = match (format, decoded) {
            (EmbeddedFormat::Binary, _) => to_raw_value(&BASE64.encode(bytes)),
            (EmbeddedFormat::Json, _) => serde_json::from_slice(bytes),
            (EmbeddedFormat::Schema(_), None) => return Err(misfit("it names no schema")),
            (EmbeddedFormat::Schema(_), Some(decoded)) if !decoded.error.is_empty() => {
                return Err(misfit(&decoded.error));
            }
            (EmbeddedFormat::Schema(_), Some(decoded)) => RawValue::from_string(decoded.json),
        };
        json.map(Some).map_err(|error| misfit(&error.to_string()))
    }
}
