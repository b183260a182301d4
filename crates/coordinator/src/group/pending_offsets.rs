//! A group's pending offsets, which were committed in transactions that are still open.

use std::{collections::BTreeMap, sync::Arc};

use protocol::{Offset, PartitionIndex, ProducerId, batch::TransactionOutcome};

use super::{
    records::{OffsetKey, OffsetValue},
    views::PendingTransactionalOffset,
};

/// Pending transactional offsets, by topic and partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct PendingTransactionalOffsets(
    BTreeMap<Arc<str>, BTreeMap<PartitionIndex, Vec<PendingTransactionalOffsetEntry>>>,
);

#[derive(Clone, Debug, PartialEq, Eq)]
struct PendingTransactionalOffsetEntry {
    producer: ProducerId,
    /// The log offset of the record. If two transactions commit, the later record wins regardless of which transaction
    /// ends first, as it does in compaction.
    at: Offset,
    /// The offset committed in the transaction; `None` if a later record supersedes it. Either way, OffsetFetch treats
    /// the partition as unstable until the transaction ends.
    value: Option<OffsetValue>,
}

impl PendingTransactionalOffsets {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether a partition has a pending offset.
    pub(super) fn has(&self, topic: &str, partition: PartitionIndex) -> bool {
        let partitions = self.0.get(topic);
        partitions.is_some_and(|partitions| partitions.contains_key(&partition))
    }

    /// Iterates over the partitions with pending offsets, in order.
    pub(super) fn partitions(&self) -> impl Iterator<Item = (&Arc<str>, PartitionIndex)> {
        let topics = self.0.iter();
        topics.flat_map(|(topic, partitions)| partitions.keys().map(move |&index| (topic, index)))
    }

    /// Returns all pending offsets, ordered by partition.
    pub(super) fn snapshot(&self) -> Vec<PendingTransactionalOffset> {
        let mut all = Vec::new();
        for (topic, partitions) in &self.0 {
            for (&partition, waiting) in partitions {
                all.extend(waiting.iter().map(|waiting| PendingTransactionalOffset {
                    topic: topic.clone(),
                    partition,
                    producer: waiting.producer,
                    at: waiting.at,
                    value: waiting.value.clone(),
                }));
            }
        }
        all
    }

    /// Stores a producer's pending offset, replacing its earlier one for the partition. Returns true if there was none.
    pub(super) fn add(
        &mut self,
        key: &OffsetKey,
        producer: ProducerId,
        at: Offset,
        value: OffsetValue,
    ) -> bool {
        let partitions = self.0.entry(key.topic.clone()).or_default();
        let waiting = partitions.entry(key.partition).or_default();
        let value = Some(value);
        match waiting.iter_mut().find(|waiting| waiting.producer == producer) {
            Some(earlier) => {
                (earlier.at, earlier.value) = (at, value);
                false
            }
            None => {
                waiting.push(PendingTransactionalOffsetEntry { producer, at, value });
                true
            }
        }
    }

    /// Removes a producer's pending offset for a partition when its transaction ends. Returns the new committed offset,
    /// if it changes.
    pub(super) fn end(
        &mut self,
        key: &OffsetKey,
        producer: ProducerId,
        end: TransactionOutcome,
    ) -> Option<OffsetValue> {
        let waiting = self.0.get_mut(&key.topic)?.get_mut(&key.partition)?;
        let place = waiting.iter().position(|waiting| waiting.producer == producer)?;
        let PendingTransactionalOffsetEntry { at, value, .. } = waiting.remove(place);
        if waiting.is_empty() {
            self.forget(key);
        }
        if end == TransactionOutcome::Abort {
            return None;
        }
        self.outdate(key, |other| other < at);
        value
    }

    /// Marks a partition's pending offsets as superseded by a non-transactional commit.
    pub(super) fn outdate_all(&mut self, key: &OffsetKey) {
        self.outdate(key, |_| true);
    }

    fn outdate(&mut self, key: &OffsetKey, is_older: impl Fn(Offset) -> bool) {
        let waiting = self
            .0
            .get_mut(&key.topic)
            .and_then(|partitions| partitions.get_mut(&key.partition));
        for waiting in waiting.into_iter().flatten() {
            if is_older(waiting.at) {
                waiting.value = None;
            }
        }
    }

    /// Drops all pending offsets of a partition.
    pub(super) fn forget(&mut self, key: &OffsetKey) {
        if let Some(partitions) = self.0.get_mut(&key.topic) {
            partitions.remove(&key.partition);
            if partitions.is_empty() {
                self.0.remove(&key.topic);
            }
        }
    }
}
