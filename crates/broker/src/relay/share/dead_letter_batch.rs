//! Builds the record batch that is written to a dead-letter topic.

use bytes::Bytes;
use protocol::TopicId;
use protocol::batch::{BatchBuilder, BatchIterator, HEADER_LEN, KeyValue, TimestampType, put_record};
use protocol::records::{self, DecompressionLimits, RecordIterator, RequiredOffsetDeltaOrder};

use crate::share::{DeadLetterCause, DeadLetterRange};

/// The largest batch of dead letters, if the topic allows it. One larger record is written alone.
const BATCH_BYTES: usize = 1 << 20;

/// The header with the [`OriginalIdentity`].
pub const IDENTITY_HEADER: &str = "__dlq.errors.ottla.original";

/// Tells the original from another record at its offset. It has nothing of the original's contents, not even a checksum,
/// because the readers of dead letters may have no right to those and could try out all likely values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OriginalIdentity {
    /// The original's topic.
    pub topic_id: TopicId,
    /// The topic to which the letter was written. A letter that is in another one has been mirrored or restored.
    pub letter_topic_id: TopicId,
    /// The original's timestamp, unless the record could not be read.
    pub timestamp_ms: Option<i64>,
}

impl OriginalIdentity {
    /// Dead letters store this text, so it may only get further fields.
    fn render(self) -> String {
        let timestamp = self.timestamp_ms.map_or_default(|ms| ms.to_string());
        format!("{}:{}:{timestamp}", self.topic_id, self.letter_topic_id)
    }

    /// Reads the header's value.
    pub fn parse(value: &[u8]) -> Option<Self> {
        let mut fields = str::from_utf8(value).ok()?.split(':');
        Some(Self {
            topic_id: fields.next()?.parse().ok()?,
            letter_topic_id: fields.next()?.parse().ok()?,
            timestamp_ms: fields.next()?.parse().ok(),
        })
    }
}

/// The records that have failed.
#[derive(Debug)]
pub(super) enum SourceRecords {
    /// The batches from the first dead letter on.
    Batches(Bytes),
    /// The records below this offset are deleted, or cannot be read.
    AbsentBelow(i64),
}

/// Where dead letters come from, and the limit of their topic.
#[derive(Debug)]
pub(super) struct DeadLetterSource {
    pub(super) topic: String,
    pub(super) topic_id: TopicId,
    pub(super) letter_topic_id: TopicId,
    pub(super) partition: i32,
    pub(super) group: String,
    pub(super) now_ms: i64,
    /// Whether the letters get their originals' keys and values.
    pub(super) copies_records: bool,
    /// The dead-letter topic's `max.message.bytes`.
    pub(super) max_bytes: usize,
}

/// A batch under construction. It takes the offsets of `pending` in order.
struct DeadLetterBatch<'a> {
    source: &'a DeadLetterSource,
    pending: &'a [DeadLetterRange],
    /// The offset of the next dead letter, unless the batch is complete.
    next: Option<i64>,
    written: Vec<DeadLetterRange>,
    records: Vec<u8>,
    count: i32,
}

impl DeadLetterBatch<'_> {
    /// Adds the next dead letter. A record that is too large for the topic is written without its key and value.
    fn push(&mut self, payload: KeyValue<'_>, timestamp_ms: Option<i64>) {
        let (Some(offset), Some(&range)) = (self.next, self.pending.first()) else {
            return;
        };
        let message = match range.cause {
            DeadLetterCause::Rejected => "Offset rejected by client.",
            DeadLetterCause::DeliveryLimit => "Offset delivery count exceeded the threshold.",
            DeadLetterCause::Skipped => "Offset skipped by an operator.",
        };
        let numbers =
            [self.source.partition.into(), offset, range.delivery_count.into()].map(|n: i64| n.to_string());
        let identity = OriginalIdentity {
            topic_id: self.source.topic_id,
            letter_topic_id: self.source.letter_topic_id,
            timestamp_ms,
        }
        .render();
        let payload = if self.source.copies_records {
            payload
        } else {
            (None, None)
        };
        let headers = [
            ("__dlq.errors.topic", self.source.topic.as_str()),
            ("__dlq.errors.partition", &numbers[0]),
            ("__dlq.errors.offset", &numbers[1]),
            ("__dlq.errors.group", &self.source.group),
            ("__dlq.errors.delivery.count", &numbers[2]),
            ("__dlq.errors.message", message),
            (IDENTITY_HEADER, &identity),
        ]
        .map(|(key, value)| (key.as_bytes(), Some(value.as_bytes())));
        let room = self.source.max_bytes.saturating_sub(HEADER_LEN);
        let mut record = Vec::new();
        if payload.0.unwrap_or_default().len() + payload.1.unwrap_or_default().len() <= room {
            put_record(&mut record, 0, self.count.into(), payload, headers);
        }
        // A record is too large only if it does not fit in a batch of its own.
        if self.count == 0 && record.len() > room || record.is_empty() {
            record.clear();
            put_record(&mut record, 0, self.count.into(), (None, None), headers);
        }
        if self.count > 0 && self.records.len() + record.len() > room.min(BATCH_BYTES) {
            self.next = None;
            return;
        }
        self.records.extend_from_slice(&record);
        self.count += 1;
        match self.written.last_mut() {
            Some(known) if known.first == range.first => known.last = offset,
            _ => self.written.push(DeadLetterRange {
                last: offset,
                ..range
            }),
        }
        self.next = if offset < range.last {
            Some(offset + 1)
        } else {
            self.pending = &self.pending[1..];
            self.pending.first().map(|range| range.first)
        };
    }

    /// Adds the dead letters below `offset`, whose records no longer exist.
    fn push_absent_below(&mut self, offset: i64) {
        while self.next.is_some_and(|next| next < offset) {
            self.push((None, None), None);
        }
    }

    fn copy_from(&mut self, batches: Bytes) -> Result<(), Box<dyn std::error::Error>> {
        for batch in BatchIterator::new(batches) {
            let (header, bytes) = batch?;
            let end = header.next_offset().get();
            if self.next.is_some_and(|next| next < end) && !header.is_control() {
                protocol::batch::verify_crc(&bytes)?;
                let input = records::open(
                    header.compression()?,
                    bytes.slice(HEADER_LEN..),
                    DecompressionLimits::STORED,
                )?;
                let mut records =
                    RecordIterator::keeping(input, &header, RequiredOffsetDeltaOrder::Ascending);
                while self.next.is_some_and(|next| next < end)
                    && let Some(record) = records.next_record()?
                {
                    let offset = header.base_offset.get() + i64::from(record.offset_delta);
                    self.push_absent_below(offset);
                    if self.next == Some(offset) {
                        let bytes = records.record();
                        let payload = (
                            record.key.map(|key| key.of(bytes)),
                            record.value.map(|value| value.of(bytes)),
                        );
                        let timestamp_ms = match header.timestamp_type() {
                            TimestampType::CreateTime => record.timestamp,
                            TimestampType::LogAppendTime => header.max_timestamp,
                        };
                        self.push(payload, Some(timestamp_ms));
                    }
                }
            }
            self.push_absent_below(end);
        }
        Ok(())
    }
}

impl DeadLetterSource {
    /// Builds a batch for the beginning of `ranges`, and returns it with the offsets that it covers. It decompresses
    /// records, so it runs on a blocking thread.
    pub(super) fn build(
        &self,
        ranges: &[DeadLetterRange],
        records: SourceRecords,
    ) -> Result<(Vec<u8>, Vec<DeadLetterRange>), String> {
        let first = ranges.first().map(|range| range.first);
        let mut batch = DeadLetterBatch {
            source: self,
            pending: ranges,
            next: first,
            written: Vec::new(),
            records: Vec::new(),
            count: 0,
        };
        let copied = match records {
            SourceRecords::Batches(batches) => batch.copy_from(batches),
            SourceRecords::AbsentBelow(offset) => {
                batch.push_absent_below(offset);
                Ok(())
            }
        };
        if batch.count == 0 && !self.copies_records {
            // A damaged record needs its dead letter most.
            batch.push((None, None), None);
        }
        if batch.count == 0 {
            let why = copied.map_or_else(
                |error| error.to_string(),
                |()| "the read returned nothing".to_owned(),
            );
            return Err(format!(
                "cannot copy the record at offset {}: {why}; set errors.deadletterqueue.copy.record.enable=false on the \
                 group to write it without its key and value",
                first.unwrap_or_default()
            ));
        }
        let header = BatchBuilder {
            base_timestamp: self.now_ms,
            max_timestamp: self.now_ms,
            ..BatchBuilder::default()
        };
        Ok((header.build(&batch.records, batch.count), batch.written))
    }
}

#[cfg(test)]
mod tests {
    use protocol::Offset;
    use protocol::batch::BatchHeader;

    use super::*;

    /// The size of each record's value, or `None`, and the last offset that the batch covers.
    fn build(first: i64, last: i64, records: SourceRecords) -> (Vec<Option<usize>>, i64) {
        let source = DeadLetterSource {
            topic: "orders".to_owned(),
            topic_id: TopicId::ZERO,
            letter_topic_id: TopicId::ZERO,
            partition: 0,
            group: "g".to_owned(),
            copies_records: true,
            now_ms: 7,
            max_bytes: 2000,
        };
        let range = DeadLetterRange {
            first,
            last,
            delivery_count: 1,
            cause: DeadLetterCause::Rejected,
        };
        let (batch, written) = source.build(&[range], records).unwrap();
        assert!(batch.len() <= 2000);
        let header = BatchHeader::parse(&batch).unwrap();
        let mut records =
            RecordIterator::new(&batch[HEADER_LEN..], &header, RequiredOffsetDeltaOrder::Ascending);
        let mut sizes = Vec::new();
        while let Some(record) = records.next_record().unwrap() {
            assert_eq!((record.header_count(), record.timestamp), (7, 7));
            sizes.push(record.value.map(records::RecordByteRange::len));
        }
        (sizes, written[0].last)
    }

    fn log(base: i64, sizes: &[usize]) -> SourceRecords {
        let values: Vec<Vec<u8>> = sizes.iter().map(|&size| vec![b'x'; size]).collect();
        let records: Vec<KeyValue<'_>> = values.iter().map(|value| (None, Some(&value[..]))).collect();
        let header = BatchBuilder {
            base_offset: Offset(base),
            ..BatchBuilder::default()
        };
        SourceRecords::Batches(header.build_records(&records).into())
    }

    #[test]
    fn only_a_record_that_is_too_large_on_its_own_loses_its_value() {
        let sizes = [5, 3000, 1500, 1900];
        assert_eq!(build(0, 3, log(0, &sizes)), (vec![Some(5), None], 1));
        assert_eq!(build(2, 3, log(0, &sizes)), (vec![Some(1500)], 2));
        assert_eq!(build(3, 3, log(0, &sizes)), (vec![None], 3));
    }

    #[test]
    fn deleted_records_have_only_headers_and_unread_ones_wait() {
        assert_eq!(build(3, 9, log(5, &[1])), (vec![None, None, Some(1)], 5));
        assert_eq!(build(3, 9, SourceRecords::AbsentBelow(5)), (vec![None, None], 4));
    }
}
