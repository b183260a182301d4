//! Deleted topics that can still be restored.
//!
//! Such a topic is absent from the rest of the image, so clients cannot tell it from one that is gone. It is not among
//! [`DeletedTopics`](crate::DeletedTopics) until it is purged, so brokers keep its replicas as strays.

mod apply;
mod encode;
mod readers;

use std::sync::Arc;

use imbl::{OrdMap, OrdSet, ordmap::DiffItem};
use protocol::grpc::v1::{MissedMarkerRecord, RetainedMirrorState};
use protocol::{LeaderEpoch, ProducerId, TopicId, TopicName, TopicPartition};
use security::acl::AclBinding;

pub use encode::{by_default_record, deletion_time_record, purge_record, restoration_record, retain_record};
pub use readers::{acls_on, name_readers, new_readers_of};

use crate::tiering::TieredTopic;
use crate::{AssignmentOrigin, ElectionState, Topic};

/// Stands for a deletion time that is not recorded yet.
const UNDATED: i64 = i64::MAX;

/// The restorable topics of a cluster.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct UndeleteImage {
    /// Whether the cluster was created by a version that keeps deleted topics.
    pub is_on_by_default: bool,
    /// The restorable topics.
    pub topics: OrdMap<TopicId, Arc<RestorableTopic>>,
    by_name: OrdMap<TopicName, OrdSet<TopicId>>,
    by_age: OrdSet<(i64, TopicId)>,
    by_directory: OrdSet<(String, TopicId)>,
    partitions: usize,
    /// The markers that restorable and restored topics have missed, by producer and `before_leader_epoch`.
    pub markers: OrdMap<TopicId, OrdMap<(ProducerId, LeaderEpoch), MissedMarkerRecord>>,
}

/// A topic's metadata at the moment of its deletion.
#[derive(Clone, Debug, PartialEq)]
pub struct RestorableTopic {
    /// The name, the id and the partitions.
    pub topic: Arc<Topic>,
    /// The cluster time of the deletion in milliseconds since 1970, once the controller has recorded it.
    pub deleted_ms: Option<i64>,
    /// The topic's state in tiered storage.
    pub tiered: Option<Arc<TieredTopic>>,
    /// The topic's state in a mirror link.
    pub mirror: Option<RetainedMirrorState>,
    /// The partitions' election states, where they are not empty.
    pub elections: OrdMap<TopicPartition, Arc<ElectionState>>,
    log_resets: OrdMap<TopicPartition, LeaderEpoch>,
    origins: OrdMap<TopicPartition, AssignmentOrigin>,
    configs: OrdMap<String, String>,
    is_read_only: bool,
    /// The ACLs on the name that have been added or removed since the deletion, if that is known.
    changed_acls: Option<OrdSet<AclBinding>>,
}

impl RestorableTopic {
    /// Whether the topic's Iceberg table outlives it.
    pub fn keeps_table(&self) -> bool {
        crate::configs::keeps_table(&self.configs)
    }

    /// The leader epoch with which all partitions are restored. Every record in them has a lower one.
    pub fn next_leader_epoch(&self) -> LeaderEpoch {
        let epochs = self
            .topic
            .partitions
            .values()
            .map(|partition| partition.leader_epoch);
        epochs.max().unwrap_or_default().next()
    }
}

impl UndeleteImage {
    /// Adds or replaces a topic.
    fn insert(&mut self, deleted: RestorableTopic) {
        let id = deleted.topic.id;
        self.remove(id);
        self.by_name
            .entry(deleted.topic.name.clone())
            .or_default()
            .insert(id);
        self.by_age.insert((deleted.deleted_ms.unwrap_or(UNDATED), id));
        for directory in deleted
            .tiered
            .iter()
            .flat_map(|tiered| tiered.owned_directories())
        {
            self.by_directory.insert((directory.into(), id));
        }
        self.partitions += deleted.topic.partitions.len();
        self.topics.insert(id, Arc::new(deleted));
    }

    fn remove(&mut self, id: TopicId) -> Option<RestorableTopic> {
        let deleted = self.topics.remove(&id)?;
        let name = &deleted.topic.name;
        if let Some(ids) = self.by_name.get_mut(name) {
            ids.remove(&id);
            if ids.is_empty() {
                self.by_name.remove(name);
            }
        }
        self.by_age.remove(&(deleted.deleted_ms.unwrap_or(UNDATED), id));
        for directory in deleted
            .tiered
            .iter()
            .flat_map(|tiered| tiered.owned_directories())
        {
            self.by_directory.remove(&(String::from(directory), id));
        }
        self.partitions -= deleted.topic.partitions.len();
        Some(Arc::unwrap_or_clone(deleted))
    }

    /// The number of partitions of all restorable topics.
    pub fn partition_count(&self) -> usize {
        self.partitions
    }

    /// The restorable topics in the order of their deletion. Those without a recorded time come last.
    pub fn oldest_first(&self) -> impl Iterator<Item = &Arc<RestorableTopic>> {
        self.by_age.iter().filter_map(|(_, id)| self.topics.get(id))
    }

    /// The restorable topics whose deletion time is not recorded yet.
    pub fn undated(&self) -> impl Iterator<Item = TopicId> {
        self.by_age.range((UNDATED, TopicId::ZERO)..).map(|&(_, id)| id)
    }

    /// The topics that are restorable in only one of the two images. The cost follows the size of the change.
    pub fn changed_since<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = TopicId> + 'a {
        other.topics.diff(&self.topics).filter_map(|item| match item {
            DiffItem::Add(&id, _) | DiffItem::Remove(&id, _) => Some(id),
            DiffItem::Update { .. } => None,
        })
    }

    /// The restorable topics that had this name.
    pub fn named<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a Arc<RestorableTopic>> + use<'a> {
        let ids = self.by_name.get(name).into_iter().flatten();
        ids.filter_map(|id| self.topics.get(id))
    }

    /// The restorable topic that owns a directory in the object store.
    pub fn owner_of(&self, directory: &str) -> Option<TopicId> {
        let (found, id) = self
            .by_directory
            .range((directory.to_owned(), TopicId::ZERO)..)
            .next()?;
        (found == directory).then_some(*id)
    }

    /// Whether a producer's marker is stored for the deletion that ends with `next_epoch`.
    pub fn has_marker(&self, topic: TopicId, producer: ProducerId, next_epoch: LeaderEpoch) -> bool {
        let markers = self.markers.get(&topic);
        markers.is_some_and(|markers| markers.contains_key(&(producer, next_epoch)))
    }
}
