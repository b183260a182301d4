//! The partitions that one history of the metadata has assigned to this broker.
//!
//! A broker deletes its copy of a partition that has moved away only if it knows that the copy was once a replica. The
//! current image cannot tell, and the broker may crash at any point between storing that image and renaming the copy.
//! So the knowledge is stored with each image, and lasts for as long as the topic does.

use std::collections::BTreeSet;

use imbl::{OrdSet, ordset::DiffItem};
use metadata::ClusterImage;
use protocol::{BrokerId, PartitionIndex, TopicId, TopicPartition};

/// The current and former replicas of one broker.
#[derive(Clone, Debug)]
pub(super) struct AssignmentHistory {
    broker: BrokerId,
    current: OrdSet<TopicPartition>,
    former: BTreeSet<TopicPartition>,
}

/// The stored form of the former replicas. Its field number is not used by `SnapshotChunk`, so a version that does not
/// know this message reads it as an empty chunk.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct FormerReplicas {
    #[prost(message, repeated, tag = "1000")]
    replicas: Vec<FormerReplica>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct FormerReplica {
    #[prost(bytes = "vec", tag = "1")]
    topic_id: Vec<u8>,
    #[prost(int32, tag = "2")]
    partition: i32,
}

impl AssignmentHistory {
    pub(super) fn new(broker: BrokerId) -> Self {
        Self {
            broker,
            current: OrdSet::new(),
            former: BTreeSet::new(),
        }
    }

    /// Every partition that is or was assigned to the broker.
    pub(super) fn partitions(&self) -> impl Iterator<Item = TopicPartition> {
        self.current.iter().chain(&self.former).copied()
    }

    /// Advances to a later image of the same history.
    pub(super) fn follow(&mut self, image: &ClusterImage) {
        let assigned = image
            .partitions_by_broker
            .get(&self.broker)
            .cloned()
            .unwrap_or_default();
        if !self.current.ptr_eq(&assigned) {
            for change in self.current.diff(&assigned) {
                if let DiffItem::Remove(&tp) = change {
                    self.former.insert(tp);
                }
            }
            self.current = assigned;
        }
    }

    pub(super) fn add_former(&mut self, stored: &FormerReplicas) {
        self.former.extend(stored.replicas.iter().filter_map(|replica| {
            let topic = TopicId::from_slice(&replica.topic_id)?;
            Some(TopicPartition::new(topic, PartitionIndex(replica.partition)))
        }));
    }

    /// Forgets the former replicas of topics that are gone from `image` for good, and returns the others, if any.
    pub(super) fn former_in(&mut self, image: &ClusterImage) -> Option<FormerReplicas> {
        self.former.retain(|tp| {
            image.topics.contains_key(&tp.topic_id) || image.undelete.topics.contains_key(&tp.topic_id)
        });
        let replicas = self.former.iter().map(|tp| FormerReplica {
            topic_id: tp.topic_id.to_vec(),
            partition: tp.partition.get(),
        });
        (!self.former.is_empty()).then(|| FormerReplicas {
            replicas: replicas.collect(),
        })
    }
}
