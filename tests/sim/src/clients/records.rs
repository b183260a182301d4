//! Creates record batches, and checks those that a fetch returns.

use std::collections::BTreeSet;

use bytes::Bytes;
use kafka_protocol::messages::fetch_response::PartitionData;
use protocol::batch::{self, BatchBuilder, BatchHeader, BatchIterator, EndMarker, TransactionOutcome};
use protocol::records::{RecordIterator, RequiredOffsetDeltaOrder};
use rand::RngExt;

use super::client::{Client, PartitionId};
use super::ledger::{Item, Ledger, TransactionId, Value, Write};
use super::{TopicKind, consumer::Isolation};
use crate::{durability::mark, report::fail};

pub(super) const TRANSACTIONAL: i16 = 0x10;
/// The header that holds a record's number, because a tombstone has no value to hold it.
const NUMBER: &[u8] = b"number";
/// The number of keys that belong to each producer.
const KEYS_PER_PROCESS: u32 = 1_000_000;

/// Who writes a batch.
#[derive(Clone, Copy, Debug)]
pub(super) struct Writer {
    pub(super) process: u32,
    /// The producer id and epoch, or −1 for both.
    pub(super) producer: (i64, i16),
    pub(super) transaction: Option<TransactionId>,
}

#[derive(Debug)]
pub(super) struct Batch {
    pub(super) values: Vec<Value>,
    pub(super) bytes: Bytes,
}

pub(super) fn payload(value: Value, size: usize) -> Vec<u8> {
    let mark = mark(value as u64).into_bytes();
    [&mark[..], &vec![value as u8; size - 2 * mark.len()], &mark].concat()
}

impl Batch {
    /// Creates `count` records and adds them to the ledger. Advances `sequence` if the writer has a producer id.
    pub(super) fn new(
        client: &mut Client,
        writer: Writer,
        partition: PartitionId,
        count: usize,
        sequence: &mut i32,
    ) -> Self {
        let (rng, mut ledger) = (&mut client.rng, client.shared.ledger());
        // Timestamps are not in order, as with several real producers.
        let timestamp = protocol::wall_ms() - rng.random_range(0..200);
        let (mut values, mut records) = (Vec::new(), Vec::new());
        for delta in 0..count as i64 {
            let value = ledger.writes.len();
            let log = &mut ledger.logs[partition];
            // The keys in use move on, so that later writes do not hide a key that was lost or has returned.
            let key = writer.process * KEYS_PER_PROCESS + value as u32 / 150 + rng.random_range(0..4);
            log.keys.entry(key).or_default().push(value);
            let size = match rng.random_range(0..100) {
                0..30 if log.kind == TopicKind::Compacted => None,
                99 => Some(rng.random_range(5_000..70_000)),
                _ => Some(rng.random_range(50..500)),
            };
            let contents = size.map(|size| payload(value, size));
            let header = (NUMBER, Some(&value.to_be_bytes()[..]));
            batch::put_record(
                &mut records,
                delta,
                delta,
                (Some(&key.to_be_bytes()), contents.as_deref()),
                [header],
            );
            values.push(value);
            ledger.writes.push(Write {
                partition,
                process: writer.process,
                key,
                size,
                timestamp: timestamp + delta,
                transaction: writer.transaction,
                offset: None,
                acknowledged: false,
                provisional: None,
            });
        }
        let mut builder = BatchBuilder {
            attributes: if writer.transaction.is_some() {
                TRANSACTIONAL
            } else {
                0
            },
            base_timestamp: timestamp,
            max_timestamp: timestamp + count as i64 - 1,
            producer_id: writer.producer.0,
            producer_epoch: writer.producer.1,
            ..BatchBuilder::default()
        };
        if writer.producer.0 >= 0 {
            builder.base_sequence = *sequence;
            *sequence += count as i32;
        }
        let log = &ledger.logs[partition];
        tracing::debug!(
            "{}: values {values:?} for {log}, sequence {}, {writer:?}",
            client.name,
            builder.base_sequence
        );
        Self {
            values,
            bytes: builder.build(&records, count as i32).into(),
        }
    }
}

/// What a consumer gets from a fetch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Fetched {
    pub(super) records: Vec<(i64, Value)>,
    /// The offset to fetch next.
    pub(super) next: i64,
}

/// One partition's part of a fetch.
pub(super) struct Read<'a> {
    pub(super) partition: PartitionId,
    pub(super) from: i64,
    pub(super) isolation: Isolation,
    /// Names the fetch in a failure.
    pub(super) source: &'a str,
}

impl Read<'_> {
    /// Checks a response against the ledger, and drops aborted records as the Java client does.
    pub(super) fn check(&self, ledger: &mut Ledger, data: &PartitionData) -> Fetched {
        let (partition, source) = (self.partition, self.source);
        let kind = ledger.logs[partition].kind;
        let read_committed = self.isolation == Isolation::Committed;
        let limit = if read_committed {
            data.last_stable_offset.min(data.high_watermark)
        } else {
            data.high_watermark
        };
        let mut upcoming: Vec<_> = data.aborted_transactions.iter().flatten().collect();
        let mut aborting = BTreeSet::new();
        let mut fetched = Fetched {
            records: Vec::new(),
            next: self.from,
        };
        let mut present = BTreeSet::new();
        for batch in BatchIterator::new(data.records.clone().unwrap_or_default()) {
            let batch = batch.and_then(|batch| batch::verify_crc(&batch.1).map(|()| batch));
            let (header, bytes) = batch.unwrap_or_else(|error| {
                fail(
                    "corrupt-batch",
                    format!("{source}, at offset {}: {error}", fetched.next),
                )
            });
            let (base, next) = (header.base_offset.0, header.next_offset().0);
            let overlaps = next <= fetched.next || (base < fetched.next && fetched.next > self.from);
            if overlaps || (base > fetched.next && kind != TopicKind::Compacted) {
                fail(
                    "gap",
                    format!(
                        "{source} has the batch {base}..{next} where offset {} is due",
                        fetched.next
                    ),
                );
            }
            // A replica that is unsure of its high watermark reports −1.
            if next > limit && data.high_watermark >= 0 {
                fail(
                    "read-too-far",
                    format!("{source} has the batch {base}..{next}, above its limit of {limit}"),
                );
            }
            fetched.next = next;
            let producer = header.producer_id.map_or(-1, |id| id.0);
            aborting.extend(
                upcoming
                    .extract_if(.., |aborted| aborted.first_offset < next)
                    .map(|aborted| aborted.producer_id.0),
            );
            let is_aborted = read_committed && header.is_transactional() && aborting.contains(&producer);
            if kind != TopicKind::PageCache {
                ledger.logs[partition].saw_batch(base, header.leader_epoch.0);
            }
            if header.is_control() {
                if let Some(marker) = EndMarker::of(&header, &bytes) {
                    let commit = marker.end == TransactionOutcome::Commit;
                    ledger.place(partition, base, Item::Marker { producer, commit }, source);
                    if !commit {
                        aborting.remove(&producer);
                    }
                }
                continue;
            }
            for (offset, value) in self.records(ledger, &header, &bytes) {
                present.insert(offset);
                if kind != TopicKind::PageCache {
                    ledger.place(partition, offset, Item::Record(value), source);
                }
                if let Some(id) = ledger.writes[value].transaction {
                    ledger.transactions[id].producer = producer;
                    if read_committed {
                        let verb = if is_aborted { "aborts" } else { "delivers" };
                        ledger.decide(
                            id,
                            !is_aborted,
                            format_args!("{source} {verb} value {value} at offset {offset}"),
                        );
                    }
                }
                if offset >= self.from && !is_aborted {
                    fetched.records.push((offset, value));
                }
            }
        }
        for (offset, &item) in ledger.logs[partition].items.range(self.from..fetched.next) {
            if let Item::Record(value) = item
                && !present.contains(offset)
                && !(kind == TopicKind::Compacted && ledger.may_be_compacted(value))
            {
                let check = if kind == TopicKind::Compacted {
                    "key-lost"
                } else {
                    "lost-write"
                };
                fail(
                    check,
                    format!(
                        "{source} skips value {value} at offset {offset}: {:?}",
                        ledger.writes[value]
                    ),
                );
            }
        }
        fetched
    }

    /// Decodes a batch, and checks that each record is exactly as it was sent.
    fn records(&self, ledger: &Ledger, header: &BatchHeader, batch: &[u8]) -> Vec<(i64, Value)> {
        let (source, base) = (self.source, header.base_offset.0);
        let mut iterator = RecordIterator::new(
            &batch[batch::HEADER_LEN..],
            header,
            RequiredOffsetDeltaOrder::Ascending,
        );
        let mut records = Vec::new();
        loop {
            let (view, record) = match iterator.next_in_place() {
                Ok(Some(next)) => next,
                Ok(None) => return records,
                Err(error) => fail("corrupt-batch", format!("{source}, at offset {base}: {error}")),
            };
            let offset = base + i64::from(view.offset_delta);
            let number = view
                .headers(record)
                .first()
                .and_then(|header| header.1?.try_into().ok());
            let value = number.map_or(Value::MAX, Value::from_be_bytes);
            let is_as_sent = ledger.writes.get(value).is_some_and(|write| {
                write.partition == self.partition
                    && write.timestamp == view.timestamp
                    && write.transaction.is_some() == header.is_transactional()
                    && view.key.map(|key| key.of(record)) == Some(&write.key.to_be_bytes())
                    && view.value.map(|contents| contents.of(record))
                        == write.size.map(|size| payload(value, size)).as_deref()
            });
            if !is_as_sent {
                fail(
                    "phantom",
                    format!(
                        "{source} has {view:?} at offset {offset}, but value {value} was {:?}",
                        ledger.writes.get(value)
                    ),
                );
            }
            records.push((offset, value));
        }
    }
}
