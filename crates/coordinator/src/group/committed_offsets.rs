//! A group's committed offsets in memory. Abandoned groups can leave millions of them, so each takes only 32 bytes.

use std::collections::VecDeque;
use std::sync::Arc;

use protocol::{LeaderEpoch, Offset, PartitionIndex, TopicId, grpc::v1::RecordLoss};

use super::records::{OffsetValue, PositionOrigin};

/// Offsets, ordered by topic and partition. A clone shares them until one side changes.
#[derive(Clone, Debug, Default)]
pub struct CommittedOffsets {
    topics: Arc<VecDeque<TopicOffsets>>,
    count: usize,
    committed_ms: i64,
    moved_ms: i64,
}

/// A group's offsets in one topic. There is at least one.
#[derive(Clone, Debug)]
pub struct TopicOffsets {
    name: Arc<str>,
    partitions: VecDeque<PartitionOffset>,
}

#[derive(Clone, Debug)]
struct PartitionOffset {
    partition: PartitionIndex,
    leader_epoch: i32,
    offset: Offset,
    commit_timestamp_ms: i64,
    details: Arc<OffsetDetails>,
}

/// The fields that adjacent partitions usually have in common.
#[derive(Debug, PartialEq)]
struct OffsetDetails {
    metadata: Box<str>,
    expire_timestamp_ms: Option<i64>,
    topic_id: Option<TopicId>,
    origin: Option<Box<PositionOrigin>>,
    loss: Option<Box<RecordLoss>>,
    unsubscribed_ms: Option<i64>,
}

impl PartitionOffset {
    fn value(&self) -> OffsetValue {
        OffsetValue {
            offset: self.offset,
            leader_epoch: LeaderEpoch::from_wire(self.leader_epoch),
            metadata: self.details.metadata.clone(),
            commit_timestamp_ms: self.commit_timestamp_ms,
            expire_timestamp_ms: self.details.expire_timestamp_ms,
            topic_id: self.details.topic_id,
            origin: self.details.origin.clone(),
            loss: self.details.loss.clone(),
            unsubscribed_ms: self.details.unsubscribed_ms,
        }
    }
}

impl TopicOffsets {
    /// The topic's name.
    pub fn name(&self) -> &Arc<str> {
        &self.name
    }

    /// Each partition's whole commit.
    pub fn values(&self) -> impl Iterator<Item = (PartitionIndex, OffsetValue)> {
        self.partitions
            .iter()
            .map(|stored| (stored.partition, stored.value()))
    }

    /// Each partition's offset, without the negative ones, which clients commit to say that they have none.
    pub fn offsets(&self) -> impl Iterator<Item = (PartitionIndex, Offset)> {
        let valid = self.partitions.iter().filter(|stored| stored.offset.0 >= 0);
        valid.map(|stored| (stored.partition, stored.offset))
    }

    /// The counts of the partitions in which the group has moved past unprocessed records.
    pub(super) fn losses(&self) -> impl Iterator<Item = (PartitionIndex, RecordLoss)> {
        self.partitions
            .iter()
            .filter_map(|stored| Some((stored.partition, *stored.details.loss.as_deref()?)))
    }

    /// The ids that the topic had at the commits. An id may occur more than once.
    pub(super) fn topic_ids(&self) -> impl Iterator<Item = TopicId> {
        let mut previous = None;
        let ids = self
            .partitions
            .iter()
            .filter_map(|stored| stored.details.topic_id);
        ids.filter(move |&id| previous.replace(id) != Some(id))
    }

    fn find(&self, partition: PartitionIndex) -> Result<usize, usize> {
        self.partitions
            .binary_search_by_key(&partition, |stored| stored.partition)
    }
}

impl CommittedOffsets {
    /// The number of offsets.
    pub fn count(&self) -> usize {
        self.count
    }

    /// The time of the latest commit in milliseconds since 1970, or zero.
    pub fn committed_ms(&self) -> i64 {
        self.committed_ms
    }

    /// The time of the latest commit that changed an existing offset, or zero. A load knows only the commits that
    /// compaction has left.
    pub fn moved_ms(&self) -> i64 {
        self.moved_ms
    }

    /// The topics, ordered by name.
    pub fn topics(&self) -> impl Iterator<Item = &TopicOffsets> {
        self.topics.iter()
    }

    fn find(&self, topic: &str) -> Result<usize, usize> {
        self.topics.binary_search_by(|stored| (*stored.name).cmp(topic))
    }

    pub(super) fn get(&self, topic: &str, partition: PartitionIndex) -> Option<OffsetValue> {
        let topic = &self.topics[self.find(topic).ok()?];
        Some(topic.partitions[topic.find(partition).ok()?].value())
    }

    pub(super) fn set(&mut self, topic: &str, partition: PartitionIndex, value: OffsetValue) {
        let OffsetValue {
            offset,
            leader_epoch,
            metadata,
            commit_timestamp_ms,
            expire_timestamp_ms,
            topic_id,
            origin,
            loss,
            unsubscribed_ms,
        } = value;
        let found = self.find(topic);
        let topics = Arc::make_mut(&mut self.topics);
        let (Ok(at) | Err(at)) = found;
        if found.is_err() {
            insert(
                topics,
                at,
                TopicOffsets {
                    name: topic.into(),
                    partitions: VecDeque::new(),
                },
            );
        }
        let (found, partitions) = (topics[at].find(partition), &mut topics[at].partitions);
        let (Ok(at) | Err(at)) = found;
        let details = OffsetDetails {
            metadata,
            expire_timestamp_ms,
            topic_id,
            origin,
            loss,
            unsubscribed_ms,
        };
        let mut adjacent = (at.saturating_sub(1)..=at + 1).filter_map(|at| partitions.get(at));
        let details = match adjacent.find(|other| *other.details == details) {
            Some(other) => Arc::clone(&other.details),
            None => Arc::new(details),
        };
        let new = PartitionOffset {
            partition,
            leader_epoch: LeaderEpoch::to_wire(leader_epoch),
            offset,
            commit_timestamp_ms,
            details,
        };
        self.committed_ms = self.committed_ms.max(commit_timestamp_ms);
        if found.is_err() {
            insert(partitions, at, new);
            self.count += 1;
        } else if std::mem::replace(&mut partitions[at], new).offset != offset {
            self.moved_ms = self.moved_ms.max(commit_timestamp_ms);
        }
    }

    pub(super) fn remove(&mut self, topic: &str, partition: PartitionIndex) {
        let Ok(topic) = self.find(topic) else { return };
        let Ok(at) = self.topics[topic].find(partition) else {
            return;
        };
        let topics = Arc::make_mut(&mut self.topics);
        remove(&mut topics[topic].partitions, at);
        if topics[topic].partitions.is_empty() {
            remove(topics, topic);
        }
        self.count -= 1;
    }
}

/// Grows the capacity by a quarter instead of doubling it.
fn insert<T>(items: &mut VecDeque<T>, at: usize, item: T) {
    if items.len() == items.capacity() {
        items.reserve_exact(items.len() / 4 + 1);
    }
    items.insert(at, item);
}

fn remove<T>(items: &mut VecDeque<T>, at: usize) {
    items.remove(at);
    if items.len() < items.capacity() / 2 {
        items.shrink_to_fit();
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    fn value(number: i32) -> OffsetValue {
        OffsetValue {
            offset: Offset(number.into()),
            leader_epoch: LeaderEpoch::from_wire(number - 1),
            metadata: (number % 2).to_string().into(),
            commit_timestamp_ms: number.into(),
            expire_timestamp_ms: (number == 3).then_some(9),
            topic_id: (number > 4).then_some(TopicId::ZERO),
            origin: None,
            loss: None,
            unsubscribed_ms: (number == 2).then_some(8),
        }
    }

    fn all(offsets: &CommittedOffsets) -> Vec<((String, PartitionIndex), OffsetValue)> {
        let topics = offsets.topics();
        topics
            .flat_map(|topic| {
                topic
                    .values()
                    .map(|(at, value)| ((topic.name.to_string(), at), value))
            })
            .collect()
    }

    proptest! {
        #[test]
        fn it_behaves_like_a_map_and_clones_do_not_change(
            steps in prop::collection::vec((0..3, 0..6, prop::option::of(0..8)), 0..40)
        ) {
            let (mut offsets, mut model) = (CommittedOffsets::default(), BTreeMap::new());
            for (topic, partition, number) in steps {
                let key = (format!("t{topic}"), PartitionIndex(partition));
                let (clone, before) = (offsets.clone(), all(&offsets));
                if let Some(number) = number {
                    offsets.set(&key.0, key.1, value(number));
                    model.insert(key.clone(), value(number));
                } else {
                    offsets.remove(&key.0, key.1);
                    model.remove(&key);
                }
                assert_eq!(offsets.get(&key.0, key.1), number.map(value));
                assert_eq!(all(&offsets), Vec::from_iter(model.clone()));
                assert_eq!((offsets.count(), all(&clone)), (model.len(), before));
            }
        }
    }

    #[test]
    fn an_offset_takes_at_most_40_bytes() {
        let mut offsets = CommittedOffsets::default();
        for partition in 0..50 {
            offsets.set("t", PartitionIndex(partition * 7 % 50), value(7));
        }
        let stored = &offsets.topics[0].partitions;
        assert!(stored.capacity() * size_of::<PartitionOffset>() <= 50 * 40);
        assert_eq!(Arc::strong_count(&stored[0].details), 50);
    }
}
