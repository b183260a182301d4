//! Restores and purges deleted topics.

mod expiry;
mod replicas;

use std::collections::BTreeSet;
use std::sync::Arc;

use metadata::configs::policies::{PolicyCheck, PolicyRejection};
use metadata::records::record;
use metadata::undelete::{self, RestorableTopic};
use metadata::{ClusterImage, tiering};
use protocol::grpc::v1::alter_deleted_topic_request::Change;
use protocol::grpc::v1::metadata_record::Record;
use protocol::grpc::v1::{
    AlterDeletedTopicRequest, KafkaError, MetadataRecord, MirrorTopicState, MissedMarkerRecord,
    TierPurgeState, TopicRef, UndeleteChange,
};
use protocol::{ErrorCode, ProducerId, TopicId, TopicName, TopicPartition};

pub(super) use self::expiry::space_that_keeps_deleted_topics;
pub use self::expiry::{PurgeReason, expire_deleted_topics};
use self::replicas::ReplicaReports;
use super::errors::ToKafkaErrorCode;
use super::partition_change::PartitionChange;
use super::{ControllerResult, DecisionContext, TopicError, kafka_error, topics};

/// Why a change to a deleted topic is rejected.
#[derive(Debug, thiserror::Error)]
enum UndeleteError {
    #[error("the kind of change is unknown")]
    UnknownChange,
    #[error(
        "no deleted topic with id {0} can be restored; `ottla topics list --deleted` shows those that can"
    )]
    Unknown(TopicId),
    #[error("topic {0} has been restored")]
    Restored(TopicName),
    #[error(
        "another topic is now named {0}. Pass --replace to delete it in the same step; it can then be restored in turn"
    )]
    NameTaken(TopicName),
    #[error(
        "the topic was a mirror of cluster {cluster}, and its link {link} is gone: create that link again first"
    )]
    LinkGone { link: String, cluster: String },
    #[error(
        "no complete replica was found for {count} of the topic's partitions. {first}. Start those brokers or put their \
         files back, or pass --accept-data-loss to restore what remains"
    )]
    Incomplete { count: usize, first: String },
    #[error("no broker that could lead the topic's partitions has responded; try again")]
    NoBroker,
    #[error("{0}. An administrator with Alter on the cluster can restore it regardless of the limit")]
    Policy(#[from] PolicyRejection),
    #[error(transparent)]
    Topic(#[from] TopicError),
}

impl ToKafkaErrorCode for UndeleteError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::UnknownChange => ErrorCode::InvalidRequest,
            Self::Unknown(_) => ErrorCode::UnknownTopicId,
            Self::Restored(_) | Self::NameTaken(_) => ErrorCode::TopicAlreadyExists,
            Self::LinkGone { .. } | Self::Policy(_) => ErrorCode::PolicyViolation,
            Self::Incomplete { .. } | Self::NoBroker => ErrorCode::ReplicaNotAvailable,
            Self::Topic(error) => error.code(),
        }
    }
}

/// Restores or purges a deleted topic, or stores a marker that it has missed. The response lists the partitions that were
/// restored without a complete replica.
pub fn alter_deleted_topic(
    view: DecisionContext<'_>,
    request: &AlterDeletedTopicRequest,
) -> Result<ControllerResult<Vec<i32>>, KafkaError> {
    decide(view, request).map_err(|error| kafka_error(&error))
}

fn decide(
    view: DecisionContext<'_>,
    request: &AlterDeletedTopicRequest,
) -> Result<ControllerResult<Vec<i32>>, UndeleteError> {
    let id = TopicId::from_slice(&request.topic_id).unwrap_or_default();
    if let Some(topic) = view.image.topics.get(&id) {
        return Err(UndeleteError::Restored(topic.name.clone()));
    }
    let change = request.change.as_ref().ok_or(UndeleteError::UnknownChange)?;
    let records = match (change, view.image.undelete.topics.get(&id)) {
        (Change::Undelete(change), Some(deleted)) => return restore(view, deleted, change),
        (Change::Undelete(_), None) => return Err(UndeleteError::Unknown(id)),
        (Change::Purge(_), Some(_)) => vec![undelete::purge_record(id)],
        (Change::StoreMarker(marker), Some(deleted)) => {
            Vec::from_iter(marker_record(view.image, deleted, marker))
        }
        (Change::Purge(_) | Change::StoreMarker(_), None) => Vec::new(),
    };
    Ok(ControllerResult {
        records,
        reply: Vec::new(),
    })
}

/// Stores only a producer's first marker after the deletion. Later ones concern another topic with the same name.
fn marker_record(
    image: &ClusterImage,
    deleted: &RestorableTopic,
    marker: &MissedMarkerRecord,
) -> Option<MetadataRecord> {
    let (id, epoch) = (deleted.topic.id, deleted.next_leader_epoch());
    (!image
        .undelete
        .has_marker(id, ProducerId(marker.producer_id), epoch))
    .then(|| {
        record(Record::MissedMarker(MissedMarkerRecord {
            topic_id: id.to_vec().into(),
            before_leader_epoch: epoch.get(),
            ..*marker
        }))
    })
}

fn restore(
    view: DecisionContext<'_>,
    deleted: &RestorableTopic,
    change: &UndeleteChange,
) -> Result<ControllerResult<Vec<i32>>, UndeleteError> {
    let (id, name) = (deleted.topic.id, &deleted.topic.name);
    let mut records = Vec::from_iter(free_name(view, name, change)?);
    let freed = view.image.speculate(&records).map_err(TopicError::from)?;
    topics::check_name(&freed, view.defaults, name, false)?;
    // As for any other change, a prefix that is over its limit may stay there.
    let replaced = view
        .image
        .topic(name.as_str())
        .map_or(0, |topic| topic.partitions.len());
    if change.limit_partitions && deleted.topic.partitions.len() > replaced {
        PolicyCheck::check_total(&freed, name, deleted.topic.partitions.len())?;
    }

    let reports = ReplicaReports::new(view, deleted, &change.reports);
    let (mut restored, mut incomplete) = (deleted.clone(), Vec::new());
    for (&index, old) in &deleted.topic.partitions {
        let (new, is_complete) = reports.restore(index, old).ok_or(UndeleteError::NoBroker)?;
        if !is_complete {
            incomplete.push((index, old));
        }
        Arc::make_mut(&mut restored.topic)
            .partitions
            .insert(index, Arc::new(new));
    }
    if let Some(&(index, old)) = incomplete.first().filter(|_| !change.accept_data_loss) {
        return Err(UndeleteError::Incomplete {
            count: incomplete.len(),
            first: reports.explain(index, old),
        });
    }
    let assignments: Vec<_> = restored
        .topic
        .partitions
        .values()
        .map(|new| new.replicas.clone())
        .collect();
    view.replica_limits
        .check(&freed, &assignments)
        .map_err(TopicError::from)?;

    records.push(undelete::restoration_record(id));
    records.extend(restored.creation_records());
    records.extend(mirror_records(view.image, deleted)?);
    let owned = deleted
        .tiered
        .iter()
        .flat_map(|tiered| tiered.owned_directories());
    records.extend(owned.map(|directory| tiering::purge_record(directory, TierPurgeState::Ended)));
    let open: BTreeSet<_> = change
        .reports
        .iter()
        .flat_map(|report| &report.open_producer_ids)
        .collect();
    let markers = view.image.undelete.markers.get(&id).into_iter().flatten();
    let needed = markers.filter(|(_, marker)| open.contains(&marker.producer_id));
    records.extend(needed.map(|(_, marker)| record(Record::MissedMarker(marker.clone()))));

    // The ordinary election completes reassignments, and is recorded as unclean where a loss was accepted.
    let image = view.image.speculate(&records).map_err(TopicError::from)?;
    let view = DecisionContext {
        image: &image,
        ..view
    };
    for (&index, new) in &restored.topic.partitions {
        let election = PartitionChange::of(view, TopicPartition::new(id, index));
        let election = election.map(|election| election.electing(reports.election(index, new)));
        records.extend(election.and_then(|election| election.record(|broker| view.is_eligible(broker))));
    }
    let reply = incomplete.iter().map(|(index, _)| index.get()).collect();
    Ok(ControllerResult { records, reply })
}

/// Deletes the topic that has taken the name, if the request names it.
fn free_name(
    view: DecisionContext<'_>,
    name: &TopicName,
    change: &UndeleteChange,
) -> Result<Option<MetadataRecord>, UndeleteError> {
    let Some(&holder) = view.image.topic_ids.get(name) else {
        return Ok(None);
    };
    if TopicId::from_slice(&change.replaced_topic_id) != Some(holder) {
        return Err(UndeleteError::NameTaken(name.clone()));
    }
    let named = TopicRef {
        name: name.to_string(),
        ..TopicRef::default()
    };
    let (id, name) = topics::find(view, &named)?;
    Ok(Some(topics::deletion_record(view, id, &name)?))
}

/// Returns the topic to its link. An unpromoted mirror needs one, because only a promotion ends the source's transactions.
fn mirror_records(
    image: &ClusterImage,
    deleted: &RestorableTopic,
) -> Result<Vec<MetadataRecord>, UndeleteError> {
    let Some((state, topic)) = deleted
        .mirror
        .as_ref()
        .and_then(|state| Some((state, state.topic.as_ref()?)))
    else {
        return Ok(Vec::new());
    };
    let link = image.mirrors.links.get(&topic.link);
    if link.is_some_and(|link| link.source_cluster_id.as_str() == state.source_cluster_id) {
        let partitions = state.partitions.iter().cloned().map(Record::MirrorPartition);
        Ok(std::iter::once(Record::MirrorTopic(topic.clone()))
            .chain(partitions)
            .map(record)
            .collect())
    } else if topic.state() == MirrorTopicState::Promoted {
        Ok(Vec::new())
    } else {
        Err(UndeleteError::LinkGone {
            link: topic.link.clone(),
            cluster: state.source_cluster_id.clone(),
        })
    }
}
