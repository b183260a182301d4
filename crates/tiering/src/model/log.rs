//! The produced records, and each leader's local log of them.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
use parking_lot::Mutex;
use protocol::batch::{BatchBuilder, BatchHeader, EndMarker, TransactionOutcome, placed_prefix};
use protocol::{CoordinatorEpoch, LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use storage::format::TransactionIndexEntry;
use storage::{ProducerState, ReadCommittedResult, SegmentSpan};

use super::compacted::{keyed_records, split_batches};
use super::world::World;
use crate::context::TaskError;
use crate::leader_log::{LeaderLog, LeaderPosition};

const TRANSACTIONAL: i16 = 0x10;

/// Every batch that was committed, whether or not it has been deleted since.
#[derive(Clone, Debug, Default)]
pub(super) struct ProducedRecords {
    /// The end while there are no batches.
    base: Offset,
    batches: Vec<(BatchHeader, Bytes)>,
    /// The last stable offset after each batch.
    stable: Vec<Offset>,
    producers: ProducerState,
    aborted: Vec<TransactionIndexEntry>,
}

impl ProducedRecords {
    /// The log of a replica that has exactly these batches, the first of which begins at `base`.
    pub(super) fn replayed(base: Offset, batches: &[u8]) -> Self {
        let mut records = Self {
            base,
            ..Self::default()
        };
        for (header, batch) in split_batches(batches) {
            records.push(batch.to_vec(), header.leader_epoch);
        }
        records
    }

    pub(super) fn stable(&self) -> Offset {
        self.stable.last().copied().unwrap_or(self.base)
    }

    pub(super) fn producers(&self) -> &ProducerState {
        &self.producers
    }

    /// See [`LeaderLog::transactions`].
    pub(super) fn transactions(&self, range: Range<Offset>) -> (Vec<TransactionIndexEntry>, ProducerState) {
        let mut producers = ProducerState::new();
        for (header, batch) in self.within(Offset::ZERO..range.end) {
            producers.apply_batch(header, EndMarker::of(header, batch));
        }
        let mut aborted = self.aborted.clone();
        aborted.retain(|entry| entry.first_offset < range.end && entry.last_offset >= range.start);
        aborted.sort_unstable_by_key(|entry| entry.first_offset);
        (aborted, producers)
    }

    pub(super) fn end(&self) -> Offset {
        self.batches
            .last()
            .map_or(self.base, |(header, _)| header.next_offset())
    }

    fn push(&mut self, mut batch: Vec<u8>, epoch: LeaderEpoch) {
        let prefix = placed_prefix(&batch, self.end(), epoch);
        batch[..prefix.len()].copy_from_slice(&prefix);
        let header = BatchHeader::parse(&batch).unwrap();
        self.aborted.extend(
            self.producers
                .apply_batch(&header, EndMarker::of(&header, &batch)),
        );
        self.stable
            .push(self.producers.last_stable_offset(header.next_offset()));
        self.batches.push((header, batch.into()));
    }

    /// Appends a record for each key, in a transaction if they have a producer. Keys from 128 on are tombstones of the
    /// keys below.
    pub(super) fn append(&mut self, producer: Option<i64>, keys: &[u8], timestamp: i64, epoch: LeaderEpoch) {
        let mut builder = BatchBuilder {
            base_timestamp: timestamp,
            max_timestamp: timestamp,
            ..BatchBuilder::default()
        };
        if let Some(id) = producer {
            (
                builder.attributes,
                builder.producer_id,
                builder.producer_epoch,
                builder.base_sequence,
            ) = (TRANSACTIONAL, id, 0, 0);
        }
        let keys: Vec<_> = keys.iter().map(|key| ([key % 128], *key < 128)).collect();
        let records: Vec<_> = keys
            .iter()
            .map(|(key, has_value)| (Some(&key[..]), has_value.then_some(&b"value"[..])))
            .collect();
        self.push(builder.build_records(&records), epoch);
    }

    pub(super) fn end_transaction(
        &mut self,
        producer: i64,
        commits: bool,
        timestamp: i64,
        epoch: LeaderEpoch,
    ) {
        let marker = EndMarker {
            end: if commits {
                TransactionOutcome::Commit
            } else {
                TransactionOutcome::Abort
            },
            coordinator_epoch: CoordinatorEpoch(0),
        };
        self.push(
            marker.batch(ProducerId(producer), ProducerEpoch(0), timestamp),
            epoch,
        );
    }

    pub(super) fn is_aborted(&self, header: &BatchHeader) -> bool {
        self.aborted.iter().any(|aborted| {
            header.producer_id == Some(aborted.producer_id)
                && (aborted.first_offset..aborted.last_offset).contains(&header.base_offset)
        })
    }

    pub(super) fn within(&self, range: Range<Offset>) -> &[(BatchHeader, Bytes)] {
        let first = self
            .batches
            .partition_point(|(header, _)| header.next_offset() <= range.start);
        &self.batches[first
            ..self
                .batches
                .partition_point(|(header, _)| header.base_offset < range.end)
                .max(first)]
    }

    /// Checks that a read has the produced bytes, or some of the produced records if the topic is compacted, and that a
    /// consumer hides exactly the aborted batches in it.
    pub(super) fn check_read(&self, range: Range<Offset>, found: &ReadCommittedResult, is_compacted: bool) {
        let batches = split_batches(&found.read.bytes);
        let produced = self
            .within(range)
            .iter()
            .map(|(header, bytes)| (*header, &bytes[..]));
        if is_compacted {
            let produced = keyed_records(produced);
            for (offset, record) in keyed_records(batches.iter().copied()) {
                assert_eq!(produced.get(&offset), Some(&record));
            }
        } else {
            assert_eq!(batches, produced.collect::<Vec<_>>());
        }
        let (mut listed, mut hidden) = (found.aborted.iter().peekable(), BTreeSet::new());
        for (header, _) in batches.iter().filter(|(header, _)| header.record_count > 0) {
            while let Some(begun) = listed.next_if(|aborted| aborted.first_offset <= header.last_offset()) {
                hidden.insert(Some(begun.producer_id));
            }
            if header.is_control() {
                hidden.remove(&header.producer_id);
            }
            assert_eq!(
                hidden.contains(&header.producer_id),
                self.is_aborted(header),
                "{header:?}"
            );
        }
    }

    pub(super) fn first_at(&self, timestamp: i64, range: Range<Offset>) -> Option<Offset> {
        let found = self
            .within(range.clone())
            .iter()
            .find(|(header, _)| header.max_timestamp >= timestamp);
        found.map(|(header, _)| header.base_offset.max(range.start))
    }

    pub(super) fn largest_timestamp(&self, range: Range<Offset>) -> Option<i64> {
        self.within(range)
            .iter()
            .map(|(header, _)| header.max_timestamp)
            .max()
    }

    /// The first offset in `range` that neither `retention.ms` nor `retention.bytes` allows to be deleted.
    pub(super) fn first_retained(
        &self,
        range: Range<Offset>,
        now_ms: i64,
        (ms, bytes): (i64, i64),
    ) -> Option<Offset> {
        let is_retained = |header: &&BatchHeader| {
            let later: usize = self
                .within(header.next_offset()..self.end())
                .iter()
                .map(|(later, _)| later.size)
                .sum();
            (ms < 0 || now_ms - header.max_timestamp <= ms) && (bytes < 0 || (later as i64) < bytes)
        };
        let mut headers = self.within(range).iter().map(|(header, _)| header);
        headers.find(is_retained).map(|header| header.base_offset)
    }
}

/// A leader's log. It stops growing when the leader is deposed, and rolls at other offsets than the other leaders' logs.
pub(super) struct ModelLog {
    world: World,
    epoch: LeaderEpoch,
    segment_batches: usize,
    start: Mutex<Offset>,
}

impl ModelLog {
    pub(super) fn new(world: &World) -> Self {
        let mut state = world.lock();
        Self {
            world: world.clone(),
            epoch: state.epoch(),
            segment_batches: 2 + state.below(6) as usize,
            start: Mutex::new(state.local_start),
        }
    }

    /// The number of batches that this leader has.
    fn length(&self, records: &ProducedRecords) -> usize {
        records
            .batches
            .partition_point(|(header, _)| header.leader_epoch <= self.epoch)
    }
}

impl LeaderLog for ModelLog {
    fn position(&self) -> Option<LeaderPosition> {
        let (state, start) = (self.world.lock(), *self.start.lock());
        let last = self.length(&state.records).checked_sub(1)?;
        let end = state.records.batches[last].0.next_offset();
        Some(LeaderPosition {
            epoch: self.epoch,
            start,
            stable: state.records.stable[last].max(start),
            high_watermark: end,
            end,
            lacks_room: false,
            held_from: Offset(i64::MAX),
        })
    }

    async fn segments(&self) -> Result<Vec<(SegmentSpan, i64)>, TaskError> {
        let (state, start) = (self.world.lock(), *self.start.lock());
        let segments = state.records.batches[..self.length(&state.records)].chunks(self.segment_batches);
        let mut spans: Vec<_> = segments
            .map(|batches| {
                let span = SegmentSpan {
                    base: batches[0].0.base_offset,
                    end: batches[batches.len() - 1].0.next_offset(),
                    bytes: batches.iter().map(|(header, _)| header.size as u64).sum(),
                };
                (
                    span,
                    batches
                        .iter()
                        .map(|(header, _)| header.max_timestamp)
                        .max()
                        .unwrap(),
                )
            })
            .collect();
        let evicted = spans
            .partition_point(|(span, _)| span.end <= start)
            .min(spans.len() - 1);
        Ok(spans.split_off(evicted))
    }

    async fn read(&self, range: Range<Offset>) -> Result<Bytes, TaskError> {
        assert!(range.start >= *self.start.lock() && range.end <= self.position().unwrap().stable);
        let state = self.world.lock();
        Ok(state
            .records
            .within(range)
            .iter()
            .take(2)
            .flat_map(|(_, bytes)| bytes.to_vec())
            .collect())
    }

    async fn transactions(
        &self,
        range: Range<Offset>,
    ) -> Result<(Vec<TransactionIndexEntry>, ProducerState), TaskError> {
        Ok(self.world.lock().records.transactions(range))
    }

    async fn evict_below(&self, offset: Offset) -> Result<(), TaskError> {
        let mut state = self.world.lock();
        if !state.image.tiering.topics.is_empty() && offset > state.pointer().evictable_below() {
            state.violations.push(format!(
                "offsets below {offset} were evicted before their upload was committed"
            ));
        }
        *self.start.lock() = offset;
        if state.epoch() == self.epoch {
            state.local_start = offset;
        }
        Ok(())
    }
}
