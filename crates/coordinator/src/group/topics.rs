//! An immutable view of the cluster's topics, shared by all group shards of a broker.

use std::{collections::BTreeSet, sync::Arc};

use imbl::OrdMap;
use protocol::{PartitionIndex, TopicId, TopicName};

/// The empty set of racks.
static NO_RACKS: BTreeSet<Arc<str>> = BTreeSet::new();

/// The metadata of one topic that assignors need.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicView {
    /// The topic id. A topic that is recreated with the same name has a different id.
    pub id: TopicId,
    /// The topic name.
    pub name: TopicName,
    /// The racks of each partition's replicas, by partition index. Brokers without a rack are omitted.
    pub racks: Vec<BTreeSet<Arc<str>>>,
    /// A hash of the topic's id, name and partition count. It is the same on every broker and across restarts, so it
    /// can be stored in records.
    pub metadata_hash: u64,
    /// A hash that also covers the replicas' racks, for rack-aware groups (KIP-1101).
    pub metadata_hash_with_racks: u64,
}

impl TopicView {
    /// A topic with a partition for each entry of `racks`.
    pub fn new(id: TopicId, name: TopicName, racks: Vec<BTreeSet<Arc<str>>>) -> Self {
        let metadata_hash = hash(id, &name, racks.iter().map(|_| &NO_RACKS));
        let metadata_hash_with_racks = hash(id, &name, racks.iter());
        Self {
            id,
            name,
            racks,
            metadata_hash,
            metadata_hash_with_racks,
        }
    }

    /// How many partitions it has.
    pub fn partition_count(&self) -> usize {
        self.racks.len()
    }

    /// Iterates over the topic's partitions in index order.
    pub fn partitions(&self) -> impl Iterator<Item = PartitionIndex> + use<> {
        // Partition indexes in the metadata fit in 31 bits.
        (0..i32::try_from(self.racks.len()).unwrap_or(i32::MAX)).map(PartitionIndex)
    }

    /// Whether it has this partition.
    pub fn has(&self, partition: PartitionIndex) -> bool {
        usize::try_from(partition.get()).is_ok_and(|index| index < self.racks.len())
    }
}

/// A snapshot of all topics in the cluster.
///
/// Cloning is cheap. [`with`](Self::with) and [`without`](Self::without) derive a new view that shares the unchanged
/// topics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicsView {
    by_id: OrdMap<TopicId, Arc<TopicView>>,
    by_name: OrdMap<TopicName, TopicId>,
    /// The names of the deleted topics that can still be restored.
    pub(crate) restorable: OrdMap<TopicId, TopicName>,
}

impl TopicsView {
    /// Returns the topic with this name.
    pub fn topic_by_name(&self, name: &str) -> Option<&TopicView> {
        self.topic_by_id(*self.by_name.get(name)?)
    }

    /// Returns the topic with this id.
    pub fn topic_by_id(&self, id: TopicId) -> Option<&TopicView> {
        self.by_id.get(&id).map(AsRef::as_ref)
    }

    /// Iterates over the topics in name order.
    pub fn topics(&self) -> impl Iterator<Item = &TopicView> {
        self.by_name.values().filter_map(|&id| self.topic_by_id(id))
    }

    /// Returns a copy of this topic metadata snapshot with the given topic added, replacing any topic with the same id
    /// or name.
    #[must_use]
    pub fn with(mut self, topic: TopicView) -> Self {
        self = self.without(topic.id);
        if let Some(same_name) = self.by_name.insert(topic.name.clone(), topic.id) {
            self.by_id.remove(&same_name);
        }
        self.by_id.insert(topic.id, Arc::new(topic));
        self
    }

    /// Returns a copy of this topic metadata snapshot without the given topic.
    #[must_use]
    pub fn without(mut self, id: TopicId) -> Self {
        if let Some(gone) = self.by_id.remove(&id) {
            self.by_name.remove(gone.name.as_str());
        }
        self
    }
}

impl FromIterator<TopicView> for TopicsView {
    fn from_iter<T: IntoIterator<Item = TopicView>>(topics: T) -> Self {
        topics.into_iter().fold(Self::default(), Self::with)
    }
}

/// Hashes a topic with FNV-1a. Each string ends with a byte that no string contains. The standard library's hasher is
/// not used because it may change between compiler versions, which would rebalance every group.
fn hash<'r>(id: TopicId, name: &TopicName, racks: impl Iterator<Item = &'r BTreeSet<Arc<str>>>) -> u64 {
    const END_OF_TEXT: u8 = 0xff;
    const END_OF_PARTITION: u8 = 0xfe;
    let mut hash = 0xcbf2_9ce4_8422_2325_u64;
    let mut add = |bytes: &[u8]| {
        for &byte in bytes {
            hash = (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        }
    };
    add(id.0.as_bytes());
    add(name.as_str().as_bytes());
    add(&[END_OF_TEXT]);
    for partition in racks {
        for rack in partition {
            add(rack.as_bytes());
            add(&[END_OF_TEXT]);
        }
        add(&[END_OF_PARTITION]);
    }
    hash
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    fn topic(id: u128, name: &str, racks: &[&[&str]]) -> TopicView {
        let racks = racks
            .iter()
            .map(|racks| racks.iter().map(|&rack| Arc::from(rack)).collect());
        let name = TopicName::new(name).expect("a topic's name");
        TopicView::new(TopicId(Uuid::from_u128(id)), name, racks.collect())
    }

    #[test]
    fn topics_are_found_by_name_and_by_id() {
        let view: TopicsView = [topic(1, "b", &[&[]]), topic(2, "a", &[&[], &[]])]
            .into_iter()
            .collect();
        assert_eq!(
            view.topics().map(|topic| topic.name.as_str()).collect::<Vec<_>>(),
            ["a", "b"]
        );
        assert_eq!(view.topic_by_name("a").map(TopicView::partition_count), Some(2));
        assert_eq!(
            view.topic_by_id(TopicId(Uuid::from_u128(1)))
                .map(|topic| topic.name.as_str()),
            Some("b")
        );
        assert!(view.topic_by_name("c").is_none());
    }

    #[test]
    fn a_recreated_topic_replaces_the_old_one() {
        let older: TopicsView = [topic(1, "a", &[&[]])].into_iter().collect();
        let newer = older.clone().with(topic(2, "a", &[&[], &[]]));
        assert_eq!(newer.topics().count(), 1);
        assert!(newer.topic_by_id(TopicId(Uuid::from_u128(1))).is_none());
        // A later deletion of the old topic does not affect the new one.
        assert_eq!(newer.clone().without(TopicId(Uuid::from_u128(1))), newer);
        assert_eq!(older.topics().count(), 1);
    }

    #[test]
    fn the_hash_depends_on_partitions_and_racks() {
        let variants = [
            topic(1, "a", &[]),
            topic(1, "a", &[&[]]),
            topic(1, "a", &[&[], &[]]),
            topic(1, "a", &[&["r"]]),
            topic(1, "a", &[&["r"], &[]]),
            topic(1, "a", &[&[], &["r"]]),
            topic(1, "a", &[&["r", "s"]]),
            topic(1, "a", &[&["r"], &["s"]]),
            topic(1, "a", &[&["rs"]]),
            topic(1, "b", &[&["rs"]]),
            topic(2, "a", &[&["rs"]]),
        ];
        let hashes = variants.iter().map(|topic| topic.metadata_hash_with_racks);
        assert_eq!(hashes.collect::<BTreeSet<u64>>().len(), variants.len());
        let with_racks = topic(1, "a", &[&[], &["r"]]);
        assert_eq!(with_racks.metadata_hash, topic(1, "a", &[&[], &[]]).metadata_hash);
        let without_racks: BTreeSet<u64> = variants.iter().map(|topic| topic.metadata_hash).collect();
        assert_eq!(
            without_racks.len(),
            5,
            "identities, names and numbers of partitions"
        );
        // The hash is stored in records, so it must be the same in every build.
        assert_eq!(with_racks.metadata_hash_with_racks, 0x8dc4_0612_8565_716b);
    }
}
