//! What differs between two cluster images: the work list of a broker's reconciler.

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::ordmap::{DiffItem, OrdMap};
use protocol::{BrokerId, PartitionIndex, TopicId, TopicPartition};

use crate::{ClusterImage, ConfigResource, Lineage, PartitionRegistration, Topic};

type Partitions = OrdMap<PartitionIndex, Arc<PartitionRegistration>>;

/// The difference from one image to a later one.
#[derive(Clone, Debug, Default)]
pub struct ImageDelta {
    /// Topics that the older image has and the newer has not.
    pub removed_topics: BTreeSet<TopicId>,
    /// Of each topic that is new or differs: the partitions that it had, and what it is now.
    changed_topics: Vec<(Partitions, Arc<Topic>)>,
    /// Brokers that are new, gone or differ.
    pub changed_brokers: BTreeSet<BrokerId>,
    /// Resources whose configuration differs.
    pub changed_configs: BTreeSet<ConfigResource>,
    /// The lineage, where the newer image has one that the older has not.
    pub new_lineage: Option<Lineage>,
}

impl ImageDelta {
    /// Compares two images. Shared parts are skipped by pointer, so the cost is that of the change.
    pub fn between(older: &ClusterImage, newer: &ClusterImage) -> Self {
        let mut delta = Self {
            new_lineage: newer.lineage.filter(|_| newer.lineage != older.lineage),
            ..Self::default()
        };
        if !older.topics.ptr_eq(&newer.topics) {
            for item in older.topics.diff(&newer.topics) {
                match item {
                    DiffItem::Add(_, topic) if topic.partitions.is_empty() => {}
                    DiffItem::Add(_, topic) => delta.changed_topics.push((OrdMap::new(), Arc::clone(topic))),
                    DiffItem::Update {
                        old: (_, old),
                        new: (_, new),
                    } => delta
                        .changed_topics
                        .push((old.partitions.clone(), Arc::clone(new))),
                    DiffItem::Remove(&id, _) => {
                        delta.removed_topics.insert(id);
                    }
                }
            }
        }
        if !older.brokers.ptr_eq(&newer.brokers) {
            delta.changed_brokers = older
                .brokers
                .diff(&newer.brokers)
                .map(|item| *key(&item))
                .collect();
        }
        if !older.configs.ptr_eq(&newer.configs) {
            delta.changed_configs = older
                .configs
                .diff(&newer.configs)
                .map(|item| key(&item).clone())
                .collect();
        }
        delta
    }

    /// Whether nothing differs.
    pub fn is_empty(&self) -> bool {
        self.removed_topics.is_empty()
            && self.changed_topics.is_empty()
            && self.changed_brokers.is_empty()
            && self.changed_configs.is_empty()
            && self.new_lineage.is_none()
    }

    /// Topics with partitions that are new or have other replicas: not those of which only leaders or in-sync replicas differ.
    pub fn topics_with_other_replicas(&self) -> impl Iterator<Item = TopicId> {
        let has_other_replicas = |(older, newer): &&(Partitions, Arc<Topic>)| {
            older.diff(&newer.partitions).any(|item| match item {
                DiffItem::Add(..) | DiffItem::Remove(..) => true,
                DiffItem::Update { old, new } => old.1.replicas != new.1.replicas,
            })
        };
        let topics = self.changed_topics.iter().filter(has_other_replicas);
        topics.map(|(_, newer)| newer.id)
    }

    /// Partitions that are new or whose record differs, as they now are, in order. They are found as they are asked for: several
    /// parts of a broker follow each image, and most need not know which of 100,000 partitions have a new leader.
    pub fn changed_partitions(&self) -> impl Iterator<Item = (TopicPartition, &Arc<PartitionRegistration>)> {
        self.changed_topics.iter().flat_map(|(older, newer)| {
            let changed = older.diff(&newer.partitions);
            changed.filter_map(|item| match item {
                DiffItem::Add(&index, partition)
                | DiffItem::Update {
                    new: (&index, partition),
                    ..
                } => Some((TopicPartition::new(newer.id, index), partition)),
                // Partitions only go with their topic.
                DiffItem::Remove(..) => None,
            })
        })
    }
}

fn key<'a, K, V>(item: &DiffItem<'a, 'a, K, V>) -> &'a K {
    match item {
        DiffItem::Add(key, _) | DiffItem::Remove(key, _) | DiffItem::Update { old: (key, _), .. } => key,
    }
}
