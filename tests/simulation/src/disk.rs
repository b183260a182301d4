//! A broker's log directories, with one log per partition. A power loss can drop unflushed records.

use std::collections::BTreeMap;

use bytes::Bytes;
use metadata::ClusterImage;
use protocol::batch::{BatchBuilder, BatchHeader, BatchIterator};
use protocol::{DirectoryId, LeaderEpoch, Offset, TopicPartition};
use replication::{EpochLookup, LogPosition, LogView};
use storage::format::epochs::EpochCache;
use storage::producers::ProducerState;

/// One record. Each record is a separate batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Record {
    /// The epoch it was appended in.
    pub(crate) epoch: LeaderEpoch,
    /// A value that is unique to this record.
    pub(crate) value: i64,
    /// The producer id and sequence, if the producer is idempotent.
    pub(crate) sequence: Option<(i64, i32)>,
}

impl Record {
    /// A placeholder for offsets below the log start whose records this log never had.
    const ABSENT: Self = Self {
        epoch: LeaderEpoch(-1),
        value: -1,
        sequence: None,
    };

    fn batch(&self, at: Offset) -> Bytes {
        let (producer_id, base_sequence) = self.sequence.unwrap_or((-1, -1));
        let batch = BatchBuilder {
            base_offset: at,
            leader_epoch: self.epoch,
            base_timestamp: self.value,
            producer_id,
            producer_epoch: if producer_id < 0 { -1 } else { 0 },
            base_sequence,
            ..BatchBuilder::default()
        };
        batch.build_records(&[(None, None)]).into()
    }

    /// The header of its batch at this offset.
    pub(crate) fn header(&self, at: Offset) -> BatchHeader {
        let batch = BatchIterator::new(self.batch(at)).next();
        batch
            .and_then(Result::ok)
            .expect("the simulation builds whole batches")
            .0
    }

    fn of(header: &BatchHeader) -> Self {
        Self {
            epoch: header.leader_epoch,
            value: header.base_timestamp,
            sequence: header.producer_id.map(|id| (id.get(), header.base_sequence)),
        }
    }
}

/// One replica's log. Offsets are indexes.
#[derive(Clone, Debug, Default)]
pub(crate) struct Log {
    /// Records below `start` count as deleted. They remain only so that indexes equal offsets.
    pub(crate) records: Vec<Record>,
    pub(crate) start: usize,
    pub(crate) durable: usize,
    /// Incremented to invalidate flushes in progress, for example by a truncation.
    pub(crate) generation: u64,
    pub(crate) flushing: bool,
    pub(crate) epochs: EpochCache,
    /// The state of idempotent producers, as the product's leaders and followers keep it.
    pub(crate) producers: ProducerState,
    /// How many records the checker has verified against the committed history.
    pub(crate) verified: usize,
    /// The index of the directory that holds the log.
    pub(crate) home: usize,
    /// See `LocalReplicaCopy::was_assigned`.
    pub(crate) was_assigned: bool,
    /// A quorum recovery has lost the entry that assigned this copy. Only the checker uses this.
    pub(crate) is_orphan: bool,
}

/// One of a broker's one or two log directories.
#[derive(Debug)]
pub(crate) struct Directory {
    pub(crate) id: DirectoryId,
    /// The directory cannot be read or written, but its data still exists.
    pub(crate) failed: bool,
}

/// The state that survives a restart.
#[derive(Debug)]
pub(crate) struct Disk {
    pub(crate) directories: Vec<Directory>,
    pub(crate) logs: BTreeMap<TopicPartition, Log>,
    /// Future replicas: copies in the other directory that will replace the current logs.
    pub(crate) futures: BTreeMap<TopicPartition, Log>,
    /// Copies that the metadata does not assign to the broker, and that it keeps.
    pub(crate) strays: BTreeMap<TopicPartition, Log>,
    /// The newest metadata that the broker has received.
    pub(crate) metadata: ClusterImage,
}

impl Disk {
    /// Creates empty directories.
    pub(crate) fn new(ids: impl Iterator<Item = DirectoryId>) -> Self {
        Self {
            directories: ids.map(|id| Directory { id, failed: false }).collect(),
            logs: BTreeMap::new(),
            futures: BTreeMap::new(),
            strays: BTreeMap::new(),
            metadata: ClusterImage::default(),
        }
    }

    /// Logs in use, their copies in other directories, and strays.
    pub(crate) fn all_logs(&mut self) -> impl Iterator<Item = (&TopicPartition, &mut Log)> {
        self.logs
            .iter_mut()
            .chain(&mut self.futures)
            .chain(&mut self.strays)
    }
}

impl Log {
    pub(crate) fn end(&self) -> Offset {
        Offset(self.records.len() as i64)
    }

    /// The log's offsets. With `pretend`, a mutation, all written records count as durable.
    pub(crate) fn view(&self, pretend: bool) -> LogView {
        let durable = if pretend { self.records.len() } else { self.durable };
        LogView {
            start: Offset(self.start as i64),
            end: self.end(),
            durable: Offset(durable as i64),
        }
    }

    pub(crate) fn position(&self, pretend: bool) -> LogPosition {
        let view = self.view(pretend);
        LogPosition {
            last_epoch: self.last_epoch().filter(|_| self.start < self.records.len()),
            log_end: view.end,
            durable: view.durable,
            log_start: view.start,
        }
    }

    /// The epoch of the last record, even if retention has deleted it.
    pub(crate) fn last_epoch(&self) -> Option<LeaderEpoch> {
        let last = self.records.last().filter(|&&last| last != Record::ABSENT);
        last.map(|record| record.epoch)
    }

    /// The record at an offset, unless it is deleted or not written yet.
    pub(crate) fn get(&self, at: usize) -> Option<&Record> {
        self.records.get(at).filter(|_| at >= self.start)
    }

    /// Deletes the records below `start`, durably.
    pub(crate) fn advance_start(&mut self, start: Offset) {
        self.start = self.start.max(start.0 as usize);
        self.durable = self.durable.max(self.start);
        self.epochs
            .follow_log_start(Offset(self.start as i64), self.end());
    }

    /// Deletes all records and restarts the log at `start`.
    pub(crate) fn restart(&mut self, start: Offset) {
        self.truncate(0);
        self.start = start.0 as usize;
        self.records.resize(self.start, Record::ABSENT);
        self.durable = self.start;
    }

    pub(crate) fn push(&mut self, record: Record) {
        self.epochs.assign(record.epoch, self.end());
        if record.sequence.is_some() {
            self.producers.update(&record.header(self.end()));
        }
        self.records.push(record);
    }

    pub(crate) fn truncate(&mut self, end: usize) {
        self.records.truncate(end);
        self.durable = self.durable.min(self.records.len());
        self.verified = self.verified.min(self.records.len());
        self.generation += 1;
        self.flushing = false;
        self.epochs.truncate_from_end(self.end());
        self.replay_producers();
    }

    fn replay_producers(&mut self) {
        self.producers.clear();
        for (at, record) in self.records.iter().enumerate() {
            if record.sequence.is_some() {
                self.producers.update(&record.header(Offset(at as i64)));
            }
        }
    }

    /// Invalidates flushes in progress. Their records may or may not have reached the disk.
    pub(crate) fn void_flushes(&mut self) {
        self.generation += 1;
        self.flushing = false;
    }

    /// Recovers the log at startup: rebuilds the epochs and producer state from the records, and invalidates the
    /// previous process's flushes.
    pub(crate) fn recover(&mut self) {
        self.void_flushes();
        self.epochs = EpochCache::default();
        for (at, record) in self.records.iter().enumerate() {
            if *record != Record::ABSENT {
                self.epochs.assign(record.epoch, Offset(at as i64));
            }
        }
        self.epochs
            .follow_log_start(Offset(self.start as i64), self.end());
        self.replay_producers();
    }

    /// Reads whole one-record batches from `from` up to, but excluding, `upper`. Also returns the next offset.
    pub(crate) fn read(&self, from: usize, upper: usize, max_bytes: usize) -> (Bytes, Offset) {
        let mut bytes = Vec::new();
        let mut next = from;
        for record in self.records.iter().take(upper).skip(from) {
            let batch = record.batch(Offset(next as i64));
            if !bytes.is_empty() && bytes.len() + batch.len() > max_bytes {
                break;
            }
            bytes.extend_from_slice(&batch);
            next += 1;
        }
        (bytes.into(), Offset(next as i64))
    }
}

/// Decodes the batches that [`Log::read`] returned.
pub(crate) fn decode(batches: Bytes) -> Vec<Record> {
    BatchIterator::new(batches)
        .map(|batch| {
            let (header, _) = batch.expect("the simulation builds whole batches");
            Record::of(&header)
        })
        .collect()
}

/// A log's leader epoch lookup for the partition state machine.
pub(crate) struct Epochs<'a> {
    pub(crate) log: &'a Log,
    /// A mutation that treats every follower's log as a prefix of this one.
    pub(crate) blind: bool,
}

impl EpochLookup for Epochs<'_> {
    fn end_offset_for_epoch(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        if self.blind {
            return Some((epoch, Offset(i64::MAX)));
        }
        self.log.epochs.end_offset(epoch, self.log.end())
    }
}
