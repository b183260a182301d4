//! Everything that the clients have sent and seen. A method that adds an observation ends the run if it contradicts an
//! earlier one.

use std::collections::BTreeMap;
use std::fmt;

use tokio::time::Instant;

use super::client::{Partition, PartitionId};
use super::{TopicKind, group::GroupHistory};
use crate::{durability, report::fail};

/// A record's number, which is unique in the run: its index in [`Ledger::writes`].
pub(super) type Value = usize;
/// An index in [`Ledger::transactions`].
pub(super) type TransactionId = usize;

/// A record that a producer has sent.
#[derive(Clone, Debug)]
pub(super) struct Write {
    pub(super) partition: PartitionId,
    pub(super) process: u32,
    pub(super) key: u32,
    /// The size of the value, or `None` for a tombstone.
    pub(super) size: Option<usize>,
    pub(super) timestamp: i64,
    pub(super) transaction: Option<TransactionId>,
    /// Its offset, once it is known to be below the high watermark.
    pub(super) offset: Option<i64>,
    /// Whether it has an acknowledgement that every failover must honour.
    pub(super) acknowledged: bool,
    /// The offset in an acknowledgement that a failover may take back, and the leader epoch known when it was sent.
    pub(super) provisional: Option<(i64, i32)>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Transaction {
    pub(super) commit_requested: bool,
    /// The producer id in its batches, once one has been read.
    pub(super) producer: i64,
    /// Whether it was committed, and how that became known.
    pub(super) outcome: Option<(bool, String)>,
}

/// What an offset holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Item {
    Record(Value),
    Marker { producer: i64, commit: bool },
}

/// What is known about one partition.
#[derive(Clone, Debug)]
pub(super) struct Log {
    name: String,
    pub(super) kind: TopicKind,
    /// The offsets that were read, or acknowledged with `acks=all`.
    pub(super) items: BTreeMap<i64, Item>,
    /// The leader epoch of each batch that was read, by base offset.
    pub(super) batch_epochs: BTreeMap<i64, i32>,
    /// The records that were sent for each key, oldest first.
    pub(super) keys: BTreeMap<u32, Vec<Value>>,
    /// The highest high watermark that a broker reported in each leader epoch.
    pub(super) high_watermarks: BTreeMap<i32, i64>,
    /// The offset up to which the producer allows DeleteRecords.
    pub(super) deletable: i64,
    /// The highest offset in a DeleteRecords request, or the highest log start offset that retention explains.
    pub(super) deletion_requested: i64,
    /// The highest offset in an acknowledged DeleteRecords request.
    pub(super) deletion_acknowledged: i64,
    leaders: BTreeMap<i32, i32>,
}

impl fmt::Display for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

impl Log {
    /// Forgets what holds only in one cluster.
    pub(super) fn forget_leaders(&mut self) {
        self.leaders.clear();
        self.high_watermarks.clear();
    }

    pub(super) fn saw_leader(&mut self, epoch: i32, leader: i32) {
        if leader >= 0
            && let Some(other) = self.leaders.insert(epoch, leader)
            && other != leader
        {
            fail(
                "two-leaders",
                format!("{self}: brokers {other} and {leader} both lead epoch {epoch}"),
            );
        }
    }

    pub(super) fn saw_high_watermark(&mut self, epoch: i32, offset: i64) {
        let highest = self.high_watermarks.entry(epoch).or_default();
        *highest = offset.max(*highest);
    }

    pub(super) fn saw_batch(&mut self, offset: i64, epoch: i32) {
        let before = self
            .batch_epochs
            .range(..=offset)
            .next_back()
            .filter(|(_, other)| **other > epoch);
        let after = self
            .batch_epochs
            .range(offset..)
            .next()
            .filter(|(_, other)| **other < epoch);
        if let Some((at, other)) = before.or(after) {
            fail(
                "batch-epoch",
                format!("{self}: offset {offset} has leader epoch {epoch}, and offset {at} had {other}"),
            );
        }
        self.batch_epochs.insert(offset, epoch);
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Ledger {
    pub(super) logs: Vec<Log>,
    pub(super) writes: Vec<Write>,
    pub(super) transactions: Vec<Transaction>,
    pub(super) group: GroupHistory,
    pub(super) counts: BTreeMap<&'static str, u64>,
    pub(super) last_errors: BTreeMap<String, String>,
    pub(super) stopping: bool,
    /// The records that each broker has acknowledged, and when, until they are checked against its ISR.
    pub(super) acknowledged_by: BTreeMap<i32, Vec<(Instant, Value)>>,
    /// The client that got each producer id.
    producer_ids: BTreeMap<i64, String>,
}

impl Ledger {
    pub(super) fn add_log(&mut self, partition: Partition<'_>) {
        self.logs.push(Log {
            name: partition.to_string(),
            kind: partition.kind,
            items: BTreeMap::new(),
            batch_epochs: BTreeMap::new(),
            keys: BTreeMap::new(),
            high_watermarks: BTreeMap::new(),
            deletable: 0,
            deletion_requested: 0,
            deletion_acknowledged: 0,
            leaders: BTreeMap::new(),
        });
    }

    pub(super) fn count(&mut self, what: &'static str, count: usize) {
        *self.counts.entry(what).or_default() += count as u64;
    }

    pub(super) fn saw_producer_id(&mut self, id: i64, client: &str) {
        if let Some(other) = self
            .producer_ids
            .insert(id, client.to_owned())
            .filter(|other| other != client)
        {
            fail(
                "producer-id-reused",
                format!("both {other} and {client} got producer id {id}"),
            );
        }
    }

    /// Notes that `item` is at `offset`, below the high watermark.
    pub(super) fn place(&mut self, partition: PartitionId, offset: i64, item: Item, source: &str) {
        let log = &mut self.logs[partition];
        if let Some(other) = log.items.insert(offset, item).filter(|&other| other != item) {
            let acknowledged = matches!(other, Item::Record(value) if self.writes[value].acknowledged);
            let check = if acknowledged {
                "lost-write"
            } else {
                "inconsistent-offsets"
            };
            fail(
                check,
                format!("{log} offset {offset} had {other:?}, and has {item:?} in {source}"),
            );
        }
        if let Item::Record(value) = item
            && let Some(other) = self.writes[value].offset.replace(offset)
            && other != offset
        {
            fail(
                "duplicate",
                format!("{log}: value {value} was at offset {other}, and is at {offset} in {source}"),
            );
        }
    }

    /// Notes that a batch was acknowledged with `acks=all`, on a topic that syncs every record.
    pub(super) fn acknowledge(&mut self, values: &[Value], base_offset: i64, broker: i32, source: &str) {
        for (offset, &value) in (base_offset..).zip(values) {
            self.place(self.writes[value].partition, offset, Item::Record(value), source);
            if std::mem::replace(&mut self.writes[value].acknowledged, true) {
                self.count("acknowledged again", 1);
                continue;
            }
            self.count("acknowledged", 1);
            self.acknowledged_by
                .entry(broker)
                .or_default()
                .push((Instant::now(), value));
            let write = &self.writes[value];
            let log = &self.logs[write.partition];
            // A late acknowledgement may be for a record that has been removed since.
            let is_present = match log.kind {
                TopicKind::Compacted => !self.may_be_compacted(value),
                kind if kind.expires() => false,
                _ => offset >= log.deletion_requested,
            };
            if is_present {
                durability::expect_durable(value as u64, log.kind == TopicKind::Plain);
            }
        }
    }

    /// Whether the log cleaner may have removed a record.
    pub(super) fn may_be_compacted(&self, value: Value) -> bool {
        let write = &self.writes[value];
        let may_count = |&later: &Value| {
            let transaction = self.writes[later].transaction;
            transaction.is_none_or(|id| self.transactions[id].commit_requested)
                && self.is_committed(later) != Some(false)
        };
        let same_key = self.logs[write.partition].keys[&write.key].iter();
        write.size.is_none()
            || self.is_committed(value) != Some(true)
            || same_key.rev().take_while(|&&later| later > value).any(may_count)
    }

    /// Whether a record's transaction was committed, if that is known. A record outside of transactions counts as committed.
    pub(super) fn is_committed(&self, value: Value) -> Option<bool> {
        match self.writes[value].transaction {
            Some(id) => self.transactions[id].outcome.as_ref().map(|outcome| outcome.0),
            None => Some(true),
        }
    }

    /// Notes evidence of a transaction's outcome.
    pub(super) fn decide(&mut self, id: TransactionId, commit: bool, evidence: impl fmt::Display) {
        let transaction = &mut self.transactions[id];
        if commit && !transaction.commit_requested {
            fail(
                "aborted-read",
                format!("the commit of transaction {id} was not requested, but {evidence}"),
            );
        }
        match &transaction.outcome {
            Some((known, _)) if *known == commit => {}
            Some((_, earlier)) => fail("torn", format!("transaction {id}: {earlier}, but {evidence}")),
            None => {
                transaction.outcome = Some((commit, evidence.to_string()));
                self.count(
                    if commit {
                        "transactions committed"
                    } else {
                        "transactions aborted"
                    },
                    1,
                );
            }
        }
    }
}
