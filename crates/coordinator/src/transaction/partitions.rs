//! The set of partitions in a transaction.

use std::collections::{BTreeMap, BTreeSet};

use protocol::{PartitionIndex, TopicName};

/// A set of partitions by topic name, because the records have no topic ids. A topic that is deleted and recreated with
/// the same name counts as the same topic, as it does for the producer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TransactionPartitions(BTreeMap<TopicName, BTreeSet<PartitionIndex>>);

impl TransactionPartitions {
    /// Adds a partition.
    pub fn insert(&mut self, topic: TopicName, partition: PartitionIndex) {
        self.0.entry(topic).or_default().insert(partition);
    }

    /// Whether the set is empty.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether the set contains this partition.
    pub fn contains(&self, topic: &TopicName, partition: PartitionIndex) -> bool {
        let partitions = self.0.get(topic);
        partitions.is_some_and(|partitions| partitions.contains(&partition))
    }

    /// Iterates over the topics in name order. Each topic has at least one partition.
    pub fn topics(&self) -> impl ExactSizeIterator<Item = (&TopicName, &BTreeSet<PartitionIndex>)> {
        self.0.iter()
    }

    /// Iterates over all partitions.
    pub fn iter(&self) -> impl Iterator<Item = (&TopicName, PartitionIndex)> {
        let topics = self.0.iter();
        topics.flat_map(|(topic, partitions)| partitions.iter().map(move |&partition| (topic, partition)))
    }

    /// Returns the partitions that are not in `others`.
    #[must_use]
    pub fn without(&self, others: &Self) -> Self {
        let left = |(topic, partitions): (&TopicName, &BTreeSet<PartitionIndex>)| {
            let left = match others.0.get(topic) {
                Some(others) => partitions.difference(others).copied().collect(),
                None => partitions.clone(),
            };
            (!left.is_empty()).then(|| (topic.clone(), left))
        };
        Self(self.0.iter().filter_map(left).collect())
    }

    /// Adds all of `others`.
    pub(super) fn add(&mut self, others: Self) {
        for (topic, partitions) in others.0 {
            self.0.entry(topic).or_default().extend(partitions);
        }
    }
}

impl FromIterator<(TopicName, PartitionIndex)> for TransactionPartitions {
    fn from_iter<I: IntoIterator<Item = (TopicName, PartitionIndex)>>(partitions: I) -> Self {
        let mut all = Self::default();
        for (topic, partition) in partitions {
            all.insert(topic, partition);
        }
        all
    }
}
