//! The open logs of a broker, by their partitions and by their directories' names.

use std::{
    collections::{BTreeSet, HashMap},
    ops::Deref,
};

use protocol::{PartitionIndex, TopicId, TopicName, TopicPartition};

use super::HostedLog;
use crate::format::checkpoint::PartitionName;

/// A map of the open logs, with indexes so that creating a log can look up names and directory usage without scanning
/// all logs.
#[derive(Debug, Default)]
pub(super) struct HostedLogs {
    logs: HashMap<TopicPartition, HostedLog>,
    /// The open logs, indexed by topic name. A name usually belongs to one topic id, but a topic that was deleted while
    /// the broker was down may share it.
    by_name: HashMap<TopicName, BTreeSet<(PartitionIndex, TopicId)>>,
    per_directory: HashMap<usize, usize>,
}

impl Deref for HostedLogs {
    type Target = HashMap<TopicPartition, HostedLog>;

    fn deref(&self) -> &Self::Target {
        &self.logs
    }
}

impl HostedLogs {
    pub(super) fn insert(&mut self, partition: TopicPartition, hosted: HostedLog) {
        self.remove(&partition);
        let of_name = self.by_name.entry(hosted.name.0.clone()).or_default();
        of_name.insert((partition.partition, partition.topic_id));
        *self.per_directory.entry(hosted.directory).or_default() += 1;
        self.logs.insert(partition, hosted);
    }

    pub(super) fn remove(&mut self, partition: &TopicPartition) -> Option<HostedLog> {
        let hosted = self.logs.remove(partition)?;
        let of_name = self.by_name.get_mut(&hosted.name.0).expect("noted with the log");
        of_name.remove(&(partition.partition, partition.topic_id));
        if of_name.is_empty() {
            self.by_name.remove(&hosted.name.0);
        }
        *self
            .per_directory
            .get_mut(&hosted.directory)
            .expect("counted with the log") -= 1;
        Some(hosted)
    }

    pub(super) fn named(&self, (topic, index): &PartitionName) -> impl Iterator<Item = TopicPartition> {
        let [first, last] = [uuid::Uuid::nil(), uuid::Uuid::max()].map(|id| (*index, TopicId(id)));
        let found = self.by_name.get(topic).map(|all| all.range(first..=last));
        found
            .into_iter()
            .flatten()
            .map(|&(index, id)| TopicPartition::new(id, index))
    }

    pub(super) fn count_in(&self, directory: usize) -> usize {
        self.per_directory.get(&directory).copied().unwrap_or(0)
    }
}
