//! The difference between two cluster images, which a broker's reconciler acts on.

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::ordmap::{DiffItem, OrdMap};
use protocol::{BrokerId, PartitionIndex, TopicId, TopicPartition};

use crate::{ClusterImage, ConfigResource, MetadataLogIdentity, PartitionRegistration, Topic};

type PartitionMap = OrdMap<PartitionIndex, Arc<PartitionRegistration>>;

/// The difference between one metadata image and a later one.
#[derive(Clone, Debug, Default)]
pub struct ImageDelta {
    /// Topics that are only in the older image.
    pub removed_topics: BTreeSet<TopicId>,
    /// For each new or changed topic: its old partitions and its new state.
    changed_topics: Vec<(PartitionMap, Arc<Topic>)>,
    /// Brokers that were added, removed or changed.
    pub changed_brokers: BTreeSet<BrokerId>,
    /// Resources whose configuration differs.
    pub changed_configs: BTreeSet<ConfigResource>,
    /// The random id that identifies the metadata log, if it was assigned between the two images.
    pub new_lineage: Option<MetadataLogIdentity>,
}

impl ImageDelta {
    /// Compares two metadata images. Parts that both share are skipped by pointer comparison, so the cost is
    /// proportional to the size of the change.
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

    /// Topics with a new partition or a changed replica list. Changes of only the leader or the ISR do not count.
    pub fn topics_with_other_replicas(&self) -> impl Iterator<Item = TopicId> {
        let has_other_replicas = |(older, newer): &&(PartitionMap, Arc<Topic>)| {
            older.diff(&newer.partitions).any(|item| match item {
                DiffItem::Add(..) | DiffItem::Remove(..) => true,
                DiffItem::Update { old, new } => old.1.replicas != new.1.replicas,
            })
        };
        let topics = self.changed_topics.iter().filter(has_other_replicas);
        topics.map(|(_, newer)| newer.id)
    }

    /// The new state of each added or changed partition, in order. It is computed lazily, because several components of
    /// a broker process each image and most do not need to know which of 100,000 partitions have a new leader.
    pub fn changed_partitions(&self) -> impl Iterator<Item = (TopicPartition, &Arc<PartitionRegistration>)> {
        self.changed_topics.iter().flat_map(|(older, newer)| {
            let changed = older.diff(&newer.partitions);
            changed.filter_map(|item| match item {
                DiffItem::Add(&index, partition)
                | DiffItem::Update {
                    new: (&index, partition),
                    ..
                } => Some((TopicPartition::new(newer.id, index), partition)),
                // A partition is removed only together with its topic.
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
