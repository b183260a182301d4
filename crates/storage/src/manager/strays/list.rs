//! The strays in memory. Each restorable topic leaves some, so frequent lookups must not visit them all.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use protocol::{TopicId, TopicName};

use super::StrayLog;

/// The strays, numbered in the order in which they were added.
#[derive(Debug, Default)]
pub(in crate::manager) struct StrayList {
    logs: BTreeMap<u64, Box<StrayLog>>,
    next: u64,
    by_topic_id: BTreeSet<(Option<TopicId>, u64)>,
    by_name: BTreeSet<(Option<TopicName>, u64)>,
    by_size: BTreeSet<(Reverse<u64>, u64)>,
}

impl StrayList {
    pub(in crate::manager) fn push(&mut self, log: StrayLog) {
        self.by_topic_id.insert((log.topic_id, self.next));
        self.by_name.insert((log.topic.clone(), self.next));
        self.by_size.insert((Reverse(log.bytes), self.next));
        self.logs.insert(self.next, Box::new(log));
        self.next += 1;
    }

    /// Removes and returns the stray that has the topic id and the path of `log`.
    pub(in crate::manager) fn remove(&mut self, log: &StrayLog) -> Option<StrayLog> {
        let same_path = |number: &u64| self.logs[number].path.as_os_str() == log.path.as_os_str();
        let number = numbers(&self.by_topic_id, log.topic_id).find(same_path)?;
        let log = self.logs.remove(&number)?;
        self.by_topic_id.remove(&(log.topic_id, number));
        self.by_name.remove(&(log.topic.clone(), number));
        self.by_size.remove(&(Reverse(log.bytes), number));
        Some(*log)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &StrayLog> {
        self.logs.values().map(AsRef::as_ref)
    }

    pub(super) fn largest_first(&self) -> impl Iterator<Item = &StrayLog> {
        self.by_size.iter().map(|(_, number)| &*self.logs[number])
    }

    pub(super) fn of_topic(&self, id: Option<TopicId>) -> impl Iterator<Item = &StrayLog> {
        numbers(&self.by_topic_id, id).map(|number| &*self.logs[&number])
    }

    pub(super) fn named(&self, topic: TopicName) -> impl Iterator<Item = &StrayLog> {
        numbers(&self.by_name, Some(topic)).map(|number| &*self.logs[&number])
    }

    pub(super) fn topics_added_since(&self, cursor: &mut u64) -> Vec<Option<TopicId>> {
        let added = self.logs.range(std::mem::replace(cursor, self.next)..);
        added.map(|(_, log)| log.topic_id).collect()
    }
}

fn numbers<K: Ord + Clone>(index: &BTreeSet<(K, u64)>, key: K) -> impl Iterator<Item = u64> {
    index
        .range((key.clone(), 0)..=(key, u64::MAX))
        .map(|(_, number)| *number)
}
