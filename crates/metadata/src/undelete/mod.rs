//! Deleted topics that can still be restored.
//!
//! Such a topic is absent from the rest of the image, so clients cannot tell it from one that is gone. It is not among
//! [`DeletedTopics`](crate::DeletedTopics) until it is purged, so brokers keep its replicas as strays.

mod apply;
mod encode;
mod readers;

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use protocol::grpc::v1::{MissedMarkerRecord, RetainedMirrorState};
use protocol::{LeaderEpoch, ProducerId, TopicId, TopicName, TopicPartition};
use security::acl::AclBinding;

pub use encode::{by_default_record, deletion_time_record, purge_record, restoration_record, retain_record};

use crate::tiering::TieredTopic;
use crate::{AssignmentOrigin, ElectionState, Topic};

/// The restorable topics of a cluster.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct UndeleteImage {
    /// Whether the cluster was created by a version that keeps deleted topics.
    pub is_on_by_default: bool,
    /// The restorable topics.
    pub topics: OrdMap<TopicId, Arc<RestorableTopic>>,
    by_name: OrdMap<TopicName, OrdSet<TopicId>>,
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
    /// The restorable topics that had this name.
    pub fn named<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a Arc<RestorableTopic>> + use<'a> {
        let ids = self.by_name.get(name).into_iter().flatten();
        ids.filter_map(|id| self.topics.get(id))
    }

    /// The restorable topic that owns a directory in the object store.
    pub fn owner_of(&self, directory: &str) -> Option<TopicId> {
        self.topics.iter().find_map(|(&id, deleted)| {
            let mut owned = deleted.tiered.as_ref()?.owned_directories();
            owned.any(|own| own == directory).then_some(id)
        })
    }

    /// Whether a producer's marker is stored for the deletion that ends with `next_epoch`.
    pub fn has_marker(&self, topic: TopicId, producer: ProducerId, next_epoch: LeaderEpoch) -> bool {
        let markers = self.markers.get(&topic);
        markers.is_some_and(|markers| markers.contains_key(&(producer, next_epoch)))
    }
}
