//! The groups' dead-letter topics, and the latest count of the records in each that await a redrive.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use coordinator::group::{GroupId, GroupKind};
use metadata::ClusterImage;
use protocol::REDRIVE_GROUP_PREFIX;

use super::selection::RankedGroup;
use crate::config::BrokerConfig;

/// The most topics that one measurement counts. The others take turns.
const MAX_TOPICS: usize = 64;

#[derive(Debug, Default)]
pub(super) struct DeadLetters {
    topics: HashMap<GroupId, Arc<str>>,
    waiting: BTreeMap<Arc<str>, u64>,
    /// The index in `waiting` of the next topic to count.
    next: usize,
}

impl DeadLetters {
    /// Notes the groups' dead-letter topics, and returns those to count now. The broker knows an application's own
    /// dead-letter topic only by the group that its first redrive creates.
    pub(super) fn follow(
        &mut self,
        groups: &[RankedGroup],
        config: &BrokerConfig,
        image: &ClusterImage,
    ) -> Vec<Arc<str>> {
        let topics = groups.iter().filter_map(|RankedGroup { positions, .. }| {
            let id = positions.group.as_str();
            let topic: Arc<str> = if positions.kind == GroupKind::Share {
                config.groups.share.for_group(image, id).dead_letter_topic?.into()
            } else {
                id.strip_prefix(REDRIVE_GROUP_PREFIX)?.into()
            };
            image.topic(&topic)?;
            Some((positions.group.clone(), topic))
        });
        self.topics = topics.collect();
        let before = std::mem::take(&mut self.waiting);
        for topic in self.topics.values() {
            self.waiting
                .insert(Arc::clone(topic), before.get(topic).copied().unwrap_or(0));
        }
        let first = if self.next < self.waiting.len() {
            self.next
        } else {
            0
        };
        self.next = first + MAX_TOPICS;
        self.waiting
            .keys()
            .skip(first)
            .take(MAX_TOPICS)
            .cloned()
            .collect()
    }

    pub(super) fn record(&mut self, counts: Vec<(Arc<str>, u64)>) {
        self.waiting.extend(counts);
    }

    /// A group's dead-letter topic, and the number of its records that await a redrive.
    pub(super) fn of(&self, group: &str) -> Option<(&str, u64)> {
        let topic = self.topics.get(group)?;
        Some((topic, *self.waiting.get(topic)?))
    }
}
